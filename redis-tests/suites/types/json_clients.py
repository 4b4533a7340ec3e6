"""The JSON interfaces of unmodified client libraries work through a follower, with keys in several shards."""

import os
import subprocess
import sys

from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import CALM
from testbed.harness import Skip
from testbed.marks import quick
from testbed.paths import TESTS

IO_THREADS = 2

shared = {}


def setup(context):
    cluster = context.cluster(directives={**CALM, "shards": "2"})
    shared["follower"] = cluster.others(cluster.leader_of("a"), cluster.leader_of("b"))[0]


def run_client(command, protocols):
    node = shared["follower"]
    for protocol in protocols:
        result = subprocess.run([*command, node.host, str(node.port), str(protocol)], cwd=TESTS, capture_output=True,
                                text=True, timeout=120)
        assert (result.returncode, result.stdout) == (0, "done\n"), "RESP%d: %s" % (protocol, result.stderr)


@quick
def test_redis_py(context):
    run_client([sys.executable, "-m", "testbed.clients.json_redis_py"], [2])


def test_current_redis_py(context):
    if not os.environ.get("REDIS_PY_PYTHON"):
        raise Skip("REDIS_PY_PYTHON names no Python with a current redis-py")
    run_client([os.environ["REDIS_PY_PYTHON"], "-m", "testbed.clients.json_redis_py"], [2, 3])


def test_node_redis(context):
    install_node_packages()
    run_client(["node", os.path.join(NODE, "node_redis_json.mjs")], [2, 3])
