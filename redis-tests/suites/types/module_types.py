"""JSON documents and Bloom filters are ordinary types: commands on keys, RDB, backups, splits, eviction and ACLs."""

import json
import pathlib
import tempfile

from testbed.backup.backup_commands import archive, back_up, restore
from testbed.backup.backup_tools import run_all, siblings, succeed, wait_archived
from testbed.backup.change_feed import change, present, transactions
from testbed.backup.standby_links import catch_up, link
from testbed.cluster import CALM, DEADLINE_S, error_word, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.migration.import_tools import (FakeSource, following, module_value, rdb_file, rdb_string, run_import,
                                            with_trailer)
from testbed.monitoring.surveys import large_keys
from testbed.nodes.conflicts import conflict_cluster, exchange_writes
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.nodes.resharding import merge_all, split
from testbed.programs import output
from testbed.releases.protocol_versions import wait_for_version
from testbed.storage.data_files import inspect

IO_THREADS = 2

FAR_MS = 4_102_444_800_000
DOCUMENTS = {"small": {"z": 1, "": 2.0, "é": [None, {"b": True, "a": "x"}]}, "empty": {}, "array": [1, 1.0],
             "large": {"m%d" % (n * 7 % 6000): [n] for n in range(6000)}}
FILTERS = {"few": 10, "many": 20_000}
KEYS = [*DOCUMENTS, *FILTERS]
SLICED = {"bulk-threshold": 100}


def text(value):
    return json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode()


def populate(node):
    replies = run_all(node, [*[("JSON.SET", key, "$", text(value)) for key, value in DOCUMENTS.items()],
                             *[("BF.MADD", key, *range(count)) for key, count in FILTERS.items()],
                             *[("PEXPIREAT", key, FAR_MS) for key in KEYS]])
    assert replies[-len(KEYS):] == [1] * len(KEYS)


def check(node, suffix="", database=0, level="STRONG"):
    def ask(name, key, *more):
        return run_all(node, [("CONSISTENCY", level, name, key + suffix, *more)], database)[0]

    for key, value in DOCUMENTS.items():
        assert (ask("TYPE", key), ask("JSON.GET", key)) == (b"ReJSON-RL", text(value)), key
    for key, count in FILTERS.items():
        assert ask("TYPE", key) == b"MBbloom--" and ask("BF.MEXISTS", key, *range(count)) == [1] * count, key
        assert sum(ask("BF.MEXISTS", key, *range(-1000, 0))) < 30 and 0.97 * count <= ask("BF.CARD", key) <= count
    assert [ask("PEXPIRETIME", key) for key in KEYS] == [FAR_MS] * len(KEYS)


def populated(context, directives=()):
    context.require_capstan()
    server = context.server(directives)
    populate(server)
    return server


@quick
def test_commands_on_keys(context):
    for directives in (SLICED, {"shards": 4, "io-threads": 2}):
        server = populated(context, directives)
        for key in KEYS:
            run_all(server, [("COPY", key, key + ":copy"), ("RENAME", key + ":copy", key + ":renamed"),
                             ("RESTORE", key + ":restored", FAR_MS, server.call("DUMP", key).value, "ABSTTL"),
                             ("MOVE", key, 5)])
        for stop in (server.crash, server.restart):
            stop()
            for place in ((":renamed",), (":restored",), ("", 5)):
                check(server, *place)
        assert inspect(server, "verify").returncode == 0
    lengths = {key["key"]: key["length"] for key in large_keys(server)}
    assert (lengths["large:renamed"], lengths["few:renamed"]) == (6000, 10)
    for key in ("small:renamed", "few:renamed"):
        assert server.call("OBJECT", "ENCODING", key).value == b"raw"
        assert {error_word(server.call(name, key)) for name in ("GET", "HGETALL", "XLEN", "SORT")} == {"WRONGTYPE"}
        server.call("PEXPIRE", key, 1)
    wait_for(lambda: info(server, "stats")["expired_keys"] == "2", "the keys expire")


def test_splits_merges_and_a_lost_disk(context):
    cluster = context.cluster(3, CALM)
    wait_for_version(cluster)
    first, second, lost = cluster.nodes
    populate(first)
    split(first, 0, others=[second, lost])
    check(lost)
    merge_all(first, [second, lost])
    lose_disk(lost)
    lost.start()
    wait_for(lambda: votes(lost), "the new disk votes", DEADLINE_S)
    check(lost, level="LOCAL")


