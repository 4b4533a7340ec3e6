"""Runs the previous release's quick black-box tests against today's programs. Further options go to its pytest."""

import argparse
import os
import subprocess
import sys

from testbed.paths import ROOT
from testbed.releases.released_server import PROTOCOL_VERSIONS, has_commit, run

PREVIOUS = list(PROTOCOL_VERSIONS)[-1]
# These folders of suites test the release's own scripts, manual, manifests and testbed.
ABOUT_THE_TREE = ("deployment", "development", "start")
# The tests that fail on purpose, with the reason why no program breaks. A new release empties this list.
INTENDED_DIFFERENCES: dict[str, str] = {
    "health/every_problem_is_documented_and_tested": "the problem expiry-delayed is new",
    "client_memory/the_sum_is_bounded_by_default": "a client that reads gets its replies or an error, and stays open",
    "health/memory_near_the_limit_of_the_control_group": "a MULTI as large as the node's memory is refused",
    "disk_reserve/one_record_that_fills_the_disk_can_be_deleted":
        "a stored result that the disk cannot hold is refused, where it made every later flush fail",
    "consistency/prefix_errors": "a bare CONSISTENCY is answered, where it was refused",
    "consistency/config_set_consistency": "an empty value clears the rules, where it was refused",
    "monitoring/metrics_of_the_process": "there are new metrics, which that release's manual lacks",
    "merges/writes_slow_down_and_do_not_fail": "a burst gets more of dirty-memory at once during a rewrite",
    "cluster_repair/missing_wrong_and_extra_keys_are_repaired":
        "pipelined writes share a version, so DEBUG DIVERGE needs a key of another pipeline to change a digest",
    "disk_reserve/a_trim_that_would_rewrite_too_much_works_in_steps":
        "it trims again before the space of a refused trim is back; that release loses this race too, but less often",
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("--build", type=os.path.abspath, default=os.path.join(ROOT, "build/release"))
    options, others = parser.parse_known_args()
    if not has_commit(PREVIOUS):
        sys.exit("this clone lacks commit %s; fetch the full history" % PREVIOUS[:7])
    tree = os.path.join(ROOT, "build", "tests-of-" + PREVIOUS[:7])
    os.makedirs(tree, exist_ok=True)
    run("tar", "-x", cwd=tree, input=run("git", "archive", PREVIOUS, cwd=ROOT))
    command = [sys.executable, "-m", "pytest", "redis-tests", "-m", "not heavy", "--build=" + options.build,
               "--server=" + os.path.join(options.build, "bin/capstan-server")]
    command += ["--ignore=redis-tests/suites/" + folder for folder in ABOUT_THE_TREE]
    for name, reason in INTENDED_DIFFERENCES.items():
        print("left out %s: %s" % (name, reason), flush=True)
        command.append("--skip=" + name)
    environment = {**os.environ, "PYTHONPATH": os.path.join(tree, "redis-tests"), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.call(command + others, cwd=tree, env=environment)


if __name__ == "__main__":
    sys.exit(main())
