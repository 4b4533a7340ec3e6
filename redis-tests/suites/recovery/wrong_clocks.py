"""A node whose clock is far from those of an agreeing majority uses their time, and leads only if it must."""

import struct
import tempfile
import time

from testbed.cluster import CALM, DEADLINE_S, fields, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.programs import skewed_clock
from testbed.releases.protocol_versions import wait_for_version

IO_THREADS = 2
HOUR_S = 3600
HOUR_MS = 1000 * HOUR_S
SESSIONS = ["session:%d" % number for number in range(20)]


def lead_s(node):
    return int(node.call("TIME").plain()[0]) - time.time()


def wait_for_lead(node, seconds):
    wait_for(lambda: abs(lead_s(node) - seconds) < 60, "%s is %d s ahead" % (node, seconds), DEADLINE_S)


def preferred_leader(cluster):
    shard = fields(fields(cluster.nodes[0].call("CAPSTAN", "MAP").plain())["shards"][0])
    return cluster[shard["target"][0]]


def store_sessions(cluster, node):
    for key in SESSIONS:
        cluster.insist(node, "HSET", key, "user", "ann")
        cluster.insist(node, "EXPIRE", key, HOUR_S)
    cluster.wait_converged()


def expect_true_ttls(cluster, node, *keys):
    for key in keys:
        left_s = cluster.insist(node, "EXPIRETIME", key).value - time.time()
        assert HOUR_S - 600 < left_s < HOUR_S + 5, (key, left_s)


@quick
def test_a_node_that_reboots_with_a_wrong_clock_changes_no_data(context):
    cluster = context.cluster()
    wait_for_version(cluster)
    wrong = preferred_leader(cluster)
    other = cluster.others(wrong)[0]
    store_sessions(cluster, other)
    for hours, key in zip((8, -8), SESSIONS):
        wrong.environment = skewed_clock(context, hours * HOUR_MS)
        wrong.restart()
        assert cluster.insist(wrong, *local("EXISTS", *SESSIONS)).value == len(SESSIONS), hours
        assert cluster.insist(wrong, *local("HSET", key, "cart", 1)).value == 1
        cluster.insist(wrong, *local("SET", "new", hours, "EX", HOUR_S))
        cluster.wait_converged()
        assert cluster.insist(other, "HLEN", key).value == 2, hours
        expect_true_ttls(cluster, other, "new", *SESSIONS)
        wait_for(lambda: "clock is wrong" in str(cluster.wait_for_leader().call("CAPSTAN", "TRANSFER", 0, wrong.name)),
                 "the leader refuses to hand over", DEADLINE_S)
    other.kill()
    cluster.insist(wrong, *local("SET", "later", 1, "EX", HOUR_S))
    expect_true_ttls(cluster, wrong, "later")


def test_a_leader_whose_clock_jumps_hands_over_until_it_is_corrected(context):
    with tempfile.TemporaryDirectory() as directory:
        def set_clock(node, hours):
            with open(node.environment["CLOCK_SKEW_FILE"], "r+b") as file:
                file.write(struct.pack("q", hours * HOUR_MS))

        cluster = context.cluster(directives=CALM, start=False)
        for node in cluster.nodes:
            node.environment = {**skewed_clock(context, 0), "CLOCK_SKEW_FILE": "%s/%s" % (directory, node)}
            with open(node.environment["CLOCK_SKEW_FILE"], "wb") as file:
                file.write(bytes(8))
        wait_for_version(cluster.start())
        cluster.place_leaders()
        leader = preferred_leader(cluster)
        store_sessions(cluster, leader)
        set_clock(leader, 8)
        cluster.insist(leader, "SET", "new", 1, "EX", HOUR_S)
        expect_true_ttls(cluster, leader, "new", *SESSIONS)
        successor = cluster.wait_for_leader(cluster.others(leader))
        expect_true_ttls(cluster, successor, "new", *SESSIONS)

        # Now its clock is that of a majority, which takes the third node along.
        set_clock(successor, 8)
        for node in cluster.nodes:
            wait_for_lead(node, 8 * HOUR_S)
        assert cluster.insist(leader, "EXISTS", *SESSIONS).value == 0
        cluster.wait_for_leader([leader])


def test_without_an_agreeing_majority_each_node_uses_its_own_clock(context):
    cluster = context.cluster(start=False)
    for hours, node in enumerate(cluster.nodes):
        node.environment = skewed_clock(context, hours * HOUR_MS)
    wait_for_version(cluster.start())
    for hours, node in enumerate(cluster.nodes):
        assert node.call(*local("SET", "k", 1)).value == b"OK"
        assert abs(lead_s(node) - hours * HOUR_S) < 60, node
