"""Replays what Java, .NET and Go libraries decide from a node's roles. Debian and npm have none of them."""

import contextlib
import itertools
import socket
import subprocess
import threading

from testbed.clients.client_ports import (REDIRECT, SENTINEL, agreed_leaders, call, cluster_with_ports, connect, fields,
                                          hand_over, settle)
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.resp import Closed

STALL_TIMEOUT = 0

STACK_EXCHANGE = ("CLIENT", "SETINFO", "lib-name", "SE.Redis")
SLOTS = 16384


def setup(context):
    context.require_capstan()


def is_primary(connection):
    return b"role:master" in connection.call("INFO", "replication").value


def introduced(connection):
    assert connection.call(*STACK_EXCHANGE).value == b"OK"
    return connection


def is_closed(connection):
    try:
        connection.call("PING")
        return False
    except (Closed, OSError):
        return True


# -- StackExchange.Redis reads a node's role when it connects, and then once a minute ---------------------------------


@quick
def test_stack_exchange_learns_of_a_promotion_by_reconnecting(context):
    cluster = cluster_with_ports(context, {"io-threads": 2})
    (leader,) = settle(cluster)
    promoted, other = cluster.others(leader)
    with contextlib.ExitStack() as stack:
        told, elsewhere, subscriber = (stack.enter_context(introduced(connect(node, REDIRECT)))
                                       for node in (promoted, other, promoted))
        stranger = stack.enter_context(connect(promoted, REDIRECT))
        assert not any(map(is_primary, (told, elsewhere, stranger)))
        leader.kill()
        successor = wait_for(lambda: agreed_leaders(cluster), "a new leader", DEADLINE_S)[0]
        if successor is other:
            told, elsewhere = elsewhere, told
        wait_for(lambda: is_closed(told), "the new leader closes the connection", DEADLINE_S, 0.2)
        with introduced(connect(successor, REDIRECT)) as again:
            wait_for(lambda: is_primary(again), "it says that it is the primary", DEADLINE_S)
        assert not any(map(is_closed, (elsewhere, subscriber, stranger)))


def test_stack_exchange_as_a_subscriber_is_asked_before_its_connection_is_closed(context):
    cluster = cluster_with_ports(context)
    promoted = cluster.others(settle(cluster)[0])[0]
    request = [b"message", b"__Booksleeve_MasterChanged", b"*"]
    with connect(promoted, REDIRECT, protocol=3) as obeying, connect(promoted, REDIRECT, protocol=3) as ignoring:
        for client in (obeying, ignoring):
            introduced(client).call("SUBSCRIBE", "news")
            assert not is_primary(client)
        hand_over(cluster, promoted)
        assert obeying.read().plain() == request
        obeying.send("INFO", "replication")
        with contextlib.suppress(Closed):
            while True:
                assert ignoring.read().plain() == request
        assert promoted.call("PUBLISH", "news", "x").value >= 1
        while obeying.read().plain() != [b"message", b"news", b"x"]:
            pass


def test_stack_exchange_loses_no_reply_when_a_busy_connection_is_closed(context):
    cluster = cluster_with_ports(context, {"reported-primary": "leader"})
    promoted = cluster.others(settle(cluster)[0])[0]
    with introduced(promoted.connect()) as busy:
        assert not is_primary(busy)
        replies = []

        def send():
            with contextlib.suppress(OSError):
                for _ in range(2_000_000):
                    busy.socket.sendall(b"INCR n\r\n" * 20)

        def read():
            with contextlib.suppress(Closed):
                while True:
                    replies.append(busy.read().value)

        sender, reader = threading.Thread(target=send), threading.Thread(target=read)
        for thread in (sender, reader):
            thread.start()
        try:
            wait_for(lambda: replies, "the connection is busy", DEADLINE_S)
            hand_over(cluster, promoted)
            wait_for(lambda: not reader.is_alive(), "the connection is closed", DEADLINE_S)
        finally:
            busy.socket.shutdown(socket.SHUT_RDWR)
            sender.join()
            reader.join()
    assert replies == list(range(1, int(promoted.call("GET", "n").value) + 1))


