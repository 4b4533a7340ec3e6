#!/usr/bin/env python3
"""Measures STRONG requests across shards beside the same within one shard: three nodes, three shards and 50 clients.

All clients use the node that leads the first shard. Hash tags place the keys: {b} in the first shard, {c} in the
second. With --before, MGET is compared with that capstan-server, which should be one without transactions.

Targets: 0.35 x for two SETs, 0.25 x for the queue, and 0.6 x the MGET that is not atomic.

Writes transactions.md into --out.
"""
import argparse
import pathlib
import sys

import figures
import servers

KEYS = 100_000
VALUE_BYTES = 64
TWO_SETS = "MULTI; SET {b}<key> <value>; SET {%s}<key> <value>; EXEC"
QUEUE = "MULTI; SADD {b}queues q; LPUSH {%s}queue:q <value>; EXEC"
MGET = "MGET" + " <key>" * 10


def measure(binary: pathlib.Path, requests: list[str], seconds: float) -> dict[str, dict[str, float]]:
    group = servers.capstan_cluster(3, "--shards", 3, binary=binary)
    try:
        servers.load(group.front, KEYS, VALUE_BYTES)
        options = ["--keys", KEYS, "--value-size", VALUE_BYTES, "--seconds", seconds]
        return {request: servers.generate(group.front, "--request", request, *options) for request in requests}
    finally:
        group.discard()


def row(name: str, across: dict[str, float], baseline: dict[str, float] | None) -> str:
    rate = across["per_second"]
    comparison = f"{baseline['per_second']:,.0f} | {rate / baseline['per_second']:.2f}" if baseline else " | "
    return f"| {name} | {rate:,.0f} | {across['p99_us'] / 1000:.1f} | {comparison} |"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=5, help="per row")
    parser.add_argument("--before", type=pathlib.Path)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    requests = [MGET, TWO_SETS % "b", TWO_SETS % "c", QUEUE % "b", QUEUE % "c"]
    found = measure(servers.CAPSTAN, requests, options.seconds)
    before = measure(options.before.resolve(), [MGET], options.seconds) if options.before else {}
    rows = [("MULTI of two SETs", found[TWO_SETS % "c"], found[TWO_SETS % "b"]),
            ("MULTI of SADD and LPUSH on two hot keys", found[QUEUE % "c"], found[QUEUE % "b"]),
            ("MGET of 10 keys", found[MGET], before.get(MGET))]
    figures.save(options.out, "transactions",
                 [{"request": name, "across": across, "baseline": baseline} for name, across, baseline in rows])
    text = "\n".join([
        "# Transactions across shards", "", f"{servers.machine()}.", "",
        "| request | per second | p99 ms | baseline per second | ratio |", "|---|---:|---:|---:|---:|",
        *(row(*each) for each in rows), ""])
    (options.out / "transactions.md").write_text(text)
    print(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
