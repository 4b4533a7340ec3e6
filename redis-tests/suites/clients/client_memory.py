"""The memory of connections, maxmemory-clients, and the idle timeout."""

import concurrent.futures
import contextlib
import os
import pathlib
import time

from testbed.clients.slow_readers import slow_client
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import Skip, wait_for
from testbed.machines.memory_limit import MemoryLimit
from testbed.marks import quick
from testbed.monitoring.info_fields import statistic, total_memory
from testbed.resp import encode

MB = 1 << 20
VALUE = b"x" * (5 * MB)
READS = encode("GET", "big") * 2


def listed(server, client):
    """The fields of the client's line in CLIENT LIST, or None."""
    lines = server.call("CLIENT", "LIST").value.decode().splitlines()
    clients = (dict(field.split("=", 1) for field in line.split()) for line in lines)
    return next((fields for fields in clients if fields["addr"] == client.address), None)


@quick
def test_a_client_that_waits_or_reads_is_not_idle(context):
    server = context.server({"timeout": 2})
    server.call("SET", "big", VALUE)
    with contextlib.ExitStack() as stack:
        worker, reader = stack.enter_context(server.connect()), slow_client(stack, server)
        worker.send("BLPOP", "jobs", 0)
        reader.send_raw(READS * 2)

        def has_reached(client, field, seconds):
            assert reader.socket.recv(64 << 10), "the reader was closed"
            return int(listed(server, client)[field]) >= seconds

        wait_for(lambda: has_reached(worker, "age", 4), "the worker has waited beyond the timeout", interval=0.05)
        server.call("RPUSH", "jobs", "job")
        assert worker.read().plain() == [b"jobs", b"job"]
        received = time.monotonic()
        assert listed(server, reader) and listed(server, worker)["idle"] in ("0", "1")
        assert worker.is_closed(DEADLINE_S) and time.monotonic() - received > 1.5


def test_a_silent_connection_frees_its_buffers(context):
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    with follower.connect() as client:
        leader.pause()
        client.send_raw(encode("SET", "k", "v") * 1000)
        wait_for(lambda: int(listed(follower, client)["tot-mem"]) > 100_000, "the waiting commands are counted")
        leader.resume()
        for _ in range(1000):
            client.read()
        client.pipeline([["MULTI"], *[["PING"]] * 1000, ["DISCARD"]])
        wait_for(lambda: int(listed(follower, client)["tot-mem"]) < 4096, "the buffers are freed")


def test_subscriptions_and_watched_keys_count(context):
    context.require_capstan()
    server = context.server()
    for command, ending in (("SUBSCRIBE", "UNSUBSCRIBE"), ("WATCH", "UNWATCH")):
        with server.connect() as client:
            client.pipeline([[command, "%0200d" % number] for number in range(500)])
            assert int(listed(server, client)["tot-mem"]) > 100_000
            client.call(ending)
            wait_for(lambda: int(listed(server, client)["tot-mem"]) < 4096, "the memory is freed")


def test_only_stalled_clients_are_closed_at_a_low_limit(context):
    context.require_capstan()
    server = context.server({"maxmemory-clients": "1mb", "io-threads": 2})
    server.call("SET", "big", VALUE)
    with contextlib.ExitStack() as stack:
        idle, active, exempt, *stalled = [slow_client(stack, server) for _ in range(9)]
        exempt.call("CLIENT", "NO-EVICT", "ON")
        for client in (exempt, *stalled[2:]):
            client.send_raw(READS)
        stalled[0].send_raw(encode("SET", "k", VALUE)[:-10])
        stalled[1].pipeline([["MULTI"], ["SET", "k", VALUE]])
        wait_for(lambda: active.call("GET", "big").value == VALUE and statistic(server, "evicted_clients") == 6,
                 "the stalled clients are closed", DEADLINE_S, 0.1)
        assert not any(listed(server, client) for client in stalled)
        assert exempt.read().value == exempt.read().value == VALUE and idle.call("PING").value == b"PONG"
        assert "because of maxmemory-clients" in server.log()


