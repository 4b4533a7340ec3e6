"""A standby shows, and a promotion yields, all of its old state or all of the new one."""

import tempfile

from testbed.backup.backup_tools import (LIBRARY, PATIENCE_S, address, assert_same, dump, figure, repeatedly, run_all,
                                         siblings, succeed, write_randomly)
from testbed.backup.link_relay import Relay, after
from testbed.backup.standby_links import catch_up, drop_changes, link, promote
from testbed.cluster import error_word, local, strong
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.storage.damaged_values import NO_SCRUB, WRITES, damage_values
from testbed.storage.data_files import maintain
from testbed.storage.directories import copy_directory, restore_directory

IO_THREADS = 2

CHANGES = (b"APPLY", b"ERASE", b"STAGE")
SMALL = {"journal-segment-size": "1mb"}


def fill(node, version, keys=600, size=1000):
    run_all(node, [("SET", "key:%d" % n, version * size) for n in range(keys)])


def is_decision(command):
    """Whether this is the link's last batch of a copy."""
    return command[1] == b"STAGE" and command[4][8] == 3


def after_decision():
    decided = []

    def stops_at(command):
        decided.append(is_decision(command))
        return any(decided[:-1])

    return stops_at


def run_until(context, source, target, stops_at):
    with Relay(target, stops_at) as relay, link(context, [source], [relay]) as tool:
        tool.wait_for(relay.stopped.is_set, "the link reaches the step")


def promote_at_every_step(context, source, target, change):
    """Stops the link after each number of batches that follow `change`, and promotes."""
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    old = dump(target)
    change()
    new = dump(source)
    target.terminate()
    copy_directory(target)
    batches = []
    decided = after_decision()
    target.start()
    run_until(context, source, target, lambda command: batches.append(command[1] in CHANGES) or decided(command))
    last = sum(batches)
    steps = range(1, last - 1) if context.deep else context.random.sample(range(1, last - 1), min(2, last - 2))
    for step in (*steps, last - 1, last):
        target.kill()
        restore_directory(target)
        run_until(context, source, target.start(), after(step, *CHANGES))
        if context.random.random() < 0.5:
            target.crash()
        if step < last:
            assert_same(dump(target), old)
        promote(target)
        assert_same(dump(target), new if step == last else old)
        assert figure(target, "standby_copying") == 0


@quick
def test_a_promotion_during_a_new_copy(context):
    context.require_capstan()
    source, target = context.server({"shards": "3"}), context.server({**SMALL, "shards": "2", "io-threads": "2"})
    fill(source, "a", size=3000)
    write_randomly(source, context.random, 200)

    def change():
        drop_changes(source, target)
        fill(source, "b", 500, 3000)
        run_all(source, [("DEL", "key:%d" % n) for n in range(550, 600)])
        write_randomly(source, context.random, 200)

    promote_at_every_step(context, source, target, change)


def test_a_promotion_during_a_flush(context):
    context.require_capstan()
    source, target = context.server({"shards": "3"}), context.server({**SMALL, "shards": "2"})
    fill(source, "a", 1000, 1)
    promote_at_every_step(context, source, target, lambda: run_all(source, [("FLUSHALL",), ("SET", "after", 1)]))


def test_a_promotion_during_a_restore_of_the_source(context):
    context.require_capstan()
    source, target = context.server(), context.server(SMALL)
    with tempfile.TemporaryDirectory() as place:
        fill(source, "a", size=4000)
        succeed(context, "backup", "--from", address(source), "--to", place, "--load-percent", 100)
        fill(source, "b", 700, 10)
        restore = ("restore", "--from", place, "--to", address(source), "--replace")
        promote_at_every_step(context, source, target, lambda: succeed(context, *restore))


def test_a_promotion_keeps_all_siblings(context):
    context.require_capstan()
    manual = {"resolve": "* manual"}
    source = context.server(manual)
    for step in (1, 2, 3):
        target = context.server(manual)
        with link(context, [source], [target]) as tool:
            catch_up(tool, source, target)
        key = "cart:%d" % step
        token, _ = source.call("SIBLINGS", key).plain()
        run_all(source, [("RESOLVE", key, "CONTEXT", token, value) for value in "abc"])
        run_until(context, source, target, after(step, *CHANGES))
        expected = siblings(source, key) if step == 3 else []
        if step == 3:
            wait_for(lambda: siblings(target, key), "the standby installs the siblings by itself", PATIENCE_S)
        assert siblings(target, key) == expected
        promote(target)
        assert siblings(target, key) == expected


