"""STRONG commands are linearizable beside weak writes to the same values, under kills, partitions and clock skew."""

import collections
import itertools
import os
import random
import threading
import time

from testbed.checkers.linearizability import NEVER
from testbed.checkers.mixed_register import INCREMENT_BITS, Access, is_linearizable
from testbed.cluster import NOT_APPLIED, error_word, local
from testbed.load import Load, NextNode
from testbed.marks import quick
from testbed.nodes import faults
from testbed.nodes.conflicts import exchange_writes
from testbed.releases.protocol_versions import wait_for_version
from testbed.resp import show

IO_THREADS = 2

WEAK_LEVELS = [("LOCAL",), ("EVENTUAL", "W", 1)] * 4 + [("EVENTUAL",)]  # quorum writes stall in a minority
FAULTS = {
    3: [faults.kill_leader, faults.isolate_leader, faults.bridge, faults.kill_one],
    5: [faults.cut_minority, faults.kill_leader],
}
SKEWS_MS = [0, 300, -300, 5000, -5000]  # within max-clock-skew, and beyond it
STRONG_CLIENTS = 3
COMMANDS_PER_STEP = 250  # acknowledged at STRONG
MAX_COMMANDS = 30_000  # of one client, in one round
PAUSE_S = 0.002  # after a weak write, so that STRONG commands get their share of each value

# How each type reads, assigns, deletes and increments a number.
TYPES = [
    ("GET {key}", "SET {key} {n}", "DEL {key}", "INCRBY {key} {n}"),
    ("MGET {key}", "SET {key} {n} EX 9999", "DEL {key}", "INCRBY {key} {n}"),
    ("HVALS {key}", "HSET {key} f {n}", "HDEL {key} f", "HINCRBY {key} f {n}"),
    ("ZRANGE {key} 0 -1 WITHSCORES", "ZADD {key} {n} m", "ZREM {key} m", "ZINCRBY {key} {n} m"),
]
READ, ASSIGN, DELETE, ADD = range(4)


def number_in(reply):
    value = reply.plain()
    return int((value[-1] if value and isinstance(value, list) else value) or 0)


class Register:
    def __init__(self, number):
        self.key = "register:%d" % number
        self.commands = TYPES[number % len(TYPES)]
        self.only_adds = number % 5 == 4
        self.assignments = self.increments = 0
        self.history = []
        self.acknowledged_adds = []

    def command(self, action, operand=0):
        return self.commands[action].format(key=self.key, n=operand).split()

    def draw(self, dice, is_strong):
        action = dice.choice([READ] * 5 * is_strong + ([ADD] if self.only_adds else [ASSIGN, DELETE, ADD]))
        if action == ADD:
            self.increments += 1
            return ADD, 1 << self.increments - 1
        self.assignments += action == ASSIGN
        return action, self.assignments << INCREMENT_BITS if action == ASSIGN else 0

    def record(self, action, operand, begin, reply):
        """`reply` is None unless a STRONG command was acknowledged."""
        end = time.monotonic() if reply else NEVER
        if action in (ASSIGN, DELETE):
            self.history.append(Access(begin, end, assigns=operand))
        elif reply or action == ADD:
            self.history.append(Access(begin, end, number_in(reply) - operand if reply else None, adds=operand))


class RegisterLoad(Load):
    """One weak client per node and a few STRONG ones. They share a register until its increments are used up."""

    def __init__(self, cluster, dice, rounds):
        super().__init__()
        self.registers = [Register(0)]
        self.acknowledged = collections.Counter()
        self.lock = threading.Lock()
        plans = [([node], WEAK_LEVELS) for node in cluster.nodes] + [(cluster.nodes, [("STRONG",)])] * STRONG_CLIENTS
        for number, (nodes, levels) in enumerate(plans):
            budget = itertools.repeat(True, MAX_COMMANDS * rounds)
            self.client(nodes, self.send_one, levels, budget, random.Random(dice.random()), first=number, timeout=3.0)

    def send_one(self, client, levels, budget, dice):
        if not next(budget, False):
            return self.stopping.wait()
        level = dice.choice(levels)
        is_strong = level[0] == "STRONG"
        with self.lock:
            if self.registers[-1].increments == INCREMENT_BITS:
                self.registers.append(Register(len(self.registers)))
            register = self.registers[-1]
            action, operand = register.draw(dice, is_strong)
        begin, reply, error = time.monotonic(), None, "UNCERTAIN"
        try:
            reply = client.call("CONSISTENCY", *level, "TIMEOUT", 500, *register.command(action, operand))
            error = error_word(reply)
        finally:
            if error not in NOT_APPLIED:
                register.record(action, operand, begin, reply if is_strong and not error else None)
        assert error in ("", "UNCERTAIN", *NOT_APPLIED), show(reply)
        with self.lock:
            self.acknowledged[level[0]] += not error
        if action == ADD and not error:
            register.acknowledged_adds.append(operand)
        if not is_strong:
            self.stopping.wait(dice.choice([0, 2 * PAUSE_S]))
        if error:
            self.back_off()
            raise NextNode

    def wait_for_progress(self, when):
        self.wait_for_growth(lambda: [self.acknowledged["STRONG"]], COMMANDS_PER_STEP, "STRONG commands " + when)


