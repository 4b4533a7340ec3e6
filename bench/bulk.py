#!/usr/bin/env python3
"""How long other clients wait during RENAME, COPY and similar commands on one large collection.

A client on every node sends STRONG SETs and GETs of another key of the same shard. Writes bulk.md into --out.
"""
import argparse
import concurrent.futures
import pathlib
import socket
import threading
import time
from typing import Any

import servers
from testbed.harness import wait_for

Command = tuple[Any, ...]
PATIENT = ("--strong-timeout", "120000")


def cases(members: int) -> list[tuple[str, Command, Command, int]]:
    """The name, the command, a command that counts its result, and that count."""
    return [
        ("RENAME, sorted set", ("RENAME", "zset", "renamed"), ("ZCARD", "renamed"), members),
        ("COPY, sorted set", ("COPY", "renamed", "copy"), ("ZCARD", "copy"), members),
        ("SUNIONSTORE", ("SUNIONSTORE", "union", "set", "missing"), ("SCARD", "union"), members),
        ("ZREMRANGEBYRANK, half", ("ZREMRANGEBYRANK", "copy", members // 2, -1), ("ZCARD", "copy"), members // 2),
    ]


def load(server: servers.Server, members: int) -> None:
    for start in range(0, members, 5000):
        numbers = range(start, min(start + 5000, members))
        server.command("ZADD", "zset", *(word for n in numbers for word in (n, f"member:{n}")))
        server.command("SADD", "set", *(f"member:{n}" for n in numbers))


def probe(server: servers.Server, done: threading.Event) -> tuple[list[float], int]:
    """Returns the latencies, and the peak growth of the node's anonymous memory."""
    latencies: list[float] = []
    before = peak = server.memory()[1]
    with socket.create_connection(("127.0.0.1", server.port)) as connection, connection.makefile("rb") as replies:
        while not latencies or not done.wait(0.002):
            for request, expected in ((b"SET other 1\r\n", b"+OK\r\n"), (b"GET absent\r\n", b"$-1\r\n")):
                sent = time.monotonic()
                connection.sendall(request)
                if (reply := replies.readline()) != expected:
                    raise RuntimeError(f"{server.label} answered {reply!r}")
                latencies.append(time.monotonic() - sent)
            peak = max(peak, server.memory()[1])
    return latencies, peak - before


def leader_changes(group: servers.Group) -> int:
    return group.front.log().count(": led by ")


def measure(group: servers.Group, name: str, command: Command, count: Command, expected: int) -> str:
    done = threading.Event()
    changes, cpu_s = leader_changes(group), group.front.cpu_s()
    with concurrent.futures.ThreadPoolExecutor(len(group.members)) as pool:
        probes = [pool.submit(probe, member, done) for member in group.members]
        try:
            began = time.monotonic()
            group.front.command(*command)
            replied = time.monotonic() - began
            for member in group.members:
                wait_for(lambda: member.command("CONSISTENCY", "LOCAL", *count) == expected, name, 120)
            readable = time.monotonic() - began
        finally:
            done.set()
    waits = sorted(latency * 1000 for each in probes for latency in each.result()[0])
    growth = max(each.result()[1] for each in probes) / servers.MIB
    return (f"| {len(group.members)} | {name} | {replied:.2f} | {readable:.2f} | {waits[len(waits) * 99 // 100]:.1f} | "
            f"{waits[-1]:.1f} | {group.front.cpu_s() - cpu_s:.2f} | {growth:.0f} | {leader_changes(group) - changes} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--members", type=int, default=1_000_000)
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--server", type=pathlib.Path, default=servers.CAPSTAN, help="the capstan-server to measure")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    binary = options.server.resolve()
    lines = [f"{servers.machine()}; {options.members:,} members.", "",
             "| nodes | command | reply, s | key readable, s | others' p99, ms | others' max, ms | leader's CPU, s | "
             "memory growth, MiB | elections |", "|---:|---|" + "---:|" * 7]
    for nodes in options.nodes:
        if nodes == 1:
            group = servers.Group("capstan", [servers.Server("capstan", binary, PATIENT)])
        else:
            group = servers.capstan_cluster(nodes, *PATIENT, binary=binary)
        load(group.front, options.members)
        lines += [measure(group, *case) for case in cases(options.members)]
        group.discard()
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "bulk.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
