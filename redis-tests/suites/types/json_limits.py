"""A JSON command beyond a limit is refused in bounded memory, and changes nothing."""

import json

from testbed.marks import quick

MIB = 1 << 20


def nested(depth, inner="0"):
    return "[" * depth + inner + "]" * depth


def expect_refusals(context, document, *cases):
    """A case is a part of the error, a command and the arguments behind its key."""
    server = context.server()
    with server.connect() as client:
        assert client.call("JSON.SET", "k", "$", document).value == b"OK"
        version, memory = client.call("VERSION", "k"), server.peak_rss_bytes()
        for error, name, *arguments in cases:
            reply = client.call("JSON." + name, "k", *arguments)
            assert reply.is_error and error in reply.value.decode(), "%s %.80s: %s" % (name, arguments, reply)
            assert client.call("VERSION", "k") == version
        assert server.peak_rss_bytes() - memory < 600 * MIB


@quick
def test_depth(context):
    expect_refusals(
        context, '{"a":%s}' % nested(127),
        ("128 levels", "SET", "$", nested(129)),
        ("128 levels", "SET", "$", "[" * MIB),
        ("128 levels", "SET", "$.b", nested(128)),
        ("128 levels", "MERGE", "$.a" + "[0]" * 127, "{}"),
        ("128 levels", "ARRAPPEND", "$..*", "[]"))


def test_size_and_growth(context):
    text = json.dumps("x" * MIB)
    expect_refusals(
        context, json.dumps([[], "", {}] * 5000),
        ("32 MiB", "SET", "$", json.dumps("x" * 32 * MIB)),
        ("2000000 values", "SET", "$", "[%s0]" % ("0," * 2_000_000)),
        ("2000000 values", "SET", "$.*", json.dumps([0] * 5000)),
        ("32 MiB", "SET", "$.*", json.dumps("\0" * 1000)),
        ("32 MiB", "MERGE", "$.*", "{%s:1}" % text),
        *[("32 MiB", name, "$.*", text) for name in ("SET", "MSET", "STRAPPEND", "ARRAPPEND")])


def test_top_level_members(context):
    too_wide = json.dumps(dict.fromkeys(range(200_001), 0))
    expect_refusals(
        context, json.dumps(dict.fromkeys(range(200_000), 0)),
        ("top-level", "SET", "$", too_wide),
        ("top-level", "MERGE", "$", too_wide),
        ("top-level", "SET", "$.more", "0"))


def test_replies(context):
    expect_refusals(
        context, nested(120, json.dumps("x" * MIB)),
        ("64 MiB", "GET", "INDENT", " " * MIB),
        ("64 MiB", "MGET", *["k"] * 1000, "$"),
        *[("64 MiB", name, "$..*") for name in ("GET", "RESP")])


def test_paths(context):
    expect_refusals(
        context, nested(100, json.dumps("a" * 100_000)),
        ("16 KiB", "GET", "$" + ".a" * 8192),
        ("32 levels", "GET", "$[?" + "(" * 5000),
        ("32 levels", "GET", "$" + "[?@" * 33 + "]" * 33),
        ("matches", "DEL", "$" + "[0,0]" * 50),
        ("exceeds the limit", "TYPE", "$" + "..*" * 20),
        ("steps", "DEL", "$" + "..[?@" * 32 + "]" * 32),
        ("steps", "GET", "$..[?@=~'(a?){1000}b']"),
        ("steps", "GET", *["$[?@=~'a%d']" % number for number in range(1000)]),
        ("regular expression", "DEL", r"$..[?!match(@,'\pL{999}')]"),
        ("regular expression", "DEL", "$..[?!search(@,'a{1,2000}')]"),
        ("regular expression", "DEL", "$..[?!search(@,'%s')]" % ("a" * 5000)),
        ("regular expression", "GET", r"$..[?@=~'\pL{999}']"),
        ("regular expression", "GET", "$..[?@=~'(a{999}){999}']"),
        ("regular expression", "GET", "$..[?@=~'%s']" % ("(" * 5000)))


