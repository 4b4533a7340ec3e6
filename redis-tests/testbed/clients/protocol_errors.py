"""Sends malformed requests, beside a client that must not notice them."""

import threading

from testbed.harness import wait_for
from testbed.resp import show

MEGABYTE = 1 << 20


class Bystander(threading.Thread):
    """A client that works all the while; what it sees must be right, and memory must stay bounded."""

    def __init__(self, server, growth=300 * MEGABYTE):
        super().__init__(daemon=True)
        self.server = server
        self.growth = growth
        self.stopping = threading.Event()
        self.failure = None
        self.rounds = 0

    def run(self):
        try:
            with self.server.connect() as client:
                while not self.stopping.is_set():
                    self.rounds += 1
                    assert client.call("SET", "bystander", self.rounds).raw == b"+OK\r\n"
                    assert client.call("GET", "bystander").value == b"%d" % self.rounds
                    assert client.call("INCR", "bystander:count").value == self.rounds
        except Exception as failure:
            self.failure = failure

    def __enter__(self):
        self.server.call("FLUSHALL")
        self.memory = self.server.rss_bytes()
        self.start()
        return self

    def __exit__(self, kind, *_):
        if kind is None:  # it must still make progress after all that happened
            goal = self.rounds + 100
            wait_for(lambda: self.rounds >= goal or self.failure, "the bystander goes on", 30.0)
        self.stopping.set()
        self.join()
        if kind is None:
            assert self.failure is None, "the bystander failed: %r" % self.failure
            assert self.server.is_running()
            grown = self.server.rss_bytes() - self.memory
            assert grown < self.growth, "memory grew by %d MiB" % (grown >> 20)


def refused(server, data, text):
    """The exact error, then the connection is closed."""
    with server.connect() as client:
        client.send_raw(data)
        reply = client.read()
        assert reply.raw == b"-ERR Protocol error: %s\r\n" % text, show(reply)
        assert client.is_closed()
