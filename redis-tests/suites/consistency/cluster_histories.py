"""What clients at all nodes saw while nodes were killed, stopped and cut off is linearizable (model, "Levels": STRONG).

A command that was refused (TRYAGAIN, CLUSTERDOWN, OVERLOADED) did not happen; one that answered UNCERTAIN or nothing at
all may have happened at any time since, or never. Each round of a fault and its end has keys of its own, so that what
is not known of one round does not make the search through the next one long.
"""

import collections
import itertools
import math
import time

from testbed.checkers.command_model import COLLECTIONS, is_read, on_collections, send, whole
from testbed.checkers.linearizability import NEVER, Operation, check, record, shortest, show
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


# -- what goes wrong -------------------------------------------------------------------------------------------------


def kill_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    node.kill()
    return node


def kill_one(cluster, random):
    node = random.choice(cluster.nodes)
    node.kill()
    return node


def kill_all(cluster, random):
    del random
    cluster.kill_all()
    cluster.start()
    return cluster.nodes


def restart_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    node.restart()
    return node


def stop_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    node.pause()
    return node


def stop_one(cluster, random):
    node = random.choice(cluster.nodes)
    node.pause()
    return node


def isolate_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    cluster.isolate(node)
    return node


def cut_minority(cluster, random):
    minority = random.sample(cluster.nodes, (len(cluster.nodes) - 1) // 2)
    cluster.partition(minority, cluster.others(*minority))
    return minority


def cut_one_way(cluster, random):
    source, target = random.sample(cluster.nodes, 2)
    cluster.one_way(source, target)
    return "from %s to %s" % (source, target)


def deafen_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    for other in cluster.others(node):
        cluster.one_way(other, node)
    return node


def bridge(cluster, random):
    middle = random.choice(cluster.nodes)
    cluster.bridge(middle)
    return middle


def lose_packets(cluster, random):
    percent = random.choice([2, 5, 10])
    cluster.loss(percent)
    return "%d %%" % percent


def isolate_and_kill(cluster, random):
    """The one that is cut off dies before it can tell what it had accepted."""
    del random
    node = cluster.wait_for_leader()
    cluster.isolate(node)
    node.kill()
    return node


FAULTS = [
    kill_leader,
    stop_leader,
    isolate_leader,
    kill_all,
    cut_minority,
    bridge,
    deafen_leader,
    restart_leader,
    stop_one,
    cut_one_way,
    isolate_and_kill,
    lose_packets,
    kill_one,
]


def torment(context, cluster, rounds):
    """Rounds of faults under load; the load, whose history is complete, and the story."""
    story, faults = [], []
    with HistoryLoad(cluster, context.random) as load:
        try:
            for load.round in range(1, rounds + 1):
                faults = faults or context.random.sample(FAULTS, len(FAULTS))
                fault = faults.pop()
                load.wait_for_more("before the fault")
                story.append("round %d: %s" % (load.round, fault.__name__))
                load.allow_all()
                story[-1] += " %s" % fault(cluster, context.random)
                load.wait_for_more("in spite of %s" % fault.__name__)
                load.allow_more()
                cluster.mend()
                load.wait_for_more("after %s" % fault.__name__)
                cluster.wait_until_serves()
        except Exception as failure:
            raise AssertionError("%s\nseed %d\n%s" % (failure, context.seed, "\n".join(story[-20:]))) from failure
    return load, story


# -- what has to hold ------------------------------------------------------------------------------------------------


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


def expect_acknowledged(load, final):
    """Every acknowledged INCR and APPEND is there once, every refused one is not, any other one at most once."""
    values = {operation.command[1]: operation.reply for operation in final}
    for key in [key for key in values if key.startswith("log")]:
        found = (values[key] or b"").split(b",")[:-1]
        assert len(found) == len(set(found)), "twice in %s: %s" % (key, found)
        appended = [o for o in load.history() if o.command[:2] == ("APPEND", key)]
        acknowledged = {o.command[2][:-1] for o in appended if o.end != NEVER}
        possible = {o.command[2][:-1] for o in appended}
        assert acknowledged <= set(found), "lost from %s: %s" % (key, sorted(acknowledged - set(found)))
        assert set(found) <= possible, "not refused in %s: %s" % (key, sorted(set(found) - possible))
    for key in [key for key in values if key.startswith("counter")]:
        ends = [o.end for o in load.history() if o.command == ("INCR", key)]
        least, count = sum(end != NEVER for end in ends), int(values[key] or 0)
        assert least <= count <= len(ends), "%s is %d after %d to %d increments" % (key, count, least, len(ends))


def expect_elements(load, final):
    """Every element pushed to a list was popped once or is still there; only pops without a reply may have more."""
    for left in [operation for operation in final if operation.command[1].startswith("list:")]:
        key = left.command[1]
        changes = [o for o in load.history() if o.command[1] == key and not is_read(o.command)]
        pushed = {o.command[2]: o.end != NEVER for o in changes if o.command[0] in ("LPUSH", "RPUSH")}
        pops = [o for o in changes if o.command[0] in ("LPOP", "RPOP")]
        found = left.reply + [o.reply for o in pops if o.end != NEVER and o.reply is not None]
        assert len(found) == len(set(found)), "twice in %s: %s" % (key, sorted(found))
        assert set(found) <= set(pushed), "not refused in %s: %s" % (key, sorted(set(found) - set(pushed)))
        lost = [element for element, acknowledged in pushed.items() if acknowledged and element not in found]
        unknown = sum(o.end == NEVER for o in pops)
        assert len(lost) <= unknown, "lost from %s with %d pops unknown: %s" % (key, unknown, lost)


def expect_linearizable(history, context, story):
    broken = check(history)
    if broken:
        part = shortest(broken)
        text = "not linearizable (seed %d); the last of %d commands:\n%s" % (context.seed, len(part), show(part[-30:]))
        raise AssertionError(text + "\n" + "\n".join(story))


def run(context, rounds, nodes=3, directives=(), replicas=None):
    cluster = context.cluster(nodes, directives, replicas=replicas)
    load, story = torment(context, cluster, rounds)
    final = last_reads(cluster, rounds)
    expect_acknowledged(load, final)
    expect_elements(load, final)
    expect_linearizable(load.history() + final, context, story)
    cluster.wait_converged()
    unknown = sum(operation.end == NEVER for operation in load.history())
    refused = sum(len(client.refused) for client in load.clients)
    context.note(
        "cluster_histories: %d nodes on %s, %d rounds: %d commands, %d refused, %d unknown"
        % (nodes, cluster.network.kind, rounds, len(load.history()), refused, unknown)
    )
    for line in story:
        context.note("  " + line)


def test_three_nodes(context):
    run(context, rounds=200 if context.deep else len(FAULTS))


def test_five_nodes(context):
    run(context, rounds=100 if context.deep else 6, nodes=5)


def test_several_shards(context):
    run(context, rounds=50 if context.deep else 4, directives={"shards": "4", "io-threads": "2"})


def test_nodes_without_a_replica(context):
    """Each shard is on three of five nodes: the others' clients are served, too."""
    run(context, rounds=50 if context.deep else 4, nodes=5, replicas=3, directives={"shards": "8", "io-threads": "2"})
