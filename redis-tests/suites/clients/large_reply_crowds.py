"""Many clients read values of a tenth of a node's memory at once. All are served, and no node is killed."""

import concurrent.futures
import functools
import socket

from testbed.machines.small_nodes import MIB, SmallNodes, fill_cache
from testbed.resp import encode

SMALL_SEGMENTS = False
CLIENTS = 12
KEYS = 4
VALUE_BYTES = 24 * MIB


def read_value(node, number):
    """Returns the first line of the reply, once all of it has arrived."""
    with socket.create_connection((node.host, node.port), timeout=60) as client, client.makefile("rb") as replies:
        client.sendall(encode("GET", number % KEYS))
        line = replies.readline()
        if line.startswith(b"$"):
            assert replies.read(VALUE_BYTES + 2).endswith(b"\0\1\r\n")
        return line


def all_are_served(is_cluster, workers, context):
    if is_cluster or workers != 8:
        context.require_deep()
    with SmallNodes(context, enforced=True) as small:
        directives = {"io-threads": workers, "shards": max(workers, 4), "strong-timeout": 60000}
        nodes = small.cluster(directives) if is_cluster else [small.single(directives)]
        node = nodes[-1]
        for key in range(KEYS):
            assert node.call("SETBIT", key, VALUE_BYTES * 8 - 1, 1).value == 0
        fill_cache(node, nodes)
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as pool:
            lines = set(pool.map(functools.partial(read_value, node), range(2 * CLIENTS if is_cluster else CLIENTS)))
        assert lines == {b"$%d\r\n" % VALUE_BYTES}, lines


def tests(context):
    for workers in (1, 4, 8):
        yield f"single_node_with_{workers}_workers", functools.partial(all_are_served, False, workers)
        yield f"cluster_with_{workers}_workers", functools.partial(all_are_served, True, workers)
