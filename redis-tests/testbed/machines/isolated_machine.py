"""A Debian machine in namespaces and cgroups of its own, on which a container engine and a kubelet can run.

It has no route out, sees none of the host's processes and sockets, and cannot write the kernel's global settings. It
ends with the process that started it. Where the kernel refuses a step, the test skips.
"""

import contextlib
import ctypes
import json
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
from typing import Any, Iterator

from testbed.harness import Skip, wait_for
from testbed.machines import machine_boot
from testbed.machines.debian_roots import system_with
from testbed.programs import DEPLOY, output, require, scratch_folder

PACKAGES = """docker.io docker-cli docker-buildx docker-compose containerd runc containernetworking-plugins iptables
    nftables conntrack iproute2 procps mount tini curl jq openssl redis-tools python3-redis dnsmasq-base""".split()
NAMESPACES = ("--mount", "--net", "--pid", "--uts", "--ipc", "--cgroup")
CLEAN = ("env", "-i", *map("=".join, machine_boot.ENVIRONMENT.items()))
CGROUPS = pathlib.Path("/sys/fs/cgroup")


def set_namespace(file: Any) -> None:
    if ctypes.CDLL(None, use_errno=True).setns(file.fileno(), 0):
        raise OSError(ctypes.get_errno(), "setns")


class Machine:
    """The running machine whose files are in this folder."""

    def __init__(self, folder: pathlib.Path) -> None:
        self.folder = folder
        self.shared = folder / "shared"  # the machine's /shared
        self.pid, join = json.loads((folder / "entry.json").read_text())
        self.prefix = [*join, "nsenter", f"--target={self.pid}", *NAMESPACES, "--root", "--wd", *CLEAN]

    def run(self, *command: Any, input: str = "") -> str:
        return output(*self.prefix, *command, input=input)

    def attempt(self, *command: Any, input: str = "") -> subprocess.CompletedProcess:
        """Runs a command that may fail. The result's stdout includes the errors."""
        done = subprocess.run([*self.prefix, *map(str, command)], input=input, text=True, errors="replace",
                              stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        done.args = command
        return done

    def succeeds(self, *command: Any) -> bool:
        return self.attempt(*command).returncode == 0

    def needs(self, *command: Any) -> None:
        """Runs a command that the kernel may refuse."""
        if (done := self.attempt(*command)).returncode:
            raise Skip(f"{command[0]} is refused: {done.stdout[-500:]}")

    def write(self, path: str, text: str, mode: str = "644") -> None:
        self.run("install", "-D", "-m", mode, "/dev/stdin", path, input=text)

    def start_daemon(self, *command: str) -> None:
        self.run("sh", "-c", 'setsid --fork nice -n 5 "$@" </dev/null >"/var/log/$1.log" 2>&1', "sh", *command)

    def wait_for_daemon(self, name: str, *check: str) -> None:
        try:
            wait_for(lambda: self.succeeds(*check), name + " starts", 300, 1)
        except AssertionError:
            print((self.folder / f"var/log/{name}.log").read_text()[-3000:])
            raise

    def copy_checkout(self, name: str) -> str:
        """Copies deploy/ without the user's state and secrets. Returns the machine's path of its parent."""
        private = shutil.ignore_patterns("secrets", "backups", "terraform", "*.env")
        shutil.rmtree(self.shared / name, ignore_errors=True)
        shutil.copytree(DEPLOY, self.shared / name / "deploy", ignore=private)
        return "/shared/" + name

    @contextlib.contextmanager
    def network(self) -> Iterator[None]:
        """The sockets that this thread opens meanwhile belong to the machine's network."""
        with open("/proc/thread-self/ns/net") as own, open(f"/proc/{self.pid}/ns/net") as other:
            set_namespace(other)
            try:
                yield
            finally:
                set_namespace(own)


def remove_cgroup(group: pathlib.Path) -> None:
    def is_removed() -> bool:
        with contextlib.suppress(OSError):  # busy until its last process has been reaped
            for path, _, _ in os.walk(group, topdown=False):
                os.rmdir(path)
        return not group.exists()

    wait_for(is_removed, f"{group} is removed", 60, 0.2)


def create_cgroups(name: str, stack: contextlib.ExitStack) -> list[str]:
    """They are below this process' cgroups, whose limits so still hold. Returns a prefix for commands to join them."""
    script = ""
    for controllers, path in machine_boot.cgroups().items():
        group = CGROUPS / (controllers.removeprefix("name=") or "unified") / path[1:] / name
        try:
            group.mkdir()
            stack.callback(remove_cgroup, group)
            if "cpuset" in controllers.split(","):
                for file in ("cpuset.cpus", "cpuset.mems"):
                    (group / file).write_text((group.parent / file).read_text())
            if "cpu" in controllers.split(","):
                (group / "cpu.shares").write_text("2048")  # by default, all its processes would count as one
        except OSError as error:
            raise Skip(f"cannot create a cgroup: {error}") from None
        script += f"echo $$ >{shlex.quote(str(group))}/cgroup.procs; "
    return ["sh", "-ec", script + 'exec "$@"', "sh"]


@contextlib.contextmanager
def isolated_machine(*programs: str) -> Iterator[Machine]:
    """The machine also gets these programs of the host."""
    require("unshare", "nsenter", *programs)
    if not (CGROUPS / "memory").is_dir():
        raise Skip("needs cgroup v1")
    if subprocess.run(["unshare", *NAMESPACES, "--fork", "true"], capture_output=True).returncode:
        raise Skip("needs the right to create namespaces")
    with scratch_folder() as folder, contextlib.ExitStack() as stack:
        join = create_cgroups(folder.name, stack)
        command = [*join, "unshare", *NAMESPACES, "--kill-child", *CLEAN, sys.executable, "-I", machine_boot.__file__,
                   folder, system_with(PACKAGES), *map(shutil.which, programs)]
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        first = stack.enter_context(subprocess.Popen(command, text=True, start_new_session=True, **pipes))
        if not (pid := first.stdout.readline()):
            raise Skip("the machine does not boot: " + first.stderr.read())
        (folder / "entry.json").write_text(json.dumps([int(pid), join]))
        yield Machine(folder)
