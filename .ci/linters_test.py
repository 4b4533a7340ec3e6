"""Checks of linters.py and clang_tidy.py, written as rules for tidy.py."""
import json
import pathlib
import shutil
import tempfile

import clang_tidy
import linters
import tidy

UNTYPED = "def f(x):\n    return x\n"
BAD = {"bench/unused.py": "import os\n", "bench/untyped.py": UNTYPED, "redis-tests/unused.py": "import os\n",
       "script": "#!/bin/sh\ncd somewhere\n"}
GOOD = {"bench/typed.py": "X: int = 1\n", "redis-tests/suite.py": UNTYPED, "good.sh": '#!/bin/sh\necho "$1"\n'}


def exemptions_follow_moves(_tree):
    files = dict.fromkeys(["a/stays.py", "b/stays.py", "b/moves.py", "a/new.py"], "")
    checked = sorted(linters.checked_files(files, ["a/stays.py", "a/moves.py"]))
    if checked != ["a/new.py", "b/stays.py"]:
        yield f"linters_test.py:1: the checked files are {checked}"


def every_linter_bites(_tree):
    with tempfile.TemporaryDirectory() as folder:
        root = pathlib.Path(folder)
        for path, text in (BAD | GOOD).items():
            (root / path).parent.mkdir(exist_ok=True)
            (root / path).write_text(text)
        rejected = {line.split(":")[0] for line in linters.findings(root, BAD | GOOD) if tidy.WARNING not in line}
    if rejected != BAD.keys():
        yield f"linters_test.py:1: the linters reject {sorted(rejected)}, expected {sorted(BAD)}"


def clang_tidy_findings(**files):
    """Checks a project that consists of these sources."""
    with tempfile.TemporaryDirectory() as folder:
        root = pathlib.Path(folder)
        shutil.copy(tidy.ROOT / ".clang-tidy", root)
        (root / "base").mkdir()
        paths = {f"base/{name}.cc": text for name, text in files.items()}
        for path, text in paths.items():
            (root / path).write_text(text)
        (root / "compile_commands.json").write_text(json.dumps([
            {"directory": folder, "file": f"{root}/{path}", "command": f"clang++-22 -std=c++23 -c {root}/{path}"}
            for path in paths]))
        return clang_tidy.findings(root, root, paths, exempt={"base/exempt.cc"})


def merging_units_changes_no_finding(_tree):
    good, bad = "int good(int x) { return x; }\n", "bool bad(int x) { return x == x; }\n"
    hidden = "  int hidden = 1;\n"  # the indentation hides the name, so these units are merged
    for files, expected in (({"a": good, "b": bad}, ["base/b.cc:1:"]),
                            ({"a": good, "exempt": bad}, []),
                            ({"a": good, "b": good}, []),
                            ({"a": good, "b": "namespace n { int f(); }\nusing n::f;\n"}, ["base/b.cc:2:"]),
                            ({"a": hidden, "b": hidden}, ["warning: 2 units were checked separately"])):
        found = clang_tidy_findings(**files)
        if len(found) != len(expected) or not all(map(str.startswith, found, expected)):
            yield f"linters_test.py:1: clang-tidy finds {found} in {files}".replace(tidy.WARNING, "")
