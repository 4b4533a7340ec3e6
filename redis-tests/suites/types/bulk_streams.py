"""Stream commands on many entries, pending entries, consumers or groups: slices, atomicity and cost."""

import random
import re
import tempfile

from testbed.backup.backup_tools import PATIENCE_S, address, moment, run_all, succeed
from testbed.checkers.cpu_cost import assert_flat, cpu_s
from testbed.cluster import CALM, error_word, local, strong
from testbed.datatypes.bulk_streams import creation, state
from testbed.datatypes.bulk_writes import (PATIENT, SLICED, in_one_record, in_progress, set_applying, sliced_server,
                                           wait_for_in_progress, wait_until_spread)
from testbed.differential.stream_rounds import compare_rounds
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.shard_state import newest_term

IO_THREADS = 2

KEY = object()
LARGE_CHANGES = [
    ("XGROUP", "DESTROY", KEY, "g"),
    ("XGROUP", "DELCONSUMER", KEY, "g", "a"),
    ("XTRIM", KEY, "MAXLEN", 0),
    ("XTRIM", KEY, "MINID", 70),
    ("XADD", KEY, "MAXLEN", 5, "500-1", "f", "v"),
    ("XREADGROUP", "GROUP", "g", "new", "STREAMS", KEY, ">"),
    ("XREADGROUP", "GROUP", "g", "a", "COUNT", 35, "STREAMS", KEY, 0),
    ("XAUTOCLAIM", KEY, "g", "b", 0, 3, "COUNT", 37),
    ("XTRIM", KEY, "MAXLEN", 30, "DELREF"),
    ("XREADGROUP", "GROUP", "g", "new", "CLAIM", 0, "COUNT", 70, "STREAMS", KEY, ">"),
]


def on(key, command):
    return tuple(key if word is KEY else word for word in command)


def without_tags(value):
    """The sequence number of a weak XADD differs from record to record."""
    if isinstance(value, list):
        return [without_tags(item) for item in value]
    return re.sub(rb"^(\d+)-\d{12,}$", rb"\1-tag", value) if isinstance(value, bytes) else value


def without_idle_times(value):
    """Of the entries that CLAIM returns."""
    if not isinstance(value, list):
        return value
    is_claimed = len(value) == 4 and isinstance(value[2], int)
    return value[:2] + value[3:] if is_claimed else [without_idle_times(item) for item in value]


@quick
def test_random_sequences_match_redis(context):
    server = sliced_server(context, bulk_threshold="1")
    compare_rounds(context, server, 1000, [server.crash])


def test_random_sequences_through_a_follower(context):
    cluster = context.cluster(directives={**PATIENT, **CALM, "bulk-threshold": "2"})
    follower = cluster.others(cluster.settle())[0]
    cluster.wait_until_serves()
    compare_rounds(context, follower, 300, [lambda: None])


def test_changes_are_whole_after_a_crash_and_in_a_backup(context):
    server, restored = sliced_server(context), sliced_server(context)
    numbers = range(len(LARGE_CHANGES))
    run_all(server, [command for n in numbers for twin in "br" for command in creation(twin + str(n))])
    run_all(server, [("XLEN", "b%d" % n) for n in numbers] + [("XLEN", "r%d" % n) for n in numbers])
    set_applying(False, server)
    for n, change in enumerate(LARGE_CHANGES):
        bulk, _, record, _ = run_all(server, [on("b%d" % n, change), *in_one_record(on("r%d" % n, change))])
        assert str(without_idle_times(bulk)) == str(without_idle_times(record)).replace("r%d" % n, "b%d" % n)
        assert in_progress(server) == n + 1, change
        assert error_word(server.call(*strong(1, "XLEN", "b%d" % n))) == "TRYAGAIN"
    with tempfile.TemporaryDirectory() as store:
        succeed(context, "backup", "--from", address(server), "--to", store, "--load-percent", 100)
        succeed(context, "restore", "--from", store, "--to", address(restored))
    server.crash()
    for node in (server, restored):
        with node.connect(timeout=PATIENCE_S) as client:
            for n in numbers:
                assert state(client, "b%d" % n) == state(client, "r%d" % n), LARGE_CHANGES[n]


