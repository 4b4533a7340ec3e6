"""Returning disk space and LMDB's memory, and full copy-on-write file systems."""

import concurrent.futures
import contextlib
import os
import signal
import subprocess
from pathlib import Path

from testbed.backup.backup_tools import run_all
from testbed.cluster import CALM, DEADLINE_S, error_word
from testbed.harness import Skip, info, wait_for
from testbed.marks import quick
from testbed.resp import Closed
from testbed.storage.data_files import data_file, incompressible, inspect, lmdb_field, maintain
from testbed.storage.fsync_faults import server_with_fsync, touch
from testbed.storage.small_disks import MEGABYTE, fill_up, server_on, write_keys


def directory_bytes(server):
    total = 0
    for parent, _, names in os.walk(server.directory):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += Path(parent, name).stat().st_size
    return total


@quick
def test_flushall_returns_disk_space(context):
    context.require_capstan()
    server = context.server({"shards": 2, "io-threads": 1})
    write_keys(server, 400, incompressible(100000))
    assert directory_bytes(server) > 80 * MEGABYTE
    server.call("FLUSHALL")
    server.call("SET", "kept", "v")
    wait_for(lambda: directory_bytes(server) < 20 * MEGABYTE, "only the prepared segments are left", DEADLINE_S)
    assert server.crash().call("KEYS", "*").plain() == [b"kept"]


def test_the_journal_starts_small_and_a_clean_stop_deletes_it(context):
    cluster = context.cluster(directives={**CALM, "journal-segment-size": "64mb", "io-threads": 1})
    single = context.server({"journal-segment-size": "64mb", "io-threads": 1})
    servers = [single, *cluster.nodes]
    assert max(map(directory_bytes, servers)) < 4 * MEGABYTE
    for front in (single, cluster.settle()):
        write_keys(front, 100, incompressible(100000))
    cluster.wait_converged()
    for server in servers:
        server.terminate()
        assert inspect(server, "verify").returncode == 0
    assert directory_bytes(single) < data_file(single).stat().st_size + MEGABYTE
    for node in cluster.nodes:  # a replica keeps the segment of an entry that has not committed
        assert len(os.listdir(node.directory + "/journal/0")) == 1
    for front in (single.start(), cluster.start().settle()):
        assert front.call("MGET", *range(100)).plain() == [incompressible(100000)] * 100


def test_a_long_journal_of_little_data_is_flushed(context):
    context.require_capstan()
    server = context.server({"shards": 1, "io-threads": 1})
    with server.connect() as client:
        def has_flushed():
            client.pipeline([["SET", "key", b"v" * MEGABYTE]] * 8)
            written.append(8)
            return flushes() > before

        def flushes():
            return int(info(server, "shards")["shard0"].rpartition("flushes=")[2])

        client.call("SAVE")  # waits for the flush that follows the start
        written, before = [], flushes()
        wait_for(has_flushed, "a flush", DEADLINE_S)
    assert 120 < sum(written) < 1000, sum(written)


def test_mass_deletion_and_expiry_return_disk_space(context):
    """The keys that stay are spread over all pages of the file."""
    context.require_capstan()
    for removal in (["DEL"], ["PEXPIRE", 1]):
        server = context.server()
        write_keys(server, 50000, incompressible(600))
        full = data_file(server).stat().st_size
        run_all(server, [(removal[0], key, *removal[1:]) for key in range(50000) if key % 5 >= 2])
        wait_for(lambda: server.call("DBSIZE").value == 20000, "the keys are removed", DEADLINE_S)
        server.call("SAVE")
        wait_for(lambda: data_file(server).stat().st_size < full / 2, "the file shrinks", DEADLINE_S)
        assert server.crash().call("DBSIZE").value == 20000


def test_compact_runs_beside_writes(context):
    context.require_capstan()
    server = context.server()
    write_keys(server, 2000, incompressible(10000))
    server.call("DEL", *range(750, 2000))  # too little for an automatic compaction
    rounds = 0
    with concurrent.futures.ThreadPoolExecutor() as pool, server.connect() as client:
        compaction = pool.submit(maintain, server, "COMPACT")
        while rounds == 0 or not compaction.done():
            client.pipeline([*(["INCR", "counter%d" % i] for i in range(20)), ["SAVE"]])
            rounds += 1
    assert data_file(server).stat().st_size < compaction.result()["bytes-before"] / 2
    assert lmdb_field(server, "compactions") == 1 and maintain(server, "SCRUB", "0")["salvaged-files"] == 0
    for arguments in (["1"], ["-1"], ["x"], ["0", "0"]):
        assert error_word(server.call("CAPSTAN", "COMPACT", *arguments)) == "ERR"
    server.crash()
    assert server.call("MGET", *("counter%d" % i for i in range(20))).plain() == [b"%d" % rounds] * 20
    assert server.call("DBSIZE").value == 770 and inspect(server, "verify").returncode == 0


