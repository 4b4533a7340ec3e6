"""`./capstan up` and its like under test: a copy of the script in a tree of its own, with ports of its own."""

import contextlib
import glob
import os
import re
import shutil
import signal
import socket
import subprocess
import tempfile

from testbed.harness import SMALL_SEGMENTS, free_port, is_own_port
from testbed.paths import ROOT
from testbed.resp import Closed, Connection

NODES = ("n1", "n2", "n3")


def is_available(port):
    with socket.socket() as probe:
        try:
            probe.bind(("127.0.0.1", port))
        except (OSError, OverflowError):
            return False
    return is_own_port(port)


class Tree:
    """What the script needs and no more: itself, its folders, a built server, and a cmake that finds nothing to do."""

    def __init__(self, program):
        self.root = os.path.realpath(tempfile.mkdtemp(prefix="redis-tests."))
        self.server = self.path("build/release/bin/capstan-server")
        os.makedirs(os.path.dirname(self.server))
        shutil.copy(program, self.server)
        os.symlink(os.path.join(os.path.dirname(program), "../lib"), self.path("build/release/lib"))
        shutil.copy(os.path.join(ROOT, "capstan"), self.root)
        for folder in ("conf", "deploy"):
            shutil.copytree(os.path.join(ROOT, folder), self.path(folder))
        for name in ("redis-tests", "docs"):  # the manual's index names some tests
            os.symlink(os.path.join(ROOT, name), self.path(name))
        os.mkdir(self.path("tmp"))
        self.ports = {name: free_port() for name in NODES}
        self.peer_ports = {name: free_port() for name in NODES}
        for name in NODES:
            self.edit("conf/three-nodes/%s.conf" % name, self.moved)
        self.search_path = os.environ["PATH"]
        self.variables = {}
        self.cmake("exit 0")
        self.program("dpkg-query", "echo installed")

    def close(self):
        for pid in self.pids():
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        shutil.rmtree(self.root, ignore_errors=True)

    def path(self, name):
        return os.path.join(self.root, name)

    def edit(self, name, change):
        with open(self.path(name), encoding="utf-8") as file:
            text = change(file.read())
        with open(self.path(name), "w", encoding="utf-8") as file:
            file.write(text)

    def moved(self, text):
        """A node's configuration, with this tree's ports and small journal segments."""
        for number, name in enumerate(NODES, 1):
            port = self.ports[name]
            text = text.replace("port 700%d\n" % number, "port %d\n" % port)
            text = text.replace(
                "127.0.0.1:700%d\n" % number, "127.0.0.1:%d cluster-port %d\n" % (port, self.peer_ports[name])
            )
        text = re.sub(r"(?m)^redirect-port \d+", "redirect-port %d" % free_port(), text)
        return text + "".join("%s %s\n" % pair for pair in SMALL_SEGMENTS.items())

    def use_consecutive_ports(self, count):
        """For `up --nodes`, which counts up from the port of n1 and adds 10000 for the cluster ports."""
        offsets = [base + number for base in (0, count, 10000) for number in range(count)]
        candidates = (free_port() for _ in range(1000))
        first = next(port for port in candidates if port < 22000 and all(is_available(port + n) for n in offsets))
        self.edit("conf/three-nodes/n1.conf", lambda text: re.sub(r"(?m)^port \d+", "port %d" % first, text))
        self.edit("conf/three-nodes/n1.conf", lambda text: re.sub(r"(?<=redirect-port )\d+", str(first + count), text))
        self.ports = {"n%d" % (number + 1): first + number for number in range(count)}

    def hide_programs(self, *names):
        """Replaces the search path with a folder of links to all other programs."""
        folders = reversed(self.search_path.split(":"))
        programs = {os.path.basename(path): path for folder in folders for path in glob.glob(folder + "/*")}
        self.search_path = tempfile.mkdtemp(dir=self.root)
        for name in programs.keys() - set(names):
            os.symlink(programs[name], os.path.join(self.search_path, name))
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                os.remove(self.path("stubs/" + name))

    def program(self, name, line):
        os.makedirs(self.path("stubs"), exist_ok=True)
        with open(self.path("stubs/" + name), "w", encoding="ascii") as file:
            file.write("#!/bin/sh\n%s\n" % line)
        os.chmod(self.path("stubs/" + name), 0o755)

    def cmake(self, line, version="4.4.0"):
        self.program("cmake", '[ "$1" != --version ] || exec echo cmake version %s\n%s' % (version, line))

    def end_of_log(self):
        logs = []
        for path in sorted(glob.glob(self.path("data/**/capstan.log"), recursive=True)):
            with open(path, encoding="utf-8", errors="replace") as file:
                logs.append("-- %s --\n%s" % (os.path.relpath(path, self.root), file.read()[-1500:]))
        return "\n".join(logs)

    def pids(self):
        """Of the servers that the script started and that run."""
        found = []
        for path in glob.glob("/proc/[0-9]*/exe"):
            with contextlib.suppress(OSError):
                if os.readlink(path) == self.server:
                    found.append(int(path.split("/")[2]))
        return found

    def environment(self):
        search_path = self.path("stubs") + ":" + self.search_path
        return {**os.environ, "PATH": search_path, "TMPDIR": self.path("tmp"), "TEST_JOBS": "0",
                "FIRST_HTTP_PORT": str(next(filter(is_own_port, range(8200, 10000)))), "CAPSTAN_STRICT": "no",
                **self.variables}

    def run(self, *words):
        """The command's exit status and what it says, to both streams."""
        environment = self.environment()
        # A file and no pipe: nothing waits for servers that might keep it open.
        with open(self.path("said"), "w+", encoding="utf-8") as said:
            command = [self.path("capstan"), *words]
            done = subprocess.run(
                command, stdin=subprocess.DEVNULL, stdout=said, stderr=said, timeout=150, env=environment, check=False
            )
            said.seek(0)
            return done.returncode, said.read()

    def succeeds(self, *words):
        status, said = self.run(*words)
        assert status == 0, "capstan %s: exit status %d\n%s" % (" ".join(words), status, said)
        return said

    def refuses(self, *words):
        status, said = self.run(*words)
        assert status != 0, "capstan %s succeeds\n%s" % (" ".join(words), said)
        return said

    def nodes(self):
        """What `status` shows: name → (address, process, state, role)."""
        rows = [line.split(None, 4) for line in self.succeeds("status").splitlines()[1:]]
        return {row[0]: tuple(row[1:]) for row in rows}

    def state(self, name):
        return self.nodes()[name][2]

    def leads(self, count=3):
        """How many shards each running node leads; None while not every shard has a leader."""
        says = [(name, shards) for name, (_, _, state, shards) in self.nodes().items() if state == "running"]
        pattern = re.compile(r"leads (\d) of %d" % count)
        numbers = {name: int(match[1]) for name, shards in says if (match := pattern.fullmatch(shards))}
        return numbers if len(numbers) == len(says) and sum(numbers.values()) == count else None

    def call(self, name, *words):
        with Connection(self.ports[name], timeout=10.0) as client:
            return client.call(*words)

    def benchmark(self, name, *words):
        """A short run of redis-benchmark, which ends with the first error that it is answered."""
        command = ["redis-benchmark", "-p", str(self.ports[name]), "-n", "300", "-c", "10", "-P", "4", "-r", "1000", *words]
        done = subprocess.run(command, capture_output=True, text=True, timeout=150, check=False)
        assert done.returncode == 0, "%s: exit status %d\n%s" % (command, done.returncode, done.stdout[-1000:] + done.stderr)
        return done.stdout

    def accepts(self, name, *words):
        """Whether a write succeeds; while no leader is known it may not."""
        try:
            return self.call(name, *words).raw == b"+OK\r\n"
        except (OSError, Closed):
            return False


def expect_nothing_left(tree):
    assert tree.pids() == []
    assert os.listdir(tree.path("tmp")) == []
    assert not os.path.exists(tree.path("data"))
