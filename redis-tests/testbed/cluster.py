"""Clusters under test: real processes on a network that can be cut, slowed down and made lossy.

    with Cluster(program) as cluster:
        old = cluster.wait_for_leader()
        cluster.isolate(old)
        cluster.wait_for_leader(among=cluster.others(old)).call("SET", "k", "v")
        cluster.heal()
        cluster.wait_converged()

Whatever waits here waits for a condition, with a deadline.
"""

import itertools
import os
import pathlib
import signal

from testbed.harness import Server, Skip, free_port, info, wait_for
from testbed.network.namespaces import Namespaces, NetworkFailed
from testbed.network.proxies import Loopback, Proxies
from testbed.resp import Closed, Connection, show

DEADLINE_S = 30.0  # for what takes an election or a recovery, many times what it should
MOVE_DEADLINE_S = 180.0
POLL_TIMEOUT_S = 2.0  # of a question to a node that may be in no state to answer
KEYS_PER_READ = 500
SECRET = "secret open-sesame"
# Most tests configure single nodes, and have a private network. Unlike flags, variables also suit the released servers.
TEST_DEFAULTS = {"CAPSTAN_COMMAND_SCOPE": "node", "CAPSTAN_CLUSTER_REQUIRE_SECRET": "no"}

# What an error says about the command: docs/reference/errors.md.
NOT_APPLIED = ("TRYAGAIN", "CLUSTERDOWN", "NOREPLICAS", "OVERLOADED", "STALE")
MAYBE_APPLIED = ("UNCERTAIN",)
APPLIED, REFUSED, UNKNOWN = "applied", "refused", "unknown"


class NotNow(AssertionError):
    """A node answers that it cannot say at the moment."""


def decoded(value):
    if isinstance(value, list):
        return [decoded(each) for each in value]
    return value.decode() if isinstance(value, bytes) else value


def fields(flat):
    return dict(zip(decoded(flat[::2]), decoded(flat[1::2])))


def error_word(reply):
    return reply.value.split(b" ")[0].decode() if reply.is_error else ""


def outcome(reply):
    """APPLIED, REFUSED or UNKNOWN; any other error is a failure of the test."""
    word = error_word(reply)
    if word in NOT_APPLIED:
        return REFUSED
    if word in MAYBE_APPLIED:
        return UNKNOWN
    assert not word, "neither applied nor retryable: " + show(reply)
    return APPLIED


def wait_until_right(complaints, what, timeout=DEADLINE_S, interval=0.05):
    """Until complaints() has none; fails with the last ones."""
    last = []

    def right():
        try:
            last[:] = complaints()
        except (NotNow, OSError, Closed) as reason:
            last[:] = [str(reason)]
        return not last

    try:
        wait_for(right, what, timeout, interval)
    except AssertionError as failure:
        raise AssertionError("%s\n%s" % (failure, "\n".join(last[:20]))) from None


def make_network(names, needs=(), kind=None):
    """Namespaces where they can be made and have what is needed, else proxies. The environment's REDIS_TESTS_NETWORK
    says which to take where the caller does not.
    """
    kind = kind or os.environ.get("REDIS_TESTS_NETWORK")
    if kind == Loopback.kind:
        return Loopback(names)
    if kind != Proxies.kind:
        try:
            network = Namespaces(names)
            if kind == Namespaces.kind or all(network.can(what) for what in needs):
                return network
            network.close()
        except NetworkFailed:
            if kind == Namespaces.kind:
                raise
    return Proxies(names)


def address(host, port, peer_port):
    return "%s:%d" % (host, port) + (" cluster-port %d" % peer_port if peer_port else "")


def bootstrap_lines(network, me, names, zones=()):
    """The `cluster` directives with which node `me` starts a new cluster of these nodes."""
    lines = ["me " + me]
    for name, zone in itertools.zip_longest(names, zones):
        where = address(network.host(name), network.port(name), network.peer_port(me, name))
        lines.append("node %s %s" % (name, where) + (" zone " + zone if zone else ""))
    return lines


def as_arguments(lines):
    return [word for line in lines for word in ("--cluster", line)]


