"""CAPSTAN SPLIT, MERGE and CANCEL as an operator uses them, and what they leave on the disk."""

import functools

from testbed.backup.backup_tools import run_all
from testbed.cluster import CALM, DEADLINE_S
from testbed.datatypes.bulk_writes import add
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.nodes.resharding import (MIDDLE, PHASES, SLOTS, begin, held_in_copying, keys_in, merge, slot_of,
                                      slots_by_shard, split, transfer, wait_for_folders, wait_for_phase,
                                      wait_for_transfer, wait_until_copied)
from testbed.storage.data_files import data_file, incompressible, inspect
from testbed.workloads.resharded_keys import KEYS, expect_keys, fill

IO_THREADS = 2

DIRECTIVES = {**CALM, "io-threads": 2}


@quick_among("errors_give_the_reason_on_a_single_node")
def tests(context):
    for test in (errors_give_the_reason, a_transfer_is_shown_and_cancelled, the_same_file_starts_after_a_split):
        yield test.__name__ + "_on_a_single_node", functools.partial(on_a_single_node, test)
        yield test.__name__ + "_through_a_follower", functools.partial(through_a_follower, test)


def on_a_single_node(test, context):
    context.require_capstan()
    server = context.server({**DIRECTIVES, "shards": 2})
    test(server, [server])


def through_a_follower(test, context):
    context.require_deep()
    cluster = context.cluster(directives={**DIRECTIVES, "shards": 2})
    test(cluster.others(cluster.settle())[0], cluster.nodes)


def expect_error(node, line, text):
    reply = node.call("CAPSTAN", *line.split())
    assert reply.is_error and reply.value.startswith(b"ERR") and text.encode() in reply.value, (line, str(reply))


def errors_give_the_reason(node, nodes):
    assert split(node, 1, SLOTS - 1) == 2
    for text, lines in {
        "wrong number of arguments": ["SPLIT", "MERGE 0", "MERGE 0 1 2", "CANCEL 0"],
        "syntax error": ["SPLIT 0 AT", "SPLIT 0 ON 5", "SPLIT 0 AT 5 6"],
        "not an integer": ["SPLIT x", "SPLIT 0 AT x", "MERGE 0 x"],
        "no such shard": ["SPLIT 3", "SPLIT -1", "SPLIT 4294967296", "MERGE 0 3", "MERGE 3 0"],
        "from 1 to 8191": ["SPLIT 0 AT %d" % slot for slot in (-1, 0, MIDDLE, SLOTS, 65537)],
        "only one slot": ["SPLIT 2"],
        "neighbouring": ["MERGE 0 2", "MERGE 1 1"],
        "no split or merge is running": ["CANCEL"],
    }.items():
        for line in lines:
            expect_error(node, line, text)
    fill(node)
    merge(node, 2, 1)
    assert slots_by_shard(node) == {0: range(MIDDLE), 2: range(MIDDLE, SLOTS)}
    expect_error(node, "SPLIT 1", "no such shard")
    merge(node, 2, 0)
    assert slots_by_shard(node) == {0: range(SLOTS)}
    wait_for_folders(nodes, 0)
    expect_keys(node)


def a_transfer_is_shown_and_cancelled(node, nodes):
    fill(node)
    before = slots_by_shard(node)
    with held_in_copying(node):
        for command, source, target, slots in ((("SPLIT", 0, "AT", 100), 0, 2, range(100, MIDDLE)),
                                               (("MERGE", 0, 1), 1, 0, range(MIDDLE, SLOTS))):
            begin(node, *command)
            moving = sum(slot_of(key) in slots for key in KEYS)
            wait_for(lambda: wait_until_copied(node)["keys"] >= moving, "all keys are copied", DEADLINE_S)
            shown = [transfer(node)[name] for name in ("kind", "shard", "into", "slots", "phase")]
            assert shown == [command[0].lower(), source, target, "%d-%d" % (slots[0], slots[-1]), "copying"], shown
            expect_error(node, "SPLIT 1", "another split or merge is running")
            begin(node, "CANCEL")
            wait_for_transfer(*nodes)
            assert slots_by_shard(node) == before
            wait_for_folders(nodes, 0, 1)
            expect_keys(node)
    run_all(node, [("DEL", *KEYS[1000:])])  # no key of the cancelled copy may return
    merge(node, 0, 1)
    expect_keys(node, KEYS[:1000])


