"""Pipelines whose requests travel as runs. The hash tags {b}, {c}, {d} and {a} are in shards 0 to 3."""

import hashlib
import itertools
import socket
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.checked_calls import values
from testbed.clients.transactions import HOLD, SHARDED, kill_script, settled_cluster, wait_until_locked
from testbed.cluster import CALM, DEADLINE_S, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.resharding import merge, split
from testbed.project.admin_tool import report
from testbed.resp import encode
from testbed.workloads.pipelines import counted, keys, run_without_errors, sets

IO_THREADS = 2

shared = {}
ADD = "local sum = 0 for _, key in ipairs(KEYS) do sum = sum + redis.call('incr', key) end return sum"


def setup(context):
    if not context.is_redis:
        shared["cluster"] = settled_cluster(context, {"script-time-limit": "60000", "bulk-threshold": 64})


def nodes(context):
    context.require_capstan()
    assert shared["cluster"].nodes[0].call("FLUSHALL").value == b"OK"
    return shared["cluster"].nodes


def random_request(draw):
    key, other = draw.choices(keys(12), k=2)
    counters = draw.choices(keys(8, "n"), k=2)
    number = draw.randrange(100)
    commands = [("SET", key, number), ("GET", key), ("INCR", key), ("DEL", key, other), ("MGET", key, other),
                ("MSET", key, 1, other, 2), ("EXISTS", key, other, key), ("RPUSH", key, number), ("LPOP", key),
                ("LRANGE", key, 0, -1), ("HSET", key, "f", number), ("HGETALL", key), ("ZINCRBY", key, 1, "m"),
                ("EXPIRE", key, draw.choice((0, 1000))), ("PERSIST", key), ("APPEND", key, 1), ("MOVE", key, 2),
                ("EVAL", ADD, 1, counters[0]), ("EVAL", ADD, 2, *counters)]
    others = [("RENAME", key, other), ("DBSIZE",), ("SELECT", number % 2), ("PING",), ("GET",), ("ECHO", number),
              ("EVAL", "return redis.call('incr', ARGV[1])", 1, *counters)]
    if draw.random() < 0.15:
        return [("MULTI",), *draw.choices(commands * 10 + others, k=draw.randrange(4)), ("EXEC",)]
    return [draw.choice(others if draw.random() < 0.04 else commands)]


@quick
def test_replies_are_those_of_redis(context):
    reference = context.reference_server()
    singles = [context.server({**SHARDED, "appendfsync": "always"}), context.server({"shards": 4, "io-threads": 1})]
    for server in nodes(context)[:2] + singles:
        for protocol in (2, 3) * (20 if context.deep else 2):
            commands = [("FLUSHALL",), *(each for _ in range(150) for each in random_request(context.random))]
            with server.connect(protocol=protocol) as ours, reference.connect(protocol=protocol) as theirs:
                for command, got, expected in zip(commands, ours.pipeline(commands), theirs.pipeline(commands)):
                    assert str(got) == str(expected), command
        assert counted(server, "runs") > 0


def test_scripts_that_share_rounds_keep_their_order(context):
    """Each script also makes a call on keys that it has not declared, between those on its own."""
    script = ("local a = redis.call('incr', KEYS[1]) local b = redis.pcall(unpack(ARGV)) "
              "return {a, b, redis.call('incr', KEYS[2])}")
    draw, reference = context.random, context.reference_server()

    def request(names, kinds):
        a, b, c, d = draw.choices(names, k=4)
        call = draw.choice([("GET", c), ("INCR", c), ("MGET", c, d), ("RENAME", c, d), ("DBSIZE",)][:kinds])
        return draw.choice([("EVAL", script, 2, a, b, *call)] * 4 + [("MGET", a, b, c), ("INCR", a)])

    for node, count, kinds in itertools.product(nodes(context), (30, 300, 3000), (1, 4, 5)):
        commands = [("FLUSHALL",), *(request(keys(count), kinds) for _ in range(40))]
        with node.connect() as ours, reference.connect() as theirs:
            assert list(map(str, ours.pipeline(commands))) == list(map(str, theirs.pipeline(commands)))


