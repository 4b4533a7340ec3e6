#!/usr/bin/env python3
"""TTLs of hash fields on one node, beside servers that have them: name Redis 8 or Valkey 9 with --peer.

1. HSETEX and HGETEX with 50 clients, on many small hashes and on one large hash. Target: 1.0 x the faster peer.
2. The longest GET of another client while 1,000,000 fields expire. Target: 50 ms.

Durability is everysec, and Capstan has one I/O thread. Writes fields.md into --out.
"""
import argparse
import pathlib
import socket
import sys
import time
from typing import Iterator

import peers
import redis_benchmark
import servers

VALUE = "x" * redis_benchmark.VALUE_BYTES
TARGETS = {"100,000 hashes of one field": ("hash:__rand_int__", "field"),
           "one hash of 100,000 fields": ("hash", "field:__rand_int__")}
FIELDS = 1_000_000
FILL_S = 20  # from the first write to the first deadline
# The number of hashes, and the milliseconds over which their fields expire.
EXPIRIES = {"one hash, all at once": (1, 1), "one hash, within a second": (1, 1000),
            "100,000 hashes, all at once": (100_000, 1)}


def throughput(contestants: list[servers.Server], options: argparse.Namespace) -> Iterator[str]:
    for name, (key, field) in TARGETS.items():
        hsetex = ("HSETEX", key, "EX", "3600", "FIELDS", "1", field, VALUE)
        for server in contestants:
            server.command("FLUSHALL")
            redis_benchmark.run(server, hsetex, 16, 800_000, 100_000)
        for command in hsetex, ("HGETEX", key, "EX", "3600", "FIELDS", "1", field):
            for pipeline in 1, 16:
                requests = redis_benchmark.requests_for(contestants, command, pipeline, options.seconds)
                found = redis_benchmark.alternate(
                    contestants, options.rounds,
                    lambda server: redis_benchmark.run(server, command, pipeline, requests, 100_000))
                if errors := [error for each in found.values() for error in each["errors"]]:
                    raise RuntimeError(errors[0])
                *others, ours = (each["rps"] / 1000 for each in found.values())
                rates = " | ".join(f"{rate:.0f}" for rate in (*others, ours))
                yield f"| {command[0]} | {name} | {pipeline} | {rates} | {ours / max(others):.2f} |"


def fill(server: servers.Server, hashes: int, spread_ms: int, at_ms: int) -> None:
    """Each hash also keeps a field without a TTL, so that it cannot be removed whole."""
    script = """
        local hashes, at, spread = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])
        for i = ARGV[1], ARGV[1] + 999 do
          redis.call('HSETEX', 'hash:' .. i % hashes, 'PXAT', string.format('%d', at + i % spread), 'FIELDS', 1, i, 1)
          if i < hashes then redis.call('HSET', 'hash:' .. i, 'lasting', 1) end
        end"""
    for first in range(0, FIELDS, 1000):
        server.command("EVAL", script, 0, first, hashes, at_ms, spread_ms)
    if time.time() * 1000 > at_ms - 1000:
        raise RuntimeError("the fields began to expire while they were written")


def expiry(server: servers.Server, hashes: int, spread_ms: int) -> tuple[float, float]:
    """Returns the seconds until all fields are removed, and the longest GET meanwhile in ms."""
    server.command("FLUSHALL")
    server.command("CONFIG", "RESETSTAT")
    at_s = time.time() + FILL_S
    fill(server, hashes, spread_ms, round(at_s * 1000))
    time.sleep(at_s - time.time())
    longest = 0.0
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        while True:
            began = time.monotonic()
            removed = int(server.info("expired_subkeys"))
            longest = max(longest, time.monotonic() - began)
            if removed == FIELDS:
                return time.time() - at_s, longest * 1000
            for _ in range(200):
                began = time.monotonic()
                client.sendall(b"GET other\r\n")
                client.recv(64)
                longest = max(longest, time.monotonic() - began)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=1.5, help="that one test takes on the fastest server")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = peers.parse_args(parser)
    durability = servers.REDIS_DURABILITY["everysec"]
    contestants = [servers.Server(peer.name, peer.binary, durability) for peer in options.peers]
    ours = servers.capstan("everysec", "--io-threads", "1")
    if lacking := [server.label for server in contestants if not server.command("COMMAND", "INFO", "HSETEX")[0]]:
        parser.error(f"{lacking[0]} has no HSETEX")
    contestants.append(ours)
    lines = [f"{servers.machine()}. Thousands of commands per second.", "",
             "| command | data | P | " + " | ".join(server.label for server in contestants) + " | ratio |",
             "|---|---|---:|" + "---:|" * (len(contestants) + 1), *throughput(contestants, options), ""]
    print("\n".join(lines), file=sys.stderr)
    for peer in contestants[:-1]:
        peer.discard()
    lines += ["| 1,000,000 fields expire | removed after, s | longest GET, ms |", "|---|---:|---:|"]
    lines += ["| %s | %.1f | %.0f |" % (name, *expiry(ours, *shape)) for name, shape in EXPIRIES.items()]
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "fields.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))
    return 0


if __name__ == "__main__":
    sys.exit(main())
