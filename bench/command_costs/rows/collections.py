"""Hashes, lists and sets. A command that adds or removes an element is paired with its opposite."""
from command_costs.model import ELEMENTS, LINEAR, Data, Each, Row, on

HASH = Data(ELEMENTS, (Each("HSET {k}", "{m} {e}"),))
COUNTS = Data(ELEMENTS, (Each("HSET {k}", "{m} {r}"),))
EXPIRING = HASH.sized(*ELEMENTS.ranges[:2]).then(Each("HEXPIREAT {k} {time} FIELDS 1 {m}"))

HASHES = [
    *on(HASH, "HGET {k} {m}", "HMGET {k} [5: {m}]", "HEXISTS {k} {m}", "HSTRLEN {k} {m}", "HLEN {k}",
        "HRANDFIELD {k} 3 WITHVALUES", "HSCAN {k} 0 COUNT 20", "HSET {k} {m} {e}", "HDEL {k} {m}; HSETNX {k} {m} {e}"),
    *on(HASH, "HGETALL {k}", "HKEYS {k}", "HVALS {k}", job=LINEAR),
    *on(HASH.small(), "HMSET {k} [4: {m} {e}]", "HGETDEL {k} FIELDS 1 {m}; HSET {k} {m} {e}"),
    Row("HSET new{u} [10: field{j} {e}]", HASH.small(), label="HSET of a new hash"),
    Row("HINCRBY {k} {m} 3", COUNTS),
    Row("HINCRBYFLOAT {k} {m} 0.25", COUNTS.small()),
    *on(EXPIRING, "HTTL {k} FIELDS 1 {m}", "HEXPIRE {k} 36{r}0 FIELDS 1 {m}", "HGETEX {k} EX 3600 FIELDS 1 {m}",
        "HSETEX {k} EX 3600 FIELDS 1 {m} {e}", "HPERSIST {k} FIELDS 1 {m}; HPEXPIRE {k} 3600000 FIELDS 1 {m}"),
    *on(EXPIRING.small(), "HPTTL {k} FIELDS 1 {m}", "HEXPIRETIME {k} FIELDS 1 {m}", "HPEXPIRETIME {k} FIELDS 1 {m}",
        "HEXPIREAT {k} {time} FIELDS 1 {m}", "HPEXPIREAT {k} {time}999 FIELDS 1 {m}"),
]

LIST = Data(ELEMENTS, (Each("RPUSH {k}", "{m}"),))

LISTS = [
    *on(LIST, "LLEN {k}", "LRANGE {k} 0 9", "LINDEX {k} -{r}", "LSET {k} -{r} {e}", "LPUSH {k} {e}; RPOP {k}",
        "RPUSH {k} {e}; LPOP {k}", "LMOVE {k} {k} LEFT RIGHT"),
    *on(LIST, "LPOS {k} {m}", "LINSERT {k} BEFORE {m} new; LREM {k} 1 new", job=LINEAR),
    Row("LRANGE {k} 0 -1", LIST, LINEAR, "LRANGE of all"),
    Row("RPUSH {k} [100: {e}]; LPOP {k} 100", LIST, label="RPUSH and LPOP of 100"),
    Row("RPUSH new{u} [100: {e}]", LIST.small(), label="RPUSH of a new list"),
    *on(LIST.small(), "RPOPLPUSH {k} {k}", "BRPOPLPUSH {k} {k} 1", "BLMOVE {k} {k} LEFT RIGHT 1",
        "LPUSHX {k} {e}; BRPOP {k} 1", "RPUSHX {k} {e}; BLPOP {k} 1", "RPUSH {k} {e} {e}; LMPOP 1 {k} LEFT COUNT 2",
        "RPUSH {k} {e}; BLMPOP 1 1 {k} LEFT", "RPUSH {k} {e}; LTRIM {k} 1 -1"),
]

SET = Data(ELEMENTS, (Each("SADD {k}", "{m}"),))
INTEGERS = Data(ELEMENTS.only((4, 16), (200, 500)), (Each("SADD {k}", "{r}"),))
TWO_SETS = Data(ELEMENTS, (Each("SADD {k}", "{m}0"), Each("SADD {k}:b", "{m}{b}")))  # they share half of their members

SETS = [
    *on(SET, "SISMEMBER {k} {m}", "SMISMEMBER {k} [5: {m}]", "SCARD {k}", "SRANDMEMBER {k} 3", "SSCAN {k} 0 COUNT 20",
        "SREM {k} {m}; SADD {k} {m}", "SADD {k} new{u}; SPOP {k}", "SMOVE {k} {k}:to {m}; SMOVE {k}:to {k} {m}"),
    Row("SMEMBERS {k}", SET, LINEAR),
    Row("SADD {k} [100: new{u}.{j}]; SPOP {k} 100", SET, label="SADD and SPOP of 100"),
    Row("SADD new{u} [100: {e}]", SET.small(), label="SADD of a new set"),
    Row("SREM {k} {r}; SADD {k} {r}; SISMEMBER {k} {r}", INTEGERS, label="SREM, SADD, SISMEMBER of integers"),
    *on(TWO_SETS, "SINTER {k} {k}:b", "SUNION {k} {k}:b", "SDIFF {k} {k}:b", "SINTERCARD 2 {k} {k}:b",
        "SINTERSTORE {k}:to {k} {k}:b", "SUNIONSTORE {k}:to {k} {k}:b", "SDIFFSTORE {k}:to {k} {k}:b", job=LINEAR),
    Row("SINTER {k} {k}:b", TWO_SETS.sized((60, 120)), LINEAR, "SINTER of small sets"),
    Row("SUNIONSTORE {k}:to {k} {k}:b", TWO_SETS.sized((40, 80)), LINEAR, "SUNIONSTORE of small sets"),
]
