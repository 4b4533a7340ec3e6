"""/ready at the weak levels agrees with what commands get."""

import time

from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.cluster import DEADLINE_S, local
from testbed.harness import free_port, info, wait_for
from testbed.marks import quick

STALL_TIMEOUT = 0

LOCAL, EVENTUAL = "GET /ready?consistency=local", "GET /ready?consistency=eventual"
NODE = "GET /ready?scope=node"


@quick
def test_a_probe_needs_no_login_or_free_connection_and_is_no_cache_miss(context):
    server, api = http_server(context, {"shards": 3})
    with server.connect() as client:
        assert client.call("CONFIG", "SET", "requirepass", "secret", "maxclients", 1).value == b"OK"
        for line in (LOCAL, EVENTUAL, EVENTUAL + "&r=local_quorum", "GET /ready?consistency=strong"):
            assert api.expect(200, line)["status"] == "ready"
        for line in (LOCAL + "ly", LOCAL + "&r=0", LOCAL + "&timeout=1h", "GET /ready?r=1", NODE + "s",
                     NODE + "&strict=true", NODE + "&r=1"):
            api.expect(400, line)
        assert int(info(client)["keyspace_misses"]) == 0


def test_a_cut_off_replica(context):
    cluster = http_cluster(context, 3, {"min-replicas-max-lag": 1})
    node, api = cluster["n1"], Api(cluster["n1"])
    api.eventually(200, EVENTUAL)
    cluster.isolate(node)
    api.eventually(503, "GET /ready")
    assert "no-leader" in api.expect(200, LOCAL)["problems"]
    assert api.expect(503, EVENTUAL)["code"] == "NOREPLICAS"
    assert api.eventually(503, NODE)["code"] == "CLUSTERDOWN"
    api.expect(200, NODE + "&consistency=local")
    api.expect(503, NODE + "&consistency=eventual")
    api.eventually(200, EVENTUAL + "&r=1")
    for setting, status in (("eventual-read-quorum", 503), ("eventual-write-quorum", 200)):
        assert node.call("CONFIG", "SET", setting, 1).value == b"OK"
        api.expect(status, EVENTUAL)
        assert node.call("CONSISTENCY", "EVENTUAL", "TIMEOUT", 500, "SET", "k", "v").is_error == (status == 503)
    node.call("CONFIG", "SET", "min-replicas-to-write", 1)
    assert api.eventually(503, LOCAL)["code"] == "NOREPLICAS"
    assert node.call(*local("SET", "k", "v")).is_error
    cluster.heal()
    api.eventually(200, LOCAL)


def test_a_node_that_forwards(context):
    cluster = http_cluster(context, 4, {"shards": 8})
    held = Api(cluster["n1"]).expect(200, "GET /cluster/status")["shards"][-1]["replicas"]
    (node,) = cluster.others(*(cluster[name] for name in held))
    api = Api(node)
    for line in (LOCAL, EVENTUAL):
        api.eventually(200, line)
    cluster.isolate(node)
    for line in (EVENTUAL, LOCAL):
        start = time.monotonic()
        api.expect(503, line)
        assert time.monotonic() - start < 6, "the shards' timeouts must overlap"
    assert node.call(*local("TIMEOUT", 100, "DBSIZE")).is_error
    cluster.heal()
    api.eventually(200, LOCAL)


def test_the_scope_node_fails_while_the_other_nodes_are_frozen(context):
    """Their links stay open."""
    cluster = http_cluster(context, 3)
    api = Api(cluster["n1"])
    for node in cluster.others(cluster["n1"]):
        node.pause()
    assert api.eventually(503, NODE)["code"] == "CLUSTERDOWN"
    cluster["n2"].resume()
    api.eventually(200, NODE)


def test_the_scope_node_passes_a_pause_and_a_shard_without_a_leader(context):
    cluster = http_cluster(context, 5, {"shards": 8})
    held = Api(cluster["n1"]).expect(200, "GET /cluster/status")["shards"][0]["replicas"]
    for name in held[:2]:
        cluster[name].kill()
    for node in cluster.up():
        api = Api(node)
        api.eventually(503, "GET /ready")
        assert node.call("CLIENT", "PAUSE", 600_000, "ALL").value == b"OK"
        for level in ("eventual", "local"):
            api.expect(200, NODE + "&consistency=" + level)
        api.eventually(200, NODE + "&consistency=strong")  # the other shards may still be electing
        node.kill()
        node.start()
        api.eventually(200, NODE)
        for other in cluster.up():
            Api(other).eventually(200, NODE)


def two_sites(context, east, west):
    """Only the east votes, and EVENTUAL waits for its own site."""
    quorums = {"eventual-read-quorum": "LOCAL_QUORUM", "eventual-write-quorum": "LOCAL_QUORUM"}
    cluster = context.cluster(east + west, quorums, start=False, replicas=0, zones=["east"] * east + ["west"] * west,
                              lines=[f"replicas east {east} west {west}", "voter-dcs east"])
    for node in cluster.nodes:
        node.directives["http-port"] = free_port()
    cluster.start()
    wait_for(lambda: len(cluster.wait_for_moves()[0]["voters"]) == east, "the west has given up its votes", DEADLINE_S)
    return cluster


def test_the_scope_node_fails_without_a_local_quorum(context):
    cluster = two_sites(context, 3, 2)
    east, west, eventual = Api(cluster["n1"]), Api(cluster["n4"]), NODE + "&consistency=eventual"
    west.eventually(200, eventual)
    cluster["n5"].kill()
    assert west.eventually(503, eventual)["code"] == "NOREPLICAS"
    for api, line in ((west, NODE), (west, NODE + "&consistency=local"), (west, eventual + "&r=1"), (east, eventual)):
        api.eventually(200, line)


def test_the_scope_node_fails_in_a_larger_site_without_voters(context):
    cluster = two_sites(context, 1, 2)
    west = Api(cluster["n2"])
    west.eventually(200, NODE)
    cluster["n1"].kill()
    assert west.eventually(503, NODE)["code"] == "CLUSTERDOWN"
    west.eventually(200, NODE + "&consistency=eventual")
