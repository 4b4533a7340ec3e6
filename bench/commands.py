#!/usr/bin/env python3
"""Measures the CPU time of every command on keys, and of the usual patterns, beside Redis and Valkey.

A row is an operation of one or more commands. It runs pipelined at up to three sizes, which each run draws anew. Its
cost is the CPU time of all threads and children of the servers, with the flush of its writes. Its ratio is that cost
over the faster peer's at `appendfsync everysec`, and for HTTP over Capstan's with RESP, both without
pipelines.

Prints the worst rows, the rows whose cost grows faster than their job, and the geometric means. Writes all rows to
commands.md and commands.figures.json in --out. The status is 1 if a reply is an error or differs from a peer's, or if
a mean has risen by a tenth over --against.
"""
import argparse
import dataclasses
import fnmatch
import itertools
import os
import pathlib
import random
import signal
import sys
import time

import figures
import peers
import servers
from command_costs import populations
from command_costs.report import report
from command_costs.results import Result, has_risen
from command_costs.rows import ROWS
from command_costs.setups import SETUPS
from command_costs.survey import Survey
from comparison import positive_integer, positive_number, subset_of
from everyday_use.baseline import FAILURES, is_program, server_of

SIZES = ("small", "medium", "large")
DEFAULT_SETUPS = ["node", "strong", "local", "http"]
COMMANDS = {row.name: row.commands for row in ROWS}
# A pattern selects a row by its name, by either part of that, or by one of its commands.
TERMS = {name: [term.lower() for term in (name, *name.split("/", 1), *COMMANDS.get(name, ()))]
         for name in [*COMMANDS, *populations.NAMES]}


def matching_rows(patterns: str) -> list[str]:
    names = []
    for pattern in [patterns] if patterns in TERMS else patterns.split(","):
        found = [name for name, terms in TERMS.items() if fnmatch.filter(terms, pattern.strip().lower())]
        if not found:
            raise argparse.ArgumentTypeError(f'no row matches "{pattern}"; --list shows the rows')
        names += found
    return names


def argument_parser() -> argparse.ArgumentParser:
    setups = "\n".join(f"  {name:10}{setup.description}" for name, setup in SETUPS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog="setups:\n" + setups,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    add = parser.add_argument
    add("--only", type=matching_rows, action="extend", metavar="ROWS",
        help="commands, families or rows, or globs of them, with commas between them")
    add("--skip", type=matching_rows, action="extend", metavar="ROWS", default=[], help="leave these rows out")
    add("--setups", type=subset_of(SETUPS), metavar="NAMES", help=f"default: {','.join(DEFAULT_SETUPS)}")
    add("--sizes", type=subset_of(SIZES), default=SIZES, metavar="NAMES", help=f"default: {','.join(SIZES)}")
    add("--deep", action="store_true",
        help="add EVENTUAL, the largest collections in every setup, siblings, more transactions and the populations")
    add("--against", metavar="COMMIT", help="also measure a git revision, a release, or the server at this path")
    add("--seed", type=int, default=random.randrange(1_000_000), help="repeat the sizes and contents of a run")
    add("--milliseconds", type=positive_number, default=15,
        help="the CPU time of one sample; more gives steadier figures (default: %(default)s)")
    add("--worst", type=positive_integer, default=25, help="rows to print for each setup (default: %(default)s)")
    add("--check", action="store_true", help="run each row and compare its replies, but time nothing")
    add("--list", action="store_true", help="print the chosen rows with their operations, and run nothing")
    add("--set", nargs=2, action="append", default=[], metavar=("DIRECTIVE", "VALUE"), help="for Capstan; repeatable")
    add("--server", default=str(servers.CAPSTAN), help="measure this server as this build")
    add("--out", type=pathlib.Path, default=servers.RESULTS)
    return parser


def parse_options() -> argparse.Namespace:
    parser = argument_parser()
    options = peers.parse_args(parser)
    names = set(options.only or TERMS) - set(options.skip)
    rows = [row for row in ROWS if row.name in names]
    options.rows = [row for row in rows if options.deep or not row.deep]
    options.populations = [name for name in populations.NAMES if name in names and options.deep and not options.check]
    if not options.rows and not options.populations:
        parser.error("no row is left; some run only with --deep")
    options.setups = options.setups or (list(SETUPS) if options.deep else DEFAULT_SETUPS)
    options.arguments = [word for name, value in options.set for word in ("--" + name, *(value.split() or [value]))]
    options.server = os.path.abspath(options.server)
    if not options.list and not is_program(options.server):
        parser.error(f"there is no server {options.server}")
    try:
        options.baseline = server_of(options.against) if options.against else None
    except FAILURES as failure:
        parser.error(f"--against {options.against}: {failure}")
    return options


def main() -> int:
    options = parse_options()
    if options.list:
        print(*(f"{row.name:50} {row.operation}" for row in options.rows), *options.populations, sep="\n")
        return 0
    options.out.mkdir(parents=True, exist_ok=True)
    print(f"--seed {options.seed}", file=sys.stderr)
    began = time.monotonic()
    results: list[Result] = []
    notes, is_complete = [], True
    try:
        for result in itertools.chain(Survey(options).run(options.rows) if options.rows else (),
                                      populations.run(options)):
            results.append(result)
        if populations.COLD_KEYS in options.populations:
            notes.append(populations.cold_keys_line(options.server))
    except (*FAILURES, servers.ReplyError, KeyboardInterrupt) as failure:
        signal.signal(signal.SIGINT, signal.SIG_IGN)  # a second interrupt must not lose the results so far
        notes, is_complete = [f"**The run ended early:** {type(failure).__name__} {failure}"], False
    others = [peer.name for peer in options.peers] + ([options.against] if options.against else [])
    heading = "\n\n".join([f"# Commands, beside {', '.join(others)}",
                           f"{servers.machine()}; seed {options.seed}; {time.monotonic() - began:.0f} s.", *notes])
    print(report(heading, results, options.worst))
    (options.out / "commands.md").write_text(report(heading, results), encoding="utf-8")
    figures.save(options.out, "commands", [{**dataclasses.asdict(result), "ratio": result.ratio} for result in results])
    has_slowed = any(has_risen(result for result in results if result.setup == name) for name in options.setups)
    return int(has_slowed or not is_complete or any(result.problems for result in results))


if __name__ == "__main__":
    sys.exit(main())
