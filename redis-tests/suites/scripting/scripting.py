"""Scripts and functions on one node: the sandbox and its limits, storage, and several shards."""

import contextlib
import re

from testbed.clients.checked_calls import error_of
from testbed.clients.scripts import WRITE_AND_LOOP, library
from testbed.harness import info, wait_for, wait_for_no_subscribers
from testbed.marks import quick

DEADLINE_S = 60
shared = {}


def setup(context):
    context.require_capstan()
    shared["server"] = context.server()
    shared["reference"] = context.reference_server()


@contextlib.contextmanager
def limited(time_ms=600000, memory="512mb"):
    """A client of the emptied shared server, with these limits."""
    with shared["server"].connect(timeout=DEADLINE_S) as client:
        limits = ["CONFIG", "SET", "script-time-limit", time_ms, "script-memory-limit", memory]
        for reply in client.pipeline([limits, ["FLUSHALL"], ["FUNCTION", "FLUSH"]]):
            assert reply.value == b"OK", reply
        yield client


# -- the sandbox -----------------------------------------------------------------------------------------------------


@quick
def test_globals_are_exactly_the_documented_ones(context):
    expected = """ARGV KEYS _G _VERSION assert bit cjson cmsgpack collectgarbage coroutine error gcinfo getmetatable
        ipairs load loadstring math next os pairs pcall rawequal rawget rawset redis select server setmetatable string
        struct table tonumber tostring type unpack xpcall"""
    with limited() as client:
        names = client.call("EVAL", "local t = {} for name in pairs(_G) do t[#t + 1] = name end return t", 0).plain()
    assert sorted(names) == expected.encode().split()


REFUSED = {
    "\x1bLua": "bytecode",
    "assert(loadstring(string.dump(function() end)))": "bytecode",
    "local t = {string.dump(function() end)} assert(load(function() return table.remove(t) end))": "bytecode",
    "assert(loadstring((' '):rep(2^24 + 1)))": "exceeds 16 MiB",
    "loadstring('leak = 1')()": "readonly",
    "coroutine.wrap(function() loadstring('leak = 1')() end)()": "readonly",
    "rawget(_G, 'string').len = nil": "readonly",
    "getmetatable(_G).__index.leak = 1": "attempt to index",
    "collectgarbage('stop')": "invalid option",
    "unpack({}, -2^31, 2^31 - 1)": "too many results",
    "struct.size('c99999999999')": "overflow",
    "struct.unpack('bc0', '\\255')": "too short",
    "cmsgpack.unpack(('\\145'):rep(1e5))": "nested",
    "cmsgpack.unpack('\\219\\255\\255\\255\\255')": "Missing bytes",
    "local t = {('x'):rep(1e6)} for i = 1, 40 do t = {t, t} end cjson.new().encode(t)": "too large",
    "local json = cjson.new() json.encode_sparse_array(false, 0) json.encode({[2e9] = 1})": "too large",
    "local json = cjson.new() json.decode_max_depth(1e9) json.decode(('['):rep(1e6))": "nested",
    "local t = {} t[1] = t return t": "stack limit",
    "local t = {} t.map = {[t] = t} return t": "stack limit",
    "local function f() string.gsub('a', 'a', f) end f()": "stack overflow",
    "local function f() coroutine.wrap(f)() end f()": "stack overflow",
    "return " + "(" * 1000: "too many syntax levels",
    "redis.call('set', 'k', ('x'):rep(2^26 + 1))": "proto-max-bulk-len",
    "error({})": "unknown error",
}


def test_guards(context):
    with limited() as client:
        for script, error in REFUSED.items():
            assert error in error_of(client.call("EVAL", script, 0)), script
        assert client.call("EVAL", "return bit.tohex(255, -2^31)", 0).value == b"000000FF"
        assert client.call("EVAL", "return #('a'):rep(3e5):match(('a?'):rep(3e5))", 0).value == 300000
        collecting = "local t = {'error(1)'} load(function() collectgarbage() return table.remove(t) end)()"
        assert "(load):1: 1" in error_of(client.call("EVAL", collecting, 0))
        client.call("EVAL", "redis.log(redis.LOG_WARNING, 'one\\nline')", 0)
        assert "script: one line" in shared["server"].log()


ENDLESS = [
    "while true do end",
    "while true do redis.pcall('incr', 'written') end",
    "while true do pcall(function() while true do end end) end",
    "local function f() while true do end end while true do xpcall(f, f) end",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "string.find(('a'):rep(99), ('a*'):rep(30) .. 'b')",
    "local s, t = ('x'):rep(1e7), {} for i = 1, 1e5 do t[i] = s end table.sort(t)",
    "loadstring('return ' .. ('a or '):rep(1e5) .. 'a') while true do end",
    "load(math.random)",
    "table.insert({}, 1 - 2^31, 1)",
]


