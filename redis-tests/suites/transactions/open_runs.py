"""Runs with what real connections contain: messages, IDs, scans, tracking clients and pushes for blocked clients."""

import pathlib
from concurrent.futures import ThreadPoolExecutor

from testbed.backup.backup_tools import address, succeed
from testbed.backup.change_feed import present, transactions
from testbed.clients.checked_calls import values
from testbed.clients.transactions import settled_cluster
from testbed.cluster import CALM, DEADLINE_S, error_word, local, strong
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.resp import encode
from testbed.workloads.pipelines import counted, keys, sets

IO_THREADS = 2

shared = {}
ANNOUNCE = "redis.call('incr', KEYS[1]) return redis.call('publish', 'news', ARGV[1])"


def setup(context):
    if not context.is_redis:
        shared[4] = settled_cluster(context, {})
        shared[1] = context.cluster(3, CALM)
        shared[1].settle()


def nodes(context, shards=4):
    context.require_capstan()
    assert shared[shards].nodes[0].call("FLUSHALL").value == b"OK"
    return shared[shards].nodes


def in_runs(node, client, commands, may_return=0):
    """Sends the commands, and checks that nearly all of them travel in runs that commit."""
    requests, returned = counted(node, "run_requests"), counted(node, "returned_runs")
    replies = values(client, commands)
    blocks = [command[0] for command in commands].count("MULTI")
    requests, returned = counted(node, "run_requests") - requests, counted(node, "returned_runs") - returned
    assert requests > (len(commands) - 3 * blocks) * 0.8 and returned <= may_return, (requests, returned)
    return replies


