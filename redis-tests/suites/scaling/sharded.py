"""Several shards on several workers: commands are routed, scattered, gathered and recovered as with one."""

from testbed.harness import durable
from testbed.marks import quick
from testbed.resp import show
from testbed.workloads import concurrent_cases
from testbed.workloads.crash_load import CrashLoad

SHARDED = {"shards": "4", "io-threads": "2"}
shared = {}


def setup(context):
    if not context.is_redis:
        shared["server"] = context.server(SHARDED)


def empty_server(context):
    context.require_capstan()
    shared["server"].call("FLUSHALL")
    return shared["server"]


@quick
def test_increments_are_counted_once_each(context):
    concurrent_cases.increments_are_counted_once_each(empty_server(context))


def test_increments_of_one_connection_grow(context):
    concurrent_cases.increments_of_one_connection_grow(empty_server(context))


def test_watched_keys_make_optimistic_locks(context):
    concurrent_cases.watched_keys_make_optimistic_locks(empty_server(context))


def test_one_winner_of_a_lock(context):
    concurrent_cases.one_winner_of_a_lock(empty_server(context))


def test_what_is_acknowledged_is_seen_by_all(context):
    concurrent_cases.what_is_acknowledged_is_seen_by_all(empty_server(context))


def test_scan_while_others_write(context):
    concurrent_cases.scan_while_others_write(empty_server(context))


def test_keys_of_several_shards(context):
    """Commands with keys in several shards answer as Redis does."""
    context.require_capstan()
    server = context.server(SHARDED)
    keys = ["key:%d" % number for number in range(100)]
    with server.connect() as client:
        assert client.call("MSET", *[word for key in keys for word in (key, key)]).raw == b"+OK\r\n"
        refusal = client.call("MSET", *[word for key in keys for word in (key, "odd")], "one more")
        assert refusal.raw == b"-ERR wrong number of arguments for 'mset' command\r\n", show(refusal)
        assert client.call("MGET", *keys, "none").plain() == [key.encode() for key in keys] + [None]
        assert client.call("EXISTS", *keys, "none").value == client.call("TOUCH", *keys).value == 100
        assert client.call("DBSIZE").value == 100
        assert sorted(client.call("KEYS", "*").plain()) == sorted(key.encode() for key in keys)
        assert client.call("RANDOMKEY").value.startswith(b"key:")
        assert client.call("DEL", *keys[:30]).value == client.call("UNLINK", *keys[30:60]).value == 30
        assert client.call("DBSIZE").value == 40
        assert client.call("COPY", "key:60", "key:61", "REPLACE").value == 1
        assert client.call("LCS", "key:60", "key:61").value == b"key:60"
        assert client.call("MSETNX", "a", "1", "b", "2", "c", "3").value == 1
        assert client.call("BITOP", "OR", "a", "b", "c").value == 1
        assert client.call("WATCH", "a", "b", "c").raw == b"+OK\r\n"
        client.call("MULTI")
        for key in ("a", "b", "c"):
            assert client.call("INCR", key).raw == b"+QUEUED\r\n"
        assert client.call("EXEC").plain() == [4, 3, 4]
        assert client.call("RENAME", "key:60", "{key:60}2").raw == b"+OK\r\n", "a hash tag keeps keys together"
        assert client.call("FLUSHALL").raw == b"+OK\r\n" and client.call("DBSIZE").value == 0


def test_sort_reads_keys_of_any_shard(context):
    """SORT's patterns may name keys of any shard."""
    context.require_capstan()
    server = context.server(SHARDED)
    with server.connect() as client:
        client.call("RPUSH", "{x}l", "1", "2")
        client.call("MSET", "{x}w1", "5", "{x}w2", "4")
        reply = client.call("SORT", "{x}l", "BY", "{x}w*", "GET", "#", "GET", "{x}w*", "STORE", "{x}d")
        assert reply.value == 4 and client.call("LRANGE", "{x}d", "0", "-1").plain() == [b"2", b"4", b"1", b"5"]
        assert client.call("SORT", "{x}l", "BY", "nosort", "GET", "#").plain() == [b"1", b"2"]
        for prefix in ["w"] + ["{%d}w" % number for number in range(30)]:
            client.call("MSET", prefix + "1", "5", prefix + "2", "4")
            assert client.call("SORT_RO", "{x}l", "BY", prefix + "*", "GET", prefix + "*").plain() == [b"4", b"5"]


def test_replies_keep_their_order(context):
    """Replies of other workers' shards come later than one's own, and leave in the order of the requests."""
    context.require_capstan()
    server = context.server(SHARDED)
    with server.connect() as client:
        for _ in range(5):
            commands = []
            for number in range(400):
                commands += [["SET", "k%d" % number, number], ["GET", "k%d" % number], ["ECHO", number]]
            replies = client.pipeline(commands)
            for number in range(400):
                value = b"%d" % number
                assert [r.value for r in replies[3 * number : 3 * number + 3]] == [b"OK", value, value]
        replies = client.pipeline([["SET", "k%d" % n, "v"] for n in range(300)] + [["WAITAOF", "1", "0", "10000"]])
        assert replies[-1].plain() == [1, 0], show(replies[-1])


def test_kill_under_load(context):
    context.require_capstan()
    server = context.server({**durable(context.program, "everysec"), **SHARDED})
    for threads in ("2", "1", "3"):  # a journal's shards belong to other workers in the next start
        with CrashLoad(server) as load:
            goal = context.random.randrange(500, 4000)
            load.wait_for_more(goal)
            server.kill()
        server.directives["io-threads"] = threads
        server.start()
        assert load.check() >= goal
        server.call("FLUSHALL")
