"""CONSISTENCY STRONG ID: a command takes effect at most once, and answers the same when it comes again."""

import itertools

from testbed.cluster import APPLIED, CALM, DEADLINE_S, outcome
from testbed.harness import durable, info, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.resp import Closed, show

STALL_TIMEOUT = 0

shared = {}


def setup(context):
    if not context.is_redis:
        shared["server"] = context.server({"shards": 4})


def fresh(context, protocol=2):
    context.require_capstan()
    client = shared["server"].connect(protocol)
    assert client.call("FLUSHALL").value == b"OK"
    return client


def once(client, name, serial, *command):
    return client.call("CONSISTENCY", "STRONG", "ID", name, serial, *command)


def expect(reply, raw):
    assert reply.raw == raw, show(reply)


def expect_error(reply, word):
    assert reply.is_error and word in reply.value, show(reply)


@quick
def test_a_repetition_has_no_effect(context):
    client = fresh(context)
    for _ in range(3):
        expect(once(client, "a", 1, "INCR", "n"), b":1\r\n")
    expect(once(client, "a", 2, "INCR", "n"), b":2\r\n")
    expect(once(client, "b", 1, "INCR", "n"), b":3\r\n")  # another client
    expect(once(client, "a", 2, "INCR", "n"), b":2\r\n")
    expect_error(once(client, "a", 1, "INCR", "n"), b"older than 2")
    expect(client.call("GET", "n"), b"$1\r\n3\r\n")
    # Numbers may be left out.
    expect(once(client, "a", 900, "APPEND", "n", "x"), b":2\r\n")
    expect(once(client, "a", 900, "APPEND", "n", "x"), b":2\r\n")


def test_what_has_no_effect_is_remembered_too(context):
    client = fresh(context)
    expect(once(client, "r", 1, "GET", "k"), b"$-1\r\n")
    client.call("SET", "k", "v")
    expect(once(client, "r", 1, "GET", "k"), b"$-1\r\n")
    expect(once(client, "r", 2, "GET", "k"), b"$1\r\nv\r\n")
    expect_error(once(client, "r", 3, "INCR", "k"), b"not an integer")
    client.call("SET", "k", "1")
    expect_error(once(client, "r", 3, "INCR", "k"), b"not an integer")
    expect(client.call("GET", "k"), b"$1\r\n1\r\n")


def test_a_flush_does_not_forget(context):
    client = fresh(context)
    expect(once(client, "f", 1, "INCR", "n"), b":1\r\n")
    client.call("FLUSHALL")
    expect(once(client, "f", 1, "INCR", "n"), b":1\r\n")
    assert client.call("EXISTS", "n").value == 0
    assert client.call("DBSIZE").value == 0 and client.call("KEYS", "*").value == []


def test_commands_over_several_shards(context):
    client = fresh(context)
    names = ["k%d" % n for n in range(20)]
    pairs = [word for name in names for word in (name, "first")]
    expect(once(client, "s", 1, "MSET", *pairs), b"+OK\r\n")
    client.call("DEL", *names[:10])
    expect(once(client, "s", 1, "MSET", *pairs), b"+OK\r\n")
    assert client.call("MGET", *names).plain() == [None] * 10 + [b"first"] * 10
    expect(once(client, "s", 2, "DEL", *names), b":10\r\n")
    expect(once(client, "s", 2, "DEL", *names), b":10\r\n")


def exec_once(client, name, serial, *commands):
    client.call("MULTI")
    for command in commands:
        client.call(*command)
    return once(client, name, serial, "EXEC")


def test_transactions(context):
    client = fresh(context)
    commands = [["INCR", "{t}n"], ["GET", "{t}n"], ["SET", "{t}k", "v"]]
    for _ in range(2):
        assert exec_once(client, "t", 1, *commands).plain() == [1, b"1", b"OK"]
    assert exec_once(client, "t", 2, *commands).plain() == [2, b"2", b"OK"]
    expect_error(exec_once(client, "t", 1, *commands), b"older than 2")
    expect_error(exec_once(client, "t", 2, *commands[:2]), b"another one")
    assert client.call("GET", "{t}n").value == b"2"


