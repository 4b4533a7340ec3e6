"""The order `key`: what it keeps within a pipeline, and what no longer waits. {b}, {c}, {d}, {a} are shards 0 to 3."""

import itertools

from testbed.clients.checked_calls import values
from testbed.cluster import CALM, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.resp import encode
from testbed.workloads.pipelines import counted, keys

STALL_TIMEOUT = 0

shared = {}


def setup(context):
    if not context.is_redis:
        for shards in (1, 4):
            shared[shards] = context.cluster(3, {**CALM, "shards": shards, "pipeline-order": "key"})
            shared[shards].place_leaders()


def all_nodes(context):
    context.require_capstan()
    for cluster in shared.values():
        assert cluster.nodes[0].call("FLUSHALL").value == b"OK"
        yield from cluster.nodes


def eventual(*command):
    return ("CONSISTENCY", "EVENTUAL", *command)


def random_request(draw, names):
    key, other = draw.choices(names, k=2)
    writes = [("INCR", key), ("SET", key, draw.randrange(100)), ("DEL", key),
              ("EVAL", "return redis.call('incr', KEYS[1])", 1, key)]
    command = draw.choice(writes + [("GET", key), ("MGET", key, other), ("EXISTS", key, other)])
    level = draw.choice(["STRONG", "STRONG", "EVENTUAL", "LOCAL" if command in writes else "EVENTUAL"])
    if draw.random() < 0.1:
        return [("CONSISTENCY", level, "MULTI"), ("INCR", key), ("GET", key), ("EXEC",)]
    return [("CONSISTENCY", level, *command) if draw.random() < 0.95 else ("PUBLISH", "news", key)]


@quick
def test_each_key_has_the_history_that_it_has_on_redis(context):
    reference = context.reference_server()
    for node in all_nodes(context):
        for count in (3, 40):
            names = keys(count, "%s-%d-" % (node.name, count))
            commands = [each for _ in range(400) for each in random_request(context.random, names)]
            plain = [each[2:] if each[0] == "CONSISTENCY" else each for each in commands]
            with node.connect() as ours, reference.connect() as theirs:
                theirs.call("FLUSHALL")
                for command, got, expected in zip(commands, ours.pipeline(commands), theirs.pipeline(plain)):
                    assert str(got) == str(expected), command


def test_a_read_without_keys_sees_the_earlier_writes_of_its_kind(context):
    """It may miss those of the other kind, which run beside it."""
    for node in all_nodes(context):
        for read, first in ((("KEYS", "*"), 1), (eventual("KEYS", "*"), 0)):
            node.call("FLUSHALL")
            names = [key.encode() for key in keys(30)]
            writes = [("SET", key, 1) if number % 2 else local("SET", key, 1) for number, key in enumerate(names)]
            with node.connect() as client:
                replies = client.pipeline([each for write in writes for each in (write, read)])
            for number, reply in enumerate(replies[1::2]):
                assert set(reply.plain()) & set(names[first::2]) == set(names[first:number + 1:2]), (read, number)


def test_strong_requests_share_runs_across_weak_ones(context):
    context.require_capstan()
    for node in shared[4].nodes:
        before = counted(node, "run_requests")
        commands = [each for key in keys(60) for each in (
            ("SET", key, 1), local("INCR", "views" + key), eventual("GET", "cart" + key), ("PUBLISH", "news", key))]
        with node.connect() as client:
            values(client, commands)
        assert counted(node, "run_requests") - before > 50


def test_only_the_order_key_lets_a_strong_write_pass_a_weak_one(context):
    cluster = context.cluster(3, {**CALM, "shards": 4})
    cluster.place_leaders()
    node = cluster["n2"]
    cluster["n1"].pause()
    for order, later, passes in (("CONNECTION", "{c}1", False), ("KEY", "{c}2", True), ("KEY", "{b}3", False)):
        with node.connect() as client:
            assert client.call("CONSISTENCY", "ORDER", order).value == b"OK"
            client.call("SET", "{c}", 1)  # a connection notes its keys once it uses both STRONG and weak levels
            stuck = eventual("W", "ALL", "TIMEOUT", 60000, "SET", "{b}3", "weak")
            client.send_raw(encode("PING") + encode(*stuck) + encode("SET", later, "strong"))
            client.read()
            assert node.call("SET", "{c}commit", 1).value == b"OK"
            wait_for(lambda: (node.call(*local("GET", later)).value == b"strong") == passes, "%s %s" % (order, later))


