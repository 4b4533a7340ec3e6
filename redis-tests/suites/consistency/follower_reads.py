"""STRONG reads that a follower answers itself, with the other features."""

import itertools
import socket
import threading

from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.resp import encode

IO_THREADS = 2


def count(node, name="follower_reads"):
    with node.connect() as client:
        return int(info(client, "everything")[name])


def warm_up(node, key):
    """The first reads are forwarded, until the follower has had a read index."""
    before = count(node)
    wait_for(lambda: not node.call("EXISTS", key).is_error and count(node) > before, "the follower reads", DEADLINE_S)


def start(context):
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    warm_up(follower, "k")
    return cluster, leader, follower


@quick
def test_pipelines_see_every_earlier_write(context):
    _, leader, follower = start(context)
    with leader.connect() as writer, follower.connect() as reader:
        for value in range(1, 201):
            writer.call("SET", "k", value)
            assert [int(reply.value) for reply in reader.pipeline([("GET", "k")] * 20)] == [value] * 20
            mixed = reader.pipeline([("GET", "own"), ("INCR", "own"), ("GET", "own"), local("INCR", "weak"),
                                     ("GET", "weak"), ("MGET", "k", "own")])
            assert [int(reply.value or 0) for reply in mixed[:5]] == [value - 1, value, value, value, value]
            assert mixed[5].plain() == [b"%d" % value] * 2
    assert count(follower) > 400


def test_reads_that_arrive_during_a_wait_need_a_new_index(context):
    """The reader sends without pause, so its input is never empty."""
    _, leader, follower = start(context)
    acknowledged, floors, stop = [0], [], threading.Event()
    leader.call("SET", "k", 0)

    def write():
        with leader.connect() as writer:
            while not stop.is_set():
                acknowledged[0] = writer.call("INCR", "k").value

    thread = threading.Thread(target=write)
    thread.start()
    try:
        with follower.connect() as reader:
            for number in range(4000):
                floors.append(acknowledged[0])
                reader.send("GET", "k")
                if number >= 50:
                    assert int(reader.read().value) >= floors[number - 50]
    finally:
        stop.set()
        thread.join()
    assert acknowledged[0] > 0 and count(follower) > 100


def test_all_kinds_of_values_read_alike(context):
    _, leader, follower = start(context)
    with leader.connect() as writer, follower.connect(3) as reader, leader.connect(3) as expected:
        writer.pipeline([("SET", "s", "text", "EXAT", 4_000_000_000), ("RPUSH", "l", *range(5)), ("SADD", "set", 1),
                         ("HSETEX", "h", "EXAT", 4_000_000_000, "FIELDS", 1, "f", 1), ("ZADD", "z", 1, "a", 2, "b"),
                         ("XADD", "x", "1-1", "f", 1), ("RPUSH", "large", *range(60_000)), ("SWAPDB", 0, 3)])
        reads = [("SELECT", 3), ("GET", "s"), ("EXPIRETIME", "s"), ("LRANGE", "l", 0, -1), ("SMEMBERS", "set"),
                 ("HGETALL", "h"), ("HEXPIRETIME", "h", "FIELDS", 1, "f"), ("ZRANGE", "z", 0, -1, "WITHSCORES"),
                 ("XRANGE", "x", "-", "+"), ("GET", "l"), ("LRANGE", "large", 0, -1), ("VERSION", "s"), ("DUMP", "z"),
                 ("SORT_RO", "l", "BY", "nothing*"), ("SIBLINGS", "s"), ("ZUNION", 2, "z", "set"), ("GET", "missing")]
        wanted = [reply.raw for reply in expected.pipeline(reads)]
        warm_up(follower, "k")
        before = count(follower)
        assert [reader.call(*read).raw for read in reads] == wanted
        assert [reply.raw for reply in reader.pipeline(reads)] == wanted
        assert count(follower) > before


