"""Runs clang-tidy on the project's translation units.

Most of a unit's time goes into headers that all units share. So units whose file-local names differ are merged and
checked together. If a merged unit has a finding, its parts are checked separately, and only their findings count.
"""
import functools
import json
import pathlib
import re
import subprocess
from collections.abc import Callable, Collection, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

import cpp

CLANG_TIDY = ["env", "LD_PRELOAD=libjemalloc.so.2", "MALLOC_CONF=thp:always", "clang-tidy-22", "--quiet"]
JOBS = 2
MAX_MERGED_LINES = 20000  # keeps all jobs busy to the end

# The name in a declaration that starts in the first column, which is where clang-format puts those of a namespace.
DECLARATION = re.compile(r"^(?:(?:template <.*> )?(?:class|struct|union|enum class|enum|using|namespace) (\w+)"
                         r"|BOOST_\w+_TEST_SUITE\((\w+)|[\w\[][^(=\n]*?[ *&](\w+)(?:\(|\[\w*\]| =|\{|;))", re.MULTILINE)
SUITE_BODY = re.compile(r"(?<=_test\)\n).*BOOST_AUTO_TEST_SUITE_END", re.DOTALL)  # a namespace of its own
AFFECTS_LATER_FILES = re.compile(r'^(using namespace (?!std::|capstan;)|#define|extern "")', re.MULTILINE)
USING_DECLARATION = re.compile(r"^ *using [\w:]+;", re.MULTILINE)  # misc-unused-using-decls sees only the main file


class Unit(NamedTuple):
    """A source file or a unity batch."""
    path: pathlib.Path
    flags: list[str]
    lines: int
    local_names: set[str]
    header_names: set[str]
    mergeable: bool


@functools.cache
def code_of(path: pathlib.Path) -> str:
    return str(cpp.strip(path.read_text()))


@functools.cache
def names_in(path: pathlib.Path) -> set[str]:
    return {"".join(groups) for groups in DECLARATION.findall(SUITE_BODY.sub("", code_of(path)))}


@functools.cache
def included_by(root: pathlib.Path, path: pathlib.Path) -> set[pathlib.Path]:
    """The project's files that `path` includes, directly or not."""
    direct = {root / name for name in re.findall(r'^#include "(.*)"', path.read_text(), re.MULTILINE)}
    direct = set(filter(pathlib.Path.exists, direct))
    return direct.union(*(included_by(root, each) for each in direct))


def read_unit(root: pathlib.Path, path: pathlib.Path, command: str) -> Unit:
    files = included_by(root, path) | {path}
    sources = {each for each in files if each.suffix == ".cc"}
    header_names = {name for each in files - sources for name in names_in(each)}
    # A server batch gives some names a suffix per file, with macros.
    renamed = set(re.findall(r"^#define (\w+)", code_of(path), re.MULTILINE))
    local_names = {name for each in sources for name in names_in(each)} - header_names - renamed
    code = "".join(map(code_of, sources))
    alone = not command or AFFECTS_LATER_FILES.search(code) or (path in sources and USING_DECLARATION.search(code))
    flags = re.findall(r" (-isystem \S+|-[DIW]\S+|-std=\S+|--gcc-install-dir=\S+)", command.replace('\\"', '"'))
    return Unit(path, flags, code.count("\n"), local_names, header_names, not alone)


def units_of(root: pathlib.Path, build: pathlib.Path, sources: Iterable[pathlib.Path]) -> Iterator[Unit]:
    """The files and unity batches that cover the sources, each source once."""
    left = set(sources)
    for entry in json.loads((build / "compile_commands.json").read_text()):
        path = pathlib.Path(entry["file"])
        if covered := left & (included_by(root, path) | {path}):
            left -= covered
            yield read_unit(root, path, entry["command"])
    yield from (read_unit(root, path, "") for path in sorted(left))


def can_merge(a: Unit, b: Unit) -> bool:
    same_variant = ("-DCAPSTAN_TESTING" in a.flags) == ("-DCAPSTAN_TESTING" in b.flags)
    clashes = a.local_names & (b.local_names | b.header_names) or b.local_names & a.header_names
    return a.mergeable and b.mergeable and same_variant and not clashes


def lines_of(group: Iterable[Unit]) -> int:
    return sum(unit.lines for unit in group)


def grouped(units: Iterable[Unit]) -> list[list[Unit]]:
    """Puts each unit into the first group that it fits. The largest group comes first."""
    groups: list[list[Unit]] = []
    for unit in sorted(units, key=lambda unit: (-len(unit.header_names), unit.path)):
        for group in groups:
            if lines_of(group) + unit.lines <= MAX_MERGED_LINES and all(can_merge(unit, each) for each in group):
                group.append(unit)
                break
        else:
            groups.append([unit])
    return sorted(groups, key=lines_of, reverse=True)


def merged_arguments(group: list[Unit], path: pathlib.Path) -> list[str]:
    """Writes a file that includes all units of the group, and returns clang-tidy's arguments for it."""
    with path.open("w") as file:
        for unit in group:
            file.write(f'#include "{unit.path}"\n')
            macros = dict.fromkeys(re.findall(r"^#define (\w+)", code_of(unit.path), re.MULTILINE))
            file.writelines(f"#undef {name}\n" for name in macros)
    flags = dict.fromkeys(flag for unit in group for flag in unit.flags)
    # A local variable may have the name of another unit's constant.
    return [str(path), "--", *(word for flag in flags for word in flag.split(" ")), "-Wno-shadow"]


def run(root: pathlib.Path, exempt: Collection[str], arguments: list[str]) -> list[str]:
    result = subprocess.run([*CLANG_TIDY, *arguments], cwd=root, capture_output=True, text=True)
    found = []
    for place, kind, message in re.findall(r"^(\S+): (warning|error): (.*)$", result.stdout, re.MULTILINE):
        relative = place.removeprefix(f"{root}/")
        # An error counts wherever it is, for example in a library's template that our code instantiates.
        if kind == "error" or (relative != place and relative.split(":")[0] not in exempt):
            found.append(f"{relative}: {message}")
    if result.returncode != 0 and not found:
        return [f"clang-tidy: exit status {result.returncode}: {result.stdout[-500:]} {result.stderr[-500:]}"]
    return found


def check_groups(groups: list[list[Unit]], build: pathlib.Path, check: Callable[[list[str]], list[str]]) -> set[str]:
    def arguments(number: int, group: list[Unit]) -> list[str]:
        if len(group) == 1:
            return ["-p", str(build), str(group[0].path)]
        return merged_arguments(group, build / f"merged_{number}.cc")

    found: set[str] = set()
    with ThreadPoolExecutor(JOBS) as pool:
        results = list(pool.map(check, [arguments(number, group) for number, group in enumerate(groups)]))
    for group, messages in zip(groups, results):
        if messages and len(group) > 1:
            found |= check_groups([[unit] for unit in group], build, check) or {
                f"warning: {len(group)} units were checked separately, which is slow, because of {messages[0]}"}
        else:
            found.update(messages)
    return found


def findings(root: pathlib.Path, build: pathlib.Path, sources: Iterable[str], exempt: Collection[str]) -> list[str]:
    """`build` has the compile commands. The paths are relative to `root`; only errors count in the exempt files."""
    groups = grouped(units_of(root, build, (root / path for path in sources)))
    return sorted(check_groups(groups, build, functools.partial(run, root, exempt)))
