"""Flushes that merge into a new data file: no acknowledged write is lost, no damage is hidden, and space returns."""

import collections
import errno
import fnmatch
import functools
import os
import shutil
import tempfile
from pathlib import Path

from testbed.backup.backup_tools import address, assert_same, dump, run_all, succeed, write_randomly
from testbed.clients.command_text import eventually
from testbed.cluster import CALM, DEADLINE_S, error_word, fields
from testbed.datatypes.bulk_writes import KINDS, add
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.marks import quick_among
from testbed.nodes.resharding import MIDDLE, begin, keys_in, slot_of, slots_by_shard, wait_for_phase, wait_for_transfer
from testbed.storage.cold_data import ITEMS, KEYS, QUIET
from testbed.storage.data_files import (damage_branch_pages, data_file, flip, incompressible, inspect, lmdb_field,
                                        lose_write, maintain, overwrite)
from testbed.storage.fsync_faults import give_fault
from testbed.storage.small_disks import MEGABYTE, fill_up, small_filesystem, write_keys
from testbed.workloads.crash_load import CrashLoad

Event = collections.namedtuple("Event", "moment call path offset size")

WRITING = "before write-back */0/rewrite/data.mdb"
FILE_SYNC = "before sync */0/rewrite/data.mdb"
RENAME = "before rename */0/rewrite/data.mdb"
SECOND_RENAME = "before rename */0/rewrite/lock.mdb"
DIRECTORY_SYNC = "before sync */shards/0"
DURABLE = "after sync */shards/0"


class Disk:
    """Records, holds, delays and fails the disk calls of a server, from its next start on (fsync_faults.cc)."""

    def __init__(self, context, server):
        self.server = server
        self.rule = Path(give_fault(context, server, "DISK_FOLLOWS_RULE"))
        self.log = self.rule.with_suffix(".log")

    def follow(self, action, pattern, number=0):
        self.rule.with_suffix(".new").write_text(f"{action} {number} {pattern}")
        self.rule.with_suffix(".new").replace(self.rule)

    def release(self):
        self.rule.unlink()

    def events(self):
        return [Event(*line.replace(" (deleted)", "").split()) for line in self.log.read_text().split("\n")[:-1]]

    def positions(self, pattern):
        return [n for n, event in enumerate(self.events()) if fnmatch.fnmatchcase(" ".join(event[:3]), pattern)]

    def hold_merge(self, step=WRITING):
        """Starts a flush, which must be a merge. It stays at the step until release()."""
        self.log.write_text("")
        self.follow("hold", step)
        assert not self.server.call("BGSAVE").is_error
        wait_for(lambda: self.positions(WRITING) and self.positions(step), "a merge is " + step, DEADLINE_S)

    def finish_merge(self):
        before = merges(self.server)
        self.release()
        wait_for_bgsave(self.server)
        assert merges(self.server) > before

    def discard_unsynced_writes(self):
        """Zeroes them in the journal and in the new file."""
        unsynced, covered = collections.defaultdict(list), {}
        for event in self.events():
            if event[:2] == ("after", "write") and event.path.endswith((".wal", "/rewrite/data.mdb")):
                unsynced[event.path].append(event)
            elif event[:2] == ("before", "sync"):
                covered[event.path] = len(unsynced[event.path])
            elif event[:2] == ("after", "sync"):
                del unsynced[event.path][:covered.pop(event.path, 0)]
        for path, writes in unsynced.items():
            for write in writes:
                now_at = path if os.path.exists(path) else path.replace("/rewrite/", "/")
                overwrite(Path(now_at), int(write.offset), bytes(int(write.size)))


def merges(server):
    return lmdb_field(server, "merges")


def value(key, version):
    return b"<%d:%05d>" % (version, key) + ITEMS[key]


def write(server, version, keys=range(KEYS), level="STRONG"):
    pairs = [word for key in keys for word in (key, value(key, version))]
    with server.connect() as client:
        for first in range(0, len(pairs), 1000):
            assert client.call("CONSISTENCY", level, "MSET", *pairs[first:first + 1000]).value == b"OK"


