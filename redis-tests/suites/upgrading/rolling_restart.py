"""capstan-admin safe-to-stop."""

from testbed.backup.backup_tools import Tool
from testbed.cluster import CALM, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.project.admin_tool import report
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.workloads.cluster_load import Book


def refusal(context, node, *arguments):
    return report(context, node, "safe-to-stop", "--wait", "1", *arguments)["error"]


def restart_all(context, cluster):
    """Nothing but the tool waits for a node that starts."""
    with Book(cluster.nodes, writers=3) as book:
        for node in cluster.nodes:
            assert report(context, node, "safe-to-stop") == {"ok": True, "node": node.name}
            node.terminate()
            book.wait_for_more(300)
            node.program = context.program
            node.spawn()
        assert report(context, cluster.nodes[-1], "safe-to-stop", "n1")["ok"]
    book.check(cluster)


@quick
def test_under_load(context):
    restart_all(context, context.cluster(4, {**CALM, "shards": 4}, replicas=3))


@needs_release(LAST_RELEASE)
def test_during_an_upgrade(context):
    cluster = context.cluster(3, {**CALM, "shards": 2}, start=False)
    for node in cluster.nodes:
        node.program = released_server(LAST_RELEASE)
    cluster.start().place_leaders()
    assert report(context, cluster.nodes[0], "status", "--wait", "60")["ok"]
    restart_all(context, cluster)


def test_it_waits_until_a_new_disk_votes(context):
    cluster = context.cluster(3, CALM)
    leader = cluster.settle()
    node, lost = cluster.others(leader)
    cluster.insist(leader, "MSET", *range(100_000))
    lose_disk(lost)
    assert "%s is unreachable" % lost in refusal(context, node)
    assert "unreachable" in refusal(context, node, "--majority")
    with Tool(context, "-h", node.host, "-p", node.port, "safe-to-stop", leader.name) as tool:
        lost.spawn()
        assert tool.report()["ok"]
    leader.kill()
    assert lost.call(*local("DBSIZE")).value > 50_000
    cluster.wait_until_serves(node)
    wait_for(lambda: votes(lost), "the node logs that it votes")


def test_refusals(context):
    cluster = context.cluster(5, CALM)
    leader = cluster.settle()
    node, isolated, *_ = cluster.others(leader)
    assert "single node" in refusal(context, context.server()) and "no node n9" in refusal(context, node, "n9")
    node.call("CONFIG", "SET", "min-replicas-to-write", 4)
    assert "min-replicas-to-write" in report(context, node, "safe-to-stop")["error"]
    node.call("CONFIG", "SET", "min-replicas-to-write", 0, "eventual-write-quorum", "ALL")
    assert "eventual-write-quorum" in report(context, node, "safe-to-stop")["error"]
    node.call("CONFIG", "SET", "eventual-write-quorum", 3)
    with isolated.connect() as client:
        client.call("CONFIG", "SET", "maxclients", 1)
        assert "%s " % isolated in refusal(context, node)
        client.call("CONFIG", "SET", "maxclients", 100)
    cluster.isolate(isolated)
    cluster.insist(leader, "SET", "k", "v")
    assert "shard 0: %s is " % isolated in refusal(context, node)
    assert report(context, node, "safe-to-stop", "--majority")["ok"]
    assert report(context, node, "safe-to-stop", isolated.name)["ok"]
