"""The states of the cluster under which workloads run. A condition overrides the steps that it needs."""
import functools
import os
import pathlib
import time
from collections.abc import Sequence

import servers
from everyday_use.clients import FOLLOWER, LEADER, OTHER_FOLLOWER
from testbed.cluster import Cluster, Node
from testbed.network.proxies import ThinLink


class Condition:
    """A healthy cluster. In each step, LEADER, FOLLOWER and OTHER_FOLLOWER index `nodes`."""

    zones: Sequence[str] = ()
    cluster_lines: Sequence[str] = ()

    def configure(self, cluster: Cluster) -> None:
        """Runs before the nodes start."""

    def begin(self, cluster: Cluster, nodes: Sequence[Node]) -> None:
        """Runs after the workloads' keys are written, and before the clients connect."""

    def change(self, cluster: Cluster, nodes: Sequence[Node]) -> None:
        """Runs after a third of the run."""

    def end(self) -> None:
        """Runs once all requests were due. It lifts any limit, so that both builds finish the same work."""


class Restarted(Condition):
    def begin(self, cluster: Cluster, nodes: Sequence[Node]) -> None:
        for node in nodes:
            node.terminate()
        cluster.start().place_leaders()


class NodeDown(Condition):
    """Each node has an availability zone of its own, and OTHER_FOLLOWER stops gracefully."""

    zones = ("eu-west-1a", "eu-west-1b", "eu-west-1c")

    def change(self, cluster: Cluster, nodes: Sequence[Node]) -> None:
        nodes[OTHER_FOLLOWER].terminate()


class SlowDisks(Condition):
    """Each sync takes `sync_ms` longer, at all nodes but FOLLOWER."""

    def __init__(self, sync_ms: int) -> None:
        self._sync_ms = sync_ms
        self._switches: dict[Node, pathlib.Path] = {}

    def configure(self, cluster: Cluster) -> None:
        self._switches = {node: pathlib.Path(node.root, "slow-disk") for node in cluster.nodes}
        for node, switch in self._switches.items():
            node.environment = {"LD_PRELOAD": str(disk_fault_library()), "FSYNC_IS_SLOW_WHILE": str(switch)}

    def begin(self, cluster: Cluster, nodes: Sequence[Node]) -> None:
        for node in cluster.others(nodes[FOLLOWER]):
            if disk_fault_library().name not in pathlib.Path(f"/proc/{node.pid}/maps").read_text():
                raise RuntimeError("the server did not preload the library that slows its disk")
            staged = self._switches[node].with_suffix(".new")  # an empty switch would mean three seconds
            staged.write_text(str(self._sync_ms))
            staged.rename(self._switches[node])

    def end(self) -> None:
        for switch in self._switches.values():
            switch.unlink(missing_ok=True)


class SecondSite(Condition):
    """FOLLOWER is alone in the west, behind a link with `mbit` in each direction and a round trip of 20 ms."""

    zones = ("east/a", "east/b", "west/a")
    cluster_lines = ("leader-zone east",)

    def __init__(self, mbit: int) -> None:
        self._mbit = mbit
        self._eastward, self._westward = ThinLink(), ThinLink()

    def configure(self, cluster: Cluster) -> None:
        *east, west = cluster.members
        eastward, westward = {(west, name) for name in east}, {(name, west) for name in east}
        self._limit(0)
        cluster.network.route(eastward, self._eastward)
        cluster.network.route(westward, self._westward)
        cluster.network.wan(eastward | westward, delay_ms=10, percent=0, seed=0)

    def begin(self, cluster: Cluster, nodes: Sequence[Node]) -> None:
        if nodes[LEADER] is cluster.nodes[-1]:
            raise RuntimeError("the leader is not in the east")
        self._limit(self._mbit)

    def end(self) -> None:
        self._limit(0)

    def _limit(self, mbit: int) -> None:
        self._eastward.mbit = self._westward.mbit = mbit


class AfterCut(SecondSite):
    """The west has taken 10 MB during a cut of two seconds, and the link has just returned."""

    def begin(self, cluster: Cluster, nodes: Sequence[Node]) -> None:
        super().begin(cluster, nodes)
        cluster.isolate(nodes[FOLLOWER])
        for number in range(100):
            cluster.insist(nodes[FOLLOWER], "CONSISTENCY", "LOCAL", "SET", f"backlog:{number}", os.urandom(100_000))
            time.sleep(0.02)
        cluster.heal()


@functools.cache
def disk_fault_library() -> pathlib.Path:
    """Compiles the tests' library, whose CMake target would need all the tests' packages."""
    library = servers.SCRATCH / "fsync-faults.so"
    source = servers.ROOT / "redis-tests/fsync_faults.cc"
    servers.run([os.environ.get("CXX", "c++"), "-std=c++23", "-shared", "-fPIC", "-o", library, source])
    return library
