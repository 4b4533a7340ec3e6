"""Runs one row on a new cluster of one build, and returns its figures."""
import collections
import concurrent.futures
import contextlib
import dataclasses
import socket
import time
from collections.abc import Callable, Sequence

import servers
from everyday_use.clients import LEADER, Listener, Login, Request, Sender, Tally, require_success
from everyday_use.judge import Sample
from everyday_use.meter import Meter
from everyday_use.rows import Row
from testbed.cluster import Cluster, Node, local
from testbed.harness import wait_for
from testbed.resp import Connection

SAMPLE_INTERVAL_S = 0.05
REPLICATION_DEADLINE_S = 60
SHARD_TAGS = ("{b}", "{c}", "{d}", "{a}")  # one in each quarter of the slots

Schedules = list[tuple[Sender, list[Request]]]


@dataclasses.dataclass
class Settings:
    seconds: float
    patience_s: float  # for replies and events, after the run
    directives: dict[str, str]


def schedule(row: Row, seconds: float) -> Schedules:
    return [(client, client.schedule(seconds)) for client in row.clients if isinstance(client, Sender)]


def measure(row: Row, schedules: Schedules, server: str, settings: Settings) -> Sample:
    directives = {"bind": "127.0.0.1", "shards": row.shards}
    if any(isinstance(client, Listener) and client.channels for client in row.clients):
        directives["notify-keyspace-events"] = "Ex"
    with Cluster(server, 3, {**directives, **settings.directives}, network="proxies", start=False,
                 zones=row.condition.zones, lines=row.condition.cluster_lines) as cluster:
        row.condition.configure(cluster)
        cluster.start().wait_for_moves()
        cluster.place_leaders()
        leader = cluster.leader_of(SHARD_TAGS[0])
        nodes = [leader, *reversed(cluster.others(leader))]
        with nodes[LEADER].connect() as connection:
            for reply in connection.pipeline([command for sender, _ in schedules for command in sender.fill]):
                require_success(reply)
        wait_for_replication(cluster, row.shards)
        row.condition.begin(cluster, nodes)
        return Run(row, schedules, cluster, nodes, settings).measure()


def wait_for_replication(cluster: Cluster, shards: int) -> None:
    """Appends a marker to each Raft log and each node's log of weak writes, and waits until all nodes have them."""
    nodes = cluster.up()
    markers = []
    for tag in SHARD_TAGS[:shards]:
        for node, level in [*((node, "LOCAL") for node in nodes), (nodes[0], "STRONG")]:
            markers.append(f"{tag}marker:{time.monotonic_ns()}")
            cluster.insist(node, "CONSISTENCY", level, "SET", markers[-1], 1)
    wait_for(lambda: all(node.call(*local("EXISTS", *markers)).value == len(markers) for node in nodes),
             "all nodes have all writes", REPLICATION_DEADLINE_S)


class Run:
    """Drives a row's clients on a prepared cluster."""

    def __init__(self, row: Row, schedules: Schedules, cluster: Cluster, nodes: Sequence[Node],
                 settings: Settings) -> None:
        self._row = row
        self._schedules = schedules
        self._cluster = cluster
        self._nodes = nodes
        self._settings = settings
        self._tally = Tally()
        self._connections: list[Connection] = []
        self._meters = {node: Meter(node) for node in cluster.up()}

    def measure(self) -> Sample:
        """Costs count until all writes are replicated. They leave out the CPU and disk of a node that was stopped."""
        began = time.monotonic()
        network_before = self._cluster.network.carried_bytes
        self._run_clients()
        wait_for_replication(self._cluster, self._row.shards)
        for node in self._nodes:
            if not node.is_running() and node.wait_exit() != 0:
                raise RuntimeError(f"node {node} has crashed:\n{node.end_of_log()}")

        costs: dict[str, float] = collections.defaultdict(float)
        costs["network_bytes"] = self._cluster.network.carried_bytes - network_before
        for node in self._cluster.up():
            for name, cost in self._meters[node].costs().items():
                costs[name] += cost
        requests = sum(len(requests) for _, requests in self._schedules)
        figures = {
            "errors": self._tally.errors.total(),
            "missing_events": self._tally.missing_events(),
            **{f"{level.lower()}_wait_ms": wait_s * 1000 for level, wait_s in self._tally.longest_wait_s.items()},
            "memory_mib": max(meter.peak_memory_bytes for meter in self._meters.values()) / servers.MIB,
            **{name: cost / requests for name, cost in costs.items()},
        }
        return Sample(figures, dict(self._tally.errors), requests, time.monotonic() - began)

    def _run_clients(self) -> None:
        threads = sum(client.connections for client in self._row.clients)
        with concurrent.futures.ThreadPoolExecutor(threads) as pool:
            try:
                listening = self._start_listeners(pool)
                shares = [(sender, self._connect(sender.login), requests[index::sender.connections])
                          for sender, requests in self._schedules for index in range(sender.connections)]
                start = time.monotonic()
                sending = [pool.submit(sender.run, connection, requests, start, self._tally)
                           for sender, connection, requests in shares]
                self._watch_until(start + self._settings.seconds / 3)
                self._row.condition.change(self._cluster, self._nodes)
                self._watch_until(start + self._settings.seconds)
                self._row.condition.end()
                self._watch_until(time.monotonic() + self._settings.patience_s,
                                  lambda: all(task.done() for task in sending) and not self._tally.missing_events())
            finally:
                self._interrupt_clients()
        for connection in self._connections:
            connection.close()
        for task in listening + sending:
            task.result()  # raises the exception of a failed thread

    def _start_listeners(self, pool: concurrent.futures.Executor) -> list[concurrent.futures.Future[None]]:
        tasks = []
        for client in self._row.clients:
            if isinstance(client, Listener):
                for _ in range(client.connections):
                    connection = self._connect(client.login)
                    client.subscribe(connection)
                    tasks.append(pool.submit(client.run, connection, self._tally))
        return tasks

    def _connect(self, login: Login) -> Connection:
        timeout_s = self._settings.seconds + self._settings.patience_s + REPLICATION_DEADLINE_S
        connection = self._nodes[login.node].connect(timeout=timeout_s)
        self._connections.append(connection)
        require_success(connection.call("CONSISTENCY", *login.consistency.split()))
        return connection

    def _interrupt_clients(self) -> None:
        self._tally.is_over = True
        for connection in self._connections:
            with contextlib.suppress(OSError):
                connection.socket.shutdown(socket.SHUT_RDWR)

    def _watch_until(self, deadline: float, is_done: Callable[[], bool] = lambda: False) -> None:
        while time.monotonic() < deadline and not is_done():
            for node in self._cluster.up():
                self._meters[node].sample()
            time.sleep(SAMPLE_INTERVAL_S)