def publishing_request(number, key):
    return [[("INCR", key), ("PUBLISH", "news", number)],
            [("EVAL", ANNOUNCE, 1, key, number)],
            [("EVAL", ANNOUNCE, 3, key, "{a}", "{b}", number)],
            [("MULTI",), ("INCR", key), ("PUBLISH", "news", number), ("EXEC",)]][number // 4 % 4]


@quick
def test_messages_keep_their_order_and_their_counts(context):
    for shards in (1, 4):
        for node in nodes(context, shards):
            other = shared[shards].others(node)[0]
            wait_for(lambda: node.call("PUBSUB", "NUMSUB", "news").plain()[1] == 0, "the last subscribers have gone")
            with node.connect() as client, node.connect() as near, other.connect() as far:
                for subscriber in (near, far):
                    subscriber.call("SUBSCRIBE", "news")
                commands = [each for n, key in enumerate(keys(64, node.name)) for each in publishing_request(n, key)]
                replies = in_runs(node, client, commands)
                assert {reply for reply, each in zip(replies, commands) if each[0] == "PUBLISH"} == {2, b"QUEUED"}
                assert [reply for reply, each in zip(replies, commands) if each[0] == "EXEC"] == [[1, 2]] * 16
                for subscriber in (near, far):
                    heard = [int(subscriber.read().plain()[2]) for _ in range(64)]
                    assert heard == list(range(64)), heard


def test_notifications_keep_their_order(context):
    node, other, _ = nodes(context)
    node.call("CONFIG", "SET", "notify-keyspace-events", "E$")
    try:
        with other.connect() as subscriber, node.connect() as client:
            subscriber.call("SUBSCRIBE", "__keyevent@0__:set")
            wait_for(lambda: all(each.call("CONFIG", "SET", "notify-keyspace-events", "E$") for each in nodes(context)),
                     "all nodes notify")
            in_runs(node, client, sets(100))
            assert [subscriber.read().plain()[2].decode() for _ in range(100)] == keys(100)
    finally:
        for each in shared[4].nodes:
            each.call("CONFIG", "SET", "notify-keyspace-events", "")


def test_messages_follow_earlier_writes_and_precede_later_ones(context):
    """One subscriber's node is frozen, so the messages stay unconfirmed for a second."""
    for shards in (1, 4):
        cluster = context.cluster(3, {**CALM, "shards": shards})
        leader = cluster.settle()
        for shard in range(shards):
            wait_for(lambda: leader.call("CAPSTAN", "TRANSFER", shard, leader.name).value == b"OK", "it leads",
                     DEADLINE_S)
        frozen, awake = cluster.others(leader)
        with frozen.connect() as slow, awake.connect() as quick_one, leader.connect() as client:
            for subscriber in (slow, quick_one):
                subscriber.call("SUBSCRIBE", "news")
            wait_for(lambda: values(client, sets(8, "warm")), "all shards serve")
            frozen.pause()
            commands = [each for command in sets(20) for each in (command, ("PUBLISH", "news", command[1]))]
            client.send_raw(b"".join(encode(*command) for command in commands))
            heard = [quick_one.read().plain()[2] for _ in range(20)]
            later = leader.call(*strong(20, "EXISTS", heard[-1]))
            if b"publishing" in leader.call("CAPSTAN", "TRANSACTIONS").raw:
                assert error_word(later) == "TRYAGAIN", later
            with awake.connect() as reader:
                found = values(reader, [("CONSISTENCY", "EVENTUAL", "EXISTS", key) for key in heard])
            assert found == [1] * 20, found
            frozen.resume()
            assert not any(client.read().is_error for _ in commands)
            assert leader.call("EXISTS", *keys(20)).value == 20


def test_backups_and_the_feed_have_whole_runs_with_messages(context):
    for shards in (1, 4):
        node, restored = nodes(context, shards)[0], context.server()
        cursor, rounds = present(context, shared[shards].nodes), []
        commands = [each for key in keys(40) for each in (("INCR", key), ("PUBLISH", "news", key))]
        with node.connect() as client:
            load = Load()
            load.repeat(lambda: rounds.append(values(client, commands)))
            location = pathlib.Path(restored.root, "backups")
            with load:
                load.wait_until(lambda: len(rounds) > 3, "the load has begun")
                succeed(context, "backup", "--from", address(node), "--to", location)
        succeed(context, "restore", "--from", location, "--to", address(restored))
        counts = [int(value) for value in restored.call("MGET", *keys(40)).plain()]
        assert counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1, "a prefix of the pipeline"
        last = {change["key"]: change["value"] for line in transactions(context, shared[shards].nodes, cursor)
                for change in line}
        assert last == dict.fromkeys(keys(40), str(len(rounds)))


def with_id(caller, serial, *command):
    return ("CONSISTENCY", "STRONG", "ID", caller, serial, *command)


def request_with_id(caller, serial, key):
    return [[with_id(caller, serial, "INCR", key)],
            [with_id(caller, serial, "EVAL", "return redis.call('incr', KEYS[1])", 2, key, "{a}")],
            [("MULTI",), ("INCR", key), ("GET", "{b}"), with_id(caller, serial, "EXEC")]][len(key) % 3]


def test_ids_are_remembered_as_for_single_requests(context):
    for node in nodes(context):
        names = [prefix + key for prefix in ("", "x", "xx") for key in keys(10, node.name)]
        with node.connect() as client:
            for serial in (1, 2):
                requests = [request_with_id(key, serial, key) for key in names]
                commands = [each for request in requests for each in request]
                first = in_runs(node, client, commands)
                assert values(client, commands) == first, "repeated in a pipeline"
                assert [client.call(*each).plain() for each in commands] == first, "repeated one by one"
                assert client.call("MGET", *names).plain() == [b"%d" % serial] * len(names)
                wait_for(lambda: (before := counted(node, "runs"), values(client, sets(40)))
                         and counted(node, "runs") > before, "runs go on")
        with node.connect() as client:
            stale = client.pipeline(sets(20) + [with_id(names[0], 1, "INCR", names[0])] + sets(20))
        assert [number for number, reply in enumerate(stale) if reply.is_error] == [20]


def test_scans_see_the_earlier_writes_and_no_later_ones(context):
    for node in nodes(context):
        node.call("FLUSHALL")
        with node.connect() as client:
            commands = [each for command in sets(40) for each in (command, ("DBSIZE",), ("SCAN", 0, "COUNT", 1000))]
            replies = in_runs(node, client, commands)
        assert replies[1::3] == list(range(1, 41))
        assert [{key.decode() for key in reply[1]} for reply in replies[2::3]] == [set(keys(n + 1)) for n in range(40)]


def test_scans_in_runs_lock_nobody_out(context):
    """A scan waits for prepared runs, which may wait for it in another shard. So a run returns now and then."""

    def count(node):
        commands = [each for command in sets(40, node.name) for each in (command, ("DBSIZE",))]
        before = counted(node, "returned_runs")
        with node.connect() as client:
            sizes = [in_runs(node, client, commands, may_return=2)[-1] for _ in range(10)]
        assert all(40 <= size <= 120 for size in sizes), sizes
        return counted(node, "returned_runs") - before

    with ThreadPoolExecutor(3) as pool:
        returned = list(pool.map(count, nodes(context)))
    assert sum(returned) <= 3, returned


def invalidated(client, count):
    names = set()
    while len(names) < count:
        names.update(name.decode() for name in client.read().plain()[1])
    return names


def test_a_tracking_client_hears_of_every_key_that_its_run_has_read(context):
    read = "return redis.call('get', KEYS[1])"
    for node in nodes(context):
        names, own = keys(40, node.name), keys(40, "own")
        with node.connect(protocol=3) as client:
            client.call("CLIENT", "TRACKING", "ON", "NOLOOP")
            reads = [("GET", key) if number % 8 < 4 else ("EVAL", read, 1, key) for number, key in enumerate(names)]
            commands = [each for pair in zip(reads, own) for each in (pair[0], ("GET", pair[1]), ("SET", pair[1], 1))]
            before = counted(node, "runs")
            wait_for(lambda: values(client, commands) and counted(node, "runs") > before, "a run commits")
            node.call("MSET", *[word for key in names for word in (key, 1)])
            assert invalidated(client, 40) == set(names)


def test_a_push_for_a_waiting_blmove_stays_in_its_run(context):
    node = nodes(context)[0]
    with node.connect() as worker, node.connect() as client:
        worker.send("BLMOVE", "{a}jobs", "{a}taken", "LEFT", "RIGHT", 0)
        wait_for(lambda: info(node, "clients")["blocked_clients"] == "1", "it blocks")
        in_runs(node, client, sets(20) + [("RPUSH", "{a}jobs", "job")] + sets(20))
        assert client.call("LRANGE", "{a}taken", 0, -1).plain() == [b"job"] and worker.read().value == b"job"


def test_pushes_for_a_blmove_to_another_shard_stay_in_their_run(context):
    node = nodes(context)[0]
    with node.connect() as worker, node.connect() as client:
        worker.send("BLMOVE", "{a}jobs", "{b}taken", "LEFT", "RIGHT", 0)
        wait_for(lambda: info(node, "clients")["blocked_clients"] == "1", "it blocks")
        in_runs(node, client, sets(20) + [("RPUSH", "{a}jobs", job) for job in ("first", "second")] + sets(20))
        assert worker.read().value == b"first" and client.call("LRANGE", "{a}jobs", 0, -1).plain() == [b"second"]


def test_a_request_that_returns_its_run_leaves_the_others_in_runs(context):
    node = nodes(context)[0]
    node.call("SET", "long", "x" * (5 << 20))
    before = counted(node, "run_requests")
    with node.connect() as client:
        values(client, sets(100) + [("GET", "long")] + sets(100))
    assert counted(node, "run_requests") - before > 170


def test_commands_with_several_rounds_have_the_replies_of_redis(context):
    draw, reference = context.random, context.reference_server()
    script = "return {redis.pcall('rename', KEYS[1], KEYS[2]), redis.call('exists', KEYS[1])}"

    def request():
        a, b, c = draw.choices(keys(10), k=3)
        return draw.choice([("RENAME", a, b), ("COPY", a, b, "REPLACE"), ("SUNIONSTORE", a, b, c), ("SMOVE", a, b, 1),
                            ("LMOVE", a, b, "LEFT", "RIGHT"), ("LMPOP", 2, a, b, "LEFT"), ("MSETNX", a, 1, b, 2),
                            ("SADD", a, 1, 2), ("RPUSH", a, 1, 2), ("DEL", a), ("TYPE", a), ("EVAL", script, 2, a, b)])

    for node in nodes(context):
        before = counted(node, "run_requests")
        commands = [("FLUSHALL",), *(request() for _ in range(300))]
        with node.connect() as ours, reference.connect() as theirs:
            for command, got, expected in zip(commands, ours.pipeline(commands), theirs.pipeline(commands)):
                assert str(got) == str(expected), command
        assert counted(node, "run_requests") - before > 200


def test_only_the_requests_that_ask_for_a_quorum_can_miss_it(context):
    cluster = context.cluster(3, {**CALM, "shards": 4})
    cluster.place_leaders()
    node, _, away = cluster.nodes
    options = [("W", "ALL"), (), ("SESSION",), ("MAXAGE", 5000), ()]
    commands = [("CONSISTENCY", "STRONG", "TIMEOUT", 1000, *options[number % 5], *command)
                for number, command in enumerate(sets(40))]
    with node.connect() as client:
        in_runs(node, client, commands + [("CONSISTENCY", "STRONG", "TIMEOUT", 1000, "R", "ALL", "GET", "k0{b}")])
        away.terminate()
        wait_for(lambda: not any(reply.is_error for reply in client.pipeline(sets(8))), "all shards serve", DEADLINE_S)
        keys = [command[1] for command in sets(40)]
        assert client.call("DEL", *keys).value == 40
        replies = client.pipeline(commands)
        assert [client.call("EXISTS", key).value for key in keys] == [0, 1, 1, 1, 1] * 8
    assert all(b"replicas can take the write" in reply.value for reply in replies[::5]), replies
    assert [reply.value for number, reply in enumerate(replies) if number % 5] == [b"OK"] * 32


def test_a_run_that_returns_goes_on_without_further_input(context):
    """The LOCAL write is answered at once while the queue starts, and the run takes all that is left."""
    cluster = context.cluster(3, {**CALM, "shards": 4, "io-threads": 1})
    cluster.place_leaders()
    node = cluster.nodes[0]
    node.call("SET", "long", "x" * (5 << 20))
    with node.connect() as client:
        values(client, [("SET", "{c}", 1), local("INCR", "{b}"), *sets(20), ("GET", "long")])
    assert counted(node, "returned_runs") > 0
