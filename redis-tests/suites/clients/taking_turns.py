"""Clients with large replies, requests or scripts take turns, so a small node neither grows nor closes them."""

import concurrent.futures
import contextlib
import http.client
import os
import pathlib
import re
import signal
import time

from testbed.clients.http_client import Api
from testbed.clients.slow_readers import MB, ask_together, slow_client
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import free_port, info, wait_for
from testbed.machines.small_nodes import shrink
from testbed.marks import quick
from testbed.monitoring.info_fields import statistic, total_memory
from testbed.resp import encode

VALUE = b"x" * (MB // 2)
KEYS = ["key%d" % number for number in range(10)]
ARRAY = encode(*[VALUE] * 10)
ELEMENTS = [b"e" * 1000] * 5000
# Each is a request and its reply of about 5 MB.
READS = {
    "MGET": (encode("MGET", *KEYS), ARRAY),
    "LOCAL MGET": (encode("CONSISTENCY", "LOCAL", "MGET", *KEYS), ARRAY),
    "EXEC": (encode("MULTI") + encode("MGET", *KEYS) + encode("SET", "n", 1) + encode("EXEC"),
             b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n" + ARRAY + b"+OK\r\n"),
    "LRANGE": (encode("LRANGE", "list", 0, -1), encode(*ELEMENTS)),
}
DEEP_READS = {
    "GET": (encode("GET", "big"), encode(VALUE * 10)[4:]),
    "a quorum read": (encode("CONSISTENCY", "EVENTUAL", "R", "ALL", "MGET", *KEYS), ARRAY),
    "HGETALL": (encode("HGETALL", "hash"), encode("f", VALUE * 10)),
    "a pipeline for one shard": (encode("GET", KEYS[0]) * 10, ARRAY[5:]),
    "a script": (encode("EVAL", "return redis.call('MGET', unpack(KEYS))", 10, *KEYS), ARRAY),
}


def small_server(context, directives):
    return shrink(context, context.server(directives, start=False)).start()


def small_cluster(context, directives):
    """Returns the nodes, with the leader of shard 0 first."""
    cluster = context.cluster(3, {**CALM, **directives}, start=False, network="loopback")
    for node in cluster.nodes:
        shrink(context, node)
    leader = cluster.start().settle()
    return [leader, *cluster.others(leader)]


@contextlib.contextmanager
def bounded_growth(context, nodes, name, limit_mb):
    for node in nodes:
        node.call("MEMORY", "PURGE")
        pathlib.Path("/proc/%d/clear_refs" % node.pid).write_text("5")  # resets the peak
    before = [node.rss_bytes() for node in nodes]
    began = time.monotonic()
    yield
    growth = [(node.peak_rss_bytes() - old) // MB for node, old in zip(nodes, before)]
    context.note("%s: %s MiB, %.1f s" % (name, growth, time.monotonic() - began))
    assert max(growth) < limit_mb, (name, growth)


def store_values(node):
    for command in (*[("SET", key, VALUE) for key in KEYS], ("RPUSH", "list", *ELEMENTS), ("SET", "big", VALUE * 10),
                    ("HSET", "hash", "f", VALUE * 10)):
        assert not node.call("CONSISTENCY", "STRONG", "W", "ALL", *command).is_error


def check_readers(context, nodes):
    store_values(nodes[0])
    for node in nodes[:2] if context.deep else nodes[-1:]:
        for name, (request, reply) in {**READS, **(DEEP_READS if context.deep else {})}.items():
            with bounded_growth(context, nodes, name, 150):
                ask_together(node, 100 if context.deep else 40, request, reply)


@quick
def test_readers_of_one_shard(context):
    check_readers(context, [small_server(context, {"shards": 1, "io-threads": 1})])


def test_readers_of_four_shards(context):
    check_readers(context, [small_server(context, {"shards": 4, "io-threads": 2, "strong-timeout": 60_000})])


def test_readers_in_a_cluster(context):
    check_readers(context, small_cluster(context, {"shards": 1, "io-threads": 2}))


def test_readers_of_four_shards_in_a_cluster(context):
    check_readers(context, small_cluster(context, {"shards": 4, "io-threads": 1}))


def test_pipelines_across_nodes(context):
    """The replies of the node's own shards are ready first, and wait for those of other nodes."""
    nodes = small_cluster(context, {"shards": 4, "io-threads": 1, "follower-reads": "no"})
    for count, size in ((100, 50_000), (300, 10_000))[:2 if context.deep else 1]:
        values = {"key%d" % number: b"%10d" % number * (size // 10) for number in range(count)}
        with nodes[0].connect() as client:
            assert all(client.call("SET", *pair).value == b"OK" for pair in values.items())
            by_slot = sorted(values, key=lambda key: client.call("CLUSTER", "KEYSLOT", key).value)
        for order, keys in (("mixed", values), ("by shard", by_slot[::-1])):
            with bounded_growth(context, nodes, "%d bytes, %s" % (size, order), 150):
                ask_together(nodes[0], 100, b"".join(encode("GET", key) for key in keys),
                             b"".join(encode(values[key])[4:] for key in keys))


def test_others_pass_clients_that_do_not_read(context):
    server = small_server(context, {"shards": 1, "io-threads": 1})
    server.call("MSET", "big", VALUE * 10, "small", 1)
    with contextlib.ExitStack() as stack:
        for client in [slow_client(stack, server) for _ in range(100)]:
            client.send("GET", "big")
        wait_for(lambda: total_memory(server) > 20 * MB, "turns end without a read")
        reader = stack.enter_context(server.connect())
        assert all(reader.call("GET", "small").value == b"1" for _ in range(200))
        assert all(reader.call("GET", "big").value == VALUE * 10 for _ in range(2))
        assert statistic(server, "evicted_clients") < 50


def test_a_reader_keeps_no_memory_while_it_waits(context):
    """At a follower, a long read begins in the connection's buffer, and is taken back to wait for its turn."""
    node = small_cluster(context, {"shards": 1, "io-threads": 1})[-1]
    node.call("RPUSH", "list", *ELEMENTS)
    wait_for(lambda: node.call("LLEN", "list") and statistic(node, "follower_reads"), "the follower reads by itself")
    with contextlib.ExitStack() as stack:
        readers = [slow_client(stack, node) for _ in range(40)]
        for reader in readers:
            reader.call("PING")
        os.kill(node.pid, signal.SIGSTOP)
        for reader in readers:
            reader.send("LRANGE", "list", 0, -1)
        os.kill(node.pid, signal.SIGCONT)
        wait_for(lambda: int(info(node, "clients")["clients_waiting_for_memory"]), "readers wait")
        memory = re.findall(rb" omem=0 tot-mem=(\d+)", node.call("CLIENT", "LIST").value)
        assert max(map(int, memory)) < 100_000, memory


def test_http_clients(context):
    server = small_server(context, {"http-port": free_port(), "io-threads": 1})
    api, value = Api(server), VALUE * 10
    server.call("SET", "big", value)
    accept = {"Accept": "application/octet-stream"}

    def answer(connection, rest):
        with contextlib.closing(connection):
            connection.send(rest)
            response = connection.getresponse()
            return response.status, len(response.read())

    for method, target, content, least in (("GET", "/kv/big", b"", len(value)), ("PUT", "/kv/k", VALUE * 2, 1)):
        connections = [http.client.HTTPConnection(api.host, api.port, timeout=4 * DEADLINE_S) for _ in range(80)]
        with bounded_growth(context, [server], method, 80), concurrent.futures.ThreadPoolExecutor(80) as pool:
            os.kill(server.pid, signal.SIGSTOP)
            for connection in connections:
                connection.request(method, target, headers={"Content-Length": str(len(content)), **accept})
            answers = pool.map(answer, connections, [content] * 80)
            os.kill(server.pid, signal.SIGCONT)
            assert all(status == 200 and size >= least for status, size in answers)
    assert info(server, "memory")["http_memory_used"] == "0"


def test_writers_that_wait_for_the_disk(context):
    nodes = small_cluster(context, {"shards": 1, "dirty-memory": "4mb", "overload-timeout": 60_000})
    hold = pathlib.Path(nodes[0].root, "hold")

    def write(node, number):
        value = b"v" * (40_000, MB)[number % 2]
        commands = [("SET", "%d:%d" % (number, i), value) for i in range(3 * MB // 2 // len(value))]
        with node.connect(timeout=4 * DEADLINE_S) as client:
            return all(reply.value == b"OK" for reply in client.pipeline(commands))

    for node in nodes[:2]:
        hold.touch()
        with concurrent.futures.ThreadPoolExecutor(80) as pool:
            writers = [pool.submit(write, node, number) for number in range(80)]
            sizes = []

            def sample():
                sizes.append(total_memory(node))
                assert node.call("CONSISTENCY", "LOCAL", "GET", "absent").is_null
                return sum(size > 6 * MB for size in sizes)

            try:
                wait_for(lambda: sample() > 20, "the requests wait", DEADLINE_S, 0.05)
            finally:
                hold.unlink()
            wait_for(lambda: sample() and all(each.done() for each in writers), "all is written", 4 * DEADLINE_S, 0.05)
        context.note("%d MiB of requests" % (max(sizes) // MB))
        assert max(sizes) < 40 * MB and all(each.result() for each in writers)


def test_callers_of_a_large_script(context):
    """Each script outlasts its first time slice, so it pauses. Those that gave way have had no effect."""
    server = small_server(context, {"io-threads": 1, "shards": 1, "strong-timeout": 1000})
    script = """redis.call('INCR', KEYS[1])
        local parts, began, text = {}, os.clock(), string.rep('x', 100000)
        for i = 1, 150 do parts[i] = i .. text end
        while os.clock() - began < 0.07 do end
        return #parts"""
    with bounded_growth(context, [server], "scripts", 110), concurrent.futures.ThreadPoolExecutor(30) as pool:
        assert list(pool.map(lambda key: server.call("EVAL", script, 1, key).value, range(30))) == [150] * 30
    assert server.call("MGET", *range(30)).plain() == [b"1"] * 30
