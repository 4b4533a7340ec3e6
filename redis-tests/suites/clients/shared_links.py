"""Clients that share a link are all slow. They take turns, so a small node neither grows nor closes them."""

import contextlib
import functools

from testbed.clients.shared_link import Exchange, exchange_over_one_link
from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for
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


def test_a_read_of_a_small_key_does_not_queue_among_the_readers(context):
    """The oldest and the newest waiters are served first, so the read is sent in the middle of the crowd."""
    def add_readers():
        for _ in range(CLIENTS):
            reader = Exchange(node, *EXCHANGES["readers"][:2])
            sockets.enter_context(reader.socket)
            reader.step(MIB)
        wait_for(lambda: int(info(node, "clients")["clients_waiting_for_memory"]) > 0, "they queue", DEADLINE_S)

    with SmallNodes(context) as small, contextlib.ExitStack() as sockets:
        node = one_worker(small)
        node.call("MSET", "value", VALUE, "small", "v")
        add_readers()
        with node.connect(timeout=DEADLINE_S) as client:
            client.send_raw(encode("GET", "small") + encode("GET", "missing"))
            add_readers()
            assert [client.read().value, client.read().value] == [b"v", None]
        assert int(info(node, "stats")["keyspace_hits"]) < CLIENTS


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
