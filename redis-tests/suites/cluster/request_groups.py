"""A connection's pipelined STRONG commands share Raft entries, and programs see no difference."""

import random
import tempfile

from testbed.backup.backup_commands import archive, restore
from testbed.backup.backup_tools import assert_same, dump, moment, wait_archived
from testbed.backup.change_feed import present, transactions
from testbed.clients.checked_calls import values
from testbed.cluster import CALM, DEADLINE_S, error_word, fields, local
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.releases.protocol_versions import wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release
from testbed.releases.upgrades import released_cluster, upgrade
from testbed.resp import encode

IO_THREADS = 2

KEYS = ["k%d" % number for number in range(16)]


def start(context, directives=()):
    """Returns a new cluster's leader and one of its followers."""
    cluster = context.cluster(3, {**CALM, "shards": 1, **dict(directives)})
    wait_for_version(cluster)
    leader = cluster.settle()
    return leader, cluster.others(leader)[0]


def applied(node):
    return fields(node.call("CAPSTAN", "SHARD", 0).plain())["applied"]


def wait_for_one_entry(leader, node, commands=tuple(("SET", key, 1) for key in KEYS)):
    """Other entries, such as an archiver's acknowledgement, may fall between the two counts."""
    def count_entries():
        before = applied(leader)
        values(client, commands)
        return applied(leader) - before

    with node.connect() as client:
        wait_for(lambda: count_entries() == 1, "the commands through %s share an entry" % node)


def random_command(draw, prefix, keys):
    key, other = (prefix + name for name in draw.choices(keys, k=2))
    number = draw.randrange(100)
    plain = [("SET", key, number), ("SET", key, number, "NX", "GET"), ("GET", key), ("INCR", key), ("DEL", key, other),
             ("MGET", key, other), ("MSET", key, 1, other, 2), ("APPEND", key, 1), ("RENAME", key, other),
             ("COPY", key, other, "REPLACE"), ("EXPIRE", key, draw.choice((0, 1000))), ("PERSIST", key),
             ("RPUSH", key + "l", *range(number + 1)), ("LPOP", key + "l", 40), ("LLEN", key + "l"),
             ("LMOVE", key + "l", other + "l", "LEFT", "RIGHT"), ("HINCRBY", key + "h", number % 3, 1),
             ("HVALS", key), ("HLEN", key + "h"), ("ZINCRBY", key + "z", 1, number), ("ZPOPMIN", key + "z"),
             ("ZUNIONSTORE", key + "z", 2, key + "z", other + "z", "AGGREGATE", "MAX"), ("SETRANGE", key, 70000, "x"),
             ("LPUSH", key + "l", number), ("LTRIM", key + "l", 0, number), ("LRANGE", key + "l", 0, -1),
             ("HDEL", key + "h", number % 3), ("HGET", key + "h", number % 3), ("DEL", key + draw.choice("lhz")),
             ("ZRANGE", key + "z", 0, -1), ("OBJECT", "REFCOUNT", key + "l")]
    alone = [("PING",), ("GET",), ("SET", key, "x" * 5000), ("SORT", key + "l", "LIMIT", 0, 3),
             ("EVAL", "return redis.call('llen', ARGV[1])", 0, key + "l")]
    return draw.choice(alone if draw.random() < 0.05 else plain)


def compare_with_redis(ours, theirs, draw, prefix=""):
    keys = KEYS[:draw.choice((1, 2, 16))]
    commands = [random_command(draw, prefix, keys) for _ in range(100)]
    for command, got, expected in zip(commands, ours.pipeline(commands), theirs.pipeline(commands)):
        assert (error_word(got) or got.plain()) == (error_word(expected) or expected.plain()), command


@quick
def test_replies_are_those_of_redis(context):
    leader, follower = start(context)
    reference = context.reference_server()
    for node in (leader, follower):
        wait_for_one_entry(leader, node)
    with reference.connect() as theirs:
        values(theirs, [("SET", key, 1) for key in KEYS])
        for node in (leader, follower) * (100 if context.deep else 10):
            with node.connect() as ours:
                compare_with_redis(ours, theirs, context.random)


def test_commands_on_the_same_keys_share_an_entry(context):
    leader, follower = start(context)
    for node in (leader, follower):
        wait_for_one_entry(leader, node, [("INCR", "a"), ("HINCRBY", "b", "field", 1), ("GET", "a")] * 10)
        wait_for_one_entry(leader, node, [("LPUSH", "capped", "element"), ("LTRIM", "capped", 0, 3)] * 8)


def test_a_field_that_is_set_again_comes_last(context):
    for node in start(context):
        with node.connect() as client:
            values(client, [("DEL", "hash"), ("HSET", "hash", "a", 1, "b", 1)])
            values(client, [("HDEL", "hash", "a"), ("HSET", "hash", "a", 2)])
            assert client.call("HKEYS", "hash").plain() == [b"b", b"a"]


