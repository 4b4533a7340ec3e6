"""What an import leaves when its input is bad, or when its source, its target or the tool itself dies."""

import pathlib
import signal

from testbed.backup.backup_tools import Tool, attempt
from testbed.cluster import CALM
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.migration.import_tools import (DEADLINE_S, SOURCE, FakeSource, Importer, StallingProxy, TargetRelay,
                                            address, following, rdb_file, rdb_key, rdb_string, run_import)
from testbed.migration.interrupted_imports import OWN, interrupt_loading, target_with_data
from testbed.migration.rdb_files import downloads, written
from testbed.project.admin_tool import report
from testbed.workloads.sample_data import FAR_MS, assert_holds, contents, run_all

STALL_TIMEOUT = 0

SHORT_S = 3  # --timeout, where a test has to wait for it


def setup(context):
    context.require_capstan()


def source_with_ttls(context):
    source = context.reference_server(SOURCE)
    run_all(source, [["SET", "session", 1, "PXAT", FAR_MS], ["SELECT", 3], ["RPUSH", "q", 1], ["EXPIRE", "q", 9000]])
    return source


def library(name, body):
    return b"\xf5" + rdb_string(f"#!lua name={name}\n{body}")


def error_of(server, *command):
    reply = server.call(*command)
    return reply.value.split()[0] if reply.is_error else None


@quick
def test_checks_come_before_deleting(context):
    server = target_with_data(context, **{"proto-max-bulk-len": "1mb", "client-query-buffer-limit": "1mb"})
    server.call("ACL", "SETUSER", "narrow", "on", "nopass", "~*", "+@all", "-sadd")
    server.call("ACL", "SETUSER", "prefixed", "on", "nopass", "~a*", "+@all")
    key, large = rdb_key("k", "v"), rdb_string("x" * 900_000)
    for parts, options, problem in [
        ([key, library("bad", "missing.register_function()")], [], "name=bad"),
        ([key, b"\xfa" + rdb_string("lua") + rdb_string("not lua")], [], "Error compiling script"),
        ([key, rdb_key("long", "x" * (2 << 20))], [], "proto-max-bulk-len, in the key long"),
        ([key, b"\4\4wide\1" + large + large], [], "client-query-buffer-limit"),
        ([key, b"\2\1s\1\1m"], ["--user", "narrow", "-a", "any"], "sadd"),
        ([rdb_key("a", 1), rdb_key("b", 1)], ["--user", "prefixed", "-a", "any"], "Grant the user ~*"),
    ]:
        for dry_run in ([], ["--dry-run"]):
            fields = run_import(context, server, written(server, rdb_file(*parts)), "--replace", *options, *dry_run)
            assert not fields["ok"] and problem in str(fields), fields
    taken = written(server, rdb_file(library("other", "redis.register_function('answer', function() end)"), key))
    assert "answer already exists" in str(run_import(context, server, taken, "--merge")["unsupported"])
    with FakeSource(rdb_file(key)[:-9], missing_bytes=9) as source:
        assert "closed" in run_import(context, server, "--from", address(source), "--replace")["error"]
    assert contents(server) == OWN and server.call("FCALL", "answer", 0).value == 42 and not downloads(server)
    assert run_import(context, server, taken, "--merge", "--skip-unsupported")["imported"] == 1
    assert server.call("FCALL", "answer", 0).value == 42
    assert run_import(context, server, taken, "--replace")["ok"]


def test_lua_code_is_checked(context):
    target = target_with_data(context)

    def load(*parts):
        return run_import(context, target, written(target, rdb_file(*parts, rdb_key("new", 1))), "--replace")

    good = library("good", "redis.register_function('answer', function() return 7 end) return -- the end")
    functions = target.call("FUNCTION", "LIST").plain()
    for code in (library("bad", "not lua"), library("bad", "redis.register_function('f')"),
                 b"\xfa" + rdb_string("lua") + rdb_string("not lua")):
        fields = load(good, code)
        assert not fields["ok"] and [row["count"] for row in fields["unsupported"]] == [1], fields
        assert contents(target) == OWN and target.call("FUNCTION", "LIST").plain() == functions
    assert load(good, b"\xfa" + rdb_string("lua") + rdb_string("return 1"))["ok"]
    assert target.call("FCALL", "answer", 0).value == 7 and target.call("KEYS", "*").plain() == [b"new"]


