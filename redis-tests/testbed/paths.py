"""The folders of the source tree."""

import os
import pathlib

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
DEPLOY = pathlib.Path(ROOT, "deploy")
TESTS = os.path.join(ROOT, "redis-tests")
APPLICATIONS = os.path.join(TESTS, "applications")
