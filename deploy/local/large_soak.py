"""`./capstan chaos soak --large`: the soak on the machines of `bench large`, with data that exceed their memory.

The nodes have default settings. The disks are throttled during the load, but not while data are filled or checked.
"""
import argparse
import contextlib
import json
import os
import shutil
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from testbed.backup.backup_tools import address
from testbed.checkers import growth
from testbed.cluster import Cluster, Node, fields
from testbed.harness import Server, free_port, info, wait_for
from testbed.machines import cloud_machines
from testbed.machines.cloud_machines import Machine
from testbed.workloads.soak_ledger import SoakLedger
from testbed.workloads.soak_windows import VALUE_BYTES
from soak import Soak, Tool, judge, leaders
from temporary_cluster import temporary_cluster

SHARDS = 2  # before the split
HOT_SHARE = 0.06  # of the keys
HOT_RATE_FACTOR = 10  # capstan-bench sends this many times --rate
CYCLE_S = 2700  # two backups and a replaced disk take about 40 minutes at the default size
SPARE = "restored"  # the machine that receives the backup


def install(server: Server, machine: Machine) -> None:
    server.wrap, server.directory = machine.wrap, str(machine.disk / "data")
    server.directives = {"bind": "127.0.0.1", "shards": SHARDS, "http-port": free_port()}


class LargeSoak(Soak):
    deadline_s = 1800
    kept_backups = 2
    fills_cache = True

    def __init__(self, cluster: Cluster, folder: str, options: argparse.Namespace,
                 machines: dict[str, Machine]) -> None:
        super().__init__(cluster, folder, options)
        self.machines, self.keys = machines, options.keys
        hot_keys = round(HOT_SHARE * self.keys)
        self.load.healthy = self.survivors
        self.ledger = SoakLedger(range(hot_keys, self.keys))
        self.ledger.join(self.load, options.rate)
        self.generators = [
            self.generator(node, "--workload", "mixed", "--get-percent", 80, "--zipfian", "--keys", hot_keys,
                           "--rate", max(1, round(HOT_RATE_FACTOR * options.rate / len(self.survivors))),
                           "--pipeline", 1000, "--seconds", 1_000_000, "--seed", options.seed + number)
            for number, node in enumerate(self.survivors)]

    def generator(self, node: Node, *arguments: object) -> Tool:
        words = ("--port", node.port, "--json", "--value-size", VALUE_BYTES, "--compressible", 50, "--clients", 16)
        return Tool(str(Path(self.program).with_name("capstan-bench")), tempfile.mkdtemp(dir=self.folder),
                    *map(str, words + arguments))

    def throttle(self, on: bool) -> None:
        for machine in self.machines.values():
            machine.throttle(on)

    def crash_all(self, memory_factor: int = 1) -> None:
        self.cluster.kill_all()
        for node in self.cluster.nodes:
            machine = self.machines[node.name]
            machine.reboot()
            machine.limit(memory_factor * machine.memory_mib)
            node.spawn()
        for node in self.cluster.nodes:
            node.wait_ready(self.deadline_s)
        self.wait_for_all_replicas()

    def fill(self) -> None:
        """More memory and a relaxed order shorten it. The restart ends both."""
        self.throttle(False)
        self.crash_all(memory_factor=3)
        first = self.survivors[0]
        assert not first.call("CONFIG", "SET", "pipeline-order", "key").is_error
        self.generator(first, "--load", "--keys", self.keys, "--pipeline", 64).expect_success(self.deadline_s)
        self.ledger.fill(first)
        for node in self.cluster.nodes:
            with node.connect(timeout=self.deadline_s) as client:
                assert not client.call("SAVE").is_error
        self.crash_all()
        print(f"{self.keys:,} keys were loaded in {self.elapsed_s():.0f} s", flush=True)

    def disk_space(self) -> growth.Sample:
        """Also counts files that are deleted but open. The victim's disk is often unmounted or new.

        The backup location is left out. Backups take so long here that it grows for most of the run before the first
        one is pruned. back_up() checks the number of backups instead.
        """
        if shutil.disk_usage("build").free < 1 << 30:  # the sparse images keep every block that was ever written
            raise growth.CannotJudge("The machines' disks have filled the host's.")
        return {f"{node}: disk space": shutil.disk_usage(node.directory).used for node in self.survivors}

    def administer(self, *arguments: str) -> None:
        self.admin(*arguments, "-p", str(self.survivors[0].port)).expect_success(self.deadline_s)

    def wait_for_all_replicas(self) -> None:
        self.administer("safe-to-stop", "--wait", str(self.deadline_s))

    def restart_victim(self) -> None:
        self.machines[self.victim.name].reboot()
        super().restart_victim()
        self.wait_for_all_replicas()

    def fail_over(self) -> str:
        self.note_differences(self.victim)
        return super().fail_over()

    def replace_disk(self) -> str:
        self.note_differences(self.victim)
        self.victim.kill()
        shutil.rmtree(self.victim.directory)
        self.restart_victim()
        return f"{self.victim} lost its disk, and is whole again"

    def split(self) -> str:
        self.administer("reshard", "--shards", str(SHARDS + 1), "--by", "bytes", "--sample", "0")
        assert len(leaders(self.survivors[0])) == SHARDS + 1
        return "a shard was split"

    def plan(self) -> list[Callable[[], str]]:
        """The split comes first, so that the judged quarters are alike."""
        cycle = [self.back_up, self.fail_over, self.replace_disk, self.back_up, self.fail_over]
        return [self.split, *cycle * max(1, round(self.duration_s / CYCLE_S))]

    @contextlib.contextmanager
    def traffic(self) -> Iterator[None]:
        """The archiver's first backup precedes the run. On throttled disks, it would delay the split for minutes."""
        wait_for(lambda: "is complete" in self.archiver.log(), "the archiver has a backup", self.deadline_s, 0.2)
        self.throttle(True)
        self.began = time.monotonic()
        with contextlib.ExitStack() as stack:
            for generator in self.generators:
                stack.enter_context(generator)
            with super().traffic():
                yield
            for node, generator in zip(self.survivors, self.generators):
                if generator.terminate() != 0:
                    self.load.note_error(node, generator.log()[-1000:])
                summary = json.loads(generator.log().splitlines()[-1])
                print(f"hot keys at {node}: {summary['per_second']:,} requests a second, "
                      f"p99 {summary['p99_us'] / 1000:.0f} ms, longest {summary['max_us'] / 1000:.0f} ms", flush=True)

    def check(self) -> None:
        self.compare_replicas()
        self.throttle(False)
        self.load.healthy = []
        self.crash_all()
        super().check()
        wait_for(self.is_settled, "the weak writes settle", self.deadline_s, 0.1)
        settled = time.monotonic()
        print(f"All nodes have crashed and restarted. {self.ledger.check(self.victim)}", flush=True)
        self.compare_replicas()
        wait_for(lambda: time.monotonic() - settled > self.archive_lag_s() + 1, "all is archived", self.deadline_s, 0.2)
        self.check_restore()
        assert not self.load.errors, f"healthy nodes gave errors: {dict(self.load.errors)}"
        print("Healthy nodes gave no error.")

    def note_differences(self, node: Node) -> None:
        """Anti-entropy would otherwise mend a difference unnoticed. A restart resets its counter."""
        if info(node)["anti_entropy_differing_buckets"] != "0":
            self.load.errors[f"{node} has found replicas that differ by minute {self.elapsed_s() / 60:.0f}"] += 1

    def compare_replicas(self) -> None:
        self.administer("repair")
        for node in self.cluster.nodes:
            self.note_differences(node)

    def is_settled(self) -> bool:
        shards = [[fields(node.call("CAPSTAN", "SHARD", shard).plain()) for node in self.cluster.nodes]
                  for shard in range(SHARDS + 1)]
        return all(sorted(each["writers"]) == sorted(first["writers"]) for first, *rest in shards for each in rest)

    def archive_lag_s(self) -> float:
        return float(info(self.survivors[0], "backup")["archive_lag_seconds"])

    def check_restore(self) -> None:
        """The last backup was taken under load, and the archive leads from it to the final state."""
        with Server(self.cluster.program, start=False) as target:
            install(target, self.machines[SPARE])
            where = address(target.start())
            self.admin("restore", "--from", self.location, "--to", where, "--until", "latest") \
                .expect_success(self.deadline_s)
            self.administer("compare", "--with", where, "--rate", "0")
        print("The restored backup equals the cluster.")


