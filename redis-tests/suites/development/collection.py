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
PLAIN = "def test_get(context):\n    pass\n"
GENERATED = "\ndef tests(context):\n    yield 'strings/set', print\n"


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


def test_only_imports_no_suite_that_cannot_match(context):
    suites = {"strings": PLAIN, "broken": "assert False"}
    for pattern in ("strings/", "str", "*strings/", "*ings/g"):
        assert collected(context, suites, "--only", pattern) == ["strings/get"], pattern


def test_a_wildcard_also_matches_within_names(context):
    suites = {"strings": PLAIN, "cases": GENERATED}
    assert collected(context, suites, "--only", "*strings/") == ["cases/strings/set", "strings/get"]
    assert collected(context, suites, "--only", "*get", "--only", "c") == ["cases/strings/set", "strings/get"]
