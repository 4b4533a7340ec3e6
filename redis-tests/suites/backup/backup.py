"""Backup, restore and point-in-time recovery in a directory."""

import pathlib
import signal
import tempfile
import time

from testbed.backup.backup_commands import archive, back_up, files, restore
from testbed.backup.backup_tools import (LIBRARY, PATIENCE_S, Tool, address, assert_same, attempt, dump, figure, moment,
                                         repeatedly, run_all, siblings, succeed, wait_archived, write_randomly)
from testbed.backup.standby_links import state
from testbed.cluster import error_word, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.releases.protocol_versions import wait_for_version
from testbed.storage.damaged_values import damage_values, filled_server
from testbed.storage.data_files import maintain

IO_THREADS = 2


@quick
def test_every_type_into_other_shapes(context):
    context.require_capstan()
    source = context.server({"shards": "3"})
    write_randomly(source, context.random, 600)
    run_all(source, [
        ("FUNCTION", "LOAD", LIBRARY), ("SET", "", ""), ("SET", b"\0\xff", context.random.randbytes(3 << 20)),
        ("RPUSH", "long", *["%060d" % n for n in range(6000)]), ("EXPIRE", "long", 9000),
        ("HSET", "wide", *["%060d" % n for n in range(6000)]),
    ])
    sha = source.call("SCRIPT", "LOAD", "return 7").plain()
    source.restart()
    expected = dump(source)
    with tempfile.TemporaryDirectory() as place:
        assert back_up(context, source, place)["keys"] == len(expected)
        assert figure(source, "feed_subscribers") == 0 and figure(source, "feed_buffer_bytes") == 0
        for shards in ("1", "4"):
            target = context.server({"shards": shards, "proto-max-bulk-len": "1mb"})
            target.call("SET", "old", "data")
            assert "holds data" in restore(context, place, target)["error"]
            assert target.call("GET", "old").plain() == b"data"
            assert restore(context, place, target, "--replace")["ok"]
            target.crash()
            assert_same(dump(target), expected)
            for key in "abcd":
                assert run_all(target, [("FCALL", "hello", 1, key), ("EVALSHA", sha, 1, key)]) == [b"hello", 7]
            assert target.call("RPUSH", "long", "more").plain() == 6001


def test_under_load_while_the_leader_is_killed(context):
    cluster = context.cluster(3)
    accounts = ["account:%d" % n for n in range(40)]
    run_all(cluster.nodes[0], [("SET", "filler:%d" % n, "%01000d" % n) for n in range(3000)])
    cluster.wait_converged()
    wait_for_version(cluster)
    cluster.isolate(*cluster.nodes)
    for node in cluster.nodes:
        run_all(node, [local("SET", "disputed", node.name), local("HSET", "h", "f", node.name), local("INCR", "sum")])
    cluster.heal()
    for node in cluster.nodes:
        wait_for(lambda: node.call(*local("GET", "sum")).plain() == b"3", "the writes spread", PATIENCE_S)
    leader = cluster.wait_for_leader()
    other = cluster.others(leader)[0]
    disputed = siblings(other, "disputed"), siblings(other, "h", "FIELD", "f")
    acknowledged = [0]

    def transfer(draw):
        one, two = draw.sample(accounts, 2)
        with other.connect() as client:
            reply = client.pipeline([["MULTI"], ["DECR", one], ["INCR", two], ["INCR", "transfers"], ["EXEC"]])[-1]
        acknowledged[0] += not reply.is_error

    with tempfile.TemporaryDirectory() as place:
        with repeatedly(context, transfer):
            before = wait_for(lambda: acknowledged[0], "a transfer succeeds", PATIENCE_S)
            with Tool(context, "backup", "--from", address(leader, other), "--to", place, "--load-percent", 2) as tool:
                wait_for(lambda: files(place, "*"), "the backup starts", PATIENCE_S, 0.002)
                leader.kill()
                assert tool.report()["ok"]
        cluster.kill_all()
        target = context.cluster(2, {"shards": "3"}).nodes[1]
        assert restore(context, place, target, "--replace")["ok"]
    assert len(disputed[0]) == 3
    wait_for(lambda: figure(target, "feed_loading") == 0, "the replica has applied the restore", PATIENCE_S)
    assert (siblings(target, "disputed"), siblings(target, "h", "FIELD", "f")) == disputed
    total, transfers, *balances = run_all(target, [("GET", key) for key in ["sum", "transfers", *accounts]])
    assert total == b"3" and int(transfers) >= before and sum(int(each or 0) for each in balances) == 0
    assert run_all(target, [("GET", "filler:%d" % n) for n in range(3000)]) == [b"%01000d" % n for n in range(3000)]


