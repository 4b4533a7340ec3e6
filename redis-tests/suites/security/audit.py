"""The log names who has run administrative and destructive commands, and who has failed to log in."""

import base64
import json
import re
import tempfile

from testbed.backup.backup_commands import back_up, restore
from testbed.clients.http_client import http_server
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import wait_for
from testbed.marks import quick

IO_THREADS = 2

FLUSHING_SCRIPT = ["EVAL", "return redis.call('flushdb')", 0]


def audit(server):
    return re.findall(r" info: audit: (?!.*outcome result=)(.*)", server.log())


def outcomes(server):
    return re.findall(r' info: audit: outcome result=(\S+) user="\w+" \S+ db=\d+ "(\w+)"', server.log())


def login(client, user):
    """Returns the client as the log names it."""
    assert client.call("AUTH", user, "hunter2").value == b"OK"
    return 'user="%s" address=%s' % (user, re.search(r" addr=(\S+)", client.call("CLIENT", "INFO").value.decode())[1])


@quick
def test_commands_on_every_path(context):
    context.require_capstan()
    for shards in (1, 4):
        server = context.server({"loglevel": "warning", "shards": shards, "io-threads": 4})
        server.call("ACL", "SETUSER", "root", "on", ">hunter2", "~*", "&*", "+@all")
        server.call("ACL", "SETUSER", "app", "on", ">hunter2", "~*", "+@all", "-@dangerous")
        with server.connect() as client, server.connect() as limited:
            root, app = login(client, "root"), login(limited, "app")
            limited.call(*FLUSHING_SCRIPT)
            limited.call("FLUSHALL")
            for command in (["CONFIG", "GET", "port"], ["SLOWLOG", "GET"], ["ACL", "LOG"], ["DEL", "k"], ["MULTI"],
                            ["FLUSHALL"], ["DISCARD"], local("FLUSHALL"), ["MULTI"], ["SELECT", 2], ["FLUSHDB"],
                            ["EXEC"], ["SWAPDB", 0, 1], ["CONFIG", "SET", "masterauth", "hunter2"],
                            ["CLIENT", "KILL", 'a"\nb'], FLUSHING_SCRIPT):
                client.call(*command)
            wait_for(lambda: audit(server)[-1].startswith("script"), "the script is audited")
            client.send("SHUTDOWN")
            server.wait_exit()
        assert audit(server)[2:] == [
            'denied %s "flushdb"' % app,
            'denied %s db=0 "FLUSHALL"' % app, 'command %s db=0 "FLUSHALL"' % root, 'command %s db=2 "FLUSHDB"' % root,
            'command %s db=2 "SWAPDB" "0" "1"' % root,
            'command %s db=2 "CONFIG" "SET" "masterauth" "(redacted)"' % root,
            'command %s db=2 "CLIENT" "KILL" "a\\"\\nb"' % root, 'script %s db=2 "flushdb"' % root,
            'command %s db=2 "SHUTDOWN"' % root]
        assert '"SETUSER" "root"' in audit(server)[0] and "hunter2" not in server.log()


def test_the_node_of_the_client_logs_a_command(context):
    cluster = context.cluster(3, CALM)
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    with follower.connect() as client:
        number = client.pipeline([["CLIENT", "ID"], ["FLUSHALL"], FLUSHING_SCRIPT])[0].value
    assert [node for node in cluster.nodes if '"FLUSHALL"' in node.log()] == [follower]
    assert audit(leader)[-1] == 'script user="default" address=client:%d@%s db=0 "flushdb"' % (number, follower.name)
    assert outcomes(follower)[-1] == ("ok", "FLUSHALL")
    follower.call("ACL", "SETUSER", "root", "on", ">hunter2", "~*", "&*", "+@all")
    with follower.connect() as client:
        login(client, "root")
        client.pipeline([FLUSHING_SCRIPT, ["MULTI"], FLUSHING_SCRIPT, ["EXEC"]])
    assert [line.split()[1] for line in audit(leader)[-2:]] == ['user="root"'] * 2


def test_every_command_has_its_outcome(context):
    context.require_capstan()
    for shards in (1, 4):
        server = context.server({"shards": shards, "io-threads": 2})
        with server.connect() as client:
            for line in ("FLUSHALL", "FLUSHDB x", "CONFIG SET no such", "BGSAVE x", "MULTI", "MGET a b", "SWAPDB 0 99",
                         "FLUSHDB", "EXEC", "WATCH a", "SET a 1", "MULTI", "FLUSHALL", "EXEC"):
                client.call(*line.split())
        assert outcomes(server) == [("ok", "FLUSHALL"), ("ERR", "FLUSHDB"), ("ERR", "CONFIG"), ("ERR", "BGSAVE"),
                                    ("ERR", "SWAPDB"), ("ok", "FLUSHDB"), ("aborted", "FLUSHALL")]


def test_a_backup_and_a_restore_are_logged_without_their_data(context):
    context.require_capstan()
    source, target = context.server({"shards": 4}), context.server()
    source.call("SET", "k", "private")
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        assert restore(context, place, target)["ok"]
    assert [line.split()[0] for line in audit(source) if "reader=" in line] == ["feed-start", "feed-stop"]
    assert [line.split()[0] for line in audit(source) if '"last backup"' in line] == ["command"]
    assert '"CHANGEFEED" "ATTACH"' in audit(target)[0] and "private" not in target.log()


def test_failed_logins(context):
    server, api = http_server(context, {"requirepass": "right", "log-format": "json"})
    server.call("AUTH", "hunter2")
    server.call("HELLO", 3, "AUTH", "a\r\n" + "b" * 1000, "hunter2")
    api.expect(401, "GET /kv/k", headers={"Authorization": "Basic " + base64.b64encode(b"web:hunter2").decode()})
    messages = "\n".join(json.loads(line)["message"] for line in server.log().splitlines())
    users = re.findall(r'^audit: failed-login user="(.*)" address=127.0.0.1:\d+$', messages, re.M)
    assert users == ["default", "a\\r\\n" + "b" * 125, "web"] and "hunter2" not in messages


def test_a_flood_is_counted_and_hides_nothing_else(context):
    context.require_capstan()
    server = context.server()
    with server.connect() as client:
        client.pipeline([["AUTH", "nobody", "x"], ["SLOWLOG", "RESET"]] * 2000 + [["FLUSHALL"]])
    assert '"FLUSHALL"' in server.log()
    wait_for(lambda: sum(int(line.split()[1]) if line.startswith("omitted") else 1 for line in audit(server)) == 4001,
             "every event is logged or counted", DEADLINE_S, 0.1)
    assert len(audit(server)) < 500
