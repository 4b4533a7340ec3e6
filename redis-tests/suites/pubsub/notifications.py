"""Keyspace notifications: the events of each command, in their order, as redis-server publishes them."""

import itertools
import select

from compare.cases import split_words
from compare.versions import in_older_words
from testbed.cluster import CALM
from testbed.differential.table_generator import PAYLOAD
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.resp import Reply, show

DIRECTIVE = "notify-keyspace-events"
FLAGS = "KEg$lshzxetdmnA"
MARKER = b"marker"

# One command a line, on databases that are empty at first. What the server under test lacks is left out on both.
SCRIPTS = {
    "strings": r"""
        SET k v
        SET k w
        SET k v NX
        SET missing v XX
        SET k v XX GET
        SET k v EX 100
        SET k v KEEPTTL
        SETNX k v
        SETNX new v
        DEL new
        SETNX k v
        SETEX k 100 v
        PSETEX k 100000 v
        SETEX k 0 v
        GETSET k v
        MSET a 1 b 2 a 3
        MSETNX a 1 c 2
        MSETNX c 1 d 2
        APPEND k x
        APPEND k ""
        APPEND new x
        SETRANGE k 1 xx
        SETRANGE k 1 ""
        SETRANGE missing 1 ""
        SETRANGE r 3 x
        INCR n
        DECR n
        INCRBY n 5
        DECRBY n 5
        INCRBYFLOAT n 0.5
        INCR k
        GET k
        GET missing
        MGET k missing a
        STRLEN k
        GETRANGE k 0 1
        LCS a b
        GETEX k
        GETEX k EX 100
        GETEX k PERSIST
        GETEX k PERSIST
        GETEX k PXAT 1
        GETDEL a
        GETDEL a
    """,
    "streams": r"""
        XADD s NOMKSTREAM 1 f v
        XADD s 1 f v
        XADD s 1 f v
        XADD s MAXLEN 1 2 f v
        XADD s MAXLEN 5 3 f v
        XGROUP CREATE s g 0
        XGROUP CREATE t g 0 MKSTREAM
        XGROUP CREATECONSUMER s g a
        XGROUP CREATECONSUMER s g a
        XREADGROUP GROUP g b STREAMS s >
        XCLAIM s g d 0 2
        XAUTOCLAIM s g e 0 0
        XACK s g 2
        XGROUP SETID s g 0
        XGROUP DELCONSUMER s g a
        XGROUP DELCONSUMER s g a
        XGROUP DESTROY s g
        XSETID s 9
        XDEL s 2
        XDEL s 2
        XTRIM s MAXLEN 0
        XTRIM s MAXLEN 0
        XLEN missing
        XRANGE missing - +
        XREAD STREAMS missing 0
        XREADGROUP GROUP g c STREAMS missing >
        XACK missing g 1
        XCLAIM missing g c 0 1
        XAUTOCLAIM missing g c 0 1
        XPENDING missing g
        XINFO STREAM missing
        XDEL missing 1
    """,
    "bits": r"""
        SETBIT b 7 1
        SETBIT b 7 1
        SETBIT b 100 0
        GETBIT b 7
        BITCOUNT b
        BITPOS missing 1
        BITOP NOT d b
        BITOP AND d missing
        BITOP AND d missing
        BITFIELD b GET u8 0
        BITFIELD b SET u8 0 5
        BITFIELD b SET u8 0 5
        BITFIELD b INCRBY u8 0 1 INCRBY u8 8 1
        BITFIELD b OVERFLOW FAIL INCRBY u2 0 9
        BITFIELD_RO b GET u8 0
        BITFIELD missing
        BITFIELD missing GET u8 0
        BITFIELD_RO missing GET u8 0
    """,
    "keys": r"""
        MSET a 1 b 2 c 3 d 4 e 5
        DEL a missing b
        DEL a
        UNLINK c missing
        EXPIRE d 100
        PEXPIRE d 100000
        EXPIREAT d 4000000000
        PEXPIREAT d 4000000000000
        EXPIRE d 1 GT
        EXPIRE missing 100
        PERSIST d
        PERSIST d
        EXPIRE d -1
        EXPIREAT e 1
        MSET a 1 b 2 c 3
        RENAME a x
        RENAME b x
        RENAME x x
        RENAME missing x
        RENAMENX x c
        RENAMENX x y
        COPY c y
        COPY c y REPLACE
        COPY c z
        COPY missing z
        COPY c c2 DB 1
        MOVE c 1
        MOVE c 1
        MOVE missing 1
        SELECT 1
        SET c 2
        DEL c2
        MOVE c 3
        SELECT 0
        RESTORE r 0 "\x00\xc0\x01\x0a\x00\x26\x78\xe7\xb6\xd1\x01\x11\xfc"
        TOUCH y missing
        EXISTS y missing
        TYPE y
        TYPE missing
        TTL y
        TTL missing
        OBJECT ENCODING y
        OBJECT ENCODING missing
        DUMP missing
        RANDOMKEY
        KEYS *
        SCAN 0
        FLUSHDB
        SET k v
        FLUSHALL
    """,
    "hashes": r"""
        HSET h f 1 g 2
        HSET h f 1
        HSET h f 2
        HMSET h f 3 i 4
        HSETNX h f 5
        HSETNX h j 5
        HINCRBY h f 1
        HINCRBYFLOAT h f 0.5
        HINCRBY h new 0
        HGET h f
        HGET missing f
        HMGET missing f
        HGETALL missing
        HLEN missing
        HEXISTS missing f
        HDEL h f missing
        HDEL h missing
        HDEL missing f
        HDEL h g i j new
        HSET h f 1
        DEL h
    """,
    "lists": r"""
        LPUSH l a b c
        RPUSH l d
        LPUSHX l e
        RPUSHX missing e
        LLEN missing
        LRANGE missing 0 -1
        LINDEX missing 0
        LSET l 0 x
        LSET l 100 x
        LINSERT l BEFORE a y
        LINSERT l AFTER missing y
        LPOP l
        RPOP l
        LPOP l 0
        LPOP missing
        RPOP l 2
        LPOP l 100
        RPUSH l a b a c a
        LREM l 1 a
        LREM l 0 missing
        LREM l 0 a
        LTRIM l 0 -1
        LTRIM l 0 0
        LTRIM l 5 6
        LTRIM missing 0 1
        RPUSH l a b c d
        RPOPLPUSH l m
        LMOVE l m LEFT RIGHT
        LMOVE l l LEFT RIGHT
        LMOVE missing m LEFT RIGHT
        RPOPLPUSH l l
        LMPOP 2 missing l LEFT
        LMPOP 1 l RIGHT COUNT 5
        BLPOP missing m 0
        BRPOP m 0
        RPUSH l a b c d e
        BLMOVE l m LEFT RIGHT 0
        BRPOPLPUSH l m 0
        BLMPOP 0 1 l LEFT COUNT 2
        BLPOP l 0
    """,
    "sets": r"""
        SADD s a b c
        SADD s a
        SADD s a d
        SISMEMBER missing a
        SMEMBERS missing
        SCARD missing
        SREM s a missing
        SREM s missing
        SREM missing a
        SPOP s
        SPOP s 0
        SPOP s 10
        SPOP missing
        SADD s a
        SPOP s
        SADD s a
        SREM s a
        SADD s a b
        SADD t b
        SMOVE s t a
        SMOVE s t b
        SMOVE s t c
        SMOVE t t a
        SMOVE t t missing
        SADD s a c
        SINTERSTORE d s t
        SUNIONSTORE d s t
        SDIFFSTORE d s t
        SINTERSTORE d s missing
        SINTERSTORE d s missing
        SUNIONSTORE s missing
        SINTER t missing
        SUNION t missing
        SDIFF missing t
        SINTERCARD 2 t missing
        SRANDMEMBER missing
    """,
    "sorted sets": r"""
        ZADD z 1 a 2 b 3 c
        ZADD z 1 a
        ZADD z 2 a 4 d
        ZADD z NX 5 a
        ZADD z XX 5 new
        ZADD z GT CH 6 a
        ZADD z INCR 1 a
        ZADD z INCR 0 a
        ZADD z NX INCR 1 a
        ZINCRBY z 1 a
        ZINCRBY z 0 a
        ZADD z x a
        ZINCRBY z nan a
        ZSCORE missing a
        ZRANGE missing 0 -1
        ZCARD missing
        ZREM z a missing
        ZREM z missing
        ZREM z b c d
        ZADD z 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h
        ZREMRANGEBYRANK z 0 0
        ZREMRANGEBYRANK z 100 100
        ZREMRANGEBYSCORE z 2 2
        ZREMRANGEBYSCORE z 2 2
        ZREMRANGEBYLEX z [c [c
        ZREMRANGEBYLEX z [c [c
        ZREMRANGEBYRANK missing 0 0
        ZPOPMIN z
        ZPOPMAX z
        ZPOPMIN z 0
        ZPOPMIN missing
        ZMPOP 2 missing z MIN
        ZMPOP 1 z MAX COUNT 10
        ZADD z 1 a
        ZPOPMAX z
        ZADD z 1 a
        ZREMRANGEBYRANK z 0 -1
        ZADD z 1 a
        ZREMRANGEBYSCORE z -inf inf
        ZADD z 1 a
        ZREMRANGEBYLEX z - +
        ZADD z 1 a 2 b 3 c 4 d 5 e
        BZPOPMIN missing z 0
        BZPOPMAX z 0
        BZMPOP 0 1 z MIN COUNT 10
        ZADD a 1 x 2 y
        ZADD b 1 y 2 z
        ZUNIONSTORE d 2 a b
        ZINTERSTORE d 2 a b
        ZDIFFSTORE d 2 a b
        ZRANGESTORE d a 0 0
        ZRANGESTORE d a 5 6
        ZRANGESTORE d a 5 6
        ZRANGESTORE d missing 0 -1
        ZUNIONSTORE a 1 missing
        ZINTERSTORE b 2 b missing
        ZDIFFSTORE b 2 b b
        ZUNION 2 a missing
        ZRANDMEMBER missing
    """,
    "places": r"""
        GEOADD g 13.361389 38.115556 Palermo 15.087269 37.502669 Catania
        GEOADD g 13.361389 38.115556 Palermo
        GEOADD g NX 1 1 Palermo
        GEOADD g 200 1 wrong
        GEOPOS missing a
        GEODIST missing a b
        GEOSEARCH g FROMLONLAT 15 37 BYRADIUS 200 km ASC
        GEOSEARCHSTORE d g FROMLONLAT 15 37 BYRADIUS 200 km
        GEOSEARCHSTORE d g FROMLONLAT 0 0 BYRADIUS 1 km
        GEOSEARCHSTORE d g FROMLONLAT 0 0 BYRADIUS 1 km
        GEORADIUS g 15 37 200 km STORE d
        GEORADIUS g 15 37 200 km STOREDIST d
        GEORADIUS g 0 0 1 km STORE d
        GEORADIUSBYMEMBER g Palermo 200 km STORE d
        GEOSEARCHSTORE d missing FROMLONLAT 0 0 BYRADIUS 1 km
    """,
    "HyperLogLogs": r"""
        PFADD p a b
        PFADD p a
        PFADD p
        PFADD empty
        PFADD empty
        PFCOUNT p
        PFCOUNT p empty
        PFCOUNT missing
        PFMERGE d p empty
        PFMERGE d p
        PFMERGE new
    """,
    "SORT": r"""
        RPUSH l 3 1 2
        SORT l
        SORT l STORE d
        SORT l STORE d
        SORT l LIMIT 0 0 STORE d
        SORT l LIMIT 0 0 STORE d
        SORT missing
        SORT missing STORE l
        SORT_RO missing
        SORT l BY w_*
        SORT l GET w_*
        SORT_RO l GET w_* GET h_*->f
    """,
}

