"""A frozen leader is replaced long before stall-timeout, a hung one only after it, and one that computes stays."""

import time

from testbed.cluster import CALM
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.shard_state import newest_term

FROZEN = "cluster: %s seems frozen"


@quick
def test_a_busy_leader_stays_and_a_frozen_one_is_replaced(context):
    """Here a node counts as frozen after 3 s, and as stalled after 30 s."""
    directives = {**CALM, "stall-timeout": "30000", "enable-debug-command": "yes", "io-threads": "1"}
    cluster = context.cluster(directives={**directives, **context.authority("ca").directives("node")})
    leader = cluster.settle()
    cluster.wait_until_serves()
    followers, term = cluster.others(leader), newest_term(cluster)
    followers[0].pause()
    with leader.connect(timeout=60) as client:
        assert client.call("DEBUG", "SLEEP", "4").value == b"OK"
    followers[0].resume()
    cluster.wait_until_serves()
    assert newest_term(cluster) == term
    assert not any(FROZEN % leader.name in node.log() for node in followers)

    leader.pause()
    wait_for(lambda: newest_term(cluster) > term, "an election begins before stall-timeout", 28, 0.05)
    cluster.insist(followers[0], "SET", "k", "new")
    leader.resume()
    assert cluster.insist(leader, "GET", "k").value == b"new"
    assert FROZEN % followers[1].name not in leader.log()


def test_a_long_computation_causes_no_election_and_no_timeout(context):
    """Followers wait up to 2 s for a silent leader. The transaction grows until it takes longer than that, and than
    its timeout."""
    cluster = context.cluster(directives={"election-timeout": "500", "stall-timeout": "1000", "io-threads": "2",
                                          "shards": "2", "strong-timeout": "4000", "bulk-threshold": "0"})
    cluster.settle()
    cluster.wait_until_serves()
    leader, term = cluster.leader_of("list"), newest_term(cluster)
    follower = cluster.others(leader)[0]
    with follower.connect(timeout=60) as client:
        client.call("RPUSH", "list", *context.random.sample(range(10**6), 20_000))
        sorts, elapsed_s = 10, 0.0
        while elapsed_s < 4.5:
            began = time.monotonic()
            replies = client.pipeline([("MULTI",), *[("SORT", "list", "LIMIT", 0, 1)] * sorts, ("INCR", "{list}n"),
                                       ("EXEC",), ("CONSISTENCY", "EVENTUAL", "GET", "{list}n")])
            elapsed_s = time.monotonic() - began
            assert not replies[-2].is_error and int(replies[-1].value) == replies[-2].value[-1].value, replies[-2:]
            sorts = int(sorts * min(5.5 / elapsed_s, 10)) + 1
    cluster.wait_until_serves()
    assert newest_term(cluster) == term


def test_keepalives_do_not_protect_a_leader_beyond_stall_timeout(context):
    cluster = context.cluster(directives={"stall-timeout": "500", "enable-debug-command": "yes", "io-threads": "1"})
    leader = cluster.wait_for_leader()
    cluster.wait_until_serves()
    with leader.connect() as client:
        client.send("DEBUG", "SLEEP", "600")
        cluster.wait_for_leader(among=cluster.others(leader))
        leader.kill()
