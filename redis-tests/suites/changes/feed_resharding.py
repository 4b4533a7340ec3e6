"""Backups, archives, standbys, `changes`, imports and exports across splits and merges of shards."""

import contextlib
import json
import os
import pathlib
import subprocess
import tempfile

from testbed.backup.backup_commands import archive, back_up, files, restore
from testbed.backup.backup_tools import (LIBRARY, PATIENCE_S, address, assert_same, dump, moment, repeatedly,
                                         run_all, succeed, wait_archived, write_randomly)
from testbed.backup.change_feed import command_line, lines, present, run
from testbed.backup.link_relay import Relay
from testbed.backup.standby_links import MARKERS, catch_up, link, promote, state, with_released_link
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.import_tools import SOURCE, following
from testbed.nodes.resharding import (SLOTS, begin, keys_in, merge, slot_of, slots_by_shard, split, transfer,
                                      wait_for_phase, wait_for_transfer, wait_until_copied)
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.workloads.bank import ACCOUNTS, Bank, assert_balanced, open_accounts

IO_THREADS = 2

COUNTERS = ["hits:%d" % n for n in range(24)]


def uneven_server(context, **directives):
    """Its shards are 0, 3 and 2, in slot order."""
    server = context.server({"shards": 1, **directives})
    split(server, 0, 9000)
    split(server, 1, 12000)
    merge(server, 0, 1)
    split(server, 0, 2000)
    assert list(slots_by_shard(server)) == [0, 3, 2]
    return server


def is_deleted(server, shard):
    return "no such shard" in str(server.call("CHANGEFEED", "STATUS", "#%d" % shard))


def version_of(path):
    return path.read_bytes()[8]


@contextlib.contextmanager
def under_load(context, nodes):
    """Transactions across shards, all types of keys at all levels, and counters that show the order of changes."""
    def write(draw):
        node = draw.choice(nodes)
        write_randomly(node, draw, 20, draw.choice(("STRONG", "EVENTUAL", "LOCAL")))
        with node.connect(timeout=PATIENCE_S) as client:
            client.pipeline([("INCR", key) for key in COUNTERS])

    with Bank(nodes, context.random.random()) as bank, repeatedly(context, write):
        yield bank
        bank.wait_for_progress(2)


def reshard(nodes, after_step=lambda: None):
    """From two shards to two others. One shard comes and goes, and one is merged into the shard above it."""
    first, others = nodes[0], nodes[1:]
    passing = split(first, 0, 3000, others)
    after_step()
    last = split(first, 1, 13000, others)
    after_step()
    merge(first, 0, passing, others)
    after_step()
    merge(first, last, 1, others)
    after_step()
    return [1, passing]


def mirror_of(found):
    """Applies the lines of `changes` to the accounts and counters, and checks that each counter goes up by one."""
    mirror = {}
    for change in (change for line in found for change in line["changes"] if change["db"] == 0):
        if change["op"] == "flush":
            first, last = change["slots"]
            mirror = {key: value for key, value in mirror.items() if not first <= slot_of(key) <= last}
        elif change["key"] in COUNTERS + ACCOUNTS:
            assert change["key"] in ACCOUNTS or int(change["value"]) == int(mirror.get(change["key"], 0)) + 1, change
            mirror[change["key"]] = change["value"].encode()
    return mirror


def assert_mirrors(found, source):
    keys = COUNTERS + ACCOUNTS
    values = run_all(source, [("GET", key) for key in keys])
    assert mirror_of(found) == {key: value for key, value in zip(keys, values) if value is not None}


@contextlib.contextmanager
def following_changes(context, nodes, cursor):
    """Yields a function that returns the lines so far."""
    with tempfile.TemporaryFile() as out:
        with subprocess.Popen(command_line(context, nodes, "--follow", "--cursor", cursor), stdout=out) as tool:
            try:
                yield lambda: [json.loads(line) for line in os.pread(out.fileno(), 1 << 30, 0).split(b"\n")[:-1]]
                assert tool.poll() is None
            finally:
                tool.kill()


def assert_recovers(context, place, target, *options):
    report = restore(context, place, target, "--replace", *options)
    assert report["ok"], report
    assert_balanced(target)


