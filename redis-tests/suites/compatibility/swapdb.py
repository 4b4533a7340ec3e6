"""SWAPDB together with storage, clusters and tools. compare/swapdb.cases has what Redis can show too."""

import contextlib
import socket
import tempfile
from pathlib import Path

from testbed.backup.backup_commands import archive, back_up, restore
from testbed.backup.backup_tools import assert_same, dump, moment, repeatedly, run_all, wait_archived
from testbed.backup.change_feed import change, present, transactions
from testbed.backup.standby_links import catch_up, link, promote
from testbed.clients.client_ports import REDIRECT, call, cluster_with_ports, settle
from testbed.clients.command_text import eventually, expect
from testbed.cluster import DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.availability import NEVER
from testbed.nodes.hints import homes_and_fallbacks
from testbed.nodes.resharding import begin, held_in_copying, merge, wait_for_transfer, wait_until_copied
from testbed.storage.data_files import data_file, flip, maintain

IO_THREADS = 2

KEYS = ("a", "b", "c", "d")  # in different shards
SWAP = ("SWAPDB", 0, 5)
SWAPPED = [5, 1, 2, 3, 4, 0, *range(6, 16)]


def fill(node):
    for database, value in ((0, "old"), (5, "new")):
        run_all(node, [("SET", key, value) for key in (*KEYS, value)], database)
    return node


def filled_server(context, **directives):
    context.require_capstan()
    return fill(context.server({name.replace("_", "-"): value for name, value in directives.items()}))


@quick
def test_survives_a_crash_and_shows_in_reports(context):
    server = filled_server(context, shards=3, io_threads=2)
    with server.connect(3) as cache:
        cache.call("CLIENT", "TRACKING", "ON")
        cache.call("GET", "a")
        expect(server, "CONSISTENCY LOCAL SWAPDB 0 7", b"OK")
        assert cache.read().plain() == [b"invalidate", None]
    with server.crash().connect() as client:
        assert info(client, "keyspace").keys() == {"db5", "db7"}
        assert info(client, "backup")["stored_dbs"].startswith("7,1,2,3,4,5,6,0,")
    assert run_all(server.restart(), [("MGET", *KEYS)], 7) == [[b"old"] * 4]


def test_a_version_belongs_to_one_database(context):
    with filled_server(context).connect() as client:
        client.pipeline([["MULTI"], ["SET", "k", 0], ["COPY", "k", "k", "DB", 5], ["INCR", "k"], ["EXEC"]])
        version = client.call("VERSION", "k").value
        client.call(*SWAP)
        assert client.call("SET", "k", 2, "IFVERSION", version).is_null
        assert client.call("SET", "k", 2, "IFVERSION", client.call("VERSION", "k").value).value == b"OK"


def test_a_damaged_map_is_not_taken_for_none(context):
    server = filled_server(context, scrub_rate=0)
    server.call(*SWAP)
    server.restart().call("SAVE")
    server.kill()
    flip(data_file(server), b"5123406789abcdef")
    server.start()
    expect(server, "GET a", "-CORRUPT")
    expect(server, "SWAPDB 0 5", "-CORRUPT")
    maintain(server, "SCRUB")
    expect(server.restart(), "SET a x", "-CORRUPT")
    maintain(server, "SCRUB", "ACCEPT-LOSS")
    expect(server, "GET a", b"old")


def test_no_request_sees_half_a_swap(context):
    """Long reads and bulk writes run in slices beside the swaps, and in the deep run a leader is lost."""
    context.require_capstan()
    cluster = cluster_with_ports(context, {"shards": 3, "bulk-threshold": 2048})
    lost = settle(cluster)[0]
    near, far = cluster.others(lost)
    fill(near)
    for database, value in ((0, b"old"), (5, b"new")):
        run_all(near, [("RPUSH", "{l}", *[value] * 2500)], database)
    assert "cluster mode" in str(call(near, REDIRECT, *SWAP))
    seen = []

    def read(draw):
        node = draw.choice((near, far))
        run_all(node, [("COPY", "{l}", "{l}copy", "REPLACE")])
        for values in run_all(node, [("MGET", *KEYS), ("LRANGE", "{l}", 0, -1)]):
            assert len(set(values)) == 1, set(values)
            seen.append(values[0])

    def swap_for_a_while():
        for _ in range(40 if context.deep else 4):
            run_all(far, [SWAP])
            wait_for(lambda count=len(seen): len(seen) > count + 2, "the reader goes on", DEADLINE_S)

    with repeatedly(context, read):
        swap_for_a_while()
        if context.deep:
            with far.connect() as client:
                client.send(*SWAP)
                lost.kill()
                client.read()
            swap_for_a_while()
    assert set(seen) == {b"old", b"new"}
    for database in (0, 5):
        [value], copy = run_all(near, [("LRANGE", "{l}", 0, 0), ("LRANGE", "{l}copy", 0, -1)], database)
        assert copy == [value] * 2500


def test_weak_commands_at_a_replica_that_missed_the_swap(context):
    context.require_capstan()
    cluster = context.cluster()
    leader = fill(cluster.settle())
    behind = cluster.others(leader)[0]
    expect(leader, "CONSISTENCY STRONG W ALL SET k 1", b"OK")
    cluster.isolate(behind)
    expect(leader, "CONSISTENCY STRONG W 2 SWAPDB 0 5", b"OK")
    expect(behind, "CONSISTENCY LOCAL INCR k", 2)
    cluster.heal()
    assert cluster.insist(behind, "CONSISTENCY", "EVENTUAL", "GET", "a").value == b"new"
    wait_for(lambda: run_all(leader, [("GET", "k")], 5) == [b"2"], "the write counts as before the swap", DEADLINE_S)


