"""Large pops, LREM, SORT, geo searches, random draws, DUMP and RESTORE work in slices, and reply as Redis does."""

import collections
import math

from compare.versions import as_dumped
from testbed.backup.backup_tools import PATIENCE_S, assert_same, dump, run_all
from testbed.cluster import error_word
from testbed.datatypes.bulk_streams import creation, state
from testbed.datatypes.bulk_writes import (KINDS, add, events_until_now, in_progress, set_applying, sliced_server,
                                           wait_for_in_progress)
from testbed.marks import quick
from testbed.migration.import_tools import with_trailer

IO_THREADS = 2


def places(draw, count):
    return ("GEOADD", "geo", *(word for n in range(count) for word in (draw.uniform(9, 11), draw.uniform(49, 51), n)))


def random_commands(draw):
    def maybe(*words):
        return words if draw.random() < 0.5 else ()

    count, end, source = draw.choice((17, 60, 150, 1000)), draw.randrange(2), draw.choice(("list", "zset"))
    area = ("FROMLONLAT", 10, 50, "BYRADIUS", draw.choice((30, 200)), "km", *maybe(("ASC", "DESC")[end]),
            *maybe("COUNT", count, *maybe("ANY")))
    order = (*maybe("ALPHA"), *maybe("DESC"), *maybe("LIMIT", draw.randrange(30), count))
    yield add("list", "list", [draw.randrange(draw.choice((1, 3, 500))) for _ in range(100)])
    yield add("zset", "zset", draw.sample(range(500), 100))
    yield add("set", "set", draw.sample(range(500), 20))
    yield draw.choice([
        (("LPOP", "RPOP")[end], "list", count), (("ZPOPMIN", "ZPOPMAX")[end], "zset", count),
        (*draw.choice((["LMPOP"], ["BLMPOP", 0])), 2, "none", "list", ("LEFT", "RIGHT")[end], "COUNT", count),
        (*draw.choice((["ZMPOP"], ["BZMPOP", 0])), 2, "none", "zset", ("MIN", "MAX")[end], "COUNT", count),
        ("LREM", "list", draw.choice((0, count, -count)), 0), ("LREM", "list", 0, 0),
    ])
    yield draw.choice([
        ("SORT", draw.choice((source, "set")), *order, *maybe("STORE", "sorted")),
        ("SORT", source, "BY", "nosort", *order, *maybe("STORE", "sorted")),
        ("SORT", "words", *order, *maybe("STORE", "sorted")),
        ("GEOSEARCH", "geo", *area, *maybe("WITHDIST", "WITHHASH")), ("GEOSEARCHSTORE", "near", "geo", *area),
    ])


@quick
def test_same_replies_data_and_events_as_redis(context):
    events = {"notify-keyspace-events": "EAn"}
    servers = [sliced_server(context, **events), context.reference_server(events)]
    commands = [places(context.random, 200), add("list", "words", [*range(50), "word"])]
    commands += [command for _ in range(1500 if context.deep else 150) for command in random_commands(context.random)]
    results = []
    for server in servers:
        with server.connect(timeout=PATIENCE_S) as client, server.connect() as subscriber:
            subscriber.call("PSUBSCRIBE", "__keyevent@*")
            replies = [client.call(*command) for command in commands]
            replies = [str(reply) if reply.is_error else reply.plain() for reply in replies]
            results.append((replies, events_until_now(server, subscriber)))
    for command, ours, theirs in zip(commands, results[0][0], results[1][0]):
        assert ours == theirs, command[:12]
    assert results[0][1] == results[1][1]
    assert_same(dump(servers[0]), dump(servers[1]))


def test_they_are_bulk_writes(context):
    server = sliced_server(context)
    run_all(server, [add("list", "a", range(200)), add("list", "b", [7, 8] * 100), add("zset", "c", range(200)),
                     add("set", "d", range(200)), add("set", "source", range(200)), places(context.random, 200)])
    set_applying(False, server)
    commands = [("RPOP", "a", 150), ("LREM", "b", 0, 7), ("ZPOPMIN", "c", 150), ("SPOP", "d", 150),
                ("SORT", "source", "STORE", "e"),
                ("GEOSEARCHSTORE", "f", "geo", "FROMMEMBER", 0, "BYBOX", 999, 999, "km")]
    for number, command in enumerate(commands):
        run_all(server, [command])
        assert in_progress(server) == number + 1, command
    server.crash()
    sizes = [("LLEN", "a"), ("LLEN", "b"), ("ZCARD", "c"), ("SCARD", "d"), ("LLEN", "e"), ("ZCARD", "f")]
    assert run_all(server, sizes) == [50, 100, 50, 50, 200, 200]