def check_running_readers(context, nodes, wait_converged=lambda: None):
    source, standby, target = nodes[0], context.server({"shards": 3}), context.server({"shards": 2})
    cursor, times = present(context, nodes), []
    open_accounts(source)
    with (tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver,
          link(context, nodes, [standby]) as tool, following_changes(context, nodes, cursor) as printed):
        wait_archived(context, archiver, place)
        catch_up(tool, source, standby)
        with under_load(context, nodes) as bank:
            def after_step():
                bank.wait_for_progress(2)
                times.append(moment())
                assert_balanced_at_once(standby)

            merged = reshard(nodes, after_step)
        wait_converged()
        catch_up(tool, source, standby)
        wait_archived(context, archiver, place)
        expected = dump(source)
        assert_same(dump(standby), expected)
        assert "again" not in tool.log() and "GAP" not in archiver.log()
        found = printed()
        assert_mirrors(found + lines(context, nodes, "--cursor", found[-1]["cursor"]), source)
        lines(context, nodes, "--stop")
        wait_for(lambda: all(is_deleted(source, shard) for shard in merged), "merged shards are deleted", PATIENCE_S)
        assert archiver.stop()["ok"] and succeed(context, "verify", place)["backups"] == 1
        for until in times + times_of_handovers(found)[:None if context.deep else 2]:
            assert_recovers(context, place, target, "--until", until)
        assert_recovers(context, place, target, "--until", "latest")
        assert_same(dump(target), expected)


def assert_balanced_at_once(node):
    assert sum(map(int, run_all(node, [("MGET", *ACCOUNTS)])[0])) == 100 * len(ACCOUNTS)


def times_of_handovers(found):
    """The times of the first changes that counters have in their new shards, newest first."""
    shards, times = {}, {}
    for line in found:
        for key in (change["key"] for change in line["changes"] if change["key"] in COUNTERS):
            if shards.setdefault(key, line["shard"]) != line["shard"]:
                times.setdefault((shards[key], line["shard"]), line["time"])
                shards[key] = line["shard"]
    assert times
    return sorted(times.values(), reverse=True)


def test_running_readers_of_a_single_node(context):
    context.require_capstan()
    context.require_deep()
    check_running_readers(context, [context.server({"shards": 2})])


def test_running_readers_of_a_cluster(context):
    context.require_capstan()
    cluster = context.cluster(3, {"shards": 2})
    check_running_readers(context, cluster.nodes, cluster.wait_converged)


def check_readers_that_were_down(context, first_tools):
    """The readers start with the programs of `first_tools`."""
    source, standby, target = context.server({"shards": 2}), context.server({"shards": 2}), context.server()
    cursor = present(context, [source])
    open_accounts(source)
    with tempfile.TemporaryDirectory() as place:
        with archive(first_tools, source, place) as archiver, link(first_tools, [source], [standby]) as tool:
            wait_archived(context, archiver, place)
            catch_up(tool, source, standby)
        assert {version_of(path) for path in files(place, "*.data") + files(place, "*.manifest")} == {1}
        with under_load(context, [source]):
            merged = reshard([source])
        source.restart()
        with archive(context, source, place) as archiver, link(context, [source], [standby]) as tool:
            catch_up(tool, source, standby)
            wait_archived(context, archiver, place)
            assert "again" not in tool.log() and "GAP" not in archiver.log()
        assert_same(dump(standby), dump(source))
        assert version_of(files(place, "archive-*.data")[-1]) == 3
        assert_recovers(context, place, target, "--until", "latest")
        assert_same(dump(target), dump(source))
        found = lines(context, [source], "--cursor", cursor)
        assert_mirrors(found, source)
        middle = context.random.randrange(len(found))
        assert_mirrors(found[:middle + 1] + lines(context, [source], "--cursor", found[middle]["cursor"]), source)
        assert not is_deleted(source, merged[0])
        lines(context, [source], "--stop")
        with archive(context, source, place) as archiver, link(context, [source], [standby]) as tool:
            tool.wait_for(lambda: all(is_deleted(source, shard) for shard in merged), "merged shards are deleted")
            wait_archived(context, archiver, place)
            back_up(context, source, place)  # the archive around it has frames of the merged shards
            run_all(source, [("INCR", key) for key in COUNTERS])
            wait_archived(context, archiver, place)
        assert_recovers(context, place, target, "--until", "latest")
        assert_same(dump(target), dump(source))


