"""The cases in compare/newer and compare/valkey, against the replies recorded from Redis 8.8 and Valkey 9.1."""

import functools

from compare.cases import DIRECTIVES, ENVIRONMENT, NEWER_SOURCES, cases_of, read_differences
from compare.engine import Comparison
from testbed.cluster import CALM
from testbed.harness import Skip, require_commands
from testbed.marks import quick_among

STALL_TIMEOUT = 0

shared = {}


def setup(context):
    context.require_capstan()
    differences = {source: read_differences(source) for source in NEWER_SOURCES}
    shared.update(context=context, differences=differences, passed=0)


@functools.cache
def servers_of(place):
    """The server that takes the commands, and the other nodes of its cluster. They start when first needed."""
    context = shared["context"]
    if place == "follower":
        cluster = context.cluster(directives={**DIRECTIVES, **CALM}, start=False)
        for node in cluster.nodes:
            node.environment = ENVIRONMENT
        follower = cluster.others(cluster.start().settle())[0]
        return follower, cluster.others(follower)
    shards = {"shards": "4", "io-threads": "2"} if place == "shards" else {}
    return context.server({**DIRECTIVES, **shards}, environment=ENVIRONMENT), []


def check(case, place, _context):
    server, other_nodes = servers_of(place)
    require_commands(server, case.needs)
    Comparison(server, shared["differences"][case.source], other_nodes).check(case)
    shared["passed"] += 1


@quick_among("newer/bit_operations: BITOP on strings of different lengths (single)")
def tests(context):
    for case in cases_of(NEWER_SOURCES):
        for place in case.places:
            yield "%s (%s)" % (case.name, place), functools.partial(check, case, place)


def test_declared_differences_are_real(context):
    """Last of the suite: a difference that nothing needed is taken out of the list."""
    if shared["passed"] < sum(len(case.places) for case in cases_of(NEWER_SOURCES)):
        raise Skip("not all cases were run")
    unused = [each.command for differences in shared["differences"].values() for each in differences if not each.used]
    assert not unused, "declared, but not seen: " + ", ".join(unused)
