"""maxmemory-patterns confines eviction to a cache that shares its server with other data."""

import functools

from testbed.backup.backup_commands import back_up, restore
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick_among
from testbed.monitoring.info_fields import info_number
from testbed.programs import scratch_folder
from testbed.workloads.cache_entries import LIMIT, fill, names, wait_until_fits

IO_THREADS = 2

POLICIES = [scope + order for scope in ("allkeys-", "volatile-") for order in ("lru", "lfu", "random")]
CACHE = {"maxmemory": LIMIT, "maxmemory-policy": "allkeys-lru", "maxmemory-patterns": "cache:* page:*"}
LOCKS, ORDERS = names("lock", 600), names("order", 600)  # each exceeds the limit


def setup(context):
    context.require_capstan()


@quick_among("allkeys_lru")
def tests(context):
    for policy in POLICIES + ["volatile-ttl"]:
        yield policy.replace("-", "_"), functools.partial(spares_other_keys, policy)


def fill_with_other_keys(server):
    assert not fill(server, LOCKS, "EX", 10_000) and not fill(server, ORDERS)


def expect_a_full_cache(server):
    wait_until_fits(server)
    wait_for(lambda: 200 < server.call("DBSIZE").value - len(LOCKS + ORDERS) < 520, "the cache is full", DEADLINE_S)
    assert server.call("EXISTS", *LOCKS, *ORDERS).value == len(LOCKS + ORDERS)


def spares_other_keys(policy, context):
    server = context.server({**CACHE, "maxmemory-policy": policy, "shards": 2})
    fill_with_other_keys(server)
    assert info_number(server, "maxmemory_used") == 0 and info_number(server, "cache_memory") > LIMIT
    assert not fill(server, names("cache", 1000) + names("page", 1000), "EX", 90_000, level="LOCAL")
    expect_a_full_cache(server)
    expect_a_full_cache(server.restart())


def test_a_key_is_judged_by_its_present_name_and_the_present_patterns(context):
    server = context.server({**CACHE, "shards": 1})
    fill_with_other_keys(server)
    assert not fill(server, ["cache:kept", *names("old", 1000)])
    server.call("DEL", ORDERS[0])
    assert server.call("RENAME", "cache:kept", ORDERS[0]).value == b"OK"
    wait_for(lambda: info_number(server, "maxmemory_used") == 0, "the renamed key no longer counts")
    assert b"spaces only" in server.call("CONFIG", "SET", "maxmemory-patterns", "cache:* ; old:*").value
    assert server.call("CONFIG", "SET", "maxmemory-patterns", "old:*").value == b"OK"
    assert server.call("CONFIG", "GET", "maxmemory-patterns").plain()[1] == b"old:*"
    expect_a_full_cache(server)


def test_only_a_star_removes_the_patterns(context):
    """The node that gets the commands evicts nothing itself."""
    cluster = context.cluster(3, {**CALM, "shards": 1, "command-scope": "node"})
    node = cluster.settle()
    cluster.insist(node, "CAPSTAN", "CONFIG", "SET", *(word for pair in CACHE.items() for word in pair))
    fill_with_other_keys(node)
    assert node.call("CONFIG", "SET", "maxmemory-policy", "noeviction").value == b"OK"
    assert b"use CAPSTAN CONFIG SET" in node.call("CONFIG", "SET", "maxmemory-patterns", "page:*").value
    for server, prefix in (context.server(CACHE), []), (node, ["CAPSTAN"]):
        for value, cause in ("", b"pattern is needed"), (" ", b"pattern is needed"), ("* cache", b"stand alone"):
            assert cause in server.call(*prefix, "CONFIG", "SET", "maxmemory-patterns", value).value
    assert b"could evict any key" in node.call("CAPSTAN", "CONFIG", "UNSET", "maxmemory-patterns").value
    assert node.call("EXISTS", *LOCKS, *ORDERS).value == len(LOCKS + ORDERS)
    cluster.insist(node, "CAPSTAN", "CONFIG", "SET", "maxmemory-policy", "allkeys-lfu", "maxmemory-patterns", "*")
    wait_until_fits(node)
    assert node.call("CAPSTAN", "CONFIG", "UNSET", "maxmemory-patterns").value == b"OK"


def test_a_restore_need_not_fit_the_cache(context):
    source, target = context.server(), context.server(CACHE)
    fill_with_other_keys(source)
    assert not fill(source, names("cache", 1000))
    with scratch_folder() as place:
        back_up(context, source, str(place))
        assert restore(context, str(place), target)["ok"]
    expect_a_full_cache(target)


def test_a_local_cache_ends_no_lock_in_a_cluster(context):
    cluster = context.cluster(3, {**CALM, "shards": 1})
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    cluster.insist(follower, "CAPSTAN", "CONFIG", "SET", *(word for pair in CACHE.items() for word in pair))
    fill_with_other_keys(follower)
    fill(follower, names("cache", 2000), level="LOCAL")
    expect_a_full_cache(follower)
    leader.kill()
    cluster.wait_until_serves(*cluster.others(leader))
    fill(follower, names("page", 2000), level="LOCAL")
    expect_a_full_cache(follower)
