"""Commands that are parsed ahead run at the level that holds when their turn comes."""

import collections
import random

from testbed.clients.http_client import http_server
from testbed.marks import quick

IO_THREADS = 2

LEVELS = ["strong", "eventual", "local"]


def random_pipeline(rng, by_pattern):
    """Returns the commands, and how many of their INCRs belong to each level."""
    commands, expected, of_connection = [], collections.Counter(), None
    for _ in range(2000):
        level, key = rng.choice(LEVELS), rng.choice(["plain", "weak:1"])
        named = ("CONSISTENCY", level, *rng.choice([(), ("TIMEOUT", 30000), ("W", 1), ("SESSION",)]))
        form = rng.choice(["connection", "reset", "prefix", "prefix", "trailing", "bare", "bare"])
        if form in ("connection", "reset"):
            of_connection = level if form == "connection" else None
            commands.append(named if of_connection else ("RESET",))
        elif form == "bare":
            commands.append(("INCR", key))
            expected[of_connection or by_pattern.get(key, "strong")] += 1
        else:
            commands.append((*named, "INCR", key) if form == "prefix" else ("INCR", key, *named))
            expected[level] += 1
    return commands, expected


@quick
def test_prefixes_connection_levels_and_patterns(context):
    for directives, by_pattern in (({"shards": 1}, {}), ({"consistency": "weak:* local"}, {"weak:1": "local"})):
        server, api = http_server(context, directives)
        commands, expected = random_pipeline(random.Random(1), by_pattern)
        with server.connect() as client:
            assert not any(reply.is_error for reply in client.pipeline(commands))
            assert sum(map(int, client.call("MGET", "plain", "weak:1").plain())) == expected.total()
        for level in LEVELS:
            assert api.metric("operations_total", consistency_level=level, operation="incr") == expected[level]
