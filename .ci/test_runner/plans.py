"""The steps of each kind of run."""
import dataclasses
import os
import sys
import traceback
from collections.abc import Collection, Sequence

from test_runner import black_box, builds, idle, unit_tests
from test_runner.builds import RELEASE, Build
from test_runner.console import Console
from test_runner.options import SANITIZERS, Options
from test_runner.report import Failure, Report, Result, Stopwatch
from test_runner.unit_tests import UnitTest

TIDY = (sys.executable, "-u", ".ci/tidy.py")
DEEP_RUNS = 20
# The tests in which the threads of a server meet most.
THREAD_TESTS = ("concurrency", "sharded", "cluster/kill", "cluster/pipelines", "cluster/publications",
                "cluster/several_shards")


def run(options: Options) -> int:
    """Returns the exit status. The last line of the output is the total, unless a signal ends the run."""
    report = Report(Console(sys.stdout))
    if options.deep:
        os.environ["CAPSTAN_RUNS"] = str(DEEP_RUNS)
    try:
        if options.sanitizers:
            run_sanitizers(report, options, options.sanitizers)
        elif options.patterns:
            run_matching(report, options)
        elif options.deep:
            run_deep(report, options)
        elif options.all:
            run_all(report, options)
        else:
            run_quick(report, options)
    except LintersFailed:
        report.console.print("capstan: no test ran, because the static checks failed")
    except Failure as failure:
        report.fail(str(failure))
    except Exception:
        report.fail(traceback.format_exc())
    return report.finish()


# ---- test, test --all and test --deep ------------------------------------------------------------------------------


class LintersFailed(Exception):
    """Ends a strict run. The step has already counted its failures."""


def run_quick(report: Report, options: Options) -> None:
    """The reported time leaves out the server's build, so that a fresh clone also shows the time after `up`."""
    whole_run = Stopwatch()
    tests = prepare(report, options)
    server_build = Stopwatch()
    RELEASE.compile(report.console, [builds.SERVER])
    server_seconds = server_build.seconds()
    RELEASE.compile(report.console, builds.BLACK_BOX_TARGETS)

    patterns = black_box.patterns_of_guarantees()
    if not any(test.matches(patterns) for test in tests):
        raise Failure("docs/reference/guarantees.md selects no unit test")
    quick = [test for test in tests if "quick" in test.labels or test.matches(patterns)]

    def idle_work(idle_report: Report) -> None:
        RELEASE.compile(idle_report.console, unit_tests.targets_of(quick))
        run_tests_without_clock(idle_report, options, quick)

    run_black_box_beside(report, options, ["-m", "quick"], idle_work)
    run_tests_with_clock(report, options, quick)
    seconds = whole_run.seconds() - server_seconds
    report.console.print(f"\nthe quick tests took {seconds} s, without building the server")


def run_all(report: Report, options: Options) -> None:
    tests = prepare(report, options)
    RELEASE.compile(report.console, builds.BLACK_BOX_TARGETS)

    def idle_work(idle_report: Report) -> None:
        RELEASE.compile(idle_report.console, ["all"])
        run_tests_without_clock(idle_report, options, tests)
        if options.strict:
            idle_report.command_step("clang-tidy", [*TIDY, "--deep-only"])

    run_black_box_beside(report, options, [], idle_work)
    run_tests_with_clock(report, options, tests)
    report.command_step("test runner", [sys.executable, ".ci/test_runner_test.py"])


def run_deep(report: Report, options: Options) -> None:
    run_all(report, options)
    previous_release = [sys.executable, "-m", "testbed.previous_release", "-n", str(options.workers)]
    report.command_step("previous release's tests", previous_release)
    os.environ["CAPSTAN_RUNS"] = "1"  # sanitizers make the tests ten times slower as it is
    run_sanitizers(report, options, SANITIZERS)


def prepare(report: Report, options: Options) -> list[UnitTest]:
    """Does all that precedes compiling, and returns the unit tests of the release build."""
    install_black_box_packages(options)
    if options.strict:
        builds.install_for("linters")
        if not report.command_step("structure and linters", TIDY):
            raise LintersFailed()
    else:
        report.command_step("structure", [*TIDY, "--no-linters"])
    report.heading("programs")
    return configure_for_all_tests(report.console, RELEASE)


def install_black_box_packages(options: Options) -> None:
    builds.install_for("black-box")
    if options.deep:
        builds.install_for("deep")


def configure_for_all_tests(console: Console, build: Build) -> list[UnitTest]:
    build.configure(console)
    tests = unit_tests.listed_in(build)
    if unlisted := unit_tests.unlisted_files(tests):
        raise Failure(f"CTest does not know {', '.join(unlisted)}; see capstan_tests() in CMakeLists.txt")
    return tests