def test_blind_writes_follow_the_swap_or_are_refused(context):
    context.require_capstan()
    cluster, homes, (informed, ignorant) = homes_and_fallbacks(context)
    maps = [Path(node.directory, "shards", "0", "databases") for node in (informed, ignorant)]
    expect(informed, "SWAPDB 0 5", b"OK")
    wait_for(lambda: all(path.exists() and path.read_text()[0] == "5" for path in maps), "both hear", DEADLINE_S)
    cluster.kill_all()
    maps[1].unlink()
    for node in (informed, ignorant):
        node.start()
        expect(node, "CONSISTENCY EVENTUAL TIMEOUT %d GET text" % NEVER, "-CLUSTERDOWN")
    expect(ignorant, "CONSISTENCY EVENTUAL W 1 SET text wrong", "-CLUSTERDOWN")
    expect(informed, "CONSISTENCY EVENTUAL W 1 SET text blind", b"OK")
    cluster.start()
    eventually(homes[0], "CONSISTENCY LOCAL GET text", b"blind")
    assert run_all(homes[0], [local("GET", "text")], 5) == [b"old"]


def test_splits_and_merges(context):
    server = filled_server(context, shards=2)
    run_all(server, [("MSET", *(word for n in range(40) for word in (n, n)))])
    before = dump(server)
    with held_in_copying(server) if context.deep else contextlib.nullcontext():
        begin(server, "SPLIT", 0)
        if context.deep:
            wait_until_copied(server)
        run_all(server, [SWAP])
    wait_for_transfer(server)
    assert_same(dump(server), {(5 - database, key): value for (database, key), value in before.items()})
    merge(server, 0, 2)
    run_all(server, [SWAP])
    assert_same(dump(server), before)


def test_backups_and_recovery(context):
    source, target = filled_server(context, shards=3), context.server({"shards": 2})
    run_all(target, [("SWAPDB", 0, 9)])  # an empty target counts as empty all the same
    with tempfile.TemporaryDirectory() as place:
        with archive(context, source, place) as archiver:
            wait_archived(context, archiver, place)
            back_up(context, source, place)
            before, until = dump(source), moment()
            run_all(source, [SWAP, ("SET", "a", "later")])
            wait_archived(context, archiver, place)
        assert restore(context, place, target, "--until", "latest")["ok"]
        assert_same(dump(target), dump(source))
        assert restore(context, place, target, "--replace", "--until", until)["ok"]
        assert_same(dump(target), before)
        assert restore(context, place, target, "--replace", "--id", back_up(context, source, place)["id"])["ok"]
        assert_same(dump(target), dump(source))


def test_a_standby_shows_whole_swaps(context):
    source, target = filled_server(context), context.server({"shards": 3})
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        expect(target, "SWAPDB 0 5", "-READONLY")
        for value in (b"new", b"old", b"new"):
            run_all(source, [SWAP])

            def shows():
                reply = target.call("MGET", *KEYS)
                assert reply.is_error or len(set(reply.plain())) == 1, str(reply)
                return reply.plain() == [value] * 4

            tool.wait_for(shows, "the standby has the swap")
        promote(target)
    assert_same(dump(target), dump(source))


def test_no_swap_during_an_import(context):
    server = filled_server(context, shards=2)
    run_all(server, [("RDB.IMPORT", "START", 1, "loading", 3_600_000, "MERGE", "ONLINE", "source:1", "")])
    expect(server, "SWAPDB 0 5", "-ERR SWAPDB is not available until the import")
    expect(server, "MGET a b c d", [b"old"] * 4)
    run_all(server, [("RDB.IMPORT", "END", 1), SWAP])
    expect(server, "MGET a b c d", [b"new"] * 4)


def test_the_change_feed(context):
    server = filled_server(context)
    cursor = present(context, [server])
    run_all(server, [("MULTI",), ("DEL", "a"), SWAP, ("EXEC",), ("DEL", "b"), SWAP, ("DEL", "c")])
    swap = {"op": "swap", "slots": [0, 16383]}
    assert transactions(context, [server], cursor) == [
        [{**swap, "stored_dbs": SWAPPED}, change("delete", "a", db=5, stored_db=0)],
        [change("delete", "b", stored_db=5)],
        [{**swap, "stored_dbs": sorted(SWAPPED)}],
        [change("delete", "c")],
    ]


def test_an_export_has_the_clients_numbers_and_no_half_of_a_swap(context):
    server = filled_server(context)
    run_all(server, [("SWAPDB", 5, 9), *[("SET", n, context.random.randbytes(1 << 20)) for n in range(24)]])

    def export(meanwhile):
        with socket.create_connection(("127.0.0.1", server.port), DEADLINE_S) as reader, reader.makefile("rb") as file:
            reader.sendall(b"REPLCONF rdb-only 1\r\nSYNC\r\nQUIT\r\n")
            assert file.readline() == b"+OK\r\n"
            end_mark = file.readline().strip().removeprefix(b"$EOF:")
            data = file.read(1 << 16)
            run_all(server, meanwhile)
            data += file.read()
            return data if end_mark in data else None

    assert b"\xfe\x09\x00" in export([])[-200:], "the last keys are in database 9"
    assert export([("SWAPDB", 0, 9)]) is None
