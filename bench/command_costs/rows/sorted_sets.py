"""Sorted sets and geospatial indexes."""
from command_costs.model import ELEMENTS, LINEAR, Data, Each, Row, on

SORTED_SET = Data(ELEMENTS, (Each("ZADD {k}", "{r} {m}"),))
NAMES = Data(ELEMENTS, (Each("ZADD {k}", "0 {m}"),))
TWO = Data(ELEMENTS.only(*ELEMENTS.ranges[:2], (15_000, 20_000)),
           (Each("ZADD {k}", "{r} {m}0"), Each("ZADD {k}:b", "{r} {m}{b}")))

ROWS = [
    *on(SORTED_SET, "ZSCORE {k} {m}", "ZMSCORE {k} [5: {m}]", "ZCARD {k}", "ZCOUNT {k} {r} +inf", "ZRANK {k} {m}",
        "ZREVRANK {k} {m}", "ZRANGE {k} 0 9 WITHSCORES", "ZREVRANGE {k} 0 9", "ZRANGEBYSCORE {k} {r} +inf LIMIT 0 10",
        "ZREVRANGEBYSCORE {k} {r} -inf LIMIT 0 10", "ZRANDMEMBER {k} 3", "ZSCAN {k} 0 COUNT 20",
        "ZADD {k} {x} {m}", "ZINCRBY {k} 7 {m}", "ZREM {k} {m}; ZADD {k} {r} {m}",
        "ZADD {k} {next} new{u}; ZPOPMIN {k}", "ZREMRANGEBYSCORE {k} {r} {r}; ZADD {k} {r} {m}",
        "ZADD {k} {next} new{u}; ZREMRANGEBYRANK {k} 0 0"),
    Row("ZRANGE {k} 0 -1 WITHSCORES", SORTED_SET, LINEAR, "ZRANGE of all"),
    Row("ZADD {k} [100: {r} new{u}.{j}]; ZPOPMIN {k} 100", SORTED_SET, label="ZADD and ZPOPMIN of 100"),
    *on(SORTED_SET.small(), "ZADD {k} {r} new{u}; ZPOPMAX {k}", "ZADD {k} {r} new{u}; BZPOPMIN {k} 1",
        "ZADD {k} {r} new{u}; BZPOPMAX {k} 1", "ZADD {k} {r} new{u}; ZMPOP 1 {k} MIN",
        "ZADD {k} {r} new{u}; BZMPOP 1 1 {k} MAX"),
    *on(NAMES, "ZRANGEBYLEX {k} [{m} + LIMIT 0 10", "ZREVRANGEBYLEX {k} [{m} - LIMIT 0 10", "ZLEXCOUNT {k} [{m} +",
        "ZREMRANGEBYLEX {k} [{m} [{m}; ZADD {k} 0 {m}"),
    *on(TWO, "ZINTER 2 {k} {k}:b WITHSCORES", "ZUNION 2 {k} {k}:b", "ZDIFF 2 {k} {k}:b", "ZINTERCARD 2 {k} {k}:b",
        "ZINTERSTORE {k}:to 2 {k} {k}:b", "ZUNIONSTORE {k}:to 2 {k} {k}:b WEIGHTS 1 2", "ZDIFFSTORE {k}:to 2 {k} {k}:b",
        "ZRANGESTORE {k}:to {k} 0 -1", job=LINEAR),
]

PLACES = Data(ELEMENTS, (Each("GEOADD {k}", "{x} {y} {m}"),))
SOME_PLACES = PLACES.sized(ELEMENTS.ranges[1])

GEO = [
    *on(PLACES, "GEOPOS {k} {m}", "GEODIST {k} [2: {m}] km", "GEOHASH {k} {m}", "GEOADD {k} {x} 50.{u} {m}"),
    Row("GEOSEARCH {k} FROMLONLAT {x} {y} BYRADIUS 3 km ASC", PLACES, LINEAR),
    *on(SOME_PLACES, "GEORADIUS {k} {x} {y} 5 km WITHDIST", "GEORADIUS_RO {k} {x} {y} 5 km",
        "GEORADIUSBYMEMBER {k} {m} 5 km", "GEORADIUSBYMEMBER_RO {k} {m} 5 km WITHCOORD",
        "GEOSEARCHSTORE {k}:to {k} FROMMEMBER {m} BYBOX 10 10 km", job=LINEAR),
]
