"""Clients that record a history of STRONG commands, and the check that it is linearizable."""

import collections
import itertools
import math
import time

from testbed.checkers.command_model import COLLECTIONS, on_collections, send, whole
from testbed.checkers.linearizability import Operation, check, record, shortest, show
from testbed.cluster import APPLIED, REFUSED, outcome, strong
from testbed.load import Load, NextNode

REPLY_TIMEOUT_S = 3.0
COMMAND_TIMEOUT_MS = 1000
CLIENTS = 6
COMMANDS = 60  # of each client, in each part of a round
MOVES_ON = 0.2  # of the refused; or all might wait at the same few nodes, where the last faults have driven them


def keys_of_round(number, names=("register", "counter", "log", "left", "right", "a", "b")):
    return {name: "%s:{round %d}" % (name, number) for name in names}


class Client:
    """Sends one command after the other, and records its history."""

    tokens = itertools.count(1)

    def __init__(self, load, number, random):
        self.load = load
        self.random = random
        self.number = number
        self.begun = self.acknowledged = 0
        self.history = []  # Operations
        self.refused = []  # commands
        self.seen = b"0"  # in the register
        self.latest = collections.deque(maxlen=4)  # what it did last, for who asks why nothing goes on

    def command(self):
        keys = keys_of_round(self.load.round)
        value = b"%d" % next(self.tokens)
        if self.random.random() < 0.5:
            return on_collections(self.random, keys_of_round(self.load.round, COLLECTIONS).get, value)
        return self.random.choice(
            [
                ("GET", keys["register"]),
                ("GET", keys["register"]),
                ("SET", keys["register"], value),
                ("SET", keys["register"], value, "IFEQ", self.seen),
                ("GET", keys["counter"]),
                ("INCR", keys["counter"]),
                ("GET", keys["log"]),
                ("APPEND", keys["log"], value + b","),
                ("MSET", keys["left"], value, keys["right"], value),
                ("MGET", keys["left"], keys["right"]),
                ("MULTI", ("INCR", keys["a"]), ("SET", keys["b"], value), ("GET", keys["a"])),
                ("MULTI", ("GET", keys["b"]), ("GET", keys["a"])),
            ]
        )

    def __str__(self):
        return "client %d, %d of %d begun: %s" % (self.number, self.begun, self.load.allowed, "; ".join(self.latest))

    def one(self, connection):
        if self.begun >= self.load.allowed:
            return self.load.back_off()
        command = self.command()
        self.begun += 1
        self.latest.append("%s at %s" % (command[0], connection.peer))
        reply = record(self.history, self.number, command, lambda: send(connection, command))
        self.latest[-1] += ": %s" % reply
        fate = outcome(reply)
        self.acknowledged += fate == APPLIED
        if fate == REFUSED:
            self.refused.append(command)
            self.load.back_off()
            if self.random.random() < MOVES_ON:
                raise NextNode
        if fate == APPLIED and command[0] == "GET" and command[1].startswith("register"):
            self.seen = reply.value or b"0"


class HistoryLoad(Load):
    """The clients, and what they may do: so many commands each, on the keys of the round."""

    def __init__(self, cluster, random):
        super().__init__()
        self.round = 0
        self.allowed = 0
        self.clients = [Client(self, number + 1, type(random)(random.random())) for number in range(CLIENTS)]
        level = strong(COMMAND_TIMEOUT_MS)
        for number, client in enumerate(self.clients):
            self.client(cluster.nodes, client.one, first=number, timeout=REPLY_TIMEOUT_S, prelude=level)

    def summary(self):
        return "\n".join(map(str, self.clients))

    def acknowledged(self):
        return sum(client.acknowledged for client in self.clients)

    def allow_more(self):
        begun = max(client.begun for client in self.clients)
        self.allowed = COMMANDS + (begun if self.allowed == math.inf else self.allowed)

    def allow_all(self):
        """So that they are busy, however long it takes what comes next to come."""
        self.allowed = math.inf

    def wait_for_more(self, what):
        """Until more commands than a single client may send have succeeded."""
        goal = self.acknowledged() + COMMANDS
        self.allow_more()
        self.wait_until(lambda: self.acknowledged() >= goal, "%d commands succeed %s" % (COMMANDS, what))

    def history(self):
        return [operation for client in self.clients for operation in client.history]


def last_reads(cluster, rounds):
    """What is there in the end, as operations of one more client, through one node after the other."""
    operations = []
    nodes = itertools.cycle(cluster.nodes)
    for number in range(1, rounds + 1):
        keys = list(keys_of_round(number).values())
        begin = time.monotonic()
        reply = cluster.insist(next(nodes), *strong(5000, "MGET", *keys))
        end = time.monotonic()
        for key, value in zip(keys, reply.plain()):
            operations.append(Operation(0, begin, end, ("GET", key), value))
        for key in keys_of_round(number, COLLECTIONS).values():
            begin = time.monotonic()
            reply = cluster.insist(next(nodes), *strong(5000, *whole(key)))
            operations.append(Operation(0, begin, time.monotonic(), whole(key), reply.plain()))
    return operations


def expect_linearizable(history, context, story):
    broken = check(history)
    if broken:
        part = shortest(broken)
        text = "not linearizable (seed %d); the last of %d commands:\n%s" % (context.seed, len(part), show(part[-30:]))
        raise AssertionError(text + "\n" + "\n".join(story))
