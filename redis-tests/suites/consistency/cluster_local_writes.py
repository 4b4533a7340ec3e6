"""LOCAL writes: taken by the node that is asked, whoever else is there, and joined with all others' on every node.

Most tests add to counters, sets, hashes and lists to which others add as well; in the end there has to be exactly all
of it, on all nodes.
"""

import itertools
import time

from testbed.clients.blocked_clients import block, expect, wait_until_blocked
from testbed.clients.checked_calls import expect_no_errors
from testbed.cluster import APPLIED, CALM, DEADLINE_S, local, outcome, strong, wait_until_right
from testbed.harness import Skip, wait_for
from testbed.marks import quick
from testbed.nodes.availability import expect_unavailable
from testbed.nodes.lost_disks import lose_disk
from testbed.nodes.shard_state import identity_of, shards_as_seen, wait_until_placed, writers
from testbed.resp import Closed, encode, show
from testbed.workloads.additions import COUNT, LEVELS, OK, add, additions, wait_until_added, wait_until_all_answer

IO_THREADS = 2

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(directives=CALM)
        shared["cluster"].settle()
        shared["cluster"].wait_until_serves()


def calm_cluster(context):
    """For tests that harm no node. Each has keys of its own: what an earlier one wrote may still be on its way."""
    context.require_capstan()
    return shared["cluster"]


# -- what a client sees ----------------------------------------------------------------------------------------------


@quick
def test_a_write_is_seen_at_once_here_and_soon_everywhere(context):
    cluster = calm_cluster(context)
    for node in cluster.nodes:
        key = "seen:%s" % node
        with node.connect() as writer, node.connect() as reader:
            for number in range(COUNT):
                assert writer.call(*local("SET", key, number)).raw == OK
                reply = reader.call(*local("GET", key))
                assert reply.value == b"%d" % number, "%s answers %s after SET %d" % (node, show(reply), number)
        wait_until_all_answer(cluster, {("GET", key): b"%d" % (COUNT - 1)})


def test_the_level_of_the_connection(context):
    """Answers are those of the node's own replica."""
    cluster = calm_cluster(context)
    for node in cluster.nodes:
        key = "level:%s" % node
        with node.connect() as client:
            assert client.call("CONSISTENCY", "LOCAL").raw == OK
            answers = [reply.value for reply in client.pipeline(additions(key, node))]
            assert answers == [answer for number in range(1, COUNT + 1) for answer in (number, 1, 1, number)], answers
            assert client.call("GET", key + ":counter").value == b"%d" % COUNT
        wait_until_added(cluster, key, 1)


def test_a_transaction_is_one_record(context):
    """Wherever and at whatever level others read meanwhile, they see all of it or nothing."""
    cluster = calm_cluster(context)
    commands = [("MULTI",), ("INCR", "left"), ("INCR", "right"), ("EXEC",)]
    writers, readers = [node.connect() for node in cluster.nodes], [node.connect() for node in cluster.nodes]
    for client in writers:
        assert client.call("CONSISTENCY", "LOCAL").raw == OK
        client.send_raw(b"".join(encode(*command) for command in commands) * COUNT)

    def all_is_seen():
        pairs = []
        for client, level in itertools.product(readers, LEVELS):
            reply = client.call("CONSISTENCY", level, "MGET", "left", "right")
            pairs.append(reply.plain())
            assert not reply.is_error and pairs[-1][0] == pairs[-1][1], "half of it at %s: %s" % (level, show(reply))
        return all(left == b"%d" % (3 * COUNT) for left, _ in pairs)

    wait_for(all_is_seen, "all transactions are seen by all", 30.0, 0)
    for client in writers:
        for _ in range(COUNT):
            *_, done = [client.read() for _ in commands]
            assert len(done.value) == 2 and all(reply.kind == ":" for reply in done.value), show(done)
    for client in writers + readers:
        client.close()


