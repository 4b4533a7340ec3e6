"""Import, export, DUMP, RESTORE and MIGRATE, between Capstan and real servers on loopback."""

import os
import random
import shutil
import socket
import subprocess
import threading

from compare.versions import DISPUTED_STREAM_ENTRY, is_newer, loads_streams_of_wrong_length
from testbed.cluster import CALM
from testbed.harness import free_port, info, wait_for
from testbed.marks import quick
from testbed.migration.import_tools import (DEADLINE_S, SOURCE, address, following, other_servers, rdb_file, rdb_key,
                                            rdb_string, with_trailer)
from testbed.migration.rdb_files import rdb_path, save
from testbed.nodes.starts import fails_to_start
from testbed.project.admin_tool import admin, report, succeeds, until_ok
from testbed.workloads.sample_data import FAR_MS, LIBRARY, assert_holds, contents, fill, run_all, value_of

shared = {}


def setup(context):
    context.require_capstan()
    shared["server"] = context.server({"shards": "4", "io-threads": "2"})
    redis = shared["redis"] = context.reference_server(SOURCE)
    fill(redis)
    if is_newer(redis):
        assert redis.call("XDEL", *DISPUTED_STREAM_ENTRY).value == 1
    redis.call("FUNCTION", "LOAD", LIBRARY)
    shared["contents"] = contents(redis)
    shared["file"] = save(redis)


def emptied():
    run_all(shared["server"], [["FLUSHALL"], ["FUNCTION", "FLUSH"]])
    return shared["server"]


def strict_redis(context):
    return context.reference_server({"appendonly": "no", "sanitize-dump-payload": "yes"})


@quick
def test_round_trip(context):
    server, back = emptied(), strict_redis(context)
    done = admin(context, server, "import", shared["file"])
    assert f"Imported {len(shared['contents'])} keys" in done.stdout and "100% loading" in done.stderr, done
    server.restart()
    assert_holds(server, shared["contents"])
    assert succeeds(context, server, "export", rdb_path(back))["keys"] == len(shared["contents"])
    back.crash()
    assert_holds(back, shared["contents"])
    assert back.call("FCALL", "answer", 0).value == 42
    rdb_path(back).unlink()
    command = ["redis-cli", "-h", server.host, "-p", str(server.port), "--rdb", rdb_path(back)]
    subprocess.run(command, check=True, capture_output=True, timeout=DEADLINE_S)
    back.crash()
    assert_holds(back, shared["contents"])
    assert b"cannot replicate" in server.call("SYNC").value


def test_round_trip_through_followers(context):
    cluster, back = context.cluster(directives=CALM), strict_redis(context)
    first, second = cluster.others(cluster.settle())
    until_ok(context, first, "import", "--from", address(shared["redis"]), "--replace")
    for key in ("events", "list:small", "zset:large"):
        cluster.insist(first, "RESTORE", key, 0, shared["redis"].call("DUMP", key).value, "REPLACE")
    until_ok(context, second, "export", rdb_path(back))
    back.crash()
    assert_holds(back, shared["contents"])
    assert b"STRONG" in first.call("CONSISTENCY", "LOCAL", "RESTORE", "s", 0, back.call("DUMP", "events").value).value


def test_target_with_keys(context):
    server = emptied()
    server.call("MSET", "own", 1, "list:small", "another type")
    assert "--replace" in report(context, server, "import", shared["file"])["error"]
    succeeds(context, server, "import", shared["file"], "--dry-run", "--replace")
    assert server.call("DBSIZE").value == 2
    succeeds(context, server, "import", shared["file"], "--merge")
    assert_holds(server, {**shared["contents"], (0, b"own"): (-1, b"1")})
    succeeds(context, server, "import", shared["file"], "--replace")
    assert server.call("EXISTS", "own").value == 0
    for arguments in ([], ["f", "--follow"], ["--from", "x"], ["f", "--merge", "--replace"]):
        assert admin(context, server, "import", *arguments).returncode == 2, arguments


