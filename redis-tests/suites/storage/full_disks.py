"""Elections, replication and journal repairs without any free space."""

import os
import shutil

from testbed.clients.command_text import eventually
from testbed.cluster import DEADLINE_S, error_word, local, strong
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.shard_state import shard_field
from testbed.releases.protocol_versions import wait_for_version
from testbed.storage.data_files import change_byte, find_in_journal, incompressible, journal_files
from testbed.storage.fsync_faults import give_fault
from testbed.storage.small_disks import SMALL, fill, free, restart_without_room, segments_of, server_on, small_disks


@quick
def test_a_new_leader_serves_reads_although_the_logs_differ(context):
    cluster = context.cluster(3, {**SMALL, "election-timeout": 300}, start=False)
    with small_disks(*cluster.nodes):
        cluster.start()
        lagging, lost, survivor = cluster.nodes
        cluster.insist(lost, "MSET", "key", "old", "weak", "old")
        eventually(lagging, "CONSISTENCY LOCAL GET key", b"old")
        wait_for_version(cluster)
        restart_without_room(lagging)
        cluster.insist(lost, "SET", "key", "new")
        eventually(survivor, "CONSISTENCY LOCAL GET key", b"new")
        lost.kill()
        wait_for(lambda: survivor.role() == "master", "a full node votes", DEADLINE_S)
        cluster.insist(survivor, *local("SET", "weak", "new"))
        restart_without_room(survivor)
        eventually(lagging, "GET key", b"new")
        assert error_word(survivor.call(*strong(300, "GET", "weak"))) in ("TRYAGAIN", "CLUSTERDOWN")
        wait_for(lambda: error_word(lagging.call("SET", "key", "x")) == "MISCONF", "writes are refused", DEADLINE_S)
        for node in (lagging, survivor):
            free(node)
        eventually(lagging, "SET after 1", b"OK")
        cluster.kill_all()
        cluster.start()
        assert cluster.insist(lost, "MGET", "key", "weak", "after").plain() == [b"new", b"new", b"1"]


def check_reads_while_space_returns(leader, follower):
    """The inherited write commits after the commands were evaluated. They may fail, but must not miss it."""
    last = shard_field(leader, b"last")
    free(leader)
    wait_for(lambda: shard_field(leader, b"last") > last, "the leader begins its term", DEADLINE_S)
    with leader.connect(timeout=120) as reader, leader.connect(timeout=120) as consumer:
        reader.send(*strong(60000, "GET", "undecided"))
        consumer.send("BLPOP", "queue", 30)
        leader.call("PING")
        free(follower)
        replies = reader.read(), consumer.read()
    assert not any(reply.is_null for reply in replies), [str(reply) for reply in replies]


def test_nothing_is_resent_to_a_full_node_and_no_undecided_key_is_served(context):
    cluster = context.cluster(3, {**SMALL, "election-timeout": 300}, start=False, network="proxies")
    with small_disks(*cluster.nodes):
        cluster.start()
        full, *others = cluster.nodes
        wait_for_version(cluster)
        restart_without_room(full)
        pieces = []
        cluster.network.rewrite = lambda data: pieces.append(b"payload" in data) or data
        cluster.insist(others[0], "SET", "strong", "payload")
        cluster.insist(others[0], *local("SET", "weak", "payload"))
        wait_for(lambda: len(pieces) > 300 and not any(pieces[-300:]), "only heartbeats are sent", 2 * DEADLINE_S)
        assert any(pieces)

        def leave_an_entry_uncommitted():
            leader = cluster.start().wait_for_leader(others)
            cluster.others(full, leader)[0].kill()
            script = "redis.call('SET', 'undecided', 1) redis.call('RPUSH', 'queue', 1)"
            return error_word(leader.call(*strong(300, "EVAL", script, 0))) == "UNCERTAIN" and leader

        leader = wait_for(leave_an_entry_uncommitted, "a write finds no majority", 2 * DEADLINE_S)
        restart_without_room(leader)
        eventually(leader, "GET strong", b"payload")
        for command in (["GET", "undecided"], ["DBSIZE"]):
            assert error_word(leader.call(*strong(300, *command))) in ("TRYAGAIN", "CLUSTERDOWN")
        check_reads_while_space_returns(leader, full)
        eventually(full, "CONSISTENCY LOCAL MGET strong weak", [b"payload"] * 2)


def truncates_on_a_full_disk(server):
    fill(server)
    server.directives["journal-damage"] = "truncate"
    assert server.start().call("MGET", "kept", "dropped").plain() == [b"1", None]
    early = server.call("SET", "early", 1)
    assert error_word(early) in ("", "MISCONF")
    server.crash()
    del server.directives["journal-damage"]
    free(server)
    eventually(server, "SET after 1", b"OK")
    assert server.crash().call("EXISTS", "kept", "after", "early").value == 3 - early.is_error


def test_a_short_journal_is_truncated(context):
    context.require_capstan()
    server = context.server({**SMALL, "appendfsync": "always"}, start=False)
    with small_disks(server):
        server.start()
        for key in ("kept", "dropped", "later", "last"):
            server.call("SET", key, 1)
        server.kill()
        path, offset = find_in_journal(server, b"dropped")
        change_byte(path, offset)
        os.truncate(path, offset + 4096)
        truncates_on_a_full_disk(server)


def test_a_journal_is_truncated_below_a_half_finished_flush(context):
    context.require_capstan()
    server = context.server({**SMALL, **segments_of("8mb"), "cache-memory": "8mb"}, start=False)
    with small_disks(server):
        server.start().call("SET", "kept", 1)
        server.call("SAVE")
        wait_for(lambda: sum(name.endswith(".wal") for name in journal_files(server)) == 3, "segments are prepared")
        fill(server)
        with server.connect() as client:
            value = incompressible(20000)
            client.pipeline([["SET", "dropped", 1], ["DEL", "dropped"], *(["SET", i, value] for i in range(200))])
        ballast = os.path.dirname(server.directory) + "/ballast"
        os.truncate(ballast, os.path.getsize(ballast) - (2 << 20))
        assert server.call("SAVE").is_error
        server.kill()
        change_byte(*find_in_journal(server, b"dropped"))
        os.symlink(ballast, give_fault(context, server, "FLUSH_FINDS_NO_SPACE_WHILE"))  # as if no page were free either
        truncates_on_a_full_disk(server)
        assert server.call("EXISTS", *range(200)).value > 0


def test_a_missing_journal_is_given_up(context):
    with server_on(context, "ext4") as (server, path):
        server.call("SET", "kept", 1)
        server.terminate()
        shutil.move(server.directory + "/journal", path)
        truncates_on_a_full_disk(server)
