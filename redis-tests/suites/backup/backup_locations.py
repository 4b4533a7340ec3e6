"""Which cluster may write to a location, adoption after a disaster, and what pruning must keep."""

import os
import pathlib
import shutil
import tempfile

from testbed.backup.backup_commands import archive, back_up, files, restore
from testbed.backup.backup_tools import (PATIENCE_S, Tool, address, assert_same, attempt, dump, moment, output, run_all,
                                         succeed, wait_archived)
from testbed.cluster import local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.releases.saved_directories import extract
from testbed.storage.damaged_values import damage_values, filled_server
from testbed.storage.data_files import maintain

STALL_TIMEOUT = 0


def fill(server, prefix="key", count=60):
    run_all(server, [("SET", "%s:%d" % (prefix, n), n) for n in range(count)])
    return server


def refusal(context, command, node, place, *more):
    return attempt(context, command, "--from", address(node), "--to", place, *more)["error"]


def refusals(context, node, place):
    return refusal(context, "backup", node, place, "--keep", 1), refusal(context, "archive", node, place)


def adopt(context, node, place):
    return succeed(context, "adopt", "--from", address(node), "--to", place)["adopted"]


def listed(context, place, field="id"):
    return [each[field] for each in succeed(context, "list", place)["backups"]]


def empty_disk(server):
    server.kill()
    shutil.rmtree(server.directory)
    return server.start()


@quick
def test_a_node_with_an_empty_disk_is_refused(context):
    context.require_capstan()
    server = fill(context.server())
    expected = dump(server)
    with tempfile.TemporaryDirectory() as place:
        back_up(context, server, place)
        before = files(place, "*")
        empty_disk(server)
        assert "Restore it first" in refusal(context, "adopt", server, place)
        for _ in ("empty", "with new keys"):
            for error in refusals(context, server, place):
                assert "different cluster" in error and "capstan-admin adopt" in error
            fill(server, "new")
        assert files(place, "*") == before and b"archive_enabled:0" in server.call("INFO", "backup").value
        assert restore(context, place, server, "--replace")["ok"]
        assert "adopt" in refusal(context, "backup", server, place)
        assert adopt(context, server, place) and not adopt(context, server, place)
        taken = back_up(context, server, place, "--keep", 1)
        assert listed(context, place) == [taken["id"]] and taken["keys"] == len(expected)


def test_a_restore_advises_adoption_only_where_backups_would_be_refused(context):
    def advises(node, *more):
        return "adopt" in output(context, "restore", "--from", place, "--to", address(node), "--replace", *more)

    context.require_capstan()
    for source in (context.server({"shards": "3"}), context.cluster(3, {"shards": "2"}).nodes[0]):
        with tempfile.TemporaryDirectory() as place:
            run_all(source, [("SET", n, "strong") for n in range(20)] + [local("SET", n, "weak") for n in range(9)])
            back_up(context, source, place)
            assert not advises(source)
            with archive(context, source, place) as archiver:
                wait_archived(context, archiver, place)
                before = moment()
                run_all(source, [("FLUSHALL",)])
                wait_archived(context, archiver, place)
                assert not advises(source, "--until", before)
                wait_archived(context, archiver, place)
                assert archiver.stop()["ok"]
            assert not advises(source, "--until", "latest")
            back_up(context, source, place)
            other = context.server()
            assert advises(other) and "adopt" in refusal(context, "backup", other, place)
            assert not advises(other, "--rehearsal")
            assert "another server" in restore(context, place, source, "--replace", "--rehearsal")["error"]
            standby = context.server()
            run_all(standby, [("CAPSTAN", "DEMOTE")])
            assert "is a standby" in restore(context, place, standby, "--replace", "--rehearsal")["error"]
            assert adopt(context, other, place) and not advises(other)


def test_history_across_disasters(context):
    context.require_capstan()
    target, states = context.server({"shards": 2}), []
    with tempfile.TemporaryDirectory() as place:
        for generation, shards in enumerate((3, 1, 4)):
            source = context.server({"shards": shards})
            if generation:
                assert restore(context, place, source, "--until", "latest")["ok"]
                assert_same(dump(source), states[-1][0])
                between = moment()
                assert adopt(context, source, place)
            with archive(context, source, place) as archiver:
                wait_archived(context, archiver, place)
                states.append((dump(fill(source, generation)), moment()))
                wait_archived(context, archiver, place)
                source.kill()
        assert listed(context, place, "generation") == [0, 1, 2] and all(listed(context, place, "recoverable-until"))
        assert "gap" in restore(context, place, target, "--until", between)["error"]
        second = listed(context, place)[1]
        assert restore(context, place, target, "--id", second, "--until", "latest")["ok"]
        assert_same(dump(target), states[1][0])
        for keep in (3, 2, 1):
            succeed(context, "prune", place, "--keep", keep)
            assert succeed(context, "verify", place)["backups"] == keep
            for expected, until in states[-keep:]:
                assert restore(context, place, target, "--replace", "--until", until)["ok"]
                assert_same(dump(target), expected)
        assert files(place, "archive-*.data") == files(place, "archive-2*.data")
        assert len(files(place, "*.adopted-*")) == 1


