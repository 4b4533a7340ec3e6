"""Transactions across shards, together with the other features. The keys b, c, d and a are in shards 0 to 3."""

import itertools
import re
import threading
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.client_ports import REDIRECT, call, connect
from testbed.clients.transactions import HOLD, SHARDED, block, kill_script, settled_cluster, transact, wait_until_locked
from testbed.cluster import DEADLINE_S, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.workloads.bank import Bank, open_accounts

shared = {}
serials = itertools.count(1)
PREFERRED_LEADERS = ("n2", "n3", "n1", "n3")


def setup(context):
    if not context.is_redis:
        shared["cluster"] = settled_cluster(context, {"script-time-limit": "60000"})


def nodes(context):
    context.require_capstan()
    assert shared["cluster"].nodes[0].call("FLUSHALL").value == b"OK"
    return shared["cluster"].nodes


@quick
def test_a_string_that_is_created_in_place_keeps_its_bytes(context):
    with nodes(context)[0].connect() as client:
        writes = [["SETRANGE", "a", 20, "x"], ["SETBIT", "b", 167, 1], ["BITFIELD", "c", "SET", "u8", "#20", 2]]
        assert not transact(client, *writes, ["SET", "d", "y" * 21]).is_error
        assert client.call("MGET", "a", "b", "c").plain() == [bytes(20) + last for last in (b"x", b"\1", b"\2")]


def test_no_reader_sees_half_a_transfer(context):
    open_accounts(nodes(context)[0])
    with Bank(shared["cluster"].nodes, context.random.random()) as bank:
        for _ in range(16 if context.deep else 1):
            bank.wait_for_progress(60)


def test_clients_of_one_hot_key_all_get_their_turn(context):
    """Job queues do this. The consumer uses one key, and must not starve behind the transactions."""
    servers = nodes(context)

    def produce(number):
        with servers[number % 3].connect() as client:
            for job in range(40):
                assert not transact(client, ["SADD", "b", "queue"], ["LPUSH", "a", "%d.%d" % (number, job)]).is_error

    with ThreadPoolExecutor(8) as pool, servers[0].connect() as consumer:
        producers = pool.map(produce, range(8))
        jobs = [consumer.call("BRPOP", "a", 30).plain()[1].decode() for _ in range(8 * 40)]
        list(producers)
    for number in range(8):
        assert [job for job in jobs if job.startswith("%d." % number)] == ["%d.%d" % (number, n) for n in range(40)]


def test_watch_notices_a_change_in_any_shard(context):
    first, second, _ = nodes(context)
    with first.connect() as client:
        for changed in ("a", "b", "c", None):
            assert client.call("WATCH", "a", "b", "c").value == b"OK"
            if changed:
                second.call("INCR", changed)
            assert transact(client, ["INCR", "d"]).plain() == (None if changed else [1])


def test_a_pipeline_keeps_its_order(context):
    undeclared = ["EVAL", "return redis.call('incr', 'a')", 1, "b"]
    commands = [["SET", "a", 1], ["MGET", "a", "b"], ["MSET", "a", 2, "b", 2], ["GET", "a"], undeclared, ["GET", "a"]]
    commands += [undeclared, ["INCR", "b"], undeclared, ["EVAL_RO", "return redis.call('get', 'a')", 1, "c"]]
    for node in nodes(context):
        with node.connect() as client:
            client.call("DEL", "a", "b")
            replies = [reply.plain() for reply in client.pipeline(commands)]
        assert replies == [b"OK", [b"1", None], b"OK", b"2", 3, b"3", 4, 3, 5, b"5"]


def test_a_connection_sees_its_own_writes_at_every_level(context):
    for node in nodes(context):
        with node.connect() as client:
            for value in (b"%d" % next(serials) for _ in range(10)):
                client.call(*local("SET", "a", value))
                assert client.call("MGET", "b", "a").plain()[1] == value
                client.call(*local("SET", "d", value))
                assert client.call("EVAL", "return redis.call('get', 'd')", 1, "b").value == value
                client.call("MSET", "b", value, "c", value)
                assert client.call("CONSISTENCY", "EVENTUAL", "R", 1, "GET", "c").value == value


