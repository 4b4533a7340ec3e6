"""Weak writes across restarts and long partitions: serving alone, writer identities, and backlogs on disk."""

import contextlib
import itertools
import os
import shutil
import subprocess
import time

from testbed.clients.checked_calls import expect_no_errors
from testbed.cluster import CALM, local, strong
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.shard_state import identity_of, shard_field, writers
from testbed.resp import show
from testbed.workloads.additions import OK, add, wait_until_added, wait_until_all_answer

STALL_TIMEOUT = 0

MB = 1 << 20


def start_cluster(context, **directives):
    cluster = context.cluster(directives={**CALM, "io-threads": 1, **directives})
    cluster.settle()
    cluster.wait_until_serves()
    return cluster


def expect_local(node, command, value):
    reply = node.call(*local(*command))
    assert reply.plain() == value, "%s answers %s to %s" % (node, show(reply), command)


@quick
def test_a_node_serves_alone_after_all_were_killed(context):
    """Two have flushed nothing; the third is killed during a flush, or just after it."""
    cluster = start_cluster(context)
    leader = cluster.settle()
    for batch in range(10):
        cluster.insist(leader, "MSET", *(word for key in range(500) for word in ("%d:%d" % (batch, key), "v")))
    assert not cluster.others(leader)[0].call("BGSAVE").is_error
    cluster.insist(leader, "SET", "last", "v")
    wait_until_all_answer(cluster, {("GET", "last"): b"v"})
    cluster.kill_all()
    cluster.isolate(*cluster.nodes)
    for node in cluster.nodes:
        node.start()
        expect_local(node, ("MGET", "0:0", "9:499", "last"), [b"v"] * 3)
        expect_local(node, ("SADD", "alone", node.name), 1)
    cluster.heal()
    wait_until_all_answer(cluster, {("SCARD", "alone"): 3})


def test_a_directory_restored_from_an_older_copy(context):
    """The copy lacks records that the others hold. New writes must not take their numbers."""
    cluster = start_cluster(context)
    leader = cluster.settle()
    node = cluster.others(leader)[0]
    add(node, "k", "in the copy")
    wait_until_added(cluster, "k", 1)
    copy = node.directory + ".copy"
    try:
        node.pause()
        subprocess.run(["cp", "-a", "--sparse=always", node.directory, copy], check=True)
        node.resume()
        add(node, "k", "after the copy")
        wait_until_added(cluster, "k", 2)
        node.kill()
        shutil.rmtree(node.directory)
        shutil.move(copy, node.directory)
    finally:
        shutil.rmtree(copy, ignore_errors=True)
    cluster.isolate(node)
    node.start()
    add(node, "k", "after the restore")
    cluster.heal()
    cluster.insist(leader, "SET", "strong", "later")
    wait_until_added(cluster, "k", 3)
    wait_until_all_answer(cluster, {("GET", "strong"): b"later"})


def test_an_empty_directory_never_shows_the_beginning_of_the_log(context):
    """The new replica applies Raft entries up to the first that needs a compacted weak write, and is then rebuilt."""
    cluster = context.cluster(3, CALM, needs=["wan"], start=False)
    cluster.network.wan({("n1", "n3"), ("n2", "n3")}, 30, 0, context.seed)
    cluster.start().settle()
    node = cluster["n3"]
    add(node, "k", "before")
    wait_until_added(cluster, "k", 1)
    node.kill()
    shutil.rmtree(node.directory)
    os.mkdir(node.directory)
    node.start()
    read = local("EXISTS", "k:list")

    def has_caught_up(client):
        reply = client.read()
        assert reply.is_error or reply.value == 1, "the key has vanished"
        client.send(*read)
        return reply.value == 1 and "this node votes" in node.log().rpartition("ready to accept")[2]

    with contextlib.ExitStack() as stack:
        # A forwarded read holds up the later ones of its connection.
        clients = [stack.enter_context(node.connect()) for _ in range(20)]
        for client in clients:
            client.send(*read)
        in_turn = itertools.cycle(clients)
        wait_for(lambda: has_caught_up(next(in_turn)), "the node has caught up", 60, 0.005)


