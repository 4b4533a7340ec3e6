"""Reads single fields of INFO."""

from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for


def info_number(server, name):
    return int(info(server)[name])


def field(node, section, name):
    with node.connect() as client:
        return int(info(client, section)[name])


def statistic(node, name):
    with node.connect() as client:
        return int(info(client, "stats")[name])


def total_memory(server):
    return int(info(server, "memory")["mem_clients_normal"])


def figure(server, name):
    with server.connect() as client:
        return float(info(client)[name])


def memory_used(server):
    return int(info(server, "memory")["maxmemory_used"])


def counter(node, name):
    return int(info(node, "quorum")[name])


def wait_for_field(admin, name, value):
    wait_for(lambda: info(admin)[name] == str(value), "%s is %s" % (name, value), DEADLINE_S)