def expect(server, version, keys=range(KEYS)):
    found = run_all(server, [("MGET", *keys)])[0]
    assert not [key for key, text in zip(keys, found) if text != value(key, version)][:10]


def wait_for_bgsave(server):
    wait_for(lambda: info(server, "persistence")["rdb_bgsave_in_progress"] == "0", "BGSAVE ends", DEADLINE_S)


def save(server):
    wait_for_bgsave(server)
    assert server.call("SAVE").value == b"OK"


def stop_and_verify(server):
    assert server.terminate() == 0
    verdict = inspect(server, "verify")
    assert verdict.returncode == 0, verdict.stdout
    assert not list(Path(server.directory).glob("shards/*/rewrite"))


def expect_after_a_crash(server, version):
    expect(server, version)
    expect(server.crash(), version)
    stop_and_verify(server)


def ready_to_merge(context, directives=(), changed=range(KEYS), disk_megabytes=None):
    """The file holds version 0 of all keys, and version 1 is not flushed."""
    context.require_capstan()
    server = context.server({**QUIET, **dict(directives)}, start=False)
    if disk_megabytes:
        server.directory = context.enter(small_filesystem(context.enter(tempfile.TemporaryDirectory()), disk_megabytes))
    disk = Disk(context, server)
    write(server.start(), 0)
    save(server)
    write(server, 1, changed)
    return server, disk


# -- crashes and failing disks ---------------------------------------------------------------------------------------


def power_fails(step, context):
    """Starts from what a crash leaves, then without the unsynced writes, and then also without an unsynced rename."""
    server, disk = ready_to_merge(context, {"appendfsync": "always"})
    old_file = Path(server.root, "old.mdb")
    os.link(data_file(server), old_file)
    with CrashLoad(server, writers=2) as load:
        load.wait_for_more(200)
        disk.hold_merge(step)
        write(server, 2, range(1000))
        load.wait_for_more(500)
        server.kill()
    disk.release()
    outcomes = [shutil.copytree(server.directory, server.directory + ".crashed")]
    disk.discard_unsynced_writes()
    if not disk.positions(DURABLE) and not old_file.samefile(data_file(server)):
        outcomes.append(shutil.copytree(server.directory, server.directory + ".renamed"))
        old_file.replace(data_file(server))
    for server.directory in (*outcomes, server.directory):
        expect(server.start(), 2, range(1000))
        expect(server, 1, range(1000, KEYS))
        load.check()
        stop_and_verify(server)


def flushes_in_place_after(error, step, context):
    server, disk = ready_to_merge(context)
    disk.hold_merge()
    write(server, 2)
    disk.follow("fail", step, error)
    expect_a_flush_in_place(server, 2)


def expect_a_flush_in_place(server, version):
    wait_for(lambda: "gave up merging" in server.log(), "the merge fails", DEADLINE_S)
    save(server)
    assert merges(server) == 0 and not data_file(server, "0/rewrite").exists()
    assert lmdb_field(server, "damaged_shards") == lmdb_field(server, "salvages") == 0
    server.environment = {}
    expect_after_a_crash(server, version)


def stops_after_an_error(step, context):
    """It is unknown which file a power failure would leave."""
    server, disk = ready_to_merge(context)
    disk.hold_merge(step)
    disk.follow("fail", step, errno.EIO)
    assert server.wait_exit() != 0 and os.strerror(errno.EIO) in server.log()
    disk.release()
    expect(server.start(), 1)
    stop_and_verify(server)


@quick_among("power_fails_before_the_write_back")
def tests(_):
    undoable = {"write_back": WRITING, "file_sync": FILE_SYNC, "rename": RENAME}
    final = {"second_rename": SECOND_RENAME, "directory_sync": DIRECTORY_SYNC}
    for name, step in {**undoable, **final, "journal_release": DURABLE}.items():
        yield "power_fails_before_the_" + name, functools.partial(power_fails, step)
    for name, step in {"write": "before write */rewrite/data.mdb", **undoable}.items():
        yield "io_error_in_the_" + name, functools.partial(flushes_in_place_after, errno.EIO, step)
    for name, step in final.items():
        yield "io_error_in_the_" + name, functools.partial(stops_after_an_error, step)
    yield "no_space_in_the_file_sync", functools.partial(flushes_in_place_after, errno.ENOSPC, FILE_SYNC)


