"""A transaction sees a state that has existed, also if keys expire while it runs (docs/internals/model.md, rule 10)."""

import functools
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.transactions import SHARDED, settled_cluster, transact
from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick_among

IO_THREADS = 2

shared = {}
CLOCK = """local function now() local time = redis.call('time') return time[1] * 1000 + time[2] / 1000 end
           local function compute_until(ms) while now() < tonumber(ms) do end end """
# It loops until a client subscribes to a pattern, which involves no key.
AWAIT = "while redis.call('pubsub', 'numpat') == 0 do end "


def now_ms():
    return int(time.time() * 1000)


def setup(context):
    if not context.is_redis:
        shared.update(one_shard=context.server(), four_shards=context.server(SHARDED),
                      cluster=settled_cluster(context, {}).nodes[0])


def test_an_undeclared_key_does_not_expire_under_a_script(context):
    context.require_capstan()
    server, start = shared["one_shard"], now_ms()
    server.call("SET", "data", "v", "PXAT", start + 1300)
    server.call("SET", "index", "v", "PXAT", start + 1000)
    script = "local index = redis.call('get', KEYS[1]) compute_until(ARGV[1]) return {index, redis.call('get', 'data')}"
    assert server.call("EVAL", CLOCK + script, 1, "index", start + 1600).plain() == [b"v", b"v"]


def fields_that_others_have_seen_expire_stay_expired(server, context):
    deadline = now_ms() + 1000
    fields = [word for number in range(20000) for word in (number, 1)]
    server.call("HSET", "{a}hash", "kept", 1)
    server.call("HSETEX", "{a}hash", "PXAT", deadline, "FIELDS", len(fields) // 2, *fields)
    script = "local runs = redis.call('incr', '{d}runs') " + AWAIT
    script += "return {runs, redis.call('get', '{c}flag'), redis.call('hlen', '{a}hash')}"
    with server.connect() as client, server.connect() as signal:
        client.send("EVAL", script, 1, "{d}runs")
        wait_for(lambda: server.call("HLEN", "{a}hash").value == 1, "the fields expire", DEADLINE_S)
        server.call("SET", "{c}flag", 1)
        signal.call("PSUBSCRIBE", "go")
        assert client.read().plain() == [1, b"1", 1]
    assert server.call("GET", "{d}runs").value == b"1"


def every_reply_fits_one_moment(server, context):
    """Each key's existence bounds the time of a reply. So do witnesses, which hold a time before they were written."""
    draw, start = context.random, now_ms()
    length_ms = 20000 if context.deep else 2500
    deadlines = {"key:%d" % number: start + 300 + number * 5 for number in range(length_ms // 5)}
    witnesses = ["witness:%d" % number for number in range(16)]
    with server.connect() as client:
        client.call("CONSISTENCY", "ORDER", "SHARD")
        client.pipeline([["SET", key, 0, "PXAT", at] for key, at in deadlines.items()])
    script = CLOCK + """local found = {redis.call('incr', KEYS[1])}
                        for i, key in ipairs(ARGV) do
                          found[i + 1] = redis.call('get', key)
                          compute_until(now() + 10)
                        end
                        return found"""
    done = threading.Event()

    def write_witness(key):
        with server.connect() as writer:
            while not done.wait(0.02):
                writer.call("SET", key, now_ms())

    def check(keys, values):
        earliest, latest = [start], [float("inf")]
        for key, value in zip(keys, values, strict=True):
            if key in deadlines:
                latest.append(deadlines[key]) if value else earliest.append(deadlines[key] + 1)
            elif value:
                earliest.append(int(value))
        assert max(earliest) <= min(latest), (max(earliest) - start, min(latest) - start, keys, values)

    with ThreadPoolExecutor(len(witnesses)) as pool, server.connect() as client:
        writers = pool.map(write_witness, witnesses)
        try:
            for count in itertools.count(1):
                due = [key for key, at in deadlines.items() if at >= now_ms()][:30]
                if len(due) < 30:
                    break
                keys = due[:4] + witnesses[:4]
                *values, first, second = transact(client, ["MGET", *keys], ["INCR", "a"], ["INCR", "b"]).plain()
                check(keys, values[0])
                keys = draw.sample(draw.sample(due, 6) + draw.sample(witnesses, 3), 9)
                runs, *values = client.call("EVAL", script, 1, "runs", *keys).plain()
                check(keys, values)
                assert runs == first == second == count
        finally:
            done.set()
        list(writers)
    assert count > 1


def a_script_that_always_finds_new_keys_ends(server, context):
    script = CLOCK + """for _ = 1, 2 do
                          for age = 0, 3 do redis.call('get', 'bucket:' .. math.floor(now() / 20) - age) end
                          compute_until(now() + 300)
                        end
                        return redis.call('incr', KEYS[1])"""
    with ThreadPoolExecutor(1) as pool, server.connect() as writer:
        def write_bucket():
            assert writer.call("SET", "bucket:%d" % (now_ms() // 20 + 5), 1, "PX", 200).value == b"OK"
            return writer.call("EXISTS", "bucket:%d" % (now_ms() // 20 - 2)).value

        wait_for(write_bucket, "there are past buckets", DEADLINE_S)
        reply = pool.submit(server.call, "EVAL", script, 1, "runs")
        wait_for(lambda: (write_bucket(), reply.done())[1], "the script ends", DEADLINE_S)
    assert reply.result().value == 1, reply.result()


@quick_among("fields_that_others_have_seen_expire_stay_expired_one_shard")
def tests(context):
    def run(test, place, context):
        context.require_capstan()
        shared[place].call("FLUSHALL")
        test(shared[place], context)

    for test in (fields_that_others_have_seen_expire_stay_expired, every_reply_fits_one_moment,
                 a_script_that_always_finds_new_keys_ends):
        for place in ("one_shard", "four_shards", "cluster"):
            yield "%s_%s" % (test.__name__, place), functools.partial(run, test, place)
