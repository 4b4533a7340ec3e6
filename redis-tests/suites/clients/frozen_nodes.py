"""A node that was frozen, or had no leader, does not run the old commands of clients that have left meanwhile."""

import contextlib
import http.client
import json
import socket

from testbed.cluster import DEADLINE_S, error_word, fields, local
from testbed.harness import free_port, info, wait_for
from testbed.marks import quick
from testbed.resp import encode

IO_THREADS = 2
FAULT_S = 1.0
# It is more than a socket's buffer takes, so the end of the connection is not seen before some of it is read.
LONG_PIPELINE = encode("SET", "long", "x" * 1000) * 600


@contextlib.contextmanager
def frozen(node):
    """The freeze lasts until a further client has timed out."""
    node.pause()
    try:
        yield
        assert node.ask("PING", timeout=FAULT_S) is None
    finally:
        node.resume()


def opened(node):
    client = node.connect()
    client.call("PING")
    return client


def half_close(client, request):
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4 << 20)
    client.send_raw(request)
    client.socket.shutdown(socket.SHUT_WR)
    return client


def wait_for_no_leader(node):
    wait_for(lambda: not fields(node.call("CAPSTAN", "SHARDS").plain()[0])["leader"], "no leader", DEADLINE_S)


def wait_until_all_have_left(node):
    wait_for(lambda: info(node, "clients")["connected_clients"] == "1", "the clients have left", DEADLINE_S)


@quick
def test_a_thawed_node_drops_the_commands_of_clients_that_have_left(context):
    cluster = context.cluster(start=False)
    node = cluster["n2"]
    node.directives["http-port"] = free_port()
    cluster.start().settle()
    other = cluster.others(node)[0]
    requests = [encode("SET", "order", "open") + encode("INCR", "sales"),
                encode(*local("INCR", "sales")),
                encode("CONSISTENCY", "EVENTUAL", "INCR", "sales"),
                encode("MULTI") + encode("INCR", "sales") + encode("EXEC"),
                encode("EVAL", "return redis.call('INCR', KEYS[1])", 1, "sales"),
                LONG_PIPELINE]
    old = [opened(node) for _ in requests]
    reader, patient = opened(node), opened(node)
    with frozen(node):
        for client, request in zip(old + [node.connect() for _ in requests], requests * 2):
            half_close(client, request).close()
        for _ in range(80):  # more than one loop iteration accepts
            half_close(node.connect(), encode("INCR", "sales")).close()
        with contextlib.closing(http.client.HTTPConnection(node.host, node.directives["http-port"])) as web:
            web.request("POST", "/command", json.dumps({"command": ["INCR", "sales"]}),
                        {"Content-Type": "application/json"})
        half_close(reader, encode("INCR", "sales") * 2)
        patient.send_raw(encode(*local("SET", "patient", "x" * 1000)) * 40)
        cluster.insist(other, "SET", "order", "paid")
    with reader, patient:
        assert [error_word(reader.read()) for _ in range(2)] == ["CLUSTERDOWN"] * 2
        assert [patient.read().value for _ in range(40)] == [b"OK"] * 40
    wait_until_all_have_left(node)
    cluster.wait_converged()
    assert cluster.insist(node, "MGET", "order", "sales", "long").plain() == [b"paid", None, None]
    with half_close(node.connect(), encode(*local("INCR", "after"))) as client:
        assert client.read().value == 1


def test_a_busy_node_and_a_single_node_run_them(context):
    single = context.cluster(1, start=False).nodes[0]
    single.lines, single.replicas = [], None
    single.start()
    with opened(single) as client:
        with frozen(single):
            half_close(client, encode("INCR", "n"))
        assert client.read().value == 1

    node = context.cluster(directives={"io-threads": 1, "enable-debug-command": "yes"}).nodes[0]
    with opened(node) as sleeper, opened(node) as client:
        sleeper.send("DEBUG", "SLEEP", FAULT_S)
        wait_for(lambda: node.ask("PING", timeout=0.1) is None, "the node is busy")
        assert half_close(client, encode(*local("INCR", "n"))).read().value == 1
        assert sleeper.read().value == b"OK"


def test_a_long_pipeline_that_has_waited_for_a_leader_leaves_with_its_client(context):
    cluster = context.cluster(directives={"strong-timeout": 60_000})
    node = cluster.others(cluster.settle())[0]
    cluster.wait_converged()
    for other in cluster.others(node):
        other.pause()
    wait_for_no_leader(node)
    with half_close(opened(node), encode(*local("INCR", "weak"))) as client:
        assert client.read().value == 1
    for request in (encode("INCR", "n") * 6000, encode("INCR", "n") * 2000 + LONG_PIPELINE):
        half_close(opened(node), request).close()
    wait_until_all_have_left(node)
    for other in cluster.others(node):
        other.resume()
    assert cluster.insist(node, "MGET", "n", "long", "weak").plain() == [None, None, b"1"]


def test_commands_behind_an_uncommitted_write_leave_with_their_client(context):
    cluster = context.cluster(directives={"strong-timeout": 60_000})
    leader = cluster.settle()
    client = opened(leader)
    stopped, thawing = cluster.others(leader)
    stopped.pause()
    with frozen(thawing):
        client.send_raw(encode("INCR", "started") + encode(*local("INCR", "n")) + encode("CLIENT", "ID") +
                        encode("INCR", "n"))
        wait_for_no_leader(leader)
        client.close()
    wait_until_all_have_left(leader)
    assert cluster.insist(leader, "GET", "n").is_null
