"""`./capstan bench everyday`: ceilings for the counts that repeat from run to run, its verdict, and its options."""

import functools
import json
import mmap
import os
import pathlib
import subprocess
import sys

from testbed.cluster import CALM
from testbed.marks import quick_among
from testbed.paths import ROOT
from testbed.programs import scratch_folder

sys.path.append(os.path.join(ROOT, "bench"))
from everyday_use.judge import Result, Sample  # noqa: E402
from everyday_use.report import report  # noqa: E402

SECONDS = 4
# Bytes per request: between the nodes, in their journals, and in write calls. The first two are about 1.3 times the
# figures of release 0.6, but twice the traffic where slow nodes cause resends. The third is about 2.5 times, because it
# grows by whole journal segments.
CEILINGS = {
    "cache-local": (3400, 4900, 38_000),
    "cache-strong": (5600, 4900, 30_000),
    "sessions": (68_000, 750, 33_000),
    "job-queue": (2600, 2400, 35_000),
    "idle-workers": (800, 20, 1000),
    "counters": (1350, 490, 12_000),
    "bulk-load": (730_000, 710_000, 6_600_000),
    "pubsub": (730, 160, 5800),
    "restarted": (2600, 2900, 15_000),
    "node-down": (1800, 2000, 23_000),
    "slow-disks": (84_000, 67_000, 470_000),
    "thin-link": (78_000, 55_000, 360_000),
    "thin-link-busy": (132_000, 120_000, 940_000),
    "thin-link-healed": (86_000, 52_000, 360_000),
    "slow-readers": (1250, 970, 11_300),  # from the figures of the release after 0.7
}
# Heartbeats and periodic records go on while a loaded machine prolongs a run.
BYTES_PER_EXTRA_SECOND = {"network_bytes": 100_000, "journal_bytes": 5000, "disk_bytes": 100_000}
SHORT_RUN = ["--only", "cache-local", "--seconds", "0.3"]


def bench(context, *options):
    """Returns the finished process, and its results by row."""
    context.require_capstan()
    with scratch_folder() as out:
        command = [sys.executable, os.path.join(ROOT, "bench/everyday.py"), "--server", context.program,
                   "--out", out, "--patience", 30, *options]
        for directive in {**CALM, "io-threads": 1}.items():
            command += ["--set", *directive]
        done = subprocess.run(list(map(str, command)), capture_output=True, text=True,
                              env={**os.environ, "PYTHONPATH": os.path.join(ROOT, "redis-tests")})
        results = out / "everyday.json"
        return done, json.loads(results.read_text()) if results.exists() else None


def stays_below_its_ceilings(row, context):
    done, results = bench(context, "--alone", "--only", row, "--seconds", SECONDS)
    assert done.returncode == 0, done.stdout + done.stderr
    sample = Sample(**results[row]["current"][0])
    context.note(f"{row}: { {name: round(value) for name, value in sample.figures.items()} }")
    assert not sample.errors, sample.errors
    assert not sample.figures["missing_events"], f"{sample.figures['missing_events']} events are missing"
    for (name, per_second), ceiling in zip(BYTES_PER_EXTRA_SECOND.items(), CEILINGS[row]):
        ceiling += per_second * (sample.elapsed_s - SECONDS) / sample.requests
        if name == "disk_bytes":
            ceiling *= mmap.PAGESIZE / 4096  # the journal writes whole pages
        assert 0 < sample.figures[name] <= ceiling, f"{name}: {sample.figures[name]:.0f}, ceiling {ceiling:.0f}"


@quick_among("cache_local")
def tests(_context):
    for row in CEILINGS:
        yield row.replace("-", "_"), functools.partial(stays_below_its_ceilings, row)


def result_of(key, baseline, current):
    def samples(values):
        return [Sample({"missing_events": 0, key: value}, {}, 1, 1) for value in values]

    return Result(samples(baseline), samples(current))


def test_only_a_repeated_excess_over_the_noise_is_worse(_context):
    for key, baseline, current, is_worse in [
        ("errors", [0, 0, 0], [1, 2, 1], True),
        ("errors", [40], [47], False),
        ("missing_events", [0], [1], True),
        ("local_wait_ms", [5, 9, 7], [900, 800, 950], True),
        ("local_wait_ms", [5], [60], False),
        ("local_wait_ms", [5, 9], [900, 8], False),
        ("local_wait_ms", [5, 800], [900, 900], False),
        ("network_bytes", [1000], [1300], True),
        ("network_bytes", [1000], [1100], False),
        ("cpu_us", [1000], [100], False),
    ]:
        result = result_of(key, baseline, current)
        assert [column.key for column in result.worse_columns()] == [key] * is_worse, (key, baseline, current)
        text = report("", {"row": result})
        assert ("WORSE: row" in text) == is_worse and ("Nothing got worse" in text) != is_worse, text


def server_script(context, line):
    script = pathlib.Path(context.enter(scratch_folder()), "server")
    script.write_text(f"#!/bin/sh\n{line}\n")
    script.chmod(0o755)
    return script


def test_a_worse_build_fails_the_comparison(context):
    # This server passes the preparation, and refuses the workload's reads.
    without_get = server_script(context, f'exec "{context.program}" "$@" --user default on nopass "~*" +@all -get')
    done, results = bench(context, "--against", context.program, "--server", without_get, "--rounds", 1, *SHORT_RUN)
    assert done.returncode == 1 and "WORSE: cache-local: errors" in done.stdout, done.stdout + done.stderr
    assert list(results["cache-local"]["current"][0]["errors"]) == ["LOCAL NOPERM"], done.stdout


def test_a_row_that_cannot_be_measured_fails(context):
    done, _ = bench(context, "--against", server_script(context, "exit 3"), *SHORT_RUN)
    assert done.returncode == 1 and "NOT MEASURED: cache-local" in done.stdout, done.stdout + done.stderr
    assert "Nothing got worse" not in done.stdout


def test_bad_options_are_refused(context):
    for options, message in [
        ("--only sessions,nothing", 'no row matches "nothing"'),
        ("--skip *", "leaves no row"),
        ("--seconds 0", "positive number"),
        ("--patience nan", "positive number"),
        ("--rounds 0", "at least 1"),
        ("--alone --rounds 2", "cannot be combined"),
        ("--alone --against 0.6", "not allowed with"),
        ("--against no-such-commit", "not a release"),
        ("--server no-such-server", "there is no server"),
    ]:
        done, results = bench(context, *options.split())
        assert done.returncode == 2 and message in done.stderr and results is None, (options, done.stderr)
