"""A cache keeps what fits: sizes are exact, and only live keys count, in whichever shards they are."""

from testbed.backup.backup_tools import run_all
from testbed.cluster import CALM, error_word, local
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.workloads.cache_entries import LIMIT, VALUE, fill, names, wait_until_fits

LRU = {"maxmemory-policy": "allkeys-lru", "enable-debug-command": "yes"}
LARGE = "x" * 300_000
ADD = {
    "list": lambda n, value: ("RPUSH", "list", value),
    "hash": lambda n, value: ("HSET", "hash", n, value),
    "set": lambda n, value: ("SADD", "set", "%d%s" % (n, value)),
    "zset": lambda n, value: ("ZADD", "zset", n, "%d%s" % (n, value)),
    "stream": lambda n, value: ("XADD", "stream", "%d-1" % (n + 1), "f", value),
}


def skewed_collections():
    """About 5 MB. The large elements lie where evenly spaced samples would find them."""
    return [add(n, LARGE if n in (0, 100) else "job") for add in ADD.values() for n in range(3200)]


def random_change(random):
    n, value = random.randrange(3200), "v" * random.choice((1, 50, 3000))
    return random.choice([
        ("LSET", "list", n % 1000, value), ("LPUSH", "list", value), ("RPOP", "list"), ("HSET", "hash", n, value),
        ("HDEL", "hash", n), ("HINCRBY", "hash", "n%d" % (n % 9), n), ("SADD", "set", value),
        ("SREM", "set", "%djob" % n), ("ZINCRBY", "zset", 7, "%djob" % n), ("ZREM", "zset", "%djob" % n),
        ("XADD", "stream", "*", "f", value), ("XDEL", "stream", "%d-1" % n), ("APPEND", "string", value),
    ])


def measured_size(server):
    """The sum of MEMORY USAGE, and the number of keys."""
    keys = server.call("KEYS", "*").plain()
    return sum(server.call("MEMORY", "USAGE", key).value for key in keys), len(keys)


def wait_until_accounted(server, size, keys):
    wait_for(lambda: 0 <= info_number(server, "maxmemory_used") - size < 40 * keys,
             "%d bytes are accounted for" % size, 60)


@quick
def test_a_few_large_elements_evict_nothing(context):
    context.require_capstan()
    server = context.server({**LRU, "maxmemory": 6 * LIMIT, "cache-memory": LIMIT})
    run_all(server, [("SET", key, 1) for key in names("small", 100)] + skewed_collections())
    size, keys = measured_size(server)
    assert keys == 105 and 12 * len(LARGE) < size < 6 * LIMIT, (keys, size)
    wait_until_accounted(server, size, keys)
    server.restart()
    wait_until_accounted(server, size, keys)
    assert info_number(server, "evicted_keys") == 0


def test_sizes_stay_exact_under_changes(context):
    """The changes meet collections that are partly measured, or have left memory. A restart measures them afresh."""
    context.require_capstan()
    server = context.server({**LRU, "maxmemory": "1gb", "cache-memory": LIMIT, "bulk-threshold": 500})
    run_all(server, skewed_collections() + [("SETRANGE", "string", 200_000, "x")])
    for bulk in ("COPY", "zset", "copy"), ("LTRIM", "list", 0, 1999), ("SUNIONSTORE", "copy", "set"):
        server.restart()
        server.call("CONFIG", "SET", "maxmemory-policy", "noeviction")
        run_all(server, [("CONFIG", "SET", "maxmemory-policy", "allkeys-lru"),
                         *(random_change(context.random) for _ in range(1500)), bulk])
        server.call("SAVE")
        run_all(server, [random_change(context.random) for _ in range(100)])
        size, keys = measured_size(server)
        wait_until_accounted(server, size, keys)
        server.restart()
        assert measured_size(server) == (size, keys)


def test_replicas_agree_on_sizes(context):
    cluster = context.cluster(3, {**CALM, **LRU, "maxmemory": 12 * LIMIT})
    leader = cluster.settle()
    follower, replaced = cluster.others(leader)
    run_all(leader, skewed_collections())
    cluster.wait_until_serves(follower)
    wait_for(lambda: follower.call(*local("XLEN", "stream")).value == 3200, "the follower has the keys", 60)
    run_all(follower, [("CONSISTENCY", "EVENTUAL", "W", "ALL", "TIMEOUT", 60000, *random_change(context.random))
                       for _ in range(300)])
    lose_disk(replaced)
    replaced.start()
    wait_for(lambda: votes(replaced), "the new disk votes", 60)
    size, keys = measured_size(leader)
    leader.kill()
    for node in follower, replaced:  # after a state transfer, a key row may list other logs
        wait_for(lambda: abs(info_number(node, "maxmemory_used") - size) < 100 * keys,
                 "the same size on " + node.name, 60)
    assert cluster.insist(follower, "DBSIZE").value == keys >= 6


