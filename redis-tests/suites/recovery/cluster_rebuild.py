"""Replicas that lack what the others' logs have cut, or that have lost their disks, become like the others by themselves."""

import re

from testbed.cluster import CALM, error_word, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.resp import show
from testbed.workloads.cluster_load import Book, fill

STALL_TIMEOUT = 0


def wait_until_it_counts(cluster, node):
    """It votes: with it and one other, a majority of three, everything is served."""
    wait_for(lambda: votes(node), "%s is a voter" % node, 60.0)
    for other in cluster.others(node):
        other.kill()
        cluster.insist(node, "SET", "counts", other.name, timeout=60.0)
        other.start()
        cluster.wait_converged(60.0)


@quick
def test_an_emptied_node_accepts_new_commands_from_its_first_moment(context):
    cluster = context.cluster(3, {**CALM, "shards": 2}, network="loopback")
    *peers, emptied = cluster.nodes
    lose_disk(emptied)
    for peer in peers:
        peer.pause()
    with emptied.start().connect(timeout=60) as client:
        client.send_raw(b"CLIENT TRACKING ON\r\nMSET a 1 b 2\r\nCONSISTENCY STRONG ONCE token SET c 3\r\n")
        emptied.call("PING")
        for peer in peers:
            peer.resume()
        assert [client.read().value for _ in range(3)] == [b"OK"] * 3


def test_a_disk_is_lost(context):
    cluster = context.cluster()
    leader = cluster.wait_for_leader()
    follower = cluster.others(leader)[0]
    fill(leader, 20_000, 100, keys=10_000)
    with leader.connect() as client:
        cluster.insist(leader, "SET", "expiring", "1", "EX", "1000")
        cluster.insist(leader, "SETRANGE", "long", "300000", "end")  # several chunks
        for begin in range(0, 100_000, 10_000):  # more than goes in one piece
            cluster.insist(leader, "SADD", "large", *range(begin, begin + 10_000))
        client.call("SELECT", "5")
        client.call("INCR", "counter")
    lose_disk(follower)
    follower.start()
    cluster.wait_converged(60.0)
    ttl = wait_for(lambda: follower.ask(*local("TTL", "expiring")), "the TTL is there").value
    assert 0 < ttl <= 1000, ttl
    members = wait_for(lambda: follower.ask(*local("SMEMBERS", "large")), "the set is there").plain()
    assert sorted(map(int, members)) == list(range(100_000)), len(members)
    wait_until_it_counts(cluster, follower)


def test_the_leaders_disk_is_lost(context):
    cluster = context.cluster()
    leader = cluster.wait_for_leader()
    fill(leader, 2_000, 100, keys=1_000)
    lose_disk(leader)
    cluster.insist(cluster.others(leader)[0], "SET", "meanwhile", "1")
    leader.start()
    cluster.wait_converged(60.0)
    wait_until_it_counts(cluster, leader)


def test_all_disks_are_lost_one_after_the_other(context):
    """In the end none of the founders' disks is left; also a start of all of them then finds one cluster."""
    cluster = context.cluster()
    with Book(cluster.nodes) as book:
        for node in cluster.nodes:
            book.wait_for_more(200)
            lose_disk(node)
            node.start()
            wait_for(lambda disk=node: votes(disk), "%s is a voter again" % node, 60.0)
        book.wait_for_more(200)
    book.check(cluster)
    cluster.kill_all()
    cluster.start()
    cluster.wait_for_leader()
    book.check(cluster)
    cluster.wait_converged(60.0)


