"""Tests of the parts of test_runner/, with stand-in commands. Ends with "N passed, N failed"."""
import contextlib
import io
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from xml.etree import ElementTree

from test_runner import idle, options, unit_tests
from test_runner.builds import Build
from test_runner.console import Console
from test_runner.report import CountReader, Counts, Failure, Report

DEADLINE_S = 60


def shell(line):
    return ["sh", "-c", line]


class WithReport(unittest.TestCase):
    def setUp(self):
        self.output = io.StringIO()
        self.report = Report(Console(self.output))
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))


class OptionsTest(unittest.TestCase):
    def parse(self, line, **environment):
        command, *words = line.split()
        return options.parse(command, words, {"JOBS": "12", **environment})

    def test_options_and_patterns_mix(self):
        chosen = self.parse("test a --debug b --deep")
        self.assertEqual((chosen.patterns, chosen.debug, chosen.deep, chosen.all), (("a", "b"), True, True, False))

    def test_no_word_is_ignored(self):
        for line in ("test --fast", "test --debug", "test --debug --all", "test --all a", "sanitize memory",
                     "sanitize address thread", "sanitize --deep"):
            with self.subTest(line), self.assertRaises(options.UsageError):
                self.parse(line)

    def test_sanitize_runs_both_by_default(self):
        self.assertEqual(self.parse("sanitize").sanitizers, ("address", "thread"))
        self.assertEqual(self.parse("sanitize thread").sanitizers, ("thread",))

    def test_workers(self):
        self.assertEqual(self.parse("test").workers, 8)
        self.assertEqual(self.parse("test", JOBS="2").workers, 2)
        self.assertEqual(self.parse("test", TEST_JOBS="0").workers, 0)
        with self.assertRaises(options.UsageError):
            self.parse("test", TEST_JOBS="many")


class ReportTest(WithReport):
    def counts_of(self, line):
        report = Report(self.report.console)
        report.command_step("step", shell(line))
        return report.total

    def test_the_last_counts_of_each_step_add_up(self):
        self.report.command_step("a", shell("echo 9 passed, 9 failed; echo 2 passed, 0 failed; echo more"))
        self.report.command_step("b", shell("printf 'seed 1: 1 skipped, 3 passed, 0 failed'"))
        self.assertEqual(self.report.finish(), 0)
        self.assertTrue(self.output.getvalue().endswith("\n\n1 skipped, 5 passed, 0 failed\n"))
        self.assertIn("\na: 2 passed, 0 failed\n", self.output.getvalue())

    def test_a_reported_failure_counts_once(self):
        self.assertEqual(self.counts_of("echo 1 passed, 2 failed; exit 1"), Counts(0, 1, 2))

    def test_an_unreported_failure_counts(self):
        self.assertEqual(self.counts_of("echo 4 passed, 0 failed; exit 3"), Counts(0, 4, 1))
        self.assertEqual(self.counts_of("echo 4 passed, 0 failed; kill -9 $$"), Counts(0, 4, 1))

    def test_an_empty_step_fails(self):
        self.assertEqual(self.counts_of("true"), Counts(0, 0, 1))
        self.assertEqual(self.counts_of("echo 2 skipped, 0 passed, 0 failed"), Counts(2, 0, 1))

    def test_a_failed_build_ends_only_its_step(self):
        def build():
            raise Failure("no compiler")

        self.assertFalse(self.report.step("a", build))
        self.assertTrue(self.report.command_step("b", shell("echo 1 passed, 0 failed")))
        self.assertEqual((self.report.finish(), self.report.total), (1, Counts(0, 1, 1)))

    def test_a_run_without_steps_fails(self):
        self.assertEqual(self.report.finish(), 1)

    def test_nothing_follows_the_total(self):
        self.report.console.write("...")
        self.report.finish()
        self.report.console.write("late")
        self.assertEqual(self.output.getvalue(), "...\n\n0 skipped, 0 passed, 0 failed\n")

    def test_counts_may_arrive_in_pieces(self):
        reader = CountReader("step", self.report.console)
        for character in "..\n12 passed, 3 failed\n.":
            reader.receive(character)
        self.assertEqual(reader.counts, Counts(0, 12, 3))
        self.assertEqual(self.output.getvalue(), "..\nstep: 12 passed, 3 failed\n.")

    def test_output_is_shown_before_the_command_ends(self):
        pipe = self.folder / "pipe"
        os.mkfifo(pipe)
        command = ["timeout", str(DEADLINE_S), *shell(f"printf .; read answer <{pipe}")]
        self.assertEqual(self.report.console.run(command, lambda _: pipe.write_text("seen\n")), 0)

    def test_output_need_not_be_utf8(self):
        self.assertEqual(self.counts_of(r"printf '\377\n1 passed, 0 failed\n'"), Counts(0, 1, 0))


class IdleTest(WithReport):
    def test_the_idle_work_is_shown_and_counted_after_the_main_work(self):
        idle_is_done = threading.Event()

        def main_work(report):
            self.assertTrue(idle_is_done.wait(DEADLINE_S))
            report.command_step("main", shell("echo 1 passed, 0 failed"))

        def idle_work(report):
            report.command_step("idle", shell("echo 2 passed, 1 failed"))
            idle_is_done.set()

        idle.run_beside(self.report, main_work, idle_work)
        self.assertEqual(self.report.total, Counts(0, 3, 1))
        self.assertRegex(self.output.getvalue(), "(?s)main: took.*== idle")

    def test_only_the_idle_work_has_a_low_priority(self):
        def probe(name):
            script = f"import os; print({name!r}, os.sched_getscheduler(0) == os.SCHED_IDLE or os.nice(0) == 19)"
            return lambda report: report.console.run([sys.executable, "-c", script])

        was_low = os.sched_getscheduler(0) == os.SCHED_IDLE or os.nice(0) == 19
        idle.run_beside(self.report, probe("main"), probe("idle"))
        self.assertIn(f"main {was_low}\n", self.output.getvalue())
        self.assertIn("idle True\n", self.output.getvalue())

    def test_a_failed_build_does_not_wait_for_the_main_work(self):
        may_end = threading.Event()
        self.addCleanup(may_end.set)
        ended = []

        def idle_work(report):
            report.console.print("a.cc:1: error")
            raise Failure("the build failed")

        with self.assertRaises(Failure):
            idle.run_beside(self.report, lambda _: ended.append(may_end.wait(DEADLINE_S)), idle_work)
        self.assertEqual(ended, [])
        self.assertIn("a.cc:1: error", self.output.getvalue())


