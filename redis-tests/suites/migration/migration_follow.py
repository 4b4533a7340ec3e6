"""capstan-admin import --follow, with every write command that a source can send."""

import threading

from compare.recording import recorded_commands
from compare.versions import replicas_lose_field_ttls
from testbed.cluster import CALM
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.migration.import_tools import (DEADLINE_S, SOURCE, FakeSource, TargetRelay, cluster_node, following,
                                            other_servers, rdb_file, rdb_key, with_trailer)
from testbed.workloads.sample_data import FAR_MS, LIBRARY, assert_holds, contents, run_all
from testbed.workloads.write_commands import (CLUSTER_ONLY, NEWER, REDIS_7, WHOLE_DATABASES, parsed, run_accepted,
                                              write_commands_of)

STALL_TIMEOUT = 0

OLD_COPIED_KEYS = {"p4", "g2", "g3", "g4"}  # for PFDEBUG and the geographic searches
COPIED_KEYS = OLD_COPIED_KEYS | {"c11", "g5", "x5", "x8"}  # and for AGGREGATE COUNT, BYPOLYGON and MAXLEN with ACKED

shared = {}


def setup(context):
    context.require_capstan()
    shared["one"] = context.server()
    shared["four"] = context.server({"shards": "4", "io-threads": "2"})


def replacing(context, target, source, *options, **more):
    """The tests share their targets, and some write to them after a cut-over."""
    return following(context, target, source, "--force", *options, **more)


def replicated_contents(server, has_entries_read):
    """Without what Redis does not send to its replicas."""
    found = contents(server)
    for key, (expiry, value) in found.items():
        if isinstance(value, bytes) and value.startswith(b"HYLL"):  # Capstan's PFCOUNT does not cache the count
            found[key] = expiry, value[:8] + value[16:]
        is_stream = isinstance(value, list) and isinstance(value[0], int)
        for group in value[5:] if is_stream else []:
            group[2] = group[2] if has_entries_read else None
            for consumer in group[4:]:
                consumer[1] = None
    return found


def libraries(server):
    return sorted(row[-1] for row in server.call("FUNCTION", "LIST", "WITHCODE").plain())


def follow_every_command(context, target, program):
    """Returns the report, and the names of the commands that ran."""
    source, other = context.server(SOURCE, program=program), context.server(SOURCE, program=program)
    run_all(other, [["RPUSH", "payload", 1, 2], ["FUNCTION", "LOAD", LIBRARY]])
    values = {"PAYLOAD": other.call("DUMP", "payload").value, "FUNCTIONS": other.call("FUNCTION", "DUMP").value}
    is_newer = "hexpire" in write_commands_of(source)
    with replacing(context, target, source, *["--skip-unsupported"] * is_newer) as importer:
        ran = run_accepted(source, parsed(WHOLE_DATABASES))
        ran |= run_accepted(source, parsed(REDIS_7 + ";" + NEWER, HOST=other.host, PORT=other.port, **values))
        if replicas_lose_field_ttls(source):
            source.call("HPERSIST", "h3", "FIELDS", 1, "a")
        report = importer.cut_over()
        assert importer.log().count("Following") == 1, "another snapshot would hide mistakes"
    lossy = source.call("KEYS", "lossy*").plain() if ran & {"arset", "vadd"} else []
    assert set(lossy) == {key.encode() for row in report["unsupported"] for key in row["first-keys"]}
    for server in (source, target):
        server.call("DEL", "none", *lossy)
    expected, found = (replicated_contents(server, is_newer) for server in (source, target))
    differences = {key: (found.get(key), expected.get(key)) for key in found | expected
                   if found.get(key) != expected.get(key)}
    assert len(expected) > 60 and not differences, "%.3000s" % differences
    assert libraries(target) == libraries(source) and len(libraries(source)) == 2
    return report, ran, write_commands_of(source)


def copied_for(report):
    return {row["copied-for"] for row in report["copied"]}


def copied_keys(report):
    return {key for row in report["copied"] for key in row["first-keys"] if "lossy" not in key}


@quick
def test_every_write_command_of_redis_7(context):
    report, ran, writes = follow_every_command(context, shared["one"], context.reference)
    assert len(writes) > 100 and (writes & recorded_commands("").keys()) - ran == set()
    assert "PFDEBUG (missing command)" in copied_for(report)
    assert copied_keys(report) <= (COPIED_KEYS if "hexpire" in ran else OLD_COPIED_KEYS), report
    report, _, _ = follow_every_command(context, shared["four"], context.reference)
    assert {"RENAME (several shards)", "SORT (several shards)"} < copied_for(report)
    assert not any("refused" in reason for reason in copied_for(report))


