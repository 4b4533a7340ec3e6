"""Each row of docs/reference/guarantees.md names checks that exist and are quick, and a command that selects them."""

import pathlib
import re
import sys

from testbed import guarantees
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import output_of

TOP = pathlib.Path(ROOT)


def black_box_tests(checks):
    """Returns the quick tests that pytest collects from the suites of `checks`."""
    files = {path for check in checks for path in TOP.glob("redis-tests/suites/*/%s.py" % check.split("/")[0])}
    listing = output_of([sys.executable, "-m", "pytest", "--collect-only", "-q", "-m", "quick", *sorted(files)])
    return {"%s/%s" % found for found in re.findall(r"(?m)(\w+)\.py::(.+)$", listing)}


def name_for_patterns(check, black_box):
    """Returns the name in which `./capstan test` looks for a pattern. It selects unit tests by their file."""
    if check in black_box:
        return check
    unit = re.fullmatch(r"([\w-]+)/(\w+_test)/(\w+)", check)
    assert unit, "there is no quick test " + check
    folder, file, case = unit.groups()
    sources = (path.read_text(encoding="utf-8") for path in (TOP / folder).rglob(file + ".cc"))
    assert any("BOOST_AUTO_TEST_CASE(%s)" % case in source for source in sources), "there is no test " + check
    return "%s/%s" % (folder, file)


@quick
def test_every_check_exists_and_its_command_selects_it(context):
    assert guarantees.rows()
    black_box = black_box_tests(guarantees.checks())
    for checks, patterns in guarantees.rows():
        names = [name_for_patterns(check, black_box) for check in checks]
        for name in names:
            assert any(pattern in name for pattern in patterns), "%s does not select %s" % (patterns, name)
        for pattern in patterns:
            assert any(pattern in name for name in names), "%s selects none of %s" % (pattern, names)