class Node(Server):
    """One process on a network. `lines` are its `cluster` directives; without any it is a single server."""

    default_environment = TEST_DEFAULTS

    def __init__(self, program, name, network, directives):
        super().__init__(program, directives, wrap=network.wrap(name), start=False)
        if network.kind != Loopback.kind:
            self.directives.setdefault("protected-mode", "no")  # clients may come from another address
        self.name = name
        self.network = network
        self.host = network.host(name)
        self.peer_port = None
        self.lines = []
        self.replicas = None  # the server's default
        self.is_paused = False
        self.creates_cluster = False  # its next start may create a cluster of one node

    def __repr__(self):
        return self.name

    def address(self):
        return address(self.host, self.port, self.peer_port)

    def command_line(self):
        replicas = ["replicas %s" % self.replicas] if self.replicas else []
        return super().command_line() + as_arguments(self.lines + replicas)

    def spawn(self):
        if self.creates_cluster:
            os.makedirs(self.directory, exist_ok=True)
            pathlib.Path(self.directory, "new-cluster").touch()
            self.creates_cluster = False
        super().spawn()

    def is_up(self):
        return self.is_running() and not self.is_paused

    def kill(self):
        if self.process is not None:
            super().kill()
        self.is_paused = False

    def pause(self):
        """SIGSTOP: its connections stay, it does nothing."""
        os.kill(self.pid, signal.SIGSTOP)
        self.is_paused = True
        wait_for(self._is_stopped, "%s is stopped" % self)

    def _is_stopped(self):
        with open("/proc/%d/stat" % self.pid, encoding="ascii") as file:
            return file.read().rsplit(")", 1)[1].split()[0] == "T"

    def resume(self):
        os.kill(self.pid, signal.SIGCONT)
        self.is_paused = False

    def ask(self, *command, timeout=POLL_TIMEOUT_S):
        """A reply, or None where none comes."""
        try:
            with self.connect(timeout=timeout) as client:
                return client.call(*command)
        except (OSError, Closed):
            return None

    def is_catching_up(self):
        """Other nodes may then answer its LOCAL reads."""
        return any(fields(shard).get("catching-up") for shard in self.call("CAPSTAN", "SHARDS").plain())

    def unconnected_peers(self):
        """The names of the members to which this node has no link. The first release does not report its links."""
        with self.connect(timeout=POLL_TIMEOUT_S) as client:
            peers = info(client, "gossip")
        return {name.removeprefix("peer_") for name, view in peers.items() if "link=down" in view}

    def role(self):
        """The first word of ROLE, or "" """
        reply = self.ask("ROLE")
        return reply.value[0].value.decode() if reply and not reply.is_error else ""

    def serves(self, timeout_ms=1000):
        """Whether a STRONG write through this node is acknowledged."""
        reply = self.ask(*strong(timeout_ms, "SET", "harness:probe", self.name), timeout=timeout_ms / 1000 + 5)
        return reply is not None and not reply.is_error


# For tests that harm no node: who gets no processor for a second keeps its office.
CALM = {"election-timeout": "1000", "strong-timeout": "60000"}


def strong(timeout_ms, *command):
    return ("CONSISTENCY", "STRONG", "TIMEOUT", str(timeout_ms), *command)


def local(*command):
    return ("CONSISTENCY", "LOCAL", *command)


