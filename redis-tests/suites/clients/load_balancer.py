"""With `command-scope cluster`, a client may reach any node for CONFIG SET and the CLIENT commands."""

import contextlib
import os

from testbed.clients.client_lists import named_clients, rows
from testbed.clients.client_ports import REDIRECT, connect
from testbed.clients.command_text import do, run, send
from testbed.clients.http_client import Api
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import CALM, DEADLINE_S, error_word, local
from testbed.harness import free_port, info, wait_for
from testbed.marks import quick
from testbed.monitoring.admin_status import ANY_DISK
from testbed.monitoring.surveys import survey
from testbed.nodes.settings import settings, wait_for_setting
from testbed.programs import output
from testbed.project.admin_tool import until_ok

STALL_TIMEOUT = 0

NAMES = ["n1", "n2", "n3"]
shared = {}


def setup(context):
    directives = {**CALM, **ANY_DISK, "shards": 4, "io-threads": 2, "command-scope": "cluster"}
    cluster = context.cluster(3, directives, start=False)
    for node in cluster.nodes:
        node.directives.update({REDIRECT: free_port(), "http-port": free_port()})
    cluster.start().place_leaders()
    shared.update(cluster=cluster, nodes=cluster.nodes)


def nodes_in(text):
    return sorted(row["node"] for row in rows(text))


@quick
def test_a_listener_at_another_node_hears_expiries(context):
    first, _, third = nodes = shared["nodes"]
    with third.connect() as listener:
        do(first, "CONFIG SET notify-keyspace-events Egx")
        wait_for_setting(nodes, "notify-keyspace-events", "gxE")
        listener.call("SUBSCRIBE", "__keyevent@0__:expired")
        do(first, ";".join(f"SET {key} v PX 1" for key in range(12)))
        assert sorted(int(listener.read().plain()[2]) for _ in range(12)) == list(range(12))
    do(third, "CONFIG SET notify-keyspace-events ''")
    wait_for_setting(nodes, "notify-keyspace-events", "")


def test_shared_settings_and_a_nodes_own(context):
    nodes = shared["nodes"]
    line = "CONFIG SET maxmemory 1gb maxclients 321 MAXMEMORY-POLICY allkeys-lru; CONFIG GET maxmemory"
    assert do(nodes[0], line)[1] == b"1073741824"
    wait_for_setting(nodes, "maxmemory", "1073741824")
    wait_for_setting(nodes, "maxmemory-policy", "allkeys-lru")
    for pairs in ("maxclients 322 maxmemory-policy nonsense", "maxmemory 2gb maxclients x", "maxmemory 2gb shards 9"):
        assert error_word(nodes[0].call("CONFIG", "SET", *pairs.split())) == "ERR", pairs
    assert settings(nodes, "maxmemory") == ["1073741824"] * 3
    assert [value == "321" for value in settings(nodes, "maxclients")] == [True, False, False]
    for pair in ("maxclients 5", "loglevel debug", "requirepass x", "tls-auth-clients no", "cache-memory 1gb"):
        assert nodes[0].call("CAPSTAN", "CONFIG", "SET", *pair.split()).is_error, pair


def test_the_size_of_a_shared_value_is_limited(context):
    for command in (["CONFIG"], ["CAPSTAN", "CONFIG"]):
        reply = shared["nodes"][0].call(*command, "SET", "consistency", "k" * (64 << 10) + " local")
        assert reply.value == b"ERR a value may have at most 64 KiB"
    assert settings(shared["nodes"], "consistency") == ["strong"] * 3


def test_a_setting_with_several_parts_keeps_the_others(context):
    nodes, name = shared["nodes"], "client-output-buffer-limit"
    value = do(nodes[0], f"CONFIG SET {name} 'pubsub 7777777 0 0'; CONFIG SET {name} 'normal 8888888 0 0';"
               f"CONFIG GET {name}")[1].decode()
    assert "7777777" in value and "8888888" in value
    wait_for_setting(nodes, name, value)
    assert b"7777777" in nodes[0].call("CAPSTAN", "CONFIG", "GET", name).raw


def test_http(context):
    nodes = shared["nodes"]
    with named_clients(nodes, "web"):
        commands = [["CONFIG", "SET", "slowlog-max-len", 71], ["CLIENT", "LIST", "NAME", "web"]]
        results = Api(nodes[0]).expect(200, "POST /command", {"commands": commands})["results"]
        assert nodes_in(results[1]["result"].encode()) == NAMES
    wait_for_setting(nodes, "slowlog-max-len", "71")


