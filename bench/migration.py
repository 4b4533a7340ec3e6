#!/usr/bin/env python3
"""Times capstan-admin import of an RDB file beside Redis' own load of it, and the export. Shows the tool's memory."""

import argparse
import os
import pathlib
import subprocess
import time

import figures
import peers
import servers


def run_admin(server: servers.Server, *arguments: str) -> tuple[float, float]:
    """Returns the seconds taken and the peak RSS in MiB, which is at least that of this script."""
    program = pathlib.Path(servers.CAPSTAN).with_name("capstan-admin")
    start = time.monotonic()
    process = subprocess.Popen([str(program), "-p", str(server.port), "--json", *arguments], stdout=subprocess.DEVNULL)
    _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        raise SystemExit(f"capstan-admin {arguments[0]} failed")
    return time.monotonic() - start, usage.ru_maxrss / 1024


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    return peers.parse_args(parser)


def main(options: argparse.Namespace) -> None:
    redis = servers.redis(options.peer, "none", "--enable-debug-command", "yes")
    redis.command("DEBUG", "POPULATE", options.keys, "key", options.value_bytes)
    redis.command("SAVE")
    redis.stop()
    load_s = redis.start()
    redis.stop()
    capstan = servers.capstan("everysec")
    lines = [f"{servers.machine()}; {options.keys:,} strings of {options.value_bytes} bytes.", ""]
    lines += ["| | seconds | ratio | tool's RSS, MiB |", "|---|---:|---:|---:|"]
    lines.append(f"| {options.peer.name} loads | {load_s:.2f} | | |")
    records = []
    for action in ("import", "export"):
        seconds, memory = run_admin(capstan, action, str(redis.directory / "dump.rdb"))
        records.append({"task": action, "seconds": seconds, "peak_mib": memory})
        lines.append(f"| {action} | {seconds:.2f} | {seconds / load_s:.1f} | {memory:.0f} |")
    if capstan.command("DBSIZE") != options.keys:
        raise SystemExit("keys are missing after the import")
    capstan.discard()
    (options.out / "migration.md").write_text("\n".join(lines) + "\n")
    figures.save(options.out, "migration", records)
    print("\n".join(lines))


if __name__ == "__main__":
    peers.run_each(main, parse())
