"""Publications go only where someone listens, in bounded memory, and a subscriber that misses one is disconnected."""

import contextlib

from testbed.clients.client_ports import SENTINEL, cluster_with_ports, connect
from testbed.clients.listeners import calm_cluster, links_of, next_message, subscriber
from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.resp import encode
from testbed.workloads.threads import in_parallel

IO_THREADS = 2

WORKERS = {"io-threads": "2"}
LARGE = b"m" * 100000
NO_LIMIT = {"client-output-buffer-limit": ["pubsub", "0", "0", "0"]}


def flood(node, count, command, between=()):
    """Sends without waiting for replies."""
    with node.connect(timeout=DEADLINE_S * 4) as client:
        def write():
            for number in range(count):
                client.socket.sendall(encode(*command) + b"".join(encode(*each, number) for each in between))

        def read():
            for _ in range(count * (1 + len(between))):
                assert not client.read().is_error

        in_parallel(write, read)


@contextlib.contextmanager
def bounded_memory(nodes, megabytes):
    before = [node.peak_rss_bytes() for node in nodes]
    yield
    growth = [(node.peak_rss_bytes() - peak) >> 20 for node, peak in zip(nodes, before)]
    assert max(growth) < megabytes, growth


@quick
def test_a_flood_without_subscribers_stays_on_its_node(context):
    count = 10000 if context.deep else 1000
    cluster = calm_cluster(context, WORKERS, network="proxies")
    first, second, _ = cluster.nodes
    carried = []
    cluster.network.tap = lambda data: carried.append(len(data))
    with subscriber(second, "SUBSCRIBE news") as listener, subscriber(second, "PSUBSCRIBE n?ne", "SSUBSCRIBE void"):
        with subscriber(second, "SUBSCRIBE void") as gone:
            gone.call("UNSUBSCRIBE")
            gone.call("SUBSCRIBE", "later")  # is answered when the other nodes know of both
        with bounded_memory(cluster.nodes, 40):
            flood(first, count, ("PUBLISH", "void", LARGE), [("PUBLISH", "news")])
        assert [next_message(listener) for _ in range(count)] == [b"%d" % number for number in range(count)]
    assert sum(carried) < count * len(LARGE) // 50


def test_a_slow_link_slows_the_publisher(context):
    count = 10000 if context.deep else 500
    cluster = calm_cluster(context, {**WORKERS, **NO_LIMIT}, network="proxies")
    leader = cluster.settle()
    first, second = cluster.others(leader)
    cluster.network.wan({(first.name, second.name), (leader.name, second.name)}, 10, 0, 0)
    script = ("EVAL", "return redis.call('publish', 'news', ARGV[1])", 0, LARGE)
    for node, command in ((first, ("PUBLISH", "news", LARGE)), (leader, script)):
        with subscriber(second, "SUBSCRIBE news") as listener, bounded_memory([first, leader], 40):
            def receive(listener=listener):
                assert all(next_message(listener) == LARGE for _ in range(count))

            in_parallel(lambda node=node, command=command: flood(node, count, command), receive)


def test_a_subscription_counts_on_every_node_from_its_answer_on(context):
    cluster = calm_cluster(context, WORKERS, network="proxies")
    first, second, _ = cluster.nodes
    cluster.network.wan({(second.name, first.name)}, 20, 0, 0)
    forms = (("SUBSCRIBE c%d", "PUBLISH"), ("PSUBSCRIBE [c]%d", "PUBLISH"), ("SSUBSCRIBE c%d", "SPUBLISH"))
    with first.connect() as publisher:
        for number, (subscribe, publish) in enumerate(forms * 3):
            publisher.call(publish, "c%d" % number, "too early")
            with subscriber(second, subscribe % number) as listener:
                publisher.call(publish, "c%d" % number, "x")
                assert next_message(listener) == b"x"
    with second.connect(3) as client:
        send = encode("CLIENT", "REPLY", "OFF") + encode("SUBSCRIBE", "a") + encode("PUBLISH", "a", "x")
        client.send_raw(send + encode("UNSUBSCRIBE"))
        assert [client.read().plain()[0] for _ in range(3)] == [b"subscribe", b"message", b"unsubscribe"]


def expect_connected(listener, publishing, channel):
    publishing.call("PUBLISH", channel, "still there")
    assert next_message(listener) == b"still there"