# A few commands of each class, to see which flags let them through.
OF_EVERY_CLASS = [
    *("SET k v", "GET missing", "EXPIRE k 100", "DEL k", "HSET h f v", "RPUSH l a", "SADD s a", "ZADD z 1 a"),
    *("PFADD p a", "RENAME p q", "LPOP l", "SPOP s", "SUNIONSTORE d missing", "XADD x 1-1 f v", "SETBIT b 1 1"),
]

shared = {}


def setup(context):
    shared["servers"] = context.server(), context.reference_server()
    with shared["servers"][0].connect() as client:
        # Where the directive is only accepted and has no effect, its value is not looked at.
        refusal = client.call("CONFIG", "SET", DIRECTIVE, "?")
        assert refusal.is_error and b"Invalid event class" in refusal.value, refusal


class Listener:
    """One of the servers with a client that sends commands and one that hears all events."""

    def __init__(self, server, flags, protocol=2):
        self.server = server
        self.client = server.connect()
        assert not self.client.call("FLUSHALL").is_error
        reply = self.client.call("CONFIG", "SET", DIRECTIVE, flags)
        assert reply.raw == b"+OK\r\n", show(reply)
        self.subscriber = server.connect(protocol)
        for command in (["PSUBSCRIBE", "__key*__:*"], ["SUBSCRIBE", MARKER]):
            self.subscriber.call(*command)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.client.close()
        self.subscriber.close()

    def events(self, *commands):
        """What these commands publish, one 'channel message' after the other."""
        for command in commands:
            self.client.call(*command)
        return self.published()

    def published(self):
        """What has been published until now; a message of the same client tells the end."""
        self.client.call("PUBLISH", MARKER, "")
        events = []
        while True:
            reply = self.subscriber.read()
            if reply.value[1].value == MARKER:
                return events
            events.append(reply.kind + b" ".join(item.value for item in reply.value[2:]).decode())


