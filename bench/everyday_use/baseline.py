"""Finds or builds the server that this build is compared with."""
import os
import subprocess
import sys

from testbed.harness import Skip
from testbed.paths import ROOT
from testbed.releases.released_server import RELEASES, compile_release, released_server, variable_of
from testbed.resp import Closed, Malformed

LATEST_RELEASE = list(RELEASES)[-1]
# The testbed reports a failed start or a missed deadline as an AssertionError.
FAILURES = (AssertionError, RuntimeError, OSError, subprocess.SubprocessError, Closed, Malformed, Skip)


def is_program(path: str) -> bool:
    return os.path.isfile(path) and os.access(path, os.X_OK)


def commit_of(name: str) -> str:
    if name in RELEASES:
        return RELEASES[name]
    found = subprocess.run(["git", "rev-parse", "--verify", "--end-of-options", name + "^{commit}"],
                           cwd=ROOT, capture_output=True, text=True)
    if found.returncode != 0:
        raise RuntimeError(f"not a release ({', '.join(RELEASES)}), a commit or the path of a server")
    return found.stdout.strip()


def server_of(name: str) -> str:
    """`name` is a release, a git revision, or the path of a server."""
    if os.sep in name and is_program(name):
        return os.path.abspath(name)
    commit = commit_of(name)
    if not os.environ.get(variable_of(commit)):
        print(f"preparing commit {commit[:7]}; its first build takes several minutes", file=sys.stderr)
        compile_release(commit, "capstan-server")
    return released_server(commit)
