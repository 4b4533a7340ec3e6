"""Random command sequences over hashes, lists and sets, sent alike to the server under test and to redis-server."""

from testbed.differential.collection_generators import LargeHashes, Lists, Sets, SmallHashes
from testbed.differential.sequences import run_sequences
from testbed.harness import durable
from testbed.marks import quick_among

IO_THREADS = 2


def sequences(kind, protocol):
    def run(context):
        run_sequences(context, kind, protocol, rounds=30 if context.deep else 6, length=2000 if context.deep else 1200)

    return run


@quick_among("SmallHashes_resp2")
def tests(context):
    for kind in (SmallHashes, LargeHashes, Lists, Sets):
        for protocol in (2, 3):
            yield "%s_resp%d" % (kind.__name__, protocol), sequences(kind, protocol)


DRAWS = {"SRANDMEMBER": ["SADD", "k"], "HRANDFIELD": ["HSET", "k"], "ZRANDMEMBER": ["ZADD", "k"]}
BUCKETS = 100
# Of chi-square with 99 degrees of freedom: once in some ten million fair runs.
LIMIT = 195


def chi_square(counts):
    expected = sum(counts) / len(counts)
    return sum((count - expected) ** 2 for count in counts) / expected


def bucket_counts(members):
    counts = [0] * BUCKETS
    for member in members:
        counts[int(member) * BUCKETS // 20_000] += 1
    return counts


def test_random_draws_are_fair(context):
    """Many draws, each member alike: from a collection in memory, and from one that is on the disk alone."""
    context.require_capstan()
    for draw, (add, key) in DRAWS.items():
        server = context.server({**durable(context.program, "always"), "cache-memory": "1mb", "dirty-memory": "256kb"})
        for first in range(0, 20_000, 1000):
            words = []
            for number in range(first, first + 1000):
                words += {"SADD": [number], "HSET": [number, "v"], "ZADD": [number % 7, number]}[add]
            server.call(add, key, *words)
        for _ in range(2):
            uneven = chi_square(bucket_counts(server.call(draw, key, "-100000").plain()))
            assert uneven < LIMIT, "%s: chi-square %.0f" % (draw, uneven)
            with server.connect() as client:  # one at a time, too
                drawn = [reply.value for reply in client.pipeline([[draw, key]] * 20_000)]
            uneven = chi_square(bucket_counts(drawn))
            assert uneven < LIMIT, "%s one by one: chi-square %.0f" % (draw, uneven)
            server.restart()


def test_popped_members_are_drawn_fairly(context):
    """Half of a set is popped: as many from each part of it."""
    context.require_capstan()
    server = context.server(durable(context.program, "always"))
    for first in range(0, 20_000, 1000):
        server.call("SADD", "k", *range(first, first + 1000))
    server.restart()
    with server.connect() as client:
        popped = [reply.value for reply in client.pipeline([["SPOP", "k"]] * 5000)]
        popped += client.call("SPOP", "k", "5000").plain()
    assert len(set(popped)) == 10_000
    uneven = chi_square(bucket_counts(popped))
    assert uneven < LIMIT, "chi-square %.0f" % uneven


def test_lists_stay_small_wherever_elements_are_inserted(context):
    """Each next to the one before, now before it and now behind, which leaves ever less room between neighbours."""
    expected, pivot = ["first", "last"], 0
    with context.server().connect() as client:
        client.call("RPUSH", "l", *expected)
        for batch in range(30):
            commands = []
            for number in range(100):
                element, after = "%d:%d" % (batch, number), number % 2 == 0
                commands.append(["LINSERT", "l", "AFTER" if after else "BEFORE", expected[pivot], element])
                pivot += after
                expected.insert(pivot, element)
            client.pipeline([["MULTI"], *commands, ["EXEC"]] if batch % 2 else commands)
        assert [item.value.decode() for item in client.call("LRANGE", "l", "0", "-1").value] == expected
        used = client.call("MEMORY", "USAGE", "l").value
        assert used < 150 * len(expected), "%d elements take %d bytes" % (len(expected), used)
