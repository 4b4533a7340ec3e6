"""`./capstan bench release`: its writer with invented figures, its refusals, and with --deep its short mode."""

import dataclasses
import itertools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
from xml.etree import ElementTree

from testbed.harness import Skip, wait_for
from testbed.machines.cloud_hosts import host_or_skip
from testbed.marks import quick
from testbed.paths import ROOT, TESTS
from testbed.programs import scratch_folder
from testbed.project.manual_links import anchors, links, resolves

sys.path.append(os.path.join(ROOT, "bench"))
from release_figures import manual, tables  # noqa: E402
from release_figures.parts import MIXES, PARTS  # noqa: E402
from release_figures.results import Refused, Results, Setup  # noqa: E402

TOP = pathlib.Path(ROOT)
SCRIPT = [shutil.which("env"), f"PYTHONPATH={TESTS}", sys.executable, TOP / "bench/release.py"]
SETUP = Setup("9.8.7", {"capstan-server": "a"}, "2 cores (Test), 8 GiB", "id",
              {"redis": "Redis 1.0", "valkey": "Valkey 2.0", "kvrocks": "kvrocks 3.0"}, is_short=False, commit="abc123")
README = "# Title\n\n| other |\n|---|\n\n## Performance\n\nBefore.\n\n| old |\n|---|\n| 1 |\n\nAfter.\n"
LOAD = {"per_second": 2000, "p99_us": 1500, "max_us": 9000, "cpu_us": 2, "errors": 0}


def compared(label, workload, pipeline, durability=""):
    """Valkey is the faster peer."""
    rates = {label: 1_234_567, "Redis 1.0" + durability: 5000, "Valkey 2.0" + durability: 6000}
    return {"workload": workload, "pipeline": pipeline, "clients": 50,
            "sides": [{**LOAD, "label": name, "per_second": rate} for name, rate in rates.items()]}


def invented_records():
    mixes = [{"mix": mix, "shards": shards, **LOAD} for mix in MIXES for shards in (1, 4)]
    task = {"task": "import", "seconds": 1, "peak_mib": 1}
    ratio = {"ratio": 0.25, "GET/s": 1000, "mix/s": 1000, "SET/s": 1000}
    return {
        "one-node": [compared("", "GET", 16), compared("", "SET", 16)],
        "three-nodes": [compared("STRONG", "SET", 1, ", always, WAIT 1"),
                        compared("follower: STRONG", "GET", 16, ", everysec")],
        "long-writes": [compared(label, "SET", 16, ", everysec") for label in ("follower: STRONG", "LOCAL")],
        "levels": [{"workload": "YCSB A", "pipeline": 1, "sides": [{"label": name, **LOAD} for name in tables.LEVELS]}],
        "mixes": mixes,
        "mixes-by-key": mixes,
        "pipelines": [{"row": "shared: SET", "Redis 1.0": 3000, "1 shard": 2000, "4 shards": 1000}],
        "transactions": [{"request": "MULTI", "across": LOAD, "baseline": baseline} for baseline in (LOAD, None)],
        "nodes": [{"layout": layout, "command": "GET", "quota_used": 0.5, **LOAD} for layout in tables.LAYOUTS],
        "workers": [{"target": "leader", "workers": workers, **figures} for workers in (1, 4)
                    for figures in ({"pipeline": 16, "busiest_us": 2 / workers, "all_us": 3},
                                    {"pipeline": 16, "busiest_us": 8 / workers, "all_us": 3}, {"lone_us": 50})],
        "regions": [{"layout": "two-sites", "site": "east", "idle_bytes_per_second": 1000,
                     **dict.fromkeys(tables.LEVELS, {"get_ms": 1, "set_ms": 2, "bytes_per_set": 100})}],
        "commands": [{"setup": setup, "row": row, "size": size, "unit": "bytes", "cost": cost, "references": {"R": 2},
                      "ratio": cost / 2 if row != "json/JSON.GET" else None}
                     for setup in tables.COMMAND_SETUPS
                     for row, size, cost in (("strings/GET", 10, 1), ("strings/GET", 9000, 16), ("strings/SET", 10, 4),
                                             ("json/JSON.GET", 10, 99))],
        "footprint": [{"data": "empty", "Capstan": {"memory_bytes": 1 << 20, "disk_bytes": 0}}],
        "failover": [{"name": "killed", "median_ms": 77, "worst_ms": 88}],
        "start": [{"server": "Capstan", "start after a clean stop": 0.1, "start after kill -9": 1}],
        "catchup": [{"name": "its disk lost", **dict.fromkeys(
            ("seconds", "before", "without it", "meanwhile", "worst_meanwhile", "afterwards"), 1)}],
        "split": [{"period": "split", **dict.fromkeys(
            ("seconds", "per_second", "worst_per_second", "moving_ms", "staying_ms", "growth_bytes"), 1)}],
        "backup": [task, {"command": "SET", "pipeline": 1, "alone": 2000, "during": 1000}],
        "import": [task],
        "fits": [{"step": "writes", "amplification": 3, **LOAD}],
        "exceeds": [{"step": "backup", "seconds": 2, "bytes": 10**7, **LOAD}],
        "ratios": [{"server": "Capstan", **ratio},
                   {"server": "kvrocks 3.0", "ratio": 4, "failure": "killed for lack of memory"}],
        "ratio-of-redis": [{"server": "Redis 1.0", **ratio}],
    }


