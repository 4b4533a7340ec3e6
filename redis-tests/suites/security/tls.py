"""TLS on the client and HTTP ports of one node: directives, reloads and limits."""

import contextlib
import http.client
import json
import os
import pathlib
import shutil
import signal
import socket
import ssl

from testbed.cluster import DEADLINE_S
from testbed.harness import Skip, free_port, info, wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import wait_for_field
from testbed.programs import output_of
from testbed.project.config_files import check
from testbed.resp import Closed, Connection, encode
from testbed.security.tls_ports import HALF_A_HELLO, PORTS

IO_THREADS = 2

shared = {}


def setup(context):
    shared.update(ours=context.authority("ours"), foreign=context.authority("foreign"))


def start(context, directives=()):
    """Its plain port stays open, for the test's own commands."""
    context.require_capstan()
    ports = {name: free_port() for name in PORTS}
    return context.server({**ports, **shared["ours"].files("server"), "tls-handshake-timeout": 60, **dict(directives)})


def connect(server, tls=None, port="tls-port"):
    return Connection(server.directives[port], tls=tls or shared["ours"].client())


def configure(server, *pairs):
    reply = server.call("CONFIG", "SET", *pairs)
    assert reply.value == b"OK", reply


def served(server, tls=None):
    """Whether the RESP port and the HTTPS port answer such a client; they must agree."""
    answers = set()
    for port, request in zip(PORTS, (b"PING\r\n", b"GET /health HTTP/1.0\r\n\r\n")):
        try:
            with connect(server, tls, port) as client:
                client.send_raw(request)
                answers.add(client.socket.recv(100).startswith((b"+PONG", b"HTTP/1.0 200")))
        except (ssl.SSLError, ConnectionError):
            answers.add(False)
    (answer,) = answers
    return answer


def tls12(ciphers="DEFAULT"):
    tls = shared["ours"].client()
    tls.maximum_version = ssl.TLSVersion.TLSv1_2
    tls.set_ciphers(ciphers)
    return tls


def cipher(server, tls=None):
    with connect(server, tls) as client:
        return client.socket.cipher()[0]


@quick
def test_pipelines_in_records_of_any_size(context):
    server = start(context, {"io-threads": 2, "shards": 2, "appendfsync": "always"})
    for tls in (None, tls12()):
        sizes = [context.random.choice((0, 9, 500, 16383, 16384, 70000)) for _ in range(60)] + [6 << 20]
        values = [context.random.randbytes(size) for size in sizes]
        commands = [encode("SET", key, value) + encode("GET", key) for key, value in enumerate(values)]
        stream = memoryview(encode("BLPOP", "none", 0.05) + b"".join(commands) + encode("QUIT"))
        with connect(server, tls) as client:
            while stream:
                stream = stream[client.socket.send(stream[:context.random.choice((1, 30, 5000, 100000))]):]
            assert client.read().is_null
            for value in values:
                assert client.read().value == b"OK" and client.read().value == value
            assert client.read().value == b"OK" and client.socket.recv(1) == b""


def test_client_certificates(context):
    server, ours, foreign = start(context), shared["ours"], shared["foreign"]
    anonymous, stranger, expired = (ours.client(with_certificate=False) for _ in range(3))
    stranger.load_cert_chain(*foreign.issue("client"))
    expired.load_cert_chain(*ours.issue("expired", days=-1))
    clients = [ours.client(), anonymous, stranger, expired]
    for mode, admitted in (("no", 4), ("optional", 2), ("yes", 1)):
        configure(server, "tls-auth-clients", mode)
        assert [tls for tls in clients if served(server, tls)] == clients[:admitted], mode
    foreign.openssl("rehash", ".")
    configure(server, "tls-ca-cert-dir", foreign.directory)
    assert [served(server, tls) for tls in clients] == [True, False, True, False]


