"""The redirect port, and what the plain port of the same nodes answers."""

import contextlib

from testbed.clients.client_ports import (REDIRECT, agreed_leaders, call, cluster_with_ports, connect, fields,
                                          hand_over, settle)
from testbed.clients.redis_py_cluster import redis_cluster
from testbed.cluster import DEADLINE_S, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.programs import run

IO_THREADS = 2

KEYS = (b"b", b"c", b"a")  # one in each of three shards
SLOTS = (3300, 7365, 15495)

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = cluster_with_ports(context, {"shards": 3, "io-threads": 2, "notify-keyspace-events": "KE$"})


def emptied(context):
    """The shared cluster and its leaders by shard."""
    context.require_capstan()
    cluster = shared["cluster"]
    leaders = settle(cluster)
    cluster.insist(leaders[0], "FLUSHALL")
    return cluster, leaders


def moved(slot, node):
    return b"-MOVED %d %s:%d\r\n" % (slot, node.host.encode(), node.directives[REDIRECT])


def scan(client):
    cursor, keys = b"0", []
    while True:
        cursor, page = client.call("SCAN", cursor, "COUNT", 30).plain()
        keys += page
        if cursor == b"0":
            return sorted(keys)


@quick
def test_moved(context):
    cluster, leaders = emptied(context)
    for node in cluster.nodes:
        for key, slot, leader in zip(KEYS, SLOTS, leaders):
            assert node.call("SET", key, 1).value == b"OK"
            commands = [("SET", key, 2), ("GET", key), local("GET", key), ("MGET", key), ("WATCH", key)]
            commands += [("OBJECT", "ENCODING", key), ("LMPOP", 1, b"{%s}list" % key, "LEFT")]
            with connect(node, REDIRECT) as client:
                for reply in client.pipeline(commands):
                    assert not reply.is_error if node is leader else reply.raw == moved(slot, leader), reply
            assert node.call("GET", key).value == (b"2" if node is leader else b"1")


def test_functions_are_loaded_through_every_master(context):
    _, leaders = emptied(context)
    code = "#!lua name=lib\nredis.register_function('first', function(keys) return keys[1] end)"
    for key, leader in zip(KEYS, leaders):
        assert call(leader, REDIRECT, "FUNCTION", "LOAD", code).value == b"lib"
        assert call(leader, REDIRECT, "FCALL", "first", 1, key).value == key
    assert call(leaders[1], REDIRECT, "FCALL", "first", 1, KEYS[0]).raw == moved(SLOTS[0], leaders[0])
    assert [call(leader, REDIRECT, "FUNCTION", "DELETE", "lib").value for leader in leaders] == [b"OK"] * 3


def test_moved_aborts_a_transaction(context):
    _, leaders = emptied(context)
    with connect(leaders[1], REDIRECT) as client:
        _, queued, done = client.pipeline([("MULTI",), ("SET", KEYS[0], 1), ("EXEC",)])
    assert queued.raw == moved(SLOTS[0], leaders[0]) and done.value.startswith(b"EXECABORT")


def test_scripts_load_everywhere_and_follow_their_keys(context):
    _, leaders = emptied(context)
    script = ("EVALSHA", call(leaders[0], REDIRECT, "SCRIPT", "LOAD", "return redis.call('incr', KEYS[1])").value)
    assert call(leaders[0], REDIRECT, *script, 1, KEYS[1]).raw == moved(SLOTS[1], leaders[1])
    assert call(leaders[1], REDIRECT, *script, 1, KEYS[1]).value == 1
    assert call(leaders[2], REDIRECT, "EVAL", "return 7", 0).value == 7


def test_readonly_reads_are_current(context):
    _, leaders = emptied(context)
    with connect(leaders[0], REDIRECT) as writer, connect(leaders[1], REDIRECT) as reader:
        reader.call("READONLY")
        for _ in range(50):
            assert writer.call("INCR", KEYS[0]).value == int(reader.call("GET", KEYS[0]).value)
        assert reader.call("INCR", KEYS[0]).raw == moved(SLOTS[0], leaders[0])


def test_each_key_counts_once(context):
    cluster, leaders = emptied(context)
    names = sorted(b"key:%d" % number for number in range(300))
    cluster.insist(leaders[0], "MSET", *[word for name in names for word in (name, 1)])
    found = []
    for node in leaders:
        assert node.call("DBSIZE").value == 300
        with connect(node, REDIRECT) as client:
            own = scan(client)
            assert own == sorted(client.call("KEYS", "*").plain()) and client.call("RANDOMKEY").value in own
            assert client.call("DBSIZE").value == client.call("EXISTS", *own).value == len(own)
            assert info(client, "keyspace")["db0"].startswith("keys=%d," % len(own))
        found += own
    assert sorted(found) == names
    _, out, _ = run(["redis-cli", "--cluster", "info", "%s:%d" % (node.host, node.directives[REDIRECT])])
    assert "300 keys in 3 masters" in out, out
    with redis_cluster(cluster) as client:
        assert len(client.get_primaries()) == 3 and client.dbsize(target_nodes=client.PRIMARIES) == 300
        assert sorted(key.encode() for key in client.scan_iter()) == names
        assert client.execute_command("CONSISTENCY", "TOKEN", target_nodes=client.get_node_from_key("a"))
    assert call(node, REDIRECT, "FLUSHALL").value == b"OK" and node.call("DBSIZE").value == 300 - len(own)


