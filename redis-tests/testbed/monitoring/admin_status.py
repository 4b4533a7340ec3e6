"""Reads the unsafe settings and the versions from capstan-admin status."""

import pathlib

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.paths import ROOT
from testbed.project.admin_tool import report

ANY_DISK = {"health-min-free-disk": 0, "health-max-sync-time": 60_000}


def unsafe(context, node, *options):
    entries = report(context, node, "status", *options)["unsafe"]
    manual = pathlib.Path(ROOT, "docs/reference/problems.md").read_text()
    assert all(f"### {entry['problem']}\n" in manual for entry in entries)
    return {entry["problem"]: entry["nodes"] for entry in entries}


def wait_for_versions(context, node, *expected):
    wait_for(lambda: tuple(row["version"] for row in report(context, node, "status")["nodes"]) == expected,
             f"the versions are {expected}", DEADLINE_S, 0.05)