def test_each_step_is_durable_before_the_next(context):
    server, disk = ready_to_merge(context, {"appendfsync": "no"})
    server.call("SET", "last", "not synced")
    segments = [event.path for event in disk.events() if event.call == "write" and event.path.endswith(".wal")]
    previous, last = sorted(set(segments))[-2:]
    disk.hold_merge(DIRECTORY_SYNC)
    expect(server, 1)
    disk.finish_merge()
    wait_for(lambda: not os.path.exists(previous), "the journal is released", DEADLINE_S)
    steps = ["after sync " + last, "after write */rewrite/data.mdb", FILE_SYNC, "after sync */rewrite/data.mdb", RENAME,
             SECOND_RENAME, DIRECTORY_SYNC, DURABLE, "before [ru]* " + previous]  # rename or unlink
    found = [disk.positions(step) for step in steps]
    assert all(found) and sum(found, []) == sorted(sum(found, [])), found


def test_the_disk_fills(context):
    server, disk = ready_to_merge(context, {"disk-reserve": "8mb"}, disk_megabytes=400)
    disk.hold_merge()
    ballast = fill_up(server.directory)
    disk.release()
    wait_for(lambda: "gave up merging" in server.log(), "the merge fails", DEADLINE_S)
    expect(server, 1)
    os.remove(ballast)
    wait_for(lambda: not any(server.call(*each).is_error for each in (("SET", "k", 1), ("SAVE",))), "it recovers")
    expect_a_flush_in_place(server, 1)


# -- damage in the old file ------------------------------------------------------------------------------------------


def refused_keys(server, versions):
    """All other keys must have these versions."""
    with server.connect() as client:
        replies = [reply for first in range(0, KEYS, 500)
                   for reply in client.pipeline([("GET", key) for key in range(first, first + 500)])]
    refused = {key for key, reply in enumerate(replies) if reply.value != value(key, versions(key))}
    assert all(error_word(replies[key]) == "CORRUPT" for key in refused)
    return refused


def test_a_damaged_value_is_not_copied(context):
    server, _ = ready_to_merge(context, changed=())
    save(server.restart())
    write(server, 1, range(1, KEYS))
    flip(data_file(server), value(0, 0), 100)
    server.call("BGSAVE")
    wait_for(lambda: lmdb_field(server, "salvages"), "the merge finds the damage", DEADLINE_S)
    assert "gave up merging" in server.log()
    assert refused_keys(server.crash(), lambda key: min(key, 1)) == {0}
    save(server)
    assert merges(server) == 1 and refused_keys(server.crash(), lambda key: min(key, 1)) == {0}


def merge_after_a_dropped_write(context, key, pages):
    server, _ = ready_to_merge(context, changed=())
    run_all(server, [("SET", "long", b"<0:00000:long>" + incompressible(70000)), ("SAVE",)])
    before, old = data_file(server).read_bytes(), server.call("GETRANGE", key, 0, 13).value
    server.call("SETRANGE", key, 1, "1")
    server.terminate()
    lose_write(data_file(server), before, old, b"<1" + old[2:], pages)
    write(server.start(), 1, range(1, KEYS))
    server.call("SAVE")
    return server


def test_an_outdated_page_is_still_found_by_the_scrub(context):
    server = merge_after_a_dropped_write(context, 0, pages=1)
    assert merges(server) == 1 and maintain(server.crash(), "SCRUB")["lost-ranges"] == 1
    assert {0} <= refused_keys(server, lambda key: 1) <= {key for key in range(KEYS) if slot_of(key) == slot_of(0)}