def test_a_client_that_the_server_holds_up_is_not_stalled(context):
    context.require_capstan()
    server = context.server({"maxmemory-clients": "1mb"})
    server.call("SET", "big", VALUE)
    writes = 3000
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(1) as pool:
        sender = slow_client(stack, server)
        server.call("CLIENT", "PAUSE", 600_000, "WRITE")
        sending = pool.submit(sender.send_raw, READS + encode("SET", "k", "v" * 10_000) * writes)
        try:
            wait_for(lambda: "b" in listed(server, sender)["flags"], "the server stops reading the pipeline")
            for count in (1, 2):
                slow_client(stack, server).send_raw(READS)
                wait_for(lambda: statistic(server, "evicted_clients") >= count, "a later, stalled client is closed")
        finally:
            server.call("CLIENT", "UNPAUSE")
        sending.result()
        assert [sender.read().value for _ in range(2 + writes)] == [VALUE] * 2 + [b"OK"] * writes


def test_the_sum_is_bounded_by_default(context):
    """The server reads its limit at the start, so the test can lift it before the kernel would kill the server."""
    context.require_deep()
    context.require_capstan()
    with contextlib.closing(MemoryLimit(128 * MB)) as limit:
        if not limit.group:
            raise Skip("needs a control group")
        with context.server({"proto-max-bulk-len": "8mb"}, wrap=limit.wrap) as server, contextlib.ExitStack() as stack:
            for name in {"memory.max", "memory.limit_in_bytes"} & set(os.listdir(limit.group)):
                pathlib.Path(limit.group, name).write_text(str(2 << 30))
            server.call("SET", "big", VALUE)
            before = server.peak_rss_bytes()
            for client in [slow_client(stack, server) for _ in range(24)]:
                client.send_raw(READS)
            wait_for(lambda: statistic(server, "evicted_clients") >= 19, "most clients are closed", DEADLINE_S)
            assert total_memory(server) < 33 * MB
            client = slow_client(stack, server)
            client.send_raw(READS * 50)
            wait_for(lambda: not listed(server, client), "a client that does not read is closed", DEADLINE_S)
            assert server.call("MGET", *["big"] * 100).value.startswith(b"ERR request too large")
            assert server.peak_rss_bytes() - before < 200 * MB
            assert statistic(server, "client_output_buffer_limit_disconnections") == 0
            server.call("CONFIG", "SET", "maxmemory-clients", 0)
            assert server.call("MGET", *["big"] * 8).plain() == [VALUE] * 8


def test_stalled_clients_stay_within_a_quarter_of_a_container(context):
    """The reads wait for a paused leader, so that all their replies are made at once."""
    with contextlib.closing(MemoryLimit(256 * MB)) as limit:
        if not limit.group:
            raise Skip("needs a control group")
        directives = {**CALM, "maxmemory-clients": "64mb", "io-threads": 2}
        with context.cluster(3, directives, start=False, network="loopback") as cluster:
            node = cluster.nodes[-1]
            node.wrap = limit.wrap
            leader = cluster.start().settle()
            assert leader is not node
            node.call("SET", "big", VALUE)
            before = node.peak_rss_bytes()
            for level in ("STRONG", "EVENTUAL R ALL"):
                evicted = statistic(node, "evicted_clients")
                with contextlib.ExitStack() as stack:
                    clients = [slow_client(stack, node) for _ in range(35)]
                    assert node.call("GET", "big").value == VALUE
                    leader.pause()
                    for client in clients:
                        client.send_raw(encode("CONSISTENCY", *level.split(), "GET", "big") * 2)
                    leader.resume()
                    wait_for(lambda: statistic(node, "evicted_clients") >= evicted + 20, "most are closed", DEADLINE_S)
            assert node.peak_rss_bytes() - before < 160 * MB
