"""Starts a node with another command line, and checks what it logs."""

import contextlib

from testbed.cluster import DEADLINE_S, MOVE_DEADLINE_S
from testbed.harness import wait_for


def edit_command_line(node, edit):
    original = node.command_line
    node.command_line = lambda: [edit(word) for word in original()]


def fails_to_start(server, reason):
    server.spawn()
    assert server.wait_exit(MOVE_DEADLINE_S) != 0 and reason in server.log(), server.log()[-2000:]


@contextlib.contextmanager
def flag(node, text="--force-new-cluster"):
    """Stops the node. Within the block, it starts with this flag."""
    node.terminate()
    node.directives[text[2:]] = []
    yield node
    del node.directives[text[2:]]


def wait_for_log(node, text):
    wait_for(lambda: text in node.log(), f"{node} logs '{text}'", DEADLINE_S)
