#!/usr/bin/env python3
"""Measures what more workers gain for one shard: the CPU time of a node's busiest thread for each request.

Even with a core for each thread, a thread has only a second of CPU time each second. So the figure is a bound on the
node's throughput, and no measured rate. It includes the wake-ups of threads that wait for work. On two cores there is
one for almost every request without pipelining, while a saturated thread takes many requests at once.

48 connections send to a single node, and to the leader and a follower of three nodes, at the default level. A lone
client's latency is the median over its requests, averaged over several connections in turn.

Writes workers.md into --out.
"""
import argparse
import collections
import contextlib
import pathlib
import statistics
from collections.abc import Iterator

import figures
import servers

CONNECTIONS = 48
PIPELINES = (1, 16)
LONE_CONNECTIONS = 8
TARGETS = ("one node", "leader", "follower")
REQUESTS = {
    "GET": "GET <key>",
    "SET": "SET <key> <value>",
    "HSET": "HSET h<key> field <value>",
    "MULTI": "MULTI; SET <key> <value>; INCR n<key>; EXEC",
}


def measure(server: servers.Server, request: str, pipeline: int, options: argparse.Namespace) -> figures.Record:
    before = server.thread_cpu_ns()
    found = servers.generate(server, "--request", request, "--keys", options.keys, "--clients", CONNECTIONS,
                             "--pipeline", pipeline, "--seconds", options.seconds)
    used_us = [used_ns / 1000 / found["operations"] for used_ns in (server.thread_cpu_ns() - before).values()]
    return {"busiest_us": max(used_us), "all_us": sum(used_us)}


def lone_latency_us(server: servers.Server, options: argparse.Namespace) -> float:
    arguments = ("--request", REQUESTS["GET"], "--keys", options.keys, "--clients", 1,
                 "--seconds", options.seconds / LONE_CONNECTIONS)
    return statistics.fmean(servers.generate(server, *arguments)["p50_us"] for _ in range(LONE_CONNECTIONS))


@contextlib.contextmanager
def started(target: str, binary: pathlib.Path, workers: int, keys: int) -> Iterator[servers.Server]:
    """The node that the clients talk to. Nearly all keys of the requests exist."""
    if target == "one node":
        group = servers.Group(target, [servers.capstan("everysec", "--io-threads", workers, binary=binary)])
    else:
        group = servers.start_cluster(3, "--io-threads", workers, binary=binary)
    try:
        for request in REQUESTS.values():
            servers.generate(group.front, "--request", request, "--keys", keys, "--pipeline", 16,
                             "--requests", 3 * keys)
        leader = group.front.port if target == "one node" else servers.leaders_of(group)[0]
        yield next(member for member in group.members if (member.port == leader) == (target != "follower"))
    finally:
        group.discard()


def measure_all(options: argparse.Namespace) -> Iterator[figures.Record]:
    builds = {"this": options.server, **({"other": options.against} if options.against else {})}
    for target in options.target or TARGETS:
        with contextlib.ExitStack() as stack:
            nodes = {(build, workers): stack.enter_context(started(target, binary.resolve(), workers, options.keys))
                     for workers in options.workers or (1, 4) for build, binary in builds.items()}
            for request in options.request or REQUESTS:
                for pipeline in PIPELINES:
                    for (build, workers), node in nodes.items():
                        yield {"target": target, "request": request, "pipeline": pipeline, "build": build,
                               "workers": workers, **measure(node, REQUESTS[request], pipeline, options)}
            for (build, workers), node in nodes.items():
                yield {"target": target, "build": build, "workers": workers,
                       "lone_us": lone_latency_us(node, options)}


def table(records: list[figures.Record]) -> Iterator[str]:
    """A column for each build and number of workers. A cell has the busiest thread, and in brackets all threads."""
    rows: dict[str, dict[str, list[figures.Record]]] = collections.defaultdict(lambda: collections.defaultdict(list))
    for record in records:
        column = f"{record['workers']} workers" + (", other build" if record["build"] == "other" else "")
        if "lone_us" not in record:
            rows[f"{record['target']}, {record['request']} at P {record['pipeline']}"][column].append(record)
        rows[f"{record['target']}, {'a lone GET' if 'lone_us' in record else 'geometric mean'}"][column].append(record)
    columns = list(next(iter(rows.values())))
    yield f"| µs | {' | '.join(columns)} |"
    yield "|---|" + "---:|" * len(columns)
    for name in sorted(rows, key=lambda name: " at P " not in name):
        yield f"| {name} | {' | '.join(cell(rows[name][column]) for column in columns)} |"


def cell(records: list[figures.Record]) -> str:
    def mean(field: str) -> float:
        return statistics.geometric_mean(record[field] for record in records)

    return f"{mean('lone_us'):.0f}" if "lone_us" in records[0] else f"{mean('busiest_us'):.2f} ({mean('all_us'):.2f})"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--target", action="append", choices=TARGETS, help="repeatable")
    parser.add_argument("--request", action="append", choices=REQUESTS, help="repeatable")
    parser.add_argument("--workers", action="append", type=int, help="repeatable; by default 1 and 4")
    parser.add_argument("--keys", type=int, default=100_000, help="of each request")
    parser.add_argument("--seconds", type=float, default=2, help="per figure")
    parser.add_argument("--server", type=pathlib.Path, default=servers.CAPSTAN)
    parser.add_argument("--against", type=pathlib.Path, help="another build of the server, measured in turn")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    options.out.mkdir(parents=True, exist_ok=True)
    records = list(measure_all(options))
    figures.save(options.out, "workers", records)
    text = "\n".join([f"# Workers\n\n{servers.machine()}.\n", *table(records)])
    print(text)
    (options.out / "workers.md").write_text(text + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
