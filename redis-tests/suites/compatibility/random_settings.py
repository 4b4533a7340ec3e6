"""Random settings meet random commands: no node may die, and replies, notifications and data equal Redis'.

A seed draws a set-up, directives, onlookers and commands (testbed/differential/random_cases.py). To run one seed again:

    CAPSTAN_FIRST_SEED=42 ./capstan test random_settings/new_seeds
"""

import itertools
import os
import time

from testbed.differential import directive_generator, table_generator
from testbed.differential.case_runs import fault_of
from testbed.differential.random_cases import NOBODY, CaseGenerator
from testbed.differential.reduction import Reduction
from testbed.marks import quick

STEPS = 250
QUICK_SEEDS, FIXED_SEEDS = range(3), range(3, 50)
NEW_SEEDS_S = 600
REDUCTION_S = 120

shared = {}


def setup(context):
    context.require_capstan()
    shared["server"] = context.server()
    shared["cases"] = CaseGenerator(shared["server"], context.reference_server())


def run_seed(context, seed):
    case = shared["cases"].draw(seed, STEPS)
    if fault := fault_of(context.sibling(), case):
        reduction = Reduction(context.sibling, case, fault, REDUCTION_S)
        reduction.run()
        steps = "\n".join(map(str, reduction.case.steps[-30:]))
        raise AssertionError("CAPSTAN_FIRST_SEED=%d fails. The reduced case has %d steps:\n%s\n%s\n%s"
                             % (seed, len(reduction.case.steps), reduction.case.setup, steps, reduction.fault))


@quick
def test_first_seeds(context):
    for seed in QUICK_SEEDS:
        run_seed(context, seed)


def test_fixed_seeds(context):
    for seed in FIXED_SEEDS:
        run_seed(context, seed)


def test_new_seeds(context):
    if "CAPSTAN_FIRST_SEED" in os.environ:
        return run_seed(context, int(os.environ["CAPSTAN_FIRST_SEED"]))
    context.require_deep()
    first, deadline = context.random.randrange(1 << 32), time.monotonic() + NEW_SEEDS_S
    for seed in itertools.takewhile(lambda _: time.monotonic() < deadline, itertools.count(first)):
        run_seed(context, seed)
    context.note("random settings: the seeds %d to %d have passed" % (first, seed))


def test_every_directive_is_drawn_or_left_out(context):
    directives = directive_generator.all_directives()
    names = {each.name for each in directives}
    assert {"port", "maxmemory", "rename-command"} <= names, "the manual's page has another form"
    assert {*directive_generator.SAMPLES, *directive_generator.REFUSING, *directive_generator.CEILINGS} <= names
    with shared["server"].connect() as client:
        for directive in directive_generator.drawable(may_refuse=True):
            if directive.name != "notify-keyspace-events":
                assert directive_generator.values_of(directive), "%s needs SAMPLES or LEFT_OUT" % directive.name
            assert client.call("CONFIG", "GET", directive.name).value, directive.name


def test_the_fixed_seeds_send_every_command(context):
    cases = [shared["cases"].draw(seed, STEPS) for seed in (*QUICK_SEEDS, *FIXED_SEEDS)]
    sent = {"|".join(map(str, words[:length])).lower()
            for case in cases for step in case.steps for words in step.commands for length in (1, 2)}
    missing = {command.name for command in shared["cases"].tables[NOBODY]} - sent
    assert not missing, sorted(missing)
    known = {name.decode() for name in shared["server"].call("COMMAND", "LIST").plain()}
    assert set(" ".join(table_generator.LEFT_OUT).split()) <= known
