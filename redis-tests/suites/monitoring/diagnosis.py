"""Slow commands, hot keys, large keys and the history of the whole cluster."""

import re
import tempfile

from testbed.backup.backup_commands import archive
from testbed.backup.backup_tools import run_all, wait_archived
from testbed.clients.http_client import Api, http_cluster
from testbed.cluster import CALM, DEADLINE_S, error_word, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.monitoring.surveys import large_keys, survey
from testbed.nodes.conflicts import make_siblings
from testbed.nodes.resharding import split
from testbed.project.admin_tool import admin, report
from testbed.releases.protocol_versions import wait_for_version

IO_THREADS = 2


def sharded_cluster(context, **more):
    cluster = context.cluster(4, {**CALM, "shards": 3, "io-threads": 2, **more}, replicas=3)
    wait_for_version(cluster)
    return cluster


def hot_keys(node):
    return {(entry["db"], entry["key"]): (entry["reads-per-minute"], entry["writes-per-minute"])
            for entry in survey(node, "HOTKEYS")["entries"]}


@quick
def test_every_use_of_a_key_counts_once(context):
    cluster = sharded_cluster(context)
    for node in cluster.nodes:
        node.call("CONFIG", "RESETSTAT")
        with node.connect() as client:
            client.pipeline([["SET", "a", 1], ["GET", "a"], local("GET", "a"), ["CONSISTENCY", "EVENTUAL", "GET", "a"],
                             ["MGET", "a", "b"], ["EVAL_RO", "return 1", 1, "b"], ["SPUBLISH", "channel", 1],
                             ["MULTI"], ["INCR", "b"], ["SELECT", 2], ["SET", b"\x1b\xff" * 200, 1], ["EXEC"]])
    first = cluster.nodes[0]
    assert list(hot_keys(first).items()) == [((0, "a"), (16, 4)), ((0, "b"), (8, 4)), ((2, "\x1b\xff" * 128), (0, 4))]
    assert "\\x1b\\xff" in admin(context, first, "hot-keys").stdout
    cluster["n4"].kill()
    found = report(context, first, "hot-keys", "--count", "1")
    assert found["missing"] == ["n4"]
    assert [(key["shard"], key["reads-per-minute"]) for key in found["entries"]] == [(2, 12)]


def test_columns_line_up_after_wide_characters(context):
    context.require_capstan()
    server = context.server({})
    for key in ("März", "三月", "Mars"):  # four columns each
        server.call("GET", key.encode())
    lines = admin(context, server, "hot-keys").stdout.replace("März", "Mars").replace("三月", "Mars").split("\n")
    rows = [line for line in lines if "Mars" in line]
    assert len(rows) == 3 and len({tuple(word.start() for word in re.finditer(r"\S+", row)) for row in rows}) == 1, rows


def test_a_hot_key_is_found_among_many(context):
    context.require_capstan()
    server = context.server({"hot-key-sampling": 10})
    with server.connect() as client:
        for batch in range(100):
            client.pipeline([["GET", "hot" if n % 10 == 0 else "%d:%d" % (batch, n)] for n in range(1000)])
    (key, (reads, _)), *others = hot_keys(server).items()
    assert key == (0, "hot") and 7000 < reads < 13000 and all(uses == (1, 0) for _, uses in others)
    server.call("CONFIG", "SET", "hot-key-sampling", 0)
    assert b"hot-key-sampling" in server.call("CAPSTAN", "HOTKEYS").value


def test_slow_commands_and_history_of_all_nodes(context):
    cluster = sharded_cluster(context, **{"enable-debug-command": "yes"})
    first, second, third, _ = cluster.nodes
    for node in cluster.nodes:
        node.call("SLOWLOG", "RESET")
    second.call("DEBUG", "SLEEP", 0.02)
    third.call("DEBUG", "SLEEP", 0.05)
    slow = report(context, first, "slow-commands")["entries"]
    assert slow == sorted(slow, key=lambda entry: -entry["microseconds"])
    assert {(one["node"], one["command"][2]) for one in slow if one["command"][0] == "DEBUG"} == {
        ("n2", "0.02"), ("n3", "0.05")}
    assert "DEBUG SLEEP 0.05" in admin(context, first, "slow-commands").stdout

    def sampled():
        run_all(third, [("SET", "k", 1)] * 100)
        latest = {entry["node"]: entry for entry in survey(first, "HISTORY", 10)["entries"]}
        return len(latest) == 4 and latest["n3"]["operations-per-second"] > 0 and latest["n3"]

    sample = wait_for(sampled, "all nodes have a sample", DEADLINE_S, 0.2)
    assert sample["time"] % 10 == 0 and 0 < sample["p50-us"] <= sample["p99-us"]
    assert min(sample["memory-bytes"], sample["disk-bytes"], sample["disk-free-bytes"]) > 0


