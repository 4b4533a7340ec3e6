"""Strings, bitmaps and HyperLogLogs."""
from command_costs.model import BYTES, ELEMENTS, FEW_KEYS, KEYS, LINEAR, QUADRATIC, Data, Each, Row, on

STRING = Data(BYTES, ("SET {k} {s}",))
TWO_STRINGS = STRING.then("SET {k}:b {s}")
SHORT_STRING = STRING.small()
MANY_STRINGS = Data(KEYS, (Each("MSET", "{m} {v}"),))
SOME_STRINGS = MANY_STRINGS.small()
COUNTERS = Data(FEW_KEYS, (Each("MSET", "{m} {r}"),))
NOTHING = Data(FEW_KEYS)

STRINGS = [
    *on(STRING, "GET {k}", "SET {k} {s}", "GETSET {k} {s}", "DIGEST {k}", job=LINEAR),
    *on(STRING, "STRLEN {k}", "GETRANGE {k} 20 79", "SETRANGE {k} {r} {e}", "APPEND {k} {u}"),
    Row("APPEND {k} {u}", STRING.sized((90_000, 110_000)), label="APPEND to 100 kB"),
    Row("GET {m}", MANY_STRINGS, label="GET among many keys"),
    Row("SET {m} {v}", MANY_STRINGS, label="SET among many keys"),
    Row("SET new{u} {v}", NOTHING, label="SET of a new key"),
    Row("SET {k} {s} XX GET EX 3600", SHORT_STRING, label="SET with options"),
    *on(SHORT_STRING, "SUBSTR {k} 20 79", "GETEX {k} EX 3600", "SETEX {k} 3600 {s}", "PSETEX {k} 3600000 {s}",
        "KV.GET {k}", "KV.PUT {k} {s}"),
    *on(SOME_STRINGS, "MGET [20: {m}]", "MSET [20: {m} {v}]", "MSETEX 10 [10: {m} {v}] EX 3600"),
    *on(NOTHING, "SETNX new{u} {v}", "MSETNX [10: new{u}.{j} {v}]"),
    *on(COUNTERS, "INCR {m}", "DECR {m}", "INCRBY {m} {r}", "DECRBY {m} {r}", "INCRBYFLOAT {m} 0.25",
        "INCREX {m} BYINT 2 UBOUND 1000000 EX 3600"),
    *(Row(operation, NOTHING, before="SET new{u} {v}")
      for operation in ("GETDEL new{u}", "DELEX new{u} IFEQ {v}", "DELIFEQ new{u} {v}", "KV.DELETE new{u}")),
    Row("LCS {k} {k}:b", TWO_STRINGS.sized((100, 200), (1000, 2000)), QUADRATIC),
]

BITMAPS = [
    *on(STRING, "GETBIT {k} {r}", "SETBIT {k} {r} {b}", "BITFIELD {k} INCRBY u8 #{r} 1 GET u16 {r}",
        "BITFIELD_RO {k} GET u8 {r} GET i32 0"),
    Row("BITCOUNT {k}", STRING, LINEAR),
    Row("BITCOUNT {k} 10 70", STRING, label="BITCOUNT of a range"),
    Row("BITCOUNT {k}", STRING.sized((9_000_000, 11_000_000)), LINEAR, "BITCOUNT of 10 MB"),
    Row("BITPOS {k} 1", Data(BYTES, ("SETRANGE {k} {n} x",)), LINEAR),
    *(Row(f"BITOP {name} {{k}}:to {{k}} {{k}}:b", TWO_STRINGS, LINEAR, f"BITOP {name}") for name in ("AND", "XOR")),
]

# The smallest are sparse, and stay so while a sample adds to them.
VISITORS = ELEMENTS._replace(ranges=((50, 150), (10_000, 20_000)), total=20_000)
HYPERLOGLOG = Data(VISITORS, (Each("PFADD {k}", "{m}"),))
WEEK = Data(VISITORS.only((50, 150), (4000, 5000))._replace(total=2000),
            tuple(Each(f"PFADD {{k}}:{day}", f"{day}{{m}}") for day in range(1, 8)))

HYPERLOGLOGS = [
    *on(HYPERLOGLOG, "PFADD {k} new{u}", "PFCOUNT {k}", "PFADD {k} new{u}; PFCOUNT {k}"),
    Row("PFCOUNT [7: {k}:{j}]", WEEK, LINEAR, "PFCOUNT of seven keys"),
    Row("PFMERGE {k}:week [7: {k}:{j}]", WEEK, LINEAR),
]
