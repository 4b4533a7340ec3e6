"""Small disks with many short keys. A rewrite fills its pages, so new keys split them, and deletions leave them."""

import contextlib
import os
import pathlib

from testbed.cluster import CALM, DEADLINE_S, error_word, fields
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.storage.data_files import data_file, incompressible
from testbed.storage.small_disks import small_disks

SMALL_SEGMENTS = False
MIB = 1 << 20
VALUE = incompressible(100)
BATCH = 500


@contextlib.contextmanager
def small_nodes(context, count, megabytes, directives=()):
    context.require_capstan()
    if count == 1:
        server = context.server(directives, start=False)
        with small_disks(server, megabytes=megabytes):
            yield [server.start()]
    else:
        cluster = context.cluster(count, {**CALM, **dict(directives)}, start=False, network="loopback")
        with small_disks(*cluster.nodes, megabytes=megabytes):
            cluster.start().settle()
            yield cluster.nodes


def write_keys(node, numbers, *options):
    """Returns how many it has written before the first refusal."""
    with node.connect(timeout=DEADLINE_S) as client:
        for done in range(0, len(numbers), BATCH):
            replies = client.pipeline([("SET", number, VALUE, *options) for number in numbers[done:done + BATCH]])
            errors = {error_word(reply) for reply in replies if reply.is_error}
            if errors:
                assert errors == {"MISCONF"}
                return done
    return len(numbers)


def delete_keys(node, numbers):
    with node.connect(timeout=DEADLINE_S) as client:
        for first in range(0, len(numbers), BATCH):
            batch = numbers[first:first + BATCH]
            assert client.call("DEL", *batch).value == len(batch)


def free_bytes(node):
    space = os.statvfs(node.directory)
    return space.f_bavail * space.f_frsize


def leave_free(node, megabytes):
    """The journal counts as free. In a cluster, the nodes that stop last keep a segment, and release it after a start.

    Without this, a majority could have more space than the third node, whose reserve it would then use up.
    """
    journal_bytes = sum(path.stat().st_blocks * 512 for path in pathlib.Path(node.directory).glob("journal/*/*"))
    with open(os.path.dirname(node.directory) + "/ballast", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, free_bytes(node) + journal_bytes - megabytes * MIB)


def pack(nodes, stored, free_megabytes, options=()):
    """Leaves the nodes stopped, with full pages and so much free space."""
    assert write_keys(nodes[0], range(stored), *options) == stored
    for node in nodes:
        wait_for(lambda: node.call("CONSISTENCY", "LOCAL", "DBSIZE").value >= stored, "it has all keys", DEADLINE_S)
        assert not node.call("CAPSTAN", "COMPACT").is_error
    # A running server measures its disk only ten times a second, so the space goes while it is stopped.
    for node in nodes:
        assert node.terminate() == 0
        leave_free(node, free_megabytes)


def start_all(nodes):
    for node in nodes:
        node.start()
    wait_for(lambda: not nodes[0].call("DEL", "absent").is_error, "deleting works", DEADLINE_S)


def expect_writes(node):
    wait_for(lambda: not node.call("SET", "again", VALUE).is_error, "writes resume", 3 * DEADLINE_S)


def new_keys_leave_room_to_delete(context, count, options=()):
    stored = 400_000
    with small_nodes(context, count, 320, {"disk-reserve": "16mb"}) as nodes:
        first = nodes[0]
        pack(nodes, stored, 32, options)  # about half of what splitting every page would take
        start_all(nodes)
        for node in nodes:
            wait_for(lambda: not node.call("SAVE").is_error and free_bytes(node) > 24 * MIB, "its journal shrinks",
                     DEADLINE_S)
        expect_writes(first)
        added = write_keys(first, range(stored, 2 * stored), *options)
        assert 0 < added < stored
        for node in nodes:
            node.kill()
        start_all(nodes)
        delete_keys(first, range(stored))
        expect_writes(first)
        assert first.call("EXISTS", *range(stored, stored + added)).value == added
        assert not any("a flush failed" in node.log() for node in nodes)


@quick
def test_new_keys_leave_room_to_delete(context):
    new_keys_leave_room_to_delete(context, 1)


def test_new_keys_with_a_time_to_live_leave_room_to_delete(context):
    context.require_deep()
    new_keys_leave_room_to_delete(context, 1, ("EX", 10_000))


def test_new_keys_leave_room_to_delete_in_a_cluster(context):
    context.require_deep()
    new_keys_leave_room_to_delete(context, 3)


def test_one_write_of_many_keys_is_refused_unless_its_flush_fits(context):
    """With four shards, the write is a transaction across them."""
    stored = 400_000
    for shards in (1, 4):
        with small_nodes(context, 1, 320, {"disk-reserve": "16mb", "shards": shards}) as (server,):
            pack([server], stored, 22 if shards > 1 else 32)
            start_all([server])
            with server.connect(timeout=DEADLINE_S) as client:
                def mset(count):
                    return client.call("MSET", *(word for key in range(count) for word in ("new:%d" % key, VALUE)))

                assert error_word(mset(60_000)) == "MISCONF"
                assert client.call("DBSIZE").value == stored
                assert mset(1000).value == b"OK" and client.call("SAVE").value == b"OK"
            assert "a flush failed" not in server.log()


