"""TLS clients of a cluster: the ports that they are told, stock libraries, and nodes without a plain port."""

import contextlib
import os
import re

import redis

from testbed.backup.backup_tools import attempt
from testbed.clients.client_ports import hand_over, settle
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import CALM, DEADLINE_S, wait_until_right
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.programs import output_of
from testbed.resp import Connection

IO_THREADS = 2

PORTS = ("redirect-port", "sentinel-port", "tls-port", "tls-redirect-port", "tls-sentinel-port")
NAME = "mymaster"
shared = {}


def setup(context):
    if context.is_redis:
        return
    ours = context.authority("ours")
    directives = {**CALM, "cluster": "name " + NAME, "io-threads": 2}
    cluster = context.cluster(directives=directives, start=False, network="proxies")
    for node in cluster.nodes:
        node.directives.update({port: free_port() for port in PORTS}, port=node.port, **ours.files(node.name))
    shared.update(ours=ours, cluster=cluster.start(), tls=ours.client())


def connect(node, port):
    return Connection(node.directives[port], timeout=90, tls=shared["tls"] if port.startswith("tls-") else None)


def ports_in(reply):
    """The directives whose ports the reply names."""
    numbers = {int(number) for number in re.findall(rb"(?<!@)\b\d{5}\b", reply.raw)} - {16383}
    return {port for node in shared["cluster"].nodes for port in ("port", *PORTS) if node.directives[port] in numbers}


def wrong_ports():
    questions = [("port", "ROLE", "port"), ("port", "INFO replication", "port"), ("port", "CAPSTAN NODES", "port"),
                 ("sentinel-port", "SENTINEL GET-MASTER-ADDR-BY-NAME " + NAME, "port"),
                 ("sentinel-port", "SENTINEL REPLICAS " + NAME, "port"),
                 ("sentinel-port", "SENTINEL SENTINELS " + NAME, "sentinel-port"),
                 *(("port", "CLUSTER " + what, "redirect-port") for what in ("SLOTS", "SHARDS", "NODES"))]
    for node in shared["cluster"].nodes:
        moved = [("redirect-port", "GET b", "redirect-port")] if node.role() == "slave" else []
        for prefix in ("", "tls-"):
            for asked, command, expected in questions + moved:
                with connect(node, prefix + asked) as client:
                    reply = client.call(*command.split())
                if ports_in(reply) != {prefix + expected}:
                    yield "%s at %s of %s: %s" % (command, prefix + asked, node, reply)


def ready_cluster(context):
    context.require_capstan()
    settle(shared["cluster"])
    wait_until_right(wrong_ports, "every client is told ports of its own kind", 4 * DEADLINE_S)
    return shared["cluster"]


@quick
def test_stock_clients(context):
    cluster, ours = ready_cluster(context), shared["ours"]
    follower = cluster["n1"]
    port, redirect, sentinel = (follower.directives[name] for name in PORTS[2:])
    for key in "abc":
        cluster.insist(follower, "SET", key, key)
    assert output_of(["redis-cli", "-c", "-p", str(redirect), *ours.flags(), "GET", "a"]).split()[-1] == "a"
    certificate, key = ours.issue("client")
    tls = {"ssl": True, "ssl_ca_certs": ours.certificate, "ssl_certfile": certificate, "ssl_keyfile": key}
    sentinels = redis.Sentinel([(follower.host, sentinel)], sentinel_kwargs=tls, **tls)
    for client in (redis.Redis(follower.host, port, **tls), redis.RedisCluster(follower.host, redirect, **tls),
                   sentinels.master_for(NAME), sentinels.slave_for(NAME)):
        with contextlib.closing(client):
            assert client.get("a") == b"a"
    install_node_packages()
    arguments = map(str, (port, redirect, sentinel, NAME, ours.certificate, certificate, key))
    output_of(["node", os.path.join(NODE, "tls.mjs"), *arguments])
    for command in (["status"], ["self-test"], ["key", "a"], ["repair"], ["rebalance"]):
        wait_for(lambda: attempt(context, "-p", port, *ours.flags(), *command)["ok"], command[0], 4 * DEADLINE_S, 0.2)


def test_failover_and_announced_ports(context):
    cluster = ready_cluster(context)
    with connect(cluster["n1"], "sentinel-port") as plain, connect(cluster["n1"], "tls-sentinel-port") as secure:
        for client in (plain, secure):
            client.call("SUBSCRIBE", "+switch-master")
        for name in ("n3", "n1", "n2"):
            hand_over(cluster, cluster[name])
        for _ in range(2):
            assert ports_in(plain.read()) == {"port"} and ports_in(secure.read()) == {"tls-port"}
    with connect(cluster["n1"], "tls-port") as client:
        for directive, command in (("tls-port", "CAPSTAN"), ("tls-redirect-port", "CLUSTER")):
            cluster["n3"].call("CONFIG", "SET", "cluster-announce-" + directive, 777)
            wait_for(lambda: b"127.0.0.1:777" in client.call(command, "NODES").raw, directive, DEADLINE_S)
            cluster["n3"].call("CONFIG", "SET", "cluster-announce-" + directive, 0)


def test_nodes_without_plain_ports_change_their_authority(context):
    """The restarted node trusts only the new authority, so it needs the reloaded files of both its neighbours."""
    cluster = context.cluster(directives={**CALM, "tls-cluster": "yes"}, start=False, network="proxies")
    new = context.authority("new")
    for node in cluster.nodes:
        shared["ours"].secure(node, node.name)
    cluster.start().wait_until_serves()
    certificate, key = new.issue("outgoing", usage="clientAuth")
    for node in cluster.nodes:
        new.issue(node.name, usage="serverAuth")
        files = {**new.files(node.name), "tls-client-cert-file": certificate, "tls-client-key-file": key}
        assert node.call("CONFIG", "SET", *sum(files.items(), ())).value == b"OK"
        node.directives.update(files)
        node.tls = new.client()
    restarted = cluster["n2"].restart()
    write = ("CONSISTENCY", "EVENTUAL", "W", "ALL", "SET", "k", "v")
    wait_for(lambda: restarted.call(*write).value == b"OK", "all links are up", 4 * DEADLINE_S, 0.1)
    nodes = restarted.call("CLUSTER", "NODES").value
    assert all(b":%d@" % node.port in nodes for node in cluster.nodes)


def test_a_plain_port_that_is_added_to_nodes_listed_by_their_tls_port(context):
    context.require_capstan()
    authority = context.authority("added")
    cluster = context.cluster(start=False, network="proxies")
    for node in cluster.nodes:
        authority.secure(node).directives["port"] = free_port()
    cluster.start()
    leader = cluster.wait_for_leader()
    follower = cluster.others(leader)[0]
    question = ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "capstan")
    with Connection(follower.directives["port"]) as plain:
        wait_for(lambda: int(plain.call(*question).plain()[1]) in {node.directives["port"] for node in cluster.nodes},
                 "a plain client is told a plain port", DEADLINE_S)
    assert int(follower.call(*question).plain()[1]) in {node.port for node in cluster.nodes}