def test_backup_archive_and_standby(context):
    context.require_capstan()
    source, standby = context.server({"shards": 2}), context.server({"shards": 3})
    with tempfile.TemporaryDirectory() as place:
        with archive(context, source, place) as archiver, link(context, [source], [standby]) as tool:
            wait_archived(context, archiver, place)
            populate(source)
            run_all(source, [("JSON.SET", "small", "$.new", 1), ("JSON.NUMINCRBY", "small", "$.z", 5),
                             ("JSON.DEL", "small", "$.new"), ("JSON.NUMINCRBY", "small", "$.z", -5)])
            catch_up(tool, source, standby)
            wait_archived(context, archiver, place)
        check(standby)
        for until in (["--until", "latest"], []):
            target = context.server({"maxmemory": "1gb", "maxmemory-policy": "allkeys-lru"})
            assert restore(context, place, target, *until)["ok"]
            check(target)
            back_up(context, source, place)


def test_a_backup_and_a_split_keep_concurrent_writes(context):
    cluster, leader, a, b = conflict_cluster(context)
    cluster.isolate(a)
    for number, node in enumerate((a, b)):
        node.call(*local("JSON.SET", "manual:j", "$", text({node.name: 0, "both": number})))
        node.call(*local("BF.MADD", "f", *range(number, 60, 2)))
    cluster.heal()
    exchange_writes(cluster, cluster.nodes)
    target = context.server()
    with tempfile.TemporaryDirectory() as place:
        back_up(context, leader, place)
        assert restore(context, place, target)["ok"]
    split(leader, 0, 1, [a, b])
    for node in (target, leader):
        assert node.call("BF.MEXISTS", "f", *range(60)).plain() == [1] * 60
        assert sorted(siblings(node, "manual:j", "FIELD", "both")) == [b"0", b"1"]
        assert node.call("JSON.OBJLEN", "manual:j").value == 3


def test_the_change_feed_shows_members(context):
    server = context.server()
    cursor = present(context, [server])
    run_all(server, [("JSON.SET", "j", "$", "{}"), ("JSON.SET", "j", "$.a", "[1]"), ("JSON.DEL", "j", "$.a"),
                     ("BF.ADD", "f", 1)])
    *documents, added = transactions(context, [server], cursor)
    assert [[each for each in line[0]["elements"] if "root" not in each] for line in documents] == [
        [], [{"member": "a", "value": "[1]"}], [{"member": "a", "removed": True}]]
    assert documents[0][0]["elements"] == [{"root": True, "value": "{}"}]
    assert added == [change("update", "f", "MBbloom--")]


def test_export_and_import(context):
    source, target = populated(context), context.server({"shards": 2})
    path = pathlib.Path(source.root, "dump.rdb")
    assert "--skip-filters" in succeed(context, "-p", source.port, "export", path)["warning"]
    assert run_import(context, target, path)["ok"]
    check(target)
    assert succeed(context, "-p", source.port, "export", path, "--skip-filters")["keys"] == len(DOCUMENTS)
    assert b"\7" + rdb_string("array") + module_value("ReJSON-RL", 3, "[1,1.0]") in path.read_bytes()
    assert "RDB looks OK" in output("redis-check-rdb", path)


def test_documents_that_outgrew_one_command_can_be_restored_and_imported(context):
    context.require_capstan()
    source, target = context.server(), context.server()
    members = {'a\\":,}': "]\\" * (6 << 20), "b": "x" * (17 << 20), "c": [0] * 1_100_000, "d": [1] * 1_100_000}
    assert run_all(source, [("JSON.MERGE", "k", "$", text({name: members[name]})) for name in members]) == [b"OK"] * 4
    wide = with_trailer(b"\7" + module_value("ReJSON-RL", 3, text(dict.fromkeys(range(200_001), 0))))
    assert source.call("RESTORE", "wide", 0, wide).value == b"OK"  # as after a merge
    path = pathlib.Path(source.root, "dump.rdb")
    succeed(context, "-p", source.port, "export", path)
    assert run_import(context, target, path)["ok"]
    assert target.call("RESTORE", "copy", 0, target.call("DUMP", "k").value).value == b"OK"
    is_equal = text(members) in target.call("DUMP", "copy").value
    assert is_equal and target.call("JSON.OBJLEN", "wide").value == 200_001


def test_an_import_with_a_bad_document_writes_nothing(context):
    context.require_capstan()
    server = context.server()
    path = pathlib.Path(server.root, "bad.rdb")
    for bad in ("[" * 129 + "]" * 129, '{"a":1,}', '{"a":1}x', '{"a":1]', '{1:1}', '{"a"}', '{"a":"}', '{,"a":1}'):
        values = {"good": module_value("ReJSON-RL", 3, ' { "a" : 1 } '), "culprit": module_value("ReJSON-RL", 3, bad)}
        path.write_bytes(rdb_file(*[b"\7" + rdb_string(key) + value for key, value in values.items()]))
        assert "culprit" in run_import(context, server, path)["error"]
        assert b"Bad data format" in server.call("RESTORE", "k", 0, with_trailer(b"\7" + values["culprit"])).value
    assert server.call("DBSIZE").value == 0


