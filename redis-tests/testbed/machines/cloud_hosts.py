"""Skips a test if this host cannot run the machines of cloud_machines.py."""

import pathlib

from testbed.harness import Skip
from testbed.machines import cloud_machines


def host_or_skip(context):
    try:
        return cloud_machines.find_host(pathlib.Path(context.program).parent)
    except cloud_machines.Missing as missing:
        raise Skip(f"it needs {missing}") from None
