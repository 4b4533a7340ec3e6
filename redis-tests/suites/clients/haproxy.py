"""conf/haproxy.cfg in front of three nodes with TLS."""

import contextlib
import csv
import os
import re
import shutil
import socket
import subprocess
import time

from testbed.cluster import DEADLINE_S, fields, local
from testbed.harness import Skip, free_port, wait_for
from testbed.marks import quick
from testbed.programs import DEPLOY, output, scratch_folder
from testbed.resp import Closed, Connection

IO_THREADS = 2

HAPROXY = shutil.which("haproxy", path=os.environ["PATH"] + ":/usr/sbin")


def setup(context):
    context.require_capstan()
    if not HAPROXY:
        raise Skip("needs haproxy")


def shipped_text(authority):
    return (DEPLOY.parent / "conf/haproxy.cfg").read_text().replace("/etc/haproxy/ca.crt", authority.certificate)


class Balancer:
    """Runs the shipped file with the test's addresses, as the test's user."""

    def __init__(self, context):
        authority, folder = context.authority("ca"), context.enter(scratch_folder())
        self.context, self.tls, self.stats = context, authority.client(False), str(folder / "stats")
        self.cluster = context.cluster(3, {"tls-auth-clients": "no", "enable-debug-command": "yes"},
                                       network="proxies", start=False)
        self.ports = {"strong": free_port(), "local": free_port()}
        text = shipped_text(authority)
        text = re.sub(r"(?m)^global\n(.+\n)+", f"global\n    stats socket {self.stats}\n", text)
        text = re.sub(r"listen (\w+)\n +bind .*", lambda m: f"listen {m[1]}\n bind 127.0.0.1:{self.ports[m[1]]}", text)
        for node in self.cluster.nodes:
            port = authority.secure(node).directives["tls-http-port"] = free_port()
            text = re.sub(rf"(?<=server {node.name} )\S+", f"{node.host}:{node.port} port {port}", text)
        assert set(re.findall(r"(?m)^ +(?:server \w+|bind) (\S*):", text)) == {"127.0.0.1"}
        (folder / "haproxy.cfg").write_text(text)
        self.cluster.start()
        process = context.enter(subprocess.Popen([HAPROXY, "-db", "-dW", "-n", "100", "-f", folder / "haproxy.cfg"]))
        context.enter(contextlib.ExitStack()).callback(process.kill)
        wait_for(lambda: os.path.exists(self.stats), "HAProxy starts", DEADLINE_S)

    def states(self, level):
        with socket.socket(socket.AF_UNIX) as stats:
            stats.connect(self.stats)
            stats.sendall(b"show stat -1 4 -1\n")
            rows = csv.DictReader(stats.makefile())
            return {row["svname"]: row["status"] for row in rows if row["# pxname"] == level}

    def wait_until_uses(self, level, nodes):
        wanted = {node.name: "UP" if node in nodes else "DOWN" for node in self.cluster.nodes}
        wait_for(lambda: self.states(level) == wanted, f"the {level} nodes are {wanted}", DEADLINE_S, 0.1)

    def connect(self, level):
        return Connection(self.ports[level], tls=self.tls)

    def client_of_each_node(self, level):
        self.wait_until_uses(level, self.cluster.nodes)
        clients = {}

        def add():
            client = self.context.enter(self.connect(level))
            (name,) = (row["name"] for row in map(fields, client.call("CAPSTAN", "NODES").plain()) if row["myself"])
            clients[self.cluster[name]] = client
            return len(clients) == len(self.cluster.nodes)

        wait_for(add, "every node has a client", DEADLINE_S)
        return clients

    def expect_service(self, clients, lost):
        """Only the lost node's client is disconnected, and all new ones can write."""
        wait_for(lambda: is_closed(clients[lost]), f"the client of {lost} is disconnected", DEADLINE_S, 0.1)
        self.cluster.wait_until_serves(*self.cluster.others(lost))
        for node in self.cluster.others(lost):
            count = clients[node].call("INCR", "count").value
            with self.connect("strong") as client:
                assert client.call("INCR", "count").value == count + 1


def is_closed(client):
    try:
        client.call("PING")
        return False
    except (Closed, OSError):
        return True


@quick
def test_the_file_gives_no_warning(context):
    output(HAPROXY, "-c", "-dW", "-f", "/dev/stdin", input=shipped_text(context.authority("ca")))


def test_a_rolling_restart_and_a_kill(context):
    balancer = Balancer(context)
    cluster = balancer.cluster
    for node in cluster.nodes:
        clients = balancer.client_of_each_node("strong")
        node.terminate()
        balancer.expect_service(clients, node)
        cluster.wait_until_serves(node.start())
    clients, leader = balancer.client_of_each_node("strong"), cluster.wait_for_leader()
    leader.kill()
    for level in balancer.ports:
        balancer.wait_until_uses(level, cluster.others(leader))
    balancer.expect_service(clients, leader)


def test_a_cut(context):
    balancer = Balancer(context)
    cluster = balancer.cluster
    strong_clients, local_clients = map(balancer.client_of_each_node, ("strong", "local"))
    leader = cluster.wait_for_leader()
    cluster.isolate(leader)
    balancer.expect_service(strong_clients, leader)
    assert balancer.states("local")[leader.name] == "UP"
    for client in local_clients.values():
        assert not client.call(*local("INCR", "views")).is_error
    cluster.heal()
    client = balancer.client_of_each_node("strong")[leader]
    wait_for(lambda: client.call("GET", "views").value == b"3", "the writes of both sides count", DEADLINE_S)


def test_a_frozen_node_is_left_soon(context):
    balancer = Balancer(context)
    cluster = balancer.cluster
    clients, leader = balancer.client_of_each_node("strong"), cluster.wait_for_leader()
    leader.pause()
    frozen_at = time.monotonic()
    for level in balancer.ports:
        balancer.wait_until_uses(level, cluster.others(leader))
    took_s = time.monotonic() - frozen_at
    print(f"left after {took_s:.2f} s")
    assert took_s < 6
    balancer.expect_service(clients, leader)


def test_a_long_command_and_a_short_cut_drop_no_client(context):
    context.require_deep()
    balancer = Balancer(context)
    cluster = balancer.cluster
    clients = [client for level in balancer.ports for client in balancer.client_of_each_node(level).values()]
    for node in cluster.nodes:
        assert node.call("DEBUG", "SLEEP", 3).value == b"OK"
        cluster.wait_until_serves()
        cluster.isolate(node)
        wait_for(lambda: balancer.states("strong")[node.name] != "UP", "a check fails", DEADLINE_S, 0.05)
        cluster.heal()
        cluster.wait_until_serves()
        for level in balancer.ports:
            balancer.wait_until_uses(level, cluster.nodes)
    assert not any(map(is_closed, clients))


def test_a_pause_of_all_nodes_drops_no_client(context):
    """The pause outlasts the checks that it would take to mark a node as down."""
    context.require_deep()
    balancer = Balancer(context)
    clients = [client for level in balancer.ports for client in balancer.client_of_each_node(level).values()]
    for node in balancer.cluster.nodes:
        assert node.call("CLIENT", "PAUSE", 20_000, "ALL").value == b"OK"
    for client in clients:
        client.socket.settimeout(2 * DEADLINE_S)
        assert client.call("PING").value == b"PONG"
