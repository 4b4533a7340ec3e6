"""Three or five real processes: any of them takes any command, and STRONG stays STRONG whatever happens to some.

Every test of a fault has a cluster of its own. What tests wait for are conditions, however long the nodes may take.
"""

import os
import signal
import socket
import time

from testbed.cluster import APPLIED, CALM, REFUSED, UNKNOWN, error_word, local, outcome, strong, wait_until_right
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import statistic
from testbed.nodes.availability import expect_unavailable
from testbed.resp import encode, show
from testbed.workloads.cluster_load import Book, Readers, fill
from compare.cases import DIRECTIVES, all_cases, read_differences
from compare.engine import Comparison

IO_THREADS = 2

# What is about keys, not about one process.
KEYSPACE_CASES = """
    bitfield bits blocking expire geo hashes hyperloglog keys lists scan set sets sort sorted_set_algebra
    sorted_set_ranges sorted_sets strings transactions
""".split()

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(directives=CALM)
        shared["cluster"].settle()
        context.note("cluster: nodes are on %s" % shared["cluster"].network.kind)


def empty_cluster(context):
    """For tests that harm no node."""
    context.require_capstan()
    cluster = shared["cluster"]
    cluster.insist(cluster.nodes[0], "FLUSHALL")
    return cluster


def expect(client, raw, *command):
    reply = client.call(*command)
    assert reply.raw == raw, "%s answered %s" % (str(command)[:100], show(reply))


# -- a cluster forms, and knows itself -------------------------------------------------------------------------------


@quick
def test_forms_when_all_are_there(context):
    cluster = context.cluster(start=False)
    for node in cluster.nodes[:-1]:
        node.start()  # answers PING
        reply = node.call(*strong(300, "SET", "early", "x"))
        assert error_word(reply) == "CLUSTERDOWN", show(reply)
        for command in (["INFO"], ["ROLE"], ["CLUSTER", "INFO"], ["CONFIG", "GET", "port"], ["COMMAND", "COUNT"]):
            reply = node.call(*command)
            assert not reply.is_error, "without a quorum %s answers %s" % (command, show(reply))
    cluster.nodes[-1].start()
    cluster.wait_for_leader()
    cluster.wait_until_serves()
    assert cluster.insist(cluster.nodes[0], "GET", "early").value is None, "a refused write is there"
    wait_for(lambda: sum(node.role() == "master" for node in cluster.nodes) == 1, "one node is the master")


def view(cluster, node):
    """What is missing in a node's replies about the cluster."""
    leader = cluster.wait_for_leader()
    identities = {each: each.call("CLUSTER", "MYID").value.decode() for each in cluster.nodes}
    assert len(set(identities.values())) == len(cluster.nodes) and all(len(i) == 40 for i in identities.values())
    for wrong in view_of_nodes(cluster, node, leader, identities):
        yield "CLUSTER NODES " + wrong
    places = {each: [each.host.encode(), each.port, identities[each].encode()] for each in cluster.nodes}
    slots = node.call("CLUSTER", "SLOTS").plain()
    if len(slots) != 1 or slots[0][:2] != [0, 16383] or slots[0][2][:3] != places[leader]:
        yield "CLUSTER SLOTS %s" % slots
    elif sorted(entry[:3] for entry in slots[0][2:]) != sorted(places.values()):
        yield "CLUSTER SLOTS names other nodes: %s" % slots
    yield from view_of_shards(cluster, node, leader, identities)
    told = dict(line.split(":") for line in node.call("CLUSTER", "INFO").value.decode().split())
    wanted = {"cluster_state": "ok", "cluster_slots_assigned": "16384", "cluster_slots_ok": "16384"}
    for name, value in {**wanted, "cluster_known_nodes": str(len(cluster.nodes)), "cluster_size": "1"}.items():
        if told.get(name) != value:
            yield "CLUSTER INFO %s:%s, not %s" % (name, told.get(name), value)


