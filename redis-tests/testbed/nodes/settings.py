"""Directives for changes of membership, and settings that must reach every node."""

from testbed.cluster import wait_until_right

PATIENT = {"strong-timeout": "60000"}  # so that a change is never UNCERTAIN


def settings(nodes, name):
    return [node.call("CONFIG", "GET", name).plain()[1].decode() for node in nodes]


def wait_for_setting(nodes, name, value):
    wait_until_right(lambda: [found for found in settings(nodes, name) if found != value], f"{name} is {value}")
