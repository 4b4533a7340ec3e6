"""Commands on the server that depend on another worker or node."""

import contextlib
import itertools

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


def test_debug_object_works_on_a_follower(context):
    cluster = context.cluster(3, {"enable-debug-command": "yes"})
    assert cluster.nodes[0].call("SET", "k", "v").value == b"OK"
    for node in cluster.nodes:
        assert b"encoding:embstr" in node.call("DEBUG", "OBJECT", "k").value
