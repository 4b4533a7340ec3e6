"""Runs the cases of redis-tests/compare on the server that a suite shares."""

from compare.cases import DIRECTIVES, ENVIRONMENT, read_differences
from compare.engine import Comparison
from testbed.harness import Skip, command_names, require_commands

shared = {}


def start_server(context, own_directives):
    server = context.server({**DIRECTIVES, **own_directives}, environment=ENVIRONMENT)
    shared["differences"] = read_differences()
    shared["comparison"] = Comparison(server, shared["differences"])
    with server.connect() as client:
        shared["commands"] = command_names(client)


def run_case(case):
    def run(context):
        if context.is_redis and case.own_release:
            raise Skip("recorded from " + case.own_release)
        require_commands(shared["comparison"].server, case.needs)
        shared["comparison"].check(case)

    return run
