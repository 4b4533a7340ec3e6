#!/usr/bin/env python3
"""Measures how throughput and the cost of a command change from three nodes to twelve, on one machine.

Every node has one worker, and 8 connections with 32 requests in flight each. Shards have three replicas, and Raft's
timers are ten times the defaults.

  quota    each server gets an eighth of a core (2 ms per 16 ms); needs control groups
  cost     no quota; CPU time, loop iterations and TCP segments per command, summed over all nodes
  workers  three nodes with four workers and twelve shards; the CPU time of the busiest worker against the mean

Writes nodes.md into --out.
"""
import argparse
import contextlib
import dataclasses
import itertools
import pathlib
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import figures
import servers
from testbed.harness import free_port
from testbed.machines.memory_limit import write

KEYS = 100_000
WORKERS = 4
QUOTA_US, PERIOD_US = 2000, 16000
CGROUPS = pathlib.Path("/sys/fs/cgroup")
SLOW_TIMERS = ["--heartbeat", 200, "--election-timeout", 1500, "--stall-timeout", 30000]
LAYOUTS = {"3x1": (3, 1), "3x3": (3, 3), "12x12": (12, 12)}
SET = "SET <key> <value>"


@dataclasses.dataclass
class Row:
    request: str
    order: str = "connection"
    redirects: bool = False


ROWS = {
    "GET": Row("GET <key>"),
    "STRONG SET": Row(SET),
    "STRONG SET, ORDER SHARD": Row(SET, "shard"),
    "STRONG SET, redirect port": Row(SET, redirects=True),
    "LOCAL SET": Row("CONSISTENCY LOCAL " + SET),
    "LOCAL SET, ORDER STRONG": Row("CONSISTENCY LOCAL " + SET, "strong"),
    "EVENTUAL SET": Row("CONSISTENCY EVENTUAL " + SET),
    "EVENTUAL SET, ORDER STRONG": Row("CONSISTENCY EVENTUAL " + SET, "strong"),
}


def quota_root() -> pathlib.Path:
    return CGROUPS if (CGROUPS / "cgroup.controllers").exists() else CGROUPS / "cpu"


@contextlib.contextmanager
def cpu_quota(server: servers.Server) -> Iterator[None]:
    """Ends the server, because only an empty control group can be removed."""
    is_v2 = quota_root() == CGROUPS
    limits = ({"cpu.max": f"{QUOTA_US} {PERIOD_US}"} if is_v2
              else {"cpu.cfs_period_us": str(PERIOD_US), "cpu.cfs_quota_us": str(QUOTA_US)})
    group = pathlib.Path(tempfile.mkdtemp(prefix="capstan-quota.", dir=quota_root()))
    try:
        for name, value in {**limits, "cgroup.procs": server.pid}.items():
            write(group / name, value)
        yield
    finally:
        server.kill()
        group.rmdir()


def tcp_segments() -> int:
    """Sent in this network namespace, also by the clients."""
    lines = pathlib.Path("/proc/net/snmp").read_text().splitlines()
    names, values = (line.split() for line in lines if line.startswith("Tcp:"))
    return int(values[names.index("OutSegs")])


def iterations(group: servers.Group) -> int:
    return sum(int(member.info("eventloop_turns")) for member in group.members)


