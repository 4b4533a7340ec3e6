"""POST /command: results, conditions, errors, and the isolation of requests."""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import socket
import struct

from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for
from testbed.marks import quick

IO_THREADS = 2

SHARDED = {"shards": 3, "io-threads": 2, "appendfsync": "always"}


def post(api, status, login=None, **body):
    headers = {"Authorization": "Basic " + base64.b64encode(login.encode()).decode()} if login else {}
    return api.expect(status, "POST /command", body, headers)


def result(api, *command, **options):
    return post(api, 200, command=command, **options)["result"]


def failure(api, status, *command, **options):
    error = post(api, status, command=command, **options)
    return error["code"], error["applied"]


def binary(data):
    return {"$base64": base64.b64encode(data).decode()}


def only_if(*command, equals):
    return {"if": [{"command": command, "result": equals}]}


@contextlib.contextmanager
def one_connection(api):
    def send(**body):
        connection.request("POST", "/command", json.dumps(body))
        return json.load(connection.getresponse())

    with contextlib.closing(http.client.HTTPConnection(api.host, api.port, timeout=DEADLINE_S)) as connection:
        yield send


@quick
def test_every_type_of_reply(context):
    _, api = http_server(context, SHARDED)
    for lua, expected in (("nil", None), ("true", True), ("{ok='FINE'}", "FINE"), ("{double=0.1}", 0.1), ("{}", []),
                          ("{double=0/0}", {"$double": "nan"}), ("{double=-(0/0)}", {"$double": "nan"}),
                          ("{double=-1/0}", {"$double": "-inf"}), ("{set={a=true}}", ["a"]), ("{map={}}", {}),
                          ("{big_number='%d'}" % 10 ** 30, {"$integer": str(10 ** 30)}),
                          ("{verbatim_string={format='txt', string='a:b'}}", "a:b"),
                          ("{map={[1]={2}}}", {"$map": [[1, [2]]]}), ("{{'a', 1}}", [["a", 1]]),
                          ("{1, {err='OWN text'}}", [1, {"$error": "OWN text"}])):
        assert result(api, "EVAL", "redis.setresp(3) return " + lua, 0) == expected
    for number in (2 ** 53 - 1, 1 - 2 ** 53, 2 ** 53, -2 ** 53, 2 ** 63 - 1, -2 ** 63):
        assert result(api, "INCRBY", number, number) == (number if abs(number) < 2 ** 53 else {"$integer": str(number)})
    for field, is_plain in (("-", True), ("", True), ("$error", False), ("$base64", False), (binary(b"\xff"), False)):
        assert result(api, "HSET", field, field, "v") == 1
        assert result(api, "HGETALL", field) == ({field: "v"} if is_plain else {"$map": [[field, "v"]]})


def test_only_utf8_becomes_a_string(context):
    _, api = http_server(context)
    samples = [bytes([first, second]) + b"\x80" * more
               for first in b"\0\x7f\x80\xc1\xc2\xdf\xe0\xed\xef\xf0\xf4\xf5\xf8\xff"
               for second in b"\r\x80\x8f\x90\x9f\xa0\xbf\xc2" for more in range(4)]
    results = post(api, 200, commands=[["ECHO", binary(sample)] for sample in samples])["results"]
    for sample, echoed in zip(samples, results, strict=True):
        text = sample.decode(errors="ignore")
        assert echoed["result"] == (text if text.encode() == sample else binary(sample))


def test_numbers_as_arguments(context):
    _, api = http_server(context)
    for number, text in ((1.5, "1.5"), (60.0, "60"), (-0.1, "-0.1"), (1e15, "1000000000000000"), (1e-7, "1e-07"),
                         (0.1 + 0.2, "0.30000000000000004")):
        assert result(api, "ECHO", number) == text
    for digits in ("0.1234567890123456789012345", "0.77052962453302281685", "-12.00000000000000000000001e-3",
                   "-9223372036854775808", "18446744073709551615"):
        assert api.expect(200, "POST /command", '{"command": ["ECHO", %s ]}' % digits) == {
            "result": str(json.loads(digits))}
    commands = [["ZADD", "z", 1.5, "m"], ["EXPIRE", "z", 60.0], ["ZSCORE", "z", "m"]]
    assert [each["result"] for each in post(api, 200, commands=commands, db=1.0)["results"]] == [1, 1, 1.5]


