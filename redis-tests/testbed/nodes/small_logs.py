"""A cluster whose followers soon fall behind the Raft log."""

from pathlib import Path

from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.releases.protocol_versions import NEWEST_VERSION, wait_for_version
from testbed.storage.data_files import incompressible
from testbed.storage.fsync_faults import give_fault

MB = 1 << 20
LOG_BYTES = 4 * MB  # of a node
VALUE = incompressible(MB // 16)


class Trio:
    """Three nodes with small logs. `leader` leads shard 0."""

    def __init__(self, context, shards=1):
        directives = {**CALM, "shards": shards, "stall-timeout": 20000, "dirty-memory": "64mb", "disk-reserve": "16mb",
                      "cache-memory": "128mb", "journal-limit": "64mb", "journal-segment-size": "4mb"}
        self.cluster = context.cluster(3, directives, start=False, network="loopback")
        self.leader, self.other, self.laggard = self.cluster.nodes
        self.rules = {node: Path(give_fault(context, node, "DISK_FOLLOWS_RULE")) for node in self.cluster.nodes}
        for node in self.cluster.nodes:
            node.environment["LD_PRELOAD"] += f" {context.build}/bin/libredis-tests-other-machine.so"
            node.environment["MEMORY_BYTES"] = str(16 * LOG_BYTES)
        self.keys = 0

    def start(self, version=NEWEST_VERSION):
        self.leader = self.cluster.start().settle()
        self.other, self.laggard = self.cluster.others(self.leader)
        wait_for_version(self.cluster, version)
        return self

    def write(self, megabytes, levels=("STRONG", "LOCAL")):
        for _ in range(16 * megabytes):
            level = levels[self.keys % len(levels)]
            self.cluster.insist(self.leader, "CONSISTENCY", level, "SET", self.keys, VALUE)
            self.keys += 1

    def miss(self, megabytes):
        """The data stay larger than the history."""
        self.write(8)
        self.expect_all_keys(transfers=0)
        self.laggard.kill()
        self.write(megabytes)
        wait_for(lambda: history(self.leader) and history(self.other), "both keep a history", DEADLINE_S)

    def has_caught_up(self):
        count = self.laggard.call(*local("EXISTS", *range(self.keys))).value
        return count == self.keys and not self.laggard.is_catching_up()

    def expect_all_keys(self, transfers):
        wait_for(self.has_caught_up, "the replica has caught up", DEADLINE_S)
        with self.laggard.connect() as client:
            assert all(client.call(*local("GET", key)).value == VALUE for key in range(self.keys))
        assert int(info(self.laggard)["state_transfers"]) == transfers
        wait_for(lambda: not any(map(history, self.cluster.up())), "the history is deleted", DEADLINE_S)


def history(node):
    return sorted(Path(node.directory).glob("shards/*/history/*"))
