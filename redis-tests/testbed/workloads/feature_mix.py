"""Workloads that use many features at once, each with an oracle that knows only what clients were told.

A workload's step() runs again and again on its own threads while faults happen. check() runs once all has healed.
"""

import collections
import contextlib
import itertools
import random
import threading
import time
from typing import Any

from testbed.cluster import APPLIED, DEADLINE_S, REFUSED, UNKNOWN, error_word, local, outcome, wait_until_right
from testbed.harness import wait_for
from testbed.resp import Closed, Reply, show

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
TIMEOUT_MS = 400
Command = tuple[Any, ...]


def fate(reply: Reply | None) -> str:
    if reply is None:
        return UNKNOWN
    if reply.is_error and b"the write is kept" in reply.value:
        return APPLIED
    return REFUSED if error_word(reply) == "OOM" else str(outcome(reply))


class Workload:
    threads = 1

    def __init__(self, cluster: Any) -> None:
        self.cluster = cluster
        self.steps = 0  # that have succeeded
        self.numbers = itertools.count(1)

    def send(self, draw: random.Random, level: Command, commands: list[Command]) -> Reply | None:
        """Sends one command, or several as a transaction, to a random node. Returns None if no reply comes."""
        prefix = ("CONSISTENCY", *level, "TIMEOUT", TIMEOUT_MS)
        lines = [prefix + commands[0]] if len(commands) == 1 else [
            ("MULTI",), *(("CONSISTENCY", level[0], *each) for each in commands), prefix + ("EXEC",)]
        with contextlib.suppress(OSError, Closed), draw.choice(self.cluster.nodes).connect(timeout=1.5) as client:
            reply: Reply = client.pipeline(lines)[-1]
            return reply
        return None

    def exactly_once(self, draw: random.Random, commands: list[Command]) -> Any:
        """Repeats a request with its ID until it is answered, and sometimes once more."""
        level = ("STRONG", "ID", threading.current_thread().name, next(self.numbers))

        def attempt() -> Reply | None:
            reply = self.send(draw, level, commands)
            return reply if fate(reply) == APPLIED else None

        first = wait_for(attempt, f"{commands} is answered", 2 * DEADLINE_S)
        if draw.random() < 0.3 and (again := attempt()):
            assert again.raw == first.raw, f"{commands} answered {show(first)}, then {show(again)}"
        return first.plain()

    def step(self, draw: random.Random) -> None:
        raise NotImplementedError

    def complaints(self) -> list[str]:
        return []

    def check(self) -> None:
        wait_until_right(self.complaints, type(self).__name__ + " adds up")


class Transfers(Workload):
    """Adds to a score and subtracts from a field, in several float steps. The two always cancel out."""

    threads = 3
    SCRIPT = """for _, part in ipairs(ARGV) do
        redis.call('ZINCRBY', KEYS[1], part, 'm') redis.call('HINCRBYFLOAT', KEYS[2], 'f', -part) end"""
    READ: list[Command] = [("ZSCORE", "{t}z", "m"), ("HGET", "{t}h", "f")]

    def __init__(self, cluster: Any) -> None:
        super().__init__(cluster)
        self.amounts: dict[str, list[float]] = {APPLIED: [], UNKNOWN: [], REFUSED: []}
        for command in (("ZADD", "{t}z", 0, "m"), ("HSET", "{t}h", "f", 0)):
            cluster.insist(cluster.nodes[0], "CONSISTENCY", "STRONG", "W", "ALL", *command)

    def step(self, draw: random.Random) -> None:
        parts = [draw.randrange(1, 40) / 4 for _ in range(draw.randrange(1, 4))]
        commands: list[Command] = [("EVAL", self.SCRIPT, 2, "{t}z", "{t}h", *parts)] if draw.random() < 0.5 else [
            each for part in parts for each in (("ZINCRBY", "{t}z", part, "m"), ("HINCRBYFLOAT", "{t}h", "f", -part))]
        level = draw.choice(LEVELS)
        if level == "STRONG":
            self.exactly_once(draw, commands)
        self.amounts[APPLIED if level == "STRONG" else fate(self.send(draw, (level,), commands))].append(sum(parts))
        reply = self.send(draw, (draw.choice(LEVELS),), self.READ)
        if reply and not reply.is_error:
            assert sum(map(float, reply.plain())) == 0, "half a transaction is visible: " + show(reply)
            self.steps += 1

    def complaints(self) -> list[str]:
        least, unknown = sum(self.amounts[APPLIED]), sum(self.amounts[UNKNOWN])
        scores = {float(node.call(*local(*self.READ[0])).value) for node in self.cluster.nodes}
        right = len(scores) == 1 and least <= min(scores) <= least + unknown
        return [] if right else [f"the scores are {scores}, not {least} plus at most {unknown}"]


