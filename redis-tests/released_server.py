"""The server of the last release, built from git history into build/."""

import os
import shutil
import subprocess

from entry_tree import ROOT
from harness import Skip

COMMIT = "b7cfa69eb8cafaeca8acd35a2fda80e0d3fe3208"
VARIABLE = "CAPSTAN_RELEASED_SERVER"


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, **options)
    output = (done.stdout[-2000:] + done.stderr[-2000:]).decode(errors="replace")
    assert done.returncode == 0, "%s failed:\n%s" % (" ".join(command), output)
    return done.stdout


def has_commit():
    command = ["git", "cat-file", "-e", COMMIT + "^{commit}"]
    return shutil.which("git") and subprocess.run(command, cwd=ROOT, capture_output=True).returncode == 0


def released_server(context):
    """Returns the binary that the environment names. Without one, builds it for --deep and skips the test otherwise."""
    if named := os.environ.get(VARIABLE):
        assert os.access(named, os.X_OK), "%s=%s is not an executable" % (VARIABLE, named)
        return os.path.abspath(named)
    context.require_deep()
    folder = os.path.join(ROOT, "build", "released-" + COMMIT[:7])
    program = os.path.join(folder, "build/bin/capstan-server")
    if not os.access(program, os.X_OK):
        if not has_commit():
            raise Skip("commit %s is not in this clone; fetch the full history or set %s" % (COMMIT[:7], VARIABLE))
        os.makedirs(folder, exist_ok=True)
        run("tar", "-x", cwd=folder, input=run("git", "archive", COMMIT, cwd=ROOT))
        run("cmake", "-B", "build", "-G", "Ninja", "-DCAPSTAN_TESTS=OFF", cwd=folder)
        jobs = os.environ.get("JOBS", str(os.cpu_count()))
        run("cmake", "--build", "build", "-j", jobs, "--target", "bin/capstan-server", cwd=folder)
    return program
