"""Random commands for sets, sorted sets and places, and their comparison with Redis."""

from compare.normalise import equal
from testbed.differential.sequences import Generator, Pair, reopen

SETS = ["s1", "s2", "", "big set", "bigger set"]
SORTED_SETS = ["z1", "z2", "z3", "big", "bigger"]
# All its members have one score, as ranges by member want it.
LEX = "lex"
KEYS = [*SETS, *SORTED_SETS]
SHARED_MAKERS = ["make_copy", "make_expire", "make_move", "make_select", "make_ttl", "make_two_keys"]
# How replies are compared that are in no order, or tell a time that depends on when the command ran.
MEASURED = {
    **dict.fromkeys(["SMEMBERS", "SINTER", "SUNION", "SDIFF", "SPOP", "SRANDMEMBER", "KEYS"], ["unordered"]),
    **dict.fromkeys(["TTL", "EXPIRETIME"], ["near3"]),
    **dict.fromkeys(["PTTL", "PEXPIRETIME"], ["near3000"]),
    "ZRANDMEMBER": ["deep"],
}
# With fewer than all members, these would choose at random.
ALL = "100000"
RANDOM = ("SPOP", "SRANDMEMBER", "ZRANDMEMBER")
READERS = {b"string": ["GET"], b"set": ["SMEMBERS"], b"zset": ["ZRANGE", "0", "-1", "WITHSCORES"]}


