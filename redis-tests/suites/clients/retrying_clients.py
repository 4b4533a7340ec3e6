"""A client that retries refusals, as go-redis does, applies no write twice.

GoRedis replays that library's handshake and its rule: it sends a command, or a whole pipeline, up to four times while
the first reply is one of certain errors.
"""

import contextlib
import time
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.client_ports import REDIRECT, cluster_with_ports, connect, settle
from testbed.cluster import DEADLINE_S, error_word, local, strong
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.resp import encode

STALL_TIMEOUT = 0

REFUSALS = ("LOADING", "READONLY", "MASTERDOWN", "CLUSTERDOWN", "TRYAGAIN", "NOREPLICAS")
INCREMENT_SCRIPT = "return redis.call('INCR', KEYS[1])"

shared = {}


def eventual(*command):
    return ("CONSISTENCY", "EVENTUAL", *command)


class GoRedis(contextlib.AbstractContextManager):
    def __init__(self, connection, named=True):
        self.connection = connection
        assert not connection.call("HELLO", 3).is_error
        if named:
            info = (("LIB-NAME", "go-redis(,go1.26.3)"), ("LIB-VER", "9.22.0"))
            connection.pipeline([("client", "setinfo", *pair) for pair in info])

    def __exit__(self, *_):
        self.connection.close()

    def run(self, *commands):
        """Returns the error code of the first command."""
        for _ in range(4):
            error = error_word(self.connection.pipeline(commands)[0])
            if error not in REFUSALS:
                break
        return error


def setup(context):
    """One node of three is left."""
    if context.is_redis:
        return
    # The directive no longer has an effect, but a configuration may still name it.
    cluster = cluster_with_ports(context, {"io-threads": 2, "retry-safe-errors": "no"})
    node = shared["node"] = cluster.others(settle(cluster)[0])[0]
    cluster.wait_converged()
    for other in cluster.others(node):
        other.kill()
    wait_for(lambda: error_word(node.call(*strong(50, "GET", "a"))) == "CLUSTERDOWN", "no leader", DEADLINE_S)


def lone_node(context):
    context.require_capstan()
    return shared["node"]


def count(node, key):
    return int(node.call(*local("GET", key)).plain() or 0)


@quick
def test_a_write_that_cannot_meet_its_quorum_never_counts(context):
    node = lone_node(context)
    with GoRedis(node.connect()) as client:
        writes = (("INCR", "w"), ("R", 1, "EVAL", INCREMENT_SCRIPT, 1, "w"), ("W", 9, "INCR", "w"))
        for write in writes:
            assert client.run(eventual(*write)) == "NOREPLICAS"
        reply = client.connection.pipeline([("MULTI",), ("INCR", "w"), eventual("EXEC")])[2]
        assert reply.value == b"NOREPLICAS 1 of 2 replicas can take the write; it was not applied", reply
    assert count(node, "w") == 0


def test_a_write_behind_a_refused_read_counts_once(context):
    node = lone_node(context)
    for number, read in enumerate((eventual("GET", "a"), eventual("R", 9, "GET", "a")), 1):
        with GoRedis(node.connect()) as client:
            assert client.run(read, local("INCR", "b")) == "UNCERTAIN"
            assert client.run(read, eventual("W", 1, "INCR", "b")) == "UNCERTAIN"
            assert count(node, "b") == 2 * number
            for harmless in ([], [read, local("GET", "b"), ("PING",)], [strong(20, "INCR", "b")],
                             [eventual("INCR", "b")]):
                assert client.run(read, *harmless) == "NOREPLICAS"


def test_a_pipeline_that_arrives_in_pieces(context):
    node = lone_node(context)
    reads = [eventual("R", 9, "GET", "a")] + [local("GET", "a")] * 100
    with GoRedis(node.connect()) as client, node.connect() as other:
        assert client.run(*reads) == "NOREPLICAS"

        def write_is_reported():
            client.connection.send_raw(b"".join(encode(*read) for read in reads))
            for _ in range(3):
                other.call("INFO", "clients")  # passes through every worker, so the first piece has been read
            client.connection.send(*local("INCR", "pieces"))
            return error_word([client.connection.read() for _ in range(len(reads) + 1)][0]) == "UNCERTAIN"

        wait_for(write_is_reported, "the error waits for the second piece")  # a pause of this process may be too long


def test_the_redirect_port(context):
    node = lone_node(context)
    read = strong(1, "GET", "a")
    with GoRedis(connect(node, REDIRECT)) as client:
        assert client.run(read, local("INCR", "r")) == "UNCERTAIN"
        assert client.run(read) == "CLUSTERDOWN"
        replies = client.connection.pipeline([("MULTI",), strong(1, "INCR", "r"), local("EXEC")])
        assert [error_word(reply) for reply in replies] == ["", "CLUSTERDOWN", "EXECABORT"]
    assert count(node, "r") == 1


