#!/usr/bin/env python3
"""Measures mixes of requests on one connection, each against the slowest of its kinds alone. The target is 0.5.

Three nodes have one worker each. One connection to a follower of shard 0 keeps 200 requests in flight. Each kind
writes its own 100,000 keys, and reads use 100,000 others. Mixes with weak levels are held to the target only with
--order key. The exit status is 1 if a row misses the target or gets an error reply.

  alone     each kind alone; strong-id and script-publish against the same without the ID or the message
  pairs     two kinds in turn
  rare      one request in twenty is of another kind
  samples   three or more kinds at random, chosen by --seed
  zipfian   kinds that share Zipfian keys
  settings  tracking, notifications, a subscriber and a blocked worker, against the kinds alone without them
  ioredis   an application with 200 callers, with and without the rule `consistency "views:*" local`

--only takes such a group, a pattern for the names that --list shows ("*publish*"), or any mix in the form
KIND[:WEIGHT]+KIND...@SETTING..., such as strong-set:19+push@worker. The rows that it is compared with are added.

Writes mixes.md, with all rows, into --out.
"""
import argparse
import contextlib
import dataclasses
import fnmatch
import pathlib
import socket
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import comparison
import figures
import mix_cases
import servers
from mix_cases import Mix
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.resp import Closed, Connection

TARGET = 0.5
IN_FLIGHT = 200
KEYS = 100_000
DEFAULT_ORDER = "connection"
MIXING_ORDER = "key"
SETTLE_DEADLINE_S = 10


@dataclasses.dataclass(frozen=True)
class Application:
    """The ioredis application. Its level and order come from the nodes' directives."""

    weak: bool = False
    order: str = DEFAULT_ORDER

    @property
    def name(self) -> str:
        return "ioredis" + "@views-local" * self.weak + f"@order-{self.order}" * (self.order != DEFAULT_ORDER)

    def references(self) -> list["Application"]:
        return [] if self == Application() else [Application()]


Row = Mix | Application


def drain(subscriber: Connection) -> None:
    subscriber.socket.settimeout(None)
    while subscriber.socket.recv(1 << 18):
        pass


def work(worker: Connection) -> None:
    """Takes a job and discards the others, so that it waits again however fast the pushes come."""
    with contextlib.suppress(Closed, BrokenPipeError):
        while True:
            for reply in worker.pipeline([("DEL", "{jobs}waiting", "{jobs}active"),
                                          ("BLMOVE", "{jobs}waiting", "{jobs}active", "RIGHT", "LEFT", 0)]):
                if reply.is_error:
                    raise RuntimeError(f"the worker got {reply}")


@contextlib.contextmanager
def bystander(server: servers.Server, first: list[tuple[str, ...]],
              loop: Callable[[Connection], None]) -> Iterator[None]:
    """Another client, which sends the commands `first` and then runs `loop` until the end of the block."""
    with Connection(server.port, timeout=servers.PATIENCE_S) as client, ThreadPoolExecutor(1) as thread:
        if any(reply.is_error for reply in client.pipeline(first)):
            raise RuntimeError(f"an error reply to {first}")
        running = thread.submit(loop, client)
        try:
            yield
            ended_early = running.done()
        finally:
            with contextlib.suppress(OSError):
                client.socket.shutdown(socket.SHUT_RDWR)
        if ended_early:
            raise RuntimeError(f"the other client ended early: {running.exception() or 'its connection was closed'}")


