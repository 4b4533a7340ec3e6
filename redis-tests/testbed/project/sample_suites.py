"""Runs pytest with this project's conftest.py on made-up suites."""

import os
import shutil
import subprocess
import sys

from testbed.paths import TESTS
from testbed.programs import scratch_folder


def run_pytest(context, suites, *options):
    """`suites` maps names to source code. Returns what pytest prints."""
    context.require_capstan()
    with scratch_folder() as folder:
        for name in ("conftest.py", "pytest.ini"):
            shutil.copy(os.path.join(TESTS, name), folder)
        (folder / "suites").mkdir()
        for name, source in suites.items():
            (folder / "suites" / (name + ".py")).write_text(source)
        command = [sys.executable, "-m", "pytest", "-q", "--server=" + context.program, *options]
        environment = {**os.environ, "PYTHONPATH": TESTS}
        return subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True).stdout
