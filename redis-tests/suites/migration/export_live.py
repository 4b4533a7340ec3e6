"""capstan-admin export --to: content, checks, interruptions and costs."""

import json
import signal

from testbed.harness import wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.migration.export_tools import Exporter, assert_exported, exporting, run, run_export
from testbed.migration.import_tools import DEADLINE_S, SOURCE, TargetRelay, address, following, other_server, run_import
from testbed.monitoring.health_problems import QUIET, expect_problem
from testbed.monitoring.info_fields import figure
from testbed.nodes.hints import homes_and_fallbacks
from testbed.nodes.resharding import merge, split
from testbed.project.admin_tool import report as admin_report
from testbed.workloads.sample_data import FAR_MS, LIBRARY, fill, run_all
from testbed.workloads.write_commands import NEWER, REDIS_7, WHOLE_DATABASES, parsed, run_accepted


def setup(context):
    context.require_capstan()


def unsupported(report):
    return {row["unsupported"].split(" (")[0]: row["first-keys"] for row in report["unsupported"]}


@quick
def test_copy(context):
    source, target = context.server({"shards": 3}), context.reference_server()
    fill(source)
    run_all(source, [["FUNCTION", "LOAD", LIBRARY], ["SWAPDB", 0, 3]])
    run(target, "SELECT 9; SET old 1")
    assert "--replace" in run_export(context, source, target)["error"]
    assert "same cluster" in run_export(context, source, source, "--replace")["error"]
    report = run_export(context, source, target, "--replace")
    assert report["ok"], report
    assert_exported(source, target)
    assert figure(source, "feed_subscribers") == 0


def follow_commands(context, target, text):
    source = context.server({"shards": 2})
    with exporting(context, source, target) as exporter:
        commands = [words for words in parsed(text) if words[0] not in ("MIGRATE", "MULTI", "EXEC")]
        for first in range(0, len(commands), 7):
            run_accepted(source, commands[first:first + 7])
            exporter.wait_current()
        exporter.cut_over()
    assert_exported(source, target)
    return source


def test_every_command(context):
    follow_commands(context, context.reference_server(), WHOLE_DATABASES + ";" + REDIS_7)


def test_commands_of_redis_8(context):
    context.require_deep()
    target = context.server(program=other_server("Redis 8.8"))
    source = follow_commands(context, target, REDIS_7 + ";" + NEWER)
    assert run(target, "XADD x6 IDMP p i * f v") == run(source, "XADD x6 IDMP p i * f v")


def test_documents_and_field_ttls(context):
    source, target = context.server(), context.server()
    wide = json.dumps({f"member {-i}": "x" * 300 for i in range(600)})
    fields = [word for i in range(300) for word in (i, i)]
    run_all(source, [["JSON.SET", "wide", "$", wide], ["HSETEX", "h", "PXAT", FAR_MS, "FIELDS", 300, *fields]])
    odd = json.dumps({name: [1] for name in ["z", 'q"', "b\\", "\\n", "\n", "", "é", "a.b", "'"]})
    with exporting(context, source, target) as exporter:
        for name, *words in [["SET", "$", "[1]"], ["SET", "$", odd], ["ARRAPPEND", "$.*", 2], ["DEL", "$.z"],
                             ["SET", "$.z", "null"], ["DEL", "$.*"], ["SET", "$", "7"]]:
            run_all(source, [["JSON." + name, "doc", *words]])
            exporter.wait_current()
            assert run(target, "JSON.GET doc; JSON.GET wide") == run(source, "JSON.GET doc; JSON.GET wide")
        exporter.cut_over()
    assert_exported(source, target)


def test_array_edits_copy_little(context):
    source, target = context.server(), context.server()
    run_all(source, [["JSON.SET", "doc", "$", json.dumps({"l": [{"n": [i], "t": "x" * 1000} for i in range(1000)]})]])
    edits = """JSON.ARRPOP doc $.l 0; JSON.ARRINSERT doc $.l 3 '{"n":[]}' 7; JSON.ARRINSERT doc $.l[2:9].n 0 1;
        JSON.DEL doc $.l[500]; JSON.ARRTRIM doc $.l 1 -2; JSON.SET doc $.l[600].t 1; JSON.ARRAPPEND doc $.l 8"""
    run(source, edits)
    with exporting(context, source, target) as exporter:
        before = figure(target, "total_net_input_bytes")
        for _ in range(3):
            run(source, edits)
            exporter.wait_current()
            assert run(target, "JSON.GET doc") == run(source, "JSON.GET doc")
        run(source, "JSON.ARRAPPEND doc $.l" + " 1" * 256)
        exporter.wait_current()
        assert figure(target, "total_net_input_bytes") - before < 300_000
        run(source, "JSON.ARRTRIM doc $.l 950 -1;" + edits)
        exporter.cut_over()
    assert_exported(source, target)


