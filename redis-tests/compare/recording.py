"""Recorded replies of Redis and Valkey. x.replies lies beside x.cases:

    == title of a case
    HGETALL h                    the step, as in the case
      2 *[$"f" $"v"]             the reply in RESP2, after the step's normalisers
      3 %[$"f" $"v"]
    HEXPIRETIME h FIELDS 1 f
      = *[:{now+100}]            the reply in all the case's protocols

Braces hold the placeholders of cases.py. A replay fills them with the values of its own run. A long reply without
placeholders is recorded as its digest, `&"…"`; transcript.py prints the reply itself.
"""

import functools
import hashlib
import os
import re
from dataclasses import dataclass

from compare.cases import HERE, NEWER_SOURCES, substitute, unquote
from testbed.resp import Reply, to_bytes

RECORD_COMMAND = "python3 -m compare.record"
DAY_S = 24 * 3600
# A number is taken for a time if it lies this near to the start of the case.
PAST_S, FUTURE_S = 30 * DAY_S, 5 * 365 * DAY_S
ESCAPED = {b"\n": "\\n", b"\r": "\\r", b'"': '\\"', b"\\": "\\\\"}
DIGEST = "&"  # not a RESP type
LONGEST_TEXT = 1000
CONSTANTS = {"nil": None, "true": True, "false": False}


class Placeholders:
    """Writes replies as text, with placeholders for the parts that belong to one run."""

    def __init__(self, values=None, case=None):
        self.values = values or {}
        self.names = {value: name for name, value in self.values.items() if isinstance(value, bytes)}
        written = [int(n) for step in case.steps for n in re.findall(r"\d+", step.text)] if case else []
        self.fixed = {each for n in written for each in (n, n * 1000, n // 1000, n // 1000 + 1)}

    def number(self, digits):
        if digits in self.names:
            return "{%s}" % self.names[digits]
        if digits.isdigit() and len(digits) < 20 and self.values and int(digits) not in self.fixed:
            for name, per_second in (("now", 1), ("nowms", 1000)):
                ahead = int(digits) - self.values[name]
                if -PAST_S * per_second <= ahead <= FUTURE_S * per_second:
                    return "{%s%+d}" % (name, ahead)
        return digits.decode()

    def string(self, data):
        parts = []
        for match in re.finditer(rb"([a-zA-Z])\1{39,}|\b((?:\d+\.){3}\d+:\d+|\d+(?:\.\d+)?)\b|.", data, re.DOTALL):
            if match[1]:
                parts.append("{rep(%s,%d)}" % (match[1].decode(), len(match[0])))
            elif match[2]:
                parts.append(self.number(match[2]))
            elif match[0] in ESCAPED:
                parts.append(ESCAPED[match[0]])
            else:
                is_plain = b" " <= match[0] <= b"~" and match[0] != b"{"
                parts.append(match[0].decode() if is_plain else "\\x%02x" % match[0][0])
        return '"%s"' % "".join(parts)

    def text(self, reply):
        value = reply.value
        if isinstance(value, list):
            return "%s[%s]" % (reply.kind, " ".join(map(self.text, value)))
        if isinstance(value, bytes):
            return reply.kind + self.string(value)
        if value is None or isinstance(value, bool):
            return reply.kind + next(name for name, constant in CONSTANTS.items() if constant is value)
        return reply.kind + self.number(b"%d" % value)


TOKEN = re.compile(r'(\])|(\S)(?:(\[)|"((?:[^"\\]|\\.)*)"|([^\s\]]+))')


def filled(text, values):
    parts = re.split(r"\{([^}]*)\}", text)
    return b"".join(substitute(b"$" + p.encode(), values) if i % 2 else unquote(p) for i, p in enumerate(parts))


def encoded(reply):
    """The bytes that Redis sends for a reply."""
    kind, value = reply.kind.encode(), reply.value
    if isinstance(value, list):
        return b"%s%d\r\n" % (kind, len(value) // (2 if kind in b"%|" else 1)) + b"".join(map(encoded, value))
    if value is None:
        return b"_\r\n" if kind == b"_" else kind + b"-1\r\n"
    if kind in b"$=!":
        return b"%s%d\r\n%s\r\n" % (kind, len(value), value)
    if kind == b"#":
        return b"#t\r\n" if value else b"#f\r\n"
    return kind + to_bytes(value) + b"\r\n"


def digest(reply):
    return Reply(DIGEST, hashlib.sha256(reply.raw or encoded(reply)).hexdigest()[:32].encode())


def parse_reply(text, values=None):
    """The reverse of Placeholders.text(). The result has its bytes, so that a comparison can be exact."""
    open_lists = [[]]
    for closes, kind, opens, string, bare in TOKEN.findall(text):
        if closes:
            open_lists.pop()
        elif opens:
            open_lists[-1].append(Reply(kind, []))
            open_lists.append(open_lists[-1][-1].value)
        elif bare:
            open_lists[-1].append(Reply(kind, CONSTANTS[bare] if bare in CONSTANTS else int(filled(bare, values))))
        else:
            open_lists[-1].append(Reply(kind, filled(string, values)))
    reply = open_lists[0][0]
    reply.raw = encoded(reply)
    return reply


def replies_path(file):
    return os.path.join(HERE, file + ".replies")


def read_lines(path):
    if not os.path.exists(path):
        return []
    with open(path, encoding="utf-8") as lines:
        return [line.rstrip("\n") for line in lines if line.strip() and not line.startswith("#")]


@functools.cache
def read_replies(file):
    """Maps the title of each case to its steps: pairs of the step's text and {"2", "3" or "=": the reply's text}."""
    cases = {}
    for line in read_lines(replies_path(file)):
        if line.startswith("== "):
            steps = cases[line[3:]] = []
        elif line.startswith("  "):
            steps[-1][1][line[2]] = line[4:]
        else:
            steps.append((line, {}))
    return cases


def recorded_replies(case, protocol):
    """The text of each step's reply, or None if the case has changed since it was recorded."""
    steps = read_replies(case.file).get(case.title, [])
    replies = [texts.get(str(protocol), texts.get("=")) for _, texts in steps]
    is_current = [text for text, _ in steps] == [step.text for step in case.steps] and None not in replies
    return replies if is_current else None


def outdated(file):
    return "%s.cases differs from its recording. In redis-tests, run: %s %s.cases" % (file, RECORD_COMMAND, file)


@dataclass
class RecordedCommand:
    """A line of commands.txt. A newer source lists only commands that Redis 7.0 lacks or knows with another arity."""

    name: str
    group: str
    since: str
    info: Reply  # of COMMAND INFO, without the subcommands
    is_new: bool


def commands_path(source):
    return os.path.join(HERE, source, "commands.txt")


@functools.cache
def recorded_commands(source):
    rows = (line.split(" ", 4) for line in read_lines(commands_path(source)))
    return {
        name: RecordedCommand(name, group, since, parse_reply(info), change == "new")
        for name, change, group, since, info in rows
    }


@functools.cache
def newer_commands():
    """Those of the newer sources. Where both have a command, Redis' counts."""
    return {name: row for source in reversed(NEWER_SOURCES) for name, row in recorded_commands(source).items()}
