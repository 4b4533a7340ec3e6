#!/usr/bin/env python3
"""Injects faults into a temporary cluster under load, then prints availability per level and the checker's verdict."""
import argparse
import collections
import contextlib
import math
import os
import random
import shutil
import sys
import time
from collections.abc import Callable, Iterator

from testbed import environment
from testbed.checkers import growth
from testbed.checkers.survivors import Outages
from testbed.cluster import Cluster, Node, error_word, local
from testbed.harness import wait_for
from testbed.load import Load
from testbed.nodes.faults import (bridge, cut_minority, cut_one_way, deafen_leader, isolate_leader, kill_all,
                                  kill_leader, kill_one, lose_packets, restart_leader, stop_leader, stop_one)
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.resp import Closed, Connection
from testbed.storage import directories
from testbed.workloads.history_load import HistoryLoad, expect_linearizable, last_reads
import large_soak
import soak
from temporary_cluster import temporary_cluster

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
TIMEOUT_MS = 500
FAULT_S = 2.0
REPLY_TIMEOUT_S = 10  # twice the default strong-timeout
DEADLINE_S = 60
Fault = Callable[[Cluster, random.Random], object]


def wipe_disk(cluster: Cluster, choose: random.Random) -> Node:
    node: Node = choose.choice(cluster.nodes)
    lose_disk(node)
    return node


def remove_journal(cluster: Cluster, choose: random.Random) -> str:
    node = kill_one(cluster, choose)
    shutil.rmtree(os.path.join(node.directory, "journal"))
    return replace_refused_disk(node)


def truncate_store(cluster: Cluster, choose: random.Random) -> str:
    node = kill_one(cluster, choose)
    os.truncate(os.path.join(node.directory, "shards/0/data.mdb"), 8192)
    return replace_refused_disk(node)


def replace_refused_disk(node: Node) -> str:
    directories.refused_start(node)
    lose_disk(node)
    return f"{node} refuses to start and gets an empty directory"


def restore_old_copy(cluster: Cluster, choose: random.Random) -> str:
    node = kill_one(cluster, choose)
    directories.copy_directory(node)
    cluster.wait_until_serves(node.start())
    node.kill()
    directories.restore_directory(node)
    before = len(directories.set_aside(node))
    node.spawn()
    wait_for(lambda: len(directories.set_aside(node)) > before, f"{node} notices the old copy", DEADLINE_S)
    node.wait_ready()
    return f"{node} notices it and rejoins"


PROCESS_FAULTS: list[Fault] = [kill_leader, kill_one, kill_all, stop_leader, stop_one, restart_leader]
NETWORK_FAULTS: list[Fault] = [isolate_leader, cut_minority, cut_one_way, deafen_leader, bridge, lose_packets]
SCENARIOS: dict[str, list[Fault]] = {
    "random-failures": PROCESS_FAULTS,
    "network-partition": NETWORK_FAULTS,
    "load-with-failures": PROCESS_FAULTS + NETWORK_FAULTS,
    "disk-faults": [wipe_disk, remove_journal, truncate_store, restore_old_copy],
}


class Probe:
    """Adds unique members to its level's set through one node, whenever that node runs."""

    def __init__(self, node: Node, level: str, pipeline: int) -> None:
        self.node, self.level, self.pipeline = node, level, pipeline
        self.sent = 0
        self.acknowledged: set[bytes] = set()
        self.available_s = self.total_s = 0.0
        self.sampled_at = time.monotonic()

    def sample(self) -> None:
        share = self.write() if self.node.is_up() else None
        began, self.sampled_at = self.sampled_at, time.monotonic()
        if share is not None:
            self.available_s += share * (self.sampled_at - began)
            self.total_s += self.sampled_at - began

    def write(self) -> float:
        """Returns the share of the writes that were acknowledged."""
        members = [f"{self.node}:{self.sent + number}".encode() for number in range(self.pipeline)]
        self.sent += len(members)
        command = ("CONSISTENCY", self.level, "TIMEOUT", TIMEOUT_MS, "SADD", self.level)
        try:
            with self.node.connect(timeout=2 * TIMEOUT_MS / 1000) as client:
                replies = client.pipeline([(*command, member) for member in members])
        except (OSError, Closed):
            return 0
        added = [member for member, reply in zip(members, replies) if not reply.is_error]
        self.acknowledged.update(added)
        return len(added) / len(members)