def test_recovery_to_a_point_in_time(context):
    context.require_capstan()
    source, target = context.server({"shards": "2"}), context.server({"shards": "3"})
    run_all(source, [("SET", "filler:%d" % n, "%04000d" % n) for n in range(300)])
    states = []
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        with repeatedly(context, lambda draw: write_randomly(source, draw, 20)):
            wait_archived(context, archiver, place)
        states.append((dump(source), moment()))
        with repeatedly(context, lambda draw: write_randomly(source, draw, 20)):
            back_up(context, source, place)
        write_randomly(source, context.random, 400)
        before_flush = dump(source)
        moment()
        source.call("FLUSHALL")
        write_randomly(source, context.random, 100)
        wait_archived(context, archiver, place)
        assert archiver.stop()["ok"]
        states += [(before_flush, succeed(context, "verify", place)["flushes"][0]), (dump(source), "latest")]
        for expected, until in states:
            assert restore(context, place, target, "--replace", "--until", until)["ok"]
            assert_same(dump(target), expected)
        for until, error in ((time.time() + 60, "archive ends"), (1000, "no backup"), ("noon", "invalid time")):
            assert error in restore(context, place, target, "--replace", "--until", until)["error"]
        wait_for(lambda: figure(source, "archive_lag_seconds") >= 0.5, "the lag grows", PATIENCE_S)
        succeed(context, "archive", "--from", address(source), "--stop")
        assert figure(source, "archive_enabled") == 0


def test_resuming_and_gaps(context):
    context.require_capstan()
    source, target = context.server(), context.server()
    with tempfile.TemporaryDirectory() as place:
        times = []
        for step in ("start", "resume", "gap"):
            source.call("RPUSH", "steps", step)
            times.append(moment())
            if step == "gap":
                succeed(context, "archive", "--from", address(source), "--stop")
            source.restart()
            with archive(context, source, place) as archiver:
                wait_archived(context, archiver, place)
                assert ("GAP" in archiver.log()) == (step == "gap")
        assert restore(context, place, target, "--until", times[1])["ok"]
        assert "gap" in restore(context, place, target, "--replace", "--until", times[2])["error"]
        assert target.call("LRANGE", "steps", 0, -1).plain() == [b"start", b"resume"]
        assert "gap" in attempt(context, "verify", place)["problems"][0]
        assert restore(context, place, target, "--replace", "--until", "latest")["ok"]
        assert target.call("LLEN", "steps").plain() == 3
        assert "different cluster" in attempt(context, "archive", "--from", address(target), "--to", place)["error"]
        next(path for path in files(place, "archive-*.data") if int(path.name.split("-")[3]) > times[1] * 1000).unlink()
        assert "gap" in restore(context, place, target, "--replace", "--until", times[1])["error"]