class WithoutMarks(TargetRelay):
    def answer(self, server, command):
        if command[0] in (b"RDB.IMPORT", b"RDB.IMPORTS", b"RDB.CHECK", b"RDB.USAGE"):
            return b"-ERR unknown command\r\n"
        return super().answer(server, command)


def test_a_target_without_marks_is_refused(context):
    server = target_with_data(context)
    with WithoutMarks(server) as relay:
        error = run_import(context, relay, written(server, rdb_file(rdb_key("k", 1))), "--replace")["error"]
    assert "cannot mark the target" in error and contents(server) == OWN, error


def test_valkey_functions(context):
    server = target_with_data(context)
    body = "server.register_function('put', function(keys) return server.call('set', keys[1], server.SERVER_NAME) end)"
    path = written(server, rdb_file(library("valkey", body), header=b"VALKEY080"))
    assert run_import(context, server, path, "--replace")["libraries"] == 1
    assert server.call("FCALL", "put", 1, "k").value == b"OK" and server.call("GET", "k").value == b"capstan"
    script = "return {tostring(server == redis), server.VALKEY_VERSION, server.VALKEY_VERSION_NUM}"
    assert server.call("EVAL", script, 0).plain() == [b"true", b"7.4.0", 0x070400]
    assert server.call("EVAL", "server.call = nil", 0).is_error
    assert server.call("EVAL", "local server = 1 return server", 0).value == 1


def test_an_interrupted_load_does_not_look_complete(context):
    server = target_with_data(context)
    keys = interrupt_loading(context, server, "--replace")
    server.crash()
    for command in (["GET", "own"], ["SET", "k", 1], ["DBSIZE"], ["CONSISTENCY", "LOCAL", "SCAN", 0], ["PFCOUNT", "k"]):
        assert error_of(server, *command) == b"LOADING", command
    assert b"LOADING" in server.call("EVAL", "return redis.call('get', KEYS[1])", 1, "k").value
    assert b"LOADING" in server.connect().pipeline([["MULTI"], ["GET", "k"], ["EXEC"]])[2].raw
    assert b"taken over" in server.call("CONSISTENCY", "STRONG", "IMPORT", 1, "GET", "k").value
    [snapshot] = downloads(server)
    assert str(snapshot) in report(context, server, "status")["problems"][0]
    assert "LOADING" in report(context, server, "export", pathlib.Path(server.root, "out.rdb"))["error"]
    with Tool(context, "backup", "--from", address(server), "--to", server.root + "/backups", timeout_s=1) as tool:
        assert "LOADING" in tool.report()["error"]
    assert "--force" in run_import(context, server, "--finish")["error"]
    assert "--replace" in run_import(context, server, snapshot)["error"]
    assert run_import(context, server, snapshot, "--merge")["ok"]
    assert server.call("DBSIZE").value == keys and report(context, server, "status")["ok"]


def test_ways_out_of_an_interrupted_load(context):
    server = target_with_data(context)
    backups = pathlib.Path(server.root, "backups")
    assert attempt(context, "backup", "--from", address(server), "--to", backups, "--load-percent", 100)["ok"]
    for way_out in (
        lambda: run_import(context, server, "--finish", "--force")["ok"],
        lambda: server.call("FLUSHALL").value == b"OK",
        lambda: attempt(context, "restore", "--from", backups, "--to", address(server), "--replace")["ok"],
    ):
        server.call("CONFIG", "RESETSTAT")
        interrupt_loading(context, server, "--merge")
        assert error_of(server, "GET", "own") == b"LOADING" and server.call("FLUSHALL", "BADLY").is_error
        assert error_of(server, "GET", "own") == b"LOADING"
        assert way_out() and error_of(server, "SET", "own", 1) is None
    assert contents(server) == OWN
    server.call("CONFIG", "RESETSTAT")
    interrupt_loading(context, server, "--merge", "--online")
    assert server.call("GET", "own").value == b"1" and not report(context, server, "status")["ok"]