def test_invalid_bytes(context):
    expect_refusals(
        context, "{}",
        ("UTF-8", "SET", b"$.\xffr", "1"),
        ("UTF-8", "DEL", b"['\xffn']"),
        ("invalid JSON", "MERGE", "$", b'{"\xffr":1}'),
        ("invalid JSON", "SET", "$", b"1\0x"))


def test_wide_objects_and_ambiguous_patterns_are_within_the_limits(context):
    wide = {"m%d" % number: number for number in range(100_000)}
    with context.server().connect() as client:
        client.call("JSON.SET", "k", "$", json.dumps({"wide": wide, "text": ["a" * 100_000]}))
        assert client.call("JSON.GET", "k", "$.text[?@=~'(a+)+b']").value == b"[]"
        assert client.call("JSON.MERGE", "k", "wide", json.dumps(dict.fromkeys(list(wide)[::2]))).value == b"OK"
        assert client.call("JSON.DEL", "k", "$.wide.*").value == 50_000


def test_counted_repetitions_are_within_the_limits(context):
    with context.server().connect() as client:
        client.call("JSON.SET", "k", "$", json.dumps(["abcdéfg"] * 10_000 + [""]))
        for function in ("match", "search"):
            for pattern in (".{1,255}", r"\p{L}{1,20}", r"[\pL\pN]{3,64}"):
                assert client.call("JSON.GET", "k", f"$[?!{function}(@,'{pattern}')]").value == b'[""]', pattern


def test_a_command_loads_only_the_members_that_it_reaches(context):
    with context.server().connect() as client:
        client.call("JSON.SET", "k", "$", '{"n":1}')
        for name in "abc":
            assert client.call("JSON.SET", "k", name, json.dumps("x" * 22 * MIB)).value == b"OK"
        assert b"64 MiB" in client.call("JSON.GET", "k").value
        assert client.call("JSON.NUMINCRBY", "k", "n", 1).value == b"2"
        assert client.call("JSON.OBJLEN", "k").value == 4
        assert client.call("JSON.MERGE", "k", "$", '{"a":null,"b":null,"c":0}').value == b"OK"
        assert client.call("JSON.GET", "k").value == b'{"n":2,"c":0}'


def test_repeated_matches_take_little_memory(context):
    server = context.server()
    with server.connect() as client:
        client.call("JSON.SET", "k", "$", nested(128))
        memory = server.peak_rss_bytes()
        for path in ("$" + "..*" * 4, "$" + "[0,0]" * 50, "$[?count(@%s)>0]" % ("..*" * 4)):
            assert b"2000000 matches" in client.call("JSON.GET", "k", path).value, path
        assert server.peak_rss_bytes() - memory < 64 * MIB
        client.call("JSON.SET", "k", "$", '{"a":{"b":[1,{"c":2}]},"d":[3]}')
        assert client.call("JSON.GET", "k", "$..*..*..*").value == b'[1,{"c":2},2,2,2]'
        assert client.call("JSON.NUMINCRBY", "k", "$['d','d'][0,0]", 1).value == b"[4,5,6,7]"


def test_ordinary_patterns_are_within_the_limits(context):
    names = ["Renée-Chloé Müller"[:2 + number % 4] * 4 for number in range(10_000)]
    with context.server().connect() as client:
        client.call("JSON.SET", "k", "$", json.dumps([*names, "1", "1" * 100_000]))
        assert len(json.loads(client.call("JSON.GET", "k", r'$[?(@ =~ "^\\pL{2,20}$")]').value)) == len(names)
        client.call("JSON.ARRPOP", "k")
        for pattern in (r"\pL{2,20}$", r"^(\pL{1,12} ?){1,3}$", r"(?i)^\pL{2,20}$"):
            assert client.call("JSON.GET", "k", f"$[?!search(@,'{pattern}')]").value == b'["1"]', pattern
