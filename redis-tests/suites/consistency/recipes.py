"""The code of docs/recipes.md, extracted from the page. Each recipe runs through a failover and through a partition."""

import concurrent.futures
import sqlite3
import threading
import types

import pytest
import redis

from testbed.cluster import DEADLINE_S, fields
from testbed.harness import wait_for

from suites.start.manual import code_blocks

HOUR_MS = 3_600_000
# With LOCAL as the default, a recipe is STRONG only if its code says so.
DIRECTIVES = {"consistency": "LOCAL", "shards": 1, "strong-timeout": 300}

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(directives=DIRECTIVES)


def load_page():
    page = types.ModuleType("recipes")
    exec("\n".join(code_blocks("docs/recipes.md", "python")), vars(page))
    return page


class Scene:
    """An empty cluster and the page's code. `old` is a client of the leader; `near` and `far` use the followers."""

    def __init__(self, context):
        context.require_capstan()
        self.random = context.random
        self.page = load_page()
        self.cluster = shared["cluster"]
        self.cluster.mend()
        self.leader = self.cluster.settle()
        nodes = [self.leader, *self.cluster.others(self.leader)]
        self.clients = self.old, self.near, self.far = [self.page.connect(node.host, node.port) for node in nodes]
        wait_for(self.flush, "all nodes are empty", DEADLINE_S)

    def flush(self):
        """FLUSHALL misses the weak writes of an earlier test that have not reached the leader yet."""
        self.page.strong(self.old, "FLUSHALL")
        return not any(self.page.local(r, "DBSIZE") for r in self.clients)

    def everywhere(self, read, expected):
        wait_for(lambda: all(read(r) == expected for r in self.clients), "all nodes have %r" % (expected,), DEADLINE_S)

    def replicated(self, *command):
        """Waits until all replicas answer a read as the leader does."""
        self.everywhere(lambda r: self.page.local(r, *command), self.page.strong(self.old, *command))

    def cut_off_leader(self):
        self.cluster.isolate(self.leader)

    def restart_leader(self):
        self.leader.start()
        self.old.connection_pool.disconnect()

    def gives_up(self, function, *arguments):
        """Asserts that a function of the page fails at the old leader, with an error that `strong` would repeat."""
        patience, self.page.PATIENCE_S = self.page.PATIENCE_S, 0
        with pytest.raises(redis.ResponseError) as raised:
            function(self.old, *arguments)
        self.page.PATIENCE_S = patience
        assert isinstance(raised.value, self.page.CLASSES) or str(raised.value).startswith(self.page.CODES)

    def losing_replies(self, client, share):
        def execute_command(*command):
            reply = client.execute_command(*command)
            if self.random.random() < share:
                raise redis.ConnectionError("the reply is lost")
            return reply

        return types.SimpleNamespace(execute_command=execute_command)


def test_strong_repeats_only_the_errors_of_a_failover(context):
    """The installed redis-py turns the replies into exceptions, whose classes and texts depend on its version."""
    parser = redis.connection.DefaultParser(1024)
    codes = ["TRYAGAIN", "CLUSTERDOWN", "UNCERTAIN", "OVERLOADED", "WRONGTYPE"]

    def refuse(*_):
        raise parser.parse_error(codes.pop(0) + " reason")

    with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
        load_page().strong(types.SimpleNamespace(execute_command=refuse), "PING")


def accounts():
    db = sqlite3.connect(":memory:", isolation_level=None)
    db.executescript("CREATE TABLE accounts (id, balance, fence); INSERT INTO accounts VALUES (7, 0, 0)")
    return db


def test_lock_in_a_failover(context):
    s = Scene(context)
    holder, successor = s.page.Lock("account:7", HOUR_MS), s.page.Lock("account:7", HOUR_MS)
    token = holder.acquire(s.old)
    s.leader.kill()
    assert successor.acquire(s.near) is None, "the lock outlives its leader"
    assert holder.acquire(s.far) == token, "a repeated request gets the same token"
    assert holder.renew(s.far) and not successor.renew(s.near)
    holder.release(s.far)
    assert successor.acquire(s.near) > token


