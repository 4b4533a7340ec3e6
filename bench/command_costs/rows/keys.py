"""Commands on keys of any type, and on the whole server."""
from command_costs.model import ELEMENTS, LINEAR, Data, Each, Row, on
from command_costs.rows.collections import HASH, LIST, SET
from command_costs.rows.strings import MANY_STRINGS, NOTHING, SHORT_STRING, SOME_STRINGS, STRING

EXPIRING = NOTHING.then(Each("SET {m} {v} EXAT {time}"))
NUMBERS = Data(ELEMENTS.only((4, 16), (500, 2000), (9000, 11_000)), (Each("RPUSH {k}", "{x}"),))

ROWS = [
    *on(EXPIRING, "EXISTS {m}", "TYPE {m}", "TOUCH {m}", "TTL {m}", "PTTL {m}", "EXPIRETIME {m}", "PEXPIRETIME {m}",
        "EXPIRE {m} 36{r}0", "PEXPIRE {m} 36{r}0000", "EXPIREAT {m} {time}", "PEXPIREAT {m} {time}999",
        "OBJECT ENCODING {m}", "OBJECT IDLETIME {m}", "OBJECT REFCOUNT {m}", "VERSION {m}", "SIBLINGS {m}",
        "CAPSTAN KEY {m}"),
    Row("OBJECT FREQ {m}", EXPIRING, settings=(("maxmemory-policy", "allkeys-lfu"),)),
    Row("RESOLVE {k} CONTEXT {answer1} {v}", NOTHING.then("SET {k} {v}"), ask="SIBLINGS {k}"),
    *(Row(operation, NOTHING, before="SET new{u} {v} EX 3600")
      for operation in ("DEL new{u}", "UNLINK new{u}", "PERSIST new{u}", "RENAME new{u} to{u}", "RENAMENX new{u} to{u}",
                        "MOVE new{u} 1")),
    Row("DEL copy{u}", HASH, LINEAR, "DEL of a hash", before="COPY {k} copy{u}"),
    Row("UNLINK copy{u}", SET, LINEAR, "UNLINK of a set", before="COPY {k} copy{u}"),
    Row("RENAME {k} other; RENAME other {k}", SET, label="RENAME of a set, and back"),
    Row("COPY {k} {k}:to REPLACE", STRING, LINEAR),
    Row("COPY {k} {k}:to REPLACE", HASH, LINEAR, "COPY of a hash"),
    Row("MEMORY USAGE {k}", HASH),
    Row("DUMP {k}", STRING, LINEAR),
    Row("DUMP {k}", LIST, LINEAR, "DUMP of a list"),
    Row("RESTORE {k} 0 {answer1} REPLACE", HASH, LINEAR, ask="DUMP {k}"),
    Row("RESTORE-ASKING {k} 0 {answer1} REPLACE", SHORT_STRING, ask="DUMP {k}"),
    Row("MIGRATE 127.0.0.1 {sink} {k} 0 60000 COPY REPLACE", SHORT_STRING),
    *on(NUMBERS, "SORT {k}", "SORT_RO {k} DESC LIMIT 0 10", job=LINEAR),
    Row("SORT {k} STORE {k}:to", NUMBERS, LINEAR, "SORT with STORE"),
    Row("KEYS *77", MANY_STRINGS, LINEAR, "KEYS with a pattern"),
    Row("KEYS *", MANY_STRINGS, LINEAR),
    *on(MANY_STRINGS, "SCAN 0 COUNT 100", "RANDOMKEY", "DBSIZE"),
    Row("SCAN 0 MATCH *7 COUNT 400", MANY_STRINGS, label="SCAN with a pattern"),
]

SERVER = [
    *on(SOME_STRINGS, "INFO", "PUBLISH news {v}", "SPUBLISH news {v}", "SWAPDB 0 1"),
    *on(NOTHING, "MSET [10: {m} {v}]; FLUSHDB", "MSET [10: {m} {v}]; FLUSHALL"),
]