def test_unsupported_content(context):
    source = context.server()
    denied = "default on nopass ~* +@all -function".split()
    target = context.server({"databases": 2, "user": denied}, program=other_server("Redis 7.0", context.reference))
    run(source, """SET plain 1; JSON.SET doc $ 1; BF.ADD filter a; HSETEX hash EX 9000 FIELDS 1 f v;
        XADD once IDMP p m * f v; XADD jobs 1-1 f v; XGROUP CREATE jobs g 0; XREADGROUP GROUP g c STREAMS jobs >;
        XNACK jobs g FAIL IDS 1 1-1; SET capstan-export:state 1; SELECT 2; SET far 1""")
    run_all(source, [["FUNCTION", "LOAD", LIBRARY], ["XADD", "wide", "*", *range(8000)]])
    run(target, "SET old 1")
    report = run_export(context, source, target, "--replace")
    assert not report["ok"] and unsupported(report) == {
        "JSON documents": ["doc"], "Bloom filters": ["filter"], "TTLs of hash fields": ["hash"],
        "idempotency records of XADD IDMP": ["once"], "pending entries released by XNACK": ["jobs"],
        "keys with a reserved name": ["capstan-export:state"], "keys in database 2": ["far"],
        "function library": ["lib"], "stream entries with over 3,900 fields": ["wide"]}, report
    assert run_export(context, source, target, "--replace", "--skip-unsupported", "--dry-run")["ok"]
    assert run(target, "KEYS *") == [[b"old"]] and figure(source, "feed_subscribers") == 0
    skipped = run_export(context, source, target, "--replace", "--skip-unsupported")
    assert skipped["ok"] and skipped["unsupported"] == report["unsupported"], skipped
    assert sorted(run(target, "KEYS *")[0]) == [b"hash", b"jobs", b"once", b"plain", b"wide"]
    assert run(target, "XPENDING jobs g")[0][3] == [[b"capstan-export", b"1"]]


def test_errors_that_allow_resuming(context):
    source, target = context.server(), context.reference_server({"maxmemory": "1gb"})
    run(target, "CONFIG SET maxmemory-policy allkeys-lru")
    assert "noeviction" in run_export(context, source, target)["error"]
    run(target, "CONFIG SET maxmemory-policy noeviction")
    with exporting(context, source, target) as exporter:
        run(target, "CONFIG SET maxmemory 1")
        run(source, "RPUSH list c")
        assert "maxmemory" in exporter.report()["error"]
    run(target, "CONFIG SET maxmemory 0 client-query-buffer-limit 1mb")
    run_all(source, [["SET", "long", "x" * 2_000_000]])
    assert "client-query-buffer-limit" in run_export(context, source, target, "--follow")["error"]
    run(target, "CONFIG SET client-query-buffer-limit 1gb")
    with exporting(context, source, target) as first, exporting(context, source, target, "--replace") as second:
        run(source, "RPUSH list d")
        assert "taken over" in first.report()["error"]
        assert second.cut_over()["keys"] == 0
    assert_exported(source, target)


def test_resuming_remembers_skipped_content(context):
    source, target = context.server(), context.reference_server()
    with exporting(context, source, target) as exporter:
        run(source, "RPUSH list a; BF.ADD filter a; RPUSH list b")
        assert unsupported(exporter.report()) == {"Bloom filters": ["filter"]}
    with exporting(context, source, target, "--skip-unsupported") as exporter:
        exporter.wait_current()
    assert "--skip-unsupported" in run_export(context, source, target)["error"]
    report = run_export(context, source, target, "--skip-unsupported")
    assert report["ok"] and report["keys"] == 0 and "left out" in report["warnings"][0], report
    run(source, "DEL filter")
    assert_exported(source, target)


