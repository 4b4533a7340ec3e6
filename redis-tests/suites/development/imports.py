"""A suite can change or go without breaking other code, because shared helpers live in testbed."""

import ast
import pathlib

from testbed.marks import quick
from testbed.paths import ROOT


def imports_of_suites(source, is_suite):
    """Returns the numbers of the lines that import from suites/. In a suite, every relative import does."""
    lines = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom):
            if is_suite if node.level else node.module.split(".")[0] == "suites":
                lines.append(node.lineno)
        elif isinstance(node, ast.Import) and any(alias.name.split(".")[0] == "suites" for alias in node.names):
            lines.append(node.lineno)
    return lines


@quick
def test_no_file_imports_a_suite(context):
    suites = pathlib.Path(ROOT, "redis-tests/suites")
    paths = [path for folder in ("redis-tests", "bench", "deploy") for path in pathlib.Path(ROOT, folder).rglob("*.py")
             if "node_modules" not in path.parts]
    assert suites / "development/imports.py" in paths
    found = [f"{path}:{line}" for path in paths
             for line in imports_of_suites(path.read_bytes(), suites in path.parents)]
    assert not found, "move what these lines import to testbed:\n" + "\n".join(found)


def test_every_form_of_import_is_found(context):
    for source in ("import os, suites.types.bulk", "from suites.types import bulk", "from . import bulk",
                   "def late(): from suites.types.bulk import fill"):
        assert imports_of_suites(source, is_suite=True) == [1], source
    assert imports_of_suites("from testbed import suites\nfrom . import rows", is_suite=False) == []
