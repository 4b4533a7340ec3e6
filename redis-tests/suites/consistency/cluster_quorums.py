"""EVENTUAL on real clusters: quorum reads and writes, W and R at every level, read repair, and choosing a level."""

import itertools

from testbed.clients.command_text import eventually, expect, transaction
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import counter
from testbed.nodes.availability import NEVER, NOT_TAKEN
from testbed.nodes.lost_disks import lose_disk
from testbed.resp import show

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(5, {"shards": 2, "io-threads": 2, **CALM}, replicas=3)
        shared["cluster"].wait_until_serves()


def healthy(context):
    """Five nodes with three replicas, so every key has coordinators with and without a replica."""
    context.require_capstan()
    return shared["cluster"]


def lone_survivor(context, directives=()):
    cluster = context.cluster(directives=directives)
    survivor = cluster.nodes[0]
    expect(survivor, "CONSISTENCY STRONG W ALL SET before 1", b"OK")
    for node in cluster.others(survivor):
        node.kill()
    wait_for(lambda: len(survivor.unconnected_peers()) == 2, "the links are down", DEADLINE_S)
    return cluster, survivor


@quick
def test_every_type_through_every_node(context):
    cluster = healthy(context)
    steps = [
        ("SET {} v", "GET {}", b"v"),
        ("INCRBY {} 7", "GET {}", b"7"),
        ("HSET {} f v g w", "HGET {} g", b"w"),
        ("SADD {} a", "SMEMBERS {}", [b"a"]),
        ("ZADD {} 2 b 1 a", "ZRANGE {} 0 -1", [b"a", b"b"]),
        ("RPUSH {} 2 1", "SORT_RO {}", [b"1", b"2"]),
        ("SETBIT {} 9 1", "BITCOUNT {}", 1),
        ("PFADD {} a b", "PFCOUNT {}", 2),
        ("SET {} v EXAT 4102444800", "EXPIRETIME {}", 4102444800),
    ]
    for writer, reader in itertools.permutations(cluster.nodes, 2):
        for number, (write, read, wanted) in enumerate(steps):
            key = "type:%s:%s:%d" % (writer, reader, number)
            assert not writer.call("CONSISTENCY", "EVENTUAL", *write.format(key).split()).is_error
            expect(reader, "CONSISTENCY EVENTUAL " + read.format(key), wanted)
            expect(reader, "CONSISTENCY EVENTUAL KEYS " + key, [key.encode()])
            expect(reader, "CONSISTENCY EVENTUAL DEL " + key, 1)
            expect(writer, "CONSISTENCY EVENTUAL EXISTS " + key, 0)


def test_overlapping_quorums_see_every_acknowledged_write(context):
    clients = [node.connect() for node in healthy(context).nodes]
    pairs = [
        ("EVENTUAL", "EVENTUAL"),
        ("EVENTUAL W 1", "EVENTUAL R ALL"),
        ("EVENTUAL W ALL", "LOCAL"),
        ("LOCAL W 2", "LOCAL R 2"),
        ("STRONG", "EVENTUAL"),
        ("STRONG W ALL", "LOCAL"),
        ("LOCAL", "STRONG R ALL"),
        ("EVENTUAL W LOCAL_QUORUM", "EVENTUAL R EACH_QUORUM"),
        ("EVENTUAL", "LOCAL MAXAGE 0"),
    ]
    for number, (write, read) in enumerate(pairs * 20):
        writer, reader = context.random.sample(clients, 2)
        expect(writer, "CONSISTENCY %s SET overlap:%d v" % (write, number), b"OK")
        expect(reader, "CONSISTENCY %s GET overlap:%d" % (read, number), b"v")


def test_a_pipeline_keeps_its_order_across_levels(context):
    for node in healthy(context).nodes:
        levels = [context.random.choice(["STRONG", "EVENTUAL", "EVENTUAL", "LOCAL"]) for _ in range(60)]
        commands, wanted = [], []
        for number, level in enumerate(levels, 1):
            commands += [("INCR", node.name, "CONSISTENCY", level), ("GET", node.name, "CONSISTENCY", "EVENTUAL")]
            wanted += [number, b"%d" % number]
        with node.connect() as client:
            assert [reply.plain() for reply in client.pipeline(commands)] == wanted


def test_transactions_and_watch_through_every_node(context):
    cluster = healthy(context)
    for node in cluster.nodes:
        key, other = "{tx}%s" % node, cluster.others(node)[0]
        with node.connect() as client:
            expect(client, "CONSISTENCY EVENTUAL", b"OK")
            assert transaction(client, ["SET %s 1" % key, "INCR " + key, "PING"]).plain() == [b"OK", 2, b"PONG"]
            expect(other, "CONSISTENCY EVENTUAL GET " + key, b"2")
            expect(client, "WATCH " + key, b"OK")
            expect(other, "CONSISTENCY EVENTUAL INCR " + key, 3)
            assert transaction(client, ["INCR " + key]).is_null
            reply = transaction(client, ["INCR " + key, "CLIENT SETNAME ran"], "EXEC CONSISTENCY EVENTUAL W 4")
            assert reply.raw.startswith(b"-EXECABORT Transaction discarded because of: NOREPLICAS"), show(reply)
            expect(client, "CLIENT GETNAME", None)
            expect(client, "GET " + key, b"3")


def test_the_trailing_form_works_on_every_command_of_fixed_arity(context):
    with healthy(context).nodes[0].connect() as client:
        checked = 0
        for name, arity, flags, *_ in client.call("COMMAND").plain():
            if arity > 0 and (b"readonly" in flags or b"write" in flags):
                reply = client.call(name, *["1"] * (arity - 1), "CONSISTENCY", "LOCAL")
                assert b"wrong number of arguments" not in reply.raw, name
                checked += 1
        assert checked > 60


def test_tokens_sessions_and_waits_cover_weak_writes(context):
    cluster = healthy(context)
    for writer, reader in itertools.permutations(cluster.nodes, 2):
        key = "waits:%s:%s" % (writer, reader)
        with writer.connect() as client:
            expect(client, "CONSISTENCY EVENTUAL W 1 INCR " + key, 1)
            expect(client, "CONSISTENCY EVENTUAL R 1 SESSION GET " + key, b"1")
            token = client.call("CONSISTENCY", "TOKEN").value.decode()
            expect(reader, "CONSISTENCY EVENTUAL R 1 AFTER %s GET %s" % (token, key), b"1")
            expect(client, "CONSISTENCY EVENTUAL W 1 INCR " + key, 2)
            expect(client, "WAITSETTLED 0", 1)
            expect(reader, "CONSISTENCY STRONG GET " + key, b"2")
            expect(client, "CONSISTENCY EVENTUAL INCR " + key, 3)
            expect(client, "WAIT 2 0", 2)


def test_differing_resolve_policies_are_reported(context):
    first, second = healthy(context).nodes[:2]
    for policy, wanted in (("cart:* union", first.name), ("", "")):
        assert first.call("CONFIG", "SET", "resolve", policy).plain() == b"OK"
        wait_for(lambda: info(second, "cluster")["cluster_resolve_policy_mismatch"] == wanted, "it is reported")
    assert "resolve policies of %s differ" % first in second.log()


def test_options_are_honest_with_one_node_down(context):
    cluster = context.cluster(directives={"appendfsync": "always"})
    leader = cluster.settle()
    follower, dead = cluster.others(leader)
    expect(follower, "CONSISTENCY STRONG W 2 INCR k", 1)
    expect(follower, "CONSISTENCY STRONG W ALL INCR k", 2)
    expect(follower, "CONSISTENCY EVENTUAL R 4 GET k", "-NOREPLICAS 3 of 4")
    dead.pause()
    with follower.connect() as client:
        reply = transaction(client, ["SET slow v", "CLIENT SETNAME ran"], "EXEC CONSISTENCY EVENTUAL W ALL TIMEOUT 300")
        assert reply.raw.startswith(b"-UNCERTAIN") and b"the write is kept" in reply.raw, show(reply)
        expect(client, "CLIENT GETNAME", b"ran")
    expect(follower, "CONSISTENCY EVENTUAL R ALL TIMEOUT 300 GET slow", "-NOREPLICAS")
    dead.kill()
    wait_for(lambda: leader.unconnected_peers() and follower.unconnected_peers(), "the links are down", DEADLINE_S)
    for node, level in itertools.product((leader, follower), ("STRONG", "EVENTUAL", "LOCAL")):
        expect(node, "CONSISTENCY %s W 2 SET %s v" % (level, level), b"OK")
        expect(node, "CONSISTENCY %s R 2 GET %s" % (level, level), b"v")
        expect(node, "CONSISTENCY %s W ALL TIMEOUT %d SET all v" % (level, NEVER), "-NOREPLICAS")
        expect(node, "CONSISTENCY %s R ALL TIMEOUT %d GET k" % (level, NEVER), "-NOREPLICAS 2 of 3")