def test_subcommands_join_a_group(context):
    leader, follower = start(context)
    follower.call("XADD", "stream", "1-1", "field", "value")
    wait_for_one_entry(leader, follower, [("SET", "a", 1), ("XINFO", "GROUPS", "stream"), ("SET", "b", 1)])


def test_a_command_that_pauses_keeps_the_earlier_writes_to_its_key(context):
    leader, follower = start(context, {"bulk-threshold": 100})
    elements = [b"%d" % number for number in range(20_000)]
    for node in (leader, follower):
        with node.connect() as client:
            values(client, [("DEL", "list", "copy"), ("RPUSH", "list", *elements)])
            commands = [("RPUSH", "list", "a"), ("LRANGE", "list", 0, -1), ("RPUSH", "list", "b"),
                        ("COPY", "list", "copy"), ("RPOP", "list"), ("LLEN", "copy")]
            assert values(client, commands) == [20_001, [*elements, b"a"], 20_002, 1, b"b", 20_002]


def test_siblings_does_not_name_a_later_write_of_its_group(context):
    leader, follower = start(context)
    for node in (leader, follower):
        with node.connect() as client:
            _, first, _, second = values(client, [("SET", "a", 1), ("SIBLINGS", "a")] * 2)
            assert first != second


def test_commands_of_a_group_settle_weak_writes(context):
    leader, follower = start(context)
    meeting = [(("GET", "weak"), b"1"), (("SETNX", "weak", 2), 0), (("INCR", "weak"), 2), (("DEL", "weak"), 1)]
    for node in (leader, follower):
        with node.connect() as client:
            for command, reply in meeting * 20:
                commands = [local("SET", "weak", 1), ("SET", "a", 1), ("SET", "b", 1), command, ("INCR", "b")]
                assert values(client, commands) == [b"OK", b"OK", b"OK", reply, 2]


def test_weak_writers_share_the_keys_of_groups(context):
    leader, follower = start(context)
    sums = dict.fromkeys(("local", "leader", "follower"), 0)

    def counter(name, node, level):
        client, draw = context.enter(node.connect()), random.Random(context.random.random())

        def step():
            commands = [(draw.choice(("INCR", "INCR", "GET")), draw.choice(KEYS)) for _ in range(16)]
            values(client, [("CONSISTENCY", level, *command) for command in commands])
            sums[name] += sum(command[0] == "INCR" for command in commands)
        return step

    values(context.enter(leader.connect()), [("SET", key, 0) for key in KEYS])
    load = Load().repeat(counter("local", follower, "LOCAL"))
    with load.repeat(counter("leader", leader, "STRONG")).repeat(counter("follower", follower, "STRONG")):
        load.wait_for_growth(sums.values, 2000, "increments of each client")
    assert sum(map(int, follower.call("MGET", *KEYS).plain())) == sum(sums.values())


def compare_during(context, node, actions):
    """Two clients of the node compare their replies with those of Redis, before, during and after each action."""
    reference = context.reference_server()
    rounds = [0, 0]

    def client(number):
        ours, theirs = (context.enter(server.connect(timeout=2 * DEADLINE_S)) for server in (node, reference))
        draw = random.Random(context.random.random())

        def step():
            compare_with_redis(ours, theirs, draw, "%s:%d:" % (node, number))
            rounds[number] += 1
        return step

    with Load().repeat(client(0)).repeat(client(1)) as load:
        for action in actions:
            load.wait_for_growth(lambda: rounds, 3, "pipelines of each client")
            action()
        load.wait_for_growth(lambda: rounds, 3, "pipelines of each client")


def test_failovers_change_no_reply(context):
    cluster = context.cluster(3, {"shards": 1})
    first = cluster.settle()
    survivor, second = cluster.others(first)

    def hand_over(node):
        def leads():
            node.ask("CAPSTAN", "TRANSFER", 0, node.name)
            return node.role() == "master"
        return lambda: wait_for(leads, "%s leads" % node, DEADLINE_S, 0.05)

    compare_during(context, survivor, [hand_over(second), second.kill, second.start, hand_over(first), first.pause,
                                       first.resume, hand_over(second)])


@needs_release(LAST_RELEASE)
def test_an_upgrade_changes_no_reply(context):
    cluster = released_cluster(context, 1)
    first, *others = cluster.others(cluster.settle()) + [cluster.settle()]
    upgrade(context, cluster, first)
    steps = [lambda node=node: upgrade(context, cluster, node) for node in others]
    compare_during(context, first, [*steps, lambda: wait_for_version(cluster)])
    wait_for_one_entry(cluster.settle(), first)


