"""With --ratios, one node of Capstan and of each peer runs in turn on such a machine, and syncs before each reply.
Its data grow from ratio to ratio. A ratio is the uncompressed size of the keys and values, divided by the memory.
Rates are keys a second, and GET, mix and SET have 50 clients without a pipeline. The steps for each ratio are:

  load     MSETs of 100 new keys on 8 connections, for at most three times --seconds. Any remaining keys are loaded
           without limits. The disk space is measured after a clean restart.
  GET      uniform keys, after as long a warm-up on an unthrottled disk
  mix      80 % GETs and 20 % SETs of Zipfian keys, after a shorter warm-up
  crash    SIGKILL right after the mix, and an empty page cache; the time until a GET and a SET are answered
  SET      uniform keys for four times --seconds, after writes on an unthrottled disk have filled the write buffers

New keys ascend and hot keys are neighbours, which helps a store that sorts by name, as Kvrocks does.
Writes large-ratios.md, and each server's log and its INFO after each ratio, into --out.
"""
import argparse
import contextlib
import math
import shlex
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from random import Random

import figures
import servers
from large_servers import AMPLE_MIB, BYTES_PER_SET, LimitedServer
from peers import Peer
from testbed.harness import ServerFailed, wait_for
from testbed.machines.cloud_machines import Host, Machine, disk_gib_for
from testbed.resp import Closed

CAPSTAN = Peer(str(servers.CAPSTAN), "Capstan")
# With the number of decimals.
COLUMNS = {"load/s": 0, "disk MiB": 0, "GET/s": 0, "GET p99 ms": 1, "mix/s": 0, "mix p99 ms": 1, "crash s": 1,
           "SET/s": 0, "SET p99 ms": 1, "bytes written per byte set": 1, "errors": 0}
LOADERS, KEYS_PER_MSET = 8, 100
PATIENCE_S = 120  # a server that lacks memory may stall for long before it is killed


def settings(peer: Peer, memory_mib: int) -> list[str]:
    return ["--appendfsync", "always"] if peer is CAPSTAN else peer_settings(peer, memory_mib, syncs=True)


def peer_settings(peer: Peer, memory_mib: int, syncs: bool) -> list[str]:
    """With `syncs`, the peer syncs before each reply."""
    if not peer.name.lower().startswith("kvrocks"):
        return servers.REDIS_DURABILITY["always" if syncs else "everysec"]
    values = {
        "workers": 64,  # a worker waits for each read and sync, so this bounds how many writes share a sync
        "rocksdb.write_options.sync": "yes" if syncs else "no",
        "rocksdb.compression": "lz4",
        "rocksdb.compression_start_level": 0,
        "rocksdb.block_size": 4096,  # a GET decompresses a whole block
        "rocksdb.block_cache_size": memory_mib // 8,  # the page cache holds more, because its blocks are compressed
        "rocksdb.write_buffer_size": memory_mib // 16,
        "rocksdb.max_write_buffer_number": 3,
        "rocksdb.wal_ttl_seconds": 0,  # by default, up to 16 GiB of old logs are kept for replicas
        "rocksdb.wal_size_limit_mb": 0,
        "log-dir": "stdout",
    }
    return [word for name, value in values.items() for word in (f"--{name}", str(value))]


@contextlib.contextmanager
def unthrottled(server: LimitedServer) -> Iterator[None]:
    server.machine.throttle(False)
    yield
    server.machine.throttle(True)


def boot(server: LimitedServer, memory_mib: int) -> float:
    """Kills the server if it runs. Returns the seconds from a start with a cold cache until it serves."""
    def serves() -> bool:
        server.check_alive()
        try:
            server.command("GET", b"key:%012d" % 0)
            return bool(server.command("SET", "probe", 1) == b"OK")
        except (OSError, Closed, servers.ReplyError):
            return False

    server.machine.reboot()
    server.machine.limit(memory_mib)
    began = time.monotonic()
    server.spawn()
    wait_for(serves, "the server answers", PATIENCE_S, 0.05)
    return time.monotonic() - began


def add_keys(server: LimitedServer, keys: range, seconds: float = math.inf) -> int:
    """Sets these keys in order until the time is over, and returns how many it has set.

    It uses MSET because Kvrocks syncs for each command of a pipeline."""
    starts, deadline = iter(keys[::KEYS_PER_MSET]), time.monotonic() + seconds

    def send(loader: int) -> int:
        added, random = 0, Random(keys.start * LOADERS + loader)
        with socket.create_connection(("127.0.0.1", server.port), PATIENCE_S) as client, \
                client.makefile("rb") as replies:
            while time.monotonic() < deadline and (start := next(starts, None)) is not None:
                pairs = [b"$16\r\nkey:%012d\r\n$500\r\n%b\r\n" % (n, random.randbytes(250).ljust(500))
                         for n in range(start, min(start + KEYS_PER_MSET, keys.stop))]
                reply = b"-OVERLOADED"
                while reply.startswith(b"-OVERLOADED"):
                    client.sendall(b"*%d\r\n$4\r\nMSET\r\n%b" % (1 + 2 * len(pairs), b"".join(pairs)))
                    reply = replies.readline()
                if reply != b"+OK\r\n":
                    raise ConnectionError(f"MSET answered {reply!r}")
                added += len(pairs)
        return added

    with ThreadPoolExecutor(LOADERS) as pool:
        try:
            return sum(pool.map(send, range(LOADERS)))
        finally:
            deadline = 0  # ends the threads after an interruption


