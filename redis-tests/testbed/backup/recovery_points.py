"""Restores an archive up to a moment, and counts the keys."""

import datetime

from testbed.backup.backup_commands import restore
from testbed.backup.backup_tools import run_all


def milliseconds(text):
    return round(datetime.datetime.fromisoformat(text).timestamp() * 1000)


def fill(server, prefix, count, size=1):
    run_all(server, [("SET", "%s:%d" % (prefix, n), "x" * size) for n in range(count)])


def keys_until(context, place, target, until):
    """The number of keys, or the refusal."""
    report = restore(context, place, target, "--replace", "--until", until)
    return target.call("DBSIZE").value if report["ok"] else report["error"]
