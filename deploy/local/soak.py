"""`./capstan chaos soak`: runs a steady load with backups, the archive and failovers, and looks for growth.

Only the last node is ever restarted. The other nodes and the archiver live for the whole run, so their leaks add up.
"""
import argparse
import contextlib
import http.client
import json
import os
import pathlib
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import TextIO

from testbed.backup.archiver_bound import max_anonymous_bytes
from testbed.backup.backup_tools import address
from testbed.checkers import growth
from testbed.cluster import Cluster, Node, fields
from testbed.harness import Process, free_port, info, wait_for
from testbed.workloads.soak_load import LEVELS, SoakLoad
from temporary_cluster import temporary_cluster

SHARDS = 3
# With the default limit, a journal under this load would need most of the run for its first cycle.
DIRECTIVES = {"shards": SHARDS, "io-threads": 2, "journal-limit": "16mb", "journal-segment-size": "1mb",
              "election-timeout": 1000}
SAMPLE_S = 5
FAILOVER_S = 150
DEADLINE_S = 120


def configure(node: Node) -> None:
    node.directives.update(DIRECTIVES, **{"http-port": free_port()})


class Tool(Process):
    """One run of a program, which is killed at the end of a `with` block."""

    def __init__(self, program: str, folder: str, *arguments: str) -> None:
        self.program, self.root, self.arguments = program, folder, arguments
        self.log_path = os.path.join(folder, arguments[0] + ".log")

    def command_line(self) -> list[str]:
        return [self.program, *self.arguments]

    def __enter__(self) -> "Tool":
        pathlib.Path(self.log_path).write_text("")
        self.spawn()
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def expect_success(self, deadline_s: float) -> None:
        with self:
            assert self.wait_exit(deadline_s) == 0, f"{' '.join(self.command_line())} failed:\n{self.log()[-2000:]}"


def disk_bytes(folder: str) -> int:
    total = 0
    for parent, _, names in os.walk(folder):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(os.path.join(parent, name)).st_blocks * 512
    return total


def measure_process(name: str, process: Process) -> growth.Sample:
    assert process.is_running(), f"{name} has ended:\n{process.log()[-2000:]}"
    return {f"{name}: resident memory": process.rss_bytes("RssAnon:") + process.rss_bytes("VmSwap:"),
            f"{name}: open files": len(os.listdir(f"/proc/{process.pid}/fd")),
            f"{name}: threads": len(os.listdir(f"/proc/{process.pid}/task"))}


def measure_node(node: Node, fills_cache: bool) -> growth.Sample:
    sample = measure_process(node.name, node)
    with contextlib.closing(http.client.HTTPConnection(node.host, node.directives["http-port"], DEADLINE_S)) as scraper:
        scraper.request("GET", "/metrics")
        assert b"kvstore_" in scraper.getresponse().read(), f"{node} serves no metrics"
    with node.connect() as client:
        found = info(client)
    # The sawtooth of the Raft logs would hide a small leak. Resident memory still includes them.
    log_bytes = sum(int(text.rpartition("log_bytes=")[2]) for text in found.values() if ",log_bytes=" in text)
    sample[f"{node}: allocated memory"] = int(found["used_memory"]) - log_bytes
    if fills_cache:
        sample[f"{node}: unused cache"] = unused = max(0, int(found["cache_memory"]) - int(found["cache_memory_used"]))
        for kind in ("allocated", "resident"):
            sample[f"{node}: {kind} memory"] += unused
    sample[f"{node}: shards led"] = leaders(node).count(node.name)
    return sample


def leaders(node: Node) -> list[str]:
    return [fields(shard)["leader"] for shard in node.call("CAPSTAN", "SHARDS").plain()]