def test_versions_and_ciphers(context):
    server = start(context)
    configure(server, "tls-protocols", "TLSv1.3", "tls-ciphersuites", "TLS_CHACHA20_POLY1305_SHA256")
    assert cipher(server) == "TLS_CHACHA20_POLY1305_SHA256" and not served(server, tls12())
    short, long = "ECDHE-ECDSA-AES128-GCM-SHA256", "ECDHE-ECDSA-AES256-GCM-SHA384"
    configure(server, "tls-protocols", "tlsv1.2", "tls-ciphers", short + ":" + long)
    assert cipher(server) in (short, long) and not served(server, tls12("CHACHA20"))
    for preference, chosen in (("no", long), ("yes", short)):
        configure(server, "tls-prefer-server-ciphers", preference)
        assert cipher(server, tls12(long + ":" + short)) == chosen


def test_rsa_key_and_dh_parameters(context):
    server, ours = start(context), shared["ours"]
    ours.openssl("req", "-x509", "-newkey", "rsa:2048", "-noenc", "-subj", "/CN=rsa", "-keyout", "key", "-out", "rsa")
    ours.openssl("genpkey", "-genparam", "-algorithm", "DH", "-pkeyopt", "group:ffdhe3072", "-out", "dh")
    configure(server, "tls-cert-file", ours.path("rsa"), "tls-key-file", ours.path("key"), "tls-protocols", "TLSv1.2",
              "tls-dh-params-file", ours.path("dh"), "tls-auth-clients", "no")
    client = ["openssl", "s_client", "-connect", "127.0.0.1:%d" % server.directives["tls-port"]]
    assert "ECDHE-RSA" in output_of(client, input="")
    # Some builds of OpenSSL have no DHE. The server shares Python's library, and the program may bring another.
    in_library = any(suite["name"].startswith("DHE-RSA") for suite in tls12().get_ciphers())
    if in_library and ":DHE-RSA" in output_of(["openssl", "ciphers"]):
        assert "DH, 3072 bits" in output_of([*client, "-cipher", "DHE"], input="")


def test_session_resumption(context):
    server = start(context, {"io-threads": 2, "tls-session-cache-timeout": 777})

    def visit(tls, session=None):
        raw = socket.create_connection((server.host, server.directives["tls-port"]), DEADLINE_S)
        with tls.wrap_socket(raw, server_hostname=server.host, session=session) as client:
            client.sendall(b"QUIT\r\n")
            assert client.makefile("rb").read() == b"+OK\r\n"
            return client.session, client.session_reused

    tickets, cached = shared["ours"].client(), tls12()
    cached.options |= ssl.OP_NO_TICKET
    assert visit(tickets)[0].ticket_lifetime_hint == 777
    for caching in ("no", "yes"):
        configure(server, "tls-session-caching", caching, "tls-session-cache-size", 3)
        assert [visit(tls, visit(tls)[0])[1] for tls in (tickets, cached)] == [caching == "yes"] * 2
    sessions = [visit(cached)[0] for _ in range(6)]
    assert visit(cached, sessions[-1])[1] and not visit(cached, sessions[0])[1]


def certificate_names(server):
    names = set()
    for port in PORTS * 3:
        with connect(server, port=port) as client:
            names.add(client.socket.getpeercert()["subject"][0][0][1])
    return names


def test_reload(context):
    server, ours = start(context, {"io-threads": 2}), shared["ours"]
    paths = [os.path.join(server.directory, name) for name in ("live.crt", "live.key")]

    def install(*files):
        for file, path in zip(files, paths):
            shutil.copy(file, path)

    def hang_up(text):
        start_of_news = len(server.log())
        os.kill(server.pid, signal.SIGHUP)
        wait_for(lambda: text in server.log()[start_of_news:], text, DEADLINE_S)

    with connect(server) as early:
        install(*ours.issue("second"))
        configure(server, "tls-cert-file", "live.crt", "tls-key-file", "live.key")
        for files, reason in (([os.devnull], "no certificate can be read"), (ours.issue("third")[:1], "not the key of"),
                              (ours.issue("expired", days=-1), "has expired")):
            install(*files)
            hang_up(reason)
            assert reason.encode() in server.call("CONFIG", "SET", "tls-cert-file", "live.crt").value
            configure(server, "timeout", 0)
            assert certificate_names(server) == {"second"}
        install(*ours.issue("third"))
        hang_up("reloaded the TLS certificates")
        assert certificate_names(server) == {"third"} and early.call("PING").value == b"PONG"


