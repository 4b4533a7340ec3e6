"""`./capstan demo` prints what the cluster answers and leaves nothing behind."""

import os
import re
import signal
import subprocess

from testbed.marks import quick
from testbed.project.entry_tree import expect_nothing_left

EXPECTED = [
    ("n1> CONSISTENCY STRONG DECR stock", "(integer) 9"),
    ("n3> CONSISTENCY STRONG TIMEOUT 500 GET stock", "(error) "),
    ("n1> CONSISTENCY EVENTUAL SET cart apples", "OK"),
    ("n3> CONSISTENCY EVENTUAL TIMEOUT 500 GET cart", "(error) NOREPLICAS"),
    ("n3> CONSISTENCY EVENTUAL W 1 SET cart pears", "OK"),
    ("n3> CONSISTENCY LOCAL GET stock", '"10"'),
    ("n3> CONSISTENCY LOCAL GET stock", '"9"'),
    ("n1> CONSISTENCY LOCAL GET visits", '"7"'),
    ("n1> SIBLINGS cart", "1) "),
    ("n3> CONSISTENCY STRONG GET cart", '"apples,pears"'),
    ("n1> CONSISTENCY STRONG DECR stock", "(integer) 7"),
    ("> CONSISTENCY EVENTUAL SET order paid", "OK"),
    ("> CAPSTAN HINTS", '1) 1) "shard"'),
    ("> CONSISTENCY LOCAL GET order", '"paid"'),
]


@quick
def test_shows_every_level_on_both_sides(context):
    tree = context.tree()
    said = tree.succeeds("demo")
    assert re.search(".*".join(re.escape("%s\n    %s" % step) for step in EXPECTED), said, re.DOTALL), said
    at_leader, elsewhere, eventual, _ = map(int, re.findall(r"\((\d+) ms\)", said))
    assert at_leader >= 60 and elsewhere >= 120 and eventual >= 60, said
    expect_nothing_left(tree)


def test_cleans_up_when_interrupted(context):
    tree = context.tree()
    for number in (signal.SIGINT, signal.SIGTERM):
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        with subprocess.Popen([tree.path("capstan"), "demo"], env=tree.environment(), **pipes) as demo:
            assert any("Starting" in line for line in demo.stdout)
            assert len(tree.pids()) == 3 and os.listdir(tree.path("tmp"))
            demo.send_signal(number)
            said = demo.communicate(timeout=30)[0]
        assert demo.returncode == 128 + number and "Traceback" not in said, said
        expect_nothing_left(tree)