def listeners(flags, protocol=2):
    return [Listener(server, flags, protocol) for server in shared["servers"]]


def runnable(lines):
    return [split_words(line) for line in lines if line.strip()]


def expect_same(got, expected, what):
    assert got == expected, "%s\n    got      %s\n    expected %s" % (what, got, expected)


def run_script(lines, flags, protocol=2):
    """Each command on both servers, with the same events after each."""
    commands = runnable(lines)
    ours, reference = listeners(flags, protocol)
    with ours, reference:
        heard = 0
        for words in commands:
            got, expected = ours.events(words), reference.events(words)
            expect_same(got, expected, "%s: %s" % (flags, b" ".join(words).decode("latin-1")))
            heard += len(expected)
        return heard


def run_transaction(lines):
    """All commands in one transaction."""
    commands = [[b"MULTI"], *runnable(lines), [b"EXEC"]]
    ours, reference = listeners("KEA")
    with ours, reference:
        expect_same(ours.events(*commands), reference.events(*commands), "in a transaction")


@quick_among("strings")
def tests(context):
    for name, script in SCRIPTS.items():
        lines = script.split("\n")
        yield name, lambda _, lines=lines: run_script(lines, "KEA")
        yield name + ", with misses and new keys", lambda _, lines=lines: run_script(lines, "KEAmn", protocol=3)
        yield name + " in a transaction", lambda _, lines=lines: run_transaction(lines)