def test_values_of_redis_modules(context):
    context.require_capstan()
    server = context.server()
    values = {"new": module_value("ReJSON-RL", 3, '{"b": 1, "a": 2}'), "foreign": module_value("MBbloom--", 4, "bits"),
              "older": module_value("ReJSON-RL", 2, "[]", more=b"\2\0"), "oldest": module_value("ReJSON-RL", 0)}
    path = pathlib.Path(server.root, "modules.rdb")
    path.write_bytes(rdb_file(*[b"\7" + rdb_string(key) + value for key, value in values.items()]))
    assert not run_import(context, server, path)["ok"]
    rows = run_import(context, server, path, "--skip-unsupported")["unsupported"]
    assert {row["unsupported"]: row["first-keys"] for row in rows} == {
        "the module type MBbloom--": ["foreign"], "the module type ReJSON-RL in version 0": ["oldest"]}
    assert server.call("JSON.MGET", "new", "older", ".").plain() == [b'{"b":1,"a":2}', b"[]"]
    for bad in (values["foreign"], module_value("ReJSON-RL", 3), module_value("ReJSON-RL", 3, "{"),
                module_value("ReJSON-RL", 3, "[" * 1000 + "]" * 1000), module_value("CapstanBF", 1),
                module_value("CapstanBF", 1, "\0", "v"), module_value("CapstanBF", 1, "a", "v", "a", "v")):
        assert b"Bad data format" in server.call("RESTORE", "k", 0, with_trailer(b"\7" + bad)).value
    assert server.call("DBSIZE").value == 2


def test_following_a_source_with_modules(context):
    context.require_capstan()
    target = context.server()
    with FakeSource() as source, following(context, target, source, "--skip-unsupported") as importer:
        source.payloads = {"f": with_trailer(b"\7" + module_value("MBbloom--", 4, "bits")),
                           "copied": with_trailer(b"\7" + module_value("ReJSON-RL", 3, "[7]"))}
        source.send("JSON.SET j $ [1]; JSON.ARRAPPEND j $ 2; BF.ADD f item; JSON.DEL copied $[?(@>7)]")
        assert [row["first-keys"] for row in importer.cut_over()["unsupported"]] == [["f"]]
    assert target.call("JSON.MGET", "j", "copied", ".").plain() == [b"[1,2]", b"[7]"]
    assert target.call("EXISTS", "f").value == 0


def test_eviction(context):
    server = populated(context, {"maxmemory": "100mb", "maxmemory-policy": "allkeys-lru"})
    assert server.call("MEMORY", "USAGE", "large").value > len(text(DOCUMENTS["large"]))
    server.call("CONFIG", "SET", "maxmemory", "10kb")
    wait_for(lambda: server.call("EXISTS", "large", "many").value == 0, "the large keys are evicted", DEADLINE_S)


def test_modules_categories_and_notifications(context):
    server = populated(context, {"notify-keyspace-events": "Kd"})
    assert [row[:2] for row in server.call("MODULE", "LIST").plain()] == [[b"name", b"ReJSON"], [b"name", b"bf"]]
    for module, category, prefix in (("ReJSON", "json", "json.*"), ("bf", "bloom", "bf.*")):
        listed = [set(server.call("COMMAND", "LIST", "FILTERBY", *rule).plain()) - {b"json.debug"}
                  for rule in (("MODULE", module), ("ACLCAT", category), ("PATTERN", prefix))]
        assert listed[0] == listed[1] == listed[2] and len(listed[0]) >= 10
    assert sorted(server.call("SCAN", 0, "TYPE", "MBbloom--", "COUNT", 100).plain()[1]) == [b"few", b"many"]
    server.call("ACL", "SETUSER", "reader", "on", "nopass", "~*", "+@json", "-@write")
    with server.connect() as client, server.connect() as subscriber:
        subscriber.call("PSUBSCRIBE", "__keyspace*")
        writes = [("JSON.SET", "j", "$", 1), ("BF.ADD", "few", "new")]
        replies = client.pipeline([*writes, ("AUTH", "reader", "x"), *writes, ("BF.CARD", "few"), ("JSON.GET", "j")])
        assert [error_word(reply) for reply in replies] == ["", "", "", "NOPERM", "NOPERM", "NOPERM", ""]
        assert [subscriber.read().plain()[3] for _ in writes] == [b"json.set", b"bf.add"]


def test_json_writes_need_permission_to_read(context):
    server = populated(context)
    server.call("ACL", "SETUSER", "writer", "on", "nopass", "%W~*", "+@all")
    with server.connect() as client:
        client.call("AUTH", "writer", "x")
        for name, *more in (("DEL",), ("CLEAR",), ("SET", 2), ("MSET", 2), ("MERGE", 2), ("NUMINCRBY", 0)):
            assert error_word(client.call("JSON." + name, "small", "$[?@==1]", *more)) == "NOPERM"
