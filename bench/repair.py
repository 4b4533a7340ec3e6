#!/usr/bin/env python3
"""Measures the traffic needed to repair a few differing keys among many, on three nodes.

Two cases: CAPSTAN REPAIR after a follower has lost keys, and a follower that returns after the leader has compacted its
log. The target for 100 keys among 1,000,000 is under 3 % of the data, counted as the bytes of all keys and values.

Writes repair.md and repair.json into --out.
"""
import argparse
import dataclasses
import json
import pathlib
import random
import sys
import time

import servers
from testbed.harness import wait_for

VALUE_BYTES = 64
TIMEOUT_S = 120


@dataclasses.dataclass
class Result:
    case: str
    transferred_bytes: int
    seconds: float


def key_name(number: int) -> str:
    return f"key:{number:012d}"


def field(server: servers.Server, name: str, *command: str) -> int:
    """One number from a command that replies with names and values."""
    reply = server.command(*command)
    return int(reply[reply.index(name.encode()) + 1])


def verify(leader: servers.Server, follower: servers.Server, keys: list[str]) -> None:
    wait_for(lambda: field(leader, "compared-replicas", "CAPSTAN", "REPAIR") == 3,
             "all replicas are compared", TIMEOUT_S)
    values = follower.command("CONSISTENCY", "LOCAL", "MGET", *keys)
    if None in values or values != leader.command("MGET", *keys):
        raise RuntimeError("the follower's keys differ from the leader's")


def repair_damage(leader: servers.Server, follower: servers.Server, keys: list[str]) -> Result:
    for key in keys:
        follower.command("DEBUG", "DIVERGE", key)
    began = time.monotonic()
    transferred = field(leader, "transferred-bytes", "CAPSTAN", "REPAIR")
    return Result("CAPSTAN REPAIR", transferred, time.monotonic() - began)


def keeps_history(node: servers.Server) -> bool:
    return "log history" in str(node.command("CAPSTAN", "ACTIVITY"))


def catch_up(leader: servers.Server, follower: servers.Server, keys: list[str]) -> Result:
    follower.stop()
    missed = field(leader, "last", "CAPSTAN", "SHARD", "0") + 1
    while field(leader, "first", "CAPSTAN", "SHARD", "0") <= missed or keeps_history(leader):
        leader.command("SET", keys[0], "x" * 1_000_000)
    for key in keys:
        leader.command("SET", key, "y" * VALUE_BYTES)
    follower.start()
    began = time.monotonic()
    wait_for(lambda: int(follower.info("state_transfers")), "the state transfer ends", TIMEOUT_S)
    return Result("restart behind the log", int(follower.info("state_transfer_bytes")), time.monotonic() - began)


def measure(total: int, differing: int) -> list[Result]:
    group = servers.capstan_cluster(3, "--enable-debug-command", "local", "--anti-entropy-interval", "0")
    try:
        leader = group.front
        follower = next(member for member in group.members if member is not leader)
        servers.load(leader, total, VALUE_BYTES)
        keys = [key_name(number) for number in random.Random(1).sample(range(total), differing)]
        verify(leader, follower, keys)
        results = []
        for case in (repair_damage, catch_up):
            results.append(case(leader, follower, keys))
            found = leader.info("anti_entropy_differing_buckets")
            verify(leader, follower, keys)
            if leader.info("anti_entropy_differing_buckets") != found:
                raise RuntimeError(f"{results[-1].case} left a difference")
        return results
    finally:
        group.discard()


def table(results: list[Result], total: int, differing: int) -> str:
    data_bytes = total * (len(key_name(0)) + VALUE_BYTES)
    lines = ["# Repair traffic", "",
             f"{servers.machine()}. Three nodes, {differing:,} differing keys among {total:,}; "
             f"{data_bytes:,} bytes of keys and values.", "",
             "| case | bytes transferred | share of the data | seconds |",
             "|---|---:|---:|---:|"]
    for result in results:
        percent = 100 * result.transferred_bytes / data_bytes
        lines.append(f"| {result.case} | {result.transferred_bytes:,} | {percent:.2f} % | {result.seconds:.2f} |")
    return "\n".join(lines) + "\n"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--differing", type=int, default=100)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    if not 0 < options.differing <= options.keys:
        parser.error("--differing must be between 1 and --keys")
    options.out.mkdir(parents=True, exist_ok=True)
    results = measure(options.keys, options.differing)
    text = table(results, options.keys, options.differing)
    (options.out / "repair.md").write_text(text)
    (options.out / "repair.json").write_text(json.dumps([dataclasses.asdict(each) for each in results], indent=1))
    print(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
