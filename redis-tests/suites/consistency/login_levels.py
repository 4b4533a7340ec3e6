"""The ACL rule `consistency=` gives a user's connections a default level."""

import base64
import contextlib
import os
import pathlib

import redis

from testbed.backup.backup_commands import back_up, restore
from testbed.backup.key_files import key_file, new_key
from testbed.clients.command_text import run, send
from testbed.clients.http_client import Api, http_cluster
from testbed.clients.levels import EVERYTHING, level_of, rule_of, runs_at, set_level
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import error_word
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.programs import output

STALL_TIMEOUT = 0

LOGINS = {"views": "local", "profiles": "eventual,w=1,r=1", "orders": "strong"}
SCRIPT = "EVAL \"return redis.call('incr', KEYS[1])\""
shared = {}


def setup(context):
    patterns = "strong ; lock:* strong ; cart:* eventual ; cache:* local"
    cluster = http_cluster(context, 3, {"shards": 4, "io-threads": 2, "consistency": patterns})
    cluster.place_leaders()
    for name, level in LOGINS.items():
        set_level(cluster.nodes, name, level)
    shared.update(cluster=cluster)


def login(node, user):
    client = node.connect()
    run(client, f"AUTH {user} secret")
    return client


def basic(user):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:secret".encode()).decode()}


def expect_levels(*cases):
    """Each case has a user, commands, and the level of the last command."""
    for node in shared["cluster"].nodes:
        for user, lines, level in cases:
            operation = lines.split(";")[-1].split()[0].lower()
            with login(node, user) as client, runs_at(node, level, operation, (user, lines)):
                run(client, lines)


@quick
def test_the_rule(context):
    server = context.server()
    with server.connect() as client:
        line = run(client, "ACL SETUSER u CONSISTENCY=Eventual,W=1,R=all,Timeout=100,MAXAGE=5,Session; ACL LIST")[1]
        rule = rule_of(server, "u")
        assert set(rule.split(",")) == {"eventual", "w=1", "r=all", "timeout=100", "maxage=5", "session"}
        assert f"consistency={rule}" in line.decode().split()
        assert run(client, "ACL GETUSER u")[-2] == b"consistency"
        wrong = ("", "locl", "w=1", "local,w", "local,w=x", "local,x=1", "local,strong", "strong,once=a", "local w=1")
        for word in [f"consistency={level}" for level in wrong] + ["(+get consistency=local)", "(resetconsistency)"]:
            assert client.call("ACL", "SETUSER", "u", "on", word).is_error, word
        assert run(client, "ACL LIST")[1] == line
        for removal in ("resetconsistency", "reset"):
            assert run(client, "ACL SETUSER u consistency=local; ACL GETUSER u")[-1] == b"local"
            assert b"consistency" not in run(client, f"ACL SETUSER u {removal}; ACL GETUSER u")


def test_the_command_and_the_connection_win(context):
    expect_levels(("views", "INCR a", "local"),
                  ("profiles", "GET a", "eventual"),
                  ("views", "GET a CONSISTENCY STRONG", "strong"),
                  ("orders", "GET lock:a CONSISTENCY LOCAL", "local"),
                  ("views", "CONSISTENCY STRONG; INCR a", "strong"),
                  ("orders", "CONSISTENCY LOCAL; INCR lock:a", "local"),
                  ("views", "CONSISTENCY STRONG; CONSISTENCY RESET; INCR a", "local"),
                  ("orders", "READONLY; GET a", "local"),
                  ("profiles", "READONLY; INCR a", "eventual"),
                  ("views", "RESET; INCR a", "strong"),
                  ("views", "GET a; HELLO 3 AUTH profiles secret; INCR a", "eventual"))


def test_the_stronger_of_login_and_pattern_wins(context):
    expect_levels(("views", "INCR lock:a", "strong"),
                  ("views", "INCR cart:a", "eventual"),
                  ("profiles", "INCR cache:a", "eventual"),
                  ("orders", "INCR cache:a", "strong"),
                  ("views", "MSET a 1 b 1 cache:c 1", "local"),
                  ("views", "MSET a 1 b 1 lock:c 1", "strong"),
                  ("views", "DBSIZE", "local"))


def test_transactions_and_scripts(context):
    expect_levels(("views", "MULTI; INCR a; EXEC", "local"),
                  ("views", "MULTI; INCR a; INCR lock:{a}; EXEC", "strong"),
                  ("views", "CONSISTENCY STRONG MULTI; INCR a; EXEC", "strong"),
                  ("views", "WATCH {w}1; MULTI; INCR w; EXEC", "local"),
                  ("views", "WATCH lock:{w}; MULTI; INCR w; EXEC", "strong"),
                  ("views", "WATCH lock:{w}; WATCH {w}1; MULTI; INCR w; EXEC", "strong"),
                  ("views", "WATCH lock:{w}; UNWATCH; MULTI; INCR w; EXEC", "local"),
                  ("orders", "WATCH cache:{w}1; MULTI; INCR cache:{w}; EXEC", "strong"),
                  ("views", SCRIPT + " 1 a", "local"),
                  ("views", SCRIPT + " 2 a lock:{a}", "strong"))


def test_a_watched_lock_has_one_winner(context):
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(login(node, "views")) for node in shared["cluster"].nodes]
        for client in clients:
            run(client, "WATCH lock:w; MULTI; INCR lock:w; INCR winners")
        for client in clients:
            client.send("EXEC")
        assert [result for client in clients if (result := client.read().plain())] == [[1, 1]]


