"""The code of docs/guide/recipes.md, extracted from the page. Each recipe runs through a failover and through a
partition."""

import concurrent.futures
import sqlite3
import threading
import types

import pytest
import redis

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.project.manual_examples import add_logins, code_blocks, program_for

STALL_TIMEOUT = 0

HOUR_MS = 3_600_000
# With LOCAL as the default, a recipe is STRONG only if its code says so.
DIRECTIVES = {"consistency": "LOCAL", "resolve": ["cart:*", "manual"], "shards": 1, "strong-timeout": 300}

shared = {}


def setup(context):
    if not context.is_redis:
        shared["cluster"] = context.cluster(directives=DIRECTIVES)
        add_logins(shared["cluster"])


def load_page(node):
    """Returns the page's code as a module, whose two clients use this node."""
    page = types.ModuleType("recipes")
    names = ("retries", "recipes", "conflicts")
    blocks = [block for name in names for block in code_blocks("docs/guide/%s.md" % name, "python")]
    exec(program_for(node, blocks), vars(page))
    return page


def strong(page, *command):
    return page.repeat(page.strong.execute_command, *command)


def local(page, *command):
    return page.local.execute_command(*command)


def at(page, lock):
    """The same lock, after its owner has connected to another node."""
    moved = page.Lock("", 0)
    vars(moved).update(vars(lock))
    return moved


class Scene:
    """An empty cluster and the page's code. `old` uses the leader; `near` and `far` use the followers."""

    def __init__(self, context):
        context.require_capstan()
        self.random = context.random
        self.cluster = shared["cluster"]
        self.cluster.mend()
        self.leader = self.cluster.settle()
        nodes = [self.leader, *self.cluster.others(self.leader)]
        self.clients = self.old, self.near, self.far = [load_page(node) for node in nodes]
        wait_for(self.flush, "all nodes are empty", DEADLINE_S)

    def flush(self):
        """FLUSHALL misses the weak writes of an earlier test that have not reached the leader yet."""
        strong(self.old, "FLUSHALL")
        return not any(local(r, "DBSIZE") for r in self.clients)

    def everywhere(self, read, expected):
        wait_for(lambda: all(read(r) == expected for r in self.clients), "all nodes have %r" % (expected,), DEADLINE_S)

    def replicated(self, *command):
        """Waits until all replicas answer a read as the leader does."""
        self.everywhere(lambda r: local(r, *command), strong(self.old, *command))

    def cut_off_leader(self):
        self.cluster.isolate(self.leader)

    def restart_leader(self):
        self.leader.start()
        for client in (self.old.strong, self.old.local):
            client.connection_pool.disconnect()

    def gives_up(self, function, *arguments):
        """Asserts that a function of the page fails at the old leader, with an error that `repeat` would retry."""
        patience, self.old.PATIENCE_S = self.old.PATIENCE_S, 0
        with pytest.raises(redis.ResponseError) as raised:
            function(*arguments)
        self.old.PATIENCE_S = patience
        assert isinstance(raised.value, self.old.CLASSES) or str(raised.value).startswith(self.old.CODES)

    def losing_replies(self, page, share):
        execute = page.strong.execute_command

        def execute_command(*command, **options):
            reply = execute(*command, **options)
            if self.random.random() < share:
                raise redis.ConnectionError("the reply is lost")
            return reply

        page.strong.execute_command = execute_command
        return page


@quick
def test_repeat_retries_only_the_errors_of_a_failover(context):
    """The installed redis-py turns the replies into exceptions, whose classes and texts depend on its version."""
    parser = redis.connection.DefaultParser(1024)
    codes = ["TRYAGAIN", "CLUSTERDOWN", "UNCERTAIN", "OVERLOADED", "WRONGTYPE"]

    def refuse(*_):
        raise parser.parse_error(codes.pop(0) + " reason")

    with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
        load_page(types.SimpleNamespace(host="unused", port=1)).repeat(refuse)


def accounts():
    db = sqlite3.connect(":memory:", isolation_level=None)
    db.executescript("CREATE TABLE accounts (id, balance, fence); INSERT INTO accounts VALUES (7, 0, 0)")
    return db


def test_lock_in_a_failover(context):
    s = Scene(context)
    holder, successor = s.old.Lock("account:7", HOUR_MS), s.near.Lock("account:7", HOUR_MS)
    token = holder.acquire()
    s.leader.kill()
    assert successor.acquire() is None, "the lock outlives its leader"
    assert at(s.far, holder).acquire() == token, "a repeated request gets the same token"
    assert at(s.far, holder).renew() and not successor.renew()
    at(s.far, holder).release()
    assert successor.acquire() > token