def test_the_idle_time_counts_reads_at_followers(context):
    _, leader, follower = start(context)
    leader.call("SET", "k", "v")
    payload, names = leader.call("DUMP", "k").value, itertools.count()

    def idle_key_read_by(client, command, asks):
        """Repeats until the follower has answered the read itself. Returns the key and the last reply."""
        def attempt():
            key, before = next(names), count(follower)
            leader.call("RESTORE", key, 0, payload, "IDLETIME", 1000)
            replies = client.pipeline([(command, key), ("OBJECT", "IDLETIME", key) if asks else ("PING",)])
            return count(follower) > before and (key, replies[-1].value)

        return wait_for(attempt, "the follower reads", DEADLINE_S)

    with follower.connect() as client:
        key, _ = idle_key_read_by(client, "GET", asks=False)
        wait_for(lambda: leader.call("OBJECT", "IDLETIME", key).value < 1000, "the leader hears of it", DEADLINE_S)
        for no_touch, uses in (("OFF", {"GET", "MGET", "TOUCH"}), ("ON", {"TOUCH"})):
            client.call("CLIENT", "NO-TOUCH", no_touch)
            for command in ("GET", "MGET", "TOUCH", "EXISTS", "TTL"):
                assert (idle_key_read_by(client, command, asks=True)[1] < 1000) == (command in uses), command


def test_a_half_closed_connection_gets_its_replies(context):
    _, leader, follower = start(context)
    leader.call("SET", "k", "v")
    with follower.connect() as client:
        client.send_raw(encode("GET", "k") * 40 + encode("SET", "last", 1))
        client.socket.shutdown(socket.SHUT_WR)
        assert [client.read().value for _ in range(41)] == [b"v"] * 40 + [b"OK"]


def test_the_leader_serves_tracking_clients_and_key_misses(context):
    cluster, leader, follower = start(context)
    with follower.connect(3) as client, follower.connect() as subscriber:
        client.call("CLIENT", "TRACKING", "ON")
        before = count(follower)
        client.call("GET", "k")
        leader.call("SET", "k", "new")
        assert client.read().plain() == [b"invalidate", [b"k"]] and count(follower) == before
        for node in cluster.nodes:
            node.call("CONFIG", "SET", "notify-keyspace-events", "Em")
        subscriber.call("SUBSCRIBE", "__keyevent@0__:keymiss")
        follower.call("GET", "absent")
        assert subscriber.read().plain()[2] == b"absent"


def test_reads_are_forwarded_if_the_directive_says_so(context):
    _, _, follower = start(context)
    assert not follower.call("CONFIG", "SET", "follower-reads", "no").is_error
    before, forwarded = count(follower), count(follower, "forwarded_commands")
    assert [follower.call("GET", "k").value for _ in range(5)] == [None] * 5
    assert count(follower) == before and count(follower, "forwarded_commands") >= forwarded + 5


def test_waiting_reads_outlast_their_leader(context):
    cluster, leader, follower = start(context)
    leader.call("SET", "k", "v")
    warm_up(follower, "k")
    with follower.connect() as client:
        leader.pause()
        client.send_raw(encode("GET", "k") * 30)
        leader.kill()
        assert [client.read().value for _ in range(30)] == [b"v"] * 30
    warm_up(cluster.others(leader, cluster.wait_for_leader(cluster.others(leader)))[0], "k")


def test_a_cut_off_follower_answers_nothing(context):
    cluster, leader, follower = start(context)
    leader.call("SET", "k", "old")
    warm_up(follower, "k")
    cluster.isolate(follower)
    cluster.insist(leader, "SET", "k", "new")
    assert follower.call("CONSISTENCY", "STRONG", "TIMEOUT", 1000, "GET", "k").raw.startswith(b"-CLUSTERDOWN")


def test_several_shards_on_several_workers(context):
    cluster = context.cluster(directives={**CALM, "shards": 4, "io-threads": 2})
    cluster.wait_until_serves()
    reader_node, writer_node = cluster.nodes[:2]
    keys = ["key:%d" % n for n in range(24)]
    rounds = iter(range(1, 100_000))

    def read_new_values():
        value = next(rounds)
        if value % 5 == 0:
            cluster.insist(writer_node, "MSET", *(word for key in keys for word in (key, value)))
        else:
            for key in keys:
                cluster.insist(writer_node, "SET", key, value)
        with reader_node.connect() as reader:
            assert [reply.value for reply in reader.pipeline([("GET", key) for key in keys])] == [b"%d" % value] * 24
        return value >= 20 and count(reader_node) >= 50

    wait_for(read_new_values, "the follower has answered reads", DEADLINE_S)
