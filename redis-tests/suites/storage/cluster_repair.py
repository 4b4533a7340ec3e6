"""Anti-entropy: comparisons, CAPSTAN REPAIR, and state transfers that copy only the buckets that differ."""

import binascii
import concurrent.futures
import contextlib
import itertools
import threading

from testbed.cluster import APPLIED, DEADLINE_S, error_word, fields, local, outcome
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number
from testbed.nodes.repairs import DIRECTIVES, diverge, filled_cluster, outrun_the_log, repair, total, wait_until_equal
from testbed.workloads.cluster_load import Book, fill

STALL_TIMEOUT = 0

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
BEGUN = "rebuilding this replica"


def write_until(stop, node, acknowledged):
    """Waits for the replicas after each round, so that weak writes cannot pile up on a slow machine."""
    with node.connect() as client:
        for number, level in enumerate(itertools.cycle(LEVELS)):
            client.call("CONSISTENCY", level)
            member = "%d:%d" % (threading.get_ident(), number)
            replies = client.pipeline([
                ["SADD", "{k1}members", member], ["INCR", "{k1}counter"], ["SET", "hot", member],
                ["HINCRBY", "hash", number % 5, 1], ["SET", "brief%d" % (number % 9), member, "PX", 5],
                ["DEL", "hot" if number % 7 else "hash"]])
            if error_word(replies[0]) != "NOREPLICAS" and outcome(replies[0]) == APPLIED:
                acknowledged.append(member.encode())
            client.call("WAIT", node.replicas - 1, 200)
            if stop.is_set():
                return


@contextlib.contextmanager
def writes_at_every_level(cluster):
    """All nodes write the same keys, two of them in the bucket of k1. No acknowledged SADD may be lost."""
    stop, acknowledged = threading.Event(), []
    with concurrent.futures.ThreadPoolExecutor(len(cluster.nodes) * 2) as pool:
        writers = [pool.submit(write_until, stop, node, acknowledged) for node in cluster.nodes * 2]
        try:
            wait_for(lambda: len(acknowledged) > 50, "the writers run", DEADLINE_S)
            yield
        finally:
            stop.set()
    for writer in writers:
        writer.result()
    wait_until_equal(cluster, cluster.nodes[0])
    for node in cluster.nodes:
        lost = set(acknowledged) - set(node.call(*local("SMEMBERS", "{k1}members")).plain())
        assert not lost, (node, lost)
    assert len({node.call(*local("GET", "{k1}counter")).value for node in cluster.nodes}) == 1


def expect_everywhere(cluster, *keys):
    for node in cluster.up():
        for key in keys:
            assert cluster.insist(node, *local("GET", key)).value == b"%s:%s" % (key[1:].encode(), b"x" * 20), node


@quick
def test_missing_wrong_and_extra_keys_are_repaired(context):
    cluster, leader, (damaged, healthy) = filled_cluster(context)
    with leader.connect() as client:
        client.pipeline([["RPUSH", "list", *range(3000)], ["ZADD", "zset", 1, "a"], ["EXPIRE", "zset", 1000],
                         ["SETRANGE", "long", 200_000, "end"], ["SELECT", 9], ["HSET", "hash", "f", "v"]])
    assert wait_until_equal(cluster, damaged)["transferred-bytes"] < 3000
    # A digest covers versions, not values. So the wrong copy comes from a key that another record has written.
    for arguments in (["k1"], ["k2", "k300"], ["extra", "k4"], ["list"], ["zset", "long"], ["long"]):
        diverge(damaged, *arguments)
    with damaged.connect() as client:
        client.pipeline([["SELECT", 9], ["DEBUG", "DIVERGE", "hash"]])
    assert damaged.call(*local("EXISTS", "k1")).value == 0

    report = repair(damaged, 0)
    assert (report["compared-replicas"], report["differing-buckets"], report["repaired-keys"]) == (3, 7, 7), report
    assert info_number(damaged, "anti_entropy_repaired_keys") == 7
    assert info_number(leader, "anti_entropy_differing_buckets") == 7
    assert info_number(damaged, "state_transfer_keys") < 10
    assert BEGUN not in leader.log() + healthy.log()

    damaged.crash()
    wait_until_equal(cluster, healthy)
    expect_everywhere(cluster, "k1", "k2")
    with damaged.connect() as client:
        client.call("CONSISTENCY", "LOCAL")
        replies = client.pipeline([["EXISTS", "extra"], ["LLEN", "list"], ["ZSCORE", "zset", "a"], ["STRLEN", "long"],
                                   ["SELECT", 9], ["HGET", "hash", "f"]])
    assert [reply.value for reply in replies] == [0, 3000, b"1", 200_003, b"OK", b"v"], replies


