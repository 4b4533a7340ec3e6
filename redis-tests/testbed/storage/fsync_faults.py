"""Servers and clusters whose fsyncs fail or are slow (fsync_faults.cc)."""

import os

from testbed.harness import Skip

PATIENCE_MS = 20000
PATIENT = {"stall-timeout": PATIENCE_MS, "strong-timeout": PATIENCE_MS}


def give_fault(context, server, fault):
    """Of its fsyncs, from its next start on: when the file exists whose name is returned (fsync_faults.cc)."""
    library = os.path.join(context.build, "bin", "libredis-tests-fsync-faults.so")
    if not os.path.exists(library):
        raise Skip("not built: " + library)
    trigger = os.path.join(server.root, "trigger")
    server.environment = {"LD_PRELOAD": library, fault: trigger}
    return trigger


def server_with_fsync(context, fault, directives):
    server = context.server(directives, start=False)
    trigger = give_fault(context, server, fault)
    server.start()
    return server, trigger


def touch(path):
    open(path, "w", encoding="utf-8").close()


class SlowCluster:
    """Three nodes with their preferred leaders. `leader` leads shard 0."""

    def __init__(self, context, directives=(), prepare=lambda nodes: None, fault="FSYNC_IS_SLOW_WHILE"):
        cluster = context.cluster(3, {**PATIENT, **dict(directives)}, start=False, network="loopback")
        prepare(cluster.nodes)
        self._triggers = {node: give_fault(context, node, fault) for node in cluster.nodes}
        self.leader = cluster.start().settle()
        self.followers = cluster.others(self.leader)

    def slow_down(self, sync_ms, *nodes):
        for node in nodes or self._triggers:
            trigger = self._triggers[node]
            with open(trigger + ".new", "w", encoding="ascii") as file:
                file.write(str(sync_ms))
            os.rename(trigger + ".new", trigger)

    def end_delays(self, *nodes):
        for node in nodes or self._triggers:
            os.remove(self._triggers[node])