def test_expired_keys_are_counted(context):
    path = shared["file"].with_name("expired")
    past = shared["file"].read_bytes().replace(FAR_MS.to_bytes(8, "little"), (1000).to_bytes(8, "little"))
    path.write_bytes(past[:-8] + bytes(8))  # without a checksum
    assert succeeds(context, emptied(), "import", path)["expired"] == 5
    assert_holds(shared["server"], {key: value for key, value in shared["contents"].items() if value[0] == -1})


def test_damaged_files_change_nothing(context):
    server, good = emptied(), shared["file"].read_bytes()
    server.call("SET", "own", 1)
    path = shared["file"].with_name("damaged")
    for data, problem in [
        (b"", "unexpected end"),
        (good[: len(good) // 2], "unexpected end"),
        (good[:-1], "unexpected end"),
        (good.replace(b"binary name", b"binary game"), "wrong checksum"),
        (good + b"*1\r\n", "append-only"),
        (b"REDIS0099" + good[9:], "wrong checksum"),
        (b"some other file", "not an RDB file"),
        (b"REDIS0010\0\1k\x81" + b"\x7f" * 8, "proto-max-bulk-len, in the key k"),
        (b"REDIS0010\x63\1k", "type 99, in the key k"),
    ]:
        path.write_bytes(data)
        assert problem in report(context, server, "import", path, "--replace")["error"], problem
    assert server.call("KEYS", "*").plain() == [b"own"]


def test_unsupported_content_is_named(context):
    server, redis = emptied(), context.reference_server({"databases": "32"})
    run_all(redis, [["SET", "near", 1], ["SELECT", 20], ["SET", "far", 1]])
    named = [{"unsupported": "databases above 15", "count": 1, "first-keys": ["far"]}]
    refused = report(context, server, "import", save(redis))
    assert not refused["ok"] and refused["unsupported"] == named and not contents(server)
    assert succeeds(context, server, "import", rdb_path(redis), "--skip-unsupported")["unsupported"] == named
    assert list(contents(server)) == [(0, b"near")]


def test_a_first_start_beside_the_files_of_redis_is_refused(context):
    server = context.server(start=False)
    dump, log = rdb_path(server), os.path.join(server.directory, "appendonlydir")
    shutil.copy(shared["file"], dump)
    os.mkdir(log)
    fails_to_start(server, f"capstan-admin -p {server.port} import --from HOST:PORT")
    os.rmdir(log)
    server.directives["daemonize"] = "yes"
    fails_to_start(server, f"capstan-admin -p {server.port} import {dump}.old")
    del server.directives["daemonize"]
    assert os.listdir(server.directory) == ["dump.rdb"]
    dump.rename(f"{dump}.old")
    keys = succeeds(context, server.start(), "import", f"{dump}.old")["imported"]
    assert keys > 0
    shutil.copy(shared["file"], dump)
    before = server.log().count("does not load")
    server.restart()
    assert len(contents(server)) == keys and server.log().count("does not load") == before + 1


def test_follow_until_cut_over(context):
    for diskless in ("yes", "no"):
        server, redis = emptied(), context.reference_server({**SOURCE, "repl-diskless-sync": diskless})
        run_all(redis, [["SET", "session", 1, "EX", 5000], ["RPUSH", "queue", "a", "b"]])
        with following(context, server, redis) as importer:
            assert server.call("PEXPIRETIME", "session").value > FAR_MS, "only the source may expire keys"
            run_all(redis, [["MULTI"], ["INCR", "n"], ["LPOP", "queue"], ["EXEC"], ["SELECT", 3], ["INCR", "n"]])
            wait_for(lambda: server.call("GET", "n").value == b"1", "the write arrives", DEADLINE_S)
            assert redis.call("CLIENT", "KILL", "TYPE", "replica").value == 1
            payload = shared["redis"].call("DUMP", "events").value
            run_all(redis, [["SELECT", 3], ["INCR", "n"], ["EXPIRE", "n", 900], ["SETEX", "s", 900, "px"]])
            run_all(redis, [["RESTORE", "r", 900_000, payload], ["FUNCTION", "LOAD", LIBRARY], ["PSETEX", "x", 1, 1]])
            importer.cut_over()
        assert info(redis)["sync_partial_ok"] == "1"
        assert_holds(server, contents(redis))
        assert server.call("FCALL", "answer", 0).value == 42


def test_follow_names_a_refused_command(context):
    server, redis = emptied(), context.reference_server(SOURCE)
    with following(context, server, redis) as importer:
        run_all(redis, [["SET", "a", 1], ["RENAME", "a", "b"]])
        copied = importer.cut_over()["copied"]
    assert copied == [{"copied-for": "RENAME (several shards)", "count": 1, "first-keys": ["a"]}]
    assert_holds(server, contents(redis))


def test_export_of_a_changing_list(context):
    server, back, done = emptied(), strict_redis(context), threading.Event()
    items = [b"%01000d" % i for i in range(3000)]
    server.call("RPUSH", "ring", *items)

    def rotate():
        with server.connect() as client:
            while not done.is_set():
                client.call("RPOPLPUSH", "ring", "ring")

    writer = threading.Thread(target=rotate)
    writer.start()
    try:
        with server.connect() as abandoned:
            abandoned.call("REPLCONF", "rdb-only", 1)
            abandoned.send("SYNC")
            succeeds(context, server, "export", rdb_path(back))
    finally:
        done.set()
        writer.join()
    back.crash()
    ring = back.call("LRANGE", "ring", 0, -1).plain()
    start = int(ring[0])
    assert ring == items[start:] + items[:start]


def test_payloads_move_both_ways(context):
    with emptied().connect() as ours, strict_redis(context).connect() as theirs:
        for key in shared["redis"].call("KEYS", "*").plain():
            for source, target in ((shared["redis"], ours), (ours, theirs)):
                reply = target.call("RESTORE", "k", FAR_MS, source.call("DUMP", "k" if source is ours else key).value,
                                    "REPLACE", "ABSTTL")
                assert reply.value == b"OK", (key, reply)
                assert value_of(target, "k") == shared["contents"][0, key][1], key
                assert target.call("PEXPIRETIME", "k").value == FAR_MS


def test_old_encodings(context):
    """Ziplists and text scores, which Redis 7 still reads but no longer writes."""
    entries = [b"\1a", b"\xf5", b"\x41\x2c" + b"b" * 300, b"\xfe\x70", b"\xfe\x80", b"\xc0\1\2", b"\xc0\1\xf2"]
    entries += [b"\xf0\1\2\3", b"\xf0\1\2\xf3", b"\xd0\1\2\3\4", b"\x80\0\0\x40\0" + b"c" * 16384, b"\xe0" + b"\1" * 8]
    body, last = b"", b""
    for entry in entries:
        last = (bytes([len(last)]) if len(last) < 254 else b"\xfe" + len(last).to_bytes(4, "little")) + entry
        body += last
    size = len(body) + 11
    header = size.to_bytes(4, "little") + (size - 1 - len(last)).to_bytes(4, "little") + bytes([len(entries), 0])
    ziplist = b"\x80" + size.to_bytes(4, "big") + header + body + b"\xff"
    server, redis = emptied(), strict_redis(context)
    values = [head + ziplist for head in (b"\x0a", b"\x0c", b"\x0d", b"\x0e\1")] + [b"\3\2\1a\x031.5\1b\xff"]
    commands = [["RESTORE", value[0], 0, with_trailer(value)] for value in values]
    assert run_all(redis, commands) == run_all(server, commands)
    assert_holds(server, contents(redis))


def imported(context, data, *options):
    path = shared["file"].with_name("crafted")
    path.write_bytes(data)
    return report(context, emptied(), "import", path, *options)


def test_files_that_redis_loads(context):
    """Zipmaps, and streams whose stored length is wrong."""
    redis = context.reference_server(SOURCE)
    long_value = b"\xfe" + (300).to_bytes(4, "little") + b"\0" + b"v" * 300
    pairs = b"\1a\3\2one..\1b\0\0\4long" + long_value + b"\xff"
    counts = {"z": b"\3", "many": b"\xfe"}
    parts = [b"\x09" + rdb_string(name) + rdb_string(count + pairs) for name, count in counts.items()]
    run_all(redis, [["XADD", "s", f"{i}-9", "f", "v"] for i in (5, 6, 7)])
    stream = redis.call("DUMP", "s").value[:-10]
    assert stream.count(b"\3\7\x09") == 1  # the length and the last ID
    for length in (1, 9):
        parts.append(stream[:1] + rdb_string(length) + stream[1:].replace(b"\3\7\x09", bytes([length, 7, 9])))
    entries = redis.call("XRANGE", "s", "-", "+").raw
    loads_all = loads_streams_of_wrong_length(redis)
    rdb_path(redis).write_bytes(rdb_file(*(parts if loads_all else parts[:len(counts)])))
    redis.crash()
    assert imported(context, rdb_file(*parts))["imported"] == 4
    for key in counts:
        assert value_of(shared["server"], key) == value_of(redis, key)
    for server in [shared["server"]] + [redis] * loads_all:
        assert [server.call("XRANGE", key, "-", "+").raw for key in (1, 9)] == [entries, entries]
    assert run_all(shared["server"], [["HLEN", "z"], ["XLEN", 1], ["XLEN", 9]]) == [3, 3, 3]
    assert "zipmap" in imported(context, rdb_file(b"\x09\1z" + rdb_string(b"\2" + pairs)))["error"]


def test_opcodes_and_types_of_newer_versions(context):
    def kinds(fields):
        return {row["unsupported"]: row["first-keys"] for row in fields["unsupported"]}

    optional, required = (b"\xf3\1" + flags + b"abc\2\5\5\2xy\0" for flags in (b"\1", b"\0"))
    expiry, server = b"\xfc" + FAR_MS.to_bytes(8, "little"), shared["server"]
    assert imported(context, rdb_file(expiry + optional + rdb_key("a", 1), header=b"REDIS0013"))["ok"]
    assert contents(server) == {(0, b"a"): (FAR_MS, b"1")}
    data = rdb_file(required + rdb_key("a", 1), rdb_key("b", 2), header=b"REDIS0013")
    fields = imported(context, data, "--skip-unsupported")
    assert kinds(fields) == {"key metadata of modules": ["a"]} and fields["imported"] == 2
    migration = b"\xf3" + rdb_string("j" * 40) + b"\2\0\5\x7c\x87\x7c\x87"  # slot 15495 has the key a
    assert imported(context, rdb_file(migration, rdb_key("b", 2), header=b"VALKEY080"))["imported"] == 1
    data = rdb_file(migration, rdb_key("a", 1), rdb_key("b", 2), header=b"VALKEY080")
    assert kinds(imported(context, data, "--skip-unsupported")) == {"keys of an unfinished slot migration": ["a"]}
    assert list(contents(server)) == [(0, b"b")]


def test_damaged_payloads(context):
    """With a right checksum, damage either is refused and changes nothing, or yields a key that works."""
    choose, refused = random.Random(1), 0
    keys = ["events", "shorts", "infinite", "hash:small", "list:small", "set:small"]
    bodies = [shared["redis"].call("DUMP", key).value[:-10] for key in keys]
    with emptied().connect() as client:
        for _ in range(400):
            body = bytearray(choose.choice(bodies))
            body[choose.randrange(len(body))] = choose.choice([0, 1, 0x81, 0xFF, choose.randrange(256)])
            _, reply = client.pipeline([["SET", "k", "old"], ["RESTORE", "k", 0, with_trailer(body), "REPLACE"]])
            refused += reply.is_error
            assert reply.value == b"OK" or reply.value.startswith(b"ERR Bad data format"), reply
            assert (value_of(client, "k") == b"old") == reply.is_error
            assert client.call("RESTORE", "k", 0, client.call("DUMP", "k").value, "REPLACE").value == b"OK"
        assert 0 < refused < 400
        for body, problem in [(b"\2\2\1a\1a", b"duplicate"), (b"\1\0", b"empty"), (b"\7\1\0", b"module type")]:
            assert problem in client.call("RESTORE", "new", 0, with_trailer(body)).value


def test_migrate(context):
    server, redis = emptied(), context.reference_server()
    run_all(redis, [["ACL", "SETUSER", "keys", "on", ">secret", "~*", "+@all"], ["SET", "busy", "theirs"]])
    run_all(server, [["SET", "a", 1, "EX", 5000], ["RPUSH", "b", 1, 2], ["SET", "busy", "ours"]])

    def migrate(key, *options, source=server, target=redis, database=0):
        return source.call("MIGRATE", target.host, target.port, key, database, 60_000, *options).value

    assert migrate("missing") == b"NOKEY"
    assert b"WRONGPASS" in migrate("a", "AUTH2", "keys", "wrong")
    assert b"out of range" in migrate("a", database=99)
    assert b"BUSYKEY" in migrate("", "AUTH2", "keys", "secret", "KEYS", "a", "busy", "missing", "b")
    assert server.call("KEYS", "*").plain() == [b"busy"] and 4000 < redis.call("TTL", "a").value < 6000
    assert migrate("busy", "COPY", "REPLACE") == b"OK" and redis.call("GET", "busy").value == b"ours"
    assert migrate("b", source=redis, target=server) == migrate("b", target=server, database=2) == b"OK"
    assert_holds(server, {(0, b"busy"): (-1, b"ours"), (2, b"b"): (-1, [b"1", b"2"])})
    command = ["MIGRATE", redis.host, redis.port, "busy", 0, 1000]
    assert b"transaction" in server.connect().pipeline([["MULTI"], command, ["EXEC"]])[2].raw
    assert b"not allowed" in server.call("EVAL", "return redis.call(unpack(ARGV))", 0, *command).value


def test_migrate_never_loses_a_key(context):
    server, port = emptied(), free_port()
    server.call("SET", "k", "old")
    with socket.create_server(("127.0.0.1", port)) as target, server.connect() as client:
        target.settimeout(DEADLINE_S)
        client.send("MIGRATE", "127.0.0.1", port, "k", 0, 60_000)
        with target.accept()[0] as link:
            server.call("SET", "k", "new")
            for expected in (b"SELECT", b"RESTORE"):
                assert expected in link.recv(1000)
                link.sendall(b"+OK\r\n")
            assert b"MISMATCH" in client.read().value
        assert client.call("MIGRATE", "127.0.0.1", port, "k", 0, 50).value.startswith(b"IOERR")
        target.shutdown(socket.SHUT_RDWR)
        assert b"connecting" in client.call("MIGRATE", "127.0.0.1", port, "k", 0, 60_000).value
    assert server.call("GET", "k").value == b"new"


def check_newer_content(context, server, other):
    lines = """HSET h f v g w; HSET wide f %s; HEXPIRE h 900 FIELDS 1 f; HEXPIRE wide 900 FIELDS 1 f;
        VADD vectors VALUES 1 1 e; ARSET array 3 a 12 1.5 a-longer-string; ARINSERT inserted a;
        XADD once IDMP p i * f v; XNACK events g FAIL IDS 1 2-1""" % ("v" * 100)
    accepted = [words for words in map(str.split, lines.split(";")) if not other.call(*words).is_error]
    lost = {words[1] for words in accepted} & {"vectors", "array", "inserted"}
    rows = succeeds(context, server, "import", save(other), "--replace", "--skip-unsupported")["unsupported"]
    assert {key for row in rows for key in row["first-keys"]} == lost, rows
    for key in {words[1] for words in accepted} - lost:
        assert value_of(server, key) == value_of(other, key), key
    if other.call("EXISTS", "once").value:
        retry = "XADD once IDMP p i * f v".split()
        assert server.call(*retry).raw == other.call(*retry).raw
    live = succeeds(context, server, "import", "--from", address(other), "--replace", "--skip-unsupported")
    assert [row["count"] for row in live["unsupported"]] == [row["count"] for row in rows]


def test_other_versions(context):
    for program in other_servers(context):
        server, other = emptied(), context.server(SOURCE, program=program)
        with following(context, server, other) as importer:
            fill(other)
            importer.cut_over()
        assert server.call("XPENDING", "events", "g").raw == other.call("XPENDING", "events", "g").raw
        expected = contents(other)
        succeeds(context, server, "import", save(other), "--replace")
        assert_holds(server, expected)
        for each in (server, other):
            assert each.call("XDEL", *DISPUTED_STREAM_ENTRY).value == 1
        expected = contents(other)
        succeeds(context, server, "export", rdb_path(other))
        other.crash()
        assert_holds(other, expected)
        check_newer_content(context, server, other)
