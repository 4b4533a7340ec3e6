"""PFCOUNT of one key reuses earlier counts. It must follow every change of the value, and write nothing."""

from testbed.clients.checked_calls import ask, refusal, values
from testbed.cluster import CALM, local
from testbed.marks import quick
from testbed.nodes.conflicts import exchange_writes

SIZES = (50, 5000)  # sparse and dense


def count(client):
    """With a second key, PFCOUNT reuses nothing."""
    counts = values(client, [("PFCOUNT", "k"), ("PFCOUNT", "k"), ("PFCOUNT", "k", "{k}missing")])
    assert len(set(counts)) == 1, counts
    return counts[0]


@quick
def test_after_other_writes(context):
    context.require_capstan()
    with context.server().connect() as client:
        for size in SIZES:
            values(client, [("DEL", "k", "other"), ("PFADD", "k", *range(size)), ("PFADD", "other", *range(2 * size))])
            value, dump, other = values(client, [("GET", "k"), ("DUMP", "k"), ("GET", "other")])
            small, large = count(client), ask(client, "PFCOUNT", "other")
            assert ask(client, "GET", "k") == value
            for change in (("SET", "k", other), ("SETRANGE", "k", 0, other), ("PFMERGE", "k", "other"),
                           ("COPY", "other", "k", "REPLACE"), ("PFADD", "k", *range(2 * size))):
                ask(client, *change)
                assert count(client) == large, change[0]
                ask(client, "RESTORE", "k", 0, dump, "REPLACE")
                assert count(client) == small, change[0]
            ask(client, "APPEND", "k", "x")
            refusal(client, "PFCOUNT", "k")


@quick
def test_after_a_script_is_rolled_back(context):
    context.require_capstan()
    script = "redis.call('PFADD', KEYS[1], unpack(ARGV)) redis.call('PFCOUNT', KEYS[1]) while true do end"
    with context.server({"script-time-limit": 100}).connect() as client:
        for size in SIZES:
            ask(client, "PFADD", "k", *range(size))
            before = count(client)
            refusal(client, "EVAL", script, 1, "k", *range(-100, 0))
            assert count(client) == before


@quick
def test_after_concurrent_writes(context):
    cluster = context.cluster(3, CALM)
    for size in SIZES:
        leader = cluster.wait_for_leader()
        alone = cluster.others(leader)[0]
        cluster.insist(leader, "PFADD", "k", *range(size))
        cluster.insist(leader, "PFADD", "all", *range(3 * size))
        exchange_writes(cluster, cluster.nodes)
        cluster.isolate(alone)
        for part, node in enumerate((leader, alone), 1):
            cluster.insist(node, *local("PFADD", "k", *range(part * size, (part + 1) * size)))
            cluster.insist(node, *local("PFCOUNT", "k"))
        cluster.heal()
        exchange_writes(cluster, cluster.nodes)
        for node in cluster.nodes:
            with node.connect() as client:
                ask(client, "CONSISTENCY", "LOCAL")
                assert count(client) == ask(client, "PFCOUNT", "all"), node
