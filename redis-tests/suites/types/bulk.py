"""Commands on large collections on one node: they work in slices, and still take effect atomically."""

import tempfile

from testbed.backup.backup_tools import PATIENCE_S, address, assert_same, dump, run_all, succeed
from testbed.backup.standby_links import catch_up, link
from testbed.clients.caching_client import CachingClient
from testbed.cluster import error_word, local, strong
from testbed.datatypes.bulk_writes import (add, events_until_now, in_progress, random_commands, set_applying,
                                           sliced_server, unsigned_zeros, wait_for_in_progress)
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.storage.data_files import data_file, flip, incompressible, maintain

IO_THREADS = 2


@quick
def test_same_replies_data_and_events_as_redis(context):
    events = {"notify-keyspace-events": "EAn"}
    servers = [sliced_server(context, cache_memory="1mb", dirty_memory="256kb", **events),
               context.reference_server(events)]
    for _ in range(40 if context.deep else 4):
        commands, results = list(random_commands(context.random, 40)), []
        for server in servers:
            with server.connect(timeout=PATIENCE_S) as client, server.connect() as subscriber:
                subscriber.call("PSUBSCRIBE", "__keyevent@*")
                replies = [reply.plain() for reply in client.pipeline(commands)]
                results.append((replies, events_until_now(server, subscriber)))
        for command, ours, theirs in zip(commands, results[0][0], unsigned_zeros(results[1][0])):
            unordered = command[0] in ("SUNION", "SINTER", "SDIFF")
            assert sorted(ours) == sorted(theirs) if unordered else ours == theirs, command[:8]
        assert results[0][1] == results[1][1]
        servers[0].crash()
        assert_same(dump(servers[0]), {key: unsigned_zeros(value) for key, value in dump(servers[1]).items()})
    wait_for_in_progress(0, servers[0])


def test_streams_and_long_values(context):
    server = sliced_server(context)
    run_all(server, [("XADD", "stream", "*", "n", n) for n in range(100)] + [
        ("XGROUP", "CREATE", "stream", "g", 0),
        ("XREADGROUP", "GROUP", "g", "c", "COUNT", 40, "STREAMS", "stream", ">")])
    run_all(server, [("RPUSH", "list", context.random.randbytes(150_000)) for _ in range(20)])
    before = dump(server)
    set_applying(False, server)
    run_all(server, [("MOVE", "stream", 5), ("CONFIG", "SET", "bulk-threshold", 8192), ("MOVE", "list", 5)])
    wait_for_in_progress(2, server)
    set_applying(True, server)
    assert_same(dump(server), {(5, key): value for (_, key), value in before.items()})


def test_no_command_sees_a_partial_key(context):
    server = sliced_server(context, strong_timeout="1")
    set_applying(False, server)
    run_all(server, [add("hash", "from", range(200)), ("RENAME", "from", "to"), ("RPUSH", "names", "to")])
    run_all(server, [("SET", "to", "other database")], database=5)
    script = ("EVAL", "redis.call('INCR', 'runs') return redis.pcall('HLEN', 'to')", 0)
    sort = ("SORT", "names", "BY", "nosort", "GET", "*->199")
    with server.connect() as client:
        for command in (("HLEN", "to"), local("HGET", "to", 1), ("HSET", "to", 1, 1), ("DUMP", "to"), ("WATCH", "to"),
                        ("EXPIRE", "to", 99), ("RENAME", "to", "x"), script, sort):
            assert error_word(client.call(*command)) == "TRYAGAIN", command
        for command in (("HLEN", "to"), script, sort):
            assert error_word(client.pipeline([("MULTI",), ("INCR", "runs"), command, ("EXEC",)])[-1]) == "TRYAGAIN"
        replies = client.pipeline([("EXISTS", "from", "runs"), ("TYPE", "to"), ("KEYS", "t*"), ("DBSIZE",)])
        assert [reply.plain() for reply in replies] == [0, b"hash", [b"to"], 2]
        client.call("CONFIG", "SET", "strong-timeout", 600_000)
        for command in (("MULTI",), ("INCR", "runs"), script, sort):
            client.call(*command)
        client.send("EXEC")
        set_applying(True, server)
        assert client.read().plain() == [1, 200, [b"199"]] and client.call("GET", "runs").plain() == b"2"