def test_a_client_without_a_name_is_protected(context):
    node = lone_node(context)
    read = eventual("R", 9, "GET", "a")
    for number, value in enumerate(("no", "yes"), 1):
        assert node.call("CONFIG", "SET", "retry-safe-errors", value).value == b"OK"
        with GoRedis(node.connect(), named=False) as unnamed:
            assert unnamed.run(read, local("INCR", "unnamed")) == "UNCERTAIN"
            assert count(node, "unnamed") == number
    with node.connect() as client:
        error = client.pipeline([read, local("INCR", "unnamed")])[0].value
        assert b"although this command failed: NOREPLICAS " in error, error


def test_a_write_that_reaches_some_of_its_shards(context):
    context.require_capstan()
    cluster = context.cluster(directives={"shards": 3}, replicas=1)
    keys = ["k%d" % number for number in range(20)]
    node = cluster.nodes[0]
    cluster.insist(node, "MSET", *[word for key in keys for word in (key, 1)])
    lost = next(owner for owner in map(cluster.leader_of, keys) if owner is not node)
    unreachable = [key for key in keys if cluster.leader_of(key) is lost]
    lost.kill()
    wait_for(lambda: error_word(node.call(*strong(50, "GET", unreachable[0]))) == "CLUSTERDOWN", "loss", DEADLINE_S)
    with GoRedis(node.connect()) as client:
        assert client.run(strong(100, "MGET", *keys)) == "CLUSTERDOWN"
        assert client.run(strong(100, "DEL", *unreachable)) == "CLUSTERDOWN"
        assert client.run(strong(100, "DEL", *keys)) == "CLUSTERDOWN", "a transaction has no effect"
        assert client.run(*[strong(100, "DEL", *keys)] * 3) == "CLUSTERDOWN", "nor has a pipeline of them"
        reachable = [key for key in keys if key not in unreachable]
        assert node.call("EXISTS", *reachable).value == len(reachable)
        assert client.run(("CONSISTENCY", "EVENTUAL", "TIMEOUT", 100, "DEL", *keys)) == "UNCERTAIN"


def test_hung_replicas_are_reported_before_the_read_timeout(context):
    """go-redis would send the command again after 3 s."""
    cluster = context.cluster()
    node = cluster.settle()
    cluster.insist(node, "CONSISTENCY", "EVENTUAL", "W", "ALL", "SET", "n", 0)
    for other in cluster.others(node):
        other.pause()
    with GoRedis(node.connect(timeout=4.9)) as client:  # below strong-timeout, with room for a busy machine
        assert client.run(("CONSISTENCY", "EVENTUAL", "INCR", "n")) == "UNCERTAIN"
    assert node.call("CONSISTENCY", "LOCAL", "GET", "n").value == b"1"


def test_each_library_is_answered_before_it_resends(context):
    """The leader cannot commit. A library that has no rule gets the server's own timeout of 5 s."""
    directives = {"election-timeout": 2000, "strong-timeout": 5000, "user": "app on >secret ~* +@write"}
    cluster = cluster_with_ports(context, directives)
    leader = settle(cluster)[0]
    libraries = {  # the port, the name, the version, and the seconds after which it resends
        "JedisCluster": (REDIRECT, "jedis", "7.5.0", 2),
        "redis-rb": ("port", "redis-rb", "6.0.0", 1),
        "go-redis": ("port", "go-redis(,go1.26.3)", "9.17.3", 3),
        "redis-py 8": ("port", "redis-py(django-redis_v6.0.0)", "8.0.0", 5),
        "ValkeyCluster": (REDIRECT, "valkey-py", "6.1.0", 5),
        "redis-py 7": ("port", "redis-py", "7.4.0", None),
        "Jedis": ("port", "jedis", "7.5.0", None),
    }

    def seconds_to_error(client):
        started = time.monotonic()
        assert error_word(client.call("INCR", "n")) == "UNCERTAIN"
        return time.monotonic() - started

    with contextlib.ExitStack() as stack, ThreadPoolExecutor(len(libraries)) as pool:
        clients = []
        for port, name, version, _ in libraries.values():
            client = stack.enter_context(leader.connect() if port == "port" else connect(leader, port))
            # This user may not run CLIENT SETINFO, and the libraries ignore that refusal.
            client.pipeline([("AUTH", "app", "secret"), ("CLIENT", "SETINFO", "LIB-NAME", name),
                             ("CLIENT", "SETINFO", "LIB-VER", version)])
            clients.append(client)
        for other in cluster.others(leader):
            other.pause()
        waited = dict(zip(libraries, pool.map(seconds_to_error, clients)))
    for library, (*_, limit) in libraries.items():
        if limit is None:
            assert waited[library] > 4.9, waited
        else:
            assert 0.6 * limit < waited[library] < min(limit + 1, 4.9), waited  # with room for a busy machine
