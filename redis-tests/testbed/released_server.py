"""The servers of the releases, built from git history into build/."""

import os
import shutil
import subprocess

from testbed.entry_tree import ROOT
from testbed.harness import Skip

FIRST = "b7cfa69eb8cafaeca8acd35a2fda80e0d3fe3208"
LAST = "35fb93537c1e4e36755d7860563c59b085913653"
PROTOCOL_VERSIONS = {FIRST: 1, LAST: 2}


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, **options)
    output = (done.stdout[-2000:] + done.stderr[-2000:]).decode(errors="replace")
    assert done.returncode == 0, "%s failed:\n%s" % (" ".join(command), output)
    return done.stdout


def has_commit(commit):
    command = ["git", "cat-file", "-e", commit + "^{commit}"]
    return shutil.which("git") and subprocess.run(command, cwd=ROOT, capture_output=True).returncode == 0


def released_server(context, commit):
    """Returns the binary that the environment names. Without one, builds it for --deep and skips the test otherwise."""
    variable = "CAPSTAN_SERVER_" + commit[:7].upper()
    if named := os.environ.get(variable):
        assert os.access(named, os.X_OK), "%s=%s is not an executable" % (variable, named)
        return os.path.abspath(named)
    context.require_deep()
    folder = os.path.join(ROOT, "build", "released-" + commit[:7])
    program = os.path.join(folder, "build/bin/capstan-server")
    if not os.access(program, os.X_OK):
        if not has_commit(commit):
            raise Skip("commit %s is not in this clone; fetch the full history or set %s" % (commit[:7], variable))
        os.makedirs(folder, exist_ok=True)
        run("tar", "-x", cwd=folder, input=run("git", "archive", commit, cwd=ROOT))
        run("cmake", "-B", "build", "-G", "Ninja", "-DCAPSTAN_TESTS=OFF", cwd=folder)
        jobs = os.environ.get("JOBS", str(os.cpu_count()))
        run("cmake", "--build", "build", "-j", jobs, "--target", "bin/capstan-server", cwd=folder)
    return program


def released_admin(context, commit):
    """Returns the capstan-admin beside released_server()."""
    folder = os.path.dirname(released_server(context, commit))
    program = os.path.join(folder, "capstan-admin")
    if not os.access(program, os.X_OK):
        if not os.path.exists(os.path.join(folder, "..", "build.ninja")):
            raise Skip("there is no %s" % program)
        jobs = os.environ.get("JOBS", str(os.cpu_count()))
        run("cmake", "--build", "..", "-j", jobs, "--target", "bin/capstan-admin", cwd=folder)
    return program