def test_readers_see_no_error_and_no_mixture(context):
    context.require_capstan()
    source, target = context.server({"shards": "2"}), context.server({"shards": "3", "cache-memory": "4mb"})
    keys = ["key:%d" % n for n in range(0, 2000, 100)]
    fill(source, "a", 2000, 5000)
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    drop_changes(source, target)
    fill(source, "b", 2000, 5000)
    with link(context, [source], [target]) as tool, target.connect() as client:
        seen = b""
        while not seen.endswith(b"b" * len(keys)):
            assert tool.process.poll() is None
            replies = [client.call(*strong(60000, "GETRANGE", key, 0, 0)) for key in keys]
            assert not any(reply.is_error for reply in replies), [str(reply) for reply in replies]
            seen += b"".join(reply.value for reply in replies)
            assert b"ba" not in seen and client.call(*strong(60000, "DBSIZE")).value == 2024


def test_only_differences_are_staged_and_a_copy_resumes(context):
    context.require_capstan()
    source, target = context.server({"shards": "2"}), context.server({"shards": "3"})
    fill(source, "a", 3000)
    wide = [("RPUSH", "{%d}long" % n, *["%060d" % each for each in range(2000)]) for n in range(3)]
    run_all(source, [*wide, ("FUNCTION", "LOAD", LIBRARY), ("SET", "", "empty name")])
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    drop_changes(source, target)
    run_all(source, [("LTRIM", "{0}long", 0, 3), ("RPOP", "{1}long"), ("FUNCTION", "FLUSH"), ("DEL", ""),
                     ("EXPIRE", "key:7", 9000), ("MOVE", "key:8", 5)])
    staged = []

    def measure(command):
        staged.append(command[1] == b"STAGE" and sum(map(len, command)))
        return is_decision(command)

    run_until(context, source, target, measure)
    assert sum(staged) < 600_000, "3 MB of keys are unchanged"
    assert figure(target, "standby_copying") == 1
    with repeatedly(context, lambda draw: write_randomly(source, draw, 20)), link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        assert "resuming" in tool.log()
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    assert_same(dump(target), dump(source))
    assert target.call("FUNCTION", "LIST").plain() == [] and figure(target, "standby_copying") == 0


def test_random_gaps_under_writes(context):
    context.require_capstan()
    source, target = context.server({"shards": "3"}), context.server({"shards": "2"})
    fill(source, "a", 1500)
    for _ in range(30 if context.deep else 3):
        with repeatedly(context, lambda draw: write_randomly(source, draw, 20)):
            with link(context, [source], [target]) as tool:
                catch_up(tool, source, target)
                drop_changes(source, target)
                write_randomly(source, context.random, 200)
                if context.random.random() < 0.3:
                    run_all(source, [("FLUSHDB",)], 5)
                catch_up(tool, source, target)
        with link(context, [source], [target]) as tool:
            catch_up(tool, source, target)
        assert_same(dump(target), dump(source))


def test_the_servers_install_a_complete_copy_through_a_failover(context):
    source, target = context.server({"shards": "2"}), context.cluster(3, {"shards": "3"})
    fill(source, "a", size=4000)
    target.insist(target.nodes[0], "FLUSHALL")
    with link(context, [source], target.nodes) as tool:
        catch_up(tool, source, target.nodes[0])
    for version in "bc":
        leader = target.leader_of("")
        reader = target.others(leader)[0]
        drop_changes(source, reader)
        fill(source, version, size=4000)
        new = dump(source)
        run_until(context, source, reader, after_decision())
        if version == "c":
            wait_for(lambda: reader.call(*strong(1, "GET", "key:0")).value != b"b" * 4000, "the installation begins",
                     PATIENCE_S, 0.001)
        leader.kill()
        if version == "b":
            wait_for(lambda: reader.call("GET", "key:0").value == b"b" * 4000, "the copy is installed", PATIENCE_S)
            leader.start()
        else:
            target.insist(reader, "CAPSTAN", "PROMOTE")
        assert_same(dump(reader), new)


