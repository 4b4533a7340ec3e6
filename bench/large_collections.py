"""With --collections, commands on collections and a script read and write data that are not in memory.
Each kind of data has --keys values (a million), in strings or in collections of 200 elements. Each node has 256 MiB
and default settings, so a single node does not sync for each write. Before each load, the nodes get a new copy of the
data and reboot. Then 50 clients without a pipeline use uniform keys at the leader. Meanwhile a bystander reads one
cached key there 200 times a second, and its latency counts from when a request was due.

Writes large-collections.md, and each node's log and its INFO after each load, into --out. The loads for --steps are:
"""
import argparse
import contextlib
import json
import os
import shutil
import sys
import zlib
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random
from typing import NamedTuple

import large_ratios
import servers
from large_servers import AMPLE_MIB, PORTS, LimitedServer, cluster_arguments, leader_of
from peers import Peer
from testbed.harness import wait_for
from testbed.machines.cloud_machines import Host, Machine, disk_gib_for, run
from testbed.resp import Closed, Connection

ELEMENTS = 200  # of each collection
BYSTANDER_RATE = 200
FILLERS = 4  # connections
COLUMNS = ("per second", "longest ms", "errors", "bystander p50 ms", "bystander p99 ms", "bystander max ms", "reads",
           "worker_disk_waits")
# The members of every sorted set. They compress to half, and capstan-bench can name them.
MEMBERS = ["".join(Random(n).choices([chr(c) for c in range(33, 127) if chr(c) not in ";<"], k=250)).ljust(500, "0")
           for n in range(ELEMENTS)]


class Load(NamedTuple):
    kind: str  # of the data
    request: str  # for capstan-bench; {field} and {member} are uniform among a collection's
    follows: str = ""  # the load whose caches it inherits, without a reboot


LOADS = {
    "hget": Load("hash", "HGET <key> {field}"),
    "hget-again": Load("hash", "HGET <key> {field}", follows="hget"),
    "hset": Load("hash", "HSET <key> {field} <value>"),
    "script": Load("string", "EVAL return(assert(redis.call('GET',ARGV[1]))) 0 <key>"),
    "lrange": Load("list", "LRANGE <key> 0 9"),
    "lpush": Load("list", "LPUSH <key> <value>"),
    "zrange": Load("zset", "ZRANGE <key> 0 9"),
    "zincrby": Load("zset", "ZINCRBY <key> 1 {member}"),
    "xrange": Load("stream", "XRANGE <key> - + COUNT 10"),
    "xadd": Load("stream", "XADD <key> * field <value>"),
}
HELP = str(__doc__) + "".join(
    f"\n  {name:12}{f'{load.follows} once more, without a reboot' if load.follows else load.request}"
    for name, load in LOADS.items())


def filling_commands(kind: str, number: int) -> list[tuple[object, ...]]:
    """Returns the commands that create one collection, or as many strings as it has elements."""
    random, key = Random(number), f"key:{number:012}"
    values = [random.randbytes(250).ljust(500) for _ in range(ELEMENTS)]
    if kind == "string":
        keys = (f"key:{n:012}" for n in range(number * ELEMENTS, (number + 1) * ELEMENTS))
        return [("MSET", *(word for pair in zip(keys, values) for word in pair))]
    if kind == "hash":
        return [("HSET", key, *(word for pair in enumerate(values) for word in pair))]
    if kind == "zset":
        return [("ZADD", key, *(word for pair in enumerate(MEMBERS) for word in pair))]
    if kind == "list":
        return [("RPUSH", key, *values)]
    return [("XADD", key, "*", "field", value) for value in values]


def add_collection(server: LimitedServer, kind: str, number: int) -> None:
    commands = filling_commands(kind, number)
    with Connection(server.port, timeout=servers.PATIENCE_S) as client:
        while commands:
            replies = client.pipeline(commands)
            for reply in replies:
                if reply.is_error and not reply.value.startswith(b"OVERLOADED"):
                    raise servers.ReplyError(reply.value.decode(errors="replace"))
            commands = [command for command, reply in zip(commands, replies) if reply.is_error]


def takes_writes(server: LimitedServer) -> bool:
    server.check_alive()
    try:
        return bool(server.command("SET", "bystander", 1) == b"OK")
    except (OSError, Closed, servers.ReplyError):
        return False


def boot(nodes: list[LimitedServer], memory_mib: int, throttled: bool) -> None:
    for node in nodes:
        node.machine.reboot()
        node.machine.throttle(throttled)
        node.machine.limit(memory_mib)
    for node in nodes:
        node.spawn()
    wait_for(lambda: all([takes_writes(node) for node in nodes]), "the nodes serve", servers.PATIENCE_S, 0.05)


def erase(nodes: list[LimitedServer]) -> None:
    """Leaves the nodes stopped, with unthrottled disks and without directories."""
    for node in nodes:
        node.machine.throttle(False)
        node.machine.kill()
        shutil.rmtree(node.directory, ignore_errors=True)


