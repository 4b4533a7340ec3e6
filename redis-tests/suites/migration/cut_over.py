"""The end of an import or export: exit status 0 means that the target has all data, and keeps it."""

import contextlib
import itertools
import json
import signal

from testbed.backup.backup_tools import Tool, attempt
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.migration.export_tools import Exporter, assert_exported, exporting, replica_of, run, run_export
from testbed.migration.import_tools import DEADLINE_S, SOURCE, TargetRelay, address, following, run_import
from testbed.monitoring.info_fields import figure
from testbed.workloads.sample_data import FAR_MS, LIBRARY, assert_holds, contents, run_all

WEEK_MS = 7 * 86_400_000
HELD_MS = 5_432_100_000_000_000  # an import stores a postponed time as this plus the real one


def setup(context):
    context.require_capstan()


def sessions(count, size=1):
    return [["SET", f"session:{i}", "x" * size, "EX", 600] for i in range(count)]


def interrupt(tool):
    tool.process.send_signal(signal.SIGINT)
    return tool.report()


@quick
def test_evicted_keys_are_copied_again(context):
    source, target = context.server(), context.reference_server()
    run_all(source, sessions(2000, 1000))
    for restarts_again in (False, True):
        with exporting(context, source, target, "--replace", "--force") as exporter:
            target.call("SAVE")
            target.directives.update({"maxmemory": "2mb", "maxmemory-policy": "volatile-lru"})
            target.crash()
            assert "noeviction" in exporter.report()["error"]
        wait_for(lambda: target.call("PING") and figure(target, "evicted_keys") > 0, "keys are evicted", DEADLINE_S)
        run(target, "CONFIG SET maxmemory-policy noeviction maxmemory 0; SAVE")
        target.directives.update({"maxmemory": 0})
        if restarts_again:
            target.crash()
        for options in ([], ["--replace"], ["--finish"]):
            assert "evicted" in run_export(context, source, target, *options)["error"]
        assert run_export(context, source, target, "--replace", "--force")["keys"] == 2000
        assert_exported(source, target)


def test_a_promoted_replica_fails_the_cut_over(context):
    source, target = context.server(), context.reference_server(SOURCE)
    replica = replica_of(context, target)
    run_all(source, sessions(3))
    with exporting(context, source, target, timeout=2) as exporter:
        exporter.wait_current()
        wait_for(lambda: replica.call("EXISTS", "marker").value, "the replica is current", DEADLINE_S)
        run(replica, "REPLICAOF NO ONE")  # as Sentinel does, long before it tells the old primary
        run(source, "SET late 1")
        assert "0 of the target's 1 replicas" in interrupt(exporter)["error"]
    assert "0 of the target's 1 replicas" in run_export(context, source, target, timeout=1)["error"]
    assert "--force" in run_export(context, source, target, "--finish")["error"]
    run(target, f"CONFIG SET replica-read-only no; REPLICAOF {replica.host} {replica.port}")
    for options in (["--replace"], ["--finish"], ["--replace", "--dry-run"]):
        assert f"replica of {address(replica)}" in run_export(context, source, target, *options)["error"]
    wait_for(lambda: info(target)["master_link_status"] == "up", "the old primary follows", DEADLINE_S)
    assert run_export(context, source, replica)["ok"]
    assert_exported(source, target)
    assert_exported(source, replica)


def test_a_failover_of_the_source_fails_the_cut_over(context):
    target, source = context.server(), context.reference_server(SOURCE)
    replica = replica_of(context, source)
    with following(context, target, source, timeout=2) as importer:
        run(replica, "REPLICAOF NO ONE; SET late 1")
        assert "a replica has left" in interrupt(importer)["error"]
    assert run_import(context, target, "--from", address(replica), "--replace")["imported"] == 1


def test_an_unsynced_append_only_file_is_not_durable(context):
    for rule, warning in (("+config", "appendfsync no"), ("-config", "cannot read the target's appendfsync")):
        target = context.reference_server({"appendonly": "yes", "appendfsync": "no"})
        run_all(target, [["ACL", "SETUSER", "default", rule]])
        report = run_export(context, context.server(), target)
        assert report["ok"] and not report["durable"] and warning in " ".join(report["warnings"])


