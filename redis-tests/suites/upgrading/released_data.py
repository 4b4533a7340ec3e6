"""Data directories and backups of released servers open whole and take writes. testbed/released_data.py made them."""

import functools
import hashlib
import os
import shutil
import tempfile

from testbed import released_feeds
from testbed.backup.backup_tools import address, run_all, succeed
from testbed.backup.change_feed import lines
from testbed.cluster import DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.migration.export_tools import assert_exported, run_export
from testbed.nodes.resharding import merge, split
from testbed.nodes.starts import fails_to_start, flag, wait_for_log
from testbed.released_data import (ARCHIVES, IDEMPOTENT_INCREMENT, SCENARIOS, SCRIPT, USER, changes, creations,
                                   describe, describe_users, directives, expect_first_replies, exported_keys, write)
from testbed.released_replicas import DIRECTIVES, LAYOUTS, shard_files
from testbed.releases.released_server import RELEASES
from testbed.releases.saved_directories import (extract, saved_list, turn_clocks_back, unexpired_tokens, unpack,
                                                wait_until_holds)
from testbed.storage.data_files import incompressible, lmdb_field, maintain

FIRST = RELEASES["0.1"]
PREFIXES = ("strong:", "local:")


@quick_among("1a1cdbc_one_node_clean")
def tests(context):
    for release in sorted(os.listdir(ARCHIVES)):
        for scenario in SCENARIOS:
            yield "%s_%s" % (release, scenario), functools.partial(opens_and_takes_writes, release, scenario)
        yield release + "_merging_flush", functools.partial(a_flush_merges_the_released_file, release)
        if not FIRST.startswith(release):
            yield release + "_backup", functools.partial(backup_is_restored, release)
        if os.path.exists(os.path.join(ARCHIVES, release, "encrypted_backup.tar.xz")):
            yield release + "_backup_with_users", functools.partial(users_are_restored, release)
        if os.path.exists(os.path.join(ARCHIVES, release, "export.rdb")):
            yield release + "_export", functools.partial(export_is_finished, release)
        if os.path.exists(os.path.join(ARCHIVES, release, released_feeds.SCENARIO + ".tar.xz")):
            yield release + "_change_feed", functools.partial(a_reader_of_the_feed_continues, release)
        if os.path.exists(os.path.join(ARCHIVES, release, "log_history.tar.xz")):
            yield release + "_log_history", functools.partial(a_replica_catches_up_from_the_history, release)
            yield release + "_kept_copy", functools.partial(a_replica_returns_to_its_kept_copy, release)
            yield release + "_kept_copy_alone", functools.partial(the_kept_copy_needs_no_other_data_file, release)
            yield release + "_removed_node", functools.partial(a_removed_node_keeps_its_keys, release)
        for scenario in SCENARIOS:
            if context.deep or (scenario == "one_node_killed" and not FIRST.startswith(release)):
                yield "%s_%s_splits" % (release, scenario), functools.partial(splits_and_merges, release, scenario)


def expect_siblings(node, prefixes=("siblings:", "unsettled:")):
    """Must precede the STRONG reads, which discard the losing siblings."""
    for prefix in prefixes:
        for target in ([prefix + "string"], [prefix + "hash", "FIELD", "field"]):
            _, siblings = node.call(*local("SIBLINGS", *target)).plain()
            assert sorted(value for value, _, _ in siblings) == [b"minority", b"the majority"], (target, siblings)


def expect_stored_code(node):
    assert node.call("EVALSHA", hashlib.sha1(SCRIPT.encode()).hexdigest(), 1, "key").value == b"stored"
    assert node.call("FCALL", "hello", 1, "key").value == b"hello"


def edit_compacted_json(node, expected):
    """Edits the documents of json_compactions(), if the release has them, and updates their descriptions."""
    if "0/early:json:compacted" not in expected:
        return
    for prefix, level in (("early:", "LOCAL"), ("late:", "STRONG")):
        compacted, cut = prefix + "json:compacted", prefix + "json:cut"
        write(node, level, [("JSON.NUMINCRBY", compacted, "$.a.number", 1),
                            ("JSON.ARRINSERT", compacted, "$.a.list", 0, 0),
                            ("JSON.ARRPOP", cut, "$.list", 0), ("JSON.ARRAPPEND", cut, "$.list", 9)])
        for key, text in ((compacted, b'{"a":{"replaced":"short","list":[0,1],"number":3}}'),
                          (cut, b'{"list":[2,3,4,5,9]}')):
            expected["0/" + key] = ["ReJSON-RL", -1, len(text), repr(text)]


