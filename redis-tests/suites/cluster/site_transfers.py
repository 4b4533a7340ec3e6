"""State transfers into a site that was cut off for long. The site keeps a whole copy, and its clients get no error."""

import os
import re
from pathlib import Path

from testbed.cluster import CALM, DEADLINE_S, MOVE_DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.sites import WEAK, Writers
from testbed.nodes.starts import flag, wait_for_log
from testbed.project.admin_tool import report
from testbed.storage.data_files import incompressible
from testbed.storage.small_disks import small_disks

SMALL_SEGMENTS = False
MB = 1 << 20
VALUE = incompressible(MB // 16)
KEYS = 16 * 16


class Sites:
    """Nodes with small logs. Only the east votes, unless `zones` are given; `east` then counts all but the west."""

    def __init__(self, context, east, west, shards=1, zones=None):
        directives = {**CALM, "stall-timeout": 20000, "dirty-memory": "4mb", "disk-reserve": "8mb",
                      "cache-memory": "64mb", "journal-limit": "4mb", "journal-segment-size": "1mb",
                      "eventual-write-quorum": "local_quorum", "eventual-read-quorum": "local_quorum"}
        self.context = context
        lines = [] if zones else ["voter-dcs east"]
        self.cluster = context.elastic_cluster(east + west, directives, *lines, replicas=east + west, shards=shards,
                                               zones=zones or ["east"] * east + ["west"] * west, network="proxies",
                                               start=False)
        self.east, self.west = self.cluster.nodes[:east], self.cluster.nodes[east:]
        for node in self.cluster.nodes:
            node.environment["LD_PRELOAD"] = f"{context.build}/bin/libredis-tests-other-machine.so"
            node.environment["MEMORY_BYTES"] = str(64 * MB)

    def write(self, version, *options):
        for key in range(KEYS):
            self.cluster.insist(self.east[0], "CONSISTENCY", "STRONG", *options, "SET", key, version + VALUE)

    def diverge(self):
        """The west misses more than the log history holds, and has writes of its own."""
        self.cluster.launch().wait_for_moves()
        self.write(b"old", "W", "ALL")
        self.cluster.partition(self.east, self.west)
        for node in self.west:
            self.cluster.retry(node.name, *local("INCR", "own"))
            node.call("SAVE")
        for _ in range(4):
            self.write(b"new")
        wait_for(lambda: not any(any(Path(node.directory).glob("shards/*/history/*")) for node in self.east),
                 "the history is given up", DEADLINE_S)
        return self

    def reconnect(self):
        self.cluster.heal()
        pairs = {(a.name, b.name) for a in self.east for b in self.west}
        self.cluster.network.wan(pairs | {pair[::-1] for pair in pairs}, 30, 0, self.context.seed)

    def lose_the_east_during_a_transfer(self):
        def has_new_keys(node):
            row = node.call("CAPSTAN", "SHARD", 0).plain()
            return dict(zip(row[::2], row[1::2])).get(b"rebuilt-keys")

        self.reconnect()
        wait_for(lambda: any(map(has_new_keys, self.west)), "keys are replaced", DEADLINE_S, 0.005)
        for node in self.east:
            self.cluster.members.pop(node.name).kill()

    def wait_for_status(self, pattern):
        wait_for(lambda: any(re.search(pattern, row["progress"])
                             for row in report(self.context, self.west[0], "status")["replication"]),
                 f"status shows '{pattern}'", DEADLINE_S)

    def expect(self, version, level="LOCAL"):
        """The first new values may have been on their way when the link was cut."""
        for node in self.west:
            assert self.cluster.retry(node.name, "CONSISTENCY", level, "GET", "own") == str(len(self.west))
            values = [self.cluster.insist(node, "CONSISTENCY", level, "GET", key).value for key in range(KEYS)]
            new = values.count(b"new" + VALUE)
            assert values[new:] == [b"old" + VALUE] * (KEYS - new) and values[-1].startswith(version)

    def fail_over(self):
        for node in self.west:
            node.terminate()
        with flag(self.west[0], "--force-new-cluster=" + ",".join(node.name for node in self.west)):
            self.cluster.launch()
        self.expect(b"old", "STRONG")


def previous_files(node):
    return list(Path(node.directory).glob("shards/*/previous.mdb"))


@quick
def test_three_replicas_take_turns_under_load(context):
    sites = Sites(context, 3 if context.deep else 1, 3, shards=2).diverge()
    writers = Writers(context, sites.cluster)

    def have_transferred():
        assert not any(map(previous_files, sites.west))
        return all(info(node)["state_transfers"] == "2" for node in sites.west)

    with writers.at(sites.west):
        sites.reconnect()
        wait_for(have_transferred, "all have their transfers", MOVE_DEADLINE_S)
        writers.progress(sites.west, WEAK)
    assert not [error for node in sites.west for level in WEAK for error in writers.errors[node, level]]
    assert sum(node.log().count(f"replica from {east}") for node in sites.west for east in sites.east) == 2
    writers.check()
    sites.expect(b"new")


def test_the_east_is_lost_during_the_first_turn(context):
    sites = Sites(context, 1, 3).diverge()
    sites.lose_the_east_during_a_transfer()
    sites.expect(b"old")
    sites.expect(b"old", "EVENTUAL")
    sites.fail_over()


def test_a_last_copy_returns_to_its_old_state(context):
    sites = Sites(context, 1, 1).diverge()
    sites.lose_the_east_during_a_transfer()
    (west,) = sites.west
    starts = west.log().count("ready to accept")
    sites.wait_for_status("A restart of this node")
    assert previous_files(west)
    wait_for_log(west, "returning to the state from before")
    wait_for(lambda: west.log().count("ready to accept") == starts + 1, "the node has restarted itself", DEADLINE_S)
    sites.expect(b"old")
    assert west.call("CONSISTENCY", "EVENTUAL", "TIMEOUT", 200, "GET", "own").is_error
    sites.fail_over()
    sites.expect(b"old", "EVENTUAL")
    assert report(context, west, "export", Path(west.directory).with_name("west.rdb"))["ok"]


def test_no_restart_discards_a_setting_of_the_node(context):
    context.require_deep()
    sites = Sites(context, 1, 1).diverge()
    (west,) = sites.west
    assert west.call("CONFIG", "SET", "maxmemory-samples", 7).value == b"OK"
    sites.lose_the_east_during_a_transfer()
    wait_for_log(west, "does not restart itself, because it would lose values of CONFIG SET")
    assert west.call("CONFIG", "GET", "maxmemory-samples").plain()[1] == b"7" and previous_files(west)


def leave_free(node, megabytes):
    """Returns the file that takes the rest of the node's disk."""
    ballast = Path(node.directory).with_name("ballast")
    space = os.statvfs(node.directory)
    ballast.write_bytes(bytes(space.f_bavail * space.f_frsize - megabytes * MB))
    return ballast


def test_a_last_copy_without_room_is_overwritten_if_two_other_sites_have_copies(context):
    context.require_deep()
    sites = Sites(context, 2, 1, zones=["east", "north", "west"])
    (west,) = sites.west
    with small_disks(west, megabytes=128):
        sites.diverge()
        leave_free(west, 20)
        sites.reconnect()
        wait_for(lambda: info(west)["state_transfers"] == "1", "the transfer ends", MOVE_DEADLINE_S)
        assert "last copy in place" in west.log()
        sites.expect(b"new")
        sites.east[0].kill()
        sites.expect(b"new", "STRONG")


def test_a_last_copy_waits_for_room_for_a_source_that_has_grown(context):
    sites = Sites(context, 1, 1)
    (east,), (west,) = sites.east, sites.west
    with small_disks(west, megabytes=160):
        sites.diverge()
        for key in range(2 * KEYS):
            sites.cluster.insist(east, "SET", f"more:{key}", VALUE)
        ballast = leave_free(west, 40)  # enough for a second file of its own size
        sites.reconnect()
        sites.wait_for_status(r"needs \d+ MiB more disk space")
        sites.expect(b"old")
        assert not previous_files(west)
        ballast.unlink()
        wait_for(lambda: info(west)["state_transfers"] == "1", "the transfer ends", MOVE_DEADLINE_S)
        sites.expect(b"new")


def test_a_last_copy_waits_for_room(context):
    sites = Sites(context, 1, 1)
    (west,) = sites.west
    with small_disks(west, megabytes=128):
        sites.diverge()
        ballast = leave_free(west, 12)
        sites.reconnect()
        sites.wait_for_status(r"needs \d+ MiB more disk space")
        sites.expect(b"old")
        ballast.unlink()
        sites.wait_for_status(r"keys so far, .* MB left, about \d+ s")
        wait_for(lambda: info(west)["state_transfers"] == "1", "the transfer ends", DEADLINE_S)
        assert not previous_files(west)
        sites.expect(b"new")