def test_deletion_and_expiry_cancel_the_rest(context):
    server = sliced_server(context)
    set_applying(False, server)
    for removal in (("DEL", "to"), ("FLUSHDB",), ("FLUSHALL",), None):
        run_all(server, [add("set", "from", range(100)), ("PEXPIRE", "from", 600_000 if removal else 300),
                         ("COPY", "from", "to", "REPLACE")])
        if removal:
            run_all(server, [("SET", "to", 1), ("FLUSHDB",)], database=5)
            wait_for_in_progress(1, server)
            server.call(*removal)
        wait_for_in_progress(0, server)
    set_applying(True, server)
    assert run_all(server, [("SADD", "to", "new"), ("SMEMBERS", "to")])[1] == [b"new"]


def test_an_expired_source_counts_as_empty(context):
    server = sliced_server(context)
    run_all(server, [("DEBUG", "SET-ACTIVE-EXPIRE", 0), add("set", "large", range(100))])
    for command in (("SUNIONSTORE", "to"), ("ZDIFFSTORE", "to", 2)):
        run_all(server, [("SADD", "expired", 1, "x"), ("PEXPIRE", "expired", 1), ("DEBUG", "SLEEP", 0.01)])
        assert server.call(*command, "large", "expired").plain() == 100


def test_counts_with_a_limit(context):
    server = sliced_server(context)
    run_all(server, [add("set", "a", range(500)), add("set", "b", range(495, 1000))])
    for name in ("SINTERCARD", "ZINTERCARD"):
        counts = run_all(server, [(name, 2, "a", key, "LIMIT", limit) for key in "ab" for limit in (1, 9, 1 << 62)])
        assert counts == [1, 9, 500, 1, 5, 5]