def test_every_write_command_through_a_follower(context):
    cluster = context.cluster(directives={**CALM, "shards": "2"})
    follow_every_command(context, cluster.others(cluster.settle())[0], context.reference)


def test_every_write_command_of_other_versions(context):
    for program in other_servers(context):
        follow_every_command(context, shared["four"], program)
        report, ran, writes = follow_every_command(context, shared["one"], program)
        assert copied_keys(report) <= COPIED_KEYS, report
        node = cluster_node(context, program)
        with replacing(context, shared["one"], node) as importer:
            ran |= run_accepted(node, parsed(CLUSTER_ONLY))
            wait_for(lambda: node.call("DBSIZE").value == 1 or not {"trimslots", "cluster|flushslot"} & ran, "a goes")
            importer.cut_over()
        assert shared["one"].call("DBSIZE").value == node.call("DBSIZE").value
        assert writes - ran == set(), program


def test_ties_and_rounding_end_as_on_the_source(context):
    source, target = context.reference_server(SOURCE), shared["one"]
    with replacing(context, target, source) as importer:
        for i in range(200):
            run_all(source, [["SADD", "set", f"m{i}"], ["GEOADD", "places", 10 + i % 2, 50, i]])
        run_all(source, parsed("""SORT set BY w* ALPHA LIMIT 0 50 STORE sorted; ZADD a 0.1 m 9 a 1 z; ZADD b 0.2 m 0 b;
            ZADD c 0.3 m; ZUNIONSTORE union 3 a b c; ZINTERSTORE inter 3 a b c; ZRANGESTORE lex a [b + BYLEX;
            GEOSEARCHSTORE near places FROMLONLAT 10 51 BYRADIUS 500 km COUNT 9 STOREDIST"""))
        assert copied_keys(importer.cut_over()) >= {"sorted", "union", "inter", "near"}
    assert_holds(target, contents(source))


def consumers(server):
    return {row[1] for row in server.call("XINFO", "CONSUMERS", "s", "g").plain()}


def follow_idle_consumers(context, program):
    """A source does not replicate every consumer that it creates. The target has those that its own replica has."""
    source, replica = context.server(SOURCE, program=program), context.server(SOURCE, program=program)
    replica.call("REPLICAOF", source.host, source.port)
    wait_for(lambda: info(replica, "replication")["master_link_status"] == "up", "the replica is linked", DEADLINE_S)
    with replacing(context, shared["one"], source) as importer:
        run_all(source, parsed("""XADD s 1-1 f v; XADD s 2-1 f v; XADD s 3-1 f v; XGROUP CREATE s g 0;
            XREADGROUP GROUP g busy STREAMS s >; XREADGROUP GROUP g late STREAMS s >; XGROUP CREATECONSUMER s g made;
            XREADGROUP GROUP g noack NOACK STREAMS s >; XREADGROUP GROUP g history STREAMS s 0; XDEL s 2-1 3-1;
            XCLAIM s g early 9000000 1-1; XCLAIM s g deleted 0 2-1; XAUTOCLAIM s g swept 0 3-1; SET done 1"""))
        importer.cut_over()
    wait_for(lambda: replica.call("EXISTS", "done").value, "the replica has all writes", DEADLINE_S)
    assert {b"busy", b"made"} <= consumers(shared["one"]) == consumers(replica) <= consumers(source)


def test_idle_consumers_of_redis_7(context):
    follow_idle_consumers(context, context.reference)


def test_idle_consumers_of_other_versions(context):
    for program in other_servers(context):
        follow_idle_consumers(context, program)


def test_migrate_from_a_cluster_node(context):
    node, target = cluster_node(context, context.reference), shared["four"]
    run_all(node, [["RPUSH", "moved", 1, 2], ["PEXPIREAT", "moved", FAR_MS]])
    assert node.call("MIGRATE", target.host, target.port, "moved", 0, 60_000).value == b"OK"
    assert target.call("LRANGE", "moved", 0, -1).plain() == [b"1", b"2"] and target.call("TTL", "moved").value > 0
    with replacing(context, target, node) as importer:  # keys of different slots are copied in one round
        run_all(node, [command for key in "abc" for command in (["PFADD", key, 1], ["PFDEBUG", "TODENSE", key])])
        importer.cut_over()
    assert_holds(target, {key: value for key, value in contents(node).items() if key[0] == 0})  # it refuses SELECT


