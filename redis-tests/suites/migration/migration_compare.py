"""capstan-admin compare, between Capstan and real servers on loopback."""

import json
import os
import subprocess
import time

from testbed.backup.backup_tools import Tool, attempt
from testbed.backup.link_relay import Relay
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.migration.export_tools import exporting, run_export
from testbed.migration.import_tools import SOURCE, address, cluster_node, following, other_servers, run_import
from testbed.project.admin_tool import admin
from testbed.workloads.sample_data import FAR_MS, LIBRARY, fill, run_all
from testbed.workloads.write_commands import parsed

STALL_TIMEOUT = 0

NUMBERS = " ".join(map(str, range(1200)))
ENTRIES = ";".join(f"XADD $k {i}-1 f v" for i in range(1, 41))
GROUP = ENTRIES + "; XGROUP CREATE $k g 0; XREADGROUP GROUP g ada COUNT 30 STREAMS $k >"
# The kind of difference, the commands for both servers, and those for one.
PLANTED = [
    ("only", "PING", "SET $k v"),
    ("only", "PING", "XGROUP CREATE $k g 0 MKSTREAM"),
    ("type", "SADD $k a", "DEL $k; RPUSH $k a"),
    ("ttl", "SET $k v", f"PEXPIREAT $k {FAR_MS}"),
    ("ttl", f"SET $k v PXAT {FAR_MS}", f"PEXPIREAT $k {FAR_MS + 1}"),
    ("value", "SET $k ''", "SET $k a"),
    ("value", "SETRANGE $k 65535 a", "APPEND $k b"),
    ("value", "SETRANGE $k 900000 a", "SETBIT $k 7000000 1"),
    ("value", "PFADD $k a", "PFADD $k b"),
    ("value", f"RPUSH $k {NUMBERS}", "LSET $k 1100 x"),
    ("value", "RPUSH $k" + " a" * 16, "RPUSH $k (none)"),
    ("value", "RPUSH $k a b", "LMOVE $k $k LEFT RIGHT"),
    ("value", "RPUSH $k $long", "LSET $k 0 $other"),
    ("member", f"SADD $k {NUMBERS}", "SREM $k 700; SADD $k x"),
    ("member length", "SADD $k $long", "SADD $k $other"),
    ("field", f"HSET $k {NUMBERS}", "HSET $k 700 x"),
    ("field", "HSET $k $long $long", "HSET $k $long $other"),
    ("field", "HSET $k a ''", "HSET $k b ''; HDEL $k a"),
    ("field length", "HSET $k a 1", "HSET $k b 2"),
    ("member", f"ZADD $k {NUMBERS}", "ZADD $k inf x"),
    ("score", "ZADD $k 0.1 a", "ZADD $k 0.10000000000000002 a"),
    ("entry", ENTRIES, "XDEL $k 35-1"),
    ("entry", "XADD $k 1-1 f v", "DEL $k; XADD $k 1-1 f w"),
    ("entry", "XADD $k 1-1 f v", "DEL $k; XADD $k 1-1 f v g w"),
    ("stream", ENTRIES, "XSETID $k 50-1"),
    ("stream", ENTRIES, "XSETID $k 40-1 ENTRIESADDED 50"),
    ("stream", ENTRIES, "XSETID $k 40-1 MAXDELETEDID 0-5"),
    ("group", GROUP, "XGROUP CREATE $k h 0"),
    ("group", GROUP, "XGROUP SETID $k g 31-1"),
    ("pending", GROUP, "XACK $k g 30-1"),
    ("pending", GROUP, "XCLAIM $k g bo 0 25-1 JUSTID"),
]
STRICT = [
    ("deliveries", GROUP, "XCLAIM $k g ada 0 25-1"),
    ("consumer", GROUP, "XGROUP CREATECONSUMER $k g bo"),
    ("group", GROUP, "XGROUP SETID $k g 30-1 ENTRIESREAD 3"),
]
FIELD_TTLS = [
    ("field-ttl", f"HSET $k {NUMBERS}", f"HPEXPIREAT $k {FAR_MS} FIELDS 1 700"),
    ("field-ttl", f"HSET $k a 1; HPEXPIREAT $k {FAR_MS} FIELDS 1 a", f"HPEXPIREAT $k {FAR_MS + 1} FIELDS 1 a"),
]
DOCUMENTS = [
    ("value", """JSON.SET $k $ '{"a":{"b":[1,2]}}'""", "JSON.SET $k $.a.b[1] 3"),
    ("value", "JSON.SET $k $ 1", "JSON.SET $k $ 1.0"),
]


