#!/usr/bin/env python3
"""Finds commands whose cost grows faster than their job.

Runs each command family on one node, and on three nodes at each level. One thing grows to 1 x, 10 x and 100 x: the key,
with commands sent alone or in MULTI, or the length of a MULTI or pipeline. The cost is the servers' CPU time per
command, which should stay flat. Then the populations of testbed/workloads/populations.py grow in the same way (clients,
channels, users and so on), and the number of shards. Prints the rows that grow, and writes all rows to scaling.md in
--out.
"""
import argparse
import os
import pathlib
import random
import socket
import time
from collections.abc import Callable, Iterable, Iterator, Mapping

import servers
from testbed.harness import wait_for
from testbed.workloads.populations import POPULATIONS, Population, Site
from scaling_cases import FAMILIES, Family

SCALES = (1, 10, 100)
KEY_SIZE = 300  # at 1 x
BATCH_LENGTH = 40  # at 1 x; ten times that on one node, where commands are cheap
SAMPLE_LENGTH = 10
FLAGGED_GROWTH = 3
GIVE_UP_CPU_S = 0.15  # ten times the size would take too long
POPULATION_ROUNDS = 30
SHARD_COUNTS = (2, 20, 200)
SHARD_CASES = ("SET k{u} v; GET k{u}", "SET k{u} v PX 1", "(reconnect)")
SINGLE = "one node"
CONTAINERS = {"ACL", "CLIENT", "CONFIG", "FUNCTION", "INFO", "MEMORY", "PUBSUB", "SCRIPT", "SLOWLOG", "XGROUP", "XINFO"}
LEVELS = (SINGLE, "STRONG", "EVENTUAL", "LOCAL")


class Client:
    """Sends inline commands at one level, and checks replies only for errors."""

    def __init__(self, group: servers.Group, level: str) -> None:
        self.group, self.level = group, level
        self.socket = socket.create_connection(("127.0.0.1", group.front.port), 120)
        if level != SINGLE:
            self.pipeline([f"CONSISTENCY {level} TIMEOUT 60000"])

    def pipeline(self, commands: Iterable[str]) -> None:
        self.socket.sendall("\r\n".join([*commands, "PING\r\n"]).encode())
        replies = bytearray(b"\r\n")
        while not replies.endswith(b"+PONG\r\n"):
            if not (received := self.socket.recv(1 << 20)):
                raise ConnectionError("the server closed the connection")
            replies += received
        if (error := replies.find(b"\r\n-")) >= 0:
            raise servers.ReplyError(replies[error + 3:error + 200].decode(errors="replace"))

    def alone(self, commands: Iterable[str]) -> None:
        for command in commands:
            self.pipeline([command])

    def multi(self, commands: Iterable[str]) -> None:
        self.pipeline(["MULTI", *commands, "EXEC"])

    def total_cpu_s(self) -> float:
        """Waits until all replicas have applied the commands so far."""
        if self.level != SINGLE:
            self.pipeline(["CONSISTENCY EVENTUAL W ALL TIMEOUT 60000 SET barrier 1"])
        time.sleep(0.001)  # the clock of a thread that is still running lags behind
        return float(sum(servers.own_cpu_s(member.pid) for member in self.group.members))

    def cpu_s(self, send: Callable[[list[str]], None], commands: list[str]) -> float:
        before = self.total_cpu_s()
        send(commands)
        return max(self.total_cpu_s() - before, 1e-6)


