#!/usr/bin/env python3
"""Gigabytes on small cloud machines, whose disks allow 3,000 requests and 125 MiB a second. Needs root.
Reads and writes share that budget, and take 0.6 and 0.9 ms.

The nodes have default settings. Values have 500 bytes and compress to half, and a dozen flushes have aged the files.
The steady load is STRONG, has a fixed rate, 20 % writes and Zipfian keys, and is spread over the nodes. Latency counts
from when a request was due, and is that of the worst node. Before each step, every node flushes and reads the hot keys.

Writes large.md, and each node's log and its INFO after each step, into --out.
"""
import argparse
import contextlib
import json
import os
import shutil
import signal
import socket
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from random import Random
from typing import NamedTuple

import figures
import large_collections
import large_ratios
import peers
import servers
from large_servers import AMPLE_MIB, BYTES_PER_SET, PORTS, VALUES, LimitedServer, cluster_arguments, leader_of
from testbed.harness import wait_for
from testbed.machines.cloud_machines import Host, Machine, Missing, disk_gib_for, isolated_host, run


class Size(NamedTuple):
    memory_mib: int
    keys: int
    hot_keys: int
    rate: int
    steps: str


SIZES = {"fits": Size(2048, 1_100_000, 1_100_000, 5000, "steady,crash,reboot,writes,heavy,stop"),
         "exceeds": Size(1024, 5_000_000, 300_000, 2000,
                         "steady,crash,misses,insert,tidy,scan,backup,restore,load,rdb")}
# In a tmpfs of the private mount namespace. The host's disk carries the nodes' disks, so a sync there would delay them.
BACKUP = Path("/dev/shm/backup")
KEPT = servers.ROOT / "build/bench-large"
INFO_COUNTERS = ("lmdb_flushes", "lmdb_merges", "worker_disk_waits")
COUNTERS = ("reads", "MiB read", "writes", "MiB written", "syncs", *INFO_COUNTERS)


class Node(LimitedServer):
    def __init__(self, machine: Machine, log_path: Path, is_single: bool, shards: int) -> None:
        role = ["--appendfsync", "always"] if is_single else cluster_arguments(machine.disk.name)
        super().__init__(machine, servers.CAPSTAN, [*role, "--shards", str(shards)], PORTS[machine.disk.name], log_path)
        self.baseline: dict[str, int] = {}

    def counters(self) -> dict[str, int]:
        """Leaves out the fields that this release lacks."""
        return self.machine.io() | {name: int(text) for name in INFO_COUNTERS if (text := self.info(name)) != "?"}

    def counted(self) -> dict[str, int]:
        return {name: count - self.baseline[name] for name, count in self.counters().items()}

    def serves(self) -> bool:
        self.check_alive()
        return bool(servers.serves(self))


