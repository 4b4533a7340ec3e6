"""A cluster from before 0.8 upgrades by stopping once. A node that meets a running peer of such a release exits."""

import fnmatch
import functools
import os
import pathlib
import shutil

from testbed.backup.change_feed import present, transactions
from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick_among
from testbed.nodes.starts import wait_for_log
from testbed.released_data import ARCHIVES, IDEMPOTENT_INCREMENT, SCENARIOS, directives, expect_first_replies
from testbed.releases.old_peer import OldPeer
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, protocol_version, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, RELEASES, needs_release, released_server
from testbed.releases.saved_directories import saved_list, unexpired_tokens, unpack, wait_until_holds
from testbed.storage.data_files import data_file, inspect, lmdb_field, overwrite
from testbed.storage.directories import refused_start
from testbed.storage.fsync_faults import give_fault
from testbed.storage.small_disks import fill_up, small_filesystem

FIRST, SEVENTH = RELEASES["0.1"][:7], RELEASES["0.7"][:7]
# Events of fsync_faults.cc, in their order. The shards open from the last to the first.
MIGRATION_STEPS = ("before sync */2/rewrite/data.mdb", "after rename */2/*data.mdb", "after rename */1/*lock.mdb",
                   "before rename */shards/protocol*", "after rename */shards/protocol*")


@quick_among("a_running_n1_of_0.7")
def tests(context):
    for release in sorted(os.listdir(ARCHIVES)):
        yield release + "_without_one_node", functools.partial(two_nodes_serve_before_the_third, release)
    for version in (1, 7):
        for peer in ("n1", "n3"):  # the node with the lower name makes the link
            name = "a_running_%s_of_0.%d" % (peer, version)
            yield name, functools.partial(a_node_exits_unchanged, version, peer)
            yield name + "_and_an_empty_node", functools.partial(an_empty_node_exits, version, peer)


def stopped_cluster(context, release=None, scenario="three_nodes_clean"):
    """Returns the cluster and the expected keys. Without a release, its directories are empty."""
    context.require_capstan()
    cluster = context.cluster(directives=directives(SCENARIOS[scenario][1]), start=False, network="loopback")
    return cluster, release and unpack(release, scenario, cluster.nodes)


def files_of(node):
    return {path: (path.stat().st_size, path.stat().st_mtime_ns) for path in pathlib.Path(node.directory).rglob("*")}


def expect_both_ways(said, version, peer):
    for part in ("%s runs release 0.%d" % (peer, version), "upgrade all nodes to 0.8 first", "stop all nodes"):
        assert part in said, said


def two_nodes_serve_before_the_third(release, context):
    cluster, expected = stopped_cluster(context, release, "three_nodes_killed")
    tokens = unexpired_tokens(context, release, "three_nodes_killed", cluster.nodes)
    first, second, third = cluster.nodes
    running = [first.start(), third.start()]
    assert protocol_version(first) == LAST_RELEASE_VERSION
    wait_until_holds(running, "LOCAL", expected)
    wait_until_holds(running[:1], "STRONG", expected)
    assert cluster.insist(third, *IDEMPOTENT_INCREMENT).value == 5, "a repeated request ID was executed again"
    expect_first_replies(third, saved_list(release, "three_nodes_killed", "replies.json") + tokens)

    cursor = present(context, running)
    cluster.insist(third, "SET", "meanwhile", 1)
    cluster.insist(third, "DEL", "meanwhile")
    changes = [change for line in transactions(context, running, cursor, "--match", "meanwhile") for change in line]
    assert [change["op"] for change in changes] == ["replace", "delete"], changes

    second.start()
    wait_for_version(cluster)
    wait_until_holds(cluster.nodes, "LOCAL", expected)


def a_node_exits_unchanged(version, peer, context):
    cluster, expected = stopped_cluster(context, RELEASES["0.%d" % version][:7])
    node = cluster["n2"]
    before = files_of(node)
    with OldPeer(cluster[peer], node, version):
        expect_both_ways(refused_start(node), version, peer)
    assert files_of(node) == before
    wait_until_holds(cluster.start().nodes, "LOCAL", expected)


def an_empty_node_exits(version, peer, context):
    cluster, _ = stopped_cluster(context)
    with OldPeer(cluster[peer], cluster["n2"], version):
        expect_both_ways(refused_start(cluster["n2"]), version, peer)