def expand(case: str, size: int, count: int) -> list[str]:
    templates = case.split("; ")
    text = "\n".join(templates)
    numbers = (random.getrandbits(40) for _ in range(count // len(templates)))
    rounds = (text.format(r=random.randrange(1, size), u=number, b=number % 2) for number in numbers)
    return "\n".join(rounds).split("\n")


def series(client: Client, send: Callable[[list[str]], None], case: str, steps: list[tuple[int, int]]) -> list[float]:
    """Microseconds per command for each step: an index into SCALES, which is also the database, and a length."""
    costs: list[float] = []
    for database, length in steps:
        client.pipeline([f"SELECT {database}"])
        commands = expand(case, KEY_SIZE * SCALES[database], length)
        cpu_s = client.cpu_s(send, commands)
        if cpu_s < GIVE_UP_CPU_S and growth([*costs, cpu_s / len(commands) * 1e6]) > FLAGGED_GROWTH:
            # A flush may have run meanwhile.
            cpu_s = min(cpu_s, client.cpu_s(send, expand(case, KEY_SIZE * SCALES[database], length)))
        costs.append(cpu_s / len(commands) * 1e6)
        if cpu_s > GIVE_UP_CPU_S:
            break
    return costs


def growth(costs: list[float]) -> float:
    return costs[-1] / min(costs)


def row(case: str, level: str, what_grows: str, costs: list[float]) -> tuple[str, bool]:
    """The row, and whether it grows."""
    commands = [command.split() for command in case.split("; ")]
    name = ", ".join(" ".join(words[:2] if words[0] in CONTAINERS else words[:1]) for words in commands)
    cells = [f"{cost:.1f}" for cost in costs] + ["not run"] * (len(SCALES) - len(costs))
    grows = len(costs) == 1 or growth(costs) > FLAGGED_GROWTH
    return f"| {name} | {level} | {what_grows} | {' | '.join(cells)} |", grows


def fill(client: Client, family: Family) -> None:
    for database, scale in enumerate(SCALES):
        client.pipeline([f"SELECT {database}", *family.fill(KEY_SIZE * scale)])


def fill_concurrently(group: servers.Group, family: Family) -> None:
    for member in group.members:
        member.stop()
    for writer in group.members[:2]:
        writer.start()
        fill(Client(servers.Group(writer.label, [writer]), "LOCAL"), family)
        writer.stop()
    for member in group.members:
        member.start()
    wait_for(lambda: all(map(servers.serves, group.members)), "every node takes STRONG writes", 60)
    for member in group.members:
        Client(servers.Group(member.label, [member]), "LOCAL").total_cpu_s()


def family_rows(group: servers.Group, level: str, name: str) -> Iterator[tuple[str, bool]]:
    family = FAMILIES[name]
    if level == SINGLE and family.siblings or level not in (SINGLE, "STRONG") and not family.cases:
        return
    client = Client(group, level)
    client.pipeline(["FLUSHALL"])
    if family.siblings:
        client.total_cpu_s()
        fill_concurrently(group, family)
        client = Client(group, level)
    else:
        fill(client, family)
    keys = [(database, SAMPLE_LENGTH) for database in range(len(SCALES))]
    length = BATCH_LENGTH * (10 if client.level == SINGLE else 1)
    batches = [(family.batch_database, length * scale) for scale in SCALES]
    modes = [("key", client.alone, keys), ("key, in MULTI", client.multi, keys), ("MULTI", client.multi, batches)]
    if client.level == "STRONG":  # only these commands read each other's uncommitted effects
        modes.append(("pipeline", client.pipeline, batches))
    for case in family.cases + (family.strong_cases if client.level in (SINGLE, "STRONG") else ()):
        for mode, send, steps in modes:
            yield row(case, level, f"{name}: {mode}", series(client, send, case, steps))


def start(level: str, directives: Mapping[str, str]) -> servers.Group:
    arguments = [word for name, value in {"io-threads": "1", **directives}.items() for word in ("--" + name, value)]
    if level == SINGLE:
        return servers.Group(SINGLE, [servers.capstan("no", *arguments)])
    return servers.capstan_cluster(3, "--election-timeout", "3000", *arguments)


def case_cost(group: servers.Group, site: Site, case: str, size: int) -> float:
    """Microseconds per command. The best of three, because a flush may run during any one."""
    costs = []
    for _ in range(3):
        before = sum(servers.own_cpu_s(member.pid) for member in group.members)
        commands = site.run(case, size, POPULATION_ROUNDS)
        costs.append((sum(servers.own_cpu_s(member.pid) for member in group.members) - before) / commands * 1e6)
    return float(min(costs))


def population_rows(level: str, name: str, population: Population) -> Iterator[tuple[str, bool]]:
    group = start(level, population.directives)
    site = Site("127.0.0.1", group.front.port)
    costs: dict[str, list[float]] = {case: [] for case in population.cases + population.linear_cases}
    sizes = [population.size * scale // SCALES[-1] for scale in SCALES]
    for before, size in zip([0, *sizes], sizes):
        population.grow(site, range(before, size))
        for case in costs:
            costs[case].append(case_cost(group, site, case, size))
    site.close()
    group.discard()
    for case in costs:
        yield row(case, level, f"{name}, to {population.size:,}", costs[case])


def shard_rows(level: str) -> Iterator[tuple[str, bool]]:
    costs: dict[str, list[float]] = {case: [] for case in SHARD_CASES}
    for shards in SHARD_COUNTS:
        group = start(level, {"shards": str(shards)})
        site = Site("127.0.0.1", group.front.port)
        for case in costs:
            costs[case].append(case_cost(group, site, case, 1))
        site.close()
        group.discard()
    for case in costs:
        yield row(case, level, f"shards, to {SHARD_COUNTS[-1]}", costs[case])


def all_rows(options: argparse.Namespace) -> Iterator[tuple[str, bool]]:
    for level in options.levels:
        if families := [name for name in options.families if name in FAMILIES]:
            group = start(level, {})
            for name in families:
                yield from family_rows(group, level, name)
            group.discard()
        for name in options.families if level in (SINGLE, "STRONG") else ():
            if name in POPULATIONS:
                yield from population_rows(level, name, POPULATIONS[name])
            elif name == "shards":
                yield from shard_rows(level)


def setbit_line(client: Client) -> str:
    costs = []
    for size in (12_000, 12_000_000):
        client.pipeline(["FLUSHALL", f"SETRANGE k {size - 1} x", "SETBIT k 0 1"])
        rounds = ([f"SETBIT k {random.randrange(size * 8)} 1" for _ in range(SAMPLE_LENGTH)] for _ in range(3))
        costs.append(min(client.cpu_s(client.alone, commands) for commands in rounds) / SAMPLE_LENGTH * 1e6)
    return f"SETBIT, {client.level}: {costs[0]:.0f} µs on 12 kB, {costs[1]:.0f} µs on 12 MB"


def spop_line(client: Client) -> str:
    costs = []
    for count in (10_000, 100_000):
        client.pipeline(["FLUSHALL", *FAMILIES["sets"].fill(2 * count)])
        costs.append(client.cpu_s(client.multi, ["SPOP k"] * count))
    return f"SPOPs in one MULTI: {costs[0]:.3f} s for 10,000, {costs[1]:.3f} s for 100,000"


def worker_read_bytes(server: servers.Server) -> int:
    counters = pathlib.Path(f"/proc/{server.pid}/task/{server.pid}/io").read_text()  # the main thread is worker 0
    return int(counters.split("read_bytes:")[1].split()[0])


def cold_keys_line() -> str:
    server = servers.capstan("no", "--io-threads", "1", "--scrub-rate", "0")
    servers.load(server, 250_000, 400)
    server.stop()
    path = server.directory / "shards/0/data.mdb"
    with path.open("rb") as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    server.start()
    before = worker_read_bytes(server)
    server.command("KEYS", "no such key*")
    read = worker_read_bytes(server) - before
    return f"KEYS over {path.stat().st_size / 1e6:.0f} MB, cold page cache: the worker read {read / 1e6:.1f} MB"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    names = [*FAMILIES, *POPULATIONS, "shards"]
    parser.add_argument("--families", nargs="*", choices=names, default=names)
    parser.add_argument("--levels", nargs="+", choices=LEVELS, default=LEVELS)
    parser.add_argument("--table-only", action="store_true", help="skip the SETBIT, SPOP and KEYS figures")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    random.seed(1)
    lines = []

    def report(line: str, shown: bool = True) -> None:
        lines.append(line)
        if shown:
            print(line, flush=True)

    report(f"{servers.machine()}; CPU µs per command, summed over the servers.\n")
    report("| commands | level | what grows | 1 x | 10 x | 100 x |\n|---|---|---|---:|---:|---:|")
    for line, grows in all_rows(options):
        report(line, grows)
    if not options.table_only:
        single, cluster = start(SINGLE, {}), start("STRONG", {})
        report("")
        for level in ("STRONG", "LOCAL"):
            report("- " + setbit_line(Client(cluster, level)))
        report("- " + spop_line(Client(single, SINGLE)))
        report("- " + cold_keys_line())
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "scaling.md").write_text("\n".join(lines) + "\n")


if __name__ == "__main__":
    main()
