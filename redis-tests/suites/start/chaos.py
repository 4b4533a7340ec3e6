"""`./capstan chaos` reports every level and leaves nothing behind."""

import re

from suites.start.demo import expect_nothing_left


def run_scenario(context, scenario, rounds):
    tree = context.tree()
    said = tree.succeeds("chaos", scenario, "--rounds", str(rounds), "--seed", str(context.seed))
    assert re.findall(r"^(\w+) +[\d.]+% +\d+ +[1-9]\d* ", said, re.M) == ["STRONG", "EVENTUAL", "LOCAL"], said
    assert "round %d: " % rounds in said and "verdict: PASS" in said, said
    expect_nothing_left(tree)


def test_one_failure(context):
    run_scenario(context, "random-failures", 1)


def test_every_scenario(context):
    context.require_deep()
    for scenario in ("random-failures", "network-partition", "load-with-failures", "disk-faults"):
        run_scenario(context, scenario, 4)