def test_stack_exchange_keeps_its_connection_during_a_transaction(context):
    cluster = cluster_with_ports(context, {"reported-primary": "leader"})
    promoted = cluster.others(settle(cluster)[0])[0]
    with introduced(promoted.connect()) as watching, introduced(promoted.connect()) as idle:
        assert not is_primary(watching) and not is_primary(idle)
        assert watching.pipeline([("MULTI",), ("SET", "k", 1)])[-1].value == b"QUEUED"
        hand_over(cluster, promoted)
        wait_for(lambda: is_closed(idle), "the idle connection is closed", DEADLINE_S, 0.2)
        assert watching.call("EXEC").plain() == [b"OK"]
        wait_for(lambda: is_closed(watching), "the other one follows", DEADLINE_S, 0.2)


def test_stack_exchange_finds_a_primary_on_a_cut_off_node_that_serves_its_level(context):
    cluster = cluster_with_ports(context)
    node = settle(cluster)[0]
    for other in cluster.others(node):
        other.kill()

    def is_primary_at(*level):
        with introduced(node.connect()) as client:
            assert client.call("CONSISTENCY", *level).value == b"OK"
            reported = is_primary(client)
            return reported if reported == (client.call("ROLE").plain()[0] == b"master") else None

    wait_for(lambda: node.role() == "slave" and is_primary_at("STRONG") is False, "it steps down", DEADLINE_S)
    for level, serves in ((["LOCAL"], True), (["EVENTUAL", "R", 1, "W", 1], True), (["EVENTUAL"], False),
                          (["LOCAL", "W", 2], False)):
        assert is_primary_at(*level) is serves, level
        assert node.call("CONSISTENCY", *level, "TIMEOUT", 300, "INCR", "n").is_error != serves, level
    assert node.call("CONFIG", "SET", "min-replicas-to-write", 1).value == b"OK"
    assert is_primary_at("LOCAL") is False


