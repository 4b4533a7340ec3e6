"""The tools move values that are too large for one request of the node that stores them."""

import hashlib
import itertools
import json
import os
import pathlib
import select
import tempfile

from testbed.backup.backup_tools import (PATIENCE_S, Tool, address, attempt, repeatedly, run_all, siblings, succeed,
                                         wait_archived)
from testbed.backup.link_relay import Relay
from testbed.backup.standby_links import catch_up, link
from testbed.cluster import local
from testbed.harness import wait_for
from testbed.machines.small_nodes import MIB, SmallNodes, memory_figure, shrink
from testbed.migration.export_tools import exporting
from testbed.migration.import_tools import run_import
from testbed.nodes.resharding import merge, slot_of, split

# Such a node can write 6 MiB with one request, and read 16 MiB.
NODE_MIB = 64
YEAR_2100_MS = 4_102_444_800_000


def grow(node, key, mib, draw):
    block = draw.randbytes(MIB // 16)
    for number in range(mib):
        run_all(node, [("APPEND", key, b"%d" % number + block * 16)])


def digest(node, key):
    with node.connect(timeout=PATIENCE_S) as client:
        size, total = client.call("STRLEN", key).value, hashlib.sha1()
        for at in range(0, size, MIB):
            total.update(client.call("GETRANGE", key, at, at + MIB - 1).value)
        return size, total.hexdigest(), client.call("PEXPIRETIME", key).value


def assert_equal(context, here, there):
    succeed(context, "-p", here.port, "compare", "--with", address(there))


def back_up(context, source, place):
    return succeed(context, "backup", "--from", address(source), "--to", place, "--load-percent", 100)


def restore(context, place, target, *options):
    return attempt(context, "restore", "--from", place, "--to", address(target), *options)


def export_and_import(context, source, target):
    with tempfile.TemporaryDirectory() as folder:
        path = os.path.join(folder, "all.rdb")
        succeed(context, "-p", source.port, "export", path)
        report = run_import(context, target, path, "--replace")
        assert report["ok"], report
    assert_equal(context, source, target)


def test_a_long_string_goes_through_every_tool(context):
    with SmallNodes(context, NODE_MIB) as nodes, tempfile.TemporaryDirectory() as place:
        source, target, standby = nodes.single(), nodes.single({"shards": 2}), nodes.single()
        grow(source, "text", 20, context.random)
        run_all(source, [("PEXPIREAT", "text", YEAR_2100_MS)])
        expected = digest(source, "text")
        assert back_up(context, source, place)["keys"] == 1
        assert restore(context, place, target)["ok"] and digest(target, "text") == expected
        assert restore(context, place, target, "--replace")["ok"] and digest(target, "text") == expected
        export_and_import(context, source, target)
        assert digest(target, "text") == expected
        with link(context, [source], [standby]) as tool:
            catch_up(tool, source, standby)
        assert digest(standby, "text") == expected
        redis = context.reference_server()
        with exporting(context, source, redis) as exporter:
            exporter.wait_current()
            assert digest(redis, "text")[:2] == expected[:2]


def test_a_split_and_a_merge_move_a_long_string(context):
    with SmallNodes(context, NODE_MIB) as nodes:
        server = nodes.single()
        grow(server, "a", 20, context.random)  # its slot is in the upper half
        expected = digest(server, "a")
        new_shard = split(server, 0)
        assert digest(server, "a") == expected
        merge(server, 0, new_shard)
        assert digest(server, "a") == expected


def test_a_string_changes_between_its_pieces(context):
    """The relay runs one change before each read of the link."""
    source, draw = context.server(), context.random
    far = ("SETRANGE", "text", 9 * MIB, "far")
    changes = [
        [("APPEND", "text", "end"), ("SETRANGE", "text", 0, "start"), ("SETRANGE", "text", 2 * MIB - 2, "across")],
        [("SET", "text", "short"), far],
        [("SET", "text", draw.randbytes(MIB + 1))],
        [("DEL", "text"), ("RPUSH", "text", *range(300))],
        [("DEL", "text")],
        [("PEXPIREAT", "text", YEAR_2100_MS), far],
    ]
    for change in changes:
        run_all(source, [("SET", "text", draw.randbytes(5 * MIB))])
        pieces = itertools.count()

        def change_once(command):
            if command[1] == b"READ" and b"text" in command[3] and next(pieces) == 1:
                run_all(source, change)

        target = context.server()
        with Relay(source, change_once) as relay, link(context, [relay], [target]) as tool:
            catch_up(tool, source, target)
        assert next(pieces) > 1, "the string came whole"
        assert_equal(context, source, target)
        target.kill()


def test_records_that_are_too_large_for_the_target(context):
    """The source has more memory. Backups of earlier releases hold such whole strings too."""
    with SmallNodes(context, 128) as nodes, tempfile.TemporaryDirectory() as place:
        source, target, standby = context.server(), nodes.single(), nodes.single({"shards": 2})
        lengths = set()

        def read_length(_):
            lengths.add(standby.call("STRLEN", "text").value)

        with Tool(context, "archive", "--from", address(source), "--to", place, "--interval", 0.1) as archiver, \
                link(context, [source], [standby]) as tool:
            wait_archived(context, archiver, place)
            catch_up(tool, source, standby)
            with repeatedly(context, read_length):
                run_all(source, [("SET", "text", context.random.randbytes(MIB) * 18, "PXAT", YEAR_2100_MS)])
                run_all(source, [("HSET", "hash", *(word for n in range(9) for word in (n, b"v" * 2 * MIB)))])
                run_all(source, [("SET", "bits", "a"), ("SETBIT", "bits", 8 * 30 * MIB, 1)])
                catch_up(tool, source, standby)
            wait_archived(context, archiver, place)
        assert lengths <= {0, 18 * MIB}, lengths
        assert_equal(context, source, standby)
        report = restore(context, place, target, "--until", "latest")
        assert report["ok"], report
        assert_equal(context, source, target)


def test_weak_bitmaps_and_siblings(context):
    with SmallNodes(context, NODE_MIB) as nodes, tempfile.TemporaryDirectory() as place:
        cluster, target, standby = context.cluster(3), nodes.single(), nodes.single()
        first, last = cluster.nodes[0], cluster.nodes[-1]
        with link(context, [first], [standby]) as tool:
            catch_up(tool, first, standby)
            run_all(first, [local("SETBIT", "bits", bit, 1) for bit in (8 * 20 * MIB, 5, 8 * 7 * MIB)])
            catch_up(tool, first, standby)
        assert digest(standby, "bits") == digest(first, "bits")
        cluster.isolate(last)
        run_all(first, [local("SET", "text", b"x" * 8 * MIB)])
        run_all(last, [local("SET", "text", "newer")])
        cluster.heal()
        wait_for(lambda: all(len(siblings(node, "text")) == 2 for node in cluster.nodes), "the writes meet", PATIENCE_S)
        back_up(context, first, place)
        report = restore(context, place, target)
        assert report["ok"], report
        assert digest(target, "bits") == digest(first, "bits")
        target.terminate()
        target.environment = {}  # the reply needs more memory
        assert siblings(target.start(), "text") == siblings(first, "text")


def test_collections_of_large_elements(context):
    with SmallNodes(context, NODE_MIB) as nodes, tempfile.TemporaryDirectory() as place:
        source, target = nodes.single(), nodes.single()
        for number in range(14):
            value = b"%d" % number + b"v" * (3 * MIB // 2)
            run_all(source, [("HSET", "hash", number, value), ("RPUSH", "list", value)])
            run_all(source, [("XADD", "log", "*", "f", value)])
        export_and_import(context, source, target)
        run_all(target, [("HSET", "hash", 13, "other")])
        assert attempt(context, "-p", source.port, "compare", "--with", address(target), "--recheck", 0)["differences"]
        back_up(context, source, place)
        assert restore(context, place, target, "--replace")["ok"]
        assert_equal(context, source, target)


def test_a_large_document_and_a_large_filter_travel_in_parts(context):
    with SmallNodes(context, NODE_MIB) as nodes:
        source, target = context.server(), nodes.single()
        names = ["", 'quote " and \\', "line\nbreak", "ü", "$.a[0]", *map(str, range(5))]
        document = {name: [None, 1.5, "x" * MIB] for name in names}
        run_all(source, [("JSON.SET", "document", "$", json.dumps(document)), ("PEXPIREAT", "document", YEAR_2100_MS)])
        run_all(source, [("BF.RESERVE", "filter", 1e-20, 10_000_000)])
        run_all(source, [("BF.MADD", "filter", *range(n, n + 1000)) for n in range(0, 14_000, 1000)])
        assert len(source.call("DUMP", "filter").value) > 7 * MIB
        export_and_import(context, source, target)
        assert target.call("BF.MEXISTS", "filter", 0, 13_999, "other").plain() == [1, 1, 0]
        export_and_import(context, target, source)
        assert list(json.loads(source.call("JSON.GET", "document").value).items()) == list(document.items())


def test_a_document_of_many_members_is_read_beside_a_full_cache(context):
    """The cached rows have to make room for the text, which is copied as it grows."""
    with SmallNodes(context, enforced=True) as nodes, tempfile.TemporaryDirectory() as folder:
        node = nodes.single()
        node.call("JSON.SET", "document", "$", "{}")
        for part in range(70):
            members = {f"{part}:{i}": {"id": i, "text": context.random.randbytes(200).hex()} for i in range(2450)}
            run_all(node, [("JSON.MERGE", "document", "$", json.dumps(members))])
        with node.connect(timeout=PATIENCE_S) as client:
            assert b"too large" in client.call("JSON.GET", "document").value
        assert succeed(context, "-p", node.port, "export", os.path.join(folder, "all.rdb"))["keys"] == 1


def store_a_large_document(node):
    run_all(node, [("JSON.SET", "document", "$", "[]")])
    for _ in range(36):
        run_all(node, [("JSON.ARRAPPEND", "document", "$", json.dumps("x" * MIB))])
    assert node.call("SAVE").value == b"OK"


def change_many_rows(node, client):
    keys = itertools.count()
    while memory_figure(node, "dirty_memory_used") < 40 * MIB:
        client.pipeline([("SET", next(keys), "x" * 4000) for _ in range(250)])


def test_a_large_read_waits_for_the_flush_of_changed_rows(context):
    node = shrink(context, context.server(start=False)).start()
    store_a_large_document(node)
    hold = pathlib.Path(node.environment["FSYNC_WAITS_WHILE"])
    hold.touch()
    with node.connect(timeout=PATIENCE_S) as client:
        change_many_rows(node, client)
        client.send("JSON.GET", "document")
        wait_for(lambda: "disk-slow" in node.log(), "the disk has been stalled for seconds", PATIENCE_S)
        assert not select.select([client.socket], [], [], 0)[0], "it was served beside the changed rows"
        hold.unlink()
        assert len(client.read().value) > 36 * MIB


def test_a_large_read_is_refused_while_the_flush_that_it_needs_fails(context):
    node = shrink(context, context.server(start=False))
    hold, full = pathlib.Path(node.environment["FSYNC_WAITS_WHILE"]), pathlib.Path(node.root, "full")
    node.environment["FLUSH_FINDS_NO_SPACE_WHILE"] = str(full)
    store_a_large_document(node.start())
    hold.touch()
    with node.connect(timeout=PATIENCE_S) as client:
        change_many_rows(node, client)
        client.send("JSON.GET", "document")
        wait_for(lambda: "disk-slow" in node.log(), "the disk has been stalled for seconds", PATIENCE_S)
        full.touch()
        hold.unlink()
        assert client.read().value.startswith(b"MISCONF the request needs the memory")
        assert b"MISCONF" in client.call("EVAL", "return #redis.call('JSON.GET', KEYS[1])", 1, "document").value
        assert client.call("GET", 0).value == b"x" * 4000
        assert b"TRYAGAIN" not in client.call("INFO", "errorstats").value, "a postponed call has counted"
        full.unlink()
        wait_for(lambda: not client.call("JSON.GET", "document").is_error, "the read is served", PATIENCE_S)


def test_large_arrays_travel_in_parts(context):
    """The root array fits no reply, and the nested values fit no command."""
    with SmallNodes(context, NODE_MIB) as nodes:
        source, target = nodes.single(), nodes.single()
        nested = {'quote "': [[], 1], "b": None}
        run_all(source, [("JSON.SET", "root", "$", json.dumps([0, nested, "end"]))])
        run_all(source, [("JSON.SET", "member", "$", json.dumps({"z": [], "a": 1}))])
        for number in range(17):
            item = json.dumps("%d" % number + "x" * MIB)
            run_all(source, [("JSON.ARRAPPEND", "root", '$[1]["quote \\""][0]' if number < 5 else "$", item, number)])
            run_all(source, [("JSON.ARRAPPEND", "member", "$.z", item)] * (number < 8))
        with tempfile.TemporaryDirectory() as folder:
            path = os.path.join(folder, "all.rdb")
            succeed(context, "-p", source.port, "export", path)
            report = run_import(context, target, path)
            assert report["ok"], report
        for node in source, target:
            node.terminate()
            node.environment = {}  # the replies need more memory
            node.start()
        for key, least_mib in ("root", 17), ("member", 8):
            text = source.call("JSON.GET", key).value
            assert len(text) > least_mib * MIB and target.call("JSON.GET", key).value == text, key


def test_a_refusal_reaches_the_user(context):
    """No tool can divide one element, and the small node has less memory than the one that stored it."""
    with SmallNodes(context, NODE_MIB) as nodes, tempfile.TemporaryDirectory() as folder:
        source, target = context.server(), nodes.single()
        place, path = os.path.join(folder, "backup"), os.path.join(folder, "all.rdb")
        run_all(source, [("RPUSH", "list", b"x" * 20_000, b"x" * 24 * MIB)])
        back_up(context, source, place)
        assert restore(context, place, target)["error"].startswith("ERR request too large")
        assert target.call("DBSIZE").value == 0
        succeed(context, "-p", source.port, "export", path)
        error = run_import(context, target, path)["error"]
        assert "memory for one request, in the key list" in error and "cannot read" not in error, error
        assert target.call("DBSIZE").value == 0
        source.terminate()
        error = attempt(context, "-p", nodes.confine(source).start().port, "export", path)["error"]
        assert "ERR request too large" in error and '"list"' in error, error


def test_a_string_that_is_larger_than_the_memory(context):
    context.require_deep()
    directives = {"proto-max-bulk-len": "512mb"}
    with SmallNodes(context, 256, enforced=True) as nodes, tempfile.TemporaryDirectory() as place:
        source, target = nodes.cluster(directives)[1], nodes.cluster(directives)[1]
        grow(source, "text", 299, context.random)
        back_up(context, source, place)
        assert restore(context, place, target, "--replace")["ok"]
        split(target, 0, at=slot_of("text"))
        assert digest(target, "text") == digest(source, "text")
        export_and_import(context, source, target)
