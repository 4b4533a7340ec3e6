#!/usr/bin/env python3
"""Streams on one node: capstan-server beside redis-server, both with appendfsync everysec.

Measures XADD and XREADGROUP with 50 clients, and the memory of one long stream. Writes streams.md into --out.
"""
import argparse
import pathlib
import sys
from typing import Any

import peers
import redis_benchmark
import servers

ADD = ("XADD", "s", "*", "sensor", "__rand_int__", "temperature", "19.8")
# The command, and how many entries it consumes.
TESTS: dict[str, tuple[tuple[str, ...], int]] = {
    "XADD": (ADD, 0),
    "XADD MAXLEN ~ 1000": ((*ADD[:2], "MAXLEN", "~", "1000", *ADD[2:]), 0),
    "XREADGROUP COUNT 1": (("XREADGROUP", "GROUP", "g", "c", "COUNT", "1", "STREAMS", "s", ">"), 1),
    "XREADGROUP COUNT 10": (("XREADGROUP", "GROUP", "g", "c", "COUNT", "10", "STREAMS", "s", ">"), 10),
}


def run_checked(server: servers.Server, command: tuple[str, ...], pipeline: int, requests: int) -> dict[str, Any]:
    result: dict[str, Any] = redis_benchmark.run(server, command, pipeline, requests)
    if result["errors"]:
        sys.exit(f"{server.label}: {result['errors']}")
    return result


def row(name: str, redis: float, capstan: float) -> str:
    return f"| {name} | {redis:.2f} | {capstan:.2f} | {capstan / redis:.2f} |"


def memory_rows(contestants: list[servers.Server], entries: int) -> list[str]:
    usage, growth = [], []
    for server in contestants:
        before = server.memory()[1]
        run_checked(server, ADD, 16, entries)
        usage.append(server.command("MEMORY", "USAGE", "s", "SAMPLES", 0) / servers.MIB)
        growth.append((server.memory()[1] - before) / servers.MIB)
    name = f"{entries:,} entries"
    return [row(f"{name}: MEMORY USAGE, MiB", *usage), row(f"{name}: growth of anonymous RSS, MiB", *growth)]


def speed_rows(contestants: list[servers.Server], test: str, pipeline: int, options: argparse.Namespace) -> list[str]:
    command, consumed = TESTS[test]
    requests = options.requests * (4 if pipeline > 1 else 1) // (4 if consumed > 1 else 1)

    def run(server: servers.Server) -> dict[str, Any]:
        server.command("FLUSHALL")
        if consumed:
            run_checked(server, ADD, 16, consumed * (requests + pipeline * redis_benchmark.CLIENTS))
            server.command("XGROUP", "CREATE", "s", "g", 0)
        return run_checked(server, command, pipeline, requests)

    redis, capstan = redis_benchmark.alternate(contestants, options.rounds, run).values()
    name = f"{test}, pipeline {pipeline}"
    return [
        row(f"{name}: thousand/s", redis["rps"] / 1000, capstan["rps"] / 1000),
        row(f"{name}: CPU µs", redis["cpu_us"], capstan["cpu_us"]),
    ]


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("-n", "--requests", type=int, default=25_000, help="per round without pipelining")
    parser.add_argument("--entries", type=int, default=1_000_000, help="of the stream whose memory is measured")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    return peers.parse_args(parser)


def main(options: argparse.Namespace) -> None:
    contestants = [servers.redis(options.peer, "everysec"), servers.capstan("everysec", "--io-threads", "1")]
    lines = [f"{servers.machine()}; medians of {options.rounds} rounds.", ""]
    lines += [f"| | {options.peer.name} | Capstan | ratio |", "|---|---:|---:|---:|"]
    lines += memory_rows(contestants, options.entries)
    for test in TESTS:
        for pipeline in (1, 16):
            lines += speed_rows(contestants, test, pipeline, options)
    for server in contestants:
        server.discard()
    (options.out / "streams.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))


if __name__ == "__main__":
    peers.run_each(main, parse())
