#!/usr/bin/env python3
"""Capstan's throughput, latency and memory targets, each against the best of the peers, at equal durability.

capstan-bench drives all sides in turns. Each one-node row gets new servers with appendfsync everysec; as with
redis-benchmark, HSET writes random fields of one hash, and LPUSH extends one list. The other rows compare three nodes
with a master and two replicas. `./capstan bench sustained` measures the target for sustained writes.

Writes targets.md and targets.json into --out.
"""
import argparse

import comparison
import peers
import servers
from comparison import Load, Report, Row, Side

# The load, and the target for the throughput. No p99 may exceed the peer's.
ONE_NODE = {"set": (Load("SET", 16), 1.5), "get": (Load("GET", 16), 1.5), "incr": (Load("INCR", 16), 1.2),
            "hset": (Load("HSET", 16), 1.2), "lpush": (Load("LPUSH", 16), 1.2),
            "set-p1": (Load("SET", 1), None), "get-p1": (Load("GET", 1), None)}
THREE_NODES = ("strong", "strong-p99", "local")
ROWS = (*ONE_NODE, *THREE_NODES, "memory")


def single_servers(options: argparse.Namespace) -> list[servers.Group]:
    """Starts Capstan, then each peer."""
    return [servers.Group("Capstan", [servers.capstan("everysec")]),
            *(servers.redis_replicated(peer, "everysec", 0) for peer in options.peers)]


def one_node(report: Report, load: Load, target: float | None) -> None:
    groups = [comparison.loaded(group, report.options) for group in single_servers(report.options)]
    others = [Side(group.label, group) for group in groups[1:]]
    report.compare("One node", Row(load, Side("", groups[0]), others, target, p99_target=1.0))
    for group in groups:
        group.discard()


def three_nodes(report: Report) -> None:
    others = comparison.replicated_peers(report.options)
    capstan = comparison.loaded(servers.capstan_cluster(3), report.options)
    strong, synced = comparison.at_level(capstan, "strong"), comparison.peers_with(others, "always", wait=1)
    rows = (Row(Load("SET", 1), strong, synced, 2.5),
            Row(Load("SET", 1, clients=1), strong, synced, p99_target=1.0),
            Row(Load("SET", 16), comparison.at_level(capstan, "local"), comparison.peers_with(others), 1.5))
    for name, row in zip(THREE_NODES, rows):
        if name in report.options.rows:
            report.compare("Three nodes", row)
    for group in (capstan, *others):
        group.discard()


def memory(report: Report) -> None:
    keys, resident = report.options.memory_keys, {}
    for group in single_servers(report.options):
        servers.load(group.front, keys, comparison.VALUE_BYTES)
        resident[group.label] = group.front.memory()[0] / servers.MIB
        group.discard()
    ours = resident.pop("Capstan")
    for name, theirs in resident.items():
        report.add("Memory", {"strings": f"{keys:,}", "beside": name, "RSS MiB": f"{ours:.0f} / {theirs:.0f}",
                              "ratio": f"{ours / theirs:.2f}",
                              "target": comparison.verdict("ratio 1.0", ours <= theirs)})


def main() -> None:
    parser = comparison.argument_parser(__doc__, pipelines=False)
    parser.add_argument("--rows", type=comparison.subset_of(ROWS), default=ROWS, help=f"some of {','.join(ROWS)}")
    parser.add_argument("--memory-keys", type=comparison.positive_integer, default=1_000_000)
    options = peers.parse_args(parser)
    report = Report("targets", options, comparison.describe_pairs(options))
    for name in options.rows:
        if name in ONE_NODE:
            one_node(report, *ONE_NODE[name])
    if set(options.rows) & set(THREE_NODES):
        three_nodes(report)
    if "memory" in options.rows:
        memory(report)
    print(report)


if __name__ == "__main__":
    main()
