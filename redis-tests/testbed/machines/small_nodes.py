"""Servers with little memory: under a limit of the kernel, or only believing that they have so little."""

import contextlib
import os

from testbed.clients.slow_readers import MB
from testbed.cluster import CALM
from testbed.harness import Skip, info, wait_for
from testbed.machines.memory_limit import MemoryLimit

MIB = 1 << 20


class SmallNodes(contextlib.ExitStack):
    """Starts nodes of `mib` each. If the limit is `enforced`, the kernel kills a node that exceeds it."""

    def __init__(self, context, mib=256, enforced=False):
        super().__init__()
        context.require_capstan()
        self.context, self.mib, self.enforced = context, mib, enforced

    def confine(self, node, mib=None):
        """Takes effect at the node's next start."""
        memory = (mib or self.mib) * MIB
        if self.enforced:
            limit = self.enter_context(contextlib.closing(MemoryLimit(memory)))
            if not limit.group:
                raise Skip("needs a control group")
            node.wrap = limit.wrap
        else:
            library = os.path.join(self.context.build, "bin", "libredis-tests-other-machine.so")
            if not os.path.exists(library):
                raise Skip("not built: " + library)
            node.environment = {"LD_PRELOAD": library, "MEMORY_BYTES": str(memory)}
        self.callback(node.kill)
        self.callback(node.check_alive)
        return node

    def single(self, directives=()):
        return self.confine(self.context.server(directives, start=False)).start()

    def cluster(self, directives=(), sizes=(None, None, None)):
        """Returns the nodes, with the leader of shard 0 first. `sizes` may give some of them another size."""
        cluster = self.context.cluster(len(sizes), {**CALM, **dict(directives)}, start=False, network="loopback")
        for node, mib in zip(cluster.nodes, sizes):
            self.confine(node, mib)
        leader = cluster.start().settle()
        return [leader, *cluster.others(leader)]


def memory_figure(node, name):
    return int(info(node, "memory")[name])


def fill_cache(node, nodes=()):
    """Writes through `node` until it and the other `nodes` evict rows.

    After a large request the cache stays smaller for a few seconds, so the writes may have to be repeated.
    """
    value = os.urandom(2000)

    def is_full(each):
        assert each.call("SAVE").value == b"OK"
        return memory_figure(each, "cache_memory_used") > memory_figure(each, "cache_memory") * 3 // 4

    def fills():
        with node.connect(timeout=120) as client:
            for batch in range(memory_figure(node, "cache_memory") * 5 // 4 // (250 * len(value))):
                pairs = [word for number in range(250) for word in (f"cached:{batch}:{number}", value)]
                assert client.call("MSET", *pairs).value == b"OK"
        return all(map(is_full, {node, *nodes}))

    wait_for(fills, "the caches are full", 60)


def shrink(context, node):
    """From its next start on, the node believes that it has 256 MiB."""
    context.require_capstan()
    libraries = [os.path.join(context.build, "bin", "libredis-tests-%s.so" % name)
                 for name in ("other-machine", "fsync-faults")]
    if not all(map(os.path.exists, libraries)):
        raise Skip("not built: " + " ".join(libraries))
    node.environment = {"LD_PRELOAD": " ".join(libraries), "MEMORY_BYTES": str(256 * MB),
                        "FSYNC_WAITS_WHILE": os.path.join(node.root, "hold")}
    return node