def test_a_merge_is_not_completed_from_a_restarted_source(context):
    server, source = target_with_data(context), context.reference_server(SOURCE)
    run_all(source, [["RPUSH", i, "v"] for i in range(5000)])
    merge = ("--from", address(source), "--merge")
    with StallingProxy(server, 4000) as proxy, Importer(context, proxy, *merge) as importer:
        importer.wait_for(lambda: b"cmdstat_rpush" in server.call("INFO", "commandstats").value, "keys arrive")
    source.crash()
    assert "source is empty" in run_import(context, server, *merge)["error"]
    source.call("SET", "new", 1)
    assert "may have restarted" in run_import(context, server, *merge)["error"]
    assert "may have restarted" in run_import(context, server, *merge[:2], "--replace")["error"]
    assert error_of(server, "DBSIZE") == b"LOADING"
    assert run_import(context, server, downloads(server)[0], "--merge")["ok"]
    assert run_import(context, server, *merge)["ok"] and server.call("DBSIZE").value == 5002
    server.call("CONFIG", "RESETSTAT")
    run_all(source, [["RPUSH", i, "w"] for i in range(5000)])
    with StallingProxy(server, 4000) as proxy, Importer(context, proxy, *merge) as importer:
        importer.wait_for(lambda: b"cmdstat_rpush" in server.call("INFO", "commandstats").value, "keys arrive")
    assert run_import(context, server, *merge)["ok"], "the same source completes it"


def test_a_merge_reports_other_unfinished_imports(context):
    server = target_with_data(context)
    path = written(server, rdb_file(rdb_key("k", 1)))
    server.call("RDB.IMPORT", "START", 1, "following", 3_600_000, "MERGE", "OFFLINE", "other:1", "")
    fields = run_import(context, server, path, "--merge")
    assert fields["ok"] and "other:1" in fields["unfinished"][0]
    server.call("RDB.IMPORT", "RENEW", 1, 0)
    assert "refuses clients because the import of other:1" in run_import(context, server, path, "--merge")["error"]
    assert run_import(context, server, "--finish")["ok"] and server.call("GET", "k").value == b"1"


def test_the_mark_survives_a_failover(context):
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    first, second = cluster.others(leader)
    interrupt_loading(context, leader, "--replace", entry=first)
    leader.kill()
    wait_for(lambda: error_of(second, "GET", "k") == b"LOADING", "the next leader refuses", DEADLINE_S)
    assert error_of(first, "CONSISTENCY", "LOCAL", "GET", "k") == b"LOADING"
    again = written(first, rdb_file(rdb_key("own", 1))), "--replace"
    assert "cannot check" in run_import(context, first, *again)["error"], "the eviction limit of the dead node"
    assert run_import(context, first, *again, "--allow-eviction")["ok"]
    assert contents(second) == OWN


def test_the_source_dies_while_following(context):
    server, source = target_with_data(context), source_with_ttls(context)
    with following(context, server, source, timeout=SHORT_S) as importer:
        run_all(source, [["SET", "later", 1, "EX", 9000], ["WAIT", 1, 0]])
        expected = contents(source)
        source.kill()
        assert "TTLs are restored" in importer.report()["error"]
    assert_holds(server, expected)
    assert error_of(server, "SET", "k", 1) == b"READONLY" and not report(context, server, "status")["ok"]
    source.start()  # without its data
    assert "source is empty" in run_import(context, server, "--from", address(source), "--follow", "--replace")["error"]
    assert run_import(context, server, "--finish")["ok"]
    assert_holds(server, expected)
    assert error_of(server, "SET", "k", 1) is None and not downloads(server)