def grow(server: LimitedServer, keys: range, seconds: float) -> float:
    """Adds the keys and restarts the server. Returns the keys a second that it took within the machine's limits."""
    began = time.monotonic()
    added = add_keys(server, keys, seconds)
    rate = added / (time.monotonic() - began)
    with unthrottled(server):
        server.machine.limit(ample_mib := max(AMPLE_MIB, server.machine.memory_mib))
        if added < len(keys):
            server.stop()
            boot(server, ample_mib)
            add_keys(server, keys[added:])
        if server.program == servers.CAPSTAN:
            server.command("SAVE")  # a stop would give up a long flush
        server.stop()
        boot(server, server.machine.memory_mib)
    return rate


def cells(server: LimitedServer, new_keys: range, seconds: float) -> Iterator[float | None]:
    """Measures one ratio, in the order of COLUMNS."""
    keys, loads = new_keys.stop, []

    def rate_and_p99(*arguments: object) -> list[float]:
        loads.append(server.saturate(keys, *arguments))
        return [loads[-1]["per_second"], loads[-1]["p99_us"] / 1000]

    yield grow(server, new_keys, 3 * seconds)
    yield server.disk_mib()
    with unthrottled(server):
        server.fill_caches(keys, seconds)
    yield from rate_and_p99("--workload", "get", "--seconds", seconds)
    with unthrottled(server):
        server.fill_caches(keys, seconds / 3, "--zipfian")
    yield from rate_and_p99("--workload", "mixed", "--get-percent", 80, "--zipfian", "--seconds", seconds)
    yield boot(server, server.machine.memory_mib)
    with unthrottled(server):
        sample = [b"key:%012d" % n for n in range(keys - 1, -1, -1 - keys // 1000)]
        if server.command("EXISTS", *sample) != len(sample):
            raise ServerFailed("keys are missing after the crash")
        server.fill_write_buffers(keys)
    before = server.machine.io()["MiB written"]
    yield from rate_and_p99("--workload", "set", "--seconds", 4 * seconds)
    written, sets = server.machine.io()["MiB written"] - before << 20, loads[-1]["operations"]
    yield written / sets / BYTES_PER_SET if sets else None
    yield sum(load["errors"] + load["lost"] for load in loads)


def table_row(found: figures.Record) -> str:
    row = ["" if found.get(name) is None else f"{found[name]:,.{decimals}f}" for name, decimals in COLUMNS.items()]
    row[-1] = found.get("failure", row[-1])
    return f"| {found['server']} | {found['ratio']:g} | {' | '.join(row)} |"


def measure_server(host: Host, peer: Peer, options: argparse.Namespace,
                   report: Callable[[figures.Record], None]) -> bool:
    """A failure ends the server's rows. Returns False for any failure but a peer's lack of memory."""
    name, memory_mib = peer.name.replace(" ", "-"), options.memory_mib
    counts = [math.ceil(ratio * (memory_mib << 20) / BYTES_PER_SET) for ratio in options.ratios]
    with Machine(host, servers.SCRATCH / name, memory_mib, options.disk_gib or disk_gib_for(counts[-1])) as machine:
        server = LimitedServer(machine, Path(peer.binary), settings(peer, memory_mib), 7001,
                               options.out / f"large-ratios-{name}.log")
        server.directory.mkdir()
        boot(server, memory_mib)
        for ratio, first, end in zip(options.ratios, [0, *counts], counts):
            found: figures.Record = {"server": peer.name, "ratio": ratio}
            try:
                for column, cell in zip(COLUMNS, cells(server, range(first, end), options.seconds)):
                    found[column] = cell
            except (OSError, Closed, ServerFailed, AssertionError, servers.ReplyError,
                    subprocess.TimeoutExpired) as error:
                killed = machine.killed_for_memory()
                failure = "killed for lack of memory" if killed else "failed: " + str(error).partition("\n")[0]
                report({**found, "failure": failure})
                return (killed or (ratio >= 1 and isinstance(error, TimeoutError))) and peer is not CAPSTAN
            report(found)
            (options.out / f"large-ratios-{name}-{ratio:g}.info").write_bytes(server.command("INFO", "ALL"))
    return True


def measure(host: Host, options: argparse.Namespace, show: Callable[[str], None]) -> bool:
    records = []

    def report(found: figures.Record) -> None:
        records.append(found)
        figures.save(options.out, "large-ratios", records)
        show(table_row(found))

    show(f"\nOne node of {options.memory_mib} MiB. Settings other than the defaults:\n")
    for peer in options.servers:
        show(f"- {peer.name}: `{shlex.join(settings(peer, options.memory_mib))}`")
    show(f"\n| server | data / memory | {' | '.join(COLUMNS)} |")
    show("|---|" + "---:|" * (1 + len(COLUMNS)))
    return all([measure_server(host, peer, options, report) for peer in options.servers])
