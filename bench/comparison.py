"""Measures groups of servers in turns with capstan-bench, and reports medians as Markdown tables.

After each turn the servers finish their background work, which counts as their CPU time and cannot slow down the next
side.
"""
import argparse
import dataclasses
import json
import pathlib
import statistics
import sys
import time
from collections.abc import Callable, Collection, Sequence

import figures
import servers
from testbed.harness import wait_for

CLIENTS, VALUE_BYTES = 50, 64
IDLE_SAMPLE_S, IDLE_CORES, IDLE_DEADLINE_S = 0.1, 0.2, 120
BACKLOG_PER_SECOND = 250_000
SUSTAINED_FACTOR = 20
YCSB_READ_PERCENT = {"YCSB A": 50, "YCSB B": 95, "YCSB C": 100}
MEDIANS = ("per_second", "p99_us", "cpu_us")

Figures = dict[str, float]


@dataclasses.dataclass
class Load:
    workload: str  # a command, or a key of YCSB_READ_PERCENT
    pipeline: int
    clients: int = CLIENTS
    keys: int | None = None  # instead of --keys
    request: str = ""  # for a command that is no workload of capstan-bench
    # For a request that consumes one element: the commands that make an empty queue, and the request that adds one.
    reset: tuple[str, ...] = ()
    fill: str = ""
    key_prefix: str = ""  # instead of capstan-bench's; with a digit, <key> is a number
    # Each turn lasts SUSTAINED_FACTOR times as long, and until all replicas have applied the writes.
    sustained: bool = False

    def arguments(self) -> list[object]:
        percent = YCSB_READ_PERCENT.get(self.workload)
        workload = ["mixed", "--zipfian", "--get-percent", percent] if percent else [self.workload.lower()]
        commands: list[object] = ["--request", self.request] if self.request else ["--workload", *workload]
        return [*commands, *self.key_arguments(), "--pipeline", self.pipeline, "--clients", self.clients]

    def key_arguments(self) -> list[object]:
        return ["--key-prefix", self.key_prefix] if self.key_prefix else []


@dataclasses.dataclass
class Side:
    """A group of servers, the directives that they run under, and the number of replicas that writes WAIT for."""

    label: str
    group: servers.Group
    directives: dict[str, str] = dataclasses.field(default_factory=dict)
    wait: int = 0
    idle_cores: float = 0  # what the group uses without clients, where that is not negligible

    def measure(self, load: Load, options: argparse.Namespace) -> Figures:
        for member in self.group.members:
            for directive in self.directives.items():
                member.command("CONFIG", "SET", *directive)
        front = self.group.front
        seconds = options.seconds * (SUSTAINED_FACTOR if load.sustained else 1)
        # A consuming load has as many requests as its queue has elements, so each of them finds one.
        extent = ["--requests", round(BACKLOG_PER_SECOND * seconds)] if load.fill else ["--seconds", seconds]
        common = ["--keys", load.keys or options.keys, "--value-size", VALUE_BYTES, *extent]
        if load.fill:
            for command in load.reset:
                front.command(*command.split())
            servers.generate(front, "--request", load.fill, *load.key_arguments(), "--pipeline", 16, *common)
            self.wait_until_idle()
        cpu_before = self.group.cpu_s()
        found = servers.generate(front, *load.arguments(), *common,
                                 *(["--wait-replicas", self.wait] if self.wait else []))
        if load.sustained:
            found["per_second"] *= seconds / (seconds + self.replication_lag_s())
        self.wait_until_idle()
        cpu_s = self.group.cpu_s() - cpu_before
        if load.fill and front.command(*load.request.split()):
            raise RuntimeError(f"{self.group.label}: {load.workload} has left elements, so some requests took none")
        return {**found, "cpu_us": cpu_s / found["operations"] * 1e6}

    def replication_lag_s(self) -> float:
        """Returns how long one more write takes to reach all replicas, which apply a node's writes in order."""
        started = time.monotonic()
        self.group.front.command("SET", f"marker:{started}", 1)
        level = ("CONSISTENCY", "LOCAL") if "consistency" in self.directives else ()
        wait_for(lambda: all(member.command(*level, "EXISTS", f"marker:{started}") for member in self.group.members),
                 f"the replicas of {self.group.label} catch up", IDLE_DEADLINE_S)
        return time.monotonic() - started

    def wait_until_idle(self) -> None:
        wait_for(self.is_idle, f"{self.group.label} finishes its background work", IDLE_DEADLINE_S)

    def is_idle(self) -> bool:
        # A child that rewrites the append-only file shows in the CPU time only once it has ended.
        return busy_cores(self.group, IDLE_SAMPLE_S) < self.idle_cores + IDLE_CORES and not any(
            member.info("aof_rewrite_in_progress") == "1" for member in self.group.members)


@dataclasses.dataclass
class Row:
    """Compares our side with the fastest of the others."""

    load: Load
    ours: Side
    others: Sequence[Side]
    target: float | None = None  # the lowest acceptable ratio of throughputs
    p99_target: float | None = None  # the highest acceptable ratio of p99 latencies


