"""Turns the records of the parts into the tables of the manual. Each figure has a column of its own."""
from collections.abc import Callable, Iterator
from typing import NamedTuple

from command_costs.results import HIGH_RATIO, mean
from figures import Record
from release_figures.parts import MIXES

Row = dict[str, str]  # by the column's heading
MIB = 1 << 20
LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
CLIENTS = {"shared": "one connection, 200 in flight", "pool": "50 connections, P 16", "applications": "an application",
           "near": "an application, 1 ms between the nodes", "distant": "10 ms between the nodes"}
LAYOUTS = {"3x1": "3 nodes, 1 shard", "3x3": "3 nodes, 3 shards", "12x12": "12 nodes, 12 shards"}
LOSSES = {"killed": "the leader is killed", "killed (lease-reads no)": "the same with `lease-reads no`",
          "stopped": "the leader is frozen with SIGSTOP", "cut off silently": "the leader's packets vanish",
          "rolling restart": "each node is restarted in turn"}
COMMAND_SETUPS = {"node": "one node", "strong": "STRONG through a follower", "local": "LOCAL through a follower",
                  "http": "HTTP"}
WORST_COMMANDS = 10
CLOUD_LOADS = {"steady": "the steady load", "crash": "the steady load after a crash of all nodes",
               "replace": "the steady load while a follower is replaced", "backup": "the steady load during a backup",
               "writes": "SETs of uniform keys, at a fixed rate",
               "gets": "GETs of uniform keys, at the highest rate", "sets": "SETs of uniform keys, at the highest rate"}
CLOUD_TASKS = {"crash": "all nodes start after a crash, until they answer", "replace": "a follower is replaced",
               "backup": "a backup with default options", "restore": "a restore into an empty cluster"}


def number(value: float | None) -> str:
    """Has three significant digits, but at most two decimals. A missing figure leaves the cell empty."""
    if value is None:
        return ""
    return f"{value:,.{0 if value >= 99.95 else 1 if value >= 9.995 else 2}f}"


def whole(value: float | None) -> str:
    return "" if value is None else f"{value:,.0f}"


def thousands(value: float) -> str:
    return number(value / 1000)


def milliseconds(microseconds: float) -> str:
    return number(microseconds / 1000)


def markdown(rows: list[Row]) -> str:
    """Columns of figures are aligned to the right."""
    def is_figure(cell: str) -> bool:
        return not cell.strip("0123456789.,-")

    alignment = "".join("---:|" if all(is_figure(row[name]) for row in rows) else "---|" for name in rows[0])
    lines = [f"| {' | '.join(row[name] for name in rows[0])} |" for row in rows]
    return "\n".join([f"| {' | '.join(rows[0])} |", f"|{alignment}", *lines])


def faster_peer(record: Record) -> Record:
    return dict(max(record["sides"][1:], key=lambda side: side["per_second"]))


def command_of(record: Record) -> str:
    follower, _, level = record["sides"][0]["label"].rpartition(": ")
    return (f"{level} {record['workload']}".strip() + " through a follower" * bool(follower)
            + ", one client" * (record["clients"] == 1))


def beside_peers(*parts: list[Record]) -> Iterator[Row]:
    for record in (record for records in parts for record in records):
        ours, theirs = record["sides"][0], faster_peer(record)
        yield {"command": command_of(record), "P": str(record["pipeline"]), "the faster peer": theirs["label"],
               "Capstan, thousand/s": thousands(ours["per_second"]),
               "peer, thousand/s": thousands(theirs["per_second"]),
               "Capstan, p99 ms": milliseconds(ours["p99_us"]), "peer, p99 ms": milliseconds(theirs["p99_us"]),
               "Capstan, CPU µs": number(ours["cpu_us"]), "peer, CPU µs": number(theirs["cpu_us"])}


def headline(one_node: list[Record], three_nodes: list[Record], long_writes: list[Record]) -> Iterator[Row]:
    rows = {(row["command"], row["P"]): row for row in beside_peers(one_node, three_nodes, long_writes)}
    for nodes, command, pipeline in (("three nodes", "STRONG SET", "1"), ("three nodes", "LOCAL SET", "16"),
                                     ("three nodes", "STRONG GET through a follower", "16"),
                                     ("three nodes", "STRONG SET through a follower", "16"),
                                     ("one node", "SET", "16"), ("one node", "GET", "16")):
        row = rows[command, pipeline]
        peer, _, durability = row["the faster peer"].partition(", ")
        appendfsync, _, wait = (durability or "everysec").partition(", ")
        setup = ["two replicas"] * (nodes == "three nodes") + [f"`appendfsync {appendfsync}`"]
        yield {"workload": f"{nodes}, {command}" + f", pipeline {pipeline}" * (pipeline != "1"),
               "Capstan": row["Capstan, thousand/s"], "the faster of Redis and Valkey": row["peer, thousand/s"],
               "that peer and its set-up": ", ".join([peer, *setup, *([f"`{wait}`"] if wait else [])])}


