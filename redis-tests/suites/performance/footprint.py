"""File format 4, and the memory of small keys and of an idle node."""

import json
import pathlib
import re

from testbed.backup.backup_tools import run_all
from testbed.cluster import DEADLINE_S
from testbed.harness import Skip, info, wait_for
from testbed.marks import quick
from testbed.released_data import SCENARIOS, directives
from testbed.releases.saved_directories import unpack, wait_until_holds
from testbed.storage.data_files import data_file, incompressible, inspect, maintain


@quick
def test_compressed_values_are_read_changed_and_expired_from_disk(context):
    context.require_capstan()
    server = context.server()
    texts = [json.dumps([{"order": number, "line": line} for line in range(90)]).encode() for number in range(500)]
    whole = b"".join(texts)
    run_all(server, [*(("SET", *pair) for pair in enumerate(texts)), ("SET", "long", whole), ("RPUSH", "list", *texts)])
    server.restart()
    assert data_file(server).stat().st_size < 3 * len(whole) / 2
    run_all(server, [("APPEND", 0, "!"), ("SETRANGE", "long", 70000, "!"), ("LSET", "list", 0, "!")])
    server.crash().call("PEXPIRE", 499, 1000)
    server.restart()
    assert server.call("MGET", *range(499)).plain() == [texts[0] + b"!", *texts[1:499]]
    assert server.call("GET", "long").value == whole[:70000] + b"!" + whole[70001:]
    assert server.call("LRANGE", "list", 0, -1).plain() == [b"!", *texts[1:]]
    wait_for(lambda: server.call("DBSIZE").value == 501, "the key expires", DEADLINE_S)
    assert inspect(server, "verify").returncode == 0


def test_a_released_directory_gets_the_newest_format_at_the_start(context):
    context.require_capstan()
    shards = SCENARIOS["one_node_clean"][1]
    for release, old_format in (("35fb935", "format 3"), ("45f0768", "format 4")):
        server = context.server(directives(shards), start=False)
        expected = unpack(release, "one_node_clean", [server])
        assert old_format in inspect(server, "status").stdout
        server.start().kill()
        assert inspect(server, "status").stdout.count("format 6") == shards
        maintain(server.start(), "COMPACT")
        wait_until_holds([server.crash()], "STRONG", expected)
        assert inspect(server, "verify").returncode == 0


def test_a_run_without_writes_leaves_no_large_segment(context):
    context.require_capstan()
    server = context.server({"io-threads": 1, "journal-segment-size": "8mb"})
    server.call("SET", "kept", 1)
    server.terminate()
    journal = pathlib.Path(server.directory, "journal/0")
    (journal / "0000000000.spare").write_bytes(bytes(8 << 20))  # earlier releases left these
    server.start().terminate()
    assert sum(path.stat().st_size for path in journal.iterdir()) <= 1 << 20
    assert server.start().call("INCR", "kept").value == 2 and server.crash().call("GET", "kept").value == b"2"


def test_counters_with_a_ttl_fill_their_pages(context):
    context.require_capstan()
    server = context.server()
    run_all(server, [("SET", "{a}%d" % number, 1, "EX", 3600 + number) for number in range(20000)])
    server.terminate()
    assert data_file(server).stat().st_size < 20000 * 110


def allocated_bytes(server):
    memory = info(server, "memory")
    if "jemalloc" not in memory["mem_allocator"]:
        raise Skip("only jemalloc counts the allocated bytes")
    return int(memory["used_memory"])


def test_small_keys_take_little_memory_before_and_after_a_flush(context):
    context.require_capstan()
    keys = 40_000
    for command, max_key_bytes in [(lambda number: ("SET", "key:%d" % number, 100, "EX", 3600), 100),
                                   (lambda number: ("HSET", "user:%d" % number, "name", "user%d" % number, "age", 40,
                                                    "visits", 100), 140)]:
        server = context.server({"io-threads": 1, "shards": 4})
        limit = allocated_bytes(server) + keys * max_key_bytes
        run_all(server, [command(number) for number in range(keys)])
        assert allocated_bytes(server) < limit
        assert server.call("SAVE").value == b"OK"
        assert allocated_bytes(server) < limit


def test_a_counter_expires_from_memory_after_its_ttl_was_distant(context):
    context.require_capstan()
    context.require_deep()
    server = context.server()
    run_all(server, [("SET", number, 1, "EX", 17) for number in range(5000)])
    # The writes prevent a flush.
    wait_for(lambda: server.call("INCR", "busy") and server.call("DBSIZE").value == 1, "the keys expire", 60)


def test_an_idle_node_returns_the_memory_of_its_flush(context):
    context.require_deep()
    context.require_capstan()
    server = context.server({"io-threads": 1})

    def anonymous_kb():
        return int(re.search(r"RssAnon:\s*(\d+)", pathlib.Path("/proc/%d/status" % server.pid).read_text())[1])

    run_all(server, [("SET", number, incompressible(900, number)) for number in range(30000)])
    loaded = anonymous_kb()
    wait_for(lambda: data_file(server).stat().st_size > 25_000_000, "the idle shard is flushed", 60)
    wait_for(lambda: anonymous_kb() < loaded + 5000, "the memory is returned", 60)


@quick
def test_info_shows_a_large_write_at_once(context):
    """INFO reuses its last measurement for a moment, but not after the workers have allocated much."""
    context.require_capstan()
    server = context.server()
    with server.connect() as client:
        for number in range(3):
            before = allocated_bytes(server)
            client.call("SETRANGE", number, 8 << 20, "x")
            assert allocated_bytes(server) > before + (4 << 20)