def test_bad_requests_change_nothing(context):
    server, api = http_server(context)
    write = ["SET", "k", "v"]
    commands = ([], "GET k", ["GET"], ["NOPE"], ["POST"], ["CLIENT", "NOPE"],
                ["CONSISTENCY", "LOCAL", "W", "x", "PING"],
                *(["GET", bad] for bad in (None, True, 1e300, 2 ** 64, [], ["k"], {})),
                *(["GET", {"$base64": bad}] for bad in ("!", 1)))
    for command in commands:
        assert post(api, 400, commands=[write, command])["error"].startswith("commands[1]: ")
    for options in ({"db": 16}, {"db": "x"}, {"ttl": 1}, {"atomic": 1}, {"commands": [write]}, {"consistency": "weak"},
                    {"if": None}, {"if": []}, {"if": [1]}, {"if": [{"command": ["GET", "k"]}]},
                    only_if("INCR", "k", equals=1), only_if("DBSIZE", equals=0),
                    only_if("XREAD", "BLOCK", 0, "STREAMS", "s", "$", equals=None),
                    {"atomic": False, **only_if("GET", "k", equals=None)}):
        assert failure(api, 400, *write, **options) == ("BAD_REQUEST", False)
    for twice in (["CONSISTENCY", "LOCAL", *write], [*write, "CONSISTENCY", "LOCAL"]):
        assert "twice" in post(api, 400, command=twice, consistency="strong")["error"]
    post(api, 400)
    post(api, 413, commands=[write] * 1001)
    api.expect(403, "POST /command", {"command": write}, {"Origin": "http://site.example"})
    assert server.call("DBSIZE").value == 0


def test_pipelines_and_transactions(context):
    _, api = http_server(context, SHARDED)
    for db, atomic in ((1, False), (2, True)):
        commands = [["MSET", "a", 1, "b", 2, "c", 3], ["LPOP", "a"], ["INCR", "b"]]
        results = post(api, 200, commands=commands, atomic=atomic, db=db)["results"]
        assert [(each["status"], each.get("result")) for each in results] == [(200, "OK"), (409, None), (200, 3)]
    assert result(api, "DBSIZE") == 0
    assert failure(api, 412, "DEL", "a", db=1, **only_if("GET", "b", equals=None)) == ("MISMATCH", False)
    assert result(api, "DEL", "a", db=1, **only_if("MGET", "b", "x", equals=["3", None])) == 1
    assert result(api, "BLPOP", "empty", 0, atomic=True) is None
    assert [result(api, "CONSISTENCY", "STRONG", "ID", "me", 1, "INCR", "once") for _ in range(2)] == [1, 1]


def test_conditions_lose_no_update(context):
    cluster = http_cluster(context, 3)

    def increment(node):
        done = 0
        with one_connection(Api(node)) as send:
            while done < 30:
                old = send(command=["HGET", "h", "n"])["result"]
                answer = send(command=["HSET", "h", "n", int(old or 0) + 1], **only_if("HGET", "h", "n", equals=old))
                assert "result" in answer or answer["code"] in ("MISMATCH", "TRYAGAIN"), answer
                done += "result" in answer

    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(increment, cluster.nodes))
    assert result(Api(cluster["n1"]), "HGET", "h", "n") == "90"


def test_no_state_reaches_the_next_request(context):
    server, api = http_server(context, {"rename-command": ["subscribe", "listen"]})
    stateful = ("SELECT 1", "MULTI", "EXEC", "WATCH k", "LISTEN c", "PSUBSCRIBE *", "SSUBSCRIBE c", "UNSUBSCRIBE a b",
                "MONITOR", "HELLO 2", "AUTH p", "RESET", "QUIT", "READONLY", "SYNC", "REPLCONF rdb-only 1",
                "client reply off", "CLIENT TRACKING ON", "CLIENT SETNAME x", "CLIENT SETINFO lib-name x",
                "CLIENT NO-TOUCH ON", "CLIENT NO-EVICT ON", "CLIENT CAPA redirect", "CONSISTENCY LOCAL",
                "CONSISTENCY LOCAL W 1", "CONSISTENCY ORDER SHARD", "CONSISTENCY LOCAL MULTI",
                "MULTI CONSISTENCY LOCAL")
    with one_connection(api) as send:
        def state():
            fields = dict(field.split("=") for field in send(command=["CLIENT", "INFO"])["result"].split())
            return [fields[name] for name in ("id", "name", "flags", "db", "multi", "resp")], \
                send(command=["CONSISTENCY", "GET"])["result"]

        before = state()
        for line in stateful:
            for prefix in ("", "CONSISTENCY EVENTUAL TIMEOUT 5 "):
                assert send(command=(prefix + line).split())["code"] == "NEEDS_CONNECTION", prefix + line
        for options_of_prefix in (["SESSION"], ["W", 1, "MULTI"]):
            assert send(command=options_of_prefix, consistency="local")["code"] == "BAD_REQUEST"
        for db in (3, 0):
            refusal = send(command=["PING"], db=db, consistency="local", **only_if("GET", "k", equals=1))
            assert refusal["code"] == "MISMATCH"
            assert state() == before
        server.call("SET", "k", "changed")
        assert send(command=["GET", "k"], atomic=True) == {"result": "changed"}
        # This also covers commands that are added later.
        for name, docs in send(command=["COMMAND", "DOCS"])["result"].items():
            for full_name in docs.get("subcommands", [name]) if docs["group"] in ("connection", "pubsub") else ():
                for arguments in ([], ["on"], ["off"], [2]):
                    send(command=full_name.split("|") + arguments)
                    assert state() == before, full_name
        assert send(command=["CLIENT", "KILL", "ID", before[0][0], "SKIPME", "no"]) == {"result": 1}
        assert state() != before


