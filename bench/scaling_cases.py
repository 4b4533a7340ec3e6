"""The commands that scaling.py measures. In Redis, none of them costs more than the logarithm of the key's size.

A case is a few commands that repeat. {r} is a random number below the key's size, {u} a new number and {b} a bit.
Reads follow a write, so that they meet uncommitted changes.
"""
import random
from collections.abc import Callable
from typing import NamedTuple


class Family(NamedTuple):
    fill: Callable[[int], list[str]]
    cases: tuple[str, ...]
    strong_cases: tuple[str, ...] = ()
    batch_database: int = 2  # holds the key for long transactions and pipelines
    siblings: bool = False  # two nodes that cannot reach each other both fill the key


def filled_by(command: str, item: str, per_command: int = 100) -> Callable[[int], list[str]]:
    def fill(size: int) -> list[str]:
        starts = range(1, size + 1, per_command)
        return [" ".join([command, *map(item.format, range(start, start + per_command))]) for start in starts]
    return fill


def fill_string(size: int) -> list[str]:
    return [f"SETRANGE k {size}000 x"]


def fill_stream(size: int) -> list[str]:
    commands = [*filled_by("XADD k", "{0}-1 f v", 1)(size), "XGROUP CREATE k g 0"]
    return [f"CONSISTENCY STRONG TIMEOUT 60000 {command}" for command in commands]


def fill_groups(template: str) -> Callable[[int], list[str]]:
    def fill(size: int) -> list[str]:
        commands = map(template.format, range(1, size + 1))
        return [*fill_stream(size), *(f"CONSISTENCY STRONG TIMEOUT 60000 {command}" for command in commands)]
    return fill


def fill_siblings(size: int) -> list[str]:
    """Each call writes other values."""
    value = "{0}.%d" % random.getrandbits(20)
    items = {"HSET h": "{0} " + value, "ZADD z": value + " m{0}", "MSET": "k{0} " + value}
    return [command for name, item in items.items() for command in filled_by(name, item)(size)]


GROUP_CASES = (
    "XADD k * f v; XREADGROUP GROUP g c1 COUNT 1 STREAMS k >; XACK k g {r}-1",
    "XPENDING k g - + 10; XPENDING k g - + 10 c1",
    "XREADGROUP GROUP g c1 COUNT 1 STREAMS k 0; XCLAIM k g c1 0 {r}-1; XAUTOCLAIM k g c1 0 {r} COUNT 1",
    "XGROUP CREATECONSUMER k g new{u}; XGROUP DELCONSUMER k g new{u}",
    "XGROUP CREATE k new{u} $; XGROUP SETID k new{u} 0; XGROUP DESTROY k new{u}",
    "XINFO STREAM k; XLEN k; XDEL k {r}-1",
)

