"""Stored data that is large for a node's memory, and small requests that read, compute, write or reply much of it.

A family has a function that takes a Shape and returns a Family. To cover another command, add a Case there.
With four shards, the keys a, b and c lie in different ones. Commands store their results in c.
"""

import functools
import struct
from dataclasses import dataclass

MIB = 1 << 20


@dataclass(frozen=True)
class Shape:
    """The collection a has `count` elements of `size` bytes, and b has the first eighth of them."""

    name: str
    count: int
    size: int
    scale: int = 1  # the node's memory, in units of 256 MiB
    long_tail: int = 0  # so many elements at the end have 1 MiB instead


def shapes(scale):
    return [Shape("long", 8000, 10_000 * scale, scale),
            Shape("beyond_memory", 30_000, 10_000 * scale, scale),
            Shape("short", 1_000_000 * scale, 16, scale),
            Shape("uneven", 20_000, 16, scale, long_tail=100 * scale)]


@dataclass(frozen=True)
class Case:
    """One command, or those of a MULTI. It must be served or refused as too large."""

    commands: list
    must_succeed: bool = False  # unless it is a weak write in a cluster, which is one record
    answer: object = None  # if it is served: the integer, or the length of the array or string
    needs_strong: bool = False
    is_quick: bool = False

    @property
    def name(self):
        first = " ".join(str(word)[:40] for word in self.commands[0][:7])
        return first if len(self.commands) == 1 else "MULTI of %d: %s" % (len(self.commands), first)


@dataclass(frozen=True)
class Family:
    groups: tuple  # as COMMAND DOCS names them
    fill: list  # commands
    cases: list


def words_of(command):
    return command.split() if isinstance(command, str) else list(command)


def either(command, answer=None, **more):
    return Case([words_of(command)], False, answer, **more)


def served(command, answer=None, **more):
    return Case([words_of(command)], True, answer, **more)


def multi(*commands, **more):
    return Case([words_of(command) for command in commands], **more)


def script(source, *keys, **more):
    return either(["EVAL", source, len(keys), *keys], **more)