def test_tokens_and_quorums_cover_every_shard(context):
    first, *others = nodes(context)
    with first.connect() as client:
        client.call("MSET", "a", 1, "b", 1)
        token = client.call("CONSISTENCY", "TOKEN").value
        for node in others:
            assert node.call("CONSISTENCY", "LOCAL", "AFTER", token, "MGET", "a", "b").plain() == [b"1", b"1"]
        assert client.call("CONSISTENCY", "STRONG", "W", "ALL", "MSET", "a", 2, "b", 2).value == b"OK"
        assert [node.call(*local("MGET", "a", "b")).plain() for node in others] == [[b"2", b"2"]] * 2
        assert client.call("WAIT", 2, 30000).value == 2


def test_weak_requests_that_need_a_transaction_run_at_strong(context):
    for number, node in enumerate(nodes(context), 1):
        with node.connect() as client:
            assert transact(client, ["INCR", "a"], ["INCR", "b"], level=local()).plain() == [number] * 2
            assert client.call(*local("EVAL", "return redis.call('incr', 'c')", 1, "d")).value == number
            assert client.call(*local("COPY", "a", "d", "REPLACE")).value == 1


def test_a_repeated_id_takes_effect_once(context):
    servers = nodes(context)
    requests = [
        lambda client, level: transact(client, ["INCR", "a"], ["INCR", "b"], level=level),
        lambda client, level: client.call(*level, "EVAL", "redis.call('incr', 'b') return redis.call('incr', 'a')", 0),
    ]
    for number, request in enumerate(requests, 1):
        level = ("CONSISTENCY", "STRONG", "ID", "worker", next(serials))

        def send(node):
            with node.connect() as client:
                return request(client, level).plain()

        with ThreadPoolExecutor(6) as pool:
            assert list(pool.map(send, servers * 2)) in ([[number] * 2] * 6, [number] * 6)
        assert servers[0].call("MGET", "a", "b").plain() == [b"%d" % number] * 2


def test_an_abandoned_id_is_refused_in_all_its_shards(context):
    node = nodes(context)[0]
    first, second, third, fourth = (("CONSISTENCY", "STRONG", "ID", "worker", next(serials)) for _ in range(4))
    assert node.call(*second, "SET", "a", 2).value == b"OK"
    assert node.call(*first, "MSET", "b", 1, "a", 1).is_error
    assert node.call("MGET", "b", "a").plain() == [None, b"2"]
    assert node.call(*fourth, "MSET", "b", 4, "a", 4).value == b"OK"
    assert node.call(*third, "SET", "a", 3).is_error
    assert node.call("MGET", "b", "a").plain() == [b"4", b"4"]


def test_a_locked_key_waits_and_a_weak_write_is_kept(context):
    first, second, _ = nodes(context)
    first.call("SET", "a", "old")
    with first.connect() as holder:
        holder.send("EVAL", HOLD, 2, "a", "b")
        wait_until_locked(second, "a")
        wait_until_locked(second, "b")
        for command in (["EXISTS", "a"], ["DEL", "b"], ["MGET", "a", "c"], ["FLUSHALL"]):
            reply = second.call(*strong(30, *command))
            assert reply.is_error and reply.value.split()[0] in (b"TRYAGAIN", b"UNCERTAIN", b"CLUSTERDOWN"), reply
        assert second.call("MSET", "c", 1, "d", 1).value == b"OK"
        assert second.call(*local("SET", "b", "weak")).value == b"OK"
        with second.connect() as waiter:
            waiter.send("GET", "a")
            kill_script(second, holder)
            assert waiter.read().value == b"old"
    wait_for(lambda: first.call("GET", "b").value == b"weak", "the weak write has spread", DEADLINE_S)