def test_a_copy_that_a_shard_has_lost_is_not_installed(context):
    """The link's last batch arrives after another shard has dropped its part, as after a power failure."""
    context.require_capstan()
    source, target = context.server(), context.server({"shards": "2"})
    fill(source, "a", size=1)
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    old = dump(target)
    drop_changes(source, target)
    fill(source, "b", size=1)
    decided = after_decision()

    def stops_at(command):
        if is_decision(command):
            assert not target.call("CHANGEFEED", "STANDBY", "a", "demote", 0).is_error
        return decided(command)

    run_until(context, source, target, stops_at)
    wait_for(lambda: figure(target, "standby_copying") == 0, "the copy is discarded", PATIENCE_S)
    assert_same(dump(target), old)


def test_damaged_keys_of_the_standby_are_replaced(context):
    context.require_capstan()
    source, target = context.server({"shards": "2"}), context.server(NO_SCRUB)
    run_all(source, WRITES)
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    target.restart().call("SAVE")
    damage_values(target)
    assert maintain(target, "SCRUB")["lost-ranges"] == 3
    drop_changes(source, target)
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    assert_same(dump(target), dump(source))


def test_a_promotion_changes_all_shards_or_none(context):
    context.require_capstan()
    source, target = context.server(), context.server({"shards": "3"})
    fill(source, "a", size=1)
    run_until(context, source, target, is_decision)
    assert b"incomplete" in target.call("CAPSTAN", "PROMOTE").value
    assert {error_word(target.call("SET", n, 1)) for n in range(20)} == {"LOADING"}
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
    # The link of the previous release marks single shards as incomplete.
    status = target.call("CHANGEFEED", "STATUS", "a").value
    state = status[status.index(b"\0\2", 13) + 1:]
    incomplete = b"\2" + b"loader.." + b"\0\1\0\0"
    assert target.call("CHANGEFEED", "ATTACH", "a", state, incomplete, 1).plain() == b"OK"
    assert b"incomplete" in target.call("CAPSTAN", "PROMOTE").value
    assert {error_word(target.call(*local("SET", n, 1))) for n in range(20)} == {"LOADING", "READONLY"}
    with target.connect() as client:
        assert client.pipeline([("CAPSTAN", "PROMOTE", "FORCE"), ("INCR", "a")])[1].plain() == 1


def test_a_shard_without_a_leader_stops_a_promotion_unless_it_is_forced(context):
    source, target = context.server(), context.cluster(3, {"shards": "6", "strong-timeout": "1000"}, replicas=1)
    target.insist(target.nodes[0], "FLUSHALL")
    with link(context, [source], target.nodes) as tool:
        catch_up(tool, source, target.nodes[0])
    lost = target.leader_of("a")
    entry = target.others(lost)[0]
    key = next(key for key in "bcdefghijklmnop" if target.leader_of(key) is not lost)
    lost.kill()
    assert error_word(entry.call("CAPSTAN", "PROMOTE")) == "CLUSTERDOWN"
    assert error_word(entry.call("SET", key, 1)) == "READONLY"
    assert error_word(entry.call("CAPSTAN", "PROMOTE", "FORCE")) == "UNCERTAIN"
    assert entry.call("SET", key, 1).plain() == b"OK"
    lost.start()
    promote(entry)
    assert run_all(entry, [("INCR", "a")]) == [1]


def test_malformed_steps_and_batches(context):
    context.require_capstan()
    server = context.server({"shards": "2"})
    loader = b"\2loader.."
    assert server.call("CHANGEFEED", "ATTACH", "a", bytes(13), loader + bytes(4), 0).plain() == b"OK"

    def batch(copy=1, phase=1, databases=0):
        return copy.to_bytes(8, "little") + bytes([phase, 0, 0]) + databases.to_bytes(4, "little") + b"\0\1"

    stage = ("STAGE", "a", loader + b"\1\0\0\0")
    for command in (
        (*stage, "x"), (*stage, batch(copy=0)), (*stage, batch(copy=1 << 63)), (*stage, batch(phase=4)),
        (*stage, batch(phase=3)), (*stage, batch(databases=1 << 20)), (*stage, batch(), b"\0\x15\0\1\0"),
        ("STANDBY", "a", "unknown", 0), ("STANDBY", "a", "hold", -1), ("STANDBY", "a", "promote", 0),
        ("STANDBY", "a", "status", 0, "held-ttls"),
    ):
        assert error_word(server.call("CHANGEFEED", *command)) == "ERR", command
    assert error_word(server.call("CAPSTAN", "PROMOTE", "NOW")) == "ERR" and figure(server, "standby_copying") == 0
    assert server.call("CHANGEFEED", *stage, batch()).plain() == b"OK" and figure(server, "standby_copying") == 1
