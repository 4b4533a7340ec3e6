#!/usr/bin/env python3
"""Measures a release beside Redis, Valkey and Kvrocks, and writes the figures of the manual.

It needs root and a quiet machine, and takes about an hour on two cores. It writes docs/reference/performance.md
from bench/release_figures/performance.md.in, the plots in docs/plots, and the table of README.md.

Each part runs another benchmark, and saves its result in --out. After an interruption or a failed part, the same
command measures only the missing parts. It refuses results of other programs, other peers or another machine.
"""
import argparse
import shutil
import sys
from pathlib import Path

import comparison
import servers
from release_figures import manual, measure, prerequisites
from release_figures.parts import PARTS
from release_figures.results import Refused, Results


def parse_options() -> argparse.Namespace:
    epilog = ["parts:", *(f"  {name:16}{part.command(is_short=False)}" for name, part in PARTS.items())]
    parser = argparse.ArgumentParser(description=__doc__, epilog="\n".join(epilog), allow_abbrev=False,
                                     formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--peer", action="append", default=[], metavar="PATH",
                        help="redis-server, valkey-server or kvrocks, instead of the one on the PATH; repeatable")
    parser.add_argument("--short", action="store_true",
                        help="try every part at a tiny size, and write the pages into --out instead of the manual")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--write", action="store_true", help="measure nothing, and write from the saved results")
    action.add_argument("--again", type=comparison.subset_of(PARTS), default=[], metavar="PART,PART",
                        help="measure these parts anew")
    action.add_argument("--discard", action="store_true", help="delete all saved results first")
    parser.add_argument("--out", type=Path, default=servers.RESULTS,
                        help="gets the folder release, or release-short (build/bench-results)")
    # With this option, ./capstan learns of missing peers before it spends minutes on the build.
    parser.add_argument("--before-build", action="store_true", help=argparse.SUPPRESS)
    return parser.parse_args()


def run(options: argparse.Namespace) -> None:
    folder = options.out.absolute() / ("release-short" if options.short else "release")
    manual.headline_span((servers.ROOT / "README.md").read_text())
    if not options.write:
        peers = prerequisites.find_peers(options.peer)
        prerequisites.require_root()
        if options.before_build:
            return
        prerequisites.check_machine(options.short)
        if options.discard:
            shutil.rmtree(folder, ignore_errors=True)
        results = Results(folder)
        setup = results.adopt(prerequisites.current_setup(peers, options.short))
        results.forget(options.again)
        measure.measure_missing(results, setup, peers)
    print("wrote", *manual.write(Results(folder), servers.ROOT), sep="\n  ")


def main() -> None:
    try:
        run(parse_options())
    except Refused as reason:
        sys.exit(f"bench release: {reason}")
    except KeyboardInterrupt:
        sys.exit(130)


if __name__ == "__main__":
    main()