def test_a_lost_link_closes_those_who_missed_a_message(context):
    cluster = calm_cluster(context, {**WORKERS, "election-timeout": "300", "cluster-relay": "no"})
    cluster.require_breaking_links()
    first, second, third = cluster.nodes
    with contextlib.ExitStack() as stack:
        def listen(line):
            return stack.enter_context(subscriber(second, line))

        spared, by_name, by_pattern = listen("PSUBSCRIBE quiet*"), listen("SUBSCRIBE news"), listen("PSUBSCRIBE n*")
        cluster.isolate(first)
        wait_for(lambda: links_of(first) == 0 and links_of(second) == 1, "the links are down", DEADLINE_S)
        late = listen("SSUBSCRIBE late")
        first.call("PUBLISH", "news", "lost")
        first.call("SPUBLISH", "late", "lost")
        expect_connected(spared, third, "quiet")
        afterwards = listen("SUBSCRIBE afterwards")
        cluster.heal()
        assert [next_message(each) for each in (by_name, by_pattern, late)] == [None] * 3
        cluster.wait_until_connected()
        expect_connected(spared, first, "quiet")
        expect_connected(afterwards, first, "afterwards")

        # Through the third node, a subscriber learns of it while the link is still down.
        cluster.bridge(third)
        wait_for(lambda: links_of(first) == links_of(second) == 1, "one link is down", DEADLINE_S)
        late = listen("SUBSCRIBE bridged")
        first.call("PUBLISH", "bridged", "lost")
        assert next_message(late) is None
        expect_connected(spared, third, "quiet")


def test_a_crash_closes_no_subscriber_of_another_node(context):
    cluster = cluster_with_ports(context, WORKERS)
    leader = cluster.settle()
    first, second = cluster.others(leader)
    with subscriber(first, "PSUBSCRIBE n*") as listener, connect(first, SENTINEL) as watcher:
        watcher.call("SUBSCRIBE", "+switch-master")
        expect_connected(listener, leader, "news")
        leader.kill()
        assert next_message(watcher).startswith(b"capstan ")
        expect_connected(listener, second, "news")
        leader.start()
        cluster.wait_until_connected()
        expect_connected(listener, leader, "news")


def test_a_frozen_node_holds_up_publishers_only_for_a_while(context):
    cluster = calm_cluster(context, {**WORKERS, **NO_LIMIT})
    leader = cluster.settle()
    first, frozen = cluster.others(leader)
    count = 1000
    with subscriber(frozen, "SUBSCRIBE news") as listener, subscriber(frozen, "SUBSCRIBE quiet") as spared:
        frozen.pause()
        first.call("PUBLISH", "quiet", "kept")
        with subscriber(first, "SUBSCRIBE meanwhile"), bounded_memory([first], 40):
            flood(first, count, ("PUBLISH", "news", LARGE))
        frozen.resume()
        received = list(iter(lambda: next_message(listener), None))
        assert len(received) < count
        # The link breaks if the frozen node's kernel stops acknowledging, and then this message may be lost as well.
        if (message := next_message(spared)) is not None:
            assert message == b"kept"
            cluster.wait_until_connected()
            expect_connected(spared, first, "quiet")


@needs_release(LAST_RELEASE)
def test_a_mixed_cluster_delivers_through_its_upgrade(context):
    program = released_server(LAST_RELEASE)
    cluster = context.cluster(directives={**WORKERS, "notify-keyspace-events": "E$"}, start=False)
    old = cluster.nodes[0]
    old.program = program
    cluster.start()
    wait_for_version(cluster, LAST_RELEASE_VERSION)
    listeners = [subscriber(node, "PSUBSCRIBE *") for node in cluster.nodes]

    def expect_delivery():
        for node in cluster.nodes:
            for command in (("PUBLISH", "news", "k"), ("SET", "k", 1)):
                assert not node.call(*command).is_error
                assert [next_message(each) for each in listeners] == [b"k"] * len(listeners)

    expect_delivery()
    old.terminate()
    listeners.pop(0).close()
    old.program = context.program
    old.start()
    wait_for_version(cluster)
    cluster.wait_until_connected()
    cluster.wait_until_serves()
    for listener in listeners:
        listener.send("PING", "end")
        while next_message(listener) not in (b"end", None):  # the notifications of the probes
            pass
    expect_delivery()


def test_a_transaction_that_commits_after_its_timeout_publishes(context):
    cluster = calm_cluster(context, {"election-timeout": "3000"})
    leader = cluster.settle()
    with subscriber(leader, "SUBSCRIBE news") as listener, leader.connect() as client:
        for node in cluster.others(leader):
            node.pause()
        lines = ("MULTI", "INCR n", "PUBLISH news late", "CONSISTENCY STRONG TIMEOUT 10 EXEC")
        assert client.pipeline([line.split() for line in lines])[-1].raw.startswith(b"-UNCERTAIN")
        for node in cluster.others(leader):
            node.resume()
        assert next_message(listener) == b"late"
