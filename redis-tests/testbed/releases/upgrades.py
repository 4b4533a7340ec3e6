"""Starts a cluster of the last release, and upgrades its nodes."""

from testbed.cluster import wait_until_right
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, protocol_version, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, released_server

QUORUM_COMMANDS = [
    ("CONSISTENCY", "EVENTUAL", "SET", "quorum", "v"),
    ("CONSISTENCY", "EVENTUAL", "GET", "quorum"),
    ("CONSISTENCY", "LOCAL", "W", "2", "SET", "quorum", "v"),
    ("CONSISTENCY", "LOCAL", "R", "2", "GET", "quorum"),
]


def released_cluster(context, shards):
    cluster = context.cluster(directives={"shards": shards}, start=False)
    for node in cluster.nodes:
        node.program = released_server(LAST_RELEASE)
    wait_for_version(cluster.start(), LAST_RELEASE_VERSION)
    return cluster


def upgrade(context, cluster, node, stop="terminate"):
    getattr(node, stop)()
    node.program = context.program
    node.start()
    cluster.wait_until_serves()


def expect_released_version(cluster, node):
    assert protocol_version(node) == LAST_RELEASE_VERSION
    expect_quorums(cluster, node)


def expect_quorums(cluster, node):
    wait_until_right(lambda: [str(reply) for reply in (node.call(*each) for each in QUORUM_COMMANDS) if reply.is_error],
                     "%s reaches its quorums" % node)
    assert [cluster.insist(node, *command).value for command in QUORUM_COMMANDS] == [b"OK", b"v"] * 2
