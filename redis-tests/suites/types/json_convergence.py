"""Replicas agree on JSON documents after weak writes on all sides of partitions."""

import json

from testbed.cluster import local
from testbed.datatypes.json_replicas import agreed_documents, ask
from testbed.differential.json_generator import Generator, words
from testbed.marks import quick
from testbed.nodes.conflicts import conflict_cluster, exchange_writes

STALL_TIMEOUT = 0


@quick
def test_random_writes_converge(context):
    cluster, *_ = conflict_cluster(context)
    keys = ["%s:%d" % (policy, number) for policy in ("lww", "max", "concat") for number in range(15)]
    generator, tally = Generator(context.random, keys), {"sum": 0}
    ask(cluster.nodes[0], 'JSON.SET tally $ {"sum":0}')
    exchange_writes(cluster, cluster.nodes)
    for number in range(20 if context.deep else 4):
        cluster.isolate(*context.random.sample(cluster.nodes, context.random.randint(1, 2)))
        for node in context.random.choices(cluster.nodes, k=12):
            with node.connect() as client:
                for reply in client.pipeline([local(*words(generator.command())) for _ in range(80)]):
                    if reply.is_error:
                        assert reply.value.startswith((b"ERR", b"WRONGTYPE")) and b"stored" not in reply.value
            name, addend = "%s-%d" % (node, number), context.random.choice([1, -7, 0.25])
            ask(node, "JSON.NUMINCRBY tally sum %s" % addend)
            ask(node, 'JSON.MERGE tally $ {"%s":%s}' % (name, addend))
            tally.update({name: addend, "sum": tally["sum"] + addend})
        documents = agreed_documents(cluster, [*keys, "tally"])
        assert documents["tally"] == tally and len(documents) > len(keys) / 2
        for key, document in documents.items():
            if isinstance(document, dict):
                assert ask(cluster.nodes[0], "JSON.OBJKEYS " + key) == list(map(str.encode, document))
    for key, document in documents.items():
        strong = json.loads(cluster.insist(cluster.nodes[0], "JSON.GET", key).value)
        assert json.dumps(strong) == json.dumps(document)


def test_commands_after_concurrent_writes(context):
    cluster, leader, a, b = conflict_cluster(context)
    repairs = {"SET %s x 0": b'{"x":0,"y":2}', "DEL %s x": b'{"y":2}', 'MERGE %s $ {"x":[]}': b'{"x":[],"y":2}',
               "SET %s $ 5": b"5", "MSET %s $.* 0": b'{"x":0,"y":0}', "CLEAR %s": b"{}"}
    manual = ["manual:%d" % number for number in range(len(repairs))]
    for key in [*manual, "deleted", "manual:order"]:
        ask(a, 'JSON.SET %s $ {"x":1,"y":2}' % key)
    ask(a, "JSON.SET number $ 1")
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(a)
    for node, patch in ((a, '{"q":0,"p":0}'), (b, '{"r":0,"s":0,"q":0}')):
        ask(node, "JSON.MERGE manual:order $ " + patch)
        ask(node, "JSON.NUMINCRBY number $ 2")
        for key in manual:
            ask(node, 'JSON.SET %s x "%s"' % (key, node))
    ask(a, "DEL deleted")
    ask(b, "JSON.SET deleted y 3")
    assert agreed_documents(cluster, ["deleted", "number"]) == {"deleted": {"y": 3}, "number": 5}
    assert ask(a, "JSON.DEL deleted y") == 1 and ask(a, "JSON.GET deleted") == b"{}"
    ask(a, "JSON.SET manual:order a 0")
    assert b"".join(ask(a, "JSON.OBJKEYS manual:order")) == b"xyrpsqa"
    # Replacing one document must not hide the conflict in the next.
    assert leader.call("JSON.MSET", manual[0], "$", 1, manual[1], "$[?@!=2]", 1).value.startswith(b"CONFLICT")
    for key, (repair, result) in zip(manual, repairs.items()):
        assert leader.call("JSON.STRAPPEND", key, "x", '"!"').value.startswith(b"CONFLICT")
        assert leader.call("JSON.GET", key, "y").value == b"2"
        assert leader.call("JSON.OBJKEYS", key).plain() == [b"x", b"y"]
        assert not leader.call(*("JSON." + repair % key).split()).is_error
        assert leader.call("JSON.GET", key).value == result


def test_a_script_cannot_hide_members_in_the_root(context):
    cluster, leader, a, b = conflict_cluster(context)
    assert leader.call("CAPSTAN", "CONFIG", "SET", "resolve", """* lua 'return [[{ "m": 1}]]'""").value == b"OK"
    cluster.isolate(a)
    for number, node in enumerate((a, b)):
        ask(node, "JSON.SET root $ [%d]" % number)
        ask(node, 'JSON.SET member $ {"x":%d}' % number)
    cluster.heal()
    exchange_writes(cluster, cluster.nodes)
    assert leader.call("JSON.GET", "member").value == b'{"x":{"m":1}}'
    assert leader.call("JSON.GET", "root").value.startswith(b"CONFLICT")
    token, siblings = leader.call("SIBLINGS", "root").plain()
    assert len(siblings) == 2 and leader.call("RESOLVE", "root", "CONTEXT", token, '{"m":1}').is_error


def test_a_path_that_matches_a_number_twice_keeps_concurrent_increments(context):
    cluster, _, a, b = conflict_cluster(context)
    ask(a, 'JSON.SET k $ {"i":1,"f":0.5}')
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(a)
    assert ask(a, "JSON.NUMINCRBY k $[*,*] 10") == b"[11,10.5,21,20.5]"
    ask(b, "JSON.NUMINCRBY k $.* 5")
    assert agreed_documents(cluster, ["k"]) == {"k": {"i": 26, "f": 25.5}}


def test_a_small_weak_increment_counts_after_large_ones_have_cancelled_out(context):
    _, _, node, _ = conflict_cluster(context)
    kinds = [("JSON.SET j $ %s", "JSON.NUMINCRBY j $ %s", "JSON.GET j"), ("SET s %s", "INCRBYFLOAT s %s", "GET s"),
             ("HSET h f %s", "HINCRBYFLOAT h f %s", "HGET h f"), ("ZADD z %s m", "ZINCRBY z %s m", "ZSCORE z m")]
    wrong = []
    with node.connect() as client:
        client.call("CONSISTENCY", "LOCAL")
        for assign, add, read in kinds:
            steps = [assign % 2.0**70, add % -2.0**70, add % 0.0, add % 1, add % 1.5]
            for first in range(len(steps) + 1):
                lines = [*steps[:first], "MULTI", *steps[first:], "EXEC", read]
                replies = [client.call(*line.split()) for line in lines]
                wrong += [(read, first, replies[-1].value)] * (float(replies[-1].value) != 2.5)
    assert not wrong, wrong
