"""The HTTP API on a single node: data, batches, bad input, guards and limits."""

import base64
import contextlib
import json
import re
import select
import socket
import struct
import subprocess
from urllib.parse import quote, urlencode, urljoin

import jsonschema
import yaml

from testbed.clients.http_client import RAW, expanded, http_server, openapi
from testbed.cluster import DEADLINE_S
from testbed.harness import free_port, info, wait_for
from testbed.marks import quick
from testbed.project.manual_examples import code_blocks

IO_THREADS = 2

OPENAPI_SCHEMA = "/usr/share/openapi-specification/schemas/v3.0/schema.yaml"
JSON = {"Content-Type": "application/json"}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}
SHARDED = {"shards": 3, "io-threads": 2, "appendfsync": "always"}


def read_until_closed(client):
    received = b""
    with contextlib.suppress(ConnectionResetError):
        while part := client.recv(1 << 20):
            received += part
    return received


def exchange(api, data):
    """Sends raw bytes and returns all that the server answers."""
    with api.connect() as client:
        with contextlib.suppress(OSError):
            client.sendall(data)
            client.shutdown(socket.SHUT_WR)
        return read_until_closed(client)


def statuses(received):
    return [int(status) for status in re.findall(rb"HTTP/1\.[01] (\d+)", received)]


@quick
def test_values_and_versions(context):
    server, api = http_server(context, SHARDED)
    assert api.expect(404, "GET /kv/k")["code"] == "NOT_FOUND"
    first = api.expect(200, "PUT /kv/k?if-version=none&ttl=1000", {"value": "one"})
    assert first == {"key": "k", "value": "one", "version": server.call("VERSION", "k").value.decode()}
    assert 500 < server.call("TTL", "k").value <= 1000
    assert api.expect(200, "GET /kv/k") == first and api.expect(200, "HEAD /kv/k") == b""
    assert api.expect(412, "PUT /kv/k?if-version=none", "x")["applied"] is False
    second = api.expect(200, "PUT /kv/k", {"value": "two", "if-version": first["version"]})
    assert server.call("TTL", "k").value == -1
    for method in ("GET", "PUT", "DELETE"):
        assert api.expect(412, "%s /kv/k?if-version=%s" % (method, first["version"]))["code"] == "MISMATCH"
    server.crash()
    assert api.expect(200, "GET /kv/k") == second
    assert api.expect(200, "DELETE /kv/k?if-version=" + second["version"])["version"] is None
    api.expect(404, "DELETE /kv/k")
    server.call("HSET", "h", "f", 1)
    assert api.expect(409, "GET /kv/h")["code"] == "WRONGTYPE"
    assert api.expect(200, "GET /replicas/h")["replicas"][0]["type"] == "hash"
    assert api.expect(200, "PUT /kv/h", "text") == api.expect(200, "GET /kv/h")
    for command in ("KV.PUT k v PX 0", "KV.PUT k v PX", "KV.PUT k v NX 1", "KV.DELETE k other"):
        assert server.call(*command.split()).is_error, command
    with api.connect():
        assert server.terminate() == 0


def test_any_bytes_round_trip(context):
    server, api = http_server(context, SHARDED)
    samples = [b"a/b//c/", b"..", b"a+b c?d#e%", "ключ🔑".encode(), b"<script>\r\n", bytes(range(256)), b"\xed\xa0\x80"]
    for key, value in [*zip(samples, samples), (b"empty", b""), (b"L" * 5000, context.random.randbytes(1 << 20))]:
        written = api.expect(200, "PUT /kv/" + quote(key), value, RAW)
        assert server.call("GET", key).value == value
        assert api.expect(200, "GET /kv/?" + urlencode({"key": key})) == written
        raw = api.send("GET /kv/" + quote(key, safe=""), headers={"Accept": "application/octet-stream"})
        assert (raw.body, raw.headers["Capstan-Version"]) == (value, written.pop("version"))
        server.call("DEL", key)
        api.expect(200, "POST /batch", {"operations": [{"type": "PUT", **written}]})
        assert server.call("GET", key).value == value


