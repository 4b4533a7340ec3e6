"""Siblings, policies and merges on real processes. All scenarios of conflicts.scenarios share two partitions."""

import fnmatch
import functools
import os
import time

from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import wait_for
from testbed.marks import quick_among
from testbed.nodes.conflicts import conflict_cluster, exchange_writes, next_timestamp
from testbed.nodes.links import wait_for_links
from testbed.releases.protocol_versions import wait_for_version

STALL_TIMEOUT = 0

SCENARIOS = os.path.join(os.path.dirname(__file__), "..", "..", "conflicts.scenarios")
PHASES = ("connected", "A is cut off", "B is cut off", "healed")
PAIRS = [number for number in range(1000, 6000) for _ in range(2)]


def as_text(value):
    if isinstance(value, list):
        return "(%s)" % " ".join(as_text(item) for item in value)
    return "nil" if value is None else value.decode("latin-1") if isinstance(value, bytes) else str(value)


class Scenario:
    def __init__(self, name, policy="lww"):
        self.name = name
        self.keys = ["%s:%s:%d" % (policy, name, number) for number in (1, 2)]
        self.words = {"k": self.keys[:1], "k2": self.keys[1:], "$pairs": PAIRS, "$context": ["unset"]}
        self.lines = {phase: [] for phase in PHASES}
        self.failures = []

    def send(self, client, text):
        commands = [[w for word in part.split() for w in self.words.get(word, [word])] for part in text.split(" ; ")]
        reply = client.pipeline(commands if len(commands) == 1 else [["MULTI"], *commands, ["EXEC"]])[-1]
        if commands[0][0] != "SIBLINGS" or "FIELDS" in commands[0] or reply.is_error:
            return reply, reply.plain()
        token, siblings = reply.plain()
        self.words["$context"] = [token]
        return reply, [value for value, _, _ in siblings]

    def play(self, phase, clients):
        for line in self.lines[phase]:
            text, _, wanted = line[2:].partition(" => ")
            reply, value = self.send(clients[line[0]], text)
            if not fnmatch.fnmatchcase(as_text(value), wanted) if wanted else reply.is_error:
                self.failures.append("%s: got %.200s" % (line, as_text(value)))
            next_timestamp()

    def check(self, context):
        play_all(context)
        assert not self.failures, "\n".join(self.failures)


@functools.cache
def scenarios():
    found = []
    with open(SCENARIOS, encoding="utf-8") as file:
        for line in map(str.strip, file):
            if line.startswith("== "):
                found.append(Scenario(*line.split()[1:]))
                phase = PHASES[0]
            elif line.startswith("-- "):
                phase = line[3:]
            elif line and not line.startswith("#"):
                found[-1].lines[phase].append(line)
    return found


def expect_equal_replicas_after_restarts(cluster):
    def versions(node, scenario):
        return tuple(node.call(*local("VERSION", key)).value for key in scenario.keys)

    before = {scenario: {versions(node, scenario) for node in cluster.nodes} for scenario in scenarios()}
    cluster.nodes[0].terminate()  # reads its rows back; the others replay their journals
    cluster.kill_all()
    exchange_writes(cluster.start(), cluster.nodes)
    for scenario in scenarios():
        after = {versions(node, scenario) for node in cluster.nodes}
        if len(before[scenario] | after) > 1:
            scenario.failures.append("replicas differ: %s, after restarts %s" % (before[scenario], after))


def play_phases(context):
    cluster, leader, a, b = conflict_cluster(context)
    with leader.connect() as at_leader, a.connect() as at_a, b.connect() as at_b:
        for client in (at_a, at_b):
            assert not client.call("CONSISTENCY", "LOCAL", "TIMEOUT", 2000).is_error
        for phase, connected in zip(PHASES, (cluster.nodes, [leader, b], [leader, a], cluster.nodes)):
            cluster.partition(connected)
            exchange_writes(cluster, connected)
            wait_for_links(connected)
            for scenario in scenarios():
                scenario.play(phase, {"S": at_leader, "A": at_a, "B": at_b})
            exchange_writes(cluster, connected)
    expect_equal_replicas_after_restarts(cluster)


runs = []


def play_all(context):
    """Plays the scenarios once, within the first test that is selected."""
    context.require_capstan()
    if not runs:
        runs.append("started")
        play_phases(context)
        runs.append("finished")
    assert "finished" in runs, "the scenarios could not be played: see the first failure"


@quick_among("resolve_replaces_exactly_the_listed_siblings")
def tests(_context):
    return [(scenario.name, scenario.check) for scenario in scenarios()]


