"""The systemd units of the tools. Their commands run here without systemd; installed/service.sh runs them with it."""

import os

from testbed.backup.backup_tools import address, succeed, wait_archived
from testbed.marks import quick
from testbed.programs import DEPLOY, output, require, scratch_folder
from testbed.project.tool_units import UNITS, start_unit


@quick
def test_systemd_accepts_the_units(context):
    context.require_capstan()
    require("systemd-analyze")
    with scratch_folder() as folder:
        for unit in (*UNITS.glob("*.service"), *UNITS.glob("*.timer")):
            (folder / unit.name).write_text(unit.read_text().replace("/usr/bin", os.path.dirname(context.program)))
        assert "capstan" not in output("sh", "-c", "systemd-analyze verify --man=no ./* 2>&1", cwd=folder)


def test_a_scheduled_backup_has_no_deadline(context):
    assert "TimeoutStartSec=infinity" in (UNITS / "capstan-backup.service").read_text()
    for job in ("helm/templates/backup.yaml", "kubernetes/base/backup.yaml"):
        assert "activeDeadlineSeconds" not in (DEPLOY / job).read_text()


def test_backup_and_archive(context):
    context.require_capstan()
    source, target = context.server(), context.server()
    with scratch_folder() as folder:
        place = str(folder / "two words")
        settings = {"SOURCE": address(source), "LOCATION": place, "ARCHIVE_OPTIONS": "--interval 0.1"}
        with start_unit(context, "backup", **settings) as backup:
            assert backup.report()["ok"]
        with start_unit(context, "archive", **settings) as archiver:
            source.call("SET", "key", "archived")
            wait_archived(context, archiver, place)
            assert archiver.stop()["ok"]
        succeed(context, "restore", "--from", place, "--to", address(target), "--until", "latest")
    assert target.call("GET", "key").value == b"archived"


def test_the_standby_link_ends_without_failure_after_a_promotion(context):
    context.require_capstan()
    source, standby = context.server(), context.server()
    source.call("SET", "key", "copied")
    with start_unit(context, "standby", SOURCE=address(source), STANDBY=address(standby)) as link:
        link.wait_for(lambda: standby.call("GET", "key").value == b"copied", "the key arrives")
        assert standby.call("CAPSTAN", "PROMOTE").value == b"OK"
        assert link.report()["ok"]