def test_no_weak_write_is_lost_to_a_transaction_that_missed_it(context):
    first, second, _ = nodes(context)
    taken, members = set(), {b"%d" % number for number in range(2000 if context.deep else 300)}

    def add():
        with second.connect() as client:
            for member in members:
                assert client.call(*local("SADD", "a", member)).value == 1

    wait_for(lambda: second.call(*local("EXISTS", "a")).value == 0, "the replica has applied the flush", DEADLINE_S)
    with ThreadPoolExecutor(1) as pool, first.connect() as client:
        adding = pool.submit(add)

        def took_all():
            taken.update(transact(client, ["SMEMBERS", "a"], ["DEL", "a"], ["INCR", "b"]).plain()[0])
            return taken == members or (adding.done() and adding.exception())

        wait_for(took_all, "every member was taken", DEADLINE_S, 0)
        adding.result()


def test_ttls_are_set_and_moved(context):
    with nodes(context)[0].connect() as client:
        transact(client, ["SET", "a", 1, "EX", 1000], ["SET", "b", 1, "EX", 1000], ["SET", "c", 1, "PX", 1])
        assert client.call("PEXPIRETIME", "a").value == client.call("PEXPIRETIME", "b").value
        assert client.call("RENAME", "a", "d").value == b"OK"
        assert client.call("PEXPIRETIME", "d").value == client.call("PEXPIRETIME", "b").value
        wait_for(lambda: client.call("DBSIZE").value == 2, "a TTL that passed before the commit counts", DEADLINE_S)


def test_notifications_and_messages_follow_the_commit_once(context):
    first, second, _ = nodes(context)
    second.call("CONFIG", "SET", "notify-keyspace-events", "EA")
    with second.connect() as subscriber, first.connect() as client:
        subscriber.call("PSUBSCRIBE", "*")
        wait_for(lambda: client.call("SET", "c", 1) and readable(subscriber), "the events are wanted", DEADLINE_S)
        transact(client, ["RPUSH", "a", "x"], ["LMOVE", "a", "b", "LEFT", "LEFT"], ["PUBLISH", "done", "m"])
        client.call("RENAME", "b", "d")
        client.call("PUBLISH", "end", "m")
        events = []
        while (event := tuple(subscriber.read().plain()[2:]))[0] != b"end":
            events += [b"%s %s" % (event[0].split(b":")[-1], event[1])] * (event[1] != b"c")
    second.call("CONFIG", "SET", "notify-keyspace-events", "")
    assert sorted(events) == sorted(b"rpush a,lpop a,del a,lpush b,done m,rename_from b,rename_to d".split(b","))


def readable(client):
    try:
        return client.read(timeout=0.05)
    except TimeoutError:
        return None


def test_keys_that_a_script_reads_are_tracked(context):
    servers = nodes(context)
    for node in servers:
        with node.connect(protocol=3) as client:
            client.call("CLIENT", "TRACKING", "ON")
            client.call("EVAL", "return redis.call('get', 'a')", 1, "b")
            servers[0].call("INCR", "a")
            assert client.read().plain() == [b"invalidate", [b"a"]]


def test_a_script_needs_permissions_in_every_shard(context):
    servers = nodes(context)
    servers[0].call("ACL", "SETUSER", "narrow", "on", "nopass", "+@all", "~a", "~b")
    for node in servers:
        with node.connect() as client:
            wait_for(lambda: not client.call("AUTH", "narrow", "x").is_error, "the user is known", DEADLINE_S)
            assert client.call("EVAL", "return redis.call('set', 'a', 1)", 1, "b").value == b"OK"
            assert client.call("EVAL", "redis.call('get', 'a') redis.call('set', 'c', 1)", 1, "b").is_error
    assert servers[0].call("EXISTS", "c").value == 0


