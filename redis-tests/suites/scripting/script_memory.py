"""No script exhausts a node of 256 MiB, alone or with others. The kernel enforces that limit."""

import concurrent.futures

from testbed.clients.checked_calls import error_of
from testbed.clients.http_client import Api
from testbed.harness import free_port
from testbed.machines.small_nodes import MIB, SmallNodes, fill_cache, memory_figure
from testbed.marks import quick
from testbed.nodes.conflicts import make_siblings

SMALL_SEGMENTS = False
TIMEOUT_S = 180
PATIENT = {"script-time-limit": 120_000, "strong-timeout": 60_000}
EIGHT_WORKERS = {**PATIENT, "io-threads": 8, "shards": 8}

ENDLESS_ARRAY = "local t = {} for i = 1, 1e9 do t[i] = i end"
ENDLESS_STRINGS = "local t, s = {}, ('x'):rep(1e5) for i = 1, 1e9 do t[i] = i .. s end"
# It leaves too little room for another copy of `s`.
NEARLY_FULL = "local s = ('x'):rep(83e6) local t, part = {}, s:sub(1, 1e5) for i = 1, 820 do t[i] = i .. part end "
GREEDY = [
    ENDLESS_ARRAY,
    "local t = {} while true do pcall(function() for i = #t + 1, 1e9 do t[i] = i end end) end",
    "coroutine.wrap(function() %s end)()" % ENDLESS_ARRAY,
    "local function f(...) f(...) end f(unpack({}, 1, 7000))",
    "local s = 'x' while true do s = s .. s end",
    "cjson.encode(('\\0'):rep(40e6))",
    "error(('x'):rep(80e6))",
    "redis.error_reply(('x'):rep(83e6))",
    NEARLY_FULL + "s:gsub('^x', s)",
    NEARLY_FULL + "cmsgpack.pack(s)",
    NEARLY_FULL + "struct.pack('s', s)",
    NEARLY_FULL + "load(function() return s end)",
    NEARLY_FULL + "return {ok = s}",
]
SLOW_AND_GREEDY = [
    "local t = {} for i = 1, 1e9 do t[i + 0.5] = i end",
    "local t = {} while true do t = {t, {}, {}} end",
    "local t = {} for i = 1, 1e9 do t[i] = coroutine.create(function() end) end",
    "local t, s = {}, ('x'):rep(1e6) for i = 1, 1000 do t[i] = s end table.concat(t)",
    "local t = {('x'):rep(1e4)} for i = 1, 40 do t = {t, t} end return t",
    "cjson.decode('[' .. ('{},'):rep(2.3e6) .. '1]')",
    "cmsgpack.unpack('\\221\\127\\0\\0\\0' .. ('\\144'):rep(2e7))",
    "redis.call('set', 's', ('x'):rep(1e7)) local t = {} for i = 1, 99 do t[i] = i .. redis.call('get', 's') end",
]


def assert_too_large(reply, script=""):
    assert reply.is_error and "request too large" in error_of(reply), (script, str(reply))


def together(node, commands):
    """Sends each command on a connection of its own."""
    def run(command):
        with node.connect(timeout=TIMEOUT_S) as client:
            return client.call(*command)

    with concurrent.futures.ThreadPoolExecutor(len(commands)) as pool:
        return list(pool.map(run, commands))