class Cluster:
    """Nodes n1, n2, …, with one network. `needs`: of the network, "loss", "delay" or "rate". `replicas`: of each shard; None: on
    every node one, 0: as in `lines`, which are further `cluster` directives. `spare`: namespaces for nodes that join."""

    def __init__(self, program, nodes=3, directives=(), needs=(), network=None, start=True, replicas=None,
                 lines=(), zones=(), spare=0):
        names = ["n%d" % number for number in range(1, nodes + spare + 1)]
        self.program, self.directives = program, dict(directives)
        self.network = make_network(names, needs, network)
        self.cuts = set()
        self.members = {}  # by name
        self._created = []  # also the nodes that have left, or have never joined
        try:
            for name in names[:nodes]:
                node = self.members[name] = self._create(name)
                node.port, node.peer_port = self.network.port(name), self.network.peer_port(name, name)
                node.lines = [*bootstrap_lines(self.network, name, names[:nodes], zones), *lines]
                node.replicas = nodes if replicas is None else replicas
                node.creates_cluster = nodes == 1
            if start:
                self.start()
        except BaseException:
            self.close()
            raise

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def __getitem__(self, name):
        return self.members[name]

    @property
    def nodes(self):
        return list(self.members.values())

    def _create(self, name):
        self._created.append(Node(self.program, name, self.network, self.directives))
        return self._created[-1]

    def close(self):
        for node in self._created:
            node.close()
        self.network.close()

    def end_of_log(self):
        return "\n".join("-- %s --\n%s" % (node, node.end_of_log()) for node in self._created)

    # -- processes -----------------------------------------------------------------------------------------------

    def start(self):
        """Starts all nodes that do not run. Waits for a leader, and for the links between the started nodes."""
        down = [node for node in self.nodes if not node.is_running()]
        self.launch().wait_for_leader()
        self.wait_until_connected(down)
        return self

    def launch(self):
        """Starts all nodes that do not run. Unlike start(), it writes no key."""
        down = [node for node in self.nodes if not node.is_running()]
        for node in down:
            node.spawn()
        for node in down:
            node.wait_ready()
        return self

    def kill_all(self):
        """kill −9 of all, as nearly at once as can be."""
        for node in self.nodes:
            if node.is_running():
                os.kill(node.pid, signal.SIGKILL)
        for node in self.nodes:
            node.kill()

    def up(self):
        return [node for node in self.nodes if node.is_up()]

    def others(self, *nodes):
        return [node for node in self.nodes if node not in nodes]

    # -- membership ----------------------------------------------------------------------------------------------

    def joiner(self, name, seed, secret=SECRET):
        """Returns an unstarted node with new ports. It learns the number of shards from the member `seed`."""
        node = self._create(name)
        node.directives.pop("shards", None)
        node.peer_port = free_port()
        node.lines = ["me %s cluster-port %d" % (name, node.peer_port), "join " + self[seed].address(), secret]
        return node

    def join(self, name, seed):
        self.members[name] = self.joiner(name, seed).start(MOVE_DEADLINE_S)
        return self[name]

    def retry(self, name, *command):
        """Repeats a command after any error, unlike insist(), and returns the decoded value."""
        replies = []

        def errors():
            replies.append(self[name].call(*command))
            return [replies[-1].value.decode()] if replies[-1].is_error else []

        wait_until_right(errors, f"{name} accepts {command[:6]}", MOVE_DEADLINE_S)
        return decoded(replies[-1].plain())

    def left(self, name):
        """Waits until a node that was told to leave has stopped by itself."""
        assert self[name].wait_exit(MOVE_DEADLINE_S) == 0, self[name].log()[-2000:]
        return self.members.pop(name)

    def map(self, name):
        found = fields(self.retry(name, "CAPSTAN", "MAP"))
        return {**found, **{part: [fields(each) for each in found[part]] for part in ("nodes", "shards")}}

    def moves(self, name):
        return [fields(move) for move in self.retry(name, "CAPSTAN", "MOVES")]

    def wait_for_moves(self):
        """Waits until all nodes agree on the members and nothing moves. Returns the shards of the map."""

        def unfinished():
            for name in self.members:
                listed = [fields(node)["name"] for node in self.retry(name, "CAPSTAN", "NODES")]
                if (moves := self.moves(name)) or listed != sorted(self.members):
                    return [f"{name} lists {listed}", *map(str, moves)]
            return [] if len({self.map(name)["epoch"] for name in self.members}) == 1 else ["the epochs differ"]

        wait_until_right(unfinished, "the moves end", MOVE_DEADLINE_S)
        return list(self.map(next(iter(self.members)))["shards"])

    # -- the network ---------------------------------------------------------------------------------------------

    def _cut(self, pairs):
        self.cuts = set(pairs)
        self.network.cut({(source.name, target.name) for source, target in self.cuts})

    def wait_until_connected(self, among=None):
        """Waits for a link between any two of these nodes, unless one of them is not up or a cut lies between them."""

        def missing():
            nodes = [node for node in (self.nodes if among is None else among) if node.is_up()]
            unconnected = {node: node.unconnected_peers() for node in nodes if len(nodes) > 1}
            return ["%s has no link to %s" % (a, b) for a, b in itertools.permutations(nodes, 2)
                    if b.name in unconnected[a] and self.cuts.isdisjoint({(a, b), (b, a)})]

        wait_until_right(missing, "the nodes are connected", interval=0.005)

    def partition(self, *groups):
        """Only who shares a group sees each other; who is in two groups is a bridge, who is in none is alone."""
        together = {(a, b) for group in groups for a in group for b in group}
        self._cut((a, b) for a in self.nodes for b in self.nodes if a != b and (a, b) not in together)

    def require_breaking_links(self):
        """For tests that wait until a cut link is closed for want of TCP acknowledgements."""
        if self.network.kind == Proxies.kind:
            raise Skip("needs network namespaces: a proxy keeps a cut link open")

    def isolate(self, *nodes):
        """Each of these sees nobody, from now on."""
        self._cut(self.cuts | {pair for a in nodes for b in self.others(a) for pair in ((a, b), (b, a))})

    def one_way(self, source, target):
        """What the one sends does not reach the other, from now on; the other direction stays as it is."""
        self._cut(self.cuts | {(source, target)})

    def bridge(self, middle):
        """The other nodes fall into two halves, which both see the one in the middle."""
        others = self.others(middle)
        half = len(others) // 2
        self.partition([middle, *others[:half]], [middle, *others[half:]])

    def loss(self, percent):
        self.network.loss(percent)

    def delay(self, milliseconds):
        self.network.delay(milliseconds)

    def rate(self, mbit):
        """Where the network can: it has no more room than that for what a node sends; 0: all there is."""
        self.network.rate(mbit)

    def heal(self):
        self._cut(())
        self.loss(0)
        self.delay(0)

    def mend(self):
        """Heals the network, and all nodes run again."""
        self.heal()
        for node in self.nodes:
            if node.is_paused:
                node.resume()
        self.start()

    # -- who leads -----------------------------------------------------------------------------------------------

    def leader_now(self, among=None):
        """A node that says it leads, before and after it takes a write; None: nobody now."""
        for node in among or self.up():
            if node.role() == "master" and node.serves() and node.role() == "master":
                return node
        return None

    def wait_for_leader(self, among=None, timeout=DEADLINE_S):
        what = "one of %s leads and takes writes" % (among or self.up())
        return wait_for(lambda: self.leader_now(among), what, timeout, 0.02)

    def place_leaders(self):
        """Gives each shard to its preferred leader. Otherwise it would move there by itself, five seconds into a test."""
        def ask(node, subcommand):
            reply = node.call("CAPSTAN", subcommand)
            if reply.is_error:
                raise NotNow(show(reply))
            return reply.plain()

        def misplaced():
            running = {node.name: node for node in self.up()}
            preferred = {row["shard"]: row["target"][0]
                         for row in map(fields, fields(ask(self.up()[0], "MAP"))["shards"])}
            shards = {row["id"] for node in running.values() for row in map(fields, ask(node, "SHARDS"))
                      if preferred[row["id"]] in running and row["leader"] != preferred[row["id"]]}
            for shard in shards:
                running[preferred[shard]].ask("CAPSTAN", "TRANSFER", shard, preferred[shard])
            return ["shard %d" % shard for shard in shards]

        wait_until_right(misplaced, "all nodes name the preferred leaders")

    def settle(self):
        """Places the leaders, and returns that of shard 0. With one shard it needs no map, which the first release lacks."""
        node = self["n2"]

        def leads():
            node.ask("CAPSTAN", "TRANSFER", "0", node.name)
            return node.role() == "master" and node.serves()

        if int(node.directives.get("shards", 1)) > 1:
            self.place_leaders()
        return wait_for(lambda: leads() and node, "%s leads" % node, DEADLINE_S, 0.05)

    def leader_of(self, key):
        """Who leads the key's shard, as the first node that is up has it. Without a leader, it names a replica."""
        node = self.up()[0]
        slot = node.call("CLUSTER", "KEYSLOT", key).value
        for shard in map(fields, node.call("CAPSTAN", "SHARDS").plain()):
            first, _, last = shard["slots"].partition("-")
            if int(first) <= slot <= int(last or first):
                running = (self[name] for name in shard["replicas"] if self[name].is_up())
                return self[shard["leader"]] if shard["leader"] else next(running, node)
        raise AssertionError("no shard has slot %d" % slot)

    def wait_until_serves(self, *nodes, timeout=DEADLINE_S):
        """Each of these takes STRONG writes, or forwards them (all that are up, if none is named)."""
        for node in nodes or self.up():
            wait_for(node.serves, "%s takes a STRONG write" % node, timeout, 0.02)

    # -- what they hold ------------------------------------------------------------------------------------------

    def insist(self, node, *command, timeout=DEADLINE_S):
        """Sends a command that may be repeated until it is answered without a retryable error."""

        def attempt():
            reply = node.ask(*command, timeout=DEADLINE_S)
            return reply if reply is not None and outcome(reply) == APPLIED else None

        return wait_for(attempt, "%s answers %s" % (node, command), timeout, 0.02)

    def contents(self, node, level):
        """Key → value of all that is there (strings), as read from a node."""
        found = {}
        with Connection(node.port, node.host, timeout=DEADLINE_S) as client:

            def ask(*command):
                reply = client.call(*level(*command))
                if outcome(reply) != APPLIED:
                    raise NotNow("%s answers %s to %s" % (node, show(reply), command[0]))
                return reply.plain()

            keys = ask("KEYS", "*")
            for first in range(0, len(keys), KEYS_PER_READ):
                part = keys[first : first + KEYS_PER_READ]
                found.update(zip(part, ask("MGET", *part)))
        return found

    def differences(self):
        """What the nodes that are up hold in their own replicas and the leader does not, or the other way round."""
        right = self.contents(self.wait_for_leader(), lambda *command: strong(5000, *command))
        lines = []
        for node in self.up():
            if node.is_catching_up():
                lines.append("%s is catching up" % node)
            found = self.contents(node, local)
            wrong = sorted(key for key in right.keys() | found.keys() if right.get(key) != found.get(key))
            lines += ["%s: %r, not %r, in %r" % (node, found.get(k), right.get(k), k) for k in wrong[:3]]
            if len(wrong) > 3:
                lines.append("%s: … %d keys in all" % (node, len(wrong)))
        return lines

    def wait_converged(self, timeout=DEADLINE_S):
        """Until every node's own replica holds what a STRONG read sees."""
        wait_until_right(self.differences, "all nodes hold the same", timeout)
