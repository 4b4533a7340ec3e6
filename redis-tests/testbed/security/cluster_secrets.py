"""The secret of a cluster's links, and its replacement in running nodes."""

import os
import pathlib
import signal

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for

SECRET = {"cluster": "secret a-long-random-word"}
RETIRED = "the old cluster secret is no longer accepted"


def secret_file(node):
    return pathlib.Path(node.root, "cluster-secret")


def reload(node, text, message="loaded a new cluster secret"):
    count = node.log().count(message)
    if text is not None:
        secret_file(node).write_text(text)
    os.kill(node.pid, signal.SIGHUP)
    wait_for(lambda: node.log().count(message) > count, message, DEADLINE_S)


def wait_until_retired(*nodes, times=1):
    wait_for(lambda: all(node.log().count(RETIRED) == times for node in nodes), "the old secret is dropped", DEADLINE_S)
