"""Behaviour that applications and their libraries expect of Redis 7.4, beyond the recorded cases."""

from testbed.clients.client_ports import REDIRECT, call, cluster_with_ports, fields
from testbed.clients.transactions import SHARDED, transact
from testbed.cluster import DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.resharding import SLOTS

IO_THREADS = 2


def scan_all(step):
    cursor, pages = 0, []
    while cursor != b"0":
        cursor, keys = step(cursor)
        pages.append(keys)
    return pages


@quick
def test_scan_goes_on_into_the_next_shard(context):
    cluster = cluster_with_ports(context, SHARDED)
    with cluster.nodes[0].connect() as client:
        client.pipeline([["FLUSHALL"], ["MSET", "a", 1, "b", 1, "c", 1]])
        ways = (lambda *words: client.call(*words).plain(), lambda *words: transact(client, words).plain()[0],
                lambda *words: client.call(*local("SESSION", *words)).plain(),
                lambda *words: client.call("EVAL", "return redis.call(unpack(ARGV))", 0, *words).plain())
        for send in ways:
            assert send("SCAN", 0, "COUNT", 100) == [b"0", [b"b", b"c", b"a"]]
            assert send("SCAN", 0, "MATCH", "a") == [b"0", [b"a"]]
            assert scan_all(lambda cursor: send("SCAN", cursor, "COUNT", 2))[0] == [b"b", b"c"]
            assert send("SCAN", 0, "COUNT", 0).startswith(b"ERR syntax error")
        assert call(cluster["n3"], REDIRECT, "SCAN", 0).plain() == [b"0", [b"c", b"a"]]
        assert call(cluster["n2"], REDIRECT, "SCAN", 0).plain() == [b"0", [b"b"]]
        assert len(client.pipeline([["SCAN", 0], ["DEL", "a"]])[0].plain()[1]) == 3
        client.call("MSET", *range(400))
        for send in ways:
            keys = sum(scan_all(lambda cursor: send("SCAN", cursor, "COUNT", 30)), [])
            assert len(keys) == len(set(keys)) == 202


def test_cluster_shards_names_each_master_once(context):
    """Lettuce keeps the first entry that names a node."""
    cluster = cluster_with_ports(context, {"shards": 8})
    for node in cluster.nodes:
        first_entries = {}
        for entry in map(fields, node.call("CLUSTER", "SHARDS").plain()):
            for member in map(fields, entry["nodes"]):
                first_entries.setdefault(member["id"], entry["slots"] if member["role"] == b"master" else [])
        bounds = sum(first_entries.values(), [])
        slots = [slot for first, last in zip(bounds[::2], bounds[1::2]) for slot in range(first, last + 1)]
        assert sorted(slots) == list(range(SLOTS))


def test_shutdown_safe_keeps_a_majority(context):
    cluster = cluster_with_ports(context)
    first, second, _ = cluster.nodes
    with first.connect() as client:
        client.send("SHUTDOWN", "SAFE", "FAILOVER")
        assert client.is_closed() and first.wait_exit() == 0
    for node in cluster.others(first):
        wait_for(lambda: b"fail" in node.call("CLUSTER", "NODES").value, "the stop is noticed", DEADLINE_S)
        assert b"would lose its majority" in node.call("SHUTDOWN", "SAFE").value
    with second.connect() as client:
        client.send("SHUTDOWN", "SAFE", "FORCE")
        assert second.wait_exit() == 0


def test_subexpiry_counts_hashes_with_field_ttls(context):
    context.require_capstan()
    server = context.server({"shards": 2})

    def expect(*counts):
        for restart in (lambda: None, server.crash, lambda: (server.terminate(), server.start())):
            restart()
            assert [int(line.split(",subexpiry=")[1]) for line in info(server, "keyspace").values()] == list(counts)

    for database, expected in ((0, [3]), (1, [3, 3])):
        with server.connect() as client:
            client.pipeline([["SELECT", database], ["SETEX", "string", 900, 1], ["HSET", "plain", "f", 1],
                             *(["HSETEX", key, "EX", 800, "FIELDS", 2, "f", 1, "g", 1] for key in "abc"),
                             ["EXPIRE", "a", 900]])
        expect(*expected)
    server.call("HPERSIST", "a", "FIELDS", 2, "f", "g")
    server.call("DEL", "b")
    expect(1, 3)


def test_config_set_accepts_every_present_value(context):
    context.require_capstan()
    for server in (context.server(), context.cluster(1).nodes[0]):
        with server.connect() as client:
            pairs = client.call("CONFIG", "GET", "*").plain()
            replies = client.pipeline([["CONFIG", "SET", *pair] for pair in zip(pairs[::2], pairs[1::2])])
            assert [str(reply) for reply in replies if reply.is_error] == []
            assert client.call("CONFIG", "GET", "*").plain() == pairs


def test_bcast_sends_a_message_for_each_prefix(context):
    server = context.server()
    with server.connect(protocol=3) as client:
        client.call("CLIENT", "TRACKING", "ON", "BCAST", "PREFIX", "a", "PREFIX", "b")
        server.call("MSET", "b1", 1, "a2", 1, "a1", 1)
        assert [client.read().plain()[1] for _ in "ab"] == [[b"a1", b"a2"], [b"b1"]]


def test_a_write_pause_lets_scripts_load(context):
    with context.server().connect() as client:
        client.call("CLIENT", "PAUSE", 600000, "WRITE")
        assert client.call("EVALSHA_RO", client.call("SCRIPT", "LOAD", "return 7").value, 0).value == 7
        assert client.call("SCRIPT", "FLUSH").value == b"OK"


def test_waitaof_does_not_call_the_writes_of_its_own_script_durable(context):
    context.require_capstan()
    script = "redis.call('set', KEYS[1], 1) return redis.call('waitaof', 1, 0, 0)"
    for shards in (1, 4):
        with context.server({"shards": shards}).connect() as client:
            assert client.call("WAITAOF", 1, 0, 0).plain() == [1, 0]
            assert client.call("EVAL", script, 1, "k").plain() == [0, 0]
            assert transact(client, ["MSET", "a", 1, "b", 1], ["EVAL", script, 1, "k"]).plain()[1] == [0, 0]


def test_watching_many_keys(context):
    """In quadratic time this would outlast the connection's timeout."""
    context.require_capstan()
    for shards in (1, 4):
        server = context.server({"shards": shards})
        with server.connect() as client:
            for changes in (False, True):
                client.call("WATCH", *range(200000))
                if changes:
                    server.call("SET", 150000, 1)
                client.call("WATCH", 150000)
                assert b" watch=200000" in client.call("CLIENT", "INFO").value
                assert transact(client, ["SET", "k", 1]).is_null == changes
