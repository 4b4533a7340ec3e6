"""Connects the suites to pytest. A file in suites/ may define:

    test_name(context)        a test, which --only and --skip know as suite/name
    tests(context)            a generator of further (name, test) pairs; these run first, and it starts no server
    setup(context)            starts the servers that the suite's tests share
    SMALL_SEGMENTS = False    keeps the server's default size of journal segments
    IO_THREADS = 2            gives each server two workers instead of one
    STALL_TIMEOUT = 0         sets stall-timeout in context.cluster(), so that a silent leader is replaced sooner

`./capstan test` runs the tests with pytest's marker "quick": those that testbed.marks has marked, and those that the
commands of docs/reference/guarantees.md select.

A test that needs a compiler declares that with testbed.builds.needs_build.
"""

import contextlib
import fnmatch
import os
import random
import shutil
import signal
import sys
import threading

import pytest

from testbed import guarantees
from testbed.builds import run_build
from testbed.context import Context, Settings
from testbed.harness import Skip
from testbed.paths import ROOT

DEFAULT_SEED = 12
DEADLINE_S, DEEP_DEADLINE_S = 900, 3600
MAX_FAILURE_CHARACTERS = 8000


def pytest_addoption(parser):
    add = parser.getgroup("capstan").addoption
    add("--server", default=os.path.join(ROOT, "build/release/bin/capstan-server"), help="the server under test")
    add("--reference", default="redis-server", help="the redis-server to compare with")
    add("--build", default=os.path.join(ROOT, "build/release"), type=os.path.abspath, help="holds the C++ test helpers")
    add("--only", action="append", default=[], metavar="NAME", help="run tests whose suite/name starts with this glob")
    add("--skip", action="append", default=[], metavar="NAME", help="leave such tests out")
    add("--deep", action="store_true", help="longer random runs, with a new seed")
    add("--io-threads", type=int, help="for every test that does not set this directive")
    add("--stall-timeout", type=int, help="for every cluster test that does not set this directive")
    add("--seed", type=int, help="of the tests' random choices")


def pytest_configure(config):
    options = config.option
    if options.seed is None:
        options.seed = random.SystemRandom().randrange(1 << 32) if options.deep else DEFAULT_SEED
    if hasattr(config, "workerinput"):
        options.seed = config.workerinput["seed"]
    if os.sep in options.server:
        options.server = os.path.abspath(options.server)
    for program in (options.server, options.reference):
        if not (options.collectonly or options.help or shutil.which(program)):
            raise pytest.UsageError("there is no program " + program)
    sys.setswitchinterval(0.0005)  # many clients are threads of this process, and none may starve
    if threading.current_thread() is threading.main_thread():
        signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the fixtures clean up


def pytest_configure_node(node):
    node.workerinput["seed"] = node.config.option.seed


def pytest_report_header(config):
    return "server {0.server}, reference {0.reference}, seed {0.seed}".format(config.option)


def matches(name, patterns):
    return any(fnmatch.fnmatchcase(name, pattern + "*") for pattern in patterns)


def may_match(suite, pattern):
    """False if the pattern of --only can match no test of the suite's file, which then need not be imported."""
    suite_part, slash, _ = pattern.partition("/")
    if "[" in pattern or fnmatch.fnmatchcase(suite.stem, suite_part if slash else suite_part + "*"):
        return True
    if "*" not in suite_part and "?" not in suite_part:
        return False
    # A wildcard can reach into the test's name. Only the name of a generated test can contain a slash.
    return not slash or b"\ndef tests(" in suite.read_bytes()


def as_pytest_function(function, build_failure=None, checks_guarantee=False):
    def run(context):
        try:
            if build_failure:
                raise build_failure
            function(context)
        except Skip as reason:
            if checks_guarantee and "--deep" in str(reason):
                pytest.fail("docs/reference/guarantees.md names this check, so it must run without --deep")
            pytest.skip(str(reason))

    return run


class Suite(pytest.Module):
    def new_context(self, test):
        name = "%s/%s" % (self.path.stem, test)
        return Context(self.config.option, name, Settings.of(self.obj))

    def functions(self):
        if hasattr(self.obj, "tests"):
            yield from self.obj.tests(self.new_context("tests"))
        for name, function in list(vars(self.obj).items()):
            if name.startswith("test_") and callable(function):
                yield name.removeprefix("test_"), function

    def collect(self):
        options = self.config.option
        if not any(may_match(self.path, pattern) for pattern in options.only or [""]):
            return
        self.add_marker(pytest.mark.timeout(options.timeout or (DEEP_DEADLINE_S if options.deep else DEADLINE_S)))
        checks, patterns = guarantees.checks(), guarantees.patterns()
        for name, function in list(self.functions()):
            full_name = "%s/%s" % (self.path.stem, name)
            if matches(full_name, options.only or [""]) and not matches(full_name, options.skip):
                # No worker starts a test before all workers have finished collecting.
                build = None if options.collectonly else getattr(function, "build", None)
                failure = build and run_build(build, self.new_context(name))
                run = as_pytest_function(function, failure, checks_guarantee=full_name in checks)
                test = pytest.Function.from_parent(self, name=name, callobj=run)
                if getattr(function, "is_quick", False) or any(pattern in full_name for pattern in patterns):
                    test.add_marker(pytest.mark.quick)
                yield test


def pytest_pycollect_makemodule(module_path, parent):
    return None if module_path.name == "__init__.py" else Suite.from_parent(parent, path=module_path)


@pytest.fixture(scope="module")
def suite_context(request):
    with contextlib.closing(request.node.new_context("setup")) as shared:
        if hasattr(request.module, "setup"):
            as_pytest_function(request.module.setup)(shared)
        yield shared


@pytest.fixture
def context(request, suite_context):
    with contextlib.closing(request.node.parent.new_context(request.node.name)) as own:
        yield own


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    report = (yield).get_result()
    report.location = (report.fspath, None, item.name)  # the suite, rather than the wrapper in this file
    if report.skipped:
        report.longrepr = (str(item.path), None, report.longrepr[2])
    if report.when != "call":
        return
    report.user_properties += [("note", note) for note in item.funcargs["context"].notes]
    if report.failed:
        text, half = report.longreprtext, MAX_FAILURE_CHARACTERS // 2
        if len(text) > MAX_FAILURE_CHARACTERS:
            report.longrepr = "%s\n[%d characters in all]\n%s" % (text[:half], len(text), text[-half:])
        if logs := item.funcargs["context"].logs() or item.funcargs["suite_context"].logs():
            report.sections.append(("end of the servers' logs", logs))


def pytest_terminal_summary(terminalreporter, config):
    """Prints the count in the form that ./capstan adds up. Notes of passed tests need -v or --deep."""
    if config.option.collectonly:
        return
    stats, write = terminalreporter.stats, terminalreporter.write_line
    passed, failed, errors, skipped = (stats.get(k, []) for k in ("passed", "failed", "error", "skipped"))
    for report in passed + failed + skipped if config.option.verbose > 0 or config.option.deep else failed:
        for _, note in getattr(report, "user_properties", ()):
            write("note " + note)
    write(f"seed {config.option.seed}: {len(skipped)} skipped, {len(passed)} passed, {len(failed + errors)} failed")
