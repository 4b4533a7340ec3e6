"""A fatal signal leaves a report in the log. crash_report_test.cc covers real faults, CHECK and exceptions."""

import ctypes
import json
import os
import re
import resource
import signal
from pathlib import Path

from testbed.harness import Skip, info, wait_for
from testbed.machines.call_filter import unit_filter
from testbed.marks import quick
from testbed.programs import output
from testbed.resp import encode

IO_THREADS = 2
END = "end of the crash report"
SECRET = "s3cr3t"


def start(context, directives=(), **more):
    context.require_capstan()
    if re.search(r"__[at]san_init", output("nm", "--dynamic", context.program)):
        raise Skip("sanitizers write their own reports")
    server = context.server(directives, **more)
    resource.prlimit(server.pid, resource.RLIMIT_CORE, (0, 0))
    return server


def threads(server):
    """The server's own threads, in the order of their creation. The allocator's thread blocks all signals."""
    folders = Path(f"/proc/{server.pid}/task").iterdir()
    return sorted(int(folder.name) for folder in folders if "jemalloc" not in (folder / "comm").read_text())


def crash(server, number, thread=None):
    assert ctypes.CDLL(None).tgkill(server.pid, thread or server.pid, number) == 0
    assert server.wait_exit() == -number, server.log()


def cpu_ticks(server):
    return sum(map(int, Path(f"/proc/{server.pid}/stat").read_text().split()[13:15]))


@quick
def test_a_fatal_signal_is_reported(context):
    for number in (signal.SIGSEGV, signal.SIGBUS, signal.SIGFPE, signal.SIGILL, signal.SIGABRT):
        server = start(context)
        version = info(server, "server")["capstan_version"]
        thread = threads(server)[-1 if number % 2 else 0]
        crash(server, number, thread)
        for text in (f"critical: Capstan {version} crashed in thread {thread}", f"cause: {number.name}", "#0 ", END):
            assert text in server.log(), (text, server.log())


def test_the_report_reaches_a_rotated_json_log_under_the_units_filter(context):
    with unit_filter(context, "capstan.service") as wrap:
        server = start(context, {"logfile": "capstan.log", "log-format": "json"}, wrap=wrap)
        path = next(Path(server.root).rglob("capstan.log"))
        path.rename(path.with_suffix(".1"))
        crash(server, signal.SIGSEGV)
    lines = [json.loads(line) for line in path.read_text().splitlines()]
    report = [line["message"] for line in lines if line["level"] == "critical" and line["pid"] == server.pid]
    assert any("capstan::Worker::run" in line or "capstan::Node::run" in line for line in report), report
    assert report[-1] == END and END in server.log(), report


def crash_while_busy(context, commands):
    """Returns the running command in the report. The commands keep the server busy."""
    server = start(context, {"io-threads": 1, "shards": 1})
    with server.connect() as client:
        before = cpu_ticks(server)
        client.send_raw(b"".join(encode(*command) for command in commands))
        wait_for(lambda: cpu_ticks(server) > before + 10, "the server is busy")
        crash(server, signal.SIGSEGV)
    assert END in server.log() and SECRET not in server.log(), server.log()
    return re.search(r"running command: (.*)", server.log())[1]


def test_the_report_names_the_running_command_without_its_arguments(context):
    strings = ("MSET", SECRET + "1", SECRET * 500, SECRET + "2", SECRET[::-1] * 500)
    slow = ("LCS", strings[1], strings[3], "LEN")
    in_script = "while true do redis.call('LCS', KEYS[1], KEYS[2], 'LEN') end"
    for name, commands in (("lcs", [slow] * 2000),
                           ("lcs", [("MULTI",), *[slow] * 2000, ("EXEC",)]),
                           ("lcs", [("EVAL", in_script, 2, *slow[1:3])]),
                           ("eval", [("EVAL", "while true do end", 0, SECRET)])):
        # A signal may also arrive between two commands.
        assert name in (crash_while_busy(context, [strings, *commands]) for _ in range(10)), commands[0]


def test_the_report_names_a_command_on_a_connection(context):
    server = start(context, {"io-threads": 1, "enable-debug-command": "yes"})
    with server.connect() as client:
        client.send("DEBUG", "SLEEP", 60)
        wait_for(lambda: "nanosleep" in Path(f"/proc/{server.pid}/wchan").read_text(), "the server sleeps")
        os.kill(server.pid, signal.SIGABRT)
        assert server.wait_exit() == -signal.SIGABRT
    assert "running command: debug" in server.log(), server.log()
