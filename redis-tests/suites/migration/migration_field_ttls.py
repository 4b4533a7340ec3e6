"""The TTLs of hash fields in imports and exports."""

import pathlib
import re
import signal

from testbed.backup.backup_tools import attempt
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.import_tools import (DEADLINE_S, SOURCE, FakeSource, address, following,
                                            other_servers, rdb_file, rdb_string, run_import)
from testbed.migration.rdb_files import rdb_path, save, written
from testbed.monitoring.info_fields import memory_used
from testbed.project.admin_tool import succeeds
from testbed.workloads.sample_data import FAR_MS, assert_holds, contents, run_all, value_of
from testbed.workloads.write_commands import parsed, run_accepted

LATEST_MS = 2**46 - 1
SAMPLE = f"HSET h a one b 2 c 3; HPEXPIREAT h {FAR_MS} FIELDS 1 a; HPEXPIREAT h {FAR_MS - 123} FIELDS 1 c"
FIELDS = {b"a": (b"one", FAR_MS), b"b": b"2", b"c": (b"3", FAR_MS - 123)}
# DUMP of SAMPLE by Redis 8.8, the same with hash-max-listpack-entries 0, and by Valkey 9.1.
LISTPACK, TABLE, VALKEY = map(bytes.fromhex, (
    "197b409452a30300002f2f00000009008163020301f400409452a303000009816102836f6e6504f47b409452a30300000981620202010001ff"
    "0e00fede447e7e33ef6d",
    "1800409452a303000003407c0161036f6e65010163c003000162c0020e0083ab5574021acd53",
    "16030161036f6e657b409452a30300000162c002ffffffffffffffff0163c00300409452a30300005000592616831266d3e0",
))

shared = {}


def setup(context):
    context.require_capstan()
    shared["target"] = context.server({"shards": "4", "io-threads": "2"})


def as_key(name, payload):
    return payload[:1] + rdb_string(name) + payload[1:-10]


def valkey_file(**hashes):
    """Each hash maps fields to their deadlines, or to -1. The values are `v`."""
    def encoded(name, fields):
        parts = [rdb_string(field) + b"\1v" + ms.to_bytes(8, "little", signed=True) for field, ms in fields.items()]
        return b"\x16" + rdb_string(name) + b"\x80" + len(fields).to_bytes(4, "big") + b"".join(parts)

    return rdb_file(*[encoded(*item) for item in hashes.items()], header=b"VALKEY080")


def imported(context, data):
    return run_import(context, shared["target"], written(shared["target"], data), "--replace")


@quick
def test_every_encoding(context):
    early_listpack = b"\x17" + LISTPACK[9:]
    early_table = b"\x16\3\x81%b\1a\3one\0\1b\0012\x81%b\1c\0013" % (
        FAR_MS.to_bytes(8, "big"), (FAR_MS - 123).to_bytes(8, "big")) + bytes(10)
    for header, payloads in ((b"REDIS0014", [LISTPACK, TABLE]), (b"REDIS0012", [early_listpack, early_table]),
                             (b"VALKEY080", [VALKEY])):
        fields = imported(context, rdb_file(*[as_key(*each) for each in enumerate(payloads)], header=header))
        assert fields["ok"] and not fields["unsupported"], fields
        assert list(contents(shared["target"]).values()) == [(-1, FIELDS)] * len(payloads)


def test_expired_distant_and_invalid_deadlines(context):
    fields = imported(context, valkey_file(some={"past": 5, "far": 2**63 - 1, "none": -1}, all={"a": 0, "b": 5}))
    assert (fields["imported"], fields["expired"]) == (1, 1), fields
    expected = {(0, b"some"): (-1, {b"far": (b"v", LATEST_MS), b"none": b"v"})}
    assert_holds(shared["target"], expected)
    overflowing = b"\x18\1h" + b"\xff" * 8 + b"\1\5\1f\1v"
    for data in (valkey_file(h={"f": -2}), rdb_file(overflowing, header=b"REDIS0014")):
        assert "invalid TTL of a hash field" in imported(context, data)["error"]
    assert_holds(shared["target"], expected)