def test_the_result_survives_a_crash(context):
    source = context.server()
    run_all(source, sessions(3))
    for persistence in ({"save": ["3600", "1"]}, {"appendonly": "yes"}, {}):
        target = context.reference_server(persistence)
        with exporting(context, source, target) as exporter:
            target.call("SAVE")
            assert exporter.cut_over()["durable"]
        assert_exported(source, target.crash())
    cache = context.reference_server()
    report = run_export(context, source, cache)
    assert report["ok"] and not report["durable"] and "warnings" not in report
    assert cache.crash().call("DBSIZE").value == 0
    run(cache, "SAVE; ACL SETUSER default -bgsave")
    report = run_export(context, source, cache)
    assert report["ok"] and not report["durable"] and "BGSAVE" in report["warnings"][0]


def test_data_that_does_not_fit_is_refused_first(context):
    source, target = context.server(), context.reference_server()
    items = [f"item:{i:020}" for i in range(20_000)]
    pairs = [word for i, item in enumerate(items) for word in (i, item)]
    dry_runs = itertools.cycle([[], ["--dry-run"]])
    for commands in (
        sessions(20_000, 100), [["SET", i, "x" * 30_000] for i in range(100)], [["SADD", "k", *items]],
        [["ZADD", "k", *pairs]], [["HSET", "k", *pairs]], [["RPUSH", "k", *items]] * 3,
        [["HSET", i, *pairs[:20]] for i in range(8000)], [["XADD", "k", "*", "f", item * 4] for item in items],
        [["SADD", i, *range(20)] for i in range(8000)],
    ):
        run_all(source, [["FLUSHALL"], *commands])
        run(target, "CONFIG SET maxmemory 0; FLUSHALL")
        with exporting(context, source, target, "--load-percent", 100):
            used = int(figure(target, "used_memory"))
        run(target, f"FLUSHALL; SET old 1; CONFIG SET maxmemory {used * 9 // 10}")
        replace = ["--replace", "--force", "--load-percent", 100]
        report = run_export(context, source, target, *replace, *next(dry_runs))
        assert "whose maxmemory is" in report.get("error", ""), commands[0][0]
        assert run(target, f"KEYS *; CONFIG SET maxmemory {used * 3 // 2 + 1_000_000}")[0] == [b"old"]
        assert run_export(context, source, target, *replace, "--dry-run")["ok"], commands[0][0]


def test_replacing_a_full_target(context):
    source, target = context.server(), context.reference_server()
    run_all(source, sessions(3))
    run_all(target, [["SADD", "old", *range(400_000)], ["FUNCTION", "LOAD", LIBRARY]])
    run(target, "CONFIG SET maxmemory 5mb")
    assert run_export(context, source, target, "--replace")["ok"]
    assert_exported(source, target)


def test_a_running_import_is_not_exported(context):
    source, target, other = context.server(), context.reference_server(), context.reference_server(SOURCE)
    run_all(other, sessions(1))
    online = ["--merge", "--online"]
    with exporting(context, source, target) as exporter, following(context, source, other, *online) as merge:
        exporter.wait_current()
        assert run(target, "PTTL session:0")[0] <= 600_000 + WEEK_MS
        assert "has not cut over" in interrupt(exporter)["error"]
        assert run_export(context, source, target, "--finish")["ok"] and 0 < run(target, "TTL session:0")[0] <= 600
        merge.cut_over()


