"""Spin checks quorum/formal/one_key.pml exhaustively, and finds a counterexample for each rule that is switched off."""

import functools
import pathlib
import re
import shutil

import pytest

from testbed.marks import quick_among
from testbed.paths import ROOT
from testbed.programs import output, require, scratch_folder

MODEL = pathlib.Path(ROOT, "quorum/formal/one_key.pml")
TIMEOUT_S = 600
TINY = {"WEAK": 1, "ENTRIES": 1}

# For each rule, the property that fails without it, and a length of the Raft log that suffices to show that.
RULES = {
    "WaitForContext": ("SameState", 1),
    "RemoveOnlyCovered": ("SameState", 1),
    "FixWinner": ("Linearizable", 3),
    "SeePending": ("Linearizable", 3),
    "WaitForCommit": ("Linearizable", 1),
    "ReadSettles": ("Linearizable", 1),
    "WriteSettles": ("Linearizable", 3),
    "FollowerGate": ("AllApplied", 2),
    "FirstEntrySettles": ("Linearizable", 3),
    "ServeAfterFirstEntry": ("Linearizable", 2),
    "WeakSetReplaces": ("SeenRemoved", 1),
    "WeakSetReplacesStrong": ("SeenRemoved", 1),
    "WeakDelRemovesStrong": ("SeenRemoved", 1),
}


def search(settings, optimize="-O0", depth=10000, megabytes=1800):
    """Returns the verifier's report. The verifier stores whole states, so a hash collision hides none."""
    require("spin", "gcc")
    with scratch_folder() as folder:
        run = functools.partial(output, cwd=folder, timeout=TIMEOUT_S)
        shutil.copy(MODEL, folder)
        spin = ["spin", *(f"-D{name}={value}" for name, value in settings.items())]
        run(*spin, "-a", MODEL.name)
        # Spin's partial order reduction is not valid with `provided` clauses.
        run("gcc", optimize, "-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", f"-DMEMLIM={megabytes}", "-o", "pan", "pan.c")
        report = run("./pan", "-b", f"-m{depth}", "-w23")  # -b makes reaching the depth limit an error
        if "assertion violated" in report:
            report += run(*spin, "-t", "-T", "-B", MODEL.name)  # the steps of the counterexample
        return report


def verify(context, settings, **options):
    """Requires a complete search without errors. Returns the witnesses that no run reaches."""
    report = search({**settings, "WITNESSES": 1}, **options)
    assert "Full statespace search" in report and ", errors: 0\n" in report, report
    assert not re.search("Search not completed|too small|MEMLIM|out of memory", report), report
    context.note("%s: %s states" % (settings, re.search(r"(\S+) states, stored", report)[1]))
    return set(re.findall('"(seen: .*)"', MODEL.read_text())) - set(report.splitlines())


@quick_among("without_WaitForContext")
def tests(_context):
    for rule in RULES:
        yield "without_" + rule, functools.partial(finds_a_counterexample, rule)


def finds_a_counterexample(rule, context):
    broken, entries = RULES[rule]
    report = search({"OFF": rule, "ONLY": broken, "ENTRIES": entries})
    assert "assertion violated" in report and broken + " is violated" in report, report
    if broken == "SeenRemoved":  # no other property notices these faults
        verify(context, {"OFF": rule, "EXCEPT": broken, "ENTRIES": 2})


def test_the_rules_hold(context):
    unreached = verify(context, {"WEAK": 2, "ENTRIES": 3}, optimize="-O1")
    assert not unreached, unreached


def test_three_weak_writes(context):
    context.require_deep()
    verify(context, {"WEAK": 3, "ENTRIES": 2, "CLIENTS": 1}, optimize="-O1")


def test_every_rule_has_a_test(_context):
    assert set(re.findall(r"\bON\(([A-Z]\w+)\)", MODEL.read_text())) == set(RULES)


def test_tiny_bounds_miss_a_witness(context):
    assert "a weak DEL has removed a fixed winner" in str(verify(context, TINY))


def test_a_search_that_is_cut_short_fails(context):
    with pytest.raises(AssertionError, match="depth limit reached"):
        verify(context, TINY, depth=40)
    with pytest.raises(AssertionError, match="MEMLIM"):
        verify(context, {}, megabytes=70)
