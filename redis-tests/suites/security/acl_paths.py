"""The whole command table against ACL rules, through every path by which a command can arrive.

The one shard has a single replica. So the second node forwards at every level, and the first runs commands in place."""

import contextlib
import functools
import tempfile

from compare.recording import recorded_commands
from compare.versions import IN_OTHER_CATEGORIES, in_older_words, is_newer
from testbed.backup.backup_commands import back_up, restore
from testbed.backup.backup_tools import address, attempt
from testbed.clients.http_client import http_server, openapi
from testbed.cluster import CALM, fields
from testbed.harness import command_names, wait_for
from testbed.marks import quick_among
from testbed.resp import encode
from testbed.security.acl_users import basic, login, ok

CALL = "return redis.pcall(unpack(ARGV))"
LIBRARY = "#!lua name=walk\nredis.register_function('call', function(_, words) return redis.pcall(unpack(words)) end)"
SCRIPT_DENIED = b"-ERR The user executing the script can't "
NOT_QUEUED = ("multi", "exec", "discard", "watch")
# These reach keys that they do not name.
ALL_KEYS = ("sync", "rdb.scan", "rdb.import", "capstan|promote",
            *("changefeed|" + name for name in "apply attach erase read status subscribe".split()))

shared = {}


class Command:
    def __init__(self, entry, server):
        self.name, self.flags = entry[0].decode(), {flag.decode() for flag in entry[2]}
        self.categories = {category.decode() for category in entry[6]}
        self.has_keys = any("not_key" not in fields(keys)["flags"] for keys in entry[8])
        assert entry[3] == 0 or entry[8], self.name + " does not say how it uses its keys"
        # "1" serves as a key, a channel and a number of keys.
        self.line = self.name.split("|")
        self.line += ["1"] * (abs(entry[1]) - len(self.line) + ("no_mandatory_keys" in self.flags))
        if self.name in ("xread", "xreadgroup"):
            self.line[-3] = "STREAMS"
        if self.name == "xreadgroup":
            self.line[1] = "GROUP"
        if self.name == "migrate":
            self.line[1:3] = server.host, server.port
        if self.name == "pfmerge":
            self.line.append("1")  # without a source, Redis 7.0 checks no key
        self.scriptable = not self.flags & {"noscript", "admin"}
        self.queueable = "no_multi" not in self.flags and self.name not in NOT_QUEUED


def command_table(server):
    with server.connect() as client:
        entries = client.call("COMMAND", "INFO", *sorted(command_names(client))).plain()
    return [Command(entry, server) for entry in entries
            if (not entry[9] or entry[1] == -1) and b"no_auth" not in entry[2]]


def setup(context):
    cluster = context.elastic_cluster(2, {**CALM, "io-threads": 2}, "replicas 1", shards=1)
    for name in cluster.members:
        cluster.retry(name, "FUNCTION", "LOAD", "REPLACE", LIBRARY)
    shared.update(cluster=cluster, commands=command_table(cluster["n1"]))
    assert len(shared["commands"]) > 340


def set_rules(name, rules):
    shared["cluster"].retry(name, "ACL", "SETUSER", "walker", "reset", "on", ">secret", *rules.split())


def expect(client, lines, beginning):
    replies = client.pipeline(lines)
    wrong = [(line, reply.raw) for line, reply in zip(lines, replies) if not reply.raw.startswith(beginning)]
    assert lines and not wrong, wrong[:10]


def walk_directly(client, commands, error):
    for prefix in ([], *(["CONSISTENCY", level] for level in ("STRONG", "EVENTUAL", "LOCAL"))):
        expect(client, [prefix + command.line for command in commands], error)
    expect(client, [each.line + ["CONSISTENCY", "LOCAL"] for each in commands if each.name != "command"], error)
    ok(client, "MULTI")
    expect(client, [command.line for command in commands], error)
    assert client.call("EXEC").raw.startswith(b"-EXECABORT")


