"""A single server meets operator mistakes: missing files, a taken port, a wrong clock, a rotated log."""

import json
import os
import shutil
import time

from testbed.harness import Skip, wait_for
from testbed.marks import quick
from testbed.nodes.resharding import split
from testbed.storage.data_files import expect_required, inspect
from testbed.storage.directories import refused_start
from testbed.storage.fsync_faults import give_fault, touch

IO_THREADS = 2


def setup(context):
    context.require_capstan()


def killed_after_a_flush(context):
    server = context.server({"shards": 2, "io-threads": 2})
    for command in (("SET", "a", 1), ("SAVE",), ("SET", "b", 1)):
        assert server.call(*command).value == b"OK"
    server.kill()
    return server


@quick
def test_every_missing_part_stops_the_start(context):
    server = killed_after_a_flush(context)
    expect_required(server, "journal", "journal/1", "journal/0/*.wal", "shards", "shards/1", "shards/0/data.mdb")
    shutil.rmtree(os.path.join(server.directory, "manifest"))  # as written by the previous release
    expect_required(server, "journal", "shards/0", "shards/1/data.mdb")
    assert server.start().call("MGET", "a", "b").plain() == [b"1", b"1"]
    server.kill()
    os.truncate(os.path.join(server.directory, "shards/0/data.mdb"), 0)
    assert "shards/0/data.mdb is missing or empty" in refused_start(server)


def test_a_release_without_manifests_has_run_in_between(context):
    """A rolled back server recycles journal segments and leaves their markers."""
    server = killed_after_a_flush(context)
    manifest = os.path.join(server.directory, "manifest")
    os.rename(manifest, manifest + ".before")
    assert server.start().call("SET", "c", 1).value == b"OK"
    server.kill()
    shutil.rmtree(manifest)
    os.rename(manifest + ".before", manifest)
    expect_required(server, "journal", "shards/1/data.mdb")
    assert server.start().crash().call("MGET", "a", "b", "c").plain() == [b"1"] * 3


def test_an_older_or_misplaced_data_file_stops_the_start(context):
    server = context.server({"shards": 2}, start=False)
    first, second = (os.path.join(server.directory, "shards/%d/data.mdb" % shard) for shard in range(2))
    older, current = (os.path.join(server.root, name) for name in ("older", "current"))
    for value, copy in ((1, older), (2, current)):
        assert server.start().call("MSET", "a", value, "b", value).value == b"OK"
        assert server.terminate() == 0
        shutil.copy(first, copy)
    shutil.copy(older, first)
    assert first + " is older than the rest" in refused_start(server)
    assert "is older" in inspect(server, "verify").stdout
    shutil.copy(second, older)
    shutil.copy(current, second)
    shutil.copy(older, first)
    assert "holds the keys of shard" in refused_start(server)
    shutil.copy(current, first)
    shutil.copy(older, second)
    assert server.start().call("MGET", "a", "b").plain() == [b"2", b"2"]


def test_a_misplaced_data_file_stops_the_start_after_a_split(context):
    server = context.server()
    assert server.call("MSET", "a", 1, "b", 2).value == b"OK"
    split(server, 0, 8192)
    assert server.terminate() == 0
    files = [os.path.join(server.directory, "shards/%d/data.mdb" % shard) for shard in range(2)]
    kept = os.path.join(server.root, "kept")
    for shard in range(2):
        shutil.copy(files[shard], kept)
        shutil.copy(files[1 - shard], files[shard])
        assert files[shard] + " holds the keys of shard %d" % (1 - shard) in refused_start(server)
        shutil.copy(kept, files[shard])
    assert server.start().call("MGET", "a", "b").plain() == [b"1", b"2"]