def backup_is_restored(release, context):
    context.require_capstan()
    target = context.cluster(2, {"shards": 2}).nodes[0]
    with tempfile.TemporaryDirectory() as staging:
        expected = extract(release, "backup", staging)
        place = os.path.join(staging, "backup")
        succeed(context, "verify", place)
        succeed(context, "restore", "--from", place, "--to", address(target), "--replace", "--until", "latest")
    wait_until_holds([target], "LOCAL", expected)
    expect_siblings(target, ["siblings:"])
    expect_stored_code(target)
    edit_compacted_json(target, expected)
    wait_until_holds([target], "LOCAL", expected)


def users_are_restored(release, context):
    context.require_capstan()
    target = context.server()
    with tempfile.TemporaryDirectory() as staging:
        expected = extract(release, "encrypted_backup", staging)
        place, key = os.path.join(staging, "backup"), ("--key-file", os.path.join(staging, "key"))
        succeed(context, "verify", place, *key)
        succeed(context, "restore", "--from", place, "--to", address(target), "--replace", "--users", *key)
    wait_until_holds([target], "STRONG", expected)
    assert describe_users(target) == saved_list(release, "encrypted_backup", "users.json")
    with target.connect() as client:
        assert client.call("AUTH", USER[0], "secret").value == b"OK"
        assert client.call("GET", "strong:string").value == b"value"
        assert client.call("GET", "other").value.startswith(b"NOPERM")


def export_is_finished(release, context):
    context.require_capstan()
    source, target = context.server(), context.reference_server(start=False)
    write(source, "STRONG", exported_keys())
    shutil.copy(os.path.join(ARCHIVES, release, "export.rdb"), os.path.join(target.directory, "dump.rdb"))
    assert run_export(context, source, target.start(), "--finish")["ok"]
    assert_exported(source, target)


def a_reader_of_the_feed_continues(release, context):
    cluster = context.cluster(directives=directives(released_feeds.SHARDS), start=False)
    expected = unpack(release, released_feeds.SCENARIO, cluster.nodes)
    written_s, cursor, unread = saved_list(release, released_feeds.SCENARIO, "feed.json")
    turn_clocks_back(context, cluster.nodes, written_s)  # the subscription would have expired
    wait_until_holds(cluster.start().nodes, "LOCAL", expected)
    cluster.insist(cluster.nodes[0], "SET", "later", "value")
    printed = released_feeds.changes_by_id(lines(context, cluster.nodes, "--cursor", cursor))
    assert unread and {name: printed.get(name) for name in unread} == unread
    assert any(change["key"] == "later" for line in printed.values() for change in line)


def unpack_replicas(context, release, scenario):
    """Returns a stopped cluster with the directories of released_replicas.py, and the expected keys."""
    cluster = context.cluster(directives=DIRECTIVES, start=False, network="loopback", **LAYOUTS[scenario])
    with tempfile.TemporaryDirectory() as staging:
        expected = extract(release, scenario, staging)
        for name in cluster.members.keys() & os.listdir(staging):
            os.rename(os.path.join(staging, name), cluster[name].directory)
    return cluster, expected


def a_replica_catches_up_from_the_history(release, context):
    cluster, expected = unpack_replicas(context, release, "log_history")
    laggard = cluster.start()["n3"]
    wait_for(lambda: not any(shard_files(node, "0/history/*") for node in cluster.nodes), "no history is needed",
             DEADLINE_S)
    wait_for(lambda: not laggard.is_catching_up(), "the replica has caught up", DEADLINE_S)
    wait_until_holds(cluster.nodes, "LOCAL", expected)
    assert info(laggard)["state_transfers"] == "0"


def a_replica_returns_to_its_kept_copy(release, context, spoil=None):
    cluster, expected = unpack_replicas(context, release, "kept_copy")
    if spoil:
        spoil(*shard_files(cluster["n2"], "0/data.mdb"))
    node = cluster["n2"].start()
    wait_for_log(node, "returning to the state from before")
    wait_until_holds([node], "LOCAL", expected)
    with flag(node, "--force-new-cluster=n2"):
        wait_until_holds([node.start()], "STRONG", expected)
    cluster.wait_until_serves(node)


