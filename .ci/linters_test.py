"""Checks of linters.py itself, written as rules for tidy.py."""
import pathlib
import tempfile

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
