"""No HTTP request exhausts a node of 256 MiB, although JSON is much larger than its data. The kernel enforces that
limit."""

import base64
import concurrent.futures
import contextlib
import http.client
import json
import os

from testbed.clients.http_client import RAW, Api, http_server
from testbed.clients.shared_link import wait_until_crossed
from testbed.harness import free_port, info, wait_for
from testbed.machines.small_nodes import MIB, SmallNodes, memory_figure
from testbed.marks import quick
from testbed.network.proxies import ThinLink

SMALL_SEGMENTS = False
TIMEOUT_S = 180


@contextlib.contextmanager
def small_api(context, workers=1, **directives):
    with SmallNodes(context, enforced=True) as small:
        node = small.single({"http-port": free_port(), "http-timeout": TIMEOUT_S, "io-threads": workers,
                             "shards": workers, **directives})
        yield node, Api(node)


def begin(api, line, body=None):
    """Returns the response, whose body is still unread."""
    connection = http.client.HTTPConnection(api.host, api.port, timeout=TIMEOUT_S)
    connection.request(*line.split(" "), body, {"Connection": "close"})
    return connection.getresponse()


def together(count, request):
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        return list(pool.map(request, range(count)))


def test_values_of_every_length_and_encoding(context):
    """The lengths surround those of the pieces in which a response is encoded."""
    _, api = http_server(context)
    text = "eight or more plain bytes".join("\0\x1f\x7f\"\\/\b\t\n\v\f\ré€\U0001f600")
    with contextlib.closing(http.client.HTTPConnection(api.host, api.port, timeout=TIMEOUT_S)) as connection:
        def send(method, target, body=None):
            connection.request(method, target, body, RAW)
            return connection.getresponse().read()

        for size in (255, 256, 257, 48 << 10, (48 << 10) + 1, (256 << 10) - 1, 256 << 10, 1_000_001):
            string, binary = (text * size)[:size], b"\xff" + os.urandom(size - 1)
            for value, shown, result in ((string.encode(), string, string),
                                         (binary, encoded := base64.b64encode(binary).decode(), {"$base64": encoded})):
                assert json.loads(send("PUT", "/kv/k", value))["value"] == shown
                assert send("HEAD", "/kv/k") == b""
                assert json.loads(send("GET", "/kv/k"))["value"] == shown
                assert json.loads(send("POST", "/command", '{"command": ["GET", "k"]}')) == {"result": result}


@quick
def test_a_large_bitmap_is_served(context):
    with small_api(context) as (node, api):
        node.call("SETBIT", "bitmap", 24 * MIB * 8 - 1, 1)
        assert api.expect(200, "GET /kv/bitmap")["value"] == "\0" * (24 * MIB - 1) + "\1"
        node.call("SETBIT", "bitmap", 63 * MIB * 8, 1)
        error = api.expect(413, "GET /kv/bitmap")
        assert (error["code"], error["applied"]) == ("TOO_LARGE", False)


def test_a_batch_is_served_or_has_no_effect(context):
    def batch(value, reads):
        return {"operations": [{"type": "PUT", "key": "mark", "value": value}] + [{"type": "GET", "key": "k"}] * reads}

    with small_api(context) as (node, api):
        node.call("SET", "k", b"\0" * MIB)
        results = api.expect(200, "POST /batch", batch("served", 24))["results"]
        assert [len(result["value"]) for result in results[1:]] == [MIB] * 24
        error = api.expect(400, "POST /batch", batch("refused", 200))
        assert "too large" in error["error"] and error["applied"] is False
        assert node.call("GET", "mark").value == b"served"


def test_a_large_write_returns_its_result_or_has_no_effect(context):
    with small_api(context) as (node, api):
        node.call("SETBIT", "bitmap", 24 * MIB * 8 - 1, 1)
        reads = [["GET", "bitmap"]] * 20
        error = api.expect(400, "POST /command", {"commands": [["INCR", "n"], *reads], "atomic": True})
        assert error["applied"] is False and node.call("EXISTS", "n").value == 0
        taken = api.expect(200, "POST /command", {"command": ["GETDEL", "bitmap"]})["result"]
        assert taken == "\0" * (24 * MIB - 1) + "\1"


