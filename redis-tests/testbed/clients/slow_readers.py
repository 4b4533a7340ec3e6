"""Clients whose large replies wait in the server."""

import concurrent.futures
import contextlib
import os
import signal
import socket

from testbed.cluster import DEADLINE_S

MB = 1 << 20


def slow_client(stack, server):
    """Its small receive buffer leaves large replies in the server."""
    client = stack.enter_context(server.connect())
    client.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 << 10)
    return client


def receives(client, expected):
    client.socket.settimeout(4 * DEADLINE_S)
    at = 0
    while at < len(expected) and (data := client.socket.recv(MB)):
        assert expected.startswith(data, at), data[:200]
        at += len(data)
    return at == len(expected)


def ask_together(node, count, request, reply):
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(count) as pool:
        clients = [stack.enter_context(node.connect()) for _ in range(count)]
        for client in clients:
            client.call("PING")
        served = pool.map(lambda client: receives(client, reply), clients)
        os.kill(node.pid, signal.SIGSTOP)
        for client in clients:
            client.socket.sendall(request)
        os.kill(node.pid, signal.SIGCONT)
        assert sum(served) == count, request[:50]