def test_flags_and_messages_follow_earlier_strong_writes(context):
    """The shard has lost its majority, so its write cannot commit. A weak read of another key does not wait."""
    cluster = context.cluster(3, {**CALM, "pipeline-order": "key"})
    leader = cluster.settle()
    with leader.connect() as client, leader.connect() as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        client.call(*local("SET", "other", 1))
        for follower in cluster.others(leader):
            follower.pause()
        hits = int(info(leader, "stats")["keyspace_hits"])
        commands = [("CONSISTENCY", "STRONG", "TIMEOUT", 60000, "SET", "data", 1), local("SET", "flag", 1),
                    ("PUBLISH", "news", "done"), ("CONSISTENCY", "EVENTUAL", "R", 1, "GET", "flag")]
        client.send_raw(encode(*commands[0]) + encode(*local("GET", "other"))
                        + b"".join(encode(*command) for command in commands[1:]))
        wait_for(lambda: int(info(leader, "stats")["keyspace_hits"]) > hits, "the read has run")
        assert leader.call(*local("EXISTS", "flag")).value == 0
        assert leader.call("PUBLISH", "news", "first").value == 1
        for follower in cluster.others(leader):
            follower.resume()
        assert [client.read().plain() for _ in range(5)] == [b"OK", b"1", b"OK", 1, b"1"]
        assert [subscriber.read().plain()[2] for _ in range(2)] == [b"first", b"done"]


def test_weak_requests_stay_available_in_a_partition(context):
    cluster = context.cluster(3, {"shards": 4, "pipeline-order": "key"})
    cluster.place_leaders()
    node = cluster.nodes[0]
    cluster.isolate(node)
    commands = [each for key in keys(20) for each in (
        ("CONSISTENCY", "STRONG", "TIMEOUT", 200, "SET", key, 1), local("INCR", "views" + key))]
    with node.connect() as client:
        replies = client.pipeline(commands)
    assert all(reply.is_error for reply in replies[::2]) and [reply.value for reply in replies[1::2]] == [1] * 20


def test_a_local_read_with_session_sees_its_pipeline_in_every_order(context):
    for node in all_nodes(context):
        for order in ("CONNECTION", "KEY", "STRONG", "SHARD"):
            with node.connect() as client:
                client.call("CONSISTENCY", "ORDER", order)
                token = client.call("CONSISTENCY", "TOKEN").value
                options = [(), ("R", "ALL"), ("MAXAGE", 5000), ("AFTER", token), ("TIMEOUT", 30000)]
                for number, (more, others) in enumerate(itertools.product(options, (1, 12))):
                    value = f"{node} {order} {number}".encode()
                    writes = [("SET", key, value) for key in [*keys(others), "{c}k"]]
                    read = ("CONSISTENCY", "LOCAL", "SESSION", *more, "GET", "{c}k")
                    assert client.pipeline([*writes, read])[-1].value == value, (more, others)


def test_weak_requests_follow_a_weak_script_that_becomes_a_transaction(context):
    script = "redis.call('set', KEYS[1], 'script') return redis.call('get', ARGV[1])"
    for node in all_nodes(context):
        for key, other in itertools.permutations(keys(4), 2):
            with node.connect() as client:
                replies = client.pipeline([local("EVAL", script, 1, key, other), eventual("GET", key),
                                           local("EVAL", script, 1, key, other), local("SET", key, "later")])
                assert (replies[1].value, client.call("GET", key).value) == (b"script", b"later"), (node, key, other)
