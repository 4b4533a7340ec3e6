"""A disk that the server's own writes have filled, and a disk that is slow."""

import contextlib
import os
import re
import shutil
import tempfile
from pathlib import Path

from testbed.backup.backup_tools import address, attempt, output, succeed
from testbed.clients.transactions import SHARDED, transact
from testbed.cluster import CALM, DEADLINE_S, error_word, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.monitoring.health_problems import expect_end, expect_problem, problems
from testbed.nodes.resharding import (begin, held_in_copying, slots_by_shard, wait_for_phase, wait_for_transfer,
                                      wait_until_copied)
from testbed.nodes.shard_state import shard_field
from testbed.storage.data_files import incompressible
from testbed.storage.fsync_faults import give_fault, server_with_fsync, touch
from testbed.storage.small_disks import fill as fill_disk, free, restart_without_room, small_disks

SMALL_SEGMENTS = False
VALUE = incompressible(50000)


@contextlib.contextmanager
def small_server(context, directives=()):
    context.require_capstan()
    server = context.server(directives, start=False)
    with small_disks(server):
        yield server.start()


def fill(server, name=str):
    """Writes until even a flush makes no more room. Returns the number of writes."""
    with server.connect() as client:
        for count in range(5000):
            if client.call("SET", name(count), VALUE).is_error:
                client.call("SAVE")
                if error_word(client.call("SET", name(count), VALUE)) == "MISCONF":
                    return count
    raise AssertionError("no write was refused")


def expect_writes(server, count=100):
    for number in range(count):
        wait_for(lambda: not server.call("SET", "again:%d" % number, VALUE).is_error, "a write succeeds", DEADLINE_S)