def test_flags_select_classes(context):
    heard = {flag: run_script(OF_EVERY_CLASS, "KE" + flag) for flag in FLAGS[2:]}
    assert heard["A"] > heard["g"] > 0 and heard["$"] > 0 and heard["m"] > 0 and heard["d"] == 0, heard
    for flags in ("KA", "EA", "K$", "Eg"):
        assert run_script(OF_EVERY_CLASS, flags) > 0, flags
    for flags in ("", "A", "K", "E", "KE", "g$lshzxetdmn"):
        assert run_script(OF_EVERY_CLASS, flags) == 0, flags


def flag_words(random):
    """Values of the directive. compare/notifications.cases has invalid ones."""
    yield from ("", "KEA", "AKE", "AE", "g$lshzxetd", "g$lshzxetdE", "g$lshzxet", "Ag", "Am", "An", "Amn", "KEAmn")
    yield from ("KK", "KE\x00")
    yield from map("".join, itertools.product(FLAGS, repeat=2))
    for _ in range(300):
        yield "".join(random.sample(FLAGS, random.randint(3, len(FLAGS))))


def test_flags_in_their_normal_form(context):
    """CONFIG GET answers the flags in an order of its own, A for all it stands for."""
    ours, reference = listeners("")
    with ours, reference:
        for word in flag_words(context.random):
            for command in (["CONFIG", "SET", DIRECTIVE, word], ["CONFIG", "GET", DIRECTIVE]):
                got, expected = ours.client.call(*command), reference.client.call(*command)
                expect_same(got.plain(), in_older_words(reference.server, expected.plain()), "%r" % command)


