"""Runs work beside the black-box tests. It gets only the CPU time in which they wait, so it starves no cluster."""
import io
from collections.abc import Callable
from concurrent import futures

from test_runner.console import Console, works
from test_runner.report import Report, Stopwatch

Work = Callable[[Report], object]


def lowest_priority() -> list[str]:
    """Returns a prefix for commands."""
    return ["chrt", "--idle", "0"] if works("chrt", "--idle", "0", "true") else ["nice", "-n", "19"]


def run_beside(report: Report, main_work: Work, idle_work: Work) -> None:
    """Runs both, and then adds the idle work's output and counts to `report`.

    An exception in the idle work, such as a failed build, is raised at once. The main work then still runs, so the
    caller must end the run.
    """
    output = io.StringIO()
    idle_report = Report(Console(output, lowest_priority()))
    threads = futures.ThreadPoolExecutor(max_workers=2)
    main, idle = threads.submit(main_work, report), threads.submit(idle_work, idle_report)
    threads.shutdown(wait=False)

    futures.wait([main, idle], return_when=futures.FIRST_COMPLETED)
    idle_has_failed = idle.done() and idle.exception() is not None
    if not idle_has_failed:
        main.result()

    report.heading("the work beside the black-box tests")
    stopwatch = Stopwatch()
    futures.wait([idle])
    report.console.write(output.getvalue())
    report.total += idle_report.total
    idle.result()
    report.console.print(f"\nwaiting for the work beside the black-box tests took {stopwatch.seconds()} s")
