#!/usr/bin/env python3
"""Backups of one node: the clients' throughput meanwhile, and the time and memory of capstan-admin.

Writes backup.md into --out.
"""
import argparse
import os
import pathlib
import statistics
import subprocess
import sys
import time

import redis_benchmark
import servers
from testbed.harness import wait_for

ADMIN = pathlib.Path(servers.CAPSTAN).with_name("capstan-admin")


def timed_row(name: str, *arguments: object) -> str:
    start = time.monotonic()
    tool = servers.Process(name, [ADMIN, *arguments])
    _, status, usage = os.wait4(tool.pid, 0)
    if status != 0:
        sys.exit(tool.log())
    return f"| {name} | {time.monotonic() - start:.1f} | {usage.ru_maxrss / 1024:.0f} |"


def throughput_row(server: servers.Server, backup: list[object], test: str, pipeline: int, keys: int) -> str:
    requests = redis_benchmark.requests_for([server], ("-t", test), pipeline, 0.6)
    alone, during = [], []
    for _ in range(3):
        alone.append(redis_benchmark.run(server, ("-t", test), pipeline, requests, keys)["rps"] / 1000)
        tool = servers.Process("backup", [ADMIN, *backup])
        wait_for(lambda: int(server.info("feed_subscribers")), "the backup starts", 30)
        during.append(redis_benchmark.run(server, ("-t", test), pipeline, requests, keys)["rps"] / 1000)
        if not tool.is_running():
            sys.exit("the backup ended during the measurement: use more --keys")
        tool.stop()
    before, after = statistics.median(alone), statistics.median(during)
    return f"| {test.upper()}, pipeline {pipeline} | {before:.0f} | {after:.0f} | {after / before:.2f} |"


def feed_rows(server: servers.Server, address: str, pipeline: int, keys: int) -> list[str]:
    """SET without a subscriber, with one that is not reading, and with an archiver on the same machine."""
    def rate() -> float:
        return float(redis_benchmark.run(server, ("-t", "set"), pipeline, requests, keys)["rps"]) / 1000

    def admin(*arguments: object) -> None:
        subprocess.run([ADMIN, *map(str, arguments), "--from", address], check=True, capture_output=True)

    requests = redis_benchmark.requests_for([server], ("-t", "set"), pipeline, 2)
    alone, subscribed, archived = [], [], []
    for turn in range(5):
        alone.append(rate())
        admin("changes")
        subscribed.append(rate())
        admin("changes", "--stop")
        place = servers.SCRATCH / f"archive-{pipeline}-{turn}"
        tool = servers.Process("archive", [ADMIN, "archive", "--from", address, "--to", place, "--load-percent", 100])
        wait_for(lambda: any(place.glob("*.manifest")), "the first backup ends", 120)
        archived.append(rate())
        tool.stop()
        admin("archive", "--stop")
    before = statistics.median(alone)
    cases = {"a subscriber": statistics.median(subscribed), "an archiver": statistics.median(archived)}
    return [f"| SET, pipeline {pipeline}, {name} | {before:.0f} | {after:.0f} | {after / before:.2f} |"
            for name, after in cases.items()]


def backup_lines(server: servers.Server, address: str, keys: int) -> list[str]:
    place = servers.SCRATCH / "backups"
    backup: list[object] = ["backup", "--from", address, "--to", place]
    lines = ["| | seconds | peak MiB |", "|---|---:|---:|"]
    lines.append(timed_row("backup --load-percent 100", *backup, "--load-percent", 100))
    lines.append(timed_row("restore", "restore", "--from", place, "--to", address, "--replace"))
    lines += ["", "| thousand/s | alone | during a backup | ratio |", "|---|---:|---:|---:|"]
    for test in ("get", "set"):
        lines += [throughput_row(server, backup, test, pipeline, keys) for pipeline in (1, 16)]
    return lines


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--feed", action="store_true", help="measure the cost of the change feed instead")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    server = servers.capstan("everysec", "--io-threads", "1")
    servers.load(server, options.keys, 64)
    address = f"127.0.0.1:{server.port}"
    lines = [f"{servers.machine()}; {options.keys:,} keys.", ""]
    if options.feed:
        lines += ["| thousand/s | alone | with the feed | ratio |", "|---|---:|---:|---:|"]
        lines += [row for pipeline in (1, 16) for row in feed_rows(server, address, pipeline, options.keys)]
    else:
        lines += backup_lines(server, address, options.keys)
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "backup.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
