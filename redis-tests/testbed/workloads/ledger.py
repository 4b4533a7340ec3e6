"""An exact oracle for copies of a database: numbered transactions, from which the state of any moment follows.

Each *lane* is a hash tag with its own sequence of transactions and a counter of them. A copy's counter says which state
the lane must have, and the times of the transactions say whether that state is recent enough.
"""

import binascii
import contextlib
import dataclasses
import itertools
import math
import random
import time
from collections.abc import Iterator, Sequence
from typing import Any

from testbed.backup.backup_tools import PATIENCE_S, READERS
from testbed.cluster import MAYBE_APPLIED, NOT_APPLIED, error_word
from testbed.harness import Server, wait_for
from testbed.load import Load, NextNode
from testbed.resp import Connection, Reply, to_bytes

Command = tuple[Any, ...]
Name = tuple[int, str]  # a database, and a key without its lane's tag
LaneState = dict[Name, tuple[Any, int]]  # the value, and the expiry time or -1
State = dict[str, LaneState | None]  # None: the lane answers LOADING

SLOTS = 16384
DATABASES = (0, 5)
KINDS = ("string", "hash", "set", "zset", "list", "stream")
KEYS = [f"{kind}.{number}" for kind in KINDS for number in range(2)] + ["string.count", "string.sum", "list.long"]
BALLAST = [f"ballast.{number}" for number in range(150)]  # so that a copy takes long enough to be interrupted
COUNTER, WEAK_SET = "string.count", "set.weak"
FAR_MS = 4_000_000_000_000


def slot_of(tag: str) -> int:
    return binascii.crc_hqx(tag.encode(), 0) % SLOTS


def tag_near(slot: int) -> str:
    return next(tag for tag in map(str, itertools.count()) if abs(slot_of(tag) - slot) < 100)


