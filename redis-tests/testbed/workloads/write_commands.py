"""A use of every write command of Redis 7.0, Redis 8 and Valkey 9. Each leaves a trace in keys of its own.

Commands are separated by semicolons. Keys that begin with `lossy` hold what Capstan does not support.
"""

import shlex

# They would hide the effect of earlier commands, so they run first.
WHOLE_DATABASES = """
SET flushed 1; FLUSHALL; FUNCTION LOAD "#!lua name=gone\nredis.register_function('gone', function() end)";
FUNCTION FLUSH; SELECT 4; SET swapped 4 EX 9000; SELECT 5; SET swapped 5; SET only5 5; SWAPDB 4 5
"""

REDIS_7 = """
SELECT 6; SET flushed 1; FLUSHDB; SELECT 0;
SET s1 a; APPEND s1 b; SETRANGE s1 5 c; SET s2 a EX 9000 GET; SET s2 b XX KEEPTTL; SET s3 a NX PXAT 4000000000000;
SETEX s4 9000 a; PSETEX s5 9000000 a; SETNX s6 a; MSET s7 a s8 b; MSETNX s9 a s10 b; GETSET s4 b; GETDEL s7;
GETEX s8 EX 9000; GETEX s5 PERSIST; INCR n1; INCRBY n1 5; DECR n2; DECRBY n2 5; SET n3 1 EX 9000; INCRBYFLOAT n3 0.1;
SETBIT b1 100 1; BITFIELD b2 SET u8 3 77 INCRBY i5 40 3; BITOP XOR b3 b1 b2; BITOP NOT b4 b1;
MSET e1 1 e2 1 e3 1 e4 1 e5 1 e6 1 e7 1 e8 1 e9 1; EXPIRE e1 9000 NX; PEXPIRE e2 9000000; EXPIREAT e3 4000000000;
PEXPIREAT e4 4000000000001; EXPIRE e4 9000 LT; EXPIRE e5 9000; PERSIST e5; EXPIRE e6 -1; DEL e7 e8 none; UNLINK e9;
SET k1 a EX 9000; COPY k1 k2; COPY k1 k1 DB 2; SET k3 a EX 9000; MOVE k3 3; RENAME k2 k4; RPUSH k5 a; RENAMENX k5 k6;
RESTORE k7 9000000 $PAYLOAD; RESTORE-ASKING k8 0 $PAYLOAD; SET k9 a; MIGRATE $HOST $PORT k9 0 60000 REPLACE;
HSET h1 a 1 b 2 c 3; HMSET h1 d 4; HSETNX h1 e 5; HDEL h1 a; HINCRBY h1 b 7; HINCRBYFLOAT h1 c 0.1;
RPUSH l1 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; LPUSH l1 0; LPUSHX l1 -1; RPUSHX l1 21; LPOP l1; RPOP l1 2;
BLPOP l1 0; BRPOP l1 0; LMPOP 2 none l1 LEFT COUNT 2; BLMPOP 0 1 l1 RIGHT; LINSERT l1 BEFORE 9 99; LSET l1 1 77;
LREM l1 1 10; LTRIM l1 1 -2; RPUSH l2 a b c d e; LMOVE l2 l3 LEFT RIGHT; BLMOVE l2 l3 RIGHT LEFT 0; RPOPLPUSH l2 l4;
BRPOPLPUSH l2 l4 0; RPUSH l5 3 1 2; SORT l5 DESC STORE l6; MSET w1 9 w2 5 w3 7; SORT l5 BY w* GET w* STORE l7;
SADD t1 a b c d e f g h; SREM t1 a; SMOVE t1 t2 b; SPOP t1; SPOP t1 2; SADD t3 a b c; SADD t4 b c d;
SUNIONSTORE t5 t3 t4; SINTERSTORE t6 t3 t4; SDIFFSTORE t7 t3 t4;
ZADD z1 1 a 2 b 3 c 4 d 5 e 6 f 7 g 8 h 9 i 10 j 11 k 12 l 13 m; ZADD z1 GT INCR 0.1 g; ZINCRBY z1 0.1 h; ZREM z1 a;
ZPOPMIN z1; ZPOPMAX z1; BZPOPMIN z1 0; BZPOPMAX z1 0; ZMPOP 1 z1 MIN; BZMPOP 0 1 z1 MAX; ZREMRANGEBYRANK z1 0 0;
ZREMRANGEBYSCORE z1 9 9; ZADD z2 0 a 0 b 0 c; ZREMRANGEBYLEX z2 [a (b; ZADD z3 1 b 2 x; ZRANGESTORE z4 z3 0 0;
ZUNIONSTORE z5 2 z2 z3 WEIGHTS 2 3; ZINTERSTORE z6 2 z2 z3 AGGREGATE MAX; ZDIFFSTORE z7 2 z2 z3;
GEOADD g1 13.36 38.11 a 15.08 37.5 b; GEORADIUS g1 15 37 100 km STORE g2; GEORADIUSBYMEMBER g1 a 500 km STORE g3;
GEOSEARCHSTORE g4 g1 FROMMEMBER b BYRADIUS 10 km;
PFADD p1 a b c; PFADD p2 c d; PFCOUNT p1; PFMERGE p3 p1 p2; PFADD p4 a; PFDEBUG TODENSE p4;
XADD x1 * f v; XADD x1 MAXLEN ~ 1000 LIMIT 100 * f v; XADD x1 NOMKSTREAM MINID ~ 0 LIMIT 100 * LIMIT 1;
XADD x1 MAXLEN 3 * f v; XADD x2 1-1 f v; XTRIM x2 MAXLEN ~ 0 LIMIT 1000; XADD x2 2-* f v; XADD x2 3-1 f v;
XTRIM x2 MINID 3; XSETID x2 9-9 ENTRIESADDED 7 MAXDELETEDID 2-2;
XADD x3 1-1 f v; XADD x3 2-1 f v; XADD x3 3-1 f v; XADD x3 4-1 f v; XADD x3 5-1 f v; XADD x3 6-1 f v;
XGROUP CREATE x3 g 0; XGROUP CREATE x3 h $; XGROUP CREATE x3 i 0; XGROUP DESTROY x3 i; XGROUP SETID x3 h 2-1;
XREADGROUP GROUP g a COUNT 4 STREAMS x3 >; XREADGROUP GROUP g b COUNT 1 NOACK STREAMS x3 >; XACK x3 g 1-1;
XCLAIM x3 g c 0 2-1; XDEL x3 3-1; XAUTOCLAIM x3 g d 0 3-1; XGROUP CREATECONSUMER x3 g e; XGROUP DELCONSUMER x3 g a;
XGROUP CREATE x4 g 0 MKSTREAM;
FUNCTION LOAD "#!lua name=one\nredis.register_function('one', function(k) return redis.call('incr', k[1]) end)";
FUNCTION LOAD "#!lua name=two\nredis.register_function('two', function() end)"; FUNCTION DELETE two;
FUNCTION RESTORE $FUNCTIONS; FCALL one 1 f1; EVAL "redis.call('set', 'f2', 1, 'ex', 9000) redis.call('del', 'n2')" 0;
MULTI; INCR m1; INCR m1; SELECT 7; RPUSH m2 a; SELECT 0; RENAME m1 m3; INCR m3; EXEC
"""

