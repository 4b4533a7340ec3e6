"""Runs flake8, mypy and shellcheck on all files except those in lint-exempt.txt."""
import pathlib
import posixpath
import re
import shutil
import subprocess
from collections.abc import Collection, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Optional

EXEMPT = [line for line in pathlib.Path(__file__).with_name("lint-exempt.txt").read_text().splitlines()
          if not line.startswith("#")]

FLAKE8 = ["flake8", "--isolated", "--jobs=1", "--max-line-length=120"]
SHELLCHECK = ["shellcheck", "--external-sources", "--format=gcc"]
# Imported modules supply their types, but only the named files are judged.
MYPY = ["env", "MYPYPATH=redis-tests", "mypy", "--disallow-untyped-defs", "--follow-imports=silent",
        "--ignore-missing-imports", "--no-error-summary", "--cache-dir=build/mypy"]
NO_FORMATTER = "clang-format 14 is not on the PATH; Debian 12 and conda-forge have it"


def clang_format() -> Optional[str]:
    """Finds clang-format 14. Other versions format the same code differently."""
    for program in filter(shutil.which, ("clang-format-14", "clang-format")):
        if " version 14." in subprocess.run([program, "--version"], capture_output=True, text=True).stdout:
            return program
    return None


def checked_files(files: Mapping[str, str], exempt: Collection[str] = EXEMPT) -> dict[str, str]:
    """Drops the exempt files. One that has left its listed path is recognised by its name, so no history is needed."""
    moved = {posixpath.basename(path) for path in exempt if path not in files}
    return {path: text for path, text in files.items() if path not in exempt and posixpath.basename(path) not in moved}


def findings(root: pathlib.Path, files: Mapping[str, str]) -> Iterator[str]:
    """Yields the linters' messages about the files, which map paths below `root` to their text."""
    python = [path for path in files if path.endswith(".py")]
    typed = [path for path in python if not path.startswith("redis-tests/") and not path.endswith("_test.py")]
    shell = [path for path, text in files.items()
             if path.endswith((".sh", ".bash")) or re.match(r"#!.*\b(ba)?sh\b", text)]
    with ThreadPoolExecutor() as pool:
        runs = [(command, pool.submit(subprocess.run, [*command, *paths], cwd=root, capture_output=True, text=True))
                for command, paths in ((FLAKE8, python), (MYPY, typed), (SHELLCHECK, shell)) if paths]
    for command, run in runs:
        result = run.result()
        if result.returncode != 0:
            # tidy.py does not count a line that calls itself a warning.
            output = (result.stdout + result.stderr).replace("warning: ", "")
            yield from output.splitlines() or [f"{' '.join(command)}: exit status {result.returncode}"]
