#!/usr/bin/env python3
"""SET and GET on one node beside a build without checksums. Target: 0.97 x that build's throughput.

With the default memory all keys are cached. With 2 MB, most commands read from LMDB, and flushes never stop.
"""
import argparse
import functools
import os

import redis_benchmark
import servers

MEMORY = {"cached": [], "2 MB": ["--cache-memory", "2mb", "--dirty-memory", "1mb"]}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--baseline", metavar="BINARY", required=True, help="a capstan-server without checksums")
    parser.add_argument("--binary", default=servers.CAPSTAN)
    parser.add_argument("--requests", type=int, default=300_000)
    parser.add_argument("--rounds", type=int, default=5)
    options = parser.parse_args()
    print("| memory | command | requests/s | x baseline | CPU per command, x baseline |\n|---|---|---|---|---|")
    for memory, arguments in MEMORY.items():
        pair = [servers.Server(label, os.path.abspath(binary), arguments)
                for label, binary in (("capstan", options.binary), ("baseline", options.baseline))]
        for command in ("SET", "GET"):
            measure = functools.partial(
                redis_benchmark.run, arguments=["-t", command], pipeline=16, requests=options.requests)
            ours, theirs = redis_benchmark.alternate(pair, options.rounds, measure).values()
            print(f"| {memory} | {command} | {ours['rps']:.0f} | {ours['rps'] / theirs['rps']:.3f} "
                  f"| {ours['cpu_us'] / theirs['cpu_us']:.3f} |")
        for server in pair:
            server.discard()


if __name__ == "__main__":
    main()
