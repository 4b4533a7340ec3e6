"""Starts the servers and the onlookers of a random set-up."""

import contextlib
import os
import socket
import subprocess
import tempfile
import threading
from typing import Any

from testbed.backup.backup_commands import archive
from testbed.cluster import CALM, DEADLINE_S
from testbed.differential.random_cases import NOBODY, REDIS, Setup
from testbed.differential.table_generator import EACH, LIBRARY
from testbed.harness import Server, Skip, free_port
from testbed.machines.small_nodes import SmallNodes
from testbed.monitoring.traces import collector
from testbed.resp import Connection

USER, PASSWORD = "restricted", "password"
RULES = ["on", ">" + PASSWORD, "+@all", "-lcs", "-zdiff", "~[^g]*", "~", "%R~geo:small", "~geo:[lm]*",
         "resetchannels", "&news"]
# The directives that change a reply as they do in Redis, with Capstan's defaults.
SHARED_DIRECTIVES = {"notify-keyspace-events": "", "proto-max-bulk-len": "64mb"}


def compatible(program: str, directives: dict[str, Any]) -> dict[str, Any]:
    """Drops each directive that the server refuses beside the earlier ones."""
    def accepts(some: dict[str, Any]) -> bool:
        words = [word for name, value in some.items() for word in ("--" + name, str(value))]
        cluster = ["--cluster", "me n1", "--cluster", "node n1 127.0.0.1:6379"]
        return subprocess.run([program, "--check-config", *cluster, *words], capture_output=True).returncode == 0

    if accepts(directives):
        return directives
    kept: dict[str, Any] = {}
    for name, value in directives.items():
        if accepts({**kept, name: value}):
            kept[name] = value
    return kept


