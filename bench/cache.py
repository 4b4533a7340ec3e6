#!/usr/bin/env python3
"""The hit rate of a look-aside cache under a Zipf load, beside a redis-server that holds as many keys.

Target: within 3 points. Then it sends pipelined SETs of new keys, and reports the memory and disk that they leave.
"""
import argparse
import itertools
import os
import random
import socket

import peers
import servers

BATCH = 100
VALUE = b"v" * 200


def hit_rate(server: servers.Server, keys: list[int]) -> float:
    """GETs each key, and SETs those that are missing. Returns the percentage of hits."""
    misses = 0
    with socket.create_connection(("127.0.0.1", server.port)) as connection, connection.makefile("rb") as replies:
        for start in range(0, len(keys), BATCH):
            batch = keys[start:start + BATCH]
            connection.sendall(b"".join(b"GET key:%09d\r\n" % key for key in batch))
            missing = [key for key in batch if replies.readline() == b"$-1\r\n" or not replies.readline()]
            connection.sendall(b"".join(b"SET key:%09d %s\r\n" % (key, VALUE) for key in missing))
            if any(replies.readline() != b"+OK\r\n" for _ in missing):
                raise SystemExit(f"{server.label} refused a write")
            misses += len(missing)
    return 100 - 100 * misses / len(keys)


def limit_to_keys(redis: servers.Server, count: int) -> None:
    hit_rate(redis, list(range(count)))
    redis.command("CONFIG", "SET", "maxmemory", int(redis.info("used_memory")))
    redis.command("FLUSHALL")


def compare(peer: peers.Peer, options: argparse.Namespace) -> None:
    weights = list(itertools.accumulate(rank ** -options.exponent for rank in range(1, options.keys + 1)))
    warm_up, measured = (random.Random(seed).choices(range(options.keys), cum_weights=weights, k=options.requests)
                         for seed in (1, 2))
    policy = ["--maxmemory-policy", options.policy]
    capstan = servers.Server("capstan", os.path.abspath(options.binary), [*policy, "--maxmemory", options.maxmemory])
    redis = servers.Server(peer.name, peer.binary, [*policy, "--save", ""])
    print("| server | keys | hit rate | flood: SET/s | keys | RssAnon, MB | disk, MB |\n|---|---|---|---|---|---|---|")
    for server in (capstan, redis):
        hit_rate(server, warm_up)
        rate, held = hit_rate(server, measured), server.command("DBSIZE")
        if server is capstan:
            limit_to_keys(redis, held)
        flood = servers.run(["redis-benchmark", "-p", server.port, "-t", "set", "-d", len(VALUE), "-P", 64, "-c", 8,
                             "-r", 10 ** 9, "-n", options.requests, "--csv"])
        per_second = float(flood.splitlines()[-1].split(",")[1].strip('"'))
        print(f"| {server.label} | {held} | {rate:.1f} % | {per_second:.0f} | {server.command('DBSIZE')} "
              f"| {server.memory()[1] >> 20} | {server.disk_bytes() >> 20} |")
        server.discard()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=servers.CAPSTAN)
    parser.add_argument("--policy", default="allkeys-lru", choices=["allkeys-lru", "allkeys-lfu", "allkeys-random"])
    parser.add_argument("--maxmemory", default="16mb")
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--requests", type=int, default=1_000_000, help="to warm up, to measure, and to flood")
    parser.add_argument("--exponent", type=float, default=0.99)
    options = peers.parse_args(parser)
    for peer in options.peers:
        compare(peer, options)


if __name__ == "__main__":
    main()