def test_time_limit(context):
    with limited(time_ms=100) as client:
        for script in ENDLESS:
            assert "time limit" in error_of(client.call("EVAL", "redis.call('set', 'written', 1) " + script, 0)), script
        assert "time limit" in error_of(client.call("FUNCTION", "LOAD", "#!lua name=a\nwhile true do end"))
        replies = client.pipeline([["MULTI"], ["SET", "a", 1], ["EVAL", WRITE_AND_LOOP, 0], ["SET", "b", 1], ["EXEC"]])
        assert re.match("EXECABORT .*time limit", error_of(replies[-1]))
        assert client.call("DBSIZE").value == 0


def test_the_default_limit_of_a_script_that_cannot_pause(context):
    with limited(time_ms="auto") as client:
        assert client.call("CONFIG", "GET", "script-time-limit").plain()[1] == b"15000"
        if context.deep:
            assert "limit of 5000 ms" in error_of(client.call("FUNCTION", "LOAD", "#!lua name=a\nwhile true do end"))
            assert "limit of 15000 ms" in error_of(client.call("EVAL", "while true do end", 0))


GREEDY = [
    "local s = 'x' while true do s = s .. s end",
    "local t = {} while true do pcall(function() t = {t, {}, {}} end) end",
    "local t = {} for i = 1, 1e9 do t[i] = i end",
    "string.rep('xx', 2^30)",
    "local s = ('x'):rep(1e5) s:gsub('.', s)",
    "local t = {('x'):rep(1e4)} for i = 1, 40 do t = {t, t} end return t",
    "local t = {('x'):rep(1e4)} for i = 1, 14 do t = {t, t, t} end cmsgpack.pack(t)",
    "cjson.decode('[' .. ('{},'):rep(1e6) .. '1]')",
    "local t = {} while true do t = {t, coroutine.wrap(function() coroutine.yield() end)} t[2](unpack({}, 1, 7e3)) end",
    "redis.call('sadd', 's', ('x'):rep(1e5)) redis.pcall('srandmember', 's', -1000)",
]


def test_memory_limit(context):
    with limited(memory="8mb") as client:
        counts_writes = b"jemalloc" in client.call("INFO", "memory").value
        for script in GREEDY + ["for i = 1, 200 do redis.call('setrange', i, 1e6, 'x') end"] * counts_writes:
            reply = client.call("EVAL", "redis.call('set', 'written', 1) " + script, 0)
            assert "script-memory-limit" in error_of(reply), script
        assert client.call("DBSIZE").value == 0
        for number in range(100):  # neither garbage nor compiled scripts add up
            assert client.call("EVAL", "return #'%s'" % ("x" * (200000 + number)), 0).value == 200000 + number


def test_a_restarted_script_takes_effect_once(context):
    """The function runs until it has a subscriber, which needs no key that it has locked."""
    until = """redis.call('incr', 'runs')
               while redis.call('publish', 'go', '') == 0 do for i = 1, 1e5 do end end return 1"""
    with limited(time_ms=30000) as client, shared["server"].connect() as other:
        client.call("FUNCTION", "LOAD", library("slow", until))
        for commands in ([["FCALL", "slow", 0]], [["MULTI"], ["INCR", "runs"], ["FCALL", "slow", 0], ["EXEC"]]):
            for command in [*commands, ["EXISTS", "runs"]]:
                client.send(*command)
            running = wait_for(lambda: other.call("FUNCTION", "STATS").plain()[1], "it is interrupted", DEADLINE_S)
            assert running[:4] == [b"name", b"slow", b"command", [b"FCALL", b"slow", b"0"]]
            with shared["server"].connect() as subscriber:
                subscriber.call("SUBSCRIBE", "go")
                assert [client.read() for _ in commands][-1].plain() in (1, [2, 1])
            assert client.read().value == 1
            wait_for_no_subscribers(shared["server"])
        assert client.call("GET", "runs").value == b"3"
        assert "NOTBUSY" in error_of(other.call("FUNCTION", "KILL"))


MATCH_IN_EVERY_WAY = """
local s, p = ARGV[1], ARGV[2]
local function all() local t = {} for a, b in s:gmatch(p) do t[#t + 1] = {a, b} end return t end
return {{pcall(s.find, s, p, ARGV[3])}, {pcall(s.match, s, p)}, {pcall(s.gsub, s, p, '<%1%0>')}, {pcall(all)}}
"""
PATTERN_PARTS = "a a b . . %a %d %S %z %. [ab] [^a] [a-c%d] []] [a-] * * + - ? ( ) () (.-) (a*) %1 %b() %f[%w] ^ $ % ["


