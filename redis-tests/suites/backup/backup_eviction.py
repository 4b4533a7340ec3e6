"""A restore or a standby link into a target that evicts."""

import re
import tempfile

from testbed.backup.backup_commands import archive, back_up, restore
from testbed.backup.backup_tools import (PATIENCE_S, Tool, address, assert_same, attempt, dump, figure, run_all,
                                         wait_archived, write_randomly)
from testbed.backup.cache_sources import CACHE, KEYS, large_source
from testbed.backup.standby_links import catch_up, link, promote
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.migration.import_tools import TargetRelay
from testbed.monitoring.info_fields import field
from testbed.releases.protocol_versions import wait_for_version


@quick
def test_a_restore_that_does_not_fit_changes_nothing(context):
    source, target = large_source(context), context.server({**CACHE, "shards": "2"})
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        assert "--allow-eviction" in restore(context, place, target)["error"]
        assert target.call("DBSIZE").value == 0 and target.call("SET", "old", "data").plain() == b"OK"
        assert "--allow-eviction" in restore(context, place, target, "--replace")["error"]
        assert target.call("GET", "old").plain() == b"data"
        assert "evicts" in restore(context, place, target, "--replace", "--allow-eviction")["warning"]
        wait_for(lambda: 0 < target.call("DBSIZE").value < KEYS, "the target evicts", PATIENCE_S)


def test_the_advised_limit_holds_every_key(context):
    source, target = large_source(context), context.server({**CACHE, "shards": "2"})
    write_randomly(source, context.random, 600)
    run_all(source, [("RPUSH", "long", *range(6000)), ("ZADD", "wide", *range(6000)), ("SET", "text", "x" * 200000)])
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        advised = int(re.search(r"raise maxmemory to (\d+)", restore(context, place, target)["error"])[1])
        target.call("CONFIG", "SET", "maxmemory", advised)
        report = restore(context, place, target)
    assert report["ok"] and "warning" not in report, report
    wait_for(lambda: field(target, "memory", "maxmemory_used") > 0.8 * advised, "the keys are measured", PATIENCE_S)
    assert_same(dump(target), dump(source))
    assert field(target, "stats", "evicted_keys") == 0


def test_the_size_is_that_of_the_recovered_time(context):
    context.require_capstan()
    source, target = context.server({"shards": "2"}), context.server(CACHE)
    with tempfile.TemporaryDirectory() as place, archive(context, source, place) as archiver:
        wait_archived(context, archiver, place)
        run_all(source, [("HSET", "hash:%d" % (n % 2), n, "%01000d" % n) for n in range(KEYS)])
        wait_archived(context, archiver, place)
        assert "--allow-eviction" in restore(context, place, target, "--until", "latest")["error"]
        run_all(source, [("DEL", "hash:0"), ("HDEL", "hash:1", *range(100, KEYS))])
        wait_archived(context, archiver, place)
        assert restore(context, place, target, "--until", "latest")["ok"]
    assert_same(dump(target), dump(source))


def test_the_limit_of_every_node_counts(context):
    source, cluster = large_source(context), context.cluster(2)
    first, second = cluster.nodes
    second.call("CONFIG", "SET", *(word for pair in CACHE.items() for word in pair))
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        report = attempt(context, "restore", "--from", place, "--to", address(first, second), "--replace")
    assert "--allow-eviction" in report["error"]


def test_a_node_behind_a_load_balancer_reports_the_others(context):
    source, cluster = large_source(context), context.cluster(2)
    first, second = cluster.nodes
    cluster.settle()
    wait_for_version(cluster)
    with tempfile.TemporaryDirectory() as place, TargetRelay(first) as service:
        back_up(context, source, place)
        line = ("restore", "--from", place, "--to", address(service), "--replace")
        assert attempt(context, *line)["ok"]
        second.call("CONFIG", "SET", *(word for pair in CACHE.items() for word in pair))
        assert "raise maxmemory" in attempt(context, *line)["error"]


def test_without_the_survey_only_an_announced_address_leads_to_the_other_nodes(context):
    cluster = context.cluster(2, {"user": "default on nopass ~* &* +@all -capstan|health"}, network="loopback")
    node = cluster.settle()
    assert node.host == "127.0.0.1"
    with tempfile.TemporaryDirectory() as place, TargetRelay(node) as service:
        back_up(context, context.server(), place)
        error = attempt(context, "restore", "--from", place, "--to", address(service), "--replace")["error"]
        assert "not the address that its node announces" in error and "+capstan|health" in error
        for entry in (address(node), f"localhost:{node.port}"):
            assert attempt(context, "restore", "--from", place, "--to", entry, "--replace")["ok"]


def test_a_node_that_is_down_stops_a_restore_before_its_first_change(context):
    source, cluster = large_source(context), context.cluster(3)
    leader = cluster.settle()
    leader.call("SET", "own", "kept")
    down = cluster.others(leader)[0]
    down.kill()
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        error = restore(context, place, leader, "--replace")["error"]
        assert address(down) + " does not answer" in error and "--allow-eviction" in error
        assert "Start that node" in error and "Grant" not in error
        assert leader.call("GET", "own").value == b"kept"
        assert restore(context, place, leader, "--replace", "--allow-eviction")["ok"]
    assert_same(dump(leader), dump(source))


def test_a_silent_address_outside_the_cluster_does_not_count(context):
    source, target = large_source(context), context.server()
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        nodes = "127.0.0.1:%d,%s" % (free_port(), address(target))
        assert attempt(context, "restore", "--from", place, "--to", nodes)["ok"]


def test_a_standby_must_be_able_to_keep_what_its_source_may_hold(context):
    source, target = large_source(context), context.server(CACHE)
    line = ("standby", "--from", address(source), "--to", address(target), "--load-percent", 100)
    assert "no size limit" in attempt(context, *line)["error"]
    source.call("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "volatile-lru")
    assert "no size limit" in attempt(context, *line)["error"]
    source.call("CONFIG", "SET", "maxmemory", "9mb")
    source.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    assert "raise maxmemory to %d" % (9 << 20) in attempt(context, *line)["error"]
    assert figure(target, "standby") == 0
    with Tool(context, *line, "--allow-eviction") as tool:
        catch_up(tool, source, target)
        assert "Warning" in tool.log()
        assert_same(dump(target), dump(source))
    target.call("CONFIG", "SET", "maxmemory", "9mb")
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        promote(target)
        assert tool.report()["promoted"] and "Warning" not in tool.log()
    assert_same(dump(target), dump(source))


def test_the_limit_counts_for_a_user_without_config_get(context):
    source, target = large_source(context), context.server(CACHE)
    target.call("ACL", "SETUSER", "default", "-config")
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        assert "--allow-eviction" in restore(context, place, target).get("error", "")
    assert target.call("DBSIZE").value == 0
