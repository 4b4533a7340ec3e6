"""Probes, metrics and administrators get in when maxclients is reached."""

import contextlib
import subprocess

from testbed.clients.command_text import run, send
from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.project.admin_tool import report

REFUSAL = b"-ERR max number of clients reached\r\n"
PLACES = 16  # of each worker


@contextlib.contextmanager
def full(server):
    """Yields the connection that holds the only ordinary place."""
    with server.connect() as holder:
        wait_for(lambda: info(holder, "clients")["connected_clients"] == "1", "earlier clients have left")
        run(holder, "CONFIG SET maxclients 1")
        yield holder


@quick
def test_applications_are_refused(context):
    server, _ = http_server(context, {"shards": 4, "io-threads": 2})
    lines = ("PING", "SET k v", "CONSISTENCY LOCAL SET k v", "MULTI", "EVAL 'return 1' 0", "SUBSCRIBE news")
    with full(server) as holder, server.connect() as silent:
        run(holder, "ACL SETUSER app on >secret ~* &* +@all -@admin")
        for line in lines:
            with server.connect() as client:
                run(client, "AUTH app secret; HELLO 3; READONLY; SELECT 1; CLIENT SETNAME app; COMMAND COUNT")
                assert info(client, "clients")["connected_clients"] == "1"
                assert send(client, line)[0].raw == REFUSAL and client.is_closed(), line
        assert silent.read().raw == REFUSAL and silent.is_closed()
        assert int(info(holder, "stats")["rejected_connections"]) == len(lines) + 1
        with server.connect() as client:
            client.send_raw(b"AUTH app secret\r\nSELECT 1\r\nCONFIG GET port\r\nSET k v\r\nSET k v\r\n")
            assert client.is_closed() and client.buffer.endswith(REFUSAL), client.buffer
        assert run(holder, "SELECT 1; DBSIZE") == 0


def test_node_redis_and_ioredis_wait_for_a_place(context):
    install_node_packages()
    server, _ = http_server(context, {"io-threads": 1})
    urls = [f"redis://{login}{server.host}:{server.port}" for login in ("", "app:secret@", "limited:secret@")]
    with full(server) as holder:
        run(holder, "ACL SETUSER app on >secret ~* +@all; ACL SETUSER limited on >secret ~* +incr")
        command = ["timeout", "60", "node", "waiting_clients.mjs", *urls]
        with subprocess.Popen(command, cwd=NODE, stdout=subprocess.PIPE) as clients:
            assert clients.stdout.readline() == b"waiting\n"
            with contextlib.ExitStack() as stack:
                for _ in range(PLACES):  # these probes displace the waiting clients
                    assert b"\nloading:0" in stack.enter_context(server.connect()).call("INFO").value
            assert run(holder, "GET served") is None
            assert not server.call("CONFIG", "SET", "maxclients", 100).is_error
        assert clients.returncode == 0 and run(holder, "GET served") == b"12"


def test_an_administrator_ends_a_leak(context):
    server, _ = http_server(context)
    with full(server) as holder:
        run(holder, "CLIENT SETNAME leak; CONFIG SET requirepass secret")
        with server.connect() as client:
            assert run(client, "AUTH secret; CLIENT LIST; MULTI; INCR k; EXEC") == [1]
            assert run(client, "CLIENT KILL NAME leak") == 1 and holder.is_closed()
            wait_for(lambda: info(client, "clients")["connected_clients"] == "1", "it takes the free place")


def test_a_connection_takes_a_free_place(context):
    server, _ = http_server(context)
    with full(server) as holder:
        with server.connect() as client:
            run(client, "SELECT 0")
            run(holder, "CONFIG SET maxclients 2")
            assert run(client, "INCR k") == 1 and info(holder, "clients")["connected_clients"] == "2"
        wait_for(lambda: info(holder, "clients")["connected_clients"] == "1", "the place is free again")


def test_a_leak_cannot_fill_the_reserve(context):
    server, api = http_server(context, {"io-threads": 1})
    with full(server), server.connect() as administrator, contextlib.ExitStack() as stack:
        run(administrator, "CONFIG GET maxclients")
        leaked = []
        for _ in range(3 * PLACES):
            leaked.append(stack.enter_context(server.connect()))
            run(leaked[-1], "CLIENT SETNAME leak")
        assert run(administrator, "CLIENT LIST NAME leak").count(b"\n") == PLACES - 1 and leaked[0].is_closed()
        api.expect(200, "GET /health")
        assert not server.call("CAPSTAN", "HEALTH").is_error


def test_probes_and_status_in_a_full_cluster(context):
    first, second, third = http_cluster(context, 3, {"io-threads": 2, "command-scope": "cluster"}).nodes
    api = Api(first)
    with full(first), full(second), full(third) as holder:
        for path in ("health", "ready", "metrics", "cluster/status", "cluster/nodes", "cluster/leader"):
            api.expect(200, "GET /" + path)
        assert api.metric("connections_rejected_total") == 0
        for request in (("GET /kv/probe",), ("PUT /kv/k", "v"), ("POST /command", {"command": ["INFO"]})):
            assert api.expect(503, *request)["code"] == "OVERLOADED"
        assert api.metric("connections_rejected_total") == 3
        status = report(context, first, "status")
        assert len(status["nodes"]) == 3 and "connections-near-limit" in str(status), status
        assert first.call("CLIENT", "KILL", "ID", run(holder, "CLIENT ID")).value == 1 and holder.is_closed()