def test_shards_do_not_each_keep_a_batch(context):
    context.require_capstan()
    server = context.server({"shards": 16, "io-threads": 1, "cache-memory": "32mb", "dirty-memory": "32mb"})
    with server.connect() as client:
        idle = int(info(client, "memory")["used_memory"])
        write_keys(server, 40000, incompressible(1200))
        wait_for(lambda: int(info(client, "memory")["used_memory"]) - idle < 64 * MEGABYTE, "memory is freed", 30)


def test_unstored_request_bytes_stay_out_of_the_data_file(context):
    context.require_capstan()
    server = context.server(environment={"MALLOC_CONF": "narenas:1,tcache:false"})
    with server.connect() as client:
        for size in range(200, 1200, 10):
            client.pipeline([["MULTI"], *[["ECHO", b"never-stored" * size]] * 5, ["DISCARD"], ["SET", size, "v" * 300]])
    server.terminate()
    assert b"never-stored" not in data_file(server).read_bytes()


def survives_a_full_disk(context, kind, snapshot):
    with server_on(context, kind) as (server, path), server.connect() as client:
        write_keys(server, 100, "flushed")
        client.call("INCR", "counter")
        subprocess.run(snapshot, cwd=path, capture_output=True, check=True)
        client.call("SCAN", 0)  # gives lock.mdb a block of its own again
        ballast = fill_up(path)
        subprocess.run(["sync", "-f", path], check=False)
        acknowledged = 1
        try:
            for _ in range(100):
                reply = client.call("INCR", "counter")
                assert error_word(reply) in ("", "MISCONF"), reply
                acknowledged += not reply.is_error
                assert len(client.call("KEYS", "*").value) == 101
        except (Closed, OSError):
            assert server.wait_exit() == 1 and "the disk is full" in server.log()
        context.note("%s: %d writes, %s" % (kind, acknowledged, "serving" if server.is_running() else "stopped"))
        os.remove(ballast)
        subprocess.run(["sync", "-f", path], check=False)
        if not server.is_running():
            server.start()
        wait_for(lambda: not server.call("SET", "again", 1).is_error, "writes are taken again", DEADLINE_S)
        assert int(server.crash().call("GET", "counter").value) in (acknowledged, acknowledged + 1)


def test_a_flush_that_fills_ext4_is_no_damage(context):
    """ext4 cuts the write short, and has a little room again right afterwards."""
    with server_on(context, "ext4", {"cache-memory": "128mb", "journal-segment-size": "16mb"}) as (server, _):
        with server.connect() as client:
            value = incompressible(50000)
            count = next(i for i in range(20000) if client.call("SET", i, value).is_error)
            for _ in range(3):
                assert client.call("SAVE").is_error
            assert client.call("DBSIZE").value == count
        assert lmdb_field(server, "damaged_shards") == 0
        assert server.crash().call("DBSIZE").value == count


def test_a_full_btrfs_with_a_snapshot(context):
    survives_a_full_disk(context, "btrfs", ["btrfs", "subvolume", "snapshot", ".", "snapshot"])


def test_a_full_xfs_with_reflinks(context):
    survives_a_full_disk(context, "xfs", ["sh", "-c", "cp -r --reflink=always data copy; test -d copy/journal"])


def test_a_failed_overwrite_stops_the_server_with_the_reason(context):
    server, trigger = server_with_fsync(context, "FSYNC_FINDS_NO_SPACE_WHEN", {"appendfsync": "always"})
    assert server.call("SET", "kept", 1).value == b"OK"
    touch(trigger)
    with contextlib.suppress(Closed, OSError):
        assert server.call("SET", "refused", 1).is_error
    assert server.wait_exit() == 1 and "needs space even to overwrite" in server.log(), server.log()
    os.remove(trigger)
    assert server.start().call("GET", "kept").value == b"1"


def test_a_full_xfs_cannot_overwrite_a_shared_lock_file(context):
    with server_on(context, "xfs") as (server, path):
        write_keys(server, 100, "flushed")
        os.kill(server.pid, signal.SIGSTOP)
        subprocess.run(["cp", "-r", "--reflink=always", "data/shards", "copy"], cwd=path, check=True)
        ballast = fill_up(path)
        os.kill(server.pid, signal.SIGCONT)
        with contextlib.suppress(Closed, OSError):
            server.call("SCAN", 0)
            raise Skip("XFS still had a block for the copy")
        assert server.wait_exit() == 1 and "lock.mdb: the disk is full" in server.log(), server.log()
        os.remove(ballast)
        subprocess.run(["sync", "-f", path], check=False)
        assert server.start().call("DBSIZE").value == 100