def test_chunks_cause_no_invalidations(context):
    server = sliced_server(context)
    with server.connect(3) as connection:
        client = CachingClient(connection)
        client.call("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "t")
        run_all(server, [add("set", "from", range(200)), ("RENAME", "from", "to"), ("SCARD", "to"), ("SET", "tail", 1)])
        wait_for(lambda: any(b"tail" in keys for _, keys in client.poll()), "the last invalidation", PATIENCE_S)
        assert sum(keys.count(b"to") for _, keys in client.pushes) in (1, 2)


def test_eviction_of_the_source_and_the_destination(context):
    server = sliced_server(context, maxmemory="1mb", maxmemory_policy="volatile-lru", overload_timeout="600000")
    members = ["%0150d" % n for n in range(4000)]
    set_applying(False, server)
    run_all(server, [add("set", "from", members), ("EXPIRE", "from", 5000)])
    with server.connect(timeout=PATIENCE_S) as copier:
        copier.send("COPY", "from", "to")
        wait_for(lambda: in_progress(server), "the COPY has begun", PATIENCE_S, 0.001)
        run_all(server, [("SETRANGE", "persistent", 900_000, "x")])
        assert copier.read().plain() in (0, 1)
        set_applying(True, server)
        wait_for(lambda: copier.call("KEYS", "*").plain() == [b"persistent"], "both are evicted", PATIENCE_S)
    run_all(server, [("FLUSHALL",), add("set", "from", members),
                     ("EXPIRE", "from", 5000), ("COPY", "from", "to"), ("PERSIST", "from")])
    wait_for(lambda: server.call("DBSIZE").plain() == 1, "one is evicted", PATIENCE_S)
    assert sorted(run_all(server, [("SCARD", "from"), ("SCARD", "to")])) == [0, 4000]
    wait_for_in_progress(0, server)


def test_blocked_and_watching_clients(context):
    server = sliced_server(context)
    with server.connect() as popper, server.connect() as mover, server.connect() as client:
        popper.send("BRPOP", "to", 0)
        mover.send("BLMOVE", "inbox", "to", "LEFT", "LEFT", 0)
        wait_for(lambda: info(client, "clients")["blocked_clients"] == "2", "both wait", PATIENCE_S)
        client.call("WATCH", "to")
        set_applying(False, server)
        run_all(server, [add("list", "from", range(100)), ("RENAME", "from", "to"), ("RPUSH", "inbox", "moved")])
        assert client.pipeline([("MULTI",), ("SET", "k", 1), ("EXEC",)])[-1].is_null
        assert error_word(client.call(*strong(1, "LLEN", "to"))) == "TRYAGAIN"
        set_applying(True, server)
        assert popper.read().plain() == [b"to", b"99"] and mover.read().plain() == b"moved"
        assert client.call("LRANGE", "to", 0, -1).plain() == [b"moved", *(b"%d" % n for n in range(99))]


def test_concurrent_commands_on_the_same_keys(context):
    server = sliced_server(context, io_threads="2")
    run_all(server, [add("set", "a", range(100)), add("set", "b", range(100, 200))])
    clients = [server.connect(timeout=PATIENCE_S) for _ in range(4)]
    for number, client in enumerate(clients):
        own, other = "ab" if number % 2 else "ba"
        for step in range(5):
            client.send("SADD", own, 200 + number * 5 + step)
            client.send("SUNIONSTORE", own, own, other)
            client.send("COPY", own, "copy", "DB", 5, "REPLACE")
    for client in clients:
        with client:
            replies = [client.read().plain() for _ in range(15)]
            assert min(replies[1::3]) > 200 and replies[2::3] == [1] * 5
    assert len(server.call("SUNION", "a", "b").plain()) == 220
    assert run_all(server, [("SCARD", "copy")], database=5)[0] > 200


def test_a_source_that_changes_is_read_again(context):
    """A script that does not declare its key passes the locks, as a weak write from another node does."""
    server = sliced_server(context)
    rotate = ("EVAL", "return redis.call('LMOVE', 'ring', 'ring', 'LEFT', 'RIGHT')", 0)
    run_all(server, [add("list", "ring", range(2000))])
    with server.connect(timeout=PATIENCE_S) as copier, server.connect() as client:
        for changes in (1, 1, 20):
            copier.send("COPY", "ring", "copy", "REPLACE")
            for _ in range(changes):
                in_progress(server)  # lets a few slices pass
                assert not client.call(*rotate).is_error
            assert copier.read().plain() == 1
            copy = [int(item) for item in copier.call("LRANGE", "copy", 0, -1).plain()]
            assert copy == [(copy[0] + n) % 2000 for n in range(2000)]
    wait_for_in_progress(0, server)


def test_a_damaged_chunk_does_not_expose_a_partial_key(context):
    server = sliced_server(context, scrub_rate="0", strong_timeout="600000")
    set_applying(False, server)
    items = [incompressible(9, n) for n in range(1000)]
    run_all(server, [add("list", "from", items), ("RENAME", "from", "to")])
    server.terminate()
    flip(data_file(server), items[900][2:7])
    assert error_word(server.start().call("LLEN", "to")) == "CORRUPT"
    assert maintain(server, "SCRUB")["lost-ranges"] == 1
    assert error_word(server.restart().call("LLEN", "to")) == "CORRUPT"
    assert run_all(server, [("DEL", "to"), ("RPUSH", "to", "new")]) == [1, 1]


def test_crashes_leave_one_whole_key(context):
    server = sliced_server(context, dirty_memory="256kb")
    run_all(server, [add("zset", "a", range(2000))])
    expected = list(dump(server).values())
    for _ in range(40 if context.deep else 5):
        with server.connect() as client:
            for _ in range(500):
                client.send("RENAME", *context.random.sample("ab", 2))
            wait_for(lambda: in_progress(server), "a RENAME has begun", PATIENCE_S, 0.001)
            for _ in range(context.random.randrange(4)):
                server.call("SAVE")
            server.crash()
        assert list(dump(server).values()) == expected
        wait_for_in_progress(0, server)


def test_a_promoted_standby_completes_the_write(context):
    source, target = sliced_server(context, shards="2"), sliced_server(context)
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        run_all(source, [add("set", "{a}1", range(300)), ("COPY", "{a}1", "{a}2"), ("SCARD", "{a}2")])
        set_applying(False, source)
        run_all(source, [("RENAME", "{a}1", "{a}3")])
        catch_up(tool, source, target)
    assert target.call("SCARD", "{a}2").plain() == 300
    assert error_word(target.call(*strong(1, "SCARD", "{a}3"))) == "TRYAGAIN"
    assert run_all(target, [("CAPSTAN", "PROMOTE")]) == [b"OK"]
    set_applying(True, source)
    assert_same(dump(target), dump(source))


def test_a_restored_backup_completes_the_write(context):
    source, target = sliced_server(context, shards="2"), sliced_server(context, shards="3")
    set_applying(False, source)
    run_all(source, [add("zset", "{a}from", range(300)), ("RENAME", "{a}from", "{a}to"),
                     add("list", "list", range(300)), ("LTRIM", "list", 100, 110)])
    wait_for_in_progress(2, source)
    with tempfile.TemporaryDirectory() as store:
        succeed(context, "backup", "--from", address(source), "--to", store, "--load-percent", 100)
        succeed(context, "restore", "--from", store, "--to", address(target))
    set_applying(True, source)
    assert_same(dump(target), dump(source))
    assert run_all(target, [("ZCARD", "{a}to"), ("LLEN", "list")]) == [300, 11]
