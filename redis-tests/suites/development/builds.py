"""The builds that tests declare run before any test, and never two at once."""

import os
import shutil
import subprocess
import sys

from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import scratch_folder

SUITE = '''
import os
from testbed.builds import needs_build

def log(event):
    with open("events", "a") as file:
        file.write(event + " ")

def build(context):
    log("begin")
    os.system("sleep 0.2")
    log("end")

def broken(context):
    assert False, "the compiler failed"

def test_skipped(context):
    context.require_deep()

def test_plain(context):
    log("test")

@needs_build(build)
def test_built(context):
    log("test")

@needs_build(broken)
def test_broken(context):
    log("test")

@needs_build(lambda context: log("unwanted"))
def test_left_out(context):
    log("test")
'''


@quick
def test_builds_precede_all_tests(context):
    with scratch_folder() as folder:
        for name in ("conftest.py", "pytest.ini"):
            shutil.copy(os.path.join(ROOT, "redis-tests", name), folder)
        (folder / "suites").mkdir()
        (folder / "suites/sample.py").write_text(SUITE)
        command = [sys.executable, "-m", "pytest", "-n", "2", "--server=" + context.program, "--skip", "sample/left"]
        environment = {**os.environ, "PYTHONPATH": os.path.join(ROOT, "redis-tests")}
        said = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True).stdout
        assert ": 1 skipped, 2 passed, 1 failed" in said and "the compiler failed" in said, said
        assert (folder / "events").read_text().split() == ["begin", "end", "begin", "end", "test", "test"]
