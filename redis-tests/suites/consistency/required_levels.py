"""A key pattern can require its level."""

from testbed.clients.command_text import run, send
from testbed.clients.http_client import Api, http_cluster
from testbed.clients.levels import runs_at, set_level
from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick

STALL_TIMEOUT = 0

RULES = "lock:stats local ; lock:* strong required ; cart:* eventual required ; hint:* strong"
REFUSAL = b"keys that match 'lock:*' require the level STRONG"
UNDECLARED = "EVAL \"redis.call('set', KEYS[1], 1) redis.pcall(unpack(ARGV)) return 1\" 1 {x}other"
shared = {}


def setup(context):
    context.require_capstan()
    cluster = http_cluster(context, 3, {"shards": 2, "io-threads": 2, "consistency": RULES})
    cluster.place_leaders()
    set_level(cluster.nodes, "views", "local")
    shared.update(cluster=cluster, servers=[*cluster.nodes, context.server({"consistency": RULES, "shards": 1})])
    set_level(shared["servers"][-1:], "views", "local")


def last_reply(server, *lines):
    with server.connect() as client:
        return [send(client, line)[0] for line in lines][-1]


@quick
def test_a_weaker_request_is_refused_without_effect(context):
    cases = [
        ["CONSISTENCY LOCAL SET lock:{x} 2"], ["CONSISTENCY EVENTUAL W ALL DEL lock:{x}"],
        ["SET lock:{x} 2 CONSISTENCY LOCAL"], ["CONSISTENCY LOCAL GET lock:{x}"],
        ["CONSISTENCY LOCAL", "SET lock:{x} 2"], ["CONSISTENCY LOCAL", "WATCH lock:{x}"],
        ["CONSISTENCY LOCAL MSET {x}other 1 a 1 b 1 lock:{x} 2"], ["CONSISTENCY LOCAL RENAME {x}other lock:{x}"],
        ["CONSISTENCY LOCAL MULTI", "SET {x}other 1", "DEL lock:{x}", "EXEC"],
        ["MULTI", "SET {x}other 1", "DEL lock:{x}", "CONSISTENCY LOCAL EXEC"],
        ["WATCH lock:{x}", "CONSISTENCY LOCAL MULTI", "SET {x}other 1", "EXEC"],
        ["CONSISTENCY LOCAL EVAL \"return 1\" 1 lock:{x}"], ["CONSISTENCY LOCAL FLUSHALL"],
        ["CONSISTENCY LOCAL SORT {x}list BY lock:{x}*"], ["AUTH views secret", "SORT_RO {x}list GET # GET lo*->field"],
        ["CONSISTENCY EVENTUAL " + UNDECLARED + " sort {x}list get *"],
        ["AUTH views secret", "FLUSHDB"], ["AUTH views secret", UNDECLARED + " del lock:{x}"],
        ["CONSISTENCY EVENTUAL " + UNDECLARED + " get lock:{x}"], ["CONSISTENCY LOCAL " + UNDECLARED + " flushall"],
        ["AUTH views secret", "MULTI", "SET {x}other 1", UNDECLARED + " del lock:{x}", "EXEC"]]
    for server in shared["servers"]:
        assert server.call("SET", "lock:{x}", 1).value == b"OK"
        for lines in cases:
            reply = last_reply(server, *lines)
            assert reply.is_error and REFUSAL in reply.value, (server, lines, reply)
            assert server.call("GET", "lock:{x}").value == b"1", lines
            assert server.call("CONSISTENCY", "LOCAL", "EXISTS", "{x}other").value == 0, lines


def test_a_pipeline_goes_on_behind_a_refusal(context):
    for server in shared["servers"]:
        with server.connect() as client:
            replies = client.pipeline([("CONSISTENCY", level, "SET", key, 1)
                                       for level in ("LOCAL", "EVENTUAL", "STRONG")
                                       for key in ("cart:1", "lock:1", "lock:stats", "hint:1")])
        assert [number for number, reply in enumerate(replies) if reply.is_error] == [0, 1, 5]


def test_a_weak_sort_may_read_other_keys(context):
    for server in shared["servers"]:
        assert last_reply(server, "CONSISTENCY LOCAL SORT {x}list BY nosort GET # GET {x}name:*").plain() == []


def test_a_default_level_is_raised(context):
    for node in shared["cluster"].nodes:
        for start, line, level in (("AUTH views secret", "SET lock:1 1", "strong"),
                                   ("AUTH views secret", "GET cart:1", "eventual"),
                                   ("AUTH views secret", "GET page:1", "local"),
                                   ("READONLY", "GET lock:1", "strong"), ("READONLY", "GET hint:1", "local")):
            with node.connect() as client:
                run(client, start)
                with runs_at(node, level, line.split()[0].lower(), (start, line)):
                    run(client, line)


def test_http(context):
    api = Api(shared["cluster"]["n1"])
    api.expect(400, "DELETE /kv/lock:1?consistency=local")
    api.expect(400, "POST /command", {"command": ["DEL", "lock:1"], "consistency": "eventual"})
    api.expect(200, "POST /command", {"command": ["DEL", "lock:1"]})


def test_a_watched_key_raises_the_default_of_the_node(context):
    server = context.server({"consistency": "local ; " + RULES})
    assert last_reply(server, "WATCH lock:1", "MULTI", "SET page:1 1", "EXEC").plain() == [b"OK"]


def test_strong_requests_may_use_every_key(context):
    for server in shared["servers"]:
        for lines in ([UNDECLARED + " del lock:{x}"], ["AUTH views secret", "CONSISTENCY STRONG FLUSHALL"],
                      ["MULTI", "CONSISTENCY LOCAL SET {x}other 1", "SET lock:{x} 1", "DEL {x}other", "EXEC"]):
            assert not last_reply(server, *lines).is_error, lines


def test_the_rules_change_at_run_time(context):
    cluster = context.cluster(3)
    node = cluster.settle()
    assert b"only a pattern" in node.call("CAPSTAN", "CONFIG", "SET", "consistency", "strong required").value
    cluster.insist(node, "CAPSTAN", "CONFIG", "SET", "consistency", "* strong required")
    for each in cluster.nodes:
        wait_for(lambda: each.call("CONSISTENCY", "LOCAL", "GET", "k").is_error, "it has the rule", DEADLINE_S)
        assert not each.call("CONSISTENCY", "LOCAL", "SPUBLISH", "channel", 1).is_error
