"""What clients see of a split and a merge, on a single node and through a follower of a cluster.

Every test starts with one shard, splits it in the middle and merges it again. The keys b and c stay; a and d move.
"""

import collections
import contextlib
import functools
import itertools
import threading
from concurrent.futures import ThreadPoolExecutor

from redis.cluster import RedisCluster

from testbed.backup.backup_tools import run_all
from testbed.clients.caching_client import CachingClient
from testbed.clients.client_ports import REDIRECT, call, cluster_with_ports
from testbed.clients.transactions import block, transact
from testbed.cluster import CALM, DEADLINE_S, REFUSED, error_word, local, outcome, strong
from testbed.datatypes.bulk_writes import KINDS, SLICED, add, set_applying, wait_for_in_progress
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.nodes.resharding import (MIDDLE, begin, held_in_copying, merge, merge_all, slot_of, split, transfer,
                                      wait_for_transfer, wait_until_copied)
from testbed.workloads import sample_data
from testbed.workloads.bank import Bank, open_accounts

IO_THREADS = 2

DIRECTIVES = {**CALM, **SLICED, "io-threads": 2}
LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
NAMES = [b"name:%d" % number for number in range(600)]
shared = {}
scenarios = []


def setup(context):
    if not context.is_redis:
        cluster = shared["cluster"] = cluster_with_ports(context, DIRECTIVES)
        leader = cluster.settle()
        shared["on_a_single_node"] = [context.server(DIRECTIVES)]
        shared["through_a_follower"] = [*cluster.others(leader), leader]


@quick_among("every_type_and_database_moves_on_a_single_node")
def tests(context):
    for place, function in itertools.product(("on_a_single_node", "through_a_follower"), scenarios):
        yield "%s_%s" % (function.__name__, place), functools.partial(run_scenario, function, place)


def scenario(function):
    """It gets the client's node and all nodes."""
    scenarios.append(function)
    return function


def run_scenario(function, place, context):
    if place == "through_a_follower" and function not in (
            tokens_and_sessions_stay_valid, a_request_with_an_id_runs_once, blocked_clients_are_served,
            pipelines_keep_their_order_and_get_no_error):
        context.require_deep()  # each split waits for an election
    nodes = with_one_empty_shard(context, place)
    function(nodes[0], nodes)


def with_one_empty_shard(context, place):
    context.require_capstan()
    nodes = shared[place]
    wait_for_transfer(*nodes)
    merge_all(nodes[0], nodes)
    assert nodes[0].call("FLUSHALL").value == b"OK"
    return nodes


def split_then_merge(nodes):
    """Two functions, to be called in this order."""
    return lambda: split(nodes[0], 0, MIDDLE, nodes), lambda: merge_all(nodes[0], nodes)


def ok(client, *command):
    reply = client.call(*command)
    assert not reply.is_error, (command[:8], str(reply))
    return reply.plain()


def set_names(node, database=0):
    run_all(node, [("MSET", *(word for name in NAMES for word in (name, name)))], database)


# ---- data

@scenario
def every_type_and_database_moves(node, nodes):
    sample_data.fill(node)
    for database in range(16):
        run_all(node, [("SET", key, database, "PXAT", sample_data.FAR_MS) for key in "ab"], database)
    run_all(node, [add(kind, "{a}" + kind, range(3000)) for kind in KINDS] + [("SET", "{a}long", "x" * 300_000)])
    expected = sample_data.contents(node)
    for change in split_then_merge(nodes):
        change()
        sample_data.assert_holds(node, expected)


def gives_up(node, command):
    with node.connect() as client:
        reply = transact(client, command, level=strong(1))
    return outcome(reply) == REFUSED and b"being moved" in reply.value


@scenario
def a_bulk_write_is_applied_before_its_key_moves(node, nodes):
    ok(node, *add("set", "{a}source", range(500)))
    for number, change in enumerate(split_then_merge(nodes)):
        target = "{a}copy%d" % number
        set_applying(False, *nodes)
        with node.connect() as writer, ThreadPoolExecutor() as pool:
            try:
                writer.send("COPY", "{a}source", target)
                wait_for_in_progress(1, *nodes)
                changed = pool.submit(change)
                wait_for(lambda: gives_up(node, ("SET", "d", 1)), "a transaction gives up", DEADLINE_S)
                assert ok(node, *local("TIMEOUT", 1, "SCARD", "{a}source")) == 500
                assert transfer(node)["phase"] in ("copying", "draining", "releasing")
            finally:
                set_applying(True, *nodes)
            assert writer.read().value == 1
            changed.result()
        assert sorted(map(int, ok(node, "SMEMBERS", target))) == list(range(500))


