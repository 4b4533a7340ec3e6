"""The servers of the releases, built from git history into build/."""

import os
import shutil
import subprocess

from testbed.builds import needs_build
from testbed.harness import Skip
from testbed.paths import ROOT

RELEASES = {
    "0.1": "b7cfa69eb8cafaeca8acd35a2fda80e0d3fe3208",
    "0.2": "35fb93537c1e4e36755d7860563c59b085913653",
    "0.3": "45f0768b84920aef52faed7319d391695a03c004",
    "0.4": "1a1cdbc5e9d4cb422a3868f9e64e2692b5bd8c99",
    "0.5": "70f106d20e88b8339439434174f8c9ba036d4a42",
    "0.6": "c0f5534940007d479b5cb223d657d47b0242f3a0",
    "0.7": "8b8776b9fb660f5c5e343460598cd720e8463013",
    "0.8": "0157a5ffe86c516fafadb8db58fac275a3c4acd4",
}
LAST_RELEASE = RELEASES["0.8"]  # the only one that the tests build


def run(*command, **options):
    done = subprocess.run(command, capture_output=True, **options)
    output = (done.stdout[-2000:] + done.stderr[-2000:]).decode(errors="replace")
    assert done.returncode == 0, "%s failed:\n%s" % (" ".join(command), output)
    return done.stdout


def has_commit(commit):
    command = ["git", "cat-file", "-e", commit + "^{commit}"]
    return shutil.which("git") and subprocess.run(command, cwd=ROOT, capture_output=True).returncode == 0


def variable_of(commit):
    return "CAPSTAN_SERVER_" + commit[:7].upper()


def folder_of(commit):
    return os.path.join(ROOT, "build", "released-" + commit[:7])


def compile_release(commit, program):
    folder = folder_of(commit)
    if os.access(os.path.join(folder, "build/bin", program), os.X_OK):
        return
    if not has_commit(commit):
        raise Skip("this clone lacks commit %s; fetch the full history or set %s" % (commit[:7], variable_of(commit)))
    os.makedirs(folder, exist_ok=True)
    run("tar", "-x", cwd=folder, input=run("git", "archive", commit, cwd=ROOT))
    run("cmake", "-B", "build", "-G", "Ninja", "-DCAPSTAN_TESTS=OFF", cwd=folder)
    jobs = os.environ.get("JOBS", str(os.cpu_count()))
    run("cmake", "--build", "build", "-j", jobs, "--target", "bin/" + program, cwd=folder)


def needs_release(commit, *tools):
    """Decorates a test. Unless the environment names a server, builds it and the tools for --deep, or skips."""
    def build(context):
        if not os.environ.get(variable_of(commit)):
            context.require_deep()
            for program in ("capstan-server", *tools):
                compile_release(commit, program)

    return needs_build(build)


def released_server(commit):
    """For a test that has needs_release(commit)."""
    program = os.environ.get(variable_of(commit)) or os.path.join(folder_of(commit), "build/bin/capstan-server")
    assert os.access(program, os.X_OK), "%s is not an executable" % program
    return os.path.abspath(program)


def released_admin(commit):
    """Returns the capstan-admin beside released_server()."""
    program = os.path.join(os.path.dirname(released_server(commit)), "capstan-admin")
    if os.environ.get(variable_of(commit)) and not os.access(program, os.X_OK):
        raise Skip("there is no %s" % program)
    return program