def test_postponed_ttls_last_a_week_longer(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    run_all(redis, sessions(1))
    with following(context, capstan, redis, "--merge", "--online"):
        pass
    assert WEEK_MS < run(capstan, "PTTL session:0")[0] <= WEEK_MS + 600_000
    now_ms = int(run(capstan, "TIME")[0][0]) * 1000
    over, last_day = (HELD_MS + (5 << 44) + now_ms - WEEK_MS + days * 86_400_000 for days in (-1, 1))
    run(capstan, f"""SET over 1 PXAT {over}; SET kept 1 PXAT {last_day}; SET far 1 PXAT {HELD_MS + 1000};
        HSETEX all PXAT {over} FIELDS 1 a 1; HSETEX some PXAT {over} FIELDS 1 a 1;
        HSETEX some PXAT {last_day} FIELDS 1 b 1; HSET some c 1""")
    wait_for(lambda: run(capstan, "EXISTS over all; HKEYS some") == [0, [b"b", b"c"]], "they expire", DEADLINE_S)
    assert 86_000 < run(capstan, "HTTL some FIELDS 1 b")[0][0] <= 86_400
    run(capstan, f"MULTI; SET over 1 PXAT {over}; CLIENT PAUSE 600000 WRITE; EXEC")
    capstan.restart()  # so that LMDB has the key
    wait_for(lambda: run(capstan, "EXISTS over") == [0], "a stored key expires", DEADLINE_S)
    assert run(capstan, "EXISTS kept far session:0") == [3]
    assert run_import(context, capstan, "--finish")["ok"] and 0 < run(capstan, "TTL session:0")[0] <= 600


def test_finishing_leaves_the_ttls_of_clients(context):
    source, target = context.server(), context.reference_server()
    run(source, f"SET kept 1 PXAT {FAR_MS}; SET renewed 1 EX 600; SET gone 1 EX 600; SET lasting 1 EX 600")
    with exporting(context, source, target) as exporter:
        run(source, "DEL gone; PERSIST lasting")
        exporter.wait_current()
    assert len(run(target, "KEYS capstan-export:ttls:*")[0]) == 2
    run(target, f"PEXPIREAT renewed {FAR_MS}; SET new 1 PXAT {FAR_MS}")
    assert "--force" in run_export(context, source, target, "--finish")["error"]
    assert run_export(context, source, target, "--finish", "--force")["ok"]
    assert run(target, "PEXPIRETIME kept; PEXPIRETIME renewed; PEXPIRETIME new; DBSIZE") == [FAR_MS] * 3 + [5]
    assert "--force" in run_export(context, source, target, "--replace")["error"]


def test_stopping_names_the_exports_that_remain(context):
    source, target = context.server(), context.reference_server()
    with exporting(context, source, target):
        pass
    stop = ["-p", source.port, "export", "--stop", "--to"]
    assert address(target) in attempt(context, *stop, f"localhost:{target.port}")["error"]
    assert figure(source, "feed_subscribers") == 1
    for _ in range(2):
        assert attempt(context, *stop, address(target))["ok"] and figure(source, "feed_subscribers") == 0


class PathRecorder(TargetRelay):
    def __init__(self, node):
        super().__init__(node)
        self.paths = []

    def answer(self, server, command):
        self.paths += [word for word in command if word.startswith(b'$["')]
        return super().answer(server, command)


def test_unusual_member_names_are_sent_in_no_path(context):
    source, target = context.server(), context.server()
    names = [" a", "a ", "App\\User", 'q"', "", "\n"]
    document = {name: {"n": [1], "pad": "x" * 5000} for name in names + ["a"]}
    run_all(source, [["JSON.SET", "doc", "$", json.dumps(document)]])
    with PathRecorder(target) as relay, exporting(context, source, relay) as exporter:
        exporter.target = target
        for path in [f"$[{json.dumps(name)}]" for name in names + ["a"]]:
            for name, *words in (["ARRAPPEND", path + ".n", 2], ["SET", path, 7], ["DEL", path]):
                run_all(source, [["JSON." + name, "doc", *words]])
                exporter.wait_current()
                assert run(target, "JSON.GET doc") == run(source, "JSON.GET doc")
    assert relay.paths and all(path.startswith(b'$["a"]') for path in relay.paths), relay.paths


class Writers(Load):
    """Adds to a set until every writer is refused."""

    def __init__(self, nodes, *levels):
        super().__init__()
        self.acknowledged, self.refusals, self._writers = [], {}, len(nodes) * max(len(levels), 1)
        for node in nodes:
            for prefix in [["CONSISTENCY", level] for level in levels] or [[]]:
                self.repeat(self._write, node, prefix, pause_s=0.003)

    def _write(self, node, prefix):
        member = f"{node.host} {node.port} {prefix} {len(self.acknowledged)}".encode()
        reply = node.call(*prefix, "SADD", "written", member)
        if reply.is_error:
            self.refusals[node, *prefix] = reply.value.split()[0]
        else:
            self.acknowledged.append(member)

    def cut_over(self, tool, target, error):
        self.wait_for_growth(lambda: [len(self.acknowledged)], 30, "writes")
        assert tool.cut_over()["fenced"]
        self.wait_until(lambda: list(self.refusals.values()) == [error] * self._writers, "all writers are refused")
        self.stop()
        assert set(self.acknowledged) <= set(run(target, "SMEMBERS written")[0])


def test_fences_lose_no_write(context):
    cluster, redis = context.elastic_cluster(3, shards=2), context.reference_server(SOURCE)
    capstan = cluster.nodes[0]
    run_all(redis, [*sessions(3), ["FUNCTION", "LOAD", LIBRARY]])
    with following(context, capstan, redis, "--fence", "--fallback") as importer, Writers([redis]) as writers:
        writers.cut_over(importer, capstan, b"NOREPLICAS")
        assert "CONFIG SET min-replicas-to-write 0" in importer.log()
    with exporting(context, capstan, redis, "--fence") as exporter:
        run_all(capstan, [["FUNCTION", "LOAD", "REPLACE", LIBRARY.replace("42", "43")]])
        exporter.wait_current()
        assert redis.call("SET", "late", 1).value.startswith(b"NOREPLICAS")
        with Writers(cluster.nodes, "STRONG", "EVENTUAL", "LOCAL") as writers:
            writers.cut_over(exporter, redis, b"READONLY")
        assert "CAPSTAN PROMOTE" in exporter.log()
    assert "already cut over" in run_export(context, capstan, redis, "--replace", "--follow", "--fence")["error"]
    with Tool(context, "standby", "--from", address(context.server()), "--to", address(capstan)) as link:
        link.wait_for(lambda: "waiting for the standby" in link.log(), "the fence keeps a link away")
    assert_exported(capstan, redis)
    assert run(redis, "SET late 1") == run(capstan, "CAPSTAN PROMOTE; SET late 1")[1:]


def test_sigterm_fences_nothing(context):
    capstan, fallback, redis = context.server(), context.reference_server(), context.reference_server(SOURCE)
    for source, tool in ((capstan, exporting(context, capstan, fallback, "--fence")),
                         (redis, following(context, context.server(), redis, "--fence"))):
        with tool as running:
            running.process.terminate()
            assert running.process.wait(DEADLINE_S) == -signal.SIGTERM
        assert source.call("SET", "later", 1).value == b"OK"
    with exporting(context, capstan, fallback, "--fence") as exporter:
        exporter.cut_over()
    assert fallback.call("GET", "later").value == b"1"


def test_sigterm_does_not_cut_over(context):
    capstan, fallback, redis = context.server(), context.reference_server(), context.reference_server(SOURCE)
    target = context.server()
    for tool in (exporting(context, capstan, fallback), following(context, target, redis)):
        with tool as running:
            running.process.terminate()
            assert running.process.wait(DEADLINE_S) == -signal.SIGTERM
    assert target.call("SET", "early", 1).value.startswith(b"READONLY")
    assert capstan.call("SET", "later", 1).value == b"OK"
    with exporting(context, capstan, fallback) as exporter:
        exporter.cut_over()
    assert fallback.call("GET", "later").value == b"1"


def test_fences_are_checked_first(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    run(capstan, "SET own 1; ACL SETUSER narrow on nopass ~* +@all -capstan|demote")
    run(redis, "SET other 1; ACL SETUSER narrow on nopass ~* +@all -config|set")
    fence = ["--follow", "--replace", "--fence"]
    assert "--fence needs" in run_export(context, capstan, redis, *fence, "--user", "narrow", "-a", "x")["error"]
    for source, user in ((redis, "narrow"), (replica_of(context, redis), "default")):
        login = ["--from-user", user, "--from-pass", "x"]
        assert "--fence cannot" in run_import(context, capstan, "--from", address(source), *fence, *login)["error"]
    assert run(capstan, "KEYS *; SET own 2")[0] == [b"own"] and run(redis, "KEYS *; SET other 2")[0] == [b"other"]


@contextlib.contextmanager
def paused_write(server):
    """Yields a function that returns the reply to a write that waits in CLIENT PAUSE."""
    run(server, "CLIENT PAUSE 600000 WRITE")
    with server.connect() as client:
        client.send("SET", "late", 1)
        yield client.read


def test_cutting_over_in_a_client_pause(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    run_all(redis, sessions(3))
    with following(context, capstan, redis, "--fallback") as importer, paused_write(redis):
        assert not importer.cut_over()["fallback"] and "CLIENT PAUSE" in importer.log()
    run(redis, "CLIENT KILL TYPE normal; CLIENT UNPAUSE")
    with following(context, capstan, redis, "--fallback", "--fence") as importer, paused_write(redis) as reply:
        assert importer.cut_over()["fallback"] and reply().value.startswith(b"NOREPLICAS")
    with exporting(context, capstan, redis) as exporter, paused_write(capstan):
        exporter.cut_over()
        assert_exported(capstan, redis)
    run(capstan, "CLIENT KILL TYPE normal; CLIENT UNPAUSE")
    with exporting(context, capstan, redis, "--replace", "--fence") as exporter, paused_write(capstan) as reply:
        exporter.cut_over()
        run(capstan, "CLIENT UNPAUSE")
        assert reply().value.startswith(b"READONLY")


def test_a_repeated_export_keeps_later_writes(context):
    source, target = context.server(), context.reference_server()
    run_all(source, sessions(3))
    for _ in ("at first", "while the target is unchanged"):
        with exporting(context, source, target, "--replace") as exporter:
            exporter.cut_over()
    run(target, "SET new 1")
    source.restart()
    for options in (["--follow"], [], ["--dry-run"]):
        assert "--replace --force" in run_export(context, source, target, "--replace", *options)["error"]
    other_name = ["-p", source.port, "export", "--replace", "--to", f"localhost:{target.port}"]
    assert "--replace --force" in attempt(context, *other_name)["error"] and run(target, "GET new") == [b"1"]
    run(target, "SAVE")
    target.crash()
    assert "--replace --force" in attempt(context, *other_name, "--follow")["error"]
    assert run_export(context, source, target, "--replace", "--force")["ok"]
    run(target, "SET new 1")
    assert run_export(context, source, target, "--replace")["ok"], "a plain copy is no cut-over"
    with exporting(context, source, target, "--replace"):
        source.kill()
    assert run_export(context, source, target, "--finish")["ok"]
    run(target, "SET new 1")
    assert "--force" in run_export(context, source.start(), target, "--replace", "--follow")["error"]


def test_a_repeated_import_keeps_later_writes(context):
    target, source = context.server({"shards": 2}), context.reference_server(SOURCE)
    run_all(source, sessions(3))
    for mode in ("--replace", "--merge"):
        for _ in ("at first", "while the target is unchanged"):
            with following(context, target, source, *{mode} - {"--replace"}) as importer:
                assert target.call("SET", "early", 1).value.startswith(b"READONLY")
                assert target.call("FUNCTION", "FLUSH").value.startswith(b"READONLY")
                importer.cut_over()
        run(target, "SET session:0 new")
        target.restart()
        again = ["--from", address(source), mode]
        for options in (["--follow"], []):
            assert "--force" in run_import(context, target, *again, *options)["error"]
        assert run(target, "GET session:0") == [b"new"]
        assert run_import(context, target, *again, "--force")["ok"]
        run(target, "SET session:0 new")
        assert run_import(context, target, *again)["ok"], "a plain copy is no cut-over"
        assert_holds(target, contents(source))


def test_an_import_and_an_export_do_not_feed_each_other(context):
    capstan, other, redis = context.server(), context.server(), context.reference_server(SOURCE)
    run_all(redis, sessions(10))
    expected = contents(redis)
    replace = ["--replace", "--follow"]
    with following(context, capstan, redis) as importer, Exporter(context, other, redis, *replace) as export:
        assert "an export has begun" in importer.report()["error"]
        export.wait_following()
    assert_holds(capstan, expected)
    run(redis, "ACL SETUSER replica on nopass +psync +replconf +info")
    login = ["--from-user", "replica", "--from-pass", "x"]
    assert "unfinished export" in run_import(context, context.server(), "--from", address(redis), *login)["error"]


def test_two_clusters_do_not_flush_each_other(context):
    primary, other = context.server(), context.server()
    run(primary, "SET own 1")
    back = [context, other, primary, "--replace", "--skip-unsupported"]
    with exporting(context, primary, other) as exporter:
        assert "target of an unfinished export" in run_export(*back)["error"]
        exporter.cut_over()
    run(other, "FLUSHALL")
    with Tool(context, "standby", "--from", address(primary), "--to", address(other)) as link:
        link.wait_for(lambda: other.call("GET", "own").value == b"1", "the standby has the key")
        assert "is a standby" in run_export(*back)["error"]
    assert run(primary, "KEYS *") == [[b"own"]]


def test_a_real_time_among_the_tagged_ones_stays_far(context):
    target, source = context.server(), context.reference_server(SOURCE)
    run(source, f"SET far 1 PXAT {HELD_MS + FAR_MS}")
    with following(context, target, source) as importer:
        importer.cut_over()
    assert run(target, "PEXPIRETIME far")[0] >= HELD_MS + FAR_MS


def test_a_source_without_psync_leads_to_a_snapshot(context):
    target = context.server()
    for command in ("psync", "replconf"):
        source = context.reference_server({"rename-command": [command, ""]})
        error = run_import(context, target, "--from", address(source))["error"]
        assert "import FILE" in error and "compare" in error, error