def skew_clocks(context, cluster):
    library = os.path.abspath(os.path.join(context.build, "bin", "libredis-tests-clock-skew.so"))
    if not os.path.exists(library):
        return context.note("cluster_mixed_histories: no clock skew without " + library)
    for node, skew_ms in zip(cluster.nodes, context.random.sample(SKEWS_MS, len(SKEWS_MS))):
        node.environment = {"LD_PRELOAD": library, "CLOCK_SKEW_MS": str(skew_ms)}


def expect_skewed_clocks(cluster):
    """A node far from an agreeing majority follows that instead: see the suite wrong_clocks."""
    skews_ms = {node: int(node.environment.get("CLOCK_SKEW_MS", 0)) for node in cluster.nodes}
    agreeing = [node for node in cluster.nodes if abs(skews_ms[node]) < 1000]
    for node in agreeing if 2 * len(agreeing) > len(cluster.nodes) else cluster.nodes:
        before = time.time()
        seconds, microseconds = map(int, node.call("TIME").plain())
        unskewed = seconds + microseconds / 1e6 - skews_ms[node] / 1000
        assert before - 0.1 <= unskewed <= time.time() + 0.1, (node, unskewed - before)


def expect_sound_registers(cluster, registers):
    exchange_writes(cluster, cluster.nodes)
    for register in registers:
        read = register.command(READ)
        replicas = {number_in(cluster.insist(node, *local(*read))) for node in cluster.nodes}
        register.record(READ, 0, time.monotonic(), cluster.insist(cluster.nodes[0], *read))
        final = register.history[-1].saw
        assert replicas == {final}, "%s is %d, but replicas hold %s" % (register.key, final, replicas)
        assert is_linearizable(register.history), "%s:\n%s" % (read, "\n".join(map(str, register.history)))
        lost = sum(register.acknowledged_adds) & ~final
        assert not (register.only_adds and lost), "%s lost the increments %#x" % (register.key, lost)


def run(context, nodes):
    cluster = context.cluster(nodes, start=False)
    skew_clocks(context, cluster)
    wait_for_version(cluster.start())
    expect_skewed_clocks(cluster)
    plan = context.random.choices(faults.FAULTS, k=30) if context.deep else FAULTS[nodes]
    with RegisterLoad(cluster, context.random, len(plan)) as load:
        for fault in plan:
            load.wait_for_progress("before " + fault.__name__)
            fault(cluster, context.random)
            load.wait_for_progress("during " + fault.__name__)
            cluster.mend()
    assert all(load.acknowledged[level[0]] for level in WEAK_LEVELS), load.acknowledged
    expect_sound_registers(cluster, load.registers)
    context.note("cluster_mixed_histories: %d nodes, acknowledged %s" % (nodes, dict(load.acknowledged)))


@quick
def test_the_checker_rejects_values_that_return(_context):
    a, b = 1 << INCREMENT_BITS, 2 << INCREMENT_BITS
    writes = [Access(0, 1, assigns=a), Access(0, NEVER, assigns=b), Access(0, NEVER, assigns=0)]
    writes += [Access(0, NEVER, adds=1), Access(0, NEVER, adds=2), Access(99, NEVER, adds=4)]

    def accepts(*values):
        return is_linearizable(writes + [Access(2 + n, 2.5 + n, saw=value) for n, value in enumerate(values)])

    assert accepts(a, a + 1, b, 0, 2) and accepts(3, b)
    for values in [(a, b, a), (3, 1), (1, b + 1), (0, b, 0), (a + 4,)]:
        assert not accepts(*values), values


def test_three_nodes(context):
    run(context, 3)


def test_five_nodes(context):
    run(context, 5)