def expect_enough_memory(machines: dict[str, Machine]) -> None:
    killed = [name for name, machine in machines.items() if machine.killed_for_memory()]
    assert not killed, f"killed for lack of memory: {', '.join(killed)}"


def run(options: argparse.Namespace) -> None:
    def configure(node: Node) -> None:
        install(node, machines[node.name])
        node.log_path = os.path.abspath(f"{options.samples}.{node}.log")
        Path(node.log_path).write_text("")

    print(f"soak: {options.nodes} nodes of {options.memory_mib} MiB, {options.minutes:g} minutes, seed {options.seed}, "
          f"samples and logs in {options.samples}*", flush=True)
    with contextlib.ExitStack() as stack:
        file = stack.enter_context(open(options.samples, "w", encoding="utf-8"))
        try:
            host = stack.enter_context(cloud_machines.isolated_host(Path(options.server).parent))
            # /tmp is a tmpfs on some systems, and a disk must not be.
            disks = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="soak.", dir="build"))).resolve()
            machines = {name: stack.enter_context(Machine(host, disks / name, options.memory_mib,
                                                          cloud_machines.disk_gib_for(options.keys)))
                        for name in [*(f"n{number + 1}" for number in range(options.nodes)), SPARE]}
        except cloud_machines.Missing as missing:
            raise growth.CannotJudge(f"--large needs {missing}.") from None
        stack.callback(expect_enough_memory, machines)
        # Backups go to memory, because a sync of the host's disk would delay the nodes' disks. The mount is private.
        cloud_machines.run("mount", "-t", "tmpfs", "backups", "/dev/shm")
        server = os.path.abspath(options.server)
        cluster = stack.enter_context(temporary_cluster(server, options.nodes, "loopback", configure))
        cluster.wait_until_serves()
        soak = LargeSoak(cluster, "/dev/shm", options, machines)
        soak.fill()
        soak.run(file)
    judge(soak.samples)
