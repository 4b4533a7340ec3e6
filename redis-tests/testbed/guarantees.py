"""Reads the tables of docs/reference/guarantees.md. As a program, it prints the patterns of their commands, one per
line."""

import functools
import pathlib
import re
from typing import NamedTuple

from testbed.paths import ROOT


class Row(NamedTuple):
    checks: list[str]  # black-box tests as suite/name, and unit tests as folder/file_test/case
    patterns: list[str]  # the arguments of `./capstan test`


def parse_row(line: str) -> Row:
    guarantee, exceptions, check, command = (cell.strip() for cell in line.strip("|").split("|"))
    checks, arguments = re.findall(r"`([^`]+)`", check), re.fullmatch(r"`\./capstan test ([\w/ ]+)`", command)
    if not (guarantee and exceptions and checks and arguments):
        raise ValueError("incomplete row in docs/reference/guarantees.md: " + line)
    return Row(checks, arguments[1].split())


@functools.cache
def rows() -> list[Row]:
    lines = pathlib.Path(ROOT, "docs/reference/guarantees.md").read_text(encoding="utf-8").splitlines()
    return [parse_row(line) for line in lines if re.match(r"\|(?! Guarantee \||---)", line)]


def checks() -> set[str]:
    return {check for row in rows() for check in row.checks}


def patterns() -> set[str]:
    return {pattern for row in rows() for pattern in row.patterns}


if __name__ == "__main__":
    print("\n".join(sorted(patterns())))