class Bench:
    """The cluster, and the measurements of the current step."""

    def __init__(self, nodes: list[Node], size: Size, seconds: float) -> None:
        self.nodes, self.size, self.seconds, self.pins_cache = nodes, size, seconds, False
        self.rests = True  # before each step
        self.loads: list[dict[str, float]] = []  # the summaries of capstan-bench
        self.found: figures.Record = {}  # the step's own figures
        self.seed = 100  # rises, so that no load repeats the keys of an earlier one

    def leader(self) -> Node:
        return leader_of(self.nodes)

    def reboot(self, nodes: list[Node]) -> float:
        """Returns the seconds from the start of these servers until each has answered a STRONG write."""
        for node in filter(Node.is_running, nodes):
            os.kill(node.pid, signal.SIGKILL)
        for node in nodes:
            node.machine.reboot()
            node.baseline.update(dict.fromkeys(INFO_COUNTERS, 0))
        began = time.monotonic()
        for node in nodes:
            node.spawn()
            if self.pins_cache:
                node.machine.pin_cache(node.directory / "shards/0/data.mdb")
        wait_for(lambda: all([node.serves() for node in nodes]), "the nodes serve", servers.PATIENCE_S, 0.05)
        return time.monotonic() - began

    @contextlib.contextmanager
    def unthrottled(self) -> Iterator[None]:
        for node in self.nodes:
            node.machine.throttle(False)
        yield
        for node in self.nodes:
            node.machine.throttle(True)

    @contextlib.contextmanager
    def load(self, *arguments: object, nodes: list[Node] | None = None) -> Iterator[None]:
        """Runs the steady load until the body ends, or else capstan-bench with these arguments to its own end."""
        nodes, tools = nodes or self.nodes, []
        try:
            for node in nodes:
                self.seed += 1
                tools.append(servers.Process("load", [
                    servers.CAPSTAN_BENCH.resolve(), "--port", node.port, "--json", *VALUES, "--seed", self.seed,
                    "--rate", max(1, round(self.size.rate / len(nodes))), "--clients", 16, "--pipeline", 1000,
                    *(arguments or ("--workload", "mixed", "--get-percent", 80, "--zipfian",
                                    "--keys", self.size.hot_keys, "--seconds", 1_000_000))]))
            wait_for(lambda: all(not tool.is_running() or len(os.listdir(f"/proc/{tool.pid}/task")) > 1
                                 for tool in tools), "the load's threads start", servers.PATIENCE_S)
            yield
            for tool in tools:
                if (tool.wait_exit(None) if arguments else tool.terminate(None)) not in (0, 1):
                    sys.exit(f"capstan-bench has failed: {tool.log()}")
                *errors, summary = tool.log().splitlines()
                sys.stderr.writelines(line + "\n" for line in errors)
                self.loads.append(json.loads(summary))
        finally:
            for tool in tools:
                tool.discard()

    def begin_measuring(self) -> None:
        self.loads, self.found = [], {}
        for node in self.nodes:
            node.baseline = node.counters()

    def start_empty(self) -> None:
        for node in self.nodes:
            node.machine.kill()
            shutil.rmtree(node.directory)
        self.reboot(self.nodes)
        self.leader().command("FLUSHALL")  # the key of the first write
        self.begin_measuring()

    def amplification(self, sets: float) -> str:
        written = max(node.counted()["MiB written"] for node in self.nodes) << 20
        self.found["amplification"] = written / (sets * BYTES_PER_SET)
        return f"{self.found['amplification']:.1f} bytes written for each byte of the clients"

    def warm_up(self) -> None:
        for node in self.nodes:
            node.command("SAVE")  # throttled, because a flush measures the disk
        with self.unthrottled():
            for first in range(0, self.size.hot_keys, 1000):
                keys = [b"key:%012d" % n for n in range(first, min(first + 1000, self.size.hot_keys))]
                for node in self.nodes:
                    node.command("CONSISTENCY", "LOCAL", "EXISTS", *keys)

    def load_summary(self) -> figures.Record:
        """Sums the rates and errors of the step's loads, and takes their worst latencies. Empty without a load."""
        if not self.loads:
            return {}
        return {"per_second": sum(load["per_second"] for load in self.loads),
                "errors": sum(load["errors"] + load["lost"] for load in self.loads),
                **{name: max(load[name] for load in self.loads) for name in ("p99_us", "max_us")}}

    def cells(self) -> list[str]:
        counted, summary = [node.counted() for node in self.nodes], self.load_summary()
        load = [f"{summary['per_second']:,}", f"{summary['p99_us'] / 1000:,.1f}", f"{summary['max_us'] / 1000:,.0f}",
                f"{summary['errors']:,}"] if summary else [""] * 4
        counters = [" / ".join(f"{each[name]:,}" for each in counted if name in each) for name in COUNTERS]
        return [*load, *counters, " / ".join(f"{node.disk_mib():,}" for node in self.nodes)]


# A step returns its own result, and its docstring is its help. Its row also shows its loads and the counters.

def steady(bench: Bench) -> str:
    """the steady load alone"""
    with bench.load():
        time.sleep(bench.seconds)
    return ""


def crash(bench: Bench) -> str:
    """after a steady load, all nodes crash and lose the page cache; the load resumes when all answer"""
    steady(bench)
    bench.begin_measuring()
    seconds = bench.found["seconds"] = bench.reboot(bench.nodes)
    steady(bench)
    return f"answers after {seconds:.1f} s"