def scan(client, cursor=b"0", calls=None):
    """Returns the keys and the next cursor."""
    keys = []
    for _ in itertools.islice(itertools.count(), calls):
        cursor, found = ok(client, "SCAN", cursor, "COUNT", 20)
        keys += found
        if cursor == b"0":
            break
    return keys, cursor


@scenario
def a_scan_goes_on(node, nodes):
    set_names(node)
    for change in split_then_merge(nodes):
        with node.connect() as client:
            begun = [scan(client, calls=calls) for calls in (1, 8, 15, 16, 24)]
            change()
            for keys, cursor in begun:
                assert cursor != b"0" and sorted(keys + scan(client, cursor)[0]) == sorted(NAMES)


def expect_only(nodes, names, database=0):
    for node, level in itertools.product(nodes, LEVELS):
        with node.connect() as client:
            client.pipeline([("SELECT", database), ("CONSISTENCY", level)])
            assert ok(client, "DBSIZE") == len(names)
            assert sorted(ok(client, "KEYS", "*")) == sorted(scan(client)[0]) == sorted(names)
            assert {reply.value for reply in client.pipeline([["RANDOMKEY"]] * 30)} <= (set(names) or {None})
            counted = info(client, "keyspace").get("db%d" % database, "keys=0,")
            assert counted.startswith("keys=%d," % len(names)), counted


def expect_no_outdated_reads(node):
    """During a merge, these commands run at the shard that still has a copy of the deleted keys."""
    cases = [("LMPOP 2 {a}list {b}list LEFT", [b"{b}list", [b"b"]]), ("LMOVE {a}list {b}list LEFT LEFT", None),
             ("SUNIONSTORE {b}union {a}set", 0), ("RENAMENX {b}set {a}set", 1), ("EXISTS {b}set", 0),
             ("SORT {b}numbers GET {a}* STORE {b}sorted", 1), ("LRANGE {b}sorted 0 -1", [b""])]
    for line in ("RPUSH {a}list a", "RPUSH {b}list b", "SADD {a}set a", "SADD {b}set b", "SET {a}1 a",
                 "RPUSH {b}numbers 1"):
        ok(node, *line.split())
    wait_until_copied(node)
    with node.connect() as client:
        reply = transact(client, ("DEL", "{a}list", "{a}set", "{a}1"), *(line.split() for line, _ in cases))
    assert reply.plain() == [3, *(expected for _, expected in cases)], str(reply)


@scenario
def the_copy_is_hidden_and_follows_flushes(node, nodes):
    for command in (("SPLIT", 0, "AT", MIDDLE), ("MERGE", 0)):
        if command[0] == "MERGE":
            command += (node.call("CAPSTAN", "SHARDS").plain()[-1][1],)
        for database in (0, 1, 2):
            set_names(node, database)
        with held_in_copying(node):
            begin(node, *command)
            wait_until_copied(node)
            expect_only(nodes, NAMES)
            expect_no_outdated_reads(node)
            ok(node, "FLUSHALL")
            for database in (0, 1):
                set_names(node, database)
            wait_until_copied(node)
            run_all(node, [("FLUSHDB",), ("MSET", "a", 1, "b", 1)], 1)
            assert transfer(node)["phase"] == "copying"
        wait_for_transfer(*nodes)
        for database, names in enumerate((NAMES, [b"a", b"b"], [])):
            expect_only(nodes, names, database)
        ok(node, "FLUSHALL")


# ---- levels and retries

