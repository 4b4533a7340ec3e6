"""One node takes LOCAL writes that its link needs half a minute for (docs/reference/consistency.md, "Behind a
backlog")."""

import functools
import os

from testbed.cluster import DEADLINE_S, error_word, fields, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.network.proxies import ThinLink
from testbed.nodes.resharding import keys_in, slots_by_shard
from testbed.resp import show

SMALL_SEGMENTS = False
VALUE = os.urandom(20_000)
KEYS = 1500


def start(context, name, directives):
    """Returns the cluster, and the link of 16 Mbit/s that carries all that the named node sends."""
    directives = {"election-timeout": 1000, "stall-timeout": 3000, **directives}
    cluster = context.cluster(3, directives, network="proxies", start=False)
    link = ThinLink(16)
    cluster.network.route({(name, other) for other in cluster.members if other != name}, link)
    cluster.start().settle()
    return cluster, link


def expect_no_error(replies):
    assert not [show(reply) for reply in replies if reply.is_error]


def load(node):
    with node.connect() as loader:
        for first in range(0, KEYS, 50):
            expect_no_error(loader.pipeline([local("SET", f"load:{number}", VALUE, "EX", 1000)
                                             for number in range(first, first + 50)]))


def backlog_bytes(node):
    return sum(fields(node.call("CAPSTAN", "SHARD", shard).plain())["backlog-bytes"] for shard in slots_by_shard(node))


def other_clients_go_on(name, shards, context):
    cluster, link = start(context, name, {"shards": shards})
    node = cluster[name]
    counters = [keys_in(slots, 1)[0] for slots in slots_by_shard(node).values()]
    increments = [("INCR", key) for key in counters]
    with node.connect(timeout=DEADLINE_S) as client:
        assert client.pipeline([local("SET", "earlier", "v"), ("WAITSETTLED", 0)])[1].value == 1
        load(node)
        assert error_word(node.call(*strong(200, "STRLEN", f"load:{KEYS - 1}"))) in ("CLUSTERDOWN", "TRYAGAIN")
        expect_no_error(client.pipeline([("MULTI",), *increments, ("EXEC",)]))
        expect_no_error(client.pipeline([("CONSISTENCY", "STRONG", "ONCE", "token", "SET", "lock", "v", "PX", 1)]))
        assert client.call("EVAL", "return redis.call('GET', KEYS[#KEYS])", shards, *counters).value == b"1"
        assert client.call("MGET", *counters).plain() == [b"1"] * shards
        assert client.call("WAITSETTLED", 1000).value == 1
    assert backlog_bytes(node) > len(VALUE) * KEYS / 4
    link.mbit = 0
    assert node.call(*strong(30_000, "GET", f"load:{KEYS - 1}")).value == VALUE
    cluster.wait_converged()


def a_full_cache_takes_the_writes_and_evicts_later(context):
    cluster, link = start(context, "n2", {"maxmemory": "8mb", "maxmemory-policy": "allkeys-lru"})
    leader = cluster["n2"]
    load(leader)
    expect_no_error([leader.call("INCR", "counter")])
    assert backlog_bytes(leader) > len(VALUE) * KEYS / 4
    link.mbit = 0

    def evicted_keys():
        """A leader whose disk holds the load back hands over, and its successor evicts."""
        return sum(int(info(node, "stats")["evicted_keys"]) for node in cluster.nodes)

    wait_for(lambda: evicted_keys() >= KEYS - (8 << 20) // len(VALUE), "the excess goes", DEADLINE_S)


def the_other_follower_succeeds_a_dead_leader(context):
    cluster, _ = start(context, "n1", {"shards": 1})
    loaded, leader, other = cluster.nodes
    load(loaded)
    leader.kill()
    assert other.call(*strong(30_000, "INCR", "counter")).value == 1
    assert backlog_bytes(loaded) > len(VALUE) * KEYS / 4


@quick_among("at_a_follower")
def tests(context):
    yield "at_a_follower", functools.partial(other_clients_go_on, "n1", 1)
    yield "at_the_leader", functools.partial(other_clients_go_on, "n2", 1)
    yield "with_four_shards", functools.partial(other_clients_go_on, "n2", 4)
    yield "the_other_follower_succeeds_a_dead_leader", the_other_follower_succeeds_a_dead_leader
    yield "a_full_cache_takes_the_writes_and_evicts_later", a_full_cache_takes_the_writes_and_evicts_later
