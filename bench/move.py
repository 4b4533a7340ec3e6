#!/usr/bin/env python3
"""Measures STRONG SET on three nodes, while a fourth one joins, and afterwards.

Targets: 0.7 x the earlier throughput, no pause above 200 ms, and about a quarter of the replicas moved.

Writes move.md and move.json into --out.
"""
import argparse
import concurrent.futures
import dataclasses
import json
import pathlib
import sys
import time
from collections.abc import Callable

import servers
from testbed.harness import wait_for

VALUE_BYTES = 64
TIMEOUT_S = 300


@dataclasses.dataclass
class Period:
    name: str
    seconds: float
    per_second: float
    longest_ms: float
    rates: list[float]  # of each second


def replicas(server: servers.Server) -> set[tuple[int, bytes]]:
    shards = server.command("CAPSTAN", "MAP")[-1]
    return {(number, node) for number, shard in enumerate(shards) for node in shard[shard.index(b"replicas") + 1]}


def load_during(name: str, server: servers.Server, keys: int, action: Callable[[], None]) -> Period:
    """Runs the load in slices of one second until the action ends. An error reply fails the run."""
    runs: list[dict[str, float]] = []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        acting = pool.submit(action)
        while not runs or not acting.done():
            runs.append(servers.generate(server, "--keys", keys, "--seconds", 1, "--seed", len(runs) + 1))
        acting.result()
    seconds = sum(run["seconds"] for run in runs)
    longest_ms = max(run["max_us"] for run in runs) / 1000
    return Period(name, seconds, sum(run["operations"] for run in runs) / seconds, longest_ms,
                  [run["operations"] / run["seconds"] for run in runs])


def measure(keys: int, shards: int) -> tuple[list[Period], float]:
    group = servers.capstan_cluster(3, "--shards", shards, "--pipeline-order", "shard")
    try:
        front = group.front
        servers.load(front, keys, VALUE_BYTES)
        placed = replicas(front)
        periods = [load_during("three nodes", front, keys, lambda: time.sleep(2.5))]
        seed = next(word for word in front.arguments if word.startswith("node n1 ")).removeprefix("node n1 ")
        lines = ["--cluster", f"me n4 cluster-port {servers.free_port()}", "--cluster", f"join {seed}"]
        joiner = servers.Server("capstan n4", servers.CAPSTAN, lines)
        group.members.append(joiner)

        def wait_for_moves() -> None:
            wait_for(lambda: not joiner.command("CAPSTAN", "MOVES"), "the moves end", TIMEOUT_S)

        periods.append(load_during("replicas move", front, keys, wait_for_moves))
        periods.append(load_during("four nodes", front, keys, lambda: time.sleep(2.5)))
        return periods, len(replicas(joiner) - placed) / len(placed)
    finally:
        group.discard()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--shards", type=int, default=12)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    periods, moved = measure(options.keys, options.shards)
    lines = ["# Adding a fourth node", "",
             f"{servers.machine()}. {options.keys:,} keys in {options.shards} shards; "
             f"{moved:.0%} of the replicas moved.", "",
             "| period | seconds | SET per second | ratio | longest command, ms |", "|---|---:|---:|---:|---:|"]
    lines += [f"| {each.name} | {each.seconds:.0f} | {each.per_second:,.0f} "
              f"| {each.per_second / periods[0].per_second:.2f} | {each.longest_ms:.0f} |" for each in periods]
    text = "\n".join(lines) + "\n"
    (options.out / "move.md").write_text(text)
    result = {"moved": moved, "periods": [dataclasses.asdict(each) for each in periods]}
    (options.out / "move.json").write_text(json.dumps(result, indent=1))
    print(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
