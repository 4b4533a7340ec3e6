"""Our tools, those of Redis, and MIGRATE, against servers that have only a TLS port."""

import json
import os
import socket
import subprocess

from testbed.backup.backup_tools import Tool, address, assert_same, attempt, dump, succeed, write_randomly
from testbed.harness import free_port
from testbed.marks import quick
from testbed.programs import output_of

shared = {}


def setup(context):
    shared.update(ours=context.authority("ours"), foreign=context.authority("foreign"))


def start(context, authority="ours", directives=(), **more):
    context.require_capstan()
    return shared[authority].secure(context.server(directives, start=False, **more)).start()


def flags(server):
    return ["-p", str(server.port), *shared["ours"].flags()]


def filled(context):
    server = start(context)
    write_randomly(server, context.random, 100)
    assert server.call("SET", "large", context.random.randbytes(1 << 20)).value == b"OK"
    return server


@quick
def test_redis_cli_and_benchmarks(context):
    server = start(context, directives={"requirepass": "word"})
    login = ["--user", "default", "-a", "word"]
    output_of(["redis-benchmark", *flags(server), *login, "-c", "4", "-n", "400", "INCR", "n"])
    assert output_of(["redis-cli", *flags(server), *login, "GET", "n"]) == "400\n"
    assert succeed(context, *flags(server), *login, "status")
    bench = [os.path.join(os.path.dirname(context.program), "capstan-bench"), "--port", *flags(server)[1:], *login,
             *"--workload mixed --keys 3 --value-size 100000 --clients 3 --pipeline 8 --requests 96 --json".split()]
    assert json.loads(output_of(bench))["operations"] == 96
    assert b"WRONGPASS" in subprocess.run([*bench, "--user", "nobody"], capture_output=True, timeout=120).stderr


def test_server_verification(context):
    server, ours = start(context), shared["ours"]
    identity, system = ["--tls", *ours.flags()[3:]], {"SSL_CERT_FILE": ours.certificate}

    def error(*more, **variables):
        return attempt(context, "status", "-p", server.port, *more, **variables).get("error", "")

    assert "needs TLS" in error()
    assert "certificate is refused" in error(*identity, "--cacert", shared["foreign"].certificate)
    assert "--cacert /nowhere" in error(*identity, "--cacert", "/nowhere")
    assert error(*ours.flags()[:3])
    assert "hostname mismatch" in error(*identity, "--sni", "other.example", **system)
    assert error(*identity, **system) == error(*identity, "--insecure") == ""


def test_export_backup_and_standby(context):
    source, target, standby = filled(context), start(context), start(context, "foreign")
    expected = dump(source)
    exported, downloaded, backups = (os.path.join(source.root, name) for name in ("a.rdb", "b.rdb", "backups"))
    succeed(context, *flags(source), "export", exported)
    output_of(["redis-cli", *flags(source), "--rdb", downloaded])
    succeed(context, *flags(source), "backup", "--to", backups, "--load-percent", 100)
    for load in (["import", exported], ["import", downloaded], ["restore", "--from", backups, "--to", address(target)]):
        target.call("FLUSHALL")
        succeed(context, *flags(target), *load)
        assert_same(dump(target), expected)
    for server, more in ((standby, shared["foreign"].flags("--to-")), (context.server(), ["--to-tls=no"])):
        with Tool(context, *flags(source), "standby", "--to", address(server), *more) as tool:
            tool.wait_for(lambda: server.call("STRLEN", "large").value == 1 << 20, "the standby has the data")


def test_import_follows_a_tls_redis(context):
    source = start(context, "foreign", {"repl-diskless-sync-delay": 0}, program=context.reference)
    target = start(context)
    value = context.random.randbytes(1 << 20)
    source.call("SET", "before", value)
    source.call("ACL", "SETUSER", "copier", "on", ">word", "+psync", "+replconf", "+info")
    login = ["--from-user", "copier", "--from-pass", "word", *shared["foreign"].flags("--from-")]
    with Tool(context, *flags(target), "import", "--from", address(source), "--follow", *login) as tool:
        tool.wait_for(lambda: "Following" in tool.log(), "the snapshot is loaded")
        source.call("SET", "after", value)
        assert tool.cut_over()["ok"]
    assert target.call("MGET", "before", "after").plain() == [value, value]


def test_migrate(context):
    source, foreign = filled(context), shared["foreign"]
    target = start(context, "foreign", program=context.reference)
    value = source.call("GET", "large").value

    def migrate(port=target.port, timeout_ms=20000):
        return source.call("MIGRATE", "127.0.0.1", port, "large", 0, timeout_ms).value

    assert migrate().startswith(b"IOERR")
    source.call("CONFIG", "SET", "tls-replication", "yes")
    assert b"certificate verify failed" in migrate()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        assert migrate(silent.getsockname()[1], 50).startswith(b"IOERR") and migrate(free_port()).startswith(b"IOERR")
    foreign.openssl("rehash", ".")
    source.call("CONFIG", "SET", "tls-ca-cert-dir", foreign.directory)
    assert migrate().startswith(b"IOERR")
    certificate, key = foreign.issue("client")
    foreign.openssl("pkey", "-in", key, "-aes256", "-passout", "pass:word", "-out", "locked.key")
    source.call("CONFIG", "SET", "tls-client-cert-file", certificate, "tls-client-key-file", foreign.path("locked.key"),
                "tls-client-key-file-pass", "word")
    assert migrate() == b"OK" and target.call("GET", "large").value == value and source.call("GET", "large").is_null