def test_adoption_ends_the_previous_archiver(context):
    """As after the promotion of a standby whose source still runs."""
    context.require_capstan()
    old, new, target = fill(context.server()), fill(context.server(), "new"), context.server()
    with tempfile.TemporaryDirectory() as place, archive(context, old, place) as previous:
        wait_archived(context, previous, place)
        assert adopt(context, new, place)
        with archive(context, new, place) as archiver:
            assert "different cluster" in previous.report()["error"]
            wait_archived(context, archiver, place)
        assert "different cluster" in refusal(context, "backup", old, place)
        succeed(context, "verify", place)
        assert restore(context, place, target, "--until", "latest")["ok"]
        assert_same(dump(target), dump(new))


def test_a_running_archiver_meets_an_empty_disk(context):
    context.require_capstan()
    source = fill(context.server())
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        wait_archived(context, archiver, place)
        empty_disk(source)
        assert "capstan-admin adopt" in archiver.report()["error"]
        assert listed(context, place, "keys") == [60]


def test_a_source_on_an_older_copy_is_refused(context):
    context.require_capstan()
    server = fill(context.server())
    server.terminate()
    older = shutil.copytree(server.directory, server.directory + ".older")
    server.start()
    with tempfile.TemporaryDirectory() as backed_up, tempfile.TemporaryDirectory() as archived:
        with archive(context, server, archived) as archiver:
            wait_archived(context, archiver, archived)
            fill(server, "later", 500)
            wait_archived(context, archiver, archived)
        back_up(context, server, backed_up)
        server.terminate()
        shutil.rmtree(server.directory)
        shutil.move(older, server.directory)
        server.start()
        for place in (backed_up, archived):
            for error in refusals(context, server, place):
                assert "older copy" in error and "capstan-admin adopt" in error
            assert adopt(context, server, place)
            assert back_up(context, server, place)["keys"] == 60


def test_writes_lost_in_a_power_failure_are_only_a_gap(context):
    context.require_capstan()
    source = fill(context.server({"journal-damage": "truncate"}))
    with tempfile.TemporaryDirectory() as place:
        with archive(context, source, place) as archiver:
            wait_archived(context, archiver, place)
            source.call("SAVE")
            fill(source, "unsynced")
            wait_archived(context, archiver, place)
        source.kill()
        shutil.rmtree(source.directory + "/journal")
        assert source.start().call("DBSIZE").value == 60
        with archive(context, source, place) as archiver:
            wait_archived(context, archiver, place)
            assert "GAP" in archiver.log()


def test_the_identity_outlives_the_nodes(context):
    context.require_capstan()
    single = fill(context.server({"shards": 2}))
    with tempfile.TemporaryDirectory() as place:
        back_up(context, single, place)
        back_up(context, single.crash(), place)
        single.kill()
        cluster = context.elastic_cluster(1, first=single)
        back_up(context, cluster["n1"], place)
        for name in ("n2", "n3"):
            cluster.join(name, "n1")
        cluster.wait_for_moves()
        cluster.retry("n3", *local("SET", "weak", 1))
        cluster.members.pop("n1").kill()
        back_up(context, cluster["n2"], place)
        fill(cluster["n2"], "last")
        wait_for(lambda: cluster["n3"].call(*local("DBSIZE")).plain() == 121, "n3 has all writes", PATIENCE_S)
        cluster.members.pop("n2").kill()
        survivor = cluster["n3"]
        survivor.kill()
        survivor.directives["force-new-cluster"] = []
        assert back_up(context, survivor.start(), place, "--keep", 1)["keys"] == 121
        assert listed(context, place, "generation") == [0]


def test_a_location_of_the_release_is_recognised(context):
    context.require_capstan()
    server = context.server()
    with tempfile.TemporaryDirectory() as staging:
        extract("35fb935", "backup", staging)
        place = os.path.join(staging, "backup")
        assert restore(context, place, server, "--until", "latest")["ok"]
        assert "different cluster" in refusal(context, "backup", server, place, "--keep", 1)
        assert adopt(context, server, place)
        assert back_up(context, server, place)["generation"] == 1
        assert succeed(context, "verify", place)["backups"] == 2


