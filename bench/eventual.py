#!/usr/bin/env python3
"""EVENTUAL on three nodes beside Redis with two replicas, and STRONG beside another build of Capstan.

Targets: SET at QUORUM 1.5 x Redis with everysec and WAIT 1; SET at W 1 1.0 x Redis; GET at QUORUM 0.5 x Redis' GET.
With --baseline, STRONG SET and GET reach 0.9 x that build. levels.py describes the method.

Writes eventual.md and eventual.json into --out.
"""
import os

import comparison
import levels
import peers
import servers
from comparison import Load, Row


def main() -> None:
    parser = comparison.argument_parser(__doc__)
    parser.add_argument("--baseline", metavar="BINARY", help="a capstan-server to compare STRONG commands with")
    options = peers.parse_args(parser)
    if options.baseline and not os.access(options.baseline, os.X_OK):
        parser.error(f"{options.baseline} is not an executable")
    others = comparison.replicated_peers(options)
    capstan = comparison.loaded(servers.capstan_cluster(3), options)
    rows = []
    if options.baseline:  # first, while both clusters have the same history
        group = servers.capstan_cluster(3, label="baseline", binary=os.path.abspath(options.baseline))
        baseline = comparison.Side("baseline", comparison.loaded(group, options), {"consistency": "strong"})
        rows = [Row(Load(command, pipeline), comparison.at_level(capstan, "strong"), [baseline], 0.9)
                for command in ("SET", "GET") for pipeline in options.pipelines]
    for pipeline in options.pipelines:
        rows += levels.eventual_rows(capstan, others, pipeline)
    report = comparison.Report("eventual", options, comparison.describe_pairs(options))
    for row in rows:
        report.compare("EVENTUAL on three nodes", row)
    print(report)


if __name__ == "__main__":
    main()
