"""On a single node, a write that names STRONG is acknowledged only after a sync."""

import contextlib
import pathlib
import select

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.resp import encode
from testbed.storage.fsync_faults import server_with_fsync

IO_THREADS = 2
SMALL_SEGMENTS = False
STRONG = ("CONSISTENCY", "STRONG")
# Each tag is in another of the four shards.
TAGS = ("{b}", "{c}", "{d}", "{a}")


def start(context, **directives):
    context.require_capstan()
    server, rule = server_with_fsync(context, "DISK_FOLLOWS_RULE", {"shards": 4, **directives})
    assert server.call("CONFIG", "SET", "consistency", "strong ; safe:* strong").value == b"OK"
    assert server.call("ACL", "SETUSER", "bank", "on", ">pass", "~*", "+@all", "consistency=strong").value == b"OK"
    for tag in TAGS:
        server.call("SET", tag, "a shard's first write always waits for the disk")
    return server, pathlib.Path(rule)


@contextlib.contextmanager
def stopped_syncs(rule):
    rule.write_text("hold 0 before sync */journal/*")
    try:
        yield
    finally:
        rule.unlink()


def named_writes(tag):
    """Yields the commands that prepare a connection, a write, and its key."""
    def key(name):
        return name + tag

    yield [], (*STRONG, "SET", key("prefix"), 1), key("prefix")
    yield [], ("SET", key("trailing"), 1, *STRONG), key("trailing")
    yield [], (*STRONG, "ONCE", tag, "INCR", key("once")), key("once")
    yield [], ("SET", key("safe:pattern"), 1), key("safe:pattern")
    yield [STRONG], ("SET", key("connection"), 1), key("connection")
    yield [STRONG], ("EVAL", "redis.call('SET', KEYS[1], 1)", 1, key("script")), key("script")
    yield [("AUTH", "bank", "pass")], ("SET", key("login"), 1), key("login")
    yield [(*STRONG, "MULTI"), ("SET", key("multi"), 1)], ("EXEC",), key("multi")
    yield [("MULTI",), (*STRONG, "SET", key("queued"), 1)], ("EXEC",), key("queued")
    yield [("MULTI",), ("SET", key("safe:queued"), 1)], ("EXEC",), key("safe:queued")


@quick
def test_only_writes_that_name_strong_wait_for_the_sync(context):
    server, rule = start(context)
    with contextlib.ExitStack() as stack:
        other = stack.enter_context(server.connect())
        writers = {}
        with stopped_syncs(rule):
            for preparation, write, key in (case for tag in TAGS for case in named_writes(tag)):
                writers[key] = stack.enter_context(server.connect())
                assert not any(reply.is_error for reply in writers[key].pipeline(preparation)), preparation
                writers[key].send(*write)
                wait_for(lambda: other.call("GET", key).value == b"1", key + " is written", DEADLINE_S)
            for tag in TAGS:
                assert other.call("SET", tag, 2).value == b"OK"
                assert other.call("CONSISTENCY", "LOCAL", "SET", "safe:" + tag, 2).value == b"OK"
                assert other.call(*STRONG, "GET", tag).value == b"2"
            answered = [key for key, writer in writers.items() if select.select([writer.socket], [], [], 0)[0]]
            assert not answered, answered
        assert not any(writer.read().is_error for writer in writers.values())
        with stopped_syncs(rule):
            assert writers["prefix{a}"].call("SET", "later", 1).value == b"OK", "it has named no level"


def test_a_pipeline_shares_its_syncs(context):
    server, rule = start(context)
    log = pathlib.Path(f"{rule}.log")
    before = log.read_text().count("before sync")
    with server.connect() as client:
        client.send_raw(b"".join(encode(*STRONG, "INCR", "counter") for _ in range(1000)))
        assert [client.read().value for _ in range(1000)] == list(range(1, 1001))
    syncs = log.read_text().count("before sync") - before
    assert 0 < syncs < 100, syncs


def test_appendfsync_no_wins(context):
    server, rule = start(context, appendfsync="no")
    with stopped_syncs(rule):
        assert server.call(*STRONG, "SET", "safe:key", 1).value == b"OK"