def test_a_polygon_with_many_edges_is_searched_in_slices(context):
    server = sliced_server(context)
    angles = [n * math.tau / 1000 for n in range(1000)]
    area = ("BYPOLYGON", 1000, *(x for angle in angles for x in (10 + math.cos(angle), 50 + math.sin(angle))))
    search = ("GEOSEARCH", "geo", *area, "WITHDIST")
    run_all(server, [places(context.random, 400)])
    [at_once] = run_all(server, [("MULTI",), search, ("EXEC",)])[-1]
    assert 250 < len(at_once) < 380
    assert run_all(server, [search, ("GEOSEARCHSTORE", "found", "geo", *area)]) == [at_once, len(at_once)]


def test_random_draws(context):
    server = sliced_server(context)
    members = {b"%d" % n for n in range(300)}
    for count in (17, 150, 299, 300, 400):
        _, drawn, popped, rest = run_all(server, [add("set", "s", range(300)), ("SRANDMEMBER", "s", count),
                                                  ("SPOP", "s", count), ("SMEMBERS", "s")])
        assert len(drawn) == len(set(drawn) & members) == len(popped) == min(count, 300)
        assert sorted(popped + rest) == sorted(members)
    run_all(server, [add("set", "s", range(300))])
    samples = run_all(server, [("SRANDMEMBER", "s", 150)] * 200)
    assert len(run_all(server, [("SRANDMEMBER", "s", -1000)])[0]) == 1000
    frequencies = collections.Counter(member for sample in samples for member in sample)
    assert set(frequencies) == members and max(frequencies.values()) < 170


def test_payloads_of_every_type(context):
    server, reference = sliced_server(context), context.reference_server()
    filling = [add(kind, kind, range(700)) for kind in KINDS] + creation("stream")
    filling += [("XGROUP", "CREATECONSUMER", "stream", "g", n) for n in range(300)]
    filling += [("XGROUP", "CREATE", "stream", n, 0) for n in range(300)] + [("PERSIST", "stream")]
    keys = (*KINDS, "stream")
    run_all(reference, filling)
    expected = dump(reference)
    set_applying(False, server)
    for number, key in enumerate(keys):
        run_all(server, [("SET", key, "old"), ("RESTORE", key, 0, reference.call("DUMP", key).value, "REPLACE")])
        assert in_progress(server) == number + 1, key
    server.crash()
    for key in keys:
        payload = run_all(server, [("DUMP", key)])[0]
        assert run_all(server, [("MULTI",), ("DUMP", key), ("EXEC",)])[-1] == [payload]
        run_all(reference, [("RESTORE", key, 0, payload, "REPLACE")])
    assert_same(*as_dumped(reference, [dump(reference), expected]))
    with server.connect() as client:
        client.call("RESTORE", "copy", 0, payload)
        copy, original = as_dumped(reference, [state(client, "copy"), state(client, "stream")])
        assert copy == original


def test_a_payload_that_is_wrong_at_its_end_changes_nothing(context):
    server = sliced_server(context)
    run_all(server, [("SET", "k", "old")])
    members = b"".join(b"\x04%04d" % n for n in (*range(999), 0))
    duplicate = with_trailer(b"\x02\x43\xe8" + members)
    damaged = duplicate[:-1] + bytes([duplicate[-1] ^ 1])
    for payload, error in ((duplicate, b"duplicate element"), (damaged, b"checksum")):
        assert error in server.call("RESTORE", "k", 0, payload, "REPLACE").value
        wait_for_in_progress(0, server)
    assert error_word(server.call("RESTORE", "k", 0, duplicate)) == "BUSYKEY"
    assert server.call("GET", "k").plain() == b"old"
