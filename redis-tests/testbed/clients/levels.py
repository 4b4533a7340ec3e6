"""Reads and sets the consistency level of a connection or a user."""

import collections
import contextlib
import re

from testbed.clients.command_text import run
from testbed.cluster import DEADLINE_S, fields
from testbed.harness import wait_for
from testbed.resp import show

LEVELS = ["STRONG", "EVENTUAL", "LOCAL"]
EVERYTHING = "on >secret ~* &* +@all"


def level_of(client):
    reply = client.call("CONSISTENCY", "GET")
    assert not reply.is_error, show(reply)
    words = flat(reply).upper()
    found = [level for level in LEVELS if level in words]
    assert len(found) == 1, "CONSISTENCY GET names no single level: " + show(reply)
    return found[0]


def flat(reply):
    if isinstance(reply.value, list):
        return " ".join(flat(item) for item in reply.value)
    return reply.value.decode() if isinstance(reply.value, bytes) else str(reply.value)


def rule_of(node, user):
    return fields(node.call("ACL", "GETUSER", user).plain() or []).get("consistency")


def set_level(nodes, user, level):
    with nodes[0].connect() as client:
        run(client, f"ACL SETUSER {user} {EVERYTHING} consistency={level}")
    rule = rule_of(nodes[0], user)
    wait_for(lambda: all(rule_of(node, user) == rule for node in nodes), "all nodes have the rule", DEADLINE_S)


@contextlib.contextmanager
def runs_at(node, level, operation, case=None):
    """The node's metrics must count the operation at this level only."""
    def counts():
        text = node.call("CAPSTAN", "METRICS").value.decode()
        return collections.Counter({re.search(r'level="(\w+)"', labels)[1]: int(count) for labels, count
                                    in re.findall(r'_operations_total\{(.*"%s".*)\} (\d+)' % operation, text)})

    before = counts()
    yield
    levels = list(counts() - before)
    assert levels == [level], (node, case, levels)