def test_each_request_is_counted_shown_and_announced(context):
    leader, follower = start(context, {"notify-keyspace-events": "KA"})
    commands = [("INCR", key) for key in KEYS]
    for node in (leader, follower):
        with node.connect() as client, node.connect() as subscriber, node.connect() as monitor:
            subscriber.call("PSUBSCRIBE", "__keyspace@0__:k*")
            client.call("CONFIG", "RESETSTAT")
            values(client, commands)
            assert [subscriber.read().plain()[2].decode().split(":")[1] for _ in KEYS] == KEYS
            values(client, [("DECR", "k0"), ("DEL", "k0"), ("DEL", "k0"), ("SET", "k0", 1)])
            assert [subscriber.read().plain()[3] for _ in range(3)] == [b"incrby", b"del", b"set"]
            assert info(node, "commandstats")["cmdstat_incr"].startswith("calls=16,")
            monitor.call("MONITOR")
            values(client, commands)
            assert [monitor.read().value.decode().split('"')[3] for _ in KEYS] == KEYS
        wait_for_one_entry(leader, node)


def test_a_refused_request_does_not_fail_the_others(context):
    leader, follower = start(context, {"maxmemory-policy": "volatile-lru"})
    commands = [("DEL", "k0"), ("SET", "k1", "new"), ("DEL", "k2"), ("DEL", "secret"), ("DEL", "k3"),
                ("LPOP", "k4"), ("DEL", "k5")]
    assert not leader.call("ACL", "SETUSER", "app", "on", ">password", "~k*", "+@all").is_error
    for node in (leader, follower):
        with node.connect() as client:
            wait_for(lambda: not client.call("AUTH", "app", "password").is_error, "the node knows the user")
            leader.call("CONFIG", "SET", "maxmemory", 0)
            wait_for(lambda: not client.call("MSET", *(word for key in KEYS for word in (key, "old"))).is_error,
                     "writes are accepted")
            leader.call("SET", "ballast", "x" * (4 << 20))
            leader.call("CONFIG", "SET", "maxmemory", "2mb")
            wait_for(lambda: error_word(client.call("SET", "k9", "old")) == "OOM", "the memory is full")
            got = [error_word(reply) or reply.value for reply in client.pipeline(commands)]
            assert got == [1, "OOM", 1, "NOPERM", 1, "WRONGTYPE", 1]
            assert client.call("MGET", *KEYS[:6]).plain() == [None, b"old", None, None, b"old", None]


def test_a_blocked_client_is_served_between_two_requests(context):
    leader, follower = start(context)
    for node in (leader, follower):
        with node.connect() as client, leader.connect() as waiter:
            client.call("DEL", "a", "b", "source", "target")
            waiter.send("BLMOVE", "source", "target", "LEFT", "LEFT", 0)
            wait_for(lambda: info(leader, "clients")["blocked_clients"] == "1", "the client is blocked")
            commands = [("INCR", "a"), ("RPUSH", "source", "x"), ("RPUSH", "target", "y"), ("INCR", "b")]
            assert values(client, commands) == [1, 1, 2, 1]
            assert waiter.read().value == b"x"


def test_watch_versions_and_tracking_follow_each_key(context):
    leader, follower = start(context)
    for node in (leader, follower):
        with node.connect() as client, node.connect() as watcher, node.connect(protocol=3) as tracker:
            values(client, [("SET", key, 1) for key in KEYS])
            versions = values(client, [("VERSION", key) for key in KEYS])
            tracker.call("CLIENT", "TRACKING", "ON")
            tracker.call("MGET", "k3", "k12")
            for watched, reply in (("k12", [b"PONG"]), ("k3", None)):
                watcher.call("WATCH", watched)
                values(client, [("SET", key, 1) for key in KEYS[:8]])
                assert values(watcher, [("MULTI",), ("PING",), ("EXEC",)])[2] == reply
            assert tracker.read().plain() == [b"invalidate", [b"k3"]]
            conditional = [("SET", key, 2, "IFVERSION", version) for key, version in zip(KEYS, versions)]
            assert values(client, conditional) == [None] * 8 + [b"OK"] * 8


def test_the_requests_of_a_departed_client_still_run(context):
    leader, follower = start(context)
    with follower.connect() as client:
        client.send_raw(b"".join(encode("INCR", key) for key in KEYS))
    wait_for(lambda: leader.call("MGET", *KEYS).plain() == [b"1"] * 16, "each command has run once")


def test_a_reader_of_the_change_feed_gets_a_line_for_each_command(context):
    leader, follower = start(context)
    cursor = present(context, [leader])
    for node in (leader, follower):
        with node.connect() as client:
            values(client, [("INCR", key) for key in KEYS])
    lines = transactions(context, [leader], cursor, "--match", "k*")
    assert [[change["key"] for change in line] for line in lines] == [[key] for key in KEYS] * 2


def test_an_archive_keeps_shared_records(context):
    leader, follower = start(context)
    target = context.server()
    place = context.enter(tempfile.TemporaryDirectory())
    with archive(context, leader, place) as archiver:
        wait_archived(context, archiver, place)
        wait_for_one_entry(leader, follower)
        expected, until = dump(leader), moment()
        with follower.connect() as client:
            values(client, [("APPEND", key, "later") for key in KEYS])
        wait_archived(context, archiver, place)
    assert restore(context, place, target, "--until", until)["ok"]
    assert_same(dump(target), expected)
