"""Clients that share the bandwidth of one link to a node."""

import contextlib
import selectors
import socket
import time

from testbed.cluster import DEADLINE_S
from testbed.machines.small_nodes import MIB
from testbed.network.proxies import CHUNK, THIN_CHUNK, ThinLink, shrink_buffers


class Exchange:
    """One client's request and reply, on a socket that does not block."""

    def __init__(self, node, request, reply):
        self.request, self.reply = memoryview(request), reply
        self.received = 0
        self.socket = socket.socket()
        shrink_buffers(self.socket)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, CHUNK)
        self.socket.connect((node.host, node.port))
        self.socket.setblocking(False)

    def step(self, most):
        """Returns the number of bytes that it has transferred."""
        if self.request:
            sent = self.socket.send(self.request[:most])
            self.request = self.request[sent:]
            return sent
        data = self.socket.recv(most)
        assert data, "the connection was closed"
        assert self.reply.startswith(data, self.received), data[:200]
        self.received += len(data)
        return len(data)


def wait_until_crossed(link, size):
    now = time.monotonic()
    time.sleep(max(0, link.reserve(size, now) - now))


def exchange_over_one_link(node, clients, request, reply, mbit, slow_bytes):
    """The link carries the first `slow_bytes` at `mbit`, and the rest at full speed."""
    link = ThinLink(mbit)
    with contextlib.ExitStack() as stack, selectors.DefaultSelector() as selector:
        for _ in range(clients):
            exchange = Exchange(node, request, reply)
            selector.register(stack.enter_context(exchange.socket), selectors.EVENT_WRITE, exchange)
        while selector.get_map():
            ready = selector.select(DEADLINE_S)
            assert ready, "no client is served"
            for key, _ in ready:
                exchange = key.data
                moved = exchange.step(THIN_CHUNK if slow_bytes > 0 else MIB)
                if slow_bytes > 0:
                    slow_bytes -= moved
                    wait_until_crossed(link, moved)
                if exchange.received == len(reply):
                    selector.unregister(exchange.socket)
                elif not exchange.request:
                    selector.modify(exchange.socket, selectors.EVENT_READ, exchange)