class Cluster:
    def __init__(self, shards: int, options: argparse.Namespace) -> None:
        self.options = options
        self.group = servers.capstan_cluster(3, "--shards", shards, "--io-threads", 1, binary=options.server.resolve())
        self.leader = self.group.front
        leaders = servers.leaders_of(self.group)
        self.follower = min((member for member in self.group.members if member is not self.leader),
                            key=lambda member: leaders.count(member.port))
        self.directives: dict[str, str] = {}

    def load(self) -> None:
        servers.load(self.leader, KEYS, 64, clients=4, pipeline=IN_FLIGHT)
        servers.generate(self.leader, "--request", "SET shared:<key> 1", "--zipfian", "--keys", KEYS,
                         "--requests", KEYS // 10, "--clients", 1, "--pipeline", IN_FLIGHT)
        # SCAN is slower once keys are in LMDB. That must not change between a row and the one it is compared with.
        for member in self.group.members:
            member.command("SAVE")

    def prepare(self, order: str, consistency: str = "strong", events: str = "") -> None:
        """Sets the directives of the next row, and lets the background work of the previous one end."""
        wanted = {"pipeline-order": order, "consistency": consistency, "notify-keyspace-events": events}
        for directive in wanted.items() - self.directives.items():
            for member in self.group.members:
                member.command("CONFIG", "SET", *directive)
        self.directives = wanted
        deadline = time.monotonic() + SETTLE_DEADLINE_S
        while comparison.busy_cores(self.group, 0.05) > 0.2 and time.monotonic() < deadline:
            pass

    def run_application(self, row: Application) -> float:
        self.prepare(row.order, consistency="strong ; views:* local" if row.weak else "strong")
        # The first second of Node.js is slow, until it has compiled the client.
        return float(servers.run(["node", servers.ROOT / "bench/ioredis_views.mjs", NODE,
                                  f"redis://127.0.0.1:{self.follower.port}", 4 * self.options.seconds]))

    def run_mix(self, mix: Mix, seed: int) -> float:
        self.prepare(self.options.order, events="EA" if "notifications" in mix.settings else "")
        with contextlib.ExitStack() as others:
            if "subscriber" in mix.settings:
                subscriptions: list[tuple[str, ...]] = [("SUBSCRIBE", "news"), ("PSUBSCRIBE", "__keyevent@0__:*")]
                others.enter_context(bystander(self.leader, subscriptions, drain))
            if "worker" in mix.settings:
                others.enter_context(bystander(self.follower, [("DEL", "{jobs}waiting")], work))
            found = servers.generate(self.follower, *mix.arguments(), "--clients", 1, "--pipeline", IN_FLIGHT,
                                     "--keys", KEYS, "--seconds", self.options.seconds, "--seed", seed)
        return float(found["per_second"])


def measure(shards: int, rows: list[Row], options: argparse.Namespace) -> dict[Row, float]:
    """The median rate of each row, except for those that failed."""
    rates: dict[Row, list[float]] = {row: [] for row in rows}
    cluster = Cluster(shards, options)
    try:
        cluster.load()
        for turn in range(options.rounds):
            for row in list(rates):
                try:
                    rate = cluster.run_mix(row, turn + 1) if isinstance(row, Mix) else cluster.run_application(row)
                    rates[row].append(rate)
                    print(f"--shards {shards} {row.name}: {rate:,.0f}", file=sys.stderr)
                except RuntimeError as error:
                    del rates[row]
                    print(f"--shards {shards} {row.name} failed: {error}", file=sys.stderr)
    except servers.ReplyError as error:
        sys.exit(f"{options.server} answered: {error}")
    finally:
        cluster.group.discard()
    return {row: statistics.median(found) for row, found in rates.items()}


@dataclasses.dataclass
class Result:
    row: Row
    shards: int
    rate: float | None  # None: the row failed
    reference: float | None  # None: there is none, or one of its rows failed
    held: bool  # to the target

    @staticmethod
    def of(row: Row, shards: int, rates: dict[Row, float], order: str) -> "Result":
        references = [rates.get(reference, 0) for reference in row.references()]
        held = not row.weak or (row.order if isinstance(row, Application) else order) == MIXING_ORDER
        return Result(row, shards, rates.get(row), min(references, default=0) or None, held)

    @property
    def ratio(self) -> float | None:
        return self.rate / self.reference if self.rate is not None and self.reference else None

    @property
    def missed(self) -> bool:
        return self.held and self.ratio is not None and self.ratio < TARGET

    def line(self) -> str:
        start = f"| {self.row.name} | {self.shards} |"
        if self.rate is None:
            return f"{start} | | | **failed** |"
        if self.ratio is None:
            return f"{start} {self.rate:,.0f} | | | |"
        verdict = "**missed**" if self.missed else "met" if self.held else "not held to it"
        return f"{start} {self.rate:,.0f} | {self.reference:,.0f} | {self.ratio:.3f} | {verdict} |"


def table(heading: str, results: list[Result]) -> list[str]:
    return [f"## {heading}", "", f"| row | shards | per second | compared with | ratio | target {TARGET} |",
            "|---|---:|---:|---:|---:|---|", *(result.line() for result in results), ""] if results else []


def report(results: list[Result], options: argparse.Namespace) -> None:
    mixes = [result for result in results if isinstance(result.row, Mix)]
    alone = [result for result in results if isinstance(result.row, Mix) and result.row.is_alone]
    ranked = sorted((result for result in mixes if result.ratio is not None), key=lambda result: result.ratio or 0)
    held = [result for result in results if result.held and result.ratio is not None]
    summary = "\n".join([
        "# Mixes", "", f"{servers.machine()}. Order {options.order}, {options.seconds} s per row.", "",
        *table("Alone", alone),
        *table("Worst mixes", [result for result in ranked if result.held][:options.worst]),
        *table(f"Worst mixes with weak levels, which need order {MIXING_ORDER}",
               [result for result in ranked if not result.held][:options.worst]),
        *table("ioredis, against the same application without settings",
               [result for result in results if isinstance(result.row, Application)]),
        *table("Failed", [result for result in results if result.rate is None]),
        f"{sum(result.missed for result in held)} of {len(held)} rows missed the target.", ""])
    print(summary, end="")
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "mixes.md").write_text("\n".join([summary, *table("All rows", results)]))
    figures.save(options.out, "mixes", [{"mix": result.row.name, "shards": result.shards, "per_second": result.rate}
                                        for result in results])


