"""Commands, scripts, transactions and replicas that meet pages of collections and strings that are only on disk."""

import contextlib
import re

from testbed.backup.backup_tools import run_all
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.machines.other_machine import start_on
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number
from testbed.storage.cold_data import ITEMS, QUIET, TOO_LITTLE_MEMORY, bytes_read, evict, make_cold
from testbed.storage.data_files import incompressible

COLLECTIONS = range(40)
SIZE = 200
STRINGS = 4000
TEXT_BYTES = 400_000
# A stall of the machine can make a request so slow that it reads at once (docs/internals/storage.md, "When a worker
# waits"). A command that always does so waits at least once for each collection.
PAGES_OF_ONE_REQUEST = 12


def item(collection, n):
    return ITEMS[collection * SIZE + n]


def filling():
    commands = [("MSET", *[word for n in range(first, first + 500) for word in (n, ITEMS[n])])
                for first in range(0, STRINGS, 500)]
    for c in COLLECTIONS:
        items = [item(c, n) for n in range(SIZE)]
        pairs = [word for pair in enumerate(items) for word in pair]
        commands += [("HSET", f"hash:{c}", *pairs), ("ZADD", f"zset:{c}", *pairs), ("RPUSH", f"list:{c}", *items),
                     ("SADD", f"set:{c}", *items), ("SET", f"text:{c}", incompressible(TEXT_BYTES, c)),
                     ("HEXPIRE", f"hash:{c}", 1_000_000, "FIELDS", SIZE, *range(SIZE)),
                     *[("XADD", f"stream:{c}", f"{n + 1}-0", "field", items[n]) for n in range(SIZE)]]
    return commands


def reboot(context, server):
    """The file then exceeds the memory, so that the start does not preload it."""
    server.terminate()
    evict(server)
    server.directives.update({"cache-memory": "64mb", "dirty-memory": "16mb"})
    start_on(context, server, MEMORY_BYTES=4 * TOO_LITTLE_MEMORY)


def cold_server(context, **directives):
    context.require_capstan()
    server = context.server({**QUIET, **directives})
    run_all(server, [*filling(), ("CAPSTAN", "COMPACT")])
    reboot(context, server)
    return server


class WorkerHasWaited(AssertionError):
    pass


@contextlib.contextmanager
def without_waits(server, what):
    """The body must read from the disk, but not on the worker."""
    make_cold(server)
    read_before, waits_before = bytes_read(server)[0], info_number(server, "worker_disk_waits")
    yield
    pages = (bytes_read(server)[0] - read_before) // 4096
    waits = info_number(server, "worker_disk_waits") - waits_before
    assert pages >= len(COLLECTIONS), (what, pages)
    if waits > PAGES_OF_ONE_REQUEST + pages / 50:
        raise WorkerHasWaited(what, pages, waits)


def text(c):
    return incompressible(TEXT_BYTES, c)


# Each returns a command for a collection, and its reply.
READS = [
    lambda c: (("HGET", f"hash:{c}", 77), item(c, 77)),
    lambda c: (("HMGET", f"hash:{c}", *range(0, SIZE, 7)), [item(c, n) for n in range(0, SIZE, 7)]),
    lambda c: (("SISMEMBER", f"set:{c}", item(c, 9)), 1),
    lambda c: (("LINDEX", f"list:{c}", 100), item(c, 100)),
    lambda c: (("LPOS", f"list:{c}", item(c, SIZE - 1)), SIZE - 1),
    lambda c: (("ZRANK", f"zset:{c}", item(c, 50)), 50),
    lambda c: (("ZRANGEBYSCORE", f"zset:{c}", 20, 99), [item(c, n) for n in range(20, 100)]),
    lambda c: (("XRANGE", f"stream:{c}", 101, "+", "COUNT", 1), [[b"101-0", [b"field", item(c, 100)]]]),
    lambda c: (("GETRANGE", f"text:{c}", 100_000, 299_999), text(c)[100_000:300_000]),
]
WRITES = [
    lambda c: (("HSET", f"hash:{c}", 33, "new", 133, "new"), 0),
    lambda c: (("HPEXPIRE", f"hash:{c}", 2_000_000_000, "FIELDS", 1, 60), [1]),
    lambda c: (("SREM", f"set:{c}", item(c, 120)), 1),
    lambda c: (("LPUSH", f"list:{c}", "new"), SIZE + 1),
    lambda c: (("ZINCRBY", f"zset:{c}", 100, item(c, 30)), b"130"),
    lambda c: (("ZPOPMIN", f"zset:{c}"), [item(c, 0), b"0"]),
    lambda c: (("XADD", f"stream:{c}", "999-0", "field", "new"), b"999-0"),
    lambda c: (("SETRANGE", f"text:{c}", 50_000, "new"), TEXT_BYTES),
    lambda c: (("APPEND", f"text:{c}", "new"), TEXT_BYTES + 3),
]


def alone(server, commands):
    return run_all(server, commands)


def in_scripts(server, commands):
    return run_all(server, [("EVAL", "return redis.pcall(unpack(ARGV))", 0, *command) for command in commands])


def in_a_transaction(server, commands):
    return run_all(server, [("MULTI",), *commands, ("EXEC",)])[-1]


