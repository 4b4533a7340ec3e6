"""tls-auth-clients-user: a client's certificate names its ACL user."""

import base64
import contextlib
import http.client
import json
import ssl

from testbed.cluster import DEADLINE_S, error_word, fields
from testbed.harness import free_port
from testbed.marks import quick
from testbed.project.config_files import check
from testbed.resp import Connection
from testbed.security.tls_ports import PORTS

IO_THREADS = 2

shared = {}


def setup(context):
    context.require_capstan()
    shared["authority"] = context.authority("ours")


def start(context, field, directives=()):
    ports = {name: free_port() for name in PORTS}
    return context.server({**ports, **shared["authority"].files("server"), "tls-auth-clients-user": field,
                           "user": ["reader", "on", "~*", "+@read", "+acl|whoami"], **dict(directives)})


def holder_of(name, uris=()):
    tls = shared["authority"].client(with_certificate=False)
    tls.load_cert_chain(*shared["authority"].issue(name, uris=uris))
    return tls


def connect(server, tls):
    return Connection(server.directives["tls-port"], tls=tls)


def user_of(server, tls):
    with connect(server, tls) as client:
        reply = client.call("ACL", "WHOAMI")
    return error_word(reply) if reply.is_error else reply.value.decode()


def set_user(server, *rules):
    assert server.call("ACL", "SETUSER", *rules).value == b"OK"


@quick
def test_a_reader_cannot_flush(context):
    server = start(context, "cn")
    server.call("SET", "k", "v")
    with connect(server, holder_of("reader")) as client:
        flush, read, _, after_reset = client.pipeline([["FLUSHALL"], ["GET", "k"], ["RESET"], ["FLUSHALL"]])
    assert (error_word(flush), read.value, error_word(after_reset)) == ("NOPERM", b"v", "NOPERM")
    assert server.call("DBSIZE").value == 1


def test_it_replaces_the_password_also_in_a_resumed_session(context):
    server, tls = start(context, "CN", {"requirepass": "secret"}), holder_of("reader")
    assert user_of(server, holder_of("stranger")) == "NOAUTH"
    for tls.maximum_version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2):
        session = None
        for is_resumed in (False, True):
            with Connection(server.directives["tls-port"]) as client:
                client.socket = tls.wrap_socket(client.socket, server_hostname=server.host, session=session)
                assert client.call("ACL", "WHOAMI").value == b"reader"
                assert client.socket.session_reused == is_resumed
                session = client.socket.session
                assert client.pipeline([["AUTH", "secret"], ["ACL", "WHOAMI"]])[1].value == b"default"


def test_certificates_that_log_nobody_in(context):
    server = start(context, "CN", {"tls-auth-clients": "optional"})
    assert user_of(server, shared["authority"].client(with_certificate=False)) == "default"
    assert user_of(server, holder_of("Reader")) == "default"
    set_user(server, "reader", "off")
    assert user_of(server, holder_of("reader")) == "NOAUTH"
    entries = [(entry["reason"], entry["username"]) for entry in map(fields, server.call("ACL", "LOG").plain())]
    assert entries == [("tls-cert", "reader"), ("tls-cert", "Reader")], entries
    assert server.call("CONFIG", "SET", "tls-auth-clients-user", "off").value == b"OK"
    assert user_of(server, holder_of("reader")) == "default"


def test_the_first_enabled_user_among_the_uris(context):
    server, uris = start(context, "URI"), ["spiffe://shop/unknown", "spiffe://shop/old", "spiffe://shop/new"]
    for uri in uris[1:]:
        set_user(server, uri, "on", "+acl|whoami")
    assert user_of(server, holder_of("workload", uris)) == uris[1]
    set_user(server, uris[1], "off")
    assert user_of(server, holder_of("workload", uris)) == uris[2]
    assert user_of(server, holder_of("reader")) == "default"


def test_https(context):
    server = start(context, "CN")
    set_user(server, "writer", "on", ">secret", "~*", "+@all")
    as_writer = {"Authorization": "Basic " + base64.b64encode(b"writer:secret").decode()}
    connection = http.client.HTTPSConnection(server.host, server.directives["tls-http-port"], timeout=DEADLINE_S,
                                             context=holder_of("reader"))

    def status(headers, *command):
        connection.request("POST", "/command", json.dumps({"command": command}),
                           {"Content-Type": "application/json", **headers})
        with connection.getresponse() as response:
            response.read()
            return response.status

    with contextlib.closing(connection):
        statuses = [status(as_writer, "SET", "k", "v"), status({}, "FLUSHALL"), status({}, "GET", "k")]
    assert statuses == [200, 403, 200] and server.call("DBSIZE").value == 1, statuses


def test_it_needs_client_certificates(context):
    server = start(context, "CN")
    assert "needs tls-auth-clients" in check(context, *server.command_line()[1:], "--tls-auth-clients", "no").stderr
    assert b"needs tls-auth-clients" in server.call("CONFIG", "SET", "tls-auth-clients", "no").value
    assert server.call("CONFIG", "SET", "tls-auth-clients-user", "OU").is_error
