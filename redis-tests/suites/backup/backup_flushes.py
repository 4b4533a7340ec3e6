"""Recovery to a time around a FLUSHALL, a FLUSHDB or a restore gives all keys or none, or is refused."""

import contextlib
import re
import tempfile

from testbed.backup.backup_commands import archive, back_up, files, restore
from testbed.backup.backup_tools import (PATIENCE_S, Tool, address, assert_same, dump, moment, run_all, succeed,
                                         wait_archived)
from testbed.backup.recovery_points import fill, keys_until, milliseconds
from testbed.backup.s3_stand_in import s3_stand_in
from testbed.clients.client_ports import REDIRECT, call, cluster_with_ports, settle
from testbed.harness import wait_for
from testbed.marks import quick

IO_THREADS = 2


def has_frames(place):
    with contextlib.suppress(FileNotFoundError):  # the file is renamed when it is complete
        return any(path.stat().st_size > 1000 for path in files(place, "*"))


@quick
def test_one_line_per_command(context):
    context.require_capstan()
    source, target = context.server({"shards": 3}), context.server()
    states = []
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        wait_archived(context, archiver, place)
        # Single keys leave the other shards empty, and those log nothing.
        for command, keys in (("FLUSHALL", "a"), ("FLUSHALL", "b"), ("FLUSHALL", range(900)), ("FLUSHDB", range(900)),
                              ("FLUSHALL", "c")):
            run_all(source, [("SET", key, 1) for key in keys])
            run_all(source, [("SET", keys[0], 5)], 5)
            states.append(dump(source))
            moment()
            source.call(command)
            moment()
        wait_archived(context, archiver, place)
        archiver.stop()
        times = succeed(context, "verify", place)["flushes"]
        assert len(times) == len(states)
        for expected, until in zip([*states, {}], [*times, "latest"]):
            assert restore(context, place, target, "--replace", "--until", until)["ok"]
            assert_same(dump(target), expected)


def test_a_flush_node_by_node_and_one_that_waits_for_a_leader(context):
    """Only the second is a transaction, and so has one time on all shards."""
    context.require_capstan()
    entry, killed, _ = nodes = settle(cluster_with_ports(context, {"shards": 3}))
    target = context.server()
    fill(entry, "key", 300)
    total = entry.call("DBSIZE").value
    with tempfile.TemporaryDirectory() as place, archive(context, entry, place) as archiver:
        wait_archived(context, archiver, place)
        for node in nodes:
            assert call(node, REDIRECT, "FLUSHALL").value == b"OK"
            moment()
        fill(entry, "key", 200)
        killed.kill()
        run_all(entry, [("FLUSHALL",)])
        wait_archived(context, archiver, place)
        archiver.stop()
        first, second = succeed(context, "verify", place)["flushes"]
        assert keys_until(context, place, target, second) == 200
        assert keys_until(context, place, target, (milliseconds(second) + 1) / 1000) == 0
        assert keys_until(context, place, target, first) == total
        refusal = keys_until(context, place, target, (milliseconds(first) + 1) / 1000)
        before, after = re.search(r"--until (\S+) for the state before it, or (\S+) for", refusal).groups()
        assert before == first and target.call("DBSIZE").value == total
        assert "inside a FLUSHALL" in keys_until(context, place, target, (milliseconds(after) - 1) / 1000)
        assert keys_until(context, place, target, after) == 0


def test_files_that_would_end_inside_a_flush(context):
    """A cluster client sends FLUSHALL to each node's redirect port, so the test decides when the shards get it."""
    context.require_capstan()
    first, *others = settle(cluster_with_ports(context, {"shards": 3}))
    target = context.server()
    run_all(first, [("SET", n, context.random.randbytes(5000)) for n in range(600)])
    total = first.call("DBSIZE").value
    with tempfile.TemporaryDirectory() as place, tempfile.TemporaryDirectory() as backups:
        with archive(context, first, place) as archiver:
            wait_archived(context, archiver, place)
            with Tool(context, "backup", "--from", address(first), "--to", backups, "--load-percent", 1) as backup:
                wait_for(lambda: has_frames(backups), "the backup has read the first shard", PATIENCE_S, 0.002)
                assert call(first, REDIRECT, "FLUSHALL").value == b"OK"
                wait_archived(context, archiver, place)
                archiver.stop()
                report = restore(context, place, target, "--until", "latest")
                assert "ends inside a FLUSHALL" in report["warning"] and target.call("DBSIZE").value == total
                assert succeed(context, "verify", place)["flushes"] == [report["time"]]
                for node in others:
                    assert call(node, REDIRECT, "FLUSHALL").value == b"OK"
                keys = backup.report()["keys"]
        with s3_stand_in() as s3:  # from there, an empty target is loaded before the tool finds the flush
            s3.objects = {path.name: path.read_bytes() for path in files(place, "*")}
            target.call("FLUSHALL")
            assert report == succeed(context, "restore", "--from", "s3://bucket", "--to", address(target),
                                     "--until", "latest", **s3.variables)
            assert target.call("DBSIZE").value == total
        assert restore(context, backups, target, "--replace")["ok"]
        assert target.call("DBSIZE").value == keys and keys in (0, total)


def test_an_archived_restore(context):
    context.require_capstan()
    source, target = context.server({"shards": 3}), context.server()
    fill(source, "saved", 2000, 1000)
    with tempfile.TemporaryDirectory() as place:
        with archive(context, source, place) as archiver:
            wait_archived(context, archiver, place)
            fill(source, "lost", 100)
            first = back_up(context, source, place)["id"]
            fill(source, "extra", 7)
            assert restore(context, place, source, "--replace", "--id", first)["ok"]
            fill(source, "between", 3)
            until = moment()
            wait_archived(context, archiver, place)
        # This one replays the first restore, and the archiver does not see it end.
        assert restore(context, place, source, "--replace", "--until", until)["ok"]
        fill(source, "after", 1)
        later = moment()
        fill(source, "last", 5)
        with archive(context, source, place) as archiver:
            wait_archived(context, archiver, place)
        report = succeed(context, "verify", place)
        assert report["flushes"] == [each["started"] for each in report["restores"]] and len(report["flushes"]) == 2
        for each, before, after in zip(report["restores"], (2107, 2103), (2100, 2103)):
            started, complete = milliseconds(each["started"]), milliseconds(each["complete"])
            assert keys_until(context, place, target, each["started"]) == before
            for inside in (started + 1, (started + complete) // 2, complete - 1):
                assert "inside a restore" in keys_until(context, place, target, inside / 1000)
            assert after <= keys_until(context, place, target, each["complete"]) <= after + 3
        assert keys_until(context, place, target, later) == 2104