def test_a_peer_is_judged_by_the_version_that_it_supports(context):
    cluster, _ = stopped_cluster(context, SEVENTH)
    node = cluster["n2"]
    with OldPeer(cluster["n1"], node, LAST_RELEASE_VERSION, active=1):
        assert protocol_version(node.start()) == LAST_RELEASE_VERSION


@needs_release(LAST_RELEASE)
def test_peers_of_the_last_release_that_still_use_an_old_version(context):
    cluster, expected = stopped_cluster(context, SEVENTH)
    first, node, third = cluster.nodes
    for peer in (first, third):
        peer.program = released_server(LAST_RELEASE)
        assert protocol_version(peer.start()) == 7
    node.start()
    wait_for_version(cluster, LAST_RELEASE_VERSION)
    wait_until_holds(cluster.nodes, "LOCAL", expected)


def test_an_upgraded_node_refuses_an_old_peer_and_keeps_serving(context):
    cluster, expected = stopped_cluster(context, SEVENTH)
    node = cluster.start()["n2"]
    cluster["n1"].kill()
    with OldPeer(cluster["n1"], node, 7):
        wait_for_log(node.crash(), "it runs release 0.7, which is too old: upgrade n1")
        cluster.wait_until_serves(node)
        wait_until_holds([node], "LOCAL", expected)


def test_a_node_that_started_empty_keeps_serving_once_it_is_a_member(context):
    cluster, _ = stopped_cluster(context)
    node = cluster.start()["n2"]
    cluster["n1"].kill()
    with OldPeer(cluster["n1"], node, 7):
        wait_for(lambda: node.log().count("which is too old") > 2 or not node.is_running(), "it refuses", DEADLINE_S)
        assert node.is_running() and "Empty this node's directory" not in node.log()
        cluster.wait_until_serves(node)


def test_a_crash_at_each_step_of_the_migration(context):
    cluster, expected = stopped_cluster(context, FIRST, "three_nodes_killed")
    node = cluster["n3"]
    rule = pathlib.Path(give_fault(context, node, "DISK_FOLLOWS_RULE"))
    events = rule.with_suffix(".log")
    for step in MIGRATION_STEPS:
        rule.write_text("hold 0 " + step)
        events.write_text("")
        node.spawn()
        wait_for(lambda: fnmatch.filter(events.read_text().splitlines(), step + " *"), step, DEADLINE_S)
        node.kill()
    rule.unlink()
    wait_until_holds(cluster.start().nodes, "LOCAL", expected)
    node.terminate()
    assert inspect(node, "status").stdout.count("format 6") == 3 and inspect(node, "verify").returncode == 0


def server_of_the_first_release(context):
    context.require_capstan()
    server = context.server(directives(1), start=False)
    return server, unpack(FIRST, "one_node_clean", [server])


def test_a_full_disk_refuses_the_migration(context):
    server, expected = server_of_the_first_release(context)
    shard = data_file(server).parent
    with small_filesystem(server.root, 16) as disk:
        shard.symlink_to(shutil.move(shard, disk))
        ballast, before = fill_up(disk), data_file(server).read_bytes()
        said = refused_start(server)
        assert "cannot migrate" in said and "MiB of free disk space" in said, said
        assert data_file(server).read_bytes() == before
        os.remove(ballast)
        wait_until_holds([server.start()], "STRONG", expected)
        server.kill()


def test_the_migration_salvages_a_damaged_file(context):
    server, expected = server_of_the_first_release(context)
    page = data_file(server).read_bytes().index(b"strong:string") // 4096 * 4096
    overwrite(data_file(server), page, b"\xff" * 4096)
    server.start()
    assert lmdb_field(server, "lost_ranges") > 0
    assert server.call("GET", "strong:string").value.startswith(b"CORRUPT")
    keys = [name[2:] for name in expected if name.startswith("0/")]
    replies = [server.call("EXISTS", key) for key in keys]
    assert all(reply.value == 1 or reply.value.startswith(b"CORRUPT") for reply in replies), list(map(str, replies))
    assert any(reply.value == 1 for reply in replies) and data_file(server).with_suffix(".mdb.damaged").exists()
