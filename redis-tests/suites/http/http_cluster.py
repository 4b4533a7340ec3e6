"""The HTTP API on clusters: levels, failures, siblings and the view of every replica."""

from testbed.clients.http_client import Api, http_cluster
from testbed.cluster import DEADLINE_S
from testbed.harness import Skip, free_port, wait_for
from testbed.marks import quick

STALL_TIMEOUT = 0


def values_by_replica(api, key):
    replicas = api.expect(200, "GET /replicas/?key=" + key)["replicas"]
    return [None if one["error"] else sorted(sibling["value"] for sibling in one["siblings"]) for one in replicas]


def wait_for_values(api, key, values):
    wait_for(lambda: values_by_replica(api, key) == values, "%s is %s" % (key, values), DEADLINE_S, 0.05)


@quick
def test_levels_through_every_node(context):
    cluster = http_cluster(context, 4, {"shards": 2, "io-threads": 2})
    for node in cluster.nodes:
        api = Api(node)
        for level in ("strong", "eventual", "local"):
            key = node.name + level
            written = api.eventually(200, "PUT /kv/%s?consistency=%s&w=all&ttl=1h" % (key, level), level)
            assert Api(cluster.nodes[0]).eventually(200, "GET /kv/%s?consistency=%s" % (key, level)) == written
            wait_for_values(api, key, [[level]] * 3)
        api.eventually(200, "GET /ready")
        status = api.expect(200, "GET /cluster/status")
        assert (status["cluster_size"], status["local_node_id"]) == (4, node.name)
        assert status["is_leader"] == any(shard["leader"] == node.name for shard in status["shards"])
        assert [one["address"] for one in status["nodes"]] == ["%s:%d" % (n.host, n.port) for n in cluster.nodes]
    shard = status["shards"][api.eventually(200, "GET /cluster/leader?key=blind")["shard"]]
    for name in shard["replicas"]:
        cluster[name].kill()
    (outsider,) = cluster.up()
    Api(outsider).eventually(200, "PUT /kv/blind?consistency=local&timeout=200", "v")
    assert values_by_replica(Api(outsider), "blind") == [None] * 3


def test_partition_and_conflict(context):
    cluster = http_cluster(context, 3, {"resolve": "cart manual", "consistency": "cache local"})
    alone, majority = Api(cluster["n1"]), Api(cluster["n2"])
    cluster.isolate(cluster["n1"])
    for key in ("cart", "latest"):
        alone.expect(200, "PUT /kv/%s?consistency=eventual&w=1" % key, "apple")
        majority.expect(200, "PUT /kv/%s?consistency=local" % key, "plum")
    wait_for_values(alone, "cart", [["apple"], None, None])
    alone.eventually(503, "GET /ready")
    alone.expect(200, "GET /health")
    alone.expect(200, "PUT /kv/cache?timeout=100", "the pattern's level applies")
    assert alone.eventually(503, "PUT /kv/k?timeout=100", "v")["applied"] is False
    missed = alone.send("PUT /kv/k?consistency=eventual&timeout=100", "v")  # it runs until the links count as down
    assert (missed.status, missed.body["applied"]) in ((503, False), (504, True)), missed
    assert alone.expect(503, "GET /kv/k?consistency=eventual&timeout=100")["code"] == "NOREPLICAS"
    wait_for(lambda: majority.expect(200, "GET /cluster/nodes")["nodes"][0]["state"] == "down", "n1 fails", DEADLINE_S)
    cluster.heal()
    for key in ("cart", "latest"):
        wait_for_values(alone, key, [["apple", "plum"]] * 3)
    assert alone.eventually(409, "GET /kv/cart")["code"] == "CONFLICT"
    listed = alone.expect(200, "GET /siblings/cart?consistency=local")
    majority.expect(200, "PUT /siblings/cart?consistency=local", {"context": listed["context"], "value": "both"})
    wait_for_values(alone, "cart", [["both"]] * 3)
    # The first read discards a sibling, and must return the version that results.
    assert alone.eventually(200, "GET /kv/latest") == majority.eventually(200, "GET /kv/latest")


def test_protected_mode(context):
    (node,) = context.cluster(1, {"http-port": free_port()}).nodes
    if node.host.startswith("127."):
        raise Skip("needs network namespaces")
    with node.connect() as admin:
        admin.call("CONFIG", "SET", "protected-mode", "yes")
        for line in ("PUT /kv/k", "GET /metrics", "GET /"):
            assert Api(node).expect(403, line)["code"] == "DENIED"
        admin.call("CONFIG", "SET", "requirepass", "secret")
    Api(node).expect(404, "GET /kv/k?consistency=local", headers={"Authorization": "Bearer secret"})
