"""Small disks with many short keys. A rewrite fills its pages, so new keys split them, and deletions leave them."""

import contextlib
import os

from suites.storage.full_disks import small_disks
from testbed.cluster import CALM, DEADLINE_S, error_word
from testbed.data_files import data_file, incompressible
from testbed.harness import Skip, wait_for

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


def leave_free(node, megabytes):
    space = os.statvfs(node.directory)
    with open(os.path.dirname(node.directory) + "/ballast", "wb") as ballast:
        os.posix_fallocate(ballast.fileno(), 0, space.f_bavail * space.f_frsize - megabytes * MIB)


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
        assert write_keys(first, range(stored), *options) == stored
        for node in nodes:
            wait_for(lambda: node.call("CONSISTENCY", "LOCAL", "DBSIZE").value >= stored, "it has all keys", DEADLINE_S)
            assert not node.call("CAPSTAN", "COMPACT").is_error
        # A running server measures its disk only ten times a second, so the space goes while it is stopped.
        for node in nodes:
            assert node.terminate() == 0
            leave_free(node, 32)  # about half of what splitting every page would take
        start_all(nodes)
        added = write_keys(first, range(stored, 2 * stored), *options)
        assert 0 < added < stored
        for node in nodes:
            node.kill()
        start_all(nodes)
        delete_keys(first, range(stored))
        expect_writes(first)
        assert first.call("EXISTS", *range(stored, stored + added)).value == added
        assert not any("a flush failed" in node.log() for node in nodes)


def test_new_keys_leave_room_to_delete(context):
    new_keys_leave_room_to_delete(context, 1)


def test_new_keys_with_a_time_to_live_leave_room_to_delete(context):
    new_keys_leave_room_to_delete(context, 1, ("EX", 10_000))


def test_new_keys_leave_room_to_delete_in_a_cluster(context):
    """Fails in some runs: the replicas end with too little free space to compact, and writes do not resume."""
    if not context.deep:
        raise Skip("with --deep")
    new_keys_leave_room_to_delete(context, 3)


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