def test_readers_that_were_down(context):
    context.require_capstan()
    check_readers_that_were_down(context, context)


@needs_release(LAST_RELEASE, "capstan-admin")
def test_readers_of_the_last_release_are_continued(context):
    check_readers_that_were_down(context, with_released_link(context))


@needs_release(LAST_RELEASE, "capstan-admin")
def test_the_tools_read_a_server_of_the_last_release(context):
    source, target = context.server({"shards": 3}, program=released_server(LAST_RELEASE)), context.server({"shards": 2})
    cursor = present(context, [source])
    run_all(source, [("SET", account, 100) for account in ACCOUNTS])
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        wait_archived(context, archiver, place)
        run_all(source, [("INCR", key) for key in COUNTERS])
        wait_archived(context, archiver, place)
        assert_recovers(with_released_link(context), place, target, "--until", "latest")
    assert_same(dump(target), dump(source))
    assert_mirrors(lines(context, [source], "--cursor", cursor), source)


def test_a_deleted_shard_is_a_gap(context):
    context.require_capstan()
    context.require_deep()
    source, standby, target = context.server({"shards": 3}), context.server({"shards": 2}), context.server()
    cursor = present(context, [source])
    open_accounts(source)
    with tempfile.TemporaryDirectory() as place:
        with archive(context, source, place) as archiver, link(context, [source], [standby]) as tool:
            wait_archived(context, archiver, place)
            catch_up(tool, source, standby)
        merge(source, 0, 1)
        run_all(source, [("INCR", key) for key in COUNTERS] + [("DEL", key) for key in MARKERS])
        log = int.from_bytes(standby.call("CHANGEFEED", "STATUS", "").value[5:13], "little")
        for name in ("link %d" % log, "changes default"):
            run_all(source, [("CHANGEFEED", "SUBSCRIBE", "#1", name, 0, 0, 0)])
        succeed(context, "archive", "--from", address(source), "--stop")
        wait_for(lambda: is_deleted(source, 1), "the merged shard is deleted", PATIENCE_S)
        done = run(context, [source], "--cursor", cursor)
        assert done.returncode == 1 and "too old" in done.stderr
        with archive(context, source, place) as archiver, link(context, [source], [standby]) as tool:
            catch_up(tool, source, standby)
            wait_archived(context, archiver, place)
            assert "GAP" in archiver.log() and "GAP" in tool.log()
        assert_recovers(context, place, target, "--until", "latest")
    assert_same(dump(standby), dump(source))
    assert_same(dump(target), dump(source))


def start_random_transfer(draw, node):
    slots = slots_by_shard(node)
    shards = list(slots)
    if len(shards) > draw.randrange(1, 5):
        place = draw.randrange(len(shards) - 1)
        begin(node, "MERGE", *draw.sample(shards[place:place + 2], 2))
    else:
        widest = max(shards, key=lambda shard: len(slots[shard]))
        begin(node, "SPLIT", widest, "AT", draw.choice(slots[widest][1:]))


