"""A node of a cluster starts with an outdated or incomplete directory, or with another number of shards."""

import os

from testbed.cluster import CALM, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.hints import homes_and_fallbacks
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.storage.data_files import expect_required
from testbed.storage.directories import copy_directory, restore_directory, set_aside

IO_THREADS = 2


def write_everywhere(cluster, key):
    """Returns when every node has synced the write."""
    def acknowledged():
        with cluster.wait_for_leader().connect() as client:
            return not client.call("SET", key, "v").is_error and client.call("WAIT", 2, 5000).value == 2

    wait_for(acknowledged, "all nodes have " + key, 60)


def expect_rejoin(cluster, node, *keys):
    (kept,) = wait_for(lambda: set_aside(node), "%s sets its data aside" % node, 60)
    assert os.path.exists(os.path.join(kept, "shards/0/data.mdb"))
    wait_for(lambda: "this node votes" in node.log().partition(kept)[2], "%s votes again" % node, 60)
    for key in keys:
        wait_for(lambda: node.call(*local("GET", key)).value == b"v", "%s has %s" % (node, key), 60)
    cluster.wait_converged(60)
    assert not any(set_aside(other) for other in cluster.others(node))


@quick
def test_a_snapshot_of_a_running_node_rejoins_and_keeps_its_new_writes(context):
    cluster = context.cluster(directives={**CALM, "io-threads": 2, "shards": 2})
    node = cluster["n3"]
    write_everywhere(cluster, "in the copy")
    node.pause()
    copy_directory(node)
    node.resume()
    write_everywhere(cluster, "after the copy")
    node.kill()
    restore_directory(node)
    cluster.isolate(node)
    for key in ("a", "b"):  # further starts do not hide the gap
        cluster.insist(node.crash(), *local("SET", key, "v"))
    cluster.heal()
    expect_rejoin(cluster, node, "in the copy", "after the copy", "a", "b")


def test_an_old_copy_keeps_its_new_writes_after_the_cluster_map_has_changed(context):
    cluster = context.cluster(directives=CALM)
    node = cluster["n3"]
    cluster.insist(node, "CAPSTAN", "CONFIG", "SET", "sloppy", "no")
    node.terminate()
    copy_directory(node)
    node.start()
    wait_for(lambda: not node.call(*local("W", "ALL", "SET", "later", "v")).is_error, "both peers see this start", 60)
    node.kill()
    restore_directory(node)
    cluster.isolate(node)
    cluster.insist(node.start(), *local("SET", "only here", "v"))
    cluster.heal()
    expect_rejoin(cluster, node, "later", "only here")


def test_backups_of_stopped_nodes(context):
    """Restoring all of them is fine. One alone is noticed, also by a peer that has restarted since."""
    cluster = context.cluster()
    node = cluster["n1"]
    write_everywhere(cluster, "in the copy")
    for each in cluster.nodes:
        each.terminate()
        copy_directory(each)
    expect_required(node, "journal", "shards/identity", "shards/history", "shards/0")
    write_everywhere(cluster.start(), "rolled back")
    cluster.kill_all()
    for each in cluster.nodes:
        restore_directory(each)
    write_everywhere(cluster.start(), "later")
    assert cluster.insist(node, "MGET", "in the copy", "rolled back").plain() == [b"v", None]
    assert not any(set_aside(each) for each in cluster.nodes)

    for each in cluster.nodes:
        each.terminate()
    restore_directory(node)
    for each in cluster.nodes:
        each.spawn()
    expect_rejoin(cluster, node, "in the copy", "later")


def test_crashes_are_never_taken_for_missing_or_outdated_data(context):
    """Also while a node starts, recycles segments or changes its number of workers."""
    cluster = context.cluster(directives={"shards": 3, "journal-limit": "4mb", "journal-segment-size": "1mb"})
    for _ in range(40 if context.deep else 3):
        node = context.random.choice(cluster.nodes)
        for key in range(context.random.randrange(40)):
            cluster.insist(node, "SET", key, "v" * 200_000)
        node.kill()
        node.directives["io-threads"] = context.random.randint(1, 3)
        node.spawn()
        files = context.random.randint(4, 22)
        wait_for(lambda: len(os.listdir("/proc/%d/fd" % node.pid)) >= files, "the start is under way", 60, 0.001)
        cluster.wait_until_serves(node.crash())
    assert not any("outdated" in node.log() for node in cluster.nodes)


def test_another_number_of_shards_is_refused(context):
    cluster = context.cluster(directives={"shards": 2})
    node = cluster["n3"]
    write_everywhere(cluster, "k")
    lose_disk(node)
    node.directives["shards"] = 3
    node.start()
    for each, values in ((node, (2, 3)), (cluster["n1"], (3, 2))):
        wait_for(lambda: "it has `shards %d` and this node has `shards %d`" % values in each.log(), "the refusal", 60)
    cluster.wait_until_serves(*cluster.others(node))
    assert not node.serves(100) and not votes(node)


def test_a_write_that_was_lost_with_its_only_copy(context):
    """WAITSETTLED does not confirm it, and the disk that has it cannot bring it back after its writer's retirement."""
    cluster, (home, *others), (entry, _) = homes_and_fallbacks(context, {"sloppy": "no"})
    for node in others:
        node.kill()
    with entry.connect() as client:
        wait_for(lambda: not client.call(*local("TIMEOUT", 500, "SET", "lost", "v")).is_error, "the write", 60)
        home.kill()
        copy_directory(home)
        lose_disk(home)
        cluster.start()
        wait_for(lambda: votes(home), "the new disk votes", 60)
        assert wait_for(lambda: client.call("GET", "lost").is_null, "the writer is retired", 60)
        assert client.call("WAITSETTLED", 0).value == 0
    home.kill()
    restore_directory(home)
    home.spawn()
    expect_rejoin(cluster, home)


def test_config_set_keeps_the_cache_where_nodes_outnumber_replicas(context):
    """Each node holds one of three shards, and so that shard has the whole cache."""
    cluster = context.cluster(replicas=1, directives={**CALM, "shards": 3, "cache-memory": "24mb"}, start=False)
    for node in cluster.nodes:
        node.start()
    cluster.insist(cluster.nodes[0], "SET", "k", "v")
    with cluster.leader_of("k").connect() as client:
        client.call("CONFIG", "SET", "timeout", 0)
        client.pipeline([["SET", "{k}%d" % number, "v" * 1000] for number in range(16000)])
        assert not client.call("SAVE").is_error
        client.pipeline([["STRLEN", "{k}%d" % number] for number in range(16000)])
        assert int(info(client, "memory")["cache_memory_used"]) > 14 << 20
