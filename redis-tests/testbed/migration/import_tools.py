"""Running capstan-admin import, and a scripted source for what a real redis-server cannot be made to send."""

import contextlib
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import threading

from testbed.backup.link_relay import Relay
from testbed.harness import Skip, free_port, wait_for
from testbed.resp import encode, to_bytes

DEADLINE_S = 120
SOURCE = {"repl-diskless-sync-delay": "0", "appendonly": "no"}


def address(server):
    return f"{server.host}:{server.port}"


def other_programs():
    """CAPSTAN_OTHER_SERVERS lists server programs of Redis 7 or later, or Valkey, separated by colons."""
    programs = os.environ.get("CAPSTAN_OTHER_SERVERS") or shutil.which("valkey-server")
    if not programs:
        raise Skip("neither CAPSTAN_OTHER_SERVERS nor valkey-server")
    return programs.split(":")


def other_servers(context):
    context.require_deep()
    return other_programs()


def old_servers(context):
    """CAPSTAN_OLD_SERVERS lists server programs of Redis 6, separated by colons."""
    context.require_deep()
    if not os.environ.get("CAPSTAN_OLD_SERVERS"):
        raise Skip("no CAPSTAN_OLD_SERVERS")
    return os.environ["CAPSTAN_OLD_SERVERS"].split(":")


def other_server(release, reference="redis-server"):
    """The program of a release such as "Redis 8.8": the reference, or one of the other servers."""
    programs = [reference]
    with contextlib.suppress(Skip):
        programs += other_programs()
    for program in programs:
        version = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
        if version.startswith("%s server v=%s." % tuple(release.split())):
            return program
    raise Skip("CAPSTAN_OTHER_SERVERS names no " + release)


class Importer:
    """A running import. Its downloads go to the target's own temporary directory."""

    subcommand = "import"

    def __init__(self, context, target, *arguments, timeout=60):
        program = os.path.join(os.path.dirname(context.program), "capstan-admin")
        line = [program, "-h", target.host, "-p", target.port, "--timeout", timeout, "--json"]
        line += [self.subcommand, *arguments]
        self._log = tempfile.TemporaryFile()
        environment = {**os.environ, "TMPDIR": target.root}
        self.process = subprocess.Popen(map(str, line), stdout=subprocess.PIPE, stderr=self._log, env=environment)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.kill()
        self.process.stdout.close()
        self._log.close()

    def log(self):
        return os.pread(self._log.fileno(), 1 << 20, 0).decode()

    def wait_for(self, condition, what):
        def holds():
            assert self.process.poll() is None, self.log()
            return condition()

        return wait_for(holds, what, DEADLINE_S)

    def wait_following(self, snapshots=1):
        self.wait_for(lambda: self.log().count("Following") >= snapshots, "the snapshot is loaded")

    def report(self):
        fields = json.loads(self.process.communicate(timeout=DEADLINE_S)[0])
        assert self.process.returncode == (0 if fields["ok"] else 1)
        return fields

    def cut_over(self):
        self.process.send_signal(signal.SIGINT)
        fields = self.report()
        assert fields["ok"], fields
        return fields

    def kill(self):
        self.process.kill()
        self.process.wait()


def run_import(context, target, *arguments, **more):
    with Importer(context, target, *arguments, **more) as importer:
        return importer.report()


@contextlib.contextmanager
def following(context, target, source, *options, **more):
    mode = [] if "--merge" in options else ["--replace"]
    with Importer(context, target, "--from", address(source), "--follow", *mode, *options, **more) as importer:
        importer.wait_following()
        yield importer


def rdb_string(text):
    data = to_bytes(text)
    return (bytes([len(data)]) if len(data) < 64 else b"\x80" + len(data).to_bytes(4, "big")) + data


def rdb_file(*parts, header=b"REDIS0010"):
    """Without a checksum, as with `rdbchecksum no`."""
    return header + b"".join(parts) + b"\xff" + bytes(8)


def rdb_key(name, value):
    return b"\0" + rdb_string(name) + rdb_string(value)


def module_value(name, version, *texts, more=b""):
    """Without the byte of the RDB type."""
    number = 0
    for letter in name:
        number = number << 6 | "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_".index(letter)
    fields = b"".join(b"\5" + rdb_string(each) for each in texts)
    return b"\x81" + (number << 10 | version).to_bytes(8, "big") + fields + more + b"\0"


def with_trailer(body, version=9):
    data, crc = bytes(body) + bytes([version, 0]), 0
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (crc & 1) * 0x95AC9329AC4BC9B5
    return data + crc.to_bytes(8, "little")


def bulk(data):
    return b"$-1\r\n" if data is None else b"$%d\r\n%s\r\n" % (len(data), data)