def test_what_is_refused(context):
    """Nobody waits at LOCAL, not even where there is something to have."""
    cluster = calm_cluster(context)
    for node in cluster.nodes:
        key = "refused:%s" % node
        with node.connect() as client:
            assert client.call("RPUSH", key, "a").value == 1
            for command in (
                ("BLPOP", key, "0.1"),
                ("BRPOP", key, "0.1"),
                ("BLPOP", "nothing", "0.1"),
                ("BLMOVE", key, "nothing", "LEFT", "LEFT", "0.1"),
                ("BLMPOP", "0.1", "1", key, "LEFT"),
                ("BZPOPMIN", "nothing", "0.1"),
            ):
                reply = client.call(*local(*command))
                assert reply.is_error and b"unknown command" not in reply.value, "%s: %s" % (command, show(reply))
            assert client.call("LRANGE", key, "0", "-1").plain() == [b"a"]


def test_keys_expire_everywhere(context):
    """What has expired was there before, without a TTL: so it does not go unless the TTL comes."""
    cluster = calm_cluster(context)
    for node in cluster.nodes:
        first, second, long = ("%s:%s" % (name, node) for name in ("first", "second", "long"))
        with node.connect() as client:
            assert client.call(*local("MSET", first, "old", second, "old")).raw == OK
            wait_until_all_answer(cluster, {("MGET", first, second): [b"old", b"old"]})
            assert client.call(*local("SET", first, "v", "PX", "500")).raw == OK
            assert client.call(*local("PEXPIRE", second, "500")).value == 1
            assert client.call(*local("SET", long, "v", "EX", "1000")).raw == OK
            ends = client.call(*local("PEXPIRETIME", long)).value
        assert ends > 0, ends
        wait_until_all_answer(cluster, {("EXISTS", first, second): 0, ("GET", long): b"v", ("PEXPIRETIME", long): ends})


# -- beside STRONG commands ------------------------------------------------------------------------------------------


def expect_to_see_its_own_writes(node):
    """STRONG commands of a client there see its LOCAL writes: one by one, then pipelined."""
    key = "own:%s" % node
    with node.connect() as client:
        for number in range(1, COUNT + 1):
            assert client.call(*local("INCR", key)).kind == ":"
            reply = client.call("GET", key)
            assert reply.value == b"%d" % number, "%s reads %s after %d increments" % (node, show(reply), number)
        replies = client.pipeline([local("INCR", key), ("GET", key), local("INCR", key), ("INCR", key)] * COUNT)
    expect_no_errors(node, replies)
    seen = [int(reply.value) for reply in replies[1::2]]
    wanted = [COUNT + 3 * number + more for number in range(COUNT) for more in (1, 3)]
    assert seen == wanted, "%s, pipelined: %s" % (node, seen)


def test_a_client_sees_its_own_writes(context):
    cluster = calm_cluster(context)
    for node in cluster.nodes:
        expect_to_see_its_own_writes(node)


def test_a_write_builds_on_the_clients_strong_ones(context):
    """It comes after them also where the node's replica learns of them later than the client does."""
    cluster = calm_cluster(context)
    for node in cluster.nodes:
        key = "builds:%s" % node
        with node.connect() as client:
            for number in range(0, 10 * COUNT, 10):
                assert client.call("SET", key, number).raw == OK
                answers = [client.call(*local("INCR", key)).value, client.call("GET", key).value]
                assert answers == [number + 1, b"%d" % (number + 1)], "%s: %s after SET %d" % (node, answers, number)


def test_what_was_seen_is_never_missed_again(context):
    """STRONG reads through one node after the other, while all nodes count: none sees less than the one before."""
    cluster = calm_cluster(context)
    writers, readers = [node.connect() for node in cluster.nodes], [node.connect() for node in cluster.nodes]
    for client in writers:
        client.send_raw(encode(*local("INCR", "grows")) * 10 * COUNT)
    seen = [0]

    def all_is_seen():
        for client in readers:
            seen.append(int(client.call("GET", "grows").value or 0))
            assert seen[-1] >= seen[-2], "%d after %d" % (seen[-1], seen[-2])
        return seen[-1] == 30 * COUNT

    wait_for(all_is_seen, "all increments are seen", 30.0, 0)
    for node, client in zip(cluster.nodes, writers):
        expect_no_errors(node, [client.read() for _ in range(10 * COUNT)])
    for client in writers + readers:
        client.close()


