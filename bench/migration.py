#!/usr/bin/env python3
"""Times capstan-admin import of an RDB file beside Redis' own load of it, and the export. Shows the tool's memory."""

import argparse
import os
import pathlib
import subprocess
import time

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


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=1_000_000)
    parser.add_argument("--value-bytes", type=int, default=100)
    parser.add_argument("--out", type=pathlib.Path, default=servers.RESULTS)
    options = parser.parse_args()
    redis = servers.redis("none", "--enable-debug-command", "yes")
    redis.command("DEBUG", "POPULATE", options.keys, "key", options.value_bytes)
    redis.command("SAVE")
    redis.stop()
    load_s = redis.start()
    redis.stop()
    capstan = servers.capstan("everysec")
    lines = [f"{servers.machine()}; {options.keys:,} strings of {options.value_bytes} bytes.", ""]
    lines += ["| | seconds | ratio | tool's RSS, MiB |", "|---|---:|---:|---:|", f"| Redis loads | {load_s:.2f} | | |"]
    for action in ("import", "export"):
        seconds, memory = run_admin(capstan, action, str(redis.directory / "dump.rdb"))
        lines.append(f"| {action} | {seconds:.2f} | {seconds / load_s:.1f} | {memory:.0f} |")
    if capstan.command("DBSIZE") != options.keys:
        raise SystemExit("keys are missing after the import")
    options.out.mkdir(parents=True, exist_ok=True)
    (options.out / "migration.md").write_text("\n".join(lines) + "\n")
    print("\n".join(lines))


if __name__ == "__main__":
    main()
