#!/usr/bin/env python3
"""JSON and Bloom commands on one node, beside their nearest plain relatives, by the server's CPU time per command.

Targets: JSON.GET of one member of a 100 kB document within 3 x HGET, and BF.ADD within 2 x SETBIT. Every BF.ADD adds a
new item to a filter with room for it, and SETBIT sets random bits of a bitmap of about that filter's size.
`redis-cli --pipe` sends the commands, because redis-benchmark cannot vary an offset. Durability is everysec.
A second table has the CPU time and the journal bytes of nested commands, on documents of three sizes.
A third has the CPU time of all three nodes of a cluster, and the size of a key, for STRONG commands on small documents.
A fourth has their CPU time for unpipelined reads of an array, without and with an edit in each item.
A fifth has the time of single commands on an array of a million numbers, and the key's size after each.
"""
import argparse
import json
import random
import statistics
import subprocess
import time

import servers
from testbed.resp import encode
from testbed.storage.data_files import journal_bytes

MEMBERS = {f"member{number}": "x" * 85 for number in range(1000)}
REQUESTS = 500_000
# A command, and the range of the random number in it.
Load = tuple[str, int]
PAIRS: list[tuple[Load, Load]] = [
    (("JSON.GET document $.member{}", len(MEMBERS)), ("HGET hash member{}", len(MEMBERS))),
    (("BF.ADD filter {}", 10**12), ("SETBIT bitmap {} 1", 12 * REQUESTS)),
]
NESTED = ["JSON.GET k $.track.name", "JSON.GET k $.track.points[{}]", "JSON.SET k $.track.points[{}].n 1",
          "JSON.NUMINCRBY k $.track.points[{}].n 1", "JSON.ARRAPPEND k $.track.points 1"]
SMALL = {"user": {"name": "Ada", "visits": 0, "roles": ["admin", "read"], "note": "x" * 150}}
# The commands of a row run in turn on each key.
ON_SMALL = [["JSON.GET {} $"], ["JSON.SET {} $.user.name 1", "JSON.GET {} $"], ["JSON.SET {} $.user.name 1"],
            ["JSON.NUMINCRBY {} $.user.visits 1"], ["JSON.ARRAPPEND {} $.user.roles 1"],
            ["JSON.ARRAPPEND {} $.user.roles 1", "JSON.ARRPOP {} $.user.roles 0"]]
ITEMS = {"items": [{"id": number, "n": 0, "s": "abc"} for number in range(1500)]}
ON_ITEMS = [["JSON.GET k $"], ["JSON.GET k $.items[*].n"], ["JSON.SET k $.items[5].n 1", "JSON.GET k $"]]


def requests_of(load: Load) -> bytes:
    draw = random.Random(1)
    return b"".join(encode(*load[0].format(draw.randrange(load[1])).split()) for _ in range(REQUESTS))


def cpu_us(server: servers.Server, requests: bytes) -> float:
    server.command("FLUSHALL")
    server.command("JSON.SET", "document", "$", json.dumps(MEMBERS))
    server.command("HSET", "hash", *[word for member in MEMBERS.items() for word in member])
    server.command("BF.RESERVE", "filter", "0.01", REQUESTS)
    before_s = server.cpu_s()
    subprocess.run(["redis-cli", "-p", str(server.port), "--pipe"], input=requests, capture_output=True, check=True)
    return float((server.cpu_s() - before_s) / REQUESTS * 1e6)


def nested_cost(command: str, points: int) -> str:
    server = servers.capstan("everysec", "--io-threads", "1")
    draw, count = random.Random(1), 50_000
    requests = b"".join(encode(*command.format(draw.randrange(points)).split()) for _ in range(count))
    track = {"name": "a", "points": [{"n": number, "note": "x" * 80} for number in range(points)]}
    server.command("JSON.SET", "k", "$", json.dumps({"track": track}))
    before_s, before_bytes = server.cpu_s(), journal_bytes(server.directory)
    subprocess.run(["redis-cli", "-p", str(server.port), "--pipe"], input=requests, capture_output=True, check=True)
    seconds, written = server.cpu_s() - before_s, journal_bytes(server.directory) - before_bytes
    server.stop()
    return f"{seconds / count * 1e6:.1f} µs, {written // count} B"


