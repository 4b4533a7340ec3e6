"""`./capstan chaos` reports every level and leaves nothing behind."""

import json
import os
import pathlib
import re
import time

from testbed.checkers.growth_samples import run_of
from testbed.checkers.survivors import Outages
from testbed.marks import quick
from testbed.project.entry_tree import expect_nothing_left


def run_scenario(context, scenario, rounds):
    tree = context.tree()
    said = tree.succeeds("chaos", scenario, "--rounds", str(rounds), "--seed", str(context.seed))
    assert re.findall(r"^(\w+) +[\d.]+% +\d+ +[1-9]\d* ", said, re.M) == ["STRONG", "EVENTUAL", "LOCAL"], said
    survivors = re.findall(r"^(\w+) +([\d.]+)% +([1-9]\d*) +[\d.]+ s  (.+)", said, re.M)
    assert [row[0] for row in survivors] == ["STRONG", "EVENTUAL", "LOCAL"], said
    for level, share, requests, errors in survivors:
        failed = sum(map(int, re.findall(r"\d+", errors)))
        assert abs(100 * (1 - failed / int(requests)) - float(share)) < 0.011, said
        # Behind proxies, a link that is cut in one direction stays open, so its requests may time out.
        assert level != "STRONG" or not failed or re.search("cut one way|deafen leader", said), said
    assert "round %d: " % rounds in said and "verdict: PASS" in said, said
    expect_nothing_left(tree)


@quick
def test_one_failure(context):
    run_scenario(context, "random-failures", 1)


def test_which_nodes_survive(context):
    cluster = context.cluster()
    one, two, three = cluster.nodes
    outages = Outages(cluster)
    for fault, survivors in ((lambda: cluster.bridge(one), [one, two, three]),
                             (lambda: (cluster.one_way(two, one), cluster.one_way(three, one)), [two, three]),
                             (lambda: cluster.isolate(three), [one, two]),
                             (one.crash, [two, three]),
                             (two.pause, [one, three]),
                             (three.kill, [])):  # n2 is still frozen
        before = time.monotonic()
        with outages.injecting():
            fault()
        during = time.monotonic()
        cluster.heal()
        outages.end()
        after = time.monotonic()
        for request in ((before, during), (during, after), (before, after)):
            assert [node for node in cluster.nodes if outages.survived(node, *request)] == survivors
        assert outages.survived(one, before, before) and outages.survived(one, after, after)


def test_every_scenario(context):
    context.require_deep()
    for scenario in ("random-failures", "network-partition", "load-with-failures", "disk-faults"):
        run_scenario(context, scenario, 4)


def test_a_short_soak_runs_everything_but_gives_no_verdict(context):
    tree = context.tree()
    admin = os.path.join(os.path.dirname(context.program), "capstan-admin")
    os.symlink(admin, tree.path("build/release/bin/capstan-admin"))
    status, said = tree.run("chaos", "soak", "--minutes", "0.1", "--seed", str(context.seed))
    assert status == 2 and "verdict: NONE" in said and "too short" in said, said
    assert re.search(r"3 backups, 1 failovers. Each of [1-9]\d* jobs was delivered once", said), said
    samples = [json.loads(line) for line in pathlib.Path(tree.path("build/soak.jsonl")).read_text().splitlines()]
    for name in ("n1: allocated memory", "n2: open files", "n3: disk space", "archiver: threads", "STRONG: p99"):
        assert any(sample.get(name, 0) > 0 for sample in samples), name
    expect_nothing_left(tree)


def test_the_samples_of_a_soak_are_judged_again(context):
    tree = context.tree()
    file = pathlib.Path(tree.path("samples"))
    for threads, status, verdict in ((lambda _: 9, 0, "PASS"),
                                     (lambda s: s // 150, 1, "FAIL. These keep growing: n1: threads")):
        file.write_text("".join(json.dumps(sample) + "\n" for sample in run_of("threads", threads)))
        found = tree.run("chaos", "soak", "--judge", str(file))
        assert found[0] == status and "verdict: " + verdict in found[1], found
    file.write_text("[1]\n")
    assert "Cannot read samples" in tree.refuses("chaos", "soak", "--judge", str(file))
    assert "--rounds does not apply" in tree.refuses("chaos", "soak", "--rounds", "2")
