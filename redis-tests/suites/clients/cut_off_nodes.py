"""A node that has been cut off for longer than strong-timeout refuses STRONG at once, and keeps its weak clients."""

import contextlib
import time

from redis import RedisError
from redis.sentinel import Sentinel

from testbed.clients.client_ports import SENTINEL, cluster_with_ports, connect, fields, settle
from testbed.clients.node_programs import run_node
from testbed.cluster import DEADLINE_S, error_word, local, strong
from testbed.harness import wait_for

TIMEOUT_MS = 1000
LOGINS = {"pages": "local", "carts": "eventual", "lone": "eventual,w=1,r=1", "orders": "strong"}


def setup(context):
    context.require_capstan()


def start(context, shards=1):
    cluster = cluster_with_ports(context, {"strong-timeout": TIMEOUT_MS, "shards": shards, "io-threads": 2},
                                 network="proxies")
    leader = settle(cluster)[0]
    for user, level in LOGINS.items():
        cluster.insist(leader, "ACL", "SETUSER", user, "on", ">secret", "~*", "&*", "+@all", "consistency=" + level)
    for node in cluster.nodes:
        wait_for(lambda: len(node.call("ACL", "USERS").plain()) > len(LOGINS), "the users spread", DEADLINE_S)
    return cluster, leader, cluster.others(leader)[0]


def log_in(context, node, user, port=None):
    client = context.enter(connect(node, port) if port else node.connect())
    assert client.call("AUTH", user, "secret").value == b"OK"
    return client


def timed(action):
    started = time.monotonic()
    return action(), (time.monotonic() - started) * 1000


def wait_for_refusals(node):
    def is_refused_at_once():
        reply, took_ms = timed(lambda: node.call("GET", "probe"))
        return reply.is_error and took_ms < TIMEOUT_MS / 10

    wait_for(is_refused_at_once, f"{node} refuses STRONG at once", DEADLINE_S)


def test_strong_requests_are_refused_at_once_and_weak_ones_go_on(context):
    cluster, _, node = start(context, shards=3)
    cluster.isolate(node)
    wait_for_refusals(node)
    client = context.enter(node.connect())
    requests = [[("SET", "a", 1)], [("MSET", "a", 1, "b", 1, "c", 1)], [("DBSIZE",)], [("BLPOP", "list", 0)],
                [("EVAL", "return redis.call('INCR', KEYS[1])", 1, "a")],
                [("CONSISTENCY", "STRONG", "ONCE", "t", "INCR", "a")],
                [("MULTI",), ("INCR", "a"), ("INCR", "b"), ("EXEC",)], [("INCR", key) for key in "abcd"]]
    rounds = 5
    for request in requests:
        def refuse_all():
            for _ in range(rounds):
                assert error_word(client.pipeline(request)[-1]) == "CLUSTERDOWN", request

        assert timed(refuse_all)[1] < rounds * TIMEOUT_MS / 2, request

    def serve_pages():
        for page in range(1, 51):
            refused, views = client.pipeline([("GET", "a"), local("INCR", "views")])
            assert refused.is_error and views.value == page

    assert timed(serve_pages)[1] < 10 * TIMEOUT_MS
    reply, took_ms = timed(lambda: client.call(*strong(300, "GET", "a")))
    assert error_word(reply) == "CLUSTERDOWN" and took_ms >= 290
    client.send(*strong(int(DEADLINE_S * 1000), "MGET", "a", "b", "c", "d"))
    cluster.heal()
    assert client.read(DEADLINE_S).plain() == [None] * 4


def place(node):
    return [node.host.encode(), b"%d" % node.port]


def master_of(sentinel):
    return sentinel.call("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "capstan").plain()


def listen(context, node, user):
    client = log_in(context, node, user, SENTINEL)
    client.call("SUBSCRIBE", "+switch-master")
    return client


def expect_switch(listener, old, new):
    assert listener.read(DEADLINE_S).plain()[2] == b" ".join([b"capstan", *place(old), *place(new)])


def test_the_sentinel_names_its_own_node_to_the_logins_that_it_can_serve(context):
    cluster, leader, node = start(context)
    sentinels = {user: log_in(context, node, user, SENTINEL) for user in LOGINS}
    listeners = {user: listen(context, node, user) for user in LOGINS}
    served, others = ("pages", "lone"), ("carts", "orders")
    cluster.isolate(node)
    for user in served:
        expect_switch(listeners[user], leader, node)
        assert master_of(sentinels[user]) == place(node)
        assert fields(sentinels[user].call("SENTINEL", "MASTER", "capstan").plain())["flags"] == b"master"
        client = log_in(context, node, user)
        assert client.call("ROLE").plain()[0] == b"master" and b"role:master" in client.call("INFO").value
        assert client.call("SET", user, "cut off").value == b"OK"
    for user in others:
        assert master_of(sentinels[user]) == place(leader)
        assert log_in(context, node, user).call("ROLE").plain()[0] == b"slave"
    cluster.heal()
    for user in served:
        expect_switch(listeners[user], node, leader)
        assert master_of(sentinels[user]) == place(leader)
        wait_for(lambda: leader.call("GET", user).value == b"cut off", "the write arrives", DEADLINE_S)
    for user in others:
        assert listeners[user].call("PING").plain() == [b"pong", b""]  # no event has come first


def test_a_pattern_that_the_node_cannot_serve_keeps_clients_at_the_leader(context):
    cluster, leader, node = start(context)
    listener = listen(context, node, "pages")
    cluster.isolate(node)
    expect_switch(listener, leader, node)
    assert node.call("CONFIG", "SET", "consistency", "lock:* strong").value == b"OK"
    expect_switch(listener, node, leader)
    assert master_of(log_in(context, node, "pages", SENTINEL)) == place(leader)


def test_redis_py_and_ioredis_move_to_the_node_that_is_left(context):
    cluster, leader, node = start(context)
    login = {"username": "pages", "password": "secret"}
    places = [(each.host, each.directives[SENTINEL]) for each in (leader, node)]
    client = Sentinel(places, sentinel_kwargs=login, **login).master_for("capstan")
    assert client.set("python", "before")

    def lose_the_others():
        for each in cluster.others(node):
            each.kill()

    def writes():
        with contextlib.suppress(OSError, RedisError):
            return client.set("python", "after")

    run_node(cluster, "ioredis_cut_off.mjs", lose_the_others, [",".join("%s:%d" % each for each in places)])
    wait_for(writes, "redis-py writes", DEADLINE_S)
    assert node.call(*local("MGET", "python", "node")).plain() == [b"after", b"after"]
