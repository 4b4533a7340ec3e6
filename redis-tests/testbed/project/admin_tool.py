"""Runs capstan-admin against a node, and reads its JSON report."""

import json
import os
import subprocess

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for


def admin(context, node, *arguments, password=""):
    context.require_capstan()
    program = os.path.join(os.path.dirname(context.program), "capstan-admin")
    command = [program, "-h", node.host, "-p", str(node.port), "--timeout", "60", *arguments]
    environment = {**os.environ, "REDISCLI_AUTH": password}
    return subprocess.run(command, capture_output=True, text=True, timeout=300, env=environment, check=False)


def report(context, node, *arguments):
    done = admin(context, node, *arguments, "--json")
    fields = json.loads(done.stdout)
    assert done.returncode == (0 if fields["ok"] else 1), done
    return fields


def until_ok(context, node, *arguments):
    def attempt():
        fields = report(context, node, *arguments)
        return fields["ok"] and fields

    return wait_for(attempt, "capstan-admin %s succeeds" % (arguments,), 2 * DEADLINE_S, 0.1)


def succeeds(context, server, *arguments):
    fields = report(context, server, *arguments)
    assert fields["ok"], fields
    return fields
