"""The Bloom filter interfaces of redis-py and node-redis, through a follower."""

import os
import sys

from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import CALM
from testbed.harness import Skip
from testbed.marks import quick
from testbed.programs import run
from testbed.releases.protocol_versions import wait_for_version

REDIS_PY = """
import sys
import redis

resp3 = sys.argv[3:] == ["3"]
client = redis.Redis(sys.argv[1], int(sys.argv[2]), **{"protocol": int(number) for number in sys.argv[3:]})
client.flushall()
bloom = client.bf()
assert bloom.create("seen", 0.001, 10**7, expansion=4) is True
assert [bloom.add("seen", "a"), bloom.add("seen", "a"), bloom.exists("seen", "a")] == [1, 0, 1]
assert bloom.madd("seen", *range(3000)) == [1] * 3000
assert bloom.insert("seen", ["a", "b"], noCreate=True) == [0, 1]
assert bloom.insert("fixed", ["a"], capacity=5, error=0.1, noScale=True) == [1]
iterator, data = bloom.scandump("seen", 0)
while iterator:
    bloom.loadchunk("copy", iterator, data)
    iterator, data = bloom.scandump("seen", iterator)
assert bloom.mexists("copy", "c", *range(3000)) == [0] + [1] * 3000
copy, fixed = bloom.info("copy"), bloom.info("fixed")
if resp3:
    assert (copy[b"Capacity"], bloom.card("copy"), fixed[b"Expansion rate"]) == (10**7, 3002, None)
else:
    assert (copy.capacity, copy.insertedNum, copy.expansionRate, fixed.expansionRate) == (10**7, 3002, 4, None)
"""
shared = {}


def setup(context):
    shared["cluster"] = context.cluster(3, CALM)
    wait_for_version(shared["cluster"])


def run_at_follower(program, *arguments):
    follower = shared["cluster"].others(shared["cluster"].wait_for_leader())[0]
    code, out, err = run([*program, follower.host, str(follower.port), *arguments])
    assert code == 0, out + err


@quick
def test_redis_py(context):
    run_at_follower([sys.executable, "-c", REDIS_PY])


def test_current_redis_py(context):
    if not os.environ.get("REDIS_PY_PYTHON"):
        raise Skip("REDIS_PY_PYTHON names no Python with a current redis-py")
    for protocol in "23":
        run_at_follower([os.environ["REDIS_PY_PYTHON"], "-c", REDIS_PY], protocol)


def test_node_redis(context):
    install_node_packages()
    run_at_follower(["node", os.path.join(NODE, "node_redis_bloom.mjs")])
