"""Commands on the server that depend on another worker or node."""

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


def test_debug_object_works_on_a_follower(context):
    cluster = context.cluster(3, {"enable-debug-command": "yes"})
    assert cluster.nodes[0].call("SET", "k", "v").value == b"OK"
    for node in cluster.nodes:
        assert b"encoding:embstr" in node.call("DEBUG", "OBJECT", "k").value
