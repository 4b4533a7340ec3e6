"""Bulk writes in a cluster: concurrent weak writes, leader changes and state transfers."""

import contextlib
import itertools
import random

from testbed.backup.backup_tools import PATIENCE_S, READERS, moment, repeatedly, run_all, siblings
from testbed.cluster import CALM, error_word, local
from testbed.datatypes.bulk_writes import (KINDS, PATIENT, SLICED, add, in_one_record, in_progress, large_write,
                                           set_applying, wait_for_in_progress, wait_until_spread)
from testbed.harness import wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.nodes.resharding import keys_in, slots_by_shard
from testbed.storage.fsync_faults import SlowCluster
from testbed.workloads.cluster_load import transferring

STALL_TIMEOUT = 0


def weak_write(draw, kind, key):
    members = draw.sample(range(70), 12)
    removal = {"set": ("SREM", key, *members), "zset": ("ZREM", key, *members), "hash": ("HDEL", key, *members),
               "list": ("RPOP", key, 3)}[kind]
    increment = ("HINCRBY", key, members[0], 7) if kind == "hash" else ("ZINCRBY", key, 7, members[0])
    choices = [removal, increment, ("DEL", key), ("SET", key, "text"), ("PEXPIREAT", key, 1 << 42)]
    return local(*draw.choice(choices + [add(kind, key, members, draw.randrange(100, 200))] * 8))


def local_state(client, key):
    kind, expiry = (reply.plain() for reply in client.pipeline([local("TYPE", key), local("PEXPIRETIME", key)]))
    value = kind in READERS and client.call(*local(*READERS[kind](key))).plain()
    if kind == b"hash":
        value = dict(zip(value[::2], value[1::2]))
    return kind, expiry, sorted(value) if kind == b"set" else value


class Twins:
    """Two sets of keys with the same random history. One gets the large write as a single record."""

    def __init__(self, draw, number):
        self.draw, self.kind = draw, draw.choice(KINDS + ("zset",))
        self.keys = [[f"{twin}:{number}:{role}" for role in ("target", "source")] for twin in ("bulk", "record")]

    def alike(self, make):
        seed = self.draw.random()
        return [make(random.Random(seed), *keys) for keys in self.keys]

    def creation(self):
        return [add(self.kind, key, range(10 * i, 60), i) for keys in self.keys for i, key in enumerate(keys)]

    def weak_writes(self):
        return self.alike(lambda draw, *keys: weak_write(draw, self.kind, keys[draw.random() < 0.25]))

    def large_writes(self):
        bulk, record = self.alike(lambda draw, target, source: large_write(draw, self.kind, target, source, target))
        return [bulk, *in_one_record(record)]


@quick
def test_merges_with_weak_writes_as_one_record_would(context):
    cluster = context.cluster(directives={**PATIENT, **CALM})
    cluster.settle()
    leader = cluster.wait_for_leader()
    loner = cluster.others(leader)[0]
    all_twins = [Twins(context.random, number) for number in range(400 if context.deep else 50)]

    def run(node, step):
        with node.connect(timeout=PATIENCE_S) as client:
            for twins in all_twins:
                assert {error_word(reply) for reply in client.pipeline(step(twins))} <= {"", "WRONGTYPE"}
        moment()

    run(leader, Twins.creation)
    run(leader, Twins.weak_writes)
    wait_until_spread(cluster, leader, "created")
    set_applying(False, *cluster.nodes)
    cluster.isolate(loner)
    run(loner, Twins.weak_writes)
    run(leader, lambda twins: twins.large_writes() if leader.call("EXISTS", twins.keys[0][1]).value else [])
    run(loner, Twins.weak_writes)
    assert in_progress(leader) > len(all_twins) / 2
    cluster.heal()
    wait_until_spread(cluster, loner, "healed")
    set_applying(True, *cluster.nodes)
    wait_for_in_progress(0, leader)
    wait_until_spread(cluster, leader, "applied")
    for node in cluster.nodes:
        with node.connect(timeout=PATIENCE_S) as client:
            for bulk, record in (pair for twins in all_twins for pair in zip(*twins.keys)):
                assert local_state(client, bulk) == local_state(client, record), (node, bulk)


def test_slices_follow_the_conflict_policy(context):
    cluster = context.cluster(directives={**PATIENT, **CALM, "resolve": "manual* manual"})
    keys = ("manual", "lww")
    cluster.settle()
    leader = cluster.wait_for_leader()
    loner = cluster.others(leader)[0]
    wait_until_spread(cluster, leader, "started")
    cluster.isolate(loner)
    run_all(leader, [add("hash", key, range(100)) for key in keys])
    moment()
    run_all(loner, [local(*add("hash", key, range(5), 1000)) for key in keys])
    cluster.heal()
    wait_until_spread(cluster, loner, "healed")
    assert error_word(leader.call("RENAME", "manual", "to")) == "CONFLICT"
    assert run_all(leader, [("HLEN", "manual"), ("COPY", "lww", "to")]) == [100, 1]
    for field in range(5):
        for key in ("to", "lww"):
            assert siblings(leader, key, "FIELD", field) == [b"%d" % (1000 + field)]
    wait_for_in_progress(0, leader)