# With up to four shards on each side, every pair of overlapping shards has a lane.
LANES = [tag_near(SLOTS * (2 * number + 1) // 24) for number in range(12)]


def key_of(lane: str, name: str) -> str:
    return f"{{{lane}}}{name}"


def random_write(draw: random.Random, number: int) -> Command:
    """Has a name in place of its key. It succeeds in every state."""
    text, small, which = draw.randbytes(draw.choice((3, 60))), draw.randrange(8), draw.randrange(2)
    any_key = f"{draw.choice(KINDS)}.{which}"
    string, hash_, set_, zset, list_, stream = (f"{kind}.{which}" for kind in KINDS)
    return draw.choice([
        ("SET", string, text), ("SET", string, text, "PXAT", FAR_MS + number), ("APPEND", string, text),
        ("INCRBY", "string.sum", small), ("HSET", hash_, small, text), ("HDEL", hash_, small), ("SADD", set_, small),
        ("SREM", set_, small), ("ZINCRBY", zset, number, small), ("ZREM", zset, small), ("RPUSH", list_, text),
        ("LPOP", list_), ("XADD", stream, "MAXLEN", 4, f"{number}-1", "field", text), ("RPUSH", "list.long", text),
        ("LPOP", "list.long"), ("DEL", any_key), ("PEXPIREAT", any_key, FAR_MS + number), ("PERSIST", any_key),
    ])


def changed_value(old: Any, name: str, words: list[bytes]) -> Any:
    """Values are never changed in place. An empty one stands for a missing key."""
    if name == "SET":
        return words[0]
    if name == "APPEND":
        return (old or b"") + words[0]
    if name == "INCRBY":
        return b"%d" % (int(old or 0) + int(words[0]))
    if name in ("RPUSH", "LPOP"):
        return (old or []) + words if name == "RPUSH" else (old or [])[1:]
    if name == "XADD":
        return [*(old or []), [words[2], words[3:]]][-int(words[1]):]
    if name in ("HDEL", "SREM", "ZREM"):
        return {element: value for element, value in (old or {}).items() if element != words[0]}
    if name == "ZINCRBY":
        return {**(old or {}), words[1]: b"%d" % (int((old or {}).get(words[1], 0)) + int(words[0]))}
    if name in ("HSET", "SADD"):
        return {**(old or {}), words[0]: words[1] if name == "HSET" else None}
    return None if name == "DEL" else old


def apply(state: LaneState, database: int, command: Command) -> None:
    name, key, *arguments = command
    value, expiry = state.pop((database, key), (None, -1))
    value = changed_value(value, name, [to_bytes(word) for word in arguments])
    if name in ("SET", "PERSIST", "PEXPIREAT"):
        expiry = arguments[-1] if name == "PEXPIREAT" or "PXAT" in arguments else -1
    if value:
        state[database, key] = value, expiry


@dataclasses.dataclass
class Write:
    """A transaction, or a member of the weak set. It took effect between the two times, if at all."""

    commands: list[tuple[int, Command]]
    sent: float
    acknowledged: float = math.inf


class Ledger:
    """The history of one database. A recovery starts a new ledger with fork()."""

    def __init__(self, seed: object) -> None:
        self.seed = str(seed)
        self.lanes: dict[str, list[Write]] = {lane: [] for lane in LANES}
        self.weak: dict[bytes, Write] = {}  # EVENTUAL writes, each acknowledged once a STRONG read has seen it
        self._forks = itertools.count()

    def append(self, lane: str) -> None:
        number = len(self.lanes[lane]) + 1
        draw = random.Random(f"{self.seed} {lane} {number}")
        writes = {(draw.choice(DATABASES), (write := random_write(draw, number))[1]): write for _ in range(4)}
        commands = [(database, write) for (database, _), write in writes.items()]
        if number == 1:
            commands += [(0, ("SET", name, draw.randbytes(100))) for name in BALLAST]
            commands.append((0, ("RPUSH", "list.long", *(draw.randbytes(200) for _ in range(400)))))
        commands = [(5, ("SET", COUNTER, number)), *commands, (0, ("INCRBY", COUNTER, 1))]
        self.lanes[lane].append(Write(commands, time.time()))

    def check_lane(self, lane: str, found: LaneState) -> None:
        """The lane has exactly the state that followed one of its transactions."""
        count = count_of(found)
        assert count <= len(self.lanes[lane]), f"lane {lane} has transaction {count}, which was never sent"
        expected: LaneState = {}
        for write in self.lanes[lane][:count]:
            for database, command in write.commands:
                apply(expected, database, command)
        wrong = [name for name in expected.keys() | found.keys()
                 if name[1] != WEAK_SET and expected.get(name) != found.get(name)]
        assert not wrong, f"lane {lane} differs from its transaction {count} in {len(wrong)} keys: " + "; ".join(
            f"{name} is {found.get(name)!r:.150}, not {expected.get(name)!r:.150}" for name in sorted(wrong)[:3])

    def check(self, state: State, after: float, before: float = math.inf, shards: Sequence[int] = ()) -> None:
        """The state has every write acknowledged before `after`, and none sent after `before`. Lanes that share a shard
        under each count in `shards` are as of one moment."""
        moments: dict[object, tuple[float, float]] = {}
        for lane, found in state.items():
            assert found is not None, f"lane {lane} answers LOADING"
            self.check_lane(lane, found)
            count, writes = count_of(found), self.lanes[lane]
            earliest = writes[count - 1].sent if count else -math.inf
            latest = writes[count].acknowledged if count < len(writes) else math.inf
            assert latest >= after, f"lane {lane} lacks transaction {count + 1}, by {after - latest:.3f} s"
            assert earliest <= before, f"lane {lane} has transaction {count}, {earliest - before:.3f} s too late"
            group = tuple(slot_of(lane) * each // SLOTS for each in shards) or lane
            others = moments.get(group, (earliest, latest))
            moments[group] = max(earliest, others[0]), min(latest, others[1])
            assert moments[group][0] <= moments[group][1], f"lane {lane} is not as of its shard's moment"
        if LANES[0] in state:
            members, weak = weak_members(state), dict(self.weak)
            assert members <= {member for member, write in weak.items() if write.sent <= before}, "a stray weak write"
            missing = {member for member, write in weak.items() if write.acknowledged < after} - members
            assert not missing, f"settled weak writes are missing: {sorted(missing)[:5]}"

    def fork(self, state: State) -> "Ledger":
        """The history of a database that goes on from a checked state. Its further transactions are new ones."""
        forked = Ledger(f"{self.seed}.{next(self._forks)}")
        for lane, found in state.items():
            kept = self.lanes[lane][:count_of(found or {})]
            forked.lanes[lane] = [Write(write.commands, -math.inf, -math.inf) for write in kept]
        forked.weak = {member: Write([], -math.inf, -math.inf) for member in weak_members(state)}
        return forked


def count_of(state: LaneState) -> int:
    return int(state.get((0, COUNTER), (0, -1))[0])


def weak_members(state: State) -> set[bytes]:
    return set((state[LANES[0]] or {}).get((0, WEAK_SET), ({}, -1))[0])


# -- reading ---------------------------------------------------------------------------------------------------------


def error_words(replies: list[Reply]) -> set[str]:
    nested = [each for reply in replies if isinstance(reply.value, list) for each in reply.value]
    return {error_word(reply) for reply in replies + nested if reply.is_error} - {"EXECABORT"}


def ask(server: Server, commands: list[Command]) -> Any:
    """Returns the last reply, or None for LOADING. Repeats the commands while there is no leader."""

    def attempt() -> list[Any]:
        with server.connect(timeout=PATIENCE_S) as client:
            replies = client.pipeline(commands)
        errors = error_words(replies)
        assert errors <= {"LOADING", *NOT_APPLIED, *MAYBE_APPLIED}, errors
        return [None] if "LOADING" in errors else [] if errors else [replies[-1].plain()]

    return wait_for(attempt, f"{server} answers", PATIENCE_S, 0.05)[0]


def read_lane(server: Server, lane: str) -> LaneState | None:
    """In one transaction."""
    names = [(database, name) for database in DATABASES for name in [*KEYS, WEAK_SET]]
    commands: list[Command] = [("MULTI",), ("MGET", *(key_of(lane, name) for name in BALLAST))]
    for database, name in names:
        kind, key = name.split(".")[0], key_of(lane, name)
        reader = ("XRANGE", key, "-", "+") if kind == "stream" else READERS[kind.encode()](key)
        commands += [("SELECT", database), reader, ("PEXPIRETIME", key)]
    replies = ask(server, [*commands, ("EXEC",)])
    if replies is None:
        return None
    state: LaneState = {(0, name): (value, -1) for name, value in zip(BALLAST, replies[0]) if value}
    for (database, name), value, expiry in zip(names, replies[2::3], replies[3::3]):
        if name.startswith(("hash", "zset")):
            value = dict(zip(value[::2], value[1::2]))
        if expiry != -2:
            state[database, name] = dict.fromkeys(value) if name.startswith("set") else value, expiry
    return state


def read_lanes(server: Server) -> State:
    return {lane: read_lane(server, lane) for lane in LANES}


def read_everything(server: Server) -> State:
    """Of a database that nobody writes to. It must have no other keys."""
    state = read_lanes(server)
    for database in DATABASES if None not in state.values() else ():
        known = {key_of(lane, name).encode() for lane in LANES for at, name in state[lane] or {} if at == database}
        keys = ask(server, [("SELECT", database), ("KEYS", "*")])
        assert keys is None or set(keys) == known, f"KEYS differs in {sorted(set(keys) ^ known)[:5]}"
    return state


# -- writing ---------------------------------------------------------------------------------------------------------


class LedgerLoad(Load):
    """Extends a ledger on any of the servers, and executes each transaction once however they fail."""

    deadline_s = PATIENCE_S

    def __init__(self, ledger: Ledger, servers: Sequence[Server]) -> None:
        super().__init__()
        self.ledger = ledger
        self.rounds = 0  # in which every lane's transaction was acknowledged
        self.client(servers, self._step, servers[0].is_redis, itertools.count(1), pause_s=0.02)

    def wait_for_progress(self, rounds: int = 2) -> None:
        self.wait_for_growth(lambda: [self.rounds], rounds, "rounds of writes at the source")

    def _step(self, client: Connection, is_redis: bool, steps: Iterator[int]) -> None:
        self._write_round(client, is_redis)
        if next(steps) % 10 == 0:
            raise NextNode

    def _write_round(self, client: Connection, is_redis: bool) -> None:
        lanes = self.ledger.lanes
        if not self._unanswered():
            for lane in LANES:
                self.ledger.append(lane)
        elif is_redis:  # it has no request IDs, but executes nothing once the connection is gone
            for lane in self._unanswered():
                count = client.call("GET", key_of(lane, COUNTER))
                if count.is_error:
                    return
                if count.value == b"%d" % len(lanes[lane]):
                    lanes[lane][-1].acknowledged = time.time()
        for group in (self._unanswered()[::2], self._unanswered()[1::2]):
            batches = [self._commands(lane, is_redis) for lane in group]
            replies = iter(client.pipeline([command for batch in batches for command in batch]))
            for lane, batch in zip(group, batches):
                self._take_replies(lane, list(itertools.islice(replies, len(batch))), is_redis)
        if not is_redis:
            self._write_weakly(client)
        self.rounds += not self._unanswered()

    def _unanswered(self) -> list[str]:
        return [lane for lane, writes in self.ledger.lanes.items() if writes and writes[-1].acknowledged == math.inf]

    def _commands(self, lane: str, is_redis: bool) -> list[Command]:
        writes = self.ledger.lanes[lane]
        commands: list[Command] = [("SELECT", 0), ("MULTI",)]
        for database, group in itertools.groupby(writes[-1].commands, lambda each: each[0]):
            commands.append(("SELECT", database))
            commands += [(name, key_of(lane, key), *arguments) for _, (name, key, *arguments) in group]
        once = ("CONSISTENCY", "STRONG", "TIMEOUT", 1000, "ID", f"{self.ledger.seed}/{lane}", len(writes))
        return [*commands, ("EXEC",) if is_redis else (*once, "EXEC"), ("SELECT", 0)]

    def _take_replies(self, lane: str, replies: list[Reply], is_redis: bool) -> None:
        writes, errors = self.ledger.lanes[lane], error_words(replies)
        expected = {"LOADING"} if is_redis else {*NOT_APPLIED, *MAYBE_APPLIED}
        assert errors <= expected, [str(reply) for reply in replies[-3:]]
        if not errors:
            count = replies[-2].plain()[-1]
            assert count == len(writes), f"transaction {len(writes)} of lane {lane} counts as {count}"
            writes[-1].acknowledged = time.time()

    def _write_weakly(self, client: Connection) -> None:
        key, member = key_of(LANES[0], WEAK_SET), f"{self.ledger.seed}/{len(self.ledger.weak)}".encode()
        write = self.ledger.weak[member] = Write([], time.time())
        commands = [("CONSISTENCY", level, "TIMEOUT", 1000, name, key, member)
                    for level, name in (("EVENTUAL", "SADD"), ("STRONG", "SISMEMBER"))]
        if client.pipeline(commands)[1].value == 1:
            write.acknowledged = time.time()


@contextlib.contextmanager
def writing(ledger: Ledger, servers: Sequence[Server]) -> Iterator[LedgerLoad]:
    with LedgerLoad(ledger, servers) as load:
        load.wait_for_progress()
        yield load
