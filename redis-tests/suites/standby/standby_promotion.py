"""Promotions that are refused or interrupted, that would evict keys, or that meet an unfinished import."""

import os
import re
import shutil
import signal
import tempfile

from testbed.backup.backup_commands import back_up
from testbed.backup.backup_tools import PATIENCE_S, Tool, address, assert_same, attempt, dump, figure, run_all
from testbed.backup.cache_sources import CACHE, KEYS, large_source
from testbed.backup.standby_links import MARKERS, catch_up, link, promote
from testbed.cluster import CALM, error_word, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.import_tools import SOURCE, following, run_import
from testbed.monitoring.info_fields import field

STALL_TIMEOUT = 0

SETTINGS = [word for pair in CACHE.items() for word in pair]
HELD_TIME_MS = 5_432_100_000_000_000 + 4_102_444_800_000  # the year 2100, as an import holds it
PERSIST_ADVICE = "With command-scope node, CONFIG SET lasts only until a restart"


def setup(context):
    context.require_capstan()


def refusal(node, *options):
    reply = node.call("CAPSTAN", "PROMOTE", *options)
    assert error_word(reply) == "ERR" and figure(node, "standby") == 1, reply
    return reply.value.decode()


def problems(context, node):
    return " ".join(attempt(context, "-h", node.host, "-p", node.port, "status")["problems"])


def overfull_standby(context):
    source, target = large_source(context), context.server({"shards": "2"})
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    run_all(target, [("CONFIG", "SET", *SETTINGS)])
    return source, target


def wait_for_eviction(node):
    wait_for(lambda: node.call("DBSIZE").value < KEYS, "the promoted cluster evicts", PATIENCE_S)


@quick
def test_a_source_that_has_outgrown_its_standby(context):
    source, target = context.server(CACHE), context.server({**CACHE, "shards": "3", "io-threads": "2"})
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        source.call("CONFIG", "SET", "maxmemory", "20mb")
        run_all(source, [("SET", n, "%01000d" % n) for n in range(KEYS)])
        catch_up(tool, source, target)
        needed = int(re.search(r"would evict keys: the keys need (\d+) bytes", refusal(target))[1])
        assert field(target, "memory", "maxmemory_used") == needed
        catch_up(tool, source, target)  # the refusal has not ended the link
        target.call("CONFIG", "SET", "maxmemory", needed)
        promote(target)
        assert tool.report()["promoted"]
    assert_same(dump(target), dump(source))
    assert not problems(context, target)


def test_eviction_needs_consent(context):
    _, target = overfull_standby(context)
    assert "ALLOW-EVICTION" in refusal(target) and PERSIST_ADVICE in refusal(target)
    assert run_all(target, [("CAPSTAN", "PROMOTE", "ALLOW-EVICTION")]) == [b"OK"]
    wait_for_eviction(target)
    assert not problems(context, target)


def test_force_keeps_all_keys_until_the_operator_decides(context):
    source, target = overfull_standby(context)
    assert run_all(target, [("CAPSTAN", "PROMOTE", "FORCE")]) == [b"OK"]
    target.restart()
    target.call("CONFIG", "SET", *SETTINGS)
    assert "exceed its maxmemory" in problems(context, target)
    error = run_import(context, target, "--finish")["error"]
    assert "--allow-eviction" in error and PERSIST_ADVICE in error
    for node in (source, target):
        assert run_all(node, [("SET", "later", 1)]) == [b"OK"]
    assert_same(dump(target), dump(source))
    with tempfile.TemporaryDirectory() as place:
        back_up(context, target, place)
    assert run_import(context, target, "--finish", "--allow-eviction")["ok"]
    wait_for_eviction(target)
    assert not problems(context, target)


def test_the_limit_of_a_follower_counts(context):
    source, cluster = large_source(context), context.cluster(3, CALM)
    leader = cluster.settle()
    small, entry = cluster.others(leader)
    cluster.insist(leader, "FLUSHALL")
    with link(context, [source], cluster.nodes) as tool:
        catch_up(tool, source, leader)
    wait_for(lambda: small.call(*local("EXISTS", *MARKERS)).value == len(MARKERS), "the follower has the keys")
    small.call("CONFIG", "SET", *SETTINGS)
    assert "bytes on " + small.name in refusal(entry)
    small.kill()
    promote(entry)
    assert_same(dump(entry), dump(source))


def test_each_node_needs_memory_only_for_its_shards(context):
    source, cluster = large_source(context), context.cluster(2, {**CALM, **CACHE, "shards": 8}, replicas=1)
    entry = cluster.nodes[0]
    cluster.insist(entry, "FLUSHALL")
    with Tool(context, "standby", "--from", address(source), "--to", address(entry), "--allow-eviction") as tool:
        catch_up(tool, source, entry)
    needed = re.search(r"need (\d+) bytes on", refusal(entry))[1]
    assert int(needed) == max(field(node, "memory", "maxmemory_used") for node in cluster.nodes)
    for node in cluster.nodes:
        node.call("CONFIG", "SET", "maxmemory", needed)
    promote(entry)
    assert_same(dump(entry), dump(source))


def test_a_full_cache_with_the_same_limit_is_promoted(context):
    source, target = (context.server({**CACHE, "shards": 3}) for _ in range(2))
    with link(context, [source], [target]) as tool:
        run_all(source, [("SET", n, "%01000d" % n) for n in range(KEYS)])
        tool.wait_for(lambda: field(source, "memory", "maxmemory_used") <= 1 << 20, "the source has evicted")
        tool.wait_for(lambda: "is following" in tool.log() and dump(target) == dump(source), "the standby has the keys")
        promote(target)


