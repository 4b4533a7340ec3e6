"""Which tests pytest collects with `-m quick` and with --only."""

from testbed.marks import quick
from testbed.project.sample_suites import run_pytest

MARKED = '''
from testbed.marks import quick, quick_among

def check(context):
    pass

@quick_among("two")
def tests(context):
    yield from (("one", check), ("two", check), ("three", quick(check)), ("four", check))

def test_first(context):
    pass

@quick
def test_second(context):
    pass
'''


def collected(context, suites, *options):
    said = run_pytest(context, suites, "--collect-only", *options)
    assert "error" not in said, said
    return [line.removeprefix("suites/").replace(".py::", "/") for line in said.splitlines() if "::" in line]


@quick
def test_only_marked_tests_are_quick(context):
    assert collected(context, {"sample": MARKED}, "-m", "quick") == ["sample/two", "sample/three", "sample/second"]


def test_a_mark_for_a_test_that_is_gone_is_an_error(context):
    said = run_pytest(context, {"sample": MARKED.replace('("two", check)', '("2", check)')}, "--collect-only")
    assert "tests() does not generate ['two']" in said, said
