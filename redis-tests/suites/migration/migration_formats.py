"""The formats of Redis 8.8 and 8.10, JSON commands of a followed source, and the checks before the first change.

No server that writes these formats is at hand, so the tests encode the data themselves."""

import json
import math
import pathlib
import random
import struct

from testbed.marks import quick
from testbed.migration.import_tools import (FakeSource, following, module_value, rdb_file, rdb_key, rdb_string,
                                            run_import, with_trailer)
from testbed.workloads.sample_data import FAR_MS, run_all

IO_THREADS = 2

V15 = b"REDIS0015"
TAGS = {"B": 64, "H": 69, "I": 70, "Q": 71, "b": 72, "h": 77, "i": 78, "q": 79, "e": 84, "f": 85, "d": 86}

shared = {}


def setup(context):
    context.require_capstan()
    shared["target"] = context.server({"shards": 2, "proto-max-bulk-len": "1mb", "client-query-buffer-limit": "1mb"})


def call(*command):
    return shared["target"].call(*command).plain()


def imported(context, *parts, options=(), header=V15):
    path = pathlib.Path(shared["target"].root, "source.rdb")
    path.write_bytes(rdb_file(*parts, header=header))
    return run_import(context, shared["target"], path, "--replace", *options)


def named(key, body):
    return body[:1] + rdb_string(key) + body[1:]


def restore(key, body):
    return shared["target"].call("RESTORE", key, 0, with_trailer(body, 15), "REPLACE").value


def head(major, number):
    if number < 24:
        return bytes([major << 5 | number])
    power = next(power for power in range(4) if number < 1 << (8 << power))
    return bytes([major << 5 | 24 + power]) + number.to_bytes(1 << power, "big")


def cbor(value):
    """Bytes are taken as encoded already."""
    if isinstance(value, bytes):
        return value
    if value is None or isinstance(value, bool):
        return {False: b"\xf4", True: b"\xf5", None: b"\xf6"}[value]
    if isinstance(value, int):
        return head(0, value) if value >= 0 else head(1, -1 - value)
    if isinstance(value, float):
        return b"\xfb" + struct.pack(">d", value)
    if isinstance(value, str):
        return head(3, len(value.encode())) + value.encode()
    if isinstance(value, list):
        return head(4, len(value)) + b"".join(map(cbor, value))
    return head(5, len(value)) + b"".join(cbor(name) + cbor(member) for name, member in value.items())


def tagged(tag, data):
    return head(6, tag) + head(2, len(data)) + data


def document(value):
    return b"\7" + module_value("ReJSON-RL", 4, cbor(value))


def listpack(*items):
    """Of short strings and small integers."""
    entries = b"".join(bytes([item, 1]) if isinstance(item, int) else
                       bytes([0x80 | len(item), *item.encode(), len(item) + 1]) for item in items)
    return rdb_string(struct.pack("<IH", len(entries) + 7, len(items)) + entries + b"\xff")


def assert_document(key, expected):
    """Also compares the order of members, and tells 1 from 1.0."""
    is_same = json.dumps(json.loads(call("JSON.GET", key))) == json.dumps(expected)
    assert is_same, (key, call("JSON.GET", key)[:300])


@quick
def test_cbor_documents(context):
    plain = [{"z": [1, 1.0, None, True, False, {}], "": {"\0\"é": "\\\n😀" * 100}, "a": []}, "text", None, {}, -0.0,
             [0, 23, 24, 256, 65536, 2**64 - 1, -1, -25, -2**63, 5e-324, 1e308], json.loads("[" * 128 + "]" * 128)]
    cases = [(value, value) for value in plain]
    cases += [([b"\xf9\x3e\0", b"\xf9\x80\1", b"\xfa\x47\xc3\x50\0", b"\xf9\x7c\0"], [1.5, -2**-24, 100000.0, None]),
              (tagged(0x10000, b"\x80\x3f\x49\xc0"), [1.0, -3.140625]), ([tagged(85, b""), 1], [[], 1])]
    data = b"\xff" * 8 + bytes(7) + b"\x80" + random.Random(1).randbytes(4000)
    for code, tag in TAGS.items():
        numbers = [number if math.isfinite(number) else None for number, in struct.iter_unpack("<" + code, data)]
        cases.append(({"v": tagged(tag, data), "after": 1}, {"v": numbers, "after": 1}))
    keys = [named(i, document(stored)) for i, (stored, _) in enumerate(cases)]
    assert imported(context, b"\xfc" + struct.pack("<q", FAR_MS), *keys, header=b"REDIS0014")["ok"]
    assert call("PEXPIRETIME", 0) == FAR_MS
    for i, (stored, expected) in enumerate(cases):
        assert restore("restored", document(stored)) == b"OK"
        assert_document(i, expected)
        assert_document("restored", expected)


def test_a_large_cbor_document_is_restored_in_slices(context):
    target = context.server({"bulk-threshold": 100})
    value = {f"m{i}": [i, "x" * 40] for i in range(3000)}
    assert target.call("RESTORE", "k", 0, with_trailer(document(value), 14)).value == b"OK"
    assert json.loads(target.call("JSON.GET", "k").value) == value


