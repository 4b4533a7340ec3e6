"""For clients whose own node survives, a lost leader is only a pause: they get no error, and nothing runs twice.

Each case of tests() injects every kind of fault once, or five times with --deep. Requests have the default timeout.
"""

import collections
import contextlib
import functools
import os
import subprocess
import sys

from testbed.clients.exact_clients import ExactClient, expect_reply
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import DEADLINE_S, MAYBE_APPLIED, NOT_APPLIED, fields, local
from testbed.harness import free_port, info, wait_for
from testbed.load import Load
from testbed.marks import quick_among
from testbed.network.namespaces import Namespaces
from testbed.nodes.links import cut_link, view, wait_until_linked
from testbed.paths import APPLICATIONS
from testbed.releases.protocol_versions import wait_for_version
from testbed.resp import encode

STALL_TIMEOUT = 0

WITHOUT_DEEP = ["pool_on_four_shards", "pipelined_transactions_publish_once_on_four_shards",
                "pool_without_a_replica_on_one_shard", "ioredis_on_one_shard", "job_queues_on_four_shards"]


def kill(_cluster, leader, _survivor):
    leader.kill()


def freeze(_cluster, leader, _survivor):
    leader.pause()


def cut_off(cluster, leader, _survivor):
    cluster.isolate(leader)


def power_off(cluster, leader, _survivor):
    """No peer sees the connections close. The page cache survives: only the simulator loses unsynced writes."""
    leader.pause()
    cluster.isolate(leader)
    leader.kill()


def reset_link(cluster, leader, survivor):
    """Resets the TCP connections between the two nodes. The leader stays, and they reconnect at once."""
    cluster.network.nodes[survivor.name].run("ss", "--kill", "--tcp", "dst", leader.host)


class Clients(Load):
    """The clients at the surviving node."""

    def __init__(self, node, cleanup):
        super().__init__()
        self.node, self.cleanup = node, cleanup
        self.steps = {}
        self.final_checks = []

    def add(self, name, step):
        """Adds a thread that calls step(1), step(2) and so on."""
        def count():
            step(self.steps[name] + 1)
            self.steps[name] += 1

        self.steps[name] = 0
        self.repeat(count, pause_s=0.001)

    def add_program(self, name, command, batch):
        """The program reads lines of `batch` numbers, and prints them doubled."""
        url, pipe = "redis://%s:%d" % (self.node.host, self.node.port), subprocess.PIPE
        program = subprocess.Popen([*command, url], stdin=pipe, stdout=pipe, text=True)
        self.cleanup.callback(program.wait)
        self.cleanup.callback(program.kill)

        def step(n):
            numbers = range(n * batch, (n + 1) * batch)
            print(*numbers, file=program.stdin, flush=True)
            line = program.stdout.readline()
            assert line.split() == [str(2 * each) for each in numbers], f"{name} printed {line!r} for {numbers}"

        def finish():
            program.communicate(timeout=self.deadline_s)
            assert program.returncode == 0, name + " failed"

        self.add(name, step)
        self.final_checks.append(finish)

    def summary(self):
        return f"steps: {self.steps}"

    def wait_for_progress(self):
        """Waits until each client has finished its current step and a whole new one."""
        self.wait_for_growth(self.steps.values, 2, "steps of each client")
        # A job framework may hide an error by retrying, but the node counts it.
        counts = info(self.node, "errorstats")
        assert not any("errorstat_" + word in counts for word in NOT_APPLIED + MAYBE_APPLIED), counts


def pool(clients):
    def connect(name, shard):
        return clients.cleanup.enter_context(contextlib.closing(ExactClient(clients.node, name, shard)))

    def wake(waiter):
        waiter.expect((("RPUSH", waiter.a, "first", "second"), 2))
        expect_reply(waiter.other, ("BLPOP", waiter.a, 0), [waiter.a, b"first"])
        waiter.expect((("LPOP", waiter.a), b"second"))

    for shard in range(4):
        for workload in ExactClient.WORKLOADS:
            name = f"{workload}{shard}"
            clients.add(name, getattr(connect(name, shard), workload))
        waiter = connect("waiter", shard)  # stays blocked through all faults
        waiter.other.send("BLPOP", waiter.a, 0)
        clients.final_checks.append(functools.partial(wake, waiter))


def ioredis(clients):
    install_node_packages()
    clients.add_program("ioredis", ["node", os.path.join(NODE, "ioredis_callers.mjs")], 200)


def job_queues(clients):
    install_node_packages()
    clients.add_program("BullMQ", ["node", os.path.join(NODE, "bullmq_queue.mjs")], 5)
    clients.add_program("Sidekiq", ["ruby", os.path.join(APPLICATIONS, "sidekiq_queue.rb")], 5)
    clients.add_program("Celery", [sys.executable, os.path.join(APPLICATIONS, "celery_queue.py")], 3)


def start_cluster(context, nodes, shards):
    """Returns the cluster, the node with the fewest replicas, and the other replicas of each shard to be harmed."""
    cluster = context.cluster(nodes, {"shards": shards}, replicas=3, start=False)
    for node in cluster.nodes:
        node.directives["http-port"] = free_port()
    cluster.start().place_leaders()
    wait_for_version(cluster)
    replicas = {row["shard"]: [cluster[name] for name in row["target"]] for row in cluster.map("n1")["shards"]}
    survivor = min(cluster.nodes, key=lambda node: sum(node in group for group in replicas.values()))
    remote = {shard: group for shard, group in replicas.items() if survivor not in group}
    return cluster, survivor, {shard: [node for node in group if node is not survivor]
                               for shard, group in (remote or replicas).items()}