def test_only_the_source_expires_fields(context):
    """Every deadline has passed when it arrives, as with a follower that lags."""
    target = shared["target"]
    snapshot = valkey_file(h=dict.fromkeys(["persisted", "extended", "expired", "left", "counter"], 5))
    with FakeSource(snapshot) as source, following(context, target, source) as importer:
        source.send(f"""HPERSIST h FIELDS 1 persisted; HPEXPIREAT h 6 GT FIELDS 1 extended; HDEL h expired;
            HPEXPIREAT h {FAR_MS} XX FIELDS 2 extended persisted; HSETEX h KEEPTTL FIELDS 1 counter 7;
            HINCRBY h counter 1; HPEXPIREAT h {FAR_MS} FIELDS 1 counter; HSETEX only FNX PXAT 5 FIELDS 1 f v;
            PEXPIREAT only {FAR_MS}; HPERSIST only FIELDS 1 f; HSETEX gone FIELDS 1 f v PXAT 5""")
        assert importer.cut_over()["copied"] == []
    assert_holds(target, {
        (0, b"h"): (-1, {b"persisted": b"v", b"extended": (b"v", FAR_MS), b"counter": (b"8", FAR_MS)}),
        (0, b"only"): (FAR_MS, {b"f": b"v"}),
    })


def test_conditions_select_the_same_fields(context):
    target = shared["target"]
    snapshot = valkey_file(h={"early": FAR_MS - 5, "late": FAR_MS + 5, "none": -1, "fields": -1})
    with FakeSource(snapshot) as source, following(context, target, source) as importer:
        source.send(f"""HPEXPIREAT h {FAR_MS} GT FIELDS 4 early late none missing;
            HPEXPIREAT h {FAR_MS + 1} FIELDS 2 fields early NX""")
        assert importer.cut_over()["copied"] == []
    assert value_of(target, "h") == {
        b"early": (b"v", FAR_MS), b"late": (b"v", FAR_MS + 5), b"none": b"v", b"fields": (b"v", FAR_MS + 1)}


def test_deadlines_that_cannot_be_held_in_place_are_copied(context):
    target = shared["target"]
    snapshot = rdb_file(b"\xfa" + rdb_string("valkey-ver") + rdb_string("9.1.0"), header=b"VALKEY080")
    with FakeSource(snapshot) as source, following(context, target, source) as importer:
        source.payloads = {"restored": TABLE, "distant": VALKEY, "{h}copy": VALKEY}
        source.send_command("RESTORE", "restored", 0, TABLE)
        source.send("HSETEX {h} PXAT 5 FIELDS 1 expired v; COPY {h} {h}copy; HDEL {h} expired")
        source.send(f"HSETEX distant PXAT {2**45} FIELDS 1 a v; HPEXPIREAT distant {FAR_MS} LT FIELDS 2 a b")
        importer.wait_for(lambda: target.call("EXISTS", "restored").value, "the key is copied")
        assert value_of(target, "restored")[b"a"][1] > LATEST_MS
        copied = {row["copied-for"] for row in importer.cut_over()["copied"]}
    assert copied == {name + " (held field TTLs)" for name in ("RESTORE", "COPY", "HPEXPIREAT")}
    assert list(contents(target).values()) == [(-1, FIELDS)] * 3


