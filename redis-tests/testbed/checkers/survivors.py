"""Decides which requests were sent to a node that survived the faults."""

import contextlib
import math
import time
from collections.abc import Iterator, Mapping
from dataclasses import dataclass

from testbed.cluster import Cluster, Node


@dataclass
class Outage:
    nodes: list[Node]
    began: float
    ended: float = math.inf


def surviving_nodes(cluster: Cluster, pids_before: Mapping[Node, int]) -> list[Node]:
    """Returns the nodes that were neither stopped nor restarted, and have two-way links to a majority of such nodes."""
    running = [node for node in cluster.up() if node.pid == pids_before[node]]
    return [node for node in running
            if sum(cluster.cuts.isdisjoint({(node, peer), (peer, node)}) for peer in running) > len(cluster.nodes) / 2]


class Outages:
    """An outage lasts from before the injection of a fault until the call of end()."""

    def __init__(self, cluster: Cluster) -> None:
        self._cluster = cluster
        self._outages: list[Outage] = []

    @contextlib.contextmanager
    def injecting(self) -> Iterator[None]:
        began, pids = time.monotonic(), {node: node.pid for node in self._cluster.nodes}
        yield
        self._outages.append(Outage(self._cluster.others(*surviving_nodes(self._cluster, pids)), began))

    def end(self) -> None:
        self._outages[-1].ended = time.monotonic()

    def survived(self, node: Node, began: float, ended: float) -> bool:
        return not any(node in each.nodes and began <= each.ended and each.began <= ended for each in self._outages)
