"""A cluster on loopback whose nodes join and leave, and clients that use all three levels meanwhile."""

import collections
import itertools
import random
from typing import Any

from testbed import linearizability
from testbed.cluster import APPLIED, DEADLINE_S, error_word, outcome, strong, wait_until_right
from testbed.harness import Server, free_port
from testbed.load import Load
from testbed.resp import Closed, Connection

MOVE_DEADLINE_S = 180.0
SECRET = "secret open-sesame"


def decoded(value: Any) -> Any:
    if isinstance(value, list):
        return [decoded(each) for each in value]
    return value.decode() if isinstance(value, bytes) else value


def fields(flat: list[Any]) -> dict[str, Any]:
    return dict(zip(decoded(flat[::2]), decoded(flat[1::2])))


class ElasticCluster:
    """`members` has the servers that belong to the cluster, by name. The context closes them."""

    def __init__(self, context: Any, directives: dict[str, Any] | None = None) -> None:
        context.require_capstan()
        self.context = context
        self.directives = directives or {}
        self.members: dict[str, Server] = {}
        self.peer_ports: dict[Server, int] = collections.defaultdict(free_port)

    def __getitem__(self, name: str) -> Server:
        return self.members[name]

    def address(self, server: Server) -> str:
        return f"{server.host}:{server.port} cluster-port {self.peer_ports[server]}"

    def configure(self, server: Server, *lines: str) -> Server:
        server.directives["cluster"] = [word for line in lines for word in ("--cluster", line)][1:]
        return server

    def found(self, zones: list[str], *lines: str, shards: int = 4, first: Server | None = None) -> "ElasticCluster":
        """Founds it with one node per zone, which may be empty. `first` is a stopped server to use as n1."""
        listed = []
        for number, zone in enumerate(zones, 1):
            server = (number == 1 and first) or self.context.server({"shards": shards, **self.directives}, start=False)
            self.members[f"n{number}"] = server
            listed.append(f"node n{number} {self.address(server)}" + (f" zone {zone}" if zone else ""))
        for name, server in self.members.items():
            self.configure(server, f"me {name}", SECRET, *listed, *lines).spawn()
        for server in self.members.values():
            server.wait_ready()
        self.settle()
        return self

    def joiner(self, name: str, seed: str, secret: str = SECRET) -> Server:
        server = self.context.server(self.directives, start=False)
        own = f"me {name} cluster-port {self.peer_ports[server]}"
        return self.configure(server, own, f"join {self.address(self[seed])}", secret)

    def join(self, name: str, seed: str) -> Server:
        self.members[name] = self.joiner(name, seed).start(MOVE_DEADLINE_S)
        return self[name]

    def insist(self, name: str, *command: Any) -> Any:
        """Repeats a command until it succeeds: links and leaders may be missing for a moment."""
        replies = []

        def errors() -> list[str]:
            replies.append(self[name].call(*command))
            return [replies[-1].value.decode()] if replies[-1].is_error else []

        wait_until_right(errors, f"{name} accepts {command[:6]}", MOVE_DEADLINE_S)
        return decoded(replies[-1].plain())

    def left(self, name: str) -> Server:
        """Waits until a node that was told to leave has stopped by itself."""
        assert self[name].wait_exit(MOVE_DEADLINE_S) == 0, self[name].log()[-2000:]
        return self.members.pop(name)

    def map(self, name: str) -> dict[str, Any]:
        found = fields(self.insist(name, "CAPSTAN", "MAP"))
        return {**found, **{part: [fields(each) for each in found[part]] for part in ("nodes", "shards")}}

    def moves(self, name: str) -> list[dict[str, Any]]:
        return [fields(move) for move in self.insist(name, "CAPSTAN", "MOVES")]

    def settle(self) -> list[dict[str, Any]]:
        """Waits until all nodes agree on the members and nothing moves. Returns the shards of the map."""

        def unfinished() -> list[str]:
            for name in self.members:
                listed = [fields(node)["name"] for node in self.insist(name, "CAPSTAN", "NODES")]
                if (moves := self.moves(name)) or listed != sorted(self.members):
                    return [f"{name} lists {listed}", *map(str, moves)]
            return [] if len({self.map(name)["epoch"] for name in self.members}) == 1 else ["the epochs differ"]

        wait_until_right(unfinished, "the moves end", MOVE_DEADLINE_S)
        return list(self.map(next(iter(self.members)))["shards"])


class MixedLoad(Load):
    """Clients on random nodes. They write new keys at each level, and read and write STRONG registers."""

    LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
    deadline_s = MOVE_DEADLINE_S

    def __init__(self, cluster: ElasticCluster, seed: int) -> None:
        super().__init__()
        self.cluster = cluster
        self.acknowledged: dict[str, list[str]] = {level: [] for level in self.LEVELS}
        self.history: list[linearizability.Operation] = []
        self.numbers = itertools.count()
        for client in range(4):
            self.repeat(self._visit, client, random.Random(f"{seed} {client}"), pause_s=0.01, ignore=(OSError, Closed))

    def _visit(self, client: int, choose: random.Random) -> None:
        with choose.choice(list(self.cluster.members.values())).connect(timeout=DEADLINE_S) as connection:
            for level in self.LEVELS:
                self._write(connection, level)
                self._use_register(connection, client, choose)

    def _write(self, connection: Connection, level: str) -> None:
        key = f"{level}:{next(self.numbers)}"
        reply = connection.call("CONSISTENCY", level, "TIMEOUT", 500, "INCR", key)
        if error_word(reply) == "NOREPLICAS" or outcome(reply) == APPLIED:
            self.acknowledged[level].append(key)

    def _use_register(self, connection: Connection, client: int, choose: random.Random) -> None:
        number = next(self.numbers)
        key = b"register:%d:%d" % (number // 400, choose.randrange(4))  # fresh keys keep the search short
        command = choose.choice([("GET", key), ("SET", key, b"%d" % number)])
        linearizability.record(self.history, client, command, lambda: connection.call(*strong(500, *command)))

    def wait_for_more(self) -> None:
        self.wait_for_growth(lambda: map(len, self.acknowledged.values()), 10, "writes at every level")

    def check(self) -> None:
        """Each acknowledged write took effect exactly once, on every node, and the registers are linearizable."""
        keys = [key for written in self.acknowledged.values() for key in written]

        def wrong() -> list[str]:
            return [f"{name} has {value} in {key}" for name in self.cluster.members
                    for key, value in zip(keys, self.cluster.insist(name, "CONSISTENCY", "LOCAL", "MGET", *keys))
                    if value != "1"]

        wait_until_right(wrong, "no acknowledged write is lost", MOVE_DEADLINE_S)
        unexplained = linearizability.check(self.history)
        assert unexplained is None, linearizability.show(linearizability.shortest(unexplained)[-40:])