class Jobs(Workload):
    """Jobs are pushed at every level and taken by BLPOP with an ID. None is lost, and none is taken twice."""

    threads = 3

    def __init__(self, cluster: Any) -> None:
        super().__init__(cluster)
        self.pushed: dict[bytes, str] = {}
        self.taken: list[bytes] = []

    def step(self, draw: random.Random) -> None:
        if draw.random() < 0.4:
            job = b"job:%d" % next(self.numbers)
            self.pushed[job] = fate(self.send(draw, (draw.choice(LEVELS),), [("RPUSH", "jobs", job)]))
        elif popped := self.exactly_once(draw, [("BLPOP", "jobs", 0.02)]):
            self.taken.append(popped[1])
            self.steps += 1

    def complaints(self) -> list[str]:
        left = self.cluster.insist(self.cluster.nodes[0], "LRANGE", "jobs", 0, -1).plain()
        counts = collections.Counter(self.taken + left)
        allowed = {APPLIED: (1,), UNKNOWN: (0, 1), REFUSED: (0,)}
        return [f"{job!r} was {told} and exists {counts[job]} times" for job, told in self.pushed.items()
                if counts[job] not in allowed[told]]


class Tables(Workload):
    """A large set is replaced by RENAME and announced by PUBLISH. Subscribers then read that set or a later one."""

    MEMBERS = 300

    def step(self, draw: random.Random) -> None:
        number = next(self.numbers)
        members = [f"{number}:{member}" for member in range(self.MEMBERS)]
        self.exactly_once(draw, [("DEL", "{s}next"), ("SADD", "{s}next", *members)])
        rename = ("RENAME", "{s}next", "{s}table")
        request = ("CONSISTENCY", "STRONG", "TIMEOUT", TIMEOUT_MS, "ID", "tables", number, *rename)
        with contextlib.suppress(OSError, Closed):
            self.announce(draw, request, number)
        wait_for(lambda: fate(self.send(draw, ("STRONG", "ID", "tables", number), [rename])) == APPLIED,
                 "the RENAME is answered", 2 * DEADLINE_S)

    def announce(self, draw: random.Random, rename: Command, number: int) -> None:
        listens, publishes = (draw.choice(self.cluster.nodes) for _ in range(2))
        with listens.connect(timeout=1.0) as subscriber, publishes.connect(timeout=1.0) as publisher:
            subscriber.call("SUBSCRIBE", f"table:{number}")
            publisher.send(*rename)
            publisher.send("PUBLISH", f"table:{number}", "new")
            subscriber.read()
            table = self.send(draw, ("STRONG",), [("SMEMBERS", "{s}table")])
            if publisher.read().is_error or table is None or table.is_error:
                return
        found = collections.Counter(int(member.split(b":")[0]) for member in table.plain())
        assert found == {number: self.MEMBERS}, f"after message {number} the table has {found}"
        self.steps += 1


class Cache(Workload):
    """Entries with TTLs overflow the memory limit. A hit has the right value, and none comes after the deadline."""

    VALUE_BYTES = 20_000

    def __init__(self, cluster: Any) -> None:
        super().__init__(cluster)
        self.deadlines_ms: dict[str, int] = {}

    def step(self, draw: random.Random) -> None:
        key = f"cache:{next(self.numbers)}"
        self.deadlines_ms[key] = int(time.time() * 1000) + draw.choice((30, 200, 3_600_000))
        value = key.ljust(self.VALUE_BYTES)
        self.send(draw, (draw.choice(LEVELS),), [("SET", key, value, "PXAT", self.deadlines_ms[key])])
        key = draw.choice(list(self.deadlines_ms)[-30:])
        expired = time.time() * 1000 > self.deadlines_ms[key] + 1
        reply = self.send(draw, (draw.choice(LEVELS),), [("GET", key)])
        if reply and not reply.is_error and not reply.is_null:
            assert not expired, key + " has outlived its deadline"
            assert reply.value == key.ljust(self.VALUE_BYTES).encode(), key + " has another value"
            self.steps += 1


WORKLOADS = (Transfers, Jobs, Tables, Cache)
