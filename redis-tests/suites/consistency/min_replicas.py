"""min-replicas-to-write. compare/newer/server.cases has its replies for single commands and scripts."""

import functools

from testbed.cluster import CALM, local
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.nodes.resharding import keys_in, slots_by_shard, split
from testbed.nodes.shard_state import shards_as_seen
from testbed.released_data import directives
from testbed.releases.saved_directories import unpack

STALL_TIMEOUT = 0

REFUSAL = b"NOREPLICAS Not enough good replicas to write."
DISCARDED = b"EXECABORT Transaction discarded because of: " + REFUSAL
LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
KEYS = ["key%d" % number for number in range(12)]
SET_ALL = "for _, key in ipairs(KEYS) do redis.pcall('set', key, 'script') end"


@quick_among("b7cfa69_needs_confirmation")
def tests(context):
    for release in ("b7cfa69", "35fb935"):
        yield release + "_needs_confirmation", functools.partial(old_node_needs_confirmation, release)


def replication(server, name):
    with server.connect() as client:
        return int(info(client, "replication")[name])


def transaction(server, *commands):
    with server.connect() as client:
        return client.pipeline([["MULTI"], *commands, ["EXEC"]])[-1]


def wait_until_answers(node, reply, *command):
    wait_for(lambda: node.call(*command).value == reply, "%s answers %s with %s" % (node, command, reply), 60, 0.02)


def test_a_single_node_has_no_replicas(context):
    context.require_capstan()
    server = context.server({"shards": 4, "io-threads": 2, "min-slaves-to-write": 1})
    assert replication(server, "min_slaves_good_slaves") == 0
    for level in LEVELS:
        assert server.call("CONSISTENCY", level, "SET", "k", "v").value == REFUSAL
        assert server.call("CONSISTENCY", level, "DEL", *KEYS).value == REFUSAL
    assert transaction(server, ["GET", "k"], ["SET", "k", "v"]).value == DISCARDED
    assert transaction(server, *(["SET", key, "v"] for key in KEYS)).value == DISCARDED
    assert server.call("EVAL", SET_ALL, len(KEYS), *KEYS).value == REFUSAL
    assert server.call("EVAL", "return #redis.call('mget', unpack(KEYS))", len(KEYS), *KEYS).value == len(KEYS)
    assert server.call("SWAPDB", 0, 1).value == REFUSAL
    assert server.call("ACL", "SETUSER", "operator").value == b"OK"
    split(server, 0)
    assert all(server.call("SET", key, "v").value == REFUSAL for key in KEYS) and server.call("DBSIZE").value == 0

    once = ("CONSISTENCY", "STRONG", "ID", "client", 1, "INCR", "counter")
    assert server.call(*once).value == REFUSAL
    server.call("CONFIG", "SET", "min-replicas-to-write", 0)
    assert server.call(*once).value == 1, "a refusal is not remembered"
    server.call("CONFIG", "SET", "min-replicas-to-write", 1)
    assert server.call(*once).value == 1, "a repetition gets the first reply"


def test_a_lost_replica_stops_the_writes_of_its_shards(context):
    cluster = context.cluster(4, {**CALM, "shards": 4}, replicas=3)
    for each in cluster.nodes:
        each.call("CONFIG", "SET", "min-replicas-to-write", 2)
    node = cluster.nodes[0]
    holders = {shard: names for shard, (_, names) in shards_as_seen(node).items()}
    everywhere = frozenset.intersection(*holders.values())
    lost = next(each for each in cluster.others(node) if each.name.encode() not in everywhere)
    keys = {shard: keys_in(slots, 1)[0] for shard, slots in slots_by_shard(node).items()}
    affected = [key for shard, key in keys.items() if lost.name.encode() in holders[shard]]
    healthy = [key for key in keys.values() if key not in affected]
    wait_until_answers(node, b"OK", "MSET", *(word for key in keys.values() for word in (key, "before")))
    lost.kill()
    for each in cluster.up():
        for level in LEVELS:
            for key in affected:
                wait_until_answers(each, REFUSAL, "CONSISTENCY", level, "SET", key, "before")
            wait_until_answers(each, b"OK", "CONSISTENCY", level, "SET", healthy[0], "before")
    for pair in ([healthy[0], affected[0]], [affected[0], healthy[0]]):
        assert transaction(node, *(["SET", key, "multi"] for key in pair)).value == DISCARDED
        assert node.call("EVAL", SET_ALL, 2, *pair).value == REFUSAL
        assert node.call("RENAME", *pair).value == REFUSAL
    assert node.call("MGET", *keys.values()).plain() == [b"before"] * len(keys)
    assert transaction(node, ["GET", affected[0]], ["SET", healthy[0], "v"]).plain() == [b"before", b"OK"]
    lost.start()
    wait_until_answers(node, b"OK", "MSET", *(word for key in keys.values() for word in (key, "after")))


