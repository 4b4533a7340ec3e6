"""A large value takes at most five times its size on any node, or six in a transaction across shards. A large
transaction fits into small nodes."""

import contextlib
import os
import threading

from testbed.clients.slow_readers import receives
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import Skip, wait_for
from testbed.machines.memory_limit import MemoryLimit
from testbed.machines.small_nodes import shrink
from testbed.marks import quick
from testbed.nodes.resharding import keys_in, slots_by_shard
from testbed.resp import encode

SMALL_SEGMENTS = False

MB = 1 << 20
VALUE_BYTES = 24 * MB
# A busy machine must not cause an election, which would repeat the write.
PATIENT = {**CALM, "stall-timeout": 60_000}


def anonymous_bytes(node):
    """Leaves out the mapped pages of LMDB and the journal, which the kernel can take back."""
    try:
        return node.rss_bytes("RssAnon:")
    except (OSError, AssertionError):  # it does not run
        return 0


def idle_bytes(nodes):
    for node in nodes:
        node.call("MEMORY", "PURGE")
    return [anonymous_bytes(node) for node in nodes]


@contextlib.contextmanager
def growth_below(context, nodes, name, limit_bytes, before=None):
    """The kernel keeps no peak of anonymous memory, so this takes samples. A missed peak can only let a test pass."""
    before = before or idle_bytes(nodes)
    peaks = list(before)
    ended = threading.Event()

    def sample():
        while not ended.wait(0.002):
            peaks[:] = [max(peak, anonymous_bytes(node)) for peak, node in zip(peaks, nodes)]

    sampler = threading.Thread(target=sample)
    sampler.start()
    try:
        yield
    finally:
        ended.set()
        sampler.join()
    growth_mib = [(peak - old) // MB for peak, old in zip(peaks, before)]
    context.note("%s: %s MiB" % (name, growth_mib))
    assert max(growth_mib) * MB < limit_bytes, (name, growth_mib, limit_bytes // MB)


def small_cluster(context, count, directives):
    """Returns the cluster, and its nodes with the leader of shard 0 first."""
    cluster = context.cluster(count, {**PATIENT, **directives}, start=False, network="loopback")
    for node in cluster.nodes:
        shrink(context, node)
    leader = cluster.start().settle()
    return cluster, [leader, *cluster.others(leader)]


def exchange(node, request, reply):
    with node.connect(timeout=4 * DEADLINE_S) as client:
        sender = threading.Thread(target=client.send_raw, args=(request,))
        sender.start()
        assert receives(client, reply)
        sender.join()


def wait_for_value(nodes, key, value):
    def has_it(node):
        return node.call(*local("GETRANGE", key, -20, -1)).value == value[-20:]

    wait_for(lambda: all(map(has_it, nodes)), "all nodes have the value", 4 * DEADLINE_S)


def wait_for_flush(nodes, key, value):
    wait_for_value(nodes, key, value)
    for node in nodes:
        assert node.call("SAVE").value == b"OK"


def check_set(context, nodes, client_node, level, factor, key="large"):
    value = os.urandom(VALUE_BYTES)
    with growth_below(context, nodes, level + " SET", factor * VALUE_BYTES):
        exchange(client_node, encode("CONSISTENCY", level, "SET", key, value, "EX", 1000), b"+OK\r\n")
        wait_for_flush(nodes, key, value)
    return value


def check_get(context, nodes, client_node, key, value):
    with growth_below(context, nodes, "GET", 5 * VALUE_BYTES):
        exchange(client_node, encode("GET", key), b"$%d\r\n%s\r\n" % (len(value), value))


@quick
def test_a_single_node(context):
    server = shrink(context, context.server({"shards": 2, "io-threads": 1}, start=False)).start()
    check_set(context, [server], server, "STRONG", 3)


def test_five_nodes(context):
    _, nodes = small_cluster(context, 5, {"shards": 1, "follower-reads": "no"})
    value = check_set(context, nodes, nodes[1], "STRONG", 5)
    check_get(context, nodes, nodes[2], "large", value)


def test_weak_levels(context):
    _, nodes = small_cluster(context, 3, {"shards": 2})
    for level in ("EVENTUAL", "LOCAL"):
        check_set(context, nodes, nodes[0], level, 5, key=level)


def test_a_transaction_across_shards(context):
    """The prepared row is a further copy."""
    _, nodes = small_cluster(context, 3, {"shards": 2})
    home, other = (keys_in(slots, 1)[0] for _, slots in sorted(slots_by_shard(nodes[0]).items()))
    value = os.urandom(VALUE_BYTES)
    request = encode("MULTI") + encode("SET", home, "small") + encode("SET", other, value) + encode("EXEC")
    with growth_below(context, nodes, "MULTI", 6 * VALUE_BYTES):
        exchange(nodes[0], request, b"+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n+OK\r\n")
        wait_for_flush(nodes, other, value)
    for node in nodes:
        assert node.call(*local("GET", other)).value == value


def test_a_replay_and_a_catch_up(context):
    """The nodes have their real memory, so that the value is still in the journal when they are killed."""
    cluster = context.cluster(3, {**PATIENT, "shards": 1}, network="loopback")
    leader = cluster.settle()
    nodes = [leader, *cluster.others(leader)]
    before = idle_bytes(nodes)
    nodes[2].kill()
    value = os.urandom(VALUE_BYTES)
    exchange(leader, encode("SET", "large", value), b"+OK\r\n")
    cluster.kill_all()
    with growth_below(context, nodes, "start", 5 * VALUE_BYTES, before):
        cluster.start()
        wait_for(lambda: not nodes[2].is_catching_up(), "the follower has caught up", DEADLINE_S)
        wait_for_flush(nodes, "large", value)
    assert nodes[2].call(*local("GET", "large")).value == value


def jobs(count):
    """Returns one MULTI that enqueues jobs, with 420 bytes for each, and its reply."""
    requests, replies = [], []
    for number in range(count):
        name = "job:%d" % number
        requests += [encode("HSET", name, "status", "queued", "origin", "default", "created_at", "2027-01-03T08:56:41Z",
                            "timeout", 180, "data", "%0130d" % number),
                     encode("RPUSH", "queue", name), encode("SADD", "jobs", name), encode("ZADD", "due", number, name)]
        replies.append(b":5\r\n:%d\r\n:1\r\n:1\r\n" % (number + 1))
    return (b"".join([encode("MULTI"), *requests, encode("EXEC")]),
            b"".join([b"+OK\r\n", b"+QUEUED\r\n" * len(requests), b"*%d\r\n" % len(requests), *replies]))


def test_many_small_commands(context):
    cluster = context.cluster(3, {**PATIENT, "shards": 1}, network="loopback")
    leader = cluster.settle()
    request, reply = jobs(10_000)
    with growth_below(context, cluster.nodes, "10,000 jobs", 20 * len(request)):
        exchange(cluster.others(leader)[0], request, reply)


def check_jobs_under_kernel_limits(context, shards):
    context.require_deep()
    with contextlib.ExitStack() as stack:
        cluster = context.cluster(3, {"shards": shards, "stall-timeout": 3000}, start=False, network="loopback")
        for node in cluster.nodes:
            limit = stack.enter_context(contextlib.closing(MemoryLimit(1024 * MB)))
            if not limit.group:
                raise Skip("needs a control group")
            node.wrap = limit.wrap
            stack.callback(node.kill)
        leader = cluster.start().settle()
        with growth_below(context, cluster.nodes, "100,000 jobs", 768 * MB):
            exchange(cluster.others(leader)[0], *jobs(100_000))
            for node in cluster.nodes:
                wait_for(lambda: node.call(*local("DBSIZE")).value >= 100_003, "%s has the jobs" % node, DEADLINE_S)


def test_100000_jobs_on_one_shard(context):
    check_jobs_under_kernel_limits(context, 1)


def test_100000_jobs_on_four_shards(context):
    check_jobs_under_kernel_limits(context, 4)
