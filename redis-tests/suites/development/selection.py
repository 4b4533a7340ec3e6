"""`./capstan test` and `.ci/run` choose the right tests. They run a sample suite, with stubs for the other steps."""

import os
import pathlib
import re
import shutil
import subprocess

from testbed.marks import quick
from testbed.paths import ROOT

SUITE = '''
from testbed.marks import quick_among

def log(name):
    with open("events", "a") as file:
        file.write(name + " ")

@quick_among("generated")
def tests(context):
    yield "generated", lambda _: log("generated")

def test_named(context):
    log("named")

def test_long(context):
    log("long")

def test_deep(context):
    context.require_deep()
'''
ENDLESS_SUITE = '''
import signal

def test_endless(context):
    try:
        open("started", "w").close()
        signal.pause()
    finally:
        with open("events", "a") as file:
            file.write("cleaned")
'''
GUARANTEES = """
| Guarantee | Exceptions | Check | Command |
|---|---|---|---|
| One. | None. | `sample/named` | `./capstan test named` |
| Two. | None. | `server/a_test/case`, `server/b_test/case` | `./capstan test a_test server/b` |
"""
# The labels of a library, and its files of unit tests.
UNIT_TESTS = {("simulation", "no-clock"): ("a_test", "b_test", "c_test"), ("server",): ("d_test",),
              ("store", "quick"): ("e_test",)}


def write_unit_tests(here, build):
    folder = pathlib.Path(here.path("build"), build)
    folder.mkdir(exist_ok=True)
    (folder / ".ninja_log").touch()
    with open(folder / "CTestTestfile.cmake", "w", encoding="utf-8") as file:
        for (library, *marks), names in UNIT_TESTS.items():
            labels = ";".join([library, *marks])
            here.program(library + "-tests", 'echo "$1" >>' + here.path("events"))
            for name in names:
                file.write(f'add_test("server/{name}" "{here.root}/stubs/{library}-tests" {build}/{name})\n')
                file.write(f'set_tests_properties(server/{name} PROPERTIES LABELS "{labels}")\n')


def sample_tree(context, guarantees=GUARANTEES):
    here = context.tree()
    root = pathlib.Path(here.root)
    (root / "redis-tests").unlink()
    (root / "docs").unlink()
    shutil.copytree(os.path.join(ROOT, ".ci"), root / ".ci")
    for folder in ("redis-tests/suites", "docs/reference"):
        (root / folder).mkdir(parents=True)
    for name in ("redis-tests/conftest.py", "redis-tests/pytest.ini"):
        shutil.copy(os.path.join(ROOT, name), root / name)
    (root / "redis-tests/testbed").symlink_to(os.path.join(ROOT, "redis-tests/testbed"))
    (root / "redis-tests/suites/sample.py").write_text(SUITE)
    (root / "docs/reference/guarantees.md").write_text(guarantees)
    for name in ("tidy.py", "test_runner_test.py"):
        (root / ".ci" / name).write_text("print('10 passed, 0 failed')")
    for build in ("release", "debug", "asan"):
        write_unit_tests(here, build)
    here.program("chrt", 'shift 2; exec "$@"')  # on a busy machine, idle work could outlast the test's deadline
    return here


def events(here):
    return sorted(pathlib.Path(here.path("events")).read_text().split())


def run_ci(here):
    return subprocess.run([here.path(".ci/run")], env=here.environment(), capture_output=True, text=True)


@quick
def test_plain_test_runs_the_guarantees_and_the_marked_tests(context):
    here = sample_tree(context)
    said = here.succeeds("test")
    assert said.endswith("\n0 skipped, 15 passed, 0 failed\n"), said
    assert "\ncompiling bin/simulation-tests bin/store-tests took " in said, said
    assert events(here) == ["generated", "named", "release/a_test", "release/b_test", "release/e_test"]


def test_a_pattern_selects_any_test(context):
    here = sample_tree(context)
    here.succeeds("test", "sample/long")
    assert events(here) == ["long"]


def test_ci_runs_every_test_once(context):
    here = sample_tree(context)
    done = run_ci(here)
    assert done.returncode == 0 and done.stdout.endswith("\n38 passed, 0 failed\n"), done
    assert events(here) == ["generated", "long", "named", *(f"release/{letter}_test" for letter in "abcde")]
    assert "\nblack box: took " in done.stdout.partition("== times")[2], done


