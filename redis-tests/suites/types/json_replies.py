"""The replies of the JSON commands with their RESP types, and their events. No reference server was compared."""

import functools
import shlex

from testbed.cluster import local
from testbed.marks import quick_among

IO_THREADS = 2

DOCUMENT = '{"n":1,"f":0.1,"s":"é","t":true,"z":null,"l":[1,2.0,"x"],"o":{"n":5,"l":[]}}'

# Each group starts with DOCUMENT at k and a string at text. "RESP2 <> RESP3" gives two replies. An error is a prefix.
CASES = r"""
JSON.GET k o => ${"n":5,"l":[]}
JSON.GET k $..n => $[1,5]
JSON.GET k .n o.n .n => ${".n":1,"o.n":5}
JSON.GET k NOESCAPE .s $.q => ${".s":["é"],"$.q":[]}
JSON.GET k INDENT _ NEWLINE / SPACE ~ $.o => $[/_{/__"n":~5,/__"l":~[]/_}/]
JSON.GET k .q => -ERR Path '.q' does not exist
JSON.GET k INDENT => -ERR wrong number of arguments
JSON.GET none $ => nil
JSON.GET text => -WRONGTYPE
JSON.MGET k none text $.n => [$[1] nil nil]
JSON.MGET k k .q => [nil nil]
JSON.TYPE k => $object <> [$object]
JSON.TYPE k $.l.* => [$integer $number $string] <> [[$integer $number $string]]
JSON.TYPE none => nil <> [nil]
JSON.RESP k $.o => [[+{ $n :5 $l [+[]]]
JSON.RESP k "$['f','t','z','s']" => [$0.1 +true nil $é] <> [,0.1 +true nil $é]
JSON.RESP none => nil
JSON.OBJKEYS k => [$n $f $s $t $z $l $o]
JSON.OBJLEN k .q => nil
JSON.OBJLEN none $ => -ERR could not perform this operation on a key that doesn't exist
JSON.STRLEN k s => :2
JSON.STRLEN k n => -WRONGTYPE wrong type of path value - expected string but found integer
JSON.ARRLEN k $..l => [:3 :0]
JSON.ARRLEN k $ more => -ERR wrong number of arguments
JSON.ARRINDEX k l 2 => :-1
JSON.ARRINDEX k $..l 2.0 => [:1 :-1]
JSON.DEBUG MEMORY k $..l => [:11 :2]
JSON.DEBUG MEMORY none => :0
COMMAND GETKEYS JSON.MGET a b $ => [$a $b]
COMMAND GETKEYS JSON.MSET a $ 1 b $ 2 => [$a $b]

JSON.GET k .l.[-1] => $"x"
JSON.GET k $.l[-9223372036854775808:9223372036854775807:9223372036854775807,::0] => $[1]
JSON.GET k "$.l[?(@ <= 1 || @ > 'a')]" => $[1,"x"]
JSON.GET k $[?@==$.o].n => $[5]
JSON.GET k $[?(@==null||@==true)] => $[true,null]
JSON.GET k $..[?(@=~$.s)] => $["é"]
JSON.GET k '$.l[?(@=~"^\w$")]' => $["x"]
JSON.GET k '$[?(@=~"(?i)^É$")]' => $["é"]
JSON.GET k '$[?(@=~"(a)\1")]' => -ERR invalid JSON path at byte 15: the regular expression
JSON.GET k $.l[0 => -ERR invalid JSON path at byte 6
JSON.GET k $.l.length() => -ERR invalid JSON path
JSON.GET k '' => -ERR invalid JSON path
JSON.SET k '$["\ud800"]' 1 => -ERR invalid JSON path

JSON.SET k $ '[{"i":1,"t":["red","big"]},{"i":2,"t":["né"]},{"i":3,"t":[],"u":[1,5]}]' => +OK
JSON.GET k "$[?(@.t[*] == 'red')].i" => $[1]
JSON.GET k "$[?(@.t[*] != 'red')].i" => $[2,3]
JSON.GET k "$[?@.t[*] =~ '^b' || @.u[*] > 4].i" => $[1,3]
JSON.GET k "$[?$[2].u[*] == @.i].i" => $[1]
JSON.GET k "$[?@.i < $[0,1].i].i" => $[1]
JSON.GET k "$[?@.x == @.y].i" => $[]
JSON.GET k "$[?value(@.t[*]) == @.y].i" => $[1,3]
JSON.GET k "$ [?length(@.t [0]) == 2] .i" => $[2]
JSON.GET k "$[?length(@) == count(@..[0]) || length(@) > 2].i" => $[3]
JSON.GET k "$..[?match(@, 'r.')]" => $[]
JSON.GET k "$..[?match(@, 'n.') || search(@, 'i')]" => $["big","né"]
JSON.GET k "$[?!match(@.t[0], '(')].i" => $[1,2,3]
JSON.GET k "$[?!match(@.t[0], '\\p{Cn}')]" => -ERR the regular expression has an unsupported Unicode class
JSON.GET k "$[?search(@.t[0], '[\\P{Cn}a]')]" => -ERR the regular expression has an unsupported Unicode class
JSON.GET k "$[?@.t[0] =~ '\\p{Cn}']" => -ERR invalid JSON path
JSON.GET k "$[?@.i in [1,2]]" => -ERR invalid JSON path
JSON.GET k "$[?@.i nin [1,2]]" => -ERR invalid JSON path
JSON.GET k "$[?@.t.length() > 1]" => -ERR invalid JSON path
JSON.GET k "$[?@.t size 2]" => -ERR invalid JSON path
JSON.GET k "$[?@.i + 1 == 2]" => -ERR invalid JSON path
JSON.GET k $[0]~ => -ERR invalid JSON path
JSON.GET k "$[?length(@)]" => -ERR invalid JSON path
JSON.GET k "$[?count(1) == 1]" => -ERR invalid JSON path
JSON.GET k "$[?match(@, 'a') == true]" => -ERR invalid JSON path
JSON.DEL k "$[?(@.t[*] != 'red')]" => :2

JSON.GET k $.o~ => -ERR the JSONPath operator ~ is not supported
JSON.GET k "$[?length($.o~) > 1]" => -ERR the JSONPath operator ~ is not supported
JSON.GET k $.o.l.length() => -ERR invalid JSON path
JSON.GET k "$['o~']" => $[]
JSON.SET k $.new~ 1 => +OK
JSON.SET k "$['o~']" 2 => +OK
JSON.GET k $.o~ => $[2]

JSON.NUMPOWBY k $.o.n 3 => $[125] <> [:125]
JSON.NUMPOWBY k o.n -1 => $0.008 <> [,0.008]
JSON.SET minus $ -1 => +OK
JSON.NUMPOWBY minus $ -4611686018427387905 => $[-1.0] <> [,-1]
JSON.NUMPOWBY k $.l[1] 2000 => -ERR result is not a number
JSON.GET k FORMAT EXPAND $.o.l .s q => -ERR FORMAT argument is not supported on RESP2 <> [[[]] [$é] []]
JSON.GET k FORMAT EXPAND1 $.l $.l[*] => -ERR FORMAT <> [[$[1,2.0,"x"]] [:1 ,2 $"x"]]
JSON.GET k FORMAT STRING n => -ERR FORMAT <> $1
JSON.GET k FORMAT STRINGS n => -ERR wrong reply format
JSON.ARRPOP k FORMAT EXPAND $..l => -ERR FORMAT <> [$x nil]
JSON.ARRPOP k FORMAT EXPAND l => -ERR FORMAT <> -ERR Legacy paths
JSON.SET k format [1,2] FORMAT JSON => +OK
JSON.GET k format n => ${"format":[1,2],"n":1}
JSON.ARRPOP k format 0 => $1
JSON.MERGE k format 1 FORMAT BSON => -ERR wrong format
JSON.SET k $.q [[0.3,3.14159,2049,1e-9],0.12345] FPHA FP16 NX => +OK
JSON.GET k q => $[[0.3,3.14,2048.0,0.0],0.12345]
JSON.SET k $.q [0.1,0.123456789] FPHA FP32 => +OK
JSON.GET k q => $[0.1,0.12345679]
JSON.SET k $.q [65520] FPHA FP16 => -ERR value out of range
JSON.SET k $.q [1] FPHA FP8 => -ERR invalid FPHA type

JSON.SET k $.n 2 NX => nil
JSON.SET k $.q 2 XX => nil
JSON.SET k $.q.r 2 => nil
JSON.SET k $.q 2 NX XX => -ERR syntax error
JSON.SET k $..q 2 => -ERR wrong static path
JSON.SET k $.l[3] 2 => -ERR array index out of range
JSON.SET k $ [1,] => -ERR invalid JSON at byte 4
JSON.SET k $ 1e999 => -ERR invalid JSON
JSON.SET none $.a 1 => -ERR new objects must be created at the root
JSON.SET text $ 1 => -WRONGTYPE
EXPIREAT k 9999999999 => :1
JSON.SET k . '{"b":0, "a":[1E2,1e30,18446744073709551615,"\u00e9\/\u001f"], "b":1}' => +OK
JSON.GET k => ${"b":1,"a":[100.0,1e30,18446744073709551615,"é/\u001f"]}
JSON.DEL k $..* => :2
JSON.GET k => ${}
EXPIRETIME k => :9999999999
JSON.FORGET k => :1
EXISTS k => :0

JSON.MSET a $ 1 b $ 2 k $.n 7 text $ 3 => -WRONGTYPE
JSON.MSET a $ 1 b $ 2 k $.q.r 7 => -ERR Path '$.q.r' does not exist
JSON.MSET a $ 1 b $ => -ERR wrong number of arguments for 'json.mset'
JSON.DEBUG DRYRUN a $ 1 b $ 2 => +OK
JSON.MGET a b k $.n => [nil nil $[1]]
JSON.MSET a $ {} k n 7 a n 8 => +OK
JSON.MERGE b $ '{"n":{"x":null}}' => +OK
JSON.MGET a b k n => [$8 ${} $7]

JSON.NUMINCRBY k n 2 => $3 <> [:3]
JSON.NUMINCRBY k $.l[*] 1 => $[2,3.0,null] <> [:2 ,3 nil]
JSON.NUMINCRBY k s 1 => -ERR Path 's' does not exist <> [nil]
JSON.NUMINCRBY k n true => -ERR bad input number
JSON.NUMMULTBY k $..n 5e307 => -ERR result is not a number
JSON.NUMMULTBY k $..n 0.5 => $[1.5,2.5] <> [,1.5 ,2.5]
JSON.TOGGLE k t => $false
JSON.TOGGLE k $.t => [:1]
JSON.STRAPPEND k s 1 => -ERR the value to append is not a JSON string
JSON.ARRINSERT k $..l 1 0 => -ERR index out of bounds
JSON.ARRINSERT k l one 0 => -ERR value is not an integer
JSON.ARRPOP k $..l => [$"x" nil]
JSON.ARRAPPEND k ..l '{"a":1,"b":2}' => :1
JSON.ARRINDEX k l '{"b":2,"a":1}' => :2
JSON.ARRTRIM k $.l 1 9 => [:2]
JSON.CLEAR k $.* => :4
JSON.SET k $ '"a"' => +OK
JSON.STRAPPEND k '"b"' => :2
"""


