"""No backup or archive passes off the middle of a load as a complete state."""

import os
import tempfile

from testbed.backup.backup_commands import archive, back_up, restore
from testbed.backup.backup_tools import Tool, address, attempt, succeed, wait_archived
from testbed.backup.link_relay import Relay, after
from testbed.backup.recovery_points import fill, keys_until, milliseconds
from testbed.backup.standby_links import catch_up, link
from testbed.marks import quick


def assert_one_load(context, place, before, following):
    [load] = succeed(context, "verify", place)["restores"]
    target, started, complete = context.server(), milliseconds(load["started"]), milliseconds(load["complete"])
    assert keys_until(context, place, target, load["started"]) == before
    for inside in (started + 1, (started + complete) // 2, complete - 1):
        assert "inside a restore or other load" in keys_until(context, place, target, inside / 1000)
    assert keys_until(context, place, target, load["complete"]) == following


@quick
def test_an_archived_import(context):
    context.require_capstan()
    origin, server = context.server(), context.server({"shards": 2})
    fill(origin, "imported", 3000)
    fill(server, "own", 50)
    with tempfile.TemporaryDirectory() as place, archive(context, server, place) as archiver:
        file = os.path.join(origin.root, "dump.rdb")
        succeed(context, "-p", origin.port, "export", file)
        wait_archived(context, archiver, place)
        succeed(context, "-p", server.port, "import", file, "--merge")
        wait_archived(context, archiver, place)
        assert_one_load(context, place, 50, 3050)


def test_the_archive_of_a_standby_that_installs_a_new_copy(context):
    context.require_capstan()
    source, standby = context.server({"shards": 3}), context.server({"shards": 2})
    fill(source, "old", 3000)
    with tempfile.TemporaryDirectory() as place:
        with link(context, [source], [standby]) as tool:
            catch_up(tool, source, standby)
        with archive(context, standby, place) as archiver:
            wait_archived(context, archiver, place)
            before = standby.call("DBSIZE").value
            source.call("FLUSHALL")
            fill(source, "new", 2000, 500)
            with link(context, [source], [standby]) as tool:
                tool.wait_for(lambda: "following" in tool.log(), "the copy is installed")
            wait_archived(context, archiver, place)
        assert_one_load(context, place, before, 2000)


def test_data_that_an_interrupted_restore_has_kept_still_needs_replace(context):
    context.require_capstan()
    source, target = context.server(), context.server({"shards": 2})
    fill(source, "saved", 1000, 1000)
    fill(target, "own", 50)
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        for steps in (after(2, b"ATTACH"), after(3, b"STAGE")):
            with Relay(target, steps) as relay:
                with Tool(context, "restore", "--from", place, "--to", address(relay), "--replace") as tool:
                    tool.wait_for(relay.stopped.is_set, "the restore reaches the step")
            assert "holds data" in restore(context, place, target)["error"]
    assert "incomplete" in attempt(context, "-p", target.port, "status")["problems"][0]
    assert target.call("CAPSTAN", "PROMOTE", "FORCE").plain() == b"OK" and target.call("DBSIZE").value == 50


def test_an_empty_backup_lets_no_empty_cluster_adopt(context):
    context.require_capstan()
    source = context.server()
    fill(source, "saved", 10)
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        source.call("FLUSHALL")
        back_up(context, source, place, "--keep", 1)
        assert "no keys" in attempt(context, "adopt", "--from", address(context.server()), "--to", place)["error"]
