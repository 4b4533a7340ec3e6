"""RDB files as managed services, Redis Enterprise and Valkey 9.2 write them. The tests encode the data themselves."""

import gzip
import os
import pathlib
import random
import struct

from testbed.marks import quick
from testbed.migration.import_tools import (FakeSource, TargetRelay, following, rdb_file, rdb_key, rdb_string,
                                            run_import, with_trailer)
from testbed.workloads.sample_data import FAR_MS, run_all

IO_THREADS = 2

NOISE = random.Random(1).randbytes(200_000)  # fills several blocks, also when compressed
BODY = b"REDIS0010" + rdb_key("noise", NOISE) + rdb_key("zeros", bytes(200_000))
PLAIN = BODY + b"\xff" + bytes(8)
V81 = b"VALKEY081"
FIELD_WITH_TTL = b"\1\1f\1v" + struct.pack("<q", FAR_MS)
PATHS = b"\2" + b"\3app\2\1f\1v\1n\xc0\7" + b"\0\1\1g\1w"

shared = {}


def setup(context):
    context.require_capstan()
    shared["target"] = context.server()
    shared["path"] = pathlib.Path(shared["target"].root, "source")


def call(*command):
    return shared["target"].call(*command).plain()


def imported(context, data, *options):
    run_all(shared["target"], [["FLUSHALL"], ["SET", "own", 1]])
    shared["path"].write_bytes(data)
    return run_import(context, shared["target"], shared["path"], "--replace", *options)


def assert_refused(context, data, problem):
    assert problem in imported(context, data).get("error", ""), problem
    assert call("KEYS", "*") == [b"own"]


@quick
def test_padded_and_gzipped_files(context):
    members = b"".join(map(gzip.compress, (PLAIN[:3], b"", PLAIN[3:100_000], PLAIN[100_000:])))
    for data in (PLAIN + bytes(1), PLAIN + bytes(200_000), gzip.compress(PLAIN), gzip.compress(PLAIN + bytes(511)),
                 gzip.compress(PLAIN) + bytes(200_000), members, b"REDIS0004" + BODY[9:] + b"\xff" + bytes(99)):
        assert imported(context, data)["imported"] == 2
        assert call("MGET", "noise", "zeros") == [NOISE, bytes(200_000)]


