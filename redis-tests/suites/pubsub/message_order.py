"""The effects of one connection become visible in its order: writes, messages and keyspace notifications."""

import itertools

from testbed.clients.listeners import calm_cluster, next_message, subscriber
from testbed.cluster import DEADLINE_S, error_word, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.resp import encode

IO_THREADS = 2

SHARDED = {"shards": "4", "io-threads": "2"}
MEMBERS = 20000
PUBLISH_SCRIPT = "return redis.call('publish', ARGV[1], ARGV[2])"
# Each tells a subscriber of "news" or of the key {b}flag. The tags a and b lie in different shards and workers.
SUBSCRIPTIONS = ["SUBSCRIBE news", "SSUBSCRIBE news", "SUBSCRIBE __keyspace@0__:{b}flag"]
SIGNALS = [
    [("PUBLISH", "news", "x")],
    [("SPUBLISH", "news", "x")],
    [("MULTI",), ("PUBLISH", "news", "x"), ("EXEC",)],
    [("EVAL", PUBLISH_SCRIPT, 1, "{b}", "news", "x")],
    [("SET", "{b}flag", 1)],
    [("MULTI",), ("SET", "{b}flag", 1), ("EXEC",)],
]


def send(client, commands):
    client.send_raw(b"".join(encode(*command) for command in commands))


def read_replies(client, commands):
    replies = [client.read() for _ in commands]
    assert not any(reply.is_error for reply in replies), replies


def notify(nodes, flags):
    for node in nodes:
        node.call("CONFIG", "SET", "notify-keyspace-events", flags)


def expect_signals_behind_a_bulk_write(writing, listening):
    with writing.connect() as writer, listening.connect() as reader:
        writer.call("SADD", "{a}0", *range(MEMBERS))
        for number, signal in enumerate(SIGNALS):
            with subscriber(listening, *SUBSCRIPTIONS) as heard:
                commands = [("RENAME", "{a}%d" % number, "{a}%d" % (number + 1)), *signal]
                send(writer, commands)
                heard.read()
                assert reader.call("SCARD", "{a}%d" % (number + 1)).value == MEMBERS, signal
                read_replies(writer, commands)
        writer.call("DEL", "{a}%d" % len(SIGNALS))


def mixed_effects(rng, count):
    """Commands, and what a subscriber of all channels hears of them."""
    commands, heard = [], []
    for number in range(count):
        tag = rng.choice("abcd")
        text, key = b"%d" % number, "{%s}%d" % (tag, number)
        publish, write = ("PUBLISH", "news", text), ("SET", key, 1)
        script = ("EVAL", PUBLISH_SCRIPT, 1, key, "news", key)
        chosen, texts = rng.choice([
            ([publish], [text]),
            ([("SPUBLISH", "news", text)], [text]),
            ([write], [key.encode()]),
            ([local(*write)], [key.encode()]),
            ([script], [key.encode()]),
            ([("MULTI",), publish, write, publish, ("EXEC",)], [text, key.encode(), text]),
            ([("MULTI",), publish, ("PING",), script, ("EXEC",)], [text, key.encode()]),
        ])
        commands += chosen
        heard += texts
    return commands, heard


def expect_one_order(context, writing, listening, count):
    commands, expected = mixed_effects(context.random, count)
    listeners = [subscriber(node, "PSUBSCRIBE *", "SSUBSCRIBE news") for node in listening]
    with writing.connect() as writer:
        send(writer, commands)
        read_replies(writer, commands)
    for listener in listeners:
        with listener:
            heard = [next_message(listener) for _ in expected]
            assert heard == expected, [pair for pair in zip(heard, expected) if pair[0] != pair[1]]


def expect_writes_in_order(writing, reading):
    """A reader that has seen the second write of a pair must see the first."""
    rounds = 100
    commands = [("INCR", key) for _ in range(rounds) for key in ("{a}n", "{b}n")]
    with writing.connect() as writer, reading.connect() as reader:
        writer.pipeline([("DEL", "{a}n", "{b}n"), ("DEL", "{a}set"), ("SADD", "{a}big", *range(MEMBERS))])
        send(writer, [("COPY", "{a}big", "{a}set"), *commands])
        second = 0
        while second < rounds:
            second = int(reader.call("GET", "{b}n").value or 0)
            assert int(reader.call("GET", "{a}n").value or 0) >= second
        read_replies(writer, [None, *commands])


@quick
def test_one_node(context):
    context.require_capstan()
    for directives in ({"io-threads": "1"}, SHARDED):
        server = context.server(directives)
        notify([server], "K$")
        expect_signals_behind_a_bulk_write(server, server)
        expect_writes_in_order(server, server)
        notify([server], "E$")
        expect_one_order(context, server, [server] * 4, 1000)


