"""The object that every test, and every suite's setup(), receives."""

import contextlib
import random
from typing import NamedTuple, Optional

from testbed.cluster import SECRET, Cluster
from testbed.harness import SMALL_SEGMENTS, Server, Skip, is_redis
from testbed.project.entry_tree import Tree
from testbed.security.certificates import Authority


class Settings(NamedTuple):
    """The settings of a suite's servers. A suite declares a field in capitals, and a test's directives override it."""

    small_segments: bool = True
    io_threads: int = 1
    stall_timeout: Optional[int] = None  # None keeps the server's default, and 0 replaces a silent leader sooner

    @classmethod
    def of(cls, suite):
        return cls(*(getattr(suite, name.upper(), default) for name, default in cls._field_defaults.items()))


class Context:
    """Holds the programs and the seed, and starts servers that end when the context is closed."""

    def __init__(self, options, name, settings):
        self.program = options.server
        self.reference = options.reference
        self.deep = options.deep
        self.seed = options.seed
        self.build = options.build
        self.is_redis = is_redis(options.server)
        self.random = random.Random("%s %s" % (self.seed, name))
        self.notes = []
        self._arguments = options, name, settings
        self._small_segments = settings.small_segments and not self.is_redis
        self._io_threads = options.io_threads or settings.io_threads
        self._stall_timeout = settings.stall_timeout if options.stall_timeout is None else options.stall_timeout
        self._resources = []
        self._entered = contextlib.ExitStack()

    def sibling(self):
        """A new context with the same programs and settings, for servers that end before the test does."""
        return Context(*self._arguments)

    def enter(self, manager):
        """Enters a context manager, and leaves it when this context is closed."""
        return self._entered.enter_context(manager)

    def _keep(self, resource, start):
        self._resources.append(resource)
        if start:
            resource.start()
        return resource

    def _with_settings(self, directives):
        """Adds to the test's directives. A test that sets journal-limit counts in segments of the default size."""
        directives = dict(directives)
        if not self.is_redis:
            directives.setdefault("io-threads", self._io_threads)
        small = self._small_segments and "journal-limit" not in directives
        return {**SMALL_SEGMENTS, **directives} if small else directives

    def server(self, directives=(), program=None, start=True, **more):
        if program in (None, self.program):
            directives = self._with_settings(directives)
        return self._keep(Server(program or self.program, directives, start=False, **more), start)

    def reference_server(self, directives=(), **more):
        return self.server(directives, program=self.reference, **more)

    def cluster(self, nodes=3, directives=(), start=True, **more):
        """A cluster of the program under test, with its preferred leaders if it is started."""
        self.require_capstan()
        cluster = self._keep(Cluster(self.program, nodes, self._with_settings(directives), start=False, **more), False)
        # A proxy acknowledges TCP segments on a cut link, so every failover would take the whole stall-timeout.
        stall_timeout = (self._stall_timeout or 0) if cluster.network.kind == "proxies" else self._stall_timeout
        if stall_timeout is not None:
            for node in cluster.nodes:
                node.directives.setdefault("stall-timeout", stall_timeout)
        if start:
            cluster.start().place_leaders()
            cluster.wait_for_leader()
        return cluster

    def elastic_cluster(self, nodes, directives=(), *lines, shards=4, first=None, start=True, **more):
        """An empty cluster with default timers, which nodes can join. n1 takes over the stopped server `first`."""
        self.require_capstan()
        directives = {"shards": shards, **self._with_settings(directives)}
        more = {"network": "loopback", "replicas": 0, "lines": [SECRET, *lines], **more}
        cluster = self._keep(Cluster(self.program, nodes, directives, start=False, **more), False)
        if first:
            self._resources.remove(first)
            self._resources.append(first)  # its directory is deleted after n1 has ended
            node = cluster["n1"]
            node.directory, node.directives, node.config_file = first.directory, first.directives, first.config_file
            node.creates_cluster = False  # a single node's data is enough
        if start:
            cluster.launch().wait_for_moves()
            cluster.wait_until_connected()
        return cluster

    def authority(self, name):
        """A certificate authority."""
        return self._keep(Authority(name), False)

    def tree(self):
        """The script ./capstan in a tree of its own."""
        self.require_capstan()
        return self._keep(Tree(self.program), False)

    def require_deep(self):
        """For long tests whose feature a shorter test covers too."""
        if not self.deep:
            raise Skip("with --deep")

    def require_capstan(self):
        if self.is_redis:
            raise Skip("only for capstan-server")

    def note(self, text):
        """Adds a line to the summary at the end of the run."""
        self.notes.append(text)

    def logs(self):
        return "\n".join(filter(None, (resource.end_of_log() for resource in self._resources)))

    def close(self):
        """Closes everything in the order of its creation, even if closing one of them fails."""
        with self._entered as stack:
            while self._resources:
                stack.callback(self._resources.pop().close)
