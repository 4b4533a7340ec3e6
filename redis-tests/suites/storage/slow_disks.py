"""Clusters whose syncs take longer than an election timeout."""

import os

from testbed.cluster import DEADLINE_S, fields
from testbed.harness import wait_for
from testbed.load import Load
from testbed.resharding import keys_in, slots_by_shard
from testbed.resp import show
from suites.consistency.cluster_restarts import shard_field
from suites.storage.faults import give_fault

SMALL_SEGMENTS = False
PATIENCE_MS = 20000
CLIENTS = 12
# The first slow sync blocks its worker, which must not count as a failure of the node.
PATIENT = {"stall-timeout": PATIENCE_MS, "strong-timeout": PATIENCE_MS}


class SlowCluster:
    """Three nodes with their preferred leaders. `leader` leads shard 0."""

    def __init__(self, context, directives=()):
        cluster = context.cluster(3, {**PATIENT, **dict(directives)}, start=False, network="loopback")
        self._triggers = {node: give_fault(context, node, "FSYNC_IS_SLOW_WHILE") for node in cluster.nodes}
        self.leader = cluster.start().settle()
        self.followers = cluster.others(self.leader)

    def slow_down(self, sync_ms, *nodes):
        for node in nodes or self._triggers:
            trigger = self._triggers[node]
            with open(trigger + ".new", "w", encoding="ascii") as file:
                file.write(str(sync_ms))
            os.rename(trigger + ".new", trigger)


def expect_increments(node, *values):
    for value in values:
        assert node.call("INCR", "counter").plain() == value
        assert node.call("GET", "counter").plain() == b"%d" % value


def lead_all_shards(node):
    shards = [row["id"] for row in map(fields, node.call("CAPSTAN", "SHARDS").plain()) if row["leader"] != node.name]
    for shard in shards:
        node.call("CAPSTAN", "TRANSFER", shard, node.name)
    return not shards


def test_a_slow_leader_stays_unless_an_election_would_be_quick(context):
    cluster = SlowCluster(context)
    gateway, other = cluster.followers
    term = shard_field(cluster.leader, b"term")
    cluster.slow_down(1200, cluster.leader)
    cluster.slow_down(400, gateway, other)
    expect_increments(gateway, 1, 2, 3, 4)
    other.kill()
    expect_increments(gateway, 5)
    assert shard_field(gateway, b"term") == term


def test_an_election_waits_for_a_slow_vote(context):
    cluster = SlowCluster(context)
    quick, slow = cluster.followers
    cluster.slow_down(400, slow)
    assert cluster.leader.call("CONSISTENCY", "STRONG", "W", "ALL", "SET", "counter", 0).plain() == b"OK"
    cluster.leader.kill()
    assert quick.call("GET", "counter").plain() == b"0"
    expect_increments(quick, 1)


def test_a_shutdown_of_a_leader_is_only_a_pause(context):
    """The node coordinates transactions that can end only when its other shards have new leaders."""
    cluster = SlowCluster(context, {"shards": 4})
    keys = [keys_in(slots, CLIENTS) for slots in slots_by_shard(cluster.leader).values()]
    wait_for(lambda: lead_all_shards(cluster.leader), "one node leads all shards", DEADLINE_S)
    rounds = [0] * CLIENTS

    def increment(connection, client):
        increments = [("INCR", shard[client]) for shard in keys]
        replies = connection.pipeline(increments * 5 if client < 2 else [("MULTI",), *increments, ("EXEC",)])
        assert not any(reply.is_error for reply in replies), [show(reply) for reply in replies]
        rounds[client] += 1
        assert replies[-1].plain() == (5 * rounds[client] if client < 2 else [rounds[client]] * len(keys))

    load = Load()
    for client in range(CLIENTS):
        load.client([cluster.followers[client % 2]], increment, client, timeout=load.deadline_s,
                    pause_s=client / 100)
    cluster.slow_down(50)
    with load:
        load.wait_for_growth(lambda: rounds, 2, "pipelines")
        assert cluster.leader.terminate() == 0
        load.wait_for_growth(lambda: rounds, 1, "pipelines")
