"""`./capstan bench commands`: its rows cover the table of commands and run, and it draws the right conclusions."""

import json
import os
import subprocess
import sys

from testbed.marks import quick
from testbed.paths import ROOT, TESTS
from testbed.programs import scratch_folder

sys.path.append(os.path.join(ROOT, "bench"))
from command_costs import replies, table  # noqa: E402
from command_costs.model import LINEAR  # noqa: E402
from command_costs.results import Result, grows, has_risen  # noqa: E402
from command_costs.rows import IDLE, ROWS  # noqa: E402


def bench(context, *options):
    """Returns the finished process, and its results."""
    context.require_capstan()
    with scratch_folder() as out:
        command = [sys.executable, os.path.join(ROOT, "bench/commands.py"), "--server", context.program,
                   "--peer", context.reference, "--set", "io-threads", 1, "--out", out, *options]
        done = subprocess.run(list(map(str, command)), capture_output=True, text=True,
                              env={**os.environ, "PYTHONPATH": TESTS})
        results = out / "commands.figures.json"
        return done, json.loads(results.read_text()) if results.exists() else None


def row_named(name):
    return next(row for row in ROWS if row.name == name)


@quick
def test_every_command_on_keys_has_a_row(context):
    context.require_capstan()
    on_keys = table.commands_on_keys(context.server().call("COMMAND").plain())
    assert {"GET", "EVAL", "KEYS", "XGROUP CREATE"} <= on_keys, on_keys
    missing = on_keys - {name for row in ROWS if not row.growth_only for name in row.commands}
    assert not missing, f"bench/command_costs/rows has no row for {sorted(missing)}"
    assert len({row.name for row in ROWS}) == len(ROWS), "two rows have the same name; give one a label"


@quick
def test_every_row_runs_at_its_smallest_size(context):
    done, results = bench(context, "--check", "--setups", "node", "--sizes", "small")
    assert done.returncode == 0, done.stdout + done.stderr
    # Long pipelines repeat the operations of other rows, and run only at STRONG.
    wanted = {row.name for row in ROWS if row != IDLE and not row.deep and (row.in_multi or not row.lengths)}
    assert {result["row"] for result in results} == wanted, wanted ^ {result["row"] for result in results}


def test_a_seed_repeats_the_sizes_and_both_builds_are_timed(context):
    options = ["--setups", "node,http", "--only", "hashes/hget,kv.get", "--sizes", "small,medium", "--milliseconds", 2,
               "--against", context.program]
    runs = [bench(context, *options, "--seed", seed)[1] for seed in (1, 1, 2)]
    sizes = [[result["size"] for result in results] for results in runs]
    assert sizes[0] == sizes[1] != sizes[2], sizes
    for result in runs[0]:
        assert result["cost"] and result["baseline"] and not result["problems"], result
        assert (result["ratio"] is None) == (result["row"] == "strings/KV.GET" and result["setup"] == "node"), result


def test_an_error_is_not_timed(context):
    done, results = bench(context, "--setups", "node", "--only", "strings/strlen", "--sizes", "small",
                          "--set", "rename-command", "STRLEN other")
    assert done.returncode == 1 and "unknown command" in done.stdout, done.stdout + done.stderr
    assert [result["cost"] for result in results] == [None], results


def test_replies_must_have_the_same_values(context):
    def difference(name, ours, theirs):
        return replies.difference(row_named(name), replies.comparable(ours), replies.comparable(theirs))

    assert not difference("sets/SMEMBERS", [b"a", b"b"], [b"b", b"a"])
    assert difference("sets/SMEMBERS", [b"a", b"b"], [b"a", b"c"])
    assert not difference("sorted-sets/ZSCORE", [b"1.88488"], [b"1.8848800000000001"])
    assert not difference("sets/SRANDMEMBER", [b"a"], [b"b"])
    assert difference("sets/SRANDMEMBER", [b"a"], [b"a", b"b"])


def test_growth_is_measured_against_the_job(context):
    def series(job, *costs):
        return [Result("node", "row", size, "elements", job, cost=cost) for size, cost in zip((10, 1000), costs)]

    assert not grows(series(0, 1, 2)) and grows(series(0, 1, 100))
    assert not grows(series(LINEAR, 1, 100)) and grows(series(LINEAR, 1, 10_000))


def test_a_mean_is_marked_if_it_rose_by_a_tenth(context):
    def results(*costs):
        return [Result("node", "row", 10, "elements", cost=cost, baseline=1) for cost in costs]

    assert has_risen(results(1.11, 1.11)) and has_risen(results(1, 1.3))
    assert not has_risen(results(1.09, 1.09)) and not has_risen(results(2, 0.5))