def test_transactions(context):
    nodes = shared["nodes"]
    with named_clients(nodes, "multi") as clients:
        results = run(clients[0], "MULTI; CONFIG SET slowlog-max-len 72; CLIENT LIST NAME multi; EXEC")
        assert results[0] == b"OK" and nodes_in(results[1]) == NAMES, results
    wait_for_setting(nodes, "slowlog-max-len", "72")


def test_client_ids_name_their_node(context):
    ids = {row["name"]: row["id"] for row in shared["cluster"].map("n1")["nodes"]}
    for node in shared["nodes"]:
        numbers = {do(node, "CLIENT ID") for _ in range(4)}
        assert len(numbers) == 4 and {number % 10000 for number in numbers} == {ids[node.name]}
    assert do(context.server(), "CLIENT ID") < 10000


def test_tracking_redirects_within_a_node_only(context):
    first, second, _ = shared["nodes"]
    with first.connect() as target, first.connect() as near, second.connect() as far:
        line = "CLIENT TRACKING ON REDIRECT %d" % run(target, "CLIENT ID")
        target.call("SUBSCRIBE", "__redis__:invalidate")
        assert b"does not exist on this node" in send(far, line)[0].raw
        run(near, line + "; GET cached")
        run(far, "SET cached v")
        assert target.read().plain()[2] == [b"cached"]


def test_list_and_kill(context):
    with named_clients(shared["nodes"] * 3, "app") as (me, *others):
        assert nodes_in(run(me, "CLIENT LIST NAME app")) == sorted(NAMES * 3)
        assert nodes_in(run(me, "CLIENT LIST NAME app NODE n2")) == ["n2"] * 3
        assert nodes_in(run(me, "CLIENT LIST NOT-NODE n2 NAME app")) == ["n1"] * 3 + ["n3"] * 3
        assert [reply.kind for reply in send(me, "HELLO 3; CLIENT LIST; CLIENT LIST TYPE x; PING")] == list("%=-+")
        number, address = run(others[0], "CLIENT ID"), rows(run(others[1], "CLIENT INFO"))[0]["addr"]
        assert nodes_in(run(me, f"CLIENT LIST ID {number}")) == ["n2"]
        assert run(me, f"CLIENT KILL ID {number}") == 1 and others[0].is_closed()
        assert run(me, f"CLIENT KILL {address}") == b"OK" and others[1].is_closed()
        assert b"No such client" in me.call("CLIENT", "KILL", address).raw
        assert run(me, "CLIENT KILL NAME app NODE n3") == 2
        assert run(me, "CLIENT KILL NAME app") == 4 and all(client.is_closed() for client in others)
        assert run(me, "CLIENT KILL NAME app SKIPME no") == 1 and me.is_closed()


def test_unblock_and_pause(context):
    first = shared["nodes"][0]
    with named_clients(shared["nodes"], "waiting") as clients:
        for client in clients:
            number = run(client, "CLIENT ID")
            client.send("BLPOP", "jobs", 0)
            wait_for(lambda: do(first, f"CLIENT UNBLOCK {number} ERROR") == 1, "the client is unblocked")
            assert error_word(client.read()) == "UNBLOCKED"
        do(first, "CLIENT PAUSE 60000 WRITE")
        for client in clients:
            client.send(*local("INCR", "paused"))
        seen = [do(node, "CONSISTENCY EVENTUAL R ALL GET paused") for node in shared["nodes"]]
        do(shared["nodes"][2], "CLIENT UNPAUSE")
        assert seen == [None] * 3 and not any(client.read().is_error for client in clients)


def test_bullmq_finds_all_workers(context):
    install_node_packages()
    addresses = [f"{node.host}:{node.port}" for node in shared["nodes"]]
    assert output("node", os.path.join(NODE, "bullmq_workers.mjs"), *addresses, timeout=60).split() == ["3"] * 3


def test_tools_that_ask_every_node_count_once(context):
    nodes = shared["nodes"]
    with named_clients(nodes, "counted"), connect(nodes[0], REDIRECT) as redirected:
        assert nodes_in(run(redirected, "CLIENT LIST NAME counted")) == ["n1"]
        assert nodes_in(do(nodes[1], "CLIENT SETNAME redis_exporter; CLIENT LIST NAME counted")) == ["n2"]
        wait_for(lambda: info(nodes[2], "clients")["connected_clients"] == "2", "INFO counts one node's clients")
        do(nodes[1], "CONFIG SET acllog-max-len 50")
        wait_for_setting(nodes, "acllog-max-len", "50")
        run(redirected, "CONFIG SET acllog-max-len 51")
        assert settings(nodes, "acllog-max-len") == ["51", "50", "50"]
    assert do(nodes[0], "CONFIG SET acllog-max-len 50; CONFIG GET acllog-max-len")[1] == b"50"


