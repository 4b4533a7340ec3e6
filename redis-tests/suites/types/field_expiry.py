"""TTLs of hash fields together with other features. compare/newer/hash_fields.cases has the commands' replies, and
conflicts.scenarios the concurrent writes."""

import tempfile
import time

from testbed.backup.backup_commands import back_up, restore
from testbed.backup.backup_tools import PATIENCE_S, assert_same, dump, run_all
from testbed.backup.change_feed import present, transactions, update
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.datatypes.bulk_writes import SLICED, in_progress, set_applying, wait_for_in_progress
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.resharding import merge, split

IO_THREADS = 2

LATER = 4_000_000_000_000
DEBUG = {"enable-debug-command": "yes"}


def set_fields(key, numbers, *options):
    return ("HSETEX", key, *options, "FIELDS", len(numbers), *(word for n in numbers for word in (n, n)))


def soon(ms=1):
    return round(time.time() * 1000) + ms


def wait_past(at_ms):
    wait_for(lambda: soon(-2) > at_ms, "the deadline has passed")


def expired_fields(*nodes):
    total = 0
    for node in nodes:
        with node.connect() as client:
            total += int(info(client, "stats")["expired_subkeys"])
    return total


def mixed_hashes(prefix=""):
    """A small and a large hash, in which two thirds of the fields have deadlines."""
    return [set_fields(key, range(kind, size, 3), *options)
            for key, size in ((prefix + "small", 9), (prefix + "large", 900))
            for kind, options in enumerate((("PXAT", LATER), ("PXAT", LATER + 1), ()))]


@quick
def test_expired_fields_are_hidden_until_they_are_removed(context):
    cluster = context.cluster(directives={**CALM, **DEBUG})
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    for node in cluster.nodes:
        node.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    sizes = {"few": (4, 3), "half": (3000, 3000), "rare": (9000, 3), "none": (300, 0)}
    for key, (expiring, lasting) in sizes.items():
        cluster.insist(leader, *set_fields(key, range(lasting + expiring), "PX", 100000))
        run_all(leader, [("HPEXPIRE", key, 1, "FIELDS", expiring, *range(lasting, lasting + expiring))])
    wait_past(soon())
    for level in "EVENTUAL", "LOCAL", "STRONG":
        def call(*command):
            return cluster.insist(follower, "CONSISTENCY", level, *command).plain()

        for key, (_, lasting) in sizes.items():
            live = {b"%d" % n for n in range(lasting)}
            assert call("HLEN", key) == lasting and call("EXISTS", key) == bool(lasting), (level, key)
            assert sorted(call("HKEYS", key)) == sorted(live) and len(call("HGETALL", key)) == 2 * lasting
            assert call("HMGET", key, lasting + 1) == [None] and call("HTTL", key, "FIELDS", 1, lasting + 2) == [-2]
            assert set(call("HSCAN", key, 0, "COUNT", 99999)[1]) == live
            assert set(call("HRANDFIELD", key, -40)) <= live and call("HRANDFIELD", key) in (live or {None})
            assert len(live & set(call("HRANDFIELD", key, 40))) == min(40, lasting)
            assert call("SIBLINGS", key, "FIELD", lasting + 3)[1] == []
        assert b"none" not in call("KEYS", "*")
    assert cluster.insist(follower, *local("HINCRBY", "rare", 9000, 5)).value == 5
    assert cluster.insist(follower, "HDEL", "rare", 0, 1, 2, 9000).value == 4
    assert cluster.insist(follower, "EXISTS", "rare").value == 0


def test_commands_count_and_report_what_they_find_expired(context):
    cluster = context.cluster(directives={**CALM, **DEBUG, "notify-keyspace-events": "Eh"})
    leader = cluster.settle()
    leader.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    run_all(leader, [("HSET", "read", "lasting", 1), ("HSET", "weak", "lasting", 1), ("SET", "text", 1, "PX", 1),
                     *(set_fields(key, range(3), "PX", 1) for key in ("read", "weak", "whole"))])
    wait_past(soon())
    with leader.connect() as subscriber, leader.connect() as client:
        subscriber.call("SUBSCRIBE", "__keyevent@0__:hexpired")
        for command, fields in ((("HMGET", "read", 0, 1, 0), 2), (("EXISTS", "whole", "text"), 5),
                                (local("HSET", "weak", 0, 0), 6), (local("HINCRBY", "weak", 1, 1), 7),
                                (set_fields("past", [0], "PXAT", 1), 8), (("HSET", "past", 1, 1, 2, 2), 8),
                                (("HPEXPIREAT", "past", 1, "FIELDS", 1, 1), 9),
                                (("HGETEX", "past", "PXAT", 1, "FIELDS", 1, 2), 10)):
            assert not client.call(*command).is_error
            assert expired_fields(leader) == fields, command
        assert [subscriber.read().plain()[2] for _ in range(4)] == [b"read", b"whole", b"weak", b"weak"]
        assert info(client, "stats")["expired_keys"] == "1"


