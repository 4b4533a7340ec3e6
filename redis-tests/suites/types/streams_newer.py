"""The stream state that came after Redis 7.0. The comparison of single replies is in compare/newer/streams.cases."""

import tempfile

from compare.normalise import NOT_IN_REDIS_7_0, stream_8
from testbed.backup.backup_tools import PATIENCE_S, address, run_all, succeed
from testbed.datatypes.bulk_writes import sliced_server
from testbed.differential.stream_generator import HOUR_MS, NewerStreamGenerator, StreamPair, same_reply
from testbed.differential.stream_rounds import run_rounds
from testbed.harness import durable, info, wait_for
from testbed.marks import quick
from testbed.migration.import_tools import SOURCE, following, other_server, with_trailer
from testbed.workloads.sample_data import as_map

AHEAD = 4 * 10**12  # records of entries with such IDs do not expire
# Redis ends a trim with ACKED and MAXLEN at the end of a node.
ONE_NODE = {"stream-node-max-entries": "0", "stream-node-max-bytes": "0"}

shared = {}


def setup(context):
    context.require_capstan()
    shared.update(plain=context.server(), sliced=sliced_server(context, bulk_threshold="1"))


def emptied(name):
    shared[name].call("FLUSHALL")
    return shared[name]


def redis_8_8(context, directives=()):
    return context.server({**SOURCE, **dict(directives)}, program=other_server("Redis 8.8"))


def whole(server, key):
    return stream_8(server.call("XINFO", "STREAM", key, "FULL", "COUNT", 0))


def fill(server):
    """`s` has released entries, and `once` idempotency records. Some of both are for deleted entries."""
    lines = """XGROUP CREATE s g 0; XGROUP CREATECONSUMER s g new; XREADGROUP GROUP g a COUNT 280 STREAMS s >;
        XNACK s g FATAL IDS 3 7 3 5; XDEL s 5; XCLAIM s g b 0 9 TIME 1000; XADD once %d f v;
        XCFGSET once IDMP-MAXSIZE 3; XADD once IDMP p m * f v; XADD once IDMP p m * f v;
        XADD once IDMPAUTO q MAXLEN 1 * a 1 bc 2""" % AHEAD
    run_all(server, [("XADD", "s", n, "f", "%0100d" % n) for n in range(1, 301)])
    run_all(server, [line.split() for line in lines.split(";")])
    run_all(server, [("XNACK", "s", "g", "FAIL", "IDS", 1, n) for n in range(280, 10, -1)])


def check_copy(copy, original):
    for key in ("s", "once"):
        assert same_reply(whole(copy, key), whole(original, key)), key
    retries = ["XADD once IDMP p m * f v".split(), "XADD once IDMPAUTO q * bc 2 a 1".split()]
    assert run_all(copy, retries) == [b"%d-1" % AHEAD, b"%d-2" % AHEAD]
    [[_, claimed]] = copy.call("XREADGROUP", "GROUP", "g", "c", "CLAIM", 0, "COUNT", 276, "STREAMS", "s", ">").plain()
    assert [entry[0] for entry in claimed] == [b"%d-0" % n for n in (7, 3, *range(280, 10, -1), 9, 1, 2, 4)]


def copy_by_dump(source, target):
    run_all(target, [("RESTORE", key, 0, source.call("DUMP", key).value, "REPLACE") for key in ("s", "once")])


@quick
def test_slices_match_single_records(context):
    sliced = emptied("sliced")
    run_rounds(context, StreamPair(sliced, emptied("plain"), 2, {}), NewerStreamGenerator(context.random), 700,
               [sliced.crash])


def test_random_sequences_match_redis_8_8(context):
    context.require_deep()
    reference = redis_8_8(context, ONE_NODE)
    for server in (context.server(durable(context.program, "always")), emptied("sliced")):
        reference.call("FLUSHALL")
        pair = StreamPair(server, reference, 2, {})
        run_rounds(context, pair, NewerStreamGenerator(context.random), 1500, [server.crash])


