"""valkey-glide and StackExchange.Redis, which look for a standalone primary."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.client_ports import REDIRECT, SENTINEL, agreed_leaders, cluster_with_ports, connect, fields, settle
from testbed.clients.node_programs import run_node
from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.releases.protocol_versions import wait_for_version

IO_THREADS = 2

GLIDE = ("CLIENT", "SETINFO", "LIB-NAME", "GlideJS")
STACK_EXCHANGE = ("CLIENT", "SETINFO", "lib-name", "SE.Redis")
OLDER_STACK_EXCHANGE = ("CLIENT", "SETNAME", "host(SE.Redis-v2.6.66.47313)")


def settled_cluster(context, shards):
    context.require_capstan()
    cluster = cluster_with_ports(context, {"shards": shards, "io-threads": 2})
    wait_for_version(cluster)
    return cluster, settle(cluster)[0]


def primaries(nodes, introduction):
    """Asks the nodes at once, as a client that was given their addresses. Returns those that claim to be primaries."""
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(node.connect()) for node in nodes]
        for connection in connections:
            connection.call(*introduction)
        for connection in connections:
            connection.send("INFO", "REPLICATION")
        return [node for node, each in zip(nodes, connections) if b"role:master" in each.read().value]


def configure(cluster, value):
    for node in cluster.nodes:
        assert node.call("CONFIG", "SET", "reported-primary", value).value == b"OK"


def check_glide(context, shards):
    cluster, leader = settled_cluster(context, shards)
    follower = cluster.others(leader)[0]
    with ThreadPoolExecutor(8) as pool:
        assert list(pool.map(primaries, [cluster.nodes] * 8, [GLIDE] * 8)) == [[leader]] * 8
    leaders = [leader] if shards == 1 else [leader, follower]
    assert primaries([leader, follower], GLIDE) == primaries([leader, follower], ("PING",)) == leaders
    configure(cluster, "self")
    assert primaries(cluster.nodes, GLIDE) == cluster.nodes
    assert primaries([leader, follower], ("PING",)) == leaders
    configure(cluster, "leader")
    assert primaries([leader, follower], GLIDE) == primaries(cluster.nodes, STACK_EXCHANGE) == [leader]
    configure(cluster, "auto")
    run_node(cluster, "glide.mjs", leader.kill)
    successor = wait_for(lambda: agreed_leaders(cluster), "new leaders", DEADLINE_S)[0]
    assert primaries(cluster.up(), GLIDE) == [successor]


@quick
def test_glide_with_one_shard(context):
    check_glide(context, 1)


def test_glide_with_three_shards(context):
    check_glide(context, 3)


def seen_by_stack_exchange(connection, introduction=STACK_EXCHANGE):
    """Replays the library's handshake. Returns the server's type, for which the last reply counts, and its role."""
    with connection:
        handshake = [("HELLO", 3), introduction, ("INFO", "replication"), ("INFO", "server"), ("CLUSTER", "NODES")]
        _, _, replication, server, nodes = connection.pipeline(handshake)
        standalone = b"redis_mode:standalone" in server.value
        assert nodes.is_error == standalone == (info(connection, "cluster")["cluster_enabled"] == "0")
        assert standalone == (fields(connection.call("HELLO", 2).plain())["mode"] == b"standalone")
        role = connection.call("ROLE").plain()[0]
        assert b"role:" + role in replication.value
        return "standalone" if standalone else "cluster", role.decode()


def test_stack_exchange(context):
    cluster, leader = settled_cluster(context, 1)
    follower, other = cluster.others(leader)
    for node in cluster.nodes:
        for introduction in (STACK_EXCHANGE, OLDER_STACK_EXCHANGE):
            assert seen_by_stack_exchange(node.connect(), introduction) == ("standalone", "master")
    assert seen_by_stack_exchange(follower.connect(), ("PING",)) == ("cluster", "slave")
    assert seen_by_stack_exchange(connect(follower, REDIRECT)) == ("cluster", "slave")
    with connect(follower, SENTINEL) as sentinel:
        sentinel.call(*STACK_EXCHANGE)
        assert info(sentinel, "server")["redis_mode"] == "sentinel"
    with follower.connect() as client:
        replies = client.pipeline([STACK_EXCHANGE, ("SELECT", 1), ("MSET", "a", 1, "b", 2), ("MGET", "a", "b")])
        assert replies[-1].plain() == [b"1", b"2"]
    assert follower.call("ACL", "SETUSER", "app", "on", "nopass", "+@all", "-@dangerous").value == b"OK"
    with follower.connect() as without_info:
        handshake = [("AUTH", "app", "x"), ("HELLO",), STACK_EXCHANGE, ("CLUSTER", "NODES")]
        _, hello, _, nodes = without_info.pipeline(handshake)
        assert fields(hello.plain())["mode"] == b"standalone" and nodes.is_error
    cluster.isolate(leader)
    wait_for(lambda: leader.role() == "slave", "the leader steps down", DEADLINE_S)
    assert not primaries([leader], STACK_EXCHANGE)
    other.kill()
    wait_for(lambda: not primaries([follower], STACK_EXCHANGE), "a node that is cut off is no primary", DEADLINE_S)
