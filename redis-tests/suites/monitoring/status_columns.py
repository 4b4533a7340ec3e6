"""Scripts read the tables of `capstan-admin status` by position, so a new column must come last."""

from testbed.backup.link_relay import Relay
from testbed.cluster import CALM
from testbed.marks import quick
from testbed.project.admin_tool import admin

# The headers of release 0.7. Only ever append to one.
NODES = "name address zone health rtt-ms leads follows version"
SHARDS = "id slots leader term replicas voters keys bytes commands-per-second spanning-percent"
MOVES = "shard phase from to keys-copied keys waiting-for"
MOVES_WITH_A_SPLIT = "shard phase from to keys-copied keys waiting-for kind into slots"
EXPORTS = "export-to lag-seconds"
REPLICATION = "node shard progress"
ZONES = "from-zone to-zone rtt-ms"

MOVE = {"shard": 0, "phase": "copying", "from": ["n1"], "to": ["n2"], "keys-copied": 1, "keys": 2, "waiting-for": []}
SPLIT = {**MOVE, "kind": "split", "into": 1, "slots": "8192-16383"}
ACTIVITY = [{"node": "n1", "shard": 0, "kind": kind, "age-ms": 1, "description": text}
            for kind, text in (("export", "export to 127.0.0.1:6379"), ("replication", "catching up: 1 MB left"))]
ROUND_TRIPS = [{"from": "east", "to": "west", "round-trip-us": 1000}]


def encoded(value):
    """Returns a reply in RESP2."""
    if isinstance(value, dict):
        value = [part for pair in value.items() for part in pair]
    if isinstance(value, list):
        return b"*%d\r\n" % len(value) + b"".join(map(encoded, value))
    return b":%d\r\n" % value if isinstance(value, int) else b"$%d\r\n%s\r\n" % (len(value), value.encode())


class BusyNode(Relay):
    """Supplies rows for the tables that `status` leaves out while they are empty."""

    def __init__(self, node, move):
        self.replies = {b"CAPSTAN MOVES": [move], b"CAPSTAN ACTIVITY": {"entries": ACTIVITY, "missing": []},
                        b"CAPSTAN HEALTH ZONES": {"entries": ROUND_TRIPS, "missing": []}}
        super().__init__(node, lambda command: False)

    def answer(self, server, command):
        reply = self.replies.get(b" ".join(command))
        return encoded(reply) if reply else super().answer(server, command)


def headers(context, node):
    """An empty line ends each table."""
    tables = admin(context, node, "status").stdout.split("\n\n")[:-1]
    return [" ".join(table.splitlines()[0].split()) for table in tables]


@quick
def test_a_cluster(context):
    node = context.cluster(2, CALM, zones=["east", "west"], network="loopback")["n1"]
    for move, header in ((MOVE, MOVES), (SPLIT, MOVES_WITH_A_SPLIT)):
        with BusyNode(node, move) as busy:
            assert headers(context, busy) == [NODES, SHARDS, header, EXPORTS, REPLICATION, ZONES]


def test_a_single_node(context):
    assert headers(context, context.server()) == [SHARDS]
