"""rename-command closes every way to a command."""

from testbed.clients.http_client import Api
from testbed.harness import free_port
from testbed.marks import quick
from testbed.project.config_files import check, unstarted


def start(context, renamings):
    lines = "".join('rename-command %s "%s"\n' % each for each in renamings.items())
    server, _ = unstarted(context, lines.encode())
    server.directives["http-port"] = free_port()
    return server.start(), Api(server)


@quick
def test_no_way_leads_to_a_disabled_command(context):
    server, api = start(context, {"CONFIG": "", "slowlog": "", "FLUSHALL": ""})
    server.call("SET", "k", "v")
    for command in (["CONFIG", "SET", "timeout", "1"], ["CAPSTAN", "CONFIG", "SET", "timeout", "1"],
                    ["capstan", "config", "get", "*"], ["CAPSTAN", "", "GET", "*"], ["CAPSTAN", "SLOWLOG"],
                    ["FLUSHALL"]):
        with server.connect() as client:
            replies = [client.call(*command), client.call("CONSISTENCY", "LOCAL", *command),
                       client.pipeline([["MULTI"], command, ["EXEC"]])[1],
                       client.call("EVAL", "return redis.call(unpack(ARGV))", 0, *command)]
        assert all(reply.is_error and b"unknown" in reply.value.lower() for reply in replies), replies
        for body in ({"command": command}, {"commands": [command], "atomic": True}):
            assert "unknown" in api.expect(400, "POST /command", body)["error"], body
    assert server.call("DBSIZE").value == 1


def test_routes_do_not_bypass_it(context):
    server, api = start(context, dict.fromkeys(["KV.DELETE", "SELECT", "WATCH"], ""))
    server.call("SET", "k", "v")
    for line, body in (("DELETE /kv/k", None), ("POST /batch", {"operations": [{"type": "DELETE", "key": "k"}]}),
                       ("POST /command", {"command": ["DEL", "k"], "db": 1})):
        response = api.send(line, body)
        assert response.status != 200 and server.call("EXISTS", "k").value == 1, (line, response)


def test_the_cluster_wide_forms_take_the_new_name(context):
    cluster = context.cluster(directives={"rename-command": ["CONFIG", "cfg", ";", "SLOWLOG", "slow"]})
    node = cluster.wait_for_leader()
    assert b"unknown subcommand" in node.call("CAPSTAN", "CONFIG", "SET", "timeout", 500).value
    assert cluster.insist(node, "CAPSTAN", "CFG", "SET", "timeout", 600).value == b"OK"
    assert node.call("CAPSTAN", "cfg", "GET", "timeout").plain() == [b"timeout", b"600"]
    assert not node.call("CAPSTAN", "slow").is_error
    assert node.call("CAPSTAN", "cfg", "SET", "requirepass", "hunter2").is_error
    assert '"SET" "timeout" "600"' in node.log() and "hunter2" not in node.log()


def test_a_line_that_would_protect_nothing_stops_the_start(context):
    context.require_capstan()
    for name, new_name, cause in (("FLUSHAL", "", "no such command"), ("config|set", "", "ACL rule"),
                                  ("CONFIG SET", "", "ACL rule"), ("CONFIG", "nodes", "the new name is taken")):
        result = check(context, "--rename-command", name, new_name)
        assert result.returncode == 1 and cause in result.stderr, result
    assert check(context, *["--rename-command", "KEYS", ""] * 2, "--rename-command", "PSYNC", "").returncode == 0