def holding(mib):
    """A script that holds so much memory for a while, and counts its runs in its key."""
    return ("local t, s = {}, ('x'):rep(1e5) for i = 1, %d do t[i] = i .. s end for i = 1, 5e6 do end "
            "return redis.call('incr', KEYS[1])" % (mib * MIB // 115_000))


@quick
def test_a_greedy_script_gets_an_error(context):
    with SmallNodes(context, enforced=True) as small, small.single(PATIENT).connect(timeout=TIMEOUT_S) as client:
        for script in GREEDY + SLOW_AND_GREEDY * context.deep:
            assert_too_large(client.call("EVAL", "redis.call('set', 'written', 1) " + script, 0), script)
        assert_too_large(client.call("FUNCTION", "LOAD", "#!lua name=greedy\n" + ENDLESS_ARRAY))
        assert client.call("DBSIZE").value == 0
        assert client.call("EVAL", NEARLY_FULL + "return #t", 0).value == 820


def test_the_limit_stops_the_stack_of_a_resumed_coroutine(context):
    """Lua grows that stack outside a protected call."""
    script = ("local function f(n, ...) if n > 0 then f(n - 1, ...) return end coroutine.yield() end local t = {} "
              "for i = 1, 1e9 do t[i] = coroutine.create(f) coroutine.resume(t[i], 0) "
              "coroutine.resume(t[i], unpack({}, 1, 7000)) end")
    context.require_capstan()
    with context.server({"script-memory-limit": "8mb"}).connect() as client:
        for each in (script, "coroutine.wrap(function() %s end)()" % script):
            assert "script-memory-limit" in error_of(client.call("EVAL", each, 0))
        assert client.call("EVAL", "return 1", 0).value == 1


def test_a_full_cache_gives_way_to_a_long_script(context):
    with SmallNodes(context, enforced=True) as small:
        node = small.single(PATIENT)
        fill_cache(node)
        script = "local began = os.clock() while os.clock() < began + 0.1 do end return #('x'):rep(83e6)"
        assert together(node, [["EVAL", script, 0]])[0].value == 83_000_000


def test_the_scripts_of_all_workers_take_turns(context):
    with SmallNodes(context, enforced=True) as small:
        node = small.single(EIGHT_WORKERS)
        commands = [["EVAL", holding(70), 1, "key%d" % number] for number in range(10)]
        commands += [["EVAL", holding(70), 2, "first%d" % number, "second%d" % number] for number in range(3)]
        replies = together(node, commands + [["EVAL", ENDLESS_STRINGS, 1, number] for number in range(3)])
        assert [reply.value for reply in replies[:len(commands)]] == [1] * len(commands)
        for reply in replies[len(commands):]:
            assert_too_large(reply)


def test_large_replies_to_the_scripts_of_all_workers(context):
    context.require_deep()
    script = ("local began = os.clock() while os.clock() < began + ARGV[1] do end "
              "return #redis.call('srandmember', KEYS[1], -280)")
    keys = ["set%d" % number for number in range(12)]
    with SmallNodes(context, enforced=True) as small:
        node = small.single(EIGHT_WORKERS)
        for key in keys:
            node.call("SADD", key, b"m" * 100_000)
        for seconds in (0, 0.06):  # the longer scripts pause
            replies = [reply.value for reply in together(node, [["EVAL", script, 1, key, seconds] for key in keys])]
            assert replies == [280] * len(keys), replies


def test_a_cluster_keeps_its_leaders(context):
    with SmallNodes(context, enforced=True) as small:
        follower = small.cluster({**PATIENT, "io-threads": 4, "shards": 4, "stall-timeout": 30_000})[-1]
        for level in ("STRONG", "EVENTUAL"):
            prefix = ["CONSISTENCY", level, "TIMEOUT", 60_000, "EVAL"]
            greedy, *others = together(follower, [[*prefix, ENDLESS_ARRAY, 0]]
                                       + [[*prefix, holding(70), 1, level + str(number)] for number in range(5)])
            assert_too_large(greedy)
            assert [reply.value for reply in others] == [1] * 5


def test_the_descriptions_of_functions_are_counted(context):
    code = ("#!lua name=library%d\nlocal text = ('x'):rep(1e6) for i = 1, 40 do "
            "redis.register_function{function_name = 'f%d_' .. i, callback = function() return 1 end, "
            "description = text} end")
    with SmallNodes(context, enforced=True) as small:
        node = small.single({**PATIENT, "shards": 1})
        for number in range(8):
            assert node.call("FUNCTION", "LOAD", code % (number, number)).value == b"library%d" % number
        assert node.call("FCALL", "f0_1", 0).value == 1


def test_resolvers_on_all_workers(context):
    resolver = "local t, s = {}, ('x'):rep(1e5) for i = 1, 1e9 do t[i] = i .. s end"
    directives = {**PATIENT, "io-threads": 4, "shards": 4, "resolve": '* lua "%s"' % resolver}
    with SmallNodes(context, enforced=True) as small:
        node, *_ = small.cluster({**directives, "stall-timeout": 30_000})
        node.kill()
        node.directives["http-port"] = free_port()
        node.start()
        keys = ["key%d" % number for number in range(8)]
        Api(node).eventually(200, "GET /ready")
        for key in keys:
            make_siblings(Api(node), key)
        for reply in together(node, [["CONSISTENCY", "LOCAL", "TIMEOUT", 60_000, "GET", key] for key in keys]):
            assert error_of(reply).startswith("CONFLICT")
        assert memory_figure(node, "scripts_memory_used") < 16 * MIB
