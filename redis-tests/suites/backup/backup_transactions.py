"""Backups, recoveries and promoted standbys hold all or nothing of each transaction across shards."""

import tempfile

from testbed.backup.backup_commands import archive, back_up, files, restore
from testbed.backup.backup_tools import moment, run_all, wait_archived
from testbed.backup.change_feed import lines, present
from testbed.backup.link_relay import Relay, after
from testbed.backup.standby_links import catch_up, link
from testbed.clients.client_ports import cluster_with_ports, settle
from testbed.marks import quick
from testbed.workloads.bank import ACCOUNTS, Bank, assert_balanced, balances, open_accounts
from testbed.workloads.ledger import SLOTS, slot_of

IO_THREADS = 2


def transfers(context, node):
    return Bank([node], context.random.random())


@quick
def test_backups_and_recoveries(context):
    context.require_capstan()
    source = settle(cluster_with_ports(context, {"shards": 3}))[0] if context.deep else context.server({"shards": 3})
    target = context.server({"shards": 2})
    open_accounts(source)

    def check(*options):
        report = restore(context, place, target, "--replace", *options)
        assert report["ok"], report
        assert_balanced(target)

    with tempfile.TemporaryDirectory() as place:
        with transfers(context, source) as bank, archive(context, source, place) as archiver:
            wait_archived(context, archiver, place)
            backups, times = [], []
            for _ in range(10 if context.deep else 2):
                backups.append(back_up(context, source, place)["id"])
                times.append(moment())
                bank.wait_for_progress(1)
            wait_archived(context, archiver, place)
            archiver.process.kill()
        for backup in backups:
            check("--id", backup)
        for until in times:
            check("--until", until)
        for _ in range(2):
            check("--until", "latest")
            files(place, "archive-*.data")[-1].unlink()


def promote_by_force(target):
    assert run_all(target, [("CAPSTAN", "PROMOTE", "FORCE")]) == [b"OK"]
    assert_balanced(target)
    assert run_all(target, [("CAPSTAN", "DEMOTE")]) == [b"OK"]


def follow_for_a_while(tool, target):
    """Returns once the standby has shown two new states."""
    for _ in range(2):
        before = target.call("MGET", *ACCOUNTS)
        tool.wait_for(lambda: (now := target.call("MGET", *ACCOUNTS)).raw != before.raw and not now.is_error,
                      "the standby follows")


def stop_link_between_shards(context, source, target):
    """The link has written to some of the standby's shards, and not yet to the others."""
    stops_at = after(context.random.randrange(1, 6), b"APPLY", b"STAGE")
    with Relay(target, stops_at) as relay, link(context, [source], [relay]) as tool:
        tool.wait_for(relay.stopped.is_set, "the link reaches the step")


def check_standby(context, source, target, rounds):
    open_accounts(source)
    with transfers(context, source):
        for _ in range(rounds):
            with link(context, [source], [target]) as tool:
                follow_for_a_while(tool, target)
            stop_link_between_shards(context, source, target)
            if context.random.random() < 0.5:
                target.crash()
            promote_by_force(target)
    with link(context, [source], [target]) as tool:
        catch_up(tool, source, target)
        assert balances(target) == balances(source)
        with transfers(context, source):
            follow_for_a_while(tool, target)
            source.kill()
        promote_by_force(target)


def test_a_standby_of_a_cluster(context):
    context.require_capstan()
    source = settle(cluster_with_ports(context, {"shards": 3}))[0]
    check_standby(context, source, context.server({"shards": 3}), 10 if context.deep else 1)


def test_standbys_of_other_shapes(context):
    """A transaction within one shard of the source may span several of the standby."""
    context.require_capstan()
    for source_shards, target_shards in ((1, 3), (3, 1), *[(3, 2)] * context.deep):
        source, target = context.server({"shards": source_shards}), context.server({"shards": target_shards})
        check_standby(context, source, target, 5 if context.deep else 1)


def test_copies_of_a_standby(context):
    context.require_capstan()
    source, standby, second, target = (context.server({"shards": shards}) for shards in (3, 3, 2, 1))
    open_accounts(source)
    with transfers(context, source), link(context, [source], [standby]) as tool, tempfile.TemporaryDirectory() as place:
        follow_for_a_while(tool, standby)
        with link(context, [standby], [second]) as chained:
            for _ in range(20 if context.deep else 2):
                back_up(context, standby, place)
                assert restore(context, place, target, "--replace")["ok"]
                assert_balanced(target)
            follow_for_a_while(chained, second)
        promote_by_force(second)


def test_changes_relates_the_parts(context):
    context.require_capstan()
    server = context.server({"shards": 3})
    keys = [next(key for key in "abcdef" if slot_of(key) * 3 // SLOTS == shard) for shard in range(3)]
    cursor = present(context, [server])
    run_all(server, [("MSET", keys[0], 1, keys[1], 1, keys[2], 1), ("MSET", keys[1], 2, keys[2], 2), ("DEL", keys[0])])
    found = [line for line in lines(context, [server], "--cursor", cursor) if "id" in line]
    by_transaction = {}
    for line in found:
        by_transaction.setdefault(line.get("transaction"), []).append((line["shard"], line.get("shards")))
    assert by_transaction.pop(None) == [(0, None)]
    assert list(by_transaction.values()) == [[(0, [0, 1, 2]), (1, None), (2, None)], [(1, [1, 2]), (2, None)]]
    matching = [line for line in lines(context, [server], "--cursor", cursor, "--match", keys[2]) if "id" in line]
    assert [line["transaction"] for line in matching] == list(by_transaction)
