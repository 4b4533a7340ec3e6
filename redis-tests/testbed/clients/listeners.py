"""Subscribers for tests of publish/subscribe in a cluster."""

from typing import Any, Optional

from testbed.cluster import CALM, Cluster
from testbed.harness import Server, info
from testbed.resp import Closed, Connection


def calm_cluster(context: Any, directives: Optional[dict[str, Any]] = None, **more: Any) -> Cluster:
    cluster: Cluster = context.cluster(directives={**CALM, **(directives or {})}, **more)
    return cluster


def links_of(node: Server) -> int:
    with node.connect() as client:
        return sum("link=up" in value for name, value in info(client, "gossip").items() if name.startswith("peer_"))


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