class Deployment(contextlib.ExitStack):
    """Owns `context`, and closes it at its end."""

    def __init__(self, context: Any, setup: Setup) -> None:
        super().__init__()
        self.context = self.enter_context(contextlib.closing(context))
        self.setup = setup
        self.cluster: Any = None
        self.nodes: list[Server] = []
        self.reference: Any = None
        self.archiver: Any = None
        self.authority = context.authority("random") if setup.port == "tls-port" else None

    def start(self) -> None:
        self.start_nodes()
        if self.setup.reference != NOBODY:
            shared = {name: self.setup.directives.get(name, value) for name, value in SHARED_DIRECTIVES.items()}
            is_redis = self.setup.reference == REDIS
            # A higher hz ends Redis' blocking commands sooner. Its SORT ALPHA follows the locale.
            self.reference = (self.context.reference_server({**shared, "hz": 500}, environment={"LC_ALL": "C"})
                              if is_redis else self.context.server({**shared, "io-threads": 1}))
        for server in filter(None, [self.node, self.reference]):
            for command in (["FUNCTION", "LOAD", LIBRARY % EACH], ["ACL", "SETUSER", USER, *RULES]):
                reply = server.call(*command)
                assert not reply.is_error or self.setup.reference == NOBODY, "%s: %s" % (command[:2], reply)
        self.start_onlookers()

    @property
    def node(self) -> Server:
        return self.nodes[self.setup.node]

    def onlooker_node(self, name: str) -> Server:
        return self.nodes[self.setup.onlookers[name]]

    def start_nodes(self) -> None:
        setup = self.setup
        calm = CALM if setup.reference != NOBODY else {"strong-timeout": 1000}
        directives = {**compatible(self.context.program, {**calm, **setup.directives}),
                      "shards": setup.shards, "io-threads": setup.workers}
        if "tracing" in setup.onlookers:
            directives["trace-endpoint"] = self.enter_context(collector("/spans"))[0] + "/spans"
        if setup.nodes > 1:
            self.cluster = self.context.cluster(setup.nodes, directives, start=False, network="loopback")
        self.nodes = self.cluster.nodes if self.cluster else [self.context.server(directives, start=False)]
        for node in self.nodes:
            self.open_ports(node)
            self.confine(node)
        for node in self.nodes:
            node.spawn()
        for node in self.nodes:
            node.wait_ready()
        if self.cluster and setup.reference != NOBODY:
            self.cluster.wait_until_connected()
            self.cluster.place_leaders()

    def open_ports(self, node: Server) -> None:
        node.directives["http-port"] = free_port()
        if self.setup.port == "unixsocket":
            node.directives["unixsocket"] = os.path.join(node.root, "socket")
        elif self.setup.port != "port":
            node.directives[self.setup.port] = free_port()
        if self.authority:
            node.directives.update(self.authority.files("server"))

    def confine(self, node: Server) -> None:
        """The kernel enforces the node's memory where it can. A sanitizer needs far more memory than the node."""
        try:
            small = SmallNodes(self.context, self.setup.memory_mib, enforced="ASAN_OPTIONS" not in os.environ)
            small.confine(node)
        except Skip:
            small = SmallNodes(self.context, self.setup.memory_mib)
            small.confine(node)
        self.callback(close_quietly, small)

    def connect(self, server: Server, protocol: int) -> Connection:
        """The client's connection to its node, or to the reference."""
        port = self.setup.port if server is self.node else "port"
        if port == "unixsocket":
            client = Connection(0, protocol=protocol, timeout=2 * DEADLINE_S, path=server.directives[port])
        else:
            tls = self.authority.client() if port == "tls-port" else None
            number = server.directives.get(port, server.port)
            client = Connection(number, server.host, protocol, 2 * DEADLINE_S, tls=tls)
        if self.setup.is_restricted:
            client.call("AUTH", USER, PASSWORD)
        if server is self.node and "tracking" in self.setup.onlookers:
            client.call("CLIENT", "TRACKING", "ON", "REDIRECT", self.invalidations_id)
        return client

    def start_onlookers(self) -> None:
        """A subscriber whose messages are compared belongs to the comparison."""
        onlookers = self.setup.onlookers
        if "monitor" in onlookers:
            self.listen(self.node, ["MONITOR"])
        if "subscriber" in onlookers and not self.reference:
            self.listen(self.onlooker_node("subscriber"), ["PSUBSCRIBE", "*"])
        if "tracking" in onlookers:
            self.invalidations_id = self.listen(self.node, ["SUBSCRIBE", "__redis__:invalidate"])
            self.listen(self.onlooker_node("tracking"), ["HELLO", 3], ["CLIENT", "TRACKING", "ON", "BCAST"])
        if "backup" in onlookers:
            place = self.enter_context(tempfile.TemporaryDirectory(prefix="redis-tests."))
            self.archiver = self.enter_context(archive(self.context, self.onlooker_node("backup"), place))

    def listen(self, node: Server, *commands: list[Any]) -> int:
        """Opens a connection that reads and drops all that follows its commands. Returns its ID."""
        client = self.enter_context(node.connect())
        client_id = client.pipeline([["CLIENT", "ID"], *commands])[0].value

        def drain() -> None:
            with contextlib.suppress(OSError):
                client.socket.settimeout(None)
                while client.socket.recv(1 << 20):
                    pass

        def stop() -> None:
            with contextlib.suppress(OSError):
                client.socket.shutdown(socket.SHUT_RDWR)
            thread.join()

        thread = threading.Thread(target=drain)
        thread.start()
        self.callback(stop)
        return client_id

    def shard_of(self, slot: int) -> int:
        return slot * self.setup.shards // 16384

    def deaths(self) -> str:
        """The exit status and the end of the log of each node that has ended."""
        return "".join("%s ended with status %d:\n%s\n" % (getattr(node, "name", "the node"), node.process.returncode,
                                                           node.log()[-3000:])
                       for node in self.nodes if node.process and not node.is_running())


def close_quietly(small: SmallNodes) -> None:
    """SmallNodes reports a node that has ended, which Deployment.deaths() has done already."""
    with contextlib.suppress(AssertionError):
        small.close()
