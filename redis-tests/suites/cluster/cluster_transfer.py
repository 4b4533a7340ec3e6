"""A shard's leadership moves from node to node under load: clients notice a pause, and nothing else."""

from concurrent.futures import ThreadPoolExecutor

from testbed.cluster import APPLIED, CALM, REFUSED, UNKNOWN, outcome
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.hints import homes_and_fallbacks
from testbed.resp import encode, show
from testbed.workloads.cluster_load import Book, transferring

STALL_TIMEOUT = 0


def transfer(cluster, node):
    reply = cluster.nodes[0].call("CAPSTAN", "TRANSFER", "0", node.name)
    assert not reply.is_error or outcome(reply) == REFUSED, show(reply)
    return node.role() == "master"


@quick
def test_every_outcome_is_known(context):
    """Writers at every node are told what became of each of their writes."""
    context.require_capstan()
    cluster = context.cluster(directives=CALM)
    with Book(cluster.nodes, writers=12, timeout_ms=4000) as book:
        for turn in range(100 if context.deep else 25):
            book.wait_for_more(50)
            node = cluster.nodes[turn % len(cluster.nodes)]
            wait_for(lambda node=node: transfer(cluster, node), "%s leads" % node, 30.0, 0.02)
    book.check(cluster)
    context.note("cluster: leadership transferred often: " + book.summary())
    assert not book.keys[UNKNOWN], book.summary()


def test_a_stopping_leader_answers_the_calls_on_their_way(context):
    context.require_deep()  # a stopping node waits only one second, which a loaded machine may exceed
    cluster = context.cluster(directives={**CALM, "io-threads": 3})
    for key in range(6):
        leader = cluster.start().settle()
        commands = [("INCR", key), ("SET", "large", "x" * 20000)] * 2000
        with cluster.others(leader)[key % 2].connect() as client, ThreadPoolExecutor() as pool:
            pool.submit(client.send_raw, b"".join(encode(*command) for command in commands))
            replies = [client.read() for _ in range(500)]
            leader.terminate()
            replies += [client.read() for _ in commands[500:]]
        assert not [show(reply) for reply in replies if outcome(reply) == UNKNOWN]
        assert int(cluster.insist(cluster.up()[0], "GET", key).value) == sum(not each.is_error for each in replies[::2])


def test_a_stopping_replica_answers_forwarded_weak_writes(context):
    context.require_deep()  # as above
    cluster, homes, fallbacks = homes_and_fallbacks(context, CALM)
    count = 20000
    for home in homes:
        cluster.start().wait_until_serves()
        with fallbacks[0].connect() as client, ThreadPoolExecutor() as pool:
            pool.submit(client.send_raw, encode("CONSISTENCY", "EVENTUAL", "SET", "k", "x" * 1000) * count)
            replies = [client.read() for _ in range(500)]
            home.terminate()
            replies += [client.read() for _ in range(500, count)]
        assert not {show(reply) for reply in replies if outcome(reply) == UNKNOWN}


def test_slots_have_a_master_meanwhile(context):
    """CLUSTER NODES leaves no slot without one: a client that sets itself up just then would give up."""
    context.require_capstan()
    cluster = context.cluster()
    masters = [None]
    with transferring(cluster):
        while len(masters) < 30:
            for node in cluster.nodes:
                lines = node.call("CLUSTER", "NODES").value.decode().splitlines()
                owners = [line.split()[0] for line in lines if line.endswith(" 0-16383")]
                assert len(owners) == 1, "%s: %s" % (node, lines)
                if node is cluster.nodes[0] and owners[0] != masters[-1]:
                    masters += owners


def test_a_clients_writes_keep_their_order(context):
    """Pipelined, through any node, whichever leads when they come."""
    context.require_capstan()
    cluster = context.cluster()
    applied = 0
    with transferring(cluster):
        for turn in range(300 if context.deep else 60):
            for node in cluster.nodes:
                key = "order:%s:%d" % (node, turn)
                with node.connect() as client:
                    replies = client.pipeline([["RPUSH", key, number] for number in range(100)])
                told = [number for number, reply in enumerate(replies) if outcome(reply) == APPLIED]
                there = [int(number) for number in cluster.insist(node, "LRANGE", key, "0", "-1").plain()]
                assert there == sorted(there), "%s through %s: %s" % (key, node, there)
                assert set(told) <= set(there), "lost: %s" % sorted(set(told) - set(there))
                applied += len(told)
    assert applied > 0
