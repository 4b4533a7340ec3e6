"""CONSISTENCY STRONG ONCE, Idempotency-Key, and the counting and deletion of stored IDs."""

import itertools

from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.clients.http_tokens import post, statuses
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import statistic
from testbed.nodes.resharding import merge, split

IO_THREADS = 2


def once(token, *command):
    return ("CONSISTENCY", "STRONG", "ONCE", token, *command)


def replies(server, commands):
    with server.connect() as client:
        return [reply.raw for reply in client.pipeline(commands)]


@quick
def test_many_tokens_are_repeated_in_any_order_after_a_failover(context):
    cluster = http_cluster(context, directives={"shards": 4})
    first, second, third = cluster.nodes
    commands = [once(b"\0 {%d" % i, "INCR", f"n{i % 10}") for i in range(200)]
    commands += [once("across", "MSETNX", "a", 1, "b", 2), once("x" * 100_000, "GETDEL", "a")]
    answered = replies(first, commands)
    assert answered == [b":%d\r\n" % (i // 10 + 1) for i in range(200)] + [b":1\r\n", b"$1\r\n1\r\n"]
    first.kill()
    assert replies(second, commands[::-1]) == answered[::-1]
    assert third.call("MGET", "n0", "a").plain() == [b"20", None]


def test_a_token_belongs_to_one_user_and_one_command(context):
    server, _ = http_server(context)
    server.call("ACL", "SETUSER", "app", "on", "nopass", "~*", "+@all")
    count = once("t", "INCR", "n")
    assert replies(server, [count, ("AUTH", "app", "x"), count, count]) == [b":1\r\n", b"+OK\r\n", b":2\r\n", b":2\r\n"]
    assert server.call("CONSISTENCY", "STRONG", "ID", "t", 1, "INCR", "n").value == 3
    for refused, words in ((once("t", "DECR", "n"), b"another command"), (once("", "INCR", "n"), b"not empty"),
                           (once("u", "ID", "c", 1, "INCR", "n"), b"exclude"), (once("u"), b"one command"),
                           (once("u", "PUBLISH", "c", "m"), b"need a shard"),
                           (("CONSISTENCY", "LOCAL", "ONCE", "u", "INCR", "n"), b"ONCE needs the level STRONG")):
        assert words in server.call(*refused).value, refused
    assert server.call("GET", "n").value == b"3"
    assert b"another command" in replies(server, [("SELECT", 1), count])[1]


def test_a_token_is_free_after_noscript(context):
    server, _ = http_server(context, {"shards": 4})
    for keys in (["a"], ["b", "c"]):
        assert server.call(*once(keys[0], "EVALSHA", "0" * 40, len(keys), *keys)).value.startswith(b"NOSCRIPT")
        script = once(keys[0], "EVAL", "return redis.call('incr', KEYS[1])", len(keys), *keys)
        assert replies(server, [script] * 2) == [b":1\r\n"] * 2


def test_no_refusal_without_an_effect_is_remembered(context):
    server, api = http_server(context, {"shards": 4, "maxmemory-policy": "volatile-lru"})
    script = "redis.call('get', KEYS[#KEYS]) return redis.call('incr', KEYS[1])"
    shapes = [("INCR", "a"), ("MSET", "b", 1, "c", 1), ("EVAL", script, 1, "a"), ("EVAL", script, 2, "b", "c"),
              ("EVAL", "#!lua\n" + script, 2, "c", "b")]
    requests = []
    for n, shape in enumerate(shapes):
        requests += [[once(n, *shape)], [("CONSISTENCY", "STRONG", "ID", n, 1, *shape)],
                     [("MULTI",), shape, once(f"block {n}", "EXEC")]]
    requests.append([once(f"run {n}", "EVAL", script, 1, f"n{n}") for n in range(40)])
    posts = [("POST /command", {name: value}, {"Idempotency-Key": name})
             for name, value in (("command", shapes[0]), ("commands", shapes))]

    def limit_memory(limit):
        server.call("CONFIG", "SET", "maxmemory", limit)
        wait_for(lambda: all(server.call("SET", key, 1).is_error == bool(limit) for key in "abcd"), "the limit holds")

    def send_all():
        return [str(replies(server, each)) for each in requests] + [str(api.send(*each).body) for each in posts]

    limit_memory(1)
    refused = send_all()
    assert all("OOM" in reply for reply in refused), refused
    limit_memory(0)
    first = send_all()
    assert not any("OOM" in reply or "ERR" in reply for reply in first), first
    assert send_all() == first


def test_a_script_that_writes_is_remembered_whatever_it_returns(context):
    server, api = http_server(context, {"shards": 4})
    script = "redis.call('incr', KEYS[1]) return redis.error_reply(ARGV[1])"
    errors = ["NOSCRIPT No matching script. Please use EVAL.", "OOM no", "READONLY no", "LOADING no", "MISCONF no"]
    for count, error in enumerate(errors, 1):
        for keys in (["a"], ["b", "c"], ["c", "b"]):
            command = once(error + keys[0], "EVAL", script, len(keys), *keys, error)
            assert [server.call(*command).value.decode() for _ in range(2)] == [error] * 2
        assert server.call("MGET", "a", "b", "c").plain() == [b"%d" % count] * 3, error
    assert api.expect(400, "POST /command", {"command": ["EVAL", script, 1, "a", errors[0]]})["applied"] is None


def test_a_token_anywhere_in_a_transaction_covers_all_of_it(context):
    server, _ = http_server(context, {"shards": 4})
    block = [("MULTI",), ("INCR", "a"), ("INCR", "b"), ("EXEC",)]
    for at in range(len(block)):
        commands = block[:at] + [once(at, *block[at])] + block[at + 1:]
        assert replies(server, commands * 2)[3::4] == [b"*2\r\n:%d\r\n:%d\r\n" % (at + 1, at + 1)] * 2
    two = replies(server, [("MULTI",), once("x", "INCR", "a"), once("y", "INCR", "b"), ("EXEC",)] + block)
    assert b"another token" in two[2] and two[3].startswith(b"-EXECABORT") and two[7] == b"*2\r\n:5\r\n:5\r\n"
    assert b"must write" in replies(server, [("MULTI",), once("z", "PUBLISH", "c", "m"), ("EXEC",)])[2]


def test_tokens_expire_also_after_a_split_and_a_restart(context):
    server, _ = http_server(context, {"shards": 2, "appendfsync": "always"})
    assert server.call(*once("kept", "INCR", "kept")).value == 1
    server.call("CONFIG", "SET", "once-ttl", 2000)
    commands = [once(i, "INCR", f"n{i}") for i in range(100)] + [once("across", "DEL", "a", "b")]
    replies(server, commands)
    merge(server, 0, 1)
    split(server, 0)
    server.kill()
    server.start()
    wait_for(lambda: statistic(server, "request_ids") == 2, "only the first token is left, in both shards")
    assert statistic(server, "expired_keys") == 0
    assert replies(server, commands[:100]) == [b":2\r\n"] * 100
    assert server.call(*once("kept", "INCR", "kept")).value == 1


def test_ids_are_counted_and_old_ones_deleted(context):
    server, api = http_server(context, {"shards": 2})
    commands = [("CONSISTENCY", "STRONG", "ID", f"{i:036}", 1, "INCR", "n") for i in range(15_000)]
    replies(server, commands)
    assert statistic(server, "request_ids") == api.metric("request_ids") == len(commands)
    assert 65 < statistic(server, "request_id_bytes") / len(commands) < 85
    server.call("SAVE")
    assert server.call("CAPSTAN", "FORGETIDS", 3600).value == 0 and server.call("CAPSTAN", "FORGETIDS", -1).is_error
    assert sum(iter(lambda: server.call("CAPSTAN", "FORGETIDS", 0).value, 0)) == len(commands)
    assert statistic(server, "request_ids") == api.metric("request_id_bytes") == 0
    assert server.call(*commands[0]).value == len(commands) + 1


def test_http_takes_an_idempotency_key(context):
    server, api = http_server(context, {"shards": 4})
    count = ["INCR", "n"]
    requests = [("PUT /kv/k?if-version=none", {"value": "v"}), ("DELETE /kv/k", None),
                ("POST /batch", {"operations": [{"type": "PUT", "key": "k", "value": "w"}]}),
                ("POST /command", {"command": count}), ("POST /command", {"commands": [count, count]}),
                ("POST /command", {"commands": [count, count], "atomic": True})]
    for number, (line, body) in enumerate(requests):
        key = {"Idempotency-Key": f"key {number}"}
        assert api.expect(200, line, body, key) == api.expect(200, line, body, key)
    assert server.call("GET", "n").value == b"5"


def test_a_request_that_cannot_use_its_key_runs_and_says_so(context):
    server, api = http_server(context, {"shards": 4})
    count, publish, strong = ["INCR", "n"], ["PUBLISH", "c", "m"], ["CONSISTENCY", "STRONG"]
    weak = ["CONSISTENCY", "LOCAL", *count]
    cases = [  # the body, the header, and the counter after two attempts
        ({"command": ["SET", "n", 7], "consistency": "local"}, "ignored", 7),
        ({"commands": [["GET", "n"], ["DEL", "x"], ["ZADD", "incr", 1, "m"]], "consistency": "eventual"}, "ignored", 0),
        ({"command": count, "if": [{"command": ["EXISTS", "x"], "result": 0}]}, None, 1),
        ({"command": ["SET", "n", 7, "CONSISTENCY", "LOCAL"]}, "ignored", 7),
        ({"command": publish}, "ignored", 0),
        ({"command": [*strong, "ID", "me", 1, *count]}, "ignored", 1),
        ({"command": [*strong, "TIMEOUT", 9000, *count]}, None, 1),
        ({"commands": [["SET", "n", 7, *strong], count]}, None, 8),
        ({"commands": [count, ["DBSIZE"], ["SCAN", 0], ["SCRIPT", "LOAD", "return"], ["EVAL", "return", 0]]}, None, 1),
        ({"commands": [publish, count, ["PING"]], "db": 0}, "partial", 1),
        ({"commands": [count, publish, weak], "atomic": True}, None, 2),
        ({"commands": [count, ["PING"]], "atomic": True, "timeout": 9000}, "partial", 1),
        ({"commands": [["GET", "n"], publish], "atomic": True}, "ignored", 0),
        ({"commands": [count, once("own", *count)], "atomic": True}, "ignored", 2),
    ]
    for key, (body, header, total) in [*enumerate(cases), ("", ({"command": count}, "ignored", 2))]:
        server.call("SET", "n", 0)
        for response in (post(api, key, body), post(api, key, body)):
            assert set(statuses(response)) == {200}, (body, response.body)
            assert response.headers["Capstan-Idempotency"] == header, body
        assert int(server.call("GET", "n").value) == total, body
    for line, body in (("PUT /kv/k", {"value": "v"}), ("POST /batch", {"operations": [{"type": "GET", "key": "k"}]})):
        for headers, header in (({"Idempotency-Key": "k"}, "ignored"), ({}, None)):
            response = api.send(line + "?consistency=local", body, headers)
            assert (response.status, response.headers["Capstan-Idempotency"]) == (200, header)


def test_a_write_that_a_retry_would_repeat_is_refused(context):
    server, api = http_server(context)
    count, put = ["INCR", "n"], ["SET", "k", "v"]
    script = ["EVAL", "return redis.call('incr', KEYS[1])", 1, "n"]
    for body in ({"command": count, "consistency": "local"}, {"command": script, "consistency": "eventual"},
                 {"commands": [put, ["ZADD", "z", "INCR", 1, "m"]], "consistency": "local", "atomic": True},
                 {"commands": [put, ["CONSISTENCY", "LOCAL", "RPUSH", "list", "x"]]}):
        response = post(api, "key", body)
        assert response.status == 400 and "a retry would run" in response.body["error"], (body, response.body)
    assert server.call("DBSIZE").value == 0


def test_a_key_covers_conditions(context):
    cluster = http_cluster(context, 3, {"shards": 4, "consistency": "weak* local"})
    apis = [Api(node) for node in cluster.nodes]
    for key, other in (("{a}1", "{a}2"), ("b", "c"), ("weak", "weaker")):
        # After the first attempt, one condition has another result and the other one fails with WRONGTYPE.
        for condition, result in ((["EXISTS", key], 0), (["HGET", key, "f"], None)):
            cluster["n1"].call("CONSISTENCY", "STRONG", "DEL", key, other)
            body = {"if": [{"command": condition, "result": result}], "commands": [["INCR", key], ["INCR", other]]}
            first, *repeated = (post(api, condition, body) for api in apis)
            assert [each["result"] for each in first.body["results"]] == [1, 1], first.body
            assert all(each.body == first.body and not each.headers["Capstan-Idempotency"] for each in repeated)
        unmet = {"if": [{"command": ["GET", key], "result": "2"}], "command": ["INCR", other]}
        assert [post(api, key, unmet).status for api in apis] == [412] * 3
        cluster["n1"].call("CONSISTENCY", "STRONG", "INCR", key)
        late = post(apis[0], key, unmet)
        assert (late.status, late.body["code"], late.body["applied"]) == (409, "ABORTED", False), late.body
        assert post(apis[0], key + " again", unmet).body == {"result": 2}


def test_a_known_key_refuses_another_body(context):
    server, api = http_server(context, {"shards": 4})
    a, b = ["INCR", "a"], ["INCR", "b"]
    bodies = [{"command": a}, {"commands": [a]}, {"commands": [a, a]}, {"commands": [a, b]}, {"commands": [b, a]},
              {"commands": [a, b], "atomic": True}, {"commands": [a], "db": 1}]
    for key, (body, other) in enumerate(itertools.permutations(bodies, 2)):
        first, counters = post(api, key, body), server.call("MGET", "a", "b").plain()
        refused = post(api, key, other)
        assert refused.status == 400 and "another command" in refused.body["error"], (body, other, refused.body)
        assert post(api, key, body).body == first.body and server.call("MGET", "a", "b").plain() == counters


def test_a_pipeline_is_repeated_after_noscript_and_a_merge(context):
    server, api = http_server(context, {"shards": 2})
    counts = [["INCR", "a"], ["INCR", "b"]]
    assert statuses(post(api, "k", {"commands": [*counts, ["EVALSHA", "0" * 40, 0]]})) == [200, 200, 400]
    merge(server, 0, 1)
    results = post(api, "k", {"commands": [*counts, ["EVAL", "return 1", 0]]}).body["results"]
    assert [each["result"] for each in results] == [1, 1, 1]
    assert post(api, "k", {"commands": counts * 2}).status == 400


def test_an_outage_fails_only_the_commands_that_need_the_key(context):
    first, *others = http_cluster(context).nodes
    for node in others:
        node.kill()
    body = {"commands": [["INCR", "a"], ["PING"], ["INCR", "a"]], "timeout": 100}
    assert statuses(post(Api(first), "k", body)) == [503, 200, 503]