def test_the_source_dies_after_its_snapshot(context):
    server, keys = target_with_data(context), 60_000
    expiry = b"\xfc" + FAR_MS.to_bytes(8, "little")
    with FakeSource(rdb_file(*[expiry + rdb_key(i, i) for i in range(keys)])) as source:
        with Importer(context, server, "--from", address(source), "--follow", "--replace", timeout=SHORT_S) as importer:
            importer.wait_for(lambda: server.call("GET", "own").value != b"1", "it begins to load")
            source.close()
            assert not importer.report()["ok"]
    assert server.call("DBSIZE").value == keys and server.call("PEXPIRETIME", keys - 1).value == FAR_MS


def test_the_source_dies_within_a_transaction_or_a_copy(context):
    server = target_with_data(context)
    with FakeSource() as source, following(context, server, source, timeout=SHORT_S) as importer:
        source.send("SET own 1; MULTI; SET own 2; SET half 1")
        source.close()
        assert "--force" not in importer.report()["error"]
    assert contents(server) == OWN
    snapshot = rdb_file(rdb_key("own", 1))
    with FakeSource(snapshot) as source, following(context, server, source, timeout=SHORT_S) as importer:
        source.unsent_bytes = 1000
        source.send("FUTURE.SET own 2")
        importer.wait_for(lambda: source.dumps, "the key is fetched")
        source.close()
        assert "lack writes (such as own)" in importer.report()["error"]
    assert error_of(server, "GET", "own") == b"LOADING" and not run_import(context, server, "--finish")["ok"]
    assert run_import(context, server, "--finish", "--force")["ok"] and contents(server) == OWN


def test_the_importer_is_killed_while_following(context):
    server, source = target_with_data(context), source_with_ttls(context)
    expected = contents(source)
    with following(context, server, source, timeout=SHORT_S) as importer:
        importer.kill()
    source.kill()
    server.crash()
    wait_for(lambda: error_of(server, "TTL", "session") == b"LOADING", "the lease ends", DEADLINE_S)
    assert run_import(context, server, "--finish")["restored"] == 2
    assert_holds(server, expected)
    server.call("SET", "far", 1, "PXAT", 6 * 10**15)
    assert run_import(context, server, "--finish") == {"imports": 0, "restored": 0, "ok": True}


def test_a_killed_finish_does_not_open_the_target(context):
    server, source = target_with_data(context), source_with_ttls(context)
    with following(context, server, source) as importer:
        importer.kill()
    with TargetRelay(server, lambda command: command[0] == b"SCAN") as relay:
        with Importer(context, relay, "--finish") as finisher:
            finisher.wait_for(relay.stopped.is_set, "it begins to restore TTLs")
    assert error_of(server, "TTL", "session") == error_of(server, "SET", "k", 1) == b"LOADING"
    assert run_import(context, server, "--finish")["restored"] == 2
    assert_holds(server, contents(source))


def test_a_refused_write_is_marked_without_the_importer(context):
    server = context.server()
    for line in ("RPUSH own 1", "MOVE own 1", "COPY missing copy"):
        relay = TargetRelay(server, lambda command: command[0] == b"RDB.IMPORT" and b"stale" in command)
        with FakeSource() as source, relay, following(context, relay, source) as importer:
            source.send(f"SET own 1; COPY own own DB 1; MULTI; {line}; SET later 1; EXEC")
            importer.wait_for(relay.stopped.is_set, "it has read the reply")
        assert "lack writes" in run_import(context, server, "--finish").get("error", ""), line


def test_an_unfinished_import_is_not_exported(context):
    server, source = target_with_data(context), source_with_ttls(context)
    path = pathlib.Path(server.root, "out.rdb")
    with following(context, server, source):
        assert "not cut over" in report(context, server, "export", path).get("error", ""), "its TTLs are held"
    assert run_import(context, server, "--finish")["ok"]
    server.call("CONFIG", "RESETSTAT")
    interrupt_loading(context, server, "--merge", "--online")
    assert "LOADING" in report(context, server, "export", path).get("error", "") and not path.exists()
    assert error_of(server, "RDB.SCAN", 0) == b"LOADING", "redis-cli --rdb relies on the server"
    assert run_import(context, server, "--finish", "--force")["ok"] and report(context, server, "export", path)["ok"]


