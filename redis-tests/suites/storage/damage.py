"""Damaged data files: nothing wrong is served or copied, a cluster repairs itself, a single node fails per key."""

import os
import re
import shutil

from testbed.clients.command_text import eventually
from testbed.cluster import CALM, DEADLINE_S, error_word, local
from testbed.harness import ServerFailed, wait_for
from testbed.marks import quick
from testbed.nodes.hints import hints, homes_and_fallbacks, wait_until_delivered
from testbed.nodes.lost_disks import lose_disk
from testbed.released_data import SCENARIOS, directives
from testbed.releases.protocol_versions import wait_for_version
from testbed.releases.saved_directories import unpack, wait_until_holds
from testbed.storage.damaged_values import ITEMS, MARKERS, NO_SCRUB, STRINGS, WRITES, damage_values, filled_server
from testbed.storage.data_files import (PAGE_BYTES, data_file, flip, incompressible, inspect, lmdb_field, lose_write,
                                        maintain, overwrite)

READS = {**{("GET", key): value for key, value in STRINGS.items()}, ("LRANGE", "list", 0, -1): ITEMS}


def refused_keys(server, level=lambda *command: command, errors=("CORRUPT",)):
    """All other keys must have their right values."""
    with server.connect() as client:
        replies = dict(zip(READS, client.pipeline([level(*read) for read in READS])))
    for read, reply in replies.items():
        assert error_word(reply) in errors or reply.plain() == READS[read], (read, str(reply))
    return {read[1] for read, reply in replies.items() if reply.is_error}


@quick
def test_a_single_node_refuses_damaged_keys_until_they_are_replaced(context):
    server = filled_server(context)
    assert inspect(server, "verify").returncode == 0
    damage_values(server)
    verdict = inspect(server, "verify")
    assert verdict.returncode == 1 and all('key "%s"' % key in verdict.stdout for key in MARKERS), verdict.stdout
    assert refused_keys(server) == set(MARKERS)
    assert maintain(server, "SCRUB")["lost-ranges"] == 3
    assert os.path.exists("%s.damaged" % data_file(server))
    server.crash()
    assert refused_keys(server) == set(MARKERS)
    assert server.call("DBSIZE").value == len(READS) - 3 and server.call("TTL", "name-200").value > 0
    script = "redis.call('SET', 'other', 1) return redis.call('GET', 'long')"
    assert error_word(server.call("EVAL", script, 0)) == "CORRUPT"
    with server.connect() as client:
        replies = client.pipeline([["MULTI"], ["SET", "other", 1], ["APPEND", "long", "x"], ["EXEC"], ["GET", "other"]])
        assert error_word(replies[3]) == "CORRUPT" and replies[4].is_null
        client.pipeline([["MULTI"], ["DEL", "list"], WRITES[1], ["EXEC"], ["SET", "long", STRINGS["long"], "EX", 9999]])
        assert client.call("DEL", "name-007").value == 1 and client.call("GET", "name-007").is_null
        client.call("APPEND", "name-007", STRINGS["name-007"])
    server.crash()
    assert not refused_keys(server) and server.call("DBSIZE").value == len(READS)
    server.terminate()
    assert inspect(server, "verify").returncode == 0


def test_a_key_with_a_damaged_name_is_not_taken_for_absent(context):
    server = filled_server(context)
    flip(data_file(server), b"name-011", 1)
    flip(data_file(server), b"name-150", -7)  # its slot, which misleads the search for its neighbours
    assert refused_keys(server) >= {"name-011", "name-150"}
    maintain(server, "SCRUB")
    assert refused_keys(server) == {"name-011", "name-150"}
    assert maintain(server, "SCRUB", "ACCEPT-LOSS")["accepted-ranges"] == 2
    assert server.crash().call("MGET", "name-011", "name-150").plain() == [None, None]


def test_the_journal_is_replayed_over_damage(context):
    server = filled_server(context)
    server.call("LSET", "list", -1, ITEMS[-1])
    server.call("SETRANGE", "long", 66000, "i")
    server.call("SET", "name-007", STRINGS["name-007"])
    server.kill()
    damage_values(server)
    assert refused_keys(server.start()) >= {"list", "long"}
    server.call("FLUSHALL")
    assert maintain(server, "SCRUB")["lost-ranges"] == 0 and server.call("GET", "long").is_null