def test_the_redirect_port_keeps_the_rules_of_redis_cluster(context):
    assert nodes(context)[0].call("RPUSH", "b", 1).value == 1
    leader = shared["cluster"][PREFERRED_LEADERS[0]]
    for command in (["RENAME", "b", "a"], ["WATCH", "b", "a"], ["EVAL", "return redis.call('get', 'a')", 1, "b"]):
        assert call(leader, REDIRECT, *command).value.startswith(b"CROSSSLOT"), command
    for command in (["COPY", "b", "a"], ["MSETNX", "b", 1, "a", 2], ["BITOP", "OR", "b", "a"], ["LCS", "b", "a"]):
        assert call(leader, REDIRECT, *command).value.startswith(b"CROSSSLOT"), command
    with connect(leader, REDIRECT) as client:
        assert transact(client, ["SET", "{b}x", 1], ["SET", "a", 1]).is_error
        assert leader.call("EXISTS", "{b}x", "a").value == 0
        for option in ("BY", "GET"):
            refused = [client.call("SORT_RO", "b", option, "{%d}w*" % number).is_error for number in range(30)]
            assert any(refused) and not all(refused), "a hash tag may keep a pattern in the list's shard"
            for pattern in ("w*", "w*{b}", "{*}w", "{}w*"):
                assert b"%s option of SORT denied" % option.encode() in client.call("SORT", "b", option, pattern).value


def test_a_long_string_moves_between_shards(context):
    context.require_capstan()
    with context.server(SHARDED).connect() as client:
        client.call("SETRANGE", "a", 32 << 20, "x")
        assert client.call("RENAME", "a", "b").value == b"OK"
        assert client.call("BITOP", "OR", "a", "b").value == (32 << 20) + 1
        assert client.call("GETRANGE", "a", -2, -1).value == b"\0x"
        client.call("SET", "b", 1)
        assert client.call("RENAME", "b", "a").value == b"OK", "the key that is replaced is not copied"


# -- long scripts ----------------------------------------------------------------------------------------------------


def test_long_scripts_let_others_work(context):
    first, second, _ = nodes(context)
    count = 150000  # the script must outlast its first time slice
    fill = "for i = 1, ARGV[1] do redis.call('sadd', KEYS[1], i) end return redis.call('scard', KEYS[1])"
    done = threading.Event()

    def count_up():
        with second.connect() as client:
            return next(number for number in itertools.count(1) if client.call("INCR", "{a}n") and done.is_set())

    with ThreadPoolExecutor(1) as pool:
        counting = pool.submit(count_up)
        try:
            assert first.call("EVAL", fill, 1, "a", count).value == count
        finally:
            done.set()
        assert counting.result() > 1
    assert second.call("SCARD", "a").value == count


def test_requests_behind_a_long_script_do_not_time_out(context):
    """The leader queues the STRONG ones, and the client's node the weak ones."""
    script = """local function now() local time = redis.call('time') return time[1] + time[2] / 1e6 end
                local ends = now() + 2.5
                while now() < ends do end
                return redis.call('incr', KEYS[1])"""
    with nodes(context)[0].connect() as client:  # n3 leads the key's shard
        replies = client.pipeline([("CONSISTENCY", "STRONG", "TIMEOUT", 1500), ("EVAL", script, 1, "{a}behind"),
                                   ("INCR", "{a}behind"),
                                   ("CONSISTENCY", "EVENTUAL", "TIMEOUT", 1500, "INCR", "{a}behind")])
    assert [reply.value for reply in replies[1:]] == [1, 2, 3]


def test_a_long_script_gets_the_version_that_it_writes(context):
    """A script pauses after 50 ms at the latest. With locks, it would see only a provisional version."""
    context.require_capstan()
    with context.server({**SHARDED, "script-time-limit": "60000"}).connect() as client:
        busy = "for i = 1, 30000000 do end "
        put = "return redis.call('kv.put', KEYS[1], 'x')"
        assert client.call("EVAL", busy + put, 1, "a").value == client.call("VERSION", "a").value
        replies = transact(client, ["EVAL", busy + "return 1", 1, "a"], ["SET", "a", "y"], ["VERSION", "a"])
        assert replies.plain()[2] == client.call("VERSION", "a").value
        elsewhere = busy + "redis.call('kv.put', KEYS[1], 'z') return redis.call('incr', 'b')"
        assert client.call("EVAL", elsewhere, 1, "a").value == 1
        assert client.call("MGET", "a", "b").plain() == [b"z", b"1"]


