"""Sequences that look for costs that grow. In Redis, none costs more than the logarithm of the key's size.

Reads follow a write, so that they meet uncommitted changes. Each sequence runs on a growing key, and in a transaction
and a pipeline of growing length. The rows on the same data run one after another, without a new fill.
"""
from collections.abc import Iterator

from command_costs.model import Data, Each, Row, Sizes
from command_costs.templates import command_names

ONE_KEY = Sizes("elements", ((200, 400), (20_000, 40_000)))
ONE_STRING = Sizes("bytes", ((10_000, 20_000), (9_000_000, 12_000_000)))
LENGTHS = Sizes("operations", ((20, 40), (1000, 2000)))
GREAT_LENGTHS = Sizes("operations", ((300, 400), (3000, 4000), (15_000, 20_000)))


def mixes(name: str, data: Data, *operations: str, siblings: bool = False) -> Iterator[Row]:
    # A weak write to a string logs all of it, so long batches get the short one.
    batch_data = data.sized(data.sizes.ranges[0 if data.sizes is ONE_STRING else -1])
    for operation in operations:
        label = f"{name}: {', '.join(command_names(operation))}"
        row = Row(operation, data, label=label, growth_only=True, siblings=siblings, deep=siblings)
        yield row
        yield row._replace(label=f"{label} in MULTI", in_multi=True, deep=True)
        row = row._replace(data=batch_data, lengths=LENGTHS)
        yield row._replace(label=f"{label} in a long MULTI", in_multi=True)
        yield row._replace(label=f"{label} in a long pipeline")
        yield row._replace(label=f"{label} in a very long MULTI", in_multi=True, lengths=GREAT_LENGTHS, deep=True)


def filled_by(command: str, item: str = "") -> Data:
    return Data(ONE_KEY, (Each(command, item),))


STRING = Data(ONE_STRING, ("SETRANGE k {n} x",))
SET = filled_by("SADD k", "{m}")
STREAM = Data(ONE_KEY, ("XGROUP CREATE k g 0 MKSTREAM", Each("XADD k {r}-1 f v")))
GROUP_OPERATIONS = (
    "XADD k * f v; XREADGROUP GROUP g c1 COUNT 1 STREAMS k >; XACK k g {r}-1",
    "XPENDING k g - + 10; XPENDING k g - + 10 c1",
    "XREADGROUP GROUP g c1 COUNT 1 STREAMS k 0; XCLAIM k g c1 0 {r}-1; XAUTOCLAIM k g c1 0 {r} COUNT 1",
    "XGROUP CREATECONSUMER k g new{u}; XGROUP DELCONSUMER k g new{u}",
    "XGROUP CREATE k new{u} $; XGROUP SETID k new{u} 0; XGROUP DESTROY k new{u}",
    "XINFO STREAM k; XLEN k; XDEL k {r}-1",
)
SIBLINGS = Data(ONE_KEY, (Each("HSET h", "{m} {u}"), Each("ZADD z", "{u} {m}"), Each("MSET", "{m} {u}")))

