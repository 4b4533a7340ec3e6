#!/usr/bin/env python3
"""Measures pipelines on one shard and on four, beside a peer with two asynchronous replicas.

Three nodes have one worker each. Clients use a node that does not lead shard 0, and random keys without hash tags. Four
shards are also measured with `leader-zone` naming one node.

  shared        one connection with 200 requests in flight
  pool          50 connections at pipeline 16
  hot           12 connections at pipeline 32 on all nodes, and the p99 of an unpipelined client beside them
  single        MGET on a single node with one worker
  applications  ioredis with 200 callers, a Sidekiq queue and a BullMQ queue
  near          the BullMQ queue, with a round trip of 1 ms between the nodes
  distant       one connection, and 50 that run a script on two hot keys, with a round trip of 10 ms

Writes pipelines.md into --out.
"""
import argparse
import pathlib
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import figures
import peers
import servers
from testbed.clients.node_programs import NODE, install_node_packages

KEYS = 100_000
SET = "SET <key> <value>"
MGET = "MGET" + " <key>" * 4
# capstan-bench splits a request at spaces, so the scripts have none. "|" separates requests that take turns.
REQUESTS = {
    "SET": SET,
    "MULTI of two SETs": f"MULTI; {SET}; {SET}; EXEC",
    "GET and SET in turn": f"GET <key> | {SET}",
    "EVENTUAL SET": "CONSISTENCY EVENTUAL " + SET,
    "EVENTUAL SET, order `strong`": "CONSISTENCY EVENTUAL " + SET,
    "MGET of 4 keys": MGET,
    "a script on one key": "EVAL return(redis.call('incr',KEYS[1])) 1 n<key>",
    "a script on two keys": "EVAL return(redis.call('incr',KEYS[1])+redis.call('incr',KEYS[2])) 2 n<key> n<key>",
}
HOT_SCRIPT = "EVAL return(redis.call('incr',KEYS[1])+redis.call('incr',KEYS[2])) 2 a b"  # in shards 3 and 0 of four
# The options of the pipelines, and of the client beside them.
HOT_KEYS = {
    "uniform keys": (["--request", SET], ["--request", SET]),
    "Zipfian keys": (["--request", SET, "--zipfian"], ["--request", SET, "--zipfian"]),
    "SET and one counter": (["--request", SET + "; INCR hot"], ["--request", "INCR hot"]),
}
APPLICATIONS = {
    "ioredis, commands": ["node", f"{NODE}/ioredis_load.mjs"],
    "Sidekiq, jobs": ["ruby", f"{NODE}/../applications/sidekiq_load.rb"],
    "BullMQ, jobs": ["node", f"{NODE}/bullmq_load.mjs", "load"],
    "BullMQ with a hash tag, jobs": ["node", f"{NODE}/bullmq_load.mjs", "{load}"],
}
Rows = Iterator[tuple[str, float]]


def is_capstan(group: servers.Group) -> bool:
    return bool(group.label == "capstan")


def rates(group: servers.Group, names: list[str], clients: int, in_flight: int, seconds: float) -> Rows:
    for name in names:
        request = REQUESTS[name] if is_capstan(group) else REQUESTS[name].removeprefix("CONSISTENCY EVENTUAL ")
        if is_capstan(group):
            group.front.command("CONFIG", "SET", "pipeline-order", "strong" if "order" in name else "connection")
        turns = [word for turn in request.split("|") for word in ("--request", turn)]
        found = servers.generate(group.front, *turns, "--rotate", "--clients", clients, "--pipeline", in_flight,
                                 "--seconds", seconds)
        yield name, found["per_second"]


def shared(group: servers.Group, seconds: float) -> Rows:
    return rates(group, list(REQUESTS), 1, 200, seconds)


def pool(group: servers.Group, seconds: float) -> Rows:
    return rates(group, ["SET", "GET and SET in turn", "EVENTUAL SET", "EVENTUAL SET, order `strong`",
                         "MGET of 4 keys"], 50, 16, seconds)


def single(group: servers.Group, seconds: float) -> Rows:
    return rates(group, ["MGET of 4 keys"], 50, 16, seconds)


def hot(group: servers.Group, seconds: float) -> Rows:
    fronts = group.members if is_capstan(group) else [group.front] * 3
    for name, (pipelined, alone) in HOT_KEYS.items():
        with ThreadPoolExecutor(len(fronts)) as threads:
            loads = [threads.submit(servers.generate, front, *pipelined, "--clients", 4, "--pipeline", 32,
                                    "--seconds", seconds, "--seed", seed) for seed, front in enumerate(fronts, 2)]
            beside = servers.generate(group.front, *alone, "--clients", 1, "--seconds", seconds)
        yield name, sum(load.result()["per_second"] for load in loads)
        yield name + ", p99 beside them in µs", beside["p99_us"]


