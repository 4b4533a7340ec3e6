"""Clusters whose syncs take longer than an election timeout."""

import contextlib
import os
import signal

from testbed.cluster import DEADLINE_S, fields, local
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.nodes.resharding import keys_in, slots_by_shard
from testbed.nodes.shard_state import shard_field
from testbed.resp import encode, show
from testbed.storage.fsync_faults import PATIENT, SlowCluster, give_fault, touch
from testbed.storage.small_disks import small_disks

SMALL_SEGMENTS = False
CLIENTS = 12


@contextlib.contextmanager
def cluster_in_memory(context, shards):
    """It has very quick syncs, and the default stall-timeout."""
    with contextlib.ExitStack() as stack:
        yield SlowCluster(context, {"io-threads": 1, "stall-timeout": 3000, "shards": shards},
                          lambda nodes: stack.enter_context(small_disks(*nodes, megabytes=256)))


def expect_increments(node, *values):
    for value in values:
        assert node.call("INCR", "counter").plain() == value
        assert node.call("GET", "counter").plain() == b"%d" % value


def lead_all_shards(node):
    shards = [row["id"] for row in map(fields, node.call("CAPSTAN", "SHARDS").plain()) if row["leader"] != node.name]
    for shard in shards:
        node.call("CAPSTAN", "TRANSFER", shard, node.name)
    return not shards


@quick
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


def test_the_first_slow_sync_causes_no_election(context):
    with cluster_in_memory(context, 1) as cluster, cluster.leader.connect(timeout=DEADLINE_S) as writer:
        term = shard_field(cluster.leader, b"term")
        expect_increments(cluster.leader, 1, 2, 3)
        cluster.slow_down(5000)
        assert writer.call("INCR", "counter").plain() == 4
        assert shard_field(cluster.leader, b"term") == term and shard_field(cluster.leader, b"leader")


def test_a_leader_whose_sync_hangs_is_replaced(context):
    with cluster_in_memory(context, 3) as cluster:
        gateway = cluster.followers[0]
        cluster.slow_down(600_000, cluster.leader)
        with gateway.connect() as writer:
            for slots in reversed(slots_by_shard(gateway).values()):
                writer.send("SET", keys_in(slots, 1)[0], 1)  # the leader of shard 0 syncs as a follower of the others
            wait_for(lambda: shard_field(gateway, b"leader") not in (cluster.leader.name.encode(), b"", None),
                     "another node leads", DEADLINE_S)


def test_a_quorum_write_blocks_no_worker(context):
    """The first one after a pause waits for a file that marks the replica as having unsynced writes."""
    cluster = SlowCluster(context, {"io-threads": 1})
    cluster.slow_down(100)
    with cluster.leader.connect(timeout=DEADLINE_S) as writer:
        writer.call("SET", "key", "old")
        assert writer.call("WAITAOF", 1, 2, 0).plain() == [1, 2]
        cluster.slow_down(600_000)
        writer.send("CONSISTENCY", "EVENTUAL", "W", "ALL", "SET", "key", "new")
        for node in (*cluster.followers, cluster.leader):
            wait_for(lambda node=node: os.path.exists(node.directory + "/shards/0/unsynced.new"), "a sync", DEADLINE_S)
            assert node.call("CONSISTENCY", "LOCAL", "GET", "key").plain() == b"new"
        cluster.end_delays()
        assert writer.read().plain() == b"OK"


def test_a_missed_quorum_counts_the_slow_coordinator(context):
    cluster = SlowCluster(context, {"io-threads": 1})
    cluster.slow_down(100)
    with cluster.leader.connect(timeout=DEADLINE_S) as writer:
        writer.call("SET", "key", "old")
        assert writer.call("WAITAOF", 1, 2, 0).plain() == [1, 2]
        cluster.slow_down(600_000)
        writer.send("CONSISTENCY", "EVENTUAL", "W", "ALL", "TIMEOUT", 60_000, "SET", "key", "new")
        wait_for(lambda: os.path.exists(cluster.leader.directory + "/shards/0/unsynced.new"), "a sync", DEADLINE_S)
        cluster.followers[0].kill()
        wait_for(cluster.leader.unconnected_peers, "the link is down", DEADLINE_S)
        cluster.end_delays()
        reply = writer.read()
    assert reply.is_error and b" 0 of 3 replicas" not in reply.value and b" of 3 replicas ack" in reply.value, reply