def run_black_box_beside(report: Report, options: Options, selection: Sequence[str], idle_work: idle.Work) -> None:
    command = [*black_box.command(RELEASE, options), "--durations=20", *selection]
    idle.run_beside(report, lambda main_report: main_report.command_step("black box", command), idle_work)


def run_tests_without_clock(report: Report, options: Options, tests: Collection[UnitTest]) -> None:
    """A lack of CPU time cannot change the results of these tests, so they are idle work."""
    chosen = [test for test in tests if "no-clock" in test.labels]
    run_unit_tests(report, options, "simulations and unit tests without a clock", RELEASE, chosen)


def run_tests_with_clock(report: Report, options: Options, tests: Collection[UnitTest]) -> None:
    chosen = [test for test in tests if "no-clock" not in test.labels]
    run_unit_tests(report, options, "unit tests with the real clock", RELEASE, chosen)


def run_unit_tests(report: Report, options: Options, name: str, build: Build, tests: Collection[UnitTest]) -> None:
    report.step(name, lambda: unit_tests.run(report.console, build, tests, options.jobs))


# ---- test PATTERN… -------------------------------------------------------------------------------------------------


def run_matching(report: Report, options: Options) -> None:
    """Installs and builds only what the matching tests need."""
    build = builds.DEBUG if options.debug else RELEASE
    builds.install_for("unit-tests", *(["debug"] if options.debug else []))
    build.configure(report.console)
    units = [test for test in unit_tests.listed_in(build) if test.matches(options.patterns)]

    # A pattern that names a file of unit tests needs neither pytest nor its packages.
    unit_patterns = {pattern for pattern in options.patterns if any(test.matches([pattern]) for test in units)}
    file_names = {pattern for pattern in unit_patterns if pattern.endswith("_test")}
    options = dataclasses.replace(options, patterns=tuple(each for each in options.patterns if each not in file_names))
    found = []
    if options.patterns:
        install_black_box_packages(options)
        found = black_box.collect(options)
    for pattern in options.patterns:
        if pattern not in unit_patterns and not any(test.matches(pattern) for test in found):
            raise Failure(f'no test has "{pattern}" in its name; names look like pubsub/redis_cli or quorum/join_test')

    suites = sorted({test.suite for test in found})
    build.compile(report.console, [*unit_tests.targets_of(units), *(builds.BLACK_BOX_TARGETS if suites else ())])
    if units:
        run_unit_tests(report, options, "unit tests", build, units)
    if suites:
        # The tests of a suite run in order, so a worker for a single suite would only add its start-up time.
        workers = 0 if len(suites) == 1 else min(options.workers, len(suites))
        command = black_box.command(build, dataclasses.replace(options, workers=workers), suites)
        report.command_step("black box", [*command, "-v"])


# ---- sanitize ------------------------------------------------------------------------------------------------------


def run_sanitizers(report: Report, options: Options, kinds: Collection[str]) -> None:
    """Each step has its own build, so a build that fails does not keep the other sanitizer from running."""
    builds.install_for("black-box", "sanitizers")
    if "address" in kinds:
        report.step("unit tests with ASan and UBSan", lambda: sanitized_tests(report.console, options, builds.ASAN))
        report.step("random settings with ASan and UBSan", lambda: sanitized_random_settings(report))
    if "thread" in kinds:
        report.step("unit tests with TSan", lambda: sanitized_tests(report.console, options, builds.TSAN))
        report.step("servers with TSan", lambda: sanitized_servers(report))


def sanitized_tests(console: Console, options: Options, build: Build) -> Result:
    tests = configure_for_all_tests(console, build)
    build.compile(console, ["unit-tests"])
    return unit_tests.run(console, build, tests, options.jobs)


def sanitized_random_settings(report: Report) -> Result:
    """The tests kill their servers, which cannot report leaks then, and preload a library ahead of ASan's."""
    builds.ASAN.compile(report.console, [builds.SERVER, "bin/capstan-admin"])
    RELEASE.configure(report.console)
    RELEASE.compile(report.console, ["redis-tests/all"])
    pytest = [*black_box.PYTEST, str(black_box.FOLDER), f"--server={builds.ASAN.folder / builds.SERVER}", "--deep",
              "--only=random_settings/new_seeds"]
    command = ["env", "ASAN_OPTIONS=detect_leaks=0:verify_asan_link_order=0", *unit_tests.fixed_addresses(), *pytest]
    return report.counted("random settings with ASan and UBSan", command)


def sanitized_servers(report: Report) -> Result:
    """These servers end at the first data race."""
    builds.TSAN.compile(report.console, [builds.SERVER])
    pytest = [*black_box.PYTEST, str(black_box.FOLDER), f"--server={builds.TSAN.folder / builds.SERVER}",
              "--io-threads=2", *(f"--only={name}" for name in THREAD_TESTS)]
    command = ["env", "TSAN_OPTIONS=halt_on_error=1", *unit_tests.fixed_addresses(), *pytest]
    return report.counted("servers with TSan", command)