def test_copies_under_writes(context):
    """No write is lost or applied twice, although keys are copied while their values move to other keys."""
    source, target, choose = context.reference_server(SOURCE), shared["four"], context.random
    keys = [f"list{i}" for i in range(8)]
    with replacing(context, target, source) as importer, source.connect() as client:
        for step in range(1500):
            first, second = choose.sample(keys, 2)
            client.pipeline(choose.choice([
                [["RPUSH", first, step]] * 3,
                [["RPOPLPUSH", first, second], ["LPUSH", second, step]],
                [["MULTI"], ["LPUSH", first, step], ["COPY", first, second, "REPLACE"], ["LPOP", first], ["EXEC"]],
                [["RENAME", first, second], ["PEXPIREAT", second, FAR_MS + step]],
                [["RPUSH", "log", step], ["SORT", first, "STORE", f"sorted{step % 50}"]],
            ]))
        assert importer.cut_over()["copied"]
    assert_holds(target, contents(source))


def test_transactions_are_atomic_and_batched(context):
    """One transaction of the target for each of the source would wait for a commit each."""
    target, count = shared["four"], 3000
    with FakeSource() as source, replacing(context, target, source) as importer, target.connect() as reader:
        target.call("CONFIG", "RESETSTAT")
        source.send(";".join(["MULTI; INCR {t}a; INCR other; DEL x y z; INCR {t}b; EXEC"] * count))

        def has_all():
            first, second = reader.call("MGET", "{t}a", "{t}b").plain()
            assert first == second
            return first == b"%d" % count

        importer.wait_for(has_all, "they arrive")
        importer.cut_over()
    assert 0 < int(info(target, "commandstats")["cmdstat_exec"].split(",")[0].split("=")[1]) < count / 4


def test_a_transaction_over_several_databases_is_one_of_the_target(context):
    target = shared["four"]
    with FakeSource() as source, replacing(context, target, source) as importer:
        target.call("CONFIG", "RESETSTAT")
        source.send("MULTI; SET a 0; INCR a; MOVE a 2; SELECT 1; SET a 2; INCR a; EXEC; SELECT 0; SET a last")
        importer.wait_for(lambda: target.call("GET", "a").value == b"last", "it arrives")
        importer.cut_over()
    assert info(target, "commandstats")["cmdstat_exec"].startswith("calls=1,")
    assert contents(target) == {(0, b"a"): (-1, b"last"), (1, b"a"): (-1, b"3"), (2, b"a"): (-1, b"1")}


class ClientWriter(TargetRelay):
    """Sets the key `a` once the import follows, so that the target differs from the source."""

    def __init__(self, node):
        super().__init__(node)
        self.written = threading.Event()

    def answer(self, server, command):
        if command == [b"EXISTS", b""] and not self.written.is_set():  # only the import's own connection may write
            assert not server.call("SET", "a", "of a client").is_error
            self.written.set()
        return super().answer(server, command)


def test_a_refused_command_is_repaired(context):
    """A client has changed the target. The wrong value reaches another key before the refusal arrives."""
    source, target = context.reference_server(SOURCE), shared["one"]
    with ClientWriter(target) as relay, replacing(context, relay, source) as importer:
        importer.wait_for(relay.written.is_set, "the key is set")
        run_all(source, [["MULTI"], ["RPUSH", "a", 1], ["COPY", "a", "b"], ["EXEC"], ["RENAME", "b", "c"]])
        assert "RPUSH (refused)" in copied_for(importer.cut_over())
    assert_holds(target, contents(source))


class WithoutSwaps(TargetRelay):
    def answer(self, server, command):
        return b"-ERR not now\r\n" if command[0] == b"SWAPDB" else super().answer(server, command)


def test_a_swap_that_cannot_be_followed_loads_a_snapshot(context):
    source, target = context.reference_server({**SOURCE, "databases": 32}), shared["one"]
    with WithoutSwaps(target) as relay:
        for entry, lines in [(target, "MULTI; PFADD p 1; PFDEBUG TODENSE p; SWAPDB 0 1; EXEC"),
                             (relay, "SWAPDB 1 2"), (target, "SWAPDB 2 20; SWAPDB 20 3")]:
            with replacing(context, entry, source, "--skip-unsupported") as importer:
                run_all(source, parsed(lines + "; INCR after"))
                importer.wait_following(snapshots=2)
                importer.cut_over()
            assert_holds(target, contents(source))


