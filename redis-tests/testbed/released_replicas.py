"""Saves directories of a released server whose replicas are not in step, beside those of released_data.py.

Run it once per release, after released_data.py and in the same way. It needs root: a control group limits each
node's memory, which keeps its logs short.
"""

import argparse
import contextlib
import os
import subprocess
import tempfile
from pathlib import Path
from typing import Any, Callable

from testbed.cluster import CALM, DEADLINE_S, MOVE_DEADLINE_S, SECRET, Cluster, Node, fields
from testbed.harness import wait_for
from testbed.machines.memory_limit import MemoryLimit
from testbed.released_data import (ARCHIVES, TOKEN_PROTOCOL, changes, compress, creations, describe, large_replies,
                                   save_json, wait_for_protocol, wait_until_equal, write)
from testbed.storage.data_files import incompressible

MEMORY_BYTES = 96 << 20
VALUE = incompressible(1 << 16)  # for a data file, while xz removes the repetitions
DIRECTIVES = {**CALM, "shards": 1, "io-threads": 1, "stall-timeout": 20000, "dirty-memory": "4mb",
              "cache-memory": "16mb", "journal-limit": "4mb", "journal-segment-size": "1mb"}
TWO_SITES = {"nodes": 2, "zones": ["east", "west"], "lines": [SECRET, "voter-dcs east"]}
LAYOUTS: dict[str, dict[str, Any]] = {"log_history": {"nodes": 3}, "kept_copy": TWO_SITES, "removed_node": TWO_SITES}
Saved = tuple[list[Node], dict[str, Any]]  # stopped nodes, and the description of the keys to expect


def shard_files(node: Node, pattern: str) -> list[Path]:
    return list(Path(node.directory, "shards").glob(pattern))


def write_megabytes(node: Node, level: str, prefix: str, megabytes: int, version: bytes = b"") -> None:
    write(node, level, [("SET", f"{prefix}{number}", version + VALUE) for number in range(16 * megabytes)])


def log_history(cluster: Cluster) -> Saved:
    """n3 lacks Raft entries and weak writes that n1 and n2 have only in their history files."""
    first, leader, laggard = cluster.nodes
    cluster.settle()
    write_megabytes(leader, "STRONG", "early:", 4)  # the data must stay larger than the history
    wait_until_equal(cluster.nodes)
    laggard.kill()
    write(first, "STRONG", [*changes("strong:", "missed"), *large_replies()])
    write(first, "LOCAL", changes("local:", "missed"))
    for level in ("STRONG", "LOCAL"):
        write_megabytes(leader, level, level, 5)
    wait_until_equal([first, leader])
    expected = describe(leader, "STRONG")
    for node in (first, leader):
        assert node.terminate() == 0
        assert len({path.name.split("-")[0] for path in shard_files(node, "0/history/*")}) > 1
    return cluster.nodes, expected


def kept_copy(cluster: Cluster) -> Saved:
    """n2 has lost the other site in the middle of a state transfer. Its earlier state is in previous.mdb."""
    east, west = cluster.nodes
    write_megabytes(east, "STRONG", "key:", 8)
    wait_until_equal(cluster.nodes)
    cluster.isolate(west)
    write(west, "LOCAL", changes("local:", "cut off"))
    expected = describe(west, "LOCAL")
    west.terminate()
    for _ in range(8):
        write_megabytes(east, "STRONG", "key:", 8, b"new")
    wait_for(lambda: not shard_files(east, "0/history/*"), "the history is given up", DEADLINE_S)
    cluster.heal()
    cluster.network.wan({("n1", "n2"), ("n2", "n1")}, 30, 0, 0)
    west.start()
    wait_for(lambda: fields(west.call("CAPSTAN", "SHARD", 0).plain()).get("rebuilt-keys"), "keys are replaced",
             DEADLINE_S, 0.005)
    east.kill()
    assert west.terminate() == 0 and shard_files(west, "0/previous.mdb")
    return [west], expected


def removed_node(cluster: Cluster) -> Saved:
    """n1 has learnt that a failover to n2 has removed it."""
    east, west = cluster.nodes
    west.terminate()
    write(east, "STRONG", changes("strong:", "only here"))
    write(east, "LOCAL", changes("local:", "only here"))
    expected = describe(east, "STRONG")
    east.kill()
    west.directives["force-new-cluster=n2"] = []
    west.start()
    east.spawn()
    assert east.wait_exit(MOVE_DEADLINE_S) == 0 and shard_files(east, "removed")
    return [east], expected


def save(program: str, scenario: Callable[[Cluster], Saved], archive: Path) -> None:
    cluster = Cluster(program, directives=DIRECTIVES, network="proxies", start=False, **LAYOUTS[scenario.__name__])
    with contextlib.ExitStack() as limits, cluster, tempfile.TemporaryDirectory() as staging:
        for node in cluster.nodes:
            limit = limits.enter_context(contextlib.closing(MemoryLimit(MEMORY_BYTES)))
            assert limit.group, "cannot create a control group"
            node.wrap = limit.wrap
        cluster.start().wait_for_moves()
        wait_for_protocol(cluster.nodes, TOKEN_PROTOCOL)
        for level in ("STRONG", "LOCAL"):
            write(cluster["n1"], level, creations(level.lower() + ":"))
        nodes, expected = scenario(cluster)
        for node in nodes:
            subprocess.run(["cp", "-r", "--sparse=always", node.directory, f"{staging}/{node}"], check=True)
        save_json(staging, "expected.json", expected)
        compress(staging, str(archive))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="name of its folder in released/")
    parser.add_argument("server", help="capstan-server of that release")
    options = parser.parse_args()
    for scenario in (log_history, kept_copy, removed_node):
        archive = Path(ARCHIVES, options.release, scenario.__name__ + ".tar.xz")
        if not archive.exists():
            save(os.path.abspath(options.server), scenario, archive)
        print(f"{archive}: {archive.stat().st_size} bytes")


if __name__ == "__main__":
    main()