def test_changed_files_are_reloaded_without_a_signal(context):
    server, ours = start(context, {"tls-auto-reload-interval": 1}), shared["ours"]
    certificate, key = (os.path.join(server.directory, name) for name in ("live.crt", "live.key"))
    for file, path in zip(ours.issue("second"), (certificate, key)):
        shutil.copy(file, path)
    renewed = ours.issue("third")
    configure(server, "tls-cert-file", certificate, "tls-key-file", key)
    shutil.copy(renewed[0], certificate)
    wait_for(lambda: "not the key of" in server.log(), "half a renewal is refused", DEADLINE_S)
    assert certificate_names(server) == {"second"}
    shutil.copy(renewed[1], key)
    wait_for(lambda: "reloaded the TLS certificates" in server.log(), "the renewal is loaded", DEADLINE_S)
    assert certificate_names(server) == {"third"}


def test_bad_directives(context):
    server = start(context, {"tls-replication": "yes"})
    arguments = server.command_line()[1:]
    assert check(context, *arguments).returncode == 0
    for name in ("cert-file", "key-file", "ca-cert-file", "ca-cert-dir", "client-cert-file", "client-key-file",
                 "dh-params-file", "protocols", "ciphers", "ciphersuites"):
        result = check(context, *arguments, "--tls-" + name, "/nonsense")
        assert result.returncode == 1 and "tls-%s /nonsense: " % name in result.stderr, result
        assert server.call("CONFIG", "SET", "tls-" + name, "/nonsense").is_error
    assert "must differ" in check(context, *arguments, "--tls-port", str(server.port)).stderr
    assert "tls-auth-clients no" in check(context, *arguments, "--tls-ca-cert-file", "").stderr
    os.mkfifo(os.path.join(server.directory, "pipe"))
    assert b"not a regular file" in server.call("CONFIG", "SET", "tls-key-file", "pipe").value
    assert served(server) and b"/nonsense" not in server.call("CONFIG", "GET", "tls-*").plain()
    unused = ["--tls-replication", "yes", "--tls-cert-file", "/nonsense", "--tls-protocols", "nonsense"]
    assert check(context, *unused).returncode == 0


def test_garbage_and_slow_handshakes(context):
    server = start(context, {"tls-handshake-timeout": 3600, "http-timeout": 3600})
    huge_hello = bytes.fromhex("160301000401ffffff")
    with contextlib.ExitStack() as stack:
        def strangers(*messages):
            clients = [stack.enter_context(Connection(server.directives[port])) for port in PORTS for _ in messages]
            for client, message in zip(clients, messages * 2):
                client.send_raw(message)
            return clients

        garbage = strangers(encode("PING"), b"GET / HTTP/1.1\r\n\r\n", huge_hello, HALF_A_HELLO + b"\xff" * 600)
        assert all(client.is_closed(DEADLINE_S) for client in garbage)
        admin = stack.enter_context(server.connect())
        slow = strangers(b"", HALF_A_HELLO)
        assert served(server)
        wait_for_field(admin, "connected_clients", 5)
        admin.call("CONFIG", "SET", "maxclients", 5)
        with connect(server) as refused, connect(server, port="tls-http-port") as probe:
            assert refused.call("PING").value == b"ERR max number of clients reached"
            probe.send_raw(b"GET /health HTTP/1.0\r\n\r\n")
            assert probe.socket.recv(100).startswith(b"HTTP/1.0 200") and info(admin)["rejected_connections"] == "1"
        admin.call("CONFIG", "SET", "tls-handshake-timeout", 1)

        def dropped(client):
            with contextlib.suppress(ConnectionError):
                client.send_raw(b"\0")
            return client.is_closed(0.1)

        wait_for(lambda: all([dropped(client) for client in slow[1::2]]), "trickling clients are dropped", DEADLINE_S)
        assert all(client.is_closed(DEADLINE_S) for client in slow)
        wait_for_field(admin, "connected_clients", 1)


