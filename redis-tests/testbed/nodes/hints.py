"""Clusters with fallback nodes, and the hints that those keep."""

from testbed.clients.command_text import expect
from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.nodes.shard_state import shards_as_seen


def homes_and_fallbacks(context, directives=()):
    cluster = context.cluster(5, directives, replicas=3)
    cluster.wait_until_serves()
    homes = [cluster[name.decode()] for name in sorted(shards_as_seen(cluster.nodes[0])[0][1])]
    expect(homes[0], "CONSISTENCY STRONG W ALL MSET counter 10 text old", b"OK")
    return cluster, homes, cluster.others(*homes)


def hints(node):
    return [dict(zip(shard[::2], shard[1::2])) for shard in node.call("CAPSTAN", "HINTS").plain()]


def wait_until_delivered(fallbacks):
    wait_for(lambda: not any(hints(node) for node in fallbacks), "all hints are delivered and deleted", DEADLINE_S)
