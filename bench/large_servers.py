"""A server on a small cloud machine, and what else the modes of large.py share."""
import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import TypeVar

import servers
from testbed.cluster import address, as_arguments
from testbed.machines.cloud_machines import Machine

VALUES = ("--value-size", 500, "--compressible", 50)
BYTES_PER_SET = 516
AMPLE_MIB = os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") * 3 // 5 >> 20  # for all machines while they fill
BATCH = 16  # keys in a request that only prepares a measurement
PORTS = {"n1": 7001, "n2": 7002, "n3": 7003}  # the same in every run, because a kept directory has the cluster map


def cluster_arguments(label: str) -> list[str]:
    members = [f"node {name} {address('127.0.0.1', port, port + 10000)}" for name, port in PORTS.items()]
    return list(as_arguments([f"me {label}", *members]))


class LimitedServer(servers.Server):
    """It does not run until spawn()."""

    def __init__(self, machine: Machine, program: Path, arguments: Sequence[str], port: int, log_path: Path) -> None:
        self.machine = self.limit = machine
        self.label, self.program, self.line = machine.disk.name, program, [str(program.absolute())]
        self.root, self.directory, self.log_path = servers.SCRATCH, machine.disk / "data", log_path
        self.arguments, self.port = list(arguments), port
        self.seed = 10_000  # rises, so that no load repeats the keys of an earlier one
        log_path.write_text("")

    def check_memory(self) -> None:
        if self.machine.killed_for_memory():
            sys.exit(f"{self.label} was killed for lack of memory")

    def disk_mib(self) -> int:
        while True:
            with contextlib.suppress(FileNotFoundError):  # the server has just deleted a file
                return int(self.disk_bytes()) >> 20

    def saturate(self, keys: int, *arguments: object) -> dict[str, float]:
        """Runs capstan-bench with 50 clients and no pipeline. Its summary counts the failed requests."""
        self.seed += 1
        line = [servers.CAPSTAN_BENCH, "--port", self.port, "--json", *VALUES, "--keys", keys, "--seed", self.seed]
        done = subprocess.run([str(word) for word in (*line, *arguments)], capture_output=True, text=True)
        if not done.stdout or not self.is_running():
            raise ConnectionError(f"the load on {self.label} has failed: {done.stderr.strip()}")
        sys.stderr.write(done.stderr)
        return dict(json.loads(done.stdout))

    def fill_caches(self, keys: int, seconds: float, *arguments: object) -> None:
        self.saturate(keys, "--request", "MGET" + " <key>" * BATCH, "--seconds", seconds, *arguments)

    def fill_write_buffers(self, keys: int) -> None:
        """Overwrites a quarter of the memory's size, or until Capstan is about to flush."""
        writes, rounds = min(keys, (self.machine.memory_mib << 20) // 4 // BYTES_PER_SET), 50
        for _ in range(rounds):
            if (used := self.info("dirty_memory_used")) != "?" and int(used) > 0.9 * int(self.info("dirty_memory")):
                return
            self.saturate(keys, "--request", "MSET" + " <key> <value>" * BATCH,
                          "--requests", writes // rounds // BATCH + 1)


AnyServer = TypeVar("AnyServer", bound=LimitedServer)


def leader_of(nodes: list[AnyServer]) -> AnyServer:
    """Returns the leader of the first shard."""
    if len(nodes) == 1:
        return nodes[0]
    port = nodes[0].command("CLUSTER", "SLOTS")[0][2][1]
    return next(node for node in nodes if node.port == port)
