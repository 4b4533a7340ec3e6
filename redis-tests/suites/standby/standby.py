"""Standby clusters, fed by capstan-admin standby."""

import os
import shutil
import tempfile
import time

from testbed.backup.backup_tools import (LIBRARY, PATIENCE_S, address, assert_same, attempt, dump, figure, repeatedly,
                                         run_all, succeed, write_randomly)
from testbed.backup.link_relay import Relay, after
from testbed.backup.standby_links import MARKERS, catch_up, drop_changes, link, promote, refusal
from testbed.cluster import error_word, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.hints import homes_and_fallbacks
from testbed.storage.directories import copy_directory, restore_directory

STALL_TIMEOUT = 0


@quick
def test_follows_read_only_until_promoted(context):
    context.require_capstan()
    source, target = context.server({"shards": "3"}), context.server({"shards": "2"})
    assert "same cluster" in attempt(context, "standby", "--from", address(source), "--to", address(source))["error"]
    write_randomly(source, context.random, 300)
    with link(context, [source], [target]) as tool:
        for command in (("FUNCTION", "LOAD", LIBRARY), ("FLUSHDB",)):
            write_randomly(source, context.random, 5000 if context.deep else 500)
            run_all(source, [command])
            catch_up(tool, source, target)
            assert_same(dump(target), dump(source))
        for command in (("SET", "k", "v"), local("DEL", "k"), ("FLUSHALL",), ("FUNCTION", "FLUSH"),
                        ("EVAL", "return redis.call('SET', KEYS[1], 1)", 1, "k")):
            assert error_word(target.call(*command)) == "READONLY", command
        assert target.call("FCALL", "hello", 0).plain() == b"hello"
        with target.connect() as client:
            assert error_word(client.pipeline([["MULTI"], ["SET", "k", "v"], ["EXEC"]])[-1].value[0]) == "READONLY"
        source.kill()
        tool.wait_for(lambda: figure(target, "standby_lag_seconds") >= 0.5, "the lag grows")
        assert target.call("CAPSTAN", "PROMOTE").plain() == b"OK"
        assert tool.report()["promoted"]
    assert target.call("INCR", "k").plain() == 1 and figure(target, "standby") == 0
    source.start()
    assert "holds data" in attempt(context, "standby", "--from", address(source), "--to", address(target))["error"]


def test_expiry_restarts_and_gaps(context):
    context.require_capstan()
    source, target = context.server({"shards": "2"}), context.server()
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        run_all(source, [("SADD", "extended", "m"), ("PEXPIRE", "extended", 1500), ("SET", "brief", 1, "PX", 1500)])
        catch_up(tool, source, target)
    source.call("PERSIST", "extended")
    target.crash()
    assert error_word(target.call("SET", "k", "v")) == "READONLY"
    wait_for(lambda: target.call("EXISTS", "extended", "brief").plain() == 0, "the old TTLs pass", PATIENCE_S)
    for gap in (False, True):
        write_randomly(source, context.random, 200)
        if gap:
            source.call("DEL", "extended")
            drop_changes(source, target)
        with link(context, [source], [target]) as tool:
            catch_up(tool, source, target)
            assert_same(dump(target), dump(source))
            assert ("GAP" in tool.log()) == gap
    with link(context, [context.server({"shards": "2"})], [target]) as tool:
        assert "different cluster" in tool.report()["error"]
    assert_same(dump(target), dump(source))


def test_a_target_that_lost_its_last_writes_skips_nothing(context):
    context.require_capstan()
    source, target = context.server(), context.server({"journal-segment-size": "1mb"})
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        target.terminate()
        older = shutil.copytree(target.directory, target.directory + ".older")
        target.start()
        source.call("SET", "lost", 1)
        for _ in range(2):  # the link has then seen the first batch acknowledged
            catch_up(tool, source, target)
        target.kill()
        shutil.rmtree(target.directory)
        shutil.move(older, target.directory)
        target.start()
        source.call("SET", "later", 1)
        wait_for(lambda: tool.process.poll() or target.call("EXISTS", "later").value, "the link reacts", PATIENCE_S)
        assert target.call("MGET", "lost", "later").plain() == [None, None]
        assert "lost writes" in tool.report()["error"]
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        assert_same(dump(target), dump(source))


def test_a_source_that_went_back_to_an_older_copy_is_refused_until_demote(context):
    context.require_capstan()
    source, target = context.server(), context.server()
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        source.terminate()
        copy_directory(source)
        source.start().call("SET", "undone", 1)
        catch_up(tool, source, target)
    source.kill()
    restore_directory(source)
    source.start()
    for writes in (0, 300):  # then the source has used the lost record numbers again
        run_all(source, [("SET", "new:%d" % number, 1) for number in range(writes)])
        assert "older state" in refusal(context, source, target)
        assert target.call("GET", "undone").plain() == b"1"
    assert target.call("CAPSTAN", "DEMOTE").plain() == b"OK"
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        assert_same(dump(target), dump(source))