def test_a_cut_over_from_a_replica_needs_its_primary(context):
    server, primary = target_with_data(context), source_with_ttls(context)
    replica = context.reference_server(SOURCE)
    primary.call("CONFIG", "SET", "repl-ping-replica-period", 1)
    replica.call("REPLICAOF", primary.host, primary.port)
    wait_for(lambda: info(replica, "replication")["master_link_status"] == "up", "the replica is linked", DEADLINE_S)
    with following(context, server, replica) as importer:
        primary.call("SET", "later", 1)
        importer.cut_over()
    assert_holds(server, contents(primary))
    with following(context, server, replica, timeout=SHORT_S) as importer:
        primary.kill()
        wait_for(lambda: info(replica, "replication")["master_link_status"] == "down", "the link breaks", DEADLINE_S)
        importer.process.send_signal(signal.SIGINT)
        assert "link to its primary is down" in importer.report().get("error", "")
    assert error_of(server, "SET", "k", 1) == b"READONLY" and run_import(context, server, "--finish")["ok"]


def test_a_cut_over_waits_for_a_replica_whose_link_is_silent(context):
    server = context.server()
    with FakeSource() as source, following(context, server, source) as importer:
        source.more_info = b"master_link_status:up\r\n"
        source.send("PING")
        importer.process.send_signal(signal.SIGINT)
        importer.wait_for(lambda: "Waiting to hear" in importer.log(), "it distrusts the replica")
        source.send("SET own 1; PING")
        assert importer.report()["ok"]
    assert contents(server) == OWN


def test_a_cut_over_gives_up_on_a_silent_replica(context):
    context.require_deep()  # it waits for Redis' ping period
    with FakeSource() as source, following(context, context.server(), source, timeout=SHORT_S) as importer:
        source.more_info = b"master_link_status:up\r\n"
        importer.process.send_signal(signal.SIGINT)
        assert "is silent" in importer.report().get("error", "")


def test_ttls_are_restored_in_a_backup_of_a_merge(context):
    server, source = context.server(), source_with_ttls(context)
    backups = pathlib.Path(server.root, "backups")
    with following(context, server, source, "--merge") as importer:
        assert attempt(context, "backup", "--from", address(server), "--to", backups, "--load-percent", 100)["ok"]
        importer.cut_over()
    restore = ("restore", "--from", backups, "--to", address(server), "--replace")
    fields = attempt(context, *restore)
    assert fields["ok"] and "2 keys have TTLs" in fields["warning"], fields
    assert run_import(context, server, "--finish", "--force")["restored"] == 2
    assert_holds(server, contents(source))
    assert attempt(context, "backup", "--from", address(server), "--to", backups, "--load-percent", 100)["ok"]
    assert not attempt(context, *restore).get("warning")


def stopped_import(context, server):
    """Leaves an import of ten keys whose source has died. Returns the source."""
    source = context.reference_server(SOURCE)
    run_all(source, [["SET", number, 1] for number in range(10)])
    with following(context, server, source, timeout=SHORT_S) as importer:
        source.kill()
        assert not importer.report()["ok"]
    return source


def test_a_restarted_source_does_not_replace_what_was_followed(context):
    server = context.server({"shards": "2"})
    source = stopped_import(context, server)
    source.start()
    run_all(source, [["FLUSHALL"], ["SET", "new", 1]])
    assert "under half" in run_import(context, server, "--from", address(source), "--replace")["error"]
    assert run_import(context, server, "--finish")["ok"] and server.call("DBSIZE").value == 10


