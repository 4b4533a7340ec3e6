"""Finds the manual's examples, and adapts them to a cluster under test."""

import os
import re

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.paths import ROOT


def code_blocks(page, language):
    with open(os.path.join(ROOT, page), encoding="utf-8") as file:
        blocks = re.findall(r"^```%s\n(.*?)^```$" % language, file.read(), re.MULTILINE | re.DOTALL)
    assert blocks, "%s has no %s examples" % (page, language)
    return blocks


def add_logins(cluster):
    """Adds two of the logins of `./capstan up`."""
    for level in ("strong", "local"):
        command = ("ACL", "SETUSER", level, "on", ">" + level, "~*", "+@all", "consistency=" + level)
        wait_for(lambda: not cluster.nodes[0].call(*command).is_error, "the login is stored", DEADLINE_S)
    wait_for(lambda: all(b"local" in node.call("ACL", "USERS").plain() for node in cluster.nodes), "all have them")


def program_for(node, blocks, query=""):
    return "\n".join(blocks).replace("127.0.0.1:7001", "%s:%d%s" % (node.host, node.port, query))