@scenario
def tokens_and_sessions_stay_valid(node, nodes):
    with node.connect() as client:
        for number, change in enumerate(split_then_merge(nodes), 1):
            for level, key in itertools.product(LEVELS, "ab"):
                ok(client, "CONSISTENCY", level, "INCR", "{%s}%s" % (key, level))
            token = ok(client, "CONSISTENCY", "TOKEN")
            change()
            for level, key in itertools.product(LEVELS, "ab"):
                read = ("GET", "{%s}%s" % (key, level))
                assert ok(client, *local("SESSION", *read)) == b"%d" % number
                for each, at in itertools.product(nodes, LEVELS):
                    assert ok(each, "CONSISTENCY", at, "AFTER", token, *read) == b"%d" % number
            assert ok(client, "WAITSETTLED", 30_000) == 1
            assert ok(client, "WAIT", len(nodes) - 1, 30_000) == len(nodes) - 1
            assert ok(nodes[-1], *local("AFTER", ok(client, "CONSISTENCY", "TOKEN"), "DBSIZE")) == 6


@scenario
def a_request_with_an_id_runs_once(node, nodes):
    """All but the first two requests span shards after the split and before the merge."""
    both = "return {redis.call('incr', KEYS[1]), redis.call('incr', KEYS[2] or ARGV[1])}"
    requests = [[("INCR", "a")], [("INCR", "b")], [("LMOVE", "{a}l", "{b}l", "LEFT", "LEFT")],
                [("DBSIZE",)], [("KEYS", "*")], [("SCAN", 0)], [("SCAN", 3 << 51)], [("RANDOMKEY",)]]
    for first, second in ("ab", "ba"):
        requests += [[("EVAL", both, 2, first, second)], [("EVAL", both, 1, first, second)],
                     [("MULTI",), ("INCR", first), ("INCR", second), ("EXEC",)],
                     [("DEL", "{%s}%s" % (first, first), "{%s}%s" % (second, first))]]

    def send_all(server, serial):
        with server.connect() as client:
            return [client.pipeline([*queued, ("CONSISTENCY", "STRONG", "ID", "client%d" % number, serial, *last)])[-1]
                    for number, (*queued, last) in enumerate(requests)]

    ok(node, "RPUSH", "{a}l", *range(10))
    for serial, change in enumerate(split_then_merge(nodes), 1):
        ok(node, "MSET", "{a}a", 1, "{a}b", 1, "{b}a", 1, "{b}b", 1)
        replies = send_all(node, serial)
        assert not any(reply.is_error for reply in replies), replies
        change()
        for server in (node, nodes[-1]):
            assert send_all(server, serial) == replies
            assert all(reply.is_error for reply in (send_all(server, 1) if serial > 1 else ()))
        assert ok(node, "MGET", "a", "b") == [b"%d" % (7 * serial)] * 2 and ok(node, "LLEN", "{b}l") == serial


@contextlib.contextmanager
def repeating(node, steps):
    """Runs each step over and over with a connection of its own. Yields a function that waits for more rounds."""
    stopping = threading.Event()
    rounds = [0] * len(steps)

    def repeat(number):
        with node.connect(timeout=90) as client:
            while not stopping.wait(0.02):
                steps[number](client, rounds[number])
                rounds[number] += 1

    def wait_for_more():
        for number, (before, running) in enumerate(zip(list(rounds), threads)):
            wait_for(lambda: running.result() if running.done() else rounds[number] > before, "more rounds", 90)

    with ThreadPoolExecutor(len(steps)) as pool:
        threads = [pool.submit(repeat, number) for number in range(len(steps))]
        try:
            yield wait_for_more
        finally:
            stopping.set()
    for running in threads:
        running.result()


def pushes_in_order(level, keys, client, done):
    depth = 200 if len(keys) == 1 else 5  # alternating between shards takes a commit per write
    numbers = range(done * depth, (done + 1) * depth)
    replies = client.pipeline([("CONSISTENCY", level, "RPUSH", "{%s}%s%s" % (key, level, keys), number)
                               for number in numbers for key in keys])
    expected = [number + 1 for number in numbers for _ in keys]
    assert [reply.value for reply in replies] == expected, (level, keys, [str(reply) for reply in replies])


@scenario
def pipelines_keep_their_order_and_get_no_error(node, nodes):
    def counts_and_scans(client, _):
        ok(client, "SELECT", 1)
        assert ok(client, "DBSIZE") == ok(client, *local("DBSIZE")) == len(NAMES)
        assert sorted(ok(client, "KEYS", "*")) == sorted(scan(client)[0]) == sorted(NAMES)
        assert ok(client, *local("MGET", *NAMES)) == NAMES

    set_names(node, 1)
    expect_only(nodes, NAMES, 1)
    lists = list(itertools.product(LEVELS, ("a", "ab")))
    with repeating(node, [functools.partial(pushes_in_order, *each) for each in lists] + [counts_and_scans]) as more:
        for change in split_then_merge(nodes):
            more()
            change()
        more()
    for level, keys in lists:
        for key in keys:
            elements = ok(node, "LRANGE", "{%s}%s%s" % (key, level, keys), 0, -1)
            assert elements and elements == [b"%d" % number for number in range(len(elements))]


