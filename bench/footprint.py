#!/usr/bin/env python3
"""Memory and disk space of one node for several kinds of data, beside peers with an append-only file.

Memory is the anonymous RSS right after loading, or a second after a SAVE if that is more.
Disk space is that of the data directory after a clean stop.

Targets: 1.1 x the peer's memory, 1.5 x its disk space, and an empty node under 16 MiB. Writes footprint.md into --out.
"""
import argparse
import json
import pathlib
import random
import subprocess
import time
from collections.abc import Callable

import figures
import peers
import servers
from testbed.harness import wait_for
from testbed.resp import encode

Command = tuple[object, ...]


def document(number: int) -> str:
    draw = random.Random(number)
    return json.dumps([{"id": draw.randrange(10**6), "state": draw.choice(["open", "paid", "sent"]),
                        "price": draw.randrange(10**4) / 100} for _ in range(41)])


def small_hash(number: int) -> Command:
    return ("HSET", f"hash:{number}", *(word for field in range(8) for word in (f"field{field}", f"v{number + field}")))


def tiny_hash(number: int) -> Command:
    return ("HSET", f"user:{number}", "name", f"user{number}", "age", number % 90, "visits", number % 1000)


def hash_of_numbers(number: int) -> Command:
    return ("HSET", f"h:{number}", *(word for field in range(10) for word in (f"f{field}", number + field)))


DATA: dict[str, tuple[int, Callable[[int], Command]]] = {
    "empty": (0, lambda number: ()),
    "500,000 strings of 64 bytes": (500_000, lambda number: ("SET", f"key:{number}", f"{number:064}")),
    "500,000 small counters with a TTL": (500_000, lambda number: ("SET", f"key:{number}", number % 1000, "EX", 3600)),
    "500,000 small counters": (500_000, lambda number: ("INCR", f"key:{number}")),
    "100,000 hashes of 3 short fields": (100_000, tiny_hash),
    "100,000 hashes of 10 numbers": (100_000, hash_of_numbers),
    "100,000 hashes of 8 short fields": (100_000, small_hash),
    "40,000 JSON strings of 2 kB": (40_000, lambda number: ("SET", f"key:{number}", document(number))),
}


def measure(server: servers.Server, requests: bytes, keys: int) -> tuple[int, int]:
    subprocess.run(["redis-cli", "-p", str(server.port), "--pipe"], input=requests, capture_output=True, check=True)
    if (found := server.command("DBSIZE")) != keys:
        raise RuntimeError(f"{server.label} has {found} of {keys} keys")
    memory = server.memory()[1]
    wait_for(lambda: server.info("aof_rewrite_in_progress") != "1", "the file is rewritten", 120)
    if server.label == "capstan":  # a peer's SAVE would add a file to its disk space
        server.command("SAVE")
        time.sleep(1)
        memory = max(memory, server.memory()[1])
    server.stop()
    disk = server.disk_bytes()
    server.discard()
    return memory, disk


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = peers.parse_args(parser)
    names, records = ["Capstan", *(peer.name for peer in options.peers)], []
    lines = [f"{servers.machine()}. MiB of {' / '.join(names)}.", "", "| data | memory | disk |", "|---|---:|---:|"]
    for name, (keys, command) in DATA.items():
        requests = b"".join(encode(*command(number)) for number in range(keys))
        sizes = [measure(servers.capstan("everysec", "--io-threads", "1"), requests, keys),
                 *(measure(servers.redis(peer, "everysec"), requests, keys) for peer in options.peers)]
        records.append({"data": name, **{server: {"memory_bytes": memory, "disk_bytes": disk}
                                         for server, (memory, disk) in zip(names, sizes)}})
        cells = [" / ".join(f"{size / servers.MIB:.0f}" for size in column) for column in zip(*sizes)]
        lines.append("| " + " | ".join([name, *cells]) + " |")
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "footprint.md").write_text("\n".join(lines) + "\n")
    figures.save(options.out, "footprint", records)
    print("\n".join(lines))


if __name__ == "__main__":
    main()
