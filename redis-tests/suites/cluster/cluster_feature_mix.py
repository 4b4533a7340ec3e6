"""Levels, transactions, scripts, IDs, blocking, bulk writes, TTLs, eviction and PUBLISH at once, under faults."""

import random

from testbed.cluster import DEADLINE_S
from testbed.harness import info
from testbed.load import Load
from testbed.marks import quick
from testbed.nodes.links import cut_link, wait_for_relay
from testbed.workloads.feature_mix import WORKLOADS

IO_THREADS = 2

DIRECTIVES = {"shards": 2, "bulk-threshold": 64, "maxmemory": "1mb", "maxmemory-policy": "volatile-lru"}


def cut_one_link(cluster, draw):
    one, other = draw.sample(cluster.nodes, 2)
    cut_link(cluster, one, other)
    wait_for_relay(one, other)


def cut_one_link_without_a_relay(cluster, draw):
    for node in cluster.nodes:
        node.call("CONFIG", "SET", "cluster-relay", "no")
    cut_link(cluster, *draw.sample(cluster.nodes, 2))


def isolate(cluster, draw):
    cluster.isolate(draw.choice(cluster.nodes))


def kill(cluster, draw):
    draw.choice(cluster.nodes).kill()


def pause(cluster, draw):
    draw.choice(cluster.nodes).pause()


FAULTS = (cut_one_link, cut_one_link_without_a_relay, isolate, kill, pause)


@quick
def test_under_random_faults(context):
    cluster = context.cluster(directives=DIRECTIVES)
    cluster.wait_until_serves()
    workloads = [kind(cluster) for kind in WORKLOADS]
    load = Load()
    load.deadline_s = 3 * DEADLINE_S
    for workload in workloads:
        for _ in range(workload.threads):
            load.repeat(workload.step, random.Random(context.random.random()), pause_s=0.002)
    with load:
        for fault in context.random.sample(FAULTS * 4, 20) if context.deep else context.random.sample(FAULTS, 5):
            load.wait_for_growth(lambda: [each.steps for each in workloads], 5, "steps before the fault")
            fault(cluster, context.random)
            load.wait_for_growth(lambda: [each.steps for each in workloads[:2]], 4, "steps during the fault")
            cluster.mend()
            for node in cluster.nodes:
                node.call("CONFIG", "SET", "cluster-relay", "yes")
        load.wait_until(lambda: any(info(node, "stats")["evicted_keys"] != "0" for node in cluster.nodes),
                        "keys are evicted", 0.1)
    for workload in workloads:
        workload.check()
    context.note("feature mix: " + ", ".join("%d of %s" % (w.steps, type(w).__name__) for w in workloads))
