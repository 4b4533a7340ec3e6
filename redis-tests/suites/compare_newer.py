"""The cases in compare/newer and compare/valkey, against the replies recorded from Redis 8.8 and Valkey 9.1."""

import functools
import glob
import os

from compare.cases import (DIRECTIVES, ENVIRONMENT, HERE, PLACES, SOURCES, Case, parse_step, read_differences,
                           recorded_cases)
from compare.engine import Comparison
from compare.record import command_lines
from compare.recording import (Placeholders, commands_path, outdated, parse_reply, read_lines, read_replies,
                               recorded_replies)
from testbed.cluster import CALM
from testbed.harness import Skip, command_names
from testbed.import_tools import other_server
from testbed.resp import Reply

shared = {}


def setup(context):
    context.require_capstan()
    shared.update(context=context, differences={source: read_differences(source) for source in SOURCES}, passed=0)


@functools.cache
def servers_of(place):
    """The server that takes the commands, and the other nodes of its cluster. They start when first needed."""
    context = shared["context"]
    if place in SOURCES:
        return context.server(DIRECTIVES, program=other_server(SOURCES[place]), environment=ENVIRONMENT), []
    if place == "follower":
        cluster = context.cluster(directives={**DIRECTIVES, **CALM}, start=False)
        for node in cluster.nodes:
            node.environment = ENVIRONMENT
        follower = cluster.others(cluster.start().settle())[0]
        return follower, cluster.others(follower)
    shards = {"shards": "4", "io-threads": "2"} if place == "shards" else {}
    return context.server({**DIRECTIVES, **shards}, environment=ENVIRONMENT), []


@functools.cache
def commands_of(server):
    with server.connect() as client:
        return command_names(client)


def check(case, place, _context):
    server, other_nodes = servers_of(place)
    if missing := set(case.needs) - commands_of(server):
        raise Skip("the server has no " + ", ".join(sorted(missing)))
    differences = shared["differences"][case.source] if place in PLACES else []
    Comparison(server, None, differences, other_nodes).check(case)
    shared["passed"] += place in PLACES


def tests(context):
    for case in recorded_cases():
        for place in case.places:
            yield "%s (%s)" % (case.name, place), functools.partial(check, case, place)
        if context.deep:
            yield case.name + " (real server)", functools.partial(check, case, case.source)


def test_recordings_are_current(context):
    cases = recorded_cases()
    stale = {case.file for case in cases for protocol in case.protocols if not recorded_replies(case, protocol)}
    for path in glob.glob(os.path.join(HERE, "*", "*.replies")):
        file = os.path.relpath(path, HERE).removesuffix(".replies")
        if set(read_replies(file)) != {case.title for case in cases if case.file == file}:
            stale.add(file)
    assert not stale, "\n".join(map(outdated, sorted(stale)))


def test_recorded_command_tables(context):
    context.require_deep()
    reference = context.reference_server()
    for source in SOURCES:
        lines = set(command_lines(servers_of(source)[0], reference))
        differing = lines ^ set(read_lines(commands_path(source)))
        assert not differing, "\n".join(sorted(differing))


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
    comparison = Comparison(servers_of("single")[0], None, [])
    case = next(case for case in recorded_cases() if case.name == "newer/connection: CLIENT SETINFO")
    case.steps[0].words = [b"PING"]
    assert "got      +'PONG'" in comparison.run(case, 2)[0]
    case.steps[0].text = "PING"
    assert "differs from its recording" in comparison.run(case, 2)[0]


def test_declared_differences_are_real(context):
    """Last of the suite: a difference that nothing needed is taken out of the list."""
    if shared["passed"] < sum(len(case.places) for case in recorded_cases()):
        raise Skip("not all cases were run")
    unused = [each.command for differences in shared["differences"].values() for each in differences if not each.used]
    assert not unused, "declared, but not seen: " + ", ".join(unused)