def test_a_transaction_never_runs_in_parts(context):
    for disabled in ("multi", "exec"):
        server, api = http_server(context, {"rename-command": [disabled, "hidden"]})
        with one_connection(api) as send:
            assert send(command=["SET", "k", "v"], atomic=True)["applied"] is False
            assert send(command=["EXISTS", "k"]) == {"result": 0}
        batch = {"operations": [{"type": "PUT", "key": "k", "value": ""}]}
        assert api.expect(400, "POST /batch", batch)["applied"] is False
        assert server.call("DBSIZE").value == 0


def test_permissions(context):
    server, api = http_server(context)
    server.call("ACL", "SETUSER", "plain", "on", ">p", "~*", "+set")
    server.call("ACL", "SETUSER", "own", "on", ">p", "~own:*", "+@all")
    for options in ({"db": 1}, {"atomic": True}, only_if("GET", "k", equals=None)):
        assert failure(api, 403, "SET", "k", "v", login="plain:p", **options) == ("NOPERM", False)
    assert failure(api, 403, "EVAL", "return 1", 0, login="plain:p") == ("NOPERM", False)
    assert failure(api, 403, "SET", "own:1", 1, login="own:p", **only_if("GET", "k", equals=None)) == ("NOPERM", False)
    post(api, 403, "own:p", commands=[["SET", "own:1", "v"], ["SET", "k", "v"]], atomic=True)
    assert failure(api, 401, "SET", "k", "v", login="plain:wrong") == ("WRONGPASS", False)
    assert result(api, "DBSIZE") == result(api, "DBSIZE", db=1) == 0
    assert result(api, "ACL", "WHOAMI", login="own:p") == "own"