def test_damaged_containers_change_nothing(context):
    packed = gzip.compress(PLAIN)
    for size in (2, 10, len(packed) // 2, len(packed) - 8, len(packed) - 1):
        assert_refused(context, packed[:size], "gzip file is truncated")
    for data, problem in [
        (packed[:999] + bytes([packed[999] ^ 1]) + packed[1000:], "gzip file is damaged"),
        (packed[:-8] + bytes(512), "gzip file is damaged"), (packed + b"more", "gzip file is damaged"),
        (packed + packed, "more data follows"), (PLAIN + bytes(200_000) + b"\1", "more data follows"),
        (BODY + bytes(512), "truncated and padded"), (BODY + b"\xff\1" + bytes(512), "wrong checksum"),
        (gzip.compress(b""), "unexpected end"), (gzip.compress(packed), "unpack this gzip"),
        (b"\x28\xb5\x2f\xfd" + NOISE, "unpack this zstd"), (b"\xfd7zXZ\0" + NOISE, "unpack this xz"),
        (b"VCS\1\1\0\1" + NOISE, "rdbcompression yes"),
    ]:
        assert_refused(context, data, problem)


def test_gzip_bombs_are_refused_at_their_start(context):
    """Each expands to 4 GB."""
    for start, unit, problem in [
        (b"", b"\0", "not an RDB file"), (b"REDIS0010", b"\0", "repeats the empty key"),
        (b"REDIS0010", rdb_key("a", 1) + rdb_key("b", 2), "repeats the key a"),
        (b"REDIS0010\0\1k\x80\xf0\0\0\0", b"x", "proto-max-bulk-len"),
    ]:
        error = imported(context, gzip.compress(start) + gzip.compress(unit * (1_000_000 // len(unit))) * 4000)["error"]
        assert problem in error and int(error.split("at byte ")[1].split(":")[0]) < 100, error


def test_only_the_verified_file_is_loaded(context):
    def overwrite_the_file(command):
        if command[0] == b"FLUSHALL":
            shared["path"].write_bytes(rdb_file(rdb_key("unverified", 1)))
        return False

    target = context.server()
    shared["path"].write_bytes(rdb_file(rdb_key("k", 1)))
    with TargetRelay(target, overwrite_the_file) as relay:
        assert "has changed" in run_import(context, relay, shared["path"], "--replace")["error"]
    pipe = os.path.join(target.root, "pipe")
    os.mkfifo(pipe)
    for path in (pipe, target.root, "/dev/zero"):
        assert "not a regular file" in run_import(context, shared["target"], path, "--replace")["error"]


def test_opcodes_of_redis_enterprise(context):
    expiry = b"\xfc" + struct.pack("<q", FAR_MS)
    data = rdb_file(b"\x79\x7f\xff", expiry, b"\x6b\x80\0\1\0\0", rdb_key("a", 1), b"\x6b\5\x79\0", rdb_key("b", 2),
                    header=b"REDIS0012")
    assert imported(context, data)["imported"] == 2
    assert call("MGET", "a", "b") == [b"1", b"2"] and [call("PEXPIRETIME", key) for key in "ab"] == [FAR_MS, -1]


def test_valkey_9_2(context):
    known = b"\x16\1h" + FIELD_WITH_TTL + rdb_key("k", 1)
    assert imported(context, rdb_file(known, header=V81))["imported"] == 2
    assert call("RESTORE", "copy", 0, with_trailer(b"\x16" + FIELD_WITH_TTL, 81)) == b"OK"
    assert [call("HPEXPIRETIME", key, "FIELDS", 1, "f") for key in ("h", "copy")] == [[FAR_MS]] * 2
    assert b"path hash" in shared["target"].call("RESTORE", "routes", 0, with_trailer(b"\x17" + PATHS, 81)).value

    routes = b"\x17" + rdb_string("routes") + PATHS
    named = [{"unsupported": "the path hash type", "count": 1, "first-keys": ["routes"]}]
    refused = imported(context, rdb_file(routes, known, header=V81))
    assert not refused["ok"] and refused["unsupported"] == named and call("KEYS", "*") == [b"own"]
    rest = imported(context, rdb_file(routes, known, header=V81), "--skip-unsupported")
    assert (rest["imported"], rest["unsupported"]) == (2, named) and sorted(call("KEYS", "*")) == [b"h", b"k"]

    assert_refused(context, rdb_file(routes, header=b"VALKEY080"), "type 23, in the key routes")
    assert_refused(context, rdb_file(b"\x18\1s\0", header=V81), "type 24, in the key s")
    assert_refused(context, rdb_file(b"\xf2\0\1\1f", header=V81), "unknown opcode 242")


def test_newer_versions_are_tried(context):
    """Type 22 is a hash with field TTLs, which Redis and Valkey encode differently."""
    of_redis = b"\1\x81" + struct.pack(">q", FAR_MS) + b"\1f\1v"
    for header, fields in ((b"REDIS0017", of_redis), (b"REDIS0099", of_redis), (b"VALKEY082", FIELD_WITH_TTL)):
        assert imported(context, rdb_file(rdb_key("k", 1), b"\x16\1h" + fields, header=header))["imported"] == 2
        assert call("GET", "k") == b"1" and call("HPEXPIRETIME", "h", "FIELDS", 1, "f") == [FAR_MS]
        assert_refused(context, rdb_file(b"\x28\1s\0", header=header), "type 40, in the key s")
        assert_refused(context, rdb_file(b"\xf0\0", header=header), "unknown opcode 240")
    for version, fields in ((17, of_redis), (82, FIELD_WITH_TTL)):
        target = context.server()
        with FakeSource() as source, following(context, target, source) as importer:
            source.payloads["copied"] = with_trailer(b"\x16" + fields, version)
            source.send("NEWCOMMAND copied")
            importer.cut_over()
        assert target.call("HPEXPIRETIME", "copied", "FIELDS", 1, "f").plain() == [FAR_MS]


def test_restore_tries_newer_versions(context):
    for version in (17, 82):
        assert call("RESTORE", "newer", 0, with_trailer(b"\0\1v", version), "REPLACE") == b"OK"
        assert b"type 40" in shared["target"].call("RESTORE", "unknown", 0, with_trailer(b"\x28\0", version)).value


def test_a_followed_path_hash_is_named(context):
    with FakeSource(rdb_file(header=V81)) as source:
        source.payloads["routes"] = with_trailer(b"\x17" + PATHS, 81)
        with following(context, shared["target"], source, "--skip-unsupported") as importer:
            source.send("PHSET routes app FIELDS 1 f v; SET k 1")
            assert [row["first-keys"] for row in importer.cut_over()["unsupported"]] == [["routes"]]
    assert call("KEYS", "*") == [b"k"]
