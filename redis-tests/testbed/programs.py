"""Runs the external programs that the tests of packages and manifests need."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import tempfile
from typing import Any, Iterator

from testbed.harness import Skip
from testbed.network.namespaces import Namespace, NetworkFailed
from testbed.paths import ROOT

DEPLOY = pathlib.Path(ROOT, "deploy")


def require(*programs: str) -> None:
    if missing := [program for program in programs if not shutil.which(program)]:
        raise Skip("not on the PATH: " + ", ".join(missing))


def output(*command: Any, input: str = "", **options: Any) -> str:
    """Returns the standard output of a command that must succeed."""
    words = [str(word) for word in command]
    done = subprocess.run(words, input=input, capture_output=True, text=True, errors="replace", **options)
    assert done.returncode == 0, f"{' '.join(words)}: exit status {done.returncode}\n{done.stdout}{done.stderr}"
    return done.stdout


@contextlib.contextmanager
def scratch_folder() -> Iterator[pathlib.Path]:
    with tempfile.TemporaryDirectory(prefix="redis-tests.") as folder:
        yield pathlib.Path(folder)


@contextlib.contextmanager
def offline(home: pathlib.Path) -> Iterator[list[str]]:
    """Yields a prefix for commands that may reach only each other, on loopback, and that inherit no credentials."""
    try:
        namespace = Namespace()
    except NetworkFailed as reason:
        raise Skip(str(reason)) from None
    with contextlib.closing(namespace):
        namespace.ip("link set lo up")
        yield [*namespace.enter(), "env", "-i", "PATH=" + os.environ["PATH"], f"HOME={home}"]


def skewed_clock(context: Any, milliseconds: int) -> dict[str, str]:
    """Returns the environment for a server whose wall clock is ahead by that much."""
    library = os.path.abspath(os.path.join(context.build, "bin", "libredis-tests-clock-skew.so"))
    if not os.path.exists(library):
        raise Skip("not built: " + library)
    return {"LD_PRELOAD": library, "CLOCK_SKEW_MS": str(milliseconds)}


def run(command, timeout=60, **more):
    done = subprocess.run(command, capture_output=True, timeout=timeout, check=False, **more)
    return done.returncode, done.stdout.decode("utf-8", "replace"), done.stderr.decode("utf-8", "replace")


def output_of(command, **options):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, **options)
    assert done.returncode == 0, "%s%s" % (done.stdout, done.stderr)
    return done.stdout