def with_references(row: Row) -> list[Row]:
    return [*(needed for reference in row.references() for needed in with_references(reference)), row]


def select(options: argparse.Namespace) -> list[Row]:
    """The rows that --only names, each after those that it is compared with."""
    groups: dict[str, list[Row]] = {name: list(mixes) for name, mixes in mix_cases.generate(options.seed).items()}
    groups["ioredis"] = [Application(weak, order) for order in (DEFAULT_ORDER, options.order) for weak in (False, True)]
    known = [row for rows in groups.values() for row in rows]
    chosen: list[Row] = []
    for name in options.only or ["*"]:
        chosen += groups.get(name) or [row for row in known if fnmatch.fnmatchcase(row.name, name)] or [Mix.parse(name)]
    return list(dict.fromkeys(needed for row in chosen for needed in with_references(row)))


def main() -> int:
    settings = "".join(f"\n  {name:14} {text}" for name, text in mix_cases.SETTINGS.items())
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter,
                                     epilog=f"kinds: {', '.join(mix_cases.KINDS)}\n\nsettings:{settings}")
    parser.add_argument("--order", default=DEFAULT_ORDER, help="the nodes' pipeline-order (default: %(default)s)")
    parser.add_argument("--shards", type=comparison.integer_list, default="1,4", help="default: %(default)s")
    parser.add_argument("--only", action="append", metavar="NAME", help="repeatable")
    parser.add_argument("--list", action="store_true", help="print the names of the rows, and measure nothing")
    parser.add_argument("--seconds", type=float, default=0.75, help="per row; four times as long for ioredis")
    parser.add_argument("--rounds", type=comparison.positive_integer, default=1, help="the tables show medians")
    parser.add_argument("--seed", type=int, default=1, help="of the sampled mixes")
    parser.add_argument("--worst", type=comparison.positive_integer, default=20, help="how many mixes to print")
    parser.add_argument("--no-target", action="store_true", help="a missed target does not change the exit status")
    parser.add_argument("--server", type=pathlib.Path, default=servers.CAPSTAN, help="another capstan-server")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    try:
        rows = select(options)
    except ValueError:
        parser.error("--only takes a group, a pattern that matches a row of --list, or a mix of known kinds")
    if options.list:
        print("\n".join(row.name for row in rows))
        return 0
    if any(isinstance(row, Application) for row in rows):
        install_node_packages()
    rates = {shards: measure(shards, rows, options) for shards in options.shards}
    results = [Result.of(row, shards, rates[shards], options.order) for row in rows for shards in rates]
    report(results, options)
    return int(any(result.rate is None or (result.missed and not options.no_target) for result in results))


if __name__ == "__main__":
    sys.exit(main())
