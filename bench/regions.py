#!/usr/bin/env python3
"""Measures the latency of each level at each site, and the traffic between the sites, with default timers.

  three-regions  round trips of 30 ms (east to central), 60 ms (central to west) and 80 ms; central leads
  two-sites      conf/two-sites.conf, with a round trip of 60 ms
  two-machines   the same with one node in each site, and one shard

The nodes run in network namespaces, which needs root. Writes regions.md into --out.
"""
import argparse
import contextlib
import dataclasses
import itertools
import pathlib
import statistics
import sys
import time
from collections.abc import Iterator

import figures
import servers
from testbed.cluster import Cluster, Node
from testbed.network.namespaces import NetworkFailed
from testbed.resp import encode

LEVELS = ["STRONG", "EVENTUAL", "LOCAL"]
VALUE = "v" * 64
BATCH = 20
BATCH_INTERVAL_S = 0.02
HEAD = f"""Latency: median milliseconds of GET / SET, for one client at that site. Traffic: Ethernet frames between all
sites, in both directions. Bytes per SET are in addition to the idle traffic, for values of {len(VALUE)} bytes,
written at that site at {BATCH / BATCH_INTERVAL_S:.0f} per second in batches of {BATCH} for one shard.

| layout | idle, kB/s | site | {" | ".join(LEVELS)} | bytes per SET: {" / ".join(LEVELS)} |
|---|---:|---|---:|---:|---:|---:|"""


@dataclasses.dataclass
class Layout:
    zones: list[str]
    round_trips_ms: dict[tuple[str, str], int]
    lines: list[str]
    directives: dict[str, str] = dataclasses.field(default_factory=dict)


def two_sites() -> Layout:
    """Reads the example file, without its addresses, directory and secrets."""
    layout = Layout([], {("east", "west"): 60}, [])
    for line in (servers.ROOT / "conf/two-sites.conf").read_text().splitlines():
        name, _, value = line.partition(" ")
        if line.startswith("cluster node "):
            layout.zones.append(value.split()[-1])
        elif name == "cluster":
            layout.lines.append(value)
        elif name not in ("", "#", "port", "redirect-port", "dir", "requirepass-file", "cluster-secret-file"):
            layout.directives[name] = value
    return layout


LAYOUTS = {
    "three-regions": Layout(["east", "central", "west"],
                            {("east", "central"): 30, ("central", "west"): 60, ("east", "west"): 80},
                            ["leader-zone central"]),
    "two-sites": two_sites(),
    "two-machines": Layout(["east", "west"], {("east", "west"): 60}, ["replicas east 1 west 1", "voter-dcs east"],
                           two_sites().directives | {"shards": "1"}),
}


@contextlib.contextmanager
def running(layout: Layout, server: pathlib.Path) -> Iterator[tuple[Cluster, dict[str, Node]]]:
    """Yields the cluster and one node of each site."""
    with Cluster(str(server), len(layout.zones), {"io-threads": 1, **layout.directives}, network="namespaces",
                 start=False, replicas=0, lines=layout.lines, zones=layout.zones) as cluster:
        site = {name: zone.partition("/")[0] for name, zone in zip(cluster.members, layout.zones)}
        for ends, round_trip_ms in layout.round_trips_ms.items():
            pairs = {(a, b) for a, b in itertools.permutations(site, 2) if {site[a], site[b]} == set(ends)}
            cluster.network.wan(pairs, round_trip_ms // 2, 0, 0)
        cluster.start().wait_for_moves()
        cluster.place_leaders()
        yield cluster, {site[node.name]: node for node in cluster.nodes}


def latency_ms(node: Node, level: str, command: str, seconds: float) -> float:
    times: list[float] = []
    with node.connect() as client:
        while sum(times) < seconds / 2 and len(times) < 100:
            began = time.monotonic()
            reply = client.call("CONSISTENCY", level, *command.format(f"{node}:{level}:{len(times)}").split())
            times.append(time.monotonic() - began)
            assert not reply.is_error, reply
    return 1000 * statistics.median(times)


def write_steadily(node: Node, level: str, seconds: float) -> int:
    """Returns the number of writes. Their rate does not depend on the level's latency."""
    writes = BATCH * max(1, round(seconds / BATCH_INTERVAL_S))
    with node.connect() as client:
        for first in range(0, writes, BATCH):
            client.send_raw(b"".join(encode("CONSISTENCY", level, "SET", f"{{{node}{level[0]}}}{number:011}", VALUE)
                                     for number in range(first, first + BATCH)))
            time.sleep(BATCH_INTERVAL_S)
        for _ in range(writes):
            reply = client.read()
            assert not reply.is_error, reply
    return writes


def measure(name: str, server: pathlib.Path, seconds: float) -> Iterator[figures.Record]:
    """Yields a record for each site."""
    with running(LAYOUTS[name], server) as (cluster, sites):
        sent = cluster.network.wan_bytes
        time.sleep(2 * seconds)  # the traffic of the start ends
        before = sent()
        time.sleep(2 * seconds)
        idle = (sent() - before) / (2 * seconds)

        def bytes_per_write(node: Node, level: str) -> float:
            before, began = sent(), time.monotonic()
            writes = write_steadily(node, level, seconds)
            time.sleep(seconds / 2)  # weak writes settle after their replies
            return float(sent() - before - idle * (time.monotonic() - began)) / writes

        traffic = {node: {level: bytes_per_write(node, level) for level in LEVELS} for node in sites.values()}
        for site, node in sites.items():
            levels = {level: {"get_ms": latency_ms(node, level, "GET {}", seconds),
                              "set_ms": latency_ms(node, level, "SET {} " + VALUE, seconds),
                              "bytes_per_set": traffic[node][level]} for level in LEVELS}
            yield {"layout": name, "site": site, "idle_bytes_per_second": idle, **levels}


def table(options: argparse.Namespace) -> Iterator[str]:
    yield f"# Regions\n\n{servers.machine()}.\n\n{HEAD}"
    records = []
    for name in options.layout or LAYOUTS:
        for found in measure(name, options.server.resolve(), options.seconds):
            records.append(found)
            latencies = " | ".join(f"{found[level]['get_ms']:.1f} / {found[level]['set_ms']:.1f}" for level in LEVELS)
            traffic = " / ".join(f"{found[level]['bytes_per_set']:.0f}" for level in LEVELS)
            idle = found["idle_bytes_per_second"] / 1000
            yield f"| {name} | {idle:.0f} | {found['site']} | {latencies} | {traffic} |"
    figures.save(options.out, "regions", records)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--layout", action="append", choices=LAYOUTS, help="repeatable")
    parser.add_argument("--seconds", type=float, default=1, help="per figure")
    parser.add_argument("--server", type=pathlib.Path, default=servers.CAPSTAN)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    with open(options.out / "regions.md", "w", encoding="utf-8") as file:
        for line in table(options):
            print(line, flush=True)
            print(line, file=file)


if __name__ == "__main__":
    try:
        main()
    except NetworkFailed as failure:
        sys.exit(f"capstan: this benchmark needs root, iproute2 and /dev/net/tun: {failure}")
