"""Reads a node's view of its shards: leaders, replicas, terms and writers."""

import re

from testbed.cluster import NotNow
from testbed.harness import wait_for
from testbed.resp import show


def shards_as_seen(node):
    """Shard → (leader, set of the nodes that hold it)."""
    seen = {}
    for fields in node.call("CAPSTAN", "SHARDS").plain():
        shard = dict(zip(fields[::2], fields[1::2]))
        seen[shard[b"id"]] = (shard[b"leader"], frozenset(shard[b"replicas"]))
    return seen


def wait_until_placed(node):
    """It knows who leads each of the shards."""
    wait_for(lambda: all(leader for leader, _ in shards_as_seen(node).values()), "%s knows all leaders" % node, 60.0)


def shard_field(node, name):
    fields = node.call("CAPSTAN", "SHARD", "0").plain()
    return fields[fields.index(name) + 1]


def newest_term(cluster):
    return max(int(term) for node in cluster.nodes for term in re.findall(r", term (\d+)", node.log()))


def writers(node):
    """Identity → what the node says of that writer's log."""
    reply = node.call("CAPSTAN", "SHARD", "0")
    if reply.is_error:
        raise NotNow("%s answers %s" % (node, show(reply)))
    fields = reply.plain()
    entries = [dict(zip(entry[::2], entry[1::2])) for entry in fields[fields.index(b"writers") + 1]]
    return {entry[b"id"]: entry for entry in entries}


def identity_of(node):
    """Under which it writes now."""
    listed = writers(node)
    found = [identity for identity, entry in listed.items() if entry[b"node"] == node.name.encode()]
    assert len(found) == 1, "%s lists %s" % (node, listed)
    return found[0]
