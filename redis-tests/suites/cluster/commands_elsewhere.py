"""Commands on the server that depend on another worker or node."""

import collections
import concurrent.futures
import contextlib
import itertools
import re

from testbed.marks import quick

IO_THREADS = 2


@quick
def test_monitor_sees_the_next_command_of_any_worker(context):
    context.require_capstan()
    server = context.server({"io-threads": 2})
    for _ in range(100):
        with server.connect() as monitor, server.connect() as client:
            client.call("PING")
            assert monitor.call("MONITOR").value == b"OK"
            for words in (["MULTI"], ["SET", "k", "v"], ["ExEc"]):
                client.call(*words)
            lines = [monitor.read().value.split(b"] ")[1] for _ in range(3)]
            assert lines == [b'"MULTI"', b'"SET" "k" "v"', b'"ExEc"'], lines


def test_monitor_keeps_the_order_of_scripts_and_of_all_workers(context):
    context.require_capstan()
    server = context.server({"io-threads": 4})
    script = "return redis.call('incr', KEYS[1])"
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(server.connect()) for _ in range(8)]
        monitors = [stack.enter_context(server.connect()) for _ in range(4)]
        assert all(monitor.call("MONITOR").value == b"OK" for monitor in monitors)
        for number, client in enumerate(clients * 10):
            client.pipeline([("EVAL", script, 1, number), ("EVAL", script, 1, number), ("GET", number)])
        expected = [(name, b'"%d"' % number) for number in range(80)
                    for name in (b'"EVAL"', b'"incr"', b'"EVAL"', b'"incr"', b'"GET"')]
        for monitor in monitors:
            lines = [monitor.read().value.split(b"] ", 1)[1].split() for _ in expected]
            assert [(words[0], words[-1]) for words in lines] == expected


def test_monitor_shows_the_calls_of_a_script_in_a_transaction_behind_it(context):
    """The hash tags are in different shards. PING runs on the connection, after the other commands."""
    context.require_capstan()
    script = "return redis.call('incr', KEYS[1])"
    for settings in {"io-threads": 1}, {"io-threads": 4, "shards": 1}, {"io-threads": 2, "shards": 4}:
        server = context.server(settings)
        for other, between in itertools.product(["{a}2", "{b}2"], [("GET", "{a}1"), ("PING",)]):
            with server.connect() as monitor, server.connect() as client:
                assert monitor.call("MONITOR").value == b"OK"
                client.pipeline([("MULTI",), ("EVAL", "return 1", 0), ("EVAL", script, 1, "{a}1"), between,
                                 ("EVAL", script, 1, other), ("DEL", other), ("EXEC",), ("EVAL", script, 1, other)])
                expected = ["MULTI", "EVAL", "EVAL", "incr", between[0], "EVAL", "incr", "DEL", "EXEC", "EVAL", "incr"]
                assert [monitor.read().value.split(b'"')[1].decode() for _ in expected] == expected, (settings, other)


def test_monitor_keeps_the_order_in_transactions_that_commit_together(context):
    context.require_capstan()
    server = context.server({"shards": 4})
    script = "redis.call('select', 2) redis.call('set', KEYS[1], ARGV[1]) redis.call('del', KEYS[2], ARGV[1])"

    def send(number):
        with server.connect() as client:
            for tag in (f"<{number}.{turn}>" for turn in range(20)):
                client.pipeline([("MULTI",), ("SET", "c", tag), ("EVAL", script, 2, "a", "b", tag), ("SET", "d", tag),
                                 ("EXEC",)])

    with server.connect() as monitor, concurrent.futures.ThreadPoolExecutor(4) as pool:
        assert monitor.call("MONITOR").value == b"OK"
        list(pool.map(send, range(4)))
        server.call("ECHO", "end")
        shown = collections.defaultdict(list)
        while b'"ECHO"' not in (line := monitor.read().value):
            assert b' lua] ' not in line or b"[2 lua]" in line
            for tag in re.findall(rb"<.*>", line):
                shown[tag].append(line.split(b'"')[1])
    assert list(shown.values()) == [[b"SET", b"EVAL", b"set", b"del", b"SET"]] * 80


def test_debug_object_works_on_a_follower(context):
    cluster = context.cluster(3, {"enable-debug-command": "yes"})
    assert cluster.nodes[0].call("SET", "k", "v").value == b"OK"
    for node in cluster.nodes:
        assert b"encoding:embstr" in node.call("DEBUG", "OBJECT", "k").value