def the_same_file_starts_after_a_split(node, nodes):
    fill(node)
    assert split(node, 1, others=nodes) == 2
    merge(node, 0, 1, nodes)
    assert split(node, 0, others=nodes) == 3
    expected = slots_by_shard(node)
    for stop in ("kill", "terminate"):
        for each in nodes:
            getattr(each, stop)()
        for each in nodes:
            each.directives["io-threads"] = 3
            each.start()
        wait_for(lambda: all(slots_by_shard(each) == expected for each in nodes), "the shards return", DEADLINE_S)
        expect_keys(node)
    wait_for_folders(nodes, 0, 2, 3)
    node.terminate()
    checked = inspect(node, "verify")
    assert checked.returncode == 0, checked.stdout + checked.stderr


def test_a_split_halves_the_bytes(context):
    context.require_capstan()
    server = context.server(DIRECTIVES)

    def first_moved_slot():
        new = split(server, 0)
        slot = slots_by_shard(server)[new][0]
        merge(server, 0, new)
        server.call("FLUSHALL")
        return slot

    assert first_moved_slot() == MIDDLE
    fill(server, keys_in(range(2000), 400), 5000)
    fill(server, keys_in(range(2000, SLOTS), 1000))
    assert 850 < first_moved_slot() < 1250
    large = sorted(keys_in(range(MIDDLE, SLOTS), 4, "large"), key=slot_of)
    fill(server, keys_in(range(MIDDLE), 200))
    run_all(server, [add("hash", key, range(count)) for key, count in zip(large, (5000, 5000, 5000, 16_000))], 9)
    assert slot_of(large[2]) < first_moved_slot() <= slot_of(large[3])


def test_a_single_node_resumes_after_a_crash_in_each_phase(context):
    context.require_capstan()
    server = context.server(DIRECTIVES)
    keys = ["key:%d" % number for number in range(12_000)]
    fill(server, keys, 100)
    for phase in PHASES * (10 if context.deep else 1):
        for shards in (2, 1):
            begin(server, *(("SPLIT", 0) if shards == 2 else ("MERGE", *slots_by_shard(server))))
            server.call("DEL", keys.pop())
            wait_for_phase(server, phase)
            wait_for_transfer(server.crash())
            assert len(slots_by_shard(server)) == shards
            expect_keys(server, keys)
    wait_for_folders([server], 0)


def test_new_shards_get_file_descriptors_beside_those_for_clients(context):
    context.require_deep()
    context.require_capstan()
    server = context.server({"maxclients": 10, "io-threads": 1}, wrap=["prlimit", "--nofile=64:4096"])
    for slot in range(50, 0, -1):
        split(server, 0, slot)


def test_the_source_returns_its_disk_space(context):
    context.require_capstan()
    server = context.server(DIRECTIVES)
    fill(server)
    run_all(server, [("SET", "large:" + key, incompressible(5000)) for key in KEYS])
    server.call("SAVE")
    before = data_file(server).stat().st_size
    split(server, 0, SLOTS // 8)
    wait_for(lambda: data_file(server).stat().st_size < before / 2, "the data file shrinks", DEADLINE_S)
    expect_keys(server)


def test_no_key_that_fits_is_evicted(context):
    """The source has many keys before the moving ones, so it takes a while to find that those have gone."""
    context.require_capstan()
    server = context.server({**DIRECTIVES, "maxmemory": "1gb", "maxmemory-policy": "allkeys-lru"})

    def used():
        return int(info(server, "memory")["maxmemory_used"])

    keys = keys_in(range(MIDDLE), 30_000)
    fill(server, keys)
    fill(server, large := keys_in(range(MIDDLE, SLOTS), 200), 5000)
    server.call("SAVE")
    size = used()
    server.call("CONFIG", "SET", "maxmemory", size * 21 // 20)
    for change in (lambda: split(server, 0, MIDDLE), lambda: merge(server, 0, 1)):
        change()
        wait_for(lambda: abs(used() - size) < size / 25, "every key counts once", DEADLINE_S)
        assert server.call("DBSIZE").value == len(keys + large)
    split(server, 0, MIDDLE)
    server.call("CONFIG", "SET", "maxmemory", size // 4)
    wait_for(lambda: server.call("DBSIZE").value < len(keys) / 4, "both shards evict", DEADLINE_S)
    wait_for(lambda: server.call("EXISTS", *large).value < len(large), "the new shard evicts", DEADLINE_S)


def test_randomkey_ignores_the_hidden_copy(context):
    """The only key of shard 0 is due once in 1,001 draws. Counting the copy would make it every second draw."""
    context.require_capstan()
    server = context.server({**DIRECTIVES, "shards": 2})
    fill(server, ["b", *keys_in(range(MIDDLE, SLOTS), 1000)])
    with held_in_copying(server):
        begin(server, "MERGE", 0, 1)
        wait_until_copied(server)
        assert run_all(server, [("RANDOMKEY",)] * 200).count(b"b") < 20
        assert run_all(server, [("MULTI",), *[("RANDOMKEY",)] * 200, ("EXEC",)])[-1].count(b"b") < 20
