"""Makes concurrent weak writes, and waits until the nodes have exchanged them."""

import itertools
import time

from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import wait_for
from testbed.releases.protocol_versions import wait_for_version

RULES = " ; ".join("%s:* %s" % (policy, policy) for policy in ("max", "min", "union", "concat", "manual"))
barriers = itertools.count()


def next_timestamp():
    later = time.time() + 0.002
    wait_for(lambda: time.time() > later, "the clock advances", interval=0.002)


def exchange_writes(cluster, nodes):
    """Waits until each of the nodes has applied all that the others have written."""
    key = "barrier:%d" % next(barriers)
    cluster.insist(cluster.wait_for_leader(nodes), "SADD", key, "strong")
    for node in nodes:
        cluster.insist(node, *local("SADD", key, node.name))
    for node in nodes:
        wait_for(lambda: node.call(*local("SCARD", key)).value == len(nodes) + 1, "%s catches up" % node, DEADLINE_S)


def conflict_cluster(context):
    cluster = context.cluster(directives={**CALM, "resolve": RULES})
    leader = cluster.settle()
    wait_for_version(cluster)
    return cluster, leader, *cluster.others(leader)


def make_siblings(api, key):
    """Two resolutions of the same state are concurrent."""
    context = api.expect(200, "GET /siblings/%s?consistency=local" % key)["context"]
    for value in ("a", "b"):
        api.expect(200, "PUT /siblings/%s?consistency=local" % key, {"context": context, "value": value})
