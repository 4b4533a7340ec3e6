"""Reads, cuts and waits for the links between nodes."""

from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for


def gossip(node):
    with node.connect() as client:
        return info(client, "gossip")


def view(viewer, node):
    return dict(field.split("=") for field in gossip(viewer)["peer_" + node.name].split(","))


def wait_for_view(viewer, node, **expected):
    what = "%s sees %s with %s" % (viewer, node, expected)
    wait_for(lambda: expected.items() <= view(viewer, node).items(), what, 2 * DEADLINE_S, 0.05)


def wait_until_linked(cluster):
    for viewer in cluster.up():
        wait_for(lambda: gossip(viewer)["gossip_messages_sent"] != "0", "%s gossips" % viewer, 2 * DEADLINE_S, 0.05)
        for node in set(cluster.up()) - {viewer}:
            wait_for_view(viewer, node, health="alive", link="up")


def cut_link(cluster, one, other):
    cluster.one_way(one, other)
    cluster.one_way(other, one)


def wait_for_relay(one, other):
    """Returns the relay's name."""
    for viewer, node in ((one, other), (other, one)):
        wait_for(lambda: "relay" in view(viewer, node) and view(viewer, node)["link"] == "up",
                 "%s reaches %s through a relay" % (viewer, node), DEADLINE_S, 0.05)
    return view(one, other)["relay"]


def wait_for_links(nodes):
    """Writes also spread through a third node, so their arrival does not show that every link is up."""
    read = ("CONSISTENCY", "EVENTUAL", "R", len(nodes), "GET", "barrier")
    for node in nodes:
        wait_for(lambda: not node.call(*read).is_error, "%s reaches the others" % node, DEADLINE_S)