def test_what_was_seen_outlives_the_leader(context):
    """Also when it was the leader's own write, and the leader is killed at once."""
    cluster = context.cluster()
    for number in range(20 if context.deep else 4):
        leader = cluster.wait_for_leader()
        key, writer = "k%d" % number, (leader, cluster.others(leader)[0])[number % 2]
        with cluster.others(leader)[1].connect() as reader:
            cluster.insist(writer, *local("SET", key, "v"))
            wait_for(lambda key=key: reader.call(*strong(1000, "GET", key)).value == b"v", "it is seen", 10.0, 0)
            leader.kill()
        for node in cluster.up():
            reply = cluster.insist(node, "GET", key)
            assert reply.value == b"v", "%s answers %s after %s was killed" % (node, show(reply), leader)
        leader.start()


def test_all_add_at_once(context):
    """At both levels, through all nodes, also to keys that were not there."""
    cluster = calm_cluster(context)
    for key in ("all:%d" % turn for turn in range(3)):
        clients = {(node, level): node.connect() for node in cluster.nodes for level in LEVELS}
        for (node, level), client in clients.items():
            assert client.call("CONSISTENCY", level).raw == OK
        for (node, level), client in clients.items():
            client.send_raw(b"".join(encode(*command) for command in additions(key, "%s %s" % (node, level))))
        for (node, _), client in clients.items():
            expect_no_errors(node, [client.read() for _ in additions(key, node)])
            client.close()
        wait_until_added(cluster, key, len(clients))


def test_a_push_wakes_who_waits_elsewhere(context):
    cluster = calm_cluster(context)
    for waiting, pushing in itertools.permutations(cluster.nodes, 2):
        key = "queue:%s:%s" % (waiting, pushing)
        wait_until_blocked(waiting, 0)
        (client,) = block([waiting], "BLPOP", key, "0")
        assert pushing.call(*local("RPUSH", key, "x")).value == 1
        expect(client, [key.encode(), b"x"])
        client.close()
        wait_until_all_answer(cluster, {("EXISTS", key): 0})


def test_a_transaction_fails_by_a_local_write(context):
    """To a key that it watches; not by the client's own one before that."""
    cluster = calm_cluster(context)
    for node, writer in itertools.product(cluster.nodes, cluster.nodes):
        key = "watched:%s:%s" % (node, writer)
        with node.connect() as client:
            assert client.call(*local("RPUSH", key, "first")).value == 1
            assert client.call("WATCH", key).raw == OK
            done = client.pipeline([("MULTI",), ("RPUSH", key, "second"), ("EXEC",)])[-1]
            assert done.plain() == [2], "nobody has changed it, and EXEC answers " + show(done)
            assert client.call("WATCH", key).raw == OK
            assert writer.call(*local("RPUSH", key, "changed")).kind == ":"
            wait_for(lambda key=key: cluster.nodes[0].call("LLEN", key).value == 3, "the leader has it")
            done = client.pipeline([("MULTI",), ("RPUSH", key, "never"), ("EXEC",)])[-1]
            assert done.is_null, "%s has changed it, and EXEC through %s answers %s" % (writer, node, show(done))
            assert client.call("LLEN", key).value == 3


# -- nodes that are cut off ------------------------------------------------------------------------------------------


