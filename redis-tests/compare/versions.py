"""How Redis 7.2 to 8.8 differ from Redis 7.0, for tests that compare Capstan with a running redis-server.

Capstan answers the commands of Redis 7.0 as that version does, but follows Redis 7.4 in the text of numbers and in
creating consumers. A test allows for these two with shared_with_7_0(), and for the others only if is_newer() is true.
The recorded cases pin Capstan's side of each difference.
"""

import functools
import re
import subprocess
from typing import Any

from compare.normalise import stream_8
from testbed.harness import Server
from testbed.resp import Reply

# Pairs of a newer text and its wording in Redis 7.0.
REWORDED = [
    (rb"(ERR unknown command '[^\r\n]*')(?=\r\n|$)", rb"\1, with args beginning with: "),
    (rb"NOPERM No permissions to access a key",
     rb"NOPERM this user has no permissions to access one of the keys used as arguments"),
    (rb"^User \S+ has no permissions", rb"This user has no permissions"),
    (rb",subexpiry=0", rb""),
    (rb"sentinel_total_tilt:0\r\n", rb""),
    (rb"^g\$lshzxetdn?", rb"A"),  # in notify-keyspace-events, the A of Redis 8.8 also stands for arrays
]
# Redis 7.0 has fewer consumers to report.
CONSUMER_EVENTS = {b"xgroup-createconsumer", b"xgroup-delconsumer"}
# Commands whose ACL categories have changed.
IN_OTHER_CATEGORIES = {"wait"}
# Redis 8.8 waits for more input instead of sending these errors.
DELAYED_PROTOCOL_ERRORS = {b"too big bulk count string"}
# Redis 8.8 refuses the encoding that older versions and Capstan give this entry of sample_data.fill().
DISPUTED_STREAM_ENTRY = ("stream:long", "32769-1")


@functools.cache
def version_of(program: str) -> tuple[int, ...]:
    text = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
    return tuple(map(int, re.findall(r" v=(\d+)\.(\d+)", text)[0]))


def is_newer(server: Server) -> bool:
    """True for a Redis or Valkey server after Redis 7.0."""
    return server.is_redis and version_of(server.program) > (7, 0)


def loads_streams_of_wrong_length(server: Server) -> bool:
    return version_of(server.program) <= (8, 0)


def replicas_lose_field_ttls(server: Server) -> bool:
    """Redis 8.0.2 sends HINCRBYFLOAT to its replicas as HSET, which removes the field's TTL there."""
    return (7, 4) <= version_of(server.program) <= (8, 0)


def as_dumped(source: Server, value: Any) -> Any:
    """Removes the `active-time` of consumers that `source` created. Capstan's DUMP has the format of Redis 7.0."""
    if isinstance(value, dict):
        return {key: as_dumped(source, item) for key, item in value.items()}
    if isinstance(value, (list, tuple)) and is_newer(source):
        return [as_dumped(source, item) for name, item in zip([None, *value], value) if name != b"active-time"]
    return value


def in_older_words(server: Server, value: Any) -> Any:
    """Rewords the bytes in a plain reply of `server` as Redis 7.0 has them."""
    if isinstance(value, list):
        return [in_older_words(server, item) for item in value]
    if isinstance(value, bytes) and is_newer(server):
        for pattern, replacement in REWORDED:
            value = re.sub(pattern, replacement, value)
    return value


def with_number_format(reply: Reply, number_format: bytes) -> Reply:
    if isinstance(reply.value, list):
        return Reply(reply.kind, [with_number_format(item, number_format) for item in reply.value])
    if isinstance(reply.value, bytes) and re.fullmatch(rb"-?(\d+\.\d+|\d+(\.\d+)?e[+-]\d+|\d{17,})", reply.value):
        return Reply(reply.kind, number_format % float(reply.value))
    return reply


def without_empty_consumers(reply: Reply) -> Reply:
    """Removes from a reply of XINFO the consumers without pending entries, and the numbers of consumers."""
    if not isinstance(reply.value, list):
        return reply
    items = []
    for before, item in zip([None, *reply.value], reply.value):
        fields = [each.value for each in item.value] if isinstance(item.value, list) else []
        pairs = [*zip(fields[::2], fields[1::2])]
        if (b"pel-count", 0) in pairs and b"seen-time" in fields or (b"pending", 0) in pairs and b"idle" in fields:
            continue
        is_count = item.kind == ":" and before is not None and before.value == b"consumers"
        items.append(Reply(":", 0) if is_count else without_empty_consumers(item))
    return Reply(reply.kind, items)


def has_scores(command: list[Any]) -> bool:
    return str(command[0]).startswith(("Z", "BZ"))


def shared_with_7_0(command: list[Any], reply: Reply) -> Reply:
    """Redis 7.0 prints scores with 17 digits, and creates no consumer for a read or claim that gets nothing."""
    if has_scores(command) and not reply.is_error:
        return with_number_format(reply, b"%.17g")
    if command[:2] == ["XGROUP", "CREATECONSUMER"] and reply.kind == ":":
        return Reply(":", 0)
    return without_empty_consumers(reply) if command[0] == "XINFO" else reply


def common_part(command: list[Any], reply: Reply) -> Reply:
    """Removes from a reply the details on which Capstan and a newer server disagree."""
    if reply.is_error:
        return Reply(reply.kind, b"ERR Unbalanced") if reply.value.startswith(b"ERR Unbalanced") else reply
    # Newer servers do not always find the fewest digits of a score, and Redis 8 also shortens coordinates.
    if has_scores(command) or command[0].startswith("GEO"):
        return with_number_format(reply, b"%.17g" if has_scores(command) else b"%.17f")
    return stream_8(reply) if command[0] == "XINFO" else reply


def is_mishandled(command: list[Any]) -> bool:
    """Redis 8.8 can take a huge index of LSET for a valid one, and then changes an element."""
    return command[0] == "LSET" and any(re.fullmatch(r"-?\d{10,}", str(word)) for word in command[2:3])


def is_refused_earlier(command: list[Any], older: Reply, newer: Reply) -> bool:
    """Newer versions check the arguments of these commands first, also if the key is missing or of another type."""
    about_the_key = older.value in (0, -1) or older.is_error and older.value.startswith(b"WRONGTYPE")
    about_arguments = newer.value in (b"ERR syntax error", b"ERR value is not an integer or out of range")
    return command[0] in ("BITCOUNT", "BITPOS") and about_the_key and about_arguments


def reconciled(server: Server, command: list[Any], queued: list[list[Any]], ours: Reply,
               theirs: Reply) -> tuple[Reply, Reply]:
    """The replies of Capstan and of `server`, without the known differences. An EXEC runs the `queued` commands."""
    if not server.is_redis:
        return ours, theirs
    if command[0] == "EXEC" and ours.kind == theirs.kind == "*" and ours.value and theirs.value:
        if len(ours.value) == len(theirs.value) == len(queued):
            pairs = [reconciled(server, each, [], *replies) for each, *replies in zip(queued, ours.value, theirs.value)]
            return Reply("*", [pair[0] for pair in pairs]), Reply("*", [pair[1] for pair in pairs])
    if not is_newer(server):
        return shared_with_7_0(command, ours), shared_with_7_0(command, theirs)
    if is_refused_earlier(command, ours, theirs):
        return ours, ours
    return common_part(command, ours), common_part(command, theirs)