def view_of_nodes(cluster, node, leader, identities):
    lines = [line.split() for line in node.call("CLUSTER", "NODES").value.decode().splitlines()]
    found = {words[0]: words[1:] for words in lines}
    if set(found) != set(identities.values()) or len(lines) != len(cluster.nodes):
        yield "names %s" % sorted(found)
        return
    for each, identity in identities.items():
        address, flags, master, *_ = found[identity]
        flags = set(flags.split(","))
        if not address.split(",")[0].startswith("%s:%d@" % (each.host, each.port)):
            yield "%s has the address %s" % (each, address)
        if ("myself" in flags) != (each is node) or ("master" in flags) != (each is leader):
            yield "%s has the flags %s" % (each, flags)
        if each is leader and found[identity][7:] != ["0-16383"]:
            yield "the leader has the slots %s" % found[identity][7:]
        if each is not leader and ("slave" not in flags or master != identities[leader] or found[identity][7:]):
            yield "a follower is %s" % found[identity]


def view_of_shards(cluster, node, leader, identities):
    shards = node.call("CLUSTER", "SHARDS").plain()
    if len(shards) != 1 or shards[0][:2] != [b"slots", [0, 16383]]:
        yield "CLUSTER SHARDS %s" % shards
        return
    roles = {}
    for entry in shards[0][3]:
        entry = dict(zip(entry[::2], entry[1::2]))
        roles[entry[b"id"].decode()] = (entry[b"role"], entry[b"port"])
    for each in cluster.nodes:
        wanted = (b"master" if each is leader else b"replica", each.port)
        if roles.get(identities[each]) != wanted:
            yield "CLUSTER SHARDS has %s as %s" % (each, roles.get(identities[each]))


def test_every_node_knows_the_cluster(context):
    cluster = empty_cluster(context)
    for node in cluster.nodes:
        assert [node.call("CLUSTER", "KEYSLOT", key).value for key in ("foo", "{foo}bar")] == [12182, 12182]
        assert b"cluster_enabled:1" in node.call("INFO", "cluster").value
        wait_until_right(lambda node=node: list(view(cluster, node)), "%s knows the cluster" % node)
        for words in ("NODES", "SHARDS", "SHARD 0"):
            reply = node.call("CAPSTAN", *words.split())
            assert not reply.is_error and reply.value, show(reply)


def test_role(context):
    cluster = empty_cluster(context)
    leader = cluster.wait_for_leader()
    place = [leader.host.encode(), leader.port]

    def followers_know():
        roles = [node.call("ROLE").plain() for node in cluster.others(leader)]
        return all(role[:4] == [b"slave", *place, b"connected"] and role[4] > 0 for role in roles)

    wait_for(followers_know, "followers are slaves of the leader, and connected")
    word, offset, replicas = leader.call("ROLE").plain()
    assert word == b"master" and offset > 0
    wanted = sorted((node.host.encode(), str(node.port).encode()) for node in cluster.others(leader))
    assert sorted((host, port) for host, port, _ in replicas) == wanted, replicas


# -- any node takes any command --------------------------------------------------------------------------------------


def test_any_node_serves(context):
    cluster = empty_cluster(context)
    for number, node in enumerate(cluster.nodes, 1):
        with node.connect() as client, cluster.others(node)[0].connect() as other:
            expect(client, b"+OK\r\n", "SET", "k", "by %s" % node)
            assert other.call("GET", "k").value == b"by %s" % node.name.encode(), "an acknowledged write is not seen"
            assert client.call("INCR", "n").value == number == int(other.call("GET", "n").value)
            assert client.call("APPEND", "log", node.name).value == 2 * number
            expect(other, b"+OK\r\n", "MSET", "a", number, "b", number)
            assert client.call("MGET", "a", "missing", "b").plain() == [b"%d" % number, None, b"%d" % number]
            assert client.call("SET", "k", "no", "IFEQ", "other").value is None
            expect(client, b"+OK\r\n", "SET", "k", "new", "IFEQ", "by %s" % node)
            assert client.call("VERSION", "k").value == other.call("VERSION", "k").value
            assert client.call("INCR", "k").value == b"ERR value is not an integer or out of range"
            assert client.call("DEL", "a", "b", "missing").value == 2 and other.call("EXISTS", "a").value == 0
            expect(client, b"+OK\r\n", "SELECT", "3")
            assert client.call("SETNX", "k", "three").value == (number == 1) and client.call("DBSIZE").value == 1
    for node in cluster.nodes:
        assert set(node.call("KEYS", "[kln]*").plain()) == {b"k", b"n", b"log"}
    expect_flushed(cluster)


