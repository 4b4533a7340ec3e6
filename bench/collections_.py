#!/usr/bin/env python3
"""Lists, hashes, sets and sorted sets: capstan-server beside redis-server.

usage: collections_.py [options]     (`./capstan bench collections` builds first and calls this)

Both servers have durability everysec, Capstan one I/O thread; they take turns, and who begins rotates.
1. redis-benchmark's tests of these types with 50 clients. What takes elements finds as many as it asks for: they are
   put there before each round, unmeasured.
2. Look-ups by rank, offset (ten elements from there) and index in collections of 1,000,000 elements. redis-benchmark
   writes numbers with leading zeros, which are none to ZRANGE and LINDEX; for these a slower generator in Python takes
   its place, so their CPU time per command tells more than their throughput.
3. What other clients notice while a command works on all of 1,000,000 elements or keys: the latency of GETs that were
   under way at the same time, one after the other on one connection.

Writes collections.md, collections.json (every single number) and collections*.svg into --out. Exit status 1 if any
command got an error reply.
"""
import argparse
import json
import multiprocessing
import pathlib
import random
import socket
import statistics
import sys
import time

import peers
import redis_benchmark
import servers
import svg

TESTS = {name: ("-t", name) for name in ("lpush", "rpush", "lpop", "rpop", "sadd", "spop", "hset", "zadd", "zpopmin", "mset")}
TESTS |= {f"lrange_{count}": ("LRANGE", "mylist", "0", str(count - 1)) for count in (100, 300, 500, 600)}
# Who puts there what a test takes.
SOURCES = {"lpop": "lpush", "rpop": "rpush", "spop": "sadd", "zpopmin": "zadd"}
LONGEST_RANGE = 600
AIMS = {1: 1.0, 16: 1.2}  # × Redis' throughput, by pipeline
LOOK_UP_AIM = 0.5
SPREAD = 100  # so many times more members than are added are possible: hardly any is added twice

LOOK_UPS = {"zrank": ("ZRANK", "large:zset", "element:__rand_int__"),
            "zrange_10": lambda number: ("ZRANGE", "large:zset", number, number + 9),
            "lindex": lambda number: ("LINDEX", "large:list", number)}
# How the elements of a large collection are written, and the commands that go through all of it.
LARGE = {"hash": ("HSET", lambda name: (name, "x")), "set": ("SADD", lambda name: (name,)),
         "zset": ("ZADD", lambda name: (name[-12:], name)), "list": ("RPUSH", lambda name: (name,))}
WHOLE = {"hgetall": ("hash", "HGETALL", "large:hash"), "smembers": ("set", "SMEMBERS", "large:set"),
         "zrange_all": ("zset", "ZRANGE", "large:zset", "0", "-1"), "keys": (None, "KEYS", "*"),
         "del": ("hash", "DEL", "large:hash")}


def encode(*words):
    encoded = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(words) + b"".join(b"$%d\r\n%s\r\n" % (len(word), word) for word in encoded)


def build(server, kind, size):
    """large:<kind> with so many elements, named as redis-benchmark names them."""
    command, words = LARGE[kind]
    for first in range(0, size, 10_000):
        names = (f"element:{number:012d}" for number in range(first, min(first + 10_000, size)))
        server.command(command, f"large:{kind}", *(word for name in names for word in words(name)))


# ---- throughput


def measure(contestants, test, pipeline, options):
    arguments, source = TESTS[test], TESTS.get(SOURCES.get(test))
    for server in contestants:
        server.command("FLUSHALL")
        redis_benchmark.run(server, TESTS["lpush"], 16, LONGEST_RANGE)
    requests = options.requests or redis_benchmark.requests_for(contestants, arguments, pipeline, options.seconds)

    def run(server):
        if source:
            redis_benchmark.run(server, source, 16, requests, numbers=SPREAD * requests)
        return redis_benchmark.run(server, arguments, pipeline, requests)

    return {"test": test, "pipeline": pipeline, "requests": requests,
            "servers": redis_benchmark.alternate(contestants, options.rounds, run)}


def look_up(server, test, pipeline, requests, size):
    if callable(LOOK_UPS[test]):
        return look_up_numbers(server, LOOK_UPS[test], pipeline, requests, size)
    return redis_benchmark.run(server, LOOK_UPS[test], pipeline, requests, numbers=size)


