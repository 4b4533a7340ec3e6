"""Directives of Redis and Valkey: their defaults start, harmful values are refused, and some have an effect."""

import contextlib
import grp
import json
import os
import pathlib
import signal
import socket
import subprocess

from testbed.cluster import DEADLINE_S
from testbed.harness import Skip
from testbed.marks import quick
from testbed.migration.import_tools import other_programs
from testbed.project.config_files import check, unstarted

REFUSED = {
    "bind-source-addr": "127.0.0.2", "cluster-announce-client-ipv4": "127.0.0.2", "cluster-announce-client-ipv6": "::1",
    "cluster-announce-client-port": "7000", "cluster-announce-client-tls-port": "7000",
    "cluster-preferred-endpoint-type": "unknown-endpoint", "import-mode": "YES", "locale-collate": "de_DE.UTF-8",
    "lua-enable-insecure-api": "yes", "oom-score-adj": "absolute", "rdma-port": "7000",
    "slave-announce-ip": "127.0.0.2", "replica-announce-port": "7000", "replica-announced": "no",
    "replica-serve-stale-data": "no", "shutdown-on-sigint": "safe", "shutdown-on-sigterm": "nosave safe",
    "stream-idmp-duration": "3600", "stream-idmp-maxsize": "1000",
}
REFUSED_AT_START = {"cluster-enabled": "Yes", "loadmodule": "search.so", "replicaof": "127.0.0.1 7000",
                    "socket-mark-id": "1"}
# The server gets a /dev of its own, in which `log` is the test's socket.
WITH_OWN_DEV = 'mount --bind /dev/null "$0/null" && mount --rbind "$0" /dev && exec "$@"'


@quick
def test_harmful_values_are_refused_with_advice(context):
    values = {**REFUSED, **REFUSED_AT_START}
    server, path = unstarted(context, "".join("%s %s\n" % each for each in values.items()).encode())
    result = check(context, path)
    assert result.returncode == 1
    for name in values:
        assert ": %s: not supported. " % name in result.stderr, (name, result.stderr)
    path.write_text("")
    with server.start().connect() as client:
        for name, value in REFUSED.items():
            before = client.call("CONFIG", "GET", name).plain()
            assert b"not supported. " in client.call("CONFIG", "SET", name, value).value, name
            assert client.call("CONFIG", "GET", name).plain() == before


@quick
def test_spellings_that_redis_takes(context):
    directives = {"appendonly": "YES", "cluster-enabled": "NO", "save": '""', "replicaof": ["NO", "ONE"]}
    for server in (context.server(directives), context.reference_server(directives)):
        values = [server.call("CONFIG", "GET", name).plain()[1] for name in directives]
        assert values == [b"yes", b"no", b"", b""], (server.program, values)
        assert server.call("CONFIG", "SET", "appendonly", "Yes").value == b"OK"


def test_all_defaults_of_redis_and_valkey_are_accepted(context):
    context.require_capstan()
    programs = [context.reference]
    with contextlib.suppress(Skip):
        programs += other_programs()
    for program in programs:
        pairs = [word.decode() for word in context.server(program=program).call("CONFIG", "GET", "*").plain()]
        flags = [word for name, value in zip(pairs[::2], pairs[1::2]) for word in ("--" + name, value)]
        result = check(context, *flags)
        assert len(flags) > 300 and result.returncode == 0, (program, result.stderr)


def test_the_group_of_the_unix_socket(context):
    context.require_capstan()
    groups = [each for each in grp.getgrall() if os.geteuid() == 0 or each.gr_gid in os.getgroups()]
    group = next((each for each in groups if each.gr_gid != os.getegid()), None)
    if group is None:
        raise Skip("this user has only one group")
    server = context.server({"unixsocket": "socket", "unixsocketgroup": group.gr_name, "unixsocketperm": 660})
    status = os.stat(os.path.join(server.directory, "socket"))
    assert (status.st_gid, status.st_mode & 0o777) == (group.gr_gid, 0o660), status
    assert "no such group" in check(context, "--unixsocket", "socket", "--unixsocketgroup", "no such").stderr


@contextlib.contextmanager
def with_syslog(context, directives):
    """Yields an unstarted server, and a function that returns the next syslog message with some text."""
    context.require_capstan()
    if subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode:
        raise Skip("a syslog socket of its own needs a mount namespace")
    server = context.server({"syslog-enabled": "yes", **directives}, start=False)
    dev = pathlib.Path(server.root, "dev")
    dev.mkdir()
    (dev / "null").touch()
    server.wrap = ["unshare", "--mount", "sh", "-c", WITH_OWN_DEV, str(dev)]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as syslog:
        syslog.bind(str(dev / "log"))
        syslog.settimeout(DEADLINE_S)
        yield server, lambda text: next(line for line in iter(lambda: syslog.recv(4096).decode(), "") if text in line)


def test_a_daemon_logs_to_syslog(context):
    directives = {"daemonize": "yes", "pidfile": "pid", "syslog-ident": "cache%s", "syslog-facility": "LOCAL3"}
    with with_syslog(context, directives) as (server, message_with):
        server.spawn()
        ready = message_with("ready to accept")
        pid = int(pathlib.Path(server.directory, "pid").read_text())
        try:
            assert ready.startswith("<158>") and " cache%%s[%d]: ready" % pid in ready, ready  # local3.info
            server.call("CONFIG", "SET", "hz", "20")
            assert message_with("audit: ").endswith('"hz" "20"')
            assert message_with("has no effect").startswith("<156>")  # local3.warning
        finally:
            os.kill(pid, signal.SIGKILL)


def test_syslog_gets_json_lines_and_the_crash_report(context):
    with with_syslog(context, {"log-format": "json"}) as (server, message_with):
        server.start()
        line = message_with("ready to accept").partition("redis[%d]: " % server.pid)[2]
        assert json.loads(line)["level"] == "info" and "ready to accept" in server.log()
        os.kill(server.pid, signal.SIGABRT)
        assert message_with("SIGABRT").startswith("<130>")  # local0.crit