def test_body_forms(context):
    _, api = http_server(context)
    for body, headers, value in (
        ('{"value": "a"}', FORM, "a"),
        (b'\xef\xbb\xbf {"value": "a"}\r\n', {}, "a"),
        ('{"value": "a"}', {"Content-Type": "Application/JSON; charset=utf-8"}, "a"),
        ('{"value": "a"}', RAW, '{"value": "a"}'),
        ('{"name": "a"}', FORM, '{"name": "a"}'),
        ("a=b+c%20", FORM, "a=b+c%20"),
        (iter([b"chun", b"ked"]), {}, "chunked"),
    ):
        assert api.expect(200, "PUT /kv/k", body, headers)["value"] == value
    with api.connect() as client:
        client.sendall(b"PUT /kv/k HTTP/1.1\r\nExpect: 100-continue\r\nConnection: close\r\nContent-Length: 1\r\n\r\n")
        assert statuses(client.recv(100)) == [100]
        client.sendall(b"x")
        assert statuses(read_until_closed(client)) == [200]
    pipeline = b"GET /kv/k HTTP/1.1\r\n\r\nDELETE /kv/k HTTP/1.1\r\n\r\nGET /kv/k HTTP/1.0\r\n\r\n"
    assert statuses(exchange(api, pipeline)) == [200, 200, 404]


def test_bad_requests_change_nothing(context):
    server, api = http_server(context)
    for query in ("consistency=weak", "consistency=", "consistancy=local", "w=0", "w=1&w=2", "r=x", "timeout=-1",
                  "ttl=0", "ttl=inf", "ttl=", "ttl=" + "9" * 30, "key=other", "%ff=1", "ttl=%zz", "encoding=hex"):
        assert api.expect(400, "PUT /kv/k?" + query, "v")["applied"] is False
    for body in ('{"value": "a"', '{"value": 1}', '{"value": null}', '{"value": "a", "other": 1}', b'{"value": "\xff"}',
                 '{"value": "a", "value": "b"}', '{"value": "!", "encoding": "base64"}', '{"value": "a"}\0x',
                 '{"value": "a", "ttl": 1e999}', '{"value": ' + "[" * 100000, '{"value": "a"}'.encode("utf-16")):
        for headers in (JSON, FORM):
            api.expect(400, "PUT /kv/k", body, headers)
    for headers in ({"If-Match": "x"}, {"Content-Encoding": "gzip"}, JSON):
        api.expect(400, "PUT /kv/k", "v", headers)
    api.expect(400, "PUT /kv/", "v")
    api.expect(400, "PUT /kv/k", {"value": "v", "if-version": None})
    api.expect(400, "GET /kv/k?ttl=1")
    assert api.expect(404, "GET /nothing")["code"] == "NO_SUCH_PATH"
    assert api.send("POST /kv/k", "v").headers["Allow"] == "GET, PUT, DELETE"
    for head in (b"nonsense", b"PUT /kv/k HTTP/1.1\r\nContent-Length: -1", b"HEAD /kv/k HTTP/1.1\r\nContent-Length: 22",
                 b"PUT /kv/k HTTP/1.1\r\nContent-Length: 0\r\nContent-Length: 22",
                 b"PUT /kv/k HTTP/1.1\r\nTransfer-Encoding: gzip"):
        received = exchange(api, head + b"\r\n\r\nPUT /kv/k HTTP/1.1\r\n\r\n")
        assert statuses(received) == [400] and b"application/json" in received, (head, received)
    assert server.call("DBSIZE").value == 0


def test_bodies_are_parsed_as_by_python(context):
    _, api = http_server(context)
    random = context.random
    valid = r'{"command": ["ECHO", "a\u00e9\ud83d\ude00\n"], "db": 10e-1, "w": null, "atomic": false}'
    insertions = ["", "", *'{}[],:"\\ \n01-.eé', "null", "true", "\\u"]
    for _ in range(400):
        at = random.randrange(len(valid) + 1)
        body = valid[:at] + random.choice(insertions) + valid[at + random.randrange(3):]
        response = api.send("POST /command", body.encode())
        try:
            plain = json.dumps(json.loads(body), ensure_ascii=False, allow_nan=False).encode()
        except ValueError:
            assert response.status == 400 and "JSON" in response.body["error"], (body, response.body)
        else:
            assert response.body == api.send("POST /command", plain).body, body


