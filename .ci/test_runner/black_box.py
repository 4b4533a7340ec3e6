"""Finds black-box tests, and makes the commands that run them with pytest. See redis-tests/conftest.py."""
import fnmatch
import pathlib
import re
import subprocess
import sys
from collections.abc import Iterable, Sequence
from typing import NamedTuple

from test_runner.builds import SERVER, Build
from test_runner.options import Options
from test_runner.report import Failure

FOLDER = pathlib.Path("redis-tests")
PYTEST = (sys.executable, "-m", "pytest")
NOTHING_COLLECTED = 5  # pytest's exit status


class BlackBoxTest(NamedTuple):
    suite: pathlib.Path
    name: str  # suite/name

    def matches(self, pattern: str) -> bool:
        return fnmatch.fnmatchcase(self.name, f"*{pattern}*")


def selection(options: Options) -> list[str]:
    only = [f"--only=*{pattern}" for pattern in options.patterns]
    return [*only, "--deep"] if options.deep else only


def collect(options: Options) -> list[BlackBoxTest]:
    """Returns the tests that match a pattern. This needs no server."""
    listing = output_of([*PYTEST, str(FOLDER), "--collect-only", "-q", *selection(options)], (0, NOTHING_COLLECTED))
    return [BlackBoxTest(FOLDER / path, f"{pathlib.Path(path).stem}/{name}")
            for path, name in re.findall(r"^(\S+?\.py)::(.+)$", listing, re.MULTILINE)]


def command(build: Build, options: Options, suites: Iterable[pathlib.Path] = (FOLDER,)) -> list[str]:
    programs = [f"--server={build.folder / SERVER}", f"--build={build.folder}"]
    return [*PYTEST, *map(str, suites), *programs, "-n", str(options.workers), *selection(options)]


def patterns_of_guarantees() -> list[str]:
    """Returns the patterns in the commands of docs/reference/guarantees.md."""
    return output_of([sys.executable, "-m", "testbed.guarantees"]).split()


def output_of(words: Sequence[str], good_statuses: Sequence[int] = (0,)) -> str:
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode not in good_statuses:
        raise Failure(f"`{' '.join(words)}` ended with exit status {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout
