"""Only maxmemory evicts, also if a node has more keys than it has the memory to index."""

import tempfile

from testbed.backup.backup_commands import back_up, restore
from testbed.backup.backup_tools import run_all
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import wait_for
from testbed.machines.small_nodes import MIB, SmallNodes
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number
from testbed.nodes.resharding import merge, split

MEMORY_MIB = 2  # which the nodes only believe
INDEXED = MEMORY_MIB * MIB // 96
KEYS = 2 * INDEXED // 1000 * 1000
ROOMY = {"maxmemory": "1gb", "maxmemory-policy": "allkeys-lru", "shards": 2}
shared = {}


def setup(context):
    context.require_capstan()
    server = context.server({**ROOMY, "shards": 1})
    write(server, "old", 100)
    shared["key_bytes"] = wait_for(lambda: info_number(server, "maxmemory_used"), "the keys are measured") // 100


def batches(prefix, count):
    """Equally long names. Those of one batch share a slot."""
    return [["{%s%04d}%02d" % (prefix, batch, n) for n in range(100)] for batch in range(count // 100)]


def write(server, prefix, count):
    run_all(server, [("MSET", *(word for name in names for word in (name, 1))) for names in batches(prefix, count)])


def surviving(server, prefix, count):
    return sum(run_all(server, [("EXISTS", *names) for names in batches(prefix, count)]))


def wait_until_counted(server, keys):
    """Returns the size of the keys, which are all equally large."""
    size = keys * shared["key_bytes"]
    wait_for(lambda: info_number(server, "maxmemory_used") == size or info_number(server, "evicted_keys"),
             "the keys are measured", DEADLINE_S)
    found = [info_number(server, "evicted_keys"), server.call("DBSIZE").value]
    assert found == [0, keys], found
    return size


@quick
def test_a_start_with_less_memory_keeps_all_keys(context):
    server = context.server(ROOMY)
    write(server, "old", KEYS)
    with SmallNodes(context, MEMORY_MIB) as nodes:
        nodes.confine(server).restart()
        wait_until_counted(server, KEYS)
        write(server, "new", 10_000)
        wait_until_counted(server, KEYS + 10_000)


def test_a_restore_keeps_all_keys(context):
    """A node of MEMORY_MIB would refuse the restore's requests."""
    source, keys = context.server(), 65_000
    write(source, "old", keys)
    with SmallNodes(context, 5) as nodes, tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        target = nodes.single(ROOMY)
        assert restore(context, place, target)["ok"]
        wait_until_counted(target, keys)


def test_a_new_policy_a_split_and_a_merge_keep_all_keys(context):
    with SmallNodes(context, MEMORY_MIB) as nodes:
        server = nodes.single({"shards": 2})
        write(server, "old", KEYS)
        server.call("CONFIG", "SET", "maxmemory", "1gb", "maxmemory-policy", "allkeys-lfu")
        size = wait_until_counted(server, KEYS)
        server.call("CONFIG", "SET", "maxmemory", size + size // 100)
        shard = split(server, 0)
        wait_until_counted(server, KEYS)
        merge(server, shard, 0)
        wait_until_counted(server, KEYS)


def test_maxmemory_also_evicts_the_keys_beyond_the_index(context):
    with SmallNodes(context, MEMORY_MIB) as nodes:
        server = nodes.single(ROOMY)
        write(server, "old", KEYS)
        server.call("CONFIG", "SET", "maxmemory", wait_until_counted(server, KEYS))
        write(server, "new", 2 * KEYS)
        wait_for(lambda: server.call("DBSIZE").value <= KEYS, "the excess is evicted", DEADLINE_S)
        assert server.call("DBSIZE").value > 0.98 * KEYS
        old = surviving(server, "old", KEYS)
        assert old < KEYS // 4, old


def test_patterns_confine_the_keys_beyond_the_index_too(context):
    """Overwrites and deletions must not make the cache look larger than it is."""
    with SmallNodes(context, MEMORY_MIB) as nodes:
        server = nodes.single({**ROOMY, "maxmemory-patterns": "{old* {new*"})
        write(server, "own", 3 * KEYS)
        write(server, "old", KEYS)
        limit = KEYS * shared["key_bytes"]
        server.call("CONFIG", "SET", "maxmemory", limit + limit // 100)
        for _ in range(3):
            write(server, "old", KEYS)
            run_all(server, [("DEL", *names) for names in batches("old", KEYS)])
            write(server, "old", KEYS)
        assert info_number(server, "evicted_keys") == 0
        write(server, "new", 2 * KEYS)
        wait_for(lambda: server.call("DBSIZE").value <= 4.2 * KEYS, "the excess is evicted", DEADLINE_S)
        assert surviving(server, "own", 3 * KEYS) == 3 * KEYS and server.call("DBSIZE").value > 3.98 * KEYS


def test_a_rolling_restart_with_less_memory_keeps_all_keys(context):
    context.require_deep()
    with SmallNodes(context, MEMORY_MIB) as nodes:
        cluster = context.cluster(3, {**CALM, **ROOMY}, network="loopback")
        write(cluster.settle(), "old", KEYS)
        for node in cluster.nodes:
            nodes.confine(node).restart()
            cluster.settle().call("DEL", "harness:probe")
            wait_until_counted(node, KEYS)
        assert [info_number(node, "evicted_keys") for node in cluster.nodes] == [0] * 3