def test_the_majority_wins_in_each_bucket(context):
    cluster, leader, followers = filled_cluster(context)
    diverge(leader, "k1")
    assert repair(leader)["repaired-keys"] == 1
    assert not any(BEGUN in node.log() for node in followers)
    cluster.settle()
    for number, node in enumerate(cluster.nodes):
        diverge(node, "k%d" % number)
    report = repair(followers[0])
    assert (report["differing-buckets"], report["repaired-keys"]) == (3, 3), report
    expect_everywhere(cluster, "k0", "k1", "k2")


def test_a_replica_that_does_not_vote_is_repaired_and_decides_between_two_voters(context):
    policy = ("replicas east 2 west 1", "voter-dcs east")
    cluster = context.elastic_cluster(3, DIRECTIVES, *policy, shards=1, zones=["east/a", "east/b", "west/a"])
    assert sorted(cluster.wait_for_moves()[0]["voters"]) == ["n1", "n2"]
    cluster.retry("n1", "CONSISTENCY", "STRONG", "W", "ALL", "SET", "k", "v")
    for name in ("n3", "n1", "n2"):
        wait_for(lambda: fields(cluster.retry("n1", "CAPSTAN", "REPAIR"))["compared-replicas"] == 3,
                 "all replicas are compared", DEADLINE_S)
        diverge(cluster[name], "k")
        report = fields(cluster.retry("n3", "CAPSTAN", "REPAIR"))
        assert (report["compared-replicas"], report["unresolved-buckets"]) == (3, 0), report
        assert info_number(cluster[name], "anti_entropy_repaired_keys") == 1
        assert [cluster.retry(each, *local("GET", "k")) for each in cluster.members] == ["v"] * 3