def test_an_older_data_file_can_be_accepted(context):
    server = context.server(start=False)
    path, older = os.path.join(server.directory, "shards/0/data.mdb"), os.path.join(server.root, "older")
    assert server.start().call("SET", "a", 1).value == b"OK" and server.terminate() == 0
    shutil.copy(path, older)
    assert server.start().call("SET", "b", 1).value == b"OK" and server.terminate() == 0
    shutil.copy(older, path)
    assert "move journal/ away" in refused_start(server)
    shutil.rmtree(os.path.join(server.directory, "journal"))
    server.directives["journal-damage"] = "truncate"
    assert server.start().call("SET", "c", 1).value == b"OK" and server.terminate() == 0
    del server.directives["journal-damage"]
    assert server.start().call("MGET", "a", "b", "c").plain() == [b"1", None, b"1"]


def test_a_lost_journal_can_be_given_up(context):
    server = killed_after_a_flush(context)
    shutil.rmtree(os.path.join(server.directory, "journal"))
    server.directives["journal-damage"] = "truncate"
    server.start().call("SET", "c", 1)
    del server.directives["journal-damage"]
    assert server.crash().call("MGET", "a", "c").plain() == [b"1", b"1"]


def test_servers_that_start_together_do_not_share_a_port(context):
    servers = [context.server({"io-threads": 2}, start=False) for _ in range(6)]
    for server in servers:
        server.port = servers[0].port
        server.spawn()
    wait_for(lambda: sum(server.is_running() for server in servers) <= 1, "all but one end", 60)
    assert all(server.is_running() or "Address already in use" in server.log() for server in servers)


def test_keys_expire_on_time_after_the_clock_was_a_day_ahead(context):
    library = os.path.abspath(os.path.join(context.build, "bin", "libredis-tests-clock-skew.so"))
    if not os.path.exists(library):
        raise Skip("not built: " + library)
    server = context.server(environment={"LD_PRELOAD": library, "CLOCK_SKEW_MS": "86400000"})
    server.call("MSET", "text", "v", "short", "v", "long", "v" * 200_000)
    server.call("RPUSH", "list", *range(1000))
    server.call("HSET", "hash", "f", "v")
    server.environment = {}
    server.restart()
    at = int(time.time()) + 3600
    assert server.call("SET", "k", 1, "EXAT", at).value == b"OK"
    older = ["text", "long", "list", "hash"]
    for key in older:
        assert server.call("EXPIREAT", key, at).value == 1
    assert server.call("PEXPIRE", "short", 50).value == 1
    wait_for(lambda: server.call("DBSIZE").value == 5, "the short TTL ends", 30)
    server.crash()
    assert [server.call("EXPIRETIME", key).value for key in ["k", *older]] == [at] * 5
    assert server.call("LRANGE", "list", 0, -1).plain() == [b"%d" % n for n in range(1000)]
    assert server.call("MGET", "text", "long").plain() == [b"v", b"v" * 200_000]


def test_a_json_log_is_reopened_after_rotation(context):
    server = context.server({"logfile": "server.log", "log-format": "json"}, start=False)
    server.directory = os.path.join(server.root, 'new/"quoted"\n\udcff')
    server.start()
    path = os.path.join(server.directory, "server.log")
    os.rename(path, path + ".1")
    server.terminate()
    server.directives["shards"] = 2
    refused_start(server)
    with open(path, encoding="utf-8") as file:
        lines = [json.loads(line) for line in file]
    assert all(line.keys() == {"timestamp", "level", "pid", "message"} for line in lines)
    assert "bye" in [line["message"] for line in lines]
    assert lines[-1]["level"] == "warning" and '"quoted"\n\ufffd' in lines[-1]["message"]


def test_unusable_configuration_files_are_named(context):
    server = context.server(start=False)
    server.config_file = os.path.join(server.root, "test.conf")
    for text, expected in [("\f\n\v\nnonsense", "test.conf:3"), ("include .", "Is a directory"),
                           ("include /dev/zero", "larger than")]:
        with open(server.config_file, "w", encoding="ascii") as file:
            file.write(text)
        assert expected in refused_start(server)


def test_the_parent_of_a_new_directory_is_synced_first(context):
    server = context.server(start=False)
    parent, server.directory = server.root, os.path.join(server.root, "new")
    touch(give_fault(context, server, "FSYNC_FAILS_WHEN"))
    message = refused_start(server)
    assert parent in message and server.directory not in message, message
