"""Random commands on all types, sent alike to redis-server and to a cluster whose leadership moves meanwhile."""

import contextlib

from testbed.cluster import CALM
from testbed.differential.collection_generators import LargeHashes, Lists, Sets, SmallHashes
from testbed.differential.sequences import LIMITS, Strings, compare_hyperloglogs, of, run_rounds
from testbed.differential.sorted_set_generator import compare_places, sorted_sets
from testbed.marks import quick_among
from testbed.workloads.cluster_load import transferring

IO_THREADS = 2

ROUNDS = 4  # so that leaders are stopped and killed


class AnyNode:
    """A cluster as one server: each connection leads to another node; who is stopped or killed is the leader."""

    def __init__(self, cluster, random):
        self.cluster = cluster
        self.random = random

    def connect(self, protocol=2):
        return self.random.choice(self.cluster.nodes).connect(protocol, timeout=60.0)

    def restart(self):
        self.replace(lambda leader: leader.terminate())

    def crash(self):
        self.replace(lambda leader: leader.kill())

    def replace(self, end):
        leader = self.cluster.wait_for_leader()
        end(leader)
        self.cluster.wait_for_leader()
        leader.start()
        self.cluster.wait_until_serves()
        self.cluster.insist(leader, "DEL", "harness:probe")


@contextlib.contextmanager
def cluster_and_reference(context):
    # Little memory: rows and pages leave it as soon as they are on the disk. Long leases: a read that has to wait for
    # the followers instead answers -TRYAGAIN where the leadership moves meanwhile.
    little = {"cache-memory": "1mb", "dirty-memory": "256kb"}
    cluster = context.cluster(directives={**LIMITS, **CALM, **little, "lease-duration": "200"})
    cluster.insist(cluster.nodes[0], "FLUSHALL")
    reference = context.reference_server({"appendonly": "yes", "appendfsync": "always", **LIMITS})
    with transferring(cluster):
        yield AnyNode(cluster, context.random), reference


def compared(make_pair, protocol):
    def run(context):
        with cluster_and_reference(context) as (cluster, reference):
            pair, generator = make_pair(context, cluster, reference, protocol)
            run_rounds(context, pair, generator, ROUNDS * (5 if context.deep else 1), 2000 if context.deep else 500)

    return run


@quick_among("Strings")
def tests(_):
    for number, kind in enumerate((Strings, SmallHashes, LargeHashes, Lists, Sets)):
        yield kind.__name__, compared(of(kind), 2 + number % 2)
    yield "sorted_sets", compared(sorted_sets, 3)


def test_hyperloglogs(context):
    with cluster_and_reference(context) as servers:
        compare_hyperloglogs(context.random, servers)


def test_places(context):
    with cluster_and_reference(context) as servers:
        compare_places(context.random, servers, 2000 if context.deep else 200)
