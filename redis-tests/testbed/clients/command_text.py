"""Sends commands that are written as text, and checks their replies."""

import shlex

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.resp import show


def send(client, lines):
    """Pipelines commands that are separated by semicolons."""
    return client.pipeline([shlex.split(line) for line in lines.split(";")])


def run(client, lines):
    """Returns the last reply's value. No command may fail."""
    replies = send(client, lines)
    assert not any(reply.is_error for reply in replies), (lines, list(map(str, replies)))
    return replies[-1].plain()


def do(node, lines):
    with node.connect() as client:
        return run(client, lines)


def expect(client, line, wanted):
    """`wanted`: the value, or the beginning of an error with its "-"."""
    reply = client.call(*line.split())
    is_prefix = isinstance(wanted, str)
    right = reply.raw.startswith(wanted.encode()) if is_prefix else not reply.is_error and reply.plain() == wanted
    assert right, "%s: %s answered %s, not %r" % (client, line, show(reply), wanted)


def eventually(node, line, wanted):
    wait_for(lambda: node.call(*line.split()).plain() == wanted, "%s: %s is %r" % (node, line, wanted), DEADLINE_S)


def transaction(client, lines, last="EXEC"):
    replies = client.pipeline([line.split() for line in ("MULTI", *lines, last)])
    assert all(reply.plain() == b"QUEUED" for reply in replies[1:-1]), [show(reply) for reply in replies]
    return replies[-1]
