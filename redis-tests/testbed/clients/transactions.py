"""Transactions across shards, and scripts that hold their locks."""

from testbed.clients.client_ports import cluster_with_ports
from testbed.cluster import DEADLINE_S, strong
from testbed.harness import info, wait_for

SHARDED = {"shards": "4", "io-threads": "2"}
# It holds its locks until it is killed.
HOLD = "for _, key in ipairs(KEYS) do redis.call('set', key, 'held') end while true do end"


def settled_cluster(context, directives):
    """No leadership moves by itself later, which would restart a script."""
    return cluster_with_ports(context, {**SHARDED, **directives})


def transact(client, *commands, level=()):
    return client.pipeline([["MULTI"], *commands, [*level, "EXEC"]])[-1]


def wait_until_locked(node, key):
    wait_for(lambda: node.call(*strong(20, "GET", key)).is_error, "%s is locked" % key, DEADLINE_S)


def kill_script(node, client):
    wait_for(lambda: node.call("SCRIPT", "KILL").value == b"OK", "the script is killed", DEADLINE_S)
    assert b"killed" in client.read().value


def block(node, *command):
    with node.connect() as observer:
        before = int(info(observer, "clients")["blocked_clients"])
        client = node.connect()
        client.send(*command)
        wait_for(lambda: int(info(observer, "clients")["blocked_clients"]) > before, "it waits", DEADLINE_S)
    return client