class Report:
    """Collects tables and raw figures. Saves them after every row, as NAME.md and NAME.json in --out."""

    def __init__(self, name: str, options: argparse.Namespace, introduction: str) -> None:
        self.name, self.options = name, options
        self.raw: list[object] = []
        self.records: list[figures.Record] = []  # for each load, the medians of each side
        self.lines = [f"{servers.machine()}. {CLIENTS} clients, {options.keys:,} keys, {VALUE_BYTES}-byte values; "
                      f"medians of {options.rounds} rounds of {options.seconds:g} s. {introduction}"]
        self.heading = ""

    def add(self, heading: str, cells: dict[str, object]) -> None:
        """Adds a row, given by column name. A new heading starts a new table."""
        if heading != self.heading:
            self.heading = heading
            alignment = "".join("---:|" if str(cell)[:1].isdigit() else "---|" for cell in cells.values())
            self.lines += ["", f"### {heading}", "", f"| {' | '.join(cells)} |", f"|{alignment}"]
        self.lines.append(f"| {' | '.join(map(str, cells.values()))} |")
        print(self.lines[-1], file=sys.stderr)
        self.options.out.mkdir(parents=True, exist_ok=True)
        (self.options.out / f"{self.name}.json").write_text(json.dumps(self.raw, indent=1))
        figures.save(self.options.out, self.name, self.records)
        (self.options.out / f"{self.name}.md").write_text(f"{self}\n")

    def measure(self, load: Load, sides: Sequence[Side]) -> list[Figures]:
        """Returns the medians of each side. The side that begins changes from round to round."""
        runs: list[list[Figures]] = [[] for _ in sides]
        for side in sides if load.sustained else ():
            side.measure(load, self.options)  # fills the journal, whose segments are reused from then on
        for first in range(self.options.rounds):
            for turn in range(first, first + len(sides)):
                runs[turn % len(sides)].append(sides[turn % len(sides)].measure(load, self.options))
        self.raw += [{**vars(load), "servers": side.group.label, "side": side.label, "rounds": rounds}
                     for side, rounds in zip(sides, runs)]
        medians = [{name: statistics.median(run[name] for run in rounds) for name in MEDIANS} for rounds in runs]
        self.records.append({"workload": load.workload, "pipeline": load.pipeline, "clients": load.clients,
                             "sides": [{"label": side.label, **found} for side, found in zip(sides, medians)]})
        return medians

    def compare(self, heading: str, row: Row) -> None:
        ours, *others = self.measure(row.load, [row.ours, *row.others])
        side, theirs = max(zip(row.others, others), key=lambda pair: pair[1]["per_second"])
        ratio, p99_ratio = (ours[name] / theirs[name] for name in ("per_second", "p99_us"))
        verdicts = [verdict(f"ratio {row.target}", ratio >= row.target)] if row.target else []
        if row.p99_target:
            verdicts.append(verdict(f"p99 {row.p99_target}", p99_ratio <= row.p99_target))
        command = f"{row.ours.label} {row.load.workload}".strip() + (", one client" if row.load.clients == 1 else "")
        judged = {"target": "; ".join(verdicts)} if self.name == "targets" else {}
        self.add(heading, {"command": command, "P": row.load.pipeline, "beside": side.label, **columns(ours, theirs),
                           "ratio": f"{ratio:.2f}", "p99 ratio": f"{p99_ratio:.2f}", **judged})

    def __str__(self) -> str:
        return "\n".join(self.lines)


def columns(*sides: Figures) -> dict[str, object]:
    return {"thousand/s": " / ".join(f"{side['per_second'] / 1000:.1f}" for side in sides),
            "p99 ms": " / ".join(f"{side['p99_us'] / 1000:.2f}" for side in sides),
            "CPU µs": " / ".join(f"{side['cpu_us']:.2f}" for side in sides)}


def verdict(target: str, met: bool) -> str:
    return f"{target}: {'met' if met else 'MISSED'}"


def describe_pairs(options: argparse.Namespace) -> str:
    return f"Peers: {', '.join(peer.name for peer in options.peers)}. Pairs are Capstan / the fastest peer."


def busy_cores(group: servers.Group, seconds: float) -> float:
    before = group.cpu_s()
    time.sleep(seconds)
    return (group.cpu_s() - before) / seconds


def loaded(group: servers.Group, options: argparse.Namespace) -> servers.Group:
    servers.load(group.front, options.keys, VALUE_BYTES)
    return group


def replicated_peers(options: argparse.Namespace) -> list[servers.Group]:
    return [loaded(servers.redis_replicated(peer, "everysec", 2), options) for peer in options.peers]


def at_level(capstan: servers.Group, level: str) -> Side:
    return Side(level.upper().replace("=", " "), capstan, {"consistency": level})


def peers_with(groups: list[servers.Group], appendfsync: str = "everysec", wait: int = 0) -> list[Side]:
    suffix = f", WAIT {wait}" if wait else ""
    return [Side(f"{group.label}, {appendfsync}{suffix}", group, {"appendfsync": appendfsync}, wait)
            for group in groups]


def positive_integer(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def positive_number(text: str) -> float:
    if not 0 < float(text) < float("inf"):
        raise ValueError(text)
    return float(text)


def integer_list(text: str) -> list[int]:
    return [positive_integer(word) for word in text.split(",")]


def subset_of(known: Collection[str]) -> Callable[[str], list[str]]:
    def parse(text: str) -> list[str]:
        if unknown := set(text.split(",")) - set(known):
            raise argparse.ArgumentTypeError(f"{', '.join(sorted(unknown))}: not among {', '.join(known)}")
        return text.split(",")
    return parse


def argument_parser(description: str, pipelines: bool = True) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=description, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=positive_integer, default=3)
    parser.add_argument("--seconds", type=positive_number, default=2, help="of one measurement")
    parser.add_argument("--keys", type=positive_integer, default=100_000)
    if pipelines:
        parser.add_argument("--pipelines", type=integer_list, default=[1, 16], help="separated by commas")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    return parser
