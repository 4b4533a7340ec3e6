"""`./capstan test` and `.ci/run` choose the right tests. They run a sample suite, with stubs for the other steps."""

import os
import pathlib
import shutil
import subprocess

from testbed.entry_tree import ROOT

SUITE = '''
HEAVY = %r

def log(name):
    with open("events", "a") as file:
        file.write(name + " ")

def tests(context):
    yield "generated", lambda _: log("generated")

def test_short(context):
    log("short")

def test_long(context):
    log("long")
'''


def sample_tree(context, heavy=("generated", "long")):
    here = context.tree()
    root = pathlib.Path(here.root)
    (root / "redis-tests").unlink()
    for folder in ("redis-tests/suites", ".ci"):
        (root / folder).mkdir(parents=True)
    for name in ("redis-tests/conftest.py", "redis-tests/pytest.ini", ".ci/run"):
        shutil.copy(os.path.join(ROOT, name), root / name)
    (root / "redis-tests/testbed").symlink_to(os.path.join(ROOT, "redis-tests/testbed"))
    (root / "redis-tests/suites/sample.py").write_text(SUITE % (heavy,))
    for name in ("tidy.py", "ran.py"):
        (root / ".ci" / name).write_text("print('10 passed, 0 failed')")
    for build in ("release", "asan"):
        (root / "build" / build).mkdir(exist_ok=True)
        (root / "build" / build / ".ninja_log").touch()
    here.program("ctest", 'echo "$2:$4" >>events')
    return here


def events(here):
    return pathlib.Path(here.path("events")).read_text().split()


def run_ci(here):
    return subprocess.run([here.path(".ci/run")], env=here.environment(), capture_output=True, text=True)


def test_plain_test_leaves_out_the_heavy_tests(context):
    here = sample_tree(context)
    assert here.succeeds("test").endswith("\n0 skipped, 21 passed, 0 failed\n")
    assert events(here) == ["short", "build/release:quick"]


def test_a_pattern_selects_heavy_tests_too(context):
    here = sample_tree(context)
    here.succeeds("test", "sample/long")
    assert events(here) == ["long"]


def test_ci_runs_every_test_once(context):
    here = sample_tree(context)
    done = run_ci(here)
    assert done.returncode == 0 and done.stdout.endswith("\n43 passed, 0 failed\n"), done
    assert events(here) == ["short", "build/release:quick", "generated", "long", "build/release:heavy"]
    assert "\nthe quick tests took " in done.stdout.partition("== times")[2], done


def test_sanitize_runs_the_unit_tests_of_its_own_build(context):
    here = sample_tree(context)
    here.succeeds("sanitize", "address")
    assert events(here) == ["build/asan:."]


def test_a_build_that_fails_in_the_background_fails_ci(context):
    here = sample_tree(context)
    here.program("cmake", 'case "$*" in *"--target all") exit 1;; esac')
    done = run_ci(here)
    assert done.returncode == 1 and done.stdout.endswith("\n33 passed, 1 failed\n"), done


def test_a_wrong_list_of_heavy_tests_is_refused(context):
    assert "no test of this suite: renamed" in sample_tree(context, ["renamed"]).refuses("test")
    assert "at least one test" in sample_tree(context, ["generated", "short", "long"]).refuses("test")