TEMPLATES = b"\xf2\0\1\5other" + b"\xf2\5\2\xc0\7\4name"
WITH_TEMPLATE = [kind + names + values for names in (b"\0" + listpack(7, "name"), b"\1\2\xc0\7\4name")
                 for kind, values in ((b"\x1d", listpack(9, 41, "Ada")), (b"\x1f", b"\xc0\x29\3Ada"))]
WITH_ID = [b"\x1e" + listpack(5, 41, "Ada"), b"\x20\5\xc0\x29\3Ada"]
FIELDS = [b"7", b"41", b"name", b"Ada"]


def test_hash_templates(context):
    keys = [named(i, body) for i, body in enumerate(WITH_TEMPLATE + WITH_ID)]
    with FakeSource(rdb_file(TEMPLATES, *keys, header=V15)) as source:
        with following(context, shared["target"], source) as importer:
            source.send_command("RESTORE", "himport", 0, WITH_TEMPLATE[0] + b"\x0f\0" + bytes(8), "REPLACE")
            assert importer.cut_over()["copied"] == []
    assert [call("HGETALL", key) for key in (*range(6), "himport")] == [FIELDS] * 7
    for body in WITH_TEMPLATE:
        assert restore("k", body) == b"OK" and call("HGETALL", "k") == FIELDS
    for body in WITH_ID:
        assert b"lacks its hash template" in restore("k", body)
    for trailer in (b"\x0a\0" + bytes(8), b"\x0f\0\1" + bytes(7)):
        assert b"checksum" in shared["target"].call("RESTORE", "new", 0, b"\0\1v" + trailer).value


def assert_refused(context, problem, *parts, **more):
    run_all(shared["target"], [["FLUSHALL"], ["SET", "own", 1]])
    assert problem in imported(context, rdb_key("first", 1), *parts, **more).get("error", ""), parts[-1][:80]
    assert call("KEYS", "*") == [b"own"]


def test_values_that_restore_refuses_are_found_before_the_first_change(context):
    def module(*arguments):
        return b"\7" + module_value(*arguments)

    for body, problem in [
        (module("ReJSON-RL", 3, '{"a":1,"\\u0061":2}'), "duplicate"), (document(b"\xa2\x61a\1\x61a\2"), "duplicate"),
        (module("CapstanBF", 1, "a", "v", "a", "v"), "duplicate"), (module("CapstanBF", 1), "empty"),
        (module("CapstanBF", 1, "\0", "v"), "Bloom"), (document(b"\x61\xff"), "JSON text"),
        (document({f"{i:x}": 0 for i in range(33_000)}), "4 times"), (document("\0" * 180_000), "proto-max-bulk-len"),
        (document(b""), "cut short"), (document(head(4, 2**64 - 1)), "cut short"), (document(b"\1\1"), "follows"),
        (document(head(3, 2**63)), "cut short"), (document(b"\x81" * 9999), "deeply"), (document({1: 1}), "CBOR"),
        (document(tagged(65, b"ab")), "tag 65"), (document(tagged(85, b"abc")), "CBOR"), (document(-2**64), "CBOR"),
        (b"\x1d\1\1\1f" + listpack(0), "fewer values"), (b"\x1d\1\1\1f" + listpack(0, 1, 2), "more values"),
        (b"\x1f\1\0", "template"), (b"\x1f\2\1\1f\1v", "template"), (b"\x20\3\1v", "template"),
    ]:
        assert problem.encode() in restore("k", body), body[:80]
        assert_refused(context, problem, named("culprit", body))


def test_bad_files_are_found_before_the_first_change(context):
    for code in (8, 33, 200, 239, 241, 246):
        assert_refused(context, " %d" % code if code < 128 else "unknown opcode %d" % code, bytes([code, 60]))
    for header in (b"REDIS0014", b"VALKEY080"):
        assert_refused(context, "unknown opcode 242", TEMPLATES, header=header)
    assert_refused(context, "same id", TEMPLATES, TEMPLATES)
    assert_refused(context, "query-buffer", named("k" * 400_000, document(dict.fromkeys("ab", "v" * 400_000))))
    long_keys = [rdb_key(f"{i}:" + "k" * 3000, 1) for i in range(1500)]  # their names spill to disk
    assert_refused(context, "repeats the key 7:k", *long_keys, long_keys[7])
    assert_refused(context, "repeats the key first", named("first", b"\1\1\1v"))
    assert imported(context, *long_keys, b"\xfe\1", long_keys[7], options=["--dry-run"])["ok"]


