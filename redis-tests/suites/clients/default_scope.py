"""A new cluster has `command-scope cluster`, and one of an earlier release keeps `node`."""

import shutil

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.settings import settings, wait_for_setting
from testbed.releases.protocol_versions import wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.releases.upgrades import upgrade
from testbed.security.acl_users import accepts


def cluster_with_defaults(context, program):
    cluster = context.elastic_cluster(3, shards=1, start=False)
    for node in cluster.nodes:
        node.program, node.default_environment = program, {}
    return cluster.start()


def replace_and_add_nodes(cluster):
    cluster["n1"].kill()
    shutil.rmtree(cluster["n1"].directory)
    cluster.start().wait_until_serves()
    joiner = cluster.members["n4"] = cluster.joiner("n4", "n2")
    joiner.default_environment = {}
    joiner.start()


@quick
def test_a_new_cluster(context):
    cluster = cluster_with_defaults(context, context.program)
    replace_and_add_nodes(cluster)
    assert settings(cluster.nodes, "command-scope") == ["cluster"] * 4
    assert cluster.retry("n1", "CAPSTAN", "CONFIG", "GET", "*scope") == []
    cluster["n2"].directives["command-scope"] = "node"
    assert settings([cluster["n2"].restart(), cluster["n3"].restart()], "command-scope") == ["node", "cluster"]
    cluster.retry("n4", "CONFIG", "SET", "maxmemory", "1000000000")
    wait_for_setting(cluster.nodes, "maxmemory", "1000000000")
    cluster.retry("n1", "CONFIG", "SET", "requirepass", "secret")
    wait_for(lambda: not any(accepts(node, "default", "wrong") for node in cluster.nodes), "all nodes are closed",
             DEADLINE_S)


@needs_release(LAST_RELEASE)
def test_a_cluster_of_0_8(context):
    cluster = cluster_with_defaults(context, released_server(LAST_RELEASE))
    for node in cluster.nodes:
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    replace_and_add_nodes(cluster)
    assert settings(cluster.nodes, "command-scope") == ["node"] * 4
    cluster["n2"].directives["command-scope"] = "cluster"
    assert settings([cluster["n2"].restart()], "command-scope") == ["cluster"]
    cluster.retry("n1", "CAPSTAN", "CONFIG", "SET", "command-scope", "cluster")
    wait_for_setting(cluster.nodes, "command-scope", "cluster")
    assert settings([cluster["n3"].restart()], "command-scope") == ["cluster"]
