"""Sloppy quorums and hinted handoff, on five nodes of which three are home replicas."""

from testbed.clients.command_text import eventually, expect, transaction
from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.monitoring.info_fields import counter
from testbed.nodes.availability import KEPT, NEVER, NOT_TAKEN
from testbed.nodes.hints import hints, homes_and_fallbacks, wait_until_delivered
from testbed.nodes.lost_disks import lose_disk

STALL_TIMEOUT = 0


@quick
def test_hints_outlive_their_coordinator_and_a_crash_of_their_holder(context):
    cluster, (coordinator, *away), fallbacks = homes_and_fallbacks(context)
    for node in away:
        node.kill()
    expect(coordinator, "CONSISTENCY LOCAL SADD cause a", 1)
    expect(fallbacks[0], "CONSISTENCY EVENTUAL INCR counter", 11)
    expect(coordinator, "CONSISTENCY EVENTUAL W 3 DEL text", 1)
    for node in fallbacks:
        (backlog,) = hints(node)
        assert backlog[b"records"] == 3 and {n.name.encode() for n in away} <= set(backlog[b"waiting-for"]), backlog
    expect(coordinator, "CONSISTENCY EVENTUAL W ALL TIMEOUT %d SET k v" % NEVER, NOT_TAKEN % (1, 3))
    expect(coordinator, "CONSISTENCY EVENTUAL TIMEOUT %d GET counter" % NEVER, "-NOREPLICAS")
    lose_disk(coordinator)
    for node in fallbacks:
        node.kill()
    # The home replicas go on without the hints for a while. They must not retire the lost writer.
    for node in (*away, coordinator):
        node.start()
    eventually(coordinator, "CONSISTENCY LOCAL GET counter", b"10")
    cluster.start()
    for node in cluster.nodes:
        eventually(node, "CONSISTENCY LOCAL MGET counter text", [b"11", None])
        expect(node, "CONSISTENCY LOCAL SMEMBERS cause", [b"a"])
    wait_until_delivered(fallbacks)


def test_a_blind_transaction_may_publish(context):
    cluster, homes, (fallback, _) = homes_and_fallbacks(context)
    for node in homes:
        node.kill()
    with fallback.connect() as client, fallback.connect() as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        lines = ["SET k v", "PUBLISH news blind"]
        wait_for(lambda: transaction(client, lines, "CONSISTENCY LOCAL EXEC").raw == b"*2\r\n+OK\r\n:1\r\n",
                 "the transaction is taken", DEADLINE_S)
        assert subscriber.read().plain()[2] == b"blind"


def test_the_minority_side_writes_through_hints(context):
    cluster, homes, fallbacks = homes_and_fallbacks(context)
    minority = [homes[0], fallbacks[0]]
    cluster.partition(minority, cluster.others(*minority))
    expect(homes[0], "CONSISTENCY EVENTUAL INCR counter", 11)
    expect(homes[1], "CONSISTENCY EVENTUAL INCRBY counter 5", 15)

    def leaves_a_hint(node):  # a write that settles before the cut is noticed needs none
        return not node.call("CONSISTENCY", "EVENTUAL", "SET", "text", "new").is_error and counter(node, "hints") > 0

    for node in fallbacks:
        wait_for(lambda: leaves_a_hint(node), "%s has hints" % node, DEADLINE_S)
    expect(homes[0], "CONFIG SET sloppy no", b"OK")
    reply = homes[0].call("CONSISTENCY", "EVENTUAL", "TIMEOUT", 300, "INCR", "counter").raw.decode()
    is_kept = reply.startswith(KEPT % (1, 2))  # until the links are known to be down
    assert is_kept or reply.startswith(NOT_TAKEN % (1, 2)), reply
    cluster.heal()
    for node in homes:
        eventually(node, "CONSISTENCY LOCAL GET counter", b"17" if is_kept else b"16")
    wait_until_delivered(fallbacks)


