"""Reads operations.table, sends its request shapes in the background, and checks what became of them."""

import collections
import dataclasses
import itertools
import pathlib
import random
import shlex

from testbed.cluster import APPLIED, REFUSED, UNKNOWN
from testbed.load import Load
from testbed.paths import ROOT
from testbed.resp import encode

MANY_VALUES, TAGS, PIPELINE_DEPTH = 40, 8, 12
BULK_THRESHOLD = 8
USER = ["app", "on", "nopass", "allkeys", "allchannels", "+@all"]


@dataclasses.dataclass
class Entry:
    """A request shape or an action. Each of its lines begins with a keyword."""

    name: str
    lines: list

    def all(self, keyword):
        return [line[1:] for line in self.lines if line[0] == keyword]


def read_table():
    table = collections.defaultdict(list)
    for line in pathlib.Path(ROOT, "redis-tests/operations.table").read_text().splitlines():
        if not (words := shlex.split(line, comments=True)):
            continue
        if words[0] in ("shape", "action"):
            table[words[0]].append(entry := Entry(words[1], []))
        elif line[0] == " ":
            entry.lines.append(words)
        else:
            table[words[0]].append(words[1:])
    return table


TABLE = read_table()


@dataclasses.dataclass
class Request:
    number: int
    shape: Entry = dataclasses.field(repr=False)
    level: str
    option: list
    tags: list
    result: str = UNKNOWN
    is_prepared: bool = False  # `before` or `beside` was acknowledged
    reply: str = ""

    def expand(self, words, token=""):
        values = {"$id": [self.number], "$a": [f"{{{self.tags[0]}}}a{self.number}"], "$token": [token],
                  "$b": [f"{{{self.tags[1]}}}b{self.number}"], "$hot": [f"{{{self.tags[0]}}}hot"],
                  "$many": ["x"] * MANY_VALUES}
        return [each for word in words for each in values.get(word, [word])]

    def preparations(self, keyword):
        return [["CONSISTENCY", self.level, *self.expand(words)] for words in self.shape.all(keyword)]

    def commands(self, token):
        sent = [self.expand(words) for words in self.shape.all("send")]
        block, last = ([["MULTI"], *sent], ["EXEC"]) if len(sent) > 1 else ([], sent[0])
        last = ["CONSISTENCY", self.level, *self.expand(self.option, token), *last]
        return [*self.preparations("before"), *block, last, *map(self.expand, self.shape.all("then"))]

    def note(self, replies):
        self.is_prepared |= bool(self.shape.all("before")) and not replies[0].is_error
        reply = replies[-1 - len(self.shape.all("then"))]
        self.reply = str(reply)
        items = reply.value if isinstance(reply.value, list) else [reply]
        assert len({item.is_error for item in items}) == 1, f"{self.shape.name} is torn: {self}"
        if not items[0].is_error:
            self.result = APPLIED if reply.value else REFUSED
        elif not items[0].value.startswith(b"UNCERTAIN") and b"replicas acknowledged" not in items[0].value:
            self.result = REFUSED

    def reads(self):
        return [self.expand(words) for _, *words in self.shape.all("effect")] + [
            self.expand(words) for words in self.shape.all("keeps")]

    def judge(self, replies, may_be_lost):
        assert not any(reply.is_error for reply in replies), list(map(str, replies))
        counts = [len(reply.value) if isinstance(reply.value, list) else reply.value for reply in replies]
        once = [int(effect[0]) for effect in self.shape.all("effect")]
        effects, kept = counts[:len(once)], counts[len(once):]
        is_split = self.shape.all("split") and self.level != "STRONG" and self.tags[0] != self.tags[1]
        details = f"{self.shape.name} {self} has the effects {counts}"
        assert all(count in (0, whole) for count, whole in zip(effects, once)), "not once: " + details
        assert is_split or all(effects) or not any(effects), "torn: " + details
        assert is_split or self.result != REFUSED or not any(effects), "refused, but there: " + details
        assert may_be_lost or self.result != APPLIED or effects == once, "lost: " + details
        assert may_be_lost or not self.is_prepared or kept in ([], [1]), "lost or doubled: " + details


class ShapeLoad(Load):
    """It assumes that no fault destroys an acknowledged write. The nodes need BULK_THRESHOLD, and the user USER."""

    def __init__(self, nodes, seed, clients=4):
        super().__init__()
        self.requests = []
        self.acknowledged = self.refused = 0
        self._numbers = itertools.count()
        self._first_kept = 0
        self._helper = nodes[0]
        for index in range(clients):
            self.client(nodes, self._send_burst, random.Random(seed + index), first=index, timeout=30, pause_s=0.002,
                        prelude=["AUTH", "app", "any"] if index % 2 else ())

    def _draw(self, draw):
        level, option = draw.choice(["STRONG", "STRONG", "EVENTUAL", "LOCAL"]), draw.choice(TABLE["option"])
        level = "STRONG" if "ID" in option else level
        shapes = [shape for shape in TABLE["shape"] if level == "STRONG" or not shape.all("strong")]
        for shape in draw.choices(shapes, k=draw.choice([1, PIPELINE_DEPTH])):
            tags = [draw.randrange(TAGS)] * 2 if draw.random() < 0.3 else draw.choices(range(TAGS), k=2)
            yield Request(next(self._numbers), shape, level, option, tags)

    def _send_burst(self, connection, draw):
        requests = list(self._draw(draw))
        token = connection.call("CONSISTENCY", "TOKEN").value
        self.requests += requests
        commands = [request.commands(token) for request in requests]
        connection.send_raw(b"".join(encode(*words) for each in commands for words in each))
        for request in requests:
            for words in request.preparations("beside"):
                request.is_prepared = not self._helper.call(*words).is_error
        for request, sent in zip(requests, commands):
            request.note([connection.read() for _ in sent])
            self.acknowledged += request.result == APPLIED
            self.refused += request.result == REFUSED

    def wait_for_more(self, count=150):
        self.wait_for_growth(lambda: [self.acknowledged], count, "acknowledged requests")

    def wait_for_replies(self):
        """Returns the requests that were sent so far, once they are answered."""
        sent = list(self.requests)
        self.wait_until(lambda: all(request.reply for request in sent), "the requests are answered")
        return sent

    def allow_losses(self):
        """The writes that were sent so far may be gone."""
        self._first_kept = next(self._numbers)

    def check(self, server, requests=None):
        """Reads the effects from a Capstan or a Redis. Weak writes must have settled."""
        requests = self.requests if requests is None else requests
        with server.connect() as client:
            for start in range(0, len(requests), 200):
                part = requests[start:start + 200]
                replies = iter(client.pipeline([read for request in part for read in request.reads()]))
                for request in part:
                    request.judge([next(replies) for _ in request.reads()], request.number < self._first_kept)
