"""Random command sequences, sent alike to the server under test and to redis-server, with restarts in between."""

import struct

from testbed.differential.sequences import Strings, compare_hyperloglogs, run_sequences, two_servers
from testbed.harness import durable
from testbed.marks import quick

IO_THREADS = 2


@quick
def test_random_sequences_resp2(context):
    run_sequences(context, Strings, 2, rounds=60 if context.deep else 9, length=2000 if context.deep else 1200)


def test_random_sequences_resp3(context):
    run_sequences(context, Strings, 3, rounds=30 if context.deep else 4, length=2000 if context.deep else 1200)


def test_packed_values_survive(context):
    """Values of every byte and of sizes around powers of two come back as they were, after a crash too."""
    server = context.server(durable(context.program, "always"))
    sizes = sorted({size + delta for power in range(0, 21) for size in [1 << power] for delta in (-1, 0, 1)})
    values = {b"size:%d" % size: (struct.pack(">Q", size) * (size // 8 + 1))[:size] for size in sizes}
    values[b"all bytes"] = bytes(range(256))
    with server.connect() as client:
        for key, value in values.items():
            assert client.call("SET", key, value).raw == b"+OK\r\n"
    server.crash()
    with server.connect() as client:
        for key, value in values.items():
            assert client.call("GET", key).value == value, key


def test_hyperloglogs(context):
    compare_hyperloglogs(context.random, two_servers(context))
