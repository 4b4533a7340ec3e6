"""A data file that is not in the page cache: the read pool waits for the disk, and the worker does not."""

import contextlib
import functools
import itertools
import os
import pathlib
import re

from testbed.backup.backup_tools import address, output, run_all, succeed
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import wait_for
from testbed.machines.other_machine import start_on
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number
from testbed.nodes.lost_disks import lose_disk
from testbed.nodes.resharding import split
from testbed.storage.cold_data import (ITEMS, KEYS, QUIET, SOME, TOO_LITTLE_MEMORY, bytes_read, cache_programs, evict,
                                       fill, make_cold, restart)
from testbed.storage.data_files import data_file, incompressible


def faults(server):
    """How often any thread has waited for a page."""
    return int(pathlib.Path(f"/proc/{server.pid}/stat").read_text().rpartition(")")[2].split()[9])


@contextlib.contextmanager
def cold(server, pages_per_wait=4):
    """The body's reads must come from the pool, and so many at a time."""
    make_cold(server)
    noticed = info_number(server, "worker_disk_waits")
    before = [*bytes_read(server), faults(server)]
    yield
    total, by_worker, all_waits = (now - then for now, then in zip([*bytes_read(server), faults(server)], before))
    pages, waits = total // 4096, info_number(server, "worker_disk_waits") - noticed
    assert pages > 200 and by_worker < total / 4 and waits < 10 + pages / 50, (pages, by_worker // 4096, waits)
    assert all_waits * pages_per_wait < pages, (pages, all_waits)


def cold_server(context, commands=(), **directives):
    context.require_capstan()
    server = context.server({**QUIET, **directives})
    fill(server)
    run_all(server, list(commands))
    restart(server)
    return server


@quick
def test_commands(context):
    text = incompressible(2 << 20)
    server = cold_server(context, [("SET", "text", text), ("RPUSH", "list", *ITEMS[:5000]),
                                   ("ZADD", "zset", *[word for pair in enumerate(ITEMS[:5000]) for word in pair])])
    for commands, pages_per_wait, is_right in (
        ([("GET", n) for n in SOME], 2, lambda replies: replies == ITEMS[::10]),
        ([("MGET", *SOME)], 3, lambda replies: replies == [ITEMS[::10]]),
        ([("GET", "text")], 8, lambda replies: replies == [text]),
        ([("KEYS", "*")], 8, lambda replies: len(set(replies[0])) == KEYS + 3),
        ([("SCAN", n << 44) for n in range(500)], 4, lambda replies: all(keys for _, keys in replies)),
        ([("RANDOMKEY",)] * 500, 0, lambda replies: all(replies) and len(set(replies)) > 250),
        ([("LRANGE", "list", 0, -1), ("ZREVRANGE", "zset", 0, -1)], 4,
         lambda replies: replies == [ITEMS[:5000], ITEMS[4999::-1]]),
    ):
        with cold(server, pages_per_wait):
            assert is_right(run_all(server, commands)), commands[0]
        restart(server)


def test_whole_collections(context):
    """Each has over 250 pages. The pool reads them for a reply, and otherwise the worker reads many at a time."""
    items = ITEMS[:2000]
    pairs = [word for n, item in enumerate(items) for word in (b"%d" % n, item)]
    server = cold_server(context, [("HSET", "hash", *pairs), ("SADD", "set", *items), ("RPUSH", "list", *items),
                                   *[("XADD", "stream", "*", "field", item) for item in items]])
    for command, pages_per_wait, is_right in (
        (("HGETALL", "hash"), 40, lambda reply: sorted(reply) == sorted(pairs)),
        (("SMEMBERS", "set"), 40, lambda reply: sorted(reply) == sorted(items)),
        (("XRANGE", "stream", "-", "+"), 40, lambda reply: [entry[1][1] for entry in reply] == items),
        (("COPY", "hash", "copy"), 5, lambda reply: reply == 1),
        (("DUMP", "set"), 5, lambda reply: all(item in reply for item in items[::100])),
        (("LPOS", "list", items[-1]), 5, lambda reply: reply == len(items) - 1),
    ):
        make_cold(server)
        read_before, waits_before = bytes_read(server)[0], info_number(server, "worker_disk_waits")
        assert is_right(server.call(*command).plain()), command[0]
        pages = (bytes_read(server)[0] - read_before) // 4096
        waits = info_number(server, "worker_disk_waits") - waits_before
        context.note(f"{command[0]}: {waits} waits for {pages} pages")
        assert pages > 200 and waits * pages_per_wait < pages, (command[0], pages, waits)
        restart(server)


def test_a_script_with_very_many_undeclared_keys_waits_and_is_counted(context):
    server = cold_server(context)
    with cold(server, 2):
        run_all(server, [("MGET", *SOME[:500])])
    before = info_number(server, "worker_disk_waits")
    run_all(server, [("EVAL", "for n = 10000, 11500 do redis.call('GET', n) end", 0)])
    assert info_number(server, "worker_disk_waits") > before + 100


def large_values():
    return [("HSET", "hash", *[word for pair in enumerate(ITEMS[:8000]) for word in pair]),
            *[("SET", f"text:{n}", incompressible(200_000, n)) for n in range(10)],
            *[("RPUSH", f"list:{n}", *ITEMS[:20]) for n in range(200)]]


def test_a_backup_leaves_no_rows_in_memory(context):
    server = cold_server(context, large_values())
    with cold(server):
        taken = succeed(context, "backup", "--from", address(server), "--to", os.path.join(server.root, "backup"),
                        "--load-percent", "100")
    assert taken["keys"] == KEYS + 211
    assert int(re.search(rb"rows_in_memory=(\d+)", server.call("INFO", "everything").value)[1]) < 200


def test_export(context):
    server = cold_server(context)
    path = pathlib.Path(server.root, "dump.rdb")
    with cold(server):
        output(context, "-p", server.port, "export", path)
    assert path.stat().st_size > KEYS * 500


def test_split(context):
    server = cold_server(context)
    with cold(server):
        split(server, 0)
    assert run_all(server, [("GET", n) for n in SOME]) == ITEMS[::10]


def test_the_flush_of_a_cleared_database(context):
    server = cold_server(context)
    with cold(server):
        run_all(server, [("FLUSHALL",), ("SAVE",)])
    assert server.call("DBSIZE").value == 0


def test_expiry(context):
    server = cold_server(context, **{"enable-debug-command": "yes"})
    run_all(server, [("DEBUG", "SET-ACTIVE-EXPIRE", 0), *[("PEXPIRE", n, 1) for n in SOME],
                     ("CAPSTAN", "COMPACT")])  # the new file is not mapped yet
    with cold(server, 3):
        run_all(server, [("DEBUG", "SET-ACTIVE-EXPIRE", 1)])
        wait_for(lambda: info_number(server, "expired_keys") == len(SOME), "the keys expire", DEADLINE_S)


def test_eviction(context):
    server = cold_server(context, large_values(), **{"cache-memory": "1mb", "dirty-memory": "256kb"})
    with cold(server):
        run_all(server, [("CONFIG", "SET", "maxmemory", "100mb", "maxmemory-policy", "allkeys-lru")])
        wait_for(lambda: info_number(server, "maxmemory_used") > 20_000_000, "the keys are measured", DEADLINE_S)
    run_all(server, [("DEL", "hash"), ("CAPSTAN", "COMPACT")])
    with cold(server, 2):
        run_all(server, [("CONFIG", "SET", "maxmemory", "12000000")])
        wait_for(lambda: info_number(server, "maxmemory_used") <= 12_000_000, "keys are evicted", DEADLINE_S)


def cold_cluster(context, commands=()):
    cluster = context.cluster(3, {**QUIET, **CALM})
    leader = cluster.wait_for_leader()
    fill(leader)
    run_all(leader, [*commands, ("CONSISTENCY", "STRONG", "W", "ALL", "SET", "k", "v")])
    follower = cluster.others(leader)[0]
    wait_for(lambda: follower.call(*local("GET", "k")).value == b"v", "the follower has all keys", DEADLINE_S)
    restart(follower)
    cluster.wait_until_serves(follower)
    return cluster, leader, follower


def follower_applies(level, context):
    _, leader, follower = cold_cluster(context)
    with cold(follower, 2):
        run_all(leader, [("CONSISTENCY", level, "MSET", *[word for n in SOME[i::100] for word in (n, "new")])
                         for i in range(100)] + [("CONSISTENCY", level, "SET", "k", "last")])
        wait_for(lambda: follower.call(*local("GET", "k")).value == b"last", "the follower applies", DEADLINE_S)
    assert run_all(follower, [local("GET", n) for n in SOME]) == [b"new"] * len(SOME)


def test_a_follower_applies_raft_entries(context):
    follower_applies("STRONG", context)


def test_a_follower_applies_weak_writes(context):
    follower_applies("LOCAL", context)


def test_the_source_of_a_state_transfer(context):
    cluster, leader, follower = cold_cluster(context, large_values())
    for node in cluster.others(follower):
        restart(node)  # which cuts its log
    cluster.place_leaders()
    assert cluster.wait_for_leader() is leader
    lose_disk(follower)
    with cold(leader):
        follower.start()
        wait_for(lambda: info_number(follower, "state_transfers") == 1, "the transfer ends", 4 * DEADLINE_S)
    assert info_number(follower, "state_transfer_keys") > KEYS


def replay(context, server, write):
    """The file exceeds the memory, so the start neither preloads nor scrubs it."""
    write([("APPEND", n, "!") for n in SOME])
    cache_programs(server)
    server.kill()
    evict(server)
    del server.directives["scrub-rate"]
    start_on(context, server, MEMORY_BYTES=TOO_LITTLE_MEMORY)
    reply = server.call(*local("GET", SOME[-1]))
    assert reply.value == ITEMS[SOME[-1]] + b"!", reply
    wait_for(lambda: info_number(server, "entries_to_replay") == 0, "the replay ends", DEADLINE_S)
    assert info_number(server, "lmdb_scrubbed_bytes") == 0
    return info_number(server, "worker_disk_waits")


def test_replay_of_a_single_node(context):
    server = cold_server(context)
    assert replay(context, server, functools.partial(run_all, server)) < len(SOME) / 3


def test_replay_of_a_replica_that_is_alone(context):
    cluster, _, follower = cold_cluster(context)

    def write(commands):
        assert run_all(follower, [*commands, local("GET", SOME[-1])])[-1].endswith(b"!")
        for node in cluster.others(follower):
            node.kill()
    assert replay(context, follower, write) < len(SOME) / 10


def test_a_start_preloads_a_file_that_fits(context):
    server = cold_server(context)
    server.terminate()
    evict(server)
    server.start()
    wait_for(lambda: info_number(server, "lmdb_preloading_shards") == 0, "the preload ends", DEADLINE_S)
    cache_programs(server)
    before = bytes_read(server)[0]
    assert run_all(server, [("GET", n) for n in SOME]) == ITEMS[::10]
    assert bytes_read(server)[0] - before < data_file(server).stat().st_size / 10


def test_values_that_exceed_the_cache(context):
    texts = [incompressible(400_000, n) for n in range(2)]
    server = cold_server(context, [("MSET", "a", texts[0], "b", texts[1])])
    server.terminate()
    server.directives.update({"cache-memory": "1mb", "dirty-memory": "256kb"})
    start_on(context, server, MEMORY_BYTES=TOO_LITTLE_MEMORY)
    assert run_all(server, [("EXISTS", *range(5000))] * 3 + [("MGET", "a", "b")]) == [5000] * 3 + [texts]


def test_new_keys_cost_no_reads(context):
    server = cold_server(context)
    server.terminate()
    start_on(context, server, MEMORY_BYTES=TOO_LITTLE_MEMORY)
    serials = itertools.count()

    def insert():
        before = info_number(server, "lmdb_row_reads")
        assert run_all(server, [("SETNX", f"new:{next(serials)}", 1) for _ in range(1000)]) == [1] * 1000
        return info_number(server, "lmdb_row_reads") - before
    wait_for(lambda: insert() >= 0 and info_number(server, "lmdb_filtered_shards") == 1,
             "the filter is built", DEADLINE_S)
    assert insert() < 50
    assert run_all(server, [("SETNX", n, 1) for n in SOME]) == [0] * len(SOME)


def test_a_few_new_keys_pay_for_the_filter_of_a_file_in_key_order(context):
    """At one read for four look-ups, it would take over 600 of them."""
    server = cold_server(context)
    server.terminate()
    evict(server)
    start_on(context, server, MEMORY_BYTES=TOO_LITTLE_MEMORY)
    assert run_all(server, [("EXISTS", *[f"absent:{n}" for n in range(250)])]) == [0]
    wait_for(lambda: info_number(server, "lmdb_filtered_shards") == 1, "the filter is built", DEADLINE_S)
