"""Every consistency option on every path that a request can take, also while a shard splits.

The client is at n2, which leads the shard of {b}. n3 leads that of {c}, and n1 is the node that gets cut off.
"""

import contextlib
import functools
import itertools
from concurrent.futures import ThreadPoolExecutor
from typing import Callable, NamedTuple

from testbed.clients.client_ports import REDIRECT, connect, wait_for_ports
from testbed.clients.http_client import Api
from testbed.clients.transactions import HOLD, SHARDED, kill_script, wait_until_locked
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import free_port, wait_for
from testbed.marks import quick_among
from testbed.nodes.resharding import begin, held_in_copying, transfer, wait_for_phase

STALL_TIMEOUT = 0

shared = {}
numbers = itertools.count(1)
CALL = "return redis.call(unpack(ARGV))"


def alone(client, level, command):
    return str(client.call(*level, *command).plain())


def in_multi(client, level, command):
    return str(client.pipeline([["MULTI"], command, [*level, "EXEC"]])[-1].plain())


def in_script(client, level, command):
    """Only the first key is declared."""
    declared = next(word for word in command if word.startswith("{"))
    return alone(client, level, ["EVAL" if command[0] == "LMOVE" else "EVAL_RO", CALL, 1, declared, *command])


def blocking(client, level, command):
    waits = ["BLMOVE", *command[1:], 30] if command[0] == "LMOVE" else ["XREAD", "BLOCK", 1, *command[1:]]
    return alone(client, ["CONSISTENCY", "STRONG", *level[2:]], waits)


def over_http(_client, level, command):
    return str(Api(shared["cluster"]["n2"]).send("POST /command", {"command": [*level, *command]}).body)


class Path(NamedTuple):
    send: Callable
    tags: str  # of its two keys
    redirects: bool = False


PATHS = [Path(send, tags) for send in (alone, in_multi, in_script, blocking, over_http) for tags in ("cc", "bc")]
PATHS += [Path(send, "bb", True) for send in (alone, in_multi, in_script, blocking)]


class Request:
    """Two new keys and a connection on one path."""

    def __init__(self, path, stack):
        self.path, node = path, shared["cluster"]["n2"]
        self.client = stack.enter_context(connect(node, REDIRECT, 3) if path.redirects else node.connect(protocol=3))
        self.source, self.target = ("{%s}:%d:" % (tag, next(numbers)) for tag in path.tags)
        self.stream = self.target + "stream"
        shared["cluster"].insist(node, "RPUSH", self.source, "", "second")
        # A link that the previous test has cut may still break, and W ALL then fails at once.
        shared["cluster"].retry("n2", "CONSISTENCY", "STRONG", "W", "ALL", "LSET", self.source, 0, "first")

    def __repr__(self):
        return "%s on %s" % (self.path.send.__name__, self.path.tags)

    def write(self, *level):
        return self.path.send(self.client, ["CONSISTENCY", *level], ["LMOVE", self.source, self.target, "LEFT", "LEFT"])

    def read(self, *level):
        command = ["XREAD", "STREAMS", self.source + "stream", self.stream, "0", "0"]
        return self.path.send(self.client, ["CONSISTENCY", *level], command)


def setup(context):
    if context.is_redis:
        return
    directives = {**CALM, **SHARDED, "cluster-relay": "no", "strong-timeout": 60000, "script-time-limit": 60000}
    cluster = shared["cluster"] = context.cluster(directives=directives, start=False)
    for node in cluster.nodes:
        node.directives.update({REDIRECT: free_port(), "http-port": free_port()})
    cluster.start().place_leaders()


def expect_errors(requests, send, *codes):
    with ThreadPoolExecutor(len(requests)) as pool:
        replies = zip(requests, pool.map(send, requests))
    assert [(request, reply) for request, reply in replies if not any(code in reply for code in codes)] == []


def option_w(cluster, requests):
    for request in requests:
        assert "first" in request.write("LOCAL", "W", "ALL"), request
        for node, key in itertools.product(cluster.nodes, (request.source, request.target)):
            assert node.call(*local("LLEN", key)).value == 1, request
    cluster.isolate(cluster["n1"])
    for _ in ("the request", "its repetition"):
        expect_errors(requests, lambda each: each.write("STRONG", "W", "ALL", "TIMEOUT", 1000, "ID", each.source, 1),
                      "replicas acknowledged", "replicas can take the write")


def option_r(cluster, requests):
    sees_a_write_that_its_leader_lacks(lambda request: ["R", "QUORUM"], cluster, requests)
    cluster.isolate(cluster["n1"])
    expect_errors(requests, lambda request: request.read("LOCAL", "R", "ALL", "TIMEOUT", 1000), "NOREPLICAS")


