"""Random stream commands, and their comparison with redis-server."""

from random import Random
from typing import Any

from testbed.resp import Reply
from suites.differential import Pair

KEYS = ["s", "s", "s", "s", "t", "streams"]
GROUPS = ["g", "g", "g", "", "block", "g" * 80]
CONSUMERS = ["a", "a", "b", "", "a\x00", "c" * 1100]
SEQUENCES = [0, 0, 0, 1, 239, 240, 256, 65536, 2**64 - 1]
# No small positive number, which as an idle time would make the reply depend on the clock.
JUNK = ["", "x", "-1", "0", "1.5", "-", "+", "(", "$", ">", "1-x", "COUNT", "99999999999999999999"]
HOUR_MS = 3_600_000
CLOCK_FIELDS = (b"idle", b"seen-time")
INTERNAL_FIELDS = (b"radix-tree-keys", b"radix-tree-nodes")

Words = list[Any]


class StreamGenerator:
    """Commands for differential.round_of(). IDs are explicit, and cluster around a time that slowly advances."""

    watches = False  # a change to a consumer group aborts a transaction here, and not in Redis

    def __init__(self, random: Random) -> None:
        self.random = random
        self.pick = random.choice
        self.time = 200
        self.makers = [self.add] * 6 + [self.read_group, self.manage_group, self.report] * 2
        self.makers += [self.read, self.delete, self.acknowledge, self.claim, self.autoclaim, self.whole_key]

    def command(self) -> Words:
        words = self.pick(self.makers)(self.pick(KEYS))
        if words[0].startswith("X") and self.random.random() < 0.08:
            place = self.random.randrange(2, len(words) + 1)
            shifts = words[0] not in ("XCLAIM", "XAUTOCLAIM", "XPENDING")  # an ID must not become an idle time
            words[place:place + 1] = self.pick([[self.pick(JUNK)], []] if shifts else [[self.pick(JUNK)]])
        return words

    def maybe(self, *words: Any) -> Words:
        return list(words) if self.random.random() < 0.3 else []

    def id(self) -> str:
        time = self.time - self.random.randrange(self.pick([4, 20, 200]))
        return self.pick(["%d" % time, "%d-%d" % (time, self.pick(SEQUENCES))])

    def ids(self) -> Words:
        return [self.id() for _ in range(self.random.randint(1, 6))]

    def bound(self, extreme: str) -> str:
        return self.pick([extreme, self.id(), "(" + self.id()])

    def count(self) -> int:
        return self.pick([1, 1, 2, 5, 30, 0, -1])

    def threshold(self) -> Words:
        by_length = ["MAXLEN", *self.maybe("="), self.pick([0, 3, 40, 150, 150, 150])]
        return self.pick([by_length, by_length, ["MINID", self.id()]])

    def add(self, key: str) -> Words:
        self.time += self.random.randrange(2)
        entry = "%d-%s" % (self.time, self.pick(["*", "*", self.pick(SEQUENCES)]))
        fields: Words = []
        for _ in range(self.random.randint(1, 3)):
            fields += [self.pick(["f", "f", "name", ""]), self.pick(["", "v", 17, "\x00\r\n"] * 9 + ["x" * 1500])]
        trims = self.threshold() if self.random.random() < 0.05 else []
        return ["XADD", key, *self.maybe("NOMKSTREAM"), *trims, entry, *fields]

    def delete(self, key: str) -> Words:
        counters = self.maybe("ENTRIESADDED", self.pick([3, 1000])) + self.maybe("MAXDELETEDID", self.id())
        return self.pick(
            [["XDEL", key, *self.ids()], ["XTRIM", key, *self.threshold()], ["XSETID", key, self.id(), *counters]]
        )

    def read(self, key: str) -> Words:
        count = self.maybe("COUNT", self.count())
        return self.pick([
            ["XRANGE", key, self.bound("-"), self.bound("+"), *count],
            ["XREVRANGE", key, self.bound("+"), self.bound("-"), *count],
            ["XREAD", *count, "STREAMS", key, self.pick(KEYS), self.id(), self.pick(["$", self.id()])],
            ["XLEN", key],
        ])

    def read_group(self, key: str) -> Words:
        keys = [key, *self.maybe(self.pick(KEYS))]
        starts = [self.pick([">", ">", self.id()]) for _ in keys]
        options = ["COUNT", self.count(), *self.maybe("NOACK")]
        return ["XREADGROUP", "GROUP", self.pick(GROUPS), self.pick(CONSUMERS), *options, "STREAMS", *keys, *starts]

    def manage_group(self, key: str) -> Words:
        position = [self.pick(["$", "0", self.id()]), *self.maybe("ENTRIESREAD", self.count())]
        name, *rest = self.pick([["CREATE", *position, *self.maybe("MKSTREAM")]] * 8 + [
            ["SETID", *position],
            ["CREATECONSUMER", self.pick(CONSUMERS)],
            ["DELCONSUMER", self.pick(CONSUMERS)],
            ["DESTROY"],
        ])
        return ["XGROUP", name, key, self.pick(GROUPS), *rest]

    def acknowledge(self, key: str) -> Words:
        return ["XACK", key, self.pick(GROUPS), *self.ids()]

    def claimer(self) -> Words:
        return [self.pick(GROUPS), self.pick(CONSUMERS), self.pick([0, 0, HOUR_MS])]

    def claim(self, key: str) -> Words:
        options = self.maybe("IDLE", 2 * HOUR_MS) + self.maybe("TIME", 1000) + self.maybe("RETRYCOUNT", self.count())
        options += self.maybe("FORCE") + self.maybe("JUSTID") + self.maybe("LASTID", self.id())
        return ["XCLAIM", key, *self.claimer(), *self.ids(), *options]

    def autoclaim(self, key: str) -> Words:
        options = self.maybe("COUNT", self.count()) + self.maybe("JUSTID")
        return ["XAUTOCLAIM", key, *self.claimer(), self.bound("-"), *options]

    def report(self, key: str) -> Words:
        group = self.pick(GROUPS)
        listing = [*self.maybe("IDLE", HOUR_MS), self.bound("-"), self.bound("+"), self.count()]
        return self.pick([
            ["XPENDING", key, group],
            ["XPENDING", key, group, *listing, *self.maybe(self.pick(CONSUMERS))],
            ["XINFO", "GROUPS", key],
            ["XINFO", "CONSUMERS", key, group],
            ["XINFO", "STREAM", key, *self.maybe("FULL", *self.maybe("COUNT", self.count()))],
        ])

    def whole_key(self, key: str) -> Words:
        other = self.pick(KEYS[-2:])
        if self.random.random() < 0.15:
            return self.pick([["DEL", key], ["RENAME", key, other], ["SET", other, "text"]])
        return self.pick(
            [["COPY", key, other, "REPLACE"], ["PEXPIREAT", key, 4 * 10**12], ["PEXPIRETIME", key], ["TYPE", key]]
        )