def test_resumes_after_failovers_with_concurrent_writes(context):
    source, target = context.cluster(3), context.cluster(3, {"shards": "2"})
    target_leader = target.wait_for_leader()
    reader = target.others(target_leader)[0]
    target.insist(reader, "FLUSHALL")
    with link(context, source.nodes, target.nodes) as tool:
        tool.wait_for(lambda: all(figure(node, "feed_subscribers") for node in source.nodes), "all replicas buffer")
        source.isolate(*source.nodes)
        for node in source.nodes:
            write_randomly(node, context.random, 120, "LOCAL")
        source.heal()
        with repeatedly(context, lambda draw: write_randomly(draw.choice(source.nodes), draw, 20, "LOCAL")):
            leader = source.wait_for_leader()
            writer = source.others(leader)[0]
            catch_up(tool, writer, reader)
            leader.kill()
            target_leader.kill()
            catch_up(tool, writer, reader)
        for node in source.up():
            run_all(node, [local("SET", node.name, "last")])
            tool.wait_for(lambda: reader.call("GET", node.name).plain() == b"last", "its weak writes arrive")
        before_strong_reads = dump(reader)
        assert_same(before_strong_reads, dump(writer))
        catch_up(tool, writer, reader)
        assert_same(dump(reader), dump(writer))
        assert "GAP" not in tool.log()
        target.insist(reader, "CAPSTAN", "PROMOTE")
        assert tool.report()["promoted"]
    target.wait_until_serves(reader)


def test_a_promoted_cluster_refuses_the_link_until_it_is_demoted(context):
    context.require_capstan()
    source, target = context.server(), context.server({"shards": "2"})
    source.call("RPUSH", "jobs", "last")
    with link(context, [source], [target]) as tool:
        tool.wait_for(lambda: target.call("LLEN", "jobs").value == 1, "the job arrives")
        promote(target)
        assert tool.report()["promoted"]
    assert target.call("LPOP", "jobs").plain() == b"last"
    for change in (lambda: None, target.crash, lambda: target.call("SET", "k", "v"), source.kill):
        change()
        error = refusal(context, source, target)
        assert "promoted" in error and "FLUSH" not in error
        assert target.call("LPOP", "jobs").is_null
    primary, standby = bytes(13), b"\2loader..\0\1\0\0"
    assert error_word(target.call("CHANGEFEED", "ATTACH", "jobs", primary, standby, 1)) == "PROMOTED"
    assert target.call("CAPSTAN", "DEMOTE").plain() == b"OK"
    assert target.call("GET", "k").plain() == b"v" and error_word(target.call("DEL", "k")) == "READONLY"
    with link(context, [source.start()], [target]) as tool:
        catch_up(tool, source, target)
        assert_same(dump(target), dump(source))


def test_a_single_node_is_promoted_at_every_level(context):
    context.require_capstan()
    server = context.server({"shards": "2"})
    for level in ("STRONG", "EVENTUAL", "LOCAL", "STRONG ID operator 1"):
        assert server.call("CAPSTAN", "DEMOTE").plain() == b"OK"
        command = ("CONSISTENCY", *level.split(), "CAPSTAN", "PROMOTE")
        assert [server.call(*command).plain() for _ in range(2)] == [b"OK"] * 2, command
        assert server.call("MSET", *MARKERS).plain() == b"OK"
    server.call("CAPSTAN", "DEMOTE")
    server.call(*command)  # its ID has been used
    assert error_word(server.call("SET", "k", "v")) == "READONLY"


def test_a_cluster_is_promoted_only_at_the_level_strong(context):
    cluster = context.cluster(2, {"shards": "2", "consistency": "local"})
    node, promotion, write = cluster.nodes[0], ("CAPSTAN", "PROMOTE"), strong(5000, "MSET", *MARKERS)
    for prefix in ("", "CONSISTENCY STRONG", "CONSISTENCY STRONG W ALL TIMEOUT 9000", "CONSISTENCY STRONG ID me 1"):
        cluster.insist(node, "CAPSTAN", "DEMOTE")
        for level in ("LOCAL", "EVENTUAL"):
            with node.connect() as client:
                replies = client.pipeline([("CONSISTENCY", level, *promotion), ("CONSISTENCY", level), promotion])
            assert replies[0].value == replies[2].value == b"ERR this command needs the level STRONG"
        wait_for(lambda: error_word(node.call(*write)) == "READONLY", "it is a standby", PATIENCE_S)
        assert run_all(node, [(*prefix.split(), *promotion)] * 2) == [b"OK"] * 2
        assert run_all(node, [write]) == [b"OK"]


