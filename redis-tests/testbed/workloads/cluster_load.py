"""Writers on all nodes of a cluster that keep book of what was acknowledged, refused, and is not known.

Each write is a SET of a key of its own. In the end every acknowledged one has to be there, and no refused one. Readers
see to it that nobody reads what is older than what was acknowledged before.
"""

import collections
import itertools
import random

from testbed.cluster import APPLIED, KEYS_PER_READ, REFUSED, UNKNOWN, error_word, outcome, strong
from testbed.load import Load, NextNode

COMMAND_TIMEOUT_MS = 1000
MOVES_ON = 0.2  # of the refused: or all might wait at nodes that cannot serve


class Book(Load):
    """Several writers and what they know:

    with Book(nodes) as book:
        book.wait_for_more(100)
    book.check(cluster)
    """

    numbers = itertools.count(1)  # of the keys, which no two books share

    def __init__(self, nodes, writers=6, timeout_ms=COMMAND_TIMEOUT_MS):
        super().__init__()
        self.keys = {fate: collections.deque() for fate in (APPLIED, REFUSED, UNKNOWN)}
        self.errors = collections.Counter()
        level = strong(timeout_ms)
        for number in range(writers):
            self.client(nodes, self.write, random.Random(number), first=number, prelude=level)

    def write(self, client, draw):
        key, fate = "w:%d" % next(self.numbers), UNKNOWN
        try:
            reply = client.call("SET", key, key)
            fate = outcome(reply)
            if fate != APPLIED:
                self.errors[error_word(reply)] += 1
                self.back_off()
        finally:
            self.keys[fate].append(key)
        if fate == REFUSED and draw.random() < MOVES_ON:
            raise NextNode

    def wait_for_more(self, count):
        self.wait_for_growth(lambda: [len(self.keys[APPLIED])], count, "writes are acknowledged")

    def check(self, cluster):
        """Compares with what STRONG reads through every node see, once the writers have stopped."""
        for fate, there in ((APPLIED, True), (REFUSED, False)):
            keys = list(self.keys[fate])
            for number, first in enumerate(range(0, len(keys), KEYS_PER_READ)):
                part = keys[first : first + KEYS_PER_READ]
                node = cluster.up()[number % len(cluster.up())]
                values = cluster.insist(node, *strong(5000, "MGET", *part)).plain()
                wrong = [(k, v) for k, v in zip(part, values) if v != (k.encode() if there else None)]
                assert not wrong, "%d of the writes that were %s: %s" % (len(wrong), fate, wrong[:5])

    def summary(self):
        counts = ["%d %s" % (len(keys), fate) for fate, keys in self.keys.items()]
        return "%s; errors %s" % (", ".join(counts), dict(self.errors) or "none")


class Readers(Load):
    """A reader at every node: what it reads is never older than the last version acknowledged before it asked."""

    KEY = "readers:version"
    deadline_s = 30.0

    def __init__(self, cluster):
        super().__init__()
        self.cluster = cluster
        self.acknowledged = 0
        self.served = collections.Counter()
        self.write(cluster.wait_for_leader())
        for node in cluster.nodes:
            self.client([node], self.read, node)

    def write(self, node):
        """The next version, through this node."""
        self.cluster.insist(node, *strong(COMMAND_TIMEOUT_MS, "SET", self.KEY, self.acknowledged + 1))
        self.acknowledged += 1

    def wait_until_read(self, *nodes):
        """Until the last version was read at each of these nodes."""
        self.wait_for_growth(lambda: [self.served[node] for node in nodes], 2, "STRONG reads at %s" % (nodes,))

    def read(self, client, node):
        floor = self.acknowledged
        reply = client.call(*strong(COMMAND_TIMEOUT_MS, "GET", self.KEY))
        if outcome(reply) == APPLIED:
            seen = int(reply.value or 0)
            assert seen >= floor, "%s reads version %d after %d was acknowledged" % (node, seen, floor)
            self.served[node] += 1
        else:
            self.back_off()


def fill(node, count, bytes_each, keys):
    """Writes so many values through the node, over and over to the same keys; each until it is acknowledged."""
    value = "x" * bytes_each
    with node.connect() as client:
        for first in range(0, count, 200):
            commands = [["SET", "k%d" % (n % keys), "%d:%s" % (n, value)] for n in range(first, first + 200)]
            while commands:  # leadership may move meanwhile
                replies = client.pipeline(commands)
                commands = [command for command, reply in zip(commands, replies) if outcome(reply) != APPLIED]


def transferring(cluster):
    """The leadership moves all the time."""
    turns = itertools.cycle(cluster.nodes)

    def move():
        if (node := next(turns)).is_up():
            cluster.nodes[0].ask("CAPSTAN", "TRANSFER", "0", node.name)

    return Load().repeat(move, pause_s=0.05)
