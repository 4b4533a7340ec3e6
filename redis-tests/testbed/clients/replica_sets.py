"""One master with two replicas, under Redis Cluster, under Redis Sentinel and in Capstan, behind one interface."""

import abc
import pathlib
from dataclasses import dataclass
from typing import Any, Optional, Union

from testbed.clients.client_ports import REDIRECT, SENTINEL, call, cluster_with_ports, hand_over
from testbed.cluster import DEADLINE_S, Node, NotNow, decoded, wait_until_right
from testbed.harness import free_port, wait_for
from testbed.network.proxies import Loopback
from testbed.resp import Connection, show

HOST = "127.0.0.1"
MASTER_NAME = "capstan"
SLOTS = 16384
NAMES = ("n1", "n2", "n3")
PATIENCE_MS = 3000  # of Redis with a silent node


def ask(client: Union[Node, Connection], *command: Any) -> Any:
    """Returns the decoded reply. Raises NotNow for an error."""
    reply = client.call(*command)
    if reply.is_error:
        raise NotNow(f"{command} is answered with {show(reply)}")
    return decoded(reply.plain())


def cluster_nodes(client: Union[Node, Connection]) -> list[list[str]]:
    return [line.split() for line in ask(client, "CLUSTER", "NODES").splitlines()]


@dataclass(eq=False)
class Member:
    """The processes that fail together, and their ports for each kind of client."""

    processes: list[Node]
    plain_port: Optional[int] = None
    cluster_port: Optional[int] = None
    sentinel_port: Optional[int] = None

    def is_up(self) -> bool:
        return all(process.is_up() for process in self.processes)

    def role(self) -> list[Any]:
        reply: list[Any] = ask(self.processes[0], "ROLE")
        return reply


class ReplicaSet(abc.ABC):
    members: list[Member]

    def up(self) -> list[Member]:
        return [member for member in self.members if member.is_up()]

    def master(self) -> Member:
        """Raises NotNow unless one running member is the master, and the others are connected to it."""
        roles = {member: member.role() for member in self.up()}
        for member, role in roles.items():
            follows = ["slave", HOST, member.processes[0].port, "connected"]
            if role[0] == "master" and all(roles[other][:4] == follows for other in roles if other is not member):
                return member
        raise NotNow(f"{type(self).__name__} has no agreed master: {list(roles.values())}")

    def wait_for_master(self) -> Member:
        found: list[Member] = []

        def look() -> list[str]:
            found.append(self.master())
            return []

        wait_until_right(look, "there is a master")
        return found[0]

    def a_replica(self) -> Member:
        master = self.wait_for_master()
        return next(member for member in self.up() if member is not master)

    def start(self, member: Member) -> None:
        for process in member.processes:
            process.start()

    @abc.abstractmethod
    def hand_over(self) -> None:
        """Makes a replica the master, in the way that is meant for maintenance."""


def redis_process(context: Any, name: str, directives: dict[str, Any]) -> Node:
    """Is not started yet. The pings give an idle master a replication offset, without which replicas are `loading`."""
    common = {"bind": HOST, "repl-diskless-sync-delay": 0, "repl-ping-replica-period": 1}
    node: Node = context.enter(Node(context.reference, name, Loopback([name]), {**common, **directives}))
    return node