def reboot(bench: Bench) -> str:
    """after a steady load, or the previous step, the leader's machine reboots; the load goes on at the others"""
    if bench.rests:
        steady(bench)
        bench.begin_measuring()
    leader = bench.leader()
    with bench.load(nodes=[node for node in bench.nodes if node is not leader]):
        seconds = bench.found["seconds"] = bench.reboot([leader])
        time.sleep(bench.seconds)
    return f"{leader.label} answers after {seconds:.1f} s"


def replace(bench: Bench) -> str:
    """a follower loses its disk and gets a state transfer; the steady load goes on at the others"""
    empty = next(node for node in bench.nodes if node is not bench.leader())
    with bench.load(nodes=[node for node in bench.nodes if node is not empty]):
        empty.machine.kill()
        shutil.rmtree(empty.directory)
        began = time.monotonic()
        bench.reboot([empty])
        wait_for(lambda: empty.info("state_transfers") == "1", "the transfer ends", 3600, 0.2)
        seconds = time.monotonic() - began
    bench.found.update(seconds=seconds, bytes=bench.size.keys * BYTES_PER_SET)
    return f"{empty.label} is whole after {seconds:.0f} s: {bench.size.keys * BYTES_PER_SET / seconds / 1e6:.1f} MB/s"


def set_uniform_keys(bench: Bench, rate: int, seconds: float) -> str:
    with bench.load("--workload", "set", "--keys", bench.size.keys, "--seconds", seconds, "--rate", rate,
                    nodes=[bench.leader()]):
        pass
    return bench.amplification(bench.loads[-1]["per_second"] * seconds)


def writes(bench: Bench) -> str:
    """only SETs of uniform keys at the leader, at the steady rate, for four times as long"""
    return set_uniform_keys(bench, bench.size.rate, 4 * bench.seconds)


def heavy(bench: Bench) -> str:
    """the same at three times the rate, for half that time"""
    return set_uniform_keys(bench, 3 * bench.size.rate, 2 * bench.seconds)


def gets(bench: Bench) -> str:
    """GETs of uniform keys at the leader, as fast as 50 clients get their replies"""
    with bench.unthrottled():
        bench.leader().fill_caches(bench.size.keys, bench.seconds / 2)
    bench.begin_measuring()
    bench.loads.append(bench.leader().saturate(bench.size.keys, "--workload", "get", "--seconds", bench.seconds))
    bench.found["reads_per_request"] = bench.leader().counted()["reads"] / bench.loads[-1]["operations"]
    return f"{bench.found['reads_per_request']:.2f} reads a key"


def sets(bench: Bench) -> str:
    """the same with SETs for four times as long, beginning shortly before a flush is due"""
    with bench.unthrottled():
        bench.leader().fill_write_buffers(bench.size.keys)
    bench.begin_measuring()
    bench.loads.append(bench.leader().saturate(bench.size.keys, "--workload", "set", "--seconds", 4 * bench.seconds))
    bench.found["reads_per_request"] = bench.leader().counted()["reads"] / bench.loads[-1]["operations"]
    return bench.amplification(bench.loads[-1]["operations"])


def overload(bench: Bench) -> str:
    """SETs of uniform keys as fast as they are taken, then offered at twice that rate; the p99 is of cached GETs"""
    def term() -> int:
        fields = bench.leader().command("CAPSTAN", "SHARD", 0)
        return int(fields[fields.index(b"term") + 1])

    sets = ("--workload", "set", "--keys", bench.size.keys, "--seconds", bench.seconds)
    for seed in range(20, 25):  # the first runs use up the free memory, so that flushes share the disk
        peak = servers.generate(bench.leader(), *VALUES, *sets, "--pipeline", 16, "--seed", seed)["per_second"]
    bench.begin_measuring()
    before, leader = term(), [bench.leader()]
    with bench.load("--workload", "get", "--keys", 100, "--seconds", bench.seconds, "--rate", 500, nodes=leader), \
            bench.load(*sets, "--rate", round(2 * peak), nodes=leader):
        pass
    taken = bench.loads.pop(0)
    return (f"peak {peak:,.0f} SETs a second, then {taken['per_second']:,.0f} with {taken['errors']:,.0f} errors "
            f"and {term() - before} changes of leader")