def walk_scripts(client, lines):
    for caller in (["EVAL", CALL, 0], ["CONSISTENCY", "LOCAL", "EVAL", CALL, 0], ["FCALL", "call", 0]):
        expect(client, [caller + line for line in lines], SCRIPT_DENIED)
    expect(client, [["EVAL", "return redis.acl_check_cmd(unpack(ARGV))", 0] + line for line in lines], b"$-1")
    replies = client.pipeline([["MULTI"], *(["EVAL", CALL, 0] + line for line in lines), ["EXEC"]])[-1]
    assert replies.raw.count(SCRIPT_DENIED) == len(lines)


def walk(name, rules, is_denied, error, context):
    commands = [command for command in shared["commands"] if is_denied(command)]
    queued = [command.line for command in commands if command.queueable]
    set_rules(name, "+@all ~* &*")
    with login(shared["cluster"][name], "walker") as client:
        ok(client, "MULTI")
        expect(client, queued, b"+QUEUED")
        set_rules(name, rules)
        assert client.call("EXEC").raw.count(b"-NOPERM ACLs rules changed") == len(queued)
        walk_directly(client, commands, b"-NOPERM this user has no permissions to " + error)
        walk_scripts(client, [command.line for command in commands if command.scriptable])


@quick_among("commands_through_n1")
def tests(context):
    carriers = ("multi", "exec", "eval", "fcall")
    with_channels = ("publish", "spublish", "subscribe", "ssubscribe", "psubscribe")
    walks = {
        "commands": ("~* &* +" + " +".join(carriers), lambda each: each.name not in carriers, b"run"),
        "keys": ("+@all ~own:* &*", lambda each: each.has_keys or each.name in ALL_KEYS, b"access"),
        "channels": ("+@all ~* &own:*", lambda each: each.name in with_channels, b"access one of the channels"),
    }
    for title, arguments in walks.items():
        for name in ("n1", "n2"):
            yield "%s_through_%s" % (title, name), functools.partial(walk, name, *arguments)


def test_permitted_commands_pass_on_every_worker(context):
    for name, server in shared["cluster"].members.items():
        set_rules(name, "+eval (+set +get ~own:*)")
        for _ in range(12):
            with login(server, "walker") as client:
                for prefix in ([], ["CONSISTENCY", "LOCAL"], ["EVAL", CALL, 0]):
                    replies = client.pipeline([prefix + ["SET", key, name] for key in ("own:1", "other", "own:2")])
                    assert [reply.is_error for reply in replies] == [False, True, False], prefix
            with server.connect() as client:
                assert client.pipeline([("AUTH", "walker", "secret"), ("GET", "other")])[1].raw.startswith(b"-NOPERM")
        assert server.call("MGET", "own:2", "other").plain() == [name.encode(), None]


def test_verdicts_equal_those_of_redis(context):
    servers = context.server(), context.reference_server()
    recorded = recorded_commands("")
    names = recorded.keys() - {"sync"} - (IN_OTHER_CATEGORIES if is_newer(servers[1]) else set())
    lines = [command.line for command in shared["commands"] if command.name in names]
    lines += [line[:at] + ["2"] + line[at + 1:] for line in lines for at in range(1, len(line))
              if line[at] == "1" and line.count("1") > 1 and line[0] in ("copy", "rename", "lmove", "smove", "bitop")]
    rules = ["+@all " + keys for keys in ("", "%R~1", "%W~1", "~1 %R~2 &1", "~1 %W~2")]
    rules += sorted({"~* &* +" + category.decode() for row in recorded.values() for category in row.info.plain()[6]})
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(server.connect()) for server in servers]
        for rule in rules:
            for client in clients:
                ok(client, "ACL SETUSER u reset " + rule)
            verdicts = [client.pipeline([["ACL", "DRYRUN", "u"] + line for line in lines]) for client in clients]
            differing = [(line, a.raw, b.raw) for line, a, b in zip(lines, *verdicts)
                         if (a.kind, a.value) != (b.kind, in_older_words(servers[1], b.value))]
            assert not differing, (rule, differing)