def test_commands_beyond_the_limits(context):
    source = context.reference_server({**SOURCE, "databases": 32})
    target = context.server({"proto-max-bulk-len": "1mb"})
    source.call("RPUSH", "list", *[context.random.randbytes(1000) for _ in range(1500)])
    with replacing(context, target, source, "--skip-unsupported") as importer:
        run_all(source, [["RESTORE", "large", 0, source.call("DUMP", "list").value], ["SET", "long", "x" * (2 << 20)]])
        run_all(source, [["SET", "leaves", 1], ["MOVE", "leaves", 20], ["SELECT", 20], ["SET", "comes", 1],
                         ["MOVE", "comes", 0], ["FUNCTION", "LOAD", LIBRARY]])
        rows = importer.cut_over()["unsupported"]
    assert sorted(row["first-keys"] for row in rows) == [["leaves", "comes"], ["long"]]
    source.call("DEL", "long")
    assert_holds(target, contents(source))
    assert target.call("FCALL", "answer", 0).value == 42


def test_forms_of_redis_8_and_valkey_9(context):
    target = shared["four"]
    with FakeSource() as source, replacing(context, target, source) as importer:
        source.send(f"""HSETEX h KEEPTTL FIELDS 1 f 2.5; HSETEX h FNX FIELDS 2 fields 1 px 2; HGETDEL h FIELDS 2 px no;
            HPERSIST h FIELDS 1 f; MSETEX 2 a 1 b 2 PXAT {FAR_MS}; MSETEX 2 a 3 b 4 XX KEEPTTL; SET c 1; SET c 2 IFNE 7;
            XADD s KEEPREF MAXLEN = 1 LIMIT 100 1-1 f v; XADD s DELREF 2-1 f v; XDELEX s KEEPREF IDS 1 1-1;
            XCFGSET s IDMP-DURATION 50; XTRIM s MINID = 0 LIMIT 5 KEEPREF""")
        assert importer.cut_over()["copied"] == [] and source.dumps == []
        assert int(source.replica_options[b"version"].split(b".")[0]) >= 9
    found = contents(target)
    assert found.pop((0, b"s"))[1][4] == [[b"2-1", [b"f", b"v"]]]
    assert found == {(0, b"h"): (-1, {b"f": b"2.5", b"fields": b"1"}), (0, b"a"): (FAR_MS, b"3"),
                     (0, b"b"): (FAR_MS, b"4"), (0, b"c"): (-1, b"2")}


def test_queue_commands_of_redis_8(context):
    """As Redis 8.8 sends them: a duplicate of an idempotent XADD has `*` for its ID."""
    target, entry = shared["four"], f"{FAR_MS}-0"
    with FakeSource() as source, replacing(context, target, source) as importer:
        source.send(f"""XADD s 1-1 f v; XADD s 2-1 f v; XADD s IDMP p expired 3-1 f v; XADD s IDMP p expired * f v;
            XADD s IDMP p i {entry} f v; XADD s IDMP p i MAXLEN ~ 0 * f v; XGROUP CREATE s g 0;
            XCLAIM s g a 0 1-1 2-1 3-1 TIME 5 RETRYCOUNT 1 FORCE JUSTID LASTID 3-1; XTRIM s MAXLEN = 3 DELREF;
            XACKDEL s g IDS 1 2-1; XNACK s g FAIL IDS 1 3-1; SET k v; DELEX k""")
        assert importer.cut_over()["copied"] == []
    assert target.call("XADD", "s", "IDMP", "p", "i", "*", "f", "v").value == entry.encode()
    assert target.call("XLEN", "s").value == 2 and target.call("EXISTS", "k").value == 0
    assert [row[:2] for row in target.call("XPENDING", "s", "g", "-", "+", 9).plain()] == [[b"3-1", b""]]


def test_a_copy_waits_for_its_position(context):
    target, later = shared["one"], "INCR n; COPY n m"
    with FakeSource() as source, replacing(context, target, source) as importer:
        source.payloads = {"n": with_trailer(b"\0\x0211"), "m": with_trailer(b"\0\x0211")}
        source.unsent_bytes = len(source.encoded("FUTURE.SET n 10;" + later))
        source.send("FUTURE.SET n 10")
        importer.wait_for(lambda: source.dumps, "the key is fetched")
        assert target.call("EXISTS", "n").value == 0 and source.replica_options[b"ACK"] == b"0"
        source.send(later + "; INCR n")
        assert copied_for(importer.cut_over()) == {"FUTURE.SET (missing command)"}
    assert target.call("MGET", "n", "m").plain() == [b"12", b"11"]


