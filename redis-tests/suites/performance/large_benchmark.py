"""`./capstan bench large` at a tiny size."""

import contextlib
import os
import pathlib
import subprocess
import sys

from testbed.harness import Skip, wait_for
from testbed.machines.cloud_hosts import host_or_skip
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import scratch_folder

SCRIPT = [sys.executable, os.path.join(ROOT, "bench/large.py")]
# Without `misses` and `tidy`, which need a file that exceeds the memory.
STEPS = ["steady", "insert", "scan", "backup", "reboot", "crash", "writes", "heavy", "stop", "restore", "load", "rdb"]


def leftovers(pid):
    found = [*pathlib.Path(ROOT).glob(f"build/bench-{pid}")]
    found += [path for path, _, _ in os.walk("/sys/fs/cgroup") if f"/capstan-{pid}-" in path]
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):  # the servers and the volumes
        with contextlib.suppress(OSError):  # the process has ended
            found += [path] * (f"/bench-{pid}/".encode() in path.read_bytes())
    return found


def run_until_last_step(context, folder, steps):
    """Interrupts a further step, and returns the output so far."""
    line = [*SCRIPT, "--size=fits", "--keys=2000", "--rate=300",
            "--seconds=0.2", "--steps", ",".join(steps + ["steady"] * 100), "--data", folder, "--out", folder]
    variables = {**os.environ, "CAPSTAN_BIN": os.path.dirname(context.program)}
    with subprocess.Popen(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=variables) as script:
        text = ""
        while f"| {steps[-1]} |" not in text and (more := script.stdout.readline()):
            text += more
        in_use = leftovers(script.pid)
        script.terminate()
        rest = script.stdout.read()
    if "this benchmark needs" in text:
        raise Skip(text)
    assert script.returncode == 143 and len(in_use) >= 7, text + rest
    wait_for(lambda: not leftovers(script.pid), "the machines are gone")
    return text


def rows_of(text):
    head, *rows = (line[2:-2].split(" | ") for line in text.splitlines() if line.startswith("| "))
    return [dict(zip(head, row, strict=True)) for row in rows]


def run_to_the_end(context, folder, *options):
    variables = {**os.environ, "CAPSTAN_BIN": os.path.dirname(context.program)}
    return rows_of(subprocess.check_output([*SCRIPT, "--seconds=0.1", "--out", folder, *options], text=True,
                                           env=variables))


def check_single_nodes(context, folder):
    rows = run_to_the_end(context, folder, "--nodes=1", "--shards=2", "--size=fits", "--keys=2000", "--fresh",
                          "--steps=gets,sets", "--data", folder)
    assert [(row["step"], row["errors"]) for row in rows] == [("gets", "0"), ("sets", "0")], rows
    rows = run_to_the_end(context, folder, "--ratios=0.001,0.002", "--only=capstan")
    assert [(row["data / memory"], row["errors"]) for row in rows] == [("0.001", "0"), ("0.002", "0")], rows
    assert "db0:keys=4163," in pathlib.Path(folder, "large-ratios-Capstan-0.002.info").read_text()  # with the probe


@quick
def test_it_says_what_is_missing(context):
    done = subprocess.run(SCRIPT, env={**os.environ, "PATH": "/nowhere"}, capture_output=True, text=True)
    assert done.returncode == 1 and done.stderr.startswith("this benchmark needs losetup, mkfs.ext4"), done.stderr


def test_options_that_do_not_apply_are_refused(context):
    for line, reason in (("--nodes=1 --steps=steady,replace", "need three nodes: replace"),
                         ("--ratios --keys=5", "--keys does not apply"), ("--only=peers", "need --ratios"),
                         ("--server=x", "--server does not apply"), ("--collections --rate=5", "--rate does not apply"),
                         ("--collections --steps=hset,hget-again", "must follow hget")):
        done = subprocess.run([*SCRIPT, *line.split()], capture_output=True, text=True)
        assert done.returncode == 2 and reason in done.stderr, done.stderr


def test_the_loads_on_collections(context):
    context.require_capstan()
    host_or_skip(context)
    with scratch_folder() as folder:
        options = ("--collections", "--keys=2000", "--disk-gib=4", "--data", folder)
        rows = run_to_the_end(context, folder, *options)
        assert len(rows) == 10 and all(row["errors"] == "0" != row["per second"] for row in rows), rows
        for step in ("hset", "zincrby", "lpush", "xadd"):  # no load has missed the filled keys
            assert "db0:keys=11," in (folder / f"large-collections-Capstan-{step}-n1.info").read_text(), step
        [row] = run_to_the_end(context, folder, *options, "--nodes=3", "--steps=script", "--server", context.program)
        assert row["errors"] == "0" and len(row["reads"].split(" / ")) == 3, row


def test_all_steps_and_an_interruption(context):
    context.require_deep()
    context.require_capstan()
    with scratch_folder() as folder:
        text = run_until_last_step(context, folder, STEPS)
        table = {row["step"]: row for row in rows_of(text)}
        assert list(table) == STEPS and table["steady"]["errors"] == "0", text
        assert table["backup"]["result"].startswith("2,061 keys"), text  # with the new keys and the probe
        assert [table[step]["result"].split()[0] for step in ("restore", "rdb")] == ["2,061", "2,000"], text
        assert "keys a second" in table["scan"]["result"], text
        assert "0" not in table["crash"]["reads"].split(" / "), text
        check_single_nodes(context, folder)
        if context.deep:
            text = run_until_last_step(context, folder, ["backup"])
            assert "filling" not in text and "2,001 keys" in text, text