def test_a_damaged_file_is_loaded_whole_or_not_at_all(context):
    run_all(shared["target"], [line.split() for line in (
        "FLUSHALL", "XADD s 1-1 f v", "XADD s 2-1 g w", "XGROUP CREATE s g 0", "XREADGROUP GROUP g c STREAMS s >",
        "XDEL s 1-1", "XGROUP CREATE e g 0 MKSTREAM", f"HSETEX h PXAT {FAR_MS} FIELDS 1 f v", "ZADD z 1.5 m")])
    bodies = [call("DUMP", key)[:-10] for key in "sehz"] + [document({"a": [1.5], "b": tagged(84, b"ab")}), *WITH_ID]
    choose, outcomes = random.Random(1), set()
    for _ in range(600 if context.deep else 40):
        data = bytearray(b"\xfc" + struct.pack("<q", FAR_MS) + named("k", choose.choice(bodies)))
        data[choose.randrange(len(data))] = choose.choice([0, 1, 0x7F, 0x81, 0xFF, choose.randrange(256)])
        call("SET", "own", 1)
        report = imported(context, TEMPLATES, data)
        assert shared["target"].call("EXISTS", "own").value == (not report["ok"]), (report, data)
        outcomes.add(report["ok"])
    assert outcomes == {False, True}


# A document, commands on its key K, and the result by RedisJSON's rules. None: the key is gone.
COPIED = [
    ({"a": 1}, "DEL K $.a", None),
    ([1], "FORGET K $[0]", None),
    ({"a": 1}, 'DEL K $.a; SET K $ {"b":2} NX', {"b": 2}),
    ({"a": 1, "b": 2, "c": 3}, "DEL K a", {"c": 3, "b": 2}),
    ({"a": 1}, "MERGE K $.a null", {"a": None}),
    ({}, 'MERGE K $.a {"b\\\\":null}', {"a": {"b\\": None}}),
    ({}, "MSET K $.a {} K $['a'].b 1", {"a": {}}),
    ({}, "MSET K $.a 1 K $.b 1 K .a 2", {"a": 1, "b": 1}),
    ({}, "MSET K $.a 1 K $.b.c 2", {"a": 1}),
    ([True], "TOGGLE K $[-5]", [False]),
    ([2048.0], "NUMINCRBY K $[0] 0.5", [2048.0]),
    ({"n": 2**63 - 1}, "NUMINCRBY K $.n 1", {"n": -2**63}),
    (0, "SET K $ [0.3] FPHA FP16", [0.300048828125]),
    (0, "SET K $ -0", -0.0),
    (0, "SET K $ 3e23", 3 * 1e23),
    (0, "SET K $ 0.9999999999999999", 1.0),
    ([1, 2], "SET K $[*] 0", [0, 0]),
    ({"a": {"a": 1}}, "CLEAR K $..a", {"a": {}}),
]
REPLAYED = [
    (0, 'SET K . {"a":[1.5,-2e-3,null,"\\"1e99"]} XX; SET K b 9223372036854775807 NX',
     {"a": [1.5, -0.002, None, '"1e99'], "b": 2**63 - 1}),
    ({}, 'MSET K $.a 1 K $["é?"] {}; MERGE K $ {"null":"null"}; NUMINCRBY K a 2; NUMMULTBY K $.a 0.5',
     {"a": 1.5, "é?": {}, "null": "null"}),
    ({"a": []}, "ARRAPPEND K $.a 1 2 3 4; ARRINSERT K $.a 0 0; ARRPOP K $.a; ARRTRIM K a 1 -1; DEL K $.a[-1]",
     {"a": [1, 2]}),
    ([True, "a", [1]], 'TOGGLE K $[0]; STRAPPEND K [1] "b"; CLEAR K $[2]', [False, "ab", []]),
    ({"a": 1}, "DEL K", None),
]


def follow_json(context, cases, *options, aux=b""):
    """Returns the numbers of the cases whose keys were copied."""
    call("FLUSHALL")
    keys = [named(i, document(before)) for i, (before, _, _) in enumerate(cases)]
    with FakeSource(rdb_file(aux, *keys, header=V15)) as source:
        source.payloads = {str(i): with_trailer(document(after), 15)
                           for i, (_, _, after) in enumerate(cases) if after is not None}
        with following(context, shared["target"], source, *options) as importer:
            source.send(";".join("JSON." + line.replace(" K", f" {i}")
                                 for i, (_, lines, _) in enumerate(cases) for line in lines.split("; ")))
            importer.cut_over()
    for i, (_, _, after) in enumerate(cases):
        assert call("EXISTS", i) == (after is not None)
        if after is not None:
            assert_document(i, after)
    return set(map(int, source.dumps))


def test_followed_json_commands_end_with_the_result_of_the_source(context):
    for options in ([], ["--merge"]):
        assert follow_json(context, COPIED + REPLAYED, *options) == set(range(len(COPIED)))


def test_a_json_write_without_effect_is_repaired(context):
    assert follow_json(context, [({}, "SET K $.a.b 1", {"a": {"b": 1}})]) == {0}


def test_only_whole_documents_of_valkey_are_replayed(context):
    cases = [(0, "SET K $ [1]", [1]), ([], "ARRAPPEND K $ 1", [1])]
    assert follow_json(context, cases, aux=b"\xfa" + rdb_string("valkey-ver") + rdb_string("9.0.0")) == {1}