def test_batch(context):
    server, api = http_server(context, SHARDED)
    puts = [{"type": "PUT", "key": "k%d" % number, "value": str(number)} for number in range(997)]
    rest = [{"type": kind, "key": "k7"} for kind in ("GET", "DELETE", "get")]
    for bad in ({"type": "INCR", "key": "a"}, {"type": "PUT", "key": "a"}, {**rest[1], "if-version": "1"}, 7):
        assert "operations[1]" in api.expect(400, "POST /batch", {"operations": [puts[0], bad]})["error"]
    api.expect(413, "POST /batch", {"operations": puts + rest + rest})
    assert server.call("DBSIZE").value == 0
    done = api.expect(200, "POST /batch", {"operations": puts + rest, "consistency": "eventual"})
    assert done["atomic"] and [result["key"] for result in done["results"]] == [one["key"] for one in puts + rest]
    assert [(one["status"], one.get("value")) for one in done["results"][-3:]] == [(200, "7"), (200, None), (404, None)]
    assert done["results"][5]["version"] == api.expect(200, "GET /kv/k5")["version"]
    assert api.metric("operations_total", operation="exec") == api.metric("transaction_weak_requests_total") == 1
    assert api.expect(200, "POST /batch", {"operations": []}) == {"atomic": True, "results": []}
    assert api.expect(503, "POST /batch?w=2", {"operations": puts[:9]})["applied"] is False
    assert api.expect(503, "POST /batch?r=2", {"operations": rest})["applied"] is False


def test_a_batch_that_fails_in_one_shard_changes_no_other(context):
    server, api = http_server(context, {**SHARDED, "script-time-limit": 60000})
    batch = {"operations": [{"type": "PUT", "key": key, "value": "new"} for key in "abc"]}
    with server.connect() as client:
        client.send("EVAL", "while true do end", 1, "c")
        wait_for(lambda: api.metric("transactions_running") == 1, "the script has locked its key")
        failed = api.expect(503, "POST /batch?timeout=100ms", batch)
        server.call("SCRIPT", "KILL")
        assert client.read().is_error
    assert failed["atomic"] and failed["applied"] is False
    assert [one["status"] for one in failed["results"]] == [503] * 3
    assert server.call("DBSIZE").value == 0
    assert api.expect(200, "POST /batch", batch)["atomic"] and server.call("MGET", *"abc").plain() == [b"new"] * 3


def test_a_batch_across_shards_returns_usable_versions(context):
    _, api = http_server(context, SHARDED)
    puts = [{"type": "PUT", "key": key, "value": value} for key, value in ("a1", "b1", "a2")]
    done = api.expect(200, "POST /batch?timeout=30s", {"operations": [*puts, {"type": "GET", "key": "b"}]})
    replaced, put_b, put_a, get_b = (result["version"] for result in done["results"])
    assert put_b == get_b
    for status, key, version in ((412, "a", replaced), (200, "a", put_a), (200, "b", put_b)):
        api.expect(status, "PUT /kv/%s?if-version=%s" % (key, version), "next")


def test_password(context):
    server, api = http_server(context, {"requirepass": "s:cret"})
    for line in ("GET /kv/k", "PUT /kv/k", "POST /batch", "GET /replicas/k", "GET /metrics",
                 "GET /cluster/status", "GET /openapi.yaml"):
        for credentials in ("", "Bearer wrong", "Basic !", "Basic " + base64.b64encode(b"other:s:cret").decode()):
            response = api.send(line, headers={"Authorization": credentials})
            assert response.status == 401 and response.headers["WWW-Authenticate"].startswith("Basic")
    challenge = api.send("GET /kv/k", headers={"X-Requested-With": "console"}).headers["WWW-Authenticate"]
    assert challenge.startswith("Bearer")
    api.expect(403, "GET /console/console.js", headers={"Sec-Fetch-Site": "cross-site"})
    api.expect(404, "GET /console/../openapi.yaml")
    for pair in (b"default:s:cret", b":s:cret"):
        api.expect(200, "PUT /kv/k", "v" * 100000, {"Authorization": "Basic " + base64.b64encode(pair).decode()})
    anonymous = b"GET /kv/k HTTP/1.1\r\n\r\n"
    for allowed in (b"/kv/k HTTP/1.1\r\nAuthorization: Bearer s:cret", b"/ready HTTP/1.1", b"/health HTTP/1.1",
                    b"/ HTTP/1.1"):
        assert statuses(exchange(api, b"GET " + allowed + b"\r\n\r\n" + anonymous)) == [200, 401]
    with server.connect() as client:
        client.pipeline([["AUTH", "s:cret"], ["CONFIG", "SET", "requirepass", "new"]])
    api.expect(401, "GET /kv/k", headers={"Authorization": "Bearer s:cret"})


