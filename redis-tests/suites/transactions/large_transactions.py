"""Large collections in MULTI, in scripts, across shards and at weak levels: they work in slices, and stay atomic."""

import tempfile

from testbed.backup.backup_tools import PATIENCE_S, address, assert_same, dump, repeatedly, run_all, succeed
from testbed.backup.standby_links import catch_up, link
from testbed.checkers.cpu_cost import cpu_s
from testbed.cluster import CALM, local
from testbed.datatypes.bulk_writes import (KINDS, PATIENT, SLICED, add, events_until_now, in_progress, random_commands,
                                           set_applying, sliced_server, unsigned_zeros, wait_for_in_progress,
                                           wait_until_spread)
from testbed.harness import info, wait_for
from testbed.marks import quick

IO_THREADS = 2

# Each command is its number of words, and the words.
SCRIPT = """
local replies, i = {}, 1
while ARGV[i] do
  local reply = redis.pcall(unpack(ARGV, i + 1, i + ARGV[i]))
  replies[#replies + 1] = type(reply) == 'table' and reply.err and 'error' or reply
  i = i + ARGV[i] + 1
end
return replies"""


def mixed_commands(draw, count):
    for command in random_commands(draw, count):
        if command[0] != "EVAL":
            yield command
        if draw.random() < 0.4:
            one, other = (str(draw.randrange(3)) for _ in range(2))
            many = draw.sample(range(300), 150)
            yield draw.choice([
                ("SREM", "set" + one, *many), ("HDEL", "hash" + one, *many), ("ZPOPMIN", "zset" + one, 40),
                ("LPOP", "list" + one, 30), ("SCARD", "set" + one), ("ZRANGE", "zset" + one, 5, 30, "WITHSCORES"),
                ("SORT", "set" + one, "DESC", "STORE", "list" + other), ("SUNIONSTORE", "set" + one, "zset" + other),
                ("SORT", "set" + one, "LIMIT", 0, 9, "GET", "hash*->7", "STORE", "list" + other),
                ("ZRANGESTORE", "zset" + one, "zset" + other, 0, draw.choice((2, -999))), ("TYPE", "any"),
                ("PEXPIREAT", draw.choice(KINDS) + one, 1), ("PEXPIRETIME", draw.choice(KINDS) + one),
                ("FLUSHDB",) if draw.random() < 0.2 else ("EXISTS", "set" + one, "hash" + other)])


def comparable(command, reply):
    if reply.is_error:
        return reply.value
    return sorted(reply.plain()) if command[0] in ("SUNION", "SINTER", "SDIFF") else unsigned_zeros(reply.plain())


def alone(client, commands):
    return client.pipeline(commands)


def in_multi(client, commands):
    return client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1].value


def in_script(client, commands):
    return client.call("EVAL", SCRIPT, 0, *(word for command in commands for word in (len(command), *command))).value


def reference_data(reference):
    return {key: unsigned_zeros(value) for key, value in dump(reference).items()}


def compare_with_redis(context, server, rounds, ways=(alone, in_multi, in_script), level="STRONG", has_events=True):
    reference, draw = context.reference_server(), context.random
    run_all(server, [("FLUSHALL",)])
    for _ in range(rounds * (10 if context.deep else 1)):
        commands, way, results = list(mixed_commands(draw, draw.randrange(1, 6))), draw.choice(ways), []
        for each in (server, reference):
            with each.connect(timeout=PATIENCE_S) as client, each.connect() as subscriber:
                client.call("CONSISTENCY", level)
                if has_events:
                    client.call("CONFIG", "SET", "notify-keyspace-events", "EAn")
                subscriber.call("PSUBSCRIBE", "__keyevent@*")
                replies = way(client, commands)
                assert isinstance(replies, list), (replies, [command[:8] for command in commands])
                # Only the events of one key have an order across shards.
                events = sorted(events_until_now(each, subscriber), key=lambda event: event[1])
                results.append(([comparable(*pair) for pair in zip(commands, replies)], events))
        for command, ours, theirs in zip(commands, results[0][0], results[1][0]):
            assert ours == theirs, (way.__name__, command[:8], ours, theirs)
        assert results[0][1] == results[1][1], (way.__name__, [command[:8] for command in commands])
        if level == "STRONG":
            assert_same(dump(server), reference_data(reference))
    wait_for_in_progress(0, server)
    return reference_data(reference)


def check_single_node(context, shards):
    server = sliced_server(context, shards=shards, io_threads=1, cache_memory="1mb", dirty_memory="256kb")
    expected = compare_with_redis(context, server, 60)
    server.crash()
    assert_same(dump(server), expected)


@quick
def test_one_shard_matches_redis(context):
    check_single_node(context, 1)


def test_four_shards_match_redis(context):
    check_single_node(context, 4)


