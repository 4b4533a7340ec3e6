"""Where HTTP requests and responses begin and end, however their bytes arrive."""

import email.utils
import json
import socket
import time

from testbed.clients.http_client import http_server
from testbed.cluster import DEADLINE_S
from testbed.harness import free_port
from testbed.marks import quick

ONE_WORKER = {"io-threads": 1}
CHUNKED = b"PUT /kv/k HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"


def read_response(stream):
    status = int(stream.readline().split()[1])
    headers = dict(line.decode().strip().split(": ", 1) for line in iter(stream.readline, b"\r\n"))
    return status, headers, json.loads(stream.read(int(headers["Content-Length"])))


def send_in_pieces(server, client, data, sizes):
    """The node's only worker has read each piece when it answers the PING behind it."""
    client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    with server.connect() as pacer:
        while data:
            size = sizes()
            client.sendall(data[:size])
            data = data[size:]
            pacer.call("PING")


def random_put(random, value):
    if random.random() < 0.5:
        return b"PUT /kv/k HTTP/1.1\r\nContent-Length: %d\r\n\r\n%s" % (len(value), value)
    ends = sorted(random.sample(range(1, len(value)), min(3, len(value) - 1))) + [len(value)] if value else []
    chunks = [b"%x%s\r\n%s\r\n" % (end - begin, random.choice((b"", b";name=value")), value[begin:end])
              for begin, end in zip([0] + ends, ends)]
    return CHUNKED + b"".join(chunks) + b"0\r\n" + random.choice((b"", b"Trailing: field\r\n")) + b"\r\n"


@quick
def test_requests_may_be_split_anywhere(context):
    server, api = http_server(context, ONE_WORKER)
    random = context.random
    for most in (1, 3, 40, 400):
        values = ["".join(random.choices("ab\r\n0", k=size)) for size in (0, 0, 1, 2, 30, 30, 100) * 2]
        data = b"".join(random_put(random, value.encode()) + b"GET /kv/k HTTP/1.1\r\n\r\n" for value in values)
        with api.connect() as client, client.makefile("rb") as stream:
            send_in_pieces(server, client, data, lambda: random.randint(1, most))
            for value in values:
                assert [read_response(stream)[2]["value"] for _ in range(2)] == [value] * 2, most


def test_long_pipelines_with_and_without_tls(context):
    authority, tls_port = context.authority("ours"), free_port()
    _, api = http_server(context, {"tls-http-port": tls_port, **authority.files("server")})
    values = [str(number) * size for number, size in enumerate([1] * 400 + [7000, 1, 1, 6000] + [2] * 100)]
    data = b"".join(random_put(context.random, value.encode()) + b"GET /health HTTP/1.1\r\n\r\n" for value in values)
    secure = authority.client().wrap_socket(socket.create_connection((api.host, tls_port), DEADLINE_S),
                                            server_hostname=api.host)
    for client in (api.connect(), secure):
        with client, client.makefile("rb") as stream:
            client.sendall(data)
            for value in values:
                assert (read_response(stream)[2]["value"], read_response(stream)[0]) == (value, 200)


def test_the_limit_on_headers_holds_for_their_sum(context):
    server, api = http_server(context, ONE_WORKER)
    start = b"GET /health HTTP/1.1\r\n" + b"Name: value\r\n" * 1200 + b"Last: "
    for size, status in ((16 << 10, 200), ((16 << 10) + 1, 400)):
        for piece in (130, 1 << 20):
            with api.connect() as client, client.makefile("rb") as stream:
                send_in_pieces(server, client, start.ljust(size - 4, b"x") + b"\r\n\r\n", lambda: piece)
                assert read_response(stream)[0] == status, (size, piece)


def test_a_trailer_is_no_header(context):
    _, api = http_server(context, {"requirepass": "secret"})
    with api.connect() as client, client.makefile("rb") as stream:
        client.sendall(CHUNKED + b"1\r\nv\r\n0\r\nAuthorization: Bearer secret\r\n\r\n")
        assert read_response(stream)[0] == 401


def test_unclear_requests_end_the_connection(context):
    server, api = http_server(context)
    put = b"PUT /kv/k HTTP/1.1\r\n"
    for request, status in ((b"PUT /kv/k HTTP/1.1\nContent-Length: 0\n\n", 400), (b"PUT /kv/a b HTTP/1.1\r\n\r\n", 400),
                            (put + b"Content-Length : 0\r\n\r\n", 400), (put + b"Content-Length: 0, 0\r\n\r\n", 400),
                            (put + b"Content-Length: 0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400),
                            (put + b"Transfer-Encoding: gzip, chunked\r\n\r\n0\r\n\r\n", 400),
                            (CHUNKED + b"1\r\nvv\r\n0\r\n\r\n", 400), (CHUNKED + b"f" * 16 + b"\r\n", 413),
                            (b"OPTIONS /kv/k HTTP/1.1\r\n\r\n", 405)):
        with api.connect() as client, client.makefile("rb") as stream:
            client.sendall(request + put + b"\r\n")
            assert (read_response(stream)[0], stream.read()) == (status, b""), request
    assert server.call("DBSIZE").value == 0


def test_a_request_typed_by_hand_is_answered_at_once(context):
    _, api = http_server(context)
    for request in (b"GET /health HTTP/1.1\n", b"GET /health HTTP/1.1\r\nHost: x\r\n\n", b"GET /a b HTTP/1.1\r\n\r\n",
                    CHUNKED + b"1\nv\n0\n\n", CHUNKED + b"1\r\nv\r\n0\r\n\n", CHUNKED + b"zz\r\n"):
        with api.connect() as client, client.makefile("rb") as stream:
            client.sendall(request)
            status, _, error = read_response(stream)
            assert status == 400 and "CR LF" in str(error), (request, error)


def test_empty_lines_before_a_request_are_ignored(context):
    server, api = http_server(context, ONE_WORKER)
    data = b"\r\nPUT /kv/k HTTP/1.1\r\nContent-Length: 1\r\n\r\nv\r\n\r\nGET /kv/k HTTP/1.1\r\n\r\n"
    for piece in (1, len(data)):
        with api.connect() as client, client.makefile("rb") as stream:
            send_in_pieces(server, client, data, lambda: piece)
            assert [read_response(stream)[2]["value"] for _ in range(2)] == ["v", "v"]


def test_input_behind_the_last_request_does_not_cut_its_response(context):
    server, api = http_server(context)
    value = context.random.randbytes(2 << 20).hex()
    server.call("SET", "k", value)
    with api.connect() as client, client.makefile("rb") as stream:
        client.sendall(b"GET /kv/k HTTP/1.1\r\nConnection: close\r\n\r\n")
        stream.peek(1)
        client.sendall(b"GET /health HTTP/1.1\r\n\r\n")
        assert (read_response(stream)[2]["value"] == value, stream.read()) == (True, b"")


def test_http_1_0_stays_open_only_on_request(context):
    _, api = http_server(context)
    with api.connect() as client, client.makefile("rb") as stream:
        client.sendall("PUT /kv/é HTTP/1.0\r\nConnection: keep-alive\r\n\r\nGET /kv/%C3%A9 HTTP/1.0\r\n\r\n".encode())
        (_, first, written), (_, second, read) = read_response(stream), read_response(stream)
        assert (first["Connection"], second["Connection"], stream.read()) == ("keep-alive", "close", b"")
    assert written == read
    assert abs(email.utils.parsedate_to_datetime(first["Date"]).timestamp() - time.time()) < DEADLINE_S
