"""Writes whose results could depend on the processor, and a view of a replica that shows such a difference.

On ARM64 `char` is unsigned by default, `long double` has 113 bits of precision instead of 64, the compiler may fuse a
multiplication with an addition, and a float that is too large for an integer converts to another value.
"""

import json
import random
from typing import Any, Iterator

from testbed.cluster import NotNow
from testbed.datatypes.bloom_filters import chunks_of
from testbed.harness import Server
from testbed.released_data import changes, creations
from testbed.workloads.sample_data import collections, value_of

Command = tuple[Any, ...]
DATABASES = (0, 1, 2)
AROUND_THE_SIGN_BIT = [b"\x00", b"a", b"\x7f", b"\x80", b"\xc3\xa9", b"\xfe\x01", b"\xff", b"a\x80", b"a\xff"]
ADDENDS = ["0.1", "1e17", "-0.3", "1.0000000000000000001", "-1e17", "3.3333333333333333333333", "1e-17", "123456.789"]
SCRIPT = r"""
local x, text = tonumber(ARGV[1]), ARGV[2]
local results = {
  string.format('%.17g %.17g %.17g', x * 10 - 1, x ^ 0.5, math.fmod(1e17, x)), tostring(x / 3),
  cjson.encode({x, text}), cmsgpack.pack(x, -129, 2 ^ 53, text), struct.pack('>bhd', -1, -2, x),
  table.concat({struct.unpack('bB', '\255\255')}, ' '), table.concat({text:byte(1, -1)}, ' '),
  (text:gsub('[\128-\255]', '?')), text:upper(), bit.tohex(bit.arshift(-256, 4)), redis.sha1hex(text),
}
redis.call('rpush', KEYS[1], unpack(results))
return {results, 2 ^ 63, -2 ^ 64, -x}
"""


def high_bytes(prefix: str) -> Iterator[Command]:
    """Bytes over 0x7f must sort, match and hash as unsigned."""
    yield from map(tuple, collections(prefix + "bytes", AROUND_THE_SIGN_BIT))
    for text in AROUND_THE_SIGN_BIT:
        yield "SET", prefix.encode() + text, text
        yield "ZADD", prefix + "lexical", 0, text
        yield "APPEND", prefix + "bits", text
        yield "PFADD", prefix + "bytes:hll", text
    yield "ZRANGEBYLEX", prefix + "lexical", b"(\x7f", "+"
    yield "ZREMRANGEBYLEX", prefix + "lexical", b"[\x7f", b"(\xfe"
    yield "BITFIELD", prefix + "bits", "GET", "i8", 24, "OVERFLOW", "SAT", "INCRBY", "i13", 27, -5000
    yield "BITCOUNT", prefix + "bits"


def scripts_and_documents(prefix: str) -> Iterator[Command]:
    for number in ADDENDS:
        yield "EVAL", SCRIPT, 1, prefix + "computed", number.lstrip("-"), "aé\x7fÿ"
    yield "JSON.SET", prefix + "document", "$", json.dumps({"é": "ÿ€😀", "sum": 0.5, "list": [2**64 - 1, 5e-324]})
    yield "JSON.NUMMULTBY", prefix + "document", "$.sum", 1.1
    yield "JSON.STRAPPEND", prefix + "document", '$["é"]', '"ü"'


def float_sums(prefix: str) -> Iterator[Command]:
    """Follows all_types(). At a weak level, a cluster rounds these sums differently from a single server."""
    for addend in ADDENDS:
        yield "INCRBYFLOAT", prefix + "sum", addend
        yield "HINCRBYFLOAT", prefix + "sums", b"\xff", addend
        yield "ZINCRBY", prefix + "scores", addend, b"\xff"
        yield "JSON.NUMINCRBY", prefix + "document", "$.sum", addend


def places_and_sketches(prefix: str) -> Iterator[Command]:
    draw = random.Random(1)
    items = [draw.randbytes(1 + number % 40) for number in range(3000)]
    for item in items[:30]:
        yield "GEOADD", prefix + "places", draw.uniform(-180, 180), draw.uniform(-85, 85), item
    yield "GEOSEARCH", prefix + "places", "FROMLONLAT", 0, 0, "BYRADIUS", 9000, "km", "ASC", "WITHDIST", "WITHCOORD"
    yield "PFADD", prefix + "dense:hll", *items
    yield "PFCOUNT", prefix + "dense:hll"
    for rate in (0.01, 1e-9):
        yield "BF.RESERVE", f"{prefix}filter:{rate}", rate, 500
        yield "BF.MADD", f"{prefix}filter:{rate}", *items[:400]
        yield "BF.MEXISTS", f"{prefix}filter:{rate}", *items


def all_types(level: str, prefix: str) -> list[Command]:
    """Returns commands that get the same replies from a cluster and from a single server."""
    commands = [*creations(prefix), *changes(prefix, "changed"), *high_bytes(prefix), *scripts_and_documents(prefix),
                *places_and_sketches(prefix)]
    if level == "STRONG":
        return [*commands, *float_sums(prefix)]
    return [command for command in commands if command[0] != "XADD"]  # explicit stream IDs need STRONG


def whole_value(client: Any, key: bytes) -> Any:
    kind = client.call("TYPE", key).value
    if kind == b"none":
        raise NotNow(f"{key!r} has just been removed")
    if kind == b"ReJSON-RL":
        return client.call("JSON.GET", key).value
    return list(chunks_of(client, key)) if kind == b"MBbloom--" else value_of(client, key)


def replica_contents(server: Server) -> dict[tuple[int, bytes], Any]:
    """Maps each database and key of the server's own replicas to the expiry time and the value."""
    found = {}
    with server.connect(timeout=120) as client:
        client.call("CONSISTENCY", "LOCAL")
        for database in DATABASES:
            client.call("SELECT", database)
            keys = client.call("KEYS", "*")
            if keys.is_error:
                raise NotNow(f"{server} answers {keys}")
            for key in set(keys.plain()) - {b"harness:probe"}:
                found[database, key] = client.call("PEXPIRETIME", key).value, whole_value(client, key)
    return found