def test_errors_that_need_a_new_copy(context):
    source, target = context.server(), context.reference_server()
    run(source, "RPUSH list a b")
    with exporting(context, source, target) as exporter:
        run(target, "LPOP list")
        run(source, "RPUSH list c")
        assert "another client" in exporter.report()["error"]
    assert "--replace" in run_export(context, source, target)["error"]
    assert "--force" in run_export(context, source, target, "--finish")["error"]
    with exporting(context, source, target, "--replace") as exporter:
        target.crash()
        exporter.wait_current()
        assert "copying all keys again" in exporter.log()
    assert "different cluster" in run_export(context, context.server(), target, "--replace")["error"]
    assert run_export(context, context.server(), target, "--replace", "--force", "--dry-run")["ok"]
    assert run_export(context, source, target, "--stop")["ok"]
    run(source, "RPUSH list d")
    assert "GAP" in run_export(context, source, target)["error"]
    assert run_export(context, source, target, "--replace")["ok"]
    assert_exported(source, target)


def test_loss_of_the_source(context):
    source, target = context.server(QUIET), context.reference_server(SOURCE)
    run(source, f"SET session 1 PXAT {FAR_MS}; RPUSH list a")
    with exporting(context, source, target):
        assert run(target, "PEXPIRETIME session") == [FAR_MS + 7 * 86_400_000]
    expect_problem(context, source, "export-lagging", "s behind")
    (row,) = admin_report(context, source, "status")["exports"]
    assert row["export-to"] == address(target) and row["lag-seconds"] >= 1
    assert "unfinished export" in run_import(context, source, "--from", address(target), "--replace")["error"]
    source.kill()
    assert run_export(context, source, target, "--finish")["ok"]
    assert_exported(source.start(), target)


def test_copy_resumes_after_splits_and_merges(context):
    source, target = context.server({"shards": 2}), context.reference_server()
    run_all(source, [["RPUSH", f"list:{i}", *["x" * 500] * 200] for i in range(12)])

    def is_half_done(command):
        return command[0] == b"EVALSHA" and target.call("DBSIZE").value > 8

    with TargetRelay(target, is_half_done) as relay, Exporter(context, source, relay) as exporter:
        exporter.wait_for(relay.stopped.is_set, "a part is copied")
    assert "incomplete" in run_export(context, source, target, "--finish")["error"]
    source.restart()  # ends the delay of handovers
    merge(source, split(source, 0, 2000), 1)
    run_all(source, [["LMOVE", f"list:{i}", f"list:{i + 1}", "LEFT", "RIGHT"] for i in range(12)])
    assert 0 < run_export(context, source, target)["keys"] < 12
    assert_exported(source, target)


def test_transactions_arrive_whole(context):
    source, target = context.server({"shards": 4, "bulk-threshold": 16}), context.reference_server()
    run_all(source, [["MSET", "a", 0, "b", 0, "c", 0], ["SADD", "x", *range(200)]])
    seen = set()

    def audit():
        *counters, x, y = run(target, "MULTI; GET a; GET b; GET c; SCARD x; SCARD y; EXEC")[-1]
        assert len(set(counters)) == 1 and {x, y} == {0, 200}, (counters, x, y)
        seen.add(counters[0])

    load = Load().repeat(run, source, "MULTI; INCR a; INCR b; INCR c; EXEC").repeat(audit, pause_s=0.002)
    with exporting(context, source, target), load.repeat(run, source, "RENAME x y; RENAME y x; SCARD x", pause_s=0.02):
        load.wait_until(lambda: len(seen) > 30, "the target advances")


def test_list_edits(context):
    source, target = context.server(), context.reference_server()
    below = context.random.randrange
    run_all(source, [["RPUSH", "l", *[below(500) for _ in range(1500)]]])
    with exporting(context, source, target) as exporter:
        for _ in range(40):
            edits = [context.random.choice([
                ["LINSERT", "l", "AFTER", below(500), below(500)], ["LREM", "l", below(-1, 2), below(500)],
                ["LSET", "l", below(-700, 700), ""], ["LPUSH", "l", 1, 2], ["RPUSH", "l", 3, 4], ["LPOP", "l"],
                ["RPOP", "l"]]) for _ in range(context.random.choice([1, 5, 60]))]
            run_all(source, [["MULTI"], *edits, ["EXEC"]])
            exporter.wait_current()
            assert run(target, "LRANGE l 0 -1") == run(source, "LRANGE l 0 -1")


