"""Data of every type and RDB encoding, and a view of a server's data that is the same for Redis and Capstan."""

import random

LIBRARY = "#!lua name=lib\nredis.register_function('answer', function() return 42 end)"
FAR_MS = 4_000_000_000_123
INTEGERS = [sign * 2**bits + step for bits in (0, 4, 7, 12, 15, 23, 31, 62) for sign in (1, -1) for step in (0, -1)]


def run_all(server, commands):
    with server.connect(timeout=120) as client:
        replies = client.pipeline(commands)
    for command, reply in zip(commands, replies):
        assert not reply.is_error, (command[:3], reply)
    return [reply.plain() for reply in replies]


def collections(name, items):
    return [
        ["RPUSH", "list:" + name, *items],
        ["SADD", "set:" + name, *items],
        ["HSET", "hash:" + name, *[word for pair in zip(items, reversed(items)) for word in pair]],
        ["ZADD", "zset:" + name, *[word for i, item in enumerate(items) for word in (repr((i - 3) / 7), item)]],
        ["PEXPIREAT", "hash:" + name, FAR_MS],
        *[["XADD", "stream:" + name, f"{i**5 + 1}-{-i % 3}", "f", item] + ["g", i] * (i % 4 == 1)
          for i, item in enumerate(items)],
    ]


def fill(server):
    noise = random.Random(1).randbytes
    texts = [noise(size) for size in (0, 63, 64, 125, 126, 4095, 4096, 16377, 16378, 16379, 70_000)] + ["ab" * 500]
    commands = [["SET", f"string:{i}", value] for i, value in enumerate(texts + INTEGERS)]
    commands += collections("small", ["a", "", b"\0\r\n\xff", "007", *INTEGERS]) + collections("numbers", INTEGERS)
    commands += collections("long", texts) + collections("large", [noise(400) for _ in range(1500)])
    commands += [["SET", "", "empty name"], ["SET", b"\xff\n", "binary name"], ["PEXPIREAT", "", FAR_MS]]
    commands += [["XADD", "events", f"{i}-1", "n", i] for i in range(1, 9)]
    lines = """PFADD hll a b c; SADD shorts 1 -2; ZADD infinite inf a -inf b 1e300 c; XGROUP CREATE events g 0;
        XGROUP CREATE events idle $; XREADGROUP GROUP g b COUNT 3 STREAMS events >; XACK events g 1-1;
        XREADGROUP GROUP g a COUNT 2 STREAMS events >; XCLAIM events g a 0 2-1; XDEL events 4-1 8-1;
        XREADGROUP GROUP idle c STREAMS events 0; XGROUP CREATE empty g 0 MKSTREAM; XADD trimmed MAXLEN 0 5-5 f v;
        XADD last 1-1 f v; XADD last 18446744073709551615-18446744073709551615 f v; SELECT 15; SET other database"""
    run_all(server, commands + [line.split() for line in lines.split(";")])


def as_map(pairs):
    return dict(zip(pairs[::2], pairs[1::2]))


def stream_view(reply):
    def pick(pairs, names):
        return [as_map(pairs)[name] for name in names.split()]

    return pick(reply, b"length last-generated-id max-deleted-entry-id entries-added entries") + [
        pick(group, b"name last-delivered-id entries-read pending")
        + [pick(consumer, b"name seen-time pending") for consumer in as_map(group)[b"consumers"]]
        for group in as_map(reply)[b"groups"]
    ]


def hash_view(client, key, pairs):
    """A field with a TTL has the pair of its value and its deadline."""
    fields = as_map(pairs)
    reply = client.call("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)
    deadlines = [-1] * len(fields) if reply.is_error else reply.plain()  # Redis 7.0 lacks the command
    return {name: value if ms == -1 else (value, ms) for (name, value), ms in zip(fields.items(), deadlines)}


def value_of(client, key):
    command, view = {
        b"string": (["GET", key], bytes),
        b"list": (["LRANGE", key, 0, -1], list),
        b"set": (["SMEMBERS", key], sorted),
        b"hash": (["HGETALL", key], lambda pairs: hash_view(client, key, pairs)),
        b"zset": (["ZRANGE", key, 0, -1, "WITHSCORES"], lambda pairs: (pairs[::2], [float(s) for s in pairs[1::2]])),
        b"stream": (["XINFO", "STREAM", key, "FULL", "COUNT", 0], stream_view),
    }[client.call("TYPE", key).value]
    return view(client.call(*command).plain())


def contents(server):
    found = {}
    with server.connect(timeout=120) as client:
        for database in range(16):
            client.call("SELECT", database)
            for key in client.call("KEYS", "*").plain():
                found[database, key] = client.call("PEXPIRETIME", key).value, value_of(client, key)
    return found


def assert_holds(server, expected):
    found = contents(server)
    assert found.keys() == expected.keys(), found.keys() ^ expected.keys()
    for key, value in expected.items():
        assert found[key] == value, "%s is %.1500s, not %.1500s" % (key, found[key], value)
