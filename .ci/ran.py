#!/usr/bin/env python3
"""Counts what CTest ran, from its JUnit file, and compares that with the *_test.cc files of the tree.

usage: ran.py tests.xml

Every x_test.cc anywhere under folder/ must be known to CTest as folder/x_test, in the build folder that holds
tests.xml. Lists the slowest tests, and ends with "N skipped, N passed, N failed".
"""
import json
import pathlib
import subprocess
import sys
import xml.etree.ElementTree as ElementTree

from project_files import project_files

ROOT = pathlib.Path(__file__).resolve().parent.parent


def test_files():
    paths = [pathlib.Path(name) for name in project_files(ROOT) if name.endswith("_test.cc")]
    return {f"{path.parts[0]}/{path.stem}" for path in paths}


def known_tests(build):
    listing = subprocess.run(["ctest", "--show-only=json-v1"], cwd=build, check=True, capture_output=True).stdout
    return {test["name"] for test in json.loads(listing)["tests"]}


def main():
    outcome = {}  # by name: "run", "disabled", or what went wrong
    durations = []
    path = pathlib.Path(sys.argv[1])
    if path.exists():
        for case in ElementTree.parse(path).getroot().iter("testcase"):
            outcome[case.get("name")] = case.get("status")
            durations.append((float(case.get("time", 0)), case.get("name")))
    print("slowest unit tests:")
    for seconds, name in sorted(durations, reverse=True)[:10]:
        print(f"{seconds:5.0f} s  {name}")
    failures = [f"{name}: failed" for name, status in outcome.items() if status not in ("run", "disabled")]
    failures += [f"{name}: not known to CTest" for name in sorted(test_files() - known_tests(path.parent))]
    for line in failures:
        print(line)
    skipped, passed = (list(outcome.values()).count(status) for status in ("disabled", "run"))
    print(f"{skipped} skipped, {passed} passed, {len(failures)} failed")
    return 1 if failures or not passed else 0


if __name__ == "__main__":
    sys.exit(main())