# ---- blocked clients

def timed_out(reply):
    return reply.is_null and reply.kind == "*"


@scenario
def blocked_clients_are_served(node, nodes):
    entry = [[b"5-1", [b"f", b"v"]]]
    cases = [  # what waits, what wakes it, and the reply
        ("BLPOP {a}1 0", "RPUSH {a}1 x", [b"{a}1", b"x"]),
        ("BLPOP {b}1 0", "RPUSH {b}1 x", [b"{b}1", b"x"]),
        ("BLPOP {a}2 {b}2 0", "RPUSH {a}2 x", [b"{a}2", b"x"]),
        ("BLPOP {a}3 {b}3 0", "RPUSH {b}3 x", [b"{b}3", b"x"]),
        ("BRPOP {b}4 {a}4 {d}4 600", "RPUSH {d}4 x", [b"{d}4", b"x"]),
        ("BLMOVE {a}5 {b}5 LEFT LEFT 0", "RPUSH {a}5 x", b"x"),
        ("BLMOVE {b}6 {a}6 LEFT LEFT 0", "RPUSH {b}6 x", b"x"),
        ("BZPOPMIN {a}7 {d}7 0", "ZADD {d}7 1 x", [b"{d}7", b"x", b"1"]),
        ("CONSISTENCY STRONG ID waiter %d BLPOP {a}8 0", "RPUSH {a}8 x", [b"{a}8", b"x"]),
        ("XREAD BLOCK 0 STREAMS {a}s $", "XADD {a}s 5-1 f v", [[b"{a}s", entry]]),
        ("XREAD BLOCK 0 STREAMS {b}t {a}t $ $", "XADD {a}t 5-1 f v", [[b"{a}t", entry]]),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS {a}u >", "XADD {a}u 5-1 f v", [[b"{a}u", entry]]),
        ("XREADGROUP GROUP g c BLOCK 0 STREAMS {a}v {b}v > >", "XADD {b}v 5-1 f v", [[b"{b}v", entry]]),
    ]
    for serial, change in enumerate(split_then_merge(nodes), 1):
        ok(node, "FLUSHALL")
        for stream in ("{a}s", "{a}t", "{b}t", "{a}u", "{a}v", "{b}v"):
            run_all(node, [("XADD", stream, "1-1", "old", "entry"), ("XGROUP", "CREATE", stream, "g", "$")])
        with contextlib.ExitStack() as stack:
            waiters = [stack.enter_context(block(node, *waits.replace("%d", str(serial)).split()))
                       for waits, _, _ in cases]
            change()
            assert int(info(node, "clients")["blocked_clients"]) == len(cases)
            for waiter, (waits, wakes, expected) in zip(waiters, cases):
                ok(nodes[-1], *wakes.split())
                assert (reply := waiter.read()).plain() == expected, (waits, str(reply))
        assert ok(node, "LRANGE", "{b}5", 0, -1) == ok(node, "LRANGE", "{a}6", 0, -1) == [b"x"]
        assert ok(node, "XPENDING", "{a}u", "g")[0] == ok(node, "XPENDING", "{b}v", "g")[0] == 1


def block_with_id(node, *command):
    before = int(info(node, "clients")["blocked_clients"])
    client = node.connect()
    number = ok(client, "CLIENT", "ID")
    client.send(*command)
    wait_for(lambda: int(info(node, "clients")["blocked_clients"]) > before, "it waits", DEADLINE_S)
    return client, number


