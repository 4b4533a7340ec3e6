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

import figures
import redis_benchmark
import servers
from testbed.harness import wait_for

ADMIN = pathlib.Path(servers.CAPSTAN).with_name("capstan-admin")


def timed(name: str, *arguments: object) -> figures.Record:
    start = time.monotonic()
    tool = servers.Process(name, [ADMIN, *arguments])
    _, status, usage = os.wait4(tool.pid, 0)
    if status != 0:
        sys.exit(tool.log())
    return {"task": name, "seconds": time.monotonic() - start, "peak_mib": usage.ru_maxrss / 1024}


def throughput(server: servers.Server, backup: list[object], test: str, pipeline: int, keys: int) -> figures.Record:
    requests = redis_benchmark.requests_for([server], ("-t", test), pipeline, 0.6)
    alone, during = [], []
    for _ in range(3):
        alone.append(redis_benchmark.run(server, ("-t", test), pipeline, requests, keys)["rps"])
        tool = servers.Process("backup", [ADMIN, *backup])
        wait_for(lambda: int(server.info("feed_subscribers")), "the backup starts", 30)
        during.append(redis_benchmark.run(server, ("-t", test), pipeline, requests, keys)["rps"])
        if not tool.is_running():
            sys.exit("the backup ended during the measurement: use more --keys")
        tool.stop()
    return {"command": test.upper(), "pipeline": pipeline, "alone": statistics.median(alone),
            "during": statistics.median(during)}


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


def backup_lines(server: servers.Server, address: str, options: argparse.Namespace) -> list[str]:
    place = servers.SCRATCH / "backups"
    backup: list[object] = ["backup", "--from", address, "--to", place]
    tasks = [timed("backup --load-percent 100", *backup, "--load-percent", 100),
             timed("restore", "restore", "--from", place, "--to", address, "--replace")]
    loads = [throughput(server, backup, test, pipeline, options.keys)
             for test in ("get", "set") for pipeline in (1, 16)]
    figures.save(options.out, "backup", tasks + loads)
    return ["| | seconds | peak MiB |", "|---|---:|---:|",
            *(f"| {task['task']} | {task['seconds']:.1f} | {task['peak_mib']:.0f} |" for task in tasks),
            "", "| thousand/s | alone | during a backup | ratio |", "|---|---:|---:|---:|",
            *(f"| {load['command']}, pipeline {load['pipeline']} | {load['alone'] / 1000:.0f} "
              f"| {load['during'] / 1000:.0f} | {load['during'] / load['alone']:.2f} |" for load in loads)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--feed", action="store_true", help="measure the cost of the change feed instead")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    server = servers.capstan("everysec", "--io-threads", "1")
    servers.load(server, options.keys, 64)
    address = f"127.0.0.1:{server.port}"
    lines = [f"{servers.machine()}; {options.keys:,} keys.", ""]
    if options.feed:
        lines += ["| thousand/s | alone | with the feed | ratio |", "|---|---:|---:|---:|"]
        lines += [row for pipeline in (1, 16) for row in feed_rows(server, address, pipeline, options.keys)]
    else:
        lines += backup_lines(server, address, options)
    (options.out / "backup.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