def expect_every_result_of_a_pipeline(node, api):
    """The results are larger than the node's memory. The client waits before it reads."""
    count, size = 56, 5_000_000
    script = "return string.rep('x', %d) .. redis.call('INCR', KEYS[1])" % size
    commands = [["EVAL", script, 1, "n%d" % (number % 4)] for number in range(count)]
    response = begin(api, "POST /command", json.dumps({"commands": commands}))
    wait_for(lambda: memory_figure(node, "clients_memory_used") > size, "results wait for the client")
    results = json.load(response)["results"]
    assert [(each["status"], each["result"][size:]) for each in results] == [
        (200, str(number // 4 + 1)) for number in range(count)]
    assert info(node, "stats")["evicted_clients"] == "0"


def test_a_pipeline_returns_the_result_of_every_write(context):
    for workers in (1, 4):
        with small_api(context, workers) as (node, api):
            expect_every_result_of_a_pipeline(node, api)


def test_a_pipeline_through_a_follower_returns_the_result_of_every_write(context):
    with SmallNodes(context, enforced=True) as small:
        follower = small.cluster()[1]
        follower.directives.update({"http-port": free_port(), "http-timeout": TIMEOUT_S})
        api = Api(follower.crash())
        api.eventually(200, "GET /ready")
        expect_every_result_of_a_pipeline(follower, api)


def fill_list(node, count, size):
    values = [str(number).ljust(size, ".") for number in range(count)]
    assert node.call("RPUSH", "list", *values).value == count
    return values


def test_the_results_of_writes_leave_the_limit_to_reads(context):
    node, api = http_server(context)
    values = fill_list(node, 3, 5 * MIB)
    commands = [["LPOP", "list"], ["LINDEX", "list", 0], ["LINDEX", "list", 1], ["LPOP", "list"]]
    results = api.expect(200, "POST /command", {"commands": commands})["results"]
    assert [each.get("result", each["status"]) for each in results] == [values[0], values[1], 413, values[1]]


def test_a_response_in_parts_with_both_versions_of_http(context):
    node, api = http_server(context)
    body = json.dumps({"commands": [["LPOP", "list"]] * 3})
    for version, count in (("1.1", 2), ("1.0", 1)):
        values = fill_list(node, 3 * count, MIB)
        head = f"POST /command HTTP/{version}\r\nHost: localhost\r\nConnection: keep-alive\r\n"
        with api.connect() as connection:
            for first in range(0, len(values), 3):
                connection.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
                response = http.client.HTTPResponse(connection)
                response.begin()
                assert response.length is None and response.chunked == (version == "1.1")
                assert [each["result"] for each in json.load(response)["results"]] == values[first:first + 3]


def test_a_slow_reader_may_take_longer_than_the_timeout(context):
    node, api = http_server(context, {"http-timeout": 2})
    value, = fill_list(node, 1, 40 * MIB)
    response = begin(api, "POST /command", json.dumps({"command": ["LPOP", "list"]}))
    link, pieces = ThinLink(80), []
    while piece := response.read(MIB):
        pieces.append(piece)
        wait_until_crossed(link, len(piece))
    assert json.loads(b"".join(pieces))["result"] == value


def test_results_with_many_small_elements(context):
    script = "local t, each = {}, {{{{{{{{}}}}}}}} for i = 1, 240000 do t[i] = each end return t"
    expected = [[[[[[[[[]]]]]]]]] * 240_000
    with small_api(context, workers=4) as (_, api):
        def request(number):
            return begin(api, "POST /command", json.dumps({"command": ["EVAL", script, 1, number]})).read()

        bodies = set(together(4, request))
        text = json.dumps({"result": expected}, separators=(",", ":")).encode() + b"\n"
        assert bodies == {text}, [body[:200] for body in bodies]


def test_large_bodies_on_all_workers(context):
    context.require_deep()
    body = json.dumps({"value": "v" * 8_000_000})
    with small_api(context, workers=8) as (_, api):
        def request(number):
            response = begin(api, "PUT /kv/%d" % number, body)
            return response.status, len(response.read()) > 8_000_000

        assert together(16, request) == [(200, True)] * 16


def test_bodies_that_the_parser_could_not_hold(context):
    with small_api(context, **{"http-max-body-size": "64mb"}) as (_, api):
        api.expect(400, "POST /command", '{"db": 1x' + "\n" * 30_000_000 + "}")
        for body in ('{"command": [%s0]}' % ("0," * 15_000_000),
                     '{"command": ["SET", "k", "%s"]}' % ("v" * 60_000_000)):
            error = api.expect(413, "POST /command", body)
            assert (error["code"], error["applied"]) == ("TOO_LARGE", False)


def test_clients_that_do_not_read(context):
    """Further reads are refused, and the responses that have begun can still be read."""
    with small_api(context) as (node, api):
        node.call("SET", "k", b"v" * (24 * MIB))
        responses = [begin(api, "GET /kv/k")]
        while responses[-1].status == 200 and len(responses) < 20:
            responses.append(begin(api, "GET /kv/k"))
        assert json.load(responses.pop())["code"] == "OVERLOADED"
        assert all(len(json.load(response)["value"]) == 24 * MIB for response in responses)
        wait_for(lambda: memory_figure(node, "clients_memory_used") < MIB, "the responses are freed")
        assert len(api.expect(200, "GET /kv/k")["value"]) == 24 * MIB


def test_writers_that_do_not_read_are_closed(context):
    context.require_deep()
    value = b"v" * 8_000_000
    with small_api(context) as (node, api):
        responses = [begin(api, "PUT /kv/k", value) for _ in range(12)]
        assert all(response.status == 200 for response in responses)
        assert int(info(node, "stats")["evicted_clients"]) > 0
        assert json.load(responses[-1])["value"] == value.decode()
        for response in responses:
            response.close()
