"""Default settings across a wide-area network: a round trip of 250 ms, and 5 % loss in each direction."""

import statistics
import time

from testbed.harness import wait_for
from suites.cluster.cluster_gossip import edit_command_line, view, wait_until_linked

HEAVY = ["all_levels_work_and_a_leader_is_replaced"]

DEADLINE_S = 120.0
DEFAULTS = {"stall-timeout": "3000"}  # which the harness may lower


def wan_cluster(context, sites):
    cluster = context.cluster(len(sites), DEFAULTS, needs=["wan"], start=False)
    site = dict(zip(cluster.network.names, sites))
    cluster.network.wan({(a, b) for a in site for b in site if site[a] != site[b]}, 125, 5, context.seed)

    def with_zone(word):
        return word + " zone " + site[word.split()[1]] if word.startswith("node ") else word

    for node in cluster.nodes:
        edit_command_line(node, with_zone)
        node.start()
    wait_until_linked(cluster)
    return cluster


def until(node, command, expected):
    def attempt():
        return node.call("CONSISTENCY", *command.split()).value == expected

    wait_for(attempt, "%s answers %r to %s" % (node, expected, command), DEADLINE_S, 0.05)


def test_all_levels_work_and_a_leader_is_replaced(context):
    cluster = wan_cluster(context, ["dc1", "dc2", "dc3"])
    first, second, _ = cluster.nodes
    for level in ("STRONG", "EVENTUAL", "LOCAL"):
        until(first, "%s SET k %s" % (level, level), b"OK")
        until(second, level + " GET k", level.encode())
    wait_for(lambda: int(view(first, second)["rtt_us"]) >= 250_000, "the round trip is measured", DEADLINE_S)
    until(first, "STRONG SET kept yes", b"OK")
    leaders = wait_for(lambda: [node for node in cluster.nodes if node.role() == "master"], "a leader", DEADLINE_S)
    leaders[0].kill()
    killed = time.monotonic()
    until(cluster.up()[0], "STRONG GET kept", b"yes")
    context.note("first STRONG reply %.1f s after the leader was killed" % (time.monotonic() - killed))


def test_local_quorum_does_not_need_the_other_site(context):
    cluster = wan_cluster(context, ["dc1", "dc1", "dc2", "dc2"])
    sites = cluster.nodes[:2], cluster.nodes[2:]
    until(sites[0][0], "EVENTUAL W EACH_QUORUM SADD set both", 0)  # 0: the repetition
    until(sites[1][0], "STRONG SCARD set", 1)
    cluster.partition(*sites)
    for writer, reader in sites:
        until(writer, "EVENTUAL W LOCAL_QUORUM SET %s v" % writer, b"OK")
        until(reader, "EVENTUAL R LOCAL_QUORUM GET %s" % writer, b"v")
        reply = writer.call(*"CONSISTENCY EVENTUAL W EACH_QUORUM TIMEOUT 100 SADD set".split(), writer.name)
        assert reply.is_error and reply.value.startswith(b"NOREPLICAS"), reply
    cluster.heal()
    for node in cluster.nodes:
        until(node, "LOCAL SCARD set", 3)


def test_commands_rarely_fail(context):
    context.require_deep()
    cluster = wan_cluster(context, ["dc1", "dc1", "dc2", "dc2"])
    until(cluster.nodes[0], "STRONG SET k 0", b"OK")
    levels = ["STRONG", "EVENTUAL", "EVENTUAL W LOCAL_QUORUM R LOCAL_QUORUM", "LOCAL"]
    latencies, errors = {level: [] for level in levels}, []
    for _ in range(60):
        for level in levels:
            command = context.random.choice([("GET", "k"), ("INCR", "k")])
            began = time.monotonic()
            reply = context.random.choice(cluster.nodes).call("CONSISTENCY", *level.split(), *command)
            latencies[level].append(1000 * (time.monotonic() - began))
            errors += [(level, reply.value)] if reply.is_error else []
    for level, times in latencies.items():
        context.note("%s: median %.0f ms, at most %.0f ms" % (level, statistics.median(times), max(times)))
    broken = sum(node.log().count("does not answer") for node in cluster.nodes)
    context.note("%d errors, %d broken links" % (len(errors), broken))
    assert len(errors) <= 4, errors
