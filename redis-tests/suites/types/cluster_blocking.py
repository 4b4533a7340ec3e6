"""Blocking commands in a cluster: it makes no difference at which node a client waits, nor which node leads."""

import collections
import contextlib
import itertools

from testbed.clients.blocked_clients import block, expect, wait_until_blocked
from testbed.cluster import APPLIED, CALM, REFUSED, UNKNOWN, error_word, outcome, strong
from testbed.harness import wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.resp import show

shared = {}
IO_THREADS = 2

REPLY_TIMEOUT_S = 10.0
UNBLOCKED = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(directives=CALM)


def empty_cluster(context):
    """For tests that harm no node."""
    context.require_capstan()
    cluster = shared["cluster"]
    cluster.insist(cluster.nodes[0], "FLUSHALL")
    for node in cluster.nodes:
        wait_until_blocked(node, 0)
    return cluster


@quick
def test_first_come_first_served(context):
    cluster = empty_cluster(context)
    clients = block(cluster.nodes * 3, "BLPOP", "l", "0")
    for number, node in enumerate(cluster.nodes * 2):
        assert node.call("RPUSH", "l", number).value == 1
        expect(clients[number], [b"l", b"%d" % number])
    assert cluster.nodes[1].call("RPUSH", "l", "a", "b", "c", "d").value == 4
    for client, element in zip(clients[6:], (b"a", b"b", b"c")):
        expect(client, [b"l", element])
    assert cluster.nodes[2].call("LRANGE", "l", 0, -1).plain() == [b"d"]


def test_a_chain_of_moves(context):
    cluster = empty_cluster(context)
    clients = [
        block([node], *command)[0]
        for node, command in zip(
            cluster.nodes,
            [("BLMOVE", "a", "b", "LEFT", "LEFT", 0), ("BLMOVE", "b", "c", "LEFT", "LEFT", 0), ("BLPOP", "c", 0)],
        )
    ]
    cluster.nodes[0].call("RPUSH", "a", "x")
    for client, value in zip(clients, (b"x", b"x", [b"c", b"x"])):
        expect(client, value)


def test_time_is_up_on_every_node(context):
    cluster = empty_cluster(context)
    for node in cluster.nodes:
        with node.connect() as client:
            assert client.call("BLPOP", "l", "0.05").raw == b"*-1\r\n"
            assert client.call("BLMOVE", "l", "m", "LEFT", "LEFT", "0.05").raw == b"*-1\r\n"
            assert client.call("RPUSH", "l", "a").value == 1
            assert client.call("LPOP", "l").value == b"a"


def test_client_unblock_on_every_node(context):
    cluster = empty_cluster(context)
    for node in cluster.nodes:
        with node.connect() as client:
            number = client.call("CLIENT", "ID").value
            for reason, answer in (("TIMEOUT", b"*-1\r\n"), ("ERROR", UNBLOCKED)):
                client.send("BLPOP", "l", "0")
                wait_until_blocked(node, 1)
                assert [node.call("CLIENT", "UNBLOCK", number, reason).value for _ in range(2)] == [1, 0]
                assert client.read().raw == answer
                assert [node.call("RPUSH", "l", "a").value, node.call("DEL", "l").value] == [1, 1]


def test_who_is_gone_takes_nothing(context):
    """Also one that is killed; and a node with its clients."""
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    follower, other = cluster.others(leader)
    for node in (leader, follower):
        closed, killed = block([node] * 2, "BLPOP", "l", "0")
        closed.close()
        wait_until_blocked(node, 1)
        assert node.call("CLIENT", "KILL", "TYPE", "normal", "SKIPME", "yes").value >= 1
        assert killed.is_closed()
        assert [node.call("RPUSH", "l", "a").value, node.call("LPOP", "l").value] == [1, b"a"], node
    block([other] * 3, "BLPOP", "l", "0")
    (waits,) = block([follower], "BLPOP", "l", "0")
    other.kill()
    wait_for(lambda: leader.call("CLUSTER", "NODES").value.count(b" connected") == 2, "%s notices" % leader)
    assert follower.call("RPUSH", "l", "b").value == 1
    expect(waits, [b"l", b"b"])


def test_waiting_outlasts_the_timeout_of_commands(context):
    cluster = empty_cluster(context)
    for node in cluster.nodes:
        with node.connect() as client:
            client.send(*strong(1000, "BLPOP", "l", "3"))
            reply = client.read()
            assert reply.raw == b"*-1\r\n", show(reply)


def test_a_repetition_gets_the_same_element(context):
    cluster = empty_cluster(context)
    command = ("CONSISTENCY", "STRONG", "ID", "blocking", "1", "BLPOP", "l", "0")
    (client,) = block(cluster.nodes[:1], *command)
    assert cluster.nodes[1].call("RPUSH", "l", "a", "b").value == 2
    expect(client, [b"l", b"a"])
    for node in cluster.nodes:
        assert node.call(*command).plain() == [b"l", b"a"]


def transfer(cluster, key, node):
    """Until that node leads the key's shard."""

    def moved():
        node.ask("CAPSTAN", "TRANSFER", "0", node.name)
        return cluster.leader_of(key) is node and node.role() == "master"

    wait_for(moved, "%s leads" % node, 30.0, 0.05)


def test_waiting_goes_on_under_another_leader(context):
    cluster = empty_cluster(context)
    clients = block(cluster.nodes * 2, "BLPOP", "l", "0")
    for node in cluster.others(cluster.leader_of("l")):
        transfer(cluster, "l", node)
    for node in cluster.nodes:
        wait_until_blocked(node, 2)
    cluster.insist(cluster.nodes[0], "RPUSH", "l", *range(6))
    assert sorted(client.read().plain()[1] for client in clients) == [b"%d" % number for number in range(6)]


