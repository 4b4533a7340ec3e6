"""Overwrites cold keys and the members of collections, and remembers every acknowledged value.

There is one very large hash, sorted set and list. There are also many smaller ones, and streams, which are paged too.
"""

import functools

from testbed.cluster import Node
from testbed.workloads.soak_load import LEVELS, TTL_S, Client, Command, SoakLoad
from testbed.workloads.soak_windows import ELEMENTS, Lists, Streams, compressible_value

KEYS_PER_MEMBER = 25  # of a very large collection
KEYS_PER_COLLECTION = 2500  # of each type; the smaller collections together add a quarter to the data
BATCH = 1000
# "field" and "score" are in the very large collections, and "hash" and "zset" in the smaller ones.
KINDS = ("key", "key", "key", "field", "score", "hash", "zset")
# As in BullMQ's scripts, the declared key is unrelated, and may be in another shard.
SWAP_UNDECLARED = "local old = redis.call('GET', ARGV[1]) redis.call('SET', ARGV[1], ARGV[2]) return old"

Item = tuple[str, int]  # one of KINDS, and a number


def value_of(kind: str, serial: int) -> bytes:
    text = b"%d" % serial
    return text if kind in ("score", "zset") else compressible_value(text)


def place_of(item: Item) -> tuple[object, ...]:
    """Returns the item's key, and its field or member if it has one."""
    kind, number = item
    if kind == "key":
        return (f"key:{number:012}",)
    if kind in ("field", "score"):
        return "catalog" if kind == "field" else "scores", number
    return f"{kind}:{number // ELEMENTS}", number if kind == "hash" else compressible_value(b"member %d" % number)


def write_of(item: Item, serial: int) -> Command:
    kind = item[0]
    (key, *member), value = place_of(item), value_of(kind, serial)
    if kind in ("score", "zset"):
        return "ZADD", key, value, *member
    return "SET" if kind == "key" else "HSET", key, *member, value


def read_of(item: Item) -> Command:
    commands = {"key": "GET", "field": "HGET", "hash": "HGET", "score": "ZSCORE", "zset": "ZSCORE"}
    return commands[item[0]], *place_of(item)


class SoakLedger:
    """The keys of capstan-bench in `cold` must exist. Each level writes a third of them, and of each collection."""

    def __init__(self, cold: range) -> None:
        self.cold, self.members = cold, range(cold.stop // KEYS_PER_MEMBER)
        self.collections = cold.stop // KEYS_PER_COLLECTION + 1
        elements = range(self.collections * ELEMENTS)
        self.numbers = {"key": cold, "field": self.members, "score": self.members, "hash": elements, "zset": elements}
        self.windows = [Lists(self.collections), Streams(self.collections)]
        self.serials: dict[Item, int] = {}
        self.scripts = 0

    def fill(self, node: Node) -> None:
        for first in self.members[::BATCH]:
            batch = self.members[first:first + BATCH]
            for command in (("HSET", "catalog", *(word for n in batch for word in (n, value_of("field", -n)))),
                            ("ZADD", "scores", *(word for n in batch for word in (-n, n))),
                            ("RPUSH", "ring", *batch)):
                reply = node.call(*command)
                assert not reply.is_error, reply
        with node.connect(timeout=SoakLoad.deadline_s) as client:
            for kind in ("hash", "zset"):
                for first in self.numbers[kind][::ELEMENTS]:
                    writes = [write_of((kind, n), -n) for n in range(first, first + ELEMENTS)]
                    reply = client.call(*writes[0][:2], *(word for write in writes for word in write[2:]))
                    assert reply.value == ELEMENTS, reply
            for windows in self.windows:
                windows.fill(client)

    def join(self, load: SoakLoad, rate: float) -> None:
        for level in LEVELS:
            # A LOCAL write may be lost with its node's disk.
            load.pace(functools.partial(self.overwrite, level), 0.26 * rate, load.healthy if level == "LOCAL" else None)
        for windows in self.windows:
            load.pace(windows.step, 0.06 * rate)
        load.pace(self.use_ranges, 0.1 * rate)
        load.pace(self.copy_range, 0.05)

    def overwrite(self, level: str, client: Client) -> None:
        kind = client.random.choice(KINDS)
        item = kind, client.random.choice(self.numbers[kind][LEVELS.index(level)::len(LEVELS)])
        serial = client.requests
        if level == "STRONG" and kind == "key" and client.random.random() < 0.5:
            found = client.call(level, "EVAL", SWAP_UNDECLARED, 1, "unrelated", *place_of(item), value_of(kind, serial))
            self.scripts += 1
        else:
            found = client.call(level, *read_of(item))
            client.call(level, *write_of(item, serial))
        assert found is not None, f"{item} is missing at {level}"
        if level == "STRONG" and item in self.serials:
            assert found == value_of(kind, self.serials[item]), f"{item} is stale at STRONG"
        self.serials[item] = serial

    def use_ranges(self, client: Client) -> None:
        first = client.random.randrange(len(self.members) - 10)
        for command, key in (("ZRANGE", "scores"), ("LRANGE", "ring")):
            assert len(client.call(client.random.choice(LEVELS), command, key, first, first + 9)) == 10, key
        client.call("STRONG", "LMOVE", "ring", "ring", "LEFT", "RIGHT")

    def copy_range(self, client: Client) -> None:
        """Creates a large collection that expires."""
        key, count = f"{{scores}}:top:{client.requests}", len(self.members) // 10
        assert client.call("STRONG", "ZRANGESTORE", key, "scores", 0, count - 1, timed=False) == count
        client.call("STRONG", "EXPIRE", key, TTL_S)

    def check(self, node: Node) -> str:
        """Call it when the weak writes have settled. Returns a sentence on what it has checked."""
        items, seen, cursor = list(self.serials), bytearray(self.cold.stop), None
        with node.connect(timeout=SoakLoad.deadline_s) as client:
            for first in range(0, len(items), BATCH):
                batch = items[first:first + BATCH]
                for item, reply in zip(batch, client.pipeline(list(map(read_of, batch)))):
                    assert reply.value == value_of(item[0], self.serials[item]), \
                        f"the acknowledged write of {item} was lost: {reply!s:.100}"
            for command in (("HLEN", "catalog"), ("ZCARD", "scores"), ("LLEN", "ring")):
                assert client.call(*command).value == len(self.members), f"{command[1]} has changed its size"
            for number in range(self.collections):
                for command in (("HLEN", f"hash:{number}"), ("ZCARD", f"zset:{number}")):
                    assert client.call(*command).value == ELEMENTS, f"{command[1]} has changed its size"
            lists, streams = (windows.check(client) for windows in self.windows)
            while cursor != b"0":
                cursor, keys = client.call("SCAN", cursor or 0, "MATCH", "key:*", "COUNT", BATCH).plain()
                for key in keys:
                    seen[int(key.removeprefix(b"key:"))] = 1
        assert all(seen), f"{seen.count(0)} keys were lost, such as number {seen.find(0)}"
        return (f"No key is missing, and {len(items):,} overwritten values are right, after {self.scripts:,} scripts "
                f"with an undeclared key. The lists and streams are right after {lists:,} and {streams:,} additions.")