def shown(reply):
    if reply.is_null:
        return "nil"
    if reply.kind == "*":
        return "[%s]" % " ".join(map(shown, reply.value))
    return reply.kind + (str(reply.value) if reply.kind == ":" else reply.value.decode())


def check_cases(protocol, shards, context):
    failures = []
    with context.server({"shards": shards}).connect(protocol) as client:
        for group in CASES.strip().split("\n\n"):
            client.pipeline([["FLUSHALL"], ["SET", "text", "1"], ["JSON.SET", "k", "$", DOCUMENT]])
            for line in group.splitlines():
                command, replies = line.split(" => ")
                got = shown(client.call(*shlex.split(command)))
                wanted = replies.split(" <> ")[0 if protocol == 2 else -1]
                if not (got.startswith(wanted) if wanted[0] == "-" else got == wanted):
                    failures.append("%s, got %s" % (line, got))
    assert not failures, "\n".join(failures)


@quick_among("resp2_with_1_shards")
def tests(context):
    for protocol in (2, 3):
        for shards in (1, 4):
            yield "resp%d_with_%d_shards" % (protocol, shards), functools.partial(check_cases, protocol, shards)


def test_weak_commands_across_shards(context):
    with context.server({"shards": 4}).connect() as client:
        assert client.call(*local("JSON.MSET", "a", "$", "[1]", "b", "$", "[2]")).value == b"OK"
        assert client.call(*local("JSON.MSET", "a", "$", "[3]", "b", "$", "[")).is_error
        assert client.call(*local("JSON.MGET", "a", "c", "b", "a", "[0]")).plain() == [b"1", None, b"2", b"1"]