def saved_run(folder, setup=SETUP):
    results = Results(folder)
    for name, records in invented_records().items():
        results.save(name, setup, records)
    return Results(folder)


def refusal(action, *arguments):
    try:
        action(*arguments)
    except Refused as reason:
        return str(reason)
    raise AssertionError("not refused")


def real_manual():
    return [path.read_bytes() for path in (TOP / "README.md", TOP / manual.PAGE, *sorted(TOP.glob("docs/plots/*")))]


def check_pages(root):
    page = (root / manual.PAGE).read_text()
    assert "{{" not in page and not re.search(r"\d / \d", page), page
    for table in re.findall(r"(?m)(?:^\|.*\n)+", page):
        assert len({line.count("|") for line in table.splitlines()}) == 1, table
    for plot in re.findall(r"\(\.\./(plots/.*)\)", page):
        ElementTree.parse(root / "docs" / plot)
    return page


@quick
def test_the_writer(context):
    with scratch_folder() as root:
        (root / "README.md").write_text(README)
        results = saved_run(root / "results")
        manual.write(results, root)
        page, readme = check_pages(root), (root / "README.md").read_text()
        assert "| version 9.8.7 | `abc123` | 2 cores (Test), 8 GiB | Redis 1.0, Valkey 2.0, Kvrocks 3.0 |" in page
        assert all(part.command(is_short=False) in page for part in PARTS.values())
        assert "| GET | 16 | Valkey 2.0 | 1,235 | 6.00 | 1.50 | 1.50 | 2.00 | 2.00 |" in page
        assert "| exceeds | a backup with default options | 2.00 | 5.00 |" in page
        assert "killed for lack of memory" in page
        assert "| leader | 16 | 4.00 | 3.00 | 1.00 | 3.00 |\n\n" in page
        assert "| one node | 2.00 | 3 | 2 |" in page
        assert "| GET | 9,000 bytes | 16.0 | 2.00 | 8.00 |\n| SET | 10 bytes | 4.00 | 2.00 | 2.00 |\n\n" in page
        before, after = README.split("| old |\n|---|\n| 1 |\n")
        assert readme.startswith(before + manual.BEGIN) and readme.endswith(manual.END + "\n" + after), readme
        assert ("| three nodes, STRONG SET | 1,235 | 6.00 | Valkey 2.0, two replicas, `appendfsync always`, `WAIT 1` |"
                in readme and "[77 ms]" in readme), readme
        manual.write(results, root)
        assert (root / "README.md").read_text() == readme


@quick
def test_the_manual_is_ready_for_a_run(context):
    """A run must find its place in the README, break no link, and undo no edit of the page."""
    manual.headline_span((TOP / "README.md").read_text())
    page = TOP / manual.PAGE
    broken = [link for link in links(manual.TEMPLATE)
              if not (link[1:] in anchors(manual.TEMPLATE) if link.startswith("#") else resolves(page, link))]
    assert not broken, broken
    if manual.TEMPLATE.name in page.read_text():
        prose = manual.PLACE.split(manual.TEMPLATE.read_text())[::2]
        changed = [text for text in prose if text not in page.read_text()]
        assert not changed, f"edit {manual.PAGE} and its template alike: {changed}"