def test_lock_in_a_partition(context):
    s, db = Scene(context), accounts()
    paused, successor = s.page.Lock("account:7", HOUR_MS), s.page.Lock("account:7", HOUR_MS)
    old_token = paused.acquire(s.old)
    assert s.page.add_to_balance(db, 7, 1, old_token)
    s.cut_off_leader()
    s.gives_up(paused.renew)
    s.gives_up(s.page.Lock("another", HOUR_MS).acquire)
    assert successor.acquire(s.near) is None
    s.page.strong(s.near, "PEXPIRE", paused.key, 50)  # instead of waiting for an hour
    new_token = wait_for(lambda: successor.acquire(s.near), "the lock expires", DEADLINE_S)
    assert new_token > old_token and s.page.add_to_balance(db, 7, 10, new_token)

    s.cluster.heal()
    assert not s.page.add_to_balance(db, 7, 100, old_token)
    assert not paused.renew(s.old)
    paused.release(s.old)
    assert successor.renew(s.old), "the former holder cannot release the lock"
    assert db.execute("SELECT balance FROM accounts").fetchone() == (11,)


def test_queue_in_a_failover(context):
    """Replies get lost, a worker dies with its order, and the leader is killed under both producer and workers."""
    s = Scene(context)
    page, orders, stop = s.page, 100, threading.Event()
    page.CLAIM_AFTER_MS = 1  # so workers also take orders from each other
    clients = [s.losing_replies(client, 0.05) for client in (s.near, s.far)]
    page.create_queue(clients[0])
    first = page.submit(s.old, "shop-2", "order-0", 7)
    assert page.strong(s.old, "XREADGROUP", "GROUP", "billing", "dead", "STREAMS", "orders", ">")

    def work(client, name):
        while not stop.is_set():
            page.work(client, name, block_ms=50)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        jobs = [pool.submit(work, client, "worker-%d" % n) for n, client in enumerate(clients)]
        try:
            for number in range(orders):
                if number == orders // 2:
                    wait_for(lambda: page.strong(s.near, "GET", "revenue"), "the workers have begun", DEADLINE_S)
                    jobs.append(pool.submit(s.leader.kill))
                page.submit(clients[1], "shop-1", "order-%d" % number, 1000 + number)
            wait_for(lambda: page.strong(s.near, "XLEN", "orders") == 0, "the queue is empty", DEADLINE_S)
        finally:
            stop.set()
    assert [job.result() for job in jobs] == [None] * 3
    assert page.submit(s.near, "shop-2", "order-0", 7) == first
    assert int(page.strong(s.near, "GET", "revenue")) == 7 + sum(range(1000, 1000 + orders))
    assert fields(page.strong(s.near, "XINFO", "STREAM", "orders"))["entries-added"] == orders + 1


def test_queue_in_a_partition(context):
    s = Scene(context)
    page = s.page
    page.CLAIM_AFTER_MS = 1
    page.create_queue(s.old)
    taken = page.submit(s.old, "shop", "order-1", 1)
    assert page.strong(s.old, "XREADGROUP", "GROUP", "billing", "cut-off", "STREAMS", "orders", ">")
    s.cut_off_leader()
    s.gives_up(page.submit, "shop", "order-2", 10)
    s.gives_up(page.work, "cut-off", 50)
    page.submit(s.near, "shop", "order-2", 10)
    page.work(s.far, "connected")
    assert page.strong(s.near, "GET", "revenue") == "11"

    s.cluster.heal()
    page.strong(s.old, "EVAL", page.FINISH, 2, "orders", "revenue", taken, 1)  # the cut-off worker finishes late
    page.submit(s.old, "shop", "order-2", 10)
    assert (page.strong(s.old, "GET", "revenue"), page.strong(s.old, "XLEN", "orders")) == ("11", 0)


def admitted(s, client, requests):
    return sum(s.page.allow(client, "alice", limit=5, window_s=3600) for _ in range(requests))


def test_rate_limiter_in_a_failover(context):
    s = Scene(context)
    assert admitted(s, s.old, 2) == 2
    s.replicated("GET", "requests:alice")
    s.leader.kill()
    assert admitted(s, s.near, 10) == 3


def test_rate_limiter_in_a_partition(context):
    s = Scene(context)
    s.cut_off_leader()
    assert (admitted(s, s.old, 10), admitted(s, s.near, 10)) == (5, 5)
    s.cluster.heal()
    s.everywhere(lambda r: s.page.local(r, "GET", "requests:alice"), "10")
    assert [admitted(s, r, 1) for r in s.clients] == [0, 0, 0]
    assert all(0 < s.page.local(r, "TTL", "requests:alice") <= 3600 for r in s.clients)
    s.page.local(s.near, "PEXPIRE", "requests:alice", 1)  # ends the window
    wait_for(lambda: admitted(s, s.near, 1), "a new window begins", DEADLINE_S)
    assert admitted(s, s.near, 10) == 4