def test_a_follower_behind_the_log(context):
    """What it lacks was cut by all others: it is rebuilt, while the cluster serves. Then it keeps no more than it needs."""
    context.require_deep()
    cluster = context.cluster(directives={"shards": 64, "journal-limit": "64mb"})  # each keeps 1 MiB of its log
    leader = cluster.wait_for_leader()
    follower, other = cluster.others(leader)
    fill(other, 400, 1000, keys=200)
    cluster.wait_converged(30.0)
    follower.kill()
    fill(other, 20_000, 8_000, keys=4_000)

    def knows_old_keys():  # all the time; or it says that it does not know, never that there is none
        with follower.connect() as client:
            replies = client.pipeline([local("EXISTS", "k%d" % number) for number in range(200)])
        assert all(error_word(reply) == "STALE" or reply.value == 1 for reply in replies), show(replies)
        return "rebuilt, " in follower.log()

    with Book([leader, other]) as book:
        follower.start()
        wait_for(knows_old_keys, "some shard is rebuilt", 60.0, 0.001)
        book.wait_for_more(300)
    book.check(cluster)
    cluster.wait_converged(120.0)
    expect_the_journal_to_be_released(follower, other)


def expect_the_journal_to_be_released(node, writer):
    """However little is written to its other shards."""
    with writer.connect() as client:
        for _ in range(5 * 64):
            client.call("SET", "one", "x" * 1_000_000)

    def journal_bytes():
        return int(re.search(rb"aof_current_size:(\d+)", node.call("INFO", "persistence").value)[1])

    wait_for(lambda: journal_bytes() <= 3 * (64 << 20), "%s releases its journal" % node, 20.0, 0.1)


def test_a_moment_away(context):
    """What a follower misses in a moment is more than a shard's log keeps: it gets it all the same, as entries."""
    cluster = context.cluster(directives={**CALM, "shards": 64})
    cluster.insist(cluster.nodes[0], "SET", "{tag}", "")  # by now its shard has a leader
    follower, other = cluster.others(cluster.leader_of("{tag}"))
    value = "x" * 100_000
    with other.connect() as client:
        for _ in range(3):
            follower.pause()
            replies = client.pipeline([["SET", "{tag}%d" % number, value] for number in range(40)])
            follower.resume()
            assert all(reply.raw == b"+OK\r\n" for reply in replies), show(replies[-1])
            assert client.call("WAIT", "2", "0").value == 2
    assert "rebuilding this replica" not in follower.log(), follower.log()


def test_a_rebuild_is_interrupted(context):
    interrupt_rebuild(context, shards=1)


def test_the_rebuilds_of_many_shards_are_interrupted(context):
    interrupt_rebuild(context, shards=64)


def interrupt_rebuild(context, shards):
    """After a crash of either side, it starts over."""
    context.require_deep()
    cluster = context.cluster(directives={"shards": shards})
    leader = cluster.wait_for_leader()
    follower = cluster.others(leader)[0]
    fill(leader, 20_000, 4_500, keys=20_000)
    lose_disk(follower)
    follower.start()
    begun = "rebuilding this replica"
    wait_for(lambda: begun in follower.log(), "the rebuild has begun", 30.0)
    if shards == 1:  # with more, the node may already lead a rebuilt shard, and a master's INFO lacks the field
        wait_for(lambda: info_number(follower, "master_sync_in_progress") == 1, "it says so", 30.0, 0.001)
    follower.crash()
    wait_for(lambda: follower.log().count(begun) >= 2, "it has begun again", 30.0)
    source = cluster.wait_for_leader()
    if source is not follower:
        source.kill()
        source.start()
    cluster.wait_converged(120.0)
    wait_until_it_counts(cluster, follower)


def test_followers_are_not_idle_while_others_write(context):
    """Only a shard that nobody changes is flushed for the sake of a quick start."""
    context.require_deep()
    cluster = context.cluster()
    leader = cluster.wait_for_leader()
    with Book(cluster.nodes) as book:
        wait_for(lambda: info_number(leader, "uptime_in_seconds") >= 25, "the cluster has been up for a while", 60.0)
        flushes = {node.name: info_number(node, "rdb_saves") for node in cluster.nodes}
        book.wait_for_more(10)
    assert max(flushes.values()) <= 2, flushes
