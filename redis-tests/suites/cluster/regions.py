"""The layouts of docs/regions.md, with the page's own commands. The links between sites are slow and lose packets."""

import contextlib
import itertools
import os
import pathlib
import re
import shlex
import shutil
import ssl
import subprocess
import threading

from suites.deployment.init import admin, init
from testbed.cluster import DEADLINE_S, error_word, wait_until_right
from testbed.harness import wait_for
from testbed.paths import ROOT
from testbed.programs import scratch_folder
from testbed.resp import Closed

PAGE = pathlib.Path(ROOT, "docs/regions.md").read_text().replace("\\\n", "")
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
        if example:
            path.write_text(self._with_addresses(example))
            node.port, node.lines = 7001, ["me " + node.name]
            password = re.search(r'requirepass "(.*)"', example)[1]
            (self.folder / "cluster/admin/admin.conf").write_text(f"host {node.host}\nport 7001\npass {password}\n")
        else:
            path.write_text(re.sub(r"(?m)^logfile .*", "", path.read_text()).replace("/etc/capstan", str(folder)))
            node.directives["port"] = 0
            node.port, node.tls = 6379, ssl.create_default_context(cafile=folder / "ca.crt")
            password = (folder / "password").read_text().strip()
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


def refuses_strong(node):
    reply = node.call("CONSISTENCY", "STRONG", "TIMEOUT", 200, "SET", "lock:1", node.name)
    assert error_word(reply) in ("CLUSTERDOWN", "UNCERTAIN", "TRYAGAIN"), reply


def destroy(nodes):
    for node in nodes:
        node.kill()
    for node in nodes:
        shutil.rmtree(node.directory)


def cut_and_lose(context, layout, site, voters, alone):
    """The other sites need no help. `site` serves the levels `alone` in a cut, and may lose their last writes."""
    cluster = layout.cluster
    layout.wait_for_voters(voters)
    writers, others = Writers(context, cluster), cluster.others(*site)
    with writers.at(cluster.nodes):
        writers.progress(cluster.nodes)
        cluster.partition(site, others)
        refuses_strong(site[0])
        writers.progress(others, [*WEAK, "STRONG"])
        writers.progress(site, alone)
        cluster.heal()
        writers.progress(cluster.nodes)
    writers.check()
    assert not any(writers.errors[client] for client in itertools.product(cluster.nodes, alone)), writers.errors
    spread = writers.values(site)
    with writers.at(cluster.nodes):
        writers.progress(site, WEAK)
        destroy(site)
        writers.progress(others, [*WEAK, "STRONG"])
        may_be_lost = writers.values(site, alone) - spread
        cluster.launch()
        layout.wait_for_voters(voters)
        writers.progress(cluster.nodes)
    writers.check(may_be_lost)


def fail_over_and_back(context, layout, east_survives):
    cluster, east, west = layout.cluster, layout.sites["east"], layout.sites["west"]
    writers = Writers(context, cluster)
    layout.wait_for_voters(east)
    with writers.at(cluster.nodes):
        writers.progress(cluster.nodes)
        cluster.partition(east, west)
        if east_survives:
            writers.progress(east, [*WEAK, "STRONG"])
        else:
            destroy(east)
        refuses_strong(west[0])
        writers.progress(west, WEAK)
    may_be_lost = writers.values(east, WEAK) | writers.values(cluster.nodes, ["STRONG"])

    for node in west:
        node.terminate()
    flag = quoted("=" + ",".join(node.name for node in west)).removeprefix("--")
    west[0].directives[flag] = []
    members, cluster.members = cluster.members, {node.name: node for node in west}
    cluster.launch()
    del west[0].directives[flag]
    layout.run(quoted("SET voter-dcs west"))
    layout.admin(quoted("status --wait 600"))

    with writers.at(west):
        writers.progress(west)
        if east_survives:
            layout.admin(quoted("export east.rdb"))
            if len(east) == 1:  # the firewall opens too early
                cluster.heal()
                assert east[0].wait_exit() == 0
            destroy(east)
        cluster.members = members
        cluster.heal()
        cluster.launch()
        layout.wait_for_voters(west)
        layout.run(quoted("voter-dcs east").replace("3", str(len(east))))
        with writers.at(east):
            layout.wait_for_voters(east)
            writers.progress(cluster.nodes)
    writers.check(may_be_lost)
    if east_survives:
        spare = context.server()
        layout.admin(quoted("import east.rdb").replace("7101", str(spare.port)), options="")
        assert may_be_lost <= set(writers.stored(spare))
        if context.deep:  # compare takes seconds to rule out that the keys are only changing
            assert "3 differences" in layout.admin(quoted(":7101").replace("7101", str(spare.port)), status=1)


def test_three_regions(context):
    layout = Layout(context, THREE_REGIONS)
    layout.run(quoted("leader-zone eu"))
    layout.cluster.wait_for_leader(layout.sites["eu"])
    cut_and_lose(context, layout, layout.sites["eu"], layout.cluster.nodes, ["LOCAL"])


def test_the_example_file_loses_its_voters(context):
    layout = Layout(context, TWO_SITES, EXAMPLE if context.deep else EXAMPLE + "shards 1\n")
    fail_over_and_back(context, layout, east_survives=False)


def test_two_machines(context):
    layout = Layout(context, TWO_MACHINES)
    east, west = layout.cluster.nodes
    cut_and_lose(context, layout, [west], [east], WEAK)
    layout.run("FLUSHALL")
    fail_over_and_back(context, layout, east_survives=True)
    layout.run(quoted("consistency=local"))
    wait_for(lambda: b"nearby" in west.call("ACL", "USERS").raw, "the west has the login")
    east.kill()
    with west.connect() as client:
        client.call("AUTH", "nearby", "secret")
        assert client.call("INCR", "visits").value == 1


def test_two_sites(context):
    context.require_deep()
    layout = Layout(context, TWO_SITES)
    cut_and_lose(context, layout, layout.sites["west"], layout.sites["east"], WEAK)
    layout.run("FLUSHALL")
    fail_over_and_back(context, layout, east_survives=True)


def test_init_writes_the_layout_of_the_example_file(context):
    def settings(text):
        return re.findall(r"(?m)^(?:cluster replicas|cluster voter-dcs|eventual-).*", text)

    with scratch_folder() as folder:
        for hosts in ("a@east", "a@east/a b@east/b", "a@east b", "a@north b@west"):
            done = admin(context, "init", "--dir", folder / "c", "--voter-dc", "east", *hosts.split())
            assert done.returncode != 0 and "--voter-dc" in done.stderr and not (folder / "c").exists(), done
        init(context, folder / "c", *TWO_SITES.split()[4:], "e4=10.1.0.4@east/a")
        init(context, folder / "c", "--add", "w4=10.2.0.4@west/a")
        assert settings((folder / "c/w1/capstan.conf").read_text()) == settings(EXAMPLE)
        assert settings((folder / "c/w4/capstan.conf").read_text()) == settings(EXAMPLE)[2:]
