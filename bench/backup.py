#!/usr/bin/env python3
"""Backups of one node: the clients' throughput meanwhile, and the time and memory of capstan-admin.

Writes backup.md into --out.
"""
import argparse
import os
import pathlib
import statistics
import sys
import time

import redis_benchmark
import servers

ADMIN = pathlib.Path(servers.CAPSTAN).with_name("capstan-admin")


def timed_row(name: str, *arguments: object) -> str:
    start = time.monotonic()
    tool = servers.Process(name, [ADMIN, *arguments])
    _, status, usage = os.wait4(tool.pid, 0)
    if status != 0:
        sys.exit((tool.directory / "server.log").read_text())
    return f"| {name} | {time.monotonic() - start:.1f} | {usage.ru_maxrss / 1024:.0f} |"


def throughput_row(server: servers.Server, backup: list[object], test: str, pipeline: int, keys: int) -> str:
    requests = redis_benchmark.requests_for([server], ("-t", test), pipeline, 0.6)
    alone, during = [], []
    for _ in range(3):
        alone.append(redis_benchmark.run(server, ("-t", test), pipeline, requests, keys)["rps"] / 1000)
        tool = servers.Process("backup", [ADMIN, *backup])
        servers.wait_until(lambda: int(server.info("feed_subscribers")), 30, "the backup starts")
        during.append(redis_benchmark.run(server, ("-t", test), pipeline, requests, keys)["rps"] / 1000)
        if tool.process.poll() is not None:
            sys.exit("the backup ended during the measurement: use more --keys")
        tool.stop()
    before, after = statistics.median(alone), statistics.median(during)
    return f"| {test.upper()}, pipeline {pipeline} | {before:.0f} | {after:.0f} | {after / before:.2f} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    server = servers.capstan("everysec", "--io-threads", "1")
    servers.load(server, options.keys, 64)
    address, place = f"127.0.0.1:{server.port}", servers.SCRATCH / "backups"
    backup: list[object] = ["backup", "--from", address, "--to", place]
    lines = [f"{servers.machine()}; {options.keys:,} keys.", "", "| | seconds | peak MiB |", "|---|---:|---:|"]
    lines.append(timed_row("backup --load-percent 100", *backup, "--load-percent", 100))
    lines.append(timed_row("restore", "restore", "--from", place, "--to", address, "--replace"))
    lines += ["", "| thousand/s | alone | during a backup | ratio |", "|---|---:|---:|---:|"]
    for test in ("get", "set"):
        lines += [throughput_row(server, backup, test, pipeline, options.keys) for pipeline in (1, 16)]
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "backup.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