def test_results_of_different_runs_are_never_mixed(context):
    with scratch_folder() as folder:
        results = saved_run(folder)
        assert results.adopt(dataclasses.replace(SETUP, commit="later")).commit == SETUP.commit
        for field, value in (("programs", {"capstan-server": "b"}), ("machine", "other"), ("machine_id", "other"),
                             ("peers", {}), ("is_short", True)):
            other = dataclasses.replace(SETUP, **{field: value})
            assert f"differs in: {field})" in refusal(results.save, "split", other, [])
        saved = json.loads(results.path("split").read_text())
        results.path("split").write_text(json.dumps({**saved, "command": "other options"}))
        assert Results(folder).missing() == ["split"]
        assert "no result: split." in refusal(manual.write, Results(folder), folder)
        results.path("split").write_text(json.dumps({**saved, "setup": {**saved["setup"], "machine": "other"}}))
        assert "differs in: machine" in refusal(Results, folder)


def test_a_short_run_never_reaches_the_manual(context):
    with scratch_folder() as root:
        (root / "README.md").write_text(README)
        written = manual.write(saved_run(root / "release", dataclasses.replace(SETUP, is_short=True)), root)
        assert all(root / "release/manual" in path.parents for path in written), written
        assert (root / "README.md").read_text() == README and not (root / "docs").exists()
        assert "mean nothing" in check_pages(root / "release/manual")


def test_missing_peers_and_results_are_named(context):
    with scratch_folder() as folder:
        for options, reason in (([], "peers are missing: redis-server, valkey-server, kvrocks"),
                                (["--peer", "/nowhere/kvrocks"], "/nowhere/kvrocks is not an executable"),
                                (["--write"], "have no result: one-node, three-nodes")):
            done = subprocess.run([*SCRIPT, "--short", "--out", folder, *options], capture_output=True, text=True,
                                  env={**os.environ, "PATH": "/nowhere"})
            assert done.returncode == 1 and reason in done.stderr, done.stderr
        assert not list(folder.iterdir())


def peer_options(folder):
    """Redis stands in for a peer that is not on the PATH. As Kvrocks, it takes only the port, address and folder."""
    stand_ins = {"valkey-server": ("Valkey", '"$@"'), "kvrocks": ("kvrocks", '"${@:1:6}" --appendonly yes')}
    for program, (name, arguments) in stand_ins.items():
        if not shutil.which(program):
            (folder / program).write_text(f'#!/bin/bash\n[[ $1 != --version ]] || exec echo "{name} stand-in 0.0"\n'
                                          f'exec redis-server {arguments}\n')
            (folder / program).chmod(0o755)
            yield "--peer", folder / program


def test_the_short_mode_goes_on_after_an_interruption(context):
    if not context.deep:
        raise Skip("only with --deep")
    context.require_capstan()
    host_or_skip(context)
    before, variables = real_manual(), {**os.environ, "CAPSTAN_BIN": os.path.dirname(context.program)}
    with scratch_folder() as folder:
        line = [*SCRIPT, "--short", "--out", folder, *itertools.chain(*peer_options(folder))]
        first = folder / "release-short/one-node.json"
        with subprocess.Popen(line, env=variables, stdout=subprocess.DEVNULL) as run:
            try:
                wait_for(lambda: first.exists() or run.poll() is not None, "the first part ends", 600, 0.1)
            finally:
                run.terminate()
        assert run.returncode == 143
        saved = first.read_bytes()
        done = subprocess.run(line, env=variables, capture_output=True, text=True)
        assert done.returncode == 0 and first.read_bytes() == saved, done.stdout + done.stderr
        page = check_pages(folder / "release-short/manual")
        shutil.rmtree(folder / "release-short/manual")
        subprocess.run([*SCRIPT, "--short", "--write", "--out", folder], check=True, stdout=subprocess.DEVNULL)
        assert check_pages(folder / "release-short/manual") == page
    assert real_manual() == before
