"""Random stream commands, and their comparison with Redis."""

from random import Random
from typing import Any

from compare.normalise import stream_7_0
from testbed.differential.sequences import Pair
from testbed.resp import Reply

KEYS = ["s", "s", "s", "s", "t", "streams"]
GROUPS = ["g", "g", "g", "", "block", "g" * 80]
CONSUMERS = ["a", "a", "b", "", "a\x00", "c" * 1100]
SEQUENCES = [0, 0, 0, 1, 239, 240, 256, 65536, 2**64 - 1]
# No small positive number, which as an idle time would make the reply depend on the clock.
JUNK = ["", "x", "-1", "0", "1.5", "-", "+", "(", "$", ">", "1-x", "COUNT", "99999999999999999999"]
HOUR_MS = 3_600_000
CLOCK_FIELDS = (b"idle", b"inactive", b"seen-time", b"active-time")
INTERNAL_FIELDS = (b"radix-tree-keys", b"radix-tree-nodes")

Words = list[Any]


class StreamGenerator:
    """Commands of Redis 7.0 for differential.round_of(). IDs are explicit, and cluster around a time that slowly
    advances."""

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
            spoiled, place = list(words), self.random.randrange(2, len(words) + 1)
            shifts = words[0] not in ("XCLAIM", "XAUTOCLAIM", "XPENDING")  # an ID must not become an idle time
            spoiled[place:place + 1] = self.pick([[self.pick(JUNK)], []] if shifts else [[self.pick(JUNK)]])
            return spoiled if self.may_spoil(spoiled, place) else words
        return words

    def may_spoil(self, spoiled: Words, place: int) -> bool:
        """Redis 7.0 refuses the ID `+` in a read, and lets XSETID go below a deleted entry."""
        return place > 2 if spoiled[0] == "XSETID" else not spoiled[0].startswith("XREAD") or "+" not in spoiled

    def last_id(self) -> str:
        self.time += 1
        return str(self.time)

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
            [["XDEL", key, *self.ids()], ["XTRIM", key, *self.threshold()], ["XSETID", key, self.last_id(), *counters]]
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


class NewerStreamGenerator(StreamGenerator):
    """Adds what Redis 8.8 has."""

    def __init__(self, random: Random) -> None:
        super().__init__(random)
        self.makers += [self.delete_by_references, self.release, self.read_and_claim, self.idempotent] * 2
        self.makers += [self.read_last, lambda key: ["XINFO", "GROUPS", key]]

    def may_spoil(self, spoiled: Words, place: int) -> bool:
        return spoiled[1] != "once" and "CLAIM" not in spoiled  # the reply would depend on the clock

    def last_id(self) -> str:
        return self.id()

    def references(self) -> Words:
        return self.pick([[], ["KEEPREF"], ["DELREF"], ["ACKED"], ["ACKED"]])

    def threshold(self) -> Words:
        return super().threshold() + self.references()

    def counted_ids(self) -> Words:
        ids = self.ids()
        return ["IDS", len(ids), *ids]

    def delete_by_references(self, key: str) -> Words:
        head = self.pick([["XDELEX", key], ["XACKDEL", key, self.pick(GROUPS)]])
        return [*head, *self.references(), *self.counted_ids()]

    def release(self, key: str) -> Words:
        options = self.maybe("RETRYCOUNT", self.count()) + self.maybe("FORCE")
        return ["XNACK", key, self.pick(GROUPS), self.pick(["SILENT", "FAIL", "FATAL"]), *self.counted_ids(), *options]

    def read_and_claim(self, key: str) -> Words:
        """Redis ignores CLAIM for the streams that follow one whose history is read."""
        words = self.read_group(key)
        if words[-1] == ">" and words[-3] != "STREAMS":
            words[-2] = ">"
        return [*words[:4], "CLAIM", self.pick([0, HOUR_MS]), *words[4:]]

    def read_last(self, key: str) -> Words:
        return ["XREAD", *self.maybe("COUNT", self.count()), "STREAMS", key, self.pick(KEYS), "+", self.id()]

    def idempotent(self, _key: str) -> Words:
        """This stream's IDs lie far ahead, so `*` does not depend on the clock, and no record expires."""
        producer = self.pick(CONSUMERS)
        option = self.pick([["IDMP", producer, self.pick(CONSUMERS + SEQUENCES)], ["IDMPAUTO", producer]])
        fields = self.random.sample([["f", 1], ["f", 2], ["g", ""], ["", "g"]], self.random.randint(1, 2))
        add = ["XADD", "once", "NOMKSTREAM", *option, *self.maybe("MAXLEN", 3), "*", *sum(fields, [])]
        return self.pick([add] * 12 + [
            ["XADD", "once", "4000000000000-*", "f", "v"],
            ["XCFGSET", "once", "IDMP-MAXSIZE", self.pick([1, 3, 3, 3, 3, 0])],
            ["XINFO", "STREAM", "once"],
        ])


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
        is_pending_time = kinds in ("$::", "$$::", "$*::") and index == len(kinds) - 2
        if name in CLOCK_FIELDS or is_pending_time:
            if abs(left.value - right.value) > HOUR_MS // 2 or (left.value < 0) != (right.value < 0):
                return False
        elif name not in INTERNAL_FIELDS and not same_reply(left, right):
            return False
    return True


class StreamPair(Pair):
    """For two servers that should agree in everything but the differences in compare/versions.py."""

    def comparable(self, command: Words, reply: Reply) -> Reply:
        return reply

    def alike(self, command: Words, commands: list[Words], got: Reply, expected: Reply) -> bool:
        if command[0] != "EXEC" or expected.kind != "*" or got.kind != "*":
            return same_reply(self.comparable(command, got), self.comparable(command, expected))
        return len(got.value) == len(expected.value) and all(
            self.alike(queued, [], left, right) for queued, left, right in zip(commands[1:], got.value, expected.value)
        )

    def compare_state(self) -> None:
        self.call([["XINFO", "STREAM", key, "FULL", "COUNT", 0] for key in sorted({*KEYS, "once"})])


class OlderStreamPair(StreamPair):
    """For any Redis from 7.0 on: only the fields of XINFO that Redis 7.0 has right are compared."""

    def comparable(self, command: Words, reply: Reply) -> Reply:
        return stream_7_0(reply) if command[0] == "XINFO" else reply