def stop(bench: Bench) -> str:
    """after SETs of uniform keys, the leader stops cleanly and starts again"""
    set_uniform_keys(bench, bench.size.rate, bench.seconds)
    bench.begin_measuring()
    leader, began = bench.leader(), time.monotonic()
    leader.stop()
    seconds = time.monotonic() - began
    return f"{leader.label} stops in {seconds:.1f} s, and answers {bench.reboot([leader]):.1f} s after its start"


def load(bench: Bench) -> str:
    """loads all keys into an empty cluster, as fast as it takes them"""
    bench.start_empty()
    bench.loads.append(servers.generate(bench.leader(), *VALUES, "--keys", bench.size.keys, "--pipeline", 16, "--load"))
    return bench.amplification(bench.size.keys)


def insert(bench: Bench) -> str:
    """only SETs of new keys, at the steady rate; the reads include those of any flush or scrub"""
    keys = max(1, round(bench.size.rate * bench.seconds))
    with bench.load("--load", "--keys", keys, "--key-prefix", f"new{bench.seed}:", nodes=[bench.leader()]):
        pass
    for node in bench.nodes:  # a follower may still be applying the writes
        wait_for(lambda: node.command("CONSISTENCY", "LOCAL", "DBSIZE") == node.command("DBSIZE"),
                 "the replica has all keys", servers.PATIENCE_S, 0.1)
    return " / ".join(f"{node.counted()['reads'] / keys:.3f}" for node in bench.nodes) + " reads a key"


def misses(bench: Bench) -> str:
    """looks up absent keys on unthrottled disks, until each node has built its filter of keys"""
    keys = 0
    with bench.unthrottled():
        while nodes := [node for node in bench.nodes if node.info("lmdb_filtered_shards") == "0"]:
            if keys > bench.size.keys:
                return "no filter was built"
            for node in nodes:
                node.command("CONSISTENCY", "LOCAL", "EXISTS", *[b"absent:%d" % n for n in range(keys, keys + 250)])
            keys += 250
    return f"{keys:,} look-ups"


def tidy(bench: Bench) -> str:
    """the steady load, until each node has put its aged file in order by itself; only for `exceeds`"""
    began = time.monotonic()
    with bench.load():
        wait_for(lambda: all(node.info("lmdb_compactions") != "0" or node.info("lmdb_merges") != "0"
                             for node in bench.nodes), "the files are rewritten", 3600, 1)
    return f"{time.monotonic() - began:.0f} s"


def scan(bench: Bench) -> str:
    """SCAN with COUNT 1000 at the leader, beside the steady load"""
    with bench.load(), socket.create_connection(("127.0.0.1", bench.leader().port), servers.PATIENCE_S) as client:
        lines, cursor, keys, began = client.makefile("rb"), 0, 0, time.monotonic()
        while (seconds := time.monotonic() - began) < bench.seconds:
            client.sendall(b"SCAN %d COUNT 1000\r\n" % cursor)
            if (first := next(lines)) != b"*2\r\n":  # a general parser in Python would limit the rate
                return f"failed: {first.decode().strip()}"
            _, cursor, count = next(lines), int(next(lines)), int(next(lines)[1:])
            keys += count
            for _line in range(2 * count):
                next(lines)
    return f"{keys / seconds:,.0f} keys a second"


def backup(bench: Bench) -> str:
    """a whole backup with default options to the host's memory, beside the steady load"""
    shutil.rmtree(BACKUP, ignore_errors=True)
    with bench.load():
        began = time.monotonic()
        taken = json.loads(servers.run([servers.BIN / "capstan-admin", "--json", "backup", "--to",
                                        BACKUP, "--from", f"127.0.0.1:{bench.leader().port}"]))
        seconds = time.monotonic() - began
    bench.found.update(seconds=seconds, bytes=taken["keys"] * BYTES_PER_SET)
    return f"{taken['keys']:,} keys and {taken['bytes'] >> 20:,} MiB in {seconds:.1f} s"


