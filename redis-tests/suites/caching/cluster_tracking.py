"""Client-side caches stay correct at every level and node, also on a node without a replica."""

import contextlib

from testbed.clients.caching_client import CachingClient
from testbed.cluster import CALM
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.shard_state import shards_as_seen

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
KEYS = [b"key%d" % number for number in range(6)]
shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(4, {**CALM, "shards": 2, "io-threads": 2}, replicas=3)


@contextlib.contextmanager
def tracking_clients(nodes, levels, *options):
    with contextlib.ExitStack() as stack:
        clients = []
        for node in nodes:
            for level in levels:
                client = CachingClient(stack.enter_context(node.connect(3, timeout=90)))
                wait_for(lambda: not client.call("CLIENT", "TRACKING", "on", *options).is_error, "tracking is on", 60)
                assert not client.call("CONSISTENCY", level).is_error
                clients.append(client)
        yield clients


def wait_until_fresh(cluster, clients):
    def fresh():
        for client in clients:
            client.poll()
        values = {key: cluster.insist(cluster.up()[0], "GET", key).value for key in KEYS}
        return all(client.get(key) == value for client in clients for key, value in values.items())

    wait_for(fresh, "no cache has a stale value", 60)


def race_writes_with_reads(context, cluster, clients):
    for key in KEYS:
        with context.random.choice(cluster.up()).connect(timeout=90) as writer:
            writer.send("CONSISTENCY", context.random.choice(LEVELS), "SET", key, context.random.getrandbits(60))
            for client in context.random.sample(clients, len(clients)):
                client.poll()
                client.get(key)
            writer.read()
    wait_until_fresh(cluster, clients)


@quick
def test_writes_through_any_node(context):
    context.require_capstan()
    cluster = shared["cluster"]
    for options in ((), ("BCAST", "PREFIX", "key")):
        with tracking_clients(cluster.nodes, LEVELS, *options) as clients:
            for _ in range(200 if context.deep else 5):
                race_writes_with_reads(context, cluster, clients)
            assert all(any(keys for _, keys in client.pushes) for client in clients), "only flushes came"


def test_noloop_and_scripts_are_forwarded(context):
    context.require_capstan()
    cluster = shared["cluster"]
    for node in cluster.nodes:
        own, other = (b"{%s}%s" % (node.name.encode(), name) for name in (b"own", b"other"))
        with tracking_clients([node], ["STRONG"], "NOLOOP") as (client,):
            def pushes_without_a_leader_change():
                client.pushes.clear()
                if client.call("EVAL", "return redis.call('MGET', KEYS[1], ARGV[1])", 1, own, other).is_error:
                    return None
                client.call("SET", own, "v")
                cluster.insist(cluster.others(node)[0], "SET", other, "v")
                wait_for(client.poll, "an invalidation", 60)
                return client.pushes == [[b"invalidate", [other]]]

            wait_for(pushes_without_a_leader_change, "only the other client's write is reported", 60)


def test_new_resolve_rules_invalidate_all_caches(context):
    context.require_capstan()
    cluster = shared["cluster"]
    with tracking_clients(cluster.nodes, ["STRONG"]) as clients:
        for rules in ["other max", ""] * 5:  # repeated, because a new leader has the same effect
            for client in clients:
                client.pushes.clear()
                client.call("GET", KEYS[0])
            assert not cluster.nodes[0].call("CONFIG", "SET", "resolve", rules).is_error
            for client in clients:
                wait_for(lambda: [b"invalidate", None] in client.poll(), "the cache is dropped", 60, 0.05)


def test_a_replica_moves(context):
    context.require_capstan()
    cluster = shared["cluster"]
    with tracking_clients(cluster.nodes, ["LOCAL"]) as clients:
        wait_until_fresh(cluster, clients)
        leader, holders = shards_as_seen(cluster.nodes[0])[1]
        source = cluster[min(holders - {leader}).decode()]
        target = next(node for node in cluster.nodes if node.name.encode() not in holders)

        def moved():
            if source.name.encode() not in shards_as_seen(source)[1][1]:
                return True
            source.ask("CAPSTAN", "MOVE", 1, source.name, target.name)

        wait_for(moved, "the replica has moved", 90, 0.2)
        wait_for(lambda: [b"invalidate", None] in clients[cluster.nodes.index(source)].poll(), "a reset", 60)
        race_writes_with_reads(context, cluster, clients)


def test_leader_changes_and_lost_links(context):
    context.require_capstan()
    cluster = shared["cluster"]
    with tracking_clients(cluster.nodes, LEVELS) as clients:
        for node in cluster.nodes:
            node.ask("CAPSTAN", "TRANSFER", 0, node.name)
            race_writes_with_reads(context, cluster, clients)
        cluster.require_breaking_links()
        for node in cluster.nodes if context.deep else [context.random.choice(cluster.nodes)]:
            losses = node.log().count("lost the connection")
            cluster.isolate(node)
            wait_for(lambda: node.log().count("lost the connection") > losses, "a link breaks", 60)
            for key in KEYS:
                cluster.insist(cluster.others(node)[0], "SET", key, "without " + node.name)
            cluster.heal()
            wait_until_fresh(cluster, clients)
            race_writes_with_reads(context, cluster, clients)
