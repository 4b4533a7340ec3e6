"""The commands that write backups and archives to an S3 bucket."""

import datetime

from testbed.backup.backup_tools import address, moment, succeed

PLACE = "s3://bucket/night & day/ü"


def backup_command(source, place=PLACE):
    return "backup", "--from", address(source), "--to", place, "--load-percent", 100


def archive_command(source, place=PLACE):
    return "archive", "--from", address(source), "--to", place, "--interval", 0.5, "--load-percent", 100


def wait_archived(context, archiver, variables, place=PLACE):
    now = moment()

    def reached():
        ends = [each["recoverable-until"] for each in succeed(context, "list", place, **variables)["backups"]]
        return any(end and datetime.datetime.fromisoformat(end).timestamp() > now for end in ends)

    archiver.wait_for(reached, "the archive reaches the present")
