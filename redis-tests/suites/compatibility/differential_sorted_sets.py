"""Random commands on sets, sorted sets and places, sent alike to the server under test and to redis-server."""

from testbed.differential.sequences import run_rounds, two_servers
from testbed.differential.sorted_set_generator import MEASURED, SetGenerator, SetPair, compare_places
from testbed.marks import quick

IO_THREADS = 2


def run_sequences(context, protocol, rounds, length):
    servers = two_servers(context)
    run_rounds(context, SetPair(*servers, protocol, MEASURED), SetGenerator(context.random), rounds, length)


@quick
def test_random_sequences_resp2(context):
    run_sequences(context, 2, rounds=60 if context.deep else 9, length=2000 if context.deep else 1000)


def test_random_sequences_resp3(context):
    run_sequences(context, 3, rounds=30 if context.deep else 4, length=2000 if context.deep else 1000)


LARGE = 5000
ON_LARGE_SETS = """
    ZCARD z
    OBJECT ENCODING z
    ZRANGE z 0 -1 WITHSCORES
    ZRANGE z 0 -1 REV
    ZRANGE z 2400 2500 WITHSCORES
    ZREVRANGE z 4990 6000
    ZCOUNT z 100 (200
    ZRANGEBYSCORE z (100 200 WITHSCORES LIMIT 50 100
    ZREVRANGEBYSCORE z +inf 400 LIMIT 10 1000
    ZRANK z m2500
    ZREVRANK z m2500
    ZSCORE z m4999
    ZRANGE l [m3 (m4 BYLEX
    ZLEXCOUNT l (m3 [m4
    ZREMRANGEBYLEX l [m1 (m2
    ZCARD l
    ZREMRANGEBYRANK z 1000 1999
    ZREMRANGEBYSCORE z 300 (350
    ZPOPMIN z 500
    ZPOPMAX z 500
    ZUNIONSTORE u 2 z l WEIGHTS 2 1
    ZINTERSTORE i 2 z l AGGREGATE MAX
    ZDIFFSTORE d 2 l z
    ZINTERCARD 2 z l LIMIT 1000
    ZRANGESTORE r z 10 2000
    ZRANGE u 0 -1 WITHSCORES
    ZRANGE i 0 -1 WITHSCORES
    ZRANGE d 0 -1 WITHSCORES
    ZRANGE r 0 -1 WITHSCORES
    COPY z copy
    ZRANGE copy 0 -1 WITHSCORES
    ZREMRANGEBYRANK copy 0 -1
    EXISTS copy
"""


def test_thousands_of_members(context):
    """Before and after a crash: many ties, members in no order."""
    server, reference = two_servers(context)
    lines = [line.split() for line in ON_LARGE_SETS.strip().split("\n")]
    pair = SetPair(server, reference, 3, MEASURED)
    numbers = list(range(LARGE))
    context.random.shuffle(numbers)
    for start in range(0, LARGE, 500):
        some = numbers[start : start + 500]
        pair.call([["ZADD", "z", *(word for number in some for word in (str(number % 500), "m%d" % number))]])
        pair.call([["ZADD", "l", *(word for number in some for word in ("0", "m%d" % number))]])
    for words in lines:
        pair.call([words])
    pair.reconnect()
    for each in pair.servers:
        each.crash()
    for key in "zluidr":
        pair.call([["ZRANGE", key, "0", "-1", "WITHSCORES"]])


def scan(client, name, between):
    """The members that a whole scan finds; `between` runs after each of its steps."""
    cursor, found = b"0", set()
    while True:
        cursor, items = client.call(name, "k", cursor, "COUNT", "100").plain()
        found.update(items[:: 2 if name == "ZSCAN" else 1])
        if cursor == b"0":
            return found
        between()


def check_scan(context, name, add, remove):
    """A scan finds every member that is there from its begin to its end, whatever else comes and goes."""
    server = context.server()
    with server.connect() as client:
        staying = [b"m%d" % number for number in range(LARGE)]
        passing = [b"passing%d" % number for number in range(LARGE // 5)]
        for member in staying + passing:
            client.call(*add, member)

        def between():
            for member in [passing.pop() for _ in passing[:20]]:
                client.call(*remove, member)
                client.call(*add, b"new " + member)

        lacking = set(staying) - scan(client, name, between)
        assert not lacking, "%d members were not found, as %s" % (len(lacking), sorted(lacking)[:5])


def test_zscan_finds_what_stays(context):
    check_scan(context, "ZSCAN", ["ZADD", "k", "1"], ["ZREM", "k"])


def test_sscan_finds_what_stays(context):
    check_scan(context, "SSCAN", ["SADD", "k"], ["SREM", "k"])


def test_random_places(context):
    servers = two_servers(context)
    compare_places(context.random, servers, 3000 if context.deep else 400)