def test_a_read_follows_a_write_to_another_shard(context):
    first, second, _ = nodes(context)
    with first.connect() as one, second.connect() as two:
        for number in range(200):
            a, b = "{d}%d" % number, "{b}%d" % number
            one.send_raw(encode("SET", b, 1) + encode("GET", a))
            two.send_raw(encode("SET", a, 1) + encode("GET", b))
            assert b"1" in [client.read().value for client in (one, one, two, two)]


def test_each_request_has_its_own_permissions_and_statistics(context):
    node = nodes(context)[0]
    node.call("ACL", "SETUSER", "runs", "on", "nopass", "~k*", "+@all")
    node.call("CONFIG", "RESETSTAT")
    before = counted(node, "run_requests")
    with node.connect() as client:
        client.call("AUTH", "runs", "")
        wrong = [("SET", "secret", 1), ("INCR", "k0{b}"), ("EVAL", "return redis.call('set', '{b}', 1)", 1, "k{b}")]
        replies = client.pipeline(sets(20) + wrong + sets(20))
    assert [number for number, reply in enumerate(replies) if reply.is_error] == [20, 21, 22]
    assert node.call("DBSIZE").value == 20 and counted(node, "run_requests") > before
    statistics = info(node, "commandstats")
    assert statistics["cmdstat_set"].startswith("calls=40,") and statistics["cmdstat_incr"].endswith("failed_calls=1")
    assert "cmdstat_exec" not in statistics


def test_weak_reads_and_wait_see_a_run(context):
    for node in nodes(context):
        with node.connect() as client:
            names = keys(40, node.name)
            reads = [("CONSISTENCY", "EVENTUAL", "GET", key) for key in names]
            got = values(client, sets(40, node.name) + reads + [("WAIT", 2, 0)])
            assert got[40:] == [key.encode() for key in names] + [2]


def test_a_blocked_client_is_served_before_later_requests(context):
    node = nodes(context)[0]
    push, mark = ("RPUSH", "jobs", "job"), ("ZADD", "marker", 0, 0)
    for wait, commands, last, served in (
        (("BLPOP", "jobs", 0), [push, ("LPOP", "jobs")], None, [b"jobs", b"job"]),
        (("BZPOPMIN", "marker", 0), [mark, mark], 1, [b"marker", b"0", b"0"]),
        (("BRPOPLPUSH", "jobs", "{jobs}taken", 0), [push, ("LLEN", "{jobs}taken")], 1, b"job"),
    ):
        with node.connect() as waiter, node.connect() as client:
            waiter.send(*wait)
            wait_for(lambda: info(node, "clients")["blocked_clients"] == "1", "it blocks")
            assert values(client, sets(20) + commands)[-2:] == [1, last], wait
            assert waiter.read().plain() == served


def test_monitor_shows_the_calls_of_a_script_behind_it(context):
    context.require_capstan()
    server = context.server({**SHARDED, "appendfsync": "always"})
    with server.connect() as monitor, server.connect() as client:
        monitor.call("MONITOR")
        values(client, [("EVAL", ADD, 1, key) for key in keys(12)])
        assert [b" lua]" in monitor.read().value for _ in range(24)] == [False, True] * 12


def test_a_blocked_reader_gets_an_entry_before_it_is_trimmed(context):
    node = nodes(context)[0]
    with node.connect() as waiter, node.connect() as client:
        waiter.send("XREAD", "BLOCK", 0, "STREAMS", "log", 0)
        wait_for(lambda: info(node, "clients")["blocked_clients"] == "1", "it blocks")
        values(client, sets(20) + [("XADD", "log", "MAXLEN", 1, number, "f", "v") for number in (1, 2)])
        assert waiter.read().plain()[0][1][0][0] == b"1-0"


