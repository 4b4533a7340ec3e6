"""The guards of the destructive tools when their questions fail, and an export whose target is disturbed."""

import pathlib
import re

from testbed.backup.backup_tools import Tool, attempt
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.export_tools import (AS_USERS, RELEASED_USERS, Exporter, assert_exported, exported_data, run,
                                            run_export)
from testbed.migration.import_tools import DEADLINE_S, SOURCE, TargetRelay, address, following, run_import
from testbed.resp import Closed
from testbed.workloads.sample_data import FAR_MS, LIBRARY, assert_holds, contents, run_all

IO_THREADS = 2

MANUAL = pathlib.Path(__file__).parents[3] / "docs/reference"
CONTAINERS = (b"CAPSTAN", b"CHANGEFEED", b"CONFIG", b"FUNCTION", b"INFO", b"RDB.IMPORTS", b"CONSISTENCY")


def setup(context):
    context.require_capstan()


class FaultyRelay(TargetRelay):
    """Denies one kind of command, never answers it, or closes the connection. It lists the kinds that it has seen."""

    def __init__(self, node):
        super().__init__(node)
        self.questions, self.question, self.fault = {}, None, None

    def answer(self, server, command):
        question = (*command[:2 if command[0] in CONTAINERS else 1], command[-1] == b"DETAILS")
        self.questions[question] = True
        if question != self.question:
            return super().answer(server, command)
        if self.fault == "cut":
            raise Closed()
        return b"-NOPERM this user has no permissions to run this command\r\n" if self.fault == "denied" else b""


def assert_guard_holds(context, relays, attempt_it, reason, *servers, is_quick=True):
    """The command must fail for `reason`. Whichever of its questions fails, it must still fail and change nothing."""
    before = [exported_data(server) for server in servers]
    assert reason in attempt_it()["error"]
    for relay in relays:
        assert relay.questions
        questions = list(relay.questions)
        for relay.question in questions:
            # The tools repeat a question to a cluster for six timeouts.
            slow = ["cut", "silent"] if context.deep or (is_quick and relay.question == questions[-1]) else []
            for relay.fault in ["denied", *slow]:
                assert not attempt_it()["ok"], (relay.question, relay.fault)
        relay.question = None
    assert [exported_data(server) for server in servers] == before


