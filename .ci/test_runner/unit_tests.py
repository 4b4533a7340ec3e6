"""Lists the unit tests of a build folder, and runs them with CTest. CTest has one entry for each *_test.cc."""
import dataclasses
import fnmatch
import os
import pathlib
import re
from collections.abc import Collection, Iterable
from xml.etree import ElementTree

from project_files import project_files
from test_runner.builds import SHELL, Build
from test_runner.console import Console, works
from test_runner.report import Counts, Result

TIMEOUT_S = 1200  # for each of CAPSTAN_RUNS
SLOWEST_TESTS = 10

# CTest's own listing leaves out the executables that are not built yet, so this module reads CMake's files.
ENTRY = re.compile(r'^add_test\("(?P<name>[^"]+)" "(?P<executable>[^"]+)".*'
                   r'(?:\nset_tests_properties\(.* LABELS "(?P<labels>[^"]*)")?', re.MULTILINE)


@dataclasses.dataclass(frozen=True)
class UnitTest:
    name: str  # folder/x_test
    target: str
    labels: Collection[str]  # see capstan_tests() in CMakeLists.txt

    def matches(self, patterns: Iterable[str]) -> bool:
        return any(fnmatch.fnmatchcase(self.name, f"*{pattern}*") for pattern in patterns)


def listed_in(build: Build) -> list[UnitTest]:
    """The folder must be configured."""
    tests = []
    for path in sorted([*build.folder.glob("CTestTestfile.cmake"), *build.folder.glob("*/CTestTestfile.cmake")]):
        for entry in ENTRY.finditer(path.read_text()):
            target = "bin/" + os.path.basename(entry["executable"])
            tests.append(UnitTest(entry["name"], target, (entry["labels"] or "").split(";")))
    return tests


def unlisted_files(tests: Iterable[UnitTest]) -> list[str]:
    """Returns the project's files of unit tests that are none of `tests`."""
    names = {test.name for test in tests}
    paths = [pathlib.Path(name) for name in project_files(pathlib.Path.cwd()) if name.endswith("_test.cc")]
    return [str(path) for path in paths if f"{path.parts[0]}/{path.stem}" not in names]


def targets_of(tests: Iterable[UnitTest]) -> list[str]:
    return sorted({test.target for test in tests})


def fixed_addresses() -> list[str]:
    """Returns a prefix for commands. ThreadSanitizer cannot run with newer kernels' address space randomisation."""
    return ["setarch", "-R"] if works("setarch", "-R", "true") else []


def run(console: Console, build: Build, tests: Collection[UnitTest], jobs: int) -> Result:
    """Runs tests that are already compiled."""
    junit = build.folder / "tests.xml"
    junit.unlink(missing_ok=True)
    names = [test.name for test in tests]
    timeout = TIMEOUT_S * int(os.environ.get("CAPSTAN_RUNS") or 1)
    ctest = ["ctest", "--test-dir", str(build.folder), "-R", f"^({'|'.join(names)})$", "-j", str(jobs),
             "--timeout", str(timeout), "--output-on-failure", "--no-tests=error", "--no-label-summary",
             "--output-junit", junit.name]
    status = console.run([SHELL, "with_progress", "testing", *fixed_addresses(), *ctest])
    cases = list(ElementTree.parse(junit).iter("testcase")) if junit.exists() else []
    if len(cases) > SLOWEST_TESTS:
        print_slowest(console, cases)
    return Result(count(console, names, cases), status)


def print_slowest(console: Console, cases: Iterable[ElementTree.Element]) -> None:
    console.print("slowest unit tests:")
    durations = [(float(case.get("time", 0)), case.attrib["name"]) for case in cases]
    for seconds, name in sorted(durations, reverse=True)[:SLOWEST_TESTS]:
        console.print(f"{seconds:5.0f} s  {name}")


def count(console: Console, names: Iterable[str], cases: Iterable[ElementTree.Element]) -> Counts:
    """A test that CTest's report does not mention has failed."""
    statuses = {case.get("name"): case.get("status") for case in cases}
    counts = Counts()
    for name in names:
        if statuses.get(name) == "run":
            counts += Counts(passed=1)
        elif statuses.get(name) == "disabled":
            counts += Counts(skipped=1)
        else:
            console.print(f"{name}: failed")
            counts += Counts(failed=1)
    return counts
