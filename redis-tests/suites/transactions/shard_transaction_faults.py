"""Transactions across shards while nodes fail, leaders change and memory runs out."""

import time

from testbed.clients.client_ports import agreed_leaders, hand_over
from testbed.clients.transactions import HOLD, SHARDED, block, settled_cluster, transact, wait_until_locked
from testbed.cluster import DEADLINE_S, strong
from testbed.harness import durable, wait_for
from testbed.marks import quick
from testbed.workloads.bank import Bank, audit, open_accounts

IO_THREADS = 2

QUICK = {"script-time-limit": "60000", "election-timeout": "300", "strong-timeout": "3000"}


def test_the_total_survives_kills_and_transfers(context):
    context.require_deep()
    cluster = settled_cluster(context, QUICK)
    open_accounts(cluster.nodes[0])
    with Bank(cluster.nodes, context.random.random()) as bank:
        for _ in range(10):
            bank.wait_for_progress()
            hand_over(cluster, context.random.choice(cluster.nodes), context.random.randrange(4))
            bank.wait_for_progress()
            wait_for(lambda: agreed_leaders(cluster), "every shard has a leader", DEADLINE_S)[0].kill()
            bank.wait_for_progress()
            cluster.kill_all()
            cluster.start()
        bank.wait_for_progress()


def test_a_single_node_recovers_whole_transactions(context):
    context.require_capstan()
    server = context.server({**durable(context.program, "everysec"), **SHARDED})
    open_accounts(server)
    with Bank([server], context.random.random()) as bank:
        for threads in "3142" * (10 if context.deep else 1):
            bank.wait_for_progress()
            server.kill()
            server.directives["io-threads"] = threads
            server.start()
    with server.connect() as client:
        assert not audit(client).is_error


@quick
def test_locks_and_waiters_outlast_their_coordinator(context):
    cluster = settled_cluster(context, QUICK)
    home, participant, other = cluster["n2"], cluster["n3"], cluster["n1"]
    with block(other, "BLPOP", "{b}jobs", "{c}jobs", 0) as waiter, home.connect() as holder:
        holder.send("EVAL", HOLD, 2, "b", "c")
        wait_until_locked(participant, "c")
        home.kill()
        started = time.monotonic()
        wait_for(lambda: participant.call(*strong(20, "GET", "c")).is_null, "the lock is free", DEADLINE_S)
        context.note("a lock was free %.2f s after its coordinator was killed" % (time.monotonic() - started))
        assert cluster.insist(participant, "MGET", "b", "c").plain() == [None, None]
        cluster.insist(participant, "RPUSH", "{b}jobs", "x")
        assert waiter.read().plain() == [b"{b}jobs", b"x"]


def test_a_waiter_leaves_a_frozen_leader(context):
    cluster = settled_cluster(context, {**QUICK, "strong-timeout": "600000", "stall-timeout": "0"})
    with block(cluster["n1"], "BLPOP", "b", "d", 0) as waiter:
        cluster["n2"].pause()
        cluster.insist(cluster["n1"], "RPUSH", "d", "x")
        assert waiter.read().plain() == [b"d", b"x"]


def test_a_full_node_refuses_the_whole_transaction(context):
    context.require_capstan()
    server = context.server({**SHARDED, "maxmemory": "1mb", "maxmemory-policy": "volatile-lru"})
    with server.connect() as client:
        client.call("MSET", "a", 1, "b", 1)
        wait_for(lambda: client.call("APPEND", "{a}big", "x" * 100000).is_error, "the node is full", DEADLINE_S, 0)
        assert client.call("MSET", "a", 2, "b", 2).value.startswith(b"OOM")
        assert transact(client, ["DEL", "b"], ["SET", "a", 2]).value.startswith(b"EXECABORT")
        assert client.call("MGET", "a", "b").plain() == [b"1", b"1"]
        assert client.call("DEL", "a", "b", "{a}big").value == 3


def test_a_transaction_that_times_out_during_a_failing_handover_frees_its_keys(context):
    """The handover holds back the abort for longer than the abort's own timeout."""
    cluster = settled_cluster(context, {"script-time-limit": "60000", "election-timeout": "3000"})
    home, participant, frozen = cluster["n2"], cluster["n3"], cluster["n1"]
    with participant.connect() as holder, home.connect() as client, home.connect() as operator:
        holder.send("EVAL", HOLD, 2, "c", "a")
        wait_until_locked(participant, "c")
        client.send(*strong(1000, "MSET", "b", 1, "c", 1))
        wait_for(lambda: b"executing" in home.call("CAPSTAN", "TRANSACTIONS").raw, "it waits for the lock", DEADLINE_S)
        frozen.pause()
        operator.send("CAPSTAN", "TRANSFER", 0, frozen.name)
        assert client.read().is_error
        operator.read()
        wait_for(lambda: home.call(*strong(100, "GET", "b")).is_null, "the lock is free", DEADLINE_S)