def test_every_start_has_its_own_writer_and_tokens_do_not_grow(context):
    cluster = start_cluster(context)
    node = cluster.others(cluster.settle())[0]
    identities, tokens = set(), []
    for count in range(1, 5):
        (node.crash if count % 2 else node.restart)()
        expect_local(node, ("INCR", "counter"), count)
        identities.add(identity_of(node))
        assert len(identities) == count
        wait_for(lambda: sum(not entry[b"retired"] for entry in writers(node).values()) == 1, "old writers retire", 30)
        with node.connect() as client:
            assert client.call("GET", "counter").value == b"%d" % count
            tokens.append(client.call("CONSISTENCY", "TOKEN").value)
    assert len(tokens[-1]) <= len(tokens[0]) + 2, tokens
    for each in cluster.nodes:
        assert not each.call(*local("AFTER", tokens[0], "GET", "counter")).is_error
    wait_until_all_answer(cluster, {("GET", "counter"): b"4"})


def write_megabytes(node, megabytes):
    with node.connect() as client:
        commands = [local("SET", "k%d" % key, "x" * 16384) for key in range(64)] + [local("INCR", "megabytes")]
        for _ in range(megabytes):
            expect_no_errors(node, client.pipeline(commands))


def test_a_backlog_lives_on_disk_and_spreads_beside_strong_writes(context):
    cluster = start_cluster(context)
    node = cluster.settle()
    cluster.isolate(node)
    leader = cluster.wait_for_leader(among=cluster.others(node))
    before = node.rss_bytes()
    write_megabytes(node, 160)
    grown = [node.rss_bytes() - before]
    node.crash()
    expect_local(node, ("GET", "megabytes"), b"160")
    grown.append(node.peak_rss_bytes() - before)
    if b"jemalloc" in node.call("INFO", "memory").value:  # a sanitizer's allocator keeps freed memory
        assert max(grown) < 80 * MB, "memory grew by %s bytes, before and after the restart" % grown
    assert shard_field(node, b"backlog-bytes") > 160 * MB
    cluster.heal()
    seen = set()
    deadline = time.monotonic() + 120
    while b"160" not in seen:
        assert time.monotonic() < deadline, "the backlog does not spread: %s" % seen
        cluster.insist(leader, *strong(10_000, "SET", "strong", "v"))
        seen.add(cluster.insist(leader, *strong(10_000, "GET", "megabytes")).value)
    assert len(seen) > 4, "STRONG commands waited for the whole backlog: %s" % seen
    wait_until_all_answer(cluster, {("GET", "megabytes"): b"160"}, 60.0)
    wait_for(lambda: shard_field(node, b"backlog-bytes") == 0, "the backlog settles", 30)


def test_weak_writes_are_refused_at_the_backlog_limit(context):
    cluster = start_cluster(context, **{"backlog-limit": "2mb"})
    node = cluster.others(cluster.settle())[0]
    cluster.isolate(node)

    def fill(prefix):
        with node.connect() as client:
            replies = client.pipeline([local("SET", "%s%d" % (prefix, key), "x" * 100_000) for key in range(30)])
        taken = sum(reply.raw == OK for reply in replies)
        assert all(reply.raw.startswith(b"-OVERLOADED") for reply in replies[taken:]), show(replies[-1])
        return taken

    assert fill("a") == 21
    node.crash()
    assert fill("b") == 0
    expect_local(node, ("EXISTS", "a20", "a21", "b0"), 1)
    assert node.call("CONFIG", "SET", "backlog-limit", "3mb").raw == OK
    assert fill("c") == 11
    cluster.heal()
    wait_for(lambda: node.call(*local("SET", "again", "v")).raw == OK, "weak writes are taken again", 30)
    wait_until_all_answer(cluster, {("EXISTS", "a20", "c10", "again"): 3, ("EXISTS", "a21", "b0", "c11"): 0})