def setup(context):
    context.require_capstan()


def pair(context):
    return context.server({"shards": 3}), context.reference_server(SOURCE)


def command_line(here, there):
    return "-h", here.host, "-p", here.port, "compare", "--with", address(there)


def compare(context, here, there, *options, recheck=0, **variables):
    return attempt(context, *command_line(here, there), "--recheck", recheck, *options, **variables)


def kinds(fields):
    assert "error" not in fields and fields["ok"] == (not fields["differences"]), fields
    return {row["key"]: row["difference"] for row in fields["differences"]}


def check_planted(context, here, there, cases, *options):
    """Plants each difference once on either side."""
    expected, common, changes = {}, [], {"here": [], "there": []}
    for number, (kind, both, one) in enumerate(cases):
        for side, commands in changes.items():
            words = {"k": f"{side}:{number}", "long": "x" * 70_000 + "a", "other": "x" * 70_000 + "b"}
            common += parsed(f"SELECT {number % 16}; {both}", **words)
            commands += parsed(f"SELECT {number % 16}; {one}", **words)
            expected[words["k"]] = f"only-{side}" if kind == "only" else kind.split()[-(side == "there")]
    for server in (here, there):
        run_all(server, common)
    found = compare(context, here, there, *options)
    assert found["ok"], found
    run_all(here, changes["here"])
    run_all(there, changes["there"])
    found = compare(context, here, there, *options)
    assert kinds(found) == expected
    assert all(row["database"] == int(row["key"].split(":")[1]) % 16 for row in found["differences"])


@quick
def test_finds_one_difference_of_each_kind(context):
    here, there = pair(context)
    for server in (here, there):
        fill(server)
    check_planted(context, here, there, PLANTED)


def test_strict_includes_what_redis_does_not_replicate(context):
    here, there = pair(context)
    check_planted(context, here, there, STRICT, "--strict")
    assert compare(context, here, there)["ok"]


def test_two_capstans_with_field_ttls_and_module_types(context):
    here, there = context.cluster(3, {"shards": 2}).nodes[1], context.server()
    run_all(here, [["FLUSHALL"], ["JSON.SET", "reordered", "$", '{"a":1,"b":2}']])
    run_all(there, [["JSON.SET", "reordered", "$", '{"b":2,"a":1}']])
    check_planted(context, here, there, FIELD_TTLS + DOCUMENTS)
    here.call("BF.ADD", "filter", "a")
    there.call("RESTORE", "filter", 0, here.call("DUMP", "filter").value)
    assert "filter" not in kinds(compare(context, here, there))
    there.call("BF.ADD", "filter", "b")
    assert kinds(compare(context, here, there))["filter"] == "value"


def test_a_failover_is_no_difference(context):
    cluster, there = context.cluster(3, {"shards": 3}), context.reference_server()
    here = cluster.nodes[0]
    for server in (here, there):
        run_all(server, [["FLUSHALL"]] + [["HSET", i, "f", i] for i in range(600)])

    def kill_a_leader(command):
        if command[0] == b"HMGET" and cluster.nodes[1].is_running():
            cluster.nodes[1].kill()

    with Relay(there, kill_a_leader) as relay:
        found = compare(context, here, relay, recheck=60)
    assert kinds(found) == {} and found["keys"] == 600 and not cluster.nodes[1].is_running()


def test_other_versions(context):
    for program in other_servers(context):
        here, there = context.server({"shards": 3}), context.server(SOURCE, program=program)
        for server in (here, there):
            fill(server)
        check_planted(context, here, there, PLANTED + FIELD_TTLS)