def add_apart(context, choose):
    """Cuts off the nodes that choose(cluster, leader) names. All nodes write on; healed, all have all, with no help."""
    cluster = context.cluster(directives=CALM)
    cluster.wait_until_serves()
    add(cluster.nodes[0], "old", "before", "STRONG")
    wait_until_added(cluster, "old", 1)
    alone = choose(cluster, cluster.wait_for_leader())
    rest = cluster.others(*alone)
    cluster.isolate(*alone)
    for node in cluster.nodes:
        add(node, "old", node)
    expect_unavailable(alone[0])
    for node in cluster.nodes:
        add(node, "new", node)
    for node in alone:
        reply = node.call(*local("MGET", "old:counter", "new:counter"))
        assert reply.plain() == [b"%d" % (2 * COUNT), b"%d" % COUNT], "%s, alone, answers %s" % (node, show(reply))
    if rest:
        leader = cluster.wait_for_leader(among=rest)
        for key in ("old", "new"):
            add(leader, key, "meanwhile", "STRONG")
    cluster.heal()
    times = len(cluster.nodes) + (1 if rest else 0)
    wait_until_added(cluster, "new", times)
    wait_until_added(cluster, "old", times + 1)


def test_the_leader_is_cut_off(context):
    add_apart(context, lambda cluster, leader: [leader])


def test_a_follower_is_cut_off(context):
    context.require_deep()
    add_apart(context, lambda cluster, leader: cluster.others(leader)[:1])


def test_all_are_cut_off(context):
    add_apart(context, lambda cluster, leader: cluster.nodes)


def test_concurrent_changes_are_joined(context):
    """What was added survives a later removal by a node that did not know of it. Of two SETs the later one wins."""
    cluster = context.cluster(directives=CALM)
    cluster.wait_until_serves()
    first, second, third = cluster.nodes
    for command in (("SADD", "set", "old"), ("HSET", "hash", "f", "old"), ("MSET", "string", "old", "gone", "old")):
        cluster.insist(first, *command)
    wait_until_all_answer(
        cluster, {("SCARD", "set"): 1, ("HGET", "hash", "f"): b"old", ("MGET", "string", "gone"): [b"old", b"old"]}
    )
    cluster.isolate(*cluster.nodes)
    for node, commands in (
        (first, [("SADD", "set", "new"), ("HSET", "hash", "f", "new"), ("MSET", "string", "new", "a", "early")]),
        (second, [("SET", "b", "early")]),
        (third, [("DEL", "set", "string", "gone"), ("HDEL", "hash", "f")]),
        (second, [("SET", "a", "late")]),
        (first, [("SET", "b", "late")]),
    ):
        with node.connect() as client:
            expect_no_errors(node, client.pipeline([local(*command) for command in commands]))
        written = time.time()
        wait_for(lambda written=written: time.time() > written + 0.005, "the next ones get a later stamp")
    cluster.heal()
    wanted = {("SMEMBERS", "set"): [b"new"], ("HGETALL", "hash"): [b"f", b"new"]}
    wanted[("MGET", "string", "gone", "a", "b")] = [b"new", None, b"late", b"late"]
    wait_until_all_answer(cluster, wanted)


def test_lists_take_insertions(context):
    cluster = calm_cluster(context)
    with cluster.nodes[0].connect() as client:
        for command in (("RPUSH", "letters", "a", "c"), ("LINSERT", "letters", "BEFORE", "c", "b")):
            assert not client.call(*local(*command)).is_error
        assert client.call(*local("LRANGE", "letters", "0", "-1")).plain() == [b"a", b"b", b"c"]


