"""The recordings in compare/ match their cases and, with --deep, the real servers that gave them."""

import functools
import glob
import os

from compare.cases import DIRECTIVES, ENVIRONMENT, HERE, SOURCES, Case, cases_of, parse_step
from compare.engine import Comparison
from compare.record import command_lines
from compare.recording import (Placeholders, commands_path, outdated, parse_reply, read_lines, read_replies,
                               recorded_replies)
from testbed.marks import quick
from testbed.migration.import_tools import other_server
from testbed.resp import Reply

shared = {}


def setup(context):
    shared["context"] = context


@functools.cache
def real_server(release):
    context = shared["context"]
    program = other_server(release, context.reference)
    return context.server(DIRECTIVES, program=program, environment=ENVIRONMENT)


def check_case(case, _context):
    Comparison(real_server(case.release), []).check(case)


def check_command_table(source, _context):
    differing = set(command_lines(real_server(SOURCES[source]), source)) ^ set(read_lines(commands_path(source)))
    assert not differing, "\n".join(sorted(differing))


def tests(context):
    for source, release in SOURCES.items() if context.deep else ():
        yield "commands of " + release, functools.partial(check_command_table, source)
        for case in cases_of([source]):
            yield case.name, functools.partial(check_case, case)


@quick
def test_recordings_are_current(context):
    cases = cases_of(SOURCES)
    stale = {case.file for case in cases for protocol in case.protocols if not recorded_replies(case, protocol)}
    for path in glob.glob(os.path.join(HERE, "**", "*.replies"), recursive=True):
        file = os.path.relpath(path, HERE).removesuffix(".replies")
        if set(read_replies(file)) != {case.title for case in cases if case.file == file}:
            stale.add(file)
    assert not stale, "\n".join(map(outdated, sorted(stale)))


def test_a_replay_has_its_own_times_and_clients(context):
    def reply(values):
        line = b'id=%s addr=%s {"\\\xff\n%s' % (values["id1"], values["addr1"], b"x" * 50)
        numbers = [values["now"] + 100, values["nowms"] - 5, 1_800_000_000, -2]
        others = [Reply("$", b"%d-0" % values["nowms"]), Reply("$", line), Reply("$", b""), Reply("_", None)]
        return Reply("*", [Reply(":", n) for n in numbers] + [Reply("%", others), Reply("#", True), Reply("*", [])])

    first = {"now": 1_790_000_000, "nowms": 1_790_000_000_123, "id1": b"3101", "addr1": b"127.0.0.1:4000"}
    second = {"now": 1_890_000_000, "nowms": 1_890_000_000_456, "id1": b"7", "addr1": b"10.0.0.2:5000"}
    case = Case("file", "title", steps=[parse_step(1, "PEXPIREAT k 1800000000000")])
    assert parse_reply(Placeholders(first, case).text(reply(first)), second) == reply(second)


def test_a_changed_case_and_a_wrong_reply_fail(context):
    context.require_capstan()
    comparison = Comparison(context.server(), [])
    case = next(case for case in cases_of(["newer"]) if case.name == "newer/connection: CLIENT SETINFO")
    case.steps[0].words = [b"PING"]
    assert "got      +'PONG'" in comparison.run(case, 2)[0]
    case.steps[0].text = "PING"
    assert "differs from its recording" in comparison.run(case, 2)[0]
