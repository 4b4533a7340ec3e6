"""Which random commands two servers must answer alike, and how their replies are compared.

The exceptions are the commands that Redis itself answers by chance or by the clock, and the differences that
docs/reference/compatibility.md lists. They are still drawn where replies are not compared.
"""

from typing import Mapping

from compare.normalise import equal, pairs, stream_7_0
from compare.versions import shared_with_7_0, with_number_format
from testbed.differential.sequences import MEASURED
from testbed.differential.stream_generator import same_reply
from testbed.differential.table_generator import DATA_GROUPS, Command, Words
from testbed.resp import Reply

KEYLESS = {"dbsize", "flushdb", "swapdb", "ping", "echo", "publish"}
# Their effect depends on chance, on a version or on the number of replicas.
NOT_COMPARED = {"spop", "resolve", "wait", "waitaof", "waitsettled", "object|freq", "object|idletime"}

# The names of the normalisers in compare/normalise.py.
NORMALISERS = {
    **MEASURED,
    **dict.fromkeys(["TTL", "EXPIRETIME", "HTTL", "HEXPIRETIME"], "near300"),
    **dict.fromkeys(["PTTL", "PEXPIRETIME", "HPTTL", "HPEXPIRETIME"], "near300000"),
    **dict.fromkeys(["SMEMBERS", "SINTER", "SUNION", "SDIFF", "HKEYS", "HVALS"], "unordered"),
    **dict.fromkeys(["GEORADIUS", "GEORADIUS_RO", "GEORADIUSBYMEMBER", "GEORADIUSBYMEMBER_RO"], "unordered"),
    "GEOSEARCH": "unordered",
    **dict.fromkeys(["SRANDMEMBER", "HRANDFIELD", "ZRANDMEMBER", "RANDOMKEY", "DUMP"], "shape"),
    **dict.fromkeys(["KV.GET", "KV.PUT", "KV.DELETE", "VERSION", "SIBLINGS", "OBJECT"], "shape"),
    **dict.fromkeys(["SCAN", "HSCAN", "SSCAN", "ZSCAN", "JSON.DEBUG"], "type"),
    # The layers of a Bloom filter are salted, so its false positives differ between servers.
    **dict.fromkeys(["BF.ADD", "BF.MADD", "BF.INSERT", "BF.EXISTS", "BF.MEXISTS", "BF.CARD", "BF.INFO", "BF.SCANDUMP"],
                    "shape"),
    "HGETALL": "pairs",
}
BLOCKING = ("BLPOP", "BRPOP", "BLMOVE", "BLMPOP", "BRPOPLPUSH", "BZPOPMIN", "BZPOPMAX", "BZMPOP")
WEAK_STREAM_COMMANDS = ("XRANGE", "XREVRANGE", "XREAD", "XLEN", "XINFO", "XPENDING", "XDEL")
SCANS = ("KEYS", "SCAN", "DBSIZE", "RANDOMKEY")


def has_comparable_effect(command: Command) -> bool:
    """The comparable commands on streams come from StreamGenerator, which keeps their IDs and idle times apart."""
    is_on_keys = command.group in (*DATA_GROUPS, "generic") and command.group != "stream"
    return (is_on_keys or command.name in KEYLESS) and command.name not in NOT_COMPARED and "|help" not in command.name


def has_comparable_reply(words: Words) -> bool:
    name, options = words[0], set(map(str, words[1:]))
    if name in BLOCKING and "0.001" not in (str(words[-1]), str(words[1:2])[1:-1]):
        return False  # it might wait for ever
    if name.endswith(("RANDMEMBER", "RANDFIELD")):
        # Redis would build a huge reply.
        return not any(len(option) > 4 and option.lstrip("-").isdigit() for option in options)
    if name in ("ZRANK", "ZREVRANK"):
        return len(words) == 3 or "WITHSCORE" in options  # their arity is that of Redis 7.2
    if name.startswith("SORT"):
        return "BY" not in options  # the order of equal weights is unspecified
    if name.startswith("GEO") and "COUNT" in options:
        return False  # and so is that of equal distances
    return "BYLEX" not in options


def may_block(words: Words) -> bool:
    return words[0] in BLOCKING or "BLOCK" in words


def needs_strong(words: Words, has_streams: bool) -> bool:
    """In a cluster, a weak level refuses these commands, chooses another ID for an entry, or rounds differently."""
    if words[0] in ("RENAME", "RENAMENX", "COPY", "MOVE"):
        return has_streams
    is_stream_write = words[0].startswith("X") and words[0] not in WEAK_STREAM_COMMANDS
    return may_block(words) or is_stream_write or words[0] in ("BF.LOADCHUNK", "INCRBYFLOAT", "HINCRBYFLOAT")


def fits(words: Words, form: str, directives: Mapping[str, str], is_restricted: bool) -> bool:
    """Whether the reply is comparable in this form of request."""
    if words[0] == "SELECT":
        return not form.startswith("http")
    if is_restricted and words[0].startswith("SORT") and "GET" in words:
        return False  # Capstan checks the permission for its patterns earlier
    if form in ("script", "function"):
        return not may_block(words) and len(words) < 4000
    if form in ("pipeline", "http") and directives.get("pipeline-order", "connection") != "connection":
        return words[0] not in SCANS
    return True


def with_sorted_maps(reply: Reply) -> Reply:
    """A map loses its order in a Lua table."""
    if not isinstance(reply.value, list) or len(reply.value) > 100:
        return reply
    nested = Reply(reply.kind, [with_sorted_maps(item) for item in reply.value])
    return pairs(nested) if reply.kind == "%" else nested


def same(words: Words, got: Reply, expected: Reply, is_from_redis: bool) -> bool:
    if is_from_redis:
        got, expected = shared_with_7_0(words, got), shared_with_7_0(words, expected)
    name = str(words[0])
    if is_from_redis and name.startswith("GEO"):  # a script turns the coordinates of RESP3 into ordinary doubles
        got, expected = with_number_format(got, b"%.17g"), with_number_format(expected, b"%.17g")
    if got.is_error or expected.is_error:
        # If several keys of JSON.MSET fail, the order of their shards decides which error is reported.
        may_differ = name in ("JSON.MSET", "JSON.DEBUG")
        return got.is_error and expected.is_error and (may_differ or same_reply(got, expected))
    got, expected = with_sorted_maps(got), with_sorted_maps(expected)
    if name.startswith("X"):
        return same_reply(*map(stream_7_0, (got, expected))) if name == "XINFO" else same_reply(got, expected)
    return equal(got, expected, [NORMALISERS[name]]) if name in NORMALISERS else got == expected