def test_pauses_do_not_use_up_a_scripts_memory(context):
    """Each pause drops the script's copies of the keys that it has changed."""
    context.require_capstan()
    churn = """for round = 1, 30 do
                 for key = 1, 100 do
                   for member = 1, round == 1 and 50 or 1 do redis.call('sadd', 'set' .. key, member) end
                 end
                 for i = 1, 3000000 do end
               end return 1"""
    with context.server({"script-memory-limit": "8mb", "script-time-limit": "60000"}).connect() as client:
        assert client.call("EVAL", churn, 0).value == 1


def test_the_long_scripts_of_applications_succeed_with_default_settings(context):
    """Most calls of the second script wait for another node, which takes longer than the script may run."""
    context.require_capstan()
    defaults = {"stall-timeout": "3000"}  # proxies and --stall-timeout may turn it off
    cluster = settled_cluster(context, defaults if context.deep else {**defaults, "script-time-limit": "1000"})
    members, jobs = (1000000, 200000) if context.deep else (50000, 12000)
    # Through the proxies, the round trips can exceed twelve times the short limit. So a call ends after four times.
    clean = """local ids, until_s = redis.call('zrange', KEYS[1], 0, -1), redis.call('time')[1] + ARGV[1]
               for done, id in ipairs(ids) do
                 redis.call('del', 'job:' .. id) redis.call('zrem', KEYS[1], id)
                 if done % 100 == 0 and tonumber(redis.call('time')[1]) >= until_s then return done end
               end
               return #ids"""
    with cluster.nodes[0].connect(timeout=120) as client:
        client.call("FLUSHALL")
        for first in range(0, jobs, 1000):
            ids = range(first, first + 1000)
            client.call("MSET", *[word for number in ids for word in ("job:%d" % number, "x")])
            client.call("ZADD", "jobs", *[word for number in ids for word in (number, number)])
        terms = re.findall(rb"term=\d+", client.call("INFO", "raft").value)
        while jobs:
            reply = client.call("EVAL", clean, 1, "jobs", 3600 if context.deep else 4)
            assert not reply.is_error and 0 < reply.value <= jobs, reply
            jobs -= reply.value
        assert client.call("DBSIZE").value == 0
        filled = client.call("EVAL", "for i = 1, ARGV[1] do redis.call('sadd', KEYS[1], i) end", 1, "a", members)
        assert filled.is_null, filled.value
        assert client.call("SCARD", "a").value == members
        assert terms and re.findall(rb"term=\d+", client.call("INFO", "raft").value) == terms


# -- blocking commands -----------------------------------------------------------------------------------------------


def test_blocking_commands_wait_in_every_shard(context):
    first, second, _ = nodes(context)
    for key in ("a", "b"):
        second.call("XGROUP", "CREATE", "{%s}s" % key, "g", "$", "MKSTREAM")
    entry = [[b"{b}s", [[b"1-0", [b"f", b"v"]]]]]
    for waits, wakes, expected in (
        ("BRPOP a b 0", "RPUSH b x", [b"b", b"x"]),
        ("BLMPOP 0 3 a b c LEFT COUNT 2", "RPUSH c x y", [b"c", [b"x", b"y"]]),
        ("BZPOPMIN a b 0", "ZADD a 1 x", [b"a", b"x", b"1"]),
        ("BLMOVE a d LEFT RIGHT 0", "RPUSH a x", b"x"),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS {a}s {b}s > >", "XADD {b}s 1 f v", entry),
        ("XREAD BLOCK 0 STREAMS {b}s {c}s $ $", "XADD {c}s 1 f v", [[b"{c}s", entry[0][1]]]),
    ):
        with block(first, *waits.split()) as client:
            second.call(*wakes.split())
            assert client.read().plain() == expected, waits
    assert second.call("EXISTS", "a", "b", "c").value == 0 and second.call("LRANGE", "d", 0, -1).plain() == [b"x"]


