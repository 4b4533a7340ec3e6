"""EVENTUAL writes act on the acknowledged writes of other nodes, and a write that cannot meet W has no effect."""

import contextlib
import itertools

from testbed.clients.command_text import expect, transaction
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import counter
from testbed.nodes.availability import KEPT, NEVER, NOT_TAKEN

# A STRONG write, the EVENTUAL write that follows it, and the reply of the second.
REMOVALS_AND_TESTS = [
    ("SET {} v", "DEL {}", 1),
    ("SET {} v", "EXPIRE {} 1000", 1),
    ("SET {} v", "SETNX {} w", 0),
    ("SET {} v", "SET {} w XX GET", b"v"),
    ("SET {} v", "APPEND {} w", 2),
    ("SET {} v", "MOVE {} 1", 1),
    ("HSET {} f v", "HDEL {} f", 1),
    ("RPUSH {} a", "LPOP {}", b"a"),
    ("ZADD {} 5 m", "ZADD {} GT CH 1 m", 0),
    ("SETBIT {} 3 1", "SETBIT {} 3 0", 1),
]
ADDITIONS = [("SET {} 10", "INCR {}", 11), ("RPUSH {} a", "RPUSH {} b", 2), ("HSET {} f 10", "HINCRBY {} f 1", 11)]

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(4, {"shards": 2, "io-threads": 2, **CALM}, replicas=3)
        shared["cluster"].wait_until_serves()


@quick
def test_removals_and_tests_see_a_strong_write(context):
    context.require_capstan()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.connect()) for node in shared["cluster"].nodes]
        cases = itertools.product(itertools.permutations(clients, 2), REMOVALS_AND_TESTS)
        for number, ((first, second), (strong, eventual, wanted)) in enumerate(cases):
            assert not first.call(*strong.format(number).split()).is_error
            expect(second, "CONSISTENCY EVENTUAL " + eventual.format(number), wanted)
        for number, (first, second) in enumerate(itertools.permutations(clients, 2)):
            key = "block:%d" % number
            expect(first, "SET %s v" % key, b"OK")
            reply = transaction(second, ["SADD {%s}log a" % key, "DEL " + key], "EXEC CONSISTENCY EVENTUAL")
            assert reply.plain() == [1, 1], reply


def test_additions_wait_for_the_strong_entries_that_their_replica_holds(context):
    """With one node down, the other follower holds every acknowledged entry."""
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    follower, dead = cluster.others(leader)
    dead.kill()
    with leader.connect() as first, follower.connect() as second:
        for number, (strong, eventual, wanted) in enumerate(ADDITIONS * 10):
            assert not first.call(*strong.format(number).split()).is_error
            expect(second, "CONSISTENCY EVENTUAL " + eventual.format(number), wanted)


def test_only_an_r_on_the_command_makes_a_write_fail(context):
    cluster = context.cluster(directives=CALM)
    node = cluster.settle()
    expect(node, "CONSISTENCY STRONG W ALL SET k 1", b"OK")
    cluster.others(node)[0].kill()
    with node.connect() as client:
        for line in ("EVENTUAL R ALL DEL k", "EVENTUAL R ALL INCR k", "LOCAL R ALL SET k 5", "STRONG R ALL INCR k"):
            expect(client, "CONSISTENCY " + line, "-NOREPLICAS 2 of 3 replicas can answer")
        reply = transaction(client, ["INCR k CONSISTENCY EVENTUAL R ALL", "INCR k CONSISTENCY EVENTUAL"])
        assert reply.raw.startswith(b"-NOREPLICAS 2 of 3"), reply
        expect(client, "CONSISTENCY EVENTUAL R ALL", b"OK")
        reads = counter(node, "quorum_reads")
        expect(client, "INCR k", 2)
        expect(client, "CONSISTENCY EVENTUAL W 1 DEL other", 0)
        assert counter(node, "quorum_reads") == reads
        expect(client, "DEL k", 1)
        assert counter(node, "quorum_reads") == reads + 1


def test_noreplicas_means_not_applied(context):
    cluster = context.cluster(directives={**CALM, "stall-timeout": 600_000})
    node = cluster.settle()
    expect(node, "CONSISTENCY STRONG W ALL SET k 1", b"OK")
    for level in ("STRONG", "EVENTUAL", "LOCAL"):
        expect(node, "CONSISTENCY %s W 5 INCR k" % level, NOT_TAKEN % (3, 5))
    for other in cluster.others(node):
        other.pause()
    expect(node, "CONSISTENCY EVENTUAL TIMEOUT 200 DEL k", "-NOREPLICAS 1 of 2 replicas can answer")
    expect(node, "CONSISTENCY EVENTUAL TIMEOUT 200 INCR k", KEPT % (1, 2))
    for other in cluster.others(node):
        other.kill()
    wait_for(lambda: len(node.unconnected_peers()) == 2, "the links are down", DEADLINE_S)
    for line in ("INCR k", "DEL k", "R 1 EVAL return(redis.call('INCR','k')) 1 k"):
        expect(node, "CONSISTENCY EVENTUAL TIMEOUT %d %s" % (NEVER, line), NOT_TAKEN % (1, 2))
    expect(node, "CONSISTENCY LOCAL GET k", b"2")