def test_large_keys_of_every_type_and_database(context):
    cluster = sharded_cluster(context)
    first = cluster.nodes[0]
    run_all(first, [("SET", "{small}%d" % n, n) for n in range(2000)] + [("XADD", "stream", "*", "f", "v")] * 100)
    run_all(first, [("SET", "string", "x" * 100_000), ("HSET", "hash", *range(2000)), ("SADD", "set", *range(50_000)),
                    ("RPUSH", "list", *range(300)), ("ZADD", "zset", *range(400))])
    run_all(first, [("SET", b"\xff", "x" * 20_000_000)], 3)
    lengths = {"stream": 100, "string": 100_000, "hash": 1000, "set": 50_000, "list": 300, "zset": 200}
    for node, level in zip(cluster.nodes, ("STRONG", "EVENTUAL", "STRONG", "STRONG")):
        found = large_keys(node, 700, level)[:6]
        assert {key["type"]: key["length"] for key in found if key["key"] == key["type"]} == lengths
    assert [key["bytes"] for key in found] == [first.call("MEMORY", "USAGE", key["key"]).value for key in found]
    entries = report(context, first, "large-keys")["entries"]
    assert len(entries) == 20 and [(key["db"], key["key"]) for key in entries[:2]] == [(3, {"hex": "ff"}), (0, "set")]
    assert "no keys" in admin(context, first, "large-keys", "-n", "5").stdout


def test_the_scan_for_large_keys_changes_nothing(context):
    context.require_capstan()
    server = context.server({"cache-memory": "1mb"})
    run_all(server, [("SET", n, "x" * n) for n in range(300)] + [("SADD", "set", *range(50_000))])
    server.restart()
    splits = [lambda: split(server, 0)]
    found = large_keys(server, 5, between_steps=lambda: splits and splits.pop()())
    assert sorted(key["length"] for key in found) == [*range(300), 50_000]
    assert info(server, "stats")["keyspace_hits"] == "0" and not hot_keys(server)


def test_the_scan_for_large_keys_leaves_siblings(context):
    cluster = http_cluster(context, 3, {"resolve": "manual* manual"})
    wait_for_version(cluster)
    node = cluster.settle()
    for key in ("manual", "lww"):
        make_siblings(Api(node), key)
    assert {"manual", "lww"} <= {key["key"] for key in large_keys(node)}
    for key in ("manual", "lww"):
        assert len(Api(node).expect(200, "GET /siblings/%s?consistency=local" % key)["siblings"]) == 2


def test_arguments_and_permissions(context):
    context.require_capstan()
    server = context.server({"shards": 2})
    for words in ("HOTKEYS 0", "HOTKEYS 1001", "SLOWLOG x", "SLOWLOG 1 2", "HISTORY 3601", "ACTIVITY 1", "BIGKEYS x",
                  "BIGKEYS 18446744073709551615", "BIGKEYS 0 COUNT 0", "BIGKEYS 0 COUNT", "BIGKEYS 0 MATCH a"):
        assert error_word(server.call("CAPSTAN", *words.split())) == "ERR", words
    server.call("ACL", "SETUSER", "shop", "on", "nopass", "~shop:*", "+@all", "-@admin")
    with server.connect() as client:
        client.call("AUTH", "shop", "any")
        for name in ("HOTKEYS", "SLOWLOG", "BIGKEYS"):
            assert error_word(client.call("CAPSTAN", name, 1)) == "NOPERM"
    server.call("SET", "b", "v")
    assert server.call("CONSISTENCY", "STRONG", "ID", "me", 1, "CAPSTAN", "BIGKEYS", 0).plain()[1][0][1] == b"b"


def test_activity_shows_a_stopped_archiver(context):
    context.require_capstan()
    server = context.server({"shards": 2, "health-max-lag": 3600})

    def states():
        return [entry["description"] for entry in survey(server, "ACTIVITY")["entries"] if entry["kind"] == "archive"]

    with tempfile.TemporaryDirectory() as place, archive(context, server, place) as archiver:
        wait_archived(context, archiver, place)
        assert states() == ["changes are kept for the archiver"]
    server.call("CONFIG", "SET", "health-max-lag", 1)
    wait_for(lambda: states() == ["the archiver has stopped or is behind"], "the archive lags", DEADLINE_S)