class Caller:
    """Writes and reads through one node with the default timeout. It records every attempt, and repeats none."""

    def __init__(self, node: Node, level: str) -> None:
        self.node, self.level, self.key = node, level, f"{level}:{node}"
        self.connection: Connection | None = None
        self.requests: list[tuple[float, float, str]] = []  # start, end, and the error or ""

    def write_and_read(self) -> None:
        for command in ("INCR", "GET"):
            began = time.monotonic()
            try:
                self.connection = self.connection or self.node.connect(timeout=REPLY_TIMEOUT_S)
                error = error_word(self.connection.call("CONSISTENCY", self.level, command, self.key))
            except (OSError, Closed):
                self.connection, error = None, "without a reply"
            self.requests.append((began, time.monotonic(), error))


@contextlib.contextmanager
def probing(cluster: Cluster, pipeline: int) -> Iterator[tuple[list[Probe], list[Caller]]]:
    load = Load()
    probes = [Probe(node, level, pipeline) for node in cluster.nodes for level in LEVELS]
    for probe in probes:
        load.repeat(probe.sample, pause_s=0.05)
    callers = [Caller(node, level) for node in cluster.nodes for level in LEVELS]
    for caller in callers:
        load.repeat(caller.write_and_read, pause_s=0.01)
    with load:
        yield probes, callers


def inject_faults(cluster: Cluster, options: argparse.Namespace, outages: Outages) -> HistoryLoad:
    """Runs one fault per round, beside the STRONG clients whose history is checked."""
    choose = random.Random(options.seed)
    scenario = SCENARIOS[options.scenario]
    faults: list[Fault] = []
    load = HistoryLoad(cluster, choose)
    with load:
        for load.round in range(1, options.rounds + 1):
            faults = faults or choose.sample(scenario, len(scenario))
            fault = faults.pop()
            load.wait_for_more("before the fault")
            load.allow_all()
            with outages.injecting():
                target = fault(cluster, choose)
            print(f"round {load.round}: {fault.__name__.replace('_', ' ')}: {target}", flush=True)
            load.wait_for_more("during the fault")
            time.sleep(FAULT_S)
            cluster.mend()
            wait_for(lambda: all(votes(node) for node in cluster.nodes), "all nodes vote", DEADLINE_S)
            cluster.wait_until_serves()
            outages.end()
    return load


def converged_members(cluster: Cluster, level: str) -> set[bytes]:
    found: list[set[bytes]] = []

    def agree() -> bool:
        found[:] = [set(cluster.insist(node, *local("SMEMBERS", level)).plain()) for node in cluster.nodes]
        found.append(set(cluster.insist(cluster.nodes[0], "SMEMBERS", level).plain()))
        return all(members == found[0] for members in found)

    wait_for(agree, f"the replicas agree on the {level} writes", DEADLINE_S, 0.2)
    return found[0]


def report_levels(cluster: Cluster, probes: list[Probe]) -> set[str]:
    """Prints the table, and returns the levels that lost acknowledged writes."""
    print(f"\n{'level':<10}{'availability':>12}{'writes':>9}{'acknowledged':>14}{'lost':>7}")
    losers = set()
    for level in LEVELS:
        own = [probe for probe in probes if probe.level == level]
        acknowledged = {member for probe in own for member in probe.acknowledged}
        lost = acknowledged - converged_members(cluster, level)
        available = sum(probe.available_s for probe in own) / sum(probe.total_s for probe in own)
        sent = sum(probe.sent for probe in own)
        print(f"{level:<10}{available:>12.1%}{sent:>9}{len(acknowledged):>14}{len(lost):>7}")
        if lost:
            losers.add(level)
    return losers


def report_survivors(callers: list[Caller], outages: Outages) -> None:
    print(f"\nrequests at surviving nodes\n{'level':<10}{'succeeded':>12}{'requests':>10}{'slowest':>10}  failed")
    for level in LEVELS:
        requests = [(ended - began, error) for caller in callers if caller.level == level
                    for began, ended, error in caller.requests if outages.survived(caller.node, began, ended)]
        errors = collections.Counter(error for _, error in requests if error)
        # The share is rounded down, so that 100 % means no failure.
        share = f"{10000 * (len(requests) - errors.total()) // len(requests) / 100:.2f}%" if requests else "-"
        slowest = max((seconds for seconds, _ in requests), default=0)
        failed = ", ".join(f"{count} {error}" for error, count in errors.most_common()) or "0"
        print(f"{level:<10}{share:>12}{len(requests):>10}{slowest:>8.2f} s  {failed}")


