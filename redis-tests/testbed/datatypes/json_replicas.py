"""Writes JSON documents at single replicas, and reads those on which all agree."""

import json

from testbed.cluster import local
from testbed.nodes.conflicts import exchange_writes


def ask(node, text):
    reply = node.call(*local(*text.split()))
    assert not reply.is_error, "%s: %s" % (text, reply)
    return reply.plain()


def agreed_documents(cluster, keys):
    cluster.heal()
    exchange_writes(cluster, cluster.nodes)
    states = []
    for node in cluster.nodes:
        with node.connect() as client:
            states.append(client.pipeline([local(name, key) for name in ("JSON.GET", "VERSION") for key in keys]))
    assert states[0] == states[1] == states[2]
    return {key: json.loads(reply.value) for key, reply in zip(keys, states[0]) if not reply.is_null}