def expect_flushed(cluster):
    for node in cluster.nodes:
        node.call("SET", "k", "v")
        assert cluster.others(node)[0].call("FLUSHALL").value == b"OK" and node.call("DBSIZE").value == 0


def test_large_values_and_many_words_are_forwarded(context):
    context.require_capstan()
    cluster = context.cluster(directives={"stall-timeout": "20000", **CALM})
    leader = cluster.wait_for_leader()
    first, second = cluster.others(leader)
    value = bytes(range(256)) * 4096 * 8  # 8 MiB
    with first.connect() as client, second.connect() as other:
        expect(client, b"+OK\r\n", "SET", "large", value)
        assert other.call("GET", "large").value == value
        words = [word for number in range(20_000) for word in ("many:%d" % number, number)]
        expect(other, b"+OK\r\n", "MSET", *words)
        assert client.call("MGET", *words[::2]).plain() == [b"%d" % number for number in words[1::2]]
        assert client.call("DEL", "large", *words[::2]).value == 20_001


def test_a_change_that_is_too_large_for_a_message(context):
    """Half a gigabyte at once: it is refused, and others go on. (A gigabyte of memory or more per node.)"""
    context.require_deep()
    cluster = context.cluster(directives={"stall-timeout": "60000"})
    leader = cluster.wait_for_leader()
    words = [word for number in range(10) for word in ("large:%d" % number, "x" * 55_000_000)]
    with leader.connect(timeout=120) as client:
        reply = client.call("MSET", *words)
        assert reply.is_error and b"changes more at once" in reply.value, show(reply)
        assert client.call("INCR", "n").value == 1 and client.call("EXISTS", "large:0").value == 0


def test_transactions(context):
    cluster = empty_cluster(context)
    for node in cluster.nodes:
        other = cluster.others(node)[-1]
        with node.connect() as client, node.connect() as second:
            client.call("SET", "n", "1")
            *queued, done = client.pipeline([["MULTI"], ["INCR", "n"], ["SET", "m", "x"], ["GET", "m"], ["EXEC"]])
            assert all(reply.kind == "+" for reply in queued) and done.plain() == [2, b"OK", b"x"], show(done)
            done = client.pipeline([["MULTI"], ["INCR", "m"], ["INCR", "n"], ["EXEC"]])[-1]
            assert done.value[0].is_error and done.value[1].value == 3, "an error does not undo the rest"
            done = client.pipeline([["MULTI"], ["INCR"], ["INCR", "n"], ["EXEC"]])[-1]
            assert error_word(done) == "EXECABORT" and other.call("GET", "n").value == b"3"
            for change in (False, True):  # of a watched key, through another node
                client.call("WATCH", "n")
                seen = int(client.call("GET", "n").value)
                if change:
                    assert other.call("SET", "n", "100").value == b"OK"
                done = client.pipeline([["MULTI"], ["SET", "n", seen + 1], ["EXEC"]])[-1]
                assert done.value is None if change else done.plain() == [b"OK"], show(done)
            second.pipeline([["MULTI"], ["SET", "n", "never"], ["DISCARD"]])
            assert client.call("GET", "n").value == b"100"


def test_pipelines_keep_their_order(context):
    """Through a follower too, and among what it answers by itself."""
    cluster = empty_cluster(context)
    for node in cluster.nodes:
        with node.connect() as client:
            for _ in range(3):
                start = int(client.call("GET", "n").value or 0)
                commands = []
                for number in range(300):
                    commands += [["INCR", "n"], ["ECHO", number], ["GET", "n"]]
                replies = [reply.value for reply in client.pipeline(commands)]
                for number in range(300):
                    count = start + number + 1
                    assert replies[3 * number : 3 * number + 3] == [count, b"%d" % number, b"%d" % count]


def test_expiry(context):
    cluster = empty_cluster(context)
    for node in cluster.nodes:
        assert node.call("SET", "short", "v", "PX", "50").value == b"OK"
        assert node.call("SET", "long", "v", "EX", "1000").value == b"OK"
        for each in cluster.nodes:
            wait_for(lambda each=each: each.call("GET", "short").value is None, "the key expires at %s" % each)
            assert 900 < each.call("TTL", "long").value <= 1000
            assert each.call("SETNX", "long", "x").value == 0