def leader_among(candidates, shard, survivor):
    """Returns the shard's leader if it is a candidate, and otherwise requests a transfer."""
    name = next(row["leader"] for row in map(fields, survivor.call("CAPSTAN", "SHARDS").plain()) if row["id"] == shard)
    leader = next((node for node in candidates if node.name == name), None)
    if leader is None:
        candidates[0].ask("CAPSTAN", "TRANSFER", shard, candidates[0].name)
    return leader


def repair(cluster, victim, survivor):
    """Unlike Cluster.mend(), it sends the survivor no command that could fail."""
    cluster.heal()
    if victim.is_paused:
        victim.resume()
    cluster.launch()
    wait_for(lambda: "relay" not in view(survivor, victim), "the link is direct", DEADLINE_S, 0.05)
    wait_until_linked(cluster)
    cluster.wait_until_serves(victim)


def lose_leaders(name, add_clients, nodes, shards, context):
    if name not in WITHOUT_DEEP:
        context.require_deep()
    cluster, survivor, candidates = start_cluster(context, nodes, shards)
    kinds = [kill, freeze, cut_off, power_off, cut_link] + [reset_link] * (cluster.network.kind == Namespaces.kind)
    faults = [fault for _ in range(5 if context.deep else 1) for fault in context.random.sample(kinds, len(kinds))]
    with contextlib.ExitStack() as cleanup:
        clients = Clients(survivor, cleanup)
        add_clients(clients)
        assert survivor.call("CONFIG", "RESETSTAT").value == b"OK"
        with clients, cleanup:  # the programs end first, so that no thread waits for a stuck one
            clients.wait_for_progress()
            for number, fault in enumerate(faults, 1):
                shard = context.random.choice(list(candidates))
                find_leader = functools.partial(leader_among, candidates[shard], shard, survivor)
                wait_for(find_leader, "another node leads", DEADLINE_S, 0.05)
                clients.wait_for_progress()
                leader = wait_for(find_leader, "another node still leads", DEADLINE_S, 0.05)
                print(f"fault {number}: {fault.__name__}: {leader}, leader of shard {shard}; clients at {survivor}")
                fault(cluster, leader, survivor)
                clients.wait_for_progress()
                repair(cluster, leader, survivor)
            clients.wait_for_progress()
            clients.stop()
            for check in clients.final_checks:
                check()
    context.note(f"lost_leaders/{name}: {len(faults)} faults, {sum(clients.steps.values())} steps")


@quick_among("pool_on_one_shard")
def tests(_context):
    for case, add_clients, nodes in (("pool", pool, 3), ("pool_without_a_replica", pool, 4), ("ioredis", ioredis, 3),
                                     ("job_queues", job_queues, 3)):
        for name, shards in ((case + "_on_one_shard", 1), (case + "_on_four_shards", 4)):
            yield name, functools.partial(lose_leaders, name, add_clients, nodes, shards)


def expect_each_message_once(context, shards, depth):
    """Celery stores a result with such a transaction, and its caller waits only for the message."""
    cluster, survivor, candidates = start_cluster(context, 3, shards)
    published = []
    with survivor.connect() as subscriber, survivor.connect() as publisher:
        def publish():
            keys = [b"%d" % (len(published) + number) for number in range(depth)]
            commands = [command for key in keys
                        for command in (("MULTI",), ("SET", key, 1), ("PUBLISH", "results", key), ("EXEC",))]
            for reply in publisher.pipeline(commands):
                assert not reply.is_error, reply
            published.extend(keys)

        subscriber.call("SUBSCRIBE", "results")
        with Load().repeat(publish) as load:
            for number in range(20 if context.deep else 6):
                find_leader = functools.partial(leader_among, candidates[number % shards], number % shards, survivor)
                leader = wait_for(find_leader, "another node leads", DEADLINE_S, 0.05)
                load.wait_for_growth(lambda: [len(published)], 20, "transactions")
                leader.kill()
                load.wait_for_growth(lambda: [len(published)], 20, "transactions")
                repair(cluster, leader, survivor)
        publisher.call("PUBLISH", "results", "end")
        received = list(iter(lambda: subscriber.read().plain()[2], b"end"))
    counts = collections.Counter(received)
    wrong = {key: counts[key] for key in published if counts[key] != 1}
    assert not wrong, f"messages and their numbers of deliveries: {wrong}"
    assert received == published, f"out of order: {[pair for pair in zip(received, published) if len(set(pair)) > 1]}"


def test_transactions_publish_once(context):
    expect_each_message_once(context, shards=1, depth=1)


def test_pipelined_transactions_publish_once_on_four_shards(context):
    expect_each_message_once(context, shards=4, depth=8)


def test_reads_survive_the_deletion_of_their_keys(context):
    """The answers are stuck when the leader dies. The last list is too large for the log."""
    cluster = context.cluster(3, {"follower-reads": "no"})
    leader = cluster.settle()
    follower, third = cluster.others(leader)
    lists = {b"list:%d" % n: [b"%02d" % n * 1000] for n in range(100)} | {b"large": [b"x" * 600_000] * 2}
    with follower.connect() as client:
        client.pipeline([("RPUSH", key, *elements) for key, elements in lists.items()])
        cluster.one_way(leader, follower)
        commands = [("LRANGE", key, 0, -1) for key in lists] + [("DEL", key) for key in lists]
        client.send_raw(b"".join(encode(*command) for command in commands))
        wait_for(lambda: third.call(*local("EXISTS", "list:99")).value == 0, "the deletions commit", DEADLINE_S)
        leader.kill()
        cluster.heal()
        replies = [client.read() for _ in commands]
    errors = [reply for reply in replies if reply.is_error]
    assert not errors, (len(errors), errors[0])
    assert [reply.plain() for reply in replies] == [*lists.values()] + [1] * len(lists)
