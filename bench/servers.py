"""Servers under measurement: started on free ports of 127.0.0.1 with a directory of their own on the disk, watched
through /proc, stopped by their process id, and gone when the script ends, however it ends."""
import atexit
import collections
import contextlib
import ctypes
import json
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import time

from testbed import harness
from testbed.cluster import as_arguments, bootstrap_lines, fields
from testbed.harness import free_port, wait_for
from testbed.machines.memory_limit import MemoryLimit
from testbed.network.proxies import Loopback, Proxies
from testbed.resp import Closed, Connection

ROOT = pathlib.Path(__file__).resolve().parent.parent
BIN = pathlib.Path(os.environ.get("CAPSTAN_BIN", ROOT / "build/release/bin"))
CAPSTAN = BIN / "capstan-server"
CAPSTAN_BENCH = BIN / "capstan-bench"
SCRATCH = ROOT / f"build/bench-{os.getpid()}"
RESULTS = ROOT / "build/bench-results"
TICKS = os.sysconf("SC_CLK_TCK")
MIB = 1 << 20
PATIENCE_S = 600

# The same durability on both sides; but with "none" Redis keeps no file at all.
REDIS_DURABILITY = {
    "everysec": ["--appendonly", "yes", "--appendfsync", "everysec", "--save", ""],
    "always": ["--appendonly", "yes", "--appendfsync", "always", "--save", ""],
    "no": ["--appendonly", "yes", "--appendfsync", "no", "--save", ""],
    "none": ["--appendonly", "no", "--save", ""],
}
CAPSTAN_DURABILITY = {"everysec": "everysec", "always": "always", "no": "no", "none": "no"}

_started = []
_limits = []


def _end_everything():
    for number in (signal.SIGTERM, signal.SIGHUP, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    for server in _started:
        server.kill()
    for limit in _limits:
        limit.close()
    shutil.rmtree(SCRATCH, ignore_errors=True)


atexit.register(_end_everything)
for _signal in (signal.SIGTERM, signal.SIGHUP):
    signal.signal(_signal, lambda number, _frame: sys.exit(128 + number))


_libc = ctypes.CDLL(None)


def limited_to(limit_bytes):
    """A limit for the memory of the servers that are started with it."""
    _limits.append(MemoryLimit(limit_bytes))
    return _limits[-1]


class ReplyError(Exception):
    """An error reply."""


def own_cpu_s(pid):
    """CPU seconds that a running process, not its children, has used so far; /proc has only the kernel's ticks."""
    return time.clock_gettime(~pid << 3 | 2)  # the clock that clock_getcpuclockid(3) names


class Process(harness.Process):
    """A running program with a directory of its own. `line` is the whole command line; `limit` is a MemoryLimit."""

    def __init__(self, label, line, *, limit=None):
        self.label, self.program, self.line, self.limit = label, line[0], [str(word) for word in line], limit
        self.root = self.directory = SCRATCH / f"{label.replace(' ', '-')}-{len(_started)}"
        self.log_path = self.directory / "server.log"
        self.start()

    def command_line(self):
        return [*(self.limit.wrap if self.limit else []), *self.line]

    def before_exec(self):
        _libc.prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG: it dies with this script, even if that is killed

    def start(self):
        self.directory.mkdir(parents=True, exist_ok=True)
        self.spawn()
        _started.append(self)

    def cpu_s(self):
        """CPU seconds used so far; children that it has waited for (Redis' AOF rewrites) count, in the kernel's ticks."""
        fields = pathlib.Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return own_cpu_s(self.pid) + sum(map(int, fields[13:15])) / TICKS

    def thread_cpu_ns(self) -> collections.Counter[str]:
        """CPU time used so far, by thread id. It leaves out threads that have ended."""
        used: collections.Counter[str] = collections.Counter()
        for task in pathlib.Path(f"/proc/{self.pid}/task").iterdir():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                used[task.name] = int((task / "schedstat").read_text().split()[0])
        return used

    def memory(self):
        """RSS and RssAnon in bytes."""
        return self.rss_bytes(), self.rss_bytes("RssAnon:")

    def written_bytes(self):
        """Bytes handed to the disk so far (children that ended are counted by the kernel, running ones are not)."""
        fields = dict(line.split(": ") for line in pathlib.Path(f"/proc/{self.pid}/io").read_text().splitlines())
        return int(fields["write_bytes"])

    def disk_bytes(self):
        """Blocks its directory occupies."""
        return sum(f.stat().st_blocks * 512 for f in self.directory.rglob("*") if f.is_file())

    def stop(self):
        """A clean shutdown; keeps the directory."""
        self.terminate(PATIENCE_S)

    def discard(self):
        self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)


class Server(Process):
    """A running server that speaks RESP. `label` names it in results; `binary` and `arguments` start it, with --port and
    --dir added."""

    def __init__(self, label, binary, arguments, *, port=None, **options):
        self.arguments, self.port = [str(a) for a in arguments], port or free_port()
        super().__init__(label, [binary], **options)

    def command_line(self):
        own = ["--port", str(self.port), "--bind", "127.0.0.1", "--dir", str(self.directory)]
        return [*super().command_line(), *own, *self.arguments]

    def start(self):
        """Starts it, on the directory it had before if it ran before; returns the seconds until it answered PING."""
        began = time.monotonic()
        super().start()
        wait_for(self._answers, f"{self.label} answers PING", PATIENCE_S)
        return time.monotonic() - began

    def _answers(self):
        self.check_alive()
        try:
            return self.command("PING") == b"PONG"
        except (OSError, Closed, ReplyError):  # not listening yet, or loading its data
            return False

    def command(self, *words, timeout=PATIENCE_S):
        with Connection(self.port, timeout=timeout) as client:
            reply = client.call(*words)
        if reply.is_error:
            raise ReplyError(reply.value.decode(errors="replace"))
        return reply.plain()

    def info(self, field):
        for line in self.command("INFO").decode().splitlines():
            if line.startswith(field + ":"):
                return line.partition(":")[2]
        return "?"


