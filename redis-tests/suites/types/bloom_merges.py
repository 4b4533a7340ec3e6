"""Bloom filters that were changed on several sides of a partition merge without false negatives."""

import contextlib

from testbed.clients.checked_calls import ask, refusal
from testbed.cluster import CALM, local
from testbed.datatypes.bloom_filters import chunks_of, has_all, restore_elements, tally
from testbed.marks import quick
from testbed.nodes.conflicts import exchange_writes
from testbed.releases.protocol_versions import wait_for_version

IO_THREADS = 2

WEAK_LEVELS = [("LOCAL",), ("EVENTUAL", "R", 1, "W", 1)]
CREATIONS = [(), ("CAPACITY", 5), ("CAPACITY", 20, "EXPANSION", 1), ("CAPACITY", 8, "ERROR", 1e-14),
             ("CAPACITY", 30, "NONSCALING"), ("CAPACITY", 100_000, "ERROR", 0.001)]
shared = {}


def setup(context):
    shared["cluster"] = context.cluster(3, {**CALM, "resolve": "manual* manual"})
    wait_for_version(shared["cluster"])


def synchronize():
    exchange_writes(shared["cluster"], shared["cluster"].nodes)


@contextlib.contextmanager
def partitioned(follower=0):
    """Yields clients of the leader, of its follower and of an isolated node."""
    cluster = shared["cluster"]
    synchronize()
    leader = cluster.wait_for_leader()
    alone = cluster.others(leader)[follower]
    cluster.isolate(alone)
    try:
        with contextlib.ExitStack() as stack:
            yield [stack.enter_context(node.connect()) for node in (leader, *cluster.others(leader, alone), alone)]
    finally:
        cluster.heal()
    synchronize()


def check_replicas(expected):
    """All replicas are equal, and have the items that `expected` lists by key."""
    states = []
    for node in shared["cluster"].nodes:
        with node.connect() as client:
            ask(client, "CONSISTENCY", "LOCAL")
            for key, items in expected.items():
                assert not items or has_all(client, key, items), (node, key)
            states.append([ask(client, "DUMP", key) for key in expected])
    assert states[0] == states[1] == states[2]


class Side:
    """One client's random commands during a partition."""

    def __init__(self, choose, client, levels, deletes):
        self.choose, self.client, self.levels, self.deletes = choose, client, levels, deletes
        self.added = {}  # by key: (item, whether it was new) since this client's last DEL
        self.deleted = set()

    def step(self, key):
        level, added = ("CONSISTENCY", *self.choose.choice(self.levels)), self.added.setdefault(key, [])
        if key in self.deletes and self.choose.random() < 0.15:
            ask(self.client, *level, "DEL", key)
            self.deleted.add(key)
            added.clear()
            return
        items = [self.choose.getrandbits(60) for _ in range(self.choose.choice([1, 3, 40]))]
        replies = ask(self.client, *level, "BF.INSERT", key, *self.choose.choice(CREATIONS), "ITEMS", *items)
        added += [(item, new) for item, new in zip(items, replies) if new != b"ERR non scaling filter is full"]
        # A LOCAL read at a follower does not wait for the connection's STRONG writes.
        level = ("CONSISTENCY", *self.choose.choice([each for each in self.levels if each != ("LOCAL",)]))
        found = ask(self.client, *level, "BF.MEXISTS", key, "other", *[item for item, _ in added])
        assert all(found[1:]), (key, level)


