"""PUBLISH and SPUBLISH count the subscribers of the whole cluster."""

import contextlib

from testbed.clients.command_text import run
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick

IO_THREADS = 2

# In these the message leaves with a record, so the reply comes from the numbers that the nodes have announced.
RECORDED_FORMS = ("MULTI; SET k v; {0} {1} x; EXEC", "EVAL \"return {{0, redis.call('{0}', '{1}', 'x')}}\" 1 k")

shared = {}


def setup(context):
    context.require_capstan()
    shared["cluster"] = context.cluster(3, {**CALM, "shards": 2})


def subscribe(stack, node, *command):
    client = stack.enter_context(node.connect())
    client.call(*command)
    return client


def wait_for_recorded_count(node, command, channel, count):
    with node.connect() as client:
        for form in RECORDED_FORMS:
            wait_for(lambda: run(client, form.format(command, channel))[1] == count, f"{form} counts {count}",
                     DEADLINE_S)


@quick
def test_subscribers_of_all_nodes_count(context):
    nodes = shared["cluster"].nodes
    with contextlib.ExitStack() as stack:
        for node in nodes:
            for command in (["SUBSCRIBE", "news"],) * 3 + (["PSUBSCRIBE", "n*"], ["SSUBSCRIBE", "news"]):
                subscribe(stack, node, *command)
        for node in nodes:
            for command, channel, count in (("PUBLISH", "news", 12), ("PUBLISH", "noise", 3), ("SPUBLISH", "news", 3),
                                            ("PUBLISH", "void", 0)):
                assert node.call(command, channel, "x").value == count, (node, command, channel)
                wait_for_recorded_count(node, command, channel, count)
    for node in nodes:
        wait_for_recorded_count(node, "PUBLISH", "news", 0)


def test_the_count_follows_each_subscription_at_once(context):
    first, second, _ = shared["cluster"].nodes
    with contextlib.ExitStack() as stack, first.connect() as publisher:
        subscribe(stack, second, "SUBSCRIBE", "jobs", "other")
        for _ in range(50):
            with second.connect() as passing:
                passing.call("SUBSCRIBE", "jobs")
                replies = publisher.pipeline([("PUBLISH", "jobs", "x"), ("PUBLISH", "other", "x")] * 2)
                assert [reply.value for reply in replies] == [2, 1, 2, 1], replies
                passing.send("UNSUBSCRIBE")
                while passing.read().plain()[0] != b"unsubscribe":
                    pass
                assert publisher.call("PUBLISH", "jobs", "x").value == 1


def test_the_subscribers_of_a_lost_node_do_not_count(context):
    cluster = shared["cluster"]
    publisher = cluster.leader_of("k")
    lost, staying = cluster.others(publisher)
    with contextlib.ExitStack() as stack:
        for node in (lost, lost, staying):
            subscribe(stack, node, "SUBSCRIBE", "alarm")
        wait_for_recorded_count(publisher, "PUBLISH", "alarm", 3)
        lost.kill()
        wait_for(lambda: publisher.call("PUBLISH", "alarm", "x").value == 1, "one is left", DEADLINE_S)
        wait_for_recorded_count(publisher, "PUBLISH", "alarm", 1)
        lost.start()
        cluster.wait_until_connected()  # or the subscriber could miss the next message, and be closed for that
        subscribe(stack, lost, "SUBSCRIBE", "alarm")
        wait_for(lambda: publisher.call("PUBLISH", "alarm", "x").value == 2, "the new one counts", DEADLINE_S)
        wait_for(lambda: lost.call("PUBLISH", "alarm", "x").value == 2, "the node knows the others", DEADLINE_S)
