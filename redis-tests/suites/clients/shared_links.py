"""Clients that share a link are all slow. They take turns, so a small node neither grows nor closes them."""

import functools

from testbed.clients.shared_link import exchange_over_one_link
from testbed.machines.small_nodes import MIB, SmallNodes
from testbed.marks import quick_among
from testbed.resp import encode

SMALL_SEGMENTS = False
CLIENTS = 30
SLOW_SECONDS = 4
VALUE = b"v" * 5_000_000
PAGE = b"p" * 100_000
# Each is a request, its reply and the link's Mbit/s. Together the clients transfer more than twice what the node lets
# them hold. All pipelines advance at once, and need a faster link for TCP to show their progress within 2 s.
EXCHANGES = {
    "readers": (encode("GET", "value"), encode(VALUE)[4:], 8),
    "pipelines": (encode("GET", "page") * 50, encode(PAGE)[4:] * 50, 32),
    "uploads": (encode("SET", "upload", VALUE), b"+OK\r\n", 8),
}


def all_are_served(kind, start, context):
    with SmallNodes(context) as small:
        node = start(small)
        assert node.call("MSET", "value", VALUE, "page", PAGE).value == b"OK"
        request, reply, mbit = EXCHANGES[kind]
        before = node.rss_bytes()
        exchange_over_one_link(node, CLIENTS, request, reply, mbit, slow_bytes=SLOW_SECONDS * mbit * 125_000)
        growth_mib = (node.peak_rss_bytes() - before) // MIB
        context.note(f"{growth_mib} MiB")
        assert growth_mib < 150, growth_mib


def one_worker(small):
    return small.single({"io-threads": 1})


def four_workers(small):
    return small.single({"io-threads": 4, "shards": 4})


def follower(small):
    return small.cluster({"io-threads": 2, "follower-reads": "no"})[1]


@quick_among("readers_on_one_worker")
def tests(context):
    usual = [("readers", one_worker), ("readers", follower), ("pipelines", four_workers), ("uploads", four_workers)]
    every = [(kind, start) for kind in EXCHANGES for start in (one_worker, four_workers, follower)]
    for kind, start in every if context.deep else usual:
        yield f"{kind}_on_{start.__name__}", functools.partial(all_are_served, kind, start)