def test_an_outdated_chunk_is_not_copied(context):
    server = merge_after_a_dropped_write(context, "long", pages=17)
    wait_for(lambda: lmdb_field(server, "salvages"), "the merge finds the damage", DEADLINE_S)
    assert "gave up merging" in server.log() and error_word(server.crash().call("GET", "long")) == "CORRUPT"
    expect(server, 1, range(1, KEYS))


def test_every_repair_after_damaged_branch_pages_ends(context):
    """Each replica in turn meets the damage in its next merge, while clients write."""
    cluster = context.cluster(3, {**QUIET, **CALM}, network="loopback")
    write(cluster.settle(), 0)
    with Load().client(cluster.nodes, lambda connection: connection.call("INCR", "ticks")):
        for version in range(1, 25 if context.deep else 4):
            node = cluster.nodes[version % 3]
            save(node)
            maintain(node, "COMPACT")  # so that all branch pages are in use
            write(cluster.settle(), version)
            salvages = lmdb_field(node, "salvages")
            damage_branch_pages(data_file(node), context.random, 8)
            node.call("BGSAVE")
            maintain(node, "SCRUB")
            assert lmdb_field(node, "salvages") > salvages
            wait_for(lambda: lmdb_field(node, "damaged_shards") == 0, "the repair ends", 2 * DEADLINE_S)
            wait_for(lambda: not node.is_catching_up(), "the replica serves", DEADLINE_S)
            expect(node, version)


# -- other work during a merge ---------------------------------------------------------------------------------------


def test_sigterm(context):
    server, disk = ready_to_merge(context)
    disk.hold_merge()
    write(server, 2)
    server.process.terminate()
    wait_for(lambda: "asks to shut down" in server.log(), "the stop begins")
    disk.release()
    assert server.wait_exit() == 0 and value(0, 2) in data_file(server).read_bytes()
    stop_and_verify(server)
    expect(server.start(), 2)


def test_backup(context):
    server, disk = ready_to_merge(context)
    write_randomly(server, context.random, 300)
    disk.hold_merge()
    write(server, 2, range(0, KEYS, 7))
    write_randomly(server, context.random, 300)
    place, target = os.path.join(server.root, "backup"), context.server()
    succeed(context, "backup", "--from", address(server), "--to", place, "--load-percent", "100")
    disk.finish_merge()
    succeed(context, "restore", "--from", place, "--to", address(target))
    assert_same(dump(target), dump(server.crash()))


def test_split(context):
    server, disk = ready_to_merge(context)
    disk.hold_merge()
    begin(server, "SPLIT", 0)
    wait_for_phase(server, "releasing")
    disk.finish_merge()
    wait_for_transfer(server)
    assert len(slots_by_shard(server)) == 2 and server.call("DBSIZE").value == KEYS
    expect_after_a_crash(server, 1)


def test_compact(context):
    server, disk = ready_to_merge(context)
    disk.hold_merge()
    with server.connect() as client:
        client.send("CAPSTAN", "COMPACT")
        write(server, 2)
        disk.finish_merge()
        assert not client.read().is_error and lmdb_field(server, "compactions") == 1
    expect_after_a_crash(server, 2)


def test_another_shard_flushes(context):
    server, disk = ready_to_merge(context, {"shards": 2, "dirty-memory": "32mb"}, changed=())
    write(server, 1, [key for key in range(KEYS) if slot_of(key) < MIDDLE])
    disk.hold_merge(FILE_SYNC)
    run_all(server, [("SET", key, incompressible(MEGABYTE)) for key in keys_in(range(MIDDLE, 2 * MIDDLE), 40)])
    assert data_file(server, "1").stat().st_size > 12 * MEGABYTE  # so many writes have needed flushes
    disk.finish_merge()
    assert server.crash().call("DBSIZE").value == KEYS + 40