def levels(records: list[Record]) -> Iterator[Row]:
    for record in records:
        yield {"workload": record["workload"], "P": str(record["pipeline"]),
               **{f"{side['label']}, thousand/s": thousands(side["per_second"]) for side in record["sides"]},
               **{f"{side['label']}, p99 ms": milliseconds(side["p99_us"]) for side in record["sides"]}}


def mixes(default: list[Record], by_key: list[Record]) -> Iterator[Row]:
    for mix, requests in MIXES.items():
        yield {"requests": requests,
               **{f"{order}, {record['shards']} shard{'s' * (record['shards'] > 1)}": thousands(record["per_second"])
                  for order, records in (("default order", default), ("order `key`", by_key))
                  for record in records if record["mix"] == mix}}


def pipelines(records: list[Record]) -> Iterator[Row]:
    for record in records:
        part, _, request = record["row"].partition(": ")
        yield {"clients": CLIENTS[part], "request": request,
               **{setup: thousands(rate) for setup, rate in record.items() if setup != "row"}}


def transactions(records: list[Record]) -> Iterator[Row]:
    for record in records:
        across, within = record["across"], record["baseline"]
        yield {"request": record["request"],
               "one shard, thousand/s": thousands(within["per_second"]) if within else "",
               "across shards, thousand/s": thousands(across["per_second"]),
               "one shard, p99 ms": milliseconds(within["p99_us"]) if within else "",
               "across shards, p99 ms": milliseconds(across["p99_us"])}


def more_nodes(records: list[Record]) -> Iterator[Row]:
    for command in dict.fromkeys(record["command"] for record in records):
        found = {LAYOUTS[record["layout"]]: record for record in records if record["command"] == command}
        yield {"command": command,
               **{f"{layout}: thousand/s": thousands(record["per_second"]) for layout, record in found.items()},
               **{f"{layout}: % of quota": whole(100 * record["quota_used"]) for layout, record in found.items()}}


def more_workers(records: list[Record]) -> Iterator[Row]:
    def figure(field: str, workers: int, target: str, pipeline: int | None) -> str:
        return number(mean(record[field] for record in records if record["workers"] == workers
                           and (record["target"], record.get("pipeline")) == (target, pipeline)))

    for target, pipeline in dict.fromkeys((record["target"], record.get("pipeline")) for record in records):
        if pipeline is not None:
            yield {"clients of": target, "P": str(pipeline),
                   **{f"{name}: {threads}, µs": figure(field, workers, target, pipeline)
                      for workers, name in ((1, "one worker"), (4, "four workers"))
                      for field, threads in (("busiest_us", "busiest thread"), ("all_us", "all threads"))}}


def region_latency(records: list[Record]) -> Iterator[Row]:
    for record in records:
        yield {"layout": record["layout"], "site": record["site"],
               **{f"{level} {command.upper()}": number(record[level][f"{command}_ms"])
                  for level in LEVELS for command in ("get", "set")}}


def region_traffic(records: list[Record]) -> Iterator[Row]:
    for record in records:
        yield {"layout": record["layout"], "idle, kB/s": whole(record["idle_bytes_per_second"] / 1000),
               "writing site": record["site"],
               **{f"bytes per {level} SET": whole(record[level]["bytes_per_set"]) for level in LEVELS}}


def footprint(records: list[Record]) -> Iterator[Row]:
    for record in records:
        yield {"data": record["data"],
               **{f"{server.split()[0]}, {kind} MiB": whole(sizes[f"{kind}_bytes"] / MIB)
                  for kind in ("memory", "disk") for server, sizes in record.items() if server != "data"}}


def failover(records: list[Record]) -> Iterator[Row]:
    for record in records:
        yield {"event": LOSSES[record["name"]], "median pause, ms": whole(record["median_ms"]),
               "longest pause, ms": whole(record["worst_ms"]),
               "error replies": whole(sum(record["errors"].values())) if "errors" in record else ""}


def start(records: list[Record]) -> Iterator[Row]:
    for record in records:
        yield {"server": record["server"], "after a clean stop, s": number(record["start after a clean stop"]),
               "after `kill -9`, s": number(record["start after kill -9"])}


def catchup(records: list[Record]) -> Iterator[Row]:
    periods = {"before": "with all nodes", "without it": "while it is down", "meanwhile": "while it catches up",
               "worst_meanwhile": "in the worst second", "afterwards": "afterwards"}
    for record in records:
        yield {"the replica": record["name"], "in step after, s": number(record["seconds"]),
               **{f"thousand/s {period}": thousands(record[field]) for field, period in periods.items()}}


def split(records: list[Record]) -> Iterator[Row]:
    for record in records:
        yield {"period": record["period"], "seconds": whole(record["seconds"]),
               "thousand/s": thousands(record["per_second"]),
               "thousand/s in the worst 5 s": thousands(record["worst_per_second"]),
               "longest command, ms": whole(max(record["moving_ms"], record["staying_ms"])),
               "memory growth, MiB": whole(record["growth_bytes"] / MIB)}


def tools(backup: list[Record], migration: list[Record]) -> Iterator[Row]:
    for record in (record for record in backup + migration if "task" in record):
        yield {"`capstan-admin`": f"`{record['task']}`", "seconds": number(record["seconds"]),
               "the tool's peak memory, MiB": whole(record["peak_mib"])}


