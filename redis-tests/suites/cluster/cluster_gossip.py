"""Gossip between real nodes: health, announced addresses, listening, and notify-keyspace-events of other nodes."""

import contextlib
import pathlib
import select
import socket

from testbed.cluster import DEADLINE_S
from testbed.harness import Skip, free_port, wait_for
from testbed.marks import quick
from testbed.nodes.links import gossip, wait_for_view, wait_until_linked
from testbed.nodes.starts import edit_command_line
from testbed.resp import Closed

STALL_TIMEOUT = 0


@quick
def test_a_frozen_node_is_dead_and_one_behind_a_broken_link_is_alive(context):
    cluster = context.cluster()
    first, second, third = cluster.nodes
    wait_until_linked(cluster)
    third.pause()
    for viewer in (first, second):
        wait_for_view(viewer, third, health="dead")
    wait_for(lambda: b"failed" in first.call("CAPSTAN", "NODES").plain()[2], "n3 is reported", DEADLINE_S)
    cluster.bridge(second)
    third.resume()
    wait_for_view(first, third, health="alive")
    wait_for(lambda: gossip(third)["gossip_refutations"] != "0", "the suspicion is refuted", DEADLINE_S)
    assert gossip(first)["gossip_indirect_probes"] != "0"


def first_event(writer, subscriber, channel):
    """Writes until the subscriber has an event. One that misses an event while a link is down is disconnected."""
    with subscriber.connect() as client:
        client.call("PSUBSCRIBE", channel)

        def attempt():
            writer.call("CONSISTENCY", "LOCAL", "SET", "k", "v")
            writer.call("DEL", "k")
            return select.select([client.socket], [], [], 0.1)[0]

        wait_for(attempt, "%s gets an event" % subscriber, DEADLINE_S)
        with contextlib.suppress(Closed):
            return client.read().plain()[2:]
    return first_event(writer, subscriber, channel)


def test_each_node_gets_the_keyspace_events_that_it_asks_for(context):
    cluster = context.cluster(directives={"io-threads": "2"})
    wait_until_linked(cluster)
    leader = cluster.wait_for_leader()
    first, second = cluster.others(leader)
    first.call("CONFIG", "SET", "notify-keyspace-events", "E$")
    assert first_event(leader, first, "*") == [b"__keyevent@0__:set", b"k"]
    second.call("CONFIG", "SET", "notify-keyspace-events", "Kg")
    assert first_event(leader, second, "*") == [b"__keyspace@0__:k", b"del"]
    leader.crash()
    assert first_event(leader, first, "__keyevent*") == [b"__keyevent@0__:set", b"k"]


def accepts(host, port):
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def test_where_the_peer_port_listens(context):
    context.require_capstan()
    hosts = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
    for secret, bind, expected in [
        ("", {}, [False, True, False]),
        ("", {"bind": "127.0.0.1"}, [True, True, False]),
        (" ; secret word", {}, [True, True, True]),
    ]:
        port = free_port()
        lines = "me n1 ; node n1 127.0.0.2:7001 cluster-port %d%s" % (port, secret)
        with context.server({"cluster": lines, **bind}, start=False) as server:
            pathlib.Path(server.directory, "new-cluster").touch()
            server.start()
            assert [accepts(host, port) for host in hosts] == expected, (secret, bind)
            assert server.call("CONFIG", "SET", "cluster-announce-ip", "a b\r\n").is_error


def cluster_in_namespaces(context):
    cluster = context.cluster(start=False)
    if cluster.network.kind != "namespaces":
        raise Skip("needs network namespaces")
    return cluster


def move_to(cluster, node, host):
    """The node's only way to be reached by its peers is now this address."""
    cluster.network.nodes[node.name].ip("address add %s/24 dev eth0" % host)
    node.directives["bind"] = host
    node.host = host


def test_a_node_is_found_at_its_announced_address(context):
    """Nobody has the listed address of n3, and n3 makes no links itself because its name sorts last."""
    cluster = cluster_in_namespaces(context)
    first, _, last = cluster.nodes
    real, listed = last.host, cluster.network.subnet + ".99"
    for node in cluster.nodes:
        edit_command_line(node, lambda word: word.replace(real + ":", listed + ":"))
    last.directives.update({"cluster-announce-ip": real, "cluster-port": 17500, "cluster-announce-bus-port": 17500})
    cluster.start()
    wait_until_linked(cluster)
    last.kill()
    wait_for_view(first, last, link="down")
    move_to(cluster, last, cluster.network.subnet + ".50")
    last.directives["cluster-announce-ip"] = last.host
    last.start()
    wait_until_linked(cluster)
    wait_for(lambda: last.host.encode() in first.call("CLUSTER", "NODES").value, "clients learn it", DEADLINE_S)
    cluster.wait_until_serves()


def test_names_resolve_late_and_change(context):
    cluster = cluster_in_namespaces(context)
    first, _, last = cluster.nodes
    hosts, switch = pathlib.Path(first.root, "hosts"), pathlib.Path(first.root, "nsswitch.conf")
    hosts.write_text("")
    switch.write_text("hosts: files\n")
    script = 'mount --bind %s /etc/hosts && mount --bind %s /etc/nsswitch.conf && exec "$@"' % (hosts, switch)
    address = last.host
    for node in cluster.nodes:
        node.wrap += ["unshare", "--mount", "sh", "-c", script, "sh"]
        edit_command_line(node, lambda word: word.replace(address + ":", "third.test:"))
        node.start()
    wait_for(lambda: "cannot resolve third.test" in first.log(), "the name is reported", DEADLINE_S)
    hosts.write_text(address + " third.test\n")
    wait_until_linked(cluster)
    last.kill()
    wait_for_view(first, last, link="down")
    move_to(cluster, last, cluster.network.subnet + ".50")
    hosts.write_text(last.host + " third.test\n")
    last.start()
    wait_until_linked(cluster)
    cluster.wait_until_serves()