def test_a_promotion_during_an_import(context):
    redis, source, target = context.reference_server(SOURCE), context.server(), context.server({"shards": "3"})
    run_all(redis, [("SET", "lasting", 1)])
    run_all(redis, [("SET", "brief", 1, "EX", 5000)], database=3)
    with following(context, source, redis), link(context, [source], [target]) as tool:
        tool.wait_for(lambda: "is following" in tool.log() and dump(target) == dump(source), "the standby has the keys")
        assert "import --finish" in refusal(target)
    target.restart()  # the TTL is now on disk only
    assert "import --finish" in refusal(target, "ALLOW-EVICTION")
    assert run_all(target, [("CAPSTAN", "PROMOTE", "FORCE"), ("SET", "new", 1)]) == [b"OK", b"OK"]
    assert "TTLs" in problems(context, target)
    assert run_import(context, target, "--finish")["restored"] == 1
    assert 0 < run_all(target, [("TTL", "brief")], database=3)[0] <= 5000
    assert not problems(context, target)


def test_a_promotion_after_the_cut_over(context):
    redis, source, target = context.reference_server(SOURCE), context.server(), context.server()
    run_all(redis, [("SET", "brief", 1, "EX", 5000)])
    with following(context, source, redis) as importer:
        with link(context, [source], [target]) as tool:
            tool.wait_for(lambda: target.call("EXISTS", "brief").value == 1, "the standby has the key")
        target.restart()
        assert "held TTLs" in refusal(target)
        assert importer.cut_over()["ok"]
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        promote(target)
    assert 0 < target.call("TTL", "brief").value <= 5000 and not problems(context, target)


def test_status_after_a_finish_that_fails_for_memory(context):
    source, target = large_source(context), context.server({"shards": "2"})
    run_all(source, [("SET", "held", 1, "PXAT", HELD_TIME_MS)])
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    run_all(target, [("CAPSTAN", "PROMOTE", "FORCE"), ("CONFIG", "SET", *SETTINGS)])
    assert "expire a week late" in problems(context, target)
    assert "maxmemory" in run_import(context, target, "--finish")["error"]
    assert target.call("PEXPIRETIME", "held").value == 4_102_444_800_000
    [problem] = attempt(context, "-h", target.host, "-p", target.port, "status")["problems"]
    assert "exceed its maxmemory" in problem
    assert target.call("DBSIZE").value == source.call("DBSIZE").value


def run_step(node, step, keys=MARKERS):
    """One step of a promotion in the shards of these keys, as if its node had then died."""
    run_all(node, [("CHANGEFEED", "STANDBY", key, step, 0) for key in keys])


def wait_for_log(tool, text, times=1):
    tool.wait_for(lambda: tool.log().count(text) >= times, "the link logs: " + text)


def test_the_promote_step_takes_two_flags(context):
    node = context.server()
    assert node.call("CAPSTAN", "DEMOTE").value == b"OK"
    run_step(node, "fence", "a")
    step = ("CHANGEFEED", "STANDBY", "a", "promote", 0)
    assert error_word(node.call(*step, "unknown")) == "ERR" and figure(node, "standby") == 1
    run_all(node, [(*step, "over-limit", "held-ttls")])
    assert figure(node, "standby") == 0
    found = problems(context, node)
    assert "TTL" in found and "evict" in found, found


def test_the_link_outlasts_refused_promotions(context):
    source, target = context.server({"shards": "2"}), context.server({"shards": "3"})
    run_all(source, [("SET", "held", 1, "PXAT", HELD_TIME_MS)])
    with link(context, [source], [target]) as tool:
        for times, fenced in enumerate((MARKERS[:1], MARKERS), 1):
            catch_up(tool, source, target)
            run_step(target, "fence", fenced)
            wait_for_log(tool, "a promotion is undecided", times)
            assert "held TTLs" in refusal(target)
        run_step(target, "fence")
        target.restart()
        assert "held TTLs" in refusal(target)
        run_all(source, [("PERSIST", "held")])
        catch_up(tool, source, target)
        promote(target)
        assert tool.report()["promoted"]
    assert_same(dump(target), dump(source))


def test_the_link_succeeds_only_once_all_shards_are_writable(context):
    source, target = context.server(), context.server({"shards": "2"})
    run_all(source, [("SET", "a", 1, "PXAT", HELD_TIME_MS)])  # in shard 1; b is in shard 0
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        run_step(target, "fence", "b")
        run_step(target, "promote", "b")
        wait_for_log(tool, "only some shards have been promoted")
        run_step(target, "fence", "a")
        assert b"held TTLs" in target.call("CAPSTAN", "PROMOTE").value
        assert tool.process.poll() is None
        run_step(target, "promote", "a")  # fails unless the shard is still fenced
        assert tool.report()["promoted"]


def test_a_second_link_takes_over_after_a_refused_promotion(context):
    source, target = context.server(), context.server({"shards": "2"})
    with link(context, [source], [target]) as first:
        catch_up(first, source, target)
        run_step(target, "fence")
        with link(context, [source], [target]) as second:
            wait_for_log(second, "a promotion is undecided")
            first.process.send_signal(signal.SIGSTOP)  # its writes could make the other's takeover fail
            run_step(target, "unfence")
            catch_up(second, source, target)
            first.process.send_signal(signal.SIGCONT)
            assert "taken over" in first.report()["error"]


def test_a_standby_that_lost_its_disk_is_not_reported_as_promoted(context):
    source, target = context.server(), context.server()
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        target.kill()
        shutil.rmtree(target.directory)
        os.mkdir(target.directory)
        target.start()
        assert "was not promoted" in tool.report()["error"]
