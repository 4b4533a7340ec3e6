"""A current redis-py, whose Python is named in REDIS_PY_PYTHON, caches on the client's side across failovers."""

import contextlib
import os
import subprocess

from testbed.cluster import local
from testbed.harness import Skip, wait_for

STALL_TIMEOUT = 0

# For each line of input it prints the key's value, or the error.
READER = """
import sys
import redis
from redis.cache import CacheConfig

client = redis.Redis(sys.argv[1], int(sys.argv[2]), protocol=3, cache_config=CacheConfig(), decode_responses=True)
for key in sys.stdin:
    try:
        print(client.get(key.strip()), flush=True)
    except redis.RedisError as error:
        print(type(error).__name__, flush=True)
"""


@contextlib.contextmanager
def caching_reader(node):
    """Yields a function that reads a key."""
    command = [os.environ["REDIS_PY_PYTHON"], "-c", READER, node.host, str(node.port)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        def read(key):
            print(key, file=process.stdin, flush=True)
            return process.stdout.readline().strip()

        yield read


def gets_served(node):
    stats = node.call("INFO", "commandstats").value.decode()
    return stats.partition("cmdstat_get:")[2].partition(",")[0]


def wait_until_cached(node, read, value):
    def is_cached():
        before = gets_served(node)
        return read("key") == value and gets_served(node) == before

    wait_for(is_cached, "the client of %s has %s in its cache" % (node, value), 60)


def test_the_cache_follows_failovers(context):
    context.require_deep()
    if not os.environ.get("REDIS_PY_PYTHON"):
        raise Skip("REDIS_PY_PYTHON names no Python with a current redis-py")
    cluster = context.cluster(3)
    with contextlib.ExitStack() as stack:
        readers = {node: stack.enter_context(caching_reader(node)) for node in cluster.nodes}
        for number in range(3):
            old, new = "old%d" % number, "new%d" % number
            leader = cluster.wait_for_leader()
            cluster.insist(leader, "SET", "key", old)
            for node, read in readers.items():
                wait_until_cached(node, read, old)
            leader.kill()
            cluster.insist(cluster.others(leader)[0], "SET", "key", new)
            # The leader died before the write, so no invalidation of the key can come from there.
            for node in cluster.others(leader):
                wait_for(lambda: node.call(*local("GET", "key")).value == new.encode(), "%s has the write" % node, 60)
                assert readers[node]("key") != old, "the cache has a stale value"
                wait_until_cached(node, readers[node], new)
            assert readers[leader]("key") != old, "a client without a connection uses its cache"
            leader.start()
            cluster.wait_until_serves()
            assert readers[leader]("key") != old, "a client keeps its cache when it reconnects"
            wait_until_cached(leader, readers[leader], new)