def test_an_aborted_transaction_stays_aborted(context):
    client = fresh(context)
    with shared["server"].connect() as other:
        client.call("WATCH", "w")
        other.call("SET", "w", "changed")
    assert exec_once(client, "w", 1, ["SET", "w", "mine"]).is_null
    assert exec_once(client, "w", 1, ["SET", "w", "mine"]).is_null
    client.call("WATCH", "w")
    assert exec_once(client, "w", 2, ["SET", "w", "mine"]).plain() == [b"OK"]
    # The key that is watched changed by the very transaction that comes again.
    client.call("WATCH", "w")
    assert exec_once(client, "w", 2, ["SET", "w", "mine"]).plain() == [b"OK"]


def test_another_command_does_not_get_the_reply(context):
    client = fresh(context)
    expect(once(client, "o", 1, "SET", "a", "1"), b"+OK\r\n")
    expect_error(once(client, "o", 1, "SET", "a", "2"), b"another one")
    expect_error(once(client, "o", 1, "MGET", "a", *range(20)), b"another one")  # also of other shards
    assert exec_once(client, "o", 2, ["SET", "a", "3"], ["GET", "a"]).plain() == [b"OK", b"3"]
    expect_error(once(client, "o", 2, "GET", "a"), b"another one")
    expect_error(exec_once(client, "o", 2, ["SET", "a", "4"], ["GET", "a"]), b"another one")
    expect(client.call("GET", "a"), b"$1\r\n3\r\n")


def test_a_command_that_waits_beside_an_aborted_transaction(context):
    client = fresh(context)
    with shared["server"].connect() as waits, shared["server"].connect() as other:
        waits.send("CONSISTENCY", "STRONG", "ID", "beside", 1, "BLPOP", "{b}list", 0)
        wait_for(lambda: info(other, "clients")["blocked_clients"] == "1", "it waits")
        client.call("WATCH", "{b}k")
        other.call("SET", "{b}k", "changed")
        assert exec_once(client, "beside", 1, ["GET", "{b}k"]).is_null
        expect(other.call("RPUSH", "{b}list", "x"), b":1\r\n")
        expect_error(waits.read(), b"another one")
        expect(other.call("LPOP", "{b}list"), b"$1\r\nx\r\n")


def test_who_waits_twice_gets_the_same_element(context):
    """A client that has lost its connection sends the command again while the first one still waits."""
    client = fresh(context)
    with shared["server"].connect() as lost, shared["server"].connect() as again:
        for number, each in enumerate((lost, again), 1):
            each.send("CONSISTENCY", "STRONG", "ID", "twice", 1, "BLPOP", "list", 0)
            wait_for(lambda number=number: info(client, "clients")["blocked_clients"] == str(number), "it waits")
        expect(client.call("RPUSH", "list", "x"), b":1\r\n")
        assert lost.read().plain() == again.read().plain() == [b"list", b"x"]


def wait_until_blocked(node, count=1):
    with node.connect() as client:
        wait_for(lambda: info(client, "clients")["blocked_clients"] == str(count), "%d wait" % count, DEADLINE_S)


# A blocking command, and a command that would serve it.
BLOCKING = [
    ("BLPOP {q} 0.02", "RPUSH {q} job"),
    ("BRPOP other{q} {q} 0.02", "RPUSH {q} job"),
    ("BLMOVE {q} to{q} LEFT RIGHT 0.02", "RPUSH {q} job"),
    ("BRPOPLPUSH {q} to{q} 0.02", "RPUSH {q} job"),
    ("BLMPOP 0.02 1 {q} LEFT", "RPUSH {q} job"),
    ("BZPOPMIN {q} 0.02", "ZADD {q} 1 job"),
    ("BZMPOP 0.02 1 {q} MAX", "ZADD {q} 1 job"),
    ("XREAD BLOCK 20 STREAMS {q} 0", "XADD {q} * job 1"),
    ("XREADGROUP GROUP g c BLOCK 20 STREAMS {q} >", "XADD {q} * job 1"),
]