def test_flags_given_at_start(context):
    servers = context.server({DIRECTIVE: "eAEx"}), context.reference_server({DIRECTIVE: "eAEx"})
    got, expected = (server.call("CONFIG", "GET", DIRECTIVE).plain() for server in servers)
    expect_same(got, expected, "CONFIG GET")


def expired(listener, key, *commands):
    """The events of these commands and of the key's expiry; others that follow it would be heard, too."""
    for command in commands:
        listener.client.call(*command.split())
    wait_for(lambda: listener.client.call("EXISTS", key).value == 0, "%s expires" % key)
    events = []

    def has_expired():
        events.extend(listener.published())
        return any(event.endswith(":expired " + key) for event in events)

    wait_for(has_expired, "the event of %s" % key)
    return events + listener.events(["GET", key], ["SET", key, "again"], ["DEL", key])


def test_expired(context):
    # Not PEXPIRE k 1: Redis deletes at once what has expired when it looks at the clock for the second time.
    ours, reference = listeners("KEA")
    with ours, reference:
        for commands in (
            ["SET k v PX 1"],
            ["SET k v", "PEXPIRE k 50"],
            ["SADD k a b", "PEXPIRE k 50"],
            ["SELECT 2", "SET k v PX 1"],
            ["MULTI", "SET k v", "PEXPIRE k 50", "EXEC"],
        ):
            expect_same(expired(ours, "k", *commands), expired(reference, "k", *commands), commands)


def test_transactions_that_do_nothing(context):
    """What is discarded, refused or overtaken publishes nothing."""
    ours, reference = listeners("KEA")
    with ours, reference:
        for script in (
            ["MULTI", "SET k v", "DISCARD"],
            ["MULTI", "SET k v", "SET", "EXEC"],
            ["WATCH k", "SET k w", "MULTI", "SET k v", "EXEC"],
            ["MULTI", "SET k v", "INCR k", "DEL k", "EXEC"],
        ):
            commands = [line.split() for line in script]
            expect_same(ours.events(*commands), reference.events(*commands), script)


def test_every_shard_notifies(context):
    """From when CONFIG SET is answered until it is answered again."""
    context.require_capstan()
    server = context.server({"shards": "4", "io-threads": "2"})
    keys = {b"key:%d" % number for number in range(50)}
    with server.connect() as client, server.connect() as subscriber:
        subscriber.call("PSUBSCRIBE", "__key*")
        for flags in ("E$", "", "Eg"):
            client.call("CONFIG", "SET", DIRECTIVE, flags)
            client.pipeline([["SET", key, "v"] for key in keys] + [["DEL", key] for key in keys])
            if not flags:
                continue
            event = b"__keyevent@0__:" + (b"set" if flags == "E$" else b"del")
            messages = [subscriber.read().plain()[2:] for _ in keys]
            assert {channel for channel, _ in messages} == {event} and {key for _, key in messages} == keys, messages


def test_misses_in_other_shards(context):
    """Among these eight keys, no shard has them all."""
    context.require_capstan()
    missing = " ".join("abcdefgh")
    script = [f"PFCOUNT {missing}", f"SUNION {missing}", f"BITOP OR to {missing}", f"ZUNIONSTORE to 8 {missing}",
              *(f"COPY {key} to" for key in "abcdefgh"), "MSETNX i 1 j 1 k 1 l 1", "MSETNX i 1 m 1 n 1 o 1",
              *(f"GEORADIUS z 0 0 1 km STORE {key} STOREDIST to" for key in "abcd")]
    servers = context.server({"shards": "4", "io-threads": "2"}), context.reference_server()
    with Listener(servers[0], "Em") as ours, Listener(servers[1], "Em") as reference:
        for line in script:
            expect_same(sorted(ours.events(line.split())), sorted(reference.events(line.split())), line)
            expect_same(*(each.client.call(*line.split()).raw for each in (ours, reference)), line)
            ours.published(), reference.published()