@quick
def test_random_histories(context):
    choose, expected = context.random, {}
    all_levels = [*WEAK_LEVELS, ("EVENTUAL",), ("STRONG",), ("STRONG",)]
    for number in range(12 if context.deep else 3):
        expected.update({"%s:%d:%d" % (policy, number, n): [] for policy in ("lww", "manual") for n in range(6)})
        keys = list(expected)
        # The follower leaves these keys alone, because the test cannot know which of its additions a DEL would see.
        leader_deletes, isolated_deletes = choose.sample(keys, len(keys) // 3), choose.sample(keys, len(keys) // 3)
        with partitioned(choose.randrange(2)) as (leader, follower, alone):
            sides = [Side(choose, leader, all_levels, leader_deletes), Side(choose, follower, all_levels, []),
                     Side(choose, alone, WEAK_LEVELS, isolated_deletes)]
            for _ in range(10 * len(keys)):
                side, key = choose.choice(sides), choose.choice(keys)
                if side.client is not follower or key not in leader_deletes:
                    side.step(key)
        for key in keys:
            added = [pair for side in sides for pair in side.added.get(key, [])]
            if any(key in side.deleted for side in sides):
                expected[key] = [item for item, new in added if new]
            else:
                expected[key] += [item for item, _ in added]
        check_replicas(expected)
        for key in choose.sample(keys, len(keys) // 2):
            assert not expected[key] or has_all(shared["cluster"].wait_for_leader(), key, expected[key]), key
    synchronize()
    check_replicas(expected)


def test_counts_and_rates_after_a_merge(context):
    node = shared["cluster"].wait_for_leader()
    capacities = {"roomy": 20_000, "overfull": 10_000, "grown": 100}
    counts = dict.fromkeys(capacities, 0)
    for key, capacity in capacities.items():
        ask(node, "BF.RESERVE", key, 0.01, capacity)
    with partitioned() as (leader, _, alone):
        for key in capacities:
            counts[key] += sum(ask(leader, "BF.MADD", key, *range(10_000)))
            counts[key] += sum(ask(alone, *local("BF.MADD", key, *range(10_000, 20_000))))
    check_replicas(dict.fromkeys(capacities, range(20_000)))
    assert {key: ask(node, "BF.CARD", key) for key in capacities} == counts
    rates = {key: sum(ask(node, "BF.MEXISTS", key, *range(-20_000, 0))) / 20_000 for key in capacities}
    context.note("Bloom filters for 0.01 after a merge: %s" % rates)
    assert rates["roomy"] <= 0.012 and rates["grown"] <= 0.024 and rates["overfull"] < 0.12


def test_concurrent_folds_keep_the_count(context):
    node = shared["cluster"].wait_for_leader()
    ask(node, "BF.RESERVE", "folded", 0.0001, 1000)
    layer = ask(node, "BF.SCANDUMP", "folded", 0)[1][36:64]
    earlier_writers = [tally(layer.hex(), 10, owner, owner) for owner in range(1, 31)]
    assert restore_elements(node, "folded", earlier_writers).value == b"OK"
    with partitioned() as (leader, _, alone):
        assert ask(leader, "BF.ADD", "folded", "a") == ask(leader, *local("BF.ADD", "folded", "b")) == 1
        assert ask(alone, *local("BF.ADD", "folded", "c")) == 1
    assert ask(node, "BF.CARD", "folded") == 303
    assert ask(node, "BF.ADD", "folded", "d") == 1 and ask(node, "BF.CARD", "folded") == 304
    assert ask(node, "DUMP", "folded").count(layer) == 9 and has_all(node, "folded", "abcd")


def test_weak_writes_during_a_load(context):
    node = shared["cluster"].wait_for_leader()
    insertion = ("CAPACITY", 50_000, "ERROR", 1e-9, "ITEMS")
    ask(node, "BF.INSERT", "source", *insertion, *range(5000))
    first, *rest = chunks_of(node, "source")
    assert "needs the consistency level STRONG" in refusal(node, *local("BF.LOADCHUNK", "deleted", *first))
    ask(node, "BF.LOADCHUNK", "deleted", *first)
    with partitioned() as (leader, _, alone):
        assert ask(alone, *local("DEL", "deleted")) == 1
        for chunk in rest:
            ask(leader, "BF.LOADCHUNK", "deleted", *chunk)
        ask(alone, *local("BF.INSERT", "added", *insertion, *range(5000, 5100)))
        ask(leader, "BF.LOADCHUNK", "added", *first)
    for chunk in rest:
        ask(node, "BF.LOADCHUNK", "added", *chunk)
    assert has_all(node, "added", range(5100))
    assert "partly loaded" in refusal(node, "BF.EXISTS", "deleted", 1)