def run(options: argparse.Namespace) -> None:
    print(f"{options.scenario}: {options.nodes} nodes, {options.rounds} rounds, seed {options.seed}", flush=True)
    with temporary_cluster(os.path.abspath(options.server), options.nodes) as cluster:
        cluster.wait_until_serves()
        outages = Outages(cluster)
        with probing(cluster, 50 if options.scenario == "load-with-failures" else 1) as (probes, callers):
            load = inject_faults(cluster, options, outages)
        losers = report_levels(cluster, probes)
        report_survivors(callers, outages)
        history = load.history() + last_reads(cluster, options.rounds)
    if options.scenario == "disk-faults":
        losers.discard("LOCAL")  # it promises only one copy
    assert not losers, "acknowledged writes were lost at " + ", ".join(sorted(losers))
    expect_linearizable(history, options, [])
    print(f"\nverdict: PASS. {len(history)} STRONG operations are linearizable, and the replicas have converged.")


def positive(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError("must be above 0")
    return float(text)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="./capstan chaos", description=__doc__)
    parser.add_argument("scenario", choices=[*SCENARIOS, "soak"])
    parser.add_argument("--rounds", type=int, help="the number of faults, one after another (default 6); not for soak")
    parser.add_argument("--nodes", type=int, choices=(3, 5, 7), help="(default 3)")
    parser.add_argument("--seed", type=int, help="repeats the random choices")
    parser.add_argument("--server", required=True, help=argparse.SUPPRESS)
    group = parser.add_argument_group("soak", "Fails if memory, disk space, files, threads or the p99 keep growing.")
    group.add_argument("--minutes", type=positive, help=f"(default 60; a verdict needs {growth.MIN_SECONDS // 60})")
    group.add_argument("--rate", type=positive, help="requests per second (default 200)")
    group.add_argument("--samples", metavar="FILE", help="where to write the measurements (default build/soak.jsonl)")
    group.add_argument("--judge", metavar="FILE", help="judges the measurements of an earlier run, and starts nothing")
    group.add_argument("--large", action="store_true", default=None,
                       help="on the machines of `bench large`, for 120 minutes, with twelve times --rate; needs root, "
                            "12 GiB of memory and 75 GB of disk")
    group.add_argument("--keys", type=int, help="with --large: keys of 500 bytes, at least 1000 (default 5000000)")
    group.add_argument("--memory-mib", type=int, help="with --large: of each machine, at least 256 (default 1024)")
    options = parser.parse_args()
    defaults: dict[str, object] = {"nodes": 3, "seed": random.randrange(10**6)}
    if options.scenario != "soak":
        defaults |= {"rounds": 6}
    elif options.judge is None:
        defaults |= {"minutes": 60, "rate": 200, "samples": "build/soak.jsonl"}
        if options.large:
            defaults |= {"large": True, "minutes": 120, "keys": 5_000_000, "memory_mib": 1024}
    else:
        defaults = {"judge": None}
    given = {name: value for name, value in vars(options).items() if value is not None}
    for name in given.keys() - {"scenario", "server", *defaults}:
        context = "--judge" if "judge" in defaults else options.scenario
        lacks_large = context == "soak" and name in ("keys", "memory_mib")
        parser.error(f"--{name.replace('_', '-')} {'needs --large' if lacks_large else 'does not apply to ' + context}")
    for name, least in (("rounds", 1), ("keys", 1000), ("memory_mib", 256)):
        if given.get(name, least) < least:
            parser.error(f"--{name.replace('_', '-')} must be at least {least}")
    vars(options).update(defaults | given)
    return options


def main() -> None:
    environment.prepare()
    options = parse_options()
    try:
        if options.judge is not None:
            soak.judge_file(options.judge)
        elif options.large:
            large_soak.run(options)
        elif options.scenario == "soak":
            soak.run(options)
        else:
            run(options)
    except growth.CannotJudge as reason:
        print(f"\nverdict: NONE. {reason}")
        sys.exit(2)
    except (AssertionError, OSError, Closed) as failure:
        print(f"\nverdict: FAIL. {failure}")
        sys.exit(1)


if __name__ == "__main__":
    main()
