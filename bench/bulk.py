#!/usr/bin/env python3
"""How long other clients wait during RENAME, COPY and similar commands on one large collection.

A client on every node sends STRONG SETs and GETs of another key of the same shard. With --shards 3, the sources
are in another shard than the destinations and that key. Writes bulk.md into --out.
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
from testbed.resp import Connection

Command = tuple[Any, ...]
PATIENT = ("--strong-timeout", "120000", "--script-time-limit", "60000")
FILL = "for i = 1, ARGV[1] do redis.call('SADD', KEYS[1], 'member:' .. i) end"


def cases(members: int) -> list[tuple[str, list[Command], Command, int]]:
    """The name, the commands, a command that counts their result, and that count."""
    half = members // 2
    return [
        ("RENAME, sorted set", [("RENAME", "{a}zset", "{b}renamed")], ("ZCARD", "{b}renamed"), members),
        ("COPY, sorted set", [("COPY", "{b}renamed", "{b}copy")], ("ZCARD", "{b}copy"), members),
        ("SUNIONSTORE", [("SUNIONSTORE", "{b}union", "{a}set", "missing")], ("SCARD", "{b}union"), members),
        ("LOCAL SUNIONSTORE", [("CONSISTENCY", "LOCAL", "SUNIONSTORE", "{b}weak", "{b}union")],
         ("SCARD", "{b}weak"), members),
        ("ZREMRANGEBYRANK, half", [("ZREMRANGEBYRANK", "{b}copy", half, -1)], ("ZCARD", "{b}copy"), half),
        ("MULTI with RENAME", [("MULTI",), ("RENAME", "{a}set", "{b}live"), ("INCR", "version"), ("EXEC",)],
         ("SCARD", "{b}live"), members),
        ("script of SADDs", [("EVAL", FILL, 1, "{b}filled", members)], ("SCARD", "{b}filled"), members),
    ]


def load(server: servers.Server, members: int) -> None:
    for start in range(0, members, 5000):
        numbers = range(start, min(start + 5000, members))
        server.command("ZADD", "{a}zset", *(word for n in numbers for word in (n, f"member:{n}")))
        server.command("SADD", "{a}set", *(f"member:{n}" for n in numbers))


def probe(server: servers.Server, done: threading.Event) -> tuple[list[float], int]:
    """Returns the latencies, and the peak growth of the node's anonymous memory."""
    latencies: list[float] = []
    before = peak = server.memory()[1]
    with socket.create_connection(("127.0.0.1", server.port)) as connection, connection.makefile("rb") as replies:
        while not latencies or not done.wait(0.002):
            for request, expected in ((b"SET {b}other 1\r\n", b"+OK\r\n"), (b"GET {b}absent\r\n", b"$-1\r\n")):
                sent = time.monotonic()
                connection.sendall(request)
                if (reply := replies.readline()) != expected:
                    raise RuntimeError(f"{server.label} answered {reply!r}")
                latencies.append(time.monotonic() - sent)
            peak = max(peak, server.memory()[1])
    return latencies, peak - before


def leader_changes(group: servers.Group) -> int:
    return group.front.log().count(": led by ")


def measure(group: servers.Group, name: str, commands: list[Command], count: Command, expected: int) -> str:
    done = threading.Event()
    changes, cpu_s = leader_changes(group), group.front.cpu_s()
    with concurrent.futures.ThreadPoolExecutor(len(group.members)) as pool:
        probes = [pool.submit(probe, member, done) for member in group.members]
        try:
            began = time.monotonic()
            with Connection(group.front.port, timeout=120) as client:
                if (reply := client.pipeline(commands)[-1]).is_error:
                    raise RuntimeError(f"{name}: {reply}")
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
    parser.add_argument("--members", type=int, default=500_000)
    parser.add_argument("--shards", default="1")
    parser.add_argument("--nodes", type=int, nargs="+", default=[1, 3])
    parser.add_argument("--server", type=pathlib.Path, default=servers.CAPSTAN, help="the capstan-server to measure")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    binary = options.server.resolve()
    flags = (*PATIENT, "--shards", options.shards)
    lines = [f"{servers.machine()}; {options.members:,} members.", "",
             "| nodes | command | reply, s | key readable, s | others' p99, ms | others' max, ms | leader's CPU, s | "
             "memory growth, MiB | elections |", "|---:|---|" + "---:|" * 7]
    for nodes in options.nodes:
        if nodes == 1:
            group = servers.Group("capstan", [servers.Server("capstan", binary, flags)])
        else:
            group = servers.capstan_cluster(nodes, *flags, binary=binary)
        load(group.front, options.members)
        lines += [measure(group, *case) for case in cases(options.members)]
        group.discard()
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "bulk.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