def test_client_unblock_while_leadership_moves(context):
    """The client's command is on its way to the next leader, which has not said yet that it waits there."""
    context.require_capstan()
    # With the default, such a delay can pass for a leader that went silent, and the command's outcome for unknown.
    cluster = context.cluster(directives={"election-timeout": "1000"}, needs=["delay"])
    follower, leader, successor = cluster.nodes
    transfer(cluster, "l", leader)
    client = follower.connect()
    number = client.call("CLIENT", "ID").value
    client.send("BLPOP", "l", "0")
    wait_until_blocked(follower, 1)
    cluster.delay(50)
    leader.ask("CAPSTAN", "TRANSFER", "0", successor.name)
    wait_for(lambda: cluster.leader_of("l") is successor, "%s hears of the next leader" % follower, 30.0, 0.001)
    assert follower.call("CLIENT", "UNBLOCK", number).value == 1
    assert client.read().raw == b"*-1\r\n"


class Queue(Load):
    """Producers and consumers at all nodes of a cluster, who keep book of what they know.

    An element whose push was acknowledged comes out exactly once; but each pop of which nobody knows what became of it
    may have taken one. One whose push was refused never does.
    """

    KEYS = ("queue", "moved")

    def __init__(self, cluster, producers=3, consumers=6):
        super().__init__()
        self.cluster = cluster
        self.numbers = itertools.count()
        self.pushed = {fate: collections.deque() for fate in (APPLIED, REFUSED, UNKNOWN)}
        self.popped = collections.deque()
        self.lost_pops = collections.deque()
        self.errors = collections.Counter()
        self.producers = Load()
        for number in range(producers):
            self.producers.client(cluster.nodes, self.push, first=number, timeout=REPLY_TIMEOUT_S)
        for number in range(consumers):
            self.client(cluster.nodes, self.pop, number, first=number, timeout=REPLY_TIMEOUT_S)

    def push(self, client):
        element, fate = b"%d" % next(self.numbers), UNKNOWN
        try:
            reply = client.call(*strong(1000, "RPUSH", "queue", element))
            fate = outcome(reply)
            self.errors["push " + error_word(reply)] += fate != APPLIED
        finally:
            self.pushed[fate].append(element)
        if fate == REFUSED:
            self.back_off()

    # Of some elements that take a detour only the last part of the way counts.
    def pop(self, client, number):
        command = ("BLPOP", "moved", "queue", "0.3")
        if number % 3 == 0:
            command = ("BLMOVE", "queue", "moved", "LEFT", "RIGHT", "0.3")
        fate, reply = UNKNOWN, None
        try:
            reply = client.call(*command)
            fate = outcome(reply)
            self.errors["pop " + error_word(reply)] += fate != APPLIED
        finally:
            if fate == UNKNOWN:
                self.lost_pops.append(command)
        if fate == REFUSED:
            self.back_off()
        elif fate == APPLIED and command[0] == "BLPOP" and not reply.is_null:
            self.popped.append(reply.value[1].value)

    @contextlib.contextmanager
    def running(self):
        with self:
            with self.producers:
                yield self
            self.wait_until(self.is_empty, "all elements are taken", 0.1)

    def is_empty(self):
        reply = self.cluster.up()[0].ask("EXISTS", *self.KEYS)
        return reply is not None and reply.value == 0

    def wait_for_more(self, count):
        self.wait_for_growth(lambda: [len(self.popped)], count, "elements are taken")

    def summary(self):
        pushed = ["%d pushes %s" % (len(elements), fate) for fate, elements in self.pushed.items()]
        errors = {error: count for error, count in self.errors.items() if count}
        return "%s; %d popped, %d pops unknown; %s" % (
            ", ".join(pushed),
            len(self.popped),
            len(self.lost_pops),
            errors or "no errors",
        )

    def check(self):
        twice = [element for element, count in collections.Counter(self.popped).items() if count > 1]
        assert not twice, "%d came out twice: %s; %s" % (len(twice), twice[:5], self.summary())
        popped = set(self.popped)
        refused = popped & set(self.pushed[REFUSED])
        assert not refused, "%d came out whose push was refused: %s" % (len(refused), list(refused)[:5])
        lost = set(self.pushed[APPLIED]) - popped
        assert len(lost) <= sum(command[0] == "BLPOP" for command in self.lost_pops), "%d are lost: %s; %s" % (
            len(lost),
            list(lost)[:5],
            self.summary(),
        )


def test_nothing_is_lost_when_leaders_are_transferred(context):
    cluster = empty_cluster(context)
    with Queue(cluster).running() as queue:
        queue.wait_for_more(100)
        for node in cluster.nodes * 2:
            transfer(cluster, "queue", node)
            queue.wait_for_more(100)
    queue.check()
    context.note("cluster_blocking: leaders transferred: " + queue.summary())


def test_nothing_is_lost_when_leaders_are_killed(context):
    context.require_capstan()
    cluster = context.cluster()
    with Queue(cluster).running() as queue:
        queue.wait_for_more(100)
        for _ in range(4):
            leader = cluster.wait_for_leader()
            leader.kill()
            queue.wait_for_more(100)
            cluster.start()
            cluster.wait_until_serves()
    queue.check()
    context.note("cluster_blocking: leaders killed: " + queue.summary())


def test_nothing_is_lost_when_leaders_are_paused(context):
    context.require_capstan()
    cluster = context.cluster()
    with Queue(cluster).running() as queue:
        for _ in range(3):
            queue.wait_for_more(100)
            leader = cluster.wait_for_leader()
            leader.pause()
            cluster.wait_for_leader(among=cluster.others(leader))
            leader.resume()
            cluster.wait_until_serves()
    queue.check()
    context.note("cluster_blocking: leaders paused: " + queue.summary())