def test_a_lone_node_fails_quorums_at_once_and_serves_the_rest(context):
    cluster, node = lone_survivor(context)
    with node.connect() as client:
        expect(client, "CONSISTENCY LOCAL W ALL TIMEOUT %d SET k v" % NEVER, NOT_TAKEN % (1, 3))
        expect(client, "CONSISTENCY EVENTUAL TIMEOUT %d SET k w" % NEVER, NOT_TAKEN % (1, 2))
        expect(client, "CONSISTENCY EVENTUAL TIMEOUT %d GET k" % NEVER, "-NOREPLICAS 1 of 2 replicas can answer")
        assert counter(node, "quorum_failures") == 3
        expect(client, "CONFIG SET eventual-write-quorum 0", "-ERR")
        expect(client, "CONFIG SET eventual-write-quorum 1 eventual-read-quorum 1", b"OK")
        expect(client, "CONSISTENCY EVENTUAL SET k x", b"OK")
        expect(client, "CONSISTENCY EVENTUAL GET k", b"x")
        expect(client, "WAITSETTLED 100", 0)
        cluster.start()
        expect(client, "WAITSETTLED 0", 1)
    cluster.wait_converged()
    expect(cluster.nodes[2], "CONSISTENCY LOCAL GET k", b"x")


def test_a_transaction_runs_at_the_strongest_level_of_its_commands(context):
    _, node = lone_survivor(context)
    assert node.call("CONFIG", "SET", "strong-timeout", 200, "consistency", "weak:* local").plain() == b"OK"
    strong = (b"-CLUSTERDOWN", b"-UNCERTAIN", b"-TRYAGAIN")
    with node.connect() as client:
        for lines, last, wanted in (
            (["CONSISTENCY LOCAL SADD s a", "HGET h f CONSISTENCY LOCAL", "PING"], "EXEC", b"*3"),
            (["SET weak:a 1", "SET b 1 CONSISTENCY EVENTUAL W 1"], "EXEC", b"*2"),
            (["SET a 1"], "CONSISTENCY LOCAL EXEC", b"*1"),
            (["SET a 1 CONSISTENCY LOCAL", "SET b 1 CONSISTENCY EVENTUAL"], "EXEC", b"-NOREPLICAS 1 of 2"),
            (["SET a 1 CONSISTENCY LOCAL W 3", "SET b 1 CONSISTENCY EVENTUAL"], "EXEC", b"-NOREPLICAS 1 of 3"),
            (["SET a 1 CONSISTENCY LOCAL", "SET b 1"], "EXEC", strong),
            (["SET a 1 CONSISTENCY STRONG"], "EXEC CONSISTENCY LOCAL", strong),
        ):
            reply = transaction(client, lines, last)
            assert reply.raw.startswith(wanted), (lines, last, show(reply))
        for level, key, wanted in (("LOCAL", "a", b"*1"), ("STRONG", "weak:a", strong)):
            reply = client.pipeline([("CONSISTENCY", level, "MULTI"), ("INCR", key), ("EXEC",)])[-1]
            assert reply.raw.startswith(wanted), (level, show(reply))
        context_token = client.call("SIBLINGS", "a", "CONSISTENCY", "LOCAL").plain()[0].decode()
        expect(client, "RESOLVE a CONTEXT %s 5 CONSISTENCY LOCAL" % context_token, b"OK")
        expect(client, "WATCH weak:a", b"OK")
        assert transaction(client, ["INCR weak:a"]).raw.startswith(strong)