def test_a_lock_survives_a_lost_disk_and_its_leader(context):
    """With --deep the log is compacted first, so the new disk gets the intent by a state transfer."""
    cluster = context.cluster(directives=PATIENT)
    set_applying(False, *cluster.nodes)
    rename = ("CONSISTENCY", "STRONG", "ID", "client", 1, "RENAME", "from", "to")
    for command in (add("set", "from", range(300)), rename, rename):
        run_all(cluster.nodes[1], [command])
    for node in cluster.nodes:
        wait_for(lambda: node.call(*local("EXISTS", "to")).plain() == 1, "the commit is applied", PATIENCE_S)
        for command in (("SCARD", "to"), ("SADD", "to", "x"), ("DEL", "to"), ("FLUSHALL",)):
            assert error_word(node.call(*local("TIMEOUT", 1, *command))) == "TRYAGAIN", (node, command)
    for _ in range(80 if context.deep else 0):
        run_all(cluster.nodes[0], [("SET", "filler", bytes(1 << 20))])
    replaced = cluster.nodes[2]
    lose_disk(replaced)
    replaced.start()
    set_applying(False, replaced)
    wait_for(lambda: votes(replaced), "the new disk votes", PATIENCE_S)
    wait_for_in_progress(1, replaced)
    cluster.wait_for_leader().kill()
    set_applying(True, *cluster.up())
    for node in cluster.up():
        assert cluster.insist(node, *local("SCARD", "to"), timeout=PATIENCE_S).plain() == 300
        assert cluster.insist(node, "EXISTS", "from").plain() == 0


def test_readers_see_whole_keys_while_leaders_change(context):
    cluster = context.cluster(directives={**SLICED, "bulk-threshold": "64", "dirty-memory": "256kb"})
    run_all(cluster.nodes[0], [add("zset", "a", range(400))])
    expected = run_all(cluster.nodes[0], [READERS[b"zset"]("a")])[0]
    cluster.wait_until_serves()
    wait_for(lambda: all(node.call(*local("ZCARD", "a")).plain() == 400 for node in cluster.nodes), "a", PATIENCE_S)
    renamed, seen = [], []

    def rename(draw):
        if not draw.choice(cluster.nodes).call("RENAME", *draw.sample("ab", 2)).is_error:
            renamed.append(True)

    def read(draw):
        with draw.choice(cluster.nodes).connect() as client:
            level = ("CONSISTENCY", draw.choice(("STRONG", "EVENTUAL", "LOCAL")))
            reply = client.pipeline([level, ("MULTI",), ("ZCARD", "a"), ("ZCARD", "b"), ("EXEC",)])[-1]
            if not reply.is_error:
                seen.append(tuple(sorted(reply.plain())))

    with repeatedly(context, rename), repeatedly(context, read), repeatedly(context, read):
        for step in range(30 if context.deep else 3):
            with transferring(cluster) if step == 0 else contextlib.nullcontext():
                goal = len(seen) + 30
                wait_for(lambda: len(seen) > goal, "reads succeed", PATIENCE_S)
            goal = len(renamed) + 3
            wait_for(lambda: len(renamed) > goal, "RENAMEs succeed", PATIENCE_S)
            leader = cluster.wait_for_leader()
            wait_for(lambda: in_progress(leader), "a RENAME has begun", PATIENCE_S)
            leader.crash()
    assert set(seen) == {(0, 400)}
    for node in cluster.nodes:
        assert cluster.insist(node, *local("ZUNION", 2, "a", "b", "WITHSCORES"), timeout=PATIENCE_S).plain() == expected
    wait_for_in_progress(0, *cluster.nodes)


def test_commands_wait_for_a_write_that_advances_on_every_path(context):
    """With syncs of 30 ms, the second phase takes more than twice the commands' timeout."""
    members, timeout_ms = 400, 1000
    cluster = SlowCluster(context, {**SLICED, "shards": 2})
    leader, follower = cluster.leader, cluster.followers[0]
    slots = slots_by_shard(leader)
    tag, (elsewhere, other) = "{%s}" % keys_in(slots[0], 1)[0], keys_in(slots[1], 2)
    source, key, names = tag + "source", tag + "key", tag + "names"
    set_applying(False, leader)
    run_all(leader, [("RPUSH", names, "key", key), add("set", source, range(members)), ("RENAME", source, key)])
    wait_for_in_progress(1, leader, follower)
    cluster.slow_down(30)
    set_applying(True, leader)
    count = ("EVAL", "redis.call('SET', KEYS[2], 1) return redis.call('SCARD', KEYS[1])", 2)
    # SORT finds `key` through its pattern, at the shard of `names`. It reads a set as a missing string.
    script = "redis.call('SET', KEYS[2], 1) return #redis.call('SORT_RO', KEYS[1], 'BY', ARGV[1])"
    sort = ("EVAL", script, 2, names, other)
    pipelines = [
        ("STRONG", [(("SORT_RO", names, "BY", "*"), [b"key", key.encode()])]),
        ("STRONG", [((*sort, "*"), 2)]),
        ("STRONG", [((*sort, tag + "*"), 2)]),
        ("STRONG", [(("SCARD", key), members), (("SADD", key, 0), 0)]),
        ("LOCAL", [(("SCARD", key), members)]),
        ("EVENTUAL", [(("SCARD", key), members)]),
        ("STRONG", [(("SDIFFSTORE", elsewhere, key, key), 0)]),
        ("STRONG", [((*count, key, elsewhere), members)]),
        # These could run beside the write, but they queue behind the others.
        ("STRONG", [(("EXISTS", key, key + "-missing", "{%s}missing" % elsewhere), 1)]),
        ("STRONG", [(("PERSIST", key), 0)]),
        ("STRONG", [(("SADD", key, 1), 0)]),
    ]

    def expect(node, level, steps):
        with node.connect(timeout=PATIENCE_S) as client:
            replies = client.pipeline([("CONSISTENCY", level, "TIMEOUT", timeout_ms, *words) for words, _ in steps])
        assert [reply.plain() for reply in replies] == [reply for _, reply in steps], (replies, node, level, steps)

    load = Load()
    for node, (level, steps) in itertools.product(cluster.followers, pipelines):
        load.thread(expect, node, level, steps)
    with load:
        wait_for_in_progress(0, leader)
        cluster.slow_down(0)
