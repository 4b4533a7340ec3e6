"""Subscribers for tests of publish/subscribe in a cluster."""

from typing import Any, Optional

from testbed.cluster import CALM, DEADLINE_S, Cluster
from testbed.harness import Server, info, wait_for
from testbed.resp import Closed, Connection


def linked_cluster(context: Any, directives: Optional[dict[str, Any]] = None, **more: Any) -> Cluster:
    cluster: Cluster = context.cluster(directives={**CALM, **(directives or {})}, **more)
    wait_until_linked(cluster)
    return cluster


def links_of(node: Server) -> int:
    with node.connect() as client:
        return sum("link=up" in value for name, value in info(client, "gossip").items() if name.startswith("peer_"))


def wait_until_linked(cluster: Cluster) -> None:
    wanted = len(cluster.nodes) - 1
    wait_for(lambda: all(links_of(node) == wanted for node in cluster.nodes), "all nodes are linked", DEADLINE_S)


def subscriber(node: Server, *commands: str) -> Connection:
    """`commands`: such as "SUBSCRIBE news", with one name each."""
    client = node.connect()
    for line in commands:
        assert not client.call(*line.split()).is_error
    return client


def next_message(client: Connection) -> Optional[bytes]:
    """The text of the next message, or None if the server has closed the connection."""
    try:
        text: bytes = client.read().plain()[-1]
        return text
    except (Closed, ConnectionResetError):
        return None
