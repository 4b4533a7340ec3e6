"""A client that holds little memory is not delayed by clients that hold much."""

import concurrent.futures
import contextlib
import functools
import time

from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.machines.small_nodes import MIB, SmallNodes, memory_figure
from testbed.marks import quick
from testbed.resp import encode

SMALL_SEGMENTS = False
PAGE = b"p" * 20_000
OTHER_CLIENTS = 20
# Taking turns allows about ten requests a second, so the slow clients would have finished long before these.
REQUESTS_EACH = 40


class PacedClient:
    """Transfers `total` bytes at a steady rate, and at full speed after hurry()."""

    def __init__(self, node, total, bytes_per_second):
        self.client, self.total, self.rate = node.connect(timeout=4 * DEADLINE_S), total, bytes_per_second
        self.done = 0

    def hurry(self):
        self.rate = float("inf")

    def wait_for_pace(self, began):
        time.sleep(max(0, min(0.05, began + self.done / self.rate - time.monotonic())))

    def transfer(self, step):
        began = time.monotonic()
        while self.done < self.total:
            self.wait_for_pace(began)
            moved = step(min(64 << 10, self.total - self.done))
            assert moved, "the connection was closed"
            self.done += moved

    def download(self, request):
        with self.client:
            self.client.send_raw(request)
            self.transfer(lambda size: len(self.client.socket.recv(size)))

    def upload(self, request, replies):
        with self.client:
            self.transfer(lambda size: self.client.socket.send(request[self.done:self.done + size]))
            assert not any(self.client.read().is_error for _ in range(replies))


def check_others_pass(node, slow_clients, work, command, expected):
    """Half of the others connect anew for each request."""
    def ask(number):
        with node.connect() as pooled:
            for _ in range(REQUESTS_EACH):
                assert (pooled if number % 2 else node).call(*command).value == expected

    with concurrent.futures.ThreadPoolExecutor(len(slow_clients) + OTHER_CLIENTS) as pool:
        slow = [pool.submit(work, each) for each in slow_clients]
        try:
            wait_for(lambda: memory_figure(node, "clients_memory_used") > 4 * MIB, "the slow clients hold memory")
            list(pool.map(ask, range(OTHER_CLIENTS)))
            assert all(each.done < each.total for each in slow_clients), "the others waited for the slow clients"
        finally:
            for each in slow_clients:
                each.hurry()
        for each in slow:
            each.result()
    assert info(node, "stats")["evicted_clients"] == "0"


def beside_slow_readers(node):
    """Together the pipelines have more replies than the node has memory."""
    node.call("SET", "page", PAGE)
    for size, readers in (20_000, 2), (1_000_000, 5):
        value = b"v" * size
        node.call("SET", "value", value)
        count = 100_000_000 // size
        slow = [PacedClient(node, count * len(encode(value)[4:]), 10_000_000) for _ in range(readers)]
        check_others_pass(node, slow, lambda each, count=count: each.download(encode("GET", "value") * count),
                          ("GET", "page"), PAGE)


def beside_slow_uploads(node):
    one_value = encode("SET", "upload", b"u" * 12_000_000), 1
    transaction = encode("MULTI") + encode("SET", "upload", b"u" * 100_000) * 120 + encode("EXEC"), 122
    for request, replies in one_value, transaction:
        slow = [PacedClient(node, len(request), 1_000_000) for _ in range(4)]
        check_others_pass(node, slow, functools.partial(PacedClient.upload, request=request, replies=replies),
                          ("SET", "other", PAGE * 5), b"OK")


@quick
def test_slow_readers_on_one_worker(context):
    with SmallNodes(context) as small:
        beside_slow_readers(small.single({"io-threads": 1}))


def test_slow_readers_through_a_follower(context):
    with SmallNodes(context) as small:
        beside_slow_readers(small.cluster({"io-threads": 2, "follower-reads": "no"})[1])


def test_slow_uploads(context):
    with SmallNodes(context) as small:
        beside_slow_uploads(small.single({"io-threads": 2}))


def test_a_whole_pipeline_is_sent_before_its_replies_are_read(context):
    """Neither the requests nor the replies fit in the sockets."""
    request = encode("GET", "page") + encode("SET", "filler", PAGE)
    with SmallNodes(context) as small:
        node = small.single({"io-threads": 2})
        node.call("SET", "page", PAGE)

        def exchange(_):
            with node.connect(timeout=4 * DEADLINE_S) as client:
                client.send_raw(request * 1000)
                return all(client.read().value == PAGE and client.read().value == b"OK" for _ in range(1000))

        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            assert all(pool.map(exchange, range(2)))


def test_a_paused_client_is_reported(context):
    with SmallNodes(context) as small:
        node = small.single()
        node.call("SET", "page", PAGE)
        reader = PacedClient(node, 5000 * len(encode(PAGE)[4:]), 10_000_000)
        with Load().thread(reader.download, encode("GET", "page") * 5000) as load:
            try:
                load.wait_until(lambda: info(node, "clients")["clients_waiting_for_memory"] == "1", "it is paused")
            finally:
                reader.hurry()
        assert info(node, "clients")["clients_waiting_for_memory"] == "0"


def test_a_blocking_pop_that_waits_for_its_turn_takes_nothing_after_its_client_has_gone(context):
    element = b"e" * (6 * MIB)
    with SmallNodes(context) as small, contextlib.ExitStack() as stack:
        node = small.single({"io-threads": 1, "shards": 1})
        for _ in range(30):
            node.call("RPUSH", "jobs", element)
        workers = [stack.enter_context(node.connect()) for _ in range(30)]
        for worker in workers:
            worker.send("BLPOP", "jobs", 0)
        wait_for(lambda: int(info(node, "clients")["clients_waiting_for_memory"]) >= 15, "the pops wait")
        stack.close()
        wait_for(lambda: info(node, "clients")["parked_commands"] == "0", "the pops have ended")
        assert node.call("LLEN", "jobs").value >= 10