def test_foreign_pages(context):
    server, api = http_server(context)
    batch = {"operations": [{"type": "PUT", "key": "k", "value": "v"}]}
    for headers in ({"Origin": "http://site.example"}, {"Origin": "null"}, {"Origin": "http://127.0.0.1:1"},
                    {"Sec-Fetch-Site": "cross-site"}, {"Sec-Fetch-Site": "same-site"}, {"Host": "127.0.0.1.example"},
                    {"Host": "site.example", "Origin": "http://site.example"}):
        api.expect(403, "POST /batch", batch, headers)
        api.expect(403, "GET /kv/k", None, headers)
    server.call("CONFIG", "SET", "http-allowed-hosts", "one.example *.DB.example")
    for headers in ({"Origin": api.url}, {"Host": "localhost:1"}, {"Host": "[::1]:1"}, {"Host": "N1.db.example:1"}):
        api.expect(404, "GET /kv/k", None, headers)
    page = api.send("GET /", headers={"Sec-Fetch-Site": "cross-site"})
    assert "default-src 'self'" in page.headers["Content-Security-Policy"]
    paths = re.findall(r'(?:src|href)="(?!data:|#)(.*?)"', page.body.decode())
    for path in paths:  # grows by each module's imports
        imports = re.findall(r'(?m)^import .* from "(.*)";', api.expect(200, "GET " + path).decode())
        paths.extend({urljoin(path, name) for name in imports} - set(paths))
    assert "/console/keys/types.js" in paths


def test_size_limits(context):
    server, api = http_server(context, {"http-max-body-size": 2000})
    api.expect(200, "PUT /kv/k", "v" * 2000)
    for size in (2001, 5 << 20):
        assert api.expect(413, "PUT /kv/k", "v" * size)["applied"] is False
    assert statuses(exchange(api, b"GET /kv/k HTTP/1.1\r\nX: " + b"x" * 17000 + b"\r\n\r\n")) == [400]
    chunked = b"PUT /kv/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
    assert statuses(exchange(api, chunked + b"ffff\r\n")) == [413]
    assert exchange(api, chunked + b"0" * 100000) == b""
    assert info(server)["client_query_buffer_limit_disconnections"] == "1"
    assert server.call("STRLEN", "k").value == 2000


def test_a_large_body_is_refused_before_it_is_sent(context):
    authority, tls_port = context.authority("ours"), free_port()
    server, api = http_server(context, {"tls-http-port": tls_port, "http-timeout": 600, **authority.files("server")})
    tls, large = authority.client(), b"x" * (9 << 20)
    put, expect, chunked = b"PUT /kv/k HTTP/1.1\r\n", b"Expect: 100-continue\r\n", b"Transfer-Encoding: chunked\r\n\r\n"
    length, chunk = b"Content-Length: %d\r\n\r\n" % len(large), b"100000\r\n" + large[:1 << 20] + b"\r\n"

    def connect_with_tls():
        return tls.wrap_socket(socket.create_connection((api.host, tls_port), DEADLINE_S), server_hostname=api.host)

    for connect in (api.connect, connect_with_tls):
        for head, after_continue, status in (
                (expect + b"Connection: close\r\n" + chunked, chunk + b"0\r\n\r\n", 200),
                (expect + b"Connection: close\r\nContent-Length: 8388608\r\n\r\n", large[:8 << 20], 200),
                (expect + length, None, 413), (length, None, 413), (expect + length + large, None, 413),
                (length + b"DELETE /kv/k HTTP/1.1\r\n\r\n", None, 413), (expect + chunked, chunk * 30, 413),
                (chunked + chunk * 30, None, 413), (b"Expect: other\r\n" + length, None, 400)):
            with connect() as client:
                client.sendall(put + head)
                if after_continue:
                    assert statuses(client.recv(100)) == [100]
                    client.sendall(after_continue)
                assert statuses(read_until_closed(client)) == [status], head[:80]
        assert server.call("STRLEN", "k").value == 8 << 20
    wait_for(lambda: info(server)["connected_clients"] == "1", "all are closed", DEADLINE_S, 0.1)