def test_dump_restore_restart_and_backup(context):
    plain, sliced = emptied("plain"), emptied("sliced")
    fill(plain)
    copy_by_dump(plain, sliced)
    assert [sliced.call("DUMP", key).value[0] for key in ("once", "s")] == [26, 27]
    assert all(sliced.call("DUMP", key) == plain.call("DUMP", key) for key in ("once", "s"))
    restored = context.server()
    with tempfile.TemporaryDirectory() as store:
        succeed(context, "backup", "--from", address(sliced), "--to", store, "--load-percent", 100)
        succeed(context, "restore", "--from", store, "--to", address(restored))
    check_copy(restored, plain)
    sliced.crash()
    check_copy(sliced, plain)


def test_import_of_an_export(context):
    source, target = emptied("plain"), context.server()
    fill(source)
    run_all(source, [("XADD", "s", "*", "f", "v" * 1000)] * 600)  # exported in several pieces
    with tempfile.TemporaryDirectory() as place:
        succeed(context, "-h", source.host, "-p", source.port, "export", place + "/dump.rdb")
        succeed(context, "-h", target.host, "-p", target.port, "import", place + "/dump.rdb", "--replace")
    check_copy(target, source)


def test_exchange_with_redis_8_8(context):
    context.require_deep()
    reference, server = redis_8_8(context), emptied("plain")
    for source, target in ((reference, server), (server, reference)):
        source.call("FLUSHALL")
        fill(source)
        copy_by_dump(source, target)
        check_copy(target, source)


def test_redis_8_8_loads_an_export(context):
    context.require_deep()
    source, reference = emptied("plain"), redis_8_8(context, {"enable-debug-command": "yes"})
    fill(source)
    path = as_map(reference.call("CONFIG", "GET", "dir").plain())[b"dir"].decode() + "/dump.rdb"
    succeed(context, "-h", source.host, "-p", source.port, "export", path)
    run_all(reference, [("DEBUG", "RELOAD", "NOSAVE")])
    check_copy(reference, source)


def test_import_follows_redis_8_8(context):
    context.require_deep()
    source, target = redis_8_8(context), context.server()
    with following(context, target, source) as importer:
        fill(source)
        importer.cut_over()
    retries = [("XADD", "once", "IDMP", "p", "m", "*", "f", "v"), ("XINFO", "STREAM", "once"), ("XPENDING", "s", "g")]
    assert run_all(target, retries) == run_all(source, retries)


def test_redis_7_0_loads_streams_without_new_state(context):
    """After claims, and after released entries and idempotency records have gone."""
    server, reference = emptied("plain"), context.reference_server()
    fill(server)
    run_all(server, [("XAUTOCLAIM", "s", "g", "b", HOUR_MS, 0, "COUNT", 300), ("XCFGSET", "once", "IDMP-MAXSIZE", 100),
                     ("XADD", "old", 1, "f", "v"), ("XIDMPRECORD", "old", "p", "expired", 1)])
    for key in ("s", "once", "old"):
        run_all(reference, [("RESTORE", key, 0, server.call("DUMP", key).value, "REPLACE")])
        assert reference.call("XRANGE", key, "-", "+") == server.call("XRANGE", key, "-", "+")
    assert reference.call("XPENDING", "s", "g") == server.call("XPENDING", "s", "g")


def test_restore_refuses_invalid_records(context):
    server = emptied("plain")
    empty_stream = b"\x1a" + bytes(10)
    record = b"\x01m\x01\x00"
    for limits, producers, is_valid in [
        (b"\x05\x02", b"\x01\x01p\x01" + record, True),
        (b"\x00\x02", b"\x00", False),
        (b"\x05\x00", b"\x00", False),
        (b"\x05\x02", b"\x01\x01p\x02" + record * 2, False),
        (b"\x05\x02", b"\x02" + (b"\x01p\x01" + record) * 2, False),
        (b"\x05\x01", b"\x01\x01p\x02" + record + b"\x01n\x02\x00", False),
        (b"\x05\x02", b"\x01\x00\x01" + record, False),
    ]:
        payload = with_trailer(empty_stream + limits + producers + bytes(2), 13)
        reply = server.call("RESTORE", "k", 0, payload, "REPLACE")
        assert reply.value == (b"OK" if is_valid else b"ERR Bad data format: invalid idempotency records")