def test_sessions_in_a_failover(context):
    s = Scene(context)
    kept, ended = s.page.log_in(s.old, "ada"), s.page.log_in(s.old, "bob")
    s.page.log_out(s.old, ended)
    s.leader.kill()
    for r in (s.near, s.far):
        assert (s.page.user_of(r, kept), s.page.user_of(r, ended)) == ("ada", None)
    assert 0 < s.page.strong(s.near, "TTL", "session:" + kept) <= 86_400


def test_sessions_in_a_partition(context):
    s = Scene(context)
    ended = s.page.log_in(s.old, "bob")
    s.cut_off_leader()
    s.page.log_out(s.near, ended)
    new = s.page.log_in(s.near, "ada")
    assert (s.page.user_of(s.far, new), s.page.user_of(s.far, ended)) == ("ada", None)
    s.gives_up(s.page.user_of, ended)
    assert s.page.local(s.old, "MGET", "session:" + new, "session:" + ended) == [None, "bob"]
    s.cluster.heal()
    assert (s.page.user_of(s.old, new), s.page.user_of(s.old, ended)) == ("ada", None)
    s.everywhere(lambda r: s.page.local(r, "GET", "session:" + ended), None)


def test_cart_in_a_failover(context):
    s = Scene(context)
    s.page.set_quantity(s.old, "ada", "tea", 1)
    s.replicated("HGETALL", "cart-items:ada")
    s.cut_off_leader()  # so that only the leader has the next change
    s.page.set_quantity(s.old, "ada", "milk", 2)
    s.leader.kill()
    s.page.set_quantity(s.near, "ada", "eggs", 6)
    assert s.page.cart_of(s.near, "ada") == {"tea": 1, "eggs": 6}
    s.cluster.heal()
    s.restart_leader()
    s.everywhere(lambda r: s.page.cart_of(r, "ada"), {"tea": 1, "milk": 2, "eggs": 6})


def test_cart_in_a_partition(context):
    s = Scene(context)
    page = s.page
    for item in ("tea", "milk", "jam", "salt"):
        page.set_quantity(s.old, "ada", item, 1)
    s.replicated("HGETALL", "cart-items:ada")
    s.cut_off_leader()
    for item, quantity in (("eggs", 6), ("tea", 3), ("milk", 4), ("salt", 1)):
        page.set_quantity(s.old, "ada", item, quantity)
    page.remove(s.old, "ada", "jam")
    s.cluster.wait_for_leader(among=s.cluster.others(s.leader))  # the next changes get later timestamps
    page.set_quantity(s.near, "ada", "rice", 1)
    page.set_quantity(s.near, "ada", "tea", 2)
    page.remove(s.near, "ada", "milk", "salt")
    assert page.cart_of(s.old, "ada") == {"eggs": 6, "tea": 3, "milk": 4, "salt": 1}
    assert page.cart_of(s.near, "ada") == {"rice": 1, "tea": 2, "jam": 1}
    s.cluster.heal()
    s.everywhere(lambda r: page.cart_of(r, "ada"), {"eggs": 6, "rice": 1, "tea": 2, "milk": 4, "salt": 1})


def test_counters_in_a_failover(context):
    s = Scene(context)
    client = s.losing_replies(s.near, 0.2)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert [s.page.add(client, "points", 1) for _ in range(10)] == list(range(1, 11))
        s.cut_off_leader()  # so that only the leader has the next view
        s.page.count_view(s.old, "home")
        adding = pool.submit(lambda: [s.page.add(client, "points", 1) for _ in range(10)])
        s.leader.kill()
        s.page.count_view(s.far, "home")
        assert adding.result() == list(range(11, 21))
    assert s.page.local(s.far, "GET", "views:home") == "1"
    s.cluster.heal()
    s.restart_leader()
    s.everywhere(lambda r: s.page.local(r, "MGET", "views:home", "points"), ["2", "20"])


def test_counters_in_a_partition(context):
    s = Scene(context)
    s.cut_off_leader()
    s.gives_up(s.page.add, "stock", 1)
    for r, views in ((s.old, 3), (s.near, 4), (s.far, 5)):
        for _ in range(views):
            s.page.count_view(r, "home")
    assert s.page.add(s.near, "points", 20) == 20
    assert s.page.book(s.near, "order-1", 5) == s.page.book(s.far, "order-1", 5) == [1, 5]
    assert s.page.local(s.old, "GET", "views:home") == "3"
    s.cluster.heal()
    s.everywhere(lambda r: s.page.local(r, "MGET", "views:home", "points"), ["12", "20"])
