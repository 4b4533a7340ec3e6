"""Which worker serves a connection, on a node with one shard and four workers."""

import contextlib
import os
import socket

from testbed.harness import info, wait_for
from testbed.marks import quick

WORKERS = {"io-threads": 4}


def is_at_shard_worker(client):
    """Commands for another worker count as forwarded."""
    before = info(client, "everything")["forwarded_commands"]
    assert not client.call("GET", "k").is_error
    return info(client, "everything")["forwarded_commands"] == before


def wait_until_alone(client):
    wait_for(lambda: info(client, "clients")["connected_clients"] == "1", "earlier clients have left")


@quick
def test_the_shard_worker_takes_one_of_many_connections(context):
    server = context.server(WORKERS)
    with contextlib.ExitStack() as stack:
        first = stack.enter_context(server.connect())
        wait_until_alone(first)
        # The first connection may have overlapped with the one that waited for the start.
        places = [is_at_shard_worker(first)]
        places += [is_at_shard_worker(stack.enter_context(server.connect())) for _ in range(47)]
    assert places.count(True) == 1 and places.index(True) <= 1, places


def test_a_burst_of_connections_is_served_on_the_unix_socket(context):
    """One worker accepts them all, and hands most of them over."""
    server = context.server(WORKERS, start=False)
    server.directives["unixsocket"] = path = os.path.join(server.root, "socket")
    server.start()
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(200)]
        for client in clients:
            client.connect(path)
            client.settimeout(30)
            client.sendall(b"INCR n\r\n")
        assert sorted(int(client.recv(100)[1:]) for client in clients) == list(range(1, 201))
        with server.connect() as observer:
            assert int(info(observer, "everything")["forwarded_commands"]) > 0
