"""Imports into a target that has maxmemory and an eviction policy."""

import re
import signal

from testbed.cluster import CALM
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.migration.import_tools import (DEADLINE_S, SOURCE, Importer, TargetRelay, address, following, rdb_file,
                                            rdb_key, rdb_string, run_import)
from testbed.migration.interrupted_imports import OWN, target_with_data
from testbed.migration.rdb_files import downloads, written
from testbed.monitoring.info_fields import memory_used
from testbed.workloads.sample_data import FAR_MS, assert_holds, contents, run_all

STALL_TIMEOUT = 0

CACHE = {"maxmemory": "1mb", "maxmemory-policy": "allkeys-lru"}
VALUE = "v" * 50_000


def setup(context):
    context.require_capstan()


def strings(server, names):
    return written(server, rdb_file(*[rdb_key(name, VALUE) for name in names]))


def evicted_keys(server):
    return int(info(server, "stats")["evicted_keys"])


@quick
def test_the_memory_limit_is_checked_before_deleting(context):
    server, source = target_with_data(context, **{"maxmemory-policy": "volatile-lru"}), context.reference_server(SOURCE)
    replace = ("--from", address(source), "--replace")
    fills = [[["SET", i, "v" * size] for i in range(keys)] for keys, size in ((500, 1), (100, 2000), (3, 70_000))]
    for keys, elements, width in ((100, 1, 1), (10, 100, 20), (50, 2, 100), (2, 1000, 8)):
        items = [(key, str(i).rjust(width, "v")) for key in range(keys) for i in range(elements)]
        for name, *words in (["RPUSH"], ["SADD"], ["HSET"], ["ZADD", 0.1], ["XADD", "*", "field"]):
            fills.append([[name, key, *words, item] + ([item] if name == "HSET" else []) for key, item in items])
    fills.append(fills[-1] + [["XGROUP", "CREATE", 0, "g", 0], ["XREADGROUP", "GROUP", "g", "c", "STREAMS", 0, ">"]])
    for fill in fills:
        run_all(source, [["FLUSHALL"], *fill])
        run_all(server, [["FLUSHALL"], ["CONFIG", "SET", "maxmemory", 1000], ["SET", "own", 1]])
        error = run_import(context, server, *replace).get("error", "")
        assert "cannot evict" in error and contents(server) == OWN and not downloads(server), error
        advised = int(re.search(r"raise maxmemory to (\d+)", error)[1])
        server.call("CONFIG", "SET", "maxmemory", advised)
        assert run_import(context, server, *replace)["ok"], fill[-1]
        wait_for(lambda: advised / 2 < memory_used(server) <= advised, f"the estimate for {fill[-1]} is close")


def test_eviction_needs_consent(context):
    server = target_with_data(context, **{"maxmemory": "1mb", "maxmemory-policy": "volatile-lru"})
    expiry = b"\xfc" + FAR_MS.to_bytes(8, "little")
    long_list = expiry + b"\1\1l\x28" + rdb_string(VALUE) * 40  # it has no TTL while it loads
    path = written(server, rdb_file(long_list))
    for options in (["--replace"], ["--merge"], ["--replace", "--dry-run"]):
        assert "--allow-eviction" in run_import(context, server, path, *options).get("error", "")
    assert contents(server) == OWN
    assert run_import(context, server, path, "--replace", "--allow-eviction")["ok"]
    for policy, prefix in (("volatile-lru", expiry), ("allkeys-lru", b""), ("noeviction", b"")):
        warns = policy != "noeviction"
        server.call("CONFIG", "SET", "maxmemory-policy", policy)
        path = written(server, rdb_file(*[prefix + rdb_key(i, VALUE) for i in range(40)]))
        assert run_import(context, server, path, "--replace")["ok"] != warns
        with Importer(context, server, path, "--replace", "--allow-eviction") as importer:
            assert importer.report()["evicts"] == warns and ("evicts some" in importer.log()) == warns


def test_each_node_needs_memory_only_for_its_shards(context):
    limit = {"maxmemory": "1mb", "maxmemory-policy": "volatile-lru"}
    node = context.cluster(2, {"shards": 8, **limit, **CALM}, replicas=1).nodes[0]
    for keys, fits in ((2500, False), (1100, True)):
        path = written(node, rdb_file(*[rdb_key(i, "v" * 900) for i in range(keys)]))
        fields = run_import(context, node, path, "--replace")
        assert fields["ok"] if fits else "cannot evict" in fields["error"], fields


def test_running_out_of_memory_names_a_remedy(context):
    server = target_with_data(context, **{"maxmemory": "1mb", "maxmemory-policy": "volatile-lru"})
    source = context.reference_server(SOURCE)
    with following(context, server, source) as importer:
        source.call("SET", "large", "v" * 2_000_000)
        wait_for(lambda: source.call("INCR", "n") and importer.process.poll() is not None, "it fails", DEADLINE_S)
        remedy = re.search(r"CONFIG SET \S+ \S+", importer.report()["error"])[0]
    assert server.call(*remedy.split()).value == b"OK"
    assert run_import(context, server, "--from", address(source), "--replace")["ok"]
    assert_holds(server, contents(source))


def test_a_merge_counts_the_keys_of_the_target(context):
    server = target_with_data(context, **CACHE)
    run_all(server, [["SET", f"own{i}", VALUE] for i in range(12)])
    before, path = contents(server), strings(server, range(12))
    for policy, options, problem in (("allkeys-lru", [], "--allow-eviction"),
                                     ("volatile-lru", ["--allow-eviction"], "cannot evict")):
        server.call("CONFIG", "SET", "maxmemory-policy", policy)
        wait_for(lambda: all(row[4] for row in server.call("RDB.USAGE").plain()), "the keys are measured")
        assert problem in run_import(context, server, path, "--merge", *options).get("error", "")
    assert contents(server) == before
    assert run_import(context, server, path, "--replace")["evicts"] is False