def test_changes_in_a_transaction_are_those_of_one_record(context):
    server = sliced_server(context)
    for n, change in enumerate(LARGE_CHANGES):
        staged, read, record = keys = [twin + str(n) for twin in "sur"]
        run_all(server, [command for key in keys for command in creation(key)])
        run_all(server, [("MULTI",), on(staged, change), on(read, change), ("XLEN", read), ("EXEC",)])
        run_all(server, in_one_record(on(record, change)))
        with server.connect(timeout=PATIENCE_S) as client:
            assert state(client, staged) == state(client, read) == state(client, record), change


def test_a_trim_that_rewrites_a_large_remainder(context):
    server = sliced_server(context)
    fill = "for i = 1, 1000 do redis.call('XADD', KEYS[1], '101-*', 'f', i) end"
    for key in ("bulk", "record"):
        run_all(server, creation(key) + [("EVAL", fill, 1, key)] * 11)
    set_applying(False, server)
    trim = ("XADD", KEY, "MAXLEN", 200, "102-1", "other", "names")
    run_all(server, [on("bulk", trim), *in_one_record(on("record", trim))])
    assert in_progress(server) == 1
    set_applying(True, server)
    with server.connect(timeout=PATIENCE_S) as client:
        assert state(client, "bulk") == state(client, "record")
        assert client.call("XLEN", "bulk").plain() == 200


