"""A replica that lags beyond the logs in memory catches up from the other replicas' history files."""

import os
import re
from pathlib import Path

from testbed.cluster import DEADLINE_S, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.lost_disks import lose_disk
from testbed.nodes.shard_state import shard_field
from testbed.nodes.small_logs import LOG_BYTES, MB, VALUE, Trio, history
from testbed.project.admin_tool import report
from testbed.storage.small_disks import small_disks

SMALL_SEGMENTS = False


@quick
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