class SoleFounder(Server):
    """The only node of a new cluster."""

    def start(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True)
        (self.directory / "new-cluster").touch()
        super().start()


def redis(peer, durability, *arguments, **options):
    return Server("redis", peer.binary, REDIS_DURABILITY[durability] + list(arguments), **options)


def capstan(durability, *arguments, label="capstan", binary=CAPSTAN, **options):
    return Server(label, binary, ["--appendfsync", CAPSTAN_DURABILITY[durability], *arguments], **options)


class Group:
    """Several servers that clients see as one; `front` is whom they talk to."""

    def __init__(self, label, members):
        self.label, self.members, self.front = label, members, members[0]

    def cpu_s(self):
        return sum(member.cpu_s() for member in self.members)

    def discard(self):
        for member in self.members:
            member.discard()


def redis_replicated(peer, durability, replicas):
    """A master, at the front, with so many replicas that are in step."""
    master = redis(peer, durability, "--repl-diskless-sync-delay", "0")
    group = Group(peer.name, [master])
    for _ in range(replicas):
        group.members.append(redis(peer, durability, "--replicaof", "127.0.0.1", str(master.port)))
    wait_for(lambda: all(r.info("master_link_status") == "up" for r in group.members[1:]), "the replicas are in step", 60)
    return group


def capstan_cluster(nodes=3, *arguments, **options):
    """A cluster, its leader (of all shards, or of the first) at the front; commits are on the disks of a majority. Leaders
    have moved to where they belong, which they do some five seconds after the nodes have met."""
    group = start_cluster(nodes, *arguments, **options)
    wait_for_leaders([group])
    return group


def start_cluster(nodes, *arguments, label="capstan", binary=CAPSTAN, own_arguments=list, round_trip_ms=0,
                  new_limit=lambda: None):
    """A cluster that takes writes, but whose leaders may still move. Proxies in this process add the round trip."""
    network = (Proxies if round_trip_ms else Loopback)(f"n{number}" for number in range(1, nodes + 1))
    if round_trip_ms:
        network.delay(round_trip_ms / 2)
    flags = {name: as_arguments(bootstrap_lines(network, name, network.names)) + own_arguments() for name in network.names}
    kind = SoleFounder if nodes == 1 else Server
    group = Group(label, [kind(f"{label} {name}", binary, [*flags[name], *arguments], port=network.port(name),
                               limit=new_limit())
                          for name in network.names])
    wait_for(lambda: all(serves(member) for member in group.members), "every node takes STRONG writes", 60)
    return group


def wait_for_leaders(groups):
    """Waits until the leaders of these clusters stay where they are, and puts each cluster's first at its front."""
    leaders, since = None, time.monotonic()
    while time.monotonic() - since < 8:
        if (now := list(map(leaders_of, groups))) != leaders:
            leaders, since = now, time.monotonic()
        time.sleep(0.1)
    for group, ports in zip(groups, leaders):
        group.front = next(member for member in group.members if member.port == ports[0])


def serves(server):
    try:
        return server.command("CONSISTENCY", "STRONG", "TIMEOUT", 1000, "SET", "probe", "1") == b"OK"
    except (OSError, Closed, ReplyError):
        return False


def leaders_of(group):
    """The ports of the shards' leaders, in the order of their slots."""
    member = group.members[0]
    nodes = map(fields, member.command("CAPSTAN", "NODES"))
    ports = {row["name"]: int(row["address"].rpartition(":")[2]) for row in nodes}
    shards = sorted(map(fields, member.command("CAPSTAN", "SHARDS")), key=lambda row: int(row["slots"].split("-")[0]))
    return [ports.get(row["leader"]) for row in shards]


def load(server, keys, value_bytes, *, clients=50, pipeline=16):
    """SETs key:000000000000 … once each."""
    generate(server, "--load", "--keys", keys, "--value-size", value_bytes, "--clients", clients, "--pipeline", pipeline)


def generate(server, *arguments):
    """A run of capstan-bench: what it found, as a dict."""
    return json.loads(run([CAPSTAN_BENCH, "--port", server.port, "--json", *arguments]))


def run(line):
    done = subprocess.run([str(word) for word in line], stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if done.returncode != 0:
        raise RuntimeError(f"{' '.join(map(str, line))} ended with status {done.returncode}:\n{done.stdout}{done.stderr}")
    return done.stdout


def machine():
    """One line about where this ran, for the head of a result."""
    model = next((line.partition(": ")[2] for line in open("/proc/cpuinfo") if line.startswith("model name")), "?")
    return f"{os.cpu_count()} cores ({model.strip()}), {os.sysconf('SC_PAGE_SIZE') * os.sysconf('SC_PHYS_PAGES') >> 30} GiB"