def test_a_new_leader_removes_the_fields_of_flushed_and_busy_hashes(context):
    cluster = context.cluster(directives={**CALM, **DEBUG})
    leader = cluster.settle()
    leader.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    cluster.insist(leader, *set_fields("large", range(5000), "PX", 100000))
    run_all(leader, [("HSET", "h%d" % n, "lasting", 1, 0, 0) for n in range(300)])
    run_all(leader, [("HPEXPIRE", "large", 1, "FIELDS", 4000, *range(4000)),
                     *(set_fields("h%d" % n, [0], "PX", 1) for n in range(300))])
    survivors = cluster.others(leader)
    for node in survivors:
        node.call("SAVE")
    leader.kill()
    leader = cluster.wait_for_leader(survivors)

    def all_removed():
        run_all(leader, [("HINCRBY", "large", "busy", 1)] * 20)
        return expired_fields(*survivors) == 4300

    wait_for(all_removed, "the expired fields are removed", DEADLINE_S)
    assert cluster.insist(leader, "HLEN", "large").value == 1001


def test_deadlines_survive_restarts_splits_and_backups(context):
    context.require_capstan()
    server, target = context.server(), context.server({"shards": 3})
    run_all(server, [command for prefix in "abcd" for command in mixed_hashes(prefix)])
    expected = dump(server)
    assert expected[0, b"asmall"][2][b"1"] == (b"1", LATER + 1)
    server.crash()
    assert_same(dump(server), expected)
    merge(server, 0, split(server, 0))
    assert_same(dump(server.restart()), expected)
    with tempfile.TemporaryDirectory() as place:
        back_up(context, server, place)
        assert restore(context, place, target)["ok"]
    assert_same(dump(target), expected)
    run_all(target, [("HPEXPIRE", "alarge", 300, "FIELDS", 2, 0, 2)])
    target.restart()
    wait_for(lambda: expired_fields(target) == 2, "fields on disk expire", PATIENCE_S)


def test_large_copies_keep_the_deadlines(context):
    context.require_capstan()
    server = context.server(SLICED)
    run_all(server, mixed_hashes())
    for key in b"small", b"large":
        run_all(server, [("COPY", key, "copy", "REPLACE"), ("RENAME", "copy", "renamed"),
                         ("RESTORE", "restored", 0, server.call("DUMP", key).value, "REPLACE")])
        found = dump(server)
        assert found[0, b"renamed"] == found[0, b"restored"] == found[0, key]


def test_a_hash_does_not_expire_while_it_has_only_the_first_chunk_of_a_copy(context):
    context.require_capstan()
    server = context.server(SLICED)
    lasting = {"a": 7, "b": 450, "c": 899}
    set_applying(False, server)
    at_ms = soon(1000)
    for key, field in lasting.items():
        run_all(server, [set_fields("source", range(900), "PXAT", at_ms), ("HSET", "source", field, 1),
                         ("RENAME", "source", key)])
    assert in_progress(server) > 0 or soon() > at_ms
    wait_past(at_ms)
    assert server.call("EXISTS", *lasting).value == len(lasting)
    set_applying(True, server)
    wait_for_in_progress(0, server)
    assert [server.call("HKEYS", key).plain() for key in lasting] == [[b"%d" % n] for n in lasting.values()]


def test_restore_drops_expired_fields(context):
    context.require_capstan()
    server = context.server()
    with server.connect() as client:
        *_, payloads = client.pipeline([
            ["MULTI"], set_fields("all", [1, 2], "PX", 200), set_fields("some", [1], "PX", 200),
            ("HSET", "some", 2, 2), ("DUMP", "all"), ("DUMP", "some"), ("HPEXPIRETIME", "all", "FIELDS", 1, 1),
            ["EXEC"]])
    *_, of_all, of_some, [at_ms] = payloads.plain()
    wait_past(at_ms)
    run_all(server, [("SET", "a", 1), ("RESTORE", "a", 9000, of_all, "REPLACE"), ("RESTORE", "b", 0, of_some)])
    assert server.call("EXISTS", "a").value == 0 and server.call("HGETALL", "b").plain() == [b"2", b"2"]


def test_the_change_feed_has_deadlines_and_removals(context):
    server = context.server()
    cursor = present(context, [server])
    run_all(server, [("HSET", "h", "a", 1, "b", 2), ("HPEXPIREAT", "h", LATER, "FIELDS", 1, "a"),
                     ("HPEXPIRE", "h", 1, "FIELDS", 1, "b")])
    wait_for(lambda: expired_fields(server) == 1, "the field is removed")
    _, first, _, last = transactions(context, [server], cursor)
    assert first == [update("h", "hash", {"field": "a", "value": "1", "expires": LATER})]
    assert last == [update("h", "hash", {"field": "b", "removed": True})]


def test_a_cached_hash_is_invalidated_when_a_field_expires(context):
    server = context.server()
    with server.connect(protocol=3) as client:
        client.call("CLIENT", "TRACKING", "ON")
        replies = client.pipeline([("HSET", "h", "a", 1), set_fields("h", [1], "PX", 100), ("HGET", "h", 1)])
        assert replies[-1].value == b"1" and client.read().plain() == [b"invalidate", [b"h"]]