def the_kept_copy_needs_no_other_data_file(release, context):
    for spoil in (os.unlink, lambda path: os.truncate(path, 0), lambda path: os.truncate(path, 5000),
                  lambda path: os.truncate(path, path.stat().st_size // 2)):
        a_replica_returns_to_its_kept_copy(release, context, spoil)


def a_removed_node_keeps_its_keys(release, context):
    cluster, expected = unpack_replicas(context, release, "removed_node")
    fails_to_start(cluster["n1"], "To export its keys")
    with flag(cluster["n1"]) as node:
        wait_until_holds([node.start()], "STRONG", expected)


def after_changes(context):
    """What redis-server holds after the released server's commands and this suite's."""
    redis = context.reference_server()
    with redis.connect() as client:
        for prefix in PREFIXES:
            client.pipeline([*creations(prefix), *changes(prefix, "released"), *changes(prefix, "today")])
            client.call("DEL", prefix + "expired")
    return describe(redis)


def opens_and_takes_writes(release, scenario, context):
    context.require_capstan()
    count, shards, _ = SCENARIOS[scenario]
    system = (context.cluster if count > 1 else context.server)(directives=directives(shards), start=False)
    nodes = system.nodes if count > 1 else [system]
    expected = unpack(release, scenario, nodes)
    tokens = unexpired_tokens(context, release, scenario, nodes)
    system.start()
    wait_until_holds(nodes, "LOCAL", expected)
    if count > 1:
        expect_siblings(nodes[0])
    wait_until_holds(nodes[:1], "STRONG", expected)
    if not FIRST.startswith(release):
        expect_stored_code(nodes[-1])
        assert nodes[-1].call("AUTH", USER[0], "secret").value == b"OK"

    assert nodes[-1].call(*IDEMPOTENT_INCREMENT).value == 5, "a repeated request ID was executed again"
    remembered = saved_list(release, scenario, "replies.json") + tokens
    expect_first_replies(nodes[-1], remembered)
    edit_compacted_json(nodes[-1], expected)
    write(nodes[-1], "LOCAL", changes("strong:", "today"))
    write(nodes[0], "STRONG", changes("local:", "today"))
    expected.update(after_changes(context))
    wait_until_holds(nodes, "LOCAL", expected)

    for node in nodes:
        node.kill()
    system.start()
    expect_first_replies(nodes[0], remembered)
    wait_until_holds(nodes, "LOCAL", expected)

    # A compaction writes the released entries into a new file.
    for node in nodes:
        assert not node.call("CAPSTAN", "COMPACT").is_error
    for node in nodes:
        node.kill()
    system.start()
    wait_until_holds(nodes, "LOCAL", expected)


def a_flush_merges_the_released_file(release, context):
    """A merge copies entries as they are stored, while a compaction encodes them anew."""
    context.require_capstan()
    scenario = "one_node_killed"
    shards = SCENARIOS[scenario][1]
    server = context.server(directives=directives(shards), start=False)
    expected = unpack(release, scenario, [server])
    server.start()
    fillers = ["filler:%d" % number for number in range(6000 * shards)]
    for version in range(2):
        value = incompressible(1500, version)
        run_all(server, [("SET", key, value) for key in fillers] + [("SAVE",)])
    assert lmdb_field(server, "merges") >= shards
    run_all(server, [("DEL", *fillers)])
    wait_until_holds([server.crash()], "LOCAL", expected)
    assert maintain(server, "SCRUB")["lost-ranges"] == 0


def splits_and_merges(release, scenario, context):
    context.require_capstan()
    count, shards, _ = SCENARIOS[scenario]
    system = (context.cluster if count > 1 else context.server)(directives=directives(shards), start=False)
    nodes = system.nodes if count > 1 else [system]
    expected = unpack(release, scenario, nodes)
    system.start()
    new = split(nodes[0], shards - 1, others=nodes)
    remembered = saved_list(release, scenario, "replies.json")
    expect_first_replies(nodes[-1], remembered)
    wait_until_holds(nodes, "LOCAL", expected)
    for node in nodes:
        node.kill()
    system.start()
    merge(nodes[0], new, shards - 1, nodes)
    expect_first_replies(nodes[-1], remembered)
    wait_until_holds(nodes, "LOCAL", expected)
    if count > 1:
        expect_siblings(nodes[0])
    if not FIRST.startswith(release):
        expect_stored_code(nodes[-1])
    assert nodes[-1].call(*IDEMPOTENT_INCREMENT).value == 5, "a repeated request ID was executed again"