def test_counting_in_the_target(context):
    """PFCOUNT caches its result in the value."""
    source, target = context.server(), context.reference_server()
    run_all(source, [["PFADD", "visitors", *range(3000)]])
    with exporting(context, source, target) as exporter:
        before = run(target, "PFCOUNT visitors")
        run_all(source, [["PFADD", "visitors", -i] for i in range(20)])
        exporter.wait_current()
    assert run(target, "PFCOUNT visitors") == run(source, "PFCOUNT visitors") != before


def test_fallback_and_changes_copy_little(context):
    source, target = context.server({"shards": 2}), context.reference_server(SOURCE)
    items = [f"{i:05000}" for i in range(200)]  # 1 MB in each key
    run_all(target, [["RPUSH", "l", *items], ["SADD", "s", *items], ["HSET", "h", *items], ["SET", "t", "".join(items)],
                     *[["XADD", "x", "*", "f", item] for item in items]])
    run(target, f"XGROUP CREATE x g 0; SET deleted 1; RPUSH changed a; PEXPIREAT s {FAR_MS}")
    with following(context, source, target, "--fallback") as importer:
        run(target, "SET renewed 1 EX 3; SELECT 1; SET swapped 1; SWAPDB 1 2")
        importer.cut_over()
    run(source, "PERSIST renewed; DEL deleted; LPUSH changed b; SET new 1; SWAPDB 2 3")
    wait_for(lambda: run(target, "EXISTS renewed") == [0], "the key expires there", DEADLINE_S)
    before = figure(target, "total_net_input_bytes")
    with exporting(context, source, target) as exporter:
        run(source, """LPUSH l a; RPOP l; LSET l 99 b; SADD s a; HSET h a b; APPEND t a; XADD x MAXLEN 200 * f v;
            XREADGROUP GROUP g c COUNT 2 STREAMS x >""")
        exporter.cut_over()
    assert figure(target, "total_net_input_bytes") - before < 200_000
    assert_exported(source, target)


def test_conflicts(context):
    rules = ["manual", "manual", ";", "sum", "lua", "return ARGV[1] + ARGV[2]", ";", "max", "max"]
    cluster, target = context.cluster(3, {"resolve": rules, "shards": 1}), context.reference_server()
    source = cluster.wait_for_leader()
    other = cluster.others(source)[0]
    run(source, "XGROUP CREATE jobs g 0 MKSTREAM; XADD jobs 1-1 job first")
    wait_for(lambda: run(other, "CONSISTENCY LOCAL XLEN jobs") == [1], "the group has spread", DEADLINE_S)
    with exporting(context, source, target) as exporter:
        cluster.isolate(other)
        late = run(other, "CONSISTENCY LOCAL; MSET manual a sum 0.5 max 9; XADD jobs * job late")[-1]
        run(source, f"""MSET manual b sum 2 max 3; HSET hidden f v; XADD jobs {FAR_MS} job last;
            XREADGROUP GROUP g c NOACK STREAMS jobs >""")
        exporter.wait_current()
        run(other, "CONSISTENCY LOCAL; SADD hidden m; SREM hidden m")
        exporter.process.send_signal(signal.SIGINT)
        exporter.wait_for(lambda: "weak writes" in exporter.log(), "the cut-over waits")
        cluster.heal()
        assert "CONFLICT for keys such as manual" in exporter.report()["error"]
    assert len(run(source, "SIBLINGS max")[0][1]) == 2
    run(source, "SET manual c")
    assert run_export(context, source, target)["ok"]
    assert run(target, "MGET manual sum max; HGET hidden f") == [[b"c", b"2.5", b"9"], b"v"]
    assert run(target, "XRANGE jobs - +") == run(source, "XRANGE jobs - +")
    assert run(target, "XAUTOCLAIM jobs g c 60000 0 JUSTID")[0][1] == [late]


