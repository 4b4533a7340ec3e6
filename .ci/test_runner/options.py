"""Reads the command line and the environment."""
import dataclasses
from collections.abc import Mapping, Sequence

MAX_DEFAULT_WORKERS = 8
SANITIZERS = ("address", "thread")


class UsageError(Exception):
    pass


@dataclasses.dataclass(frozen=True)
class Options:
    jobs: int  # compilers or unit tests at a time
    workers: int  # pytest's worker processes; with 0, pytest runs the tests itself
    strict: bool
    all: bool = False
    deep: bool = False
    debug: bool = False
    patterns: tuple[str, ...] = ()
    sanitizers: tuple[str, ...] = ()  # set only by the command `sanitize`


def parse(command: str, words: Sequence[str], environment: Mapping[str, str]) -> Options:
    """`command` is test or sanitize. ./capstan has already checked JOBS and CAPSTAN_STRICT."""
    jobs = int(environment["JOBS"])
    workers = environment.get("TEST_JOBS") or str(min(jobs, MAX_DEFAULT_WORKERS))
    if not workers.isdecimal():
        raise UsageError(f'TEST_JOBS takes a number, not "{workers}"')
    common = Options(jobs, int(workers), strict=environment.get("CAPSTAN_STRICT") == "yes")
    return parse_sanitize(common, words) if command == "sanitize" else parse_test(common, words)


def parse_sanitize(common: Options, words: Sequence[str]) -> Options:
    if len(words) > 1 or not set(words) <= set(SANITIZERS):
        raise UsageError("sanitize takes address or thread")
    return dataclasses.replace(common, sanitizers=tuple(words) or SANITIZERS)


def parse_test(common: Options, words: Sequence[str]) -> Options:
    for word in words:
        if word.startswith("-") and word not in ("--all", "--deep", "--debug"):
            raise UsageError(f'test takes --all, --deep, --debug and patterns, not "{word}"')
    patterns = tuple(word for word in words if not word.startswith("-"))
    if "--debug" in words and not patterns:
        raise UsageError("--debug needs a pattern, as in `./capstan test --debug quorum/join_test`")
    if "--all" in words and patterns:
        raise UsageError("--all takes no pattern; a pattern alone runs all tests that it matches")
    return dataclasses.replace(common, all="--all" in words, deep="--deep" in words, debug="--debug" in words,
                               patterns=patterns)
