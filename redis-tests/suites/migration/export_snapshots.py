"""An RDB file from capstan-admin export or from SYNC is a snapshot."""

import contextlib
import itertools
import pathlib
import socket
import subprocess

from testbed.backup.backup_tools import address, assert_same, attempt, dump, repeatedly, run_all, succeed
from testbed.cluster import DEADLINE_S, local
from testbed.harness import wait_for
from testbed.load import Load
from testbed.machines.small_nodes import MIB, SmallNodes
from testbed.marks import quick
from testbed.migration.import_tools import run_import
from testbed.nodes.resharding import merge, split

IO_THREADS = 2
ACCOUNTS = [f"account:{number}" for number in range(40)]
FILLER = [("SET", f"filler:{number}", "x" * 4000) for number in range(400)]
RULES = 'highest lua "return math.max(ARGV[1], ARGV[2])" ; open manual'


@contextlib.contextmanager
def writing(server, step):
    """Repeats the commands that step(number) returns."""
    numbers, done = itertools.count(), []

    def write(client):
        assert not any(reply.is_error for reply in client.pipeline(step(next(numbers))))
        done.append(True)

    with Load().client([server], write, pause_s=0.002, timeout=DEADLINE_S) as load:
        load.wait_until(lambda: done, "the first write")
        yield


def export_into(context, source, target):
    path = pathlib.Path(target.root, "dump.rdb")
    succeed(context, "-h", source.host, "-p", source.port, "export", path)
    assert [each.name for each in path.parent.glob("dump.rdb*")] == ["dump.rdb"]
    assert run_import(context, target, path, "--replace")["ok"]


def transfer(number):
    source, target = ACCOUNTS[number % len(ACCOUNTS)], ACCOUNTS[number * 7 % 39]
    return [("MULTI",), ("DECRBY", source, number), ("INCRBY", target, number), ("INCR", "transfers"),
            ("RENAME", f"token:{number}", f"token:{number + 1}"), ("EXEC",)]


@quick
def test_transactions_across_shards_stay_whole(context):
    source, target = context.server({"shards": 4}), context.server()
    run_all(source, [*FILLER, ("SET", "token:0", "t"), *[("SET", account, 0) for account in ACCOUNTS]])
    with writing(source, transfer):
        export_into(context, source, target)
        command = ["redis-cli", "-p", str(source.port), "--rdb", f"{target.root}/cli.rdb"]
        cli = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S)
    assert sum(map(int, target.call("MGET", *ACCOUNTS).plain())) == 0
    assert target.call("KEYS", "token:*").plain() == [b"token:" + target.call("GET", "transfers").value]
    assert target.call("DBSIZE").value == len(FILLER) + len(ACCOUNTS) + 2
    assert cli.returncode != 0 and "capstan-admin export" in cli.stderr, cli


def test_an_export_goes_on_through_splits_and_merges(context):
    source, target = context.server({"shards": 2}), context.server()
    run_all(source, [("SET", f"key:{number}", context.random.randbytes(4000)) for number in range(4000)])
    with repeatedly(context, lambda _: merge(source, 0, split(source, 0))):
        export_into(context, source, target)
    assert_same(dump(target), dump(source))


def test_a_cluster_exports_every_type_and_the_resolved_siblings(context):
    cluster = context.cluster(3, {"shards": 2})
    cluster.settle()
    first, second, _ = cluster.nodes
    target = context.server()
    run_all(first, [
        *FILLER, ("CAPSTAN", "CONFIG", "SET", "resolve", RULES), ("HSET", "hash", "f", 1, "g", 2),
        ("HPEXPIRE", "hash", 10**9, "FIELDS", 1, "f"), ("ZADD", "zset", 1, "a"), ("SADD", "set", "a"),
        ("XADD", "stream", "1-1", "f", "v"), ("XGROUP", "CREATE", "stream", "g", 0), ("RPUSH", "list", 1, 2),
        ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "stream", ">"), ("JSON.SET", "json", "$", '{"a":[1]}'),
        ("JSON.ARRAPPEND", "json", "$.a", 2), ("BF.ADD", "filter", "a"), ("SET", "ttl", 1, "EX", 10**6),
        ("FUNCTION", "LOAD", "#!lua name=lib\nredis.register_function('f', function() return 1 end)")])
    run_all(first, [("SET", "swapped", 1), ("SWAPDB", 3, 4)], database=3)

    def write_siblings(key):
        cluster.isolate(second)
        run_all(second, [local("SET", key, 9)])
        run_all(first, [local("SET", key, 1)])
        cluster.heal()
        for node in cluster.nodes:
            wait_for(lambda: len(run_all(node, [local("SIBLINGS", key)])[0][1]) == 2, "the siblings meet", DEADLINE_S)
        cluster.settle()

    def overwrite(_):
        return [local("SET", "busy", "same")]

    write_siblings("highest")
    with writing(first, overwrite):
        export_into(context, second, target)
    assert target.call("GET", "highest").value == b"9"
    succeed(context, "-h", first.host, "-p", first.port, "compare", "--with", address(target))
    write_siblings("open")
    with writing(first, overwrite):
        error = attempt(context, "-h", second.host, "-p", second.port, "export", f"{target.root}/open.rdb")["error"]
    assert "CONFLICT" in error and '"open"' in error, error
    assert not list(pathlib.Path(target.root).glob("open.rdb*"))


def test_a_huge_key_that_keeps_changing(context):
    """The small node cannot read the list with one request."""
    with SmallNodes(context, 64) as nodes:
        source, target = nodes.single(), context.server()
        for number in range(20):
            run_all(source, [("RPUSH", "list", b"%02d" % number + b"v" * MIB)])
        with writing(source, lambda number: [("LSET", "list", 0, number)]):
            export_into(context, source, target)
    assert target.call("LLEN", "list").value == 20 and target.call("LINDEX", "list", 19).value == b"19" + b"v" * MIB


def test_sync_fails_after_a_write_but_not_after_an_expiry(context):
    server = context.server({"shards": 2})
    run_all(server, [("SET", number, context.random.randbytes(MIB)) for number in range(16)])

    def sync(meanwhile):
        with socket.create_connection((server.host, server.port), DEADLINE_S) as reader, reader.makefile("rb") as file:
            reader.sendall(b"REPLCONF rdb-only 1\r\nSYNC\r\nQUIT\r\n")
            assert file.readline() == b"+OK\r\n"
            end_mark = file.readline().strip().removeprefix(b"$EOF:")
            meanwhile()
            data = file.read()
            return end_mark in data, b"use capstan-admin export" in data[-200:]

    def await_expiry():
        run_all(server, [("EVAL", "return 1", 0)])
        wait_for(lambda: server.call("DBSIZE").value == 16, "the key expires", DEADLINE_S)

    run_all(server, [("SET", "brief", 1, "PX", 600)])
    assert sync(await_expiry) == (True, False)
    assert sync(lambda: run_all(server, [("SET", "new", 1), ("DEL", "new")])) == (False, True)
