"""A site that is cut off keeps a full cache, sessions and counters at LOCAL, and converges afterwards."""

import itertools
import time

from testbed.cluster import CALM, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number

STALL_TIMEOUT = 0

MB = 1 << 20
BATCH = 100  # of each kind of write


class Shop:
    """The application at one node. Under volatile-lru its counter is never evicted."""

    def __init__(self, node, random, page_bytes):
        self.node, self.random, self.page_bytes = node, random, page_bytes
        self.numbers = itertools.count()
        self.visits = 0
        self.slowest_s = 0

    def serve(self):
        commands = []
        for number in itertools.islice(self.numbers, BATCH):
            page, value = f"page:{self.node}:{number}", self.random.randbytes(self.page_bytes)
            commands += [local("SET", page, value, "EX", 86400), local("INCR", "visits"),
                         local("SET", f"session:{self.node}:{number}", value[:50], "EX", 2)]
        began = time.monotonic()
        with self.node.connect(timeout=60) as client:
            replies = client.pipeline(commands)
        self.slowest_s = max(self.slowest_s, time.monotonic() - began)
        errors = {reply.value for reply in replies if reply.is_error}
        assert not errors, (self.node, errors)
        self.visits += BATCH


def cut_off(context, limit, shards, page_bytes, distant=False):
    """Returns the cluster, the application at the majority, and that at the node which is alone."""
    directives = {**CALM, "maxmemory": limit, "maxmemory-policy": "volatile-lru", "shards": shards}
    cluster = context.cluster(3, directives, needs=["wan"] if distant else [], start=False)
    if distant:
        cluster.network.wan({("n1", "n3"), ("n3", "n1"), ("n2", "n3"), ("n3", "n2")}, 30, 0, context.seed)
    cluster.start().settle()
    near, far = (Shop(cluster[name], context.random, page_bytes) for name in ("n1", "n3"))
    wait_for(lambda: near.serve() or any(info_number(node, "evicted_keys") for node in cluster.nodes),
             "the cache is full", 120)
    wait_for(lambda: far.node.call(*local("GET", "visits")).value == b"%d" % near.visits, "the far site has it", 60)
    cluster.isolate(far.node)
    return cluster, near, far


def converge(cluster, near, far, limit, pause_s):
    """Both sites keep serving. Returns the seconds until they have each other's writes, and until the keys fit."""
    for shop in near, far:
        shop.node.call(*local("SADD", "{visits}:sites", shop.node.name))
        shop.slowest_s = 0
    cluster.heal()
    began = time.monotonic()

    def seconds_until(condition, what):
        wait_for(lambda: near.serve() or far.serve() or all(map(condition, cluster.nodes)), what, 600, pause_s)
        return time.monotonic() - began

    merged = seconds_until(lambda node: node.call(*local("SCARD", "{visits}:sites")).value == 2, "the sites merge")
    most_keys = limit // far.page_bytes + 30 * BATCH  # with recent sessions
    fitted = seconds_until(lambda node: not node.is_catching_up() and node.call(*local("DBSIZE")).value < most_keys,
                           "the excess is evicted")
    for node in cluster.nodes:
        wait_for(lambda: node.call("GET", "visits").value == b"%d" % (near.visits + far.visits), "no visit is lost", 60)
        # The leader evicts by its own figure, and a collection's allocation may be slightly larger at a follower.
        wait_for(lambda: limit // 2 < info_number(node, "maxmemory_used") <= limit + 256, "the cache is full again", 60)
    return merged, fitted


@quick
def test_a_full_cache(context):
    for shards in (1, 4):
        cluster, near, far = cut_off(context, 2 * MB, shards, 2000)
        for _ in range(40):
            far.serve()
        assert info_number(far.node, "maxmemory_used") < 6 * MB, "the eviction index is bounded"
        far.node.kill()
        far.node.start()
        for _ in range(20):
            far.serve()
        assert far.node.call(*local("STRLEN", "page:n3:0")).value == 2000
        converge(cluster, near, far, 2 * MB, 0.2)
        cluster.kill_all()


def test_a_site_serves_during_its_state_transfer(context):
    cluster, near, far = cut_off(context, 2 * MB, 1, 2000, distant=True)
    for _ in range(30):
        far.serve()
    for _ in range(200):  # the others compact their Raft logs
        cluster.insist(near.node, "SET", "large", b"x" * 500_000)
    cluster.insist(near.node, "DEL", "large")
    for node in cluster.others(far.node):
        node.call("SAVE")
    converge(cluster, near, far, 2 * MB, 0.2)
    assert "rebuilt, " in far.node.log()


def test_a_backlog_does_not_displace_the_keys_in_use(context):
    cluster, near, far = cut_off(context, 2 * MB, 1, 2000)
    for _ in range(30):
        far.serve()
    far.node.call(*local("SET", "last", 1))
    wait_for(lambda: far.node.call(*local("OBJECT", "IDLETIME", "last")).value >= 3, "the backlog ages", 60, 0.1)
    hot = [f"hot:{number}" for number in range(100)]
    for key in hot:
        cluster.insist(near.node, "SET", key, 1, "EX", 86400)
    cluster.heal()
    wait_for(lambda: near.node.call("EXISTS", "last").value == 1 and info_number(near.node, "maxmemory_used") <= 2 * MB,
             "the excess is evicted", 60)
    assert near.node.call("EXISTS", *hot).value > 80


def test_a_backlog_waits_for_flushes(context):
    context.require_deep()
    cluster = context.cluster(3, {**CALM, "maxmemory": 4 * MB})
    cluster.settle()
    near, far = Shop(cluster["n1"], context.random, 1), Shop(cluster["n3"], context.random, 2000)
    cluster.isolate(far.node)
    for _ in range(300):
        far.serve()
    far.node.call(*local("SET", "last", 1))
    cluster.heal()

    def has_crossed():
        assert info_number(near.node, "dirty_memory_used") < 16 * MB
        return near.serve() or near.node.call(*local("EXISTS", "last")).value == 1

    wait_for(has_crossed, "the backlog arrives", 300, 0.1)


def test_half_an_hour(context):
    """Each site takes about 900 writes a second."""
    context.require_deep()
    cluster, near, far = cut_off(context, 16 * MB, 1, 200, distant=True)
    memory = []
    for minute in range(30):
        goal = far.visits + 180 * BATCH
        wait_for(lambda: near.serve() or far.serve() or far.visits >= goal, "a minute's writes", 120, 1 / 3)
        memory.append(info_number(far.node, "used_memory") // MB)
        if minute == 9:
            far.node.kill()
            far.node.start()
    context.note(f"MB by minute: {memory}; slowest batch {far.slowest_s:.2f} s")
    merged, fitted = converge(cluster, near, far, 16 * MB, 1 / 3)
    context.note(f"merged after {merged:.0f} s, evicted after {fitted:.0f} s; "
                 f"slowest batches {near.slowest_s:.2f} s and {far.slowest_s:.2f} s")
    assert max(memory[20:]) < 1.2 * max(memory[5:20]), memory