# A server refuses those that it lacks.
NEWER = """
SET c1 a; SET c1 b IFEQ a; SET c1 c IFNE x GET; SET c1 d IFDNE 0000000000000000 KEEPTTL; MSET c2 a c3 a;
DELEX c2 IFEQ a; DELIFEQ c3 a; MSETEX 2 c4 a c5 b EX 9000; MSETEX 2 c4 c c5 d XX KEEPTTL; MSETEX 1 c6 a NX;
INCREX c7 BYINT 3 EX 9000; INCREX c7 BYFLOAT 0.5; MSET c8 ab c9 cd; BITOP DIFF c10 c8 c9; APPEND c10 x;
ZUNIONSTORE c11 2 z2 z3 AGGREGATE COUNT; ZINCRBY c11 1 b;
HSET h2 a 1 b 2 c 3 d 4; HSETEX h2 FXX FIELDS 1 a 5; HSETEX h2 KEEPTTL FIELDS 2 e 6 f 7; HGETDEL h2 FIELDS 2 b none;
HEXPIREAT h2 1 FIELDS 1 c; HSET h3 a 1 b 2 c 3 d 4 e 5; HEXPIRE h3 9000 FIELDS 1 a; HPEXPIRE h3 9000000 FIELDS 1 b;
HPEXPIREAT h3 4000000000000 FIELDS 1 c; HGETEX h3 EX 9000 FIELDS 1 d; HSETEX h3 EX 9000 FIELDS 1 e 6;
HINCRBYFLOAT h3 a 0.5; HPERSIST h3 FIELDS 1 b;
XADD x5 1-1 f v; XADD x5 2-1 f v; XADD x5 3-1 f v; XADD x5 4-1 f v; XADD x5 5-1 f v; XADD x5 6-1 f v;
XGROUP CREATE x5 g 0; XREADGROUP GROUP g a STREAMS x5 >; XREADGROUP GROUP g b COUNT 1 CLAIM 0 STREAMS x5 >;
XACKDEL x5 g IDS 1 2-1; XDELEX x5 DELREF IDS 1 3-1; XTRIM x5 MAXLEN 3 DELREF; XADD x5 ACKED MAXLEN 1 7-1 f v;
XADD x5 8-1 f v; XADD x6 1-1 f v; XADD x6 KEEPREF MAXLEN 5 2-1 f v; XDELEX x6 IDS 1 1-1; XCFGSET x6 IDMP-DURATION 50;
XADD x6 IDMP p i * f v; XADD x6 IDMP p i MAXLEN ~ 0 * f v; XADD x6 IDMPAUTO p * f v; XADD x6 IDMPAUTO p * f v;
XIDMPRECORD x6 p j 2-1; XADD x7 1-1 f v; XADD x7 2-1 f v; XADD x7 3-1 f v; XADD x7 4-1 f v; XGROUP CREATE x7 g 0;
XREADGROUP GROUP g a COUNT 3 STREAMS x7 >; XNACK x7 g FAIL IDS 1 1-1; XNACK x7 g SILENT IDS 2 2-1 9-9;
XNACK x7 g FATAL IDS 1 4-1 RETRYCOUNT 3 FORCE; XREADGROUP GROUP g b COUNT 1 CLAIM 0 STREAMS x7 >;
XADD x8 1-1 f v; XADD x8 2-1 f v; XGROUP CREATE x8 g 0; XREADGROUP GROUP g a STREAMS x8 >; XACK x8 g 2-1;
XADD x8 ACKED MAXLEN ~ 0 3-1 f v; XACKDEL x8 g ACKED IDS 1 1-1; XADD x8 4-1 f v; XTRIM x8 MAXLEN ~ 0 DELREF;
SET c12 a; DELEX c12; GEOSEARCHSTORE g5 g1 BYPOLYGON 3 14 37 16 37 15 39;
ARSET lossy2 1 a b c d; ARMSET lossy2 7 a; ARINSERT lossy2 b; ARDEL lossy2 1; ARDELRANGE lossy2 2 3; ARSEEK lossy2 20;
ARRING lossy3 4 a; VADD lossy4 VALUES 1 1 a; VADD lossy4 VALUES 1 2 b; VSETATTR lossy4 a {}; VREM lossy4 b
"""

# For a node of a Redis Cluster. The key `a` is in slot 15495.
CLUSTER_ONLY = "SET a 1; SET b 1; CLUSTER FLUSHSLOT 15495; CLUSTER DELSLOTS 15495; TRIMSLOTS RANGES 1 15495 15495"


def parsed(text, **values):
    values = {"$" + name: value for name, value in values.items()}
    return [[values.get(word, word) for word in shlex.split(line)] for line in text.split(";")]


def write_commands_of(server):
    def names(row):
        own = [row[0].decode().lower()] if b"write" in row[2] else []
        return own + [name for subcommand in row[9] for name in names(subcommand)]

    return {name for row in server.call("COMMAND").plain() for name in names(row)}


def run_accepted(server, commands):
    """Returns the names of the commands that the server ran, also as `command|subcommand`."""
    with server.connect(timeout=120) as client:
        replies = client.pipeline(commands)
    accepted = [words for words, reply in zip(commands, replies) if not reply.is_error]
    return {"|".join(map(str, words[:count])).lower() for words in accepted for count in (1, 2)}