def try_each_case(context, run, **directives):
    server = cold_server(context, **directives)
    for case in (*READS, *WRITES):
        commands, replies = zip(*map(case, COLLECTIONS))
        with without_waits(server, commands[0][0]):
            assert run(server, commands) == list(replies), commands[0][0]
        run_all(server, [("SAVE",)])
        reboot(context, server)


@quick
def test_commands(context):
    try_each_case(context, alone)


def test_scripts_with_undeclared_keys(context):
    try_each_case(context, in_scripts)


def test_transactions(context):
    try_each_case(context, in_a_transaction)


def test_transactions_across_shards(context):
    try_each_case(context, in_a_transaction, shards="2")


def test_an_attempt_repeats_its_random_draws(context):
    """With new ones, it would go on until it drew a cached page, and so prefer those."""
    server = cold_server(context)
    for commands in ([("SRANDMEMBER", f"set:{c}") for c in COLLECTIONS],
                     [("EVAL", f"return redis.call('LINDEX', 'list:{c}', math.random(199))", 0) for c in COLLECTIONS]):
        make_cold(server)
        before = info_number(server, "disk_client_reads")
        assert all(server.call(*command).value in ITEMS for command in commands)
        reads = info_number(server, "disk_client_reads") - before
        assert reads < 7 * len(COLLECTIONS), (commands[0], reads)
        reboot(context, server)


def calls(server, name):
    with server.connect() as client:
        return int(re.match(r"calls=(\d+)", info(client, "commandstats").get(f"cmdstat_{name}", "calls=0"))[1])


def test_a_script_that_is_set_aside_counts_once(context):
    """On a crowded machine, slow attempts rightly make the worker read the rest itself. So it gets three tries."""
    for _ in range(2):
        with contextlib.suppress(WorkerHasWaited):
            return set_aside_script_counts_once(context)
    return set_aside_script_counts_once(context)


def set_aside_script_counts_once(context):
    script = """redis.call('INCR', 'runs')
                redis.call('PUBLISH', 'channel', 'once')
                redis.log(redis.LOG_WARNING, 'a line of the script')
                local bytes = 0
                for n = 0, 3999, 50 do
                  local ok, value = pcall(redis.call, 'GET', n)
                  bytes = bytes + (ok and #value or redis.call('INCR', 'swallowed'))
                end
                return bytes"""
    server = cold_server(context)
    with server.connect() as monitor, server.connect() as subscriber:
        subscriber.call("SUBSCRIBE", "channel")
        with without_waits(server, "EVAL"):
            monitor.call("MONITOR")
            hits = info_number(server, "keyspace_hits")
            assert run_all(server, [("MULTI",), ("STRLEN", 7), ("EVAL", script, 0), ("EXEC",)])[-1] == [500, 80 * 500]
        assert info_number(server, "keyspace_hits") == hits + 81
        assert [calls(server, name) for name in ("incr", "get", "strlen", "eval")] == [1, 80, 1, 1]
        assert run_all(server, [("MGET", "runs", "swallowed"), ("PUBLISH", "channel", "end")]) == [[b"1", None], 1]
        assert [subscriber.read().plain()[2] for _ in range(2)] == [b"once", b"end"]
        lines = [monitor.read().value]
        while b'"end"' not in lines[-1]:
            lines.append(monitor.read().value)
    assert sum(b"lua]" in line for line in lines) == 82
    assert server.log().count("script: a line of the script") == 1


def follower_applies(level, context):
    context.require_capstan()
    cluster = context.cluster(3, {**QUIET, **CALM})
    leader = cluster.wait_for_leader()
    follower = cluster.others(leader)[0]

    def wait_until_applied(mark):
        run_all(leader, [("CONSISTENCY", level, "SET", "mark", mark)])
        wait_for(lambda: follower.call(*local("GET", "mark")).value == mark, "the follower applies", DEADLINE_S)

    run_all(leader, filling())
    wait_until_applied(b"filled")
    run_all(follower, [("CAPSTAN", "COMPACT")])
    reboot(context, follower)
    cluster.wait_until_serves(follower)
    commands = [case(c)[0] for case in WRITES for c in COLLECTIONS]
    if level != "STRONG":  # these are refused, or replace the whole string
        commands = [command for command in commands if command[0] not in ("XADD", "SETRANGE", "APPEND", "ZPOPMIN")]
    with without_waits(follower, level):
        run_all(leader, [("CONSISTENCY", level, *command) for command in commands])
        wait_until_applied(b"written")
    reads = [local(*read) for c in COLLECTIONS
             for read in (("HGETALL", f"hash:{c}"), ("ZRANGE", f"zset:{c}", 0, -1), ("GET", f"text:{c}"))]
    assert run_all(follower, reads) == run_all(leader, reads)


def test_a_follower_applies_raft_entries(context):
    follower_applies("STRONG", context)


def test_a_follower_applies_weak_writes(context):
    follower_applies("LOCAL", context)


def test_a_replay_reads_pages_in_parallel(context):
    server = cold_server(context)
    run_all(server, [("HSET", f"hash:{c}", n, "new") for c in COLLECTIONS for n in range(0, SIZE, 20)])
    server.kill()
    evict(server)
    start_on(context, server, MEMORY_BYTES=4 * TOO_LITTLE_MEMORY)
    assert info_number(server, "worker_disk_waits") < len(COLLECTIONS) * 4, "the replay reads one page at a time"
    assert run_all(server, [("HGET", f"hash:{c}", 20) for c in COLLECTIONS]) == [b"new"] * len(COLLECTIONS)
