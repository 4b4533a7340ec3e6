"""Random commands for hashes, lists and sets."""

from testbed.differential.sequences import MEASURED, Generator

NAMES = ["a", "b", "c", "d", "e", "f", "", "7", "007", "-1", b"\x00\xff", " "]


class Collections(Generator):
    """What the collections have in common: elements that come again, and now and then many at once."""

    lengths = [1, 1, 1, 2, 2, 3, 5]

    def __init__(self, random):
        """Commands of the type come most of the time: the others delete so much that little would ever grow."""
        super().__init__(random)
        self.makers += 9 * [maker for maker in self.makers if not hasattr(Generator, maker.__name__)]

    def element(self):
        return self.random.choice(NAMES)

    def elements(self):
        return [self.element() for _ in range(self.random.choice(self.lengths))]

    def make_overwrite(self):
        return ["SET", self.key(), "text"] if self.random.randrange(100) == 0 else ["TYPE", self.key()]


class SmallHashes(Collections):
    """Few fields, short values."""

    # How many fields HRANDFIELD draws is certain, not which. The order is that of their coming, but for a field that a
    # transaction removes and sets again, which keeps its place here; hashes.cases has the order.
    measured = {**MEASURED, "HRANDFIELD": "shape", "HGETALL": "pairs", "HKEYS": "unordered", "HVALS": "unordered"}

    def field_value(self):
        return self.random.choice([str(self.random.randint(-50, 50)), "1.5", "x" * 64, "", b"\xff\r\n"])

    def make_hset(self):
        pairs = [word for field in self.elements() for word in (field, self.field_value())]
        return [self.random.choice(["HSET", "HSET", "HMSET"]), self.key()] + pairs

    def make_hsetnx(self):
        return ["HSETNX", self.key(), self.element(), self.field_value()]

    def make_field(self):
        return [self.random.choice(["HGET", "HGET", "HSTRLEN", "HEXISTS"]), self.key(), self.element()]

    def make_fields(self):
        return [self.random.choice(["HMGET", "HDEL"]), self.key()] + self.elements()

    def make_whole(self):
        return [self.random.choice(["HGETALL", "HKEYS", "HVALS", "HLEN"]), self.key()]

    def make_hincrby(self):
        return ["HINCRBY", self.key(), self.element(), self.integer()]

    def make_hincrbyfloat(self):
        return ["HINCRBYFLOAT", self.key(), self.element(), self.random.choice(["0.1", "-2.5", "1e3", "3"])]

    def make_hrandfield(self):
        with_values = [["2", "WITHVALUES"], ["-2", "withvalues"]]
        return ["HRANDFIELD", self.key()] + self.random.choice([[], ["0"], ["1"], ["3"], ["-5"], ["100"], *with_values])


class LargeHashes(SmallHashes):
    """Many fields, long fields and values: they come in any order."""

    lengths = Collections.lengths * 2 + [700]

    def element(self):
        kind = self.random.randrange(4)
        if kind == 0:
            return super().element()
        return "f%d" % self.random.randrange(3000) if kind < 3 else "y" * self.random.randrange(60, 70)

    def field_value(self):
        return self.value()


class Lists(Collections):
    # Commands that change nothing (LTRIM l 0 -1) touch a key for Redis; docs/reference/compatibility.md, `WATCH`.
    watches = False
    lengths = Collections.lengths * 3 + [400]

    def element(self):
        return self.value() if self.random.randrange(15) == 0 else super().element()

    def place(self):
        """An index near one of the ends, or anywhere."""
        return str(self.random.choice([0, 0, 1, 2, 3, -1, -1, -2, -3, 100, -100, self.random.randint(-2000, 2000)]))

    def count(self):
        return str(self.random.choice([0, 1, 1, 2, 3, 10]))

    def make_push(self):
        name = self.random.choice(["LPUSH", "RPUSH", "LPUSH", "RPUSH", "LPUSHX", "RPUSHX"])
        return [name, self.key()] + self.elements()

    make_push_again = make_push

    def make_pop(self):
        return [self.random.choice(["LPOP", "RPOP"]), self.key()] + self.random.choice([[], [self.count()]])

    def make_lmpop(self):
        keys = [self.key() for _ in range(self.random.randint(1, 3))]
        count = self.random.choice([[], ["COUNT", self.count()]])
        return ["LMPOP", str(len(keys))] + keys + [self.random.choice(["LEFT", "RIGHT"])] + count

    def make_range(self):
        return ["LRANGE", self.key()] + self.random.choice([["0", "-1"], [self.place(), self.place()]])

    def make_ltrim(self):
        little = [self.random.choice("012"), self.random.choice(["-1", "-2", "-4"])]
        return ["LTRIM", self.key()] + self.random.choice([little] * 9 + [[self.place(), self.place()]])

    def make_lindex(self):
        return ["LINDEX", self.key(), self.place()]

    def make_lset(self):
        return ["LSET", self.key(), self.place(), self.element()]

    def make_llen(self):
        return ["LLEN", self.key()]

    def make_linsert(self):
        return ["LINSERT", self.key(), self.random.choice(["BEFORE", "AFTER"]), self.element(), self.element()]

    def make_lrem(self):
        return ["LREM", self.key(), self.random.choice(["0", "1", "1", "2", "-1", "-1", "-3"]), self.element()]

    def make_lpos(self):
        options = [["RANK", self.place()], ["COUNT", self.count()], ["MAXLEN", "50"]]
        chosen = self.random.sample(options, self.random.randint(0, 3))
        return ["LPOS", self.key(), self.element()] + [word for option in chosen for word in option]

    def make_lmove(self):
        sides = [self.random.choice(["LEFT", "RIGHT"]) for _ in range(2)]
        return self.random.choice([["LMOVE", self.key(), self.key(), *sides], ["RPOPLPUSH", self.key(), self.key()]])


class Sets(Collections):
    """Without SPOP, which leaves another set on each server."""

    lengths = Collections.lengths * 2 + [700]
    listing = ["SMEMBERS", "SINTER", "SUNION", "SDIFF"]
    measured = {**MEASURED, "SRANDMEMBER": "shape", **dict.fromkeys(listing, "unordered")}

    def element(self):
        return "m%d" % self.random.randrange(3000) if self.random.randrange(3) == 0 else super().element()

    def make_sadd(self):
        return ["SADD", self.key()] + self.elements()

    def make_members(self):
        return [self.random.choice(["SREM", "SMISMEMBER"]), self.key()] + self.elements()

    def make_member(self):
        return ["SISMEMBER", self.key(), self.element()]

    def make_whole(self):
        return [self.random.choice(["SMEMBERS", "SCARD"]), self.key()]

    def make_srandmember(self):
        return ["SRANDMEMBER", self.key()] + self.random.choice([[], ["0"], ["2"], ["-3"], ["100"]])

    def make_smove(self):
        return ["SMOVE", self.key(), self.key(), self.element()]

    def make_operation(self):
        name = self.random.choice(["SINTER", "SUNION", "SDIFF"])
        keys = [self.key() for _ in range(self.random.randint(1, 3))]
        return self.random.choice([[name] + keys, [name + "STORE", self.key()] + keys])
