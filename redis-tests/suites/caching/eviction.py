"""maxmemory and its policies, on one node and in a cluster."""

import functools

from testbed.cluster import CALM, error_word, local
from testbed.harness import wait_for
from testbed.marks import quick_among
from testbed.monitoring.info_fields import info_number
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.nodes.resharding import merge, split
from testbed.released_data import directives
from testbed.releases.saved_directories import unpack, wait_until_holds
from testbed.workloads.cache_entries import LIMIT, VALUE, fill, names, wait_until_fits

IO_THREADS = 2

POLICIES = [scope + order for scope in ("allkeys-", "volatile-") for order in ("lru", "lfu", "random")]
shared = {}


def setup(context):
    shared["server"] = context.server({"lfu-decay-time": 0})


@quick_among("allkeys_lru")
def tests(context):
    for policy in POLICIES + ["volatile-ttl"]:
        yield policy.replace("-", "_"), functools.partial(evicts_by, policy)


def cache(context, policy):
    context.require_capstan()
    server = shared["server"]
    server.call("FLUSHALL")
    server.call("CONFIG", "RESETSTAT")
    assert not server.call("CONFIG", "SET", "maxmemory", LIMIT, "maxmemory-policy", policy).is_error
    return server


def evicts_by(policy, context):
    server = cache(context, policy)
    hot, persistent = names("hot", 40), names("persistent", 40)
    assert not fill(server, persistent) and not fill(server, hot, "EX", 90_000)
    payload = server.call("DUMP", hot[0]).value
    with server.connect() as client:
        client.call("TOUCH", *hot)
        for batch in range(60):
            client.pipeline([("RESTORE", key, 5_000_000, payload, "IDLETIME", 5000) for key in names(batch, 20)])
    wait_until_fits(server)
    assert info_number(server, "evicted_keys") + server.call("DBSIZE").value == 1280
    survivors = server.call("EXISTS", *hot).value
    assert survivors < 30 if policy.endswith("random") else survivors == 40
    if policy.startswith("volatile"):
        assert server.call("EXISTS", *persistent).value == 40


def test_all_types_count_but_scripts_stay(context):
    writes = [("APPEND", "x" * 70_000), ("RPUSH", *[VALUE] * 30), ("SADD", *names("m" * 100, 600)),
              ("HSET", *names(VALUE, 30)), ("XADD", "*", "f", VALUE * 30),
              ("ZADD", *(word for member in names("m" * 200, 150) for word in (1, member)))]
    for command, *arguments in writes:
        server = cache(context, "allkeys-lru")
        script = server.call("SCRIPT", "LOAD", "return 1").value
        with server.connect() as client:
            client.call("SELECT", 9)
            for key in names("k", 25):
                assert not client.call(command, key, *arguments[:2 if command != "XADD" else 3]).is_error
                assert not client.call(command, key, *arguments).is_error
            wait_for(lambda: client.call("DBSIZE").value <= 17, "the keys of %s are evicted" % command, 60)
            wait_until_fits(server)
            assert client.call("DBSIZE").value >= 4, command
        assert server.call("EVALSHA", script, 0).value == 1


