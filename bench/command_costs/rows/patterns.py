"""Scripts, and the ways in which applications usually combine commands."""
import hashlib

from command_costs.model import FEW_KEYS, Data, Each, Row, on
from command_costs.rows.collections import COUNTS, LIST
from command_costs.rows.sorted_sets import SORTED_SET
from command_costs.rows.streams import DELIVER, PENDING, STREAM
from command_costs.rows.strings import NOTHING, SOME_STRINGS

READ = 'return redis.call("GET", KEYS[1])'
WRITE = 'return redis.call("SET", KEYS[1], ARGV[1])'
UNLOCK = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end return 0'
TOKEN_BUCKET = """local state = redis.call("HMGET", KEYS[1], "tokens", "time")
local now = tonumber(ARGV[1])
local tokens = math.min(10, (tonumber(state[1]) or 10) + (now - (tonumber(state[2]) or now)) / 1000)
local allowed = tokens >= 1
redis.call("HSET", KEYS[1], "tokens", allowed and tokens - 1 or tokens, "time", now)
redis.call("EXPIRE", KEYS[1], 3600)
return allowed and 1 or 0"""
LIBRARY = """#!lua name=bench
redis.register_function("write", function(keys, args) return redis.call("SET", keys[1], args[1]) end)
redis.register_function{function_name="read", flags={"no-writes"},
                        callback=function(keys) return redis.call("GET", keys[1]) end}"""


def sha(script: str) -> str:
    return hashlib.sha1(script.encode()).hexdigest()


LOADED = SOME_STRINGS.then(*(f"SCRIPT LOAD '{script}'" for script in (READ, WRITE, UNLOCK, TOKEN_BUCKET)),
                           f"FUNCTION LOAD REPLACE '{LIBRARY}'")

SCRIPTS = on(LOADED, f"EVAL '{WRITE}' 1 {{m}} {{v}}", f"EVAL_RO '{READ}' 1 {{m}}",
             f"EVALSHA {sha(WRITE)} 1 {{m}} {{v}}", f"EVALSHA_RO {sha(READ)} 1 {{m}}", "FCALL write 1 {m} {v}",
             "FCALL_RO read 1 {m}")

SESSIONS = Data(FEW_KEYS, (Each("HSET {m} user {r} [6: field{j} {e}] cart {v}; EXPIRE {m} 3600"),))
HOT_HASH = COUNTS._replace(sizes=COUNTS.sizes._replace(total=0)).sized((20, 100))
CAPPED = LIST.sized((80, 120), (800, 1200))
PAGE = "".join(f"{{v_{number}}}" for number in range(10))
FULL_CACHE = Data(FEW_KEYS.only((34_000, 38_000)), (Each("SET {m} " + PAGE),))

ROWS = [
    Row("MULTI; INCR rate{m}; EXPIRE rate{m} 60 NX; EXEC", NOTHING, label="rate limiter with a fixed window"),
    Row("MULTI; ZREMRANGEBYSCORE {k} 0 {u}; ZADD {k} {next} {u}; ZCARD {k}; EXPIRE {k} 60; EXEC", SORTED_SET.small(),
        label="rate limiter with a sliding window"),
    Row(f"EVALSHA {sha(TOKEN_BUCKET)} 1 bucket{{m}} {{u}}", LOADED, label="rate limiter in a script"),
    Row(f"SET lock{{m}} {{e}} NX PX 30000; EVALSHA {sha(UNLOCK)} 1 lock{{m}} {{e}}", LOADED, label="lock and unlock"),
    Row("HGETALL {m}; EXPIRE {m} 3600", SESSIONS, label="session read"),
    Row("MULTI; HSET {m} cart {v} seen {u}; EXPIRE {m} 3600; EXEC", SESSIONS, label="session write"),
    Row("HINCRBY {k} {m} 1", HOT_HASH, label="one hot hash"),
    Row("INCR hits", NOTHING, label="one hot counter"),
    Row("LPUSH {k} {v}; LTRIM {k} 0 {n}", CAPPED, label="capped list"),
    Row("XADD {k} MAXLEN ~ {n} * kind {e}", STREAM.sized((800, 1200)), label="capped stream"),
    Row("LPUSH {k} {v}; LMOVE {k} {k}:busy RIGHT LEFT; LPOP {k}:busy", CAPPED, label="reliable queue"),
    Row("ZADD {k} {next} job{u}; ZRANGEBYSCORE {k} -inf {next} LIMIT 0 1; ZPOPMIN {k}", SORTED_SET.sized((800, 1200)),
        label="delayed queue"),
    Row(DELIVER + "; XACK {k} g {next}-1", PENDING.sized((4, 16), (500, 2000)), label="consumer group"),
    Row("ZINCRBY {k} 5 {m}; ZREVRANK {k} {m}; ZREVRANGE {k} 0 9 WITHSCORES", SORTED_SET, label="leaderboard"),
    Row("MULTI; [20: GET {m};] EXEC", SOME_STRINGS, label="batch of 20 reads"),
    Row("MULTI; [20: SET {m} {v};] EXEC", SOME_STRINGS, label="batch of 20 writes"),
    Row("WATCH {m}; GET {m}; MULTI; SET {m} {v}; EXEC", SOME_STRINGS, label="check and set"),
    Row("SET new{u} " + PAGE, FULL_CACHE, label="eviction",
        settings=(("maxmemory-policy", "allkeys-lru"), ("maxmemory", "24mb"))),
    Row("SET new{u} {v} PX 20", NOTHING, label="expiry", expires=True),
]
