#!/usr/bin/env python3
"""The cost of a long partition: memory on the isolated node, and the pause of STRONG writes at healing.

The preferred leader of three nodes is cut off and takes --writes LOCAL SETs on --keys keys. Then the network heals,
while one client sends STRONG SETs to another node. The pause is the longest time between two acknowledgements, until
every node has the backlog and leadership has returned. As root the partition uses network namespaces; otherwise it uses
proxies written in Python, which slow down the catch-up.

Targets: 3,000,000 writes to 1,000 keys add under 100 MB of memory, and STRONG pauses under 500 ms.

Writes backlog.md into --out.
"""
import argparse
import concurrent.futures
import pathlib
import sys
import tempfile
import threading
import time

import servers  # first: it adds redis-tests to the module path
from testbed.cluster import Cluster, Node, local
from testbed.harness import wait_for
from comparison import CLIENTS, VALUE_BYTES, positive_integer

MEMORY_TARGET_MB, PAUSE_TARGET_MS = 100, 500
DEADLINE_S = 300
AFTERMATH_S = 2


def build_backlog(node: Node, options: argparse.Namespace) -> tuple[float, float]:
    """Returns the writes per second, and by how many MB the peak resident memory exceeds that before the writes."""
    node.call("CONFIG", "SET", "consistency", "local")
    before = node.rss_bytes()
    figures = servers.generate(node, "--host", node.host, "--requests", options.writes, "--keys", options.keys,
                               "--value-size", VALUE_BYTES, "--clients", CLIENTS, "--pipeline", 16)
    reply = node.call(*local("SET", "end-of-backlog", 1))
    if reply.is_error:
        raise RuntimeError(f"the last write was refused: {reply}")
    return figures["per_second"], (node.peak_rss_bytes() - before) / 1e6


def longest_pause(node: Node, stop: threading.Event) -> tuple[float, int]:
    """Sends STRONG writes until stopped. Returns the longest gap in ms, and the number of error replies."""
    longest, errors, acknowledged = 0.0, 0, time.monotonic()
    with node.connect(timeout=DEADLINE_S) as client:
        while not stop.wait(0.001):
            reply = client.call("CONSISTENCY", "STRONG", "SET", "probe", 1)
            now = time.monotonic()
            longest = max(longest, now - acknowledged)
            if reply.is_error:
                errors += 1
            else:
                acknowledged = now
    return longest * 1000, errors


def heal(cluster: Cluster, isolated: Node) -> tuple[float, float, int]:
    """Returns the seconds until every node has the backlog, followed by the results of longest_pause()."""
    stop = threading.Event()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        pause = pool.submit(longest_pause, cluster.wait_for_leader(cluster.others(isolated)), stop)
        try:
            began = time.monotonic()
            cluster.heal()
            for node in cluster.nodes:
                wait_for(lambda: node.call(*local("EXISTS", "end-of-backlog")).value == 1,
                         f"{node} has the backlog", DEADLINE_S)
            spread_s = time.monotonic() - began
            wait_for(lambda: isolated.role() == "master", f"{isolated} leads again", DEADLINE_S)
            time.sleep(AFTERMATH_S)
        finally:
            stop.set()
        return spread_s, *pause.result()


def verdict(figure: float, limit: int) -> str:
    return f"under {limit}: {'met' if figure < limit else 'MISSED'}"


def measure(options: argparse.Namespace) -> list[str]:
    with Cluster(str(servers.CAPSTAN)) as cluster:
        isolated = cluster.settle()
        cluster.wait_until_serves()
        cluster.isolate(isolated)
        print(f"{isolated} is isolated; sending {options.writes:,} LOCAL writes", file=sys.stderr)
        rate, growth_mb = build_backlog(isolated, options)
        print(f"memory grew by {growth_mb:.0f} MB; healing", file=sys.stderr)
        before = {node: node.rss_bytes() for node in cluster.nodes}
        spread_s, pause_ms, errors = heal(cluster, isolated)
        healing_mb = max(node.peak_rss_bytes() - rss for node, rss in before.items()) / 1e6
    return [f"{servers.machine()}. {options.writes:,} LOCAL SETs of {VALUE_BYTES} bytes on {options.keys:,} keys; "
            f"partitioned with {cluster.network.kind}.", "", "| figure | value | target |", "|---|---:|---|",
            f"| writes per second while isolated | {rate:,.0f} | |",
            f"| peak RSS growth while isolated, MB | {growth_mb:.0f} | {verdict(growth_mb, MEMORY_TARGET_MB)} |",
            f"| largest RSS growth of a node at healing, MB | {healing_mb:.0f} | |",
            f"| time until every node has the backlog, s | {spread_s:.1f} | |",
            f"| longest STRONG pause at healing, ms | {pause_ms:.0f} | {verdict(pause_ms, PAUSE_TARGET_MS)} |",
            f"| STRONG writes that got an error | {errors} | |"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--writes", type=positive_integer, default=3_000_000)
    parser.add_argument("--keys", type=positive_integer, default=1000)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    servers.SCRATCH.mkdir(parents=True, exist_ok=True)
    tempfile.tempdir = str(servers.SCRATCH)  # the default may be a file system in memory
    text = "\n".join(measure(options))
    (options.out / "backlog.md").write_text(text + "\n")
    print(text)


if __name__ == "__main__":
    main()