@quick
def test_export_during_an_import(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    run(redis, "MSET a 1 b 2")
    with following(context, capstan, redis), FaultyRelay(capstan) as relay:
        assert_guard_holds(context, [relay], lambda: run_export(context, relay, redis, "--replace", timeout=1),
                           "has not cut over", capstan, redis, is_quick=False)


def test_export_to_the_source_itself(context):
    server = context.server()
    run(server, "SET own 1")
    with FaultyRelay(server) as relay:
        assert_guard_holds(context, [relay], lambda: run_export(context, server, relay, "--replace", timeout=1),
                           "same cluster", server)


def test_comparing_a_cluster_with_itself(context):
    first, second, _ = context.elastic_cluster(3, shards=1).nodes
    run(first, "SET own 1")
    with FaultyRelay(second) as relay:
        compare = ["-p", first.port, "compare", "--with", address(relay)]
        assert_guard_holds(context, [relay], lambda: attempt(context, *compare, timeout_s=1), "same server or cluster")


def test_export_after_a_cut_over(context):
    capstan, redis = context.server(), context.reference_server()
    with Exporter(context, capstan, redis, "--follow") as exporter:
        exporter.wait_following()
        exporter.cut_over()
    run(redis, "SET new 1")
    with FaultyRelay(capstan) as source, FaultyRelay(redis) as target:
        assert_guard_holds(context, [target], lambda: run_export(context, capstan, target, "--replace", timeout=1),
                           "already cut over", redis)
        assert_guard_holds(context, [source], lambda: run_export(context, source, redis, "--replace", timeout=1),
                           "already cut over", redis, is_quick=False)


def test_import_after_a_cut_over(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    with following(context, capstan, redis) as importer:
        importer.cut_over()
    run(capstan, "SET new 1")
    with FaultyRelay(capstan) as relay:
        again = ["--from", address(redis), "--replace", "--follow"]
        assert_guard_holds(context, [relay], lambda: run_import(context, relay, *again, timeout=1), "--force", capstan)


def test_import_that_the_user_may_not_load(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    run(redis, "SADD set a")
    run(capstan, "SET own 1; ACL SETUSER narrow on nopass ~* +@all -sadd")
    with FaultyRelay(capstan) as relay:
        options = ["--from", address(redis), "--replace", "--user", "narrow", "-a", "any"]
        assert_guard_holds(context, [relay], lambda: run_import(context, relay, *options, timeout=1), "sadd", capstan)


def test_restore_and_standby_into_a_cluster_with_data(context):
    source, target = context.server(), context.server()
    backups = source.root + "/backups"
    assert attempt(context, "backup", "--from", address(source), "--to", backups, "--load-percent", 100)["ok"]
    run(target, "SET own 1")

    def link():
        with Tool(context, "standby", "--from", address(source), "--to", address(relay), timeout_s=1) as tool:
            wait_for(lambda: tool.process.poll() is not None or "waiting" in tool.log(), "it ends or waits", DEADLINE_S)
            return {"ok": False} if tool.process.poll() is None else tool.report()

    with FaultyRelay(target) as relay:
        restore = ["restore", "--from", backups, "--to", address(relay)]
        assert_guard_holds(context, [relay], lambda: attempt(context, *restore, timeout_s=1), "holds data", target,
                           is_quick=False)
        relay.questions.clear()
        assert_guard_holds(context, [relay], link, "holds data", target)


def test_the_users_of_the_manual(context):
    listed = re.findall(r"^ACL SETUSER (.*)", (MANUAL / "export.md").read_text(), re.MULTILINE)
    for (source_user, target_user), options in ((RELEASED_USERS, []), (listed, ["--fence"])):
        capstan, redis = context.server(), context.reference_server(SOURCE)
        run(capstan, "ACL SETUSER " + source_user)
        run(redis, f"ACL SETUSER {target_user}; SET session 1 PXAT {FAR_MS}; SAVE")
        with following(context, capstan, redis, *options) as importer:
            assert "has not cut over" in run_export(context, capstan, redis, "--replace", *AS_USERS)["error"]
            importer.cut_over()
        assert_holds(capstan, contents(redis))
        run(capstan, "SET new 1")
        with Exporter(context, capstan, redis, "--replace", "--follow", *options, *AS_USERS) as exporter:
            exporter.wait_following()
            assert exporter.cut_over()["durable"] == bool(options)
        assert_exported(capstan, redis)
        run(redis, "SET later 1")
        assert "already cut over" in run_export(context, capstan, redis, "--replace", *AS_USERS)["error"]


class Disturber(TargetRelay):
    """Disturbs the target before the export's batches with these numbers."""

    def __init__(self, context, target, moments):
        super().__init__(target)
        self.draw, self.moments, self.batches, self.history = context.random, moments, 0, []

    def answer(self, server, command):
        if command[0] == b"EVALSHA" and len(command) > 4:
            self.batches += 1
            for _ in range(self.moments.count(self.batches)):
                self.disturb(self._node)
        return super().answer(server, command)

    def disturb(self, target):
        key = self.draw.choice(target.call("KEYS", "*").plain() or [b"none"]).decode()
        line = self.draw.choice([
            f"SET {key} other", f"DEL {key}", f"RENAME {key} moved", f"PERSIST {key}", f"PEXPIRE {key} 1",
            "HSET hash f other", "LSET list 0 other", "BLPOP list 0.001", "SELECT 1; FLUSHDB", "FLUSHALL", "SWAPDB 0 1",
            "FUNCTION FLUSH", "SCRIPT FLUSH", "CLIENT KILL TYPE normal", "CONFIG RESETSTAT", "SAVE", "SET extra 1",
            "DEBUG RELOAD NOSAVE",
            "CONFIG SET maxmemory-policy allkeys-random maxmemory 1; PING; CONFIG SET maxmemory 0",
            "SAVE; crash", "crash", f"SET {key} other; SAVE; crash", f"RENAME {key} moved; SAVE; crash", "GET string",
            "REPLICAOF 127.0.0.1 1", "REPLICAOF 127.0.0.1 1; REPLICAOF NO ONE"])
        self.history.append((self.batches, line))
        with target.connect() as client:
            for words in map(str.split, line.split(";")):
                target.crash() if words == ["crash"] else client.call(*words)


def test_a_disturbed_target_ends_equal_or_with_an_error(context):
    source = context.server({"shards": 2})
    run(source, f"""SET string 1; SET session 1 PXAT {FAR_MS}; HSET hash f v; RPUSH list a b; XADD stream 1-1 f v;
        SELECT 1; SADD set a; PEXPIREAT set {FAR_MS}""")
    run_all(source, [["FUNCTION", "LOAD", LIBRARY]])
    directives = {"enable-debug-command": "yes", "databases": 16, "save": ["3600", "1"]}
    outcomes = set()
    for _ in range(200 if context.deep else 15):
        target = context.reference_server(directives)
        target.call("SAVE")
        moments = context.random.choices(range(2, 26), k=context.random.randint(1, 2))
        with Disturber(context, target, moments) as relay:
            report = run_export(context, source, relay, "--load-percent", 100)
        outcomes.add(report["ok"])
        if report["ok"]:
            assert exported_data(target.crash()) == exported_data(source), relay.history
        else:
            target.call("REPLICAOF", "NO", "ONE")
            run_export(context, source, target, "--finish", "--force")
            assert run_export(context, source, target, "--replace", "--force")["ok"], relay.history
        target.close()
    assert outcomes == {True, False}