def test_weak_writes_of_other_nodes(context):
    cluster, target = context.cluster(3, {"shards": 1}), context.reference_server()
    source = cluster.wait_for_leader()
    other = cluster.others(source)[0]
    run(other, "SET early 1")
    cluster.isolate(other)
    run(other, "CONSISTENCY LOCAL SET late 1")
    with Exporter(context, source, target) as exporter:
        exporter.wait_for(lambda: "weak writes" in exporter.log(), "the export waits")
        cluster.heal()
        report = exporter.report()
    assert report["ok"] and "warnings" not in report and run(target, "GET late") == [b"1"], report
    with TargetRelay(source, lambda command: False) as tunnel:
        error = run_export(context, source, target, "--replace", "--from", address(tunnel), timeout=2)["error"]
    assert address(other) in error and "--from" in error
    cluster.isolate(other)
    run(other, "CONSISTENCY LOCAL SET last 1")
    other.terminate()
    with exporting(context, source, target, "--replace", timeout=3) as exporter:
        exporter.wait_for(lambda: f"warning: without {other.name}," in exporter.log(), "the export warns")
        exporter.process.send_signal(signal.SIGINT)
        assert f"cannot ask {other.name} " in exporter.report()["error"]
    other.start()
    cluster.heal()
    assert run_export(context, source, target)["ok"] and run(target, "GET last") == [b"1"]


def test_hinted_writes(context):
    cluster, (source, *_), (fallback, _) = homes_and_fallbacks(context, {"shards": 1})
    target = context.reference_server()
    cluster.isolate(fallback)
    wait_for(lambda: not fallback.call("CONSISTENCY", "LOCAL", "SET", "k", 1).is_error, "a blind write", DEADLINE_S)
    with Exporter(context, source, target) as exporter:
        exporter.wait_for(lambda: "weak writes" in exporter.log(), "the export waits")
        cluster.heal()
        assert exporter.report()["ok"] and run(target, "GET k") == [b"1"]


def test_replacing_the_nodes(context):
    cluster, target = context.elastic_cluster(1, shards=1), context.reference_server()
    with exporting(context, cluster["n1"], target) as exporter:
        exporter.source = cluster.join("n2", "n1")
        cluster.wait_for_moves()
        positions = set()  # an idle export stores one, and looks for new nodes, once a second

        def has_looked():
            positions.update(run(target, "HGET capstan-export:state position"))
            return len(positions) > 3

        exporter.wait_for(has_looked, "the export knows n2")
        cluster.retry("n2", "CAPSTAN", "LEAVE", "n1")
        cluster.left("n1")
        exporter.wait_current()
        assert "warnings" not in exporter.cut_over()
    assert_exported(cluster["n2"], target)


def test_tls_and_acls(context):
    authority = context.authority("target")
    source, target = context.server(), authority.secure(context.reference_server(start=False)).start()
    run(source, """RPUSH list a; ACL SETUSER reader on >one ~* +changefeed|status +changefeed|subscribe
        +changefeed|read +changefeed|history +consistency +capstan|nodes +config|get +info""")
    run(target, "ACL SETUSER writer on >two ~* +@all -@dangerous +info -lset")
    options = ["--user", "reader", "--pass", "one", "--to-user", "writer", "--to-pass", "two"]
    options += authority.flags("--to-")
    assert run_export(context, source, target, *options)["error"].endswith(": LSET")
    run(target, "ACL SETUSER writer +lset")
    with exporting(context, source, target, *options) as exporter:
        run(source, "FLUSHALL; RPUSH other b")
        exporter.cut_over()
    assert_exported(source, target)


def test_bulk_writes_beyond_one_batch(context):
    context.require_deep()
    source, target = context.server(), context.reference_server()
    for _ in range(20):
        run_all(source, [["XADD", "x", "*", "f", context.random.randbytes(1900)] for _ in range(1000)])
    run(source, "XGROUP CREATE x g 0; XREADGROUP GROUP g c COUNT 15000 STREAMS x >; XTRIM x MAXLEN 19000")

    def audit():
        old, new, restored = run(target, "MULTI; XLEN x; XLEN renamed; XLEN restored; EXEC")[-1]
        assert {old, new} == {0, 19000} and restored in (0, 19000)

    with exporting(context, source, target) as exporter, Load().repeat(audit, pause_s=0.01):
        run_all(source, [["RESTORE", "restored", 0, run(source, "DUMP x")[0]], ["RENAME", "x", "renamed"]])
        exporter.cut_over()
    assert_exported(source, target)
