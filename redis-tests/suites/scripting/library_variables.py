"""An attempt of an FCALL that is abandoned leaves no trace in its library's local variables."""

from testbed.backup.backup_tools import run_all
from testbed.load import Load
from testbed.marks import quick
from testbed.storage.cold_data import KEYS, QUIET, fill, make_cold, restart

LIBRARY = """#!lua name=state
local calls, last, ballast, seen = 0, {}, {}, setmetatable({}, {__index = function() return false end})
for n = 1, %d do ballast[n] = n end

-- Appends the previous call's argument to KEYS[1]. ARGV[2] is a key to read.
redis.register_function('shift', function(keys, args)
  local previous = last.value
  calls, last.value = calls + 1 + 0 * #ballast, args[1]
  redis.call('GET', args[2])
  if previous then redis.call('RPUSH', keys[1], previous) end
  return calls
end)

-- Counts each ARGV[1] once in KEYS[1], and runs the command in the other arguments.
redis.register_function('once', function(keys, args)
  if seen[args[1]] then return 0 end
  seen[args[1]] = true
  redis.call(unpack(args, 2))
  return redis.call('INCR', keys[1]) + 0 * #ballast
end)

redis.register_function('calls', function() return calls end)

redis.register_function('spin', function()
  calls = calls + 1
  while true do end
end)
"""
CALLS = 40


def load_library(server, ballast=0):
    run_all(server, [("FUNCTION", "LOAD", "REPLACE", LIBRARY % ballast)])


@quick
def test_calls_on_cold_keys(context):
    """With the ballast, the variables are too large for a checkpoint."""
    context.require_capstan()
    server = context.server(QUIET)
    fill(server)
    for ballast, in_multi in (0, False), (0, True), (5000, False), (5000, True):
        restart(server)
        load_library(server, ballast)
        make_cold(server)
        log = f"log:{ballast}:{in_multi}"
        with server.connect() as client:
            for number in range(CALLS):
                call = ("FCALL", "shift", 1, log, number, 300 + number * (KEYS // CALLS - 10))
                replies = client.pipeline([("MULTI",), call, ("EXEC",)] if in_multi else [call])
                assert replies[-1].plain() == ([number + 1] if in_multi else number + 1), (ballast, replies[-1])
        assert server.call("LRANGE", log, 0, -1).plain() == [b"%d" % number for number in range(CALLS - 1)]


def test_a_call_that_becomes_a_transaction_or_is_stopped(context):
    context.require_capstan()
    server = context.server({"shards": 2, "io-threads": 1, "script-time-limit": 100})
    load_library(server)
    assert run_all(server, [("FCALL", "shift", 1, "{a}log", n, "{a}") for n in range(3)]) == [1, 2, 3]
    assert server.call("FCALL", "shift", 1, "{a}log", 3, "{b}").value == 1, "a transaction has its own variables"
    assert server.call("FCALL", "calls", 0).value == 3
    assert b"time limit" in server.call("FCALL", "spin", 0).value
    assert server.call("FCALL", "calls", 0).value == 3
    assert server.call("FCALL", "shift", 1, "{a}log", 4, "{b}").value == 2


def test_calls_that_conflict_over_locks(context):
    """The clients' calls take their locks in opposite orders, alone and in runs, so many attempts are aborted."""
    context.require_capstan()
    server = context.server({"shards": 2, "io-threads": 2})
    for ballast in 0, 5000:
        load_library(server, ballast)
        run_all(server, [("DEL", "{a}count"), ("DEL", "{b}count")])

        def call_many(name, own, other):
            with server.connect() as client:
                for first in range(0, CALLS, 8):
                    calls = [("FCALL", "once", 1, (own, other)[n % 2] + "count", f"{name}:{n}", "STRLEN",
                              (other if name % 2 else (own, other)[n % 2]) + "count") for n in range(first, first + 8)]
                    replies = client.pipeline(calls)
                    assert all(not reply.is_error and reply.value > 0 for reply in replies), list(map(str, replies))

        load = Load()
        for name, tags in enumerate([("{a}", "{b}")] * 2 + [("{b}", "{a}")] * 2):
            load.thread(call_many, name, *tags)
        with load:
            pass
        assert sum(map(int, server.call("MGET", "{a}count", "{b}count").plain())) == 4 * CALLS