@scenario
def blocked_clients_keep_their_turn_and_can_leave(node, nodes):
    key_lists = (["a"], ["b", "a"])
    for change in split_then_merge(nodes):
        with contextlib.ExitStack() as stack:
            queue = [stack.enter_context(block(node, "BLPOP", "d", 0)) for _ in range(5)]
            unblocked = [block_with_id(node, "BLPOP", *keys, 0) for keys in key_lists * 2]
            departing = [block(node, "BLPOP", *keys, 0) for keys in key_lists]
            timed = [stack.enter_context(node.connect()) for _ in range(8)]
            for number, client in enumerate(timed):
                client.send("BLPOP", *key_lists[number % 2], 0.01 + number / 10)
            change()
            assert all(timed_out(client.read()) for client in timed)
            for (client, number), how in zip(unblocked, ("TIMEOUT", "TIMEOUT", "ERROR", "ERROR")):
                assert ok(node, "CLIENT", "UNBLOCK", number, how) == 1
                reply = stack.enter_context(client).read()
                assert timed_out(reply) if how == "TIMEOUT" else error_word(reply) == "UNBLOCKED", reply
            for client in departing:
                client.close()
            ok(node, "RPUSH", "d", *range(len(queue)))
            assert [int(client.read().plain()[1]) for client in queue] == list(range(len(queue)))
        wait_for(lambda: info(node, "clients")["blocked_clients"] == "0", "no client is blocked", DEADLINE_S)
        assert ok(node, "RPUSH", "a", "x") == 1 and ok(node, "LPOP", "a") == b"x"


def test_clients_that_blocked_in_the_same_millisecond_keep_their_turn(context):
    node, = nodes = with_one_empty_shard(context, "on_a_single_node")
    with contextlib.ExitStack() as stack:
        observer, *queue = [stack.enter_context(node.connect()) for _ in range(101)]
        for count, client in enumerate(queue, 1):
            client.send("BLPOP", "d", 0)
            wait_for(lambda: int(info(observer, "clients")["blocked_clients"]) == count, "it waits", DEADLINE_S, 0)
        for change in split_then_merge(nodes):
            change()
        ok(node, "RPUSH", "d", *range(len(queue)))
        served = [int(client.read().plain()[1]) for client in queue]
    assert served == sorted(served), served


# ---- scripts and transactions

@scenario
def scripts_functions_and_permissions_go_on(node, nodes):
    ok(node, "FUNCTION", "FLUSH")
    ok(node, *"ACL SETUSER limited on >secret ~b ~d +@all -@admin".split())
    scripts = []
    with node.connect() as limited:
        wait_for(lambda: not limited.call("AUTH", "limited", "secret").is_error, "the user exists", DEADLINE_S)
        for number, change in enumerate(split_then_merge(nodes)):
            scripts.append(ok(node, "SCRIPT", "LOAD", "return {%d, redis.call('set', ARGV[1], 1).ok}" % number))
            ok(node, "FUNCTION", "LOAD", "#!lua name=l%d\nredis.register_function('f%d', function(keys) "
               "return redis.call('set', keys[1], 1) end)" % (number, number))
            change()
            for (index, sha), (declared, other) in itertools.product(enumerate(scripts), ("aa", "ab", "ba", "bb")):
                assert ok(nodes[-1], "EVALSHA", sha, 1, declared, other) == [index, b"OK"]
                assert ok(nodes[-1], "FCALL", "f%d" % index, 1, declared) == b"OK"
            assert ok(node, "SCRIPT", "EXISTS", *scripts) == [1] * len(scripts)
            assert len(ok(node, "FUNCTION", "LIST")) == len(scripts)
            assert ok(limited, "EVALSHA", scripts[0], 1, "b", "d") == [0, b"OK"]
            assert b"access" in limited.call("EVALSHA", scripts[0], 1, "b", "a").value
            for command in ("GET a", "CAPSTAN SPLIT 0", "CAPSTAN MERGE 0 1", "CAPSTAN CANCEL"):
                assert error_word(limited.call(*command.split())) == "NOPERM", command


@scenario
def watch_notices_a_write_on_either_side_of_the_handover(node, nodes):
    writes = [("SET", "new"), ("DEL",), ("APPEND", "x")]
    for change in split_then_merge(nodes):
        ok(node, "FLUSHALL")
        with contextlib.ExitStack() as stack:
            cases = [(stack.enter_context(node.connect()), "{a}%d" % number, write, early)
                     for number, (write, early) in enumerate(itertools.product(writes, (True, False)))]
            for client, key, (verb, *words), early in cases:
                ok(node, "SET", key, "old")
                client.pipeline([("WATCH", key, "b"), ("MULTI",), ("SET", "c", "wrongly")])
                if early:
                    ok(node, verb, key, *words)
            queued = stack.enter_context(node.connect())
            queued.pipeline([("MULTI",), ("INCR", "a"), ("INCR", "d"), ("INCR", "{b}n")])
            change()
            for client, key, (verb, *words), early in cases:
                if not early:
                    ok(node, verb, key, *words)
                assert (reply := client.call("EXEC")).is_null, (verb, early, str(reply))
                ok(client, "WATCH", key, "b")
                assert transact(client, ("GET", "c")).plain() == [None]
            assert ok(queued, "EXEC") == [1, 1, 1]


