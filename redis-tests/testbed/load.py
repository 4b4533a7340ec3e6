"""Clients that run in the background while a test injects faults. Subclasses supply the commands and the oracle.

    with Load().client(cluster.nodes, lambda connection: replies.append(connection.call("INCR", "n"))) as load:
        load.wait_for_growth(lambda: [len(replies)], 100, "replies")
"""

import contextlib
import itertools
import threading

from testbed.harness import wait_for
from testbed.resp import Closed

RETRY_PAUSE_S = 0.01


class NextNode(Exception):
    """A step raises this to reconnect its client to the next node."""


class Load:
    """Runs its threads during a `with` block. A thread's exception is raised by the next wait, or at the end."""

    deadline_s = 60.0

    def __init__(self):
        self.stopping = threading.Event()
        self._failures = []
        self._threads = []

    def thread(self, body, *arguments):
        """Adds a thread that calls body(*arguments) once."""
        def run():
            try:
                body(*arguments)
            except Exception as failure:
                self._failures.append(failure)

        self._threads.append(threading.Thread(target=run, daemon=True))
        return self

    def repeat(self, step, *arguments, pause_s=0, ignore=()):
        """Adds a thread that repeats step(*arguments), also after the exceptions in `ignore`."""
        def run():
            while not self.stopping.wait(pause_s):
                with contextlib.suppress(*ignore):
                    step(*arguments)

        return self.thread(run)

    def client(self, nodes, step, *arguments, first=0, timeout=5.0, pause_s=0, prelude=()):
        """Adds a client that repeats step(connection, *arguments). It starts at node number `first`, and moves to the
        next node when its connection fails or times out. Each connection begins with the command `prelude`."""
        route = itertools.islice(itertools.cycle(nodes), first, None)

        def visit():
            with next(route).connect(timeout=timeout) as connection:
                if prelude:
                    reply = connection.call(*prelude)
                    assert not reply.is_error, reply
                while not self.stopping.wait(pause_s):
                    step(connection, *arguments)

        return self.repeat(visit, pause_s=RETRY_PAUSE_S, ignore=(OSError, Closed, NextNode))

    def back_off(self):
        self.stopping.wait(RETRY_PAUSE_S)

    def __enter__(self):
        self.stopping.clear()
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, kind, *_):
        self.stop()
        if self._failures and kind is None:
            raise self._failures[0]

    def stop(self):
        self.stopping.set()
        while self._threads:
            self._threads.pop().join()

    def summary(self):
        """Describes the clients' state when a wait times out."""
        return ""

    def wait_until(self, condition, what, interval=0.01):
        try:
            wait_for(lambda: self._failures or condition(), what, self.deadline_s, interval)
        except AssertionError as late:
            raise AssertionError(f"{late}\n{self.summary()}") from late
        if self._failures:
            raise self._failures[0]

    def wait_for_growth(self, counts, more, what, interval=0.01):
        """Waits until each of the numbers that counts() returns has grown by `more`."""
        before = list(counts())
        self.wait_until(lambda: all(now >= old + more for now, old in zip(counts(), before)),
                        f"{more} more {what}", interval)
