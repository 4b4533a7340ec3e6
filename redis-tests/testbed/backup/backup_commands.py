"""Runs capstan-admin's backup, restore and archive with the options that most tests need."""

import pathlib

from testbed.backup.backup_tools import Tool, address, attempt, succeed


def back_up(context, node, place, *more):
    return succeed(context, "backup", "--from", address(node), "--to", place, "--load-percent", 100, *more)


def restore(context, place, node, *more):
    return attempt(context, "restore", "--from", place, "--to", address(node), *more)


def archive(context, node, place):
    return Tool(context, "archive", "--from", address(node), "--to", place, "--interval", 0.1, "--buffer-mb", 64)


def files(place, pattern):
    return sorted(pathlib.Path(place).glob(pattern))
