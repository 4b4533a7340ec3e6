"""Random commands on all types, sent alike to redis-server and to a server that splits and merges all the time."""

import functools
import random

from testbed.cluster import CALM
from testbed.differential.collection_generators import LargeHashes, Lists, Sets, SmallHashes
from testbed.differential.sequences import LIMITS, Strings, of, round_of
from testbed.differential.sorted_set_generator import sorted_sets
from testbed.marks import quick_among
from testbed.nodes.resharding import resharding

IO_THREADS = 2

DIRECTIVES = {**LIMITS, **CALM, "io-threads": 2, "cache-memory": "1mb", "dirty-memory": "256kb"}


@quick_among("Strings_on_a_single_node")
def tests(context):
    pairs = {kind.__name__: of(kind) for kind in (Strings, SmallHashes, LargeHashes, Lists, Sets)}
    for name, make_pair in {**pairs, "sorted_sets": sorted_sets}.items():
        yield name + "_on_a_single_node", functools.partial(compare, make_pair, False)
        yield name + "_in_a_cluster", functools.partial(compare, make_pair, True)


def compare(make_pair, clustered, context):
    context.require_deep()
    context.require_capstan()
    if clustered:
        cluster = context.cluster(directives={**DIRECTIVES, "lease-duration": "200"})
        server = cluster.others(cluster.settle())[0]
        cluster.insist(server, "FLUSHALL")
    else:
        server = context.server(DIRECTIVES)
    pair, generator = make_pair(context, server, context.reference_server(LIMITS), 2)
    generator.watches = False  # a handover may make EXEC fail once
    with resharding(server, random.Random(context.random.random())) as changes:
        for _ in range(100):
            round_of(pair, generator, context.random, 300)
            pair.compare_state()
            if len(changes) >= (4 if clustered else 20):
                break
    assert changes
    context.note("%d replies compared during %d splits and merges" % (pair.compared, len(changes)))