def test_a_promotion_waits_for_its_write_quorum(context):
    cluster = context.cluster(3)
    leader = cluster.wait_for_leader()
    cluster.insist(leader, "CAPSTAN", "DEMOTE")
    cluster.others(leader)[0].kill()
    assert leader.call("CONSISTENCY", "STRONG", "W", "ALL", "TIMEOUT", 1000, "CAPSTAN", "PROMOTE").is_error
    promote(leader)
    assert run_all(leader, [("SET", "k", "v")]) == [b"OK"]


def test_switching_back(context):
    context.require_capstan()
    first, second = context.server({"shards": "2"}), context.server({"shards": "3"})
    write_randomly(first, context.random, 300)
    with link(context, [first], [second]) as tool:
        catch_up(tool, first, second)
        promote(second)
    for server in (first, second):
        write_randomly(server, context.random, 300)
    old = dump(first)
    assert "FLUSH" not in refusal(context, second, first)
    assert first.call("CAPSTAN", "DEMOTE").plain() == b"OK"
    with Relay(first, after(3, b"STAGE")) as relay, link(context, [second], [relay]) as tool:
        tool.wait_for(relay.stopped.is_set, "the copy has begun")
    assert_same(dump(first), old)
    with link(context, [second], [first]) as tool:
        catch_up(tool, second, first)
        promote(first)
    assert_same(dump(first), dump(second))


def test_an_emptied_source_that_was_never_promoted_can_be_a_standby(context):
    context.require_capstan()
    source, target = context.server(), context.server()
    with tempfile.TemporaryDirectory() as place:
        source.call("SET", "k", "v")
        succeed(context, "backup", "--from", address(source), "--to", place, "--load-percent", 100)
        restore = ("restore", "--from", place, "--to", address(target), "--replace")
        succeed(context, *restore)
        target.call("FLUSHALL")
        with link(context, [source], [target]) as tool:
            catch_up(tool, source, target)
            succeed(context, *restore)
            tool.report()
    target.call("DEL", "k")
    assert "promoted" in refusal(context, source, target)


def test_an_empty_cluster_at_the_address_of_the_source_replaces_nothing(context):
    context.require_capstan()
    source, target = context.server({"shards": "2"}), context.server()

    def lose_source():
        source.kill()
        shutil.rmtree(source.directory)
        os.mkdir(source.directory)
        source.start()

    def lose_source_after_the_gap(command):
        if command[1] == b"STAGE" and source.call("DBSIZE").value:
            lose_source()
        return False

    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    old = dump(target)
    drop_changes(source, target)
    with Relay(target, lose_source_after_the_gap) as relay, link(context, [source], [relay]) as tool:
        assert "different cluster" in tool.report()["error"]
    assert "different cluster" in refusal(context, source, target)
    assert_same(dump(target), old)
    assert figure(source, "feed_subscribers") == 0
    assert target.call("CAPSTAN", "DEMOTE").plain() == b"OK"
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        assert_same(dump(target), dump(source))


def test_blind_writes_are_refused_until_the_promotion(context):
    cluster, homes, (informed, cut_off) = homes_and_fallbacks(context)
    source = context.server()

    def blind_write(node, key):
        """The error word, once the node has noticed the partition."""
        def answer():
            word = error_word(node.call("CONSISTENCY", "LOCAL", "TIMEOUT", 100, "SET", key, 1))
            return word in ("", "READONLY") and [word]

        return wait_for(answer, "the node gives up on the replicas", PATIENCE_S)[0]

    def knows_role(node):
        return os.path.exists(os.path.join(node.directory, "shards", "0", "read-only"))

    cluster.insist(informed, "FLUSHALL")
    cluster.isolate(cut_off)
    with link(context, [source], homes) as tool:
        catch_up(tool, source, informed)
        wait_for(lambda: knows_role(informed), "the node hears of the role", PATIENCE_S)
        cluster.isolate(informed, cut_off)
        assert blind_write(informed, "refused") == "READONLY"
        informed.crash()
        assert blind_write(informed, "refused") == "READONLY"
        assert blind_write(cut_off, "undone") == ""
        cluster.heal()
        tool.wait_for(lambda: "weak writes" in tool.log(), "the link notices the write")
        catch_up(tool, source, homes[0])
        assert_same(dump(homes[0]), dump(source))
        promote(homes[0])
    wait_for(lambda: not knows_role(informed), "the node hears of the promotion", PATIENCE_S)
    cluster.isolate(informed)
    assert blind_write(informed, "accepted") == ""
    cluster.heal()
    restoring = b"\1loader..\0\1\0\0"
    run_all(homes[0], [("CHANGEFEED", "ATTACH", "", bytes(13), restoring, 1)])
    wait_for(lambda: knows_role(informed), "the node hears of the restore", PATIENCE_S)
    cluster.isolate(informed)
    assert blind_write(informed, "refused") == "READONLY"