def test_requirepass_reaches_all_nodes(context):
    nodes = shared["nodes"]
    with nodes[0].connect() as client:
        run(client, "CONFIG SET requirepass hunter2")
        try:
            wait_for(lambda: all(error_word(node.call("PING")) == "NOAUTH" for node in nodes), "all ask for it")
            for node in nodes:
                assert "hunter2" not in str(do(node, "AUTH hunter2; CAPSTAN CONFIG GET *")) + node.log()
        finally:
            run(client, "CONFIG SET requirepass ''")
    wait_for(lambda: not any(node.call("PING").is_error for node in nodes), "no node asks for a password")


def test_a_retired_password_does_not_come_back(context):
    nodes = shared["nodes"]
    with nodes[0].connect() as first, nodes[1].connect() as second:
        run(second, "PING")
        run(first, "CONFIG SET requirepass old")
        run(second, "CONFIG SET requirepass new")
        run(second, "CONFIG SET requirepass ''")
    wait_for(lambda: not any(node.call("PING").is_error for node in nodes), "no node asks for a password")


def test_applications_that_start_together_share_one_change(context):
    nodes = shared["nodes"]
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(nodes[0].connect()) for _ in range(150)]
        for client in clients:
            client.socket.sendall(b"CONFIG SET slowlog-max-len 77\r\n")
        assert {client.read().value for client in clients} == {b"OK"}
    wait_for_setting(nodes, "slowlog-max-len", "77")


def test_an_existing_cluster_opts_in(context):
    cluster = context.cluster(3, {**CALM, **ANY_DISK})
    first, _, third = nodes = cluster.nodes
    with named_clients(nodes, "app"):
        assert nodes_in(do(first, "CLIENT LIST NAME app")) == ["n1"]
        do(third, "CONFIG SET maxmemory-policy allkeys-lfu maxclients 500")
        (advice,) = until_ok(context, first, "status", "--strict")["advice"]
        for part in ("maxmemory-policy differs between the nodes", "n3", "allkeys-lfu", "noeviction"):
            assert part in advice["message"], advice
        do(first, "CAPSTAN CONFIG SET maxmemory-policy volatile-lru pipeline-order key command-scope cluster")
        wait_for_setting(nodes, "pipeline-order", "key")
        assert survey(first, "HEALTH", "ADVICE")["entries"] == []
        assert nodes_in(do(third, "CLIENT LIST NAME app")) == NAMES

    third.kill()
    do(first, "CONFIG SET slowlog-max-len 73")
    third.directives["maxmemory-policy"] = "allkeys-random"
    wait_for_setting([third.start()], "slowlog-max-len", "73")
    assert settings([third], "maxmemory-policy") == ["volatile-lru"]
    warnings = "\n".join(line for line in third.log().splitlines() if " warning: " in line)
    assert "maxmemory-policy" in warnings and "slowlog-max-len" not in warnings, warnings
    cluster.retry("n3", "CAPSTAN", "CONFIG", "UNSET", "maxmemory-policy")
    assert settings([third.restart()], "maxmemory-policy") == ["allkeys-random"]


def test_a_cut_off_node(context):
    """This test comes last, because it moves leaders."""
    first, _, third = nodes = shared["nodes"]
    do(first, "CONFIG SET slowlog-max-len 74 strong-timeout 1000")
    wait_for_setting(nodes, "slowlog-max-len", "74")
    with named_clients(nodes, "cut") as clients, third.connect() as client:
        shared["cluster"].isolate(third)
        for each in clients:
            each.send("CLIENT", "LIST", "NAME", "cut")
        run(client, "CONFIG SET slowlog-max-len 74; CONFIG SET maxclients 400")
        (refusal,) = send(client, "CONFIG SET slowlog-max-len 75 maxclients 401")
        assert error_word(refusal) in ("CLUSTERDOWN", "UNCERTAIN"), refusal
        assert settings([third], "slowlog-max-len") + settings([third], "maxclients") == ["74", "400"]
        assert [nodes_in(each.read(DEADLINE_S).value) for each in clients] == [NAMES[:2], NAMES[:2], ["n3"]]
        run(client, "CONFIG SET command-scope node slowlog-max-len 76")
        assert settings(nodes, "slowlog-max-len") == ["74", "74", "76"]
    shared["cluster"].heal()