def test_sanitize_runs_the_unit_tests_of_its_own_build(context):
    here = sample_tree(context)
    suite = pathlib.Path(here.path("redis-tests/suites/random_settings.py"))
    suite.write_text(SUITE.replace("test_long", "test_new_seeds"))
    os.symlink("../release/bin", here.path("build/asan/bin"))
    here.succeeds("sanitize", "address")
    assert events(here) == [*(f"asan/{letter}_test" for letter in "abcde"), "long"]


def test_debug_builds_and_runs_only_the_matching_tests(context):
    here = sample_tree(context)
    here.cmake('echo "cmake $*"')
    said = here.succeeds("test", "--debug", "server/d_test")
    assert re.findall(r"cmake --build (\S+) .*--target (.*)", said) == [("build/debug", "bin/server-tests")], said
    assert "-DCMAKE_BUILD_TYPE=Debug" in pathlib.Path(here.path("build/debug.configure.log")).read_text()
    os.symlink("../release/bin", here.path("build/debug/bin"))
    said = here.succeeds("test", "--debug", "sample/long")
    assert "server " + here.path("build/debug/bin/capstan-server") in said and "build/release" not in said, said
    assert events(here) == ["debug/d_test", "long"]
    assert "needs a pattern" in here.refuses("test", "--debug")


def configured_tree(context):
    here = sample_tree(context)
    here.cmake('case "$1" in -S) echo configure >>events;; esac')
    folder = pathlib.Path(here.path("build/release"))
    (folder / "build.ninja").touch()
    (folder / "CMakeCache.txt").write_text(
        f"CMAKE_HOME_DIRECTORY:INTERNAL={here.root}\nCMAKE_BUILD_TYPE:STRING=Release\nCAPSTAN_WERROR:BOOL=OFF\n"
        "CAPSTAN_TOOLS:BOOL=ON\nCAPSTAN_TESTS:BOOL=ON\n")
    return here


def test_a_folder_is_configured_again_if_it_is_older_than_the_installed_packages(context):
    here = configured_tree(context)
    os.utime(here.path("build/release/build.ninja"), (0, 0))
    here.succeeds("test", "d_test")
    assert "configure" in events(here)


def test_a_folder_is_configured_again_for_other_values(context):
    here = configured_tree(context)
    here.succeeds("test", "d_test")
    assert "configure" not in events(here)
    here.variables = {"CAPSTAN_STRICT": "yes"}
    here.succeeds("test", "d_test")
    assert "configure" in events(here)


def test_a_finding_of_the_linters_ends_ci_before_any_build(context):
    here = sample_tree(context)
    pathlib.Path(here.path(".ci/tidy.py")).write_text("print('9 passed, 1 failed')")
    here.cmake("echo cmake >>events")
    done = run_ci(here)
    assert done.returncode == 1 and done.stdout.endswith("\n9 passed, 1 failed\n"), done
    assert not os.path.exists(here.path("events"))


def test_a_unit_test_that_ctest_does_not_know_fails(context):
    here = sample_tree(context)
    pathlib.Path(here.path("conf/f_test.cc")).touch()
    assert "CTest does not know conf/f_test.cc" in here.refuses("test")


def test_a_build_that_fails_in_the_background_ends_ci_at_once(context):
    here = sample_tree(context)
    pathlib.Path(here.path("redis-tests/suites/sample.py")).write_text(ENDLESS_SUITE)
    os.mkfifo(here.path("started"))
    here.cmake('case "$*" in *"--target all") cat started >events; echo "a.cc: error"; exit 1;; esac')
    done = run_ci(here)
    assert done.returncode == 1 and done.stdout.endswith("\n10 passed, 1 failed\n"), done
    assert "\na.cc: error\n" in done.stdout, done
    assert events(here) == ["cleaned"]


def test_an_earlier_result_does_not_hide_a_failed_build(context):
    here = sample_tree(context)
    here.succeeds("test")
    here.cmake('case "$*" in *simulation-tests*) exit 1;; esac')
    assert here.refuses("test").endswith(" passed, 1 failed\n")


def test_a_guarantee_whose_check_would_not_run_fails(context):
    assert "must run without --deep" in sample_tree(context, GUARANTEES.replace("named", "deep")).refuses("test")
    assert "incomplete row" in sample_tree(context, GUARANTEES + "| Three. | None. | | |\n").refuses("test")