def test_unsupported_writes_are_never_silent(context):
    target, module_value = shared["one"], with_trailer(b"\7\1\0")
    for line, kind, key, remains in [
        ("TS.ADD j * 1; TS.ADD j * 2", "the module type AAAAAAAAA", "j", 0),
        ("FT.CREATE index", "the command FT.CREATE", None, 0),
    ]:
        for options in ([], ["--skip-unsupported"]):
            with FakeSource() as source, replacing(context, target, source, *options) as importer:
                source.payloads = {"j": module_value}
                source.send("HSET h f v;" + line)
                report = importer.cut_over() if options else importer.report()
            assert report["ok"] or kind in report["error"] and "--skip-unsupported" in report["error"]
            [row] = report["unsupported"]
            assert row["unsupported"] == kind and row["first-keys"] == ([key] if key else [])
        assert target.call("EXISTS", key).value == remains


def test_merged_imports_cut_over_separately(context):
    target, sources = context.server(), [context.reference_server(SOURCE) for _ in range(2)]
    for name, source in zip("ab", sources):
        source.call("SET", name, 1, "PXAT", FAR_MS)
    with replacing(context, target, sources[0], "--merge") as first:
        with replacing(context, target, sources[1], "--merge") as second:
            held = [target.call("PEXPIRETIME", name).value for name in "ab"]
            first.cut_over()
            assert target.call("PEXPIRETIME", "a").value == FAR_MS
            assert target.call("PEXPIRETIME", "b").value == held[1] or held[0] == held[1]  # one range in 128 runs
            run_all(sources[1], [["FUNCTION", "FLUSH"]])
            assert "would affect" in second.report()["error"]
    assert target.call("PEXPIRETIME", "b").value == FAR_MS


def test_merged_writes_do_not_build_on_the_targets_values(context):
    target, source = context.server({"shards": 2}), context.reference_server(SOURCE)

    def run(server, lines):
        run_all(server, [line.split() for line in lines.split(";")])

    run(target, "SET hits 100; RPUSH jobs old; HSET typed f v; SET ttl 1 EX 9000; SADD {s}own x; SET {s}w1 5;"
                "PFADD {s}hll old; SET both 7; SELECT 2; SET hits 50; SET moved old")
    kept = {key: value for key, value in contents(target).items() if key[1] in (b"{s}own", b"{s}w1")}
    run(source, "SET both 1; SET gone 1; SET moved 1; SADD {s}a 1; PFADD {s}h new")
    with replacing(context, target, source, "--merge", "--online") as importer:
        run(source, "DEL gone; WAIT 1 0")
        run(target, "SET late 10; SET gone 10")
        run(source, "INCR hits; INCR hits; INCR both; INCR late; INCR gone; SADD typed m; SET ttl 2 KEEPTTL;"
                    "MULTI; RPUSH jobs a; RPUSH jobs b; EXEC; SUNIONSTORE {s}u {s}a {s}own; PFMERGE {s}hll {s}h;"
                    "SORT {s}a BY nosort GET {s}w* STORE {s}sorted; MOVE moved 2; SELECT 2; INCR hits")
        copied = {row["copied-for"] for row in importer.cut_over()["copied"]}
    assert_holds(target, {**contents(source), **kept})
    assert {name.split()[0] for name in copied} == {"SUNIONSTORE", "SORT"}, copied


def test_a_merge_keeps_keys_that_a_replicated_script_has_created(context):
    target = context.server()
    with FakeSource() as source, replacing(context, target, source, "--merge") as importer:
        source.send("EVAL redis.call('set','n',5) 0; INCR n")
        importer.wait_for(lambda: source.dumps, "the key is copied instead of deleted")


def test_a_restarted_source_is_not_copied(context):
    target = shared["one"]
    with FakeSource(rdb_file(rdb_key("n", 1))) as source, replacing(context, target, source) as importer:
        source.replication_id = b"e" * 40
        source.send("FUTURE.SET n 10")
        assert "restarted" in importer.report()["error"]
    assert int(info(target, "keyspace")["db0"].split(",")[0].split("=")[1]) == 1
    target.call("FLUSHALL")
