"""No request with small arguments kills a node: it is served, or refused as too large and without effect.

testbed/workloads/large_cases.py has the requests. The quick tests run some of them on nodes that only believe they have
256 MiB. With --deep, all of them run at every level under the kernel's limits of 256 MiB and 1 GiB.
"""

import contextlib
import functools
import itertools
import threading
import time

from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import Skip, info, wait_for
from testbed.machines.memory_limit import MemoryLimit
from testbed.machines.small_nodes import shrink
from testbed.marks import quick
from testbed.workloads import large_cases
from testbed.workloads.large_cases import COLLECTION_FAMILIES, MIB, OTHER_FAMILIES, loop, served, shapes

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
# The number of nodes and of shards.
PLACES = {"single": (1, 1), "follower": (3, 1), "four_shards": (1, 4), "four_shards_in_a_cluster": (3, 4)}
GROUPS_WITHOUT_DATA = {b"cluster", b"connection", b"pubsub", b"sentinel", b"server"}
# The part of its memory by which a request may make a node's anonymous memory grow.
# That is the limit for a request, and what the allocator keeps beyond it.
MAX_GROWTH = 13 / 16
TOO_LARGE = b"ERR request too large: "
PATIENCE_S = 600


class Nodes(contextlib.ExitStack):
    """Small nodes with two workers. `entry` is the one that clients use, which is no leader of shard 0 in a cluster."""

    def __init__(self, context, place, scale=1, confined=False, directives=None):
        super().__init__()
        self.context, self.memory = context, scale * 256 * MIB
        count, shards = PLACES[place]
        if directives is None:
            directives = {"cache-memory": self.memory // 8}
        directives = {"shards": shards, "io-threads": 2, "strong-timeout": 1000 * PATIENCE_S, **directives}
        cluster = context.cluster(count, {**CALM, **directives}, start=False, network="loopback") if count > 1 else None
        self.all = cluster.nodes if cluster else [context.server(directives, start=False)]
        for node in self.all:
            self._confine(node) if confined else shrink(context, node)
        self.entry = cluster.others(cluster.start().settle())[0] if cluster else self.all[0].start()

    def _confine(self, node):
        limit = self.enter_context(contextlib.closing(MemoryLimit(self.memory)))
        if not limit.group:
            raise Skip("needs a control group")
        node.wrap = limit.wrap
        self.callback(lambda: node.process and node.kill())

    def connect(self):
        return self.entry.connect(timeout=PATIENCE_S)

    def settle(self):
        """Waits until every replica has applied all writes."""
        with self.connect() as client:
            for tag in "abcd":
                client.call("CONSISTENCY", "STRONG", "W", "ALL", "DEL", "{%s}absent" % tag)
        for node in self.all:
            wait_for(lambda: info(node).get("bulk_writes_in_progress", "0") == "0", "bulk writes end", PATIENCE_S, 0.05)

    def fill(self, commands):
        with self.connect() as client:
            for command in [["FLUSHALL"], *commands]:
                reply = client.call(*command)
                assert not reply.is_error, reply
        self.settle()

    @contextlib.contextmanager
    def bounded_growth(self, name):
        """VmHWM would include the pages of LMDB's file, which the kernel can take back. So this takes samples."""
        def sizes():
            return [node.rss_bytes("RssAnon:") for node in self.all]

        def watch():
            with contextlib.suppress(OSError, AssertionError):  # the kernel has killed a node
                while not done.wait(0.002):
                    peaks[:] = map(max, peaks, sizes())
                return
            for node in self.all:  # so that no request waits for it
                node.kill()

        for node in self.all:
            node.call("MEMORY", "PURGE")
        before, done = sizes(), threading.Event()
        peaks, watcher = list(before), threading.Thread(target=watch)
        outcome, began = [], time.monotonic()
        watcher.start()
        try:
            yield outcome
            self.settle()
        except Exception as failure:
            raise AssertionError("%s: %r" % (name, failure)) from failure
        finally:
            done.set()
            watcher.join()
        growth = [(peak - old) // MIB for peak, old in zip(peaks, before)]
        self.context.note("%s: %s, %s MiB, %.1f s" % (name, "".join(outcome), growth, time.monotonic() - began))
        assert max(growth) <= MAX_GROWTH * self.memory / MIB, (name, growth)


def state_of_keys(client):
    """It changes with every write of the cases."""
    versions = [client.call("CONSISTENCY", "STRONG", "VERSION", key).value for key in ("a", "b", "c", "{a}0", "{k}0")]
    return versions, client.call("CONSISTENCY", "STRONG", "DBSIZE").value


def send_case(client, case):
    if len(case.commands) == 1:
        return client.call(*case.commands[0])
    assert client.call("MULTI").value == b"OK"
    for first in range(0, len(case.commands), 1000):
        assert all(reply.value == b"QUEUED" for reply in client.pipeline(case.commands[first:first + 1000]))
    return client.call("EXEC")


def is_refusal(reply):
    """Scripts and JSON commands also have limits of their own."""
    errors = (TOO_LARGE, b"exceeded script-memory-limit", b"exceeded the time limit", b"exceeds the limit of",
              b"transient memory for LCS")
    return reply.is_error and any(error in reply.value for error in errors)


def run_case(nodes, case, level):
    """Returns whether the case has changed the keys."""
    with nodes.connect() as client:
        assert client.call("CONSISTENCY", level).value == b"OK"
        before = state_of_keys(client)
        with nodes.bounded_growth("%s %s" % (level, case.name)) as outcome:
            reply = send_case(client, case)
            outcome.append("refused" if is_refusal(reply) else "served")
        has_changed = state_of_keys(client) != before
    if is_refusal(reply):
        assert not has_changed, case.name
        assert not case.must_succeed or (level != "STRONG" and len(nodes.all) > 1), (case.name, reply)
        return False
    assert not reply.is_error, (case.name, reply)
    if len(case.commands) > 1:
        assert not any(each.is_error and TOO_LARGE in each.value for each in reply.value), case.name
    if case.answer is not None:
        assert case.answer == (reply.value if isinstance(reply.value, int) else len(reply.value)), (case.name, reply)
    return has_changed


def run_family(nodes, family, cases_with_levels):
    needs_fill = True
    for case, level in cases_with_levels:
        if needs_fill:
            nodes.fill(family.fill)
        needs_fill = run_case(nodes, case, level)


def run_quick_cases(context, place, families):
    """The levels take turns, except for the cases that have to succeed at STRONG."""
    levels = itertools.cycle(LEVELS)
    with Nodes(context, place) as nodes:
        for family in (make(shapes(1)[0]) for make in families):
            cases = [case for case in family.cases if case.is_quick]
            run_family(nodes, family, [(case, "STRONG" if case.must_succeed or case.needs_strong else next(levels))
                                       for case in cases])


def run_all_cases(place, make_family, shape, context):
    family = make_family(shape)
    with Nodes(context, place, shape.scale, confined=True) as nodes:
        run_family(nodes, family, [(case, level) for case in family.cases
                                   for level in (LEVELS[:1] if case.needs_strong else LEVELS)])


def tests(context):
    for scale, place in itertools.product((1, 4), PLACES) if context.deep else ():
        every_shape = shapes(scale)
        for make_family, shape in [*itertools.product(COLLECTION_FAMILIES, every_shape),
                                   *itertools.product(OTHER_FAMILIES, every_shape[:1])]:
            name = make_family.__name__ + ("_" + shape.name if make_family in COLLECTION_FAMILIES else "")
            test = functools.partial(run_all_cases, place, make_family, shape)
            yield "%d_mib_%s_%s" % (256 * scale, place, name), test


@quick
def test_removal_of_long_members(context):
    """With the default size of the cache."""
    family = large_cases.sorted_sets(shapes(1)[0])
    for place in ("single", "follower"):
        with Nodes(context, place, confined=context.deep, directives={}) as nodes:
            run_family(nodes, family, [(served("ZREMRANGEBYSCORE a 1 +inf", 7999), "STRONG")])


def test_every_family_has_cases(context):
    context.require_capstan()
    documents = context.server().call("COMMAND", "DOCS").plain()[1::2]
    groups = {dict(zip(each[::2], each[1::2]))[b"group"] for each in documents}
    families = [make(shapes(1)[0]) for make in COLLECTION_FAMILIES + OTHER_FAMILIES]
    covered = {group.encode() for family in families for group in family.groups
               if any(case.is_quick for case in family.cases)}
    assert groups - GROUPS_WITHOUT_DATA == covered


def test_on_a_single_node(context):
    run_quick_cases(context, "single", COLLECTION_FAMILIES + OTHER_FAMILIES)


def test_through_a_follower_with_four_shards(context):
    run_quick_cases(context, "four_shards_in_a_cluster", [large_cases.strings, large_cases.scripts])


def test_a_refused_request_notifies_nobody(context):
    with Nodes(context, "single", directives={"notify-keyspace-events": "KEA"}) as nodes, nodes.connect() as listener:
        listener.call("PSUBSCRIBE", "*")
        source = """redis.call('SET', 'a', 1) redis.call('PUBLISH', 'channel', 'early')
            for i = 1, 100 do pcall(redis.call, 'SETRANGE', 'key' .. i, 60e6, 'x') end return 1"""
        with nodes.connect() as client:
            assert client.call("EVAL", source, 0).value.startswith(TOO_LARGE)
            replies = client.pipeline([["MULTI"], ["SET", "a", 1], ["PUBLISH", "channel", "early"],
                                       ["SETRANGE", "b", 66_000_000, "x"], ["SET", "c", 1], ["EXEC"], ["DBSIZE"]])
            assert replies[-2].value.startswith(TOO_LARGE) and replies[-1].value == 0
            client.call("PUBLISH", "channel", "last")
        assert listener.read().plain()[-1] == b"last"


def test_a_reply_beyond_the_automatic_limit_is_refused(context):
    """The node could hold this reply, but not within maxmemory-clients auto. An explicit limit closes the client."""
    with Nodes(context, "single", directives={"io-threads": 1, "proto-max-bulk-len": "8mb"}) as nodes:
        nodes.fill([["SETRANGE", "a", 7 * MIB, "x"]])
        with nodes.connect() as client:
            assert client.call("MGET", *"a" * 10).value.startswith(TOO_LARGE)
            client.call("CONFIG", "SET", "client-output-buffer-limit", "normal 32mb 0 0")
            client.send("MGET", *"a" * 100)
            assert client.is_closed(DEADLINE_S)


def test_a_refused_reply_leaves_no_large_buffer(context):
    """With one worker, the script writes into the connection's own buffer."""
    source = "local t, big = {}, string.rep('x', 2^20) for i = 1, 1000 do t[i] = big end return t"
    with Nodes(context, "four_shards_in_a_cluster", directives={"io-threads": 1}) as nodes, nodes.connect() as client:
        for _ in range(3):
            reply = client.call("CONSISTENCY", "LOCAL", "EVAL", source, 1, "a")
            assert is_refusal(reply), reply
        assert client.call("PING").value == b"PONG"


def test_expiry_of_large_data(context):
    """All of it expires at the same moment."""
    def expire(call, count, size):
        return loop(call % (1000 * time.time() + 5000), 0, count, size)

    for place in ("single", "follower") if context.deep else ("single",):
        with Nodes(context, place, confined=context.deep) as nodes:
            for fill, call, count, size in (
                    ("'SET', '{k}' .. i, e", "'PEXPIREAT', '{k}' .. i, '%d'", 4000, 60_000),
                    ("'HSET', KEYS[1], e, 1", "'HPEXPIREAT', KEYS[1], '%d', 'FIELDS', 1, e", 1000, 100_000)):
                nodes.fill([*loop(fill, 0, count, size), ["HSET", "{k}", "stays", 1]])
                with nodes.bounded_growth(call), nodes.connect() as client:
                    assert not any(client.call(*command).is_error for command in expire(call, count, size))
                    wait_for(lambda: client.call("DBSIZE").value == 1 and
                             client.call("MEMORY", "USAGE", "{k}").value < 50_000, "all has expired", PATIENCE_S, 0.05)


def test_a_cache_evicts_what_it_cannot_index(context):
    """maxmemory is far above the node's memory."""
    if not context.deep:
        raise Skip("only with --deep")
    cache = {"maxmemory-policy": "allkeys-lru", "cache-memory": "32mb"}
    for limit, call, count, size in (("10gb", "'SET', i, 1", 9_000_000, 16), ("200mb", "'SET', e, 1", 6000, 100_000)):
        with Nodes(context, "single", confined=True, directives={**cache, "maxmemory": limit}) as nodes:
            with nodes.bounded_growth(call):
                nodes.fill(loop(call, 0, count, size))
            assert 0 < nodes.entry.call("DBSIZE").value < count // 2