def test_lock_in_a_partition(context):
    s, db = Scene(context), accounts()
    paused, successor = s.old.Lock("account:7", HOUR_MS), s.near.Lock("account:7", HOUR_MS)
    old_token = paused.acquire()
    assert s.old.add_to_balance(db, 7, 1, old_token)
    s.cut_off_leader()
    s.gives_up(paused.renew)
    s.gives_up(s.old.Lock("another", HOUR_MS).acquire)
    assert successor.acquire() is None
    strong(s.near, "PEXPIRE", paused.key, 50)  # instead of waiting for an hour
    new_token = wait_for(successor.acquire, "the lock expires", DEADLINE_S)
    assert new_token > old_token and s.old.add_to_balance(db, 7, 10, new_token)

    s.cluster.heal()
    assert not s.old.add_to_balance(db, 7, 100, old_token)
    assert not paused.renew()
    paused.release()
    assert at(s.old, successor).renew(), "the former holder cannot release the lock"
    assert db.execute("SELECT balance FROM accounts").fetchone() == (11,)


def test_queue_in_a_failover(context):
    """Replies get lost, a worker dies with its order, and the leader is killed under both producer and workers."""
    s = Scene(context)
    orders, stop = 100, threading.Event()
    s.near.CLAIM_AFTER_MS = s.far.CLAIM_AFTER_MS = 1  # so workers also take orders from each other
    clients = [s.losing_replies(client, 0.05) for client in (s.near, s.far)]
    clients[0].create_queue()
    first = s.old.submit("shop-2", "order-0", 7)
    assert strong(s.old, "XREADGROUP", "GROUP", "billing", "dead", "STREAMS", "orders", ">")

    def work(client, name):
        while not stop.is_set():
            client.work(name, block_ms=50)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        jobs = [pool.submit(work, client, "worker-%d" % n) for n, client in enumerate(clients)]
        try:
            for number in range(orders):
                if number == orders // 2:
                    wait_for(lambda: strong(s.near, "GET", "revenue"), "the workers have begun", DEADLINE_S)
                    jobs.append(pool.submit(s.leader.kill))
                clients[1].submit("shop-1", "order-%d" % number, 1000 + number)
            wait_for(lambda: strong(s.near, "XLEN", "orders") == 0, "the queue is empty", DEADLINE_S)
        finally:
            stop.set()
    assert [job.result() for job in jobs] == [None] * 3
    assert s.near.submit("shop-2", "order-0", 7) == first
    assert int(strong(s.near, "GET", "revenue")) == 7 + sum(range(1000, 1000 + orders))
    assert s.near.repeat(s.near.strong.xinfo_stream, "orders")["entries-added"] == orders + 1


def test_queue_in_a_partition(context):
    s = Scene(context)
    s.far.CLAIM_AFTER_MS = 1
    s.old.create_queue()
    taken = s.old.submit("shop", "order-1", 1)
    assert strong(s.old, "XREADGROUP", "GROUP", "billing", "cut-off", "STREAMS", "orders", ">")
    s.cut_off_leader()
    s.gives_up(s.old.submit, "shop", "order-2", 10)
    s.gives_up(s.old.work, "cut-off", 50)
    s.near.submit("shop", "order-2", 10)
    for _ in range(2):  # the claimed order, and the new one
        s.far.work("connected")
    assert strong(s.near, "GET", "revenue") == "11"

    s.cluster.heal()
    strong(s.old, "EVAL", s.old.FINISH, 2, "orders", "revenue", taken, 1)  # the cut-off worker finishes late
    s.old.submit("shop", "order-2", 10)
    assert (strong(s.old, "GET", "revenue"), strong(s.old, "XLEN", "orders")) == ("11", 0)


def admitted(client, requests):
    return sum(client.allow("alice", limit=5, window_s=3600) for _ in range(requests))


def test_rate_limiter_in_a_failover(context):
    s = Scene(context)
    assert admitted(s.old, 2) == 2
    s.replicated("GET", "requests:alice")
    s.leader.kill()
    assert admitted(s.near, 10) == 3


def test_rate_limiter_in_a_partition(context):
    s = Scene(context)
    s.cut_off_leader()
    assert (admitted(s.old, 10), admitted(s.near, 10)) == (5, 5)
    s.cluster.heal()
    s.everywhere(lambda r: local(r, "GET", "requests:alice"), "10")
    assert [admitted(r, 1) for r in s.clients] == [0, 0, 0]
    assert all(0 < local(r, "TTL", "requests:alice") <= 3600 for r in s.clients)
    local(s.near, "PEXPIRE", "requests:alice", 1)  # ends the window
    wait_for(lambda: admitted(s.near, 1), "a new window begins", DEADLINE_S)
    assert admitted(s.near, 10) == 4


def test_sessions_in_a_failover(context):
    s = Scene(context)
    kept, ended = s.old.log_in("ada"), s.old.log_in("bob")
    s.old.log_out(ended)
    s.leader.kill()
    for r in (s.near, s.far):
        assert (r.user_of(kept), r.user_of(ended)) == ("ada", None)
    assert 0 < strong(s.near, "TTL", "session:" + kept) <= 86_400


