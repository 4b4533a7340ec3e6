"""CLIENT TRACKING on one node, mostly compared with redis-server."""

import contextlib
import functools
import shlex

from compare.versions import in_older_words
from testbed.clients.caching_client import CachingClient
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.resp import encode

# Steps are separated by ";" and their commands by ",". A step that starts with ">" is another client's.
SCENARIOS = {
    "default": "CLIENT TRACKING on; GET a; > SET a 1; > SET a 2; MGET a b; > MSET a 3 b 4 c 5; GET a; INCR a; "
               "HGETALL h; > HSET h f v; TTL h; > EXPIRE h 1000; GET b; > SETNX b 1; > RENAME b d; "
               "GET a; > SELECT 3, SET a 1; GET a; > FLUSHDB; > FLUSHALL; GET a; CLIENT TRACKING off; > SET a 1",
    "broadcast": "CLIENT TRACKING on BCAST PREFIX a: PREFIX b:; > MSET a:2 x a:1 y c z; > SET a 1; > SET a:1 z; "
                 "CLIENT TRACKING on BCAST PREFIX c NOLOOP; SET c 1; > DEL c; > SET b: 1; > SET bb 1; > FLUSHALL; "
                 "CLIENT TRACKING off; CLIENT TRACKING on BCAST; > LPUSH list 1",
    "optin": "CLIENT TRACKING on OPTIN; GET a, CLIENT CACHING yes, GET b, GET c; > MSET a 1 b 1 c 1; "
             "CLIENT CACHING yes, MULTI, GET a, GET b, EXEC, GET c; > MSET a 2 b 2 c 2; "
             "MULTI, GET a, CLIENT CACHING yes, GET b, EXEC, GET c; > MSET a 3 b 3 c 3",
    "optout": "CLIENT TRACKING on OPTOUT; GET a, CLIENT CACHING no, GET b, GET c; > MSET a 1 b 1 c 1; "
              "CLIENT CACHING no, GET, GET b; > DEL b",
    "noloop": "CLIENT TRACKING on NOLOOP; MGET a b c; SET a 1; MULTI, SET b 1, EXEC; > SET c 1",
    "script": """CLIENT TRACKING on; EVAL "return redis.call(unpack(ARGV))" 1 a GET a; > SET a 1; """
              """GET b; > EVAL "return redis.call(unpack(ARGV))" 0 SET b 1""",
    "limited_user": "> ACL SETUSER app on nopass +@all ~a; AUTH app x, CLIENT TRACKING on; GET a, GET b; "
                    "> MSET a 1 b 1; CLIENT TRACKING off, CLIENT TRACKING on BCAST; > SET b 2",
    "reset": "CLIENT TRACKING on; GET a; RESET; CLIENT GETREDIR; > SET a 1",
}
shared = {}


def setup(context):
    shared["server"] = context.server({"io-threads": 3})
    shared["redis"] = context.reference_server()


@quick_among("default")
def tests(context):
    for name, scenario in SCENARIOS.items():
        yield name, functools.partial(behaves_like_redis, scenario)


def transcript(server, scenario):
    server.call("FLUSHALL")
    with server.connect(3) as first, server.connect(3) as other:
        client = CachingClient(first)
        for step in scenario.split("; "):
            sender = other if step.startswith(">") else client
            replies = [sender.call(*shlex.split(command)).plain() for command in step.lstrip(">").split(",")]
            for _ in range(2):  # through the shard's worker, and so behind its notices
                client.call("DBSIZE")
            yield step, in_older_words(server, replies), client.pushes
            client.pushes = []


def behaves_like_redis(scenario, context):
    expected = list(transcript(shared["redis"], scenario))
    for _ in range(4):  # connections land on different workers
        for ours, theirs in zip(list(transcript(shared["server"], scenario)), expected):
            assert ours == theirs, (ours, theirs)


