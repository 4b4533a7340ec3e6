"""redis-py and ioredis, in Sentinel and in Cluster mode, keep read-your-writes, order and WATCH across failovers.

Errors are retried. The first reply that is no error must be right.
"""

import contextlib
import itertools
import logging
import os
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import redis
from redis.exceptions import RedisClusterException
from redis.sentinel import Sentinel

from testbed.clients.client_ports import SENTINEL, cluster_with_ports, settle, wait_for_ports
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.clients.redis_py_cluster import redis_cluster
from testbed.cluster import CALM, wait_until_right
from testbed.marks import quick

STALL_TIMEOUT = 0

ROUNDS = 10
NUMBERS = [str(number) for number in range(20)]
# redis-py 4.3 raises the last two while it replaces a lost primary.
RETRIED = (redis.RedisError, RedisClusterException, IndexError, AttributeError)


def first_success(action):
    attempts, results = itertools.count(), []

    def errors():
        try:
            results.append(action(next(attempts)))
        except RETRIED as error:
            yield repr(error)

    wait_until_right(errors, "a reply that is no error", 90.0)
    return results[0]


class RedisPy:
    def __init__(self, client):
        self.client = client
        self.close = client.close

    def check(self, prefix, _state):
        first_success(lambda _: self.client.set(prefix, "mine"))
        assert first_success(lambda _: self.client.get(prefix)) == "mine"
        key = first_success(lambda attempt: self.push("%sl%d" % (prefix, attempt)))
        pushed = first_success(lambda _: self.client.lrange(key, 0, -1))
        assert list(dict.fromkeys(pushed)) == NUMBERS, "%s pushed %s" % (type(self.client).__name__, pushed)
        assert first_success(lambda attempt: self.aborts(prefix + "w", attempt))

    def push(self, key):
        self.client.type(key)  # a cluster pipeline does not look for a new primary
        with self.client.pipeline(transaction=False) as pipe:
            for number in NUMBERS:
                pipe.rpush(key, number)
            # After a broken connection, redis-py 6's cluster pipeline resends each command, also past one that fails.
            # If it may raise that error, it then repeats them all on the same key, and so reorders them itself.
            for reply in pipe.execute(raise_on_error=False):
                if isinstance(reply, Exception):
                    raise reply
        return key

    def aborts(self, key, value):
        owner = self.client
        if isinstance(owner, redis.RedisCluster):  # which has transactions only on a node's own connection
            owner.type(key)
            owner = owner.get_redis_connection(owner.get_node_from_key(key))
        with owner.pipeline() as pipe, contextlib.suppress(redis.WatchError):
            pipe.watch(key)
            self.client.set(key, value)
            pipe.multi()
            pipe.set(key, "overwritten").execute()
            return False
        return True


class Ioredis:
    def __init__(self, mode, addresses):
        command = ["node", os.path.join(NODE, "ioredis_failover.mjs"), mode, *["%s:%d" % pair for pair in addresses]]
        pipe = subprocess.PIPE
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, text=True)

    def check(self, prefix, state):
        print(prefix, state, file=self.process.stdin, flush=True)
        assert self.process.stdout.readline() == "ok\n", "%s: %s" % (self.process.args[2], self.process.stderr.read())

    def close(self):
        self.process.kill()
        self.process.communicate()


def four_clients(cluster):
    sentinels = [(node.host, node.directives[SENTINEL]) for node in cluster.nodes]
    yield RedisPy(Sentinel(sentinels, socket_timeout=30).master_for("capstan", decode_responses=True))
    yield RedisPy(redis_cluster(cluster))
    yield Ioredis("sentinel", sentinels)
    yield Ioredis("cluster", [(node.host, node.port) for node in cluster.nodes])


def check_all(clients, fault=None):
    """The clients work during the fault, if there is one, and for some rounds afterwards."""
    over = threading.Event()

    def work(client):
        for _ in itertools.chain(iter(over.is_set, True), range(ROUNDS)):
            client.check("{b}" + os.urandom(8).hex(), "busy" if fault else "idle")  # in shard 0

    with ThreadPoolExecutor(len(clients)) as pool:
        futures = [pool.submit(work, client) for client in clients]
        try:
            if fault:
                fault()
        finally:
            over.set()
        for future in futures:
            future.result()


def across_failovers(context, shards):
    cluster = cluster_with_ports(context, {"shards": shards})
    leader = settle(cluster)[0]
    install_node_packages()
    logging.getLogger("redis.cluster").setLevel(logging.CRITICAL + 1)

    def lose(stop):
        cluster.insist(leader, "SET", "b", 1)
        stop()
        cluster.insist(cluster.others(leader)[0], "SET", "b", 2)

    def bring_back():
        leader.start()
        wait_for_ports(cluster)
        settle(cluster)

    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(contextlib.closing(client)) for client in four_clients(cluster)]
        check_all(clients)
        lose(leader.terminate)
        bring_back()
        check_all(clients)
        lose(leader.kill)
        check_all(clients)
        check_all(clients, bring_back)
        for node in cluster.others(leader):  # Sentinel clients stay with a former master, which still serves them
            node.call("CLIENT", "KILL", "LADDR", "%s:%d" % (node.host, node.port))
        check_all(clients)
        check_all(clients, lambda: lose(leader.kill))


@quick
def test_one_shard(context):
    across_failovers(context, 1)


def test_three_shards(context):
    across_failovers(context, 3)


def test_ioredis_without_a_redirect_port(context):
    cluster = context.cluster(directives=CALM)
    leader = settle(cluster)[0]
    assert "redirect-port is not set" in leader.log()
    install_node_packages()
    with contextlib.closing(Ioredis("cluster", [(node.host, node.port) for node in cluster.nodes])) as client:
        check_all([client])
        leader.restart()
        settle(cluster)
        check_all([client])