def test_the_scrub_finds_damage_and_memory_replaces_it(context):
    server = filled_server(context)
    server.call("GET", "name-007")
    flip(data_file(server), b"value-007")
    flip(data_file(server), b"secret", 20)
    server.call("CONFIG", "SET", "scrub-rate", "1mb")
    wait_for(lambda: lmdb_field(server, "salvages"), "the file is salvaged", DEADLINE_S)
    assert not refused_keys(server.restart())


def test_outdated_chunks_and_pages_are_noticed(context):
    server = filled_server(context)
    keys = [b"read", b"scrubbed"]
    for key in keys:
        server.call("SET", key, b"old-" + key + incompressible(70000))
    server.call("SAVE")
    before = data_file(server).read_bytes()
    for key in keys:
        server.call("SETRANGE", key, 0, "new")
    server.call("SET", "name-007", "changed")
    maintain(server, "COMPACT")
    server.terminate()
    lose_write(data_file(server), before, b"old-read", b"new-read", 17)
    assert error_word(server.start().call("GETRANGE", "read", 0, 3)) == "CORRUPT"
    assert maintain(server, "SCRUB")["lost-ranges"] == 1
    lose_write(data_file(server), before, b"old-scrubbed", b"new-scrubbed", 17)
    assert maintain(server, "SCRUB")["lost-ranges"] == 2

    before = data_file(server).read_bytes()
    server.call("SET", "name-007", "CHANGED")
    server.terminate()
    lose_write(data_file(server), before, b"changed", b"CHANGED")
    del server.directives["scrub-rate"]
    server.start()
    wait_for(lambda: lmdb_field(server, "salvages"), "the scrub after the start finds it", DEADLINE_S)
    assert refused_keys(server) == {"name-007"}


def test_keys_are_counted_correctly_after_a_dropped_write(context):
    context.require_capstan()
    server = context.server(NO_SCRUB)
    server.call("MSET", "{s}cold", "cold-value", "{s}deleted", 1)
    server.restart().call("SAVE")
    before = data_file(server).read_bytes()
    server.call("MSET", "{s}a", "added-value", "{s}b", 1)
    server.call("DEL", "{s}deleted")
    server.call("SAVE")
    lose_write(data_file(server), before, b"cold-value", b"added-value")
    assert maintain(server, "SCRUB")["lost-ranges"] == 1
    server.call("DEL", "{s}cold", "{s}deleted", "{s}a", "{s}b")
    assert server.call("DBSIZE").value == 0


