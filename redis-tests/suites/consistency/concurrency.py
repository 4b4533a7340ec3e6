"""Many connections at once: every command is atomic, and whoever begins after an acknowledgement sees its effect."""

import threading
import time

from testbed.harness import durable, info, wait_for
from testbed.marks import quick
from testbed.resp import encode
from testbed.workloads import concurrent_cases
from testbed.workloads.concurrent_cases import CONNECTIONS
from testbed.workloads.threads import in_parallel

shared = {}


def setup(context):
    # Several workers where the server has them: connections are spread over them, the data belongs to one.
    shared["server"] = context.server({"io-threads": "3"})


def empty_server():
    shared["server"].call("FLUSHALL")
    return shared["server"]


@quick
def test_increments_are_counted_once_each(context):
    concurrent_cases.increments_are_counted_once_each(empty_server())


def test_increments_of_one_connection_grow(context):
    concurrent_cases.increments_of_one_connection_grow(empty_server())


def test_mset_is_never_seen_half_done(context):
    server, done = empty_server(), threading.Event()
    keys = ["a", "b", "c", "{other}slot", "x" * 700]
    server.call("MSET", *[word for key in keys for word in (key, "0")])

    def write():
        try:
            with server.connect() as client:
                for number in range(1, 3000):
                    client.call("MSET", *[word for key in keys for word in (key, number)])
        finally:
            done.set()

    def read():
        with server.connect() as client:
            while not done.is_set():
                values = set(client.call("MGET", *keys).plain())
                assert len(values) == 1, "half an MSET was seen: %s" % values

    in_parallel(write, *[read] * 4)


def test_transactions_are_isolated(context):
    """Money moves between accounts; no reader, in a transaction or by MGET, ever sees another sum."""
    server, done = empty_server(), threading.Event()
    accounts = ["account:%d" % number for number in range(10)]
    server.call("MSET", *[word for account in accounts for word in (account, "100")])

    def move(seed):
        def body():
            with server.connect() as client:
                for step in range(150):
                    source, target = accounts[(seed * 7 + step) % 10], accounts[(seed + step * 3 + 1) % 10]
                    replies = client.pipeline([["MULTI"], ["DECRBY", source, "5"], ["INCRBY", target, "5"], ["EXEC"]])
                    assert not replies[-1].is_error and len(replies[-1].value) == 2, replies[-1]

        return body

    def read():
        with server.connect() as client:
            while not done.is_set():
                total = sum(int(value) for value in client.call("MGET", *accounts).plain())
                assert total == 1000, "the sum is %d" % total
                *_, last = client.pipeline([["MULTI"], *[["GET", account] for account in accounts], ["EXEC"]])
                total = sum(int(value) for value in last.plain())
                assert total == 1000, "the sum in a transaction is %d" % total

    def all_moves():
        try:
            in_parallel(*[move(seed) for seed in range(8)])
        finally:
            done.set()

    in_parallel(all_moves, read, read)


def test_watched_keys_make_optimistic_locks(context):
    concurrent_cases.watched_keys_make_optimistic_locks(empty_server())


def test_one_winner_of_a_lock(context):
    concurrent_cases.one_winner_of_a_lock(empty_server())


def test_what_is_acknowledged_is_seen_by_all(context):
    concurrent_cases.what_is_acknowledged_is_seen_by_all(empty_server())


def test_writes_of_other_connections_are_seen_at_once(context):
    """Connection after connection, in turn: SET on one, GET on the next."""
    server = empty_server()
    clients = [server.connect() for _ in range(CONNECTIONS)]
    for number in range(2000):
        writer, reader = clients[number % CONNECTIONS], clients[(number * 5 + 1) % CONNECTIONS]
        assert writer.call("SET", "k%d" % (number % 7), number).raw == b"+OK\r\n"
        assert reader.call("GET", "k%d" % (number % 7)).value == b"%d" % number


def test_flushes_among_writes(context):
    server = empty_server()

    def write(seed):
        def body():
            with server.connect() as client:
                for number in range(100):
                    client.pipeline([["SET", "k%d:%d" % (seed, number * 20 + each), "v"] for each in range(20)])

        return body

    def flush():
        with server.connect() as client:
            for number in range(30):
                assert client.call("FLUSHALL", *(["ASYNC"] if number % 2 else [])).raw == b"+OK\r\n"

    in_parallel(flush, *[write(seed) for seed in range(6)])
    with server.connect() as client:
        keys = client.call("KEYS", "*").plain()
        assert len(keys) == len(set(keys)) == client.call("DBSIZE").value
        assert client.call("EXISTS", "none", *keys).value == len(keys)
        client.call("FLUSHALL")
        assert client.call("DBSIZE").value == 0 and client.call("KEYS", "*").plain() == []


def test_scan_while_others_write(context):
    concurrent_cases.scan_while_others_write(empty_server())