def look_up_numbers(server, command, pipeline, requests, size):
    """As redis_benchmark.run(), for command(number). All replies are as long as the first, so nothing has to be parsed."""
    first = server.command(*command(0))
    reply_bytes = pipeline * len(encode(*first) if isinstance(first, list) else encode(first)[len("*1\r\n"):])
    numbers = random.Random(size)
    batches = [b"".join(encode(*command(numbers.randrange(size - 10))) for _ in range(pipeline)) for _ in range(1000)]
    clients = [socket.create_connection(("127.0.0.1", server.port), 60) for _ in range(redis_benchmark.CLIENTS)]
    streams = [client.makefile("rb") for client in clients]
    turns = max(1, requests // (pipeline * len(clients)))
    latencies = []
    cpu_s, own_cpu_s, began = server.cpu_s(), time.process_time(), time.monotonic()
    for _ in range(turns):
        sent = []
        for client in clients:
            sent.append(time.monotonic())
            client.sendall(numbers.choice(batches))
        for stream, at in zip(streams, sent):
            stream.read(reply_bytes)
            latencies.append((time.monotonic() - at) * 1000)
    elapsed_s, cpu_s, done = time.monotonic() - began, server.cpu_s() - cpu_s, turns * pipeline * len(clients)
    generator_busy = (time.process_time() - own_cpu_s) / elapsed_s
    for client in clients:
        client.close()
    return {"rps": done / elapsed_s, "p99_ms": percentile(latencies, 99), "cpu_us": cpu_s / done * 1e6,
            "server_busy": cpu_s / elapsed_s, "generator_busy": generator_busy, "errors": []}


def measure_large(contestants, options):
    for server in contestants:
        server.command("FLUSHALL")
        for kind in ("zset", "list"):
            build(server, kind, options.size)
    for test in LOOK_UPS:
        for pipeline in (1, 16):
            requests = options.requests or int(20_000 * options.seconds * pipeline**0.5)  # LINDEX may take long
            medians = redis_benchmark.alternate(contestants, options.rounds,
                                        lambda server: look_up(server, test, pipeline, requests, options.size))
            yield {"test": test, "pipeline": pipeline, "requests": requests, "servers": medians}


# ---- what others notice


def percentile(values, percent):
    return sorted(values)[min(len(values) - 1, len(values) * percent // 100)]


def run_through(port, command, times):
    """Sends the command and a PING, reads up to its PONG, and puts when that began and ended. A process of its own, so
    that reading much does not hold up who measures."""
    with socket.create_connection(("127.0.0.1", port)) as client:
        began = time.monotonic()
        client.sendall(encode(*command) + encode("PING"))
        end = b""
        while not end.endswith(b"+PONG\r\n"):
            received = client.recv(1 << 20)
            if not received:
                return
            end = (end + received)[-7:]
        times.put((began, time.monotonic()))


def gets_meanwhile(server, command):
    """How long the command took, and each GET that was under way at the same time, in ms."""
    times, gets = multiprocessing.Queue(), []
    with socket.create_connection(("127.0.0.1", server.port)) as client:
        worker = multiprocessing.Process(target=run_through, args=(server.port, command, times))
        request = encode("GET", "key:000000000000")
        worker.start()
        while worker.is_alive() or not gets:
            sent = time.monotonic()
            client.sendall(request)
            if not client.recv(4096).startswith(b"$"):
                raise RuntimeError(f"{server.label}: GET got no value")
            gets.append((sent, time.monotonic()))
        worker.join()
    if worker.exitcode != 0 or times.empty():
        raise RuntimeError(f"{server.label}: {' '.join(command)} got no reply")
    began, ended = times.get()
    return {"took_ms": (ended - began) * 1000,
            "gets_ms": [(done - sent) * 1000 for sent, done in gets if done > began and sent < ended]}


def measure_whole(contestants, test, options):
    kind, *command = WHOLE[test]
    for server in contestants:
        server.command("FLUSHALL")
        servers.load(server, options.size if kind is None else 1, redis_benchmark.VALUE_BYTES)
    figures = {server.label: {"took_ms": [], "gets_ms": []} for server in contestants}
    for turn in range(options.rounds):
        for server in contestants if turn % 2 == 0 else contestants[::-1]:
            if kind and not server.command("EXISTS", f"large:{kind}"):
                build(server, kind, options.size)
            found = gets_meanwhile(server, command)
            figures[server.label]["took_ms"].append(found["took_ms"])
            figures[server.label]["gets_ms"] += found["gets_ms"]
    return {"test": test, "servers": {label: {
        "took_ms": statistics.median(f["took_ms"]), "p99_ms": percentile(f["gets_ms"], 99), "max_ms": max(f["gets_ms"]),
        "gets": len(f["gets_ms"])} for label, f in figures.items()}}


# ---- results


def table(results):
    lines = ["| command | P | thousand/s | ratio | p99 ms | p99 ratio | CPU µs | CPU ratio | generator busy | aim met |",
             "|---|---:|---:|---:|---:|---:|---:|---:|---:|---|"]
    for result in results:
        redis, capstan = result["servers"].values()
        cells = [result["test"].upper(), str(result["pipeline"])]
        for name, scale, digits in (("rps", 1000, 1), ("p99_ms", 1, 3), ("cpu_us", 1, 2)):
            cells.append(f"{redis[name] / scale:.{digits}f} / {capstan[name] / scale:.{digits}f}")
            cells.append(f"{capstan[name] / redis[name]:.2f}" if redis[name] else "?")
        cells.append(f"{redis['generator_busy']:.2f} / {capstan['generator_busy']:.2f}")
        aim = LOOK_UP_AIM if result["test"] in LOOK_UPS else AIMS[result["pipeline"]]
        missed, note = redis_benchmark.judge(redis, capstan, aim)
        cells.append(", ".join(missed) or "yes" + note)
        lines.append("| " + " | ".join(cells) + " |")
    return lines


def whole_table(results):
    lines = ["| command | takes ms | GETs meanwhile: p99 ms | max ms |", "|---|---:|---:|---:|"]
    for result in results:
        redis, capstan = result["servers"].values()
        cells = [f"{redis[name]:.1f} / {capstan[name]:.1f}" for name in ("took_ms", "p99_ms", "max_ms")]
        lines.append(f"| {' '.join(WHOLE[result['test']][1:])} | " + " | ".join(cells) + " |")
    return lines


def plot(results, title, path):
    tests = list(dict.fromkeys(result["test"] for result in results))
    series = {f"P {pipeline}": [r["servers"]["capstan"]["rps"] / r["servers"]["redis"]["rps"] for r in results
                                if r["pipeline"] == pipeline] for pipeline in (1, 16)}
    path.write_text(svg.bars(title, "× Redis", tests, series, reference=1))


def report(versions, small, large, whole, options):
    plot(small, "Throughput of lists, hashes, sets, sorted sets", options.out / "collections.svg")
    plot(large, f"Throughput of look-ups among {options.size:,} elements", options.out / "collections-large.svg")
    (options.out / "collections-others.svg").write_text(svg.bars(
        "GETs of others while a command runs: p99", "ms", [r["test"] for r in whole],
        {label: [r["servers"][label]["p99_ms"] for r in whole] for label in ("redis", "capstan")}))
    text = [f"# Collections beside {options.peer.name}", "",
            f"{versions}; {servers.machine()}. Durability everysec, one I/O thread, {redis_benchmark.CLIENTS} clients, "
            f"{redis_benchmark.VALUE_BYTES}-byte values; medians of {options.rounds} rounds in alternation. Columns: Redis / "
            f"Capstan; a ratio is Capstan's figure by Redis'. The aim: {AIMS[1]:.1f} × Redis' throughput at P 1, {AIMS[16]} × at "
            f"P 16, {LOOK_UP_AIM} × for look-ups among many elements, no higher p99. {redis_benchmark.HOW_JUDGED}", "",
            *table(small), "", "![ratios](collections.svg)", "",
            f"## Among {options.size:,} elements", "", *table(large), "", "![ratios](collections-large.svg)", "",
            f"## While a command goes through {options.size:,} elements", "", *whole_table(whole), "",
            "![latencies](collections-others.svg)"]
    (options.out / "collections.md").write_text("\n".join(text) + "\n")
    everything = {"versions": versions, "collections": small, "large": large, "others": whole}
    (options.out / "collections.json").write_text(json.dumps(everything, indent=1))


def parse():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=float, default=1.5, help="that one test takes on the fastest server")
    parser.add_argument("-n", "--requests", type=int, help="per test, instead of --seconds")
    parser.add_argument("--size", type=int, default=1_000_000, help="of the large collections")
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    return peers.parse_args(parser)


def main(options):
    contestants = [servers.redis(options.peer, "everysec"), servers.capstan("everysec", "--io-threads", "1")]
    versions = f"{options.peer.name}, capstan-server {contestants[1].info('capstan_version')}"
    small = [measure(contestants, test, pipeline, options) for test in TESTS for pipeline in (1, 16)]
    large = list(measure_large(contestants, options))
    whole = [measure_whole(contestants, test, options) for test in WHOLE]
    for server in contestants:
        server.discard()
    report(versions, small, large, whole, options)
    print((options.out / "collections.md").read_text())
    return 1 if any(m["errors"] for r in small + large for m in r["servers"].values()) else 0


if __name__ == "__main__":
    sys.exit(peers.run_each(main, parse()))
