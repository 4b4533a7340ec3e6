"""What `@name` before a command means: how two replies are compared where Redis itself is not deterministic.

@nearN       integers (anywhere in the reply, also in bulk strings) may differ by N. Against a recording, the time
             that the case has taken is added: in seconds if N is below 10, and otherwise in milliseconds
@unordered   the order of an array's elements does not count
@deep        neither does the order in any array, set or map within it
@pairs       a map, or a flat array of pairs: the order of the pairs does not count
@older       a list of command names: those that came after Redis 7.0 do not count, nor does the order
@type        only the type of the reply is compared
@shape       the types, recursively, and the number of elements
@digits      every run of digits in a string counts as one
@version     a version such as 7.0.15 in a string does not count
@client      lines of CLIENT LIST: what is measured or numbered does not count, the fields of Redis 7.0 do
@names       lines of CLIENT LIST: only the clients' names count
@slowlog     entries of SLOWLOG GET: numbers, times and addresses do not count
@stream7     XINFO: without the fields that Redis 7.0 lacks, and without `lag` and `entries-read`, which it miscounts
@stream8     XINFO STREAM: without Redis 8's fields while they have their initial values; `active-time` comes last
@latency     LATENCY HISTOGRAM: the buckets do not count

A recording holds normalised replies, so a normaliser must leave its own result unchanged.
"""

import re

from compare.recording import DIGEST, digest, newer_commands
from testbed.resp import Reply, show


def ordered_by_text(items):
    return sorted(items, key=lambda item: show(item, 1 << 30))


def unordered(reply):
    if not isinstance(reply.value, list) or reply.kind == "%":
        return reply
    return Reply(reply.kind, ordered_by_text(reply.value))


def older(reply):
    if not isinstance(reply.value, list):
        return reply
    new = {row.name.encode() for row in newer_commands().values() if row.is_new}
    return unordered(Reply(reply.kind, [item for item in reply.value if item.value not in new]))


def deep(reply):
    if not isinstance(reply.value, list):
        return reply
    if reply.kind == "%":
        return pairs(Reply("%", [deep(item) for item in reply.value]))
    return Reply(reply.kind, ordered_by_text([deep(item) for item in reply.value]))


def pairs(reply):
    if not isinstance(reply.value, list):
        return reply
    couples = list(zip(reply.value[::2], reply.value[1::2]))
    couples.sort(key=lambda couple: show(couple[0], 1 << 30))
    return Reply(reply.kind, [item for couple in couples for item in couple])


def type_only(reply):
    return Reply(reply.kind, None)


def shape(reply):
    if not isinstance(reply.value, list):
        return type_only(reply)
    return Reply(reply.kind, [shape(item) for item in reply.value])


def substitute(reply, pattern, replacement):
    if isinstance(reply.value, list):
        return Reply(reply.kind, [substitute(item, pattern, replacement) for item in reply.value])
    if isinstance(reply.value, bytes):
        return Reply(reply.kind, re.sub(pattern, replacement, reply.value))
    return reply


def digits(reply):
    return substitute(reply, rb"\d+", b"N")


def version(reply):
    return substitute(reply, rb"\d+\.\d+\.\d+", b"VERSION")


MEASURED = (
    "id addr laddr fd age idle qbuf qbuf-free argv-mem multi-mem rbs rbp obl oll omem tot-mem events".split()
)


def client(reply):
    if isinstance(reply.value, list):
        return Reply(reply.kind, [client(item) for item in reply.value])
    if not isinstance(reply.value, bytes):
        return reply
    text = re.sub(r" lib-name=.*", "", reply.value.decode())
    for field in MEASURED:
        text = re.sub(r"\b(?<!-)%s=\S*" % field, field + "=…", text)
    return Reply(reply.kind, text.encode())


def names(reply):
    if reply.is_error or not isinstance(reply.value, bytes):
        return reply
    return Reply(reply.kind, b" ".join(re.findall(rb"(?<!-)name=\S*", reply.value)))


def slowlog(reply):
    if not isinstance(reply.value, list):
        return reply
    entries = []
    for entry in reply.value:
        number, stamp, duration, words, address, name = entry.value
        entries.append(Reply(entry.kind, [shape(number), shape(stamp), shape(duration), words, shape(address), name]))
    return Reply(reply.kind, entries)


def latency(reply):
    """name → { calls, histogram_usec → { bucket → calls } }, the outer order as well as the buckets left out."""
    if not isinstance(reply.value, list):
        return reply
    commands = []
    for item in pairs(reply).value:
        commands.append(Reply(item.kind, item.value[:3]) if isinstance(item.value, list) else item)
    return Reply(reply.kind, commands)


NOT_IN_REDIS_7_0 = set(b"""inactive active-time nacked-count idmp-duration idmp-maxsize pids-tracked iids-tracked
    iids-added iids-duplicates lag entries-read""".split())


def stream_7_0(reply):
    if not isinstance(reply.value, list):
        return reply
    names = {i for i, item in enumerate(reply.value) if item.kind == "$" and item.value in NOT_IN_REDIS_7_0}
    return Reply(reply.kind, [stream_7_0(item) for i, item in enumerate(reply.value) if i - i % 2 not in names])


INITIAL_IN_REDIS_8 = [(b"idmp-duration", 100), (b"idmp-maxsize", 100), (b"pids-tracked", 0), (b"iids-tracked", 0),
                      (b"iids-added", 0), (b"iids-duplicates", 0), (b"nacked-count", 0)]


def stream_8(reply):
    if not isinstance(reply.value, list):
        return reply
    items = [stream_8(item) for item in reply.value]
    if items and items[0].value in (b"length", b"name"):
        fields = sorted(zip(items[::2], items[1::2]), key=lambda field: field[0].value == b"active-time")
        items = [item for name, value in fields if (name.value, value.value) not in INITIAL_IN_REDIS_8
                 for item in (name, value)]
    return Reply(reply.kind, items)


FUNCTIONS = {
    "stream8": stream_8,
    "stream7": stream_7_0,
    "unordered": unordered,
    "older": older,
    "deep": deep,
    "pairs": pairs,
    "type": type_only,
    "shape": shape,
    "digits": digits,
    "version": version,
    "client": client,
    "names": names,
    "slowlog": slowlog,
    "latency": latency,
}


def as_number(reply):
    if reply.kind == ":":
        return reply.value
    if reply.kind in "$+" and reply.value is not None and re.fullmatch(rb"-?\d+", reply.value):
        return int(reply.value)
    return None


def near(left, right, tolerance):
    if left.kind != right.kind:
        return False
    if isinstance(left.value, list) and isinstance(right.value, list):
        return len(left.value) == len(right.value) and all(
            near(a, b, tolerance) for a, b in zip(left.value, right.value)
        )
    numbers = as_number(left), as_number(right)
    if None in numbers:
        return left == right
    # −1 and −2 mean something of their own.
    return abs(numbers[0] - numbers[1]) <= (tolerance if min(numbers) >= 0 else 0)


def normalised(reply, names):
    for name in names:
        if not name.startswith("near"):
            reply = FUNCTIONS[name](reply)
    return reply


def equal(left, right, names, elapsed_s=0.0):
    """True when two replies are the same under these normalisers; byte for byte when there are none."""
    if right.kind == DIGEST:
        return digest(normalised(left, names)) == right
    if not names and left.raw and right.raw:
        return left.raw == right.raw
    left, right = normalised(left, names), normalised(right, names)
    for name in names:
        if name.startswith("near"):
            tolerance = int(name.removeprefix("near"))
            return near(left, right, tolerance + int(elapsed_s * (1 if tolerance < 10 else 1000)))
    return left == right