def test_stack_exchange_sees_one_primary_through_sentinel(context):
    """It connects to the master and the replicas that SENTINEL names, and believes their INFO."""
    cluster = cluster_with_ports(context, {"io-threads": 2})
    leader = settle(cluster)[0]
    sentinel = cluster.others(leader)[0]

    def primaries():
        ports = [call(sentinel, SENTINEL, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", "capstan").plain()[1]]
        ports += [fields(row)["port"] for row in call(sentinel, SENTINEL, "SENTINEL", "REPLICAS", "capstan").plain()]
        found = []
        for node in cluster.up():
            with introduced(node.connect()) as client:
                if b"%d" % node.port in ports and is_primary(client):
                    found.append(node)
        return found

    def all_are_primaries():
        with contextlib.ExitStack() as stack:
            return all(is_primary(stack.enter_context(introduced(node.connect()))) for node in cluster.up())

    assert all_are_primaries()
    with connect(sentinel, SENTINEL):  # the library stays connected to the one sentinel that it was given
        wait_for(lambda: primaries() == [leader], "the leader is the only primary", DEADLINE_S)
        leader.kill()
        successor = wait_for(lambda: agreed_leaders(cluster), "a new leader", DEADLINE_S)[0]
        wait_for(lambda: primaries() == [successor], "its successor is the only primary", DEADLINE_S)
    wait_for(all_are_primaries, "a host that does not use Sentinel can write at any node", DEADLINE_S)


# -- Redisson reads at every replica without the flag `fail` ----------------------------------------------------------


def flags_of(node, seen_by):
    lines = [line.split() for line in call(seen_by, REDIRECT, "CLUSTER", "NODES").value.decode().splitlines()]
    return next(set(line[2].split(",")) for line in lines if ":%d@" % node.directives[REDIRECT] in line[1])


def test_redisson_stops_reading_at_a_dead_follower(context):
    cluster = cluster_with_ports(context)
    leader = settle(cluster)[0]
    dead, other = cluster.others(leader)
    dead.kill()
    for node in (leader, other):
        wait_for(lambda: flags_of(dead, node) == {"slave", "fail"}, "%s says that it has failed" % node, DEADLINE_S)
    other.kill()
    wait_for(lambda: "fail?" in flags_of(dead, leader), "a node without a majority is not sure", DEADLINE_S)
    for node in (dead, other):
        node.start()
    wait_for(lambda: not {"fail", "fail?"} & flags_of(dead, leader), "it is back", DEADLINE_S)


# -- Lettuce fails a command whose slot has no owner in its map -------------------------------------------------------


def owned_slots(client):
    """By CLUSTER NODES, SLOTS and SHARDS."""
    nodes, slots, shards = client.pipeline([("CLUSTER", name) for name in ("NODES", "SLOTS", "SHARDS")])
    in_nodes = [[int(end) for end in word.split("-")] for line in map(str.split, nodes.value.decode().splitlines())
                if "master" in line[2] for word in line[8:]]
    in_shards = [shard["slots"][i:i + 2] for shard in map(fields, shards.plain())
                 if [fields(node)["role"] for node in shard["nodes"]].count(b"master") == 1
                 for i in range(0, len(shard["slots"]), 2)]
    return [sorted(itertools.chain(*(range(ends[0], ends[-1] + 1) for ends in ranges)))
            for ranges in (in_nodes, [row[:2] for row in slots.plain()], in_shards)]


def test_lettuce_gets_a_whole_map_from_a_node_that_has_just_started(context):
    """Alone, the node stays in the state that otherwise lasts a moment."""
    cluster = context.cluster(5, {**CALM, "shards": 6})
    cluster.settle()
    cluster.kill_all()
    for node in cluster.nodes:
        with node.start().connect() as client:
            assert owned_slots(client) == [list(range(SLOTS))] * 3, node


# -- rueidis turns tracking on wherever it connects -------------------------------------------------------------------


def test_the_sentinel_port_takes_handshakes_and_reveals_no_key(context):
    server = context.server({SENTINEL: free_port(), "protected-mode": "no"})
    with connect(server, SENTINEL, protocol=3) as client:
        handshake = [("CLIENT", "TRACKING", "ON", "OPTIN"), ("CLIENT", "TRACKING", "OFF"), ("CLIENT", "NO-TOUCH", "ON"),
                     ("CLIENT", "NO-EVICT", "ON"), ("CLIENT", "CAPA", "redirect"),
                     ("CLIENT", "TRACKING", "ON", "BCAST"), ("CLIENT", "SETINFO", "LIB-NAME", "rueidis")]
        assert [reply.value for reply in client.pipeline(handshake)] == [b"OK"] * len(handshake)
        assert client.call("CLIENT", "TRACKING", "ON", "PREFIX", "a").is_error
        with server.connect(protocol=3) as tracked:
            assert tracked.call("CLIENT", "TRACKING", "ON", "BCAST").value == b"OK"
            server.call("SET", "secret", 1)
            assert b"secret" in tracked.read().raw
        assert client.call("PING").value == b"PONG"
        assert client.call("CLIENT", "KILL", "TYPE", "normal").is_error


# -- a sentinel.conf ---------------------------------------------------------------------------------------------------


def check_config(context, *arguments):
    program = context.server(start=False).program
    return subprocess.run([program, "--check-config", *arguments], capture_output=True, text=True, check=False)


def test_a_master_that_is_no_node_gives_a_warning(context):
    nodes = ["--cluster", "me", "n1", "--cluster", "node", "n1", "127.0.0.1:7001", "--cluster", "node", "n2",
             "192.0.2.2:7001", "--port", "7001"]
    for more, master, warns in ((["--port", "26379"], "127.0.0.1 6379", True), ([], "192.0.2.1 6379", True),
                                ([], "127.0.0.1 6379", False), ([], "localhost 6379", False),
                                (nodes, "192.0.2.2 7001", False), (nodes, "192.0.2.2 6379", True),
                                (nodes, "192.0.2.3 7001", True)):
        done = check_config(context, *more, "--sentinel", "monitor", "mymaster", *master.split(), "2")
        assert done.returncode == 0, done.stderr
        assert ("`sentinel monitor` names" in done.stderr and "capstan-admin import" in done.stderr) == warns, master
    done = check_config(context, "--sentinel")
    assert done.returncode != 0 and "sentinel monitor" in done.stderr and "capstan-admin import" in done.stderr
