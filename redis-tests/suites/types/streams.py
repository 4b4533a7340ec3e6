"""Streams on one node and in a cluster. The comparison of single replies is in compare/streams.cases."""

import redis

from testbed.backup.backup_tools import run_all
from testbed.clients.blocked_clients import block, expect
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.differential.stream_generator import HOUR_MS, OlderStreamPair
from testbed.differential.stream_rounds import compare_rounds
from testbed.harness import durable, info, wait_for
from testbed.marks import quick
from testbed.nodes.lost_disks import lose_disk
from testbed.project.manual_examples import code_blocks
from compare.cases import all_cases, read_differences
from compare.engine import Comparison

IO_THREADS = 2

LITTLE_MEMORY = {"cache-memory": "1mb", "dirty-memory": "256kb"}

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(directives={**CALM, **LITTLE_MEMORY})


def leader_and_followers(context):
    """The shared cluster, whole and empty, and its nodes."""
    context.require_capstan()
    cluster = shared["cluster"]
    cluster.mend()
    leader = cluster.settle()
    cluster.wait_until_serves()
    for node in cluster.nodes:
        probe = local("XADD", "probe", "NOMKSTREAM", "*", "f", "v")
        wait_for(lambda: not node.call(*probe).is_error, "%s takes weak writes to streams" % node, DEADLINE_S)
    cluster.insist(leader, "FLUSHALL")
    return cluster, leader, *cluster.others(leader)


def hand_over(leader, follower):
    def handed_over():
        leader.ask("CAPSTAN", "TRANSFER", 0, follower.name)
        return follower.role() == "master"

    wait_for(handed_over, "the leadership moves", DEADLINE_S, 0.05)


def ids_of(entries):
    return [entry_id for entry_id, _ in entries]


# -- one node


@quick
def test_random_sequences(context):
    context.require_capstan()
    server = context.server({**durable(context.program, "always"), **LITTLE_MEMORY})
    compare_rounds(context, server, 1500, [server.restart, server.crash])


def test_approximate_trimming_and_long_replies(context):
    pair = OlderStreamPair(context.server(), context.reference_server(), 2, {})
    pair.call([["XADD", "s", "MAXLEN", "~", 2500, "1-*", "f", number] for number in range(2750)])
    pair.call([["XRANGE", "s", "-", "+"], ["XREVRANGE", "s", "+", "1-300"]])
    for options in ("MAXLEN ~ 2451", "MAXLEN ~ 2450", "MAXLEN 2420", "MAXLEN ~ 0 LIMIT 69", "MAXLEN ~ 0 LIMIT 200",
                    "MINID ~ 1-999", "MINID ~ 1-1000", "MAXLEN ~ 1 LIMIT 0", "MINID ~ 2"):
        pair.call([["XTRIM", "s", *options.split()], ["XINFO", "STREAM", "s"]])


def test_approximate_trimming_of_mixed_sizes(context):
    pair = OlderStreamPair(context.server(), context.reference_server(), 2, {})
    for sizes in ([1, 100_000], [5000] + [1] * 7, [1, 1, 3000], [1] + [1300] * 59):
        entries = [[number + 1, "f", "x" * sizes[number % len(sizes)]] for number in range(60)]
        for entry in entries:
            pair.call([["XADD", "a", "MAXLEN", "~", 10, *entry], ["XADD", "b", "MAXLEN", "~", 1, *entry],
                       ["XADD", "c", "MINID", "~", max(entry[0] - 5, 0), *entry], ["XADD", "s", *entry],
                       *(["XLEN", key] for key in "abc")])
        for options in ("MAXLEN ~ 55", "MAXLEN ~ 0 LIMIT 9", "MINID ~ 38", "MAXLEN ~ 1"):
            pair.call([["XTRIM", "s", *options.split()]])
        pair.call([["DEL", *"abcs"]])


