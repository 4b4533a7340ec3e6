"""System call filters for the programs under test, such as those of the systemd units."""

import contextlib
import functools
import re
import subprocess
import sys
from pathlib import Path
from typing import Any, Iterable, Iterator

from testbed.harness import Skip
from testbed.programs import DEPLOY, output, require, scratch_folder


@functools.cache
def expand(name: str) -> frozenset[str]:
    """Returns the system calls in one of systemd's groups, or the single call of that name."""
    if not name.startswith("@"):
        return frozenset([name])
    require("systemd-analyze")
    members = re.findall(r"(?m)^ +([@\w-]+)$", output("systemd-analyze", "syscall-filter", name))
    return frozenset().union(*map(expand, members))


def allowed_calls(unit: str) -> frozenset[str]:
    """Reads the unit's SystemCallFilter lines. Its other restrictions, such as address families, are left out."""
    names = " ".join(re.findall(r"(?m)^SystemCallFilter=(.*)", (DEPLOY / "debian" / unit).read_text()))
    assert re.fullmatch(r"[@\w -]+", names), f"{unit} has no plain list of allowed calls"
    return expand("@default").union(*map(expand, names.split()))


@functools.cache
def require_seccomp() -> None:
    probe = "import seccomp as s; f = s.SyscallFilter(s.ALLOW); f.add_rule(s.NOTIFY, 'mincore'); f.load()"
    if subprocess.run([sys.executable, "-c", probe], capture_output=True).returncode != 0:
        raise Skip("needs python3-seccomp, and a kernel that offers seccomp notifications")


class CallFilter:
    """Applies to the commands that start with `wrap`. With the mode "allow", it refuses all but the named calls."""

    def __init__(self, context: Any, mode: str, names: Iterable[str]) -> None:
        context.require_capstan()
        require_seccomp()
        self._log = context.enter(scratch_folder()) / "refused"
        self._log.touch()
        script = Path(__file__).with_name("filtered_exec.py")
        self.wrap = [sys.executable, str(script), str(self._log), mode, ",".join(sorted(names))]

    def refused(self) -> list[str]:
        return sorted(set(self._log.read_text().split()))


@contextlib.contextmanager
def unit_filter(context: Any, unit: str) -> Iterator[list[str]]:
    """Yields a prefix for commands. Fails at the end if the unit's filter has refused one of their calls."""
    calls = CallFilter(context, "allow", allowed_calls(unit))
    try:
        yield calls.wrap
    finally:
        assert not calls.refused(), f"the SystemCallFilter of {unit} refuses: {', '.join(calls.refused())}"
