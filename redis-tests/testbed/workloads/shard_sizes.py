"""Fills shards with values of a known size, and reads the sizes that they report."""

from testbed.cluster import DEADLINE_S, fields
from testbed.harness import wait_for
from testbed.storage.data_files import incompressible

VALUE = incompressible(1000).decode()


def fill(server, count, prefix="key"):
    with server.connect() as client:
        replies = client.pipeline([("SET", "%s:%d" % (prefix, number), VALUE) for number in range(count)])
    assert not any(reply.is_error for reply in replies), replies[0]


def shards(server):
    return [fields(row) for row in server.call("CAPSTAN", "SHARDS").plain()]


def wait_for_keys(server, count):
    """Returns the shards once their reported keys add up."""
    def reported():
        rows = shards(server)
        return all(row["keys"] is not None for row in rows) and sum(row["keys"] for row in rows) == count and rows

    return wait_for(reported, "the shards report %d keys" % count, DEADLINE_S)
