"""Redis Cluster clients get right answers from a cluster whose nodes have only a plain port."""

import contextlib
import logging

import redis
from redis.exceptions import RedisClusterException

from testbed.clients.client_ports import fields
from testbed.clients.levels import runs_at
from testbed.clients.node_programs import run_node
from testbed.clients.redis_py_cluster import redis_cluster
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick

STALL_TIMEOUT = 0

KEYS = sorted("key:%d" % number for number in range(300))

shared = {}


def three_shards(context, nodes=3, **more):
    # ioredis cannot name its connections as this user, so it is shown the replicas.
    directives = {**CALM, "shards": 3, "user": "nameless on >secret ~* +@all -client"}
    cluster = context.cluster(nodes, directives, **more)
    cluster.settle()
    cluster.insist(cluster.nodes[0], "MSET", *[word for key in KEYS for word in (key, 1)])
    cluster.insist(cluster.nodes[0], "DEL", "harness:probe")
    return cluster


def setup(context):
    context.require_capstan()
    logging.getLogger("redis.cluster").setLevel(logging.CRITICAL + 1)  # it logs each node that is down
    shared["cluster"] = three_shards(context)


def sees_each_key_once(client):
    return client.dbsize(target_nodes=client.PRIMARIES) == len(KEYS) and sorted(client.scan_iter(count=100)) == KEYS


def listed_masters(node):
    """The addresses of the masters by CLUSTER NODES, SLOTS and SHARDS."""
    nodes, slots, shards = (node.call("CLUSTER", name).plain() for name in ("NODES", "SLOTS", "SHARDS"))
    lines = [line.split() for line in nodes.decode().splitlines()]
    members = [fields(member) for shard in shards for member in fields(shard)["nodes"]]
    return [{line[1].split("@")[0] for line in lines if "master" in line[2]},
            {"%s:%d" % (row[2][0].decode(), row[2][1]) for row in slots},
            {"%s:%d" % (each["endpoint"].decode(), each["port"]) for each in members if each["role"] == b"master"}]


@quick
def test_redis_py_counts_and_scans_each_key_once(context):
    with contextlib.closing(redis_cluster(shared["cluster"])) as client:
        assert sees_each_key_once(client), client.dbsize(target_nodes=client.PRIMARIES)


def test_one_master_is_listed_before_and_after_its_loss(context):
    """With four nodes, one does not hold the first shard."""
    cluster = three_shards(context, 4, replicas=3)
    master = cluster.leader_of("{3560}")  # in slot 0
    for node in cluster.nodes:
        assert listed_masters(node) == [{"%s:%d" % (master.host, master.port)}] * 3, (node, listed_masters(node))
    with contextlib.closing(redis_cluster(cluster)) as client:
        master.kill()

        def has_recovered():
            # redis-py 4.3 misses a primary in its list while it knows the new one by its old role.
            with contextlib.suppress(redis.RedisError, RedisClusterException, IndexError):
                return client.get(KEYS[0]) == "1"

        wait_for(has_recovered, "the client has found the new master", DEADLINE_S)
    cluster.insist(cluster.up()[0], "DBSIZE")
    with contextlib.closing(redis_cluster(cluster)) as client:
        assert sees_each_key_once(client)


def test_ioredis_reads_at_replicas_keep_their_level(context):
    cluster = shared["cluster"]
    with contextlib.ExitStack() as stack:
        for replica in cluster.others(cluster.leader_of("{3560}")):
            stack.enter_context(runs_at(replica, "strong", "strlen"))
        run_node(cluster, "ioredis_replica_reads.mjs", first_arguments=["nameless"])


def test_only_the_readonly_of_an_application_weakens_reads(context):
    def named(library):
        return ("CLIENT", "SETINFO", "LIB-NAME", library)

    node, readonly, ping, ready_check = shared["cluster"].nodes[0], ("READONLY",), ("PING",), ("info",)
    handshakes = {
        "redis-rs": ([named("redis-rs"), readonly], "strong"),
        "Redisson": ([readonly, ping], "strong"),
        "ioredis 5": ([ready_check, readonly], "strong"),
        "ioredis 6": ([("HELLO", 3), readonly, named("ioredis"), ready_check], "strong"),
        "ioredis 6 with disableClientInfo": ([("HELLO", 3), readonly, ready_check], "strong"),
        "ioredis 6 without enableReadyCheck": ([("HELLO", 3), readonly, named("ioredis")], "strong"),
        "an application": ([readonly], "local"),
        "an application that pings later": ([readonly, ("EXISTS", "k"), ping], "local"),
        "an application with a library": ([named("redis-py"), readonly, ping], "local"),
    }
    for who, (handshake, level) in handshakes.items():
        with node.connect() as client, runs_at(node, level, "get", who):
            assert client.pipeline([*handshake, ("GET", KEYS[0])])[-1].value == b"1"