def load_with_tool(bench: Bench, *arguments: object) -> str:
    bench.start_empty()
    began = time.monotonic()
    servers.run([servers.BIN / "capstan-admin", *arguments])
    keys = bench.leader().command("DBSIZE")
    seconds = time.monotonic() - began
    bench.found.update(seconds=seconds, bytes=keys * BYTES_PER_SET)
    return f"{keys:,} keys at {keys / seconds:,.0f} a second; {bench.amplification(keys)}"


def restore(bench: Bench) -> str:
    """restores what the step `backup` has saved into an empty cluster"""
    return load_with_tool(bench, "restore", "--from", BACKUP, "--to", f"127.0.0.1:{PORTS['n1']}")


def rdb(bench: Bench) -> str:
    """imports an RDB file into an empty cluster; as in one from Redis, the keys are not sorted by slot"""
    path, random = servers.SCRATCH / "dump.rdb", Random(1)
    with path.open("wb") as file:
        file.write(b"REDIS0009\xfe\0")
        file.writelines(b"\0\x10key:%012d\x41\xf4%b" % (n, random.randbytes(250).ljust(500))
                        for n in range(bench.size.keys))
        file.write(b"\xff" + bytes(8))
    return load_with_tool(bench, "-p", PORTS["n1"], "import", path)


STEPS: dict[str, Callable[[Bench], str]] = {
    step.__name__: step
    for step in (steady, crash, reboot, writes, heavy, gets, sets, overload, stop, misses, insert, tidy, scan, backup,
                 replace, restore, load, rdb)}
EMPTY_STEPS = {restore, load, rdb}  # they discard the data
CLUSTER_STEPS = {"reboot", "overload", "replace"}
ONE_SHARD_STEPS = {"overload", "misses", "tidy", "replace"}