def expect_remembered_endings(first, second):
    """Each request goes to the first node, and its repetition to the second."""
    for serial, (blocking, serving) in enumerate(BLOCKING, 1):
        first.call("DEL", "{q}")
        if blocking.startswith("X"):
            first.call("XGROUP", "CREATE", "{q}", "g", 0, "MKSTREAM")
        assert once(first, "timeout", serial, *blocking.split()).is_null
        first.call(*serving.split())
        version = first.call("VERSION", "{q}").raw
        assert once(second, "timeout", serial, *blocking.split()).is_null, blocking
        assert first.call("VERSION", "{q}").raw == version, blocking
    for serial, (how, start) in enumerate((("TIMEOUT", b"*-1"), ("ERROR", b"-UNBLOCKED")), 1):
        with first.connect() as waits:
            number = waits.call("CLIENT", "ID").value
            waits.send("CONSISTENCY", "STRONG", "ID", "unblocked", serial, "BLPOP", "jobs", 0)
            wait_until_blocked(first)
            expect(first.call("CLIENT", "UNBLOCK", number, how), b":1\r\n")
            reply = waits.read()
        assert reply.raw.startswith(start), show(reply)
        first.call("RPUSH", "jobs", "job")
        expect(once(second, "unblocked", serial, "BLPOP", "jobs", 0), reply.raw)
        assert first.call("LPOP", "jobs").value == b"job"


def expect_that_a_departed_client_may_wait_again(first, second):
    request = ("CONSISTENCY", "STRONG", "ID", "departed", 1, "BLPOP", "jobs", 0)
    with first.connect() as departs:
        departs.send(*request)
        wait_until_blocked(first)
    wait_until_blocked(first, 0)
    first.call("GET", "jobs")  # behind the news of the departure
    with second.connect() as waits:
        waits.send(*request)
        wait_until_blocked(second)
        first.call("RPUSH", "jobs", "job")
        assert waits.read().plain() == [b"jobs", b"job"]


def test_a_command_that_ends_without_an_element(context):
    fresh(context).close()
    expect_remembered_endings(shared["server"], shared["server"])
    expect_that_a_departed_client_may_wait_again(shared["server"], shared["server"])


def test_endings_through_followers_and_after_a_failover(context):
    cluster = context.cluster(directives={**CALM, "io-threads": 2})
    leader = cluster.settle()
    first, second = cluster.others(leader)
    cluster.wait_until_serves()
    expect_remembered_endings(first, second)
    expect_that_a_departed_client_may_wait_again(first, second)
    request = ("CONSISTENCY", "STRONG", "ID", "failover", 1, "BLPOP", "jobs", 0.02)
    assert first.call(*request).is_null
    leader.kill()
    cluster.insist(first, "CONSISTENCY", "STRONG", "ID", "producer", 1, "RPUSH", "jobs", "job")
    assert cluster.insist(second, *request).is_null


def test_a_repeated_transaction_publishes_once(context):
    client = fresh(context)
    with shared["server"].connect() as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        for _ in range(2):
            assert exec_once(client, "publishes", 1, ["INCR", "n"], ["PUBLISH", "news", "once"]).plain() == [1, 1]
        client.call("PUBLISH", "news", "end")
        assert [subscriber.read().plain()[2] for _ in range(2)] == [b"once", b"end"]


def test_a_waiting_copy_ends_with_the_first(context):
    client = fresh(context)
    with shared["server"].connect() as first, shared["server"].connect() as copy:
        number = first.call("CLIENT", "ID").value
        for count, each in enumerate((first, copy), 1):
            each.send("CONSISTENCY", "STRONG", "ID", "copies", 1, "BLPOP", "list", 0)
            wait_until_blocked(shared["server"], count)
        client.call("CLIENT", "UNBLOCK", number)
        assert first.read().is_null and copy.read().is_null


def test_an_abandoned_request_takes_no_element(context):
    client = fresh(context)
    with shared["server"].connect() as abandoned, shared["server"].connect() as current:
        abandoned.send("CONSISTENCY", "STRONG", "ID", "abandons", 1, "BLPOP", "list", 0)
        wait_until_blocked(shared["server"])
        current.send("CONSISTENCY", "STRONG", "ID", "abandons", 2, "BLPOP", "list", 0)
        expect_error(abandoned.read(), b"older than 2")
        client.call("RPUSH", "list", "job")
        assert current.read().plain() == [b"list", b"job"]


def test_a_refused_transaction_stays_refused(context):
    context.require_capstan()
    server = context.server({"script-time-limit": 100})
    with server.connect() as client:
        spin = ["EVAL", "while redis.call('EXISTS', KEYS[1]) == 0 do end", 1, "stop"]
        first = exec_once(client, "slow", 1, ["INCR", "n"], spin)
        expect_error(first, b"EXECABORT")
        client.call("SET", "stop", 1)
        expect(exec_once(client, "slow", 1, ["INCR", "n"], spin), first.raw)
        assert client.call("GET", "n").is_null


