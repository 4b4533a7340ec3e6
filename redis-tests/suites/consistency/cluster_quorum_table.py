"""Every level with every W and R, for 2 to 5 replicas, over delayed links.

The links into one node at a time are slow, so that node has a write late whenever the quorums allow it.
"""

import concurrent.futures
import functools
import itertools

from testbed.cluster import CALM, local
from testbed.marks import quick_among
from testbed.nodes.links import wait_for_links
from testbed.resp import show

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
DELAY_MS = 20
CLIENTS = 24


@quick_among("2_replicas")
def tests(_context):
    for replicas in range(2, 6):
        yield "%d_replicas" % replicas, functools.partial(overlapping_quorums_are_never_stale, replicas)


def quorums(replicas):
    """Maps each way to write a quorum to its size. All nodes are in one data centre."""
    majority = replicas // 2 + 1
    named = {"QUORUM": majority, "LOCAL_QUORUM": majority, "EACH_QUORUM": majority, "ALL": replicas}
    return {**{str(size): size for size in range(1, replicas + 1)}, **named}


def check_row(cluster, key, writer, reader, write, read):
    sizes = quorums(len(cluster.nodes))
    row = "%s W %s through %s, then %s R %s through %s" % (*write, writer, *read, reader)
    clients = {node: node.connect() for node in cluster.nodes}
    try:
        reply = clients[writer].call("CONSISTENCY", write[0], "W", write[1], "SET", key, "new")
        assert reply.value == b"OK", "%s: %s" % (row, show(reply))
        clients[reader].send("CONSISTENCY", read[0], "R", read[1], "GET", key)
        others = [clients[node] for node in cluster.others(reader)]
        for client in others:
            client.send(*local("GET", key))
        reply = clients[reader].read()
        assert not reply.is_error, "%s: %s" % (row, show(reply))
        if sizes[write[1]] + sizes[read[1]] > len(cluster.nodes):
            assert reply.value == b"new", row + " is stale"
        # The reader is one more replica that may have it.
        holders = 1 + sum(client.read().value == b"new" for client in others)
        assert holders >= sizes[write[1]], "%s: at most %d replicas had applied it" % (row, holders)
    finally:
        for client in clients.values():
            client.close()


def overlapping_quorums_are_never_stale(replicas, context):
    cluster = context.cluster(replicas, CALM, network="proxies")
    leader = cluster.settle()
    wait_for_links(cluster.nodes)
    choices = list(itertools.product(LEVELS, quorums(replicas)))
    rows = list(itertools.product(choices, choices))
    keys = itertools.count()
    for slow in (leader, cluster.others(leader)[0]):
        cluster.network.wan({(node.name, slow.name) for node in cluster.others(slow)}, DELAY_MS, 0, 0)
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            writers = cluster.others(slow)
            checks = [pool.submit(check_row, cluster, next(keys), context.random.choice(writers), slow, *row)
                      for row in rows]
        failures = [str(check.exception()) for check in checks if check.exception()]
        assert not failures, "%d of %d rows failed:\n%s" % (len(failures), len(rows), "\n".join(failures[:10]))