def test_large_writes_wait_for_the_eviction_of_small_keys(context):
    server = cache(context, "allkeys-lru")
    with server.connect(timeout=90) as client:
        client.call("MSET", *names("small", 20_000))
        for key in names("large", 20):
            assert not client.call("SETRANGE", key, LIMIT // 2, "x").is_error
            assert info_number(client, "maxmemory_used") < 2 * LIMIT


def test_out_of_memory(context):
    server = cache(context, "volatile-lru")
    server.call("CONFIG", "SET", "notify-keyspace-events", "Ee")
    with server.connect() as subscriber, server.connect() as client:
        subscriber.call("SUBSCRIBE", "__keyevent@0__:evicted")
        client.call("SET", "volatile", "v", "EX", 5000)
        assert fill(server, names("k", 600)) == {"OOM"}
        assert subscriber.read().plain()[2] == b"volatile"
        assert b"OOM" in client.pipeline([("MULTI",), ("DEL", "k:0"), ("SET", "a", 1), ("EXEC",)])[-1].value
        assert client.call("GET", "k:0").value == VALUE.encode()
        write = "return redis.call('SET', 'a', 1)"
        for script, error in ((write, "OOM"), ("#!lua\nreturn 1", "OOM"), ("#!lua flags=allow-oom\n" + write, ""),
                              ("redis.call('DEL', 'a') " + write, ""), ("return 1", "")):
            assert error_word(client.call("EVAL", script, 0)) == error, script
        assert client.call("DEL", *names("k", 10)).value == 10
        assert client.call("SET", "a", 1).value == b"OK"


def test_idle_time_and_frequency(context):
    for policy in ("noeviction", "allkeys-lru"):
        server = cache(context, policy)
        server.call("SET", "k", "v")
        payload = server.call("DUMP", "k").value
        server.call("RESTORE", "old", 0, payload, "IDLETIME", 5000)
        server.call("TTL", "old")
        assert server.call("OBJECT", "IDLETIME", "old").value >= 5000
        server.call("GET", "old")
        assert server.call("OBJECT", "IDLETIME", "old").value < 5000
    commands = [("SET", "k", 1), ("GET", "k"), ("INCR", "k"), ("TYPE", "k"), ("SET", "k", 2), ("SETNX", "k", 3),
                ("RESTORE", "k", 0, payload, "REPLACE", "FREQ", 254), ("GET", "k"), ("GET", "k")]
    counts = []
    for start in (context.server, context.reference_server):
        server = start({"maxmemory": "1gb", "maxmemory-policy": "allkeys-lfu",
                        "lfu-log-factor": 0, "lfu-decay-time": 0})
        counts.append([server.call(*command) and server.call("OBJECT", "FREQ", "k").value for command in commands])
    assert counts[0] == counts[1]


def test_keys_on_disk_stay_until_a_policy_is_set(context):
    context.require_capstan()
    server = context.server({"maxmemory": 2 * LIMIT, "shards": 2, "io-threads": 2})
    assert not fill(server, names("k", 4000))
    wait_for(lambda: info_number(server, "cache_memory_used") <= 2 * LIMIT, "rows leave memory", 60)
    server.restart()
    assert server.call("DBSIZE").value == 4000
    server.call("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
    wait_for(lambda: server.call("DBSIZE").value < 1000, "keys are evicted", 60)
    wait_until_fits(server, 2 * LIMIT)
    server.call("SAVE")
    server.crash()
    assert 400 < server.call("DBSIZE").value < 2000


def test_old_data_needs_confirmation(context):
    context.require_capstan()
    server = context.server({**directives(2), "maxmemory": 1, "maxmemory-policy": "allkeys-lru"}, start=False)
    expected = unpack("b7cfa69", "one_node_killed", [server])
    server.start()
    server.restart()
    assert info_number(server, "maxmemory_unconfirmed_shards") == 2 and "maxmemory-evict-old-data" in server.log()
    wait_until_holds([server], "STRONG", expected)
    server.call("CONFIG", "SET", "maxmemory-evict-old-data", "yes")
    wait_for(lambda: server.call("DBSIZE").value == 0, "all keys are evicted", 60)


def test_old_data_needs_confirmation_in_new_shards(context):
    context.require_capstan()
    server = context.server({**directives(2), "maxmemory": 1, "maxmemory-policy": "allkeys-lru"}, start=False)
    expected = unpack("b7cfa69", "one_node_killed", [server])
    server.start()
    merge(server, split(server, 1), 1)
    split(server, 2)
    server.crash()
    wait_for(lambda: info_number(server, "maxmemory_unconfirmed_shards") == 3,
             "every shard waits for the confirmation", 60)
    wait_until_holds([server], "STRONG", expected)
    server.call("CONFIG", "SET", "maxmemory-evict-old-data", "yes")
    wait_for(lambda: server.call("DBSIZE").value == 0, "all keys are evicted", 60)


def test_old_data_needs_confirmation_on_a_new_disk(context):
    cluster = context.cluster(3, {**directives(1), "maxmemory": 1, "maxmemory-policy": "allkeys-lru"}, start=False)
    expected = unpack("b7cfa69", "three_nodes_clean", cluster.nodes)
    cluster.start()
    wait_until_holds(cluster.nodes, "LOCAL", expected)
    node = cluster["n2"]
    lose_disk(node)
    node.start()
    wait_for(lambda: votes(node), "the new disk votes", 60)
    assert cluster.settle() is node and info_number(node, "maxmemory_unconfirmed_shards") == 1
    wait_until_holds([node], "STRONG", expected)
    for each in cluster.nodes:
        each.call("CONFIG", "SET", "maxmemory-evict-old-data", "yes")
    wait_for(lambda: all(each.call(*local("DBSIZE")).value == 0 for each in cluster.nodes), "all are evicted", 60)


def test_cluster(context):
    cluster = context.cluster(3, {**CALM, "maxmemory": LIMIT, "maxmemory-policy": "allkeys-lfu", "lfu-decay-time": 0})
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    hot = names("hot", 20)
    cluster.insist(leader, "MSET", *(word for key in hot for word in (key, VALUE)))

    def reads_count_everywhere():
        follower.call(*local("MGET", *hot))
        counts = [node.call(*local("OBJECT", "FREQ", key)).value for node in cluster.nodes for key in hot]
        return all(isinstance(count, int) and count > 5 for count in counts)

    wait_for(reads_count_everywhere, "a follower's reads count on all replicas", 60)
    for level in ("STRONG", "EVENTUAL", "LOCAL"):
        for batch in range(6):
            fill(follower, names(level + str(batch), 100), level=level)
            wait_for(lambda: info_number(follower, "maxmemory_used") <= LIMIT, "the leader evicts", 60)
    cluster.wait_converged()
    assert cluster.insist(leader, "EXISTS", *hot).value == 20
    if context.deep:
        cluster.isolate(follower)
        assert fill(follower, names("isolated", 1000), level="LOCAL") == set()
        cluster.heal()
    leader.terminate()
    cluster.wait_for_leader()
    fill(follower, names("after", 2000), level="LOCAL")
    for node in cluster.up():
        wait_until_fits(node)
    wait_for(lambda: cluster.insist(follower, "DBSIZE").value < 520, "the new leader evicts", 60)


def test_long_bitmaps_count_in_a_cluster(context):
    cluster = context.cluster(3, {**CALM, "maxmemory": LIMIT, "maxmemory-policy": "allkeys-lru"})
    leader = cluster.settle()
    for key in names("bitmap", 12):
        for offset in (8 * 300_000, 5):
            cluster.insist(leader, *local("SETBIT", key, offset, 1))
    wait_for(lambda: cluster.insist(leader, "DBSIZE").value <= 6, "bitmaps are evicted", 60)