FAMILIES = {
    "strings": Family(fill_string, (
        "EXPIRE k 1000{r}; STRLEN k; PERSIST k",
        "SETRANGE k {r}000 {u}; GETRANGE k {r}000 {r}009",
        "APPEND k x",
    ), batch_database=0),
    "bitmaps": Family(fill_string, (
        "SETBIT k {r}000 {b}; GETBIT k {r}",
        "SETBIT k {r}001 {b}; BITCOUNT k {r}0 {r}9; BITPOS k 0; EXPIRE k 1000{r}; STRLEN k",
        "BITFIELD k INCRBY u8 #{r}000 1 INCRBY u8 0 1",
    ), batch_database=0),
    "hyperloglogs": Family(filled_by("PFADD k", "{0}"), ("PFADD k {u}",)),
    "hashes": Family(filled_by("HSET k", "{0} 1"), (
        "HSET k {u} v; HGET k {r}; HINCRBY k {r} 1; HLEN k; HDEL k {u}",
        "HSET k {r} 2; HRANDFIELD k",
        "HSET k {r} 3; HSCAN k 0",
    )),
    "sets": Family(filled_by("SADD k", "m{0}"), (
        "SPOP k; SADD k {u}",
        "SADD k {u}; SISMEMBER k m{r}; SRANDMEMBER k; SMOVE k other {u}",
        "SADD k {u}; SADD few m1; SINTER k few; SDIFF few k; SINTERCARD 2 k k LIMIT 1",
        "SADD k {u}; SSCAN k 0",
    )),
    "lists": Family(filled_by("RPUSH k", "{0}"), (
        "RPUSH k v; LPOP k; LMOVE k k RIGHT LEFT",
        "LSET k {r} v; LINDEX k {r}; LRANGE k {r} {r}",
        "RPUSH k v; LTRIM k 1 -1",
        "LPUSH k {u}; LINSERT k AFTER {u} {u}; LPOS k {u}; LREM k 2 {u}",
    )),
    "sorted-sets": Family(filled_by("ZADD k", "{0} m{0}"), (
        "ZINCRBY k 7 m{r}; ZRANK k m{r}; ZCOUNT k 0 {r}",
        "ZADD k {r} m{r}; ZRANGE k {r} {r}; ZRANGEBYSCORE k 0 +inf LIMIT {r} 1; ZRANDMEMBER k",
        "ZADD k {r} {u}; ZPOPMIN k; ZRANGE k 0 9",
        "ZADD k {r} {u}; ZREMRANGEBYRANK k 1 1; ZRANGE k 0 1",
        "ZADD k {r} {u}; ZADD few 1 m1; ZINTER 2 k few; ZDIFF 2 few k; ZSCAN k 0",
    )),
    "geo": Family(filled_by("GEOADD k", "1.{0} 2.{0} m{0}"), (
        "GEOADD k 3.{u} 4.{r} m{r}; GEODIST k m1 m{r}; GEOSEARCH k FROMMEMBER m{r} BYRADIUS 1 m",
    )),
    "streams": Family(fill_stream, (
        "XADD k * f v; XDEL k {r}-1; XRANGE k {r} + COUNT 2; XLEN k; XINFO STREAM k",
        "XADD capped MAXLEN 100 * f v",
    ), strong_cases=(
        "XADD k * f v; XREADGROUP GROUP g c COUNT 1 STREAMS k >; XACK k g {r}-1; XPENDING k g",
        "XAUTOCLAIM k g d 0 {r} COUNT 1; XINFO GROUPS k",
    )),
    "stream-consumers": Family(fill_groups("XGROUP CREATECONSUMER k g c{0}"), (), (*GROUP_CASES, "XINFO GROUPS k")),
    "stream-groups": Family(fill_groups("XGROUP CREATE k g{0} 0"), (), (*GROUP_CASES, "XPENDING k g")),
    "stream-pending-entries": Family(fill_groups("XREADGROUP GROUP g c1 COUNT 1 STREAMS k >"), (), (
        *GROUP_CASES, "XINFO GROUPS k", "XINFO CONSUMERS k g")),
    "keyspace": Family(filled_by("MSET", "k{0} 1"), (
        "INCR k{r}; EXPIRE k{r} 1000; DEL k{r}; SET k{r} 1",
        "SET k{r} 1; DBSIZE",
        "SET k{r} 1; SCAN 0",
        "SET k{r} 1; RANDOMKEY",
    )),
    "scripts": Family(filled_by("SADD k", "m{0}"), (
        "EVAL \"redis.call('SADD', KEYS[1], ARGV[1]) return redis.call('SPOP', KEYS[1])\" 1 k {u}",
    )),
    "siblings": Family(fill_siblings, (
        "GET k{r}; SIBLINGS k{r}; SET k{r} 1",
        "HGET h {r}; HSET h {r} 1; HLEN h",
        "ZADD z {r} m{r}; ZSCORE z m{r}",
        "ZADD z {r} m{r}; ZRANK z m{r}; ZRANGE z {r} {r}",
    ), siblings=True),
}
