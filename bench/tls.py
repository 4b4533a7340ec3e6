#!/usr/bin/env python3
"""SET and GET over TLS 1.3 beside redis-server, with 50 clients on one node and appendfsync everysec on both.

Target: 1.0 x. Runs alternate, and the medians are printed. The load generator encrypts too and may be the limit, so
the server's CPU time per command is printed as well.
"""
import argparse
import contextlib
import functools
import json
import statistics
from typing import Callable

import peers
import servers
from testbed.security.certificates import Authority

CASES = [("set", 1, 64), ("get", 1, 64), ("set", 16, 64), ("get", 16, 64), ("get", 1, 65536)]


def measure(server: servers.Server, flags: list[object]) -> tuple[float, float]:
    """Commands per second, and the server's CPU microseconds per command."""
    before = server.cpu_s()
    report = json.loads(servers.run([servers.CAPSTAN_BENCH, "--json", *flags]))
    return report["per_second"], (server.cpu_s() - before) * 1e6 / report["operations"]


def compare(authority: Authority, peer: peers.Peer, rounds: int, seconds: int) -> None:
    files = [word for name, path in authority.files("server").items() for word in ("--" + name, path)]
    sides = []
    starters: list[Callable[..., servers.Server]] = [servers.capstan, functools.partial(servers.redis, peer)]
    for start in starters:
        port = servers.free_port()
        sides.append((start("everysec", "--tls-port", port, *files), ["--port", port, *authority.flags()]))
    print(f"{servers.machine()}; beside {peer.name}")
    for workload, pipeline, size in CASES:
        data = ["--value-size", size, "--keys", min(10_000, (8 << 20) // size)]
        for server, flags in sides:
            measure(server, [*flags, *data, "--load", "--clients", 1, "--pipeline", 64])
        load = [*data, "--workload", workload, "--pipeline", pipeline, "--seconds", seconds]
        runs = [[measure(server, flags + load) for server, flags in sides] for _ in range(rounds)]
        ours, our_us, theirs, their_us = (statistics.median(run[side][figure] for run in runs)
                                          for side in (0, 1) for figure in (0, 1))
        print(f"{workload.upper()} of {size} bytes, pipeline {pipeline}: {ours:,.0f}/s against {theirs:,.0f}/s, "
              f"{ours / theirs:.2f} x; CPU {our_us:.2f} us against {their_us:.2f} us", flush=True)
    for server, _ in sides:
        server.discard()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=int, default=1, help="per run")
    options = peers.parse_args(parser)
    with contextlib.closing(Authority("bench")) as authority:
        for peer in options.peers:
            compare(authority, peer, options.rounds, options.seconds)


if __name__ == "__main__":
    main()