def test_waiting_consumers_learn_that_their_group_is_gone(context):
    server = sliced_server(context)
    run_all(server, creation("s") + [("XGROUP", "SETID", "s", "g", "$")])
    with server.connect(timeout=PATIENCE_S) as reader, server.connect() as client:
        reader.send("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "s", ">")
        wait_for(lambda: info(client, "clients")["blocked_clients"] == "1", "it waits", PATIENCE_S)
        assert client.call("XGROUP", "DESTROY", "s", "g").plain() == 1
        assert error_word(reader.read()) == "NOGROUP"


def weak_write(draw, key):
    append = ("XADD", key, "%d-*" % draw.randrange(200, 300), "weak", 1)
    return local(*draw.choice([append] * 5 + [("XDEL", key, *draw.sample(range(1, 101), 9))] * 2 + [
        ("XTRIM", key, "MAXLEN", 80), ("DEL", key), ("PERSIST", key)]))


def test_merges_with_weak_writes_as_one_record_would(context):
    """The leader dies before it has applied any of the bulk writes."""
    cluster = context.cluster(directives={**PATIENT, **CALM})
    leader = cluster.settle()
    loner = cluster.others(leader)[0]
    changes = (LARGE_CHANGES + [("XGROUP", "SETID", KEY, "g", "$")]) * (20 if context.deep else 3)

    def run(node, make):
        with node.connect(timeout=PATIENCE_S) as client:
            for n, change in enumerate(changes):
                seed = context.random.random()
                commands = [command for twin in "br" for command in make(random.Random(seed), twin + str(n), change)]
                assert {error_word(reply) for reply in client.pipeline(commands)} <= {"", "ERR"}
        moment()

    def large_change(_, key, change):
        command = on(key, change)
        return in_one_record(command) if key[0] == "r" else [("CONSISTENCY", "STRONG", "ID", key, 1, *command)]

    run(leader, lambda _, key, __: creation(key))
    run(leader, lambda _, key, __: [("XLEN", key), *[local("XADD", key, "150-*", "marked", 1)] * 30])
    wait_until_spread(cluster, leader, "created")
    set_applying(False, *cluster.nodes)
    cluster.isolate(loner)
    run(loner, lambda draw, key, _: [weak_write(draw, key)])
    run(leader, large_change)
    run(loner, lambda draw, key, _: [weak_write(draw, key)])
    assert in_progress(leader) == len(changes)
    cluster.heal()
    wait_until_spread(cluster, loner, "healed")
    leader.crash()
    set_applying(True, *cluster.nodes)
    wait_for_in_progress(0, *cluster.nodes)
    for key in (twin + str(n) for n in range(len(changes)) for twin in "br"):
        command = ("XREADGROUP", "GROUP", "g", "last", "STREAMS", key, ">")  # also reads the marked entries
        wait_for(lambda: error_word(leader.call(*command)) in ("", "NOGROUP"), "the group is read", PATIENCE_S)
    wait_until_spread(cluster, leader, "applied")
    for node in cluster.nodes:
        with node.connect(timeout=PATIENCE_S) as client:
            for n, change in enumerate(changes):
                bulk, whole = (without_tags(state(client, twin + str(n))) for twin in "br")
                assert bulk == whole, (node, change)


def test_cost_does_not_depend_on_idle_consumers_or_other_groups(context):
    """A cluster, because only replicated streams have marks for undelivered entries."""
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    fill = """for i = 1, 1000 do
                  redis.call('XGROUP', 'CREATECONSUMER', KEYS[1], 'g', ARGV[1] .. ':' .. i)
                  redis.call('XGROUP', 'CREATE', KEYS[1], ARGV[1] .. ':' .. i, '$')
              end"""
    for key in ("few", "many"):
        run_all(leader, [("XGROUP", "CREATE", key, "g", 0, "MKSTREAM")])
        run_all(leader, [("EVAL", fill, 1, key, batch) for batch in range(10 if key == "many" else 0)])
        run_all(leader, [("XADD", key, "*", "f", "v"), ("XREADGROUP", "GROUP", "g", "last", "STREAMS", key, ">")])
    cases = [[("XPENDING", KEY, "g", "-", "+", 10)], [("XPENDING", KEY, "g")], [("XINFO", "STREAM", KEY)],
             [("XGROUP", "CREATE", KEY, "new", "$"), ("XGROUP", "DESTROY", KEY, "new")],
             [("XADD", KEY, "MAXLEN", 1, "*", "f", "v")]]
    for case in cases:
        def cost(key):
            return cpu_s([leader], run_all, leader, [on(key, command) for command in case] * 200)

        assert_flat(cost, "few", "many", case[0][0])
    assert [entry[1] for entry in leader.call("XPENDING", "many", "g", "-", "+", 10).plain()] == [b"last"]


def test_very_large_changes_cause_no_election(context):
    """With --deep, the records in one step take longer than followers wait for a silent leader."""
    entries = 500_000 if context.deep else 20_000
    cluster = context.cluster(directives={**SLICED, "bulk-threshold": "8192", "election-timeout": "500",
                                          "stall-timeout": "1500", "strong-timeout": "300000"})
    leader = cluster.settle()
    cluster.wait_until_serves()
    term = newest_term(cluster)
    fill = ("EVAL", "for i = 1, 2000 do redis.call('XADD', KEYS[1], '*', 'f', i) end", 1, "s")
    with leader.connect(timeout=600) as client:
        for _ in range(entries // 2000):
            assert not client.call(*fill).is_error
        client.call("XGROUP", "CREATE", "s", "g", 0)
        assert len(client.call("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">").value[0].value[1].value) == entries
        assert client.call("RESTORE", "copy", 0, client.call("DUMP", "s").value).plain() == b"OK"
        assert client.call("XGROUP", "DELCONSUMER", "s", "g", "c").plain() == entries
        assert client.call("XPENDING", "copy", "g").plain()[0] == entries
        assert client.call(*local("XTRIM", "s", "MAXLEN", 0)).plain() == entries
        assert client.pipeline(in_one_record(("XGROUP", "DESTROY", "copy", "g")))[1].plain() == 1
    wait_until_spread(cluster, leader, "applied")
    assert newest_term(cluster) == term
