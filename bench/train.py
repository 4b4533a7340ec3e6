#!/usr/bin/env python3
"""Runs the workload from which the compiler takes its profile for `./capstan build --optimized`.

CAPSTAN_BIN names the instrumented programs. A server writes its profile when it stops cleanly.
"""
import argparse

import servers
from command_costs.rows import IDLE, ROWS
from command_costs.survey import Survey

KEYS = 20_000
STRINGS = ("SET <key> <value>", "GET <key>", "INCR n<key>", "SET t<key> <value> EX 100", "GET t<key>; DEL t<key>")
OTHERS = ("HSET hash <key> <value>", "HGET hash <key>", "HSET h<key> a 1 b <value>; HGET h<key> a; HGETALL h<key>",
          "LPUSH list <value>", "RPUSH list <value>; LRANGE list 0 9; LPOP list; RPOP list",
          "SADD set <key>", "SISMEMBER set <key>; SREM set <key>",
          "ZINCRBY zset 1 <key>; ZADD zset 2 <key>; ZRANK zset <key>; ZRANGE zset 0 9", "XADD stream * f <value>",
          "LPOP list", "ZADD queue <serial> <key>", "ZPOPMIN queue", "XREADGROUP GROUP g c COUNT 1 STREAMS stream >",
          "MSET {a}<key> <value> {a}<key> <value>; MGET {a}<key> {a}<key>; EXISTS <key>; EXPIRE t<key> 100",
          "MULTI; INCR {a}n<key>; SET {a}<key> <value>; EXEC")


def send(server: servers.Server, request: str, batches: int) -> None:
    for pipeline in (1, 16):
        servers.generate(server, "--request", request, "--keys", KEYS, "--pipeline", pipeline,
                         "--requests", max(batches * pipeline // len(request.split(";")), 1))


def train_single_node() -> None:
    server = servers.capstan("everysec")
    server.command("XGROUP", "CREATE", "stream", "g", 0, "MKSTREAM")
    for request in (*STRINGS, *OTHERS):
        send(server, request, 10_000)
    server.stop()
    server.start()  # now the rows come from LMDB
    for request in STRINGS:
        send(server, request, 2_000)
    server.stop()


def train_cluster() -> None:
    cluster = servers.capstan_cluster(3, "--shards", 3, "--pipeline-order", "shard", "--election-timeout", 2000)
    for level in ("strong", "eventual", "local"):
        cluster.front.command("CONFIG", "SET", "consistency", level)
        for request in STRINGS[:3]:
            send(cluster.front, request, 5_000)
    for member in cluster.members:
        member.stop()


def train_every_command(setups: list[str], sizes: tuple[str, ...]) -> None:
    """Runs the rows of `bench commands` without peers."""
    survey = Survey(argparse.Namespace(setups=setups, sizes=sizes, seed=0, milliseconds=10, check=False, deep=False,
                                       server=str(servers.CAPSTAN), arguments=[], baseline=None, peers=[]))
    for result in survey.run([row for row in ROWS if not (row is IDLE or row.deep or row.growth_only)]):
        if result.problems:
            raise SystemExit(f"{result.row}: {result.problems[0]}")
    survey.stop()


if __name__ == "__main__":
    train_single_node()
    train_cluster()
    train_every_command(["node"], ("small", "medium"))
    train_every_command(["strong", "local", "http"], ("small",))
