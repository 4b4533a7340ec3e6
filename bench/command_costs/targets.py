"""A target is a group of servers with the client that loads it. The classes differ in how they flush."""
import contextlib
import statistics
import time
from collections.abc import Iterator, Sequence

import servers
from command_costs.client import Client
from command_costs.protocols import HTTP, RESP
from command_costs.workload import Fill
from testbed.harness import wait_for

TIMEOUT = "TIMEOUT 60000"
SPARE_DATABASE = 15  # for the writes of barriers, which rows must not see
LEFTOVER_AOF_BYTES = 16 << 20


class Target:
    def __init__(self, label: str, group: servers.Group) -> None:
        self.label, self.group = label, group
        self.fill: Fill | None = None  # the data that it has, unless a row has changed it
        self._flush_overhead_s: float | None = None
        self.connect()

    def connect(self) -> None:
        self._controls = {member: Client(member.port) for member in self.group.members}
        for control in self._controls.values():
            control.call(f"SELECT {SPARE_DATABASE}")
        self.client = self.loader = Client(self.group.front.port)

    def disconnect(self) -> None:
        for client in (self.client, self.loader, *self._controls.values()):
            client.close()

    def reconnect(self) -> None:
        self.disconnect()
        self.connect()

    def begin_row(self) -> None:
        """Puts the target into the state in which every row begins, apart from its data."""

    def flush(self) -> None:
        """Finishes the work that earlier writes have left on any member."""
        raise NotImplementedError

    def cpu_s(self) -> float:
        time.sleep(0.0005)  # the clock of a thread that is still running lags behind
        return float(self.group.cpu_s())

    def flush_overhead_s(self) -> float:
        """The CPU time of a flush after a single write. In real use, far more writes share it than in a sample."""
        if self._flush_overhead_s is None:
            costs = []
            for _ in range(9):
                before = self.cpu_s()
                self.flush()
                costs.append(self.cpu_s() - before)
            self._flush_overhead_s = statistics.median(costs)
        return self._flush_overhead_s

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


class HttpNode(Node):
    def __init__(self, label: str, group: servers.Group, http_port: int) -> None:
        self._http_port = http_port
        super().__init__(label, group)

    def connect(self) -> None:
        super().connect()
        self.client = Client(self._http_port, HTTP)

    def begin_row(self) -> None:
        self.client.close()  # the server closes a connection that has been idle for `http-timeout`
        self.client = Client(self._http_port, HTTP)


class Cluster(Target):
    """Capstan on three nodes, used through a follower."""

    def __init__(self, label: str, group: servers.Group, level: str) -> None:
        self._level = level
        super().__init__(label, group)

    def connect(self) -> None:
        leader = servers.leaders_of(self.group)[0]
        self.group.front = next(member for member in self.group.members if member.port != leader)
        super().connect()
        self.client.call(f"CONSISTENCY {self._level} {TIMEOUT}")

    def begin_row(self) -> None:
        if servers.leaders_of(self.group)[0] == self.group.front.port:
            self.reconnect()

    def flush(self) -> None:
        self._wait_for_weak_writes(self.group.front)
        for control in self._controls.values():
            control.call(f"CONSISTENCY STRONG {TIMEOUT} EXISTS nothing", "SAVE")  # the read waits for the Raft log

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
        self._wait_for_weak_writes(self.group.front)

    def load_siblings(self, fills: Sequence[Fill]) -> None:
        """Writes each fill on another node, while all other nodes are stopped."""
        members = self.group.members
        self.loader.call("FLUSHALL")
        self.flush()
        self.disconnect()
        for member in members:
            member.stop()
        for writer, fill in zip(members, fills):
            writer.start()
            with contextlib.closing(Client(writer.port)) as client:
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

    def begin_row(self) -> None:
        """Keeps a row from paying for the rewrite of a file that earlier rows have filled."""
        if int(self._persistence(self.group.front)["aof_current_size"]) > LEFTOVER_AOF_BYTES:
            self.loader.call("FLUSHALL")
            self.fill = None
            self.flush()
            for control in self._controls.values():
                control.call("BGREWRITEAOF")
            self._wait_for_rewrites()

    def flush(self) -> None:
        """Brings the next sync of the append-only file forward, which `everysec` might start after the sample."""
        for control in self._controls.values():
            control.call("CONFIG SET appendfsync always")
        self._controls[self.group.front].call("INCR barrier", f"WAIT {len(self._controls) - 1} 60000")
        for control in self._controls.values():
            control.call("CONFIG SET appendfsync everysec")
        self._wait_for_rewrites()

    def _persistence(self, member: servers.Server) -> dict[str, str]:
        lines = self._controls[member].send(RESP.requests([[["INFO"], ["persistence"]]])[0]).decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def _wait_for_rewrites(self) -> None:
        """A child's CPU time counts only once the server has collected its exit status."""
        for member in self.group.members:
            wait_for(lambda: self._persistence(member)["aof_rewrite_in_progress"] == "0", "the rewrite ends", 120, 0.03)