def tracking_client(server, *options):
    client = CachingClient(server.connect(3))
    assert client.call("CLIENT", "TRACKING", "on", *options).value == b"OK"
    return client


def test_redirect(context):
    for server in [shared["redis"]] + [shared["server"]] * 4:
        with server.connect() as target:
            target_id = target.call("CLIENT", "ID").value
            target.call("SUBSCRIBE", "__redis__:invalidate")
            client = tracking_client(server, "REDIRECT", target_id)
            assert client.call("CLIENT", "GETREDIR").value == target_id
            client.call("GET", "k")
            server.call("SET", "k", "v")
            assert target.read().plain() == [b"message", b"__redis__:invalidate", [b"k"]]
            server.call("FLUSHALL")
            assert target.read().plain() == [b"message", b"__redis__:invalidate", None]
        wait_for(lambda: not server.call("CLIENT", "LIST", "ID", target_id).value, "the target is gone", 30)
        client.call("GET", "k")
        server.call("SET", "k", "v")
        assert wait_for(client.poll, "a push", 30) == [[b"tracking-redir-broken", target_id]]
        assert b" flags=tR " in client.call("CLIENT", "INFO").value
        client.connection.close()


def test_expiry_eviction_and_a_full_table_invalidate(context):
    context.require_capstan()
    server = context.server({"io-threads": 2, "shards": 4, "tracking-table-max-keys": 10})
    client = tracking_client(server, "NOLOOP")
    client.get(b"short")
    client.call("SET", "short", "v", "PX", 1)
    assert wait_for(client.poll, "the key expires", 30) == [[b"invalidate", [b"short"]]]
    for number in range(50):
        client.call("SET", number, "v")
        client.get(b"%d" % number)
    wait_for(lambda: client.poll() and len(client.cache) == 10, "ten keys stay", 30)
    fields = info(server)
    assert [int(fields["tracking_" + name]) for name in ("clients", "total_keys", "total_items")] == [1, 10, 10]
    server.call("CONFIG", "SET", "maxmemory", 1, "maxmemory-policy", "allkeys-random")
    wait_for(lambda: client.poll() and not client.cache, "all are evicted", 30)
    client.connection.close()
    wait_for(lambda: int(info(server)["tracking_clients"]) == 0, "the client is gone", 30)


def test_a_blocked_read_is_invalidated_after_its_reply(context):
    context.require_capstan()
    server = shared["server"]
    server.call("XADD", "stream", "1-1", "f", "v")
    client = tracking_client(server)
    client.connection.send("XREAD", "BLOCK", 0, "STREAMS", "stream", "1-1")
    wait_for(lambda: int(info(server)["blocked_clients"]) == 1, "it blocks", 30)
    server.call("EXPIRE", "stream", 1000)
    assert client.connection.read().plain() == [b"invalidate", [b"stream"]]
    server.call("XADD", "stream", "2-1", "f", "v")
    client.cache[b"stream"] = client.read()
    server.call("DEL", "stream")
    wait_for(lambda: client.poll() and not client.cache, "the reply is invalidated", 30)
    client.connection.close()


def test_a_busy_server_sends_a_writes_invalidation_with_its_reply(context):
    context.require_capstan()
    server = context.server({"io-threads": 1, "enable-debug-command": "yes"})
    client = tracking_client(server)
    with contextlib.ExitStack() as stack:
        stack.enter_context(client.connection)
        first, busy, last = (stack.enter_context(server.connect()) for _ in range(3))
        for _ in range(3):
            client.call("GET", "k")
            first.send("DEBUG", "SLEEP", 0.05)  # so that the rest arrives in one loop iteration
            client.connection.send("SET", "k", "v")
            busy.send_raw(encode("PING") * 200)
            last.send("DEBUG", "SLEEP", 0.05)
            assert client.read().value == b"OK" and b"invalidate" in client.connection.buffer
            for connection in [first, last] + [busy] * 200:
                assert not connection.read().is_error
