"""The setups, and the servers that each one needs."""
import argparse
import dataclasses
from collections.abc import Sequence
from typing import NamedTuple

import servers
from command_costs.targets import Cluster, HttpNode, Node, Peer, Target
from testbed.harness import free_port


class Setup(NamedTuple):
    description: str
    level: str = ""  # of a cluster's client
    is_http: bool = False


SETUPS = {
    "node": Setup("one node, over the faster peer"),
    "strong": Setup("STRONG through a follower, over a master with two replicas", "STRONG"),
    "local": Setup("LOCAL through a follower, over a master with two replicas", "LOCAL"),
    "http": Setup("HTTP, over RESP", is_http=True),
    "eventual": Setup("EVENTUAL through a follower, over a master with two replicas", "EVENTUAL"),
}


@dataclasses.dataclass
class Sides:
    """The targets of one setup. Setups share targets, which then run each row once."""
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
        self._targets: dict[str, Target] = {}

    def start(self) -> dict[str, Sides]:
        sides = {name: self._sides(name) for name in self._options.setups}
        clusters = [target for target in self._targets.values() if isinstance(target, Cluster)]
        if clusters:
            servers.wait_for_leaders([cluster.group for cluster in clusters])
        for cluster in clusters:
            cluster.reconnect()
        return sides

    def _sides(self, name: str) -> Sides:
        options, setup = self._options, SETUPS[name]
        current = self._capstan(name, name, options.server)
        baseline = self._capstan(name, f"baseline {name}", options.baseline) if options.baseline else None
        if setup.is_http:
            return Sides(current, baseline, [self._capstan("node", "node", options.server)])
        return Sides(current, baseline, self._peers(2 if setup.level else 0))

    def _capstan(self, name: str, label: str, binary: str) -> Target:
        if label not in self._targets:
            setup, port = SETUPS[name], free_port()
            arguments = [*self._options.arguments, *(["--http-port", str(port)] if setup.is_http else [])]
            group = start_capstan(setup, label, binary, arguments)
            self._targets[label] = (Cluster(label, group, setup.level) if setup.level else
                                    HttpNode(label, group, port) if setup.is_http else Node(label, group))
        return self._targets[label]

    def _peers(self, replicas: int) -> list[Target]:
        labels = [peer.name + (" with replicas" if replicas else "") for peer in self._options.peers]
        for label, peer in zip(labels, self._options.peers):
            if label not in self._targets:
                self._targets[label] = Peer(label, servers.redis_replicated(peer, "everysec", replicas))
        return [self._targets[label] for label in labels]