def test_libraries_high_databases_and_the_table(context):
    here, there = context.server(), context.reference_server({"databases": 20})
    for server in (here, there):
        run_all(server, parsed(f"HSET h a 1; PFADD cached {NUMBERS}; PFCOUNT cached"))
    run_all(here, parsed(f"HPEXPIREAT h {FAR_MS} FIELDS 1 a; FUNCTION LOAD $code", code=LIBRARY))
    run_all(there, parsed("SELECT 19; SET high v; FUNCTION LOAD $code", code=LIBRARY.replace("42", "43")))
    assert kinds(compare(context, here, there)) == {"h": "field-ttl", "high": "only-there", None: "library"}
    there.call("SET", b"\x1b\xff", 1)
    assert compare(context, here, there)["differences"][0]["key"] == {"hex": "1bff"}
    done = admin(context, here, "compare", "--with", address(there), "--recheck=0")
    assert done.returncode == 1 and r"\x1b\xff" in done.stdout and "return 43" in done.stdout, done
    assert done.stdout.endswith("Compared 2 keys: 4 differences.\n")


def test_options(context):
    here, there = pair(context)
    run_all(here, [["SET", f"own:{i}", i] for i in range(100)] + [["SET", "k", "v", "PXAT", FAR_MS]])
    there.call("SET", "k", "v", "PXAT", FAR_MS + 10)
    assert kinds(compare(context, here, there, "--subset", "--ttl-tolerance", 9)) == {"k": "ttl"}
    assert compare(context, here, there, "--subset", "--ttl-tolerance", 10)["ok"]
    found = compare(context, here, there, "--ignore", "own:*", "--ignore", "k")
    assert found["ok"] and found["ignored"] == 101
    found = compare(context, here, there, "--max-differences", 7)
    assert len(kinds(found)) == 7 and not found["complete"]
    started = time.monotonic()
    assert compare(context, here, there, "--rate", 200, "--max-differences", 101)["complete"]
    assert time.monotonic() - started > 0.4
    assert "same server" in compare(context, here, here)["error"]
    assert admin(context, here, "compare", "--with", here.host).returncode == 2


def test_a_master_of_a_redis_cluster(context):
    here, there = context.server(), cluster_node(context, context.reference)
    here.call("MSET", "same", 1, "other", 1, "elsewhere", 1)
    run_all(there, parsed("SET same 1; SET other 2"))
    assert "--subset" in compare(context, here, there)["error"]
    assert kinds(compare(context, here, there, "--subset")) == {"other": "value"}


def test_a_difference_is_rechecked(context):
    here, there = pair(context)
    run_all(here, parsed("SELECT 3; SET late v; SELECT 0; MSET lost v busy 10"))
    reads = []

    def write_meanwhile(command):
        reads.append(command)
        if command == [b"TYPE", b"late"] and reads.count(command) == 3:
            run_all(there, parsed("SELECT 3; SET late v"))
        if command == [b"TYPE", b"busy"]:
            for server in (here, there):
                server.call("INCR", "busy")

    with Relay(there, write_meanwhile) as relay:
        found = compare(context, here, relay, recheck=1)
    assert {row["key"]: row["changing"] for row in found["differences"]} == {"lost": False, "busy": True}


def test_while_an_import_follows_writes(context):
    here, there = pair(context)
    fill(there)
    with following(context, here, there) as importer, there.connect() as client:
        with Tool(context, *command_line(here, there), "--recheck", 60) as tool:
            number = 0
            while tool.process.poll() is None:
                number += 1
                client.pipeline([["SET", number % 2000, number, "EX", 1000], ["DEL", (number + 1000) % 2000]])
            found = tool.report()
        assert found["ok"] and found["postponed-ttls"] >= 5, found
        importer.cut_over()
    found = compare(context, here, there)
    assert found["ok"] and found["postponed-ttls"] == 0, found


def test_while_an_export_follows(context):
    here, there = pair(context)
    fill(here)
    with Tool(context, "-h", here.host, "-p", here.port, "export", "--to", address(there), "--follow") as exporter:
        exporter.wait_for(lambda: there.call("EXISTS", "hash:large").value, "the export has begun")
        found = compare(context, here, there, recheck=60)
        assert found["ok"], found
        assert compare(context, here, there)["postponed-ttls"] == 5
        assert exporter.cut_over()["ok"]
    found = compare(context, here, there, "--strict")
    assert found["ok"] and found["postponed-ttls"] == 0, found


