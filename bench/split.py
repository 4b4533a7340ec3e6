#!/usr/bin/env python3
"""Measures STRONG SET on three nodes before, during and after a split of their only shard.

Two more clients each set one key, in the range that moves and in the range that stays, to find the longest pause.
Memory is the largest growth of a node's anonymous RSS.

Targets: 15 s per million keys, no 5 s below half of the eventual throughput, and no pause over 250 ms.

Writes split.md into --out.
"""
import argparse
import concurrent.futures
import pathlib
import socket
import statistics
import sys
import threading
import time

import figures
import move
import servers
from testbed.harness import wait_for

TIMEOUT_S = 1200
REPORT_S = 30
MOVING_KEY = "a"  # slot 15495
STAYING_KEY = "b"  # slot 3300


def longest_pause_ms(server: servers.Server, key: str, stop: threading.Event) -> float:
    longest = 0.0
    with socket.create_connection(("127.0.0.1", server.port)) as connection, connection.makefile("rb") as replies:
        while not stop.wait(0.002):
            began = time.monotonic()
            connection.sendall(f"SET {key} 1\r\n".encode())
            if (reply := replies.readline()) != b"+OK\r\n":
                raise RuntimeError(f"SET {key} answered {reply!r}")
            longest = max(longest, time.monotonic() - began)
    return longest * 1000


def memory_growth(group: servers.Group, stop: threading.Event) -> int:
    before = [(member, member.memory()[1]) for member in group.members]
    growth = 0
    next_report = time.monotonic() + REPORT_S
    while not stop.wait(0.05):
        growth = max(growth, *(member.memory()[1] - earlier for member, earlier in before))
        if time.monotonic() > next_report:
            next_report += REPORT_S
            print(f"memory has grown by {growth / 1e6:.0f} MB at most", file=sys.stderr)
    return growth


def split(server: servers.Server) -> None:
    server.command("CAPSTAN", "SPLIT", 0)
    wait_for(lambda: not server.command("CAPSTAN", "MOVES"), "the split ends", TIMEOUT_S, 0.1)


def wait_until_compacted(group: servers.Group) -> None:
    wait_for(lambda: all(member.log().count(": compacted ") >= 2 for member in group.members), "compactions",
             TIMEOUT_S, 0.5)


def measure(keys: int) -> list[figures.Record]:
    group = servers.capstan_cluster(3)
    try:
        front = group.front
        servers.load(front, keys, move.VALUE_BYTES)
        rows = []
        rates: list[float] = []
        for name, action in [("one shard", lambda: time.sleep(4.5)), ("split", lambda: split(front)),
                             ("compaction", lambda: wait_until_compacted(group)),
                             ("two shards", lambda: time.sleep(9.5))]:
            stop = threading.Event()
            with concurrent.futures.ThreadPoolExecutor() as pool:
                moving = pool.submit(longest_pause_ms, front, MOVING_KEY, stop)
                staying = pool.submit(longest_pause_ms, front, STAYING_KEY, stop)
                growth = pool.submit(memory_growth, group, stop)
                try:
                    period = move.load_during(name, front, keys, action)
                finally:
                    stop.set()
            rates += period.rates
            worst = min(statistics.mean(rates[:len(rates) - back][-5:]) for back in range(len(period.rates)))
            rows.append({"period": name, "seconds": period.seconds, "per_second": period.per_second,
                         "worst_per_second": worst, "moving_ms": moving.result(), "staying_ms": staying.result(),
                         "growth_bytes": growth.result()})
        return rows
    finally:
        group.discard()


def table_row(found: figures.Record) -> str:
    return (f"| {found['period']} | {found['seconds']:.0f} | {found['per_second']:,.0f} "
            f"| {found['worst_per_second']:,.0f} | {found['moving_ms']:.0f} | {found['staying_ms']:.0f} "
            f"| {found['growth_bytes'] / 1e6:.0f} |")


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    records = measure(options.keys)
    figures.save(options.out, "split", records)
    lines = ["# Splitting a shard", "", f"{servers.machine()}. {options.keys:,} keys.", "",
             "| period | seconds | SET per second | worst 5 s | moving range, ms | other range, ms | memory, MB |",
             "|---|---:|---:|---:|---:|---:|---:|", *map(table_row, records)]
    text = "\n".join(lines) + "\n"
    (options.out / "split.md").write_text(text)
    print(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
