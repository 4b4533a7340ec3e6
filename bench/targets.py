#!/usr/bin/env python3
"""Capstan's throughput, latency and memory targets, each against the best of the peers, at equal durability.

capstan-bench drives all sides in turns. Each one-node row gets new servers with appendfsync everysec; as with
redis-benchmark, HSET, SADD and ZADD write random elements of one key, and LPUSH and XADD extend one key. LPOP, ZPOPMIN
and XREADGROUP consume a queue that is filled before each turn, with 250,000 elements for each of --seconds. The row
"limit" compares GET with a server that makes only the socket calls. The other rows compare three nodes with a master
and two replicas, and "shards" compares 16 shards with one. `./capstan bench sustained` measures the target for
sustained writes. "follower-set", "leader-set" and "local" get a turn to warm up, and each of their turns lasts 20 times
--seconds and until all replicas have applied the writes.

Writes targets.md and targets.json into --out.
"""
import argparse
import dataclasses
import socket

import comparison
import peers
import servers
from comparison import Figures, Load, Report, Row, Side
from testbed.harness import wait_for

# The load, and the target for the throughput. No p99 may exceed the peer's.
ONE_NODE = {"get": (Load("GET", 16), None), "set": (Load("SET", 16), 1.5), "incr": (Load("INCR", 16), 1.4),
            "hset": (Load("HSET", 16), 1.4), "lpush": (Load("LPUSH", 16), 1.3),
            "sadd": (Load("SADD", 16, request="SADD myset <key>"), 1.3),
            "lpop": (Load("LPOP", 16, request="LPOP queue", fill="RPUSH queue <value>"), 1.3),
            "zadd": (Load("ZADD", 16, request="ZADD myzset <key> member:<key>", key_prefix="1"), 1.3),
            "zpopmin": (Load("ZPOPMIN", 16, request="ZPOPMIN queue", fill="ZADD queue <key> <serial>",
                             key_prefix="1"), 1.3),
            "xadd": (Load("XADD", 16, request="XADD mystream * field <value>"), 1.3),
            "xreadgroup": (Load("XREADGROUP", 16, request="XREADGROUP GROUP workers one COUNT 1 STREAMS queue >",
                                reset=("DEL queue", "XGROUP CREATE queue workers 0 MKSTREAM"),
                                fill="XADD queue * field <value>"), 1.3),
            "set-p1": (Load("SET", 1), None), "get-p1": (Load("GET", 1), None)}
THREE_NODES = ("follower-get", "follower-get-p1", "follower-set", "leader-set", "strong", "strong-p99", "eventual",
               "local", "shards")
ROWS = (*ONE_NODE, "limit", *THREE_NODES, "memory")


class SocketBaseline(servers.Process):
    def __init__(self) -> None:
        self.port = servers.free_port()
        program = servers.ROOT / "build/release/bin/capstan-socket-baseline"
        super().__init__("socket calls only", [program, self.port, comparison.VALUE_BYTES])
        wait_for(self.listens, "the baseline listens", 10)

    def listens(self) -> bool:
        self.check_alive()
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0


class BaselineSide(Side):
    def is_idle(self) -> bool:
        return True  # it has no background work, and no INFO


class FollowerSide(Side):
    def measure(self, load: Load, options: argparse.Namespace) -> Figures:
        leader = servers.leaders_of(self.group)[0]
        group = servers.Group(self.group.label, sorted(self.group.members, key=lambda member: member.port == leader))
        return Side.measure(dataclasses.replace(self, group=group), load, options)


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


def socket_limit(report: Report) -> None:
    capstan = comparison.loaded(servers.Group("Capstan", [servers.capstan("everysec")]), report.options)
    baseline = SocketBaseline()
    limit = BaselineSide(baseline.label, servers.Group(baseline.label, [baseline]))
    report.compare("Socket limit", Row(Load("GET", 16), Side("", capstan), [limit], 0.9))
    capstan.discard()
    baseline.discard()


def many_shards(report: Report, one_shard: Side) -> None:
    capstan = servers.capstan_cluster(3, "--shards", 16, label="16 shards")
    side = Side("sixteen shards: STRONG", capstan, idle_cores=comparison.busy_cores(capstan, 1))
    comparison.loaded(capstan, report.options)
    report.compare("Many shards", Row(Load("SET", 1), side, [dataclasses.replace(one_shard, label="one shard")], 0.7))
    capstan.discard()


def three_nodes(report: Report) -> None:
    others = comparison.replicated_peers(report.options)
    capstan = comparison.loaded(servers.capstan_cluster(3), report.options)
    strong, eventual, local = (comparison.at_level(capstan, level) for level in ("strong", "eventual", "local"))
    follower = FollowerSide("follower: STRONG", capstan, strong.directives)
    asynchronous, synced = comparison.peers_with(others), comparison.peers_with(others, "always", wait=1)
    rows = {"follower-get": Row(Load("GET", 16), follower, asynchronous, 1.0),
            "follower-get-p1": Row(Load("GET", 1), follower, asynchronous, 1.0),
            "follower-set": Row(Load("SET", 16, sustained=True), follower, asynchronous, 1.2),
            "leader-set": Row(Load("SET", 16, sustained=True), strong, asynchronous, 1.5),
            "strong": Row(Load("SET", 1), strong, synced, 2.5),
            "strong-p99": Row(Load("SET", 1, clients=1), strong, synced, p99_target=1.0),
            "eventual": Row(Load("SET", 1), eventual, comparison.peers_with(others, wait=1), 1.6),
            "local": Row(Load("SET", 16, sustained=True), local, asynchronous, 1.5)}
    for name, row in rows.items():
        if name in report.options.rows:
            report.compare("Three nodes", row)
    for group in others:
        group.discard()
    if "shards" in report.options.rows:
        many_shards(report, strong)
    capstan.discard()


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
    if "limit" in options.rows:
        socket_limit(report)
    if set(options.rows) & set(THREE_NODES):
        three_nodes(report)
    if "memory" in options.rows:
        memory(report)
    print(report)


if __name__ == "__main__":
    main()