class Soak:
    deadline_s = DEADLINE_S  # of a tool, a handover or a start
    kept_backups = 3
    fills_cache = False  # if so, the cache counts as full, because it may need hours to reach its limit

    def __init__(self, cluster: Cluster, folder: str, options: argparse.Namespace) -> None:
        self.cluster, self.folder = cluster, folder
        *self.survivors, self.victim = cluster.nodes
        self.program = os.path.join(os.path.dirname(cluster.program), "capstan-admin")
        self.location = os.path.join(folder, "backups")
        self.route = ("--from", address(*cluster.nodes), "--to", self.location)
        self.archiver = self.admin("archive", *self.route)
        self.load = SoakLoad(cluster.nodes, options.rate, options.seed)
        self.duration_s = 60 * options.minutes
        self.samples: list[growth.Sample] = []
        self.failovers = self.backups = 0
        self.most_files = 0  # that the backup location has held
        self.began = time.monotonic()

    def admin(self, *arguments: str) -> Tool:
        return Tool(self.program, self.folder, *arguments)

    def elapsed_s(self) -> float:
        return time.monotonic() - self.began

    def disk_space(self) -> growth.Sample:
        sample: growth.Sample = {f"{node}: disk space": disk_bytes(node.directory) for node in self.cluster.nodes}
        return sample | {"backups: disk space": disk_bytes(self.location)}

    def sample(self, file: TextIO) -> None:
        sample = {"seconds": round(self.elapsed_s(), 1),
                  "requests": sum(client.requests for client in self.load.clients),
                  growth.MACHINE_LOAD: round(os.getloadavg()[0], 1)}
        sample |= measure_process("archiver", self.archiver)
        self.most_files = max(self.most_files, sum(len(names) for _, _, names in os.walk(self.location)))
        sample["archiver: resident memory" + growth.BOUND] = max_anonymous_bytes(self.most_files)
        for node in self.survivors:
            sample |= measure_node(node, self.fills_cache)
        sample |= self.disk_space()
        for level in LEVELS:
            if latencies := self.load.take_latencies_ms(level):
                sample[f"{level}: p99"] = round(growth.quantile(latencies, 0.99), 2)
        self.samples.append(sample)
        print(json.dumps(sample), file=file, flush=True)

    def back_up(self) -> str:
        self.admin("backup", *self.route, "--keep", str(self.kept_backups)).expect_success(self.deadline_s)
        self.backups += 1
        kept = list(pathlib.Path(self.location).glob("backup-*.data"))
        assert 0 < len(kept) <= self.kept_backups, f"pruning has left {len(kept)} backups"
        return "a backup was taken"

    def restart_victim(self) -> None:
        self.victim.start(self.deadline_s)

    def fail_over(self) -> str:
        """Hands a shard to the victim and stops it, so that the survivors both lose and gain leadership."""
        shard, crash = self.failovers % SHARDS, self.failovers % 2 == 0

        def victim_leads() -> bool:
            self.victim.ask("CAPSTAN", "TRANSFER", shard, self.victim.name)
            return leaders(self.victim)[shard] == self.victim.name

        wait_for(victim_leads, f"{self.victim} leads shard {shard}", self.deadline_s, 0.1)
        if crash:
            self.victim.kill()
        else:
            assert self.victim.terminate() == 0, f"{self.victim} failed to stop:\n{self.victim.log()[-2000:]}"
        names = {node.name for node in self.survivors}
        self.load.wait_until(lambda: set(leaders(self.survivors[0])) <= names, "the other nodes lead", 0.1)
        self.restart_victim()
        self.failovers += 1
        return f"{self.victim} was {'killed' if crash else 'stopped'} as a leader, and is back"

    def plan(self) -> list[Callable[[], str]]:
        """The events, which are spread evenly over the run. A short run lasts until each has happened."""
        return [self.back_up, self.back_up, self.fail_over, self.back_up] * max(1, round(self.duration_s / FAILOVER_S))

    def wait_until_second(self, due_s: float) -> None:
        """Raises a client's failure at once."""
        while True:
            step_s = min(self.elapsed_s() + 1, due_s)
            self.load.wait_until(lambda: self.elapsed_s() >= step_s, "time passes", 0.1)
            if step_s == due_s:
                return

    @contextlib.contextmanager
    def traffic(self) -> Iterator[None]:
        with self.load:
            yield

    def run(self, file: TextIO) -> None:
        self.load.repeat(self.sample, file, pause_s=min(SAMPLE_S, self.duration_s / 10))
        self.began, events = time.monotonic(), self.plan()
        with self.archiver:
            with self.traffic():
                for number, event in enumerate(events):
                    self.wait_until_second((number + 0.5) * self.duration_s / len(events))
                    began_s = self.elapsed_s()
                    print(f"minute {began_s / 60:.1f}: {event()} ({self.elapsed_s() - began_s:.0f} s)", flush=True)
                self.wait_until_second(self.duration_s)
            self.sample(file)
            assert self.victim.is_running(), f"{self.victim} has ended:\n{self.victim.log()[-2000:]}"
            self.check()

    def check(self) -> None:
        jobs = self.load.check_jobs()
        self.admin("verify", self.location).expect_success(self.deadline_s)
        assert any(sample[f"{node}: shards led"] for sample in self.samples for node in self.survivors), \
            "no node that lived for the whole run has led a shard"
        print(f"\n{self.samples[-1]['requests']} requests, {self.backups} backups, {self.failovers} failovers. "
              f"Each of {jobs} jobs was delivered once, and the archive has no gap.")


def judge(samples: list[growth.Sample]) -> None:
    trends = growth.judge(samples)
    print(f"\n{'quarter of the run':<28}{2:>9}{3:>9}{4:>9}", *trends, sep="\n")
    growing = [trend.name for trend in trends if trend.grows]
    assert not growing, "These keep growing: " + "; ".join(growing)
    print("\nverdict: PASS. Nothing keeps growing.")


def judge_file(path: str) -> None:
    try:
        with open(path, encoding="utf-8") as file:
            judge([json.loads(line) for line in file])
    except (OSError, ValueError, LookupError, TypeError) as error:
        raise growth.CannotJudge(f"Cannot read samples from {path}: {error}") from None


def run(options: argparse.Namespace) -> None:
    print(f"soak: {options.nodes} nodes, {options.minutes:g} minutes, {options.rate:g} requests per second, "
          f"seed {options.seed}, samples in {options.samples}", flush=True)
    with (open(options.samples, "w", encoding="utf-8") as file,
          temporary_cluster(os.path.abspath(options.server), options.nodes, "loopback", configure) as cluster,
          tempfile.TemporaryDirectory(prefix="capstan-soak.") as folder):
        cluster.wait_until_serves()
        soak = Soak(cluster, folder, options)
        soak.run(file)
    judge(soak.samples)