def test_the_limit_of_every_node_counts(context):
    cluster = context.cluster(3, CALM)
    leader = cluster.settle()
    small, path = cluster.others(leader)[0], strings(leader, range(30))
    small.call("CONFIG", "SET", *(word for pair in CACHE.items() for word in pair))
    assert "--allow-eviction" in run_import(context, leader, path, "--replace").get("error", "")
    assert leader.call("EXISTS", 0).value == 0
    small.kill()
    assert address(small) + " does not answer" in run_import(context, leader, path, "--replace")["error"]
    assert leader.call("EXISTS", 0).value == 0
    assert run_import(context, leader, path, "--replace", "--allow-eviction")["ok"]


def test_a_node_that_fails_during_an_import_keeps_its_limit(context):
    cluster, source = context.cluster(3, {**CACHE, **CALM, "maxmemory": "9mb"}), context.reference_server(SOURCE)
    leader = cluster.settle()
    small = cluster.others(leader)[0]
    small.call("CONFIG", "SET", "maxmemory", "1mb")
    with following(context, leader, source) as importer:
        small.kill()
        run_all(source, [["SET", i, VALUE] for i in range(30)])
        assert "raise maxmemory" in importer.report()["error"]
    assert "does not answer" in run_import(context, leader, "--finish")["error"]


def test_a_source_that_outgrows_the_only_node_that_evicts(context):
    cluster, source = context.cluster(3, CALM), context.reference_server(SOURCE)
    leader = cluster.settle()
    small = cluster.others(leader)[0]
    small.call("CONFIG", "SET", *(word for pair in CACHE.items() for word in pair))
    with following(context, leader, source) as importer:
        run_all(source, [["SET", i, VALUE] for i in range(30)])
        importer.wait_for(lambda: memory_used(small) > 1 << 20, "the follower measures the keys")
        importer.process.send_signal(signal.SIGINT)
        assert "raise maxmemory" in importer.report()["error"]


def test_a_limit_that_is_raised_while_following_counts(context):
    server, source = target_with_data(context, **CACHE), context.reference_server(SOURCE)
    with following(context, server, source) as importer:
        server.call("CONFIG", "SET", "maxmemory", "9mb")
        run_all(source, [["SET", i, VALUE] for i in range(30)])
        importer.wait_for(lambda: server.call("DBSIZE").value == 30, "the keys arrive")
        checks = usage_checks(server)
        importer.wait_for(lambda: usage_checks(server) > checks, "the import measures them")
        assert importer.cut_over()["evicts"] is False


def usage_checks(server):
    return int(re.match(r"calls=(\d+)", info(server, "commandstats")["cmdstat_rdb.usage"])[1])


def assert_whole_keys(server, source):
    wait_for(lambda: memory_used(server) <= 1 << 20, "the excess is evicted", DEADLINE_S)
    found, expected = contents(server), contents(source)
    assert 0 < len(found) < len(expected) and all(value == expected[key] for key, value in found.items())


def test_warming_a_smaller_cache_leaves_only_whole_keys(context):
    server, source = target_with_data(context, **CACHE), context.reference_server(SOURCE)
    server.call("CONFIG", "SET", "maxmemory-policy", "allkeys-random")
    run_all(source, [["RPUSH", key, *[VALUE[:10_000]] * 12] for key in range(40)])
    assert run_import(context, server, "--from", address(source), "--replace", "--allow-eviction")["evicts"]
    assert_whole_keys(server, source)
    with following(context, server, source, "--allow-eviction") as importer:
        run_all(source, [["RPUSH", key, "later"] for key in range(40)])
        assert importer.cut_over()["evicts"]
    assert_whole_keys(server, source)


def test_a_source_that_outgrows_the_target(context):
    cluster, source = context.cluster(directives={**CACHE, **CALM}), context.reference_server(SOURCE)
    node = cluster.others(cluster.settle())[0]
    with following(context, node, source) as importer:
        run_all(source, [["MULTI"], *[["SET", i, VALUE] for i in range(30)], ["EXEC"]])
        assert "--allow-eviction" in importer.report()["error"]
    assert "--allow-eviction" in run_import(context, node, "--finish")["error"]
    assert_holds(node, contents(source))
    assert not any(evicted_keys(each) for each in cluster.nodes)
    assert run_import(context, node, "--finish", "--allow-eviction")["ok"]
    wait_for(lambda: node.call("DBSIZE").value < 30, "eviction resumes", DEADLINE_S)


class ShrinkingRelay(TargetRelay):
    """Lowers maxmemory after the import has made its estimate."""

    def answer(self, server, command):
        if command[0] == b"MSET" and command[1] == b"0":
            self._node.call("CONFIG", "SET", "maxmemory", "1mb")
        return super().answer(server, command)


def test_the_result_is_measured(context):
    server = target_with_data(context, **{"maxmemory-policy": "allkeys-lru"})
    path = strings(server, range(30))
    with ShrinkingRelay(server) as relay:
        error = run_import(context, relay, path, "--replace").get("error", "")
    assert "whole snapshot" in error and server.call("SET", "k", 1).value.startswith(b"READONLY"), error
    server.call("CONFIG", "SET", "maxmemory", re.search(r"raise maxmemory to (\d+)", error)[1])
    assert run_import(context, server, "--finish")["ok"]
    assert server.call("DBSIZE").value == 30 and evicted_keys(server) == 0
