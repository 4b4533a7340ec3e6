"""The cluster secret changes in two rolling restarts, with `previous-secret`. secret_reload.py needs no restart."""

import functools
import pathlib

from testbed.cluster import DEADLINE_S, SECRET
from testbed.harness import wait_for
from testbed.marks import quick_among
from testbed.nodes.links import cut_link, wait_for_relay, wait_until_linked
from testbed.workloads.mixed_load import MixedLoad

STALL_TIMEOUT = 0

NEW = "secret brand-new"
BOTH = f"{NEW} ; previous-{SECRET}"
WARNING = "the previous secret is still valid"


@quick_among("under_load_plain")
def tests(_context):
    for name, tls in (("plain", False), ("tls", True)):
        yield "under_load_" + name, functools.partial(rotate_under_load, tls)
        yield "through_a_relay_" + name, functools.partial(connect_through_a_relay, tls)


def transport(context, tls):
    return context.authority("ours").directives("node") if tls else {}


def restart_with(cluster, load, name, secrets):
    node = cluster[name]
    assert node.terminate() == 0
    load.wait_for_more()
    node.lines = [secrets if line.startswith("secret") else line for line in node.lines]
    node.start()
    cluster.retry(name, "CONSISTENCY", "STRONG", "W", "ALL", "SET", "restarted", name)


def rotate_under_load(tls, context):
    cluster = context.elastic_cluster(3, {"cluster-relay": "no", **transport(context, tls)}, shards=1)
    with MixedLoad(cluster, context.seed) as load:
        restart_with(cluster, load, "n2", BOTH)  # it accepts one link and makes the other
        cluster.members["n4"] = cluster.joiner("n4", "n1", BOTH).start()
        cluster.wait_for_moves()
        for name in ("n1", "n3"):
            restart_with(cluster, load, name, BOTH)
        for name in ("n2", "n4", "n1", "n3"):
            restart_with(cluster, load, name, NEW)
    load.check()
    for name, node in cluster.members.items():
        log = node.log()
        assert log.count(WARNING) == 1 and "does not know the cluster's secret" not in log, log
        assert "brand-new" not in log and SECRET.split()[1] not in log
        outsider = cluster.joiner("n5", name, SECRET)
        outsider.spawn()
        assert outsider.wait_exit() == 1 and "check the cluster secret" in outsider.log()
    stale = cluster["n1"]
    stale.lines = [SECRET if line == NEW else line for line in stale.lines]
    stale.restart()
    wait_for(lambda: "n1, but does not know the cluster's secret" in cluster["n2"].log(), "n1 is refused", DEADLINE_S)


def connect_through_a_relay(tls, context):
    cluster = context.cluster(directives=transport(context, tls), start=False)
    for node, secrets in zip(cluster.nodes, (BOTH, BOTH, NEW)):
        node.directives["cluster"] = secrets
    wait_until_linked(cluster.start())
    cut_link(cluster, cluster["n1"], cluster["n3"])
    assert wait_for_relay(cluster["n1"], cluster["n3"]) == "n2"


def padded_file(cluster):
    path = pathlib.Path(cluster["n1"].root, "secret")
    path.write_bytes(b" old \r\n")
    return path


def test_both_spellings_of_a_padded_file_are_valid(context):
    cluster = context.cluster(2, start=False)
    cluster["n1"].directives["cluster-secret-file"] = padded_file(cluster)
    for spelling in ("old", " old "):
        cluster["n2"].kill()
        cluster["n2"].directives["cluster-secret"] = spelling
        cluster.start().wait_until_serves()