def test_cluster(context):
    cluster = calm_cluster(context, SHARDED, network="proxies")
    first, second, third = cluster.nodes
    notify(cluster.nodes, "K$")
    expect_signals_behind_a_bulk_write(first, second)
    expect_writes_in_order(second, third)
    notify(cluster.nodes, "E$")
    # What the second node publishes for the first one's client would be overtaken on its way to the third.
    cluster.network.wan({(second.name, third.name)}, 10, 0, 0)
    expect_one_order(context, first, cluster.nodes, 80)


def test_a_script_without_writes_publishes_after_earlier_writes(context):
    cluster = calm_cluster(context, {"notify-keyspace-events": "E$"})
    cluster.settle()
    commands = [each for number in range(20)
                for each in (("SET", number, 1), ("EVAL", PUBLISH_SCRIPT, 0, "news", number))]
    for node in cluster.nodes:
        with subscriber(node, "PSUBSCRIBE *") as listener, node.connect() as writer:
            writer.call("SCRIPT", "LOAD", PUBLISH_SCRIPT)
            writer.pipeline(commands)
            assert [int(next_message(listener)) for _ in commands] == sorted([*range(20)] * 2)


def test_a_write_follows_the_delivery_of_a_message(context):
    cluster = calm_cluster(context, network="proxies")
    leader = cluster.settle()
    follower, listening = cluster.others(leader)
    cluster.network.wan({(follower.name, listening.name)}, 100, 0, 0)
    with subscriber(listening, "SUBSCRIBE news") as listener, follower.connect() as writer:
        send(writer, [("PUBLISH", "news", "x"), ("SET", "k", "v")])
        wait_for(lambda: not leader.call("GET", "k").is_null, "the write is visible", DEADLINE_S, 0)
        assert listener.call("PING").plain() == [b"message", b"news", b"x"]


def test_publications_in_a_transaction_count_the_node(context):
    server = context.server({"io-threads": "2", "notify-keyspace-events": "E$"})
    listeners = [subscriber(server, "SUBSCRIBE news") for _ in range(12)]
    publish = ("PUBLISH", "news", "x")
    with server.connect() as client:
        commands = [publish, ("PUBLISH", "none", "x"), ("INCR", "n"), ("ECHO", "e"), publish, ("INCR", "n"), publish]
        assert client.pipeline([("MULTI",), *commands, ("EXEC",)])[-1].plain() == [12, 0, 1, b"e", 12, 2, 12]
        assert info(client, "commandstats")["cmdstat_publish"].startswith("calls=4,")
    for listener in listeners:
        with listener:
            assert [next_message(listener) for _ in range(3)] == [b"x"] * 3
            assert listener.call("PING", "end").plain() == [b"pong", b"end"]


def forwarded(node):
    with node.connect() as client:
        return int(info(client, "everything")["forwarded_commands"])


def test_what_stays_pipelined(context):
    """The links are cut, so a command is forwarded only if it does not wait for an earlier one."""
    cluster = calm_cluster(context, {"shards": "4", "io-threads": "1", "stall-timeout": "60000"}, network="proxies")
    keys = ["key:%d" % number for number in range(40)]
    node = cluster.nodes[0]
    for key in keys:
        cluster.insist(node, "SET", key, 1)
    keys = [key for key in keys if cluster.leader_of(key) != node]
    writes = [("SET", key, 1) for key in keys]
    for order, before, commands in (
        ("connection", [], [("GET", key) for key in keys]),
        ("connection", [], [("SET", keys[0], 1), ("GET", keys[0])] * 10),
        ("connection", [("CONSISTENCY", "ORDER", "SHARD")], writes),
        ("shard", [], writes),
    ):
        assert node.call("CONFIG", "SET", "pipeline-order", order).value == b"OK"
        with node.connect() as client:
            client.pipeline(before)
            cluster.isolate(node)
            wanted = forwarded(node) + len(commands)
            send(client, commands)
            wait_for(lambda wanted=wanted: forwarded(node) >= wanted, "all commands are under way", DEADLINE_S)
            cluster.heal()
            read_replies(client, commands)
    assert node.call("CONSISTENCY", "ORDER", "other").is_error


def test_held_writes_share_a_timeout(context):
    """One timeout after the other would outlast the client's patience."""
    cluster = context.cluster(directives={"shards": "2"})
    node = cluster.nodes[0]
    for other in cluster.others(node):
        other.kill()
    for read in (strong(50, "GET", "{a}"), strong(50, "GET", "{b}")):
        wait_for(lambda read=read: error_word(node.call(*read)) == "CLUSTERDOWN", "no leader", DEADLINE_S)
    commands = [strong(300, "INCR", key) for key in itertools.islice(itertools.cycle(["{a}", "{b}"]), 300)]
    with node.connect() as client:
        send(client, commands)
        finished = []
        wait_for(lambda: finished.append(client.read()) or len(finished) == len(commands), "all fail", DEADLINE_S, 0)
        assert {error_word(reply) for reply in finished} <= {"CLUSTERDOWN", "UNCERTAIN"}
        assert client.call(*local("INCR", "{a}")).value == 1
