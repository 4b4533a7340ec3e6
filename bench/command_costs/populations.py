"""Costs that must not depend on the number of clients, channels, users, shards and the like.

Each population needs servers of its own, so these rows are slow. A cost is that of one command, sent alone.
"""
import argparse
import contextlib
import os
import pathlib
import random
from collections.abc import Iterator, Mapping

import servers
from command_costs.results import Result
from command_costs.setups import SETUPS, start_capstan
from command_costs.templates import command_names
from testbed.workloads.populations import POPULATIONS, Site

ROUNDS = 30
SHARD_COUNTS = (2, 20, 200)
SHARD_CASES = ("SET k{u} v; GET k{u}", "SET k{u} v PX 1", "(reconnect)")
COLD_KEYS = "populations/cold-keys"
NAMES = [*(f"populations/{name}" for name in (*POPULATIONS, "shards")), COLD_KEYS]


@contextlib.contextmanager
def _started(setup: str, options: argparse.Namespace,
             directives: Mapping[str, str]) -> Iterator[tuple[servers.Group, Site]]:
    arguments = [word for name, value in {"io-threads": "1", **directives}.items() for word in ("--" + name, value)]
    if SETUPS[setup].level:
        group = servers.capstan_cluster(3, "--election-timeout", "3000", *arguments, binary=options.server)
    else:
        group = start_capstan(SETUPS[setup], "capstan", options.server, arguments)
    with contextlib.closing(Site("127.0.0.1", group.front.port)) as site:
        yield group, site
    group.discard()


def _result(setup: str, name: str, group: servers.Group, site: Site, case: str, size: int) -> Result:
    """The best of three, because a flush may run during any one."""
    costs = []
    for _ in range(3):
        before = group.cpu_s()
        commands = site.run(case, size, ROUNDS)
        costs.append((group.cpu_s() - before) / commands * 1e6)
    row = f"{name}: {', '.join(command_names(case))}"
    return Result(setup, row, size, "members", growth_only=True, cost=min(costs))


def _measure(setup: str, name: str, options: argparse.Namespace) -> Iterator[Result]:
    population = POPULATIONS.get(name.removeprefix("populations/"))
    if not population:
        for shards in SHARD_COUNTS:
            with _started(setup, options, {"shards": str(shards)}) as (group, site):
                yield from (_result(setup, name, group, site, case, shards) for case in SHARD_CASES)
        return
    with _started(setup, options, population.directives) as (group, site):
        sizes = [population.size // 100, population.size // 10, population.size]
        for before, size in zip([0, *sizes], sizes):
            population.grow(site, range(before, size))
            for case in population.cases + population.linear_cases:
                yield _result(setup, name, group, site, case, size)


def run(options: argparse.Namespace) -> Iterator[Result]:
    random.seed(options.seed)
    for setup in ("node", "strong"):
        for name in options.populations if setup in options.setups else ():
            if name != COLD_KEYS:
                yield from _measure(setup, name, options)


def _worker_read_bytes(server: servers.Server) -> int:
    counters = pathlib.Path(f"/proc/{server.pid}/task/{server.pid}/io").read_text()  # the main thread is worker 0
    return int(counters.split("read_bytes:")[1].split()[0])


def cold_keys_line(binary: str) -> str:
    """A worker that reads from the disk itself keeps its other clients waiting, which no CPU time shows."""
    server = servers.capstan("no", "--io-threads", "1", "--scrub-rate", "0", binary=binary)
    servers.load(server, 250_000, 400)
    server.stop()
    path = server.directory / "shards/0/data.mdb"
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    server.start()
    before = _worker_read_bytes(server)
    server.command("KEYS", "no such key*")
    read = _worker_read_bytes(server) - before
    return f"KEYS over {path.stat().st_size / 1e6:.0f} MB, cold page cache: the worker read {read / 1e6:.1f} MB."