class SetGenerator(Generator):
    """Valid and slightly invalid command lines over a few sets and sorted sets, two of them large."""

    def __init__(self, random):
        super().__init__(random)
        own = [name for name in sorted(vars(SetGenerator)) if name.startswith("make_")]
        self.makers = [getattr(self, name) for name in own * 3 + SHARED_MAKERS]

    def command(self):
        words = self.random.choice(self.makers)()
        if self.random.randrange(20) == 0 and words[0] not in RANDOM and LEX not in words:
            self.spoil(words)
        if words[0] in ("ZRANK", "ZREVRANK"):
            del words[3:]  # Redis 7.0 has no options here; compare_newer covers them
        return words

    def key(self):
        return self.random.choice(KEYS)

    def set(self):
        """Mostly a set: rarely, any key."""
        return self.random.choice(SETS if self.random.randrange(15) else KEYS)

    def zset(self):
        return self.random.choice(SORTED_SETS if self.random.randrange(15) else KEYS)

    def member(self):
        kind = self.random.randrange(12)
        if kind == 0:
            return self.random.choice(["", "x" * 64, "x" * 65, "x" * 300, b"\x00\xff\r\n", "1.5", "-1", "007"])
        return "%s%d" % (self.random.choice(["", "", "m"]), self.random.randrange(12 if kind < 9 else 3000))

    def members(self, key):
        many = self.random.choice([100, 300]) if key.startswith("big") else 6
        return [self.member() for _ in range(self.random.randint(1, many))]

    def score(self):
        """Sums and products of these with `weight` are exact, so their order does not matter; none is −0."""
        kind = self.random.randrange(12)
        if kind == 0:
            return self.random.choice(["inf", "-inf", "+inf", "1e17", "-1e100", "9007199254740993", "0.1"])
        return str(self.random.randint(-20, 20) / self.random.choice([1, 1, 2, 4]) + 0.0)

    def score_range(self, reverse=False):
        """Two bounds, mostly in the order in which they mean something."""
        scores = sorted([self.score(), self.score()], key=float, reverse=reverse != (self.random.randrange(8) == 0))
        return [self.random.choice(["", "", "("]) + score for score in scores]

    def rank_range(self):
        start = self.random.choice([0, 0, 1, 2, 100, -1, -2, -5, -100, 10**6])
        return [str(start), str(self.random.choice([-1, -1, -2, 5, 100, 1000, start, start + 3]))]

    def limit(self):
        return ["LIMIT", self.random.choice("0012"), self.random.choice(["0", "1", "3", "100", "-1"])]

    def lexical_range(self, reverse=False):
        bounds = sorted([self.lexical_bound(), self.lexical_bound()], key=lambda bound: (bound != "-", bound == "+"))
        return bounds[::-1] if reverse else bounds

    def lexical_bound(self):
        member = self.random.choice(["", "m"]) + str(self.random.randrange(99))
        return self.random.choice(["-", "+", "[" + member, "(" + member])

    def sources(self, key, most):
        """The number of some keys, and these keys; `key` chooses one."""
        keys = [key() for _ in range(self.random.randint(1, most))]
        return [str(len(keys)), *keys]

    def either(self):
        """What the algebra of sorted sets takes."""
        return self.random.choice([self.set, self.zset, self.zset, lambda: LEX])()

    # -- sets ----------------------------------------------------------------------------------------------------

    def make_sadd(self):
        key = self.set()
        return ["SADD", key, *self.members(key)]

    make_more_sadd = make_sadd

    def make_srem(self):
        return ["SREM", self.set(), self.member(), self.member()]

    def make_membership(self):
        return [self.random.choice(["SISMEMBER", "SMISMEMBER"]), self.set(), self.member()]

    def make_read_set(self):
        return [self.random.choice(["SCARD", "SMEMBERS", "SMEMBERS"]), self.set()]

    def make_random_member(self):
        if self.random.randrange(2):
            return ["ZRANDMEMBER", self.zset(), ALL, "WITHSCORES"]
        return ["SPOP" if self.random.randrange(10) == 0 else "SRANDMEMBER", self.set(), ALL]

    def make_smove(self):
        return ["SMOVE", self.set(), self.set(), self.member()]

    def make_set_algebra(self):
        name = self.random.choice(["SINTER", "SUNION", "SDIFF"])
        keys = self.sources(self.set, 3)[1:]
        return [name + "STORE", self.set(), *keys] if self.random.randrange(2) else [name, *keys]

    def make_intercard(self):
        name, key = self.random.choice([("SINTERCARD", self.set), ("ZINTERCARD", self.either)])
        limit = self.random.choice([[], ["LIMIT", "0"], ["LIMIT", "1"], ["LIMIT", "50"]])
        return [name, *self.sources(key, 3), *limit]

    # -- sorted sets ---------------------------------------------------------------------------------------------

    def make_zadd(self):
        key = self.zset()
        flags = self.options(["NX", "XX", "GT", "LT"], ["CH", "GT", "INCR"]) if self.random.randrange(2) else []
        count = 1 if "INCR" in flags else len(self.members(key))
        return ["ZADD", key, *flags, *(word for _ in range(count) for word in (self.score(), self.member()))]

    make_more_zadd = make_zadd

    def make_zincrby(self):
        return ["ZINCRBY", self.zset(), self.score(), self.member()]

    def make_zrem(self):
        key = self.zset()
        return ["ZREM", key, *self.members(key)[:50]]

    def make_member_of_zset(self):
        name = self.random.choice(["ZSCORE", "ZMSCORE", "ZRANK", "ZREVRANK"])
        return [name, self.zset(), self.member()]

    def make_zrange(self):
        name = self.random.choice(["ZRANGE", "ZREVRANGE"])
        words = [name, self.zset(), *self.rank_range(), *self.options(["WITHSCORES"])]
        return words + (["REV"] if name == "ZRANGE" and self.random.randrange(3) == 0 else [])

    def make_zrange_by_score(self):
        name = self.random.choice(["ZRANGE", "ZRANGEBYSCORE", "ZREVRANGEBYSCORE"])
        by = ["BYSCORE", *self.options(["REV"])] if name == "ZRANGE" else []
        bounds = self.score_range(reverse="REV" in name or "REV" in by)
        return [name, self.zset(), *bounds, *by, *self.options(["WITHSCORES"], [self.limit])]

    def make_zcount(self):
        return ["ZCOUNT", self.zset(), *self.score_range()]

    def make_zrangestore(self):
        keys, reverse = [self.zset(), self.zset()], self.options(["REV"])
        if self.random.randrange(2):
            return ["ZRANGESTORE", *keys, *self.rank_range(), *reverse]
        by = ["BYSCORE", *reverse, *self.options([self.limit])]
        return ["ZRANGESTORE", *keys, *self.score_range(bool(reverse)), *by]

    def make_zremrange(self):
        if self.random.randrange(2):
            return ["ZREMRANGEBYRANK", self.zset(), *self.rank_range()]
        return ["ZREMRANGEBYSCORE", self.zset(), *self.score_range()]

    def make_zpop(self):
        name, end = self.random.choice(["ZPOPMIN", "ZPOPMAX"]), self.random.choice(["MIN", "MAX"])
        count = str(self.random.choice([0, 1, 2, 10, 200]))
        several = ["ZMPOP", *self.sources(self.zset, 3), end]
        return self.random.choice([[name, self.zset()], [name, self.zset(), count], several])

    def make_zset_algebra(self):
        name = self.random.choice(["ZINTER", "ZUNION", "ZDIFF"])
        # A sum of more than two may depend on the order of the sources, where infinities are among them.
        aggregate = self.random.choice([[], ["AGGREGATE", "SUM"], ["AGGREGATE", "MIN"], ["AGGREGATE", "MAX"]])
        sources = self.sources(self.either, 4 if aggregate[1:] in (["MIN"], ["MAX"]) else 2)
        if name == "ZDIFF":
            options = []
        else:
            weights = [self.random.choice(["1", "2", "0.5", "3"]) for _ in sources[1:]]
            options = aggregate + (["WEIGHTS", *weights] if self.random.randrange(2) else [])
        if self.random.randrange(2):
            return [name + "STORE", self.zset(), *sources, *options]
        return [name, *sources, *options, *self.options(["WITHSCORES"])]

    # -- ranges by member ----------------------------------------------------------------------------------------

    def make_lex_write(self):
        if self.random.randrange(4) == 0:
            return ["ZREMRANGEBYLEX", LEX, *self.lexical_range()]
        return ["ZADD", LEX] + [word for member in self.members("big") for word in ("0", member)]

    def make_lex_read(self):
        name = self.random.choice(["ZRANGE", "ZRANGEBYLEX", "ZREVRANGEBYLEX", "ZLEXCOUNT"])
        by = ["BYLEX", *self.options(["REV"])] if name == "ZRANGE" else []
        bounds = self.lexical_range(reverse="REV" in name or "REV" in by)
        return [name, LEX, *bounds, *by, *([] if name == "ZLEXCOUNT" else self.options([self.limit]))]

    # -- keys ----------------------------------------------------------------------------------------------------

    def make_many(self):
        names = ["EXISTS", "TOUCH", "TYPE", "DEL", "UNLINK"]
        return [self.random.choice(names), self.key()]

    def make_string(self):
        return ["SET", self.key(), "text"] if self.random.randrange(20) == 0 else ["GET", self.key()]