def test_key_events_come_from_the_leader_only(context):
    _, leaders = emptied(context)
    with connect(leaders[0], REDIRECT) as own, leaders[0].connect() as plain:
        for client in (own, plain):
            client.call("PSUBSCRIBE", "__key*")
        for key in reversed(KEYS):
            leaders[1].call("SET", key, 1)
            events = [[b"__keyspace@0__:" + key, b"set"], [b"__keyevent@0__:set", key]]
            assert [plain.read().plain()[2:] for _ in events] == events
        assert [own.read().plain()[2:] for _ in events] == events


def test_pubsub_counts(context):
    cluster, _ = emptied(context)
    with contextlib.ExitStack() as stack:
        for node in cluster.nodes:
            for command in (("SUBSCRIBE", "all"), ("SUBSCRIBE", node.name), ("SSUBSCRIBE", "sharded")):
                stack.enter_context(node.connect()).call(*command)
        for node in cluster.nodes:
            assert node.call("PUBSUB", "NUMSUB", "all", "n2", "none", "all").plain()[1::2] == [3, 1, 0, 3]
            assert node.call("PUBSUB", "CHANNELS").plain() == [b"all", b"n1", b"n2", b"n3"]
            assert node.call("PUBSUB", "CHANNELS", "n[13]").plain() == [b"n1", b"n3"]
            assert node.call("PUBSUB", "SHARDNUMSUB", "sharded").plain() == [b"sharded", 3]
            assert call(node, REDIRECT, "PUBSUB", "NUMSUB", "all").plain() == [b"all", 1]
            assert call(node, REDIRECT, "PUBSUB", "CHANNELS").plain() == [b"all", node.name.encode()]


def test_a_master_that_is_demoted(context):
    """Its open transactions keep their WATCH, and it has no keys to report."""
    cluster, (old, *_) = emptied(context)
    transaction = [("MULTI",), ("SET", KEYS[0], "done"), ("EXEC",)]
    with connect(old, REDIRECT) as outdated, connect(old, REDIRECT) as client:
        outdated.call("WATCH", KEYS[0])
        client.pipeline([("SET", KEYS[0], 1), ("WATCH", KEYS[0])])
        assert old.call("SENTINEL", "FAILOVER", "capstan").value == b"OK"
        wait_for(lambda: old not in (agreed_leaders(cluster) or [old]), "another node leads", DEADLINE_S)
        assert outdated.pipeline(transaction)[-1].is_null
        assert client.pipeline(transaction)[-1].plain() == [b"OK"]
        assert client.call("GET", KEYS[0]).value.startswith(b"MOVED")
        assert client.call("DBSIZE").value == 0 and client.call("RANDOMKEY").is_null
        assert client.call("KEYS", "*").plain() == scan(client) == []
        assert client.call("FLUSHALL").value.startswith(b"READONLY")


def test_a_shard_without_a_leader(context):
    """Also as seen by a node without a replica, which stays connected to the former leader."""
    cluster = cluster_with_ports(context, {"election-timeout": 300, "cluster-relay": "no"}, replicas=2)
    leader = wait_for(lambda: agreed_leaders(cluster), "a leader", DEADLINE_S)[0]
    holders = [cluster[name.decode()] for name in fields(leader.call("CAPSTAN", "SHARDS").plain()[0])["replicas"]]
    (outsider,) = cluster.others(*holders)
    hand_over(cluster, leader)
    cluster.partition(*[[holder, outsider] for holder in holders])
    for node in cluster.nodes:
        wait_for(lambda: b"cluster_state:fail" in node.call("CLUSTER", "INFO").value, "%s sees it" % node, DEADLINE_S)
        wait_for(lambda: call(node, REDIRECT, *strong(1, "GET", "k")).raw.startswith(b"-CLUSTERDOWN"), "the error")
    assert call(leader, REDIRECT, *local("SET", "k", "v")).value == b"OK"
    with connect(outsider, REDIRECT) as client:
        client.send("GET", KEYS[0])
        wait_for(lambda: b"blocked_clients:1" in outsider.call("INFO", "clients").value, "it waits", DEADLINE_S)
        cluster.heal()
        assert client.read().raw in [moved(SLOTS[0], holder) for holder in holders]
    wait_for(lambda: b"cluster_state:ok" in outsider.call("CLUSTER", "INFO").value, "it recovers", DEADLINE_S)