def test_finish_restores_all_fields(context):
    hashes = {f"small{n}": {"f": FAR_MS + n, "g": -1} for n in range(300)}
    hashes["large"] = {f"f{n}": FAR_MS + n // 2 for n in range(2500)}
    target = shared["target"]
    with FakeSource(valkey_file(**hashes)) as source, following(context, target, source) as importer:
        importer.kill()
    assert run_import(context, target, "--finish")["restored"] == 2800
    for name, fields in hashes.items():
        assert target.call("HPEXPIRETIME", name, "FIELDS", len(fields), *fields).plain() == list(fields.values())


def test_a_restore_warns_of_held_fields(context):
    target = context.server()
    backups = pathlib.Path(target.root, "backups")
    backup = ("backup", "--from", address(target), "--to", backups, "--load-percent", 100)
    restore = ("restore", "--from", backups, "--to", address(target), "--replace")
    with FakeSource(rdb_file(as_key("h", TABLE))) as source, following(context, target, source, "--merge") as importer:
        assert attempt(context, *backup)["ok"]
        importer.cut_over()
    assert "1 keys have TTLs" in attempt(context, *restore)["warning"]
    assert run_import(context, target, "--finish", "--force")["restored"] == 2
    assert value_of(target, "h") == FIELDS
    assert attempt(context, *backup)["ok"] and not attempt(context, *restore).get("warning")


def test_the_estimate_of_memory_includes_deadlines(context):
    target = context.server({"maxmemory-policy": "allkeys-lru"})
    for keys, fields, width in ((100, 1, 1), (10, 100, 20), (50, 2, 100), (2, 1000, 8), (2, 300, 100)):
        deadlines = {str(n).rjust(width, "f"): FAR_MS + n for n in range(fields)}
        path = written(target, valkey_file(**{str(key): deadlines for key in range(keys)}))
        run_all(target, [["FLUSHALL"], ["CONFIG", "SET", "maxmemory", 1000]])
        advised = int(re.search(r"raise maxmemory to (\d+)", run_import(context, target, path)["error"])[1])
        target.call("CONFIG", "SET", "maxmemory", advised)
        assert run_import(context, target, path)["ok"], (keys, fields)
        wait_for(lambda: advised / 2 < memory_used(target) <= advised, f"{advised} is close for {keys, fields}")


def test_an_export_without_field_ttls_loads_in_redis_7_0(context):
    target, redis = shared["target"], context.reference_server(SOURCE)
    run_all(target, parsed(f"FLUSHALL; {SAMPLE}; HPERSIST h FIELDS 2 a c; HSET plain f v"))
    succeeds(context, target, "export", rdb_path(redis))
    assert_holds(redis.crash(), contents(target))


# -- with Redis 8.8 and Valkey 9.1


def test_snapshots_of_other_versions(context):
    target = shared["target"]
    for program in other_servers(context):
        source = context.server(SOURCE, program=program)
        large = [["HSETEX", "large", "PXAT", FAR_MS - n * n, "FIELDS", 1, n, "v" * (n % 99)] for n in range(20_000)]
        run_all(source, parsed(SAMPLE + f"; HSET large lasting v; PEXPIREAT large {FAR_MS}") + large)
        expected = contents(source)
        for origin in ([save(source)], ["--from", address(source)]):
            succeeds(context, target, "import", *origin, "--replace")
            assert_holds(target, expected)
        if source.call("DUMP", "h").value[0] != VALKEY[0]:
            succeeds(context, target, "export", rdb_path(source))
            assert_holds(source.crash(), expected)


def random_field_command(choose):
    key, (first, second) = "{%d}" % choose.randrange(6), choose.sample("abcde", 2)
    time = choose.choice([f"PX {choose.randrange(1, 30)}", f"PXAT {FAR_MS + choose.randrange(99)}"])
    expire = "HPEXPIRE%s %s %s" % ("AT" * time.startswith("PXAT"), key, time.split()[1])
    return choose.choice([
        f"HSET {key} {first} 1", f"HSETNX {key} {first} 2", f"HINCRBY {key} {first} 3", f"HGET {key} {first}",
        f"HSETEX {key} {choose.choice(['', 'FNX', 'FXX'])} {choose.choice([time, time, 'KEEPTTL', ''])} "
        f"FIELDS 2 {first} 4 {second} 5",
        f"{expire} {choose.choice(['', 'NX', 'XX', 'GT', 'LT'])} FIELDS 2 {first} {second}",
        f"HGETEX {key} {choose.choice([time, 'PERSIST'])} FIELDS 2 {first} {second}",
        f"HPERSIST {key} FIELDS 2 {first} {second}", f"HGETDEL {key} FIELDS 1 {first}",
        f"HINCRBYFLOAT {key} {first} 1", f"COPY {key} {key}kept{choose.randrange(1 << 30)}",
    ])


def test_following_other_versions_with_lag(context):
    """Fields expire and are renewed at the source while the import is stopped."""
    target = shared["target"]
    for program in other_servers(context):
        source = context.server(SOURCE, program=program)
        with following(context, target, source) as importer:
            importer.process.send_signal(signal.SIGSTOP)
            for _ in range(1500):
                run_accepted(source, parsed(";".join(random_field_command(context.random) for _ in range(3))))
            source.call("HSETEX", "last", "PX", 30, "FIELDS", 1, "f", "v")
            wait_for(lambda: not source.call("EXISTS", "last").value, "the short TTLs have passed", DEADLINE_S)
            importer.process.send_signal(signal.SIGCONT)
            report = importer.cut_over()
        assert all("kept" in key for row in report["copied"] for key in row["first-keys"]), "copies hide mistakes"
        # Valkey's COPY makes an empty hash if all fields have expired.
        assert_holds(target, {key: found for key, found in contents(source).items() if found[1]})