def test_errors_tell_whether_they_applied(context):
    cluster = http_cluster(context, 3, {"shards": 3})
    api = Api(cluster["n1"])
    assert failure(api, 400, "XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">") == ("NOGROUP", False)
    assert failure(api, 400, "EVALSHA", "0" * 40, 0) == ("NOSCRIPT", False)
    assert failure(api, 400, "EVAL_RO", "error('x')", 0) == ("BAD_REQUEST", False)
    script = "redis.call('INCR', KEYS[1]) return redis.error_reply(ARGV[1])"
    assert failure(api, 400, "EVAL", script, 1, "n", "ERR x") == ("BAD_REQUEST", None)
    assert failure(api, 504, "EVAL", script, 1, "n", "TRYAGAIN x") == ("TRYAGAIN", None)
    assert result(api, "GET", "n") == "2"
    cluster["n2"].pause()
    weak = {"consistency": "eventual", "timeout": 300}
    for count, atomic in enumerate((False, True), 1):
        assert failure(api, 504, "INCR", "weak", w="all", atomic=atomic, **weak) == ("UNCERTAIN", True)
        assert result(api, "GET", "weak", consistency="local") == str(count)
    cluster["n2"].kill()
    wait_for(cluster["n1"].unconnected_peers, "the link is down", DEADLINE_S)
    assert failure(api, 503, "INCR", "weak", w="all", **weak) == ("NOREPLICAS", False)
    assert result(api, "GET", "weak", consistency="local") == "2"
    assert failure(api, 503, "INCR", "weak", r="all", **weak) == ("NOREPLICAS", False)
    cluster["n1"].call("CONFIG", "SET", "consistency", "weak eventual r=all")
    assert result(api, "INCR", "weak", timeout=5000) == 3, "the R of a pattern does not apply to an increment"
    assert failure(api, 503, "GET", "weak", r="all", **weak) == ("NOREPLICAS", False)
    assert failure(api, 504, "MSET", "a", 1, "b", 1, "c", 1, w="all", **weak) == ("NOREPLICAS", None)


def test_replies_are_bounded(context):
    server, api = http_server(context)
    server.call("SET", "large", "x" * (5 << 20))
    results = post(api, 200, commands=[["GET", "large"], ["GET", "large"],
                                       ["GETDEL", "large"], ["EXISTS", "large"]])["results"]
    assert [each["status"] for each in results] == [200, 413, 200, 200]
    assert len(results[2]["result"]) == 5 << 20 and results[3]["result"] == 0
    nested = "local t = 1 for i = 1, ARGV[1] do t = {t} end return t"
    assert json.dumps(result(api, "EVAL", nested, 0, 100)) == "[" * 100 + "1" + "]" * 100
    server.call("SET", "large", "x" * (2 << 20))
    server.call("CONFIG", "SET", "client-output-buffer-limit", "normal 1mb 0 0")
    assert failure(api, 504, "GETDEL", "large") == ("UNCERTAIN", None)


def test_the_result_of_a_write_is_never_dropped(context):
    cluster = http_cluster(context, 3, {"shards": 2})
    jobs = [b'%04d\n"\0' % number + b"x" * 9000 for number in range(999)] + [b"\xff" * 100_000]
    expected = [job.decode() for job in jobs[:-1]] + [{"$base64": base64.b64encode(jobs[-1]).decode()}]
    pop, script = ["LPOP", "jobs", 1000], ["EVAL", "return redis.call('lpop', KEYS[1], 1000)", 1, "jobs"]
    bodies = ({"command": pop}, {"commands": [["PING"], script]},
              {"commands": [["MSET", "a", 1, "b", 1], pop], "atomic": True})
    for node, body in zip(cluster.nodes, bodies):
        assert node.call("RPUSH", "jobs", *jobs).value == 1000
        response = post(Api(node), 200, **body)
        assert response.get("results", [response])[-1]["result"] == expected, body


def test_the_limit_counts_json(context):
    server, api = http_server(context)
    for unit, json_bytes in ((b"\0", 6), (b'\n"', 4), (b"\xff" * 3, 4)):
        for excess, status in ((-10, 200), (1, 413)):
            server.call("SET", "k", unit * ((8 << 20) // json_bytes + excess))
            post(api, status, command=["GET", "k"])
    server.call("SET", "k", "x" * (9 << 20))
    assert failure(api, 413, "CAPSTAN", "KEY", "k")[0] == "TOO_LARGE"


def test_large_replies_are_not_built(context):
    server, api = http_server(context, {"shards": 3, "io-threads": 1})
    for key in "ab":
        server.call("SET", key, "x" * (3 << 20))
    before = server.peak_rss_bytes()
    reads = [["GET", "a"], ["GET", "b"]] * 100
    post(api, 413, commands=reads, atomic=True)
    for commands in (reads, [["GET", "a"]] * 200 + [["INCR", "{a}n"]]):
        assert [each["status"] for each in post(api, 200, commands=commands)["results"][:200]].count(200) == 2
    assert server.peak_rss_bytes() - before < 256 << 20
    assert result(api, "GET", "{a}n") == "1"


def test_blocking_commands(context):
    server, api = http_server(context, SHARDED)

    def wait_for_blocked(count):
        wait_for(lambda: info(server)["blocked_clients"] == str(count), "%d are blocked" % count, DEADLINE_S)

    assert result(api, "BLPOP", "queue", "0.01") is None
    body = json.dumps({"commands": [["BLPOP", "queue", 0], ["SET", "later", 1]]}).encode()
    for resets in (0, 1):
        with api.connect() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", resets, 0))
            client.sendall(b"POST /command HTTP/1.1\r\nContent-Length: %d\r\n\r\n%s" % (len(body), body))
            wait_for_blocked(1)
        wait_for_blocked(0)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        popped = pool.submit(result, api, "BLPOP", "queue", 0)
        wait_for_blocked(1)
        server.call("RPUSH", "queue", "job")
        assert popped.result() == ["queue", "job"]
        killed = pool.submit(failure, api, 504, "BLPOP", "queue", 0)
        wait_for_blocked(1)
        server.call("CLIENT", "KILL", "TYPE", "normal")
        assert killed.result() == ("UNCERTAIN", None)
    assert server.call("DBSIZE").value == 0
    wait_for(lambda: info(server)["connected_clients"] == "1", "all are closed", DEADLINE_S, 0.1)


def test_an_ambiguous_trailing_level_is_refused(context):
    _, api = http_server(context)
    command = ["RPUSH", "list", "a", "CONSISTENCY", "LOCAL"]
    assert "put the level first" in str(post(api, 400, command=command))
    repeatable = api.expect(400, "POST /command", {"command": command}, {"Idempotency-Key": "a"})
    assert "put the level first" in str(repeatable)
    assert result(api, "CONSISTENCY", "STRONG", *command) == 3