def test_what_meets_in_one_key(context):
    """Values of two types, a TTL and a removal, lists that two nodes have begun."""
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    cluster.insist(leader, "MSET", "mortal", "v")
    cluster.insist(leader, "RPUSH", "source", "2", "1")
    wait_until_all_answer(cluster, {("GET", "mortal"): b"v", ("LLEN", "source"): 2})
    alone = cluster.others(leader)[0]
    cluster.isolate(alone)
    commands = [("SET", "hash", "early"), ("HSET", "text", "f", "early"), ("EXPIRE", "mortal", "1000")]
    commands += [("SORT", "source", "STORE", "sorted"), ("COPY", "source", "copy")]
    with alone.connect() as client:
        expect_no_errors(alone, client.pipeline([local(*command) for command in commands]))
    written = time.time()
    wait_for(lambda: time.time() > written + 0.005, "the next ones get a later stamp")
    leader = cluster.wait_for_leader(among=cluster.others(alone))
    for command in (("HSET", "hash", "f", "late"), ("SET", "text", "late"), ("DEL", "mortal")):
        cluster.insist(leader, *command)
    for key in ("sorted", "copy"):
        cluster.insist(leader, "RPUSH", key, "3")
    cluster.heal()
    wanted = {("LLEN", "sorted"): 3, ("LLEN", "copy"): 3, ("GET", "text"): b"late", ("EXISTS", "mortal"): 0}
    wanted[("HGETALL", "hash")] = [b"f", b"late"]
    wait_until_all_answer(cluster, wanted)
    with cluster.wait_for_leader().connect() as client:
        assert client.call("HSET", "mortal", "f", "v").value == 1
        assert client.call("TTL", "mortal").value == -1, "it inherits what another life was given"
        assert client.call("RENAME", "text", "renamed").raw == OK
        assert client.call("GET", "renamed").value == b"late"
        fields = ["f%d" % number for number in range(3000)]
        assert client.call("HSET", "hash", *itertools.chain(*((field, "v") for field in fields))).value == len(fields)
        assert len(client.call("HGETALL", "hash").value) == 2 * len(fields) + 2


def test_wait_counts_who_has_a_write(context):
    cluster = context.cluster(directives=CALM)
    away = cluster.others(cluster.wait_for_leader())[0]
    cluster.wait_until_serves()
    for node in cluster.nodes:
        with node.connect() as client:
            assert client.call(*local("SET", "k", node.name)).raw == OK
            assert client.call("WAIT", "2", "10000").value == 2
    cluster.isolate(away)
    for node in cluster.others(away):
        with node.connect() as client:
            assert client.call(*local("SET", "k", node.name)).raw == OK
            counts = [client.call("WAIT", *words).value for words in (("1", "10000"), ("2", "200"))]
            assert counts == [1, 1], "%s counts %s" % (node, counts)
    with away.connect() as client:
        assert client.call(*local("SET", "k", "alone")).raw == OK
        reply = client.call("WAIT", "1", "200")
        assert reply.value == 0, show(reply)
        client.send("WAIT", "2", "20000")
        cluster.heal()
        assert client.read().value == 2, "as soon as they have it"


# -- processes that end and come back --------------------------------------------------------------------------------


def expect_kept(cluster, node, times):
    """It is back, and has what so many add() have added by then."""
    cluster.insist(node, *local("SET", "back", node.name))
    value = cluster.insist(node, *local("GET", "k:counter")).value
    assert value == b"%d" % (times * COUNT), "%s has %s of %d × %d" % (node, value, times, COUNT)


def test_the_writer_is_killed(context):
    """Right after it has answered, when no other node has heard of it. Then it writes on, and is killed again."""
    cluster = context.cluster()
    cluster.wait_until_serves()
    for times, node in zip(itertools.count(0, 3), cluster.nodes):
        cluster.isolate(node)
        add(node, "k", "%s, alone" % node)
        node.kill()
        cluster.heal()
        node.start()
        expect_kept(cluster, node, times + 1)
        add(node, "k", "%s, back" % node)
        node.crash()
        expect_kept(cluster, node, times + 2)
        add(node, "k", "%s, back again" % node)
        wait_until_added(cluster, "k", times + 3)


def test_the_writer_is_killed_while_it_is_cut_off(context):
    """It needs nobody to come back."""
    cluster = context.cluster()
    cluster.wait_until_serves()
    node = cluster.others(cluster.wait_for_leader())[0]
    cluster.isolate(node)
    add(node, "k", "before")
    node.crash()
    expect_kept(cluster, node, 1)
    add(node, "k", "after")
    cluster.heal()
    wait_until_added(cluster, "k", 2)


