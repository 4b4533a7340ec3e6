"""The setups, and the servers that each one needs."""
import argparse
import dataclasses
from collections.abc import Sequence
from typing import NamedTuple

import servers
from command_costs.targets import Cluster, Node, Peer, Target, UnpipelinedNode
from testbed.harness import free_port


class Setup(NamedTuple):
    description: str
    level: str = ""  # of a cluster's client
    is_http: bool = False


SETUPS = {
    "node": Setup("one node, over the faster peer"),
    "strong": Setup("STRONG through a follower, over a master with two replicas", "STRONG"),
    "local": Setup("LOCAL through a follower, over a master with two replicas", "LOCAL"),
    "http": Setup("HTTP, over RESP, both without pipelines", is_http=True),
    "eventual": Setup("EVENTUAL through a follower, over a master with two replicas", "EVENTUAL"),
}


@dataclasses.dataclass
class Sides:
    """The targets of one setup. The clusters share their peers, which then run each row once."""
    current: Target
    baseline: Target | None  # the build that --against names
    references: list[Target]


def start_capstan(setup: Setup, label: str, binary: str, arguments: Sequence[str]) -> servers.Group:
    if setup.level:
        return servers.start_cluster(3, *arguments, label=label, binary=binary)
    return servers.Group(label, [servers.capstan("everysec", *arguments, label=label, binary=binary)])


class Starter:
    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._clusters: list[Cluster] = []
        self._started_peers: dict[int, list[Target]] = {}  # by the number of replicas

    def start(self) -> dict[str, Sides]:
        sides = {name: self._sides(name) for name in self._options.setups}
        if self._clusters:
            servers.wait_for_leaders([cluster.group for cluster in self._clusters])
        for cluster in self._clusters:
            cluster.reconnect()
        return sides

    def _sides(self, name: str) -> Sides:
        options, setup = self._options, SETUPS[name]
        current = self._capstan(setup, name, options.server)
        baseline = self._capstan(setup, f"baseline {name}", options.baseline) if options.baseline else None
        if setup.is_http:
            resp = UnpipelinedNode("RESP", start_capstan(setup, "resp", options.server, options.arguments), None)
            return Sides(current, baseline, [resp])
        return Sides(current, baseline, self._peers(2 if setup.level else 0))

    def _capstan(self, setup: Setup, label: str, binary: str) -> Target:
        arguments = self._options.arguments
        if setup.is_http:
            port = free_port()
            group = start_capstan(setup, label, binary, [*arguments, "--http-port", str(port)])
            return UnpipelinedNode(label, group, port)
        group = start_capstan(setup, label, binary, arguments)
        if not setup.level:
            return Node(label, group)
        self._clusters.append(Cluster(label, group, setup.level))
        return self._clusters[-1]

    def _peers(self, replicas: int) -> list[Target]:
        if replicas not in self._started_peers:
            self._started_peers[replicas] = [Peer(peer.name, servers.redis_replicated(peer, "everysec", replicas))
                                             for peer in self._options.peers]
        return self._started_peers[replicas]
