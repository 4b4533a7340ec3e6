"""Starts a cluster of an earlier release, and upgrades its nodes."""

from testbed.cluster import local, wait_until_right
from testbed.releases.protocol_versions import protocol_version, wait_for_version
from testbed.releases.released_server import FIRST, PROTOCOL_VERSIONS, released_server

NEEDS_VERSION_2 = [
    ("CONSISTENCY", "EVENTUAL", "SET", "quorum", "v"),
    ("CONSISTENCY", "EVENTUAL", "GET", "quorum"),
    ("CONSISTENCY", "LOCAL", "W", "2", "SET", "quorum", "v"),
    ("CONSISTENCY", "LOCAL", "R", "2", "GET", "quorum"),
]


def released_cluster(context, release, shards):
    program = released_server(release)
    cluster = context.cluster(directives={"shards": shards}, start=False)
    for node in cluster.nodes:
        node.program = program
    cluster.start()
    if release != FIRST:  # which does not report its version
        wait_for_version(cluster, PROTOCOL_VERSIONS[release])
    return cluster


def upgrade(context, cluster, node, stop="terminate"):
    getattr(node, stop)()
    node.program = context.program
    node.start()
    cluster.wait_until_serves()


def expect_version_of(release, cluster, node):
    assert protocol_version(node) == PROTOCOL_VERSIONS[release]
    if release != FIRST:
        return expect_quorums(cluster, node)
    for command in NEEDS_VERSION_2:
        reply = node.call(*command)
        assert reply.is_error and b"upgrade" in reply.value, "%s answers %s to %s" % (node, reply, command)
    assert node.call(*local("EXISTS", "quorum")).value == 0


def expect_quorums(cluster, node):
    wait_until_right(lambda: [str(reply) for reply in (node.call(*each) for each in NEEDS_VERSION_2) if reply.is_error],
                     "%s reaches its quorums" % node)
    assert [cluster.insist(node, *command).value for command in NEEDS_VERSION_2] == [b"OK", b"v"] * 2