def test_a_run_reports_a_large_result_in_its_place(context):
    """The result is computed in the shard of its large source, and stored in that of `a` and `{a}to`."""
    cluster = context.cluster(3, {**CALM, "shards": "4"}, network="loopback")
    pipeline = [["SET", key, 1] for key in "cdabcda"] + [["SUNIONSTORE", "{a}to", "{b}set"], ["SET", "c", 2]]
    with Listener(cluster.nodes[0], "E$s") as ours, Listener(shared["servers"][1], "E$s") as reference:
        for listener in (ours, reference):
            listener.events(["SADD", "{b}set", "x" * 20_000])
            listener.client.pipeline(pipeline)
        expect_same(ours.published(), reference.published(), "the pipeline")


def test_a_pipeline_that_replaces_keys_across_shards_reports_in_its_order(context):
    """The tags lie in different shards. Small keys are copied whole, and large ones in pieces."""
    cluster = context.cluster(3, {**CALM, "shards": "4"}, network="loopback")
    fill = [["SET", key, 1] for key in "cdabcda"]
    moves = [(["HSET", "{a}next", "f"], ["RENAME", "{a}next", "{b}live"]),
             (["HSET", "{a}next", "f"], ["COPY", "{a}next", "{b}live"]),
             (["SADD", "{a}next"], ["SUNIONSTORE", "{b}live", "{a}next"]),
             (["RPUSH", "{a}next"], ["SORT", "{a}next", "ALPHA", "STORE", "{b}live"])]
    with Listener(cluster.nodes[0], "KA") as ours, Listener(shared["servers"][1], "KA") as reference:
        for (create, move), size in itertools.product(moves, (10, 100_000)):
            for listener in (ours, reference):
                listener.events(["DEL", "{a}next"], [*create, "x" * size], ["SET", "{b}live", 1])
                listener.client.pipeline([*fill, ["DEL", "{b}live"], move, ["SET", "c", 2]])
            expect_same(ours.published(), reference.published(), f"{move} of {size} bytes")


def test_a_restored_string_is_a_new_key(context):
    ours, reference = listeners("En")
    with ours, reference:
        script = ["SET", "k", "v"], ["RESTORE", "k", 0, PAYLOAD, "REPLACE"]
        expect_same(ours.events(*script), reference.events(*script), "RESTORE")


def test_a_reply_follows_the_events_of_a_recovered_commit(context):
    """The coordinator waits for a stalled subscriber, so recovery commits the other shard. Workers are by chance."""
    context.require_capstan()
    server = context.server({"shards": "2", "io-threads": "16", DIRECTIVE: "K$", "enable-debug-command": "yes"})
    for attempt in range(2):
        with server.connect() as writer, server.connect(3) as first, server.connect(3) as second:
            first.call("SUBSCRIBE", "__keyspace@0__:b")  # of the coordinator shard
            first.send("DEBUG", "SLEEP", 0.5)
            server.call("PING")
            writer.send("MSET", "a", attempt, "b", attempt)
            wait_for(lambda: server.call("GET", "b").value == b"%d" % attempt, "the transaction is decided")
            second.call("SUBSCRIBE", "__keyspace@0__:a")
            second.send("DEBUG", "SLEEP", 1.5)
            writer.read()
            has_arrived = bool(second.buffer or select.select([second.socket], [], [], 0.6)[0])  # in its worker's turn
            second.send("PING")
            kinds = [reply.kind for reply in iter(second.read, Reply("+", b"PONG"))]
            assert has_arrived or ">" not in kinds, "the event came after the reply"


def served(listener, pop, push):
    """The events of a pop that has to wait for the push."""
    with listener.server.connect() as waiting:
        waiting.send(*pop.split())
        wait_for(lambda: info(listener.client, "clients")["blocked_clients"] == "1", "the pop waits")
        events = listener.events(push.split())
        waiting.read()
    return events


def test_pops_that_waited(context):
    pairs = [
        ("BLPOP l 0", "RPUSH l a b"),
        ("BRPOP l2 0", "RPUSH l2 a"),
        ("BLMOVE l3 m LEFT RIGHT 0", "RPUSH l3 a"),
        ("BZPOPMIN z 0", "ZADD z 1 a 2 b"),
        ("BZPOPMAX z2 0", "ZADD z2 1 a"),
    ]
    ours, reference = listeners("KEA")
    with ours, reference:
        for pair in pairs:
            expect_same(served(ours, *pair), served(reference, *pair), pair)