def test_the_link_waits_for_both_clusters_at_its_start(context):
    context.require_capstan()
    source, target = context.server(start=False), context.server(start=False)
    with link(context, [source], [target]) as tool:
        tool.wait_for(lambda: "waiting for the standby" in tool.log(), "the link waits")
        target.start()
        tool.wait_for(lambda: "waiting for the source" in tool.log(), "the link waits")
        catch_up(tool, source.start(), target)
    source.kill()
    with link(context, [source], [target]) as tool:
        tool.wait_for(lambda: "waiting for the source" in tool.log(), "the link waits")
        promote(target)
        assert "promoted" in tool.report()["error"]


def test_an_unfinished_restore_or_import_is_not_demoted(context):
    context.require_capstan()
    for name, command in (
        (b"restore", ("CHANGEFEED", "ATTACH", "", bytes(13), b"\1loader..\0\1\0\0", 1)),
        (b"import", ("RDB.IMPORT", "START", 1, "loading", 60000, "MERGE", "ONLINE", "source", "")),
    ):
        server = context.server()
        run_all(server, [command])
        assert name + b" is unfinished" in server.call("CAPSTAN", "DEMOTE").value
        assert figure(server, "standby") == 0


def test_a_demoted_cluster_splices_values_that_were_written_at_weak_levels(context):
    first, second = context.cluster(3), context.server()
    first.insist(first.nodes[0], "MSET", "patched", b"\0" * 200, "added", 100, "long", b"\0" * 100_000)
    for node in first.nodes:
        run_all(node, [local("SETBIT", key, 1600 + first.nodes.index(node), 1) for key in ("patched", "bits", "long")])
        run_all(node, [local("INCRBY", key, 23) for key in ("added", "counter")])
    first.wait_converged()
    with link(context, first.nodes, [second]) as tool:
        catch_up(tool, first.nodes[0], second)
        promote(second)
    first.insist(first.nodes[0], "CAPSTAN", "DEMOTE")
    with link(context, [second], first.nodes) as tool:
        catch_up(tool, second, first.nodes[0])
        run_all(second, [("SETBIT", key, 100, 1) for key in ("patched", "bits", "long")])
        run_all(second, [("APPEND", "added", 7), ("SETRANGE", "counter", 0, 9)])
        catch_up(tool, second, first.nodes[0])
    assert_same(dump(first.nodes[0]), dump(second))


def test_a_standby_with_more_shards_follows_pipelines_without_copies(context):
    cluster, target = context.cluster(3, {"shards": 1}), context.server({"shards": 4})
    source, steps = cluster.settle(), []
    sets = [("SET", "key:%d" % n, n) for n in range(200)]
    with Relay(target, lambda command: steps.append(command[1])) as relay, link(context, [source], [relay]) as tool:
        catch_up(tool, source, target)
        steps.clear()
        run_all(source, [*sets, ("MSET", "{a}1", 1, "{a}2", 2), *sets])
        catch_up(tool, source, target)
        assert b"STAGE" not in steps
        run_all(source, [*sets[:5], ("MSET", "a", 1, "b", 2), *sets[5:]])  # these two keys lie in different shards
        catch_up(tool, source, target)
        assert b"STAGE" in steps
    assert_same(dump(target), dump(source))


def test_a_standby_with_more_shards_follows_expiry_and_eviction_without_copies(context):
    for source in context.server({"shards": 1}), context.cluster(3, {"shards": 1}).settle():
        target, steps = context.server({"shards": 4}), []
        with Relay(target, lambda command: steps.append(command[1])) as relay, link(context, [source], [relay]) as tool:
            catch_up(tool, source, target)
            steps.clear()
            for n in range(20):
                run_all(source, [("SET", "key:%d" % n, n), ("HSET", "hash:%d" % n, "stays", 1, "goes", 2)])
            deadline = int(time.time() * 1000) + 300
            run_all(source, [("PEXPIREAT", "key:%d" % n, deadline) for n in range(20)])
            run_all(source, [("HPEXPIREAT", "hash:%d" % n, deadline + 200, "FIELDS", 1, "goes") for n in range(20)])
            with source.connect() as client:  # a read of the keys would remove them itself
                wait_for(lambda: {int(info(client, "stats")[name]) for name in ("expired_keys", "expired_subkeys")}
                         == {20}, "the expiry")
            catch_up(tool, source, target)
            run_all(source, [("CONFIG", "SET", "maxmemory-policy", "allkeys-random", "maxmemory", 1)])
            wait_for(lambda: target.call("DBSIZE").value == 0, "the evictions reach the standby")
            assert b"STAGE" not in steps
