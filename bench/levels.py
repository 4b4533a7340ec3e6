#!/usr/bin/env python3
"""The headline figures: SET and GET at each consistency level, on three nodes beside Redis with two replicas.

capstan-bench drives both sides with 50 clients, at Capstan's Raft leader and at Redis' master. The sides take turns,
and the table shows medians. After each turn the servers finish their background work, which counts as their CPU time
and cannot slow down the other side.

Writes levels.md and levels.json into --out.
"""
import argparse
import dataclasses
import json
import pathlib
import statistics
import sys
import time

import servers

CLIENTS, VALUE_BYTES = 50, 64
IDLE_SAMPLE_S, IDLE_CORES, IDLE_DEADLINE_S = 0.1, 0.2, 30

Figures = dict[str, float]


@dataclasses.dataclass
class Side:
    """A group of servers, the directive that they run under, and the number of replicas that writes WAIT for."""

    label: str
    group: servers.Group
    directive: tuple[str, str]
    wait: int = 0

    def measure(self, command: str, pipeline: int, options: argparse.Namespace) -> Figures:
        for member in self.group.members:
            member.command("CONFIG", "SET", *self.directive)
        cpu_before = self.group.cpu_s()
        figures = servers.generate(
            self.group.front, "--workload", command.lower(), "--keys", options.keys, "--value-size", VALUE_BYTES,
            "--clients", CLIENTS, "--pipeline", pipeline, "--seconds", options.seconds,
            *(["--wait-replicas", self.wait] if self.wait else []))
        servers.wait_until(self.is_idle, IDLE_DEADLINE_S, f"{self.label} finishes its background work")
        return {**figures, "cpu_us": (self.group.cpu_s() - cpu_before) / figures["operations"] * 1e6}

    def is_idle(self) -> bool:
        before = self.group.cpu_s()
        time.sleep(IDLE_SAMPLE_S)
        return self.group.cpu_s() - before < IDLE_SAMPLE_S * IDLE_CORES


@dataclasses.dataclass
class Row:
    """One comparison. `target` is the lowest acceptable ratio of our throughput to the other side's."""

    command: str
    ours: Side
    other: Side
    target: float | None = None


def at_level(capstan: servers.Group, level: str) -> Side:
    return Side(level.upper().replace("=", " "), capstan, ("consistency", level))


def redis_with(redis: servers.Group, appendfsync: str = "everysec", wait: int = 0) -> Side:
    return Side(f"Redis, {appendfsync}" + (f", WAIT {wait}" if wait else ""), redis, ("appendfsync", appendfsync), wait)


def eventual_rows(capstan: servers.Group, redis: servers.Group) -> list[Row]:
    return [Row("SET", at_level(capstan, "eventual"), redis_with(redis, wait=1), 1.5),
            Row("SET", at_level(capstan, "eventual w=1"), redis_with(redis), 1.0),
            Row("GET", at_level(capstan, "eventual"), redis_with(redis), 0.5)]


def loaded(group: servers.Group, options: argparse.Namespace) -> servers.Group:
    print(f"loading {options.keys:,} keys into {group.label}", file=sys.stderr)
    servers.load(group.front, options.keys, VALUE_BYTES)
    return group


def alternate(row: Row, pipeline: int, options: argparse.Namespace) -> list[list[Figures]]:
    """Returns the figures of every round: ours, then the other side's."""
    runs: list[list[Figures]] = [[], []]
    for turn in range(options.rounds):
        for index in (turn % 2, 1 - turn % 2):
            runs[index].append((row.ours, row.other)[index].measure(row.command, pipeline, options))
    return runs


def table_line(row: Row, pipeline: int, runs: list[list[Figures]]) -> str:
    rate, p99, cpu = ([statistics.median(run[name] for run in side) for side in runs]
                      for name in ("per_second", "p99_us", "cpu_us"))
    ratio = rate[0] / rate[1]
    target = f"{row.target}: {'met' if ratio >= row.target else 'MISSED'}" if row.target else ""
    return (f"| {row.ours.label} {row.command} | {pipeline} | {row.other.label} "
            f"| {rate[0] / 1000:.1f} / {rate[1] / 1000:.1f} | {ratio:.2f} | {p99[0] / 1000:.2f} / {p99[1] / 1000:.2f} "
            f"| {cpu[0]:.1f} / {cpu[1]:.1f} | {target} |")


def compare(name: str, rows: list[Row], options: argparse.Namespace) -> None:
    """Measures the rows, reports progress on stderr, and prints and saves the table."""
    lines = [f"{servers.machine()}. Three nodes, {CLIENTS} clients, {options.keys:,} keys, {VALUE_BYTES}-byte values; "
             f"medians of {options.rounds} rounds of {options.seconds} s. Pairs are Capstan / the other side.", "",
             "| command | pipeline | beside | thousand/s | ratio | p99 ms | CPU µs | target |",
             "|---|---:|---|---:|---:|---:|---:|---|"]
    raw = {}
    steps = [(row, pipeline) for row in rows for pipeline in options.pipelines]
    options.out.mkdir(parents=True, exist_ok=True)
    for number, (row, pipeline) in enumerate(steps, 1):
        runs = raw[f"{row.ours.label} {row.command}, pipeline {pipeline}"] = alternate(row, pipeline, options)
        lines.append(table_line(row, pipeline, runs))
        print(f"[{number}/{len(steps)}] {lines[-1]}", file=sys.stderr)
    (options.out / f"{name}.json").write_text(json.dumps(raw, indent=1))
    (options.out / f"{name}.md").write_text("\n".join(lines) + "\n")
    print("", *lines, sep="\n")


def positive_integer(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def integer_list(text: str) -> list[int]:
    return [positive_integer(word) for word in text.split(",")]


def argument_parser(description: str) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=positive_integer, default=3)
    parser.add_argument("--seconds", type=positive_integer, default=2, help="of one measurement")
    parser.add_argument("--keys", type=positive_integer, default=100_000)
    parser.add_argument("--pipelines", type=integer_list, default=[1, 16], help="separated by commas")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    return parser


def main() -> None:
    options = argument_parser(__doc__).parse_args()
    redis = loaded(servers.redis_replicated("everysec", 2), options)
    capstan = loaded(servers.capstan_cluster(3), options)
    compare("levels", [Row("SET", at_level(capstan, "strong"), redis_with(redis, "always", wait=1)),
                       Row("GET", at_level(capstan, "strong"), redis_with(redis)),
                       *eventual_rows(capstan, redis),
                       Row("SET", at_level(capstan, "local"), redis_with(redis)),
                       Row("GET", at_level(capstan, "local"), redis_with(redis))], options)


if __name__ == "__main__":
    main()
