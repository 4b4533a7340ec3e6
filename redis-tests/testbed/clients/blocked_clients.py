"""Clients that wait in a blocking command."""

import collections

from testbed.harness import info, wait_for
from testbed.resp import show


def wait_until_blocked(node, count):
    with node.connect() as client:
        wait_for(lambda: int(info(client, "clients")["blocked_clients"]) == count, "%d wait at %s" % (count, node))


def block(nodes, *command):
    """A client at each of these nodes that waits, the first one longest."""
    clients, counts = [], collections.Counter()
    for node in nodes:
        clients.append(node.connect())
        clients[-1].send(*command)
        counts[node] += 1
        wait_until_blocked(node, counts[node])
    return clients


def expect(client, value):
    reply = client.read()
    assert reply.plain() == value, "got %s, expected %s" % (show(reply), value)
