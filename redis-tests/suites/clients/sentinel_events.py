"""The events of Redis Sentinel, and node-redis, which relies on them."""

from testbed.clients.client_ports import SENTINEL, call, cluster_with_ports, connect, hand_over, settle, wait_for_ports
from testbed.clients.node_programs import run_node
from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick


class Events:
    def __init__(self, node):
        self.connection = connect(node, SENTINEL)
        self.connection.call("PSUBSCRIBE", "*")

    def until(self, *wanted):
        """Returns all events up to the last of the wanted ones, each as "channel message"."""
        events = []
        while not set(wanted) <= set(events):
            events.append(b" ".join(self.connection.read(DEADLINE_S).plain()[2:]).decode())
        return events


def place(node):
    return "%s %d" % (node.host, node.port)


def replica(node, master):
    return "slave %s:%d %s @ capstan %s" % (node.host, node.port, place(node), place(master))


@quick
def test_formats_and_order(context):
    """The formats are those of redis-server --sentinel."""
    context.require_capstan()
    cluster = cluster_with_ports(context, {"io-threads": 2})
    old = settle(cluster)[0]
    old_id = call(old, SENTINEL, "SENTINEL", "MYID").value.decode()
    listeners = {node: Events(node) for node in cluster.others(old)}
    old.kill()
    new = cluster.wait_for_leader()
    (third,) = cluster.others(old, new)
    master = "master capstan " + place(old)
    sentinel = "sentinel %s %s %d @ capstan %s" % (old_id, old.host, old.directives[SENTINEL], place(new))
    for node, listener in listeners.items():
        order = ["+sdown " + master, "+odown %s #quorum 2/2" % master]
        order += ["+elected-leader " + master, "+failover-end " + master] if node is new else []
        order += ["+switch-master capstan %s %s" % (place(old), place(new))]
        order += ["+slave " + replica(old, new), "+sdown " + replica(old, new)]
        events = listener.until(order[-1], "+slave " + replica(third, new))
        assert [event for event in events if event in order] == order, events
        assert any(event.startswith("+new-epoch ") for event in events), events
        assert any(event.startswith("+sdown " + sentinel.split(" @ ")[0]) for event in events), events

    old.start()
    listeners[third].until("-sdown " + replica(old, new), "-sdown " + sentinel)
    wait_for_ports(cluster)
    hand_over(cluster, old)
    events = listeners[third].until("+slave " + replica(new, old), "+slave " + replica(third, old))
    assert "+switch-master capstan %s %s" % (place(new), place(old)) in events
    assert not any(event.startswith(("+sdown master", "+odown")) for event in events), events
    for listener in listeners.values():
        listener.connection.close()


def test_a_master_that_returns(context):
    context.require_capstan()
    cluster = cluster_with_ports(context, replicas=1)
    master = settle(cluster)[0]
    watcher = cluster.others(master)[0]
    cluster.insist(watcher, "SET", "k", "v")
    wait_for(lambda: b"s_down" not in watcher.call("SENTINEL", "MASTERS").raw, "the master is known", DEADLINE_S)
    listener = Events(watcher)
    with listener.connection:
        master.kill()
        listener.until("+sdown master capstan " + place(master))
        master.start()
        events = listener.until("-sdown master capstan " + place(master))
    assert not any(event.startswith("+switch-master") for event in events), events


def test_node_redis_across_a_leader_kill(context):
    context.require_capstan()
    cluster = cluster_with_ports(context)
    leader = settle(cluster)[0]
    sentinels = ["%s:%d" % (node.host, node.directives[SENTINEL]) for node in (*cluster.others(leader), leader)]
    run_node(cluster, "node_redis_failover.mjs", leader.kill, [",".join(sentinels)])
