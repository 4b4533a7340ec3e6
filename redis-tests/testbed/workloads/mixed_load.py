"""Clients that use all three levels while nodes join and leave."""

import itertools
import random

from testbed.checkers import linearizability
from testbed.cluster import APPLIED, DEADLINE_S, MOVE_DEADLINE_S, Cluster, outcome, strong, wait_until_right
from testbed.load import Load
from testbed.resp import Closed, Connection


class MixedLoad(Load):
    """Clients on random nodes. They write new keys at each level, and read and write STRONG registers."""

    LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
    deadline_s = MOVE_DEADLINE_S

    def __init__(self, cluster: Cluster, seed: int) -> None:
        super().__init__()
        self.cluster = cluster
        self.acknowledged: dict[str, list[str]] = {level: [] for level in self.LEVELS}
        self.history: list[linearizability.Operation] = []
        self.numbers = itertools.count()
        for client in range(4):
            self.repeat(self._visit, client, random.Random(f"{seed} {client}"), pause_s=0.01, ignore=(OSError, Closed))

    def _visit(self, client: int, choose: random.Random) -> None:
        with choose.choice(self.cluster.nodes).connect(timeout=DEADLINE_S) as connection:
            for level in self.LEVELS:
                self._write(connection, level)
                self._use_register(connection, client, choose)

    def _write(self, connection: Connection, level: str) -> None:
        key = f"{level}:{next(self.numbers)}"
        reply = connection.call("CONSISTENCY", level, "TIMEOUT", 500, "INCR", key)
        is_kept = reply.is_error and b"the write is kept" in reply.value
        if is_kept or outcome(reply) == APPLIED:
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
                    for key, value in zip(keys, self.cluster.retry(name, "CONSISTENCY", "LOCAL", "MGET", *keys))
                    if value != "1"]

        wait_until_right(wrong, "no acknowledged write is lost", MOVE_DEADLINE_S)
        unexplained = linearizability.check(self.history)
        assert unexplained is None, linearizability.show(linearizability.shortest(unexplained)[-40:])
