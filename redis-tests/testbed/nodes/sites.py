"""The clusters of docs/guide/regions.md, and writers in all of their sites."""

import contextlib
import itertools
import os
import pathlib
import re
import shlex
import ssl
import subprocess
import threading

from testbed.cluster import DEADLINE_S, wait_until_right
from testbed.paths import ROOT
from testbed.resp import Closed

PAGE = pathlib.Path(ROOT, "docs/guide/regions.md").read_text().replace("\\\n", "")
EXAMPLE = pathlib.Path(ROOT, "conf/two-sites.conf").read_text()
THREE_REGIONS, TWO_SITES, TWO_MACHINES = re.findall(r"capstan-admin init .*", PAGE)
DELAY_MS, DEEP_DELAY_MS, LOSS_PERCENT = 15, 30, 0.5  # in each direction
WEAK = ["LOCAL", "EVENTUAL"]
BOTH_SITES = "STRONG W EACH_QUORUM"
LEVELS = [*WEAK, "STRONG", BOTH_SITES]


def quoted(ending):
    """The page's one piece of inline code that ends with this text."""
    (found,) = re.findall(r"`([^`\n]*%s)`" % re.escape(ending), PAGE)
    return found


def log_in(node, password):
    plain = node.connect

    def connect(**options):
        client = plain(**options)
        client.call("AUTH", password)
        return client

    node.connect = connect


class Layout:
    """A cluster from an init command. `example` replaces the files that init has written."""

    def __init__(self, context, command, example=None, is_distant=True):
        hosts = re.findall(r"(?:(\w+)=)?([\d.]+)@(\w+)", command)
        self.cluster = cluster = context.cluster(len(hosts), needs=["wan"], start=False)
        cluster.require_breaking_links()
        self.folder = pathlib.Path(cluster["n1"].root)
        self.addresses = {host: node.host for (_, host, _), node in zip(hosts, cluster.nodes)}
        self.admin(command, options="")
        self.sites = {}
        for (name, _, site), node in zip(hosts, cluster.nodes):
            self.sites.setdefault(site, []).append(node)
            node.name = name or node.name
            self._install(node, example)
        cluster.members = {node.name: node for node in cluster.nodes}
        network = cluster.network
        network.names, network.nodes = list(cluster.members), dict(zip(cluster.members, network.nodes.values()))
        distant = {(a.name, b.name) for site in self.sites.values() for a in site for b in cluster.others(*site)}
        if is_distant:
            network.wan(distant, DEEP_DELAY_MS if context.deep else DELAY_MS, LOSS_PERCENT, context.seed)
        cluster.launch()

    def _install(self, node, example):
        folder = self.folder / "cluster" / node.name
        path = folder / "capstan.conf"
        node.config_file, node.lines, node.replicas = str(path), [], None
        node.directives.pop("stall-timeout", None)
        password = (folder / "password").read_text().strip()
        if example:
            path.write_text(self._with_addresses(example).replace("/etc/capstan", str(folder)))
            node.port, node.lines = 7001, ["me " + node.name]
            (self.folder / "cluster/admin/admin.conf").write_text(f"host {node.host}\nport 7001\npass {password}\n")
        else:
            path.write_text(re.sub(r"(?m)^logfile .*", "", path.read_text()).replace("/etc/capstan", str(folder)))
            node.directives["port"] = 0
            node.port, node.tls = 6379, ssl.create_default_context(cafile=folder / "ca.crt")
        log_in(node, password)

    def _with_addresses(self, text):
        return re.sub(r"\b10(\.\d+){3}", lambda match: self.addresses[match[0]], text)

    def admin(self, command, options="--config=cluster/admin/admin.conf", status=0):
        program, *words = shlex.split(self._with_addresses(command))
        line = [os.path.join(os.path.dirname(self.cluster.program), program), *options.split(), *words]
        done = subprocess.run(line, cwd=self.folder, capture_output=True, text=True, timeout=120)
        assert done.returncode == status, done
        return done.stdout

    def run(self, command):
        self.cluster.retry(self.cluster.up()[0].name, *shlex.split(command))

    def wait_for_voters(self, voters):
        wanted = sorted(self.cluster.members), sorted(node.name for node in voters)
        wait_until_right(lambda: [str(shard) for shard in self.cluster.wait_for_moves()
                                  if (sorted(shard["replicas"]), sorted(shard["voters"])) != wanted], "the placement")


class Writers:
    """One client for each node and level. All push unique values to the same few lists, and never repeat a write."""

    KEYS = ["a", "b", "c"]

    def __init__(self, context, cluster):
        self.cluster, self.batch = cluster, 30 if context.deep else 3
        self.acknowledged = {(node, level): [] for node in cluster.nodes for level in LEVELS}
        self.errors = {client: [] for client in self.acknowledged}
        self.numbers = itertools.count()

    def _write(self, node, level, stop):
        while not stop.wait(0.05):
            with contextlib.suppress(OSError, Closed), node.connect() as client:
                while not stop.wait(0.02):
                    number = next(self.numbers)
                    value = f"{node} {level} {number}"
                    options = [] if level in WEAK else ["TIMEOUT", 1000]
                    reply = client.call("CONSISTENCY", *level.split(), *options, "RPUSH", self.KEYS[number % 3], value)
                    if reply.is_error:
                        self.errors[node, level].append(reply.value)
                    else:
                        self.acknowledged[node, level].append(value)

    @contextlib.contextmanager
    def at(self, nodes):
        stop = threading.Event()
        threads = [threading.Thread(target=self._write, args=(node, level, stop)) for node in nodes for level in LEVELS]
        for thread in threads:
            thread.start()
        try:
            yield
        finally:
            stop.set()
            for thread in threads:
                thread.join()

    def progress(self, nodes, levels=LEVELS):
        goals = {client: len(self.acknowledged[client]) + self.batch for client in itertools.product(nodes, levels)}
        wait_until_right(lambda: [f"{client}: {self.errors[client][-1:]}" for client, goal in goals.items()
                                  if len(self.acknowledged[client]) < goal], "writes succeed", DEADLINE_S + self.batch)

    def values(self, nodes, levels=LEVELS):
        return {value for client in itertools.product(nodes, levels) for value in list(self.acknowledged[client])}

    def stored(self, node):
        replies = [node.call("CONSISTENCY", "LOCAL", "LRANGE", key, 0, -1) for key in self.KEYS]
        return [value.decode() for reply in replies if not reply.is_error for value in reply.plain()]

    def check(self, may_be_lost=frozenset()):
        """All nodes hold the same lists, with each acknowledged value once."""
        def faults():
            first, *others = map(self.stored, self.cluster.nodes)
            assert len(first) == len(set(first)), "a write was applied twice"
            lost = self.values(self.cluster.nodes) - may_be_lost - set(first)
            return sorted(lost) + ["the nodes differ" for other in others if other != first]

        wait_until_right(faults, "all nodes have the acknowledged writes")