class RedisCluster(ReplicaSet):
    """A failover needs the votes of other masters. So there are two more, with one slot each, which are no members."""

    def __init__(self, context: Any) -> None:
        directives = {"cluster-enabled": "yes", "cluster-node-timeout": PATIENCE_MS,
                      "cluster-replica-validity-factor": 0, "cluster-migration-barrier": len(NAMES)}
        nodes = [redis_process(context, name, {**directives, "cluster-port": free_port()}).start()
                 for name in (*NAMES, "voter1", "voter2")]
        self.members = [Member([node], cluster_port=node.port) for node in nodes[:len(NAMES)]]
        master, *replicas = nodes[:len(NAMES)]
        ranges = [(2, SLOTS - 1), (0, 0), (1, 1)]
        for epoch, (node, slots) in enumerate(zip([master, *nodes[len(NAMES):]], ranges), 1):
            ask(node, "CLUSTER", "SET-CONFIG-EPOCH", epoch)
            ask(node, "CLUSTER", "ADDSLOTSRANGE", *slots)
        for position, node in enumerate(nodes):
            for other in nodes[:position]:
                ask(node, "CLUSTER", "MEET", HOST, other.port, other.directives["cluster-port"])
        ids = [ask(node, "CLUSTER", "MYID") for node in nodes]
        wait_for(lambda: all({line[0] for line in cluster_nodes(node)} == set(ids) for node in nodes),
                 "the nodes of Redis Cluster know each other", DEADLINE_S, 0.05)
        for node in replicas:
            ask(node, "CLUSTER", "REPLICATE", ids[0])

    def master(self) -> Member:
        """After a failover, Redis sometimes leaves a replica attached to another replica. This attaches it anew."""
        roles = {member.processes[0]: member.role() for member in self.up()}
        masters = [node for node, role in roles.items() if role[0] == "master"]
        replica_ports = [node.port for node in roles if node not in masters]
        for node, role in roles.items():
            if len(masters) == 1 and node not in masters and role[2] in replica_ports:
                ask(node, "CLUSTER", "REPLICATE", ask(masters[0], "CLUSTER", "MYID"))
        return super().master()

    def hand_over(self) -> None:
        successor = self.a_replica()

        def leads() -> bool:
            successor.processes[0].call("CLUSTER", "FAILOVER")  # a master refuses it
            return bool(successor.role()[0] == "master")

        wait_for(leads, "CLUSTER FAILOVER succeeds", DEADLINE_S, 0.5)


class RedisSentinel(ReplicaSet):
    """A member is a server and a sentinel, because a node of Capstan is both."""

    def __init__(self, context: Any) -> None:
        master = redis_process(context, NAMES[0], {})
        servers = [master, *(redis_process(context, name, {"replicaof": [HOST, master.port]}) for name in NAMES[1:])]
        self.members = []
        for server in servers:
            sentinel = redis_process(context, server.name + "-sentinel", {"sentinel": []})
            sentinel.config_file = sentinel.root + "/sentinel.conf"
            pathlib.Path(sentinel.config_file).write_text(
                f"sentinel monitor {MASTER_NAME} {HOST} {master.port} 2\n"
                f"sentinel down-after-milliseconds {MASTER_NAME} {PATIENCE_MS}\n"
                f"sentinel failover-timeout {MASTER_NAME} {PATIENCE_MS}\n", "ascii")
            self.members.append(Member([server, sentinel], plain_port=server.port, sentinel_port=sentinel.port))
            self.start(self.members[-1])

    def start(self, member: Member) -> None:
        """Shortens the timers. By default a sentinel reads INFO every 10 s, and does nothing for 30 s after a thaw."""
        super().start(member)
        timers = ["INFO-PERIOD", 500, "PUBLISH-PERIOD", 400, "TILT-PERIOD", 1000]
        ask(member.processes[1], "SENTINEL", "DEBUG", *timers)

    def hand_over(self) -> None:
        old, sentinel = self.wait_for_master(), self.members[0].processes[1]

        def has_switched() -> bool:
            if int(ask(sentinel, "SENTINEL", "GET-MASTER-ADDR-BY-NAME", MASTER_NAME)[1]) != old.plain_port:
                return True
            sentinel.call("SENTINEL", "FAILOVER", MASTER_NAME)  # is refused while one is in progress
            return False

        wait_for(has_switched, "SENTINEL FAILOVER succeeds", DEADLINE_S, 0.1)


class Capstan(ReplicaSet):
    """One shard, which its preferred node leads at first."""

    def __init__(self, context: Any) -> None:
        self.cluster = cluster_with_ports(context, network=Loopback.kind)
        self.members = [Member([node], node.port, node.directives[REDIRECT], node.directives[SENTINEL])
                        for node in self.cluster.nodes]

    def hand_over(self) -> None:
        """A follower that accepts SENTINEL FAILOVER takes over itself, and does not yield to the preferred node."""
        (successor,) = self.a_replica().processes
        wait_for(lambda: not call(successor, SENTINEL, "SENTINEL", "FAILOVER", MASTER_NAME).is_error,
                 "SENTINEL FAILOVER is accepted", DEADLINE_S, 0.05)
        hand_over(self.cluster, successor)  # in case a slow sync has made the leader give up
