"""Clusters whose nodes have a redirect port and a sentinel port."""

from typing import Any, Optional

from testbed.cluster import CALM, DEADLINE_S, Cluster, Node
from testbed.harness import Server, free_port, wait_for
from testbed.releases.protocol_versions import wait_for_version
from testbed.resp import Connection, Reply

REDIRECT, SENTINEL = "redirect-port", "sentinel-port"
PREFERRED_LEADERS = ("n2", "n1", "n3")  # by shard, of up to three shards on three nodes


def cluster_with_ports(context: Any, directives: Optional[dict[str, Any]] = None, **more: Any) -> Cluster:
    cluster: Cluster = context.cluster(directives={**CALM, **(directives or {})}, start=False, **more)
    for node in cluster.nodes:
        node.directives.update({REDIRECT: free_port(), SENTINEL: free_port()})
    cluster.start().place_leaders()
    wait_for_ports(cluster)
    return cluster


def wait_for_ports(cluster: Cluster) -> None:
    """Until every node is connected to all others and knows their ports."""
    addresses = [b"%s:%d@" % (node.host.encode(), node.directives[REDIRECT]) for node in cluster.nodes]

    def knows(node: Node) -> bool:
        text = node.call("CLUSTER", "NODES").value
        return b"fail" not in text and all(address in text for address in addresses)

    wait_for_version(cluster)
    wait_for(lambda: all(map(knows, cluster.nodes)), "all ports are announced", DEADLINE_S, 0.05)


def connect(node: Server, port: str, protocol: int = 2) -> Connection:
    return Connection(node.directives[port], node.host, protocol=protocol, timeout=90.0)


def call(node: Server, port: str, *command: Any) -> Reply:
    with connect(node, port) as client:
        reply: Reply = client.call(*command)
        return reply


def fields(pairs: list[Any]) -> dict[str, Any]:
    return {name.decode(): value for name, value in zip(pairs[::2], pairs[1::2])}


def agreed_leaders(cluster: Cluster) -> list[Node]:
    """By shard; empty unless the running nodes agree on a running leader for every shard."""
    views = {tuple(fields(row)["leader"] for row in node.call("CAPSTAN", "SHARDS").plain()) for node in cluster.up()}
    running = {node.name.encode(): node for node in cluster.up()}
    names = views.pop()
    return [] if views or not running.keys() >= set(names) else [running[name] for name in names]


def hand_over(cluster: Cluster, node: Node, shard: int = 0) -> None:
    def leads() -> bool:
        node.call("CAPSTAN", "TRANSFER", shard, node.name)
        return node in agreed_leaders(cluster)[shard:][:1]

    wait_for(leads, "%s leads shard %d" % (node, shard), DEADLINE_S, 0.05)


def settle(cluster: Cluster) -> list[Node]:
    """Gives each shard to its preferred leader, where it stays."""
    leaders = [cluster[name] for name in PREFERRED_LEADERS][: int(cluster.nodes[0].directives.get("shards", 1))]
    for shard, node in enumerate(leaders):
        hand_over(cluster, node, shard)
    return leaders
