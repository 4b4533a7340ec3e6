"""Named connections, and the rows of CLIENT LIST."""

import contextlib

from testbed.clients.command_text import run


def rows(text):
    return [dict(field.split("=", 1) for field in line.split()) for line in text.decode().splitlines()]


@contextlib.contextmanager
def named_clients(nodes, name):
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.connect()) for node in nodes]
        for client in clients:
            run(client, "CLIENT SETNAME " + name)
        yield clients
