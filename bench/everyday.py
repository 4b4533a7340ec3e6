#!/usr/bin/env python3
"""Compares this build with an earlier commit in ordinary use, and exits with status 1 if a figure got worse.

Each row runs on a new cluster of three nodes with default settings. Clients send at fixed rates, and a wait counts from
the time at which its request was due. A request is a command, a pipeline or a MULTI. The nodes are connected through
proxies on loopback, which count and limit their traffic, so no row needs root.

A round runs a row once on each build. A row that looks worse runs again, and a figure is marked if it exceeded its
noise in every round. A row that cannot be measured also gives status 1. Writes everyday.md and everyday.json into
--out.
"""
import argparse
import dataclasses
import fnmatch
import json
import math
import os
import pathlib
import sys
import tempfile
import time

import servers
from everyday_use.baseline import FAILURES, LATEST_RELEASE, is_program, server_of
from everyday_use.judge import Result
from everyday_use.measure import Settings, measure, schedule
from everyday_use.report import report
from everyday_use.rows import ROWS, Row

DEFAULT_ROUNDS = 3


def seconds(text: str) -> float:
    if not 0 < float(text) < math.inf:
        raise argparse.ArgumentTypeError("must be a positive number")
    return float(text)


def matching_rows(patterns: str) -> list[str]:
    names = []
    for pattern in patterns.split(","):
        found = fnmatch.filter([row.name for row in ROWS], pattern)
        if not found:
            raise argparse.ArgumentTypeError(f'no row matches "{pattern}"; --help lists the rows')
        names += found
    return names


def parse_options() -> argparse.Namespace:
    rows = "\n".join(f"  {row.name:18}{row.description}" for row in ROWS)
    parser = argparse.ArgumentParser(description=__doc__, epilog="rows:\n" + rows,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--against", metavar="COMMIT", default=LATEST_RELEASE,
                      help="a git revision, a release, or the path of a server (default: %(default)s)")
    mode.add_argument("--alone", action="store_true", help="measure this build once, and compare nothing")
    add = parser.add_argument
    add("--only", type=matching_rows, action="extend", metavar="ROWS", help="names or globs, with commas between them")
    add("--skip", type=matching_rows, action="extend", metavar="ROWS", default=[], help="leave these rows out")
    add("--seconds", type=seconds, default=4, help="of one run (default: %(default)s)")
    add("--patience", type=seconds, default=10, metavar="SECONDS",
        help="after a run, until outstanding replies and events count as lost (default: %(default)s)")
    add("--rounds", type=int, help=f"in which a figure must be worse (default: {DEFAULT_ROUNDS})")
    add("--set", nargs=2, action="append", default=[], metavar=("DIRECTIVE", "VALUE"), help="for all nodes; repeatable")
    add("--server", default=str(servers.CAPSTAN), help="measure this server as this build")
    add("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()

    options.rows = [row for row in ROWS
                    if (options.only is None or row.name in options.only) and row.name not in options.skip]
    if not options.rows:
        parser.error("--skip leaves no row")
    if options.rounds is not None and (options.alone or options.rounds < 1):
        parser.error("--rounds must be at least 1, and cannot be combined with --alone")
    options.server = os.path.abspath(options.server)
    if not is_program(options.server):
        parser.error(f"there is no server {options.server}")
    try:
        options.baseline = None if options.alone else server_of(options.against)
    except FAILURES as failure:
        parser.error(f"--against {options.against}: {failure}")
    return options


def compare(row: Row, options: argparse.Namespace) -> Result:
    settings = Settings(options.seconds, options.patience, dict(options.set))
    schedules = schedule(row, settings.seconds)
    result = Result()
    sides = [(options.server, result.current)]
    if options.baseline:
        sides.append((options.baseline, result.baseline))
    for number in range(options.rounds or DEFAULT_ROUNDS):
        print(f"{row.name}, round {number + 1}", file=sys.stderr)
        sides.reverse()  # neither build always runs first
        for server, samples in sides:
            try:
                samples.append(measure(row, schedules, server, settings))
            except FAILURES as failure:
                result.failure = f"{server}: {failure}"
                return result
        if result.passes():
            break
    return result


def main() -> int:
    options = parse_options()
    options.out.mkdir(parents=True, exist_ok=True)
    servers.SCRATCH.mkdir(parents=True, exist_ok=True)
    tempfile.tempdir = str(servers.SCRATCH)  # for the nodes' data, because /tmp may be in memory
    sys.setswitchinterval(0.0005)  # the clients and the proxies are threads of this process

    began = time.monotonic()
    results = {row.name: compare(row, options) for row in options.rows}
    builds = "this build" if options.alone else f"{options.against} → this build"
    text = report(f"# Everyday use: {builds}\n\n{servers.machine()}; {time.monotonic() - began:.0f} s.", results)
    print(text, end="")
    (options.out / "everyday.md").write_text(text, encoding="utf-8")
    raw = {name: dataclasses.asdict(result) for name, result in results.items()}
    (options.out / "everyday.json").write_text(json.dumps(raw, indent=1))
    return 0 if all(result.passes() for result in results.values()) else 1


if __name__ == "__main__":
    sys.exit(main())