def test_slow_clients_are_closed(context):
    server, api = http_server(context, {"http-timeout": 1})
    server.call("SETRANGE", "large", 30 << 20, "x")
    with api.connect() as idle, api.connect() as trickling, api.connect() as not_reading, api.connect() as refused:
        refused.sendall(b"PUT /kv/k HTTP/1.1\r\nContent-Length: 999999999\r\n\r\n")
        not_reading.sendall(b"GET /kv/large HTTP/1.1\r\nAccept: application/octet-stream\r\n\r\n")

        def is_closed():
            with contextlib.suppress(OSError):
                trickling.sendall(b"G")
            return select.select([trickling], [], [], 0)[0]

        wait_for(is_closed, "the trickling client is closed", DEADLINE_S, 0.1)
        assert read_until_closed(idle) == b""
        wait_for(lambda: info(server)["connected_clients"] == "1", "all are closed", DEADLINE_S, 0.1)


def test_client_commands_and_maxclients_apply(context):
    server, api = http_server(context)
    with server.connect() as admin, api.connect() as killed, api.connect() as paused:
        admin.call("CLIENT", "PAUSE", 600000, "WRITE")
        killed.sendall(b"PUT /kv/killed HTTP/1.0\r\n\r\n")
        paused.sendall(b"PUT /kv/paused HTTP/1.0\r\n\r\n")
        wait_for(lambda: len(re.findall(rb"name=http .* qbuf=[1-9]", admin.call("CLIENT", "LIST").value)) == 2,
                 "both wait", DEADLINE_S)
        admin.call("CONFIG", "SET", "maxclients", 3)
        assert api.expect(503, "GET /kv/k")["code"] == "OVERLOADED"
        assert admin.call("CLIENT", "KILL", "ADDR", "%s:%d" % killed.getsockname()).value == 1
        assert read_until_closed(killed) == b""
        admin.call("CLIENT", "UNPAUSE")
        assert statuses(read_until_closed(paused)) == [200]
        assert admin.call("KEYS", "*").plain() == [b"paused"]


def test_clients_that_leave_at_any_point(context):
    server, api = http_server(context, {**SHARDED, "requirepass": "p"})
    request = b"PUT /kv/k HTTP/1.1\r\nAuthorization: Bearer p\r\nExpect: 100-continue\r\nContent-Length: 2\r\n\r\nab"
    for end in range(2 * len(request) + 1):
        with api.connect() as client:
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", end % 2, 0))  # reset or close
            client.sendall((request * 2)[:end])
    assert statuses(exchange(api, request))[-1] == 200
    with server.connect() as admin:
        admin.call("AUTH", "p")
        wait_for(lambda: info(admin)["connected_clients"] == "1", "all are closed", DEADLINE_S, 0.1)
        assert admin.call("GET", "k").value == b"ab"
    assert server.terminate() == 0


def test_openapi_is_valid_and_every_operation_works(context):
    with open(OPENAPI_SCHEMA, encoding="utf-8") as schema:
        jsonschema.validate(openapi(), yaml.safe_load(schema))
    server, api = http_server(context)
    for path, item in expanded(openapi()["paths"]).items():
        common = item.pop("parameters", [])
        allowed = api.send("PATCH " + path).headers["Allow"]
        assert sorted(allowed.lower().split(", ")) == sorted(item)
        for method, operation in item.items():
            server.call("SET", "k", "v")
            known = {"context": server.call("SIBLINGS", "k").plain()[0],
                     "if-version": server.call("VERSION", "k").value}
            query = {one["name"]: one["schema"].get("example", known.get(one["name"]))
                     for one in common + operation.get("parameters", [])}
            query = urlencode({name: value for name, value in query.items() if value is not None})
            body = operation.get("requestBody") and operation["requestBody"]["content"]["application/json"]["example"]
            api.expect(200, "%s %s?%s" % (method.upper(), path.format(key="k"), query), body)


def test_the_manual(context):
    _, api = http_server(context)

    def without_versions(text):
        return re.sub("[0-9a-f]{16}", "", text).strip()

    for step in re.split(r"(?m)^\$ ", "".join(code_blocks("docs/reference/http.md", "console")))[1:]:
        line, expected = step.split("\n", 1)
        line = re.sub(r"localhost:808\d", api.url, line) + " --noproxy '*'"
        printed = subprocess.run(line, shell=True, capture_output=True, text=True, check=True).stdout
        assert without_versions(printed) == without_versions(expected), line