def test_expired_keys_are_removed_once(context):
    cluster = empty_cluster(context)
    before = sum(statistic(node, "expired_keys") for node in cluster.nodes)
    with cluster.nodes[0].connect() as client:
        client.pipeline([["SET", "k%d" % number, "v", "PX", "100"] for number in range(2000)])
        wait_for(lambda: client.call("DBSIZE").value == 0, "nobody looks, and the expired keys go")
    assert sum(statistic(node, "expired_keys") for node in cluster.nodes) == before + 2000


def test_a_follower_answers_as_redis_does(context):
    """The cases of the suite `compare` that are about keys, through a follower."""
    context.require_capstan()
    cluster = context.cluster(directives={**DIRECTIVES, **CALM})
    follower = cluster.others(cluster.wait_for_leader())[0]
    comparison = Comparison(follower, read_differences())
    mismatches = []
    for case in all_cases():
        waits = any(step.words[0].upper() == b"WAIT" for step in case.steps)  # for replicas, which redis-server has not
        says_mode = any(step.words[0].upper() == b"HELLO" for step in case.steps)  # standalone or cluster
        if any(b"allkeys-lfu" in step.words for step in case.steps):  # CONFIG SET does not reach the leader
            continue
        if case.file in KEYSPACE_CASES and not waits and not says_mode:
            for protocol in case.protocols if context.deep else case.protocols[:1]:
                mismatches += comparison.run(case, protocol)
    assert comparison.compared > 500, comparison.compared
    assert not mismatches, "%d replies differ\n" % len(mismatches) + "\n".join(mismatches[:20])


def test_keys_in_a_slot(context):
    """What clients ask for that move slots, of any node."""
    cluster = empty_cluster(context)
    keys = [b"{a}%d" % number for number in range(10)]
    cluster.insist(cluster.nodes[0], "MSET", *[word for key in [*keys, b"b"] for word in (key, "v")])
    slot = cluster.nodes[0].call("CLUSTER", "KEYSLOT", "a").value
    for node in cluster.nodes:
        wait_for(lambda node=node: node.call("CLUSTER", "COUNTKEYSINSLOT", slot).value == 10, "%s has them" % node)
        assert sorted(node.call("CLUSTER", "GETKEYSINSLOT", slot, "100").plain()) == sorted(keys)
        assert len(node.call("CLUSTER", "GETKEYSINSLOT", slot, "3").value) == 3


def test_one_hot_key(context):
    """Fifty clients at all nodes count on one key: each reply is another number, and none is left out."""
    cluster = empty_cluster(context)
    clients = [cluster.nodes[number % len(cluster.nodes)].connect() for number in range(50)]
    for client in clients:
        client.send_raw(encode("INCR", "hot") * 200)
    counted = [client.read().value for client in clients for _ in range(200)]
    assert sorted(counted) == list(range(1, 10_001))
    for client in clients:
        client.close()


def test_local_reads_come_to_see_all(context):
    cluster = empty_cluster(context)
    cluster.insist(cluster.nodes[0], "SET", "k", "v")
    for node in cluster.nodes:
        with node.connect() as client, node.connect() as reader:
            wait_for(lambda client=client: client.call(*local("GET", "k")).value == b"v", "%s has it" % node)
            assert client.call("GET", "k", "CONSISTENCY", "LOCAL").value == b"v"
            expect(reader, b"+OK\r\n", "READONLY")
            assert reader.call("GET", "k").value == b"v"
            expect(reader, b"+OK\r\n", "READWRITE")
            assert reader.call("GET", "k").value == b"v"
    cluster.wait_converged()


# -- processes end, stop and come back -------------------------------------------------------------------------------