class Listener:
    """Runs _serve() in a thread for each client."""

    host = "127.0.0.1"

    def __init__(self):
        self.port = free_port()
        self._sockets = [socket.create_server((self.host, self.port))]
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        for each in self._sockets:
            with contextlib.suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                self._sockets.append(self._sockets[0].accept()[0])
                threading.Thread(target=self._serve, args=(self._sockets[-1],), daemon=True).start()


class StallingProxy(Listener):
    """Passes only the first bytes of each client on, so that an import cannot end."""

    def __init__(self, server, limit):
        self.root, self._address, self._limit = server.root, (server.host, server.port), limit
        super().__init__()

    def _serve(self, client):
        def copy(source, target, left):
            with contextlib.suppress(OSError):
                while left > 0 and (data := source.recv(min(left, 1 << 16))):
                    target.sendall(data)
                    left -= len(data)

        server = socket.create_connection(self._address)
        self._sockets.append(server)
        threading.Thread(target=copy, args=(server, client, 1 << 60), daemon=True).start()
        copy(client, server, self._limit)


class TargetRelay(Relay):
    """Stands in for the target of an Importer."""

    def __init__(self, node, stops_at=lambda command: False):
        super().__init__(node, stops_at)
        self.root = node.root


class FakeSource(Listener):
    """Serves one snapshot, then the commands given to send(). Every command has its key as its first argument."""

    def __init__(self, snapshot=rdb_file(), missing_bytes=0):
        self.payloads = {}  # what DUMP answers
        self.dumps = []  # the keys that it was asked for
        self.replica_options = {}
        self.offset = 0
        self.unsent_bytes = 0  # by which its data is ahead of the stream
        self.replication_id = b"f" * 40
        self.more_info = b""  # lines of INFO replication
        self._transfer = b"$%d\r\n%s" % (len(snapshot) + missing_bytes, snapshot)
        self._dies = missing_bytes > 0
        self._link = None
        super().__init__()

    @staticmethod
    def encoded(lines):
        return b"".join(encode(*line.split()) for line in lines.split(";"))

    def send(self, lines):
        self._send(self.encoded(lines))

    def send_command(self, *words):
        self._send(encode(*words))

    def _send(self, data):
        self.offset, self.unsent_bytes = self.offset + len(data), max(self.unsent_bytes - len(data), 0)
        self._link.sendall(data)

    def _serve(self, client):
        queued = None
        with contextlib.suppress(OSError), client.makefile("rb") as requests:
            for line in filter(bytes.strip, requests):
                words = [requests.read(int(requests.readline()[1:]) + 2)[:-2] for _ in range(int(line[1:]))]
                if words[0] == b"MULTI":
                    queued, reply = [], b"+OK\r\n"
                elif words[0] == b"EXEC":
                    queued, reply = None, b"*%d\r\n" % len(queued) + b"".join(queued)
                elif queued is not None:
                    queued, reply = queued + [self._answer(client, words)], b"+QUEUED\r\n"
                else:
                    reply = self._answer(client, words)
                client.sendall(reply)
                if words[0] == b"PSYNC" and self._dies:
                    self.close()

    def _answer(self, client, words):
        if words[0] == b"PSYNC":
            self._link = client
            return b"+FULLRESYNC %s 0\r\n%s" % (self.replication_id, self._transfer)
        if words[0] == b"REPLCONF":
            self.replica_options[words[1]] = words[2]
            return b"" if words[1] == b"ACK" else b"+OK\r\n"
        if words[0] == b"INFO":
            text = b"#\r\nmaster_replid:%s\r\nmaster_repl_offset:%d\r\n"
            position = self.replication_id, self.offset + self.unsent_bytes
            return bulk(b"" if words[1] == b"keyspace" else text % position + self.more_info)
        if words[0] == b"COMMAND":
            first = 0 if words[2].startswith(b"ft.") else 1
            return b"*1\r\n*6\r\n%s:-2\r\n*0\r\n:%d\r\n:%d\r\n:1\r\n" % (bulk(words[2]), first, first)
        if words[0] == b"DUMP":
            self.dumps.append(words[1])
            return bulk(self.payloads.get(words[1].decode()))
        return b":-1\r\n" if words[0] == b"PEXPIRETIME" else b"+OK\r\n"


def cluster_node(context, program):
    node = context.server({**SOURCE, "cluster-enabled": "yes", "cluster-port": free_port()}, program=program)
    node.call("CLUSTER", "ADDSLOTSRANGE", 0, 16383)
    node.call("CONFIG", "SET", "cluster-require-full-coverage", "no")
    wait_for(lambda: b"cluster_state:ok" in node.call("CLUSTER", "INFO").value, "the node serves", DEADLINE_S)
    return node
