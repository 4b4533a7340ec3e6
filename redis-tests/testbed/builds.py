"""Compiles what tests need before the first test starts, because a compiler starves running clusters into elections."""

import fcntl
import os
import pathlib
import shutil
from typing import Any, Callable, Optional

from testbed.harness import Skip
from testbed.paths import ROOT
from testbed.programs import output

Build = Callable[[Any], None]  # takes a context, and does nothing if its output is there


def needs_build(build: Build) -> Callable[[Any], Any]:
    """Decorates a test. If the build fails or raises Skip, so does the test."""
    def decorate(test: Any) -> Any:
        test.build = build
        return test

    return decorate


def run_build(build: Build, context: Any) -> Optional[Exception]:
    """Returns the failure, if any. Every pytest worker runs every build, one worker at a time."""
    with open(__file__, "rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        try:
            build(context)
        except (AssertionError, OSError, Skip) as failure:
            return failure
    return None


def build_from_head(name: str, build: Callable[[pathlib.Path], None]) -> pathlib.Path:
    """Calls build(folder) once per commit, with a clone of HEAD in folder/source. The path is fixed, for ccache."""
    if not os.path.exists(os.path.join(ROOT, ".git")):
        raise Skip("this is not a git repository")
    folder = pathlib.Path(ROOT, "build", name)
    head, built = output("git", "rev-parse", "HEAD", cwd=ROOT), folder / "built-commit"
    if not built.exists() or built.read_text() != head:
        shutil.rmtree(folder, ignore_errors=True)
        output("git", "clone", "--depth=1", pathlib.Path(ROOT).as_uri(), folder / "source")
        build(folder)
        built.write_text(head)
    return folder
