"""Waits until the nodes agree on a protocol version."""

from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for

NEWEST_VERSION = 9


def wait_until_upgraded(cluster):
    for node in cluster.nodes:
        wait_for(lambda: b"cluster_protocol_version:1" not in node.call("INFO").value, "versions agree", DEADLINE_S)


def protocol_version(node):
    with node.connect() as client:
        return int(info(client, "cluster")["cluster_protocol_version"])


def wait_for_version(cluster, version=NEWEST_VERSION):
    for node in cluster.nodes:
        wait_for(lambda: protocol_version(node) == version, "%s uses protocol version %d" % (node, version), DEADLINE_S)
