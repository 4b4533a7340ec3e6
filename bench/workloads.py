#!/usr/bin/env python3
"""Capstan alone: mixed workloads, larger clusters, and more data than the cache holds.

ycsb      The mixes of YCSB A (50 % reads), B (95 %) and C (100 %) with its Zipfian key distribution, on three nodes at
          each level. A record is one string, read with GET and updated with SET.
clusters  STRONG SET at pipeline 16 by number of nodes and shards. All clients use one node, which forwards.
cache     One node with ten times --keys, whose cache-memory is a tenth of the keys and values, beside one that caches
          everything. The page cache is not limited; `./capstan bench sustained --memory-fraction` limits it too.

Writes workloads.md and workloads.json into --out.
"""
import comparison
import servers
from comparison import Load, Report, Side

KEY_BYTES = len("key:000000000000")


def ycsb(report: Report) -> None:
    capstan = comparison.loaded(servers.capstan_cluster(3), report.options)
    sides = [comparison.at_level(capstan, level) for level in ("strong", "eventual", "local")]
    for pipeline in report.options.pipelines:
        for workload in comparison.YCSB_READ_PERCENT:
            figures = report.measure(Load(workload, pipeline), sides)
            report.add("Mixed workloads", {"workload": workload, "P": pipeline, **comparison.columns(*figures)})
    capstan.discard()


def clusters(report: Report) -> None:
    for nodes, shards in report.options.clusters:
        capstan = servers.capstan_cluster(nodes, "--shards", shards, "--pipeline-order", "shard",
                                          label=f"{nodes}x{shards}")
        side = comparison.at_level(capstan, "strong")
        side.idle_cores = comparison.busy_cores(capstan, 1)
        comparison.loaded(capstan, report.options)
        figures = report.measure(Load("SET", 16), [side])
        report.add("Nodes and shards", {"nodes": nodes, "shards": shards, **comparison.columns(*figures),
                                        "cores used when idle": f"{side.idle_cores:.2f}"})
        capstan.discard()


def cache(report: Report) -> None:
    keys = 10 * report.options.keys
    cache_bytes = report.options.keys * (KEY_BYTES + comparison.VALUE_BYTES)
    sides = []
    for size in (cache_bytes, "auto"):
        server = servers.capstan("everysec", "--cache-memory", size)
        servers.load(server, keys, comparison.VALUE_BYTES)
        server.command("SAVE")
        sides.append(Side(f"cache-memory {size}", servers.Group("capstan", [server])))
    for workload in ("GET", "YCSB B", "SET"):
        figures = report.measure(Load(workload, 16, keys=keys), sides)
        report.add("Data ten times the cache",
                   {"workload": workload, "P": 16, "keys": f"{keys:,}", **comparison.columns(*figures)})
    for side in sides:
        side.group.discard()


def cluster_list(text: str) -> list[tuple[int, int]]:
    return [(comparison.positive_integer(nodes), comparison.positive_integer(shards))
            for nodes, shards in (word.split("x") for word in text.split(","))]


def main() -> None:
    parts = {"ycsb": ycsb, "clusters": clusters, "cache": cache}
    parser = comparison.argument_parser(__doc__, pipelines=False)
    parser.set_defaults(seconds=1)
    parser.add_argument("--parts", type=comparison.subset_of(parts), default=list(parts), help="separated by commas")
    parser.add_argument("--pipelines", type=comparison.integer_list, default=[1, 16], help="of the part ycsb")
    parser.add_argument("--clusters", type=cluster_list, default="3x1,3x16,3x64,5x16,9x16,9x64",
                        help="NODESxSHARDS (default: %(default)s)")
    options = parser.parse_args()
    report = Report("workloads", options, "Triples are STRONG / EVENTUAL / LOCAL. Pairs are small cache / full cache.")
    for name in options.parts:
        parts[name](report)
    print(report)


if __name__ == "__main__":
    main()
