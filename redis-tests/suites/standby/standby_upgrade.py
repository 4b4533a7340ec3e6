"""Standby clusters whose link or servers are those of the last release."""

from testbed.backup.backup_tools import PATIENCE_S, assert_same, dump, run_all, write_randomly
from testbed.backup.standby_links import catch_up, drop_changes, link, promote, refusal, with_released_link
from testbed.datatypes.bulk_streams import creation
from testbed.datatypes.bulk_writes import set_applying, sliced_server
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.workloads.sample_data import assert_holds, contents

SMALL_SEGMENTS = False


def deliver(node, key):
    """A large change of a stream. Returns the number of entries."""
    return len(node.call("XREADGROUP", "GROUP", "g", "new", "STREAMS", key, ">").plain()[0][1])


@quick
def test_a_source_refuses_the_link_of_0_2(context):
    context.require_capstan()
    source = context.server()
    subscribe = ("CHANGEFEED", "SUBSCRIBE", "", "standby 1")
    assert b"too old" in source.call(*subscribe, 60000, 1 << 20, 0).raw
    run_all(source, [(*subscribe, 0, 0, 0)])  # a directory may still have that subscription


@needs_release(LAST_RELEASE)
def test_a_released_standby_takes_a_bulk_write(context):
    source, target = sliced_server(context), context.server(program=released_server(LAST_RELEASE))
    with link(context, [source], [target]) as tool:
        run_all(source, creation("s"))
        catch_up(tool, source, target)
        set_applying(False, source)
        deliver(source, "s")
        set_applying(True, source)
        catch_up(tool, source, target)
        promote(target)
    assert_holds(target, contents(source))


@needs_release(LAST_RELEASE, "capstan-admin")
def test_the_links_take_over_from_each_other(context):
    old = with_released_link(context)
    source, target = context.server({"shards": "2"}), context.server({"shards": "3"})
    for tools in (old, context, old, context):
        write_randomly(source, context.random, 200)
        with link(tools, [source], [target]) as tool:
            catch_up(tool, source, target)
        assert_same(dump(target), dump(source))
    drop_changes(source, target)
    with link(old, [source], [target]) as tool:
        catch_up(tool, source, target)
        promote(target)
        assert tool.report()["promoted"]
    assert_same(dump(target), dump(source))
    assert "promoted" in refusal(old, source, target.restart())


@needs_release(LAST_RELEASE)
def test_a_promotion_during_a_rolling_upgrade(context):
    source = context.server()
    for entry in (0, 2):
        target = context.cluster(3, {"shards": "3"}, start=False)
        target.nodes[0].program = released_server(LAST_RELEASE)
        target.start()
        target.wait_until_serves()
        target.insist(target.nodes[0], "FLUSHALL")
        with link(context, [source], target.nodes) as tool:
            catch_up(tool, source, target.nodes[entry])
            promote(target.nodes[entry])
            assert tool.report()["promoted"]
        wait_for(lambda: not any(target.nodes[1].call("SET", n, 1).is_error for n in range(20)), "writes", PATIENCE_S)
        target.kill_all()