def test_of_long_replies_only_the_fact(context):
    client = fresh(context)
    client.call("SET", "long", "x" * (2 << 20))
    assert len(once(client, "l", 1, "GETDEL", "long").value) == 2 << 20
    expect_error(once(client, "l", 1, "GETDEL", "long"), b"too long to be remembered")
    client.call("SET", "long", "y" * 500_000)
    assert once(client, "l", 2, "GETDEL", "long").value == b"y" * 500_000
    assert once(client, "l", 2, "GETDEL", "long").value == b"y" * 500_000


def test_a_reply_in_another_protocol(context):
    client = fresh(context)
    expect(once(client, "p", 1, "GET", "none"), b"$-1\r\n")
    with shared["server"].connect(3) as third:
        expect_error(once(third, "p", 1, "GET", "none"), b"in RESP2")
        expect(once(third, "p", 2, "GET", "none"), b"_\r\n")
        expect(once(third, "p", 2, "GET", "none"), b"_\r\n")


def test_what_it_is_not_for(context):
    client = fresh(context)
    for command in (("PING",), ("MULTI",), ("WATCH", "k"), ("SELECT", "1"), ("CLIENT", "ID")):
        expect_error(once(client, "x", 1, *command), b"ID is for commands that need a shard")
    expect_error(client.call("CONSISTENCY", "LOCAL", "ID", "x", "1", "GET", "k"), b"ID needs the level STRONG")
    expect_error(client.call("CONSISTENCY", "STRONG", "ID", "x", "1"), b"ID belongs to one command")


def test_it_survives_a_kill(context):
    context.require_capstan()
    server = context.server(durable(context.program, "always"))
    with server.connect() as client:
        for serial in range(1, 100):
            expect(once(client, "k", serial, "INCR", "n"), b":%d\r\n" % serial)
    server.crash()
    with server.connect() as client:
        expect(once(client, "k", 99, "INCR", "n"), b":99\r\n")
        assert client.call("SAVE").value == b"OK"
    server.crash()
    with server.connect() as client:
        expect(once(client, "k", 99, "INCR", "n"), b":99\r\n")
        expect(once(client, "k", 100, "INCR", "n"), b":100\r\n")


class Counter:
    """Increments a counter of its own, each time until it is answered, at whatever node."""

    def __init__(self, nodes, name):
        self.nodes, self.name = itertools.cycle(nodes), name
        self.done = self.attempts = 0

    def increment(self):
        reply = wait_for(lambda: self.attempt(next(self.nodes)), "an increment is answered", 60.0, 0)
        self.done += 1
        assert reply.value == self.done, "%s instead of %d" % (show(reply), self.done)

    def attempt(self, node):
        self.attempts += 1
        try:
            with node.connect(timeout=5.0) as client:
                reply = once(client, self.name, self.done + 1, "INCR", "counter:" + self.name)
                return reply if outcome(reply) == APPLIED else None
        except (OSError, Closed):
            return None


def test_leaders_are_lost(context):
    """Clients that repeat what they do not know the outcome of count right."""
    cluster = context.cluster()
    load = Load()
    counters = [Counter(cluster.nodes[n % 3 :] + cluster.nodes[: n % 3], "c%d" % n) for n in range(6)]
    for counter in counters:
        load.repeat(counter.increment)
    with load:
        for _ in range(4):
            load.wait_for_growth(lambda: [counter.done for counter in counters], 20, "increments")
            leader = cluster.wait_for_leader()
            leader.kill()
            cluster.wait_for_leader()
            leader.start()
    for counter in counters:
        assert cluster.insist(cluster.nodes[0], "GET", "counter:" + counter.name).value == b"%d" % counter.done
    context.note("once: %d increments, %d attempts more" % (
        sum(c.done for c in counters), sum(c.attempts - c.done for c in counters)))


def test_an_abort_that_nobody_agreed_on(context):
    """What a leader would have remembered is lost with it: not even that the transaction was aborted can be told."""
    cluster = context.cluster()
    leader = cluster.wait_for_leader()
    with leader.connect() as client:
        client.call("WATCH", "w")
        cluster.insist(leader, "SET", "w", "changed")
        client.call("MULTI")
        client.call("SET", "w", "mine")
        cluster.isolate(leader)
        reply = client.call("CONSISTENCY", "STRONG", "TIMEOUT", "1000", "ID", "lost", "1", "EXEC")
        assert reply.is_error and outcome(reply) != APPLIED, show(reply)