def test_a_cluster_matches_redis(context):
    cluster = context.cluster(directives={**PATIENT, **CALM, "shards": 3})
    cluster.settle()
    compare_with_redis(context, cluster.nodes[0], 20, has_events=False)


def test_weak_writes_match_redis_on_every_replica_and_a_standby(context):
    cluster, standby = context.cluster(directives={**PATIENT, **CALM}), context.server()
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    with link(context, [leader], [standby]) as tool:
        catch_up(tool, leader, standby)
        expected = compare_with_redis(context, leader, 30, [alone], "LOCAL", has_events=False)
        assert_same(dump(leader), expected)
        # Other replicas defer only what exceeds the default threshold.
        changes = [add("zset", "large", range(30000)), ("ZREMRANGEBYRANK", "large", 0, 20000),
                   ("RENAME", "large", "less")]
        assert run_all(follower, [local(*command) for command in changes]) == [30000, 20001, b"OK"]
        wait_until_spread(cluster, follower, "spread")
        follower.crash()
        assert [cluster.insist(node, *local("ZCARD", "less")).value for node in cluster.nodes] == [9999] * 3
        catch_up(tool, leader, standby)
        assert_same(dump(standby), dump(leader))


def test_committed_transactions_are_whole_after_a_crash_and_in_a_backup(context):
    server, restored = sliced_server(context, shards=3), sliced_server(context)
    reference = context.reference_server()
    for node in (server, reference):
        run_all(node, [add(kind, kind, range(200)) for kind in KINDS])
    set_applying(False, server)
    changes = [("RENAME", "set", "a"), ("PEXPIREAT", "a", 1 << 42), ("COPY", "list", "b"), ("COPY", "list", "c"),
               add("hash", "hash", range(100, 400), 7), ("ZREM", "zset", *range(150)), ("INCR", "version")]
    for node in (server, reference):
        run_all(node, [("MULTI",), *changes, ("EXEC",)])
    wait_for(lambda: in_progress(server) == 5, "each large change is a bulk write")
    with tempfile.TemporaryDirectory() as store:
        succeed(context, "backup", "--from", address(server), "--to", store, "--load-percent", 100)
        succeed(context, "restore", "--from", store, "--to", address(restored))
    server.crash()
    for node in (server, restored):
        assert_same(dump(node), dump(reference))


def test_a_small_result_copies_no_large_source(context):
    server, costs = sliced_server(context, shards=3, bulk_threshold=8192), []
    for size in (2000, 100_000):
        run_all(server, [add("set", "a", range(size)), add("zset", "{a}scores", range(size)), ("SADD", "b", 1, 2, "x")])
        commands = [("SINTERCARD", 2, "b", "a"), ("ZRANGESTORE", "{b}top", "{a}scores", 0, 9)]
        assert run_all(server, commands) == [2, 10]
        costs.append(cpu_s([server], run_all, server, commands * 100))
    assert costs[1] < 5 * costs[0] + 1, costs


def test_steady_weak_writes_do_not_starve_a_large_transaction(context):
    cluster = context.cluster(directives={**SLICED, **CALM})
    leader = cluster.settle()
    run_all(leader, [add("set", "source", range(3000))])
    with repeatedly(context, lambda _: leader.call(*local("SADD", "source", 1))), leader.connect() as client:
        for way in (in_multi, in_script):
            replies = way(client, [("SUNIONSTORE", "copy", "source"), ("INCR", way.__name__)])
            assert [reply.value for reply in replies] == [3000, 1]


def test_long_replies_cross_shards_in_parts(context):
    values = {key: key.encode() * (3 << 20) for key in "abc"}
    with sliced_server(context, shards=3).connect() as client:
        client.pipeline([("SET", *pair) for pair in values.items()])
        commands = [command for key in "abc" * 3 for command in (("GET", key), ("INCR", "{%s}n" % key))]
        expected = [each for n in (1, 2, 3) for key in "abc" for each in (values[key], n)]
        assert [reply.value for reply in in_multi(client, commands)] == expected


def test_a_woken_client_comes_before_later_writes(context):
    server = sliced_server(context, shards=4)
    with server.connect(timeout=PATIENCE_S) as client, server.connect(timeout=PATIENCE_S) as waiter:
        for way, key in ((alone, "{a}2"), (in_multi, "{a}2"), (alone, "b")):
            for later in (("DEL", key), ("RENAME", key, "c"), ("LMOVE", key, "c", "LEFT", "LEFT"), ("FLUSHALL",),
                          ("SWAPDB", 0, 1)):
                client.pipeline([("FLUSHALL",), add("list", "a", range(1000))])
                waiter.send("BLPOP", key, 0)
                wait_for(lambda: int(info(client)["blocked_clients"]) == 1, "the client waits")
                way(client, [("RENAME", "a", key)])
                assert not client.call(*later).is_error
                assert waiter.read().plain() == [key.encode(), b"0"], later
