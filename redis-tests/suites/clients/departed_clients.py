"""Clients that close their connection, or repeat a pipeline, cause no extra effects."""

import socket

from testbed.cluster import CALM, DEADLINE_S, error_word, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.resp import encode

IO_THREADS = 2


def wait_for_clients(node, name, count):
    with node.connect() as client:
        wait_for(lambda: int(info(client, "clients")[name]) == count, "%s is %d" % (name, count), DEADLINE_S)


def expect_nothing_behind_a_blocked_command(node):
    for waits, increments in ((False, 1), (True, 1), (True, 20000)):
        with node.connect() as client:
            client.call("PING")
            client.send_raw(encode("BLPOP", "l", 0) + encode("INCR", "n") * increments)
            if waits:
                wait_for_clients(node, "blocked_clients", 1)
        wait_for_clients(node, "connected_clients", 1)
        assert node.call("GET", "n").is_null, (waits, increments)


def expect_no_element_for_a_closed_client(node):
    """The server finds the end of one connection and the push of another in the same loop iteration."""
    with node.connect() as pusher, node.connect() as client:
        pusher.call("DEL", "l")
        client.send("BLPOP", "l", 0)
        wait_for_clients(node, "blocked_clients", 1)
        node.pause()
        client.close()
        pusher.send("RPUSH", "l", "a")
        node.resume()
        assert pusher.read().value == 1
        assert pusher.call("LPOP", "l").value == b"a"


def expect_send_and_close_to_work(node):
    node.call("DEL", "sent")
    with node.connect() as client:
        client.send_raw(encode("CLIENT", "REPLY", "OFF") + encode("INCR", "sent") * 2000)
    wait_for(lambda: node.call("GET", "sent").value == b"2000", "all commands have run", DEADLINE_S)


def expect_answers_after_a_half_close(node):
    """An XREAD without BLOCK waits in the leader's queue behind a long read."""
    node.call("DEL", "long", "stream")
    node.call("RPUSH", "long", *range(50000))
    node.call("XADD", "stream", "1-1", "f", "v")
    with node.connect() as client:
        client.send_raw(encode("LRANGE", "long", 0, -1) + encode("XREAD", "STREAMS", "stream", 0))
        client.socket.shutdown(socket.SHUT_WR)
        assert len(client.read().value) == 50000
        assert client.read().plain() == [[b"stream", [[b"1-1", [b"f", b"v"]]]]]


def expect_no_reply_after_a_half_close(node):
    node.call("XGROUP", "CREATE", "empty", "g", "$", "MKSTREAM")
    for line in ("BLPOP none 0", "BRPOP none 100", "BLMOVE none to LEFT LEFT 0", "BRPOPLPUSH none to 0",
                 "BLMPOP 0 1 none LEFT", "BZPOPMIN none 0", "BZPOPMAX none 0", "BZMPOP 0 1 none MIN",
                 "XREAD BLOCK 0 STREAMS empty $", "XREADGROUP GROUP g c BLOCK 0 STREAMS empty >"):
        for protocol, waits in ((2, False), (3, True)):
            with node.connect(protocol) as client:
                client.send_raw(encode("ECHO", "before") + encode(*line.split()) + encode("ECHO", "behind"))
                assert client.read().value == b"before"
                if waits:
                    wait_for_clients(node, "blocked_clients", 1)
                client.socket.shutdown(socket.SHUT_WR)
                assert not client.buffer and client.socket.recv(100) == b"", line


def expect_a_closed_pipeline_to_run(node):
    """Its replies reset the connection, while its later commands still wait for the earlier ones."""
    node.call("DEL", "sent")
    with node.connect() as client:
        client.send_raw((encode("INCR", "sent") + encode("PUBLISH", "channel", "x")) * 50)
    wait_for(lambda: node.call("GET", "sent").value == b"50", "all commands have run", DEADLINE_S)


@quick
def test_a_half_close_ends_a_blocked_command_as_in_redis(context):
    for server in (context.reference_server(), context.server({"io-threads": "2"})):
        expect_no_reply_after_a_half_close(server)


def test_on_one_node(context):
    server = context.server({"io-threads": "2"})
    expect_nothing_behind_a_blocked_command(server)
    expect_send_and_close_to_work(server)
    server.call("CLIENT", "PAUSE", 600000, "WRITE")
    with server.connect() as client:
        client.call("PING")
        client.send("INCR", "n")
    wait_for_clients(server, "connected_clients", 1)
    server.call("CLIENT", "UNPAUSE")
    assert server.call("GET", "n").is_null


def test_at_the_leader_and_through_a_follower(context):
    cluster = context.cluster(directives={**CALM, "io-threads": "1"})
    leader = cluster.settle()
    cluster.wait_until_serves()
    for node in (leader, cluster.others(leader)[0]):
        expect_nothing_behind_a_blocked_command(node)
        expect_no_element_for_a_closed_client(node)
        expect_send_and_close_to_work(node)
        expect_answers_after_a_half_close(node)
        expect_no_reply_after_a_half_close(node)
        expect_a_closed_pipeline_to_run(node)


def node_without_a_leader(context):
    cluster = context.cluster(directives={"strong-timeout": "60000"})
    node = cluster.others(cluster.settle())[0]
    cluster.wait_converged()
    for other in cluster.others(node):
        other.kill()
    wait_for(lambda: error_word(node.call(*strong(50, "GET", "n"))) == "CLUSTERDOWN", "no leader", DEADLINE_S)
    return cluster, node


def test_a_write_that_waits_for_a_leader_leaves_with_its_client(context):
    cluster, node = node_without_a_leader(context)
    increment = encode("INCR", "n")
    for request in (increment * 3, encode("MULTI") + increment + encode("EXEC") + increment):
        with node.connect() as client:
            client.call("PING")
            client.send_raw(request)
    with node.connect() as half_closed, node.connect() as patient:
        patient.send_raw(increment)
        half_closed.send_raw(increment)
        half_closed.socket.shutdown(socket.SHUT_WR)
        assert error_word(half_closed.read()) == "CLUSTERDOWN"
        cluster.start()
        answer = patient.read()
    assert cluster.insist(node, "GET", "n").plain() in ((None, b"1") if answer.is_error else (b"1",))


def test_no_retryable_error_before_a_write_that_takes_effect(context):
    _, node = node_without_a_leader(context)
    read = strong(50, "GET", "a")
    for later, wanted in (
        ([], "CLUSTERDOWN"),
        ([local("GET", "b"), ["PING"]], "CLUSTERDOWN"),
        ([strong(300, "INCR", "b")], "CLUSTERDOWN"),
        ([local("INCR", "b")], "UNCERTAIN"),
        ([strong(300, "INCR", "b"), local("INCR", "b")], "UNCERTAIN"),
        ([["MULTI"], ["INCR", "b"], local("EXEC")], "UNCERTAIN"),
        ([["PUBLISH", "channel", "message"]], "UNCERTAIN"),
    ):
        with node.connect() as client:
            replies = client.pipeline([read, *later])
            assert error_word(replies[0]) == wanted, (later, replies)
            assert error_word(client.call(*read)) == "CLUSTERDOWN"
    assert node.call(*local("GET", "b")).value == b"3"