def test_damage_is_found_before_the_target_changes(context):
    server = context.server()
    server.call("SET", "k", context.random.randbytes(300_000))
    with tempfile.TemporaryDirectory() as place:
        back_up(context, server, place)
        server.call("SET", "k", "newer")
        for path in files(place, "*"):
            intact = path.read_bytes()
            spots = [0, 9, 15, len(intact) // 2, len(intact) - 1]
            flipped = [intact[:at] + bytes([intact[at] ^ 0x40]) + intact[at + 1:] for at in spots]
            for damaged in (b"", intact[:-1], intact[:-33], intact + b"x", *flipped):
                path.write_bytes(damaged)
                assert path.name + " is damaged" in restore(context, place, server, "--replace")["error"]
            assert path.name in attempt(context, "verify", place)["problems"][0]
            path.write_bytes(intact)
        succeed(context, "verify", place)
        files(place, "*.data")[0].unlink()
        assert "missing" in succeed(context, "list", place)["backups"][0]["error"]
    assert server.call("GETDEL", "k").plain() == b"newer"


def test_retention_and_passwords(context):
    server = context.server({"requirepass": "secret"})
    with tempfile.TemporaryDirectory() as place:
        assert "NOAUTH" in attempt(context, "backup", "--from", address(server), "--to", place)["error"]
        foreign = pathlib.Path(place, "backup-1.data")
        foreign.touch()
        ids = [back_up(context, server, place, "-a", "secret", "--keep", 3)["id"] for _ in range(4)]
        assert [each["id"] for each in succeed(context, "list", place)["backups"]] == ids[1:]
        assert restore(context, place, server, "-a", "secret", "--id", ids[1])["id"] == ids[1]
        assert succeed(context, "prune", place, "--keep", 1, "--keep-days", 1)["deleted"] == []
        assert succeed(context, "prune", place, "--keep", 1)["deleted"] == ids[1:3]
        assert foreign.exists() and len(files(place, "*")) == 3
        now_ms = time.time() * 1000
        for number, end_ms in enumerate((1000, now_ms, now_ms + 1)):
            pathlib.Path(place, "archive-%010d-1-%d-%d.data" % (number, end_ms, end_ms)).touch()
        segments = files(place, "archive-*")
        succeed(context, "prune", place, "--keep", 1)
        assert files(place, "archive-*") == segments[1:]


def test_interruption(context):
    source, target = context.server(), context.server()
    run_all(source, [("SET", n, "%04000d" % n) for n in range(1500)])
    with tempfile.TemporaryDirectory() as place:
        with Tool(context, "backup", "--from", address(source), "--to", place, "--load-percent", 1) as tool:
            wait_for(lambda: files(place, "*"), "the backup starts", PATIENCE_S, 0.002)
            finished = tool.stop()["ok"]
        assert len(files(place, "*")) == 2 * finished and figure(source, "feed_subscribers") == 0
        back_up(context, source, place)
        with Tool(context, "restore", "--from", place, "--to", address(target)) as tool:
            wait_for(lambda: target.call("DBSIZE").plain() != 0, "the restore starts", PATIENCE_S, 0.001)
            tool.process.send_signal(signal.SIGKILL)
        target.crash()
        if figure(target, "feed_loading"):
            assert error_word(target.call("GET", 0)) == "LOADING"
            assert b"incomplete" in target.call("CAPSTAN", "PROMOTE").value
            assert restore(context, place, target)["ok"]
        assert target.call("DBSIZE").plain() == 1500


def test_lost_keys_fail_a_backup_and_an_export(context):
    server = filled_server(context)
    damage_values(server)
    assert maintain(server, "SCRUB")["lost-ranges"] == 3
    with tempfile.TemporaryDirectory() as place:
        export = ("-h", server.host, "-p", server.port, "export", place + "/dump.rdb")
        assert "CORRUPT" in attempt(context, "backup", "--from", address(server), "--to", place)["error"]
        assert not attempt(context, *export)["ok"] and not files(place, "*")
        maintain(server, "SCRUB", "ACCEPT-LOSS")
        assert succeed(context, *export)["keys"] == server.call("DBSIZE").value


def test_an_incomplete_shard_is_not_exported(context):
    context.require_capstan()
    server = context.server()
    run_all(server, [("XGROUP", "CREATE", "k", "g", 0, "MKSTREAM"),
                     ("CHANGEFEED", "ATTACH", "k", state(0, 0, 0), state(2, 1, 0, loading=True), 1)])
    reads = [("RDB.SCAN", 0), ("RDB.READ", "k", "ALL")]
    assert [error_word(server.call(*read)) for read in reads] == ["LOADING"] * 2
    run_all(server, [("CHANGEFEED", "APPLY", "k", state(2, 1, 1)), *reads])
    assert b"SUBSCRIBE" in server.call("CHANGEFEED", "HELP").raw
    assert error_word(server.call("RDB.CONSUMER", "k", "g", "c", 0)) == "READONLY"


def test_the_log_names_a_key_whose_siblings_stop_an_export(context):
    context.require_capstan()
    server = context.server({"resolve": "* manual"})
    token, _ = server.call("SIBLINGS", "cart\n1").plain()
    run_all(server, [("RESOLVE", "cart\n1", "CONTEXT", token, value) for value in "ab"])
    assert error_word(server.call("RDB.SCAN", 0)) == "CONFLICT"
    assert 'cannot export the key "cart\\n1"' in server.log()
    run_all(server, [("CONFIG", "SET", "hide-user-data-from-log", "yes")])
    assert error_word(server.call("RDB.SCAN", 0)) == "CONFLICT"
    assert "cannot export the key (redacted)" in server.log() and server.log().count("cart") == 1


def test_malformed_feed_commands(context):
    context.require_capstan()
    with context.server().connect() as client:
        assert error_word(client.call("CHANGEFEED", "APPLY", "k", state(2, 1, 1))) == "PROMOTED"
        assert not client.call("CHANGEFEED", "ATTACH", "k", state(0, 0, 0), state(2, 1, 0), 0).is_error
        short_score = b"\1\0\1k\1\x0f" + b"\3\1m\1" + bytes(8) + b"\1x\0"
        for command in (
            ("APPLY", "k", state(2, 1, 1), short_score), ("APPLY", "k", state(2, 1, 1), b"\0\x14\0\1\0"),
            ("APPLY", "k", state(2, 9, 1)), ("APPLY", "k", "x"), ("ATTACH", "k", state(0, 0, 0), state(2, 9, 0), 0),
            ("READ", "k", "x", 0, 1), ("READ", "k", b"\0\0", 0, 20000), ("SUBSCRIBE", "k", "name", -1, 0, 0),
            ("ERASE", "k", state(2, 1, 1), 20, 0, 0, 1),
        ):
            assert error_word(client.call("CHANGEFEED", *command)) == "ERR", command
        assert client.call("DBSIZE").plain() == 0