def test_writes_slow_down_and_do_not_fail(context):
    """They get three quarters of dirty-memory at once, and the rest as the merge advances."""
    server, disk = ready_to_merge(context, {"dirty-memory": "16mb", "overload-timeout": 100})
    disk.hold_merge()
    with server.connect() as client:
        taken = next(n for n in range(1000) if error_word(client.call("SET", f"new:{n}", bytes(50000))) == "OVERLOADED")
        assert 9 * MEGABYTE < taken * 50000 < 14 * MEGABYTE
        client.call("CONFIG", "SET", "overload-timeout", 30000)
    disk.follow("hold", FILE_SYNC)
    write(server, 2, range(KEYS // 8))
    assert merges(server) == 0
    disk.follow("delay", WRITING, 10)
    for version in (3, 4):
        write(server, version)
    assert merges(server) > 0
    expect_after_a_crash(server, 4)


def change_large_values(node, level, turn):
    run_all(node, [("CONSISTENCY", level, *command) for command in (
        *[add(kind, f"large-{kind}", range(turn * 1000, turn * 1000 + 3000), turn) for kind in KINDS],
        ("HDEL", "large-hash", *range(turn, 3000, 5)), ("APPEND", "appended", incompressible(100_000, turn)),
        ("SET", "replaced", incompressible(200_000, turn)), add("set", f"set:{turn}", range(2000)),
        ("DEL", f"set:{turn - 2}"), *[("EXPIRE", key, 9000 + turn) for key in range(turn, KEYS, 50)])])


def test_a_cluster_with_all_levels_and_types(context):
    cluster = context.cluster(3, {**QUIET, **CALM}, start=False, network="loopback")
    disks = [Disk(context, node) for node in cluster.nodes]
    cluster.start().place_leaders()

    def write_everywhere(front, level, turn):
        write(front, turn, level=level)
        change_large_values(front, level, 2 * turn)
        front.call("CONSISTENCY", level, "SET", "turn", turn)
        for node in cluster.nodes:
            eventually(node, "CONSISTENCY LOCAL GET turn", b"%d" % turn)

    write_everywhere(cluster.wait_for_leader(), "STRONG", 0)
    for node in cluster.nodes:
        save(node)
    for turn, (front, level) in enumerate(zip(cluster.nodes, ("LOCAL", "EVENTUAL")), 1):
        write_everywhere(front, level, turn)
        for disk in disks:
            disk.hold_merge()
        change_large_values(front, level, 2 * turn + 1)
        write_randomly(front, context.random, 200, level)
        expected = dump(front)
        for disk in disks:
            disk.finish_merge()
    cluster.kill_all()
    leader = cluster.start().settle()
    expect(leader, 2)
    assert_same(dump(leader), expected)
    assert fields(cluster.insist(leader, "CAPSTAN", "REPAIR").plain())["repaired-keys"] == 0
    for node in cluster.nodes:
        stop_and_verify(node)


# -- the size of the file --------------------------------------------------------------------------------------------


def one_write_a_second(server):
    return Load().repeat(server.call, "INCR", "ticks", pause_s=1)


def test_expired_space_returns_under_a_light_load(context):
    context.require_capstan()
    server = context.server(QUIET)
    write_keys(server, 15000, incompressible(3000))
    with one_write_a_second(server):
        run_all(server, [("PEXPIRE", key, 1) for key in range(15000)])
        wait_for(lambda: data_file(server).stat().st_size < 20 * MEGABYTE, "the file shrinks", DEADLINE_S)


def test_large_values_take_the_space_of_small_ones(context):
    """The deleted values leave gaps that are too small for the new ones."""
    context.require_capstan()
    server = context.server(QUIET)
    write_keys(server, 30000, incompressible(3000))
    full = data_file(server).stat().st_size
    with one_write_a_second(server):
        run_all(server, [("DEL", *range(0, 30000, 2)), ("SAVE",)])
        run_all(server, [*[("SET", f"large:{n}", incompressible(60000, n)) for n in range(500)], ("SAVE",)])
        wait_for(lambda: data_file(server).stat().st_size <= full, "the file is no larger than before", DEADLINE_S)


def test_a_light_load_rewrites_nothing(context):
    server, disk = ready_to_merge(context)
    save(server)
    assert merges(server) == 1
    disk.log.write_text("")
    for _ in range(8):
        write(server, 2, context.random.sample(range(KEYS), 200))
        save(server)
    assert not disk.positions("* */rewrite/*")