def test_departed_clients_take_nothing(context):
    server = start(context)

    def notify_only(client):
        """The last command and close_notify arrive together, and the socket stays open."""
        client.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)
        client.send("PING")
        client.socket.setblocking(False)
        with contextlib.suppress(ssl.SSLError):
            client.socket.unwrap()

    with server.connect() as admin:
        for leave in (Connection.close, notify_only, lambda client: client.socket.shutdown(socket.SHUT_WR)):
            with connect(server) as client:
                client.send("BLPOP", "jobs", 0)
                wait_for_field(admin, "blocked_clients", 1)
                leave(client)
                wait_for_field(admin, "connected_clients", 1)
                assert admin.pipeline([["RPUSH", "jobs", "job"], ["LPOP", "jobs"]])[1].value == b"job"


def test_buffer_limits(context):
    server = start(context, {"client-output-buffer-limit": "pubsub 1mb 0 0", "client-query-buffer-limit": "1mb"})
    with server.connect() as admin, connect(server) as subscriber, connect(server) as writer:
        subscriber.call("SUBSCRIBE", "news")
        assert any(admin.call("PUBLISH", "news", b"x" * 100000).value == 0 for _ in range(1000))
        with contextlib.suppress(OSError, Closed):
            writer.call("SET", "k", b"x" * (2 << 20))
        wait_for_field(admin, "connected_clients", 1)
        assert admin.call("EXISTS", "k").value == 0


def test_protected_mode_answers_after_the_handshake(context):
    node = context.cluster(nodes=1, directives={"protected-mode": "yes"}, start=False).nodes[0]
    if node.host.startswith("127."):
        raise Skip("needs network namespaces")
    shared["ours"].secure(node).spawn()
    node.tls.check_hostname = False
    wait_for(lambda: "ready to accept" in node.log(), "the node listens", DEADLINE_S)
    with node.connect() as client:
        assert client.read().value.startswith(b"DENIED") and client.is_closed(DEADLINE_S)


def test_https(context):
    server, ours = start(context, {"requirepass": "word", "http-max-body-size": "1mb"}), shared["ours"]
    port, value = server.directives["tls-http-port"], "v" * 900000
    body = pathlib.Path(server.root, "body")
    body.write_text(value)
    curl = ["curl", "-sS", "--noproxy", "*", *ours.flags()[1:], "https://127.0.0.1:%d/kv/k" % port]
    assert "NOAUTH" in output_of(curl)
    output_of([*curl, "-f", "-u", "default:word", "-T", body])
    client = http.client.HTTPSConnection(server.host, port, timeout=DEADLINE_S, context=ours.client())
    with contextlib.closing(client):
        for _ in range(2):
            client.request("GET", "/kv/k", headers={"Authorization": "Bearer word"})
            assert json.load(client.getresponse())["value"] == value
        client.request("PUT", "/kv/k", value * 2)
        assert b"TOO_LARGE" in client.getresponse().read()
    for request, text, count in ((b"nonsense\r\n\r\n", b"BAD_REQUEST", 1),
                                 (b"GET /health HTTP/1.1\r\n\r\nGET /health HTTP/1.0\r\n\r\n", b" 200 ", 2)):
        with connect(server, port="tls-http-port") as raw:
            raw.send_raw(request)
            assert raw.socket.makefile("rb").read(10000).count(text) == count
    with connect(server), connect(server, port="tls-http-port"):
        assert server.terminate() == 0