ROWS = [
    *mixes("string", STRING,
           "EXPIRE k 1000{r}; STRLEN k; PERSIST k",
           "SETRANGE k {r} {u}; GETRANGE k {r} {r}",
           "APPEND k x",
           "SETBIT k {r} {b}; GETBIT k {r}",
           "SETBIT k {r} {b}; BITCOUNT k {r} {r}; BITPOS k 0; EXPIRE k 1000{r}; STRLEN k",
           "BITFIELD k INCRBY u8 #{r} 1 INCRBY u8 0 1"),
    *mixes("hyperloglog", filled_by("PFADD k", "{m}"), "PFADD k {u}"),
    *mixes("hash", filled_by("HSET k", "{m} 1"),
           "HSET k {u} v; HGET k {m}; HINCRBY k {m} 1; HLEN k; HDEL k {u}",
           "HSET k {m} 2; HRANDFIELD k",
           "HSET k {m} 3; HSCAN k 0"),
    *mixes("set", SET,
           "SPOP k; SADD k {e}{u}",
           "SADD k {u}; SISMEMBER k {m}; SRANDMEMBER k; SMOVE k other {u}",
           "SADD k {u}; SADD few 1; SINTER k few; SDIFF few k; SINTERCARD 2 k k LIMIT 1; SREM k {u}",
           "SADD k {u}; SSCAN k 0; SREM k {u}",
           """EVAL 'redis.call("SADD", KEYS[1], ARGV[1]) return redis.call("SPOP", KEYS[1])' 1 k {e}{u}"""),
    *mixes("list", filled_by("RPUSH k", "{m}"),
           "RPUSH k v; LPOP k; LMOVE k k RIGHT LEFT",
           "LSET k -{r} v; LINDEX k {r}; LRANGE k {r} {r}",
           "RPUSH k v; LTRIM k 1 -1",
           "LPUSH k {u}; LINSERT k AFTER {u} {u}; LPOS k {u}; LREM k 2 {u}"),
    *mixes("sorted set", filled_by("ZADD k", "{r} {m}"),
           "ZINCRBY k 7 {m}; ZRANK k {m}; ZCOUNT k 0 {r}",
           "ZADD k {r} {m}; ZRANGE k {r} {r}; ZRANGEBYSCORE k 0 +inf LIMIT {r} 1; ZRANDMEMBER k",
           "ZADD k {r} {e}{u}; ZPOPMIN k; ZRANGE k 0 9",
           "ZADD k {r} {e}{u}; ZREMRANGEBYRANK k 1 1; ZRANGE k 0 1",
           "ZADD k {r} {m}; ZADD few 1 m; ZINTER 2 k few; ZDIFF 2 few k; ZSCAN k 0"),
    *mixes("geo", filled_by("GEOADD k", "{x} {y} {m}"),
           "GEOADD k {x} 50.{u} {m}; GEODIST k [2: {m}]; GEOSEARCH k FROMMEMBER {m} BYRADIUS 1 m"),
    *mixes("stream", STREAM,
           "XADD k * f v; XDEL k {r}-1; XRANGE k {r} + COUNT 2; XLEN k; XINFO STREAM k",
           "XADD capped MAXLEN 100 * f v",
           "XADD k * f v; XREADGROUP GROUP g c COUNT 1 STREAMS k >; XACK k g {r}-1; XPENDING k g",
           "XAUTOCLAIM k g d 0 {r} COUNT 1; XINFO GROUPS k"),
    *mixes("consumers", STREAM.then(Each("XGROUP CREATECONSUMER k g c{r}")), *GROUP_OPERATIONS, "XINFO GROUPS k"),
    *mixes("groups", STREAM.then(Each("XGROUP CREATE k g{r} 0")), *GROUP_OPERATIONS),
    *mixes("summary of groups", STREAM.then(Each("XGROUP CREATE k g{r} 0")), "XPENDING k g"),
    *mixes("pending entries", STREAM.then("XREADGROUP GROUP g c1 COUNT {n} STREAMS k >"), *GROUP_OPERATIONS,
           "XINFO GROUPS k", "XINFO CONSUMERS k g"),
    *mixes("keyspace", filled_by("MSET", "{m} 1"),
           "INCR {m}; EXPIRE {m} 1000; DEL {m}; SET {m} 1",
           "SET {m} 1; DBSIZE",
           "SET {m} 1; SCAN 0",
           "SET {m} 1; RANDOMKEY"),
    *mixes("siblings", SIBLINGS,
           "GET {m}; SIBLINGS {m}; SET {m} 1",
           "HGET h {m}; HSET h {m} 1; HLEN h",
           "ZADD z {r} {m}; ZSCORE z {m}",
           "ZADD z {r} {m}; ZRANK z {m}; ZRANGE z {r} {r}", siblings=True),
]
