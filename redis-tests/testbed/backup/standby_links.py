"""Starts a standby link, waits for it, interrupts it and promotes its target."""

import copy
import time

from testbed.backup.backup_tools import Tool, address, attempt, run_all
from testbed.releases.released_server import LAST_RELEASE, released_admin

MARKERS = ["marker:%d" % n for n in range(24)]  # in every pair of a source shard and a target shard


def link(context, sources, targets):
    return Tool(context, "standby", "--from", address(*sources), "--to", address(*targets), "--load-percent", 100)


def refusal(context, source, target):
    return attempt(context, "standby", "--from", address(source), "--to", address(target))["error"]


def promote(node):
    assert run_all(node, [("CAPSTAN", "PROMOTE")]) == [b"OK"]


def drop_changes(source, target):
    """Causes a gap in every shard: ends the link's subscription, and writes."""
    log = int.from_bytes(run_all(target, [("CHANGEFEED", "STATUS", "")])[0][5:13], "little")
    run_all(source, [("CHANGEFEED", "SUBSCRIBE", key, "link %d" % log, 0, 0, 0) for key in MARKERS])
    run_all(source, [("SET", key, "gap") for key in MARKERS])


def catch_up(tool, source, target):
    token = b"%d" % time.time_ns()
    run_all(source, [("SET", key, token) for key in MARKERS])
    tool.wait_for(lambda: target.call("MGET", *MARKERS).plain() == [token] * len(MARKERS), "the standby catches up")


def state(role, loader, serial, loading=False):
    return bytes([role]) + loader.to_bytes(8, "little") + bytes([serial, loading, 0, 0])


def with_released_link(context):
    old = copy.copy(context)
    old.program = released_admin(LAST_RELEASE)
    return old