def test_backups_of_two_clusters_are_not_pruned(context):
    """The release let a second cluster write to a location."""
    context.require_capstan()
    real, other = fill(context.server()), fill(context.server(), count=1)
    with tempfile.TemporaryDirectory() as place, tempfile.TemporaryDirectory() as elsewhere:
        back_up(context, real, place)
        back_up(context, other, elsewhere)
        shutil.copytree(elsewhere, place, dirs_exist_ok=True)
        assert "different clusters" in attempt(context, "prune", place, "--keep", 1)["error"]
        assert "is complete, but pruning failed" in refusal(context, "backup", other, place, "--keep", 1)
        assert listed(context, place, "keys") == [60, 1, 1]
        assert adopt(context, real, place)
        assert len(back_up(context, real, place, "--keep", 1)["deleted"]) == 3


def test_an_empty_backup_replaces_none_with_keys(context):
    context.require_capstan()
    server = fill(context.server())
    with tempfile.TemporaryDirectory() as place:
        first, _ = back_up(context, server, place), back_up(context, server, place)
        server.call("FLUSHALL")
        assert back_up(context, server, place, "--keep", 1)["deleted"] == [first["id"]]
        assert listed(context, place, "keys") == [60, 0]
        back_up(context, fill(server, count=5), place, "--keep", 1)
        assert listed(context, place, "keys") == [5]


def test_damaged_backups_do_not_count(context):
    context.require_capstan()
    server = fill(context.server())
    with tempfile.TemporaryDirectory() as place:
        ids = [back_up(context, server, place)["id"] for _ in range(5)]
        for number in (2, 4):
            data = pathlib.Path(place, "backup-%s.data" % ids[number])
            data.write_bytes(data.read_bytes()[:-1])
        report = succeed(context, "prune", place, "--keep", 2)
        assert report["deleted"] == ids[:1] and report["damaged"] == [ids[2], ids[4]]
        assert succeed(context, "prune", place, "--keep", 1)["deleted"] == ids[1:3]
        assert back_up(context, server, place, "--keep", 1)["deleted"] == ids[3:]


def test_a_backup_is_the_newest_after_a_clock_went_back(context):
    context.require_capstan()
    server = fill(context.server())
    with tempfile.TemporaryDirectory() as place:
        back_up(context, server, place)
        for path in files(place, "*"):
            path.rename(path.with_name("backup-2999" + path.name[len("backup-2999"):]))
        taken = back_up(context, fill(server, "more"), place, "--keep", 1)
        assert listed(context, place) == [taken["id"]] and taken["keys"] == 120


def test_the_archiver_waits_for_its_source_at_the_start(context):
    context.require_capstan()
    source = context.server({"requirepass": "secret"}, start=False)
    with tempfile.TemporaryDirectory() as place:
        command = ("archive", "--from", address(source), "--to", place, "--interval", 0.1, "-a")
        with Tool(context, *command, "secret") as archiver, Tool(context, *command, "secret") as stopped, \
                Tool(context, *command, "wrong") as refused:
            for tool in (archiver, stopped, refused):
                tool.wait_for(lambda: "waiting for the source" in tool.log(), "it waits")
            assert stopped.stop()["ok"]
            source.start()
            assert "WRONGPASS" in refused.report()["error"]
            wait_archived(context, archiver, place)
            assert "the wait is over" not in refused.log()
            source.crash()
            archiver.wait_for(lambda: "the wait is over" in archiver.log(), "it reports the end of the outage")


def test_the_archiver_goes_on_after_a_damaged_segment(context):
    context.require_capstan()
    source, target = fill(context.server()), context.server()
    with tempfile.TemporaryDirectory() as place:
        with archive(context, source, place) as archiver:
            wait_archived(context, archiver, place)
        files(place, "archive-*.data")[-1].write_bytes(b"")
        with archive(context, fill(source, "more"), place) as archiver:
            wait_archived(context, archiver, place)
            assert "GAP" in archiver.log()
        assert restore(context, place, target, "--until", "latest")["ok"]
        assert_same(dump(target), dump(source))


def test_the_archiver_repeats_a_failed_backup(context):
    source = filled_server(context)
    damage_values(source)
    maintain(source, "SCRUB")
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        archiver.wait_for(lambda: "CORRUPT" in archiver.log(), "its backup fails")
        maintain(source, "SCRUB", "ACCEPT-LOSS")
        wait_archived(context, archiver, place)