@quick
def test_deleting_frees_the_space(context):
    for directives in ({"io-threads": 1}, SHARDED):
        with small_server(context, directives) as server:
            count = fill(server)
            assert count * len(VALUE) > 32 << 20
            assert server.crash().call("DBSIZE").value == count
            assert server.call("DEL", *range(count // 2)).value == count // 2
            expect_writes(server)
            fill(server, "more:{}".format)
            assert server.call("FLUSHALL").value == b"OK"
            expect_writes(server, 500)
            assert server.crash().call("DBSIZE").value == 500


def test_scattered_deletions_fit_into_the_reserve(context):
    """Each of them copies a page of the data file."""
    value = incompressible(400)
    for directives in ({"io-threads": 1}, SHARDED):
        with small_server(context, directives) as server, server.connect() as client:
            groups = [range(first, first + 500) for first in range(0, 200000, 500)]
            count = next(number for number, keys in enumerate(groups)
                         if client.call(*local("MSET", *(word for key in keys for word in (key, value)))).is_error)
            for keys in groups[:count]:
                assert client.call("DEL", *keys).value == len(keys)
            expect_writes(server, 300)
            assert "a flush failed" not in server.log()


def test_a_copy_that_would_not_fit(context):
    """A staged chunk of equal elements compresses well, but the single elements do not."""
    for shards, command, count in ((2, "RENAME", 300), (2, "RENAME", 700), (2, "RENAME", 800), (1, "COPY", 700)):
        with small_server(context, {"shards": shards}) as server:
            for _ in range(count):
                wait_for(lambda: not server.call("RPUSH", "a", VALUE).is_error, "a write succeeds", DEADLINE_S)
            reply, fits = server.call(command, "a", "b"), count == 300
            assert not reply.is_error if fits else error_word(reply) == "MISCONF", (command, count, reply)
            assert [server.call("LLEN", key).value for key in "ab"] == ([0, count] if fits else [count, 0])
            expect_writes(server, 50)
            assert "a flush failed" not in server.log()


def test_a_copy_that_fits_only_compressed(context):
    for shards, command, size in ((1, "COPY", 500), (2, "RENAME", 50_000)):
        with small_server(context, {"shards": shards}) as server:
            values = ["v" * size] * (100_000 // size)
            for _ in range(800):
                wait_for(lambda: not server.call("RPUSH", "a", *values).is_error, "a write succeeds", DEADLINE_S)
            assert not server.call(command, "a", "b").is_error
            assert server.call("LLEN", "b").value == 800 * len(values)
            assert "a flush failed" not in server.log()


def test_a_copy_that_outgrows_its_staged_size_leaves_room_to_delete(context):
    """A sorted set stores each member twice. The size is chosen for a disk that also has two workers' journals."""
    count = 76_000
    for deleted, kept in ("ab", "ba"):
        with small_server(context, {"bulk-threshold": 1024, "io-threads": 2}) as server:
            members = sorted(incompressible(120, seed) for seed in range(count))
            for first in range(0, count, 500):
                words = [word for member in members[first:first + 500] for word in (0, member)]
                wait_for(lambda: not server.call("ZADD", "a", *words).is_error, "a write succeeds", DEADLINE_S)
            assert not server.call("SAVE").is_error
            assert server.call("COPY", "a", "b").value == 1
            reply = server.call(*strong(300, "ZCARD", "b"))
            assert error_word(reply) == "TRYAGAIN", reply
            assert server.call("DEL", deleted).value == 1
            wait_for(lambda: server.call("ZCARD", kept).value == count, "the other key is whole", DEADLINE_S)
            assert "a flush failed" not in server.log()


def test_a_trim_that_would_rewrite_too_much_works_in_steps(context):
    with small_server(context, {"disk-reserve": "6mb", "bulk-threshold": 1024}) as server, server.connect() as client:
        for first in range(0, 100_000, 100):
            batch = [("XADD", "s", "*", "f", incompressible(1000, seed)) for seed in range(first, first + 100)]
            if client.pipeline(batch)[-1].is_error and client.call("SAVE") and client.call(*batch[0]).is_error:
                break
        length = client.call("XLEN", "s").value
        assert error_word(client.call("XTRIM", "s", "MAXLEN", length // 6)) == "MISCONF"
        assert client.call("XLEN", "s").value == length
        for kept in (length // 2, length // 6):
            wait_for(lambda: not client.call("XTRIM", "s", "MAXLEN", kept).is_error, "the last step's space is back",
                     DEADLINE_S, 0.2)
            assert client.call("XLEN", "s").value == kept
        expect_writes(server)
        assert "a flush failed" not in server.log()


def fill_sorted_set(client, member_bytes):
    """Returns the number of members."""
    for first in range(0, 2_000_000, 50):
        add = ("ZADD", "z", *(word for n in range(first, first + 50) for word in (n, incompressible(member_bytes, n))))
        if client.call(*add).is_error and client.call("SAVE") and client.call(*add).is_error:
            return first
    raise AssertionError("no write was refused")


def test_scattered_removals_from_a_sorted_set_leave_room_to_delete(context):
    """The pages that one removal frees are scattered, and the next one must stage its members in them."""
    with small_server(context, {"bulk-threshold": 1024}) as server, server.connect() as client:
        count = fill_sorted_set(client, 200)
        for _ in range(12):
            assert client.call("ZREMRANGEBYRANK", "z", 1, count // 8).value == count // 8
            count -= count // 8
            assert client.call("ZCARD", "z").value == count
        assert shutil.disk_usage(server.directory).free > 4 << 20
        assert client.call("DEL", "z").value == 1
        expect_writes(server)
        assert "a flush failed" not in server.log()


def test_half_of_a_sorted_set_can_be_removed_on_a_full_disk(context):
    """Its members are staged in the reserve first."""
    context.require_capstan()
    server = context.server({"disk-reserve": "25mb"}, start=False)
    with small_disks(server, megabytes=136):
        ballast = Path(server.directory).with_name("ballast")
        ballast.write_bytes(bytes(8 << 20))
        with server.start().connect(timeout=DEADLINE_S) as client:
            count = fill_sorted_set(client, 200)
            # How far a fill gets into the reserve varies.
            os.truncate(ballast, ballast.stat().st_size + shutil.disk_usage(server.directory).free - (49 << 19))
            wait_for(lambda: client.call("ZREMRANGEBYRANK", "z", 0, count // 2 - 1).value == count // 2,
                     "the removal is accepted", DEADLINE_S, 1)
            wait_for(lambda: client.call("ZCARD", "z").value == count - count // 2, "the removal ends", 2 * DEADLINE_S)
        expect_writes(server, 20)
        assert "a flush failed" not in server.log()


def test_a_removal_of_too_many_long_members_works_in_steps(context):
    """It would stage all the members that it removes."""
    with small_server(context, {"bulk-threshold": 1024}) as server, server.connect() as client:
        first = fill_sorted_set(client, 1000)
        removal = ["ZREMRANGEBYRANK", "z", 0, -100]
        assert error_word(client.call(*removal)) == error_word(transact(client, removal)) == "MISCONF"
        assert client.call("ZCARD", "z").value == first
        for _ in range(first // 500 - 1):
            assert client.call("ZREMRANGEBYRANK", "z", 0, 499).value == 500
        expect_writes(server)
        assert "a flush failed" not in server.log()


def test_one_record_is_refused_if_its_flush_would_fill_the_disk(context):
    """Without bulk writes, the copy is one record."""
    for shards, count, fits in ((1, 500, True), (1, 4200, False), (4, 4200, False), (1, 7500, False)):
        with small_server(context, {"shards": shards, "bulk-threshold": 0}) as server, server.connect() as client:
            for first in range(0, count, 50):
                assert client.call("SADD", "a", *(incompressible(3000, first + n) for n in range(50))).value == 50
            while not client.call("SAVE").is_error and shutil.disk_usage(server.directory).free > 20 << 20:
                assert not client.call("RPUSH", "{a}filler", *[VALUE] * 10).is_error
            reply = client.call("SUNIONSTORE", "{a}copy", "a")
            assert reply.value == count if fits else error_word(reply) == "MISCONF", (shards, count, reply.value)
            assert not client.call("SAVE").is_error
            assert client.call("DEL", "{a}copy").value == (1 if fits else 0)
            expect_writes(server, 20)


def test_a_move_to_a_small_disk_can_be_taken_back(context):
    cluster = context.cluster(2, {**CALM, "io-threads": 1}, start=False, replicas=1)
    small, large = cluster.nodes
    with small_disks(small, megabytes=48):
        assert cluster.start().settle() is large
        expect_writes(large, 1200)
        begin(large, "MOVE", 0, large.name, small.name)
        expect_problem(context, small, "disk-full", "except to delete")
        expect_problem(context, small, "move-blocked", "the move of shard 0 lacks disk space on node n1")
        begin(large, "REBALANCE")
        wait_for(lambda: shutil.disk_usage(small.directory).free > 24 << 20, "the copy is deleted", DEADLINE_S)
        assert small.call("GET", "again:1199").value == VALUE


def test_no_path_adds_data(context):
    with small_server(context, {**SHARDED, "disk-reserve": "1mb"}) as server, server.connect() as client:
        client.call("MSET", "a", 1, "b", 1)
        fill(server)
        client.call("CONFIG", "SET", "disk-reserve", "64mb")
        expect_problem(context, server, "disk-full", "data files")
        script = "redis.call('del', 'a') redis.call('set', 'b', 2)"
        for command in (local("INCR", "a"), ["MSET", "a", 2, "b", 2], ["EVAL", script, 0], ["RENAME", "a", "{a}2"],
                        ["EVAL", script, 2, "a", "b"]):
            assert error_word(client.call(*command)) == "MISCONF", command
        for key in "ab":
            assert error_word(transact(client, ["DEL", "a"], ["SET", key, 2])) == "MISCONF"
        assert client.call("EVAL_RO", "return redis.call('mget', 'a', 'b')", 0).plain() == [b"1", b"1"]
        assert b'operations_refused_total{consistency_level="local"} 1\n' in client.call("CAPSTAN", "METRICS").value


def test_a_cluster_whose_disks_all_fill(context):
    fill_and_flush_cluster(context, "n1", "n2", "n3")


def test_a_leader_whose_followers_fill(context):
    fill_and_flush_cluster(context, "n1", "n3")


def test_a_leader_whose_last_follower_fills(context):
    cluster = context.cluster(3, {**CALM, "io-threads": 1}, start=False)
    with small_disks(cluster["n1"]):
        leader = cluster.start().settle()
        assert leader is cluster["n2"]
        cluster["n3"].kill()
        with leader.connect() as client:
            replies = (client.call("SET", key, VALUE) for key in range(5000))
            assert error_word(next(reply for reply in replies if reply.is_error)) == "MISCONF"
        assert cluster.insist(leader, "FLUSHALL").value == b"OK"
        expect_writes(leader)


def fill_and_flush_cluster(context, *small):
    cluster = context.cluster(3, {**CALM, "io-threads": 1}, start=False)
    with small_disks(*(cluster[name] for name in small)):
        node = cluster.start().settle()
        fill(node)
        assert cluster.insist(node, "FLUSHALL").value == b"OK"
        expect_writes(node, 300)
        for each in cluster.nodes:
            wait_for(lambda: each.call(*local("DBSIZE")).value == 300, "%s catches up" % each, DEADLINE_S)


def test_a_replica_outside_voter_dcs_receives_the_deletions_that_free_it(context):
    cluster = context.elastic_cluster(2, {**CALM, "io-threads": 1}, "replicas east 1 west 1", "voter-dcs east",
                                      zones=["west/a", "east/a"], shards=1, start=False)
    remote = cluster["n1"]
    remote.directives["disk-reserve"] = "1mb"
    with small_disks(remote):
        cluster.launch().wait_for_moves()
        for key in range(5000):
            cluster.retry("n2", "CONSISTENCY", "STRONG", "W", "ALL", "SET", key, VALUE)
            flushed = key % 20 == 0 and not remote.call("SAVE").is_error
            if flushed and shutil.disk_usage(remote.directory).free < 6 << 20:
                break
        remote.call("CONFIG", "SET", "disk-reserve", "64mb")
        expect_problem(context, remote, "disk-full", "except to delete")
        cluster.retry("n2", "FLUSHALL")
        wait_for(lambda: remote.call(*local("DBSIZE")).value == 0, "the deletion arrives", DEADLINE_S)
        expect_end(remote, "disk-full")


def test_a_forgotten_feed(context):
    with small_server(context) as server:
        changes = ("changes", "--from", address(server), "--name", "trial")
        output(context, *changes)
        fill(server, lambda count: "key")
        problem = wait_for(lambda: server.call("SET", "key", VALUE).is_error and problems(server).get("disk-full"),
                           "it stays full")
        assert re.search(r'data files 0 .* change feed [45]\d \(kept for ".*trial"', problem["message"]), problem
        assert "changes --stop" in problem["remedy"]
        output(context, *changes, "--stop")
        expect_writes(server)


def test_a_split_without_space_can_be_cancelled(context):
    with small_server(context) as server:
        with held_in_copying(server):
            begin(server, "SPLIT", 0, "AT", 100)
            wait_for_phase(server, "copying")
            count = fill(server)
            assert server.call("CAPSTAN", "CANCEL").value == b"OK"
        wait_for_transfer(server)
        assert len(slots_by_shard(server)) == 1 and server.call("DBSIZE").value == count
        expect_writes(server)


def test_a_split_can_be_cancelled_without_a_free_byte(context):
    with small_server(context, {"disk-reserve": 0, "io-threads": 1}) as server:
        expect_writes(server, 50)
        with held_in_copying(server):
            begin(server, "SPLIT", 0)
            wait_until_copied(server)
            server.call("SAVE")
            restart_without_room(server)
            assert "CAPSTAN CANCEL" in expect_problem(context, server, "move-blocked", "the split of shard 0")["remedy"]
            assert "no deletion" in problems(server)["disk-full"]["remedy"]
            assert server.call("CAPSTAN", "CANCEL").value == b"OK"
        wait_for_transfer(server)
        wait_for(lambda: not os.path.exists(server.directory + "/shards/1"), "the copy is deleted")
        free(server)
        wait_for(lambda: not server.call("SET", "again:0", 1).is_error, "a write succeeds", DEADLINE_S)
        wait_for(lambda: info(server, "backup")["feed_subscribers"] == "0", "the source leaves the split", DEADLINE_S)
        assert len(slots_by_shard(server.crash())) == 1 and server.call("DBSIZE").value == 50


def test_a_merge_can_be_cancelled_in_the_reserve(context):
    with small_server(context, {"shards": 2, "io-threads": 1}) as server:
        expect_writes(server, 50)
        with held_in_copying(server):
            begin(server, "MERGE", 0, 1)
            wait_until_copied(server)
            count = fill(server)
            assert server.call("CAPSTAN", "CANCEL").value == b"OK"
        wait_for_transfer(server)
        assert len(slots_by_shard(server)) == 2 and server.call("DBSIZE").value == 50 + count


def test_a_merge_that_is_cancelled_without_a_free_byte_ends_when_there_is_room(context):
    with small_server(context, {"shards": 2, "disk-reserve": 0, "io-threads": 1}) as server:
        expect_writes(server, 50)
        with held_in_copying(server):
            begin(server, "MERGE", 0, 1)
            wait_until_copied(server)
            server.call("SAVE")
            restart_without_room(server)
            assert "needs room" in expect_problem(context, server, "move-blocked", "the merge of shard 1")["remedy"]
            assert server.call("CAPSTAN", "CANCEL").value == b"OK"
        cancellation = "the cancellation of the merge of shard 1"
        wait_for(lambda: cancellation in server.log(), "the problem is logged", DEADLINE_S)
        remedy = expect_problem(context, server, "move-blocked", cancellation)["remedy"]
        assert "by itself" in remedy and "CAPSTAN CANCEL" not in remedy
        assert all(server.call("GET", "again:%d" % number).value == VALUE for number in range(50))
        free(server)
        wait_for_transfer(server)
        expect_end(server, "move-blocked")
        assert len(slots_by_shard(server.crash())) == 2 and server.call("DBSIZE").value == 50


def test_a_full_follower_deletes_the_copy_of_a_cancelled_split(context):
    cluster = context.cluster(3, {**CALM, "io-threads": 1}, start=False)
    small = cluster["n3"]
    with small_disks(small):
        leader = cluster.start().settle()
        expect_writes(leader, 20)
        with held_in_copying(leader):
            begin(leader, "SPLIT", 0)
            wait_until_copied(leader)
            wait_for(lambda: os.path.exists(small.directory + "/shards/1"), "the follower has a copy")
            fill_disk(small)
            expect_problem(context, small, "move-blocked", "the split of shard 0 lacks disk space on node n3")
            begin(leader, "CANCEL")
        wait_for_transfer(*cluster.nodes)
        wait_for(lambda: not os.path.exists(small.directory + "/shards/1"), "the copy is deleted")


def test_a_restore_that_does_not_fit_ends_and_a_smaller_one_works(context):
    with small_server(context) as target, tempfile.TemporaryDirectory() as place:
        source = context.server()
        for count in (10, 1500):
            expect_writes(source, count)
            succeed(context, "backup", "--from", address(source), "--to", "%s/%d" % (place, count))
        restore = ("restore", "--to", address(target), "--replace", "--from")
        assert "MISCONF" in attempt(context, *restore, place + "/1500")["error"]
        assert not target.call("CAPSTAN", "PROMOTE", "FORCE").is_error and not target.call("FLUSHALL").is_error
        wait_for(lambda: shutil.disk_usage(target.directory).free > 32 << 20, "the space is returned", DEADLINE_S)
        expect_writes(target, 5)
        succeed(context, *restore, place + "/10")
        assert "MISCONF" in attempt(context, *restore, place + "/1500")["error"]
        assert not target.call("CAPSTAN", "PROMOTE", "FORCE").is_error
        assert target.call("DBSIZE").value == 10
        expect_writes(target)
        assert "a restore is replacing all data" in target.log() and "the shard takes writes" in target.log()


def test_a_hung_sync_of_a_data_file(context):
    context.require_capstan()
    server, trigger = server_with_fsync(context, "FSYNC_WAITS_WHILE", {"health-max-sync-time": 500})
    server.call("SET", "k", 1)
    touch(trigger)
    server.call("BGSAVE")
    expect_problem(context, server, "disk-slow", "for a sync")
    assert float(re.search(rb"\nkvstore_slowest_sync_seconds (\S+)", server.call("CAPSTAN", "METRICS").value)[1]) > 0.5
    os.remove(trigger)
    if context.deep:
        expect_end(server, "disk-slow")


def test_a_leader_with_a_slow_disk_hands_over(context):
    cluster = context.cluster(3, CALM, start=False)
    triggers = {node: give_fault(context, node, "FSYNC_IS_SLOW_WHILE") for node in cluster.nodes}
    slow = cluster.start().settle()
    other = cluster.others(slow)[0]
    touch(triggers[slow])
    wait_for(lambda: other.serves() and slow.role() != "master", "it hands over", DEADLINE_S)
    expect_problem(context, slow, "disk-slow", slow.name)
    term = shard_field(other, b"term")
    assert other.call("CAPSTAN", "TRANSFER", 0, slow.name).value == b"OK"
    cluster.insist(other, "CONSISTENCY", "STRONG", "W", "ALL", "TIMEOUT", 20000, "SET", "k", 1)
    assert shard_field(slow, b"term") == term
    os.remove(triggers[slow])
    wait_for(lambda: other.serves() and slow.role() == "master", "it leads again", 2 * DEADLINE_S, 0.1)
