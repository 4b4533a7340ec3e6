"""The cluster secret changes with a reload, as docs/reference/security.md describes."""

import os

from testbed.cluster import SECRET
from testbed.marks import quick
from testbed.monitoring.health_problems import expect_end, expect_problem, problems
from testbed.nodes.links import wait_until_linked
from testbed.security.cluster_secrets import RETIRED, reload, secret_file, wait_until_retired
from testbed.workloads.mixed_load import MixedLoad

OLD = SECRET.split()[1]
UNFINISHED = "secret-rotation-unfinished"


def with_secret_files(context, directives=(), text=OLD + "\n"):
    cluster = context.elastic_cluster(3, directives, shards=1, start=False)
    for node in cluster.nodes:
        node.lines.remove(SECRET)
        node.directives["cluster-secret-file"] = secret_file(node)
        secret_file(node).write_text(text)
    return cluster


def assert_refuses_the_old_secret(cluster, *nodes):
    for node in nodes:
        outsider = cluster.joiner("n9", node.name, SECRET)
        outsider.spawn()
        assert outsider.wait_exit() == 1 and "check the cluster secret" in outsider.log()


@quick
def test_any_order_keeps_every_link(context):
    cluster = with_secret_files(context, context.authority("ours").directives("node"), f" {OLD} \r\n")
    cluster.launch().wait_for_moves()
    wait_until_linked(cluster)
    before = [len(node.log()) for node in cluster.nodes]
    with MixedLoad(cluster, context.seed) as load:
        for times, order in enumerate(("123", "321", "213"), 1):
            for number in order:
                assert cluster["n" + number].log().count(RETIRED) == times - 1
                reload(cluster["n" + number], f" brand-new-{order} \n")
            wait_until_retired(*cluster.nodes, times=times)
            load.wait_for_more()
    load.check()
    for node, start in zip(cluster.nodes, before):
        log = node.log()[start:]
        assert "cluster: node n" not in log and "brand-new" not in log, log
    assert_refuses_the_old_secret(cluster, *cluster.nodes)


def test_mistakes_are_reported_and_can_be_corrected(context):
    cluster = with_secret_files(context)
    cluster.launch().wait_for_moves()
    wait_until_linked(cluster)  # a rotation does not wait for a minority that is not connected
    first, second, third = cluster.nodes
    reload(first, "new")
    reload(second, "new")
    reload(third, "another")
    expect_problem(context, first, "secret-rotation-unfinished", "accepts the old cluster secret, and waits for n3")
    assert problems(third, "LOCAL")[UNFINISHED]["message"].endswith("waits for n1, n2")
    for text, error in (("\n", "is empty"), ("x" * 1025, "over 1024 bytes"), (None, "not a regular file")):
        if text is None:
            secret_file(third).unlink()
            os.mkfifo(secret_file(third))
        reload(third, text, "keeping the old cluster secret")
        assert error in problems(third, "LOCAL")[UNFINISHED]["message"]
    secret_file(third).unlink()
    reload(third, "a third")
    reload(third, "a fourth")
    reload(third, "a fifth", "too many earlier secrets")
    cluster.retry("n3", "CONSISTENCY", "STRONG", "W", "ALL", "SET", "k", "v")
    for node in cluster.nodes:
        reload(node, OLD)
    wait_until_retired(*cluster.nodes)
    expect_end(first, UNFINISHED)


def test_restarts_and_a_node_that_is_down(context):
    cluster = with_secret_files(context)
    cluster.launch().wait_for_moves()
    first, second, third = cluster.nodes
    third.kill()
    reload(first, "new")
    second.restart()  # n1 is alone meanwhile, and must keep the old secret
    cluster.retry("n2", "SET", "k", "1")
    first.restart()  # now it has only the new one
    for node in (first, second):
        expect_problem(context, node, "link-refused", "secret")
    reload(second, "new")
    wait_until_retired(second)
    cluster.retry("n1", "SET", "k", "2")
    assert_refuses_the_old_secret(cluster, first, second)
    third.start()
    expect_problem(context, third, "link-refused", "secret")
    reload(third, "new")
    wait_until_retired(third)
    assert cluster.retry("n3", "GET", "k") == "2"