def availability(context, size):
    cluster = context.cluster(size)
    minority, majority = cluster.nodes[:size // 2], cluster.nodes[size // 2:]
    expect(majority[0], "CONSISTENCY STRONG W ALL MSET doomed:a 1 doomed:b 1", b"OK")
    cluster.partition(minority, majority)
    cluster.wait_until_serves(*majority)
    for node in majority:
        expect(node, "CONSISTENCY EVENTUAL SADD members quorum:%s" % node, 1)
        expect(majority[0], "CONSISTENCY EVENTUAL SISMEMBER members quorum:%s" % node, 1)
    kept = 0
    for node in minority:
        assert node.call("CONSISTENCY", "STRONG", "TIMEOUT", 200, "GET", "doomed:a").is_error
        reply = node.call("CONSISTENCY", "EVENTUAL", "TIMEOUT", 200, "SADD", "members", "quorum:%s" % node)
        assert reply.raw.startswith((b"-NOREPLICAS", b"-UNCERTAIN")), show(reply)
        kept += reply.raw.startswith(b"-UNCERTAIN")  # until the links are known to be down
        expect(node, "CONSISTENCY EVENTUAL TIMEOUT 200 SCARD members", "-NOREPLICAS")
    for node, level in itertools.product(cluster.nodes, ("EVENTUAL W 1 R 1", "LOCAL")):
        expect(node, "CONSISTENCY %s SADD members %s:%s" % (level, level[0], node), 1)
        expect(node, "CONSISTENCY %s SISMEMBER members %s:%s" % (level, level[0], node), 1)
    expect(minority[0], "CONSISTENCY EVENTUAL W %d DEL doomed:a" % len(minority), 1)
    expect(majority[0], "CONSISTENCY EVENTUAL DEL doomed:b", 1)
    cluster.heal()
    for node in cluster.nodes:
        eventually(node, "CONSISTENCY LOCAL SCARD members", 2 * size + len(majority) + kept)
        eventually(node, "CONSISTENCY LOCAL EXISTS doomed:a doomed:b", 0)
    cluster.wait_until_serves()


def test_the_availability_table_on_three_nodes(context):
    availability(context, 3)


def test_the_availability_table_on_five_nodes(context):
    availability(context, 5)


def test_a_read_repairs_replicas_without_a_leader(context):
    """Two of five replicas elect nobody, so only read repair can bring the stale one its Raft entries."""
    cluster = context.cluster(5)
    fresh = cluster.settle()
    stale_reader, stale_peer, *rest = cluster.others(fresh)
    expect(fresh, "CONSISTENCY STRONG W ALL HSET h old 1", 1)
    stale_reader.terminate()
    stale_peer.terminate()
    cluster.insist(fresh, "HSET", "h", "strong", 2)
    eventually(fresh, "CONSISTENCY LOCAL HLEN h", 2)
    expect(fresh, "CONSISTENCY LOCAL HSET h weak 3", 1)
    for node in rest:
        node.kill()
    wait_for(lambda: fresh.role() != "master", "the leader steps down", DEADLINE_S)
    for stale, coordinator in ((stale_reader, stale_reader), (stale_peer, fresh)):
        links = [(node, "connected to %s" % other) for node, other in itertools.permutations((fresh, stale))]
        before = sum(node.log().count(line) for node, line in links)
        stale.start()
        wait_for(lambda: sum(node.log().count(line) for node, line in links) >= before + 2, "they connect", DEADLINE_S)
        assert stale.call(*local("HEXISTS", "h", "strong")).plain() == 0
        eventually(coordinator, "CONSISTENCY EVENTUAL R 2 HMGET h old strong weak", [b"1", b"2", b"3"])
        eventually(stale, "CONSISTENCY LOCAL HLEN h", 3)
        assert counter(coordinator, "read_repairs") >= 1
        stale.kill()


def test_a_replica_that_lost_a_write_counts_towards_no_read_quorum(context):
    cluster = context.cluster()
    holder, loser, ignorant = cluster.nodes
    expect(holder, "CONSISTENCY STRONG W ALL SET k old", b"OK")
    ignorant.terminate()
    expect(holder, "CONSISTENCY EVENTUAL SET k new", b"OK")
    holder.terminate()
    lose_disk(loser)
    ignorant.start()
    loser.start()
    wait_for(lambda: counter(loser, "recovering_shards") == 1, "the new disk joins", DEADLINE_S)
    loser.restart()
    for node in (loser, ignorant):
        assert node.call("CONSISTENCY", "EVENTUAL", "TIMEOUT", 2000, "GET", "k").is_error
    holder.start()
    wait_for(lambda: counter(loser, "recovering_shards") == 0, "it catches up", DEADLINE_S)
    holder.kill()
    expect(ignorant, "CONSISTENCY EVENTUAL GET k", b"new")