def test_evalsha_finds_the_script_of_an_earlier_eval(context):
    for node in nodes(context):
        script = ADD + " -- " + node.name
        calls = [("EVALSHA", hashlib.sha1(script.encode()).hexdigest(), 1, key) for key in keys(12, node.name)]
        with node.connect() as client:
            assert values(client, sets(10) + [("EVAL", script, 1, node.name)] + calls)[10:] == [1] * 13


def test_queued_writes_end_with_their_user_or_their_paused_client(context):
    node = nodes(context)[0]
    for ending in (("ACL", "DELUSER", "leaving"), ("CLIENT", "PAUSE", 60000, "WRITE")):
        node.call("ACL", "SETUSER", "leaving", "on", "nopass", "~*", "+@all")
        with node.connect() as holder:
            holder.send("EVAL", HOLD, 2, "a", "b")
            wait_until_locked(node, "a")
            with node.connect() as client:
                client.call("AUTH", "leaving", "")
                commands = [("PING",), strong(60000, "SET", "a", 1), *sets(20), ("PING",)]
                client.send_raw(b"".join(encode(*command) for command in commands))
                client.read()
                assert not node.call(*ending).is_error
            kill_script(node, holder)
        wait_for(lambda: b"user=leaving" not in node.call("CLIENT", "LIST").value, "the connection ends", DEADLINE_S)
        node.call("CLIENT", "UNPAUSE")
        assert node.call("EXISTS", *keys(20)).value == 0


def test_a_busy_connection_recovers_from_an_outage(context):
    cluster = context.cluster(3, {"shards": 4})
    cluster.place_leaders()
    node, *others = cluster.nodes
    commands = itertools.cycle(strong(300, *command) for command in sets(100))
    with node.connect() as client:
        def replies():
            """The connection always has requests in flight."""
            found = set()
            for command in itertools.islice(commands, 100):
                client.send(*command)
                found.add(client.read().is_error)
            return found

        client.send_raw(b"".join(encode(*command) for command in itertools.islice(commands, 200)))
        for other in others:
            other.kill()
        wait_for(lambda: replies() == {True}, "all requests fail", DEADLINE_S)
        for other in others:
            other.start()
        wait_for(lambda: replies() == {False}, "all requests succeed", DEADLINE_S)


def test_large_commands_and_replies_go_one_by_one(context):
    node = nodes(context)[0]
    node.call("SADD", "{a}set", *range(1000))
    node.call("SET", "long", "x" * (3 << 20))
    for command, expected in ((("SUNIONSTORE", "{a}copy", "{a}set"), 1000), (("GET", "long"), b"x" * (3 << 20))):
        before = counted(node, "returned_runs")
        with node.connect() as client:
            got = values(client, [("INCR", key) for key in keys(20, command[0])] + [command] * 2)
        assert got == [1] * 20 + [expected] * 2 and counted(node, "returned_runs") > before


def test_messages_of_scripts_keep_their_order(context):
    node, other, _ = nodes(context)
    script = "redis.call('incr', KEYS[1]) redis.call('publish', 'news', KEYS[1])"
    with other.connect() as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        for more in ([], ["{a}", "{b}"]):
            with node.connect() as client:
                values(client, [("EVAL", script, 1 + len(more), key, *more) for key in keys(30)])
            assert [subscriber.read().plain()[2].decode() for _ in range(30)] == keys(30)


def test_a_locked_key_fails_only_its_own_request(context):
    node = nodes(context)[0]
    with node.connect() as holder, node.connect() as client:
        holder.send("EVAL", HOLD, 2, "a", "b")
        wait_until_locked(node, "a")
        replies = client.pipeline([strong(1000, *command) for command in sets(10) + [("SET", "a", 1)] + sets(10)])
        kill_script(node, holder)
    assert [number for number, reply in enumerate(replies) if reply.is_error] == [10]


