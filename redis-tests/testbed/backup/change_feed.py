"""Runs capstan-admin changes, and builds the changes that it should print."""

import json
import os
import subprocess

from testbed.backup.backup_tools import PATIENCE_S, address


def command_line(context, nodes, *more):
    context.require_capstan()
    program = os.path.join(os.path.dirname(context.program), "capstan-admin")
    return [program, "changes", "--timeout", "60", "--from", address(*nodes), *map(str, more)]


def run(context, nodes, *more):
    return subprocess.run(command_line(context, nodes, *more), capture_output=True, text=True, timeout=2 * PATIENCE_S)


def lines(context, nodes, *more):
    done = run(context, nodes, *more)
    assert done.returncode == 0, done.stderr
    return [json.loads(line) for line in done.stdout.splitlines()]


def present(context, nodes, *more):
    [line] = lines(context, nodes, *more)
    assert line["changes"] == []
    return line["cursor"]


def transactions(context, nodes, cursor, *more):
    return [line["changes"] for line in lines(context, nodes, "--cursor", cursor, *more) if line["changes"]]


def change(op, key, kind=None, **more):
    return {"op": op, "db": 0, "key": key, **({"type": kind} if kind else {}), **more}


def update(key, kind, *elements):
    return change("update", key, kind, elements=list(elements))
