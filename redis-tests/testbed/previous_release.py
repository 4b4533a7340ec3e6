"""Runs the previous release's quick black-box tests against today's programs. Further options go to its pytest."""

import argparse
import os
import subprocess
import sys

from testbed.cluster import TEST_DEFAULTS
from testbed.paths import ROOT
from testbed.releases.released_server import LAST_RELEASE, has_commit, run

# These folders of suites test the release's own scripts, manual, manifests and testbed.
ABOUT_THE_TREE = ("deployment", "development", "start")
# The tests that fail on purpose, with the reason why no program breaks. A new release empties this list.
INTENDED_DIFFERENCES: dict[str, str] = {
    "cluster_mixed_histories/": "it expects TIME to show a wrong system clock, which a node no longer uses for TTLs",
    "acl_storage/user_lines_and_config_rewrite": "it expects the warning that stored users override edited files",
    "once_tokens/ids_are_counted": "it bounds the stored size of an ID, which now includes the name of its user",
    "standby_upgrade/a_source_makes_no_bulk": "it subscribes as a standby link of 0.2, which a source now refuses",
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--build", type=os.path.abspath, default=os.path.join(ROOT, "build/release"))
    options, others = parser.parse_known_args()
    if not has_commit(LAST_RELEASE):
        sys.exit("this clone lacks commit %s; fetch the full history" % LAST_RELEASE[:7])
    tree = os.path.join(ROOT, "build", "tests-of-" + LAST_RELEASE[:7])
    os.makedirs(tree, exist_ok=True)
    run("tar", "-x", cwd=tree, input=run("git", "archive", LAST_RELEASE, cwd=ROOT))
    command = [sys.executable, "-m", "pytest", "redis-tests", "-m", "not heavy", "--build=" + options.build,
               "--server=" + os.path.join(options.build, "bin/capstan-server")]
    command += ["--ignore=redis-tests/suites/" + folder for folder in ABOUT_THE_TREE]
    for name, reason in INTENDED_DIFFERENCES.items():
        print("left out %s: %s" % (name, reason), flush=True)
        command.append("--skip=" + name)
    environment = {**os.environ, **TEST_DEFAULTS, "PYTHONPATH": os.path.join(tree, "redis-tests"),
                   "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.call(command + others, cwd=tree, env=environment)


if __name__ == "__main__":
    sys.exit(main())
