#!/usr/bin/env python3
"""EVENTUAL on three nodes beside Redis with two replicas, and STRONG beside another build of Capstan.

Targets: SET at QUORUM 1.5 x Redis with everysec and WAIT 1; SET at W 1 1.0 x Redis; GET at QUORUM 0.5 x Redis' GET.
With --baseline, STRONG SET and GET reach 0.9 x that build. levels.py describes the method.

Writes eventual.md and eventual.json into --out.
"""
import os

import levels
import servers


def main() -> None:
    parser = levels.argument_parser(__doc__)
    parser.add_argument("--baseline", metavar="BINARY", help="a capstan-server to compare STRONG commands with")
    options = parser.parse_args()
    if options.baseline and not os.access(options.baseline, os.X_OK):
        parser.error(f"{options.baseline} is not an executable")
    redis = levels.loaded(servers.redis_replicated("everysec", 2), options)
    capstan = levels.loaded(servers.capstan_cluster(3), options)
    rows = []
    if options.baseline:  # first, while both clusters have the same history
        group = servers.capstan_cluster(3, label="baseline", binary=os.path.abspath(options.baseline))
        baseline = levels.Side("baseline", levels.loaded(group, options), ("consistency", "strong"))
        rows = [levels.Row(command, levels.at_level(capstan, "strong"), baseline, 0.9) for command in ("SET", "GET")]
    levels.compare("eventual", rows + levels.eventual_rows(capstan, redis), options)


if __name__ == "__main__":
    main()