def test_records_expire_and_free_their_space(context):
    server = emptied("plain")
    run_all(server, [("XADD", "s", 1, "f", "v"), ("XCFGSET", "s", "IDMP-DURATION", 1)])
    empty = server.call("MEMORY", "USAGE", "s").value
    add = [("XADD", "s", "IDMP", "p%d" % (n % 7), "%01000d" % n, "MAXLEN", 1, "*", "f", "v") for n in range(70)]
    first, *_, repeated = run_all(server, [("MULTI",), *add, add[0], ("EXEC",)])[-1]
    assert repeated == first and server.call("MEMORY", "USAGE", "s").value > empty + 70_000

    def tracked():
        stream = as_map(server.call("XINFO", "STREAM", "s").plain())
        return stream[b"pids-tracked"], stream[b"iids-tracked"]

    wait_for(lambda: tracked() == (0, 0), "the records expire", PATIENCE_S)
    assert server.call(*add[-1]).value > repeated

    def is_freed():
        server.call("XADD", "s", "MAXLEN", 1, "*", "f", "v")
        return server.call("MEMORY", "USAGE", "s").value < empty + 20_000

    wait_for(is_freed, "appends remove the records", PATIENCE_S)


def test_an_idempotent_append_whose_trim_rewrites_the_key(context):
    server = sliced_server(context)
    script = "for i = 1, 1000 do redis.call('XADD', KEYS[1], 'IDMP', 'p', ARGV[1] .. ':' .. i, '*', 'f', i) end"
    trim = ("IDMP", "p", "last", "MAXLEN", 200, "*", "f", "v")
    for key in ("bulk", "record"):
        run_all(server, [("XADD", key, AHEAD, "f", "v"), *(("EVAL", script, 1, key, n) for n in range(11))])
    run_all(server, [("XADD", "bulk", *trim), ("MULTI",), ("XADD", "record", *trim), ("EXEC",)])
    assert server.call("DUMP", "bulk") == server.call("DUMP", "record")
    stream = as_map(server.call("XINFO", "STREAM", "bulk").plain())
    assert [stream[name] for name in (b"length", b"pids-tracked", b"iids-tracked")] == [200, 1, 100]


def test_a_split_keeps_waiting_readers_quiet(context):
    server = context.server({"notify-keyspace-events": "Emt"})
    run_all(server, [("XGROUP", "CREATE", key, "g", 0, "MKSTREAM") for key in ("{a}", "{b}")])
    with server.connect() as reader, server.connect() as claimer, server.connect() as listener:
        reader.send("XREAD", "BLOCK", 0, "STREAMS", "a", "b", "$", "$")
        run_all(server, [("XADD", "{a}", 1, "f", "v"), ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "{a}", ">")])
        claimer.send("XREADGROUP", "GROUP", "g", "c", "CLAIM", HOUR_MS, "BLOCK", 0, "STREAMS", "{a}", "{b}", ">", ">")
        wait_for(lambda: info(listener, "clients")["blocked_clients"] == "2", "both wait", PATIENCE_S)
        listener.call("PSUBSCRIBE", "__keyevent*")
        for slot in (8192, 4096):
            wait_for(lambda: not server.call("CAPSTAN", "SPLIT", 0, "AT", slot).is_error, "a split begins", PATIENCE_S)
            wait_for(lambda: not server.call("CAPSTAN", "MOVES").plain(), "the split ends", PATIENCE_S)
        server.call("XADD", "a", 1, "f", "v")
        assert reader.read().plain() == [[b"a", [[b"1-0", [b"f", b"v"]]]]]
        assert listener.read().plain()[2] == b"__keyevent@0__:xadd"
        server.call("XCLAIM", "{a}", "g", "c", 0, 1, "IDLE", HOUR_MS - 100)
        assert claimer.read().plain()[0][1][0][0] == b"1-0"


def test_xinfo_stream_keeps_the_positions_of_released_fields(context):
    context.require_capstan()

    def names(server):
        *_, short, full = run_all(server, [
            ("XADD", "s", 1, "f", "v"), ("XGROUP", "CREATE", "s", "g", 0),
            ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"), ("XINFO", "STREAM", "s"),
            ("XINFO", "STREAM", "s", "FULL")])
        group = full[-1][0]
        return [fields[::2] for fields in (short, full, group, group[-1][0])]

    added = NOT_IN_REDIS_7_0 - {b"lag", b"entries-read"}
    *same, consumer = ([name for name in part if name not in added] for part in names(context.reference_server()))
    assert names(context.server()) == [*same, [*consumer, b"active-time"]]
