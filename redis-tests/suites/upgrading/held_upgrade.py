"""cluster-hold-upgrade keeps the way back open until CAPSTAN FINISHUPGRADE."""

from pathlib import Path

from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for
from testbed.nodes.lost_disks import lose_disk
from testbed.nodes.starts import fails_to_start
from testbed.project.admin_tool import report
from testbed.released_data import changes, creations, describe, differences, wait_until_equal, write
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, protocol_version, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.releases.upgrades import released_cluster, upgrade
from testbed.workloads.mixed_load import MixedLoad

SMALL_SEGMENTS = False
HOLD = "cluster-hold-upgrade"


def setup(context):
    context.require_capstan()


def is_held(node):
    return info(node, "cluster")["cluster_upgrade_held"] == "1"


def expect_hold(cluster):
    cluster.wait_until_connected()
    for node in cluster.nodes:
        wait_for(lambda: is_held(node), f"{node} shows the hold", DEADLINE_S)
        assert protocol_version(node) == LAST_RELEASE_VERSION


def finish(node):
    return node.call("CAPSTAN", "FINISHUPGRADE").value


def store_version(node, version):
    Path(node.directory, "shards/protocol").write_text(f"{version}\n")


def test_a_hold_lasts_until_it_is_finished(context):
    cluster = context.cluster(directives={HOLD: "yes"})
    wait_for_version(cluster)  # a new cluster has no upgrade to hold
    first, second, third = cluster.nodes
    for node in cluster.nodes:
        node.terminate()
        store_version(node, LAST_RELEASE_VERSION)
    del second.directives[HOLD]
    expect_hold(cluster.start())
    status = report(context, second, "status", "--wait", "30", "--strict")
    assert status["ok"] and status["upgrade-held"]

    assert b"once the upgrade is final" in first.call("ACL", "SETUSER", "ops", "-CAPSTAN|FINISHUPGRADE").value
    third.terminate()
    third.directives["maxmemory-patterns"] = "cache:*"
    fails_to_start(third, "maxmemory-patterns cannot be set while the upgrade is held")
    del third.directives["maxmemory-patterns"]
    lose_disk(third)
    wait_for(first.unconnected_peers, "the node is missed", DEADLINE_S)
    assert finish(first) == b"ERR the upgrade cannot be finished, because n3 is not connected"
    third.start()
    expect_hold(cluster)
    first.terminate()
    del first.directives[HOLD]
    first.start()
    expect_hold(cluster)  # by the replaced node alone

    assert finish(second) == b"OK"
    wait_for_version(cluster)
    assert finish(third) == b"OK" and not report(context, first, "status")["upgrade-held"]
    assert cluster.insist(first, "ACL", "SETUSER", "ops", "-capstan|finishupgrade").value == b"OK"
    third.terminate()
    third.directives["maxmemory-patterns"] = "cache:*"
    assert not is_held(third.start())

    third.terminate()
    store_version(third, LAST_RELEASE_VERSION - 1)
    fails_to_start(third, "cannot hold the upgrade of a release before 0.8")


def test_a_single_node_refuses_the_hold(context):
    server = context.server()
    assert finish(server) == b"ERR a single node holds no upgrade"
    server.terminate()
    server.directives[HOLD] = "yes"
    fails_to_start(server, "cannot hold the upgrade of a single node")


@needs_release(LAST_RELEASE)
def test_all_nodes_go_back_to_the_last_release_under_load(context):
    cluster = released_cluster(context, 3)
    first, second, third = cluster.nodes

    def upgrade_all(make_progress):
        for node in cluster.nodes:
            if node is third:
                assert finish(first).endswith(b"n3 runs an earlier release")
            node.directives[HOLD] = "yes"
            upgrade(context, cluster, node)
            cluster.wait_until_connected()
            make_progress()
        expect_hold(cluster)

    with MixedLoad(cluster, context.seed) as load:
        upgrade_all(load.wait_for_more)
        for node in cluster.nodes:
            for level in ("STRONG", "LOCAL"):
                prefix = f"{node}:{level}:"
                write(node, level, [*creations(prefix), *changes(prefix, "held")])
            assert not node.call("CAPSTAN", "COMPACT").is_error
        once = ("CONSISTENCY", "STRONG", "ONCE", "token", "INCR", "once")
        assert cluster.insist(second, *once).value == 1
        for node, stop in zip(cluster.nodes, ("terminate", "kill", "terminate")):
            getattr(node, stop)()
            del node.directives[HOLD]
            node.program = released_server(LAST_RELEASE)
            node.start()
            cluster.wait_until_serves()
            load.wait_for_more()
        wait_for_version(cluster, LAST_RELEASE_VERSION)
        assert cluster.insist(third, *once).value == 1
    load.check()
    wait_until_equal(cluster.nodes)
    expected = describe(first, "STRONG")
    upgrade_all(cluster.wait_until_serves)
    assert finish(second) == b"OK"
    wait_for_version(cluster)
    assert not differences(expected, describe(first, "STRONG"))
    assert not any("outdated" in node.log() for node in cluster.nodes)