def test_random_patterns_match_as_in_redis(context):
    def draw(parts, most):
        return "".join(context.random.choices(parts, k=context.random.randint(0, most)))

    with limited() as ours, shared["reference"].connect() as theirs:
        for _ in range(30000 if context.deep else 2000):
            arguments = draw("aaabb1 ().]-\0", 10), draw(PATTERN_PARTS.split(), 5), context.random.randint(-3, 4)
            got, expected = (client.call("EVAL", MATCH_IN_EVERY_WAY, 0, *arguments) for client in (ours, theirs))
            assert got.raw == expected.raw and not got.is_error, arguments


# -- the rest of the server ------------------------------------------------------------------------------------------


def test_monitor_shows_the_commands_of_a_script(context):
    with limited() as client, shared["server"].connect() as monitor:
        monitor.call("MONITOR")
        client.call("EVAL", "redis.call('get', 'k')", 0)
        lines = monitor.read().value + monitor.read().value
        assert b'"EVAL"' in lines and b'[0 lua] "get" "k"' in lines


def test_dumps_move_between_redis_and_capstan(context):
    with limited() as ours, shared["reference"].connect() as theirs:
        theirs.call("FUNCTION", "LOAD", library("long", "return #'%s'" % ("x" * 20000)))
        theirs.call("FUNCTION", "LOAD", library("short", "return 1"))
        payload = theirs.call("FUNCTION", "DUMP").value
        ours.call("FUNCTION", "LOAD", library("short", "return 2"))
        ours.call("FUNCTION", "LOAD", library("own", "return 3"))
        assert "already exists" in error_of(ours.call("FUNCTION", "RESTORE", payload))
        assert "checksum" in error_of(ours.call("FUNCTION", "RESTORE", payload[1:], "FLUSH"))
        assert ours.call("FCALL", "long", 0).is_error
        assert ours.call("FUNCTION", "RESTORE", payload, "REPLACE").value == b"OK"
        assert theirs.call("FUNCTION", "RESTORE", ours.call("FUNCTION", "DUMP").value, "FLUSH").value == b"OK"
        for client in (ours, theirs):
            assert [client.call("FCALL", name, 0).value for name in ("long", "short", "own")] == [20000, 1, 3]
        assert ours.call("FUNCTION", "RESTORE", payload, "FLUSH").value == b"OK"
        assert [entry[1] for entry in ours.call("FUNCTION", "LIST").plain()] == [b"long", b"short"]


def test_code_and_undeclared_keys_come_from_disk(context):
    server = context.server()
    body = "return {#redis.call('get', 'long'), redis.call('hget', 'h', 777)} --[[%s]]" % ("x" * 200000)
    server.call("SET", "long", "x" * 300000)
    server.call("EVAL", "for i = 1, 2000 do redis.call('hset', 'h', i, -i) end", 0)
    sha = server.call("SCRIPT", "LOAD", body).value
    server.call("FUNCTION", "LOAD", library("read", body))
    for restart in (server.crash, server.restart):
        restart()
        assert server.call("EVALSHA", sha, 0).plain() == server.call("FCALL", "read", 0).plain() == [300000, b"-777"]
    memory = info(server, "memory")
    assert memory["number_of_cached_scripts"] == "2" and int(memory["used_memory_lua"]) > 0
    server.call("SCRIPT", "FLUSH")
    server.call("FUNCTION", "DELETE", "read")
    server.crash()
    assert "NOSCRIPT" in error_of(server.call("EVALSHA", sha, 0))
    assert server.call("FUNCTION", "LIST").plain() == []


def test_several_shards(context):
    server = context.server({"shards": "4", "io-threads": "2"})
    with server.connect() as client:
        sha = client.call("SCRIPT", "LOAD", "return redis.call('incr', ARGV[1])").value
        assert client.call("FUNCTION", "LOAD", library("read", "return redis.call('get', keys[1])")).value == b"read"
        for key in "abcd":  # one in each shard
            assert client.call("EVALSHA", sha, 1, key, "{%s}n" % key).value == 1
            assert client.call("FCALL", "read", 1, "{%s}n" % key).value == b"1"
        assert client.call("EVALSHA", sha, 1, "a", "b").value == 1
        assert client.call("EVAL", "return redis.call('dbsize')", 2, "a", "b").value == 5
        own_sha = "return redis.sha1hex(ARGV[1])"
        evaluated = client.call("EVAL", own_sha, 0, own_sha).value
        wait_for(lambda: client.call("SCRIPT", "EXISTS", sha, evaluated).plain() == [1, 1], "every shard has both")
        assert len(client.call("FUNCTION", "LIST").value) == 1
        client.send("EVAL", "while true do end", 1, "a")
        wait_for(lambda: server.call("SCRIPT", "KILL").value == b"OK", "one shard has a script to kill", DEADLINE_S)
        assert "killed" in error_of(client.read())