def fill(bench: Bench, kept: Path, is_fresh: bool) -> None:
    """Loads and ages the data with fast disks and ample memory, and copies the stopped nodes' directories to `kept`."""
    print(f"filling {kept}", file=sys.stderr)
    size, partial = bench.size, kept.with_suffix(".partial")
    for node in bench.nodes:
        node.machine.limit(max(size.memory_mib, AMPLE_MIB // len(bench.nodes)))
    bench.reboot(bench.nodes)
    for flush in range(1 if is_fresh else 13):
        writes = ("--requests", size.keys // 50 + 1) if flush else ("--load",)
        servers.generate(bench.leader(), *VALUES, "--keys", size.keys, "--pipeline", 16, "--seed", flush, *writes)
        for node in bench.nodes:
            node.command("SAVE")
    try:
        for node in bench.nodes:
            node.stop()
            node.machine.reboot()
            node.machine.limit(size.memory_mib)
        shutil.rmtree(partial, ignore_errors=True)
        for node in bench.nodes:
            shutil.copytree(node.directory, partial / node.label)
        partial.rename(kept)
    finally:
        shutil.rmtree(partial, ignore_errors=True)


def size_of(name: str, options: argparse.Namespace) -> Size:
    size = SIZES[name]._replace(**{field: value for field in Size._fields if (value := getattr(options, field))})
    return size._replace(hot_keys=min(size.hot_keys, size.keys))


def measure(host: Host, name: str, options: argparse.Namespace, show: Callable[[str], None]) -> None:
    size = size_of(name, options)
    variant = "-single" * (options.nodes == 1) + f"-{options.shards}-shards" * (options.shards > 1)
    kept = options.data / f"{size.keys}-keys{variant}{'-fresh' * options.fresh}"
    disk_gib, labels = options.disk_gib or disk_gib_for(size.keys), list(PORTS)[:options.nodes]
    with contextlib.ExitStack() as stack:
        nodes = [Node(stack.enter_context(Machine(host, servers.SCRATCH / label, size.memory_mib, disk_gib)),
                      options.out / f"large-{name}-{label}.log", options.nodes == 1, options.shards)
                 for label in labels]
        for node in nodes:
            stack.callback(node.check_memory)
        bench = Bench(nodes, size, options.seconds)
        bench.rests = not options.without_rest
        with bench.unthrottled():
            if STEPS[size.steps.split(",")[0]] in EMPTY_STEPS:
                pass
            elif kept.exists():
                for node in nodes:
                    run("cp", "-r", kept / node.label, node.directory)
            else:
                fill(bench, kept, options.fresh)
            bench.pins_cache = options.pin_cache and name == "fits"
            bench.reboot(nodes)
        show(f"\n{name}: {size.memory_mib} MiB a node, {size.keys:,} keys, {size.rate:,} requests a second on "
             f"{size.hot_keys:,} of them. Shards: {options.shards}. Counters are of {' / '.join(labels)}.\n")
        show(f"| step | result | per second | p99 ms | longest ms | errors | {' | '.join(COUNTERS)} | MiB on disk |")
        show("|---|---|" + "---:|" * (5 + len(COUNTERS)))
        records = []
        for step in size.steps.split(","):
            if STEPS[step] not in EMPTY_STEPS and bench.rests:
                bench.warm_up()
            bench.begin_measuring()
            show(f"| {' | '.join([step, STEPS[step](bench), *bench.cells()])} |")
            records.append({"step": step, **bench.load_summary(), **bench.found})
            figures.save(options.out, f"large-{name}", records)
            for node in nodes:
                (options.out / f"large-{name}-{step}-{node.label}.info").write_bytes(node.command("INFO", "ALL"))


def ratios(text: str) -> list[float]:
    values = sorted({float(word) for word in text.split(",")})
    if not all(0 < value < float("inf") for value in values):
        raise ValueError(text)
    return values


def refuse(options: argparse.Namespace, mode: str, *names: str) -> None:
    for name in names:
        if getattr(options, name) not in (None, False):
            raise ValueError(f"--{name.replace('_', '-')} does not apply to {mode}")


def complete_step_options(options: argparse.Namespace) -> None:
    if options.peer or options.only:
        raise ValueError("--peer and --only need --ratios or --collections")
    refuse(options, "a run without --collections", "server")
    options.nodes, options.shards, options.seconds = options.nodes or 3, options.shards or 1, options.seconds or 60
    options.data = options.data or KEPT
    options.sizes = [options.size] if options.size else list(SIZES)
    steps = {step for name in options.sizes for step in size_of(name, options).steps.split(",")}
    if options.steps == "" or not steps <= set(STEPS):
        raise ValueError(f"the steps are {', '.join(STEPS)}")
    if options.nodes == 1 and (refused := steps & CLUSTER_STEPS):
        raise ValueError(f"these steps need three nodes: {', '.join(sorted(refused))}; choose others with --steps")
    if options.shards > 1 and (refused := steps & ONE_SHARD_STEPS):
        raise ValueError(f"these steps need one shard: {', '.join(sorted(refused))}; choose others with --steps")
    if options.pin_cache and (options.size == "exceeds" or options.shards > 1):
        raise ValueError("--pin-cache needs one shard that fits the memory")


def choose_servers(options: argparse.Namespace, default_peers: list[str]) -> None:
    if options.only == "capstan" and options.peer:
        raise ValueError("--only capstan excludes --peer")
    options.servers = [] if options.only == "peers" else [large_ratios.CAPSTAN]
    if options.only != "capstan":
        options.servers += [peers.identify(program) for program in options.peer or default_peers]
    if not options.servers:
        raise ValueError("--only peers needs --peer")


def complete_ratio_options(options: argparse.Namespace) -> None:
    refuse(options, "--ratios", "size", "keys", "hot_keys", "rate", "steps", "nodes", "shards", "fresh", "pin_cache",
           "without_rest", "data", "collections", "server")
    options.memory_mib, options.seconds = options.memory_mib or 1024, options.seconds or 15
    choose_servers(options, ["redis-server"])


def complete_collection_options(options: argparse.Namespace) -> None:
    refuse(options, "--collections", "size", "hot_keys", "rate", "shards", "fresh", "pin_cache", "without_rest")
    if options.only == "peers":
        refuse(options, "--only peers", "server")
    options.memory_mib, options.seconds = options.memory_mib or 256, options.seconds or 8
    options.nodes, options.keys = options.nodes or 1, options.keys or 1_000_000
    options.data, options.server = options.data or KEPT, options.server or servers.CAPSTAN
    options.steps = ",".join(large_collections.LOADS) if options.steps is None else options.steps
    large_collections.check_steps(options.steps.split(","))
    if options.keys % large_collections.ELEMENTS:
        raise ValueError(f"--keys must be a multiple of {large_collections.ELEMENTS}")
    if options.peer and options.nodes > 1:
        raise ValueError("--peer needs --nodes 1")
    if not (options.server.is_file() and os.access(options.server, os.X_OK)):
        raise ValueError(f"{options.server} is not an executable")
    choose_servers(options, [])


def parse_options() -> argparse.Namespace:
    epilog = ["steps:", *(f"  {name:9}{step.__doc__}" for name, step in STEPS.items()),
              "sizes:", *(f"  {name:9}{str(size)[5:-1]}" for name, size in SIZES.items()),
              "", str(large_ratios.__doc__), large_collections.HELP]
    parser = argparse.ArgumentParser(description=__doc__, epilog="\n".join(epilog),
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--size", choices=SIZES, help="only this size; the next five options replace its values")
    for name in ("--memory-mib", "--keys", "--hot-keys", "--rate"):
        parser.add_argument(name, type=int, metavar="N")
    parser.add_argument("--steps", help="with commas between them")
    parser.add_argument("--seconds", type=float, help="of each load (60; 15 with --ratios; 8 with --collections)")
    parser.add_argument("--nodes", type=int, choices=(1, 3),
                        help="(3, or 1 with --collections); in the steps, a single node has `appendfsync always`")
    parser.add_argument("--shards", type=int, metavar="N", help="(1)")
    parser.add_argument("--disk-gib", type=int, metavar="N", help="of each machine (12, plus 2 kB a key)")
    parser.add_argument("--without-rest", action="store_true",
                        help="do not flush and read the hot keys before a step, so it meets the work of the last one")
    parser.add_argument("--fresh", action="store_true", help="do not age the files, which shortens the filling")
    parser.add_argument("--pin-cache", action="store_true",
                        help="in `fits`, lock cached pages of the data file; for hosts that drop idle pages")
    parser.add_argument("--data", type=Path,
                        help="keeps filled directories for later runs with as many keys (build/bench-large)")
    parser.add_argument("--out", type=Path, default=servers.RESULTS)
    parser.add_argument("--ratios", type=ratios, nargs="?", const="0.25,1,2,4", metavar="R,R",
                        help="instead of the steps, compare servers at these ratios of data to memory (%(const)s)")
    parser.add_argument("--collections", action="store_true",
                        help="instead of the steps, measure collections and a script with cold caches")
    parser.add_argument("--server", type=Path, metavar="PATH",
                        help="with --collections, another build of capstan-server, such as an earlier release")
    parser.add_argument("--peer", action="append", metavar="PATH",
                        help="Kvrocks, or a server that takes redis-server's options; repeatable "
                             "(redis-server with --ratios)")
    parser.add_argument("--only", choices=("capstan", "peers"), help="leave the other servers out")
    options = parser.parse_args()
    if any(type(value) in (int, float) and value <= 0 for value in vars(options).values()):
        parser.error("numbers must be above 0")
    try:
        if options.ratios:
            complete_ratio_options(options)
        elif options.collections:
            complete_collection_options(options)
        else:
            complete_step_options(options)
    except (ValueError, OSError) as error:
        parser.error(str(error))
    return options


def main() -> None:
    def show(line: str) -> None:
        for file in (sys.stdout, report):
            print(line, file=file, flush=True)

    options = parse_options()
    try:
        with isolated_host(servers.BIN) as host:
            run("mount", "-t", "tmpfs", "backup", BACKUP.parent)
            options.out.mkdir(parents=True, exist_ok=True)
            suffix = "-ratios" if options.ratios else "-collections" if options.collections else ""
            with open(options.out / f"large{suffix}.md", "w") as report:
                show(f"{servers.machine()}; cgroup v{host.version}; loads of {options.seconds:g} s.")
                if options.collections:
                    for peer in options.servers:
                        large_collections.measure_server(host, peer, options, show)
                elif not options.ratios:
                    for name in options.sizes:
                        measure(host, name, options, show)
                elif not large_ratios.measure(host, options, show):
                    sys.exit(f"a server has failed; its log is in {options.out}")
    except Missing as missing:
        sys.exit(f"this benchmark needs {missing}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
