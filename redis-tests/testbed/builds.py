"""Compiles what tests need before the first test starts, because a compiler starves running clusters into elections."""

import fcntl
from typing import Any, Callable, Optional

from testbed.harness import Skip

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