def sees_a_write_that_its_leader_lacks(options_of, cluster, requests):
    cluster.bridge(cluster["n2"])
    for request, level in itertools.product(requests, ("LOCAL", "STRONG")):
        assert not cluster["n1"].call(*local("W", 2, "XADD", request.stream, "*", "at", level)).is_error
        assert level in request.read(level, *options_of(request)), request


def session_of(request):
    assert request.client.call(*local("XLEN", request.stream)).value > 0
    return ["SESSION"]


def token_of(request):
    session_of(request)
    return ["AFTER", request.client.call("CONSISTENCY", "TOKEN").value.decode()]


def option_timeout(cluster, requests):
    """The default timeout is longer than the connections wait."""
    with cluster["n2"].connect() as holder:
        holder.send("EVAL", HOLD, len(requests), *(request.source for request in requests))
        for request in requests:
            wait_until_locked(cluster["n2"], request.source)
        expect_errors(requests, lambda request: request.write("STRONG", "TIMEOUT", 1000), "TRYAGAIN")
        kill_script(cluster["n2"], holder)
    assert cluster["n2"].call("EXISTS", *(request.target for request in requests)).value == 0


def option_id(cluster, requests):
    for request in requests:
        first, again, older = (request.write("STRONG", "ID", request.source, serial) for serial in (2, 2, 1))
        assert "first" in first and again == first and "is older" in older, request
        assert cluster["n1"].call("LLEN", request.target).value == 1, request


def expect_no_invalidation_before(client, *keys):
    for key in keys:
        shared["cluster"]["n1"].call("SET", key, 1)
        assert client.read().plain() == [b"invalidate", [key.encode()]]


def track(client, *prefixes):
    options = (word for prefix in prefixes for word in ("PREFIX", prefix))
    assert client.call("CLIENT", "TRACKING", "ON", "BCAST", "NOLOOP", *options).value == b"OK"


def option_noloop(_cluster, requests):
    for request in requests:
        if request.path.send is not over_http:  # which has no tracking
            track(request.client, request.source, request.target)
            assert "first" in request.write("STRONG"), request
            expect_no_invalidation_before(request.client, request.source + "last", request.target + "last")


OPTIONS = {
    "noloop": option_noloop,
    "id": option_id,
    "timeout": option_timeout,
    "session": functools.partial(sees_a_write_that_its_leader_lacks, session_of),
    "after": functools.partial(sees_a_write_that_its_leader_lacks, token_of),
    "maxage": functools.partial(sees_a_write_that_its_leader_lacks, lambda request: ["MAXAGE", 0]),
    "r": option_r,
    "w": option_w,
}


def on_every_path(check, splits, context):
    context.require_capstan()
    cluster = shared["cluster"]
    wait_for_ports(cluster)
    with contextlib.ExitStack() as stack:
        stack.callback(cluster.heal)
        if splits:
            stack.enter_context(held_in_copying(cluster["n3"], 1))
            if not transfer(cluster["n2"]):
                begin(cluster["n2"], "SPLIT", 1, "AT", 5000)
            assert wait_for_phase(cluster["n2"], "copying")["phase"] == "copying"
            stack.callback(wait_for_ports, cluster)
            stack.callback(cluster.heal)
        check(cluster, [Request(path, stack) for path in PATHS])


def noloop_holds_for_requests_that_could_share_a_batch(context):
    context.require_capstan()
    node = shared["cluster"]["n1"]
    with contextlib.ExitStack() as stack:
        clients = {"{c}batch%d:" % number: stack.enter_context(node.connect(protocol=3)) for number in range(4)}
        holder = stack.enter_context(node.connect())
        holder.send("EVAL", HOLD, 2, "{b}hot", "{c}hot")
        wait_until_locked(node, "{b}hot")
        for key, client in clients.items():
            track(client, key)
            client.send("MSET", "{b}hot", 1, key, 1)
        wait_for(lambda: shared["cluster"]["n2"].call("CAPSTAN", "TRANSACTIONS").raw.count(b"queued") == len(clients),
                 "the requests wait", DEADLINE_S)
        kill_script(node, holder)
        for key, client in clients.items():
            assert client.read().value == b"OK"
            expect_no_invalidation_before(client, key + "last")


@quick_among("noloop_in_batches")
def tests(context):
    yield "noloop_in_batches", noloop_holds_for_requests_that_could_share_a_batch
    for splits, (name, check) in itertools.product((False, True) if context.deep else (False,), OPTIONS.items()):
        yield name + "_during_a_split" * splits, functools.partial(on_every_path, check, splits)