def test_ttls_that_no_tool_will_restore_differ(context):
    here, there = context.server(), context.reference_server(SOURCE)
    for server in (here, there):
        run_all(server, parsed("ACL SETUSER reader on nopass ~* +@read +info +select +function|list"))
    here.call("ACL", "SETUSER", "reader", "+consistency")
    there.call("SET", "session", 1, "PXAT", FAR_MS)
    users = [[], ["--user", "reader", "--pass", "x", "--with-user", "reader", "--with-pass", "x"]]
    with following(context, here, there, "--merge", "--online"):
        assert [compare(context, here, there, *user)["postponed-ttls"] for user in users] == [1, 1]
        held_ms = here.call("PEXPIRETIME", "session").value
        restored = context.server()  # as from a backup that was taken during the import
        restored.call("SET", "session", 1, "PXAT", held_ms)
        assert kinds(compare(context, restored, there)) == {"session": "ttl"}
        assert kinds(compare(context, here, restored)) == {}
    wait_for(lambda: info(there)["connected_slaves"] == "0", "the import is gone")
    for user in users:
        assert kinds(compare(context, here, there, *user)) == {"session": "ttl"}
    assert "postponed" in compare(context, there, here)["differences"][0]["there"]
    assert run_import(context, here, "--finish")["ok"] and kinds(compare(context, here, there)) == {}

    with exporting(context, here, there, "--replace"):
        pass
    found = attempt(context, *command_line(here, there), "--recheck", 0, timeout_s=1)
    assert kinds(found) == {"session": "ttl"} and "postponed" in found["differences"][0]["there"]
    assert run_export(context, here, there, "--finish")["ok"] and kinds(compare(context, here, there)) == {}


def test_tls_and_read_only_users(context):
    here, there = context.server(start=False), context.reference_server(start=False)
    options = ["--user", "reader", "--with-user", "reader"]
    for server, name, prefix in ((here, "ours", "--"), (there, "theirs", "--with-")):
        authority = context.authority(name)
        authority.secure(server)
        server.start()
        fill(server)
        run_all(server, parsed(f"ACL SETUSER reader on >{name} ~* +@read +info +select +function|list"))
        options += authority.flags(prefix)
    here.call("ACL", "SETUSER", "reader", "+consistency")

    def run(password="theirs"):
        return compare(context, here, there, *options, REDISCLI_AUTH="ours", REDIS_COMPARE_AUTH=password)

    assert kinds(run()) == {}
    assert "WRONGPASS" in run("ours")["error"]
    there.call("ACL", "SETUSER", "reader", "resetkeys", "%R~string:*")
    assert f"{address(there)}: NOPERM" in run()["error"]


def test_large_keys_need_little_memory(context):
    here, there = pair(context)
    large = "x" * (1 << 20)
    for server in (here, there):
        run_all(server, parsed(f"SETRANGE string {40 << 20} a; RPUSH list {NUMBERS}"))
        run_all(server, [["RPUSH", "list", large]] * 40 + [["HSET", "hash", i, large] for i in range(40)])
    there.call("LSET", "list", -1, large[1:] + "y")
    program = os.path.join(os.path.dirname(context.program), "capstan-admin")
    line = ["prlimit", f"--data={24 << 20}", program, "--json", "--timeout", 60, *command_line(here, there)]
    done = subprocess.run([*map(str, line), "--recheck=0", "--rate=0"], capture_output=True, timeout=120)
    assert kinds(json.loads(done.stdout)) == {"list": "value"}


def test_documents_that_outgrew_one_command(context):
    context.require_deep()
    here, there = context.server(), context.server()
    for server in (here, there):
        run_all(server, [["JSON.MERGE", "k", "$", json.dumps({name: "x" * (17 << 20)})] for name in ('a"\\\n', *"bcd")])
    assert kinds(compare(context, here, there)) == {}
    run_all(there, [["JSON.STRAPPEND", "k", "$.d", '"y"']])
    assert kinds(compare(context, here, there)) == {"k": "value"}


def test_floats_of_two_capstans_are_compared_exactly(context):
    here, there = context.server(), context.server()
    for server, text in ((here, "[19.875]"), (there, "[19.9]")):
        run_all(server, [["JSON.SET", "price", "$", text]])
    for first, second in ((here, there), (there, here)):
        assert kinds(compare(context, first, second)) == {"price": "value"}
