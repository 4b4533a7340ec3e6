#!/usr/bin/env python3
"""Takes one large shard through the operations of its life, on this machine's own disk. Needs root.

Values have 500 bytes and compress to half. Each node has a memory limit that covers its page cache. Except while the
keys are loaded or restored, a steady STRONG load runs at the leader: 20 % writes, and Zipfian keys. After each step
the number of keys must be unchanged. The disk needs room for twice the data files, and for the backup.

Run it at two sizes to see whether a step grows faster than the data. Writes shard-size.md into --out.
"""
import argparse
import contextlib
import json
import pathlib
import shutil
import sys
import time
from collections.abc import Callable, Iterator

import figures
import servers
from large_servers import BYTES_PER_SET, VALUES
from testbed.cluster import fields
from testbed.harness import wait_for
from testbed.machines.memory_limit import MemoryLimit

PATIENCE_S = 7200
BACKUP = servers.SCRATCH / "backup"
DAMAGED_KEYS = 100


class Shard:
    """The nodes that hold it, and the summaries of the current step's loads."""

    def __init__(self, options: argparse.Namespace) -> None:
        self.options, self.keys = options, int(options.gigabytes * 1e9) // BYTES_PER_SET
        self.loads: list[figures.Record] = []
        self.seed = 1
        self.nodes = self.start_empty()

    def start_empty(self) -> list[servers.Server]:
        arguments = ("--enable-debug-command", "local")
        if self.options.nodes == 1:
            return [servers.capstan("everysec", *arguments, limit=self.new_limit())]
        group = servers.start_cluster(self.options.nodes, *arguments, new_limit=self.new_limit)
        group.front.command("FLUSHALL")  # the key of the first write
        return list(group.members)

    def new_limit(self) -> MemoryLimit:
        limit: MemoryLimit = servers.limited_to(int(self.options.memory_gib * (1 << 30)))
        return limit

    def leader(self) -> servers.Server:
        if len(self.nodes) == 1:
            return self.nodes[0]
        port = servers.leaders_of(servers.Group("", self.nodes))[0]
        return next(node for node in self.nodes if node.port == port)

    def follower(self) -> servers.Server:
        return next(node for node in self.nodes if node is not self.leader())

    def wait_until_serving(self) -> None:
        def serves(node: servers.Server) -> bool:
            node.check_alive()
            with contextlib.suppress(servers.ReplyError):
                return bool(node.command("SET", key_name(0), "x") == b"OK")
            return False

        wait_for(lambda: all(map(serves, self.nodes)), "the nodes serve", PATIENCE_S, 0.1)

    @contextlib.contextmanager
    def steady_load(self) -> Iterator[None]:
        self.seed += 1
        tool = servers.Process("load", [
            servers.CAPSTAN_BENCH.resolve(), "--port", self.leader().port, "--json", *VALUES, "--seed", self.seed,
            "--rate", self.options.rate, "--clients", 16, "--pipeline", 1000, "--workload", "mixed",
            "--get-percent", 80, "--zipfian", "--keys", self.keys, "--seconds", 1_000_000])
        try:
            wait_for(lambda: not tool.is_running() or len(tool.thread_cpu_ns()) > 1, "the load starts", PATIENCE_S)
            yield
            if tool.terminate(None) not in (0, 1):
                sys.exit(f"capstan-bench has failed: {tool.log()}")
            *errors, summary = tool.log().splitlines()
            sys.stderr.writelines(line + "\n" for line in errors)
            self.loads.append(json.loads(summary))
        finally:
            tool.discard()

    def on_every_node(self, *command: str) -> None:
        for node in self.nodes:
            node.command(*command, timeout=PATIENCE_S)


def key_name(number: int) -> str:
    return f"key:{number:012d}"


def admin(*arguments: object) -> None:
    servers.run([servers.BIN / "capstan-admin", *arguments])


# A step's docstring is its help.

def load(shard: Shard) -> None:
    """sets every key once, in the order of the slots unless --scattered, as fast as the nodes take them"""
    order = [] if shard.options.scattered else ["--by-slot"]
    shard.loads.append(
        servers.generate(shard.leader(), *VALUES, "--keys", shard.keys, "--pipeline", 16, "--load", *order))


def steady(shard: Shard) -> None:
    """the steady load alone"""
    with shard.steady_load():
        time.sleep(shard.options.seconds)


def crash(shard: Shard) -> None:
    """all nodes are killed, and start again until they take a write"""
    for node in shard.nodes:
        node.kill()
    for node in shard.nodes:
        node.start()
    shard.wait_until_serving()


def flush(shard: Shard) -> None:
    """SAVE at one node after the other"""
    with shard.steady_load():
        shard.on_every_node("SAVE")


def compaction(shard: Shard) -> None:
    """CAPSTAN COMPACT at one node after the other"""
    with shard.steady_load():
        shard.on_every_node("CAPSTAN", "COMPACT")