def check_background_repair_under_load(context, nodes):
    cluster, leader, followers = filled_cluster(context, nodes)
    damaged = [leader, *followers][: nodes // 2]
    with writes_at_every_level(cluster):
        for node in cluster.nodes:
            node.call("CONFIG", "SET", "anti-entropy-interval", 5)
        wait_for(lambda: total(cluster, "anti_entropy_comparisons") > 60, "many comparisons ran", 60, 0.1)
        assert total(cluster, "anti_entropy_differing_buckets") == 0
        for node in damaged:
            diverge(node, "k1")
        wait_for(lambda: all(info_number(node, "state_transfers") for node in damaged),
                 "the damage is repaired", 60, 0.1)
    expect_everywhere(cluster, "k1")
    assert not any(BEGUN in node.log() for node in cluster.others(*damaged))


def test_background_repair_under_load_on_three_nodes(context):
    check_background_repair_under_load(context, 3)


def test_background_repair_under_load_on_five_nodes(context):
    check_background_repair_under_load(context, 5)


def test_without_a_majority_only_force_repairs(context):
    cluster, leader, (damaged, absent) = filled_cluster(context)
    absent.kill()
    diverge(damaged, "k1")
    report = repair(leader)
    assert (report["unavailable-replicas"], report["unresolved-buckets"], report["repaired-keys"]) == (1, 1, 0), report
    assert repair(leader, "FORCE")["repaired-keys"] == 1
    expect_everywhere(cluster, "k1")
    damaged.kill()
    assert error_word(leader.call("CAPSTAN", "REPAIR")) == "TRYAGAIN"


def test_through_a_node_without_a_replica(context):
    cluster = context.cluster(5, {**DIRECTIVES, "shards": 4, "io-threads": 2}, replicas=3)
    fill(cluster.nodes[0], 200, 20, keys=200)
    report = wait_until_equal(cluster, cluster.nodes[0])
    assert (report["shards"], report["compared-replicas"]) == (4, 12), report
    shard = slot("k1") // 4096
    holders = [node for node in cluster.nodes if shard_field(node, shard, b"applied")]
    outsider = cluster.others(*holders)[0]
    diverge(holders[0], "k1")
    assert repair(outsider, (shard + 1) % 4)["differing-buckets"] == 0
    assert repair(outsider, shard)["repaired-keys"] == 1
    expect_everywhere(cluster, "k1")
    assert error_word(outsider.call("DEBUG", "DIVERGE", "k1")) == "ERR"
    for arguments in ([4], [-1], ["x"], [0, 1], ["FORCE", 0], [0, "FORCE", "FORCE"]):
        assert error_word(outsider.call("CAPSTAN", "REPAIR", *arguments)) == "ERR", arguments


def slot(key):
    return binascii.crc_hqx(key.encode(), 0) % 16384


def shard_field(node, shard, name):
    fields = node.call("CAPSTAN", "SHARD", shard).plain()
    return fields[fields.index(name) + 1]


def write_all(cluster, node, commands):
    for command in commands:
        cluster.insist(node, *command)


def cluster_with_a_stopped_replica(context):
    """Shard 0 of 16 holds 1,000 keys. Returns the cluster, the stopped node and the keys."""
    cluster = context.cluster(directives={**DIRECTIVES, "shards": 16})
    keys = list(itertools.islice((key for key in map("key{}".format, itertools.count()) if slot(key) < 1024), 1000))
    cluster.insist(cluster.nodes[0], "MSET", *itertools.chain(*((key, "v" * 1000) for key in keys)))
    wait_until_equal(cluster, cluster.nodes[0])
    lagging = cluster["n3"]
    lagging.terminate()
    return cluster, lagging, keys


def test_a_lagging_replica_receives_only_the_differing_buckets(context):
    cluster, lagging, keys = cluster_with_a_stopped_replica(context)
    write_all(cluster, cluster["n1"], [["SET", keys[1], "new"], ["DEL", keys[2]], local("APPEND", keys[3], "!")])
    outrun_the_log(cluster, keys[0])
    cluster.isolate(lagging)
    lagging.start()
    cluster.insist(lagging, *local("SET", keys[4], "unsettled"))
    cluster.heal()
    wait_until_equal(cluster, lagging)
    assert info_number(lagging, "state_transfers") == 1
    assert info_number(lagging, "state_transfer_bytes") < 30_000
    for node in cluster.nodes:
        values = node.call(*local("MGET", *keys[:6])).plain()
        assert values == [None, b"new", None, b"v" * 1000 + b"!", b"unsettled", b"v" * 1000], node


def test_a_partial_transfer_survives_crashes_of_both_sides(context):
    cluster, lagging, keys = cluster_with_a_stopped_replica(context)
    write_all(cluster, cluster["n1"], [["SET", key, "w" * 300_000] for key in keys[1:80]])
    outrun_the_log(cluster, keys[0])

    def transfer_began(attempt):
        return lagging.log().count(BEGUN) >= attempt or "rebuilt, " in lagging.log()

    with Book(cluster.others(lagging), writers=2) as book:
        lagging.start()
        wait_for(lambda: transfer_began(1), "the transfer begins", DEADLINE_S, 0.001)
        lagging.call("SAVE")  # the disk holds a mixture of old and new buckets
        lagging.crash()
        wait_for(lambda: transfer_began(2), "the transfer begins again", DEADLINE_S, 0.001)
        cluster[lagging.log().rsplit(BEGUN + " from ", 1)[1].split()[0]].crash()
        wait_until_equal(cluster, lagging)
    book.check(cluster)
    assert info_number(lagging, "state_transfer_keys") < len(keys)
    cluster.wait_converged()