def test_a_client_that_closes_at_once_loses_nothing(context):
    for number, ending in enumerate(([], [("QUIT",)], [("PUBLISH", "c", "m"), ("GET", "k")])):
        node = nodes(context)[number]
        with socket.create_connection((node.host, node.port)) as client:
            client.sendall(b"".join(encode(*command) for command in sets(600) + ending))
        wait_for(lambda: node.call("DBSIZE").value == 600, "all writes arrive", DEADLINE_S)


def test_a_hot_key_counts_every_increment_once(context):
    def increment(node):
        commands = [command for each in sets(10) for command in (each, ("INCR", "hot"))]
        with node.connect() as client:
            return [count for _ in range(10) for count in values(client, commands)[1::2]]

    with ThreadPoolExecutor(6) as pool:
        seen = list(pool.map(increment, nodes(context) * 2))
    assert all(each == sorted(each) for each in seen) and sorted(sum(seen, [])) == list(range(1, 601))


def test_order_strong_lets_only_weak_writes_overlap(context):
    cluster = context.cluster(3, {**CALM, "shards": 4})
    cluster.place_leaders()
    node = cluster["n2"]
    cluster["n1"].pause()
    for order, level, overlaps in (("STRONG", "EVENTUAL", True), ("STRONG", "STRONG", False),
                                   ("CONNECTION", "EVENTUAL", False)):
        later = "{a}" + order + level
        with node.connect() as client:
            assert client.call("CONSISTENCY", "ORDER", order).value == b"OK"
            client.send_raw(encode("PING") + encode("CONSISTENCY", level, "W", "ALL", "TIMEOUT", 60000, "SET", "b", 1)
                            + encode(*local("SET", later, 1)))
            client.read()
            assert node.call(*local("EXISTS", later)).value == overlaps, (order, level)


def test_without_memory_only_the_writes_fail(context):
    context.require_capstan()
    server = context.server({**SHARDED, "appendfsync": "always"})
    with server.connect() as client:
        values(client, sets(20))
        server.call("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "volatile-lru")
        wait_for(lambda: all(server.call(*command).is_error for command in sets(4)), "all shards are full")
        replies = client.pipeline([each for key in keys(20) for each in (("SET", key, 1), ("PERSIST", key))])
    assert all(reply.value.startswith(b"OOM") for reply in replies[::2])
    assert [reply.value for reply in replies[1::2]] == [0] * 20


def test_one_worker_reads_its_shards_without_locks(context):
    context.require_capstan()
    server = context.server({"shards": 4, "io-threads": 1, "script-time-limit": 60000})
    with server.connect() as client, server.connect() as holder:
        values(client, [("SET", "a", 1), ("SADD", "b", 2), ("SET", "c", 3)])
        assert values(client, [("MGET", *"abcda"), ("EXISTS", *"abcda")]) == [[b"1", None, b"3", None, b"1"], 4]
        assert info(server, "transactions")["transaction_commits"] == "0"
        holder.send("EVAL", HOLD, 2, "a", "c")
        wait_until_locked(server, "a")
        client.send("MGET", "d", "a")
        wait_for(lambda: info(server, "transactions")["transactions_queued"] == "1", "the read waits")
        kill_script(server, holder)
        assert client.read().plain() == [None, b"1"]


def test_a_rolling_restart_causes_no_error(context):
    cluster = context.cluster(3, {**CALM, "shards": 4})
    cluster.place_leaders()
    for stopped, node in zip(cluster.nodes, cluster.nodes[1:] + cluster.nodes[:1]):
        assert report(context, stopped, "safe-to-stop")["ok"]
        run_without_errors(node, [stopped.terminate, stopped.start, cluster.place_leaders])


def test_a_split_and_a_merge_cause_no_error(context):
    cluster = context.cluster(3, {**CALM, "shards": 2})
    cluster.place_leaders()
    node, *others = cluster.nodes
    run_without_errors(node, [lambda: split(node, 1, others=others), lambda: merge(node, 0, 1, others=others)])