class SetPair(Pair):
    """The same connections on both servers, whose sets and sorted sets are compared."""

    def alike(self, command, commands, got, expected):
        if command[0] == "EXEC" and isinstance(expected.value, list) and isinstance(got.value, list):
            return len(got.value) == len(expected.value) and all(
                self.alike(queued, [], left, right)
                for queued, left, right in zip(commands[1:-1], got.value, expected.value)
            )
        if command[0] in MEASURED:
            return equal(got, expected, MEASURED[command[0]])
        return got == expected

    def compare_state(self):
        for database in "012":
            self.call([["SELECT", database], ["DBSIZE"], ["KEYS", "*"]], connection=9)
            for key in [*KEYS, LEX]:
                kind = self.call([["TYPE", key], ["PEXPIRETIME", key]], connection=9)[0].value
                if kind in READERS:
                    name, *more = READERS[kind]
                    self.call([[name, key, *more]], connection=9)


def place(random, latitude):
    return ["%.6f" % random.uniform(-180, 179.9), "%.6f" % random.uniform(-latitude, latitude)]


def compare_places(random, servers, steps):
    """Searches from the smallest to the largest, not over the poles, where Redis leaves members out."""
    pair = SetPair(*servers, 2, MEASURED)
    for number in range(0, 3000, 100):
        places = [[*place(random, 85), "m%d" % (number + each)] for each in range(100)]
        pair.call([["GEOADD", "g", *(word for words in places for word in words)]])
    for step in range(steps):
        if step % 100 == 50:
            reopen(pair, step // 100)
        size = "%.1f" % 10 ** random.uniform(3, 6.6)
        members = ["m%d" % random.randrange(3000) for _ in range(2)]
        center = ["FROMLONLAT", *place(random, 70)]
        shape = random.choice([["BYRADIUS", size, "m"], ["BYBOX", size, "%.1f" % random.uniform(1e3, 4e6), "m"]])
        pair.call([["GEOSEARCH", "g", *center, *shape, "ASC", "WITHDIST", "WITHCOORD", "WITHHASH"]])
        pair.call([["GEODIST", "g", *members, random.choice(["m", "km", "ft", "mi"])], ["GEOHASH", "g", *members]])


def sorted_sets(context, server, reference, protocol):
    return SetPair(server, reference, protocol, MEASURED), SetGenerator(context.random)