def test_larger_than_memory(context):
    context.require_capstan()
    server = context.server(LITTLE_MEMORY)
    entries = [[b"%d-0" % number, [b"f", b"%0900d" % number]] for number in range(1, 20_001)]
    batches = [entries[first:first + 500] for first in range(0, len(entries), 500)]
    with server.connect() as client:
        client.pipeline([["XGROUP", "CREATE", "s", "g", 0, "MKSTREAM"], ["PEXPIREAT", "s", 4 * 10**12]])
        for batch in batches:
            client.pipeline([["XADD", "s", entry_id, *fields] for entry_id, fields in batch])
    server.restart()
    with server.connect() as client:
        for batch in batches:
            read = client.call("XREADGROUP", "GROUP", "g", "c", "COUNT", 500, "STREAMS", "s", ">")
            assert read.plain() == [[b"s", batch]]
            assert client.call("XACK", "s", "g", *ids_of(batch[1:])).value == 499
        wait_for(lambda: int(info(client)["cache_memory_used"]) < 2 << 20, "the stream leaves memory", DEADLINE_S)
        # Trimming nearly everything rewrites the key.
        assert client.call("XADD", "s", "MAXLEN", 3, "30000-0", "g", "v").value == b"30000-0"
    server.crash()
    assert server.call("XRANGE", "s", "-", "+").plain() == entries[-2:] + [[b"30000-0", [b"g", b"v"]]]
    assert server.call("XPENDING", "s", "g").plain() == [40, b"1-0", b"19501-0", [[b"c", b"40"]]]
    assert server.call("XINFO", "GROUPS", "s").plain()[0][-4:] == [b"entries-read", 20_000, b"lag", 1]
    assert server.call("PEXPIRETIME", "s").value == 4 * 10**12


def test_keys_choose_the_shard(context):
    context.require_capstan()
    server = context.server({"shards": "4", "io-threads": "2"})
    for key in (b"a", b"b", b"c"):
        with server.connect() as reader, server.connect() as client:
            reader.send("XREAD", "BLOCK", 0, "STREAMS", key, "$")
            wait_for(lambda: info(client, "clients")["blocked_clients"] == "1", "the reader waits", DEADLINE_S)
            client.call("XADD", key, 1, "f", "v")
            expect(reader, [[key, [[b"1-0", [b"f", b"v"]]]]])
            assert client.call("XREAD", "STREAMS", key, 0).plain() == [[key, [[b"1-0", [b"f", b"v"]]]]]
    assert [name for name, _ in server.call("XREAD", "STREAMS", "a", "b", 0, 0).plain()] == [b"a", b"b"]


# -- three nodes


def test_cases_through_a_follower(context):
    _, _, follower, _ = leader_and_followers(context)
    comparison = Comparison(follower, read_differences())
    for case in all_cases():
        if case.file == "streams":
            comparison.check(case)
    assert comparison.compared > 300


def test_example_of_the_manual(context):
    _, _, follower, _ = leader_and_followers(context)
    handled = []
    client = redis.Redis(follower.host, follower.port, decode_responses=True)
    exec(code_blocks("docs/reference/types.md", "python")[0], {"r": client, "handle": handled.append})
    assert handled == [{"item": "book"}] and client.xpending("orders", "billing")["pending"] == 0


def consumer_of(node, *level):
    (row,) = node.call(*level, "XINFO", "CONSUMERS", "s", "g").plain()
    return dict(zip(row[::2], row[1::2]))