def repair(shard: Shard) -> None:
    """a follower loses 100 keys, and CAPSTAN REPAIR brings them back"""
    follower = shard.follower()
    names = [key_name(shard.keys * number // DAMAGED_KEYS) for number in range(DAMAGED_KEYS)]
    with shard.steady_load():
        for name in names:
            follower.command("DEBUG", "DIVERGE", name)
        found = fields(shard.leader().command("CAPSTAN", "REPAIR", timeout=PATIENCE_S))
        if follower.command("CONSISTENCY", "LOCAL", "EXISTS", *names) != len(names):
            sys.exit(f"the repair has left keys out: {found}")


def replacement(shard: Shard) -> None:
    """a follower loses its disk, and gets a state transfer"""
    follower = shard.follower()
    with shard.steady_load():
        follower.discard()
        follower.start()
        wait_for(lambda: follower.info("state_transfers") == "1", "the transfer ends", PATIENCE_S, 0.2)


def backup(shard: Shard) -> None:
    """a whole backup with default options"""
    with shard.steady_load():
        admin("backup", "--to", BACKUP, "--from", f"127.0.0.1:{shard.leader().port}")


def restore(shard: Shard) -> None:
    """restores that backup into new nodes, and deletes it"""
    for node in shard.nodes:
        node.discard()
    shard.nodes = shard.start_empty()
    admin("restore", "--from", BACKUP, "--to", f"127.0.0.1:{shard.leader().port}")
    shutil.rmtree(BACKUP)


def split(shard: Shard) -> None:
    """CAPSTAN SPLIT, until the source has erased the keys that have moved"""
    leader = shard.leader()
    with shard.steady_load():
        leader.command("CAPSTAN", "SPLIT", 0)
        wait_for(lambda: not leader.command("CAPSTAN", "MOVES"), "the split ends", PATIENCE_S, 0.2)


STEPS: dict[str, Callable[[Shard], None]] = {
    step.__name__: step
    for step in (load, steady, crash, flush, compaction, repair, replacement, backup, restore, split)}
CLUSTER_STEPS = ("repair", "replacement")


def measure(shard: Shard, step: str) -> figures.Record:
    shard.loads, began = [], time.monotonic()
    STEPS[step](shard)
    seconds = time.monotonic() - began
    if (keys := shard.leader().command("DBSIZE")) != shard.keys:
        sys.exit(f"after the step {step} there are {keys:,} keys instead of {shard.keys:,}")
    return {"step": step, "seconds": seconds, "load": shard.loads[0] if shard.loads else None,
            "disk_bytes": max(node.disk_bytes() for node in shard.nodes)}


def table_row(found: figures.Record) -> str:
    summary = found["load"]
    cells = ([f"{summary['p99_us'] / 1000:,.1f}", f"{summary['max_us'] / 1000:,.0f}",
              f"{summary['errors'] + summary['lost']:,}"] if summary else [""] * 3)
    return f"| {found['step']} | {found['seconds']:,.1f} | {' | '.join(cells)} | {found['disk_bytes'] / 1e9:.1f} |"


def table(options: argparse.Namespace) -> Iterator[str]:
    shard = Shard(options)
    yield (f"# One large shard\n\n{servers.machine()}. Nodes: {options.nodes}, each with {options.memory_gib:g} GiB of "
           f"memory and {options.gigabytes:g} GB in {shard.keys:,} keys.\n")
    yield "| step | seconds | p99 ms | longest ms | errors | GB on a node's disk |"
    yield "|---|" + "---:|" * 5
    records = []
    for step in STEPS:
        if step in options.skip or (step in CLUSTER_STEPS and options.nodes == 1):
            continue
        try:
            records.append(measure(shard, step))
        finally:
            for number, node in enumerate(shard.nodes, 1):
                (options.out / f"shard-size-{step}-{number}.log").write_text(node.log())
        figures.save(options.out, "shard-size", records)
        yield table_row(records[-1])


def main() -> None:
    epilog = "steps:\n" + "\n".join(f"  {name:13}{step.__doc__}" for name, step in STEPS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=epilog,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--nodes", type=int, choices=(1, 3), default=3)
    parser.add_argument("--gigabytes", type=float, default=1, help="of keys and values, before compression")
    parser.add_argument("--memory-gib", type=float, default=4, help="of each node")
    parser.add_argument("--rate", type=int, default=2000, help="of the steady load, in requests a second")
    parser.add_argument("--seconds", type=float, default=30, help="of the step `steady`")
    parser.add_argument("--scattered", action="store_true",
                        help="load as an application would, which is limited by the disk's random writes")
    parser.add_argument("--skip", action="append", default=[], choices=list(STEPS)[1:], help="a step; repeatable")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    if "backup" in options.skip and "restore" not in options.skip:
        parser.error("the step restore needs the step backup")
    options.out.mkdir(parents=True, exist_ok=True)
    with open(options.out / "shard-size.md", "w", encoding="utf-8") as file:
        for line in table(options):
            print(line, flush=True)
            print(line, file=file, flush=True)


if __name__ == "__main__":
    main()