def test_an_election_waits_for_a_slow_vote(context):
    cluster = SlowCluster(context)
    fast, slow = cluster.followers
    cluster.slow_down(400, slow)
    assert cluster.leader.call("CONSISTENCY", "STRONG", "W", "ALL", "SET", "counter", 0).plain() == b"OK"
    cluster.leader.kill()
    assert fast.call("GET", "counter").plain() == b"0"
    expect_increments(fast, 1)


def test_nodes_that_stop_together_do_not_prolong_their_handovers(context):
    """Both lead a shard and refuse the other's, so they try again and again. Each attempt waits for just one sync."""
    cluster = SlowCluster(context, {"shards": 3})
    nodes = (cluster.followers[0], cluster.leader)
    cluster.followers[1].kill()

    def both_lead():
        for shard in range(3):
            nodes[0].call("CAPSTAN", "TRANSFER", shard, nodes[shard % 2].name)
        leaders = [row["leader"] for row in map(fields, nodes[0].call("CAPSTAN", "SHARDS").plain())]
        return leaders == [nodes[shard % 2].name for shard in range(3)]

    wait_for(both_lead, "both nodes lead", DEADLINE_S, 0.05)
    cluster.slow_down(30)
    for node in nodes:
        node.process.send_signal(signal.SIGTERM)
    assert [node.wait_exit(20) for node in nodes] == [0, 0]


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


def test_pipelines_of_two_nodes_on_the_same_keys_stay_in_runs(context):
    cluster = SlowCluster(context, {"shards": 4, "io-threads": 1})
    keys = ["key{%s}" % tag for tag in "abcd"]
    cluster.slow_down(200)
    cluster.leader.call("CONSISTENCY", "STRONG", "W", "ALL", "SET", "synced", 1)
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.connect()) for node in cluster.followers]
        for client in clients:
            client.send_raw(b"".join(encode("INCR", key) for key in keys * 150))
        assert not any(client.read().is_error for client in clients for _ in range(600))
    cluster.end_delays()
    assert cluster.leader.call("MGET", *keys).plain() == [b"300"] * 4
    for node in cluster.followers:
        assert int(info(node, "transactions")["pipeline_run_requests"]) > 588


def test_overload_is_not_reported_as_a_lost_leader(context):
    directives = {**PATIENT, "dirty-memory": "8mb", "overload-timeout": 300}
    cluster = context.cluster(3, directives, start=False, network="loopback")
    triggers = {node: give_fault(context, node, "FSYNC_WAITS_WHILE") for node in cluster.nodes}
    follower = cluster.others(cluster.start().settle())[0]
    cluster.wait_until_serves()
    touch(triggers[follower])
    assert any(follower.call(*local("SET", number, b"x" * 250_000)).is_error for number in range(200))
    with follower.connect() as client:
        replies = client.pipeline([local("SET", "a", 1), ("CONSISTENCY", "STRONG", "TIMEOUT", 100, "SET", "b", 1)])
    os.remove(triggers[follower])
    assert [reply.value.split()[0] for reply in replies] == [b"OVERLOADED"] * 2, list(map(show, replies))


def test_replicated_writes_leave_dirty_memory_to_a_followers_clients(context):
    directives = {**PATIENT, "dirty-memory": "8mb", "overload-timeout": 100}
    cluster = context.cluster(3, directives, start=False, network="loopback")
    triggers = {node: give_fault(context, node, "FSYNC_WAITS_WHILE") for node in cluster.nodes}
    leader = cluster.start().settle()
    follower = cluster.others(leader)[0]
    value = b"x" * 250_000
    for turn in range(2):  # flushes give the reserve back
        touch(triggers[follower])
        for number in range(80):
            cluster.insist(leader, "SET", f"strong:{turn}:{number}", value)
        wait_for(lambda: shard_field(follower, b"commit") >= shard_field(leader, b"commit"), "the follower has them")
        for taken in range(30):
            reply = follower.call(*local("SET", f"weak:{turn}:{taken}", value[:50_000]))
            if reply.is_error:
                break
        assert reply.value.startswith(b"OVERLOADED") and 3 <= taken <= 15, (taken, show(reply))
        os.remove(triggers[follower])
        wait_for(lambda: follower.call(*local("EXISTS", f"strong:{turn}:79")).value == 1, "the follower applies them")
        assert follower.call("SAVE").value == b"OK"