def test_stored_siblings_keep_their_writers_and_follow_a_new_policy(context):
    cluster, leader, a, _ = conflict_cluster(context)
    assert leader.call("ZADD", "z", 5, "other", *PAIRS).value == 5001
    cluster.isolate(a)
    begin_ms = int(time.time() * 1000)
    assert a.call(*local("ZADD", "z", 9, "m")).value == 1
    next_timestamp()
    assert cluster.insist(leader, "ZADD", "z", 1, "m").value == 1
    end_ms = time.time() * 1000
    cluster.heal()
    exchange_writes(cluster, cluster.nodes)
    a.restart()
    _, (weak, strong) = cluster.insist(a, *local("SIBLINGS", "z", "FIELD", "m")).plain()
    assert (weak[0], len(weak[1]), strong[:2]) == (b"9", 16, [b"1", b"strong"]), (weak, strong)
    assert begin_ms <= weak[2] < strong[2] <= end_ms, (weak, strong)
    assert a.call(*local("ZRANGE", "z", 0, 1)).plain() == [b"m", b"other"]
    assert not a.call("CONFIG", "SET", "resolve", "z max").is_error
    assert a.call(*local("ZRANGE", "z", 0, 1)).plain() == [b"other", b"m"]


def test_an_intersection_passes_by_the_siblings_of_other_members(context):
    cluster, leader, a, _ = conflict_cluster(context)
    for key in ("{z}1", "{z}2"):
        assert cluster.insist(leader, "ZADD", key, *PAIRS[:400]).value == 200
    cluster.isolate(a)
    assert a.call(*local("ZADD", "{z}2", 9, "m")).value == 1
    assert cluster.insist(leader, "ZADD", "{z}2", 1, "m").value == 1
    cluster.heal()
    exchange_writes(cluster, cluster.nodes)
    assert not a.call("CONFIG", "SET", "resolve", "{z}2 manual").is_error
    assert a.call(*local("ZSCORE", "{z}2", "m")).is_error
    assert a.call(*local("ZINTERCARD", 2, "{z}1", "{z}2")).value == 200
    assert a.call(*local("ZDIFF", 2, "{z}1", "{z}2")).plain() == []


def test_refused_moves_keep_siblings(context):
    cluster = context.cluster(directives={**CALM, "shards": 3})
    node, other, _ = cluster.nodes
    wait_for_version(cluster)
    cluster.insist(node, "MSET", "{a}up", 1, "{b}up", 1, "{c}up", 1)
    cluster.isolate(other)
    for writer in (node, other):
        for key in ("{a}s", "{a}t", "{b}t"):
            cluster.insist(writer, *local("SET", key, writer.name, "EX", 7200))
        cluster.insist(writer, *local("HSET", "{c}h", "f", writer.name))
    cluster.heal()

    def sibling_counts():
        targets = ("{a}s", "{a}t", "{b}t", "{c}h FIELD f")
        return [len(cluster.insist(node, "SIBLINGS", *target.split()).plain()[1]) for target in targets]

    wait_for(lambda: sibling_counts() == [2] * 4, "the leaders have all siblings", DEADLINE_S)
    with node.connect() as client:
        client.pipeline([["SELECT", 1], ["MSET", "{a}s", 1, "{b}other", 1]])
    for line, wanted in (("RENAMENX {a}s {a}t", "0"), ("RENAMENX {a}s {b}t", "0"), ("RENAMENX {c}h {b}t", "0"),
                         ("COPY {a}s {a}t", "0"), ("COPY {a}s {c}h", "0"), ("COPY {a}s {b}other DB 1", "0"),
                         ("MOVE {a}s 1", "0"), ("MSETNX {a}s 1 {b}t 1", "0"), ("RENAME {a}none {c}h", "ERR no such"),
                         ("COPY {a}s {b}new DB 16", "ERR DB index"), ("COPY {a}s {b}new DB", "ERR syntax"),
                         ("SUNIONSTORE {b}new {a}s", "WRONGTYPE"), ("SORT {a}s STORE {b}new", "WRONGTYPE"),
                         ("ZUNIONSTORE {b}new 2 {a}s {c}h", "WRONGTYPE"), ("BITOP NO {b}new {a}s", "ERR syntax"),
                         ("SMOVE {a}s {c}h x", "WRONGTYPE"), ("RPOPLPUSH {c}h {b}t", "WRONGTYPE")):
        assert as_text(node.call(*line.split()).value).startswith(wanted), line
        assert sibling_counts() == [2] * 4, line
    assert node.call("COPY", "{a}s", "{b}t", "DB", 1).value == 1
    wait_for(lambda: sorted(sibling_counts()) == [1, 2, 2, 2], "a successful copy decides its source", DEADLINE_S)