def during_backup(records: list[Record]) -> Iterator[Row]:
    for record in (record for record in records if "command" in record):
        yield {"command": record["command"], "P": str(record["pipeline"]),
               "alone, thousand/s": thousands(record["alone"]),
               "during a backup, thousand/s": thousands(record["during"])}


def steps_among(names: dict[str, str], fits: list[Record], exceeds: list[Record]) -> list[tuple[str, Record]]:
    return [(size, record) for size, records in (("fits", fits), ("exceeds", exceeds))
            for record in records if record["step"] in names]


def cloud_loads(fits: list[Record], exceeds: list[Record]) -> Iterator[Row]:
    for size, record in steps_among(CLOUD_LOADS, fits, exceeds):
        yield {"size": size, "load": CLOUD_LOADS[record["step"]], "requests/s": whole(record["per_second"]),
               "p99 ms": milliseconds(record["p99_us"]), "longest wait, ms": milliseconds(record["max_us"]),
               "errors": whole(record["errors"]),
               "the leader's disk reads per request": number(record.get("reads_per_request")),
               "bytes written per byte set": number(record.get("amplification"))}


def command_means(records: list[Record]) -> Iterator[Row]:
    for setup, name in COMMAND_SETUPS.items():
        found = [record["ratio"] for record in records if record["setup"] == setup and record["ratio"]]
        yield {"setup": name, "geometric mean of the ratios": number(mean(found)), "ratios": whole(len(found)),
               f"of those, above {HIGH_RATIO}": whole(sum(ratio > HIGH_RATIO for ratio in found))}


def worst_commands(records: list[Record]) -> Iterator[Row]:
    """Of one node, and each operation only at its worst size."""
    worst: dict[str, Record] = {}
    for record in sorted(records, key=lambda record: -(record["ratio"] or 0)):
        if record["setup"] == "node" and record["ratio"]:
            worst.setdefault(record["row"], record)
    for row, record in list(worst.items())[:WORST_COMMANDS]:
        yield {"operation on one node": row.partition("/")[2], "size": f"{record['size']:,} {record['unit']}",
               "Capstan, CPU µs": number(record["cost"]), "peer, CPU µs": number(min(record["references"].values())),
               "ratio": number(record["ratio"])}


def cloud_tasks(fits: list[Record], exceeds: list[Record]) -> Iterator[Row]:
    for size, record in steps_among(CLOUD_TASKS, fits, exceeds):
        yield {"size": size, "task": CLOUD_TASKS[record["step"]], "seconds": number(record["seconds"]),
               "MB of data a second": number(record["bytes"] / record["seconds"] / 1e6) if "bytes" in record else ""}


def ratios(ours_and_kvrocks: list[Record], redis: list[Record]) -> Iterator[Row]:
    records = ours_and_kvrocks + redis
    has_failure = any("failure" in record for record in records)
    for record in records:
        row = {"server": record["server"].split()[0].capitalize(), "data / memory": f"{record['ratio']:g}"}
        for name in ("load/s", "disk MiB", "GET/s", "GET p99 ms", "mix/s", "mix p99 ms", "SET/s", "SET p99 ms",
                     "crash s", "errors"):
            row[name] = (number if name.endswith((" ms", " s")) else whole)(record.get(name))
        yield {**row, "outcome": record.get("failure", "")} if has_failure else row


class Table(NamedTuple):
    rows: Callable[..., Iterator[Row]]
    parts: tuple[str, ...]  # whose records are its arguments


# By the name of their place in the template.
TABLES = {
    "one-node": Table(beside_peers, ("one-node",)),
    "three-nodes": Table(beside_peers, ("three-nodes", "long-writes")),
    "levels": Table(levels, ("levels",)),
    "mixes": Table(mixes, ("mixes", "mixes-by-key")),
    "pipelines": Table(pipelines, ("pipelines",)),
    "transactions": Table(transactions, ("transactions",)),
    "more-nodes": Table(more_nodes, ("nodes",)),
    "more-workers": Table(more_workers, ("workers",)),
    "region-latency": Table(region_latency, ("regions",)),
    "region-traffic": Table(region_traffic, ("regions",)),
    "command-means": Table(command_means, ("commands",)),
    "worst-commands": Table(worst_commands, ("commands",)),
    "footprint": Table(footprint, ("footprint",)),
    "failover": Table(failover, ("failover",)),
    "start": Table(start, ("start",)),
    "catchup": Table(catchup, ("catchup",)),
    "split": Table(split, ("split",)),
    "tools": Table(tools, ("backup", "import")),
    "during-backup": Table(during_backup, ("backup",)),
    "cloud-loads": Table(cloud_loads, ("fits", "exceeds")),
    "cloud-tasks": Table(cloud_tasks, ("fits", "exceeds")),
    "ratios": Table(ratios, ("ratios", "ratio-of-redis")),
}
HEADLINE = Table(headline, ("one-node", "three-nodes", "long-writes"))