@scenario
def no_reader_sees_half_a_transaction(node, nodes):
    open_accounts(node)
    with Bank(nodes, 1) as bank:
        for change in split_then_merge(nodes):
            bank.wait_for_progress(3)
            change()
        bank.wait_for_progress(3)


# ---- notifications and caches

@scenario
def only_commands_and_expiry_raise_events(node, nodes):
    set_names(node)
    for each in nodes:
        ok(each, "CONFIG", "SET", "notify-keyspace-events", "EAn")
    with node.connect() as subscriber:
        ok(subscriber, "PSUBSCRIBE", "__keyevent@0__:*")
        for change in split_then_merge(nodes):
            brief = [b"brief:%d" % number for number in range(100)]
            run_all(node, [("SET", key, "v", "PX", 1 + 8 * number) for number, key in enumerate(brief)])
            change()
            wait_for(lambda: ok(node, "DBSIZE") == len(NAMES), "the keys expire", DEADLINE_S)
            expected = [(event, key) for key in brief for event in (b"new", b"set", b"expire", b"expired")]
            for key in (b"a", b"b"):
                run_all(node, [("SET", key, 1), ("DEL", key)])
                expected += [(b"new", key), (b"set", key), (b"del", key)]
            missing = collections.Counter(expected)
            while +missing:
                *_, channel, key = subscriber.read().plain()
                missing[event := (channel.partition(b":")[2], key)] -= 1
                assert missing[event] == 0, event
    for each in nodes:
        ok(each, "CONFIG", "SET", "notify-keyspace-events", "")


@scenario
def client_caches_are_invalidated(node, nodes):
    with contextlib.ExitStack() as stack:
        caches = []
        for level, mode in itertools.product(LEVELS, ((), ("BCAST",))):
            caches.append(CachingClient(stack.enter_context(node.connect(protocol=3))))
            ok(caches[-1], "CONSISTENCY", level)
            ok(caches[-1], "CLIENT", "TRACKING", "ON", *mode)
        values = (b"%d" % number for number in itertools.count())

        def write_and_read():
            for key, value in zip((b"a", b"b"), values):
                ok(nodes[-1], "SET", key, value)
                for cache in caches:
                    wait_for(lambda: (cache.poll(), cache.get(key))[1] == value, "the cache is current", DEADLINE_S)

        write_and_read()
        for change in split_then_merge(nodes):
            change()
            write_and_read()
            write_and_read()


def test_cluster_clients_are_redirected(context):
    node, *_, leader = nodes = with_one_empty_shard(context, "through_a_follower")
    with contextlib.closing(RedisCluster(host=node.host, port=node.directives[REDIRECT])) as client:
        for name in NAMES[:20]:
            client.set(name, name)
        new = split(node, 0, MIDDLE, nodes)
        moved = b"MOVED %d %s:%d" % (slot_of("a"), node.host.encode(), node.directives[REDIRECT])

        def is_redirected():
            node.call("CAPSTAN", "TRANSFER", new, node.name)
            return call(leader, REDIRECT, "GET", "a").value == moved

        wait_for(is_redirected, "the old leader answers MOVED", DEADLINE_S, 0.05)
        assert error_word(call(leader, REDIRECT, "RENAME", "b", "a")) == "CROSSSLOT"
        assert [row[:2] for row in ok(leader, "CLUSTER", "SLOTS")] == [[0, MIDDLE - 1], [MIDDLE, 2 * MIDDLE - 1]]
        assert [client.get(name) for name in NAMES[:20]] == NAMES[:20]
        merge(node, 0, new, nodes)
        assert call(node, REDIRECT, "GET", "a").value.endswith(b":%d" % leader.directives[REDIRECT])
        assert [client.get(name) for name in NAMES[:20]] == NAMES[:20]
