"""Expiry in a cluster of three zones, while the node of one zone is away."""

from testbed.cluster import DEADLINE_S, local
from testbed.marks import quick
from testbed.monitoring.health_problems import expect_end, expect_problem, problems
from testbed.releases.protocol_versions import wait_for_version

ZONES = ["eu-west-1a", "eu-west-1b", "eu-west-1c"]
KEYS = [b"session:%d" % number for number in range(20)]


def start(context):
    cluster = context.cluster(3, {"shards": 3, "notify-keyspace-events": "Ex"}, zones=ZONES, network="loopback")
    wait_for_version(cluster)
    for key in KEYS:
        assert cluster["n3"].call("CONSISTENCY", "EVENTUAL", "W", "ALL", "SET", key, "v", "EX", 1000).value == b"OK"
    return cluster


def let_keys_expire(context, cluster):
    """Returns a subscriber to their events."""
    node = cluster["n1"]
    cluster.insist(node, "DBSIZE")  # all shards have a leader
    subscriber = context.enter(node.connect(timeout=DEADLINE_S))
    subscriber.call("SUBSCRIBE", "__keyevent@0__:expired")
    for key in KEYS:
        assert node.call(*local("PEXPIRE", key, 300)).value == 1
    return subscriber


def expect_all_events(subscriber):
    assert {subscriber.read().plain()[2] for _ in KEYS} == set(KEYS)


@quick
def test_a_stopped_node_delays_no_event(context):
    cluster = start(context)
    cluster["n3"].terminate()
    expect_all_events(let_keys_expire(context, cluster))
    assert "expiry-delayed" not in problems(cluster["n1"])


def test_a_killed_node_delays_events_until_the_renewal_timeout(context):
    cluster = start(context)
    node = cluster["n1"]
    cluster["n3"].kill()
    subscriber = let_keys_expire(context, cluster)
    expect_problem(context, node, "expiry-delayed", "renewal-timeout (86400000 ms)")
    assert node.call("CONFIG", "SET", "renewal-timeout", -1).is_error
    cluster.retry("n1", "CAPSTAN", "CONFIG", "SET", "renewal-timeout", 0)
    expect_all_events(subscriber)
    expect_end(node, "expiry-delayed")