def test_the_options_of_login_and_pattern(context):
    """A single node cannot meet W 2 or R 2, so an error shows that the option applies."""
    server = context.server({"consistency": "strong w=2 ; s:* strong ; e:* eventual r=2 ; l:* local r=2"})
    set_level([server], "plain", "eventual")
    set_level([server], "careful", "eventual,w=2")
    for user, key, failures in (("plain", "k", [False, False]), ("careful", "k", [True, False]),
                                ("careful", "s:k", [False, False]), ("careful", "e:k", [True, True]),
                                ("careful", "l:k", [True, False])):
        with login(server, user) as client:
            replies = send(client, f"SET {key} 1; GET {key}")
            assert [error_word(reply) == "NOREPLICAS" for reply in replies] == failures, (user, key, replies)


def test_blocking_commands_need_strong(context):
    with login(shared["cluster"]["n1"], "views") as client:
        assert b"STRONG" in client.call("BLPOP", "queue", 0.01).raw
        assert run(client, "BLPOP lock:queue 0.01; CONSISTENCY STRONG BLPOP queue 0.01") is None


def test_open_connections_follow_a_change(context):
    nodes = shared["cluster"].nodes
    set_level(nodes, "changing", "local")
    with login(nodes[2], "changing") as one, login(nodes[2], "changing") as other:
        assert level_of(one) == "LOCAL"
        set_level(nodes, "changing", "eventual,w=1")
        wait_for(lambda: level_of(one) == level_of(other) == "EVENTUAL", "both have the new level")
        with runs_at(nodes[2], "eventual", "incr"):
            run(one, "INCR a")
        assert run(other, "CONSISTENCY LOCAL; CLIENT INFO").endswith(b" consistency=local node=n3\n")
        assert run(one, "CLIENT LIST").count(b" consistency=eventual node=n3\n") == 1
        run(one, "ACL SETUSER changing resetconsistency")
        assert (level_of(one), level_of(other)) == ("STRONG", "LOCAL")


def test_http(context):
    node = shared["cluster"]["n1"]
    for body, operation, level in (({"command": ["INCR", "a"]}, "incr", "local"),
                                   ({"command": ["INCR", "lock:a"]}, "incr", "strong"),
                                   ({"command": ["INCR", "a"], "consistency": "eventual"}, "incr", "eventual"),
                                   ({"command": ["INCR", "a"], "timeout": "30s"}, "incr", "local"),
                                   ({"commands": [["INCR", "a"]], "atomic": True}, "exec", "local")):
        with runs_at(node, level, operation, body):
            Api(node).expect(200, "POST /command", body, basic("views"))
    for target, level in (("a", "local"), ("a?r=1", "local"), ("lock:a?r=1", "strong")):
        with runs_at(node, level, "get", target):
            Api(node).expect(200, "GET /kv/" + target, None, basic("views"))


def test_a_url_chooses_the_level_across_reconnects(context):
    install_node_packages()
    node = shared["cluster"]["n1"]
    url = f"redis://views:secret@{node.host}:{node.port}"
    with runs_at(node, "local", "incr"):
        assert output("node", os.path.join(NODE, "login_levels.mjs"), url, timeout=60).split() == ["local"] * 8
    with redis.Redis.from_url(url) as client, runs_at(node, "local", "incrby"):
        for _ in range(2):
            client.incr("views")
            assert client.client_info()["consistency"] == "local"
            client.connection_pool.disconnect()


def test_files_and_backups_keep_the_rule(context):
    for save in ("CONFIG REWRITE", "ACL SAVE"):
        server = context.server(start=False)
        path = pathlib.Path(server.root, "users")
        path.write_text(f"user u {EVERYTHING} consistency=local,session\n")
        if save == "ACL SAVE":
            server.directives["aclfile"] = path
        else:
            server.config_file = str(path)
        assert rule_of(server.start(), "u") == "local,session"
        with server.connect() as client:
            run(client, "ACL SETUSER u consistency=eventual,w=1;" + save)
        assert "consistency=eventual,w=1" in path.read_text() and rule_of(server.crash(), "u") == "eventual,w=1"
    place, key = os.path.join(server.root, "backups"), key_file(server, "key", new_key(context))
    back_up(context, server, place, *key)
    target = shared["cluster"]["n1"]
    assert restore(context, place, target, "--users", "--no-data", *key)["ok"]
    assert rule_of(target, "u") == "eventual,w=1"


def test_a_node_that_restarts_cut_off_serves_weak_logins(context):
    """This test comes last, because it moves leaders."""
    cluster = shared["cluster"]
    node = cluster["n3"]
    cluster.isolate(node)
    node.restart()
    for count, user in enumerate(("views", "profiles"), 1):
        with login(node, user) as client:
            assert [reply.value for reply in client.pipeline([("INCR", key) for key in range(20)])] == [count] * 20
            assert run(client, f"WATCH c{count}; MULTI; INCR c{count}; EXEC; {SCRIPT} 1 c{count}") == 2
        Api(node).expect(200, "PUT /kv/page", "v", basic(user))
    with login(node, "views") as client:
        run(client, "CONFIG SET strong-timeout 100")
        assert error_word(client.call("SET", "lock:cut", 1)) == "CLUSTERDOWN"
    cluster.heal()