def test_the_first_key_with_elements_is_served(context):
    first, second, _ = nodes(context)
    with block(first, "BLPOP", "a", "b", 0) as client, second.connect() as producer:
        transact(producer, ["RPUSH", "b", "low"], ["RPUSH", "a", "high"])
        assert client.read().plain() == [b"a", b"high"]
        assert client.call("BLPOP", "a", "b", 0).plain() == [b"b", b"low"]
        assert client.call("BLPOP", "a", "b", 0.01).raw == b"*-1\r\n"


def test_a_waiter_on_one_key_does_not_starve_one_on_several(context):
    """The element is kept for the first waiter only for a moment, so a slow machine may let the second one pass."""
    node = nodes(context)[0]
    wins = 0
    for _ in range(10):
        with block(node, "BRPOP", "a", "b", 0) as several, block(node, "BRPOP", "b", 0) as one:
            node.call("LPUSH", "b", "first", "second")
            served = [several.read().plain()[1], one.read().plain()[1]]
            assert sorted(served) == [b"first", b"second"]
            wins += served[0] == b"first"
    assert wins > 0


def test_a_waiter_that_ends_takes_nothing(context):
    first = nodes(context)[0]
    with block(first, "BLPOP", "a", "b", 0) as client:
        (line,) = [line for line in first.call("CLIENT", "LIST").value.splitlines() if b"cmd=blpop" in line]
        assert first.call("CLIENT", "UNBLOCK", line.split()[0][3:], "ERROR").value == 1
        assert client.read().value.startswith(b"UNBLOCKED")
    block(first, "BLPOP", "a", "b", 0).close()
    with first.connect() as client:
        wait_for(lambda: info(client, "clients")["blocked_clients"] == "0", "the waiter is gone", DEADLINE_S)
        client.call("RPUSH", "a", "x")
        assert client.call("LMPOP", 2, "b", "a", "LEFT").plain() == [b"a", [b"x"]]
        level = ("CONSISTENCY", "STRONG", "ID", "waiter", next(serials))
        assert client.call(*level, "BLPOP", "a", "b", 0.01).is_null
        client.call("RPUSH", "a", "x")
        assert client.call(*level, "BLPOP", "a", "b", 0.01).is_null, "the timeout is remembered"


def test_every_element_is_taken_once(context):
    servers = nodes(context)
    jobs = [b"%d" % number for number in range(2000 if context.deep else 150)]

    def consume(number):
        with servers[number % 3].connect() as client:
            keys = ["a", "b", "c"][:: 1 if number % 2 else -1]
            return list(iter(lambda: client.call("BLPOP", *keys, 30).plain()[1], b"stop"))

    with ThreadPoolExecutor(6) as pool, servers[0].connect() as producer:
        consumers = pool.map(consume, range(6))
        for job in jobs:
            producer.call("RPUSH", context.random.choice("abc"), job)
        wait_for(lambda: producer.call("EXISTS", "a", "b", "c").value == 0, "the queues are empty", DEADLINE_S)
        producer.call("RPUSH", "b", *["stop"] * 6)
        assert sorted(sum(consumers, [])) == sorted(jobs)


def test_stored_code_is_compiled_across_pauses(context):
    """The allocator zeroes freed pages at once, so a source that was freed during a pause does not compile."""
    context.require_capstan()
    server = context.server({"shards": 2}, environment={"MALLOC_CONF": "dirty_decay_ms:0"})
    filler = "local x = 0\n" + "x = x + 1\n" * 150000
    library = "#!lua name=lib\n" + filler + "redis.register_function('f', function() return x end)"
    sha = server.call("SCRIPT", "LOAD", filler + "return x").value
    with server.connect() as client:
        replies = client.pipeline([["MULTI"], ["FUNCTION", "LOAD", library], ["FCALL", "f", 2, "a", "b"],
                                   ["EVALSHA", sha, 2, "a", "b"], ["EXEC"]])
    assert replies[-1].plain() == [b"lib", 150000, 150000]