class UnitTestsTest(WithReport):
    def test_the_listing_has_targets_and_labels(self):
        (self.folder / "resp").mkdir()
        (self.folder / "resp/CTestTestfile.cmake").write_text(
            'add_test("resp/a_test" "/a b/bin/resp-tests" "--run_test=a_test")\n'
            'set_tests_properties("resp/a_test" PROPERTIES  DISABLED "FALSE" LABELS "resp;quick" COST "1")\n')
        [test] = unit_tests.listed_in(Build(self.folder, []))
        self.assertEqual(test, unit_tests.UnitTest("resp/a_test", "bin/resp-tests", ["resp", "quick"]))
        self.assertTrue(test.matches(["other", "sp/*_t"]))
        self.assertFalse(test.matches(["b_test"]))

    def test_a_test_without_a_result_fails(self):
        statuses = {"a": "run", "b": "disabled", "c": "fail", "d": "notrun"}
        cases = [ElementTree.Element("testcase", name=name, status=status) for name, status in statuses.items()]
        self.assertEqual(unit_tests.count(self.report.console, "abcde", cases), Counts(1, 1, 3))

    def test_an_earlier_result_is_not_counted(self):
        (self.folder / "tests.xml").write_text('<testsuite><testcase name="a" status="run"/></testsuite>')
        console = Console(self.output, prefix=["true"])
        result = unit_tests.run(console, Build(self.folder, []), [unit_tests.UnitTest("a", "bin/a", [])], jobs=1)
        self.assertEqual(result.counts, Counts(failed=1))


# Runs the command in its arguments under the supervisor, with the time for cleaning up that comes before the command.
SUPERVISED = """
import subprocess, sys
from test_runner import supervisor
supervisor.CLEANUP_S = float(sys.argv[1])
sys.exit(supervisor.supervise(lambda: subprocess.call(sys.argv[2:])))
"""
# Leaves an orphan in a session of its own, as `./capstan up` does, and prints its process id.
ORPHAN = "(setsid sleep 600 & echo $!)"
# Prints each stop signal that it gets. It cleans up until its standard input ends.
CLEANS_UP = """
import os, signal, sys
for number in (signal.SIGINT, signal.SIGTERM):
    signal.signal(number, lambda number, _: os.write(1, b"%d\\n" % number))
print(os.getpid(), flush=True)
sys.stdin.read()
"""


class SupervisorTest(unittest.TestCase):
    def start(self, command, cleanup_s=DEADLINE_S):
        process = subprocess.Popen([sys.executable, "-c", SUPERVISED, str(cleanup_s), *command], text=True,
                                   cwd=pathlib.Path(__file__).parent, start_new_session=True, stdin=subprocess.PIPE,
                                   stdout=subprocess.PIPE)
        self.enterContext(process)
        self.addCleanup(self.kill_group, process)
        return process

    def kill_group(self, process):
        if process.poll() is None:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)

    def wait_until_gone(self, pid):
        deadline = time.monotonic() + DEADLINE_S
        while os.path.exists(f"/proc/{pid}"):
            self.assertLess(time.monotonic(), deadline, f"process {pid} has not ended")
            time.sleep(0.01)

    def assert_ends(self, process, status, pids):
        self.assertEqual(process.wait(DEADLINE_S), status)
        self.assertEqual([pid for pid in pids if os.path.exists(f"/proc/{pid}")], [])

    def test_a_run_keeps_its_status_and_leaves_no_orphan(self):
        process = self.start(shell(ORPHAN + "; exit 3"))
        self.assert_ends(process, 3, [int(process.stdout.readline())])

    def test_a_signal_reaches_each_process_once(self):
        for send, number in ((os.kill, signal.SIGTERM), (os.killpg, signal.SIGTERM), (os.killpg, signal.SIGINT)):
            with self.subTest(send=send, signal=number):
                process = self.start([*shell(ORPHAN + '; exec "$@"'), "sh", sys.executable, "-c", CLEANS_UP])
                pids = [int(process.stdout.readline()) for _ in range(2)]
                send(process.pid, number)
                self.assertEqual(int(process.stdout.readline()), number)
                self.wait_until_gone(pids[0])
                self.assertIsNone(process.poll(), "the supervisor does not wait for the cleanup")
                process.stdin.close()
                self.assert_ends(process, -number, pids)
                self.assertEqual(process.stdout.read(), "")

    def test_a_process_that_does_not_end_is_killed(self):
        process = self.start([sys.executable, "-c", CLEANS_UP], cleanup_s=0)
        pid = int(process.stdout.readline())
        process.terminate()
        self.assert_ends(process, -signal.SIGTERM, [pid])


if __name__ == "__main__":
    result = unittest.main(exit=False).result
    failed = len(result.failures) + len(result.errors)
    print(f"{max(0, result.testsRun - failed)} passed, {failed} failed")
    sys.exit(0 if result.wasSuccessful() else 1)
