"""A command costs what it touches. Costs are ratios of CPU time and of bytes read, which load hardly changes."""

import contextlib
import functools
import json
import tempfile

from testbed.backup.backup_commands import archive, restore
from testbed.backup.backup_tools import moment, run_all, wait_archived
from testbed.checkers.cpu_cost import assert_flat, cpu_s
from testbed.cluster import CALM, local
from testbed.harness import wait_for
from testbed.marks import quick_among
from testbed.resp import encode
from testbed.workloads.populations import POPULATIONS, Site

SET_BITS = "for _, bit in ipairs(ARGV) do redis.call('SETBIT', KEYS[1], bit, 1) end"
RUN_ALL = "for _, command in ipairs(cjson.decode(ARGV[1])) do redis.call(unpack(command)) end"
REPEATED_COMMANDS = {
    "flushdb": lambda n: [("SELECT", 0), ("SET", n, 1), ("SELECT", 1), ("SET", n, 1), ("FLUSHDB",)],
    "writes_after_flushdb": lambda n: [("SET", n, 1) if n else ("FLUSHDB",)],
    "dbsize": lambda n: [("SET", n, 1), ("DBSIZE",)],
    "randomkey": lambda n: [("SET", n, 1), ("DEL", n), ("RANDOMKEY",)],
    "copy": lambda n: [("SET", n, 1), ("COPY", n, "copy%d" % n)],
    "setrange": lambda n: [("SETRANGE", "long", n * 20, "x")],
}


def at_level(level, commands):
    return [("CONSISTENCY", level, "TIMEOUT", 60000, *command) for command in commands]


@quick_among("repeated_flushdb")
def tests(context):
    for name, case in REPEATED_COMMANDS.items():
        yield "repeated_" + name, functools.partial(costs_the_same_each_time, case)
    for name, population in POPULATIONS.items():
        yield "many_" + name.replace("-", "_"), functools.partial(stays_flat, population)


def stays_flat(population, context):
    context.require_capstan()
    largest = population.size if context.deep else population.size // 2
    sites = {}
    with contextlib.ExitStack() as stack:
        for size in largest // 100, largest:
            server = context.server({"io-threads": "1", **population.directives})
            sites[size] = server, stack.enter_context(contextlib.closing(Site(server.host, server.port)))
            population.grow(sites[size][1], range(size))

        def cost(size):
            server, site = sites[size]
            return cpu_s([server], site.run, case, size, 20)

        for case in population.cases:
            assert_flat(cost, *sites, case)


def test_small_changes_of_a_long_string(context):
    cluster = context.cluster(directives=CALM)
    node, sizes = cluster.nodes[0], (12_000, 12_000_000)
    run_all(node, at_level("STRONG", [("SETRANGE", size, size - 1, "x") for size in sizes]))
    for each in cluster.nodes:
        wait_for(lambda: each.call(*local("STRLEN", sizes[1])).value == sizes[1], "the string is replicated", 120)

    def commands(size):
        bit = context.random.randrange(size * 8 - 16)
        yield from [("SETBIT", size, bit, 1), ("EVAL", SET_BITS, 1, size, bit // 9, bit + 1), ("STRLEN", size)]
        yield from [("EXPIRE", size, 9000), ("BITPOS", size, 0), ("GETRANGE", size, bit // 8, bit // 8 + 1)]
        if splices:
            yield from [("APPEND", size, "x"), ("BITFIELD", size, "INCRBY", "u8", 0, 1, "INCRBY", "u8", bit, 1)]

    def cost(size):
        return cpu_s(cluster.nodes, run_all, node, at_level(level, [c for _ in range(10) for c in commands(size)]))

    for level, splices in ("STRONG", True), ("LOCAL", False), ("STRONG", False):
        assert_flat(cost, *sizes, level)


def test_long_bitmaps_survive_crashes_and_backups(context):
    cluster = context.cluster(directives=CALM)
    first, expected = cluster.nodes[0], {key: bytearray(200_000) for key in ("plain", "patched", "weak")}

    def set_bits(node, level, key):
        bits = [1_599_999, *context.random.sample(range(1_600_000), 20)]
        run_all(node, at_level(level, [("EVAL", SET_BITS, 1, key, *bits)]))
        for bit in bits:
            expected[key][bit // 8] |= 0x80 >> bit % 8

    def check(*nodes):
        for node in nodes:
            wait_for(lambda: node.call(*local("MGET", *expected)).plain() == list(expected.values()), "all bits", 120)

    with tempfile.TemporaryDirectory() as place:
        with archive(context, first, place) as archiver:
            wait_archived(context, archiver, place)
            for node in cluster.nodes:
                for level, key in ("STRONG", "plain"), ("STRONG", "patched"), ("LOCAL", "patched"), ("LOCAL", "weak"):
                    set_bits(node, level, key)
                node.call("SAVE")
                check(*cluster.nodes)
            end = moment()
            wait_archived(context, archiver, place)
        target = context.server()
        assert restore(context, place, target, "--until", end)["ok"]
    cluster.kill_all()
    cluster.start()
    check(target, *cluster.nodes)
    for key in list(expected):
        run_all(first, [("COPY", key, "copy of " + key, "REPLACE")])
        expected["copy of " + key] = expected[key]
    check(*cluster.nodes)


def test_long_transactions_take_linear_time(context):
    server = context.server()
    cases = {
        "SPOP": lambda n: [("SADD", "k", "a%d" % n, "b%d" % n), ("SPOP", "k")],
        "SSCAN": lambda n: [("SADD", "k", "a%d" % n), ("SSCAN", "k", 0, "MATCH", "none")],
        "SCAN": lambda n: [("SET", n, 1), ("SCAN", 0, "MATCH", "none", "COUNT", 1)],
    }

    def cost(count):
        with server.connect(timeout=300) as client:
            commands = [("FLUSHALL",), ("MULTI",), *(command for n in range(count) for command in case(n)), ("EXEC",)]
            client.send("CLIENT", "REPLY", "OFF")
            data = b"".join(encode(*command) for command in commands)
            used = cpu_s([server], lambda: (client.send_raw(data), client.call("CLIENT", "REPLY", "ON")))
            assert count in (client.call("DBSIZE").value, client.call("SCARD", "k").value)
        return used / count

    for name, case in cases.items():
        assert_flat(cost, 1000, 50_000, name)


def costs_the_same_each_time(case, context):
    """A script suspends its write set after each call to another shard than that of its key."""
    context.require_capstan()

    def cost(count):
        commands = [[str(word) for word in command] for n in range(count) for command in case(n)]
        run_all(server, [("FLUSHALL",), ("SETRANGE", "long", 500_000, "x")])
        script = [("EVAL", RUN_ALL, 1, "b", json.dumps(commands))]
        return cpu_s([server], run_all, server, script if in_script else [("MULTI",), *commands, ("EXEC",)]) / count

    for shards in (1, 4):
        server = context.server({"shards": shards, "strong-timeout": 120_000, "script-time-limit": 120_000})
        for in_script in (False, True):
            assert_flat(cost, 500, 20_000, "a command with %d shards" % shards)
