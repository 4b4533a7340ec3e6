"""Two nodes that cannot reach each other talk through a third."""

import functools

from testbed.cluster import DEADLINE_S, REFUSED, local, outcome, strong
from testbed.harness import wait_for
from testbed.marks import quick_among
from testbed.nodes.links import cut_link, view, wait_for_relay, wait_for_view, wait_until_linked
from testbed.security.cluster_secrets import SECRET
from testbed.workloads.cluster_load import Book

STALL_TIMEOUT = 0


@quick_among("packets_are_lost")
def tests(_context):
    for name, network, tls in (("packets_are_lost", None, False), ("a_proxy_goes_silent_with_tls", "proxies", True)):
        yield name, functools.partial(a_follower_that_cannot_reach_its_leader, network, tls)


def a_follower_that_cannot_reach_its_leader(network, tls, context):
    cluster = context.cluster(directives={**SECRET, "strong-timeout": 30000}, network=network, start=False)
    if tls:
        authority = context.authority("ours")
        for node in cluster.nodes:
            node.directives.update(authority.directives(node.name))
    leader = cluster.start().settle()
    wait_until_linked(cluster)
    large = context.random.randbytes(4 << 20)
    with Book(cluster.nodes) as book:
        for follower in cluster.others(leader):  # one of them makes the connection, and the other accepts it
            cut_link(cluster, follower, leader)
            assert wait_for_relay(follower, leader) == cluster.others(follower, leader)[0].name
            cluster.insist(follower, "CONSISTENCY", "STRONG", "W", "ALL", "SET", "large", large)
            assert follower.call(*local("GET", "large")).value == follower.call("GET", "large").value == large
            with follower.connect() as subscriber:
                subscriber.call("SUBSCRIBE", "news")
                leader.call("PUBLISH", "news", "relayed")
                assert subscriber.read().plain() == [b"message", b"news", b"relayed"]
            book.wait_for_more(50)
            cluster.heal()
            for viewer, node in ((follower, leader), (leader, follower)):
                wait_for(lambda: "relay" not in view(viewer, node), "the link is direct again", DEADLINE_S, 0.05)
            wait_until_linked(cluster)
    book.check(cluster)


def test_another_relay_takes_over(context):
    cluster = context.cluster(5)
    leader = cluster.settle()
    follower = cluster["n4"]
    wait_until_linked(cluster)
    cut_link(cluster, follower, leader)
    for stop in ("kill", "pause"):
        relay = cluster[wait_for_relay(follower, leader)]
        getattr(relay, stop)()
        wait_for(lambda: view(leader, follower).get("relay", relay.name) != relay.name, "it is replaced", DEADLINE_S)
        cluster.wait_until_serves(follower)


def test_the_directive_turns_it_off(context):
    cluster = context.cluster(directives={"cluster-relay": "no"})
    cluster.require_breaking_links()
    leader = cluster.settle()
    follower = cluster["n3"]
    wait_until_linked(cluster)
    cut_link(cluster, follower, leader)
    wait_for_view(leader, follower, link="down")
    assert outcome(follower.call(*strong(3000, "GET", "k"))) == REFUSED or cluster.wait_for_leader() != leader
    assert view(leader, follower)["link"] == "down"
    for node in cluster.nodes:
        assert node.call("CONFIG", "SET", "cluster-relay", "yes").value == b"OK"
    wait_for_relay(follower, leader)
    cluster.wait_until_serves(follower)