def test_readers_and_nodes_are_killed_during_transfers(context):
    context.require_capstan()
    context.require_deep()
    cluster, draw = context.cluster(3, {"shards": 2}), context.random
    nodes, standby, target = cluster.nodes, context.server({"shards": 3}), context.server({"shards": 2})
    found, times = [{"cursor": present(context, nodes), "changes": []}], []
    open_accounts(nodes[0])

    @contextlib.contextmanager
    def readers():
        with archive(context, nodes[0], place) as archiver, link(context, nodes, [standby]) as tool:
            yield archiver, tool
            assert "GAP" not in archiver.log() + tool.log() and archiver.process.poll() is tool.process.poll() is None

    with tempfile.TemporaryDirectory() as place:
        with readers() as (archiver, tool):
            wait_archived(context, archiver, place)
            catch_up(tool, nodes[0], standby)
        with under_load(context, nodes):
            for _ in range(12):
                with readers() if draw.random() < 0.6 else contextlib.nullcontext():
                    start_random_transfer(draw, nodes[0])
                    wait_for_phase(nodes[0], draw.choice(("copying", "releasing", "acquired")))
                    times.append(moment())
                    if draw.random() < 0.5:
                        draw.choice(nodes).crash()
                    wait_for_transfer(*nodes)
                    assert_balanced_at_once(standby)
                if draw.random() < 0.5:
                    found += lines(context, nodes, "--cursor", found[-1]["cursor"])
                    del found[draw.randrange(len(found) * 9 // 10, len(found)) + 1:]
        cluster.wait_converged()
        with readers() as (archiver, tool):
            catch_up(tool, nodes[0], standby)
            assert_same(dump(standby), dump(nodes[0]))
            wait_archived(context, archiver, place)
        found += lines(context, nodes, "--cursor", found[-1]["cursor"])
        last = {change["key"]: change.get("value") for line in found for change in line["changes"]}
        keys = COUNTERS + ACCOUNTS
        assert [last[key].encode() for key in keys] == run_all(nodes[0], [("GET", key) for key in keys])
        for until in times:
            report = restore(context, place, target, "--replace", "--until", until)
            assert report["ok"] or "reordered" in report["error"], report
            assert_balanced(target)
        assert_recovers(context, place, target, "--until", "latest")
        assert_same(dump(target), dump(nodes[0]))


def test_a_split_waits_for_an_import(context):
    context.require_capstan()
    context.require_deep()
    source, target = context.reference_server(SOURCE), uneven_server(context)
    run_all(source, [("RPUSH", "list:%d" % n, n, n) for n in range(100)])
    with following(context, target, source) as importer:
        begin(target, "SPLIT", 3)
        run_all(source, [("RPOPLPUSH", "list:%d" % n, "list:%d" % (n + 1)) for n in range(99)])
        wait_until_copied(target)
        wait_for(lambda: "delayed: an import is unfinished" in target.log(), "the split waits", PATIENCE_S)
        assert transfer(target)["phase"] == "copying"
        importer.cut_over()
    wait_for_transfer(target)
    assert_same(dump(target), dump(source))


@quick
def test_a_flush_covers_the_slots_of_its_time(context):
    context.require_capstan()
    source, standby, target = context.server({"shards": 2}), context.server(), context.server({"shards": 3})
    cursor = present(context, [source])
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        with link(context, [source], [standby]) as tool:
            catch_up(tool, source, standby)
        wait_archived(context, archiver, place)
        for step in (lambda: split(source, 0, 3000), lambda: merge(source, 2, 1), lambda: None):
            run_all(source, [("SET", "gone:%d" % n, n) for n in range(40)] + [("FLUSHALL",)])
            run_all(source, [("INCR", key) for key in COUNTERS])
            step()
        wait_archived(context, archiver, place)
        found = lines(context, [source], "--cursor", cursor)
        flushed = [change["slots"] for line in found for change in line["changes"]
                   if change["op"] == "flush" and change["db"] == 0]
        assert sorted(flushed) == [[0, 2999], [0, 2999], [0, 8191], [3000, 8191], [3000, SLOTS - 1],
                                   [8192, SLOTS - 1], [8192, SLOTS - 1]]
        assert_mirrors(found, source)
        report = restore(context, place, target, "--until", "latest")
        assert report["ok"] and "warning" not in report, report
        assert_same(dump(target), dump(source))
        assert archiver.stop()["ok"] and len(succeed(context, "verify", place)["flushes"]) == 3
    with link(context, [source], [standby]) as tool:
        catch_up(tool, source, standby)
    assert_same(dump(standby), dump(source))


def test_no_split_begins_during_a_restore_or_on_a_standby(context):
    context.require_capstan()
    for role, loading in (1, True), (2, False):
        server = context.server()
        run_all(server, [("CHANGEFEED", "ATTACH", "k", state(0, 0, 0), state(role, 1, 0, loading=loading), 1)])
        assert b"on a standby, or during a restore" in server.call("CAPSTAN", "SPLIT", 0).raw


def test_uneven_shards_on_either_side(context):
    context.require_capstan()
    plain, uneven = context.server({"shards": 2}), uneven_server(context, maxmemory="200mb")
    run_all(uneven, [("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")])
    write_randomly(plain, context.random, 400)
    run_all(plain, [("FUNCTION", "LOAD", LIBRARY), *[("SET", "key:%d" % n, n) for n in range(300)]])
    expected = dump(plain)
    with tempfile.TemporaryDirectory() as first, tempfile.TemporaryDirectory() as second:
        back_up(context, plain, first)
        for options in ((), ("--replace",)):
            assert restore(context, first, uneven, *options)["ok"]
            assert_same(dump(uneven), expected)
        assert back_up(context, uneven, second)["keys"] == len(expected)
        assert [version_of(path) for path in files(second, "backup-*")] == [3, 3]
        run_all(plain, [("FLUSHALL",), ("FUNCTION", "FLUSH")])
        assert restore(context, second, plain)["ok"]
        assert_same(dump(plain), expected)
        exported = pathlib.Path(first, "dump.rdb")
        assert succeed(context, "-p", uneven.port, "export", exported)["keys"] == len(expected)
        succeed(context, "-p", uneven.port, "import", exported, "--replace")
        assert dump(uneven).keys() == expected.keys()
    run_all(uneven, [("CONFIG", "SET", "maxmemory-policy", "noeviction"), ("CAPSTAN", "DEMOTE")])
    with link(context, [plain], [uneven]) as tool:
        catch_up(tool, plain, uneven)
        for command in (("SPLIT", 0), ("MERGE", 3, 2)):
            assert "standby" in str(uneven.call("CAPSTAN", *command))
        promote(uneven)
    assert_same(dump(uneven), dump(plain))
    assert uneven.call("FCALL", "hello", 0).plain() == b"hello"


class PausingRelay(Relay):
    """Calls `meanwhile` once, before the first request for a snapshot's second frame."""

    def __init__(self, node, meanwhile):
        self._meanwhile, self._in_snapshot = [meanwhile], False
        super().__init__(node, lambda _: False)

    def answer(self, server, command):
        if command[1] == b"READ" and self._in_snapshot and self._meanwhile:
            self._meanwhile.pop()()
        reply = super().answer(server, command)
        self._in_snapshot |= len(reply) > 100_000
        return reply


def large_server(context, shards):
    """Its snapshot has several frames."""
    server = context.server({"shards": shards})
    run_all(server, [("SET", "key:%d" % n, "%02000d" % n) for n in range(600)])
    return server


def test_a_split_overtakes_a_stalled_backup(context):
    context.require_capstan()
    source, target = large_server(context, 1), context.server({"shards": 2})
    expected = dump(source)
    with tempfile.TemporaryDirectory() as place, PausingRelay(source, lambda: split(source, 0)) as relay:
        report = back_up(context, relay, place)
        assert (report["keys"], report["shards"]) == (len(expected), 2)
        assert restore(context, place, target)["ok"]
    assert_same(dump(target), expected)


class SlowRelay(Relay):
    """Begins a split of shard 1 at the first frame of a snapshot. The snapshot then takes over five seconds."""

    bytes_per_second = 1_000_000
    splits = False

    def answer(self, server, command):
        reply = super().answer(server, command)
        if len(reply) > 100_000 and not self.splits:
            begin(self._node, "SPLIT", 1)
            self.splits = True
        return reply


def test_a_backup_delays_the_split_of_a_shard_that_it_has_finished(context):
    context.require_capstan()
    context.require_deep()
    source = context.server({"shards": 2})
    run_all(source, [("SET", key, "x" * 8000) for key in keys_in(range(SLOTS // 2), 800)])
    with tempfile.TemporaryDirectory() as place, SlowRelay(source, lambda _: False) as relay:
        assert back_up(context, relay, place)["shards"] == 2 and relay.splits
    wait_for_transfer(source)
    assert len(slots_by_shard(source)) == 3


def test_a_merge_overtakes_the_stalled_first_copy_of_a_standby(context):
    context.require_capstan()
    context.require_deep()
    source, standby = large_server(context, 2), context.server({"shards": 2})
    with PausingRelay(source, lambda: merge(source, 0, 1)) as relay, link(context, [relay], [standby]) as tool:
        catch_up(tool, source, standby)
        assert "copying it again" in tool.log()
    assert_same(dump(standby), dump(source))