def test_an_unusable_file_is_named_with_the_remedy(context):
    server = filled_server(context)
    server.terminate()
    path = data_file(server)
    whole = path.read_bytes()
    for content in (whole[:len(whole) // 2], whole[:100], whole.replace(b"state", b"stale"), bytes(99) + whole[99:]):
        path.write_bytes(content)
        os.remove(server.log_path)
        server.spawn()
        assert server.wait_exit() == 1 and str(path) in server.log() and "backup" in server.log(), server.log()
        assert inspect(server, "verify").returncode == 1


def test_random_damage_never_gives_a_wrong_answer(context):
    server = filled_server(context, {"journal-segment-size": "1mb"})
    maintain(server, "COMPACT")
    server.terminate()
    backup = shutil.copytree(server.directory, server.directory + ".backup")
    size = data_file(server).stat().st_size
    for _ in range(150 if context.deep else 10):
        shutil.rmtree(server.directory)
        shutil.copytree(backup, server.directory)
        length = context.random.choice([8, 512, PAGE_BYTES])
        offset = context.random.randrange(size // length) * length
        overwrite(data_file(server), offset, context.random.choice([bytes, context.random.randbytes])(length))
        os.remove(server.log_path)
        try:
            server.start()
        except ServerFailed:
            assert server.process.returncode == 1 and "data.mdb" in server.log(), (offset, length)
            continue
        refused = refused_keys(server)
        maintain(server, "SCRUB")
        assert refused_keys(server) <= refused, (offset, length)
        server.call(*WRITES[0])
        assert server.call("SAVE").value == b"OK" and refused_keys(server) <= {"list"}
        server.kill()


def test_a_released_directory_gets_checksums(context):
    context.require_capstan()
    server = context.server(directives(SCENARIOS["one_node_killed"][1]), start=False)
    expected = unpack("b7cfa69", "one_node_killed", [server])
    assert "format 2" in inspect(server, "status").stdout
    server.start().crash()
    assert "format 2" not in inspect(server, "status").stdout
    wait_until_holds([server.crash()], "STRONG", expected)
    server.terminate()
    verdict = inspect(server, "verify")
    assert verdict.stdout.startswith("OK") and "damaged" not in server.log(), verdict.stdout


# -- clusters --------------------------------------------------------------------------------------------------------


def wait_until_refuses(node, keys):
    def matches():
        return refused_keys(node, local, ("CORRUPT", "STALE", "CLUSTERDOWN")) == keys

    wait_for(matches, "%s refuses exactly %s" % (node, keys), 2 * DEADLINE_S, 0.2)


def filled_cluster(context):
    cluster = context.cluster(3, {**CALM, **NO_SCRUB})
    cluster.insist(cluster.nodes[0], *WRITES[0])
    cluster.insist(cluster.nodes[0], "CONSISTENCY", "STRONG", "ID", "filler", 1, *WRITES[1])
    for node in cluster.nodes:
        eventually(node, "CONSISTENCY LOCAL LLEN list", len(ITEMS))
    for node in cluster.nodes:
        node.terminate()
    return cluster


def test_a_damaged_leader_hands_over_and_is_repaired(context):
    cluster = filled_cluster(context)
    cluster.start()
    leader = cluster.settle()
    cluster.insist(leader, "CONSISTENCY", "STRONG", "W", "ALL", "HSET", "logged", "a\nb", "c")
    leader.call("SAVE")
    damage_values(leader)
    flip(data_file(leader), b"name-150", -7)
    reply = cluster.others(leader)[0].call("GET", "name-007")
    assert reply.value == STRINGS["name-007"] or reply.is_error, reply  # an error if the hand-over timed out
    wait_until_refuses(leader, set())
    wait_for(lambda: lmdb_field(leader, "damaged_shards") == 0, "the repair is complete", DEADLINE_S)
    leader.terminate()
    assert inspect(leader, "verify").returncode == 0
    assert re.search(r"replica +%s; voters( n\d){3}\n +term +\d" % leader, inspect(leader, "status").stdout)
    assert re.search(r'index \d+ term \d+ .*\n  db 0 "logged" set field "a\\x0ab" "c"', inspect(leader, "log").stdout)


def test_damage_on_every_replica_costs_only_the_keys_without_a_copy(context):
    cluster = filled_cluster(context)
    first, second, empty = cluster.nodes
    damage_values(first)
    flip(data_file(second), b"value-007")
    flip(data_file(second), b"value-008")
    lose_disk(empty)
    cluster.start()
    for node in cluster.nodes:
        wait_until_refuses(node, {"name-007"})
    cluster.insist(empty, "SET", "name-007", STRINGS["name-007"])
    for node in cluster.nodes:
        wait_until_refuses(node, set())


def test_replicas_that_lost_different_keys_of_a_slot_repair_each_other(context):
    cluster = context.cluster(3, CALM)
    values = {"{slot}%d" % i: b"only-copy-%d" % i for i in range(3)}
    cluster.insist(cluster.nodes[0], "MSET", *(word for pair in values.items() for word in pair))
    read = "CONSISTENCY LOCAL MGET " + " ".join(values)
    for node in cluster.nodes:
        eventually(node, read, list(values.values()))
    for node, kept in zip(cluster.nodes, values.values()):
        node.terminate()
        for value in set(values.values()) - {kept}:
            flip(data_file(node), value)
    cluster.start()
    for node in cluster.nodes:
        wait_for(lambda: node.call(*read.split()).plain() == list(values.values()), "all is back", 4 * DEADLINE_S, 0.1)


def test_a_state_transfer_spreads_no_damage(context):
    cluster = context.cluster(3, {**CALM, **NO_SCRUB})
    lagging, source, gone = cluster.nodes
    cluster.insist(source, "MSET", "{a}same", "same-value", "{a}other", 1, "changed", 1, "stale", "stale-1")
    for node in cluster.nodes:
        eventually(node, "CONSISTENCY LOCAL GET changed", b"1")
    wait_for_version(cluster)
    lagging.terminate()
    cluster.insist(source, "MSET", "{a}other", 2, "changed", "changed-value")
    eventually(source, "CONSISTENCY LOCAL GET {a}other", b"2")
    maintain(source, "COMPACT")
    before = data_file(source).read_bytes()
    cluster.insist(source, "SET", "stale", "stale-2")
    for node in (source, gone):
        eventually(node, "CONSISTENCY LOCAL GET stale", b"stale-2")
    source.terminate()  # its flush compacts the log
    gone.terminate()
    lose_write(data_file(source), before, b"stale-1", b"stale-2")
    for marker in (b"same-value", b"changed-value"):
        flip(data_file(source), marker)
    for node in (source, lagging):
        node.start()
    for node in (lagging, source):
        eventually(node, "CONSISTENCY LOCAL MGET {a}same {a}other", [b"same-value", b"2"])
        assert all(node.call(*local("GET", key)).is_error for key in ("changed", "stale"))


def cluster_with_a_lagging_replica(context, values, *missed):
    """Returns it stopped. The first node lacks the missed write, which the others have compacted."""
    cluster = context.cluster(3, CALM)
    lagging, *current = cluster.nodes
    cluster.insist(lagging, "MSET", *(word for pair in values.items() for word in pair))
    for node in cluster.nodes:
        eventually(node, "CONSISTENCY LOCAL MGET " + " ".join(values), list(values.values()))
    wait_for_version(cluster)
    lagging.terminate()
    for command in (*missed, ("SET", "missed", 1)):
        cluster.insist(current[0], *command)
    for node in current:
        eventually(node, "CONSISTENCY LOCAL GET missed", b"1")
    for node in current:
        node.terminate()
    return cluster


def wait_until_reads(nodes, keys, values):
    for node in nodes:
        wait_for(lambda: node.call(*local("MGET", *keys)).plain() == values, "all is back", 4 * DEADLINE_S, 0.1)


def test_a_lagging_replica_keeps_the_only_copy_of_a_key(context):
    values = {"{slot}%d" % i: b"only-copy-%d" % i for i in range(3)}
    cluster = cluster_with_a_lagging_replica(context, values)
    for node, kept in zip(cluster.nodes, values.values()):
        for value in set(values.values()) - {kept}:
            flip(data_file(node), value)
    lagging, source, last = cluster.nodes
    for node in (source, lagging):
        node.start()
    wait_until_reads([lagging], ["missed", "{slot}1"], [b"1", b"only-copy-1"])
    last.start()
    wait_until_reads(cluster.nodes, values, list(values.values()))


def test_copies_that_may_be_outdated_are_kept_but_not_served(context):
    values = {"{a}same": b"same-value", "{a}changed": b"old-value", "{b}changed": b"old-value"}
    cluster = cluster_with_a_lagging_replica(context, values, ("MSET", "{a}changed", "new-a", "{b}changed", "new-b"))
    lagging, *current = cluster.nodes
    for node in current:
        for marker in (b"same-value", b"new-a", b"new-b"):
            flip(data_file(node), marker)
    cluster.start()
    wait_until_reads([lagging], ["missed"], [b"1"])
    eventually(lagging.crash(), "CONSISTENCY LOCAL KEYS {*", [])
    eventually(lagging, "CONSISTENCY LOCAL DBSIZE", len(["missed", "harness:probe"]))
    assert lmdb_field(lagging, "unverified_keys") == 3
    assert all(node.call(*local("GET", key)).is_error for node in cluster.nodes for key in values)
    wait_for(lambda: b"KEEP-COPIES" in lagging.call("CAPSTAN", "SCRUB", "ACCEPT-LOSS").value, "it refuses", DEADLINE_S)
    cluster.insist(lagging, "SET", "{a}changed", "by-hand")
    cluster.insist(lagging, "DEL", "{b}changed")
    wait_for(lambda: lmdb_field(lagging, "unverified_keys") == 1, "the writes replace their copies", DEADLINE_S)
    wait_for(lambda: not lagging.call("CAPSTAN", "SCRUB", "KEEP-COPIES").is_error, "no repair runs", DEADLINE_S)
    cluster.kill_all()
    cluster.start()
    wait_until_reads(cluster.nodes, values, [b"same-value", b"by-hand", None])


def wait_until_answers(node, decision, text):
    """Waits until the reply to the decision has the text. A node may be busy at first, but must not carry it out."""

    def matches():
        reply = node.call("CAPSTAN", "SCRUB", decision)
        assert reply.is_error, "%s has carried out %s" % (node, decision)
        return text in reply.value.decode()

    wait_for(matches, "%s answers %s" % (node, text), 2 * DEADLINE_S, 0.1)


def decide(node, decision):
    wait_for(lambda: not node.call("CAPSTAN", "SCRUB", decision).is_error, decision + " succeeds", 2 * DEADLINE_S, 0.1)


def test_accepting_a_loss_waits_for_the_decision_on_the_copies_of_other_nodes(context):
    for decision, value in (("KEEP-COPIES", b"old-value"), ("DROP-COPIES", None)):
        cluster = cluster_with_a_lagging_replica(context, {"key": b"old-value"}, ("SET", "key", "new-value"))
        lagging, *current = cluster.nodes
        for node in current:
            flip(data_file(node), b"new-value")
        cluster.start()
        wait_for(lambda: lmdb_field(lagging, "unverified_keys") == 1, "the copy is kept", 2 * DEADLINE_S)
        for node in current:
            wait_for(lambda: lmdb_field(node, "lost_ranges") == 1, "the damage is found", DEADLINE_S)
            wait_until_answers(node, "ACCEPT-LOSS", "DROP-COPIES on %s first" % lagging)
        assert lmdb_field(lagging, "unverified_keys") == 1
        decide(lagging, decision)
        for node in current:  # where a copy is kept, this only hastens the repair
            decide(node, "ACCEPT-LOSS")
        decide(lagging, "ACCEPT-LOSS")
        wait_until_reads(cluster.nodes, ["key"], [value])
        cluster.kill_all()


def test_no_decision_overrules_a_replica_that_is_down(context):
    cluster = cluster_with_a_lagging_replica(context, {"key": b"old-value"}, ("SET", "key", "new-value"))
    lagging, damaged, intact = cluster.nodes
    flip(data_file(damaged), b"new-value")
    for node in (damaged, lagging):
        node.start()
    wait_for(lambda: lmdb_field(lagging, "unverified_keys") == 1, "the copy is kept", 2 * DEADLINE_S)
    wait_until_answers(lagging, "KEEP-COPIES", "node %s is unreachable" % intact)
    decide(lagging, "DROP-COPIES")
    wait_until_answers(damaged, "ACCEPT-LOSS", "CAPSTAN LEAVE %s FORCE" % intact)
    intact.start()
    for node in (damaged, lagging):
        decide(node, "ACCEPT-LOSS")
        assert "is accepted" not in node.log()
    wait_until_reads(cluster.nodes, ["key"], [b"new-value"])


def test_a_loss_can_be_accepted_once_the_missing_node_is_removed(context):
    cluster = context.elastic_cluster(3, shards=1)
    cluster.retry("n1", "SET", "key", "only-copy")
    for node in cluster.nodes:
        eventually(node, "CONSISTENCY LOCAL GET key", b"only-copy")
    wait_for_version(cluster)
    for node in cluster.nodes:
        node.terminate()
        flip(data_file(node), b"only-copy")
    staying = [cluster["n1"].start(), cluster["n2"].start()]
    for node in staying:
        wait_for(lambda: lmdb_field(node, "lost_ranges") == 1, "the damage is found", DEADLINE_S)
    wait_until_answers(staying[0], "ACCEPT-LOSS", "CAPSTAN LEAVE n3 FORCE")
    cluster.retry("n1", "CAPSTAN", "LEAVE", "n3", "FORCE")
    assert cluster.retry("n1", "CAPSTAN", "SCRUB", "ACCEPT-LOSS") == ["shards", 1, "accepted-ranges", 1]
    decide(staying[1], "ACCEPT-LOSS")
    wait_until_reads(staying, ["key"], [None])


def test_accepting_a_loss_brings_no_deleted_key_back(context):
    context.require_capstan()
    server = context.server(NO_SCRUB)
    server.call("MSET", "{s}cold", "cold-value", "{s}deleted", 1)
    server.restart().call("SAVE")
    before = data_file(server).read_bytes()
    server.call("DEL", "{s}deleted")
    server.terminate()
    lose_write(data_file(server), before, b"cold-value", b"cold-value")
    assert maintain(server.start(), "SCRUB")["lost-ranges"] == 1
    assert server.call("KEYS", "*").plain() == [] and server.call("DBSIZE").value == 0
    assert b"2 lost keys" in server.call("CAPSTAN", "SCRUB", "ACCEPT-LOSS").value
    maintain(server, "SCRUB", "DROP-COPIES")
    maintain(server, "SCRUB", "ACCEPT-LOSS")
    assert server.crash().call("MGET", "{s}cold", "{s}deleted").plain() == [None, None]


def test_a_move_keeps_the_replica_that_has_the_only_copy(context):
    cluster = context.elastic_cluster(3, shards=1)
    cluster.retry("n1", "SET", "key", "only-copy")
    for node in cluster.nodes:
        eventually(node, "CONSISTENCY LOCAL GET key", b"only-copy")
    wait_for_version(cluster)
    leaving, staying = cluster["n3"], [cluster["n1"], cluster["n2"]]
    leaving.terminate()
    cluster.retry("n1", "SET", "missed", 1)
    for node in staying:
        eventually(node, "CONSISTENCY LOCAL GET missed", b"1")
    for node in staying:
        node.terminate()
        flip(data_file(node), b"only-copy")
    for node in staying:
        node.start()
    # Their pauses between repairs are by then longer than a move.
    wait_for(lambda: all(node.log().count("repairing 1 buckets") >= 3 for node in staying), "both retry", DEADLINE_S)
    leaving.start()
    cluster.retry("n1", "CAPSTAN", "LEAVE", "n3")
    cluster.left("n3")
    wait_until_reads(staying, ["key"], [b"only-copy"])


def bitmap_with_a_dropped_write(context, marker):
    """The page with the marker misses the second of two weak writes, which patch different blocks."""
    cluster = context.cluster(1, {**CALM, **NO_SCRUB})
    node = cluster.nodes[0]
    wait_for_version(cluster)
    mask = int.from_bytes(b"bit-mask", "little")
    bits = [80063 - bit for bit in range(64) if mask >> bit & 1]
    script = "for _, bit in ipairs(ARGV) do redis.call('SETBIT', KEYS[1], bit, 1) end"
    cluster.insist(node, *local("EVAL", script, 1, "the-bitmap", *bits))
    node.call("SAVE")
    before = data_file(node).read_bytes()
    cluster.insist(node, *local("SETBIT", "the-bitmap", 0, 1))
    cluster.insist(node, "STRLEN", "the-bitmap")
    node.terminate()
    lose_write(data_file(node), before, marker, marker)
    eventually(node.start(), "EXISTS other", 0)
    return node


def test_a_missing_row_of_bit_patches_is_noticed(context):
    read, scrubbed = (bitmap_with_a_dropped_write(context, b"bit-mask") for _ in range(2))
    assert error_word(read.call(*local("GETBIT", "the-bitmap", 0))) == "CORRUPT"
    assert maintain(scrubbed, "SCRUB")["lost-ranges"] == 1


def test_an_outdated_key_row_of_a_bitmap_does_not_stop_the_node(context):
    node = bitmap_with_a_dropped_write(context, b"the-bitmap")
    node.call(*local("COPY", "the-bitmap", "copy"))
    assert maintain(node, "SCRUB")["lost-ranges"] > 0


def test_a_damaged_hint_is_not_delivered(context):
    cluster, (writer, *away), fallbacks = homes_and_fallbacks(context)
    for node in away:
        node.kill()
    eventually(writer, "CONSISTENCY EVENTUAL W 3 SET text hinted-value", b"OK")
    writer.terminate()
    for node in fallbacks:
        assert hints(node)
        node.kill()
    damaged = fallbacks[0]
    flip(data_file(damaged, "0/hints"), b"hinted-value")
    assert "hints/data.mdb" in inspect(damaged, "verify").stdout
    for node in (damaged, *away):
        node.start()
    wait_for(lambda: "hints are dropped" in damaged.log(), "the damage is found", DEADLINE_S)
    cluster.start()
    for node in away:
        eventually(node, "CONSISTENCY LOCAL GET text", b"hinted-value")
    wait_until_delivered(fallbacks)
