"""Makes replicas differ, and repairs them."""

import contextlib

from testbed.cluster import CALM, DEADLINE_S, error_word, fields
from testbed.harness import wait_for
from testbed.monitoring.info_fields import info_number
from testbed.nodes.shard_state import shard_field
from testbed.resp import show
from testbed.workloads.cluster_load import fill

DIRECTIVES = {**CALM, "enable-debug-command": "yes", "anti-entropy-interval": "0"}


def repair(node, *arguments):
    return report_of(node.call("CAPSTAN", "REPAIR", *arguments))


def report_of(reply):
    assert not reply.is_error, show(reply)
    return fields(reply.plain())


def wait_until_equal(cluster, node):
    """Until one comparison includes every replica. Returns its report, which must show no difference."""

    def complete():
        reply = node.call("CAPSTAN", "REPAIR")
        return error_word(reply) != "TRYAGAIN" and report_of(reply)["unavailable-replicas"] == 0 and report_of(reply)

    before = total(cluster, "anti_entropy_differing_buckets")
    report = wait_for(complete, "all replicas are compared", DEADLINE_S)
    assert total(cluster, "anti_entropy_differing_buckets") == before
    return report


def total(cluster, field):
    return sum(info_number(node, field) for node in cluster.up())


def diverge(node, *arguments):
    reply = node.call("DEBUG", "DIVERGE", *arguments)
    assert reply.raw == b"+OK\r\n", show(reply)


def filled_cluster(context, nodes=3):
    """The cluster, its leader and its followers, all with the keys k0 to k399."""
    cluster = context.cluster(nodes, DIRECTIVES)
    leader = cluster.settle()
    fill(leader, 400, 20, keys=400)
    wait_until_equal(cluster, leader)
    return cluster, leader, cluster.others(leader)


def outrun_the_log(cluster, key):
    """Writes until the running nodes have dropped the entries that shard 0 has now, also from their log history."""
    last = max(shard_field(node, b"last") for node in cluster.up())
    while any(shard_field(node, b"first") <= last or b"log history" in node.call("CAPSTAN", "ACTIVITY").raw
              for node in cluster.up()):
        cluster.insist(cluster.up()[0], "SET", key, "x" * 1_000_000)
    cluster.insist(cluster.up()[0], "DEL", key)


@contextlib.contextmanager
def stale_replica(cluster, homes, key):
    """homes[0] lacks the key. It also lags behind homes[1], because replicas with equal clocks compare no digests."""
    homes[0].call("DEBUG", "DIVERGE", key)
    cluster.delay(150)
    homes[1].call("CONSISTENCY", "LOCAL", "INCR", "in-flight")
    yield
    cluster.delay(0)
