"""Decides whether two servers did the same job. The tests of compatibility compare replies more strictly."""
import re
from collections.abc import Iterable

from command_costs.model import Row
from command_costs.templates import parse

# Chance or the clock decides the values of these replies, but not their number.
COUNTED = {"EXPIRETIME", "HPTTL", "HRANDFIELD", "HTTL", "MEMORY USAGE", "OBJECT ENCODING", "OBJECT FREQ",
           "OBJECT IDLETIME", "OBJECT REFCOUNT", "PEXPIRETIME", "PTTL", "RANDOMKEY", "SPOP", "SRANDMEMBER", "TTL",
           "VERSION", "XPENDING", "ZRANDMEMBER", "KV.GET", "KV.PUT", "KV.DELETE", "BF.ADD", "BF.CARD", "BF.EXISTS",
           "BF.INFO", "BF.INSERT", "BF.MADD", "BF.MEXISTS",
           "JSON.NUMINCRBY", "JSON.NUMMULTBY", "JSON.NUMPOWBY"}  # RESP3, and so HTTP, has numbers instead of text
# These depend on the implementation or its version, so they only must not be errors.
UNCOMPARED = {"BF.SCANDUMP", "CAPSTAN KEY", "DUMP", "HSCAN", "INFO", "SCAN", "SIBLINGS", "SSCAN", "XINFO CONSUMERS",
              "XINFO GROUPS", "XINFO STREAM", "ZSCAN"}
ACKNOWLEDGEMENTS = (b"OK", b"QUEUED")  # HTTP has none for MULTI
UNKNOWN = re.compile(r"unknown (sub)?command|syntax error|wrong number of arguments", re.IGNORECASE)
NOT_OFFERED = re.compile(r"STRONG|NEEDS_CONNECTION")  # at a weak level, or over HTTP


def is_compared(row: Row) -> bool:
    """A plain SET answers only OK, while HTTP repeats its value."""
    only_sets = all(words[0] in ("MULTI", "SET", "EXEC") and len(words) <= 3 for words in parse(row.operation))
    return not row.growth_only and not only_sets and UNCOMPARED.isdisjoint(row.commands)


def comparable(values: Iterable[bytes]) -> list[bytes]:
    """Sorts the values, because servers order sets and hashes differently."""
    return sorted(value for value in values if value not in ACKNOWLEDGEMENTS)


def _rounded(value: bytes) -> bytes:
    if re.fullmatch(rb"\d{13}-\d+", value):
        return b"(a stream ID from the clock)"
    try:
        return b"%.12g" % float(value)
    except ValueError:
        return value


def difference(row: Row, ours: list[bytes], theirs: list[bytes]) -> str | None:
    """Takes two results of comparable()."""
    if len(ours) != len(theirs):
        return f"{len(ours)} values, not {len(theirs)}"
    if ours == theirs or not COUNTED.isdisjoint(row.commands):
        return None
    pairs = zip(sorted(map(_rounded, ours)), sorted(map(_rounded, theirs)))
    return next((f"{one[:40]!r}, not {other[:40]!r}" for one, other in pairs if one != other), None)
