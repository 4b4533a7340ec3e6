"""Clients that ask for more than they read cost bounded memory, and do not hold up others."""

import contextlib

from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import statistic
from testbed.resp import encode

MB = 1 << 20
VALUE = b"x" * MB
LIMIT = {"client-output-buffer-limit": "normal 8mb 0 0"}
COUNT = 400
GROWTH = 150 * MB  # the replies of one request below take 400 MB
REQUESTS = {
    "a pipeline": encode("GET", "big") * COUNT,
    "reads behind an uncommitted write": encode("APPEND", "big", "y") + encode("GET", "big") * COUNT,
    "MGET": encode("MGET", *["big"] * COUNT),
    "MGET on several shards": encode("MGET", "a", "b", "c", *["big"] * COUNT),
    "repeated draws": encode("HRANDFIELD", "hash", -COUNT, "WITHVALUES"),
    "a long read": encode("LRANGE", "list", 0, -1),
    "a transaction": encode("MULTI") + encode("GETRANGE", "big", 0, -1) * COUNT + encode("EXEC"),
    "a mixed transaction": encode("MULTI") + encode("PING") + encode("GET", "big") * COUNT + encode("EXEC"),
}


def expect_disconnections(entries, nodes):
    for command in (("SET", "big", VALUE), ("HSET", "hash", "f", VALUE), ("RPUSH", "list", *[b"e" * 2000] * 7000)):
        assert not entries[0].call(*command).is_error
    before = [node.peak_rss_bytes() for node in nodes]
    counter = "client_output_buffer_limit_disconnections"
    for entry in entries:
        for name, request in REQUESTS.items():
            closed = statistic(entry, counter)
            with entry.connect() as client:
                client.send_raw(request)
                wait_for(lambda: statistic(entry, counter) == closed + 1, "the sender of %s is closed" % name, 60)
            growth = [node.peak_rss_bytes() - old for node, old in zip(nodes, before)]
            assert max(growth) < GROWTH, (name, growth)
        assert entry.call("MGET", *["big"] * 6).plain()[5].startswith(VALUE)


@quick
def test_the_output_limit_holds_across_workers(context):
    context.require_capstan()
    server = context.server({**LIMIT, "io-threads": "2", "shards": "4"})
    expect_disconnections([server] * 3, [server])


def test_the_output_limit_holds_at_the_leader_and_through_a_follower(context):
    cluster = context.cluster(directives={**CALM, **LIMIT})
    leader = cluster.settle()
    expect_disconnections([leader, cluster.others(leader)[0]], cluster.nodes)


def test_values_beyond_the_limit_are_not_read_from_disk(context):
    context.require_capstan()
    # The scrub after a start maps the whole file, which would count towards the peak.
    server = context.server({**LIMIT, "cache-memory": "8mb", "scrub-rate": "0"})
    keys = range(120)
    for key in keys:
        server.call("SET", key, VALUE)
    assert server.call("SAVE").value == b"OK"
    reads = b"".join(encode("GET", key) for key in keys)
    for request in (encode("MGET", *keys), encode("MULTI") + reads + encode("EXEC")):
        before = server.restart().peak_rss_bytes()
        with server.connect() as client:
            client.send_raw(request)
            wait_for(lambda: statistic(server, "client_output_buffer_limit_disconnections") == 1, "it is closed", 60)
        assert server.peak_rss_bytes() - before < 80 * MB


def test_a_transaction_over_the_limit_takes_effect_whole(context):
    server = context.server(LIMIT)
    server.call("SET", "big", VALUE)
    with server.connect() as client:
        client.pipeline([["MULTI"], ["INCR", "n"], *[["GET", "big"]] * 20, ["INCR", "n"]])
        client.send("EXEC")
        assert client.is_closed()
    assert server.call("GET", "n").value == b"2"


def test_a_small_request_overtakes_large_forwarded_reads(context):
    """Each reader counts itself after its reads, so the counter shows how many were served before the small request."""
    readers, reads = 40, 8
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    cluster.insist(follower, "MSET", "big", VALUE, "served", 0)
    before = leader.peak_rss_bytes()
    with contextlib.ExitStack() as stack:
        small, *clients = [stack.enter_context(follower.connect(timeout=DEADLINE_S)) for _ in range(readers + 1)]
        for client in (small, *clients):
            client.call("PING")
        follower.pause()  # so that all requests arrive together
        for client in clients:
            client.send_raw(encode("GET", "big") * reads + encode("INCR", "served"))
        small.send("GET", "served")
        follower.resume()
        assert int(small.read().value) < readers / 2
        for client in clients:
            assert all(client.read().value == VALUE for _ in range(reads))
            assert not client.read().is_error
    assert leader.peak_rss_bytes() - before < GROWTH