def test_one_write_of_many_fields_is_refused_unless_its_flush_fits(context):
    with small_nodes(context, 1, 320, {"disk-reserve": "16mb"}) as (server,):
        with server.connect(timeout=DEADLINE_S) as client:
            for first in range(0, 400_000, BATCH):
                client.call("HSET", "h", *(word for field in range(first, first + BATCH) for word in (field, VALUE)))
        assert server.terminate() == 0
        leave_free(server, 24)
        start_all([server])
        with server.connect(timeout=DEADLINE_S) as client:
            def hset(step):
                words = [word for field in range(0, 400_000, step) for word in (f"{field}x", 1)]
                return client.call("HSET", "h", *words)

            assert error_word(hset(10)) == "MISCONF" and client.call("HLEN", "h").value == 400_000
            assert hset(1000).value == 400 and client.call("SAVE").value == b"OK"
        assert "a flush failed" not in server.log()


def grow_until_refused(server, commands):
    with server.connect(timeout=DEADLINE_S) as client:
        for first in range(0, len(commands), BATCH):
            errors = {error_word(reply) for reply in client.pipeline(commands[first:first + BATCH]) if reply.is_error}
            if errors:
                assert errors == {"MISCONF"} and first > 0
                return
    raise AssertionError("no command was refused")


def test_commands_that_grow_keys_leave_room_to_delete(context):
    for command, *arguments in (("EXPIRE", 10_000), ("MOVE", 1), ("GETEX", "EX", 10_000)):
        with small_nodes(context, 1, 64) as (server,):
            count = write_keys(server, range(2_000_000))
            grow_until_refused(server, [(command, key, *arguments) for key in range(count)])
            assert server.crash().call("FLUSHALL").value == b"OK"
            expect_writes(server)
            assert "a flush failed" not in server.log()


def test_pending_entries_leave_room_to_delete(context):
    with small_nodes(context, 1, 64) as (server,):
        for group in range(12):
            assert server.call("XGROUP", "CREATE", "s", group, 0, "MKSTREAM").value == b"OK"
        grow_until_refused(server, [("XADD", "s", "*", "f", incompressible(100, n)) for n in range(700_000)])
        reads = [("XREADGROUP", "GROUP", group, "c", "COUNT", 100, "STREAMS", "s", ">") for group in range(12)]
        grow_until_refused(server, reads * 4000)
        assert server.crash().call("DEL", "s").value == 1
        expect_writes(server)
        assert "a flush failed" not in server.log()


def test_large_deletions_across_shards_leave_room_to_delete(context):
    """Each shard stores the names of their keys until they commit."""
    with small_nodes(context, 3, 64, {"shards": 3}) as nodes, nodes[0].connect(timeout=DEADLINE_S) as client:
        names = [b"%d:%s" % (number, incompressible(120, number)) for number in range(250_000)]
        left = names[:write_keys(nodes[0], names)]
        context.random.shuffle(left)
        size = 10_000

        def delete_some():
            nonlocal left, size
            reply = client.call("DEL", *left[:size])
            if error_word(reply) == "MISCONF":
                assert b"change fewer at a time" in reply.value and size > 1
                size //= 2
            elif not reply.is_error:
                left = left[size:]
            return not left

        wait_for(delete_some, "all keys are deleted", 4 * DEADLINE_S, 0)
        expect_writes(nodes[0])
        assert not any("a flush failed" in node.log() for node in nodes)


def test_a_deletion_across_shards_must_fit_on_the_followers(context):
    """The leader has plenty of space. One full follower limits nothing, but two do."""
    with small_nodes(context, 3, 64, {"shards": 3}) as (leader, *followers):
        names = [b"%d:%s" % (number, incompressible(120, number)) for number in range(5000)]
        assert write_keys(leader, names) == len(names)

        def leads_all():
            for shard in range(3):
                leader.ask("CAPSTAN", "TRANSFER", shard, leader.name)
            return all(fields(shard)["leader"] == leader.name for shard in leader.call("CAPSTAN", "SHARDS").plain())

        def fill(node):
            assert node.terminate() == 0
            leave_free(node, 5)
            node.start()
            wait_for(leads_all, f"{leader} leads all shards", DEADLINE_S, 0.1)

        fill(followers[0])
        wait_for(lambda: not leader.call("DEL", *names[:2500]).is_error, "a large deletion succeeds", DEADLINE_S)
        fill(followers[1])
        wait_for(lambda: all(error_word(leader.call("SET", name, VALUE)) == "MISCONF" for name in names[-20:]),
                 "all shards refuse new data", DEADLINE_S)
        assert b"change fewer at a time" in leader.call("DEL", *names[2500:]).value
        assert leader.call("EXISTS", *names).value == 2500
        assert leader.call("DEL", *names[-10:]).value == 10


def test_a_large_packed_file_with_the_default_reserve(context):
    context.require_deep()
    stored = 1_300_000
    with small_nodes(context, 1, 800) as (server,):
        pack([server], stored, 108)
        start_all([server])
        added = write_keys(server, range(stored, 2 * stored))
        assert 0 < added < stored
        server.kill()
        start_all([server])
        delete_keys(server, range(stored))
        expect_writes(server)
        assert server.call("DBSIZE").value > added and "a flush failed" not in server.log()


def test_space_returns_after_most_keys_are_deleted(context):
    with small_nodes(context, 1, 160) as (server,):
        count = write_keys(server, range(2_000_000))
        full_bytes = data_file(server).stat().st_size
        assert count < 2_000_000 and full_bytes > 80 * MIB
        delete_keys(server, [number for number in range(count) if number % 10 != 0])
        wait_for(lambda: server.call("PING") and data_file(server).stat().st_size < full_bytes / 3, "the file shrinks",
                 3 * DEADLINE_S)
        assert server.call("EXISTS", *range(0, count, 10)).value == len(range(0, count, 10))
        expect_writes(server)
