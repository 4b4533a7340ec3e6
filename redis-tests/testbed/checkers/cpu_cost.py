"""Measures the CPU time of servers, and checks that a cost does not grow with the data."""

import time

from testbed.harness import wait_for


def cpu_s(servers, action, *arguments):
    def now():
        return sum(time.clock_gettime(~server.pid << 3 | 2) for server in servers)  # as clock_getcpuclockid(3)

    before = now()
    action(*arguments)
    return now() - before


def assert_flat(cost, small, large, what):
    """Tries again, because a flush may run during any one measurement."""
    wait_for(lambda: cost(large) < 4 * cost(small), "%s costs about the same at both sizes" % what, 120)
