"""A target is a group of servers with the client that loads it. The classes differ in how they flush."""
import contextlib
import functools
import statistics
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor

import servers
from command_costs.client import Client, HttpClient, OperationClient, PipelineClient
from command_costs.model import Row
from command_costs.templates import parse
from command_costs.workload import Fill
from testbed.harness import wait_for
from testbed.resp import encode

TIMEOUT = "TIMEOUT 60000"
SPARE_DATABASE = 15  # for the writes of barriers, which rows must not see
LEFTOVER_AOF_BYTES = 16 << 20


class Target:
    def __init__(self, label: str, group: servers.Group) -> None:
        self.label, self.group = label, group
        self.fill: Fill | None = None  # the data that it has, unless a row has changed it
        self.connect()

    def connect(self) -> None:
        self._controls = {member: PipelineClient(member.port) for member in self.group.members}
        for control in self._controls.values():
            control.call(f"SELECT {SPARE_DATABASE}")
        self.loader = PipelineClient(self.group.front.port)  # for the commands that are not timed
        self.client: Client = self.loader

    def disconnect(self) -> None:
        for client in (self.client, self.loader, *self._controls.values()):
            client.close()

    def reconnect(self) -> None:
        self.disconnect()
        self.connect()

    def begin_row(self, row: Row) -> None:
        """Puts the target into the state in which every row begins, apart from its data."""

    def replicate(self) -> None:
        """Waits until all members have applied the writes so far."""

    def flush(self) -> None:
        """Makes all members store the writes that they have applied."""
        raise NotImplementedError

    def _call_all(self, *commands: str) -> None:
        """The members wait for the disk at the same time."""
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda control: control.call(*commands), self._controls.values()))

    def cpu_s(self) -> float:
        time.sleep(0.0005)  # the clock of a thread that is still running lags behind
        return float(self.group.cpu_s())

    def finish_writes(self, flushes: bool = True) -> tuple[float, float]:
        """Returns the CPU clock after the replication, and after the flush."""
        self.replicate()
        replicated_s = self.cpu_s()
        if not flushes:
            return replicated_s, replicated_s
        self.flush()
        return replicated_s, self.cpu_s()

    @functools.cached_property
    def overheads_s(self) -> tuple[float, float]:
        """The CPU time of replicate() and of flush() without other writes. A short sample must not pay for it."""
        self.finish_writes()
        clocks = [(self.cpu_s(), *self.finish_writes()) for _ in range(7)]
        return (statistics.median(replicated - began for began, replicated, _ in clocks),
                statistics.median(flushed - replicated for _, replicated, flushed in clocks))

    def load(self, fill: Fill) -> None:
        self.loader.call("FLUSHALL")
        self.loader.send_all(fill.pipelines())

    @contextlib.contextmanager
    def configured(self, settings: Sequence[tuple[str, str]]) -> Iterator[None]:
        control = self._controls[self.group.front]
        former = [(name, control.call(f"CONFIG GET {name}")[1].decode()) for name, _ in settings]
        try:
            for name, value in settings:
                control.call(f"CONFIG SET {name} {value}")
            yield
        finally:
            for name, value in former:
                self.group.front.command("CONFIG", "SET", name, value)


class Node(Target):
    """Capstan alone."""

    def flush(self) -> None:
        self._controls[self.group.front].call("INCR barrier", "SAVE")


class UnpipelinedNode(Node):
    """Capstan alone, with one operation in each round trip. It uses HTTP if it has a port for that."""

    def __init__(self, label: str, group: servers.Group, http_port: int | None) -> None:
        self._http_port = http_port
        super().__init__(label, group)

    def begin_row(self, row: Row) -> None:
        if self.client is not self.loader:
            self.client.close()
        self.client = (HttpClient(self._http_port) if self._http_port else
                       OperationClient(self.group.front.port, len(parse(row.operation))))


class Cluster(Target):
    """Capstan on three nodes, used through a follower."""

    def __init__(self, label: str, group: servers.Group, level: str) -> None:
        self._level = level
        super().__init__(label, group)

    def connect(self) -> None:
        leader = servers.leaders_of(self.group)[0]
        self.group.front = next(member for member in self.group.members if member.port != leader)
        super().connect()
        self.loader.call(f"CONSISTENCY {self._level} {TIMEOUT}")

    def begin_row(self, row: Row) -> None:
        if servers.leaders_of(self.group)[0] == self.group.front.port:
            self.reconnect()

    def replicate(self) -> None:
        self._wait_for_weak_writes(self.group.front)
        self._call_all(f"CONSISTENCY STRONG {TIMEOUT} EXISTS nothing")  # a read waits for the Raft log

    def flush(self) -> None:
        self._call_all("SAVE")

    def _wait_for_weak_writes(self, writer: servers.Server) -> None:
        self._controls[writer].call(f"CONSISTENCY EVENTUAL W ALL {TIMEOUT} SET barrier 1")

    def load(self, fill: Fill) -> None:
        """Writes at the target's level if that is possible, because the level affects how elements are stored."""
        try:
            super().load(fill)
        except servers.ReplyError as error:
            if "STRONG" not in str(error):
                raise
            self.loader.call(f"CONSISTENCY STRONG {TIMEOUT}")
            super().load(fill)
            self.loader.call(f"CONSISTENCY {self._level} {TIMEOUT}")

    def load_siblings(self, fills: Sequence[Fill]) -> None:
        """Writes each fill on another node, while all other nodes are stopped."""
        members = self.group.members
        self.loader.call("FLUSHALL")
        self.replicate()
        self.disconnect()
        for member in members:
            member.stop()
        for writer, fill in zip(members, fills):
            writer.start()
            with contextlib.closing(PipelineClient(writer.port)) as client:
                client.call(f"CONSISTENCY LOCAL {TIMEOUT}")
                client.send_all(fill.pipelines())
            writer.stop()
        for member in members:
            member.start()
        wait_for(lambda: all(map(servers.serves, members)), "every node takes STRONG writes", 60)
        self.connect()
        for member in members:
            self._wait_for_weak_writes(member)


class Peer(Target):
    """Redis or Valkey, alone or with replicas."""

    def begin_row(self, row: Row) -> None:
        """Keeps a row from paying for the rewrite of a file that earlier rows have filled."""
        if int(self._persistence(self.group.front)["aof_current_size"]) > LEFTOVER_AOF_BYTES:
            self.loader.call("FLUSHALL")
            self.fill = None
            self.replicate()
            self._wait_for_rewrites()
            self._call_all("BGREWRITEAOF")
            self._wait_for_rewrites()

    def flush(self) -> None:
        """Brings the next sync of the append-only file forward, which `everysec` might start after the sample."""
        self._call_all("CONFIG SET appendfsync always")
        self.replicate()
        self._call_all("CONFIG SET appendfsync everysec")
        self._wait_for_rewrites()

    def replicate(self) -> None:
        self._controls[self.group.front].call("INCR barrier", f"WAIT {len(self._controls) - 1} 60000")

    def _persistence(self, member: servers.Server) -> dict[str, str]:
        lines = self._controls[member].send(encode("INFO", "persistence")).decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def _wait_for_rewrites(self) -> None:
        """A child's CPU time counts only once the server has collected its exit status."""
        for member in self.group.members:
            wait_for(lambda: self._persistence(member)["aof_rewrite_in_progress"] == "0", "the rewrite ends", 120, 0.03)