def test_only_changes_are_reported(context):
    server = context.server({"notify-keyspace-events": "Kd"})
    idle = ["set $.n 1 NX", "del $.q", "toggle $.n", "arrpop $.o.l", "clear $.s", "arrinsert $..l 2 0"]
    changes = ["set $ " + DOCUMENT, "mset n 2", "merge n 3", "numincrby $..n 1", "nummultby n 2", "toggle t",
               "numpowby n 2",
               'strappend s "x"', "arrappend l 1", "arrinsert l 0 1", "arrpop l", "arrtrim l 0 0", "clear l",
               "del z", "del"]
    with server.connect() as client, server.connect() as subscriber:
        subscriber.call("SUBSCRIBE", "__keyspace@0__:k")
        for change in changes:
            client.pipeline([["json." + name, "k", *rest] for name, *rest in map(str.split, [*idle, change])])
            assert subscriber.read().plain()[2].decode() == "json." + change.split()[0]


def test_debug_help_names_the_subcommands(context):
    lines = context.server().call("JSON.DEBUG", "HELP").plain()
    assert {b"MEMORY", b"DRYRUN", b"HELP"} <= {line.split()[0] for line in lines}


def test_expanded_replies_have_maps_and_booleans(context):
    with context.server().connect(3) as client:
        client.call("JSON.SET", "k", "$", '{"a":{"b":true}}')
        reply = client.call("JSON.GET", "k", "FORMAT", "EXPAND")
        assert reply.raw.split() == b"*1 *1 %1 $1 a %1 $1 b #t".split()
