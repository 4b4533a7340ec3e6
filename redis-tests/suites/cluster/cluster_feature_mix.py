"""Levels, transactions, scripts, IDs, blocking, bulk writes, TTLs, eviction and PUBLISH at once, under faults."""

import concurrent.futures
import random
import threading

from testbed.cluster import DEADLINE_S
from testbed.feature_mix import WORKLOADS
from testbed.harness import info, wait_for
from suites.cluster.cluster_relay import cut_link, wait_for_relay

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


def test_under_random_faults(context):
    cluster = context.cluster(directives=DIRECTIVES)
    cluster.wait_until_serves()
    workloads = [kind(cluster) for kind in WORKLOADS]
    stopping = threading.Event()

    def run(workload, draw):
        while not stopping.wait(0.002):
            workload.step(draw)

    def wait_for_steps(which, count):
        goals = {workload: workload.steps + count for workload in which}
        wait_for(lambda: any(client.done() for client in clients) or all(w.steps >= n for w, n in goals.items()),
                 "the workloads go on", 3 * DEADLINE_S)

    runners = [workload for workload in workloads for _ in range(workload.threads)]
    with concurrent.futures.ThreadPoolExecutor(len(runners)) as pool:
        clients = [pool.submit(run, workload, random.Random(context.random.random())) for workload in runners]
        try:
            for fault in context.random.sample(FAULTS * 4, 20) if context.deep else context.random.sample(FAULTS, 5):
                wait_for_steps(workloads, 5)
                fault(cluster, context.random)
                wait_for_steps(workloads[:2], 4)
                cluster.mend()
                for node in cluster.nodes:
                    node.call("CONFIG", "SET", "cluster-relay", "yes")
            wait_for(lambda: any(client.done() for client in clients) or
                     any(info(node, "stats")["evicted_keys"] != "0" for node in cluster.nodes),
                     "keys are evicted", 3 * DEADLINE_S, 0.1)
        finally:
            stopping.set()
    for client in clients:
        client.result()
    for workload in workloads:
        workload.check()
    context.note("feature mix: " + ", ".join("%d of %s" % (w.steps, type(w).__name__) for w in workloads))
