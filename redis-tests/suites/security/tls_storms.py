"""Many TLS handshakes at once, and handshakes that fail."""

import contextlib
import os
import re
import signal
import socket
import ssl

from testbed.cluster import DEADLINE_S
from testbed.harness import free_port, info
from testbed.marks import quick
from testbed.monitoring.info_fields import wait_for_field
from testbed.resp import Connection
from testbed.security.tls_ports import PORTS

STORM = 100
REQUESTS = dict(zip(PORTS, (b"PING\r\n", b"GET /health HTTP/1.0\r\n\r\n")))
shared = {}


def setup(context):
    context.require_capstan()
    shared.update(authority=context.authority("ours"))


def start(context, workers=1):
    ports = {name: free_port() for name in PORTS}
    return context.server({**ports, **shared["authority"].files("server"), "tls-handshake-timeout": 60,
                           "io-threads": workers})


@contextlib.contextmanager
def stopped(server):
    """The server finds all that was sent meanwhile in one loop iteration."""
    os.kill(server.pid, signal.SIGSTOP)
    os.waitpid(server.pid, os.WUNTRACED)
    yield
    os.kill(server.pid, signal.SIGCONT)


@contextlib.contextmanager
def accepted(server, admin, port, tls):
    """Yields sockets that have not begun their handshake."""
    with contextlib.ExitStack() as stack:
        plain = (socket.create_connection((server.host, server.directives[port])) for _ in range(STORM))
        clients = [stack.enter_context(tls.wrap_socket(each, server_hostname=server.host,
                                                       do_handshake_on_connect=False)) for each in plain]
        wait_for_field(admin, "connected_clients", STORM + 1)
        yield clients
    wait_for_field(admin, "connected_clients", 1)


def send_hellos(clients):
    for client in clients:
        client.setblocking(False)
        with contextlib.suppress(ssl.SSLWantReadError):
            client.do_handshake()
        client.settimeout(DEADLINE_S)


@quick
def test_a_connected_client_passes_waiting_handshakes(context):
    """The server refuses these clients' version of TLS, so INFO tells how many handshakes ran before it."""
    server, tls = start(context), shared["authority"].client()
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    with server.connect() as admin:
        for port in PORTS:
            admin.pipeline([("CONFIG", "SET", "tls-protocols", "TLSv1.3"), ("CONFIG", "RESETSTAT")])
            with accepted(server, admin, port, tls) as clients:
                with stopped(server):
                    send_hellos(clients)
                    admin.send("INFO", "stats")
                before = int(re.search(rb"tls_handshake_failures:(\d+)", admin.read().value)[1])
                assert before < STORM / 4, (port, before)
                wait_for_field(admin, "tls_handshake_failures", STORM)


def test_waiting_handshakes_finish_although_others_leave(context):
    server = start(context, workers=2)
    with server.connect() as admin:
        for port, request in REQUESTS.items():
            with accepted(server, admin, port, shared["authority"].client()) as clients:
                with stopped(server):
                    send_hellos(clients)
                for client in clients[::2]:
                    client.close()
                for client in reversed(clients[1::2]):
                    client.sendall(request)
                    assert client.recv(100).startswith((b"+PONG", b"HTTP/1.0 200"))


def test_failures_are_counted_and_logged_once(context):
    server, authority = start(context, workers=2), shared["authority"]
    with server.connect() as admin:
        for port, request in REQUESTS.items():
            with accepted(server, admin, port, authority.client()):  # as TCP health checks do
                with Connection(server.directives[port], tls=authority.client()) as client:
                    client.send_raw(request)
                    assert client.socket.recv(1)
        assert info(admin, "stats")["tls_handshake_failures"] == "0" and "TLS handshake" not in server.log()
        for port, request in REQUESTS.items():
            for tls in (None, authority.client(with_certificate=False), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)):
                with contextlib.suppress(OSError), Connection(server.directives[port], tls=tls) as client:
                    client.send_raw(request)
                    assert client.is_closed()
        wait_for_field(admin, "tls_handshake_failures", 6)
        assert b"\nkvstore_tls_handshake_failures_total 6\n" in admin.call("CAPSTAN", "METRICS").value
    assert len(re.findall(r"warning: .*TLS handshake with 127\.0\.0\.1\S* failed", server.log())) == 1