def routed_loads(group: servers.Group) -> Iterator[list[object]]:
    """One load per shard, at its leader, as a cluster client would send it."""
    ranges = group.front.command("CLUSTER", "SLOTS")
    for first, last, (_, port, *_), *_ in ranges:
        tag = next(tag for tag in itertools.count() if first <= group.front.command("CLUSTER", "KEYSLOT", tag) <= last)
        yield ["--port", port, "--key-prefix", f"{{{tag}}}",
               "--keys", KEYS // len(ranges), "--clients", 8 * len(group.members) // len(ranges)]


def measure(group: servers.Group, row: Row, seconds: float, has_quota: bool) -> figures.Record:
    for member in group.members:
        member.command("CONFIG", "SET", "pipeline-order", row.order)
    loads = (list(routed_loads(group)) if row.redirects
             else [["--port", member.port, "--clients", 8] for member in group.members])
    turns, segments, cpu_s, began = iterations(group), tcp_segments(), group.cpu_s(), time.monotonic()
    with ThreadPoolExecutor(len(loads)) as threads:
        runs = [threads.submit(servers.generate, group.front, *load, "--request", row.request, "--pipeline", 32,
                               "--seconds", seconds, "--seed", seed) for seed, load in enumerate(loads, 1)]
    cpu_s, segments, elapsed_s = group.cpu_s() - cpu_s, tcp_segments() - segments, time.monotonic() - began
    rate, commands = (sum(run.result()[field] for run in runs) for field in ("per_second", "operations"))
    return {"per_second": rate, "cpu_us": cpu_s * 1e6 / commands, "segments": segments / commands,
            "iterations": (iterations(group) - turns) / commands,
            "quota_used": cpu_s / elapsed_s / len(group.members) * PERIOD_US / QUOTA_US if has_quota else None}


def table_row(found: figures.Record) -> str:
    used = "none" if found["quota_used"] is None else f"{found['quota_used']:.0%}"
    return (f"| {found['layout']} | {found['command']} | {found['per_second'] / 1000:.1f} | {used} "
            f"| {found['cpu_us']:.1f} | {found['iterations']:.3f} | {found['segments']:.2f} |")


def start(layout: str, binary: pathlib.Path) -> servers.Group:
    nodes, shards = LAYOUTS[layout]
    group: servers.Group = servers.capstan_cluster(nodes, "--shards", shards, "--io-threads", 1, *SLOW_TIMERS,
                                                   binary=binary,
                                                   own_arguments=lambda: ["--redirect-port", free_port()])
    servers.load(group.front, KEYS, 64)
    return group


def worker_balance(options: argparse.Namespace) -> str:
    """The workers are the busiest threads. The kernel spreads connections at random, so there are many."""
    group = servers.capstan_cluster(3, "--shards", 12, "--io-threads", WORKERS, "--pipeline-order", "shard",
                                    *SLOW_TIMERS, binary=options.server.resolve())
    servers.load(group.front, KEYS, 64)
    before = [member.thread_cpu_ns() for member in group.members]
    with ThreadPoolExecutor(len(group.members)) as threads:
        list(threads.map(lambda member: servers.generate(member, "--request", SET, "--clients", 50, "--pipeline", 16,
                                                         "--seconds", options.seconds), group.members))
    used = [sorted((member.thread_cpu_ns() - start).values())[-WORKERS:]
            for member, start in zip(group.members, before)]
    group.discard()
    return ", ".join(f"{max(times) * WORKERS / sum(times):.2f}" for times in used)


def table(options: argparse.Namespace) -> Iterator[str]:
    yield f"# Nodes\n\n{servers.machine()}.\n"
    if options.only in (None, "workers"):
        yield f"Busiest worker / mean, by node: {worker_balance(options)}.\n"
    if options.only == "workers":
        return
    yield "| nodes x shards | command | thousand/s | quota used | CPU µs | iterations | TCP segments |"
    yield "|---|---|" + "---:|" * 5
    records = []
    for layout in options.layout or LAYOUTS:
        with contextlib.ExitStack() as stack:
            group = start(layout, options.server.resolve())
            stack.callback(group.discard)
            for part in [options.only] if options.only else ["cost", "quota"]:
                for member in group.members if part == "quota" else []:
                    stack.enter_context(cpu_quota(member))
                for name in options.row or ROWS:
                    found = measure(group, ROWS[name], options.seconds, part == "quota")
                    records.append({"layout": layout, "command": name, **found})
                    yield table_row(records[-1])
    figures.save(options.out, "nodes", records)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", choices=["quota", "cost", "workers"])
    parser.add_argument("--layout", action="append", choices=LAYOUTS, help="nodes x shards; repeatable")
    parser.add_argument("--row", action="append", choices=ROWS, help="repeatable")
    parser.add_argument("--seconds", type=float, default=5, help="per row")
    parser.add_argument("--server", type=pathlib.Path, default=servers.CAPSTAN)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    with open(options.out / "nodes.md", "w", encoding="utf-8") as file:
        for line in table(options):
            print(line, flush=True)
            print(line, file=file)


if __name__ == "__main__":
    main()