def test_the_writer_is_killed_in_the_midst(context):
    """What it has not answered is there or not, on all nodes alike; nothing that it writes later is taken for it."""
    cluster = context.cluster()
    cluster.wait_until_serves()
    node, acknowledged = cluster.nodes[0], []
    for life in range(3):
        cluster.insist(node, *local("SET", "back", life))
        keys = [b"%d:%d" % (life, number) for number in range(5000)]
        with node.connect() as client:
            client.send_raw(b"".join(encode(*local("SET", key, key)) for key in keys))
            try:
                for key in keys:
                    assert client.read().raw == OK
                    acknowledged.append(key)
                    if key is keys[0]:
                        node.kill()
            except (OSError, Closed):
                pass
        node.start()
    cluster.wait_converged()
    found = cluster.contents(node, local)
    lost = [key for key in acknowledged if found.get(key) != key]
    assert not lost, "%d of %d are lost: %s" % (len(lost), len(acknowledged), lost[:5])


def test_a_replica_that_was_down_for_long(context):
    """What it lacks was cut by all others, and it has writes of its own that no other node knows."""
    cluster = context.cluster(directives={"shards": 64, "journal-limit": "64mb"})  # as in cluster_rebuild
    cluster.insist(cluster.nodes[0], "SET", "{k}", "")  # by now its shard has a leader
    cluster.wait_until_serves()
    node, other = cluster.others(cluster.leader_of("{k}"))
    add(node, "{k}", "spread")
    wait_until_added(cluster, "{k}", 1)
    cluster.isolate(node)
    add(node, "{k}", "kept")
    node.kill()
    cluster.heal()
    add(other, "{k}", "meanwhile")
    with other.connect() as client:
        for _ in range(40):  # 160 MB, half of it at each level
            names = ["{k}%d" % number for number in range(20)]
            commands = [("CONSISTENCY", level, "SET", name, "x" * 100_000) for name in names for level in LEVELS]
            while commands:  # leadership may move meanwhile
                replies = client.pipeline(commands)
                commands = [command for command, reply in zip(commands, replies) if outcome(reply) != APPLIED]
    node.start()
    wait_until_added(cluster, "{k}", 3, 60.0)
    cluster.wait_converged(60.0)
    assert "rebuilt, " in node.log(), "the others had kept all that it lacked: too little was written"


def test_a_large_value_on_a_slow_network(context):
    """It takes far longer on its way than nodes take to ask for what they lack."""
    cluster = context.cluster(directives={"stall-timeout": "20000"}, needs=["rate"], start=False)
    if not cluster.network.can("rate"):
        raise Skip("the network cannot be slow here")
    cluster.start()
    node = cluster.settle()
    cluster.wait_until_serves()
    add(node, "small", "first")
    wait_until_added(cluster, "small", 1)
    connections = [each.log().count("cluster: connected to") for each in cluster.nodes]
    cluster.rate(200)
    assert node.call(*local("SET", "large", "x" * 60_000_000)).raw == OK
    wait_until_all_answer(cluster, {("STRLEN", "large"): 60_000_000}, 60.0)
    cluster.rate(0)
    assert connections == [each.log().count("cluster: connected to") for each in cluster.nodes], "links broke"
    cluster.wait_converged(60.0)


# -- writers ---------------------------------------------------------------------------------------------------------


def wait_until_listed(cluster, identity, name, records, retired, timeout=DEADLINE_S):
    """Until every node says of the writer that this node writes under it, and that it has at least so many records."""

    def is_right(entry):
        return entry and (entry[b"node"], entry[b"retired"]) == (name, retired) and entry[b"records"] >= records

    def complaints():
        listed = [(node, writers(node).get(identity)) for node in cluster.nodes]
        return ["%s has %s" % (node, entry) for node, entry in listed if not is_right(entry)]

    what = "all nodes have writer %s at node %r, %d records, retired %d" % (identity.decode(), name, records, retired)
    wait_until_right(complaints, what, timeout)


