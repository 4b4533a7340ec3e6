"""Runs named steps, and adds up their counts of tests."""
import dataclasses
import re
import time
from collections.abc import Callable, Sequence

from test_runner.console import Console

COUNTS = re.compile(r"(?:(\d+) skipped, )?(\d+) passed, (\d+) failed")


class Failure(Exception):
    """Something that tests depend on has failed, such as a build. It ends its step, or outside of a step the run."""


@dataclasses.dataclass(frozen=True)
class Counts:
    skipped: int = 0
    passed: int = 0
    failed: int = 0

    def __add__(self, other: "Counts") -> "Counts":
        return Counts(self.skipped + other.skipped, self.passed + other.passed, self.failed + other.failed)

    def __str__(self) -> str:
        return f"{self.skipped} skipped, {self.passed} passed, {self.failed} failed"


@dataclasses.dataclass(frozen=True)
class Result:
    """The counts that a step reports, and the exit status of its program."""
    counts: Counts
    status: int


class Stopwatch:
    def __init__(self) -> None:
        self._start = time.monotonic()

    def seconds(self) -> int:
        return round(time.monotonic() - self._start)


class CountReader:
    """Passes a command's output on, and finds its last counts.

    A line that consists of counts gets the step's name, so that only the last line of a run looks like a total.
    """

    def __init__(self, name: str, console: Console) -> None:
        self.counts = Counts()
        self._name = name
        self._console = console
        self._line = ""

    def receive(self, text: str) -> None:
        for piece in re.findall(r"[^\n]*\n|[^\n]+", text):
            self._line += piece
            if not self._is_delayed():
                self._console.write(piece)
            if piece.endswith("\n"):
                self.end_line()

    def end_line(self) -> None:
        if self._is_delayed():
            label = f"{self._name}: " if COUNTS.fullmatch(self._line.rstrip()) else ""
            self._console.write(label + self._line)
        if found := COUNTS.search(self._line):
            self.counts = Counts(*map(int, found.groups(default="0")))
        self._line = ""

    def _is_delayed(self) -> bool:
        """A line that begins with a digit may need the name, so it is shown only when it is complete."""
        return self._line[:1].isdigit()


class Report:
    def __init__(self, console: Console) -> None:
        self.console = console
        self.total = Counts()

    def heading(self, name: str) -> None:
        self.console.print(f"\n== {name}")

    def step(self, name: str, work: Callable[[], Result]) -> bool:
        """Returns whether the step passed. An unreported failure, or no passed test at all, counts as one failed."""
        self.heading(name)
        stopwatch = Stopwatch()
        try:
            result = work()
        except Failure as failure:
            self.console.print(f"capstan: {failure}")
            result = Result(Counts(), status=1)
        counts = result.counts
        if counts.failed == 0 and (result.status != 0 or counts.passed == 0):
            self.console.print(f"{name}: failed (exit status {result.status}, {counts.passed} tests)")
            counts += Counts(failed=1)
        self.console.print(f"{name}: took {stopwatch.seconds()} s")
        self.total += counts
        return counts.failed == 0

    def command_step(self, name: str, command: Sequence[str]) -> bool:
        return self.step(name, lambda: self.counted(name, command))

    def counted(self, name: str, command: Sequence[str]) -> Result:
        """Runs a command that prints "[N skipped, ]N passed, N failed"."""
        reader = CountReader(name, self.console)
        status = self.console.run(command, reader.receive)
        reader.end_line()
        return Result(reader.counts, status)

    def fail(self, reason: str) -> None:
        """Counts a failure that happened outside of the steps."""
        self.console.print(f"capstan: the run has failed: {reason}")
        self.total += Counts(failed=1)

    def finish(self) -> int:
        """Prints the total as the last line, and returns the run's exit status."""
        self.console.close(f"\n{self.total}")
        return 0 if self.total.failed == 0 and self.total.passed > 0 else 1