def test_a_silent_replica_stops_counting(context):
    settings = {**CALM, "stall-timeout": 600000, "min-replicas-to-write": 2, "min-replicas-max-lag": 1}
    cluster = context.cluster(3, settings)
    leader = cluster.settle()
    silent = cluster.others(leader)[0]
    silent.pause()
    wait_until_answers(leader, REFUSAL, "SET", "k", "v")
    assert replication(leader, "min_slaves_good_slaves") < 2
    silent.resume()
    wait_until_answers(leader, b"OK", "SET", "k", "v")


def test_frozen_replicas_stop_counting_without_a_leader(context):
    for role in "leader", "follower":
        cluster = context.cluster(3, {"stall-timeout": 500, "min-replicas-to-write": 1, "min-replicas-max-lag": 1})
        leader = cluster.settle()
        alone = leader if role == "leader" else cluster.others(leader)[0]
        for node in cluster.others(alone):
            node.pause()
        wait_for(lambda: "no leader" in str(alone.call("CONSISTENCY", "STRONG", "TIMEOUT", 50, "GET", "k")),
                 "the node has no leader", 60)
        wait_until_answers(alone, REFUSAL, *local("SET", "k", "v"))
        assert replication(alone, "min_slaves_good_slaves") == 0
        cluster.others(alone)[0].resume()
        wait_until_answers(alone, b"OK", *local("SET", "k", "v"))
        cluster.kill_all()


def test_a_follower_stops_counting_a_frozen_follower(context):
    cluster = context.cluster(3, {**CALM, "stall-timeout": 500, "min-replicas-to-write": 2})
    follower, frozen = cluster.others(cluster.settle())
    wait_until_answers(follower, b"OK", *local("SET", "k", "v"))
    frozen.pause()
    wait_until_answers(follower, REFUSAL, *local("SET", "k", "v"))


def test_no_blind_writes(context):
    cluster = context.cluster(2, replicas=1)
    other = next(node for node in cluster.nodes if node.name.encode() not in shards_as_seen(node)[0][1])
    cluster.others(other)[0].kill()
    blind = ("CONSISTENCY", "LOCAL", "TIMEOUT", 200, "SET", "k", "v")
    wait_until_answers(other, b"OK", *blind)
    other.call("CONFIG", "SET", "min-replicas-to-write", 1)
    assert other.call(*blind).value == REFUSAL


def old_node_needs_confirmation(release, context):
    context.require_capstan()
    server = context.server({**directives(2), "min-replicas-to-write": 1}, start=False)
    unpack(release, "one_node_killed", [server])
    server.start()
    assert replication(server, "min_replicas_unconfirmed_shards") == 2
    assert "min-replicas-enforce-old-data" in server.log()
    split(server, 1)
    server.crash()
    assert replication(server, "min_replicas_unconfirmed_shards") == 3
    assert all(server.call("SET", key, "v").value == b"OK" for key in KEYS)
    server.call("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "allkeys-lru")
    with server.connect() as client:
        assert info(client, "memory")["maxmemory_unconfirmed_shards"] == ("3" if release == "b7cfa69" else "0")
    server.call("CONFIG", "SET", "min-replicas-enforce-old-data", "yes")
    assert all(server.call("SET", key, "v").value == REFUSAL for key in KEYS)


def test_an_old_cluster_needs_confirmation(context):
    cluster = context.cluster(3, {**directives(1), "min-replicas-to-write": 3}, start=False)
    unpack("35fb935", "three_nodes_clean", cluster.nodes)
    cluster.start()
    for node in cluster.nodes:
        assert cluster.insist(node, *local("SET", "k", "v")).value == b"OK"
        node.call("CONFIG", "SET", "min-replicas-enforce-old-data", "yes")
        assert node.call(*local("SET", "k", "v")).value == REFUSAL
    assert cluster.nodes[0].call("SET", "k", "v").value == REFUSAL