def test_a_flush_across_shards_follows_other_connections(context):
    """The links are slow, so that the leaders still lack some of the writes when the flush arrives."""
    cluster = context.cluster(3, {**CALM, "shards": 2, "strong-timeout": 60_000}, needs=["rate"], start=False)
    if not cluster.network.can("rate"):
        raise Skip("the network cannot be slow here")
    cluster.start().settle()
    cluster.wait_until_serves()
    cluster.rate(100)
    for node, tag in itertools.product(cluster.nodes, ("{a}", "{b}")):  # a tag of each shard
        with node.connect() as writer, node.connect() as other:
            replies = writer.pipeline([local("SET", tag + str(number), b"v" * 50_000) for number in range(40)])
            assert {reply.raw for reply in replies} == {OK}
            assert other.call("CONSISTENCY", "STRONG", "FLUSHALL").raw == OK
            assert writer.call("CONSISTENCY", "STRONG", "DBSIZE").value == 0


def test_writers_are_listed(context):
    cluster = calm_cluster(context)
    for node in cluster.nodes:
        assert node.call(*local("INCR", "listed")).kind == ":"
        identity = identity_of(node)
        records = writers(node)[identity][b"records"]
        assert records > 0, records
        wait_until_listed(cluster, identity, node.name.encode(), records, 0)
    assert len(writers(cluster.nodes[0])) == len(cluster.nodes)
    with cluster.nodes[0].connect(protocol=3) as client:
        fields = client.call("CAPSTAN", "SHARD", "0").value
        entries = fields[[field.value for field in fields].index(b"writers") + 1]
        assert [entry.kind for entry in entries.value] == ["%"] * len(cluster.nodes), show(entries)


def test_a_writer_that_lost_its_disk_is_retired(context):
    """By the others, once they have all that there is of it; the node goes on as another writer."""
    cluster = context.cluster()
    cluster.wait_until_serves()
    node = cluster.others(cluster.wait_for_leader())[0]
    add(node, "k", "first life")
    wait_until_added(cluster, "k", 1)
    old = identity_of(node)
    records = writers(node)[old][b"records"]
    wait_until_listed(cluster, old, node.name.encode(), records, 0)
    lose_disk(node)
    node.start()
    wait_until_listed(cluster, old, b"", records, 1, 60.0)
    wait_until_added(cluster, "k", 1)
    cluster.insist(node, *local("SET", "back", "1"))
    add(node, "k", "second life")
    wait_until_added(cluster, "k", 2)
    assert identity_of(node) != old


# -- nodes without a replica -----------------------------------------------------------------------------------------


def test_nodes_without_a_replica(context):
    """They pass on what they cannot take, and a client does not notice."""
    cluster = context.cluster(5, CALM, replicas=3)
    for node in cluster.nodes:
        wait_until_placed(node)
    cluster.wait_until_serves()
    ((_, holders),) = shards_as_seen(cluster.nodes[0]).values()
    assert len(holders) == 3, holders
    for node in cluster.nodes:
        expect_to_see_its_own_writes(node)
        add(node, "k", node)
    wait_until_added(cluster, "k", len(cluster.nodes))


def test_a_replica_without_data_is_not_asked(context):
    """By a node that has none itself, as long as another one answers."""
    cluster = context.cluster(4, CALM, replicas=3)
    for node in cluster.nodes:
        wait_until_placed(node)
    cluster.wait_until_serves()
    names = {node.name: node for node in cluster.nodes}
    ((_, holders),) = shards_as_seen(cluster.nodes[0]).values()
    (asked,) = [node for name, node in names.items() if name.encode() not in holders]
    fields = asked.call("CAPSTAN", "SHARDS").plain()[0]
    in_order = fields[fields.index(b"replicas") + 1]
    empty, down, whole = [names[name.decode()] for name in in_order]
    assert whole.call(*local("SET", "k", "v")).raw == OK
    wait_until_all_answer(cluster, {("GET", "k"): b"v"})
    down.kill()
    lose_disk(empty)
    empty.start()
    wait_for(lambda: outcome(empty.call(*local("GET", "k"))) != APPLIED or empty.is_catching_up(),
             "%s has nothing" % empty)  # once it is connected, it forwards the read
    for _ in range(20):
        reply = asked.call(*local("GET", "k"))
        assert reply.value == b"v", show(reply)