def test_sessions_in_a_partition(context):
    s = Scene(context)
    ended = s.old.log_in("bob")
    s.cut_off_leader()
    s.near.log_out(ended)
    new = s.near.log_in("ada")
    assert (s.far.user_of(new), s.far.user_of(ended)) == ("ada", None)
    s.gives_up(s.old.user_of, ended)
    assert local(s.old, "MGET", "session:" + new, "session:" + ended) == [None, "bob"]
    s.cluster.heal()
    assert (s.old.user_of(new), s.old.user_of(ended)) == ("ada", None)
    s.everywhere(lambda r: local(r, "GET", "session:" + ended), None)


def test_cart_in_a_failover(context):
    s = Scene(context)
    s.old.set_quantity("ada", "tea", 1)
    s.replicated("HGETALL", "cart-items:ada")
    s.cut_off_leader()  # so that only the leader has the next change
    s.old.set_quantity("ada", "milk", 2)
    s.leader.kill()
    s.near.set_quantity("ada", "eggs", 6)
    assert s.near.cart_of("ada") == {"tea": 1, "eggs": 6}
    s.cluster.heal()
    s.restart_leader()
    s.everywhere(lambda r: r.cart_of("ada"), {"tea": 1, "milk": 2, "eggs": 6})


def test_cart_in_a_partition(context):
    s = Scene(context)
    for item in ("tea", "milk", "jam", "salt"):
        s.old.set_quantity("ada", item, 1)
    s.replicated("HGETALL", "cart-items:ada")
    s.cut_off_leader()
    for item, quantity in (("eggs", 6), ("tea", 3), ("milk", 4), ("salt", 1)):
        s.old.set_quantity("ada", item, quantity)
    s.old.remove("ada", "jam")
    s.cluster.wait_for_leader(among=s.cluster.others(s.leader))  # the next changes get later timestamps
    s.near.set_quantity("ada", "rice", 1)
    s.near.set_quantity("ada", "tea", 2)
    s.near.remove("ada", "milk", "salt")
    assert s.old.cart_of("ada") == {"eggs": 6, "tea": 3, "milk": 4, "salt": 1}
    assert s.near.cart_of("ada") == {"rice": 1, "tea": 2, "jam": 1}
    s.cluster.heal()
    s.everywhere(lambda r: r.cart_of("ada"), {"eggs": 6, "rice": 1, "tea": 2, "milk": 4, "salt": 1})


def test_cart_under_manual_keeps_the_items_of_four_writers(context):
    """The code of docs/guide/conflicts.md. Two of the writers share a node."""
    s = Scene(context)
    items = ["item-%d" % number for number in range(100)]

    def write(number, level):
        page = s.clients[number % 3]
        for item in items[number::4]:
            page.repeat(page.change_item, getattr(page, level), "cart:" + level, item, lambda _: 1)

    for level in ("local", "strong"):
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(write, range(4), [level] * 4))
        s.everywhere(lambda r: r.read_cart(r.local, "cart:" + level), dict.fromkeys(items, 1))


def test_cart_under_manual_keeps_a_removed_item_out(context):
    s = Scene(context)
    for item in "tea", "jam":
        s.old.change_item(s.old.local, "cart:1", item, lambda _: 1)
    s.everywhere(lambda r: r.read_cart(r.local, "cart:1"), {"tea": 1, "jam": 1})
    s.cut_off_leader()
    s.old.local.hdel("cart:1", "jam")
    s.old.change_item(s.old.local, "cart:1", "tea", lambda quantity: quantity + 2)
    s.far.change_item(s.far.local, "cart:1", "tea", lambda quantity: quantity + 1)
    s.cluster.heal()
    s.everywhere(lambda r: r.read_cart(r.local, "cart:1"), {"tea": 3})


def test_counters_in_a_failover(context):
    s = Scene(context)
    client = s.losing_replies(s.near, 0.2)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert [client.add("points", 1) for _ in range(10)] == list(range(1, 11))
        s.cut_off_leader()  # so that only the leader has the next view
        s.old.count_view("home")
        adding = pool.submit(lambda: [client.add("points", 1) for _ in range(10)])
        s.leader.kill()
        s.far.count_view("home")
        assert adding.result() == list(range(11, 21))
    assert local(s.far, "GET", "views:home") == "1"
    s.cluster.heal()
    s.restart_leader()
    s.everywhere(lambda r: local(r, "MGET", "views:home", "points"), ["2", "20"])


def test_counters_in_a_partition(context):
    s = Scene(context)
    s.cut_off_leader()
    s.gives_up(s.old.add, "stock", 1)
    for r, views in ((s.old, 3), (s.near, 4), (s.far, 5)):
        for _ in range(views):
            r.count_view("home")
    assert s.near.add("points", 20) == 20
    assert s.near.book("order-1", 5) == s.far.book("order-1", 5) == [1, 5]
    assert local(s.old, "GET", "views:home") == "3"
    s.cluster.heal()
    s.everywhere(lambda r: local(r, "MGET", "views:home", "points"), ["12", "20"])