def test_blind_writes_need_no_home_replica(context):
    cluster, homes, (writer, other) = homes_and_fallbacks(context)
    expect(writer, "SADD set old", 1)
    for node in homes:
        node.kill()
    expect(writer, "CONSISTENCY EVENTUAL TIMEOUT %d GET text" % NEVER, "-CLUSTERDOWN")
    with writer.connect() as client:
        expect(client, "CONSISTENCY EVENTUAL", b"OK")
        for line in ("SET text x NX", "SET text x GET", "DEL text", "LPOP list", "ZADD z CH GT 1 a", "APPEND text x",
                     "SET text x IFNE a", "DELEX text", "MSETEX 1 text x NX", "INCREX counter UBOUND 9",
                     "SET text x PXAT 1", "MSETEX 1 text x EXAT 1", "INCREX counter PXAT 1",
                     "HSETEX hash PXAT 1 FIELDS 1 f x"):
            expect(client, line, "-CLUSTERDOWN")
            assert transaction(client, ["INCR counter", line, "RPUSH list x"]).raw.startswith(b"-CLUSTERDOWN"), line
        expect(client, "MSETEX 1 text earlier EX 1000", 1)
        assert not client.call("INCREX", "counter", "BYINT", 0).is_error
        for line in ("SET text new", "INCR counter", "INCRBY counter 2", "SADD set a", "RPUSH list a", "RPUSH list b"):
            assert not client.call(*line.split()).is_error, line
        assert transaction(client, ["HSET hash f v", "ZADD z 1 a"]).plain() == [1, 1]
        expect(client, "SET k v CONSISTENCY EVENTUAL W 3", "-NOREPLICAS")
    writer.kill()
    with other.connect() as client:
        expect(client, "SET own 1 CONSISTENCY LOCAL", b"OK")
        for node in homes:
            node.start()
        cluster.wait_until_serves(other)
        expect(client, "CONSISTENCY STRONG GET own", b"1")
    for node in homes:
        eventually(node, "CONSISTENCY LOCAL HGET hash f", b"v")
        eventually(node, "CONSISTENCY LOCAL SCARD set", 2)
        expect(node, "CONSISTENCY LOCAL MGET text counter", [b"new", b"13"])
        expect(node, "CONSISTENCY LOCAL LRANGE list 0 -1", [b"a", b"b"])
    writer.start()
    wait_until_delivered([writer, other])
    expect(writer, "CONSISTENCY EVENTUAL GET counter", b"13")


def test_blind_writes_merge_with_stored_values(context):
    cluster, homes, (late, writer) = homes_and_fallbacks(context)
    assignments = ("SET %s:s 100", "HSET %s:h f 100", "ZADD %s:z 100 m")
    increments = ("INCR %s:s", "HINCRBY %s:h f 1", "ZINCRBY %s:z 1 m")

    def write(node, level, lines):
        for line in lines:
            cluster.insist(node, "CONSISTENCY", *level.split(), *line.split())

    def expect_numbers(prefix, number):
        expect(homes[0], "GET %s:s" % prefix, number)
        expect(homes[0], "HGET %s:h f" % prefix, number)
        expect(homes[0], "ZRANGE %s:z 0 -1 WITHSCORES" % prefix, [b"m", number])

    write(homes[0], "EVENTUAL W ALL", ["EXPIRE text 1000", "PFADD p a b", *(line % "old" for line in assignments)])
    for node in homes:
        node.kill()
    for node in (late, writer):  # before the cut, which may hide that the connections were closed
        expect(node, "CONSISTENCY EVENTUAL TIMEOUT %d GET text" % NEVER, "-CLUSTERDOWN")
    cluster.isolate(late)
    write(late, "LOCAL", [*(line % "new" for line in assignments), "SET done late"])
    write(writer, "LOCAL", ["SET text new", "PFADD p c", *(line % p for p in ("old", "new") for line in increments)])
    write(writer, "LOCAL", ["SET delivered yes"])
    cluster.start()
    eventually(homes[0], "GET delivered", b"yes")
    expect(homes[0], "TTL text", -1)
    expect(homes[0], "PFCOUNT p", 3)
    expect_numbers("old", b"101")
    # STRONG has seen these increments alone, so the older assignments can only take effect after them.
    expect_numbers("new", b"1")
    cluster.heal()
    eventually(homes[0], "GET done", b"late")
    expect_numbers("new", b"100")


def test_frozen_home_replicas_are_passed_over(context):
    cluster, homes, (writer, bystander) = homes_and_fallbacks(context)
    for node in homes:
        node.pause()
    eventually(writer, "CONSISTENCY EVENTUAL TIMEOUT 100 SET text new", b"OK")
    assert counter(bystander, "hints") > 0
    # The bystander has sent no command, so only its pings can tell it which replica is back.
    homes[2].resume()
    wait_for(lambda: homes[2].name.encode() not in hints(bystander)[0][b"waiting-for"], "hints arrive", DEADLINE_S)
    expect(bystander, "CONSISTENCY LOCAL INCR counter", 11)


def test_hints_are_bounded(context):
    cluster, (coordinator, *away), fallbacks = homes_and_fallbacks(context, {"hint-limit": "100000"})
    for node in away:
        node.kill()
    value = "x" * 40_000
    for number, wanted in enumerate((b"OK", b"OK", KEPT % (1, 2))):
        expect(coordinator, "CONSISTENCY EVENTUAL SET big:%d %s" % (number, value), wanted)
    coordinator.kill()
    expect(fallbacks[0], "CONSISTENCY EVENTUAL GET text", "-CLUSTERDOWN")
    expect(fallbacks[0], "CONSISTENCY LOCAL SET refused " + value * 2, "-OVERLOADED")
    assert all(counter(node, "hint_bytes") <= 100_000 for node in fallbacks)
    cluster.start()
    eventually(away[0], "CONSISTENCY LOCAL EXISTS big:0 big:1 big:2", 3)
    wait_until_delivered(fallbacks)
    expect(away[0], "CONSISTENCY LOCAL EXISTS refused", 0)