def cluster_cost(cluster: servers.Group, commands: list[str]) -> str:
    keys, repeats = [f"k{number}" for number in range(5000)], 20

    def pipe(requests: bytes) -> None:
        subprocess.run(["redis-cli", "-p", str(cluster.front.port), "--pipe"], input=requests, capture_output=True,
                       check=True)

    cluster.front.command("FLUSHALL")
    pipe(b"".join(encode("JSON.SET", key, "$", json.dumps(SMALL)) for key in keys))
    requests = b"".join(encode(*command.format(key).split()) for command in commands for key in keys) * repeats
    before_s = cluster.cpu_s()
    pipe(requests)
    each_us = (cluster.cpu_s() - before_s) / (len(keys) * repeats) * 1e6
    return f"{each_us:.1f} | {cluster.front.command('MEMORY', 'USAGE', keys[0])}"


def cost_with_edits(cluster: servers.Group, commands: list[str], edits: bool) -> str:
    cluster.front.command("JSON.SET", "k", "$", json.dumps(ITEMS))
    if edits:
        cluster.front.command("JSON.NUMINCRBY", "k", "$.items[*].n", "1")
    repeats, before_s = 500, cluster.cpu_s()
    for command in commands * repeats:
        cluster.front.command(*command.split())
    return f"{(cluster.cpu_s() - before_s) / repeats * 1e6:.0f}"


def print_wildcard_costs(cluster: servers.Group) -> None:
    numbers = json.dumps({"l": list(range(1_000_000))})
    print("\n| command on a million numbers | seconds | MB of the key |\n|---|---:|---:|")
    for command in (["JSON.SET", "k", "$", numbers], ["JSON.GET", "k"], ["JSON.NUMINCRBY", "k", "$.l[*]", "1"],
                    ["JSON.GET", "k"], ["JSON.GET", "k"], ["JSON.SET", "k", "$", numbers]):
        began = time.monotonic()
        cluster.front.command(*command)
        seconds, size = time.monotonic() - began, int(cluster.front.command("MEMORY", "USAGE", "k"))
        print(f"| `{' '.join(command[:3])}` | {seconds:.2f} | {size / 1e6:.0f} |")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    rounds = parser.parse_args().rounds
    server = servers.capstan("everysec", "--io-threads", "1")
    print(f"{servers.machine()}\n\n| command | beside | CPU µs | times the CPU |\n|---|---|---:|---:|")
    for pair in PAIRS:
        both = [requests_of(load) for load in pair]
        times = [cpu_us(server, each) for _ in range(rounds) for each in both]
        ours, plain = statistics.median(times[::2]), statistics.median(times[1::2])
        print(f"| {pair[0][0].split()[0]} | {pair[1][0].split()[0]} | {ours:.2f} / {plain:.2f} | {ours / plain:.2f} |")
    print("\n| command | 5 kB | 500 kB | 5 MB |\n|---|---:|---:|---:|")
    for command in NESTED:
        costs = [nested_cost(command, points) for points in (50, 5000, 50_000)]
        print(f"| `{command.format('i')}` | {' | '.join(costs)} |")
    cluster = servers.capstan_cluster(3, "--io-threads", "1")
    print("\n| 20 times on each key | CPU µs | bytes of a key |\n|---|---:|---:|")
    for commands in ON_SMALL:
        print(f"| `{'`, `'.join(commands).replace('{}', 'k')}` | {cluster_cost(cluster, commands)} |")
    print("\n| CPU µs on 1,500 items | as set | each changed |\n|---|---:|---:|")
    for commands in ON_ITEMS:
        costs = [cost_with_edits(cluster, commands, edits) for edits in (False, True)]
        print(f"| `{'`, `'.join(commands)}` | {' | '.join(costs)} |")
    print_wildcard_costs(cluster)


if __name__ == "__main__":
    main()
