"""Finds the peers, checks that this machine can run every part, and describes the setup.

As a program, it tries to make a cloud machine. That moves the process into other namespaces for good."""
import contextlib
import hashlib
import os
import shutil
import socket
import subprocess
import sys
from pathlib import Path

import nodes
import peers
import servers
from release_figures.parts import CLOUD_MEMORY_MIB, PEERS
from release_figures.results import Refused, Setup
from testbed.clients.node_programs import install_node_packages
from testbed.machines.cloud_machines import Machine, Missing, isolated_host
from testbed.network.namespaces import Namespaces, NetworkFailed

PROGRAMS = ("capstan-server", "capstan-admin", "capstan-bench", "capstan-cloud-volume")
TOOLS = ("redis-cli", "redis-benchmark", "node", "npm", "ruby", "setpriv")
DISK_GIB, SHORT_DISK_GIB = 20, 3


def find_peers(given: list[str]) -> dict[str, peers.Peer]:
    """Returns a peer for each key of PEERS. Those that are not given come from the PATH."""
    found: dict[str, peers.Peer] = {}
    for program in given:
        kind, peer = identify(program)
        if kind not in PEERS:
            raise Refused(f"{program} is {peer.name}, and not Redis, Valkey or Kvrocks")
        if found.setdefault(kind, peer) is not peer:
            raise Refused(f"--peer names {kind.capitalize()} twice")
    for program in filter(shutil.which, PEERS.values()):
        found.setdefault(*identify(program))
    if missing := [program for kind, program in PEERS.items() if kind not in found]:
        raise Refused(f"these peers are missing: {', '.join(missing)}. Put them on the PATH, or name each with --peer. "
                      "conda-forge has packages of these names")
    return {kind: found[kind] for kind in PEERS}


def identify(program: str) -> tuple[str, peers.Peer]:
    try:
        peer = peers.identify(program)
    except (ValueError, OSError, subprocess.TimeoutExpired) as error:
        raise Refused(str(error)) from None
    return peer.name.split()[0].lower(), peer


def require_root() -> None:
    if os.geteuid() != 0:
        raise Refused("it needs root, for network namespaces, control groups and loop devices")


def cloud_prefix() -> list[str]:
    """With cgroup v2, the process that makes cloud machines must be alone in its cgroup."""
    is_v2 = Path("/sys/fs/cgroup/cgroup.controllers").exists()
    return ["systemd-run", "--quiet", "--scope", "-p", "Delegate=yes"] if is_v2 else []


def check_machine(is_short: bool) -> None:
    needed = [*(str(servers.BIN / name) for name in PROGRAMS), *TOOLS, *cloud_prefix()[:1]]
    if missing := [program for program in needed if not shutil.which(program)]:
        raise Refused(f"these programs are missing: {', '.join(missing)}")
    servers.SCRATCH.mkdir(parents=True, exist_ok=True)
    disk_gib = SHORT_DISK_GIB if is_short else DISK_GIB
    if shutil.disk_usage(servers.SCRATCH).free < disk_gib << 30:
        raise Refused(f"it needs {disk_gib} GiB of free space in {servers.SCRATCH.parent}")
    if not os.access(nodes.quota_root(), os.W_OK):
        raise Refused(f"it needs write access to {nodes.quota_root()}")
    check_network()
    check_applications()
    probe = subprocess.run([*cloud_prefix(), sys.executable, "-m", __name__], stderr=subprocess.PIPE, text=True,
                           env={**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)})
    if probe.returncode != 0:
        raise Refused(probe.stderr.strip())


def check_network() -> None:
    try:
        with contextlib.closing(Namespaces(["probe"])) as network:
            if not network.can("wan"):
                raise NetworkFailed("packets cannot be delayed")
    except NetworkFailed as failure:
        raise Refused(f"it needs network namespaces, iproute2 and /dev/net/tun: {failure}") from None


def check_applications() -> None:
    if subprocess.run(["ruby", "-e", "require 'sidekiq'"], capture_output=True).returncode != 0:
        raise Refused("it needs Sidekiq (the package ruby-sidekiq)")
    try:
        install_node_packages()
    except AssertionError as failure:
        raise Refused(str(failure)) from None


def commit() -> str:
    def git(*words: str) -> str:
        return subprocess.run(["git", "-C", servers.ROOT, *words], capture_output=True, text=True).stdout.strip()

    if not shutil.which("git") or not (name := git("rev-parse", "--short=8", "HEAD")):
        return "unknown"
    changed = git("status", "--porcelain", "--untracked-files=no", "--", ".", ":!docs", ":!*.md")
    return f"{name}-dirty" if changed else name


def current_setup(found: dict[str, peers.Peer], is_short: bool) -> Setup:
    machine_id = Path("/etc/machine-id")
    return Setup(version=peers.identify(str(servers.CAPSTAN)).name.split()[1],
                 programs={name: hashlib.sha256((servers.BIN / name).read_bytes()).hexdigest() for name in PROGRAMS},
                 machine=servers.machine(),
                 machine_id=machine_id.read_text().strip() if machine_id.exists() else socket.gethostname(),
                 peers={kind: peer.name for kind, peer in found.items()}, is_short=is_short, commit=commit())


def try_cloud_machine() -> None:
    try:
        with isolated_host(servers.BIN) as host, Machine(host, servers.SCRATCH / "probe", CLOUD_MEMORY_MIB, 1):
            pass
    except Missing as missing:
        sys.exit(f"it needs {missing}")


if __name__ == "__main__":
    try_cloud_machine()