# -- expiry ----------------------------------------------------------------------------------------------------------


def test_expired_keys_are_removed_by_themselves(context):
    server = empty_server()
    with server.connect() as client:
        expired = int(info(client, "stats")["expired_keys"])
        client.pipeline([["SET", "k%d" % number, "v" * 100, "PX", "100"] for number in range(2000)])
        client.call("SET", "lasting", "v")
        wait_for(lambda: client.call("DBSIZE").value == 1, "nobody looks, and the expired keys go", 30.0)
        assert int(info(client, "stats")["expired_keys"]) - expired == 2000
        assert client.call("KEYS", "*").plain() == [b"lasting"]


def test_no_read_after_the_expiry(context):
    """Kept to the millisecond: nobody reads a value after the server's clock has passed its expiry."""
    server = empty_server()

    def now_ms(client):
        seconds, microseconds = client.call("TIME").plain()
        return int(seconds) * 1000 + int(microseconds) // 1000

    with server.connect() as client:
        for _ in range(20):
            expiry = now_ms(client) + 20
            client.call("SET", "k", "v", "PXAT", expiry)
            while True:
                before = now_ms(client)
                value = client.call("GET", "k").value
                after = now_ms(client)
                assert value is not None or after >= expiry, "gone %d ms too early" % (expiry - after)
                assert value is None or before <= expiry, "read %d ms too late" % (before - expiry)
                if value is None:
                    break


def test_expiry_while_the_server_is_down(context):
    server = context.server(durable(context.program, "always"))
    with server.connect() as client:
        client.call("SET", "short", "v", "PX", "300")
        client.call("SET", "long", "v", "EX", "100000")
        server.kill()
    deadline = time.time() + 0.4
    wait_for(lambda: time.time() > deadline, "the expiry has passed")
    server.start()
    with server.connect() as client:
        assert client.call("MGET", "short", "long").plain() == [None, b"v"]
        assert client.call("TTL", "short").value == -2 and client.call("SET", "short", "new", "XX").is_null
        wait_for(lambda: client.call("DBSIZE").value == 1, "the expired key is removed")


LARGE = 30000  # elements: more than are replied in one turn
# How an element is added to a collection and its oldest one taken out, how it is read whole, and the elements' numbers
# in the reply.
COLLECTIONS = {
    "set": (["SADD", "{key}", "{new}"], ["SREM", "{key}", "{old}"], ["SMEMBERS", "{key}"], 1),
    "hash": (["HSET", "{key}", "{new}", "v"], ["HDEL", "{key}", "{old}"], ["HGETALL", "{key}"], 2),
    "list": (["RPUSH", "{key}", "{new}"], ["LPOP", "{key}"], ["LRANGE", "{key}", "0", "-1"], 1),
    "sorted set": (["ZADD", "{key}", "1", "{new}"], ["ZREM", "{key}", "{old}"], ["ZRANGE", "{key}", "0", "-1"], 1),
}


def test_large_collections_are_read_as_they_were_at_one_time(context):
    server = empty_server()
    for kind, (add, take, read, words) in COLLECTIONS.items():

        def command(template, new=0, kind=kind):
            return [word.format(key=kind, new=new, old=new - LARGE) for word in template]

        with server.connect() as client:
            client.pipeline([command(add, number) for number in range(LARGE)])
        done = threading.Event()

        def write(command=command, add=add, take=take, done=done):
            with server.connect() as client:
                number = LARGE
                while not done.is_set():
                    client.pipeline([["MULTI"], command(add, number), command(take, number), ["EXEC"]])
                    number += 1
            assert number > LARGE + 1, "nothing was written meanwhile"

        def read_whole(command=command, read=read, words=words, done=done):
            try:
                with server.connect() as client:
                    for _ in range(10):
                        numbers = sorted(int(reply.value) for reply in client.call(*command(read)).value[::words])
                        assert numbers == list(range(numbers[0], numbers[0] + LARGE)), "of several times"
            finally:
                done.set()

        in_parallel(write, read_whole)


def test_a_large_collection_may_expire_while_it_is_read(context):
    with empty_server().connect() as client:
        client.call("SADD", "s", *range(LARGE))
        client.call("PEXPIRE", "s", 60)
        sizes = [len(reply.value) for reply in client.pipeline([["SMEMBERS", "s"]] * 60)]
    assert set(sizes) <= {LARGE, 0} and sizes == sorted(sizes, reverse=True), sizes


def test_stop_while_large_keys_are_read(context):
    """Which takes several turns, and holds the key until the reply is whole."""
    server = context.server()
    with server.connect() as client:
        client.call("SADD", "large", *range(100_000))
        for _ in range(5):
            server.connect().send_raw(encode("SMEMBERS", "large") * 5)
        client.call("SMEMBERS", "large")  # one of many that are under way
    assert server.terminate() == 0, server.log()[-2000:]
