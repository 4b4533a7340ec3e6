"""The change feed on disk: stops, crashes and failovers leave no gap, and retention bounds it."""

import pathlib
import shutil
import tempfile

from testbed.backup.backup_tools import (PATIENCE_S, Tool, address, assert_same, dump, figure, repeatedly, run_all,
                                         succeed, wait_archived, write_randomly)
from testbed.cluster import local
from testbed.harness import info, wait_for
from testbed.marks import quick

IO_THREADS = 2

# Flushes are frequent, so that starts meet rows that are newer than the stored clock.
OFTEN_FLUSHED = {"dirty-memory": "1mb", "journal-limit": "2mb", "journal-segment-size": "1mb"}


def archive(context, nodes, place, *more):
    return Tool(context, "archive", "--from", address(*nodes), "--to", place, "--interval", 0.1, *more)


def start_archive(context, nodes, place, *more):
    """Leaves a backup and a subscription."""
    with archive(context, nodes, place, *more) as archiver:
        wait_archived(context, archiver, place)
        assert archiver.stop()["ok"]


def resumes_with_gap(context, nodes, place):
    with archive(context, nodes, place) as archiver:
        wait_archived(context, archiver, place)
        return "GAP" in archiver.log()


def assert_archive_is_complete(context, nodes, place):
    assert not resumes_with_gap(context, nodes, place)
    assert len(succeed(context, "list", place)["backups"]) == 1
    succeed(context, "verify", place)
    target = context.server()
    succeed(context, "restore", "--from", place, "--to", address(target), "--until", "latest")
    assert_same(dump(target), dump(nodes[0]))


def fill(node, name, megabytes):
    run_all(node, [("SET", "%s:%d" % (name, n), "%010000d" % n) for n in range(100 * megabytes)])


def feed_files(node):
    return sorted(pathlib.Path(node.directory).glob("shards/*/feed/*"))


def wait_for_writes(node, count):
    def done():
        with node.connect() as client:
            return int(info(client, "stats")["total_commands_processed"])

    goal = done() + count
    wait_for(lambda: done() >= goal, "more commands arrive", PATIENCE_S)


@quick
def test_a_single_node_stops_and_crashes_while_nobody_reads(context):
    context.require_capstan()
    source = context.server({"shards": "2", **OFTEN_FLUSHED})
    with tempfile.TemporaryDirectory() as place:
        start_archive(context, [source], place)
        with repeatedly(context, lambda draw: write_randomly(source, draw, 100)):
            for step, stop in enumerate((source.crash, source.restart, source.crash, source.crash)):
                fill(source, step, context.random.randrange(3))
                wait_for_writes(source, context.random.randrange(100, 1000))
                stop()
        assert_archive_is_complete(context, [source], place)


def test_the_whole_cluster_crashes_under_writes_at_all_levels(context):
    cluster = context.cluster(3, OFTEN_FLUSHED)

    def write(draw):
        node = draw.choice(cluster.nodes)
        write_randomly(node, draw, 40, draw.choice(("STRONG", "EVENTUAL", "LOCAL")))
        node.call(*local("SET", "filler:%d" % draw.randrange(100), draw.randbytes(100_000)))

    with tempfile.TemporaryDirectory() as place:
        start_archive(context, cluster.nodes, place)
        with repeatedly(context, write), repeatedly(context, write):
            for _ in range(12 if context.deep else 3):
                wait_for_writes(cluster.nodes[0], context.random.randrange(100, 600))
                cluster.kill_all()
                cluster.start()
        cluster.wait_converged()
        for node in cluster.nodes:
            assert "starts anew" not in node.log()
        assert_archive_is_complete(context, cluster.nodes, place)


def test_a_standby_needs_no_new_copy_after_a_crash_of_its_source(context):
    context.require_capstan()
    source, target = context.server(OFTEN_FLUSHED), context.server()
    with Tool(context, "standby", "--from", address(source), "--to", address(target)) as link:
        link.wait_for(lambda: "following" in link.log(), "the copy is complete")
        with repeatedly(context, lambda draw: write_randomly(source, draw, 100)):
            for stop in (source.crash, source.restart):
                wait_for_writes(source, 500)
                stop()
        source.call("SET", "last", "write")
        link.wait_for(lambda: target.call("GET", "last").plain() == b"write", "the last write arrives")
        assert "GAP" not in link.log()
    assert_same(dump(target), dump(source))


def test_another_replica_has_what_a_rebuilt_leader_lacks(context):
    cluster = context.cluster(3, OFTEN_FLUSHED)
    with tempfile.TemporaryDirectory() as place:
        start_archive(context, cluster.nodes, place)
        rebuilt = cluster.settle()
        rebuilt.kill()
        shutil.rmtree(rebuilt.directory)
        leader = cluster.wait_for_leader()
        for number in range(140):  # more than the Raft log keeps
            cluster.insist(leader, "SET", "missed:%d" % (number % 3), "%0500000d" % number)
        write_randomly(cluster.others(rebuilt)[0], context.random, 200, "LOCAL")
        cluster.start()
        wait_for(lambda: cluster.leader_now() is rebuilt, "the new disk gets the leadership back", PATIENCE_S)
        write_randomly(rebuilt, context.random, 200)
        cluster.wait_converged()
        assert figure(rebuilt, "feed_buffer_bytes") < 3_000_000
        assert_archive_is_complete(context, cluster.nodes, place)


def test_the_size_limit_bounds_the_files_and_is_reported_as_a_gap(context):
    context.require_capstan()
    source = context.server()
    with tempfile.TemporaryDirectory() as place:
        start_archive(context, [source], place, "--buffer-mb", 2)
        fill(source, "unread", 6)
        assert 1_500_000 < figure(source, "feed_buffer_bytes") < 2_500_000
        assert sum(path.stat().st_size for path in feed_files(source)) < 2_500_000
        assert resumes_with_gap(context, [source], place)
    succeed(context, "archive", "--from", address(source), "--stop")
    wait_for(lambda: not feed_files(source), "the files are deleted")
    fill(source, "unsubscribed", 1)
    source.restart()
    assert not feed_files(source)


def test_the_age_limit_ends_the_logging(context):
    context.require_capstan()
    source = context.server()
    with tempfile.TemporaryDirectory() as place:
        start_archive(context, [source], place, "--buffer-hours", 0.001)
        fill(source, "unread", 1)
        wait_for(lambda: figure(source, "feed_subscribers") == 0 and not feed_files(source), "it expires", PATIENCE_S)
        succeed(context, "backup", "--from", address(source), "--to", place)
        assert figure(source, "archive_enabled") == 1 and figure(source, "archive_lag_seconds") > 3
        assert resumes_with_gap(context, [source], place)


def test_a_damaged_or_missing_file_is_a_gap_and_spares_the_data(context):
    context.require_capstan()
    for harm in (pathlib.Path.unlink, lambda path: path.write_bytes(path.read_bytes().replace(b"0000", b"0001", 1))):
        source = context.server()
        with tempfile.TemporaryDirectory() as place:
            start_archive(context, [source], place, "--buffer-mb", 8)
            fill(source, "unread", 2)
            source.terminate()
            harm(feed_files(source)[1])
            source.start()
            assert source.call("DBSIZE").plain() == 200
            assert resumes_with_gap(context, [source], place)
