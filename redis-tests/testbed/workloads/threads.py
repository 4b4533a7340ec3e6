"""Runs the parts of a test at the same time."""

import threading


def in_parallel(*bodies):
    """Runs the functions as threads; the first failure of any is the test's."""
    failures = []

    def guarded(body):
        try:
            body()
        except BaseException as failure:
            failures.append(failure)

    threads = [threading.Thread(target=guarded, args=(body,), daemon=True) for body in bodies]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if failures:
        raise failures[0]