def test_an_empty_poll_resets_idle_and_writes_nothing(context):
    _, leader, follower, _ = leader_and_followers(context)
    run_all(follower, [("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM"), ("XADD", "s", 1, "f", "v"),
                       ("XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">")])
    version = leader.call("VERSION", "s")
    for line in ("XREADGROUP GROUP g c STREAMS s >", "XREADGROUP GROUP g c BLOCK 1 STREAMS s >",
                 f"XAUTOCLAIM s g c {HOUR_MS} 0", f"XCLAIM s g c {HOUR_MS} 1"):
        before = wait_for(lambda: (found := consumer_of(follower))[b"idle"] >= 50 and found, "it is idle", DEADLINE_S)
        run_all(follower, [line.split()])
        after = consumer_of(follower)
        assert after[b"inactive"] - after[b"idle"] >= before[b"inactive"], (line, before, after)
    assert after[b"inactive"] > 9000 or leader.call("VERSION", "s") == version


def test_a_poll_is_stored_now_and_then(context):
    """So a new leader, and every other replica, knows that the consumer is alive."""
    context.require_deep()
    _, _, follower, _ = leader_and_followers(context)
    follower.call("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
    for options in ([], ["BLOCK", 1]):
        follower.call("XREADGROUP", "GROUP", "g", "c", *options, "STREAMS", "s", ">")
        wait_for(lambda: consumer_of(follower)[b"idle"] > 10_000, "it is idle", DEADLINE_S)
        follower.call("XREADGROUP", "GROUP", "g", "c", *options, "STREAMS", "s", ">")
        wait_for(lambda: consumer_of(follower, *local())[b"idle"] < 10_000, "the follower knows", DEADLINE_S)


def test_a_blocked_new_consumer_is_stored(context):
    _, leader, follower, other = leader_and_followers(context)
    leader.call("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
    with follower.connect() as reader:
        reader.send("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "s", ">")
        wait_for(lambda: b"inactive" in other.call(*local("XINFO", "CONSUMERS", "s", "g")).raw, "it is listed",
                 DEADLINE_S)
        hand_over(leader, other)
        assert consumer_of(other)[b"inactive"] == -1
        other.call("XADD", "s", 1, "f", "v")
        expect(reader, [[b"s", [[b"1-0", [b"f", b"v"]]]]])


def test_a_blocking_read_after_readonly(context):
    _, leader, follower, _ = leader_and_followers(context)
    for number, node in enumerate((leader, follower), 1):
        with node.connect() as reader:
            reader.call("READONLY")
            assert reader.call("XREAD", "BLOCK", 1, "STREAMS", "s", "$").raw == b"*-1\r\n"
            reader.send("XREAD", "BLOCK", 0, "STREAMS", "s", number - 1)
            wait_for(lambda: info(node, "clients")["blocked_clients"] == "1", "the reader waits", DEADLINE_S)
            leader.call("XADD", "s", number, "f", "v")
            expect(reader, [[b"s", [[b"%d-0" % number, [b"f", b"v"]]]]])


def test_what_needs_strong(context):
    _, leader, _, _ = leader_and_followers(context)
    leader.call("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
    leader.call("XADD", "s", 1, "f", "v")
    before = leader.call("VERSION", "s")
    for line in ("XADD s 5-1 f v", "XSETID s 9", "XGROUP DESTROY s g", "XREADGROUP GROUP g c STREAMS s >", "XACK s g 1",
                 "XCLAIM s g c 0 1 FORCE", "XAUTOCLAIM s g c 0 0", "XREAD BLOCK 1 STREAMS s 0", "RENAME s t",
                 "XACKDEL s g IDS 1 1", "XDELEX s DELREF IDS 1 1", "XDELEX s ACKED IDS 1 1", "XTRIM s MAXLEN 0 ACKED",
                 "XADD s DELREF MAXLEN 0 * f v", "XADD s IDMP p m * f v", "XADD s IDMPAUTO p * f v",
                 "XCFGSET s IDMP-MAXSIZE 5", "XIDMPRECORD s p m 1", "XNACK s g FAIL IDS 1 1 FORCE",
                 "RENAMENX s t", "COPY s t", "MOVE s 1"):
        reply = leader.call(*local(*line.split()))
        assert reply.is_error and b"level STRONG" in reply.value, (line, reply)
    assert leader.call("VERSION", "s") == before
    for line in ("XREAD STREAMS s 0", "XRANGE s - +", "XPENDING s g", "XINFO GROUPS s", "XREAD STREAMS s +"):
        assert leader.call(*local(*line.split())) == leader.call(*line.split())
    assert leader.call(*local("XDELEX", "s", "KEEPREF", "IDS", 2, 1, 2)).plain() == [1, -1]


def test_weak_appends_during_a_partition(context):
    """All survive under distinct IDs, and reach a group that has already passed them."""
    cluster, leader, near, apart = leader_and_followers(context)
    leader.call("XGROUP", "CREATE", "p", "g", 0, "MKSTREAM")
    for node in (near, apart):
        wait_for(lambda: node.call(*local("EXISTS", "p")).value == 1, "the group spreads", DEADLINE_S)
    cluster.isolate(apart)
    leader.call("XADD", "mixed", 1, "f", "v")
    apart.call(*local("SET", "mixed", "text"))
    added = {
        node: [node.call(*local("XADD", "p", "7-*", "from", node.name)).value for _ in range(20)]
        for node in cluster.nodes
    }
    last = leader.call("XADD", "p", "*", "from", "strong").value
    wait_for(lambda: leader.call("XLEN", "p").value == 41, "the majority's entries spread", DEADLINE_S)
    read = ("XREADGROUP", "GROUP", "g", "c", "BLOCK", 0, "STREAMS", "p", ">")
    assert set(ids_of(leader.call(*read).plain()[0][1])) == {*added[leader], *added[near], last}
    (consumer,) = block([near], *read)
    cluster.heal()
    late = ids_of(consumer.read().plain()[0][1])
    while len(late) < 20:
        late += ids_of(consumer.call(*read).plain()[0][1])
    assert late == added[apart]
    assert [each[0] for each in leader.call("SIBLINGS", "mixed").plain()[1]] == [b"text", [b"stream", b"1-0"]]
    entries = leader.call("XRANGE", "p", "-", 7).plain()
    assert len(entries) == 60
    assert dict(entries) == {each: [b"from", node.name.encode()] for node, ids in added.items() for each in ids}
    for node in cluster.nodes:
        wait_for(lambda: node.call(*local("XRANGE", "p", "-", 7)).plain() == entries, "replicas agree", DEADLINE_S)
    assert leader.call("XINFO", "GROUPS", "p").plain()[0][-4:] == [b"entries-read", 61, b"lag", 0]


def test_waiting_consumers_follow_a_handover(context):
    cluster, leader, follower, _ = leader_and_followers(context)
    leader.call("XGROUP", "CREATE", "s", "g", 0, "MKSTREAM")
    consumers = block(cluster.nodes, "XREADGROUP", "GROUP", "g", "c", "COUNT", 1, "BLOCK", 0, "STREAMS", "s", ">")
    hand_over(leader, follower)
    cluster.settle()
    added = [leader.call("XADD", "s", number, "f", "v").value for number in (1, 2, 3)]
    assert sorted(ids_of(consumer.read().plain()[0][1])[0] for consumer in consumers) == added


def test_waiting_readers_miss_nothing_in_a_failover(context):
    """The entry is added while there is no leader, so `$` must keep the meaning that it had at the old one."""
    cluster, leader, *followers = leader_and_followers(context)
    leader.call("XADD", "f", 1, "f", "old")
    readers = block(followers, "XREAD", "BLOCK", 0, "STREAMS", "f", "$")
    leader.pause()
    added = followers[0].call(*local("XADD", "f", "*", "f", "new")).value
    wait_for(lambda: added in followers[1].call(*local("XRANGE", "f", "-", "+")).raw, "the entry spreads", DEADLINE_S)
    leader.kill()
    for reader in readers:
        expect(reader, [[b"f", [[added, [b"f", b"new"]]]]])


def test_random_sequences_through_a_follower(context):
    cluster, leader, follower, _ = leader_and_followers(context)

    def fail_over():
        leader.kill()
        cluster.wait_for_leader()
        cluster.mend()
        cluster.settle()
        cluster.wait_until_serves()

    compare_rounds(context, follower, 400, [fail_over, fail_over])


def test_a_waiting_claim_follows_a_handover(context):
    cluster, leader, follower, other = leader_and_followers(context)
    run_all(leader, [("XADD", "s", 1, "f", "v"), ("XGROUP", "CREATE", "s", "g", 0),
                     ("XREADGROUP", "GROUP", "g", "a", "STREAMS", "s", ">")])
    (claimer,) = block([other], "XREADGROUP", "GROUP", "g", "b", "CLAIM", HOUR_MS, "BLOCK", 0, "STREAMS", "s", ">")
    hand_over(leader, follower)
    cluster.settle()
    cluster.insist(other, "XCLAIM", "s", "g", "a", 0, 1, "IDLE", HOUR_MS - 100, "JUSTID")
    [[_, [[entry_id, _, idle_ms, deliveries]]]] = claimer.read().plain()
    assert (entry_id, deliveries) == (b"1-0", 1) and idle_ms >= HOUR_MS


def test_a_lost_disk_is_refilled(context):
    _, leader, follower, _ = leader_and_followers(context)
    with leader.connect() as client:
        client.pipeline([["XADD", "s", "*", "f", "%0800d" % number] for number in range(4000)])
        client.call("XGROUP", "CREATE", "s", "g", 0)
        client.call("XREADGROUP", "GROUP", "g", "c", "COUNT", 500, "STREAMS", "s", ">")
        client.call("SAVE")
    lose_disk(follower)
    follower.start()
    version = leader.call("VERSION", "s").raw
    wait_for(lambda: follower.call(*local("VERSION", "s")).raw == version, "the stream is copied", 2 * DEADLINE_S)
    whole = ("XINFO", "STREAM", "s", "FULL", "COUNT", 0)
    assert follower.call(*local(*whole)).raw == leader.call(*whole).raw
