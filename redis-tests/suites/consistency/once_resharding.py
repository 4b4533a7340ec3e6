"""A request with a STRONG ID keeps its first reply, and takes effect once, when its shards split or merge."""

import itertools

from testbed.clients.client_ports import REDIRECT, agreed_leaders, cluster_with_ports, connect
from testbed.clients.transactions import block
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.resharding import merge, slot_of, split

IO_THREADS = 2


def once(client, *command):
    return ["CONSISTENCY", "STRONG", "ID", client, 1, *command]


@quick
def test_a_waiting_pop_gets_another_home(context):
    context.require_capstan()
    for nodes in ([context.server({"shards": 2})], cluster_with_ports(context, {"shards": 2}).nodes):
        node = nodes[0]
        changes = (lambda: split(node, 0, slot_of("b"), nodes), lambda: merge(node, 1, 2, nodes))
        for number, change in enumerate(changes):
            pop = once(number, "BLPOP", "a", "b", 0)
            with block(node, *pop) as client:
                change()
                node.call("RPUSH", "a", "job", "next")
                assert client.read().plain() == node.call(*pop).plain() == [b"a", b"job"]
            assert node.call("LPOP", "a", 9).plain() == [b"next"]


def test_a_wait_that_has_ended_does_not_begin_again(context):
    node = cluster_with_ports(context, {"shards": 2}).nodes[0]
    pop = once("worker", "BLPOP", "a", "b", 0.05)
    assert node.call(*pop).is_null
    node.call("RPUSH", "a", "job")
    assert node.call(*pop).is_null and node.call("LLEN", "a").value == 1


def test_an_unblocked_wait_keeps_its_reply(context):
    nodes, replies = cluster_with_ports(context, {"shards": 2}).nodes, []
    for node, (how, expected) in itertools.product(nodes, (("ERROR", b"-UNBLOCKED"), ("TIMEOUT", b"*-1"))):
        move = once(node.name + how, "BLMOVE", "a", "b", "LEFT", "LEFT", 0)
        with node.connect() as client:
            number = client.call("CLIENT", "ID").value
            client.send(*move)
            wait_for(lambda: node.call("CLIENT", "UNBLOCK", number, how).value == 1, "the client is unblocked")
            first = client.read().raw
            assert first.startswith(expected) and client.call(*move).raw == first
        replies.append((move, first))
    merge(nodes[0], 0, 1, nodes)
    assert [(move, nodes[0].call(*move).raw) for move, _ in replies] == replies


def test_the_redirect_port(context):
    cluster = cluster_with_ports(context)
    leader = cluster.settle()
    script = "return redis.call('incr', 'b') + redis.call('incr', 'a')"
    on_keys = [["MSET", "b", 1, "a", 1], ["MGET", "b", "a"], ["EVAL", script, 1, "b"], ["EXISTS", "b", "a"],
               ["COPY", "b", "{a}copy"]]
    on_keys = [once(command[0], *command) for command in on_keys]
    on_keys += [["MULTI"], ["INCR", "b"], ["DEL", "b", "{a}copy"], once("EXEC", "EXEC")]
    scans = [once(command[0], *command) for command in (["DBSIZE"], ["KEYS", "*"], ["SCAN", 0], ["RANDOMKEY"])]

    def replies(node, commands):
        with connect(node, REDIRECT) as client:
            found = client.pipeline(commands)
        assert not any(reply.is_error for reply in found), [str(reply) for reply in found]
        return [reply.plain() for reply in found]

    first = replies(leader, on_keys + scans)
    split(leader, 0, 8192, cluster.nodes)
    cluster.place_leaders()
    leader.call("MSET", "b", 7, "d", 7)
    assert replies(agreed_leaders(cluster)[0], on_keys) + replies(leader, scans) == first
    assert leader.call("MGET", "a", "b", "{a}copy").plain() == [b"2", b"7", None]
    sizes = [replies(node, [once("every master", "DBSIZE")])[0] for node in cluster.nodes]
    assert sum(sizes) == leader.call("DBSIZE").value, sizes
