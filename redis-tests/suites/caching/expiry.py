"""Background expiry keeps pace with the writes."""

import functools
import threading

from testbed.cluster import CALM, local
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.resp import encode

IO_THREADS = 2

KEYS_PER_CALL = 500
FLOOD = "for i = 1, %d do redis.call('SET', KEYS[1] .. i, 'v', 'PX', 1) end" % KEYS_PER_CALL
PADDING = "x" * 20_000  # a loop iteration reads only a few calls


@quick_among("one_node_1_shards")
def tests(context):
    for shards in 1, 4:
        yield "one_node_%d_shards" % shards, functools.partial(on_one_node, shards)
        yield "three_nodes_%d_shards" % shards, functools.partial(on_three_nodes, shards)


def keeps_pace(server, level, deep):
    """Writes without a pause, until less than a quarter of the written keys is stored. Returns False if it never is."""
    min_calls, max_calls = 2000 if deep else 200, 4000
    kept_pace = threading.Event()
    with server.connect(timeout=120) as client:
        def send():
            for call in range(max_calls):
                if kept_pace.is_set():
                    break
                script = "EVAL", FLOOD, 1, "{%d}%s" % (call, level), PADDING
                client.send_raw(encode("CONSISTENCY", level, "TIMEOUT", 60000, *script) + encode(*local("DBSIZE")))
            client.send("PING")

        sender = threading.Thread(target=send)
        sender.start()
        calls = 0
        while (reply := client.read()).value != b"PONG":
            assert not reply.is_error, reply
            calls += 1
            if client.read().value < calls * KEYS_PER_CALL / 4 and calls >= min_calls:
                kept_pace.set()
        sender.join()
    return kept_pace.is_set()


def on_one_node(shards, context):
    context.require_capstan()
    server = context.server({"shards": shards, "io-threads": 1})
    assert keeps_pace(server, "STRONG", context.deep)
    wait_for(lambda: server.call("DBSIZE").value == 0, "all keys are removed", 60)


def on_three_nodes(shards, context):
    cluster = context.cluster(3, {**CALM, "shards": shards})
    leader = cluster.settle()
    cluster.insist(leader, "FLUSHALL")
    for level in "STRONG", "EVENTUAL", "LOCAL":
        assert keeps_pace(leader, level, context.deep), level
        for node in cluster.nodes:
            wait_for(lambda: node.call(*local("DBSIZE")).value == 0, "all keys are removed", 60)


def test_dropped_removals_are_repeated(context):
    cluster = context.cluster(3, {"enable-debug-command": "yes"})
    leader = cluster.settle()
    for node in cluster.nodes:
        node.call("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    cluster.insist(leader, "FLUSHALL")
    cluster.insist(leader, "EVAL", FLOOD, 1, "k")
    leader.call("SAVE")
    cluster.isolate(leader)
    leader.call("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    cluster.wait_for_leader(cluster.others(leader))
    cluster.heal()

    def is_empty():
        cluster.insist(leader, "SET", "busy", 1)  # an idle shard would flush, which restarts the search
        return leader.call(*local("DBSIZE")).value <= 2  # with the key of the cluster's probes

    wait_for(is_empty, "the first leader, which is the only one that expires keys, leads again", 60)
    assert int(info(leader)["expired_keys"]) >= KEYS_PER_CALL