def jobs(group: servers.Group, names: Iterable[str], seconds: float) -> Rows:
    install_node_packages()
    for name in names:
        yield name, float(servers.run([*APPLICATIONS[name], f"redis://127.0.0.1:{group.front.port}", seconds]))


def applications(group: servers.Group, seconds: float) -> Rows:
    return jobs(group, APPLICATIONS, seconds)


def near(group: servers.Group, seconds: float) -> Rows:
    """Without a hash tag, jobs end in waves that are seconds apart."""
    yield from jobs(group, ["BullMQ, jobs"], 5 * seconds)
    yield from jobs(group, ["BullMQ with a hash tag, jobs"], seconds)


def distant(group: servers.Group, seconds: float) -> Rows:
    for name, rate in rates(group, ["SET", "EVENTUAL SET"], 1, 200, seconds):
        yield f"{name}, one connection", rate
    found = servers.generate(group.front, "--request", HOT_SCRIPT, "--clients", 50, "--seconds", seconds)
    yield "a script on two hot keys, 50 connections", found["per_second"]


class Layout(NamedTuple):
    nodes: int = 3
    round_trip_ms: float = 0


PARTS = {part.__name__: part for part in (shared, pool, hot, single, applications, near, distant)}
LAYOUTS = {"single": Layout(nodes=1), "near": Layout(round_trip_ms=1), "distant": Layout(round_trip_ms=10)}


def capstan(binary: pathlib.Path, shards: int, layout: Layout, one_leader: bool = False) -> servers.Group:
    arguments = ["--shards", shards, "--io-threads", 1]
    if layout.nodes == 1:
        return servers.Group("capstan", [servers.Server("capstan", binary, arguments)])
    arguments += ["--cluster", "leader-zone n1"] * one_leader
    group: servers.Group = servers.capstan_cluster(layout.nodes, *arguments, binary=binary,
                                                   round_trip_ms=layout.round_trip_ms)
    group.front = next(member for member in group.members if member is not group.front)
    return group


def measure(start: Callable[[Layout], servers.Group], parts: list[str], seconds: float) -> dict[str, float]:
    found = {}
    for layout in dict.fromkeys(LAYOUTS.get(part, Layout()) for part in parts):
        group = start(layout)
        try:
            if not layout.round_trip_ms:  # the others read no keys
                servers.load(group.front, KEYS, 64)
            for part in parts:
                if LAYOUTS.get(part, Layout()) == layout:
                    found.update({f"{part}: {name}": value for name, value in PARTS[part](group, seconds)})
        finally:
            group.discard()
    return found


def compare(options: argparse.Namespace) -> None:
    # The peer does not wait for its replicas, so their distance does not matter.
    setups: dict[str, Callable[[Layout], servers.Group]] = {
        options.peer.name: lambda layout: servers.redis_replicated(options.peer, "everysec", layout.nodes - 1),
        "1 shard": lambda layout: capstan(servers.CAPSTAN, 1, layout),
        "4 shards": lambda layout: capstan(servers.CAPSTAN, 4, layout),
        "4 shards, one leader": lambda layout: capstan(servers.CAPSTAN, 4, layout, one_leader=True),
    }
    if options.before:
        setups["4 shards, before"] = lambda layout: capstan(options.before.resolve(), 4, layout)
    found = {name: measure(start, options.only or list(PARTS), options.seconds) for name, start in setups.items()}
    lines = ["# Pipelines", "", f"{servers.machine()}.", "", f"| per second | {' | '.join(found)} | 4 shards / 1 |",
             "|---|" + "---:|" * (len(found) + 1)]
    for row, value in found["4 shards"].items():
        cells = " | ".join(f"{column[row]:,.0f}" for column in found.values())
        lines.append(f"| {row} | {cells} | {value / found['1 shard'][row]:.2f} |")
    (options.out / "pipelines.md").write_text("\n".join(lines) + "\n")
    figures.save(options.out, "pipelines",
                 [{"row": row, **{name: column[row] for name, column in found.items()}} for row in found["4 shards"]])
    print("\n".join(lines))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=PARTS, help="repeatable")
    parser.add_argument("--seconds", type=float, default=3, help="per row")
    parser.add_argument("--before", type=pathlib.Path, help="another capstan-server to measure on four shards")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    raise SystemExit(peers.run_each(compare, peers.parse_args(parser)))