def test_kill_the_leader(context):
    """No acknowledged write is lost, no refused one is there, and nobody reads what is old."""
    cluster = context.cluster()
    with Readers(cluster) as readers, Book(cluster.nodes) as book:
        for _ in range(10 if context.deep else 2):
            leader = cluster.wait_for_leader()
            book.wait_for_more(300)
            leader.kill()
            new = cluster.wait_for_leader()
            assert new is not leader
            readers.write(new)
            book.wait_for_more(300)
            leader.start()
            cluster.wait_until_serves(leader)
            readers.wait_until_read(leader)
    book.check(cluster)
    cluster.wait_converged()
    context.note("cluster: leader killed: " + book.summary())


def test_kill_all(context):
    """All at once, at any moment: what was acknowledged is there when they are back."""
    cluster = context.cluster()
    for _ in range(10 if context.deep else 2):
        with Book(cluster.nodes) as book:
            book.wait_for_more(300)
            cluster.kill_all()
        cluster.start()
        book.check(cluster)
    cluster.wait_converged()


def test_a_majority_is_enough(context):
    """Two of five are down for good; a third one as well is too many."""
    cluster = context.cluster(nodes=5)
    with Book(cluster.nodes, writers=5) as book:
        book.wait_for_more(200)
        leader = cluster.wait_for_leader()
        first, second = cluster.others(leader)[:2]
        first.kill()
        leader.kill()
        book.wait_for_more(200)
        second.kill()
        for node in cluster.up():
            expect_unavailable(node)
        second.start()
        cluster.wait_for_leader()
        book.wait_for_more(200)
    cluster.mend()
    book.check(cluster)
    cluster.wait_converged()


