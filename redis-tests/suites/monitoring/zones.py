"""What capstan-admin status says about the distance between zones, and about the places of leaders and voters."""

import re

from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.admin_status import unsafe
from testbed.project.admin_tool import admin, report


@quick
def test_round_trips_and_a_better_leader_zone(context):
    cluster = context.cluster(3, CALM, needs=["wan"], zones=["far", "mid", "near"], start=False)
    cluster.network.wan({pair for name in ("n2", "n3") for pair in ((name, "n1"), ("n1", name))}, 40, 0, context.seed)
    cluster.start().settle()
    node = cluster["n2"]

    def remedies():
        return [entry["remedy"] for entry in report(context, node, "status")["advice"]]

    def distances():
        return [(row["from-zone"], row["to-zone"], row["rtt-ms"] >= 80)
                for row in report(context, node, "status")["zones"]]

    wait_for(lambda: distances() == [("far", "mid", True), ("far", "near", True), ("mid", "near", False)],
             "the round trips are measured", DEADLINE_S, 0.1)
    assert re.search(r"(?m)^far +near +\d", admin(context, node, "status").stdout)
    cluster.retry("n2", "CAPSTAN", "CONFIG", "SET", "leader-zone", "far")
    remedy, = wait_for(remedies, "status advises another zone", DEADLINE_S, 0.1)
    cluster.retry("n2", *re.search(r"CAPSTAN CONFIG SET leader-zone (mid|near)", remedy)[0].split())
    wait_for(lambda: cluster.leader_now() in cluster.nodes[1:] and not remedies(), "the advice ends", DEADLINE_S, 0.1)


def test_one_of_three_zones_has_a_majority(context):
    cluster = context.cluster(4, CALM, network="loopback", replicas=3, zones=["a", "a", "b", "c"])
    cluster.wait_for_leader()
    assert "zone-majority" not in unsafe(context, cluster["n1"])
    cluster.retry("n1", "CAPSTAN", "CONFIG", "SET", "replicas", "a 2 b 1")
    cluster.wait_for_moves()
    assert "zone-majority" in unsafe(context, cluster["n1"])
    assert "zone a has so many replicas of shard 0" in admin(context, cluster["n1"], "status").stdout
    advice, = [entry for entry in report(context, cluster["n1"], "status")["advice"] if "replica" in entry["message"]]
    assert advice["message"] == "no replica is on n4" and "reshard" in advice["remedy"]
