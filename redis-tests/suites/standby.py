"""Standby clusters, fed by capstan-admin standby."""

import shutil
import time

from backup_tools import (LIBRARY, PATIENCE_S, Tool, address, assert_same, attempt, dump, figure, repeatedly, run_all,
                          write_randomly)
from cluster import error_word, local
from directories import copy_directory, restore_directory
from harness import wait_for

MARKERS = ["marker:%d" % n for n in range(24)]  # in every pair of a source shard and a target shard


def link(context, sources, targets):
    return Tool(context, "standby", "--from", address(*sources), "--to", address(*targets))


def catch_up(tool, source, target):
    token = b"%d" % time.time_ns()
    run_all(source, [("SET", key, token) for key in MARKERS])
    tool.wait_for(lambda: target.call("MGET", *MARKERS).plain() == [token] * len(MARKERS), "the standby catches up")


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
            source.restart()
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


def test_a_source_that_went_back_to_an_older_copy_is_copied_again(context):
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
    run_all(source.start(), [("SET", "new:%d" % number, 1) for number in range(300)])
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