def test_stopped_leader(context):
    """SIGSTOP: the others go on. What came to the old leader meanwhile gets no stale answer when it wakes."""
    cluster = context.cluster()
    for number in range(20 if context.deep else 3):
        leader = cluster.wait_for_leader()
        with leader.connect() as client, leader.connect() as writer:
            cluster.insist(leader, "SET", "k", "old %d" % number)
            leader.pause()
            writer.send("SET", "late:%d" % number, "x")
            new = cluster.wait_for_leader(among=cluster.others(leader))
            cluster.insist(new, "SET", "k", "new %d" % number)
            client.send_raw(b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n" * 20)
            leader.resume()
            for _ in range(20):
                reply = client.read()
                assert outcome(reply) != APPLIED or reply.value == b"new %d" % number, "stale: " + show(reply)
            fate, there = outcome(writer.read()), cluster.insist(new, "GET", "late:%d" % number).value is not None
            assert fate not in (APPLIED, REFUSED) or there == (fate == APPLIED), "a write was %s" % fate
        assert cluster.insist(leader, "GET", "k").value == b"new %d" % number
    cluster.wait_converged()


def test_a_leader_that_hears_nobody_answers_in_time(context):
    """Its followers hang. It goes on leading for as long as a command may take them, and says what it cannot do."""
    cluster = context.cluster(directives={"stall-timeout": "60000"})
    leader = cluster.settle()
    with leader.connect() as client:  # while its own disk lags, a leader tries to hand over and takes no writes
        assert client.pipeline([("SET", "synced", 1), ("WAITAOF", 1, 0, 0)])[1].plain()[0] == 1
    for node in cluster.others(leader):
        node.pause()
    with leader.connect(timeout=20.0) as client:
        wait_for(lambda: outcome(client.call(*strong(300, "GET", "k"))) == REFUSED, "a read is refused")
        assert outcome(client.call(*strong(300, "BLPOP", "nothing", "0.1"))) == REFUSED
        assert outcome(client.call(*strong(300, "SET", "k", "v"))) == UNKNOWN
        assert outcome(client.call(*strong(300, "GET", "k"))) == REFUSED
    for node in cluster.others(leader):
        node.resume()
    assert cluster.insist(leader, "GET", "k").value == b"v"


def test_a_transaction_does_not_fail_by_what_may_never_be(context):
    """A watched key was changed, as far as the leader knows, but the others have not agreed."""
    cluster = context.cluster(directives={"stall-timeout": "60000", "strong-timeout": "500"})
    leader = cluster.settle()
    cluster.insist(leader, "SET", "k", "before")
    with leader.connect() as client:
        wait_for(lambda: client.call("WATCH", "k").value == b"OK", "it watches")
        for node in cluster.others(leader):
            node.pause()
        assert outcome(leader.call("SET", "k", "after")) == UNKNOWN
        assert client.call("MULTI").value == b"OK"
        assert client.call("GET", "k").value == b"QUEUED"
        assert outcome(client.call("EXEC")) == REFUSED
    for node in cluster.others(leader):
        node.resume()


def test_long_commands_do_not_cost_the_leader_its_office(context):
    """Far longer than an election timeout, at the leader, then at all followers."""
    cluster = context.cluster(directives={"stall-timeout": "20000", "enable-debug-command": "yes"})
    leader = cluster.settle()

    def term():
        fields = leader.call("CAPSTAN", "SHARD", "0").plain()
        return fields[fields.index(b"term") + 1]

    before = term()
    for slow in ([leader], cluster.others(leader)):
        connections = [node.connect() for node in slow]
        for client in connections:
            client.send("DEBUG", "SLEEP", "1")
        assert cluster.insist(leader, "INCR", "n").raw.startswith(b":")
        for client in connections:
            assert client.read().raw == b"+OK\r\n"
            client.close()
        assert cluster.wait_for_leader() is leader and term() == before, "another was elected"


def test_the_shortest_election_timeout_breaks_no_links(context):
    """It is below the time for which a machine may put off an acknowledgement."""
    cluster = context.cluster(directives={"election-timeout": "20", "heartbeat": "5", "lease-duration": "15"})
    for node in cluster.nodes:
        wait_for(lambda node=node: b"uptime_in_seconds:0" not in node.call("INFO", "server").value, "a second has passed")
    for node in cluster.nodes:
        assert "does not answer" not in node.log(), node.log()[-1000:]


def test_stopped_follower(context):
    cluster = context.cluster()
    follower = cluster.others(cluster.wait_for_leader())[0]
    with Readers(cluster) as readers, Book(cluster.others(follower)) as book:
        follower.pause()
        book.wait_for_more(1000)
        readers.write(cluster.wait_for_leader())
        follower.resume()
        cluster.wait_until_serves(follower)
        readers.wait_until_read(follower)
    book.check(cluster)
    cluster.wait_converged()


def test_a_follower_catches_up(context):
    """What was written while it was down reaches it, however much there is; also over a second kill half way."""
    cluster = context.cluster()
    leader = cluster.wait_for_leader()
    follower, other = cluster.others(leader)
    follower.kill()
    count = 200_000 if context.deep else 20_000
    fill(other, count, 300, keys=5_000)
    follower.start()

    def something_has_come():
        reply = follower.ask(*local("EXISTS", "k1"))
        return reply and reply.value == 1

    wait_for(something_has_come, "something has come")
    follower.crash()
    cluster.wait_converged(120.0)
    leader.kill()  # and it holds what a leader needs
    cluster.wait_for_leader()
    value = cluster.insist(follower, "GET", "k%d" % ((count - 1) % 5000)).value
    assert value == b"%d:" % (count - 1) + b"x" * 300


def test_rolling_restart(context):
    """SIGTERM, one after the other: clients get nothing but retryable errors, and lose only their connections."""
    cluster = context.cluster()
    with Readers(cluster) as readers, Book(cluster.nodes) as book:
        for node in cluster.nodes:
            book.wait_for_more(300)
            assert node.terminate() == 0, node.log()[-2000:]
            book.wait_for_more(300)
            node.start()
            cluster.wait_until_serves(node)
            readers.wait_until_read(node)
    book.check(cluster)
    cluster.wait_converged()
    context.note("cluster: rolling restart: " + book.summary())


def test_who_shuts_down_passes_on_what_others_answer(context):
    cluster = context.cluster(directives=CALM)
    leader = cluster.wait_for_leader()
    follower = cluster.others(leader)[0]
    sent = statistic(follower, "forwarded_commands")
    with follower.connect() as client:
        leader.pause()
        client.send("INCR", "n")
        wait_for(lambda: statistic(follower, "forwarded_commands") > sent, "the leader is asked")
        os.kill(follower.pid, signal.SIGTERM)
        wait_for(lambda: "asks to shut down" in follower.log(), "it shuts down")
        leader.resume()
        assert client.read().value == 1


def test_expiry_over_a_change_of_leader(context):
    """A key that has a TTL keeps it, and is gone when its time has come, whoever leads by then; not before."""
    cluster = context.cluster()
    leader = cluster.wait_for_leader()
    cluster.insist(leader, "SET", "long", "v", "EX", "1000")
    cluster.insist(leader, "SET", "short", "v", "PX", "3000")
    ends = cluster.insist(leader, "PEXPIRETIME", "short").value
    leader.kill()
    new = cluster.wait_for_leader()
    assert cluster.insist(new, "PEXPIRETIME", "short").value in (ends, -2)  # -2: the election took that long

    def expired():
        before = time.time() * 1000
        gone = cluster.insist(new, "GET", "short").value is None
        assert not gone or time.time() * 1000 >= ends, "expired too early"
        assert gone or before < ends + 1000, "expired, and is there"
        return gone

    wait_for(expired, "the key expires", 30.0)
    assert 900 < cluster.insist(new, "TTL", "long").value <= 1000


def test_watch_over_a_change_of_leader(context):
    """A transaction does not go through when a watched key was changed, whoever leads by then."""
    cluster = context.cluster()
    for changed in (False, True):
        leader = cluster.wait_for_leader()
        follower, other = cluster.others(leader)
        with follower.connect() as client:
            cluster.insist(follower, "SET", "k", "before")
            assert client.call("WATCH", "k").value == b"OK"
            if changed:
                cluster.insist(other, "SET", "k", "changed")
            leader.kill()
            reply = client.pipeline([["MULTI"], ["SET", "k", "mine"], ["EXEC"]])[-1]
        assert reply.plain() == (None if changed else [b"OK"]), show(reply)
        assert cluster.insist(other, "GET", "k").value == (b"changed" if changed else b"mine")
        cluster.mend()


def test_watch_without_a_leader(context):
    """It has read the key, or says that it has not."""
    cluster = context.cluster()
    follower = cluster.others(cluster.wait_for_leader())[0]
    cluster.insist(follower, "SET", "k", "v")
    cluster.isolate(follower)
    reply = follower.call(*strong(500, "WATCH", "k"))
    assert reply.is_error and outcome(reply) == REFUSED, show(reply)
    cluster.heal()
    assert cluster.insist(follower, "WATCH", "k").value == b"OK"


def test_publications_reach_all_nodes(context):
    cluster = empty_cluster(context)
    for subscriber in cluster.nodes:
        with subscriber.connect() as client:
            client.call("SUBSCRIBE", "news")
            for publisher in cluster.nodes:
                with publisher.connect() as other:
                    for n in range(3):
                        expect(other, b":1\r\n", "PUBLISH", "news", "%s %d" % (publisher, n))
                for n in range(3):
                    message = client.read().plain()
                    assert message == [b"message", b"news", b"%s %d" % (publisher.name.encode(), n)], message


def test_shard_channels_and_resp3_over_all_nodes(context):
    cluster = empty_cluster(context)
    for protocol, kind in ((2, "*"), (3, ">")):
        for subscriber in cluster.nodes:
            with subscriber.connect(protocol) as client:
                client.call("SSUBSCRIBE", "news")
                client.call("PSUBSCRIBE", "w*")
                for publisher in cluster.nodes:
                    publisher.call("SPUBLISH", "news", publisher.name)
                    publisher.call("PUBLISH", "weather", publisher.name)
                    name = publisher.name.encode()
                    for wanted in ([b"smessage", b"news", name], [b"pmessage", b"w*", b"weather", name]):
                        message = client.read()
                        assert (message.kind, message.plain()) == (kind, wanted), show(message)


def notify(cluster, flags):
    for node in cluster.nodes:
        expect(node, b"+OK\r\n", "CONFIG", "SET", "notify-keyspace-events", flags)


def test_notifications_reach_all_nodes(context):
    """Each event once, in order, wherever the command was sent."""
    cluster = empty_cluster(context)
    notify(cluster, "EA")
    listeners = [node.connect() for node in cluster.nodes]
    for client in listeners:
        client.call("PSUBSCRIBE", "__key*")
    for writer in cluster.nodes:
        with writer.connect() as client:
            client.pipeline([["SET", "k", "v"], ["MULTI"], ["APPEND", "k", "w"], ["RENAME", "k", "l"], ["EXEC"]])
            client.pipeline([["SADD", "s", "a"], ["SREM", "s", "a"], ["DEL", "l"], ["SET", "k", "v", "PX", "1"]])
        for client in listeners:
            expected = ["set k", "append k", "rename_from k", "rename_to l", "sadd s", "srem s", "del s", "del l"]
            expected += ["set k", "expire k", "expired k"]
            messages = [client.read().plain()[2:] for _ in expected]
            heard = [b" ".join(message).decode().removeprefix("__keyevent@0__:") for message in messages]
            assert heard == expected, heard
    notify(cluster, "")
    for client in listeners:
        client.close()


def test_what_is_not_agreed_on_is_not_notified(context):
    cluster = context.cluster()
    leader = cluster.wait_for_leader()
    notify(cluster, "KA")
    with leader.connect() as listener, leader.connect() as client:
        for command in (["PSUBSCRIBE", "__key*"], ["SUBSCRIBE", "marker"]):
            listener.call(*command)
        for node in cluster.others(leader):
            node.pause()
        reply = client.call("SET", "k", "lost")
        assert outcome(reply) != APPLIED, show(reply)
        client.call("PUBLISH", "marker", "")
        message = listener.read().plain()
        assert message == [b"message", b"marker", b""], "heard of before it was agreed on: %s" % message
        for node in cluster.others(leader):
            node.resume()
        cluster.insist(leader, "SET", "k", "kept")
        assert listener.read().plain()[2:] == [b"__keyspace@0__:k", b"set"]


def test_leadership_is_transferred(context):
    """CAPSTAN TRANSFER, under load: to every node in turn, and nothing is lost."""
    cluster = context.cluster()
    with Readers(cluster), Book(cluster.nodes) as book:
        for node in [*cluster.nodes, *cluster.nodes]:
            book.wait_for_more(100)

            def transferred(node=node):
                reply = cluster.nodes[0].call("CAPSTAN", "TRANSFER", "0", node.name)
                assert not reply.is_error or outcome(reply) == REFUSED, show(reply)
                return node.role() == "master"

            wait_for(transferred, "%s leads" % node, 30.0, 0.1)
    book.check(cluster)
    cluster.wait_converged()
    context.note("cluster: leadership transferred: " + book.summary())


def test_several_shards(context):
    """Keys of all shards through every node, also when one node is down."""
    cluster = context.cluster(directives={"shards": "4", "io-threads": "2"})
    keys = ["key:%d" % number for number in range(100)]
    for node in cluster.nodes:
        cluster.insist(node, "MSET", *[word for key in keys for word in (key, node.name)])
        for each in cluster.nodes:
            assert cluster.insist(each, "MGET", *keys).plain() == [node.name.encode()] * 100
        assert cluster.insist(node, "DBSIZE").value >= 100
    with Book(cluster.nodes) as book:
        book.wait_for_more(300)
        killed = cluster.leader_of("key:1")
        killed.kill()
        for node in cluster.up():
            for key in keys:
                cluster.insist(node, "SET", key, "after")
        book.wait_for_more(300)
        killed.start()
    book.check(cluster)
    assert cluster.insist(killed, "MGET", *keys).plain() == [b"after"] * 100
    cluster.wait_converged()


def test_strangers_at_the_peer_port(context):
    """Who sends nonsense there is thrown out; nobody else notices."""
    cluster = context.cluster()
    with Readers(cluster) as readers, Book(cluster.nodes) as book:
        for node in cluster.nodes:
            for data in (b"\0" * 100_000, b"*1\r\n$-5\r\n", b"*2\r\n$1000000000\r\n", b"PING\r\n", b"GET / HTTP/1\n\n"):
                port = cluster.network.peer_port(node.name, node.name) or node.port + 10_000
                with socket.create_connection((node.host, port), timeout=30.0) as stranger:
                    try:
                        stranger.sendall(data)
                        stranger.shutdown(socket.SHUT_WR)
                        while stranger.recv(1000):
                            pass
                    except TimeoutError:
                        raise
                    except OSError:  # thrown out before it was through; shutdown() has an error of its own for it
                        pass
        book.wait_for_more(300)
        readers.wait_until_read(*cluster.nodes)
    book.check(cluster)