def fill(nodes: list[LimitedServer], peer: Peer, kind: str, values: int, kept: Path) -> None:
    """Loads the data with fast disks and ample memory, and copies the stopped nodes' directories to `kept`."""
    print(f"filling {kept}", file=sys.stderr)
    erase(nodes)
    for node in nodes:
        node.directory.mkdir()
    boot(nodes, AMPLE_MIB // len(nodes), throttled=False)
    leader, partial = leader_of(nodes), kept.with_name(kept.name + ".partial")
    with ThreadPoolExecutor(FILLERS) as pool:
        list(pool.map(lambda number: add_collection(leader, kind, number), range(values // ELEMENTS)))
    if peer is large_ratios.CAPSTAN:
        for node in nodes:
            wait_for(lambda: node.command("CONSISTENCY", "LOCAL", "DBSIZE") == leader.command("DBSIZE"),
                     "the replica has all keys", servers.PATIENCE_S, 0.1)
            node.command("SAVE")  # a stop would give up a long flush
    for node in nodes:
        node.stop()
    try:
        shutil.rmtree(partial, ignore_errors=True)
        for node in nodes:
            shutil.copytree(node.directory, partial / node.label)
        partial.rename(kept)
    finally:
        shutil.rmtree(partial, ignore_errors=True)


def prepare(nodes: list[LimitedServer], peer: Peer, kind: str, options: argparse.Namespace) -> None:
    """Starts the nodes with unchanged data, empty caches and throttled disks."""
    build = zlib.crc32(bytes(nodes[0].program.resolve()))  # one build may be unable to read the files of another
    kept = options.data / f"{options.keys}-{kind}-values-{len(nodes)}-nodes-{nodes[0].program.name}-{build:08x}"
    if not kept.exists():
        fill(nodes, peer, kind, options.keys, kept)
    erase(nodes)
    for node in nodes:
        run("cp", "-r", kept / node.label, node.directory)
    boot(nodes, options.memory_mib, throttled=True)


def run_beside_bystander(server: LimitedServer, load: Load, options: argparse.Namespace) -> list[dict[str, float]]:
    """Returns the summaries of the load and of the bystander."""
    requests = dict.fromkeys(load.request.format(field=n, member=member) for n, member in enumerate(MEMBERS))
    keys = options.keys if load.kind == "string" else options.keys // ELEMENTS
    server.command("GET", "bystander")
    bystander = servers.Process("bystander", [
        servers.CAPSTAN_BENCH.resolve(), "--port", server.port, "--json", "--request", "GET bystander", "--clients", 1,
        "--rate", BYSTANDER_RATE, "--pipeline", 1000, "--seconds", 1_000_000])
    try:
        wait_for(lambda: not bystander.is_running() or len(os.listdir(f"/proc/{bystander.pid}/task")) > 1,
                 "the bystander's thread starts", servers.PATIENCE_S)
        summary = server.saturate(keys, "--seconds", options.seconds,
                                  *(word for request in requests for word in ("--request", request)))
        if bystander.terminate(None) not in (0, 1):
            raise ConnectionError(f"the bystander has failed: {bystander.log()}")
        *errors, last = bystander.log().splitlines()
        sys.stderr.writelines(line + "\n" for line in errors)
        return [summary, json.loads(last)]
    finally:
        bystander.discard()


def cells(nodes: list[LimitedServer], load: Load, options: argparse.Namespace) -> list[str]:
    """Measures one load, in the order of COLUMNS. A server without `worker_disk_waits` gets an empty cell."""
    def counters() -> tuple[list[int], list[int]]:
        return ([node.machine.io()["reads"] for node in nodes],
                [int(text) for node in nodes if (text := node.info("worker_disk_waits")) != "?"])

    leader, before = leader_of(nodes), counters()
    summary, bystander = run_beside_bystander(leader, load, options)
    counted = [" / ".join(f"{end - start:,}" for start, end in zip(*pair)) for pair in zip(before, counters())]
    return [f"{summary['per_second']:,}", f"{summary['max_us'] / 1000:,.1f}",
            f"{sum(each['errors'] + each['lost'] for each in (summary, bystander)):,}",
            *(f"{bystander[name] / 1000:,.2f}" for name in ("p50_us", "p99_us", "max_us")), *counted]


def arguments_of(peer: Peer, label: str, options: argparse.Namespace) -> list[str]:
    if peer is not large_ratios.CAPSTAN:
        return large_ratios.peer_settings(peer, options.memory_mib, syncs=False)
    return cluster_arguments(label) if options.nodes > 1 else []


def measure_server(host: Host, peer: Peer, options: argparse.Namespace, show: Callable[[str], None]) -> None:
    program = options.server if peer is large_ratios.CAPSTAN else Path(peer.binary)
    prefix, labels = f"large-collections-{peer.name.replace(' ', '-')}", list(PORTS)[:options.nodes]
    with contextlib.ExitStack() as stack:
        machines = [stack.enter_context(Machine(host, servers.SCRATCH / label, options.memory_mib,
                                                options.disk_gib or disk_gib_for(options.keys))) for label in labels]
        nodes = [LimitedServer(machine, program, arguments_of(peer, label, options), PORTS[label],
                               options.out / f"{prefix}-{label}.log") for label, machine in zip(labels, machines)]
        for node in nodes:
            stack.callback(node.check_memory)
        show(f"\n{peer.name} ({program}): {options.memory_mib} MiB a node, {options.keys:,} values. "
             f"Counters are of {' / '.join(labels)}.\n")
        show(f"| step | leader | {' | '.join(COLUMNS)} |")
        show("|---|---|" + "---:|" * len(COLUMNS))
        for step in options.steps.split(","):
            if not LOADS[step].follows:
                prepare(nodes, peer, LOADS[step].kind, options)
            show(f"| {' | '.join([step, leader_of(nodes).label, *cells(nodes, LOADS[step], options)])} |")
            for node in nodes:
                (options.out / f"{prefix}-{step}-{node.label}.info").write_bytes(node.command("INFO", "ALL"))


def check_steps(steps: list[str]) -> None:
    if not set(steps) <= set(LOADS):
        raise ValueError(f"the steps of --collections are {', '.join(LOADS)}")
    for previous, step in zip(["", *steps], steps):
        if LOADS[step].follows and previous not in (LOADS[step].follows, step):
            raise ValueError(f"the step {step} must follow {LOADS[step].follows}")