def loop(call, first, end, size, key="{k}"):
    """Commands that make the call for each number i of the range, with a distinct string e of that size."""
    source = """local padding = string.rep('x', ARGV[3] - 8)
        for i = tonumber(ARGV[1]), ARGV[2] - 1 do
            local e = string.format('%%08d', i) .. padding
            redis.call(%s)
        end""" % call
    step = max(1, min(4000, 2 * MIB // size))
    return [["EVAL", source, 1, key, at, min(at + step, end), size] for at in range(first, end, step)]


def collections(call, shape):
    short = shape.count - shape.long_tail
    return [*loop(call, 0, short, shape.size, "a"), *loop(call, short, shape.count, MIB, "a"),
            *loop(call, 0, shape.count // 8, shape.size, "b")]


def of_any_type(read_all, needs_strong=False, is_quick=False):
    """`read_all` is a command that replies the whole key a."""
    strong = {"needs_strong": needs_strong}
    return [either(read_all, is_quick=is_quick), multi(*[read_all] * 5), either("DUMP a"), served("MEMORY USAGE a"),
            script("return redis.call(unpack({'%s'}))" % "', '".join(read_all.split()), "a"),
            served("COPY a c", 1, is_quick=is_quick, **strong), served("RENAME a c", **strong),
            served("MOVE a 1", 1, **strong), multi("COPY a c", read_all.replace(" a", " c", 1), **strong),
            served("DEL a", 1)]


def lists(shape):
    n = shape.count
    return Family(("list",), collections("'RPUSH', KEYS[1], e", shape), [
        *of_any_type("LRANGE a 0 -1", is_quick=True),
        served("LRANGE a 0 999", 1000), served("LPOS a absent COUNT 0", 0), served("LREM a 0 absent", 0),
        served("LINSERT a BEFORE absent new", -1), either("SORT a ALPHA", n), either("SORT a ALPHA LIMIT 0 1", 1),
        either("SORT a ALPHA STORE c", n), served("SORT a BY nosort STORE c", n),
        either("SORT b BY nosort" + " GET #" * 100, is_quick=True),
        either("SORT b ALPHA" + " GET #" * 100 + " STORE c"),
        either(["LPOP", "a", n - 1], n - 1, is_quick=True), either(["BLMPOP", 1, 1, "a", "RIGHT", "COUNT", n], 2),
        multi(*["RPOP a 100"] * 80), served("LTRIM a 0 0")])


def sets(shape):
    n = shape.count
    return Family(("set",), collections("'SADD', KEYS[1], e", shape), [
        *of_any_type("SMEMBERS a"),
        either("SSCAN a 0 COUNT 100000000", 2, is_quick=True), either("SRANDMEMBER a -10000000", is_quick=True),
        either(["SRANDMEMBER", "a", n - 1], n - 1), either("SUNION a b", n), either("SDIFF a b", n - n // 8),
        served("SINTERCARD 2 a a", n), served("SUNIONSTORE c a a", n, is_quick=True), served("SINTERSTORE c a a", n),
        either("SDIFFSTORE c a b", n - n // 8), either(["SPOP", "a", n - 1], n - 1)])


def sorted_sets(shape):
    n = shape.count
    return Family(("sorted-set",), collections("'ZADD', KEYS[1], i, e", shape), [
        *of_any_type("ZRANGE a 0 -1 WITHSCORES"),
        either("ZSCAN a 0 COUNT 100000000", 2), either("ZRANDMEMBER a -10000000 WITHSCORES"),
        either("ZUNION 2 a b", n, is_quick=True), either("ZINTER 2 a a", n), either("ZDIFF 2 a b", n - n // 8),
        served("ZINTERCARD 2 a a", n), served("ZUNIONSTORE c 2 a a", n), either("ZDIFFSTORE c 2 a b", n - n // 8),
        served("ZRANGESTORE c a 1 -1", n - 1), either(["ZPOPMIN", "a", n - 1], 2 * (n - 1)),
        served("ZREMRANGEBYRANK a 1 -1", n - 1), multi("ZREMRANGEBYRANK a 1 -1", "ZCARD b", must_succeed=True),
        script("return redis.call('ZREMRANGEBYRANK', KEYS[1], 1, -1)", "a", answer=n - 1),
        served("ZREMRANGEBYSCORE a 1 +inf", n - 1, is_quick=True)])


def hashes(shape):
    fields = ["%08d" % number for number in range(shape.count - 8000, shape.count)]
    return Family(("hash",), collections("'HSET', KEYS[1], string.sub(e, 1, 8), e", shape), [
        *of_any_type("HGETALL a"),
        either("HKEYS a", shape.count), either("HSCAN a 0 COUNT 100000000", 2),
        either("HRANDFIELD a -10000000 WITHVALUES"), either(["HMGET", "a", *fields[-1:] * 50_000], is_quick=True),
        either(["HGETEX", "a", "EX", 10_000, "FIELDS", len(fields), *fields], len(fields)),
        either(["HDEL", "a", *fields[1:]], len(fields) - 1)])


def streams(shape):
    n, strong = shape.count, {"needs_strong": True}
    fill = [*collections("'XADD', KEYS[1], (i + 1) .. '-0', 'f', e", shape),
            *(words_of("XGROUP CREATE a %s 0" % group) for group in ("new", "pending")),
            *([words_of("XREADGROUP GROUP pending first COUNT %d STREAMS a >" % (n // 100))] * 99)]
    pending = n // 100 * 99
    return Family(("stream",), fill, [
        *of_any_type("XRANGE a - +", needs_strong=True),
        either("XREAD STREAMS a b 0 0", 2), either("XINFO STREAM a FULL COUNT 0"),
        either("XPENDING a pending - + 100000000", pending, **strong),
        either("XREADGROUP GROUP new reader STREAMS a >", 1, is_quick=True, **strong),
        either("XREADGROUP GROUP pending first STREAMS a 0", 1, **strong),
        either("XAUTOCLAIM a pending second 0 0 COUNT 100000000", 3, **strong),
        either("XAUTOCLAIM a pending second 0 0 COUNT 100000000 JUSTID", 3, **strong),
        served("XGROUP DELCONSUMER a pending first", pending, **strong),
        served("XGROUP DESTROY a pending", 1, **strong),
        served("XTRIM a MAXLEN 1 DELREF", n - 1, **strong), served("XADD a MAXLEN 2 * f v"),
        served(["XTRIM", "a", "MAXLEN", n // 4], n - n // 4, is_quick=True)])


def places(shape):
    search = "FROMLONLAT 0 0 BYRADIUS 5000 km"
    return Family(("geo",), collections("'GEOADD', KEYS[1], i % 1000 / 100, i % 999 / 100, e", shape), [
        either("GEOSEARCH a %s ASC WITHCOORD WITHDIST" % search, shape.count, is_quick=True),
        either("GEOSEARCH a %s COUNT 1" % search, 1), either("GEOSEARCHSTORE c a " + search, shape.count)])


def strings(shape):
    """The key a has as many bytes as proto-max-bulk-len allows, and so has b."""
    most = 64 * MIB
    pieces = range(4 * MIB, most + 1, 4 * MIB)
    others = ["{a}%d" % number for number in range(20 * shape.scale)]
    fill = [*(["SETRANGE", key, end - 1, "x"] for key in "ab" for end in pieces), *(["SET", key, 1] for key in others)]
    return Family(("string", "bitmap"), fill, [
        either("GET a", most, is_quick=True), either("GETRANGE a 1 -1", most - 1), either("DUMP a"),
        either("MGET" + " a b" * 10, is_quick=True), multi(*["GET a", "GET b"] * 10), either("SIBLINGS a"),
        served("STRLEN a", most), served("BITCOUNT a", 64), served("BITPOS a 1"), either("LCS a b"),
        multi(*["BITCOUNT a", "BITCOUNT b"] * 5), either("BITOP XOR c a b", most), either("BITOP DIFF c a b", most),
        either("COPY a c", 1), either("RENAME a c"), either("GETDEL a", most), either("SETRANGE a 0 y", most),
        either(["SETRANGE", "c", most - 1, "x"], most, is_quick=True), either(["SETBIT", "c", 8 * most - 1, 1], 0),
        either(["BITFIELD", "c", "SET", "u8", 8 * most - 8, 1], 1),
        multi(*(["SETRANGE", key, most - 1, "x"] for key in others), is_quick=True),
        multi(*(["SETBIT", key, 8 * most - 1, 1] for key in others)),
        multi(*(["SETBIT", "new" + key, 8 * most - 1, 1] for key in others)), served("DEL a b", 2)])


def many_keys(shape):
    """Their values are as long as one row can be."""
    keys = ["{k}%d" % number for number in range(5000 * shape.scale)]
    n = len(keys)
    return Family(("generic", "transactions"), loop("'SET', '{k}' .. i, e", 0, n, 60_000), [
        either(["MGET", *keys], n, is_quick=True), served(["EXISTS", *keys], n, is_quick=True),
        multi(*(["GET", key] for key in keys), is_quick=True), multi(*(["STRLEN", key] for key in keys)),
        multi(*(["COPY", keys[0], "new" + key] for key in keys), is_quick=True),
        multi(*(["EXPIRE", key, 10_000] for key in keys)), served("KEYS *", n), served("RDB.SCAN 0", 2),
        served(["WATCH", *keys]), either(["JSON.MGET", *keys, "$"], n), served(["TOUCH", *keys], n),
        script("for i = 0, %d do redis.call('STRLEN', '{k}' .. i) end" % (n - 1), "{k}"),
        served(["DEL", *keys], n, is_quick=True)])


def long_names(shape):
    count = 3000 * shape.scale
    fill = [command for tag in "abcd"
            for command in loop("'SET', KEYS[1] .. e, i", 0, count // 4, 100_000, "{%s}" % tag)]
    return Family(("generic",), fill, [
        either("KEYS *", count), served("KEYS absent*", 0), either("SCAN 0 COUNT 100000000", 2), served("RANDOMKEY"),
        served("SCAN 0 COUNT 100000000 MATCH absent*", 2), multi("KEYS *", "DBSIZE"), served("FLUSHALL")])


def counters(shape):
    """HyperLogLogs of 12 kB."""
    keys = ["{k}%d" % number for number in range(1000 * shape.scale)]
    fill = [["PFADD", "{k}", *range(20_000)], *loop("'COPY', KEYS[1], '{k}' .. i", 0, len(keys), 12_000)]
    return Family(("hyperloglog",), fill, [
        served(["PFCOUNT", *keys], is_quick=True), either(["PFMERGE", "{k}c", *keys * 5]),
        multi(*(["PFMERGE", "%s:%d" % (key, copy), "{k}"] for key in keys for copy in range(5)))])


def filters(shape):
    fill = [words_of("BF.RESERVE a 0.000001 1000000000"),
            *loop("'BF.MADD', KEYS[1], e, e .. 1, e .. 2, e .. 3", 0, 25_000 * shape.scale, 16, "a")]
    add_many = "for i = 1, 1e9 do redis.call('BF.MADD', KEYS[1], i, -i, i .. 'a', i .. 'b', i .. 'c') end"
    return Family(("bf",), fill, [
        served("BF.RESERVE c 1e-24 68719476736", is_quick=True), served("BF.SCANDUMP a 0", 2), either("DUMP a"),
        served("COPY a c", 1), either(["BF.MADD", "a", *range(50_000)], 50_000), script(add_many, "a")])


def documents(shape):
    """The document a has wide members, and b has a long array."""
    members = 100 * shape.scale
    fill = [*(["JSON.SET", key, "$", "{}"] for key in "ab"),
            *loop("'JSON.SET', KEYS[1], '$.m' .. i, '\"' .. e .. '\"'", 0, members, MIB, "a"),
            ["JSON.SET", "b", "$.items", "[%s]" % ",".join(["[1]"] * 500_000)]]
    return Family(("json",), fill, [
        either("JSON.GET a", is_quick=True), either("JSON.RESP a"), either("JSON.STRLEN a $.*", members),
        either("JSON.MGET" + " a" * 500 * shape.scale + " $.m0"), either("DUMP a"), multi(*["JSON.GET a $.m0"] * 1000),
        either("JSON.GET a $[%s]" % ",".join(["'m0'"] * 1000)), either("JSON.GET b $..*"), either("JSON.RESP b"),
        either(["JSON.GET", "b", "INDENT", " " * 1000]), served("COPY a c", 1),
        either(["JSON.STRAPPEND", "a", "$.*", '"x"'], members), either("JSON.NUMINCRBY b $..* 1", is_quick=True),
        either(["JSON.SET", "b", "$.items[*]", '"%s"' % ("x" * 60)]), either("JSON.ARRAPPEND b $.items[*] 1 2 3"),
        either("JSON.DEL b $.items[*][0]", 500_000), served("JSON.DEL a", 1)])


def crc64(data):
    table = []
    for byte in range(256):
        for _ in range(8):
            byte = byte >> 1 ^ (0x95AC9329AC4BC9B5 if byte & 1 else 0)
        table.append(byte)
    checksum = 0
    for byte in data:
        checksum = table[(checksum ^ byte) & 255] ^ checksum >> 8
    return checksum


@functools.cache
def compressed_payload(rdb_type, strings_in_it, size):
    """For RESTORE: a string (type 0) or list (type 1) of long strings, which LZF has compressed 88 times."""
    references = size // 264
    packed = b"\x00x" + b"\xe0\xff\x00" * references
    string = struct.pack(">BBIBI", 0xC3, 0x80, len(packed), 0x80, 1 + 264 * references) + packed
    body = bytes([rdb_type]) + (bytes([strings_in_it]) if rdb_type else b"") + string * strings_in_it + b"\x09\x00"
    return body + crc64(body).to_bytes(8, "little")


def payloads(_):
    return Family(("generic",), [], [
        either(["RESTORE", "c", 0, compressed_payload(0, 1, 63 * MIB)], is_quick=True),
        either(["RESTORE", "c", 0, compressed_payload(1, 3, 63 * MIB)]),
        served(["RESTORE", "c", 0, compressed_payload(1, 60, 2 * MIB)])])


def scripts(_):
    """Each has changed the key a before it grows."""
    def growing(source, **more):
        return script("redis.call('INCR', KEYS[1]) local big = string.rep('x', 2^20) " + source, "a", **more)

    return Family(("scripting",), [["SET", "a", 1]], [
        growing("return #string.rep('x', 400 * 2^20)", is_quick=True), growing("while true do big = big .. big end"),
        growing("local t = {} for i = 1, 1e9 do t[i] = {i} end"),
        growing("pcall(string.rep, 'x', 400 * 2^20) return 1"),
        growing("local t = {} for i = 1, 1000 do t[i] = big end return t", is_quick=True),
        growing("local t = {} for i = 1, 100 do t[i] = big end return t"),
        growing("local t = {} for i = 1, 60 do t[i] = big end return #cjson.encode(t)"),
        growing("local t = {} for i = 1, 100 do t[i] = big end return #cmsgpack.pack(t)"),
        growing("local t = {} for i = 1, 150 do t[i] = big end return #table.concat(t)"),
        growing("for i = 1, 3000 do redis.pcall('SET', '{a}' .. i, big) end", is_quick=True),
        growing("for i = 1, 100 do pcall(redis.call, 'RPUSH', 'b', big) end return 1"),
        growing("for i = 1, 1e9 do redis.call('SADD', '{a}set', i, -i, i .. 'a', i .. 'b', i .. 'c') end"),
        growing("for i = 1, 3000 do redis.call('PUBLISH', 'channel', big) end"),
        multi("SET c 1", ["EVAL", "return #string.rep('x', 400 * 2^20)", 0], is_quick=True)])


# These depend on all of the shape, and the others only on its scale.
COLLECTION_FAMILIES = [lists, sets, sorted_sets, hashes, streams, places]
OTHER_FAMILIES = [strings, many_keys, long_names, counters, filters, documents, payloads, scripts]
