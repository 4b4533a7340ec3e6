"""capstan-admin against real nodes."""

import json

from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.project.admin_tool import admin, report, until_ok

STALL_TIMEOUT = 0


@quick
def test_passwords_and_errors(context):
    server = context.server({"requirepass": "two words"})
    assert report(context, server, "status")["error"].startswith("NOAUTH")
    assert report(context, server, "-a", "wrong", "status")["error"].startswith("WRONGPASS")
    assert "single node" in admin(context, server, "status", password="two words").stdout
    assert "3 of 3 checks passed" in admin(context, server, "--user", "default", "-a", "two words", "self-test").stdout
    assert "no replicas" in report(context, server, "-a", "two words", "repair")["error"]
    for arguments in ([], ["dance"], ["leave"], ["repair", "x"], ["status", "--force"]):
        assert admin(context, server, *arguments).returncode == 2, arguments
    server.port = free_port()
    assert "cannot connect" in report(context, server, "status")["error"]


def test_call_sends_its_words_unchanged(context):
    server = context.server()
    words = ["-@dangerous", "[1,2]", "", "--", "--json", "-p", "list", "two words"]
    assert admin(context, server, "call", "RPUSH", "status", *words).stdout == "8\n"
    assert admin(context, server, "call", "LRANGE", "status", "0", "-1").stdout.splitlines() == words
    assert admin(context, server, "call", "ECHO", "a\r\n\x1b[2J").stdout == "a\n\\x1b[2J\n"
    assert json.loads(admin(context, server, "--json", "call", "MGET", "missing").stdout)["reply"] == [None]
    assert "proto\n3\n" in admin(context, server, "call", "HELLO", "3").stdout
    refused = admin(context, server, "call", "GET", "status")
    assert refused.returncode == 1 and "WRONGTYPE" in refused.stderr
    for arguments in [], ["-a", "secret", "PING"]:
        misused = admin(context, server, "call", *arguments)
        assert misused.returncode == 2 and "secret" not in misused.stderr


def test_status_self_test_and_repair(context):
    cluster = context.cluster(3, {**CALM, "shards": "2", "enable-debug-command": "yes", "anti-entropy-interval": "0"})
    first, _, last = cluster.nodes
    status = until_ok(context, first, "status")
    assert [node["name"] for node in status["nodes"]] == ["n1", "n2", "n3"] and len(status["shards"]) == 2
    assert [sorted(shard["voters"]) for shard in status["shards"]] == [["n1", "n2", "n3"]] * 2
    assert len(until_ok(context, first, "self-test")["checks"]) == 9
    cluster.insist(first, "SET", "k", "v")
    cluster.wait_converged()
    assert not last.call("DEBUG", "DIVERGE", "k").is_error
    assert [shard["shard"] for shard in until_ok(context, first, "repair")["shards"]] == [0, 1]
    cluster.wait_converged()
    last.kill()
    wait_for(lambda: "node n3 has failed" in admin(context, first, "status").stdout, "n3 has failed", DEADLINE_S)
    assert not report(context, first, "self-test")["ok"]
    assert not report(context, first, "repair", "0")["ok"]


def test_key_on_every_replica(context):
    cluster = context.cluster(3, CALM)
    first = cluster.nodes[0]
    cluster.insist(first, "SET", "k", b"\x1b\xff")
    cluster.wait_converged()
    replicas = until_ok(context, first, "key", "k")["replicas"]
    assert [replica["siblings"][0]["value"] for replica in replicas] == [{"hex": "1bff"}] * 3
    assert "\\x1b\\xff" in admin(context, first, "key", "k").stdout
    cluster.insist(first, "SET", "month", "März 三月 \x9b\u202e".encode())
    assert r"März 三月 \xc2\x9b\xe2\x80\xae" in admin(context, first, "key", "month").stdout
    cluster.insist(first, "JSON.SET", "j", "$", '{"a":1}')
    assert "(an object)" in admin(context, first, "key", "j").stdout
    assert until_ok(context, first, "key", "-n", "1", "k")["replicas"][0]["type"] == "none"
    cluster.nodes[2].kill()
    assert "Not all replicas answered" in admin(context, first, "key", "k").stdout


def test_rebalance_and_leave_through_the_leaving_node(context):
    cluster = context.cluster(4, {**CALM, "shards": "4"}, replicas=3)
    first, *_, last = cluster.nodes
    cluster.insist(first, "SET", "k", "v")
    for node in cluster.nodes:
        until_ok(context, node, "status")
    assert until_ok(context, last, "rebalance")["finished"]
    assert not report(context, first, "leave", "nobody")["ok"]
    until_ok(context, last, "leave", last.name)
    wait_for(lambda: len(report(context, first, "status")["nodes"]) == 3, "n1 knows that n4 has left", DEADLINE_S)
    assert cluster.insist(first, "GET", "k").value == b"v"