def test_ending_an_import_needs_a_user_who_may_mark(context):
    server = context.server()
    stopped_import(context, server)
    replace = (written(server, rdb_file(rdb_key("k", 1))), "--replace")
    for rule in ("-@admin", "-rdb.import"):
        server.call("ACL", "SETUSER", "narrow", "on", "nopass", "~*", "+@all", rule, "+config|get")
        for action in (["--finish"], replace):
            with Importer(context, server, *action, "--user", "narrow", "-a", "any") as importer:
                assert "NOPERM" in importer.report()["error"]
                assert any(step in importer.log() for step in ("with ACL SETUSER", "Grant the user")), importer.log()
        assert error_of(server, "SET", "k", 1) == b"READONLY" and server.call("DBSIZE").value == 10


def test_a_backup_names_an_unfinished_import(context):
    server = context.server()
    stopped_import(context, server)
    backup = ("backup", "--from", address(server), "--to", server.root + "/backups", "--load-percent", 100)
    assert "ended before its cut-over" in attempt(context, *backup)["warning"]
    assert run_import(context, server, "--finish")["ok"] and "warning" not in attempt(context, *backup)


def test_a_second_import_stops_the_first(context):
    server, source = target_with_data(context), source_with_ttls(context)
    with following(context, server, source) as first:
        first.process.send_signal(signal.SIGSTOP)
        source.call("SET", "late", 1)
        assert run_import(context, server, written(server, rdb_file(rdb_key("own", 1))), "--replace")["ok"]
        first.process.send_signal(signal.SIGCONT)
        assert "taken over" in first.report()["error"]
    assert contents(server) == OWN and report(context, server, "status")["ok"]


def test_a_user_who_may_not_mark_is_refused(context):
    server, source = target_with_data(context), source_with_ttls(context)
    server.call("ACL", "SETUSER", "old", "on", "nopass", "~*", "+@all", "-@admin", "+config|get")
    options = "--merge", "--user", "old", "-a", "any"
    error = run_import(context, server, "--from", address(source), "--follow", *options)["error"]
    assert "cannot mark the target" in error and contents(server) == OWN, error
    server.call("ACL", "SETUSER", "old", *error.split("Grant the user ")[1].split())
    with following(context, server, source, *options) as importer:
        importer.cut_over()
    assert_holds(server, {**contents(source), **OWN})


def test_malformed_marks(context):
    server = target_with_data(context)
    for line in ("START 1", "START 0 loading 1 ALONE OFFLINE s f", "START 1 odd 1 ALONE OFFLINE s f", "STATE 1 odd",
                 "START 1 loading -1 ALONE OFFLINE s f", "START 1 loading 1 ODD OFFLINE s f", "RENEW 1 x", "ODD 1"):
        assert server.call("RDB.IMPORT", *line.split()).value == b"ERR syntax error", line
    assert server.call("RDB.IMPORT", "END", 1).is_error and server.call("RDB.CHECK", "ODD", "").is_error
    assert server.call("CONSISTENCY", "LOCAL", "IMPORT", 1).is_error and contents(server) == OWN


class RefusingRelay(TargetRelay):
    """Answers the write of the key `first` with TRYAGAIN, as a deposed leader does, and passes on the later ones."""

    def __init__(self, node):
        super().__init__(node)
        self.queuing, self.doomed = False, False

    def answer(self, server, command):
        self.queuing = command[0] == b"MULTI" or (self.queuing and command[0] != b"EXEC")
        self.doomed |= command[:2] == [b"SET", b"first"]
        if not self.doomed or self.queuing:
            return super().answer(server, command)
        self.doomed = False
        server.call("DISCARD")
        return b"-TRYAGAIN the leadership has moved\r\n"


def test_no_write_overtakes_one_that_failed(context):
    """The tool may die before it can mark the data as incomplete, so --finish relies on this."""
    context.require_capstan()
    target = context.server()
    with FakeSource() as source, RefusingRelay(target) as relay, following(context, relay, source) as importer:
        source.send("SET first 1;" + ";".join("SET later:%d %s" % (n, "x" * 2000) for n in range(300)))
        assert "TRYAGAIN" in importer.report()["error"]
    assert run_import(context, target, "--finish", "--force")["ok"]
    assert target.call("DBSIZE").value == 0
