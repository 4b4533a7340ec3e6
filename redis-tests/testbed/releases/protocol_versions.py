"""Waits until the nodes agree on a protocol version."""

from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for

LAST_RELEASE_VERSION = 8  # a new cluster also starts with it, until all of its nodes have met
NEWEST_VERSION = 9


def protocol_version(node):
    with node.connect() as client:
        return int(info(client, "cluster")["cluster_protocol_version"])


def wait_for_version(cluster, version=NEWEST_VERSION):
    for node in cluster.nodes:
        wait_for(lambda: protocol_version(node) == version, "%s uses protocol version %d" % (node, version), DEADLINE_S)
