"""Figures that monitoring reads and that depend on time or state. redis-server passes these tests too."""

from testbed.harness import info, wait_for
from testbed.marks import quick


def server_seconds(client):
    seconds, microseconds = client.call("TIME").plain()
    return int(seconds) + int(microseconds) / 1e6


@quick
def test_idle_time(context):
    with context.server().connect() as client:
        client.pipeline([("MSET", "idle", 1, "read", 1, "written", 1), ("SADD", "set", *range(2000))])
        wait_for(lambda: client.call("OBJECT", "IDLETIME", "set").value >= 1, "keys age", 30.0)
        commands = [("TTL", "idle"), ("TYPE", "idle"), ("GET", "read"), ("SET", "written", 2), ("SCARD", "set")]
        commands += [("OBJECT", "IDLETIME", key) for key in ("read", "written", "set", "idle")]
        *used, idle = [reply.value for reply in client.pipeline(commands)[-4:]]
        assert max(used) < idle


def test_changes_since_the_last_save(context):
    with context.server().connect() as client:
        *_, text = client.pipeline([("SET", "a", 1), ("GET", "a"), ("DEL", "none"), ("INCR", "a"), ("INFO",)])
        assert b"rdb_changes_since_last_save:2\r\n" in text.value
        client.call("SAVE")
        assert info(client, "persistence")["rdb_changes_since_last_save"] == "0"


def test_client_pause_blocks_clients_and_holds_back_expiry(context):
    server = context.server({"enable-debug-command": "yes"})
    with server.connect() as client, server.connect() as writer:
        client.pipeline([("DEBUG", "SET-ACTIVE-EXPIRE", 0), ("SET", "k", "v", "PX", 20)])
        client.pipeline([("CLIENT", "PAUSE", 600000, "WRITE"), ("DEBUG", "SET-ACTIVE-EXPIRE", 1)])
        writer.send("DEL", "other")
        wait_for(lambda: info(client, "clients")["blocked_clients"] == "1", "the writer counts as blocked", 30.0)
        later = server_seconds(client) + 0.3
        wait_for(lambda: server_seconds(client) > later, "active expiry was due")
        assert client.call("GET", "k").is_null and client.call("DBSIZE").value == 1
        client.call("CLIENT", "UNPAUSE")
        assert writer.read().value == 0 and info(client, "clients")["blocked_clients"] == "0"
        wait_for(lambda: client.call("DBSIZE").value == 0, "the key is removed", 30.0)
