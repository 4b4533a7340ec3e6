"""A replica that lags beyond the logs in memory catches up from the other replicas' history files."""

import os
import re
from pathlib import Path

from suites.cluster.admin_tool import report
from suites.consistency.cluster_restarts import shard_field
from suites.recovery.cluster_rebuild import lose_disk
from suites.storage.faults import give_fault
from suites.storage.full_disks import small_disks
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.storage.data_files import incompressible

SMALL_SEGMENTS = False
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

    def start(self):
        self.leader = self.cluster.start().settle()
        self.other, self.laggard = self.cluster.others(self.leader)
        for node in self.cluster.nodes:
            wait_for(Path(node.directory, "shards", "protocol").exists, "the version is agreed", DEADLINE_S)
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


def test_four_shards_after_restarts_of_all_nodes(context):
    trio = Trio(context, shards=4).start()
    trio.miss(32)
    for node in trio.leader, trio.other:
        assert shard_field(node, b"log-bytes") < LOG_BYTES / 2
        node.terminate()
        node.start()
        trio.write(2)
    trio.laggard.start()
    trio.expect_all_keys(transfers=0)


def test_a_slow_follower(context):
    trio = Trio(context).start()
    for _ in range(12):
        trio.write(1)
        wait_for(trio.has_caught_up, "it keeps up", DEADLINE_S)
    assert not any(Path(node.directory, "shards", "0", "history").exists() for node in trio.cluster.nodes)
    trio.rules[trio.laggard].write_text("hold 0 before sync */journal/*")
    trio.write(48, ["STRONG"])
    assert shard_field(trio.leader, b"log-bytes") < 2 * LOG_BYTES
    trio.rules[trio.laggard].write_text("delay 400 before sync */journal/*")

    def shows_progress():
        return any(row["node"] == trio.laggard.name and re.search(r"MB left, about \d+ s", row["progress"])
                   for row in report(context, trio.leader, "status")["replication"])

    wait_for(shows_progress, "status shows the remaining time", DEADLINE_S)
    assert trio.laggard.call("CONSISTENCY", "EVENTUAL", "GET", trio.keys - 1).value == VALUE
    assert trio.laggard.call(*local("EXISTS", trio.keys - 1)).value == 0
    trio.rules[trio.laggard].unlink()
    trio.expect_all_keys(transfers=0)


def test_damage_at_all_sources_means_a_transfer(context):
    trio = Trio(context).start()
    trio.miss(16)
    for node, spoil in (trio.leader, lambda data: data[:1000]), (trio.other, lambda data: data.replace(b"A", b"B")):
        node.terminate()
        for path in history(node):
            path.write_bytes(spoil(path.read_bytes()))
        history(node)[0].with_name("stray").touch()
        node.start()
    trio.laggard.start()
    trio.expect_all_keys(transfers=1)


def test_a_filling_disk_drops_the_history(context):
    trio = Trio(context)
    with small_disks(*trio.cluster.nodes, megabytes=256):
        trio.start().miss(16)
        for node in trio.leader, trio.other:
            node.call("SAVE")
            space = os.statvfs(node.directory)
            Path(node.directory).with_name("ballast").write_bytes(bytes(space.f_bavail * space.f_frsize - 56 * MB))
            wait_for(lambda node=node: not history(node), "the history makes room", DEADLINE_S)
        for _ in range(200):
            assert trio.leader.call("SET", 0, VALUE).value == b"OK"
        assert not history(trio.leader)
        trio.laggard.start()
        trio.expect_all_keys(transfers=1)


def test_a_hung_history_does_not_hold_the_log(context):
    trio = Trio(context).start()
    trio.rules[trio.leader].write_text("hold 0 before write */history/*")
    trio.miss(32)
    wait_for(lambda: shard_field(trio.leader, b"log-bytes") < 1.5 * LOG_BYTES, "the log is cut", DEADLINE_S)
    trio.rules[trio.leader].unlink()
    trio.laggard.start()
    trio.expect_all_keys(transfers=0)  # the other follower has it all


def test_a_hung_history_does_not_hold_a_stop(context):
    trio = Trio(context).start()
    trio.rules[trio.leader].write_text("hold 0 before write */history/*")
    trio.miss(32)
    assert trio.leader.terminate() == 0
    trio.rules[trio.leader].unlink()
    trio.leader.start()
    trio.laggard.start()
    wait_for(trio.has_caught_up, "the replica has caught up", DEADLINE_S)


def test_a_paused_transfer_continues(context):
    trio = Trio(context).start()
    trio.write(24)
    lose_disk(trio.laggard)
    trio.laggard.start()
    wait_for(lambda: "rebuilding this replica" in trio.laggard.log(), "the transfer begins", DEADLINE_S, 0.001)
    trio.laggard.pause()
    trio.write(16)
    assert history(trio.leader) and shard_field(trio.leader, b"log-bytes") < 1.5 * LOG_BYTES
    trio.laggard.resume()
    trio.expect_all_keys(transfers=1)
    assert "starts over" not in trio.laggard.log()