def same_reply(got: Reply, expected: Reply) -> bool:
    """Exact, but for times, which may differ by half an hour, and the size of Redis' radix tree."""
    if expected.value == b"ERR Elements are too large to be stored":  # a stale errno, when `ms-*` has no sequence left
        return got.is_error and got.value.endswith(b"top item")
    if got.kind != expected.kind or not isinstance(got.value, list) or not isinstance(expected.value, list):
        return (got.kind, got.value) == (expected.kind, expected.value)
    kinds = "".join(item.kind for item in expected.value)
    if kinds != "".join(item.kind for item in got.value):
        return False
    for index, (left, right) in enumerate(zip(got.value, expected.value)):
        name = expected.value[index - 1].value
        is_pending_time = kinds in ("$::", "$$::") and index == len(kinds) - 2
        if name in CLOCK_FIELDS or is_pending_time:
            if abs(left.value - right.value) > HOUR_MS // 2:
                return False
        elif name not in INTERNAL_FIELDS and not same_reply(left, right):
            return False
    return True


class StreamPair(Pair):
    def alike(self, command: Words, commands: list[Words], got: Reply, expected: Reply) -> bool:
        if command[0] != "EXEC" or expected.kind != "*" or got.kind != "*":
            return same_reply(got, expected)
        return len(got.value) == len(expected.value) and all(map(same_reply, got.value, expected.value))

    def compare_state(self) -> None:
        self.call([["XINFO", "STREAM", key, "FULL", "COUNT", 0] for key in sorted(set(KEYS))])