def test_commands_on_keys_count_as_reads_or_writes(context):
    covering = {"@read", "@write", "@admin", "@scripting", "@transaction"}
    assert not [each.name for each in shared["commands"] if each.has_keys and not each.categories & covering]


def test_every_http_route(context):
    server, api = http_server(context, {"shards": 4, "user": [
        "default off ; nothing on >secret ~* ; app on >secret +@all ~own:* ; single on >secret +@all -multi ~*"]})
    batch = {"operations": [{"type": "PUT", "key": key, "value": "v"} for key in ("own:1", "own:2", "other")]}
    bodies = {"PUT /kv/other": "v", "PUT /siblings/other": {"context": "x", "value": "v"}, "POST /batch": batch,
              "POST /command": {"command": ["GET", "other"]}}
    lines = ["%s %s" % (method.upper(), path.replace("{key}", "other"))
             for path, item in openapi()["paths"].items() for method in item if method != "parameters"]
    for line in set(lines) - {"GET /health", "GET /ready"}:
        api.expect(401, line, bodies.get(line))
        api.expect(401, line, bodies.get(line), basic("app", "wrong"))
        assert api.expect(403, line, bodies.get(line), basic("nothing"))["code"] == "NOPERM"
        api.expect(403 if line.endswith(("other", "batch", "command")) else 200, line, bodies.get(line), basic("app"))
    api.expect(403, "POST /batch", batch, basic("single"))
    api.expect(404, "GET /kv/own:1", None, basic("app"))
    api.expect(200, "PUT /kv/own:1", "v", basic("app"))
    api.expect(200, "GET /")
    api.expect(401, "GET /openapi.yaml")
    api.expect(200, "GET /openapi.yaml", None, basic("nothing"))
    api.expect(200, "GET /ready")
    with login(server, "app") as client:
        ok(client, "ACL SETUSER default on nopass")
    api.expect(403, "GET /kv/own:1")
    api.expect(200, "GET /kv/own:1", None, basic("app"))


def test_probes_need_no_login_while_settings_change(context):
    server, api = http_server(context, {"io-threads": 1, "user": ["default off ; admin on >secret +@all"]})
    with login(server, "admin") as admin:
        for _ in range(10):
            admin.send_raw(encode("CONFIG", "SET", "timeout", 0) * 50)
            api.expect(200, "GET /ready")
            assert not any(admin.read().is_error for _ in range(50))


def test_the_admin_tool_reports_missing_permissions(context):
    set_rules("n1", "+@all -capstan|moves")
    server = shared["cluster"]["n1"]
    walker = ("-h", server.host, "-p", server.port, "--user", "walker", "-a", "secret")
    assert "NOPERM" in attempt(context, *walker, "status")["error"]
    wait_for(lambda: "was accepted" in attempt(context, *walker, "rebalance")["error"], "it is accepted", 60, 0.5)


def test_backups_need_all_keys_and_carry_no_users(context):
    source, target = context.server(), context.server()
    ok(source, "SET k v")
    ok(source, "ACL SETUSER some on >secret +@all ~[^k]*")
    ok(source, "ACL SETUSER backup on >secret %R~* +changefeed +capstan|nodes +info")
    ok(target, "ACL SETUSER restore on >secret ~* +changefeed +capstan|nodes +capstan|promote +info +dbsize +select")
    with tempfile.TemporaryDirectory() as place:
        refused = attempt(context, "backup", "--from", address(source), "--to", place, "--user", "some", "-a", "secret")
        assert "NOPERM" in refused["error"]
        back_up(context, source, place, "--user", "backup", "-a", "secret")
        restore(context, place, target, "--user", "restore", "-a", "secret")
    assert target.call("GET", "k").value == b"v" and target.call("ACL", "USERS").plain() == [b"default", b"restore"]
    assert b"no permissions" in source.call(*"ACL DRYRUN backup CHANGEFEED APPLY k state".split()).value