def test_memory_usage_sees_unapplied_writes(context):
    commands = [("MULTI",), ("SET", "a", VALUE), ("MEMORY", "USAGE", "a"), ("RPUSH", "b", VALUE, VALUE),
                ("MEMORY", "USAGE", "b"), ("EXEC",)]
    with context.server().connect() as client:
        replies = client.pipeline(commands)[-1].plain()
    assert 2000 < replies[1] < 3000 and 4000 < replies[3] < 6000, replies


def test_expired_keys_go_before_live_ones(context):
    context.require_capstan()
    for shards, flushed in (1, False), (4, True):
        server = context.server({**LRU, "maxmemory": LIMIT, "shards": shards, "io-threads": 2})
        server.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
        assert not fill(server, names("{live}old", 100)) and not fill(server, names("expired", 300), "PX", 1)
        server.call("SET", "last", "v", "PX", 1)
        wait_for(lambda: server.call("EXISTS", "last").value == 0, "the keys have expired")
        if flushed:
            server.call("SAVE")
        assert not fill(server, names("{live}new", 300))
        wait_until_fits(server)
        assert server.call("EXISTS", *names("{live}old", 100), *names("{live}new", 300)).value == 400
        assert info_number(server, "evicted_keys") == 0


def test_a_bulk_removal_makes_room_at_once(context):
    context.require_capstan()
    server = context.server({**LRU, "maxmemory": 4 * LIMIT, "bulk-threshold": 16})
    run_all(server, [("RPUSH", "list", *["x" * 100] * 1000)] * 28)
    run_all(server, [("LTRIM", "list", 0, 15_999), ("SETRANGE", "string", 3 * LIMIT // 2, "x")])
    assert server.call("LLEN", "list").value == 16_000
    wait_for(lambda: 3 * LIMIT < info_number(server, "maxmemory_used") <= 4 * LIMIT, "both keys count", 60)
    assert info_number(server, "evicted_keys") == 0


def test_one_shard_may_use_all_the_memory(context):
    context.require_capstan()
    server = context.server({**LRU, "maxmemory": LIMIT, "shards": 8, "io-threads": 2})
    assert not fill(server, names("{tag}", 400))
    assert server.call("DBSIZE").value == 400 and info_number(server, "evicted_keys") == 0
    assert not fill(server, names("spread", 200))
    wait_until_fits(server)
    assert server.call("DBSIZE").value > 400
    server.call("FLUSHALL")
    server.call("CONFIG", "SET", "maxmemory-policy", "volatile-lru")
    assert not fill(server, names("{tag}", 400))
    fill(server, names("{other}", 200))
    wait_for(lambda: error_word(server.call("SET", "third", 1)) == "OOM", "every shard refuses writes")


def test_memory_that_one_shard_frees_is_available_to_the_next_command(context):
    context.require_capstan()
    directives = {"maxmemory": LIMIT, "maxmemory-policy": "volatile-lru", "shards": 4}
    for threads in (1, 2):
        server = context.server({**directives, "io-threads": threads})
        writes = [("SET", key, 1, "EX", 9000) for key in "abcd"]  # one for each shard
        for removal in [("FLUSHALL",), ("FLUSHDB",), ("DEL", "large")] * 3:
            run_all(server, [("FLUSHALL",), ("SET", "large", "v" * 2 * LIMIT)])
            wait_for(lambda: all(error_word(server.call(*write)) == "OOM" for write in writes), "writes are refused")
            with server.connect() as client:
                assert [reply.plain() for reply in client.pipeline([removal, *writes])[1:]] == [b"OK"] * 4, removal
            assert server.call("EXISTS", *"abcd").value == 4


def test_every_node_fits_although_they_hold_different_shards(context):
    cluster = context.cluster(4, {**CALM, **LRU, "maxmemory": LIMIT, "shards": 8}, replicas=3)
    node = cluster.nodes[0]
    cluster.wait_until_serves()
    fill(node, names("{tag}", 400))
    assert cluster.insist(node, "DBSIZE").value >= 400
    for tag in range(12):
        fill(node, names("{%d}" % tag, 150))
        for each in cluster.nodes:
            wait_for(lambda: info_number(each, "maxmemory_used") <= LIMIT, "the keys of %s fit" % each.name, 30)
    assert cluster.insist(node, "DBSIZE").value > 300
