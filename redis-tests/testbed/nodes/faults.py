"""Faults for random runs. Each takes the cluster and a random generator, and returns what it has hit."""


def kill_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    node.kill()
    return node


def kill_one(cluster, random):
    node = random.choice(cluster.nodes)
    node.kill()
    return node


def kill_all(cluster, random):
    del random
    cluster.kill_all()
    cluster.start()
    return cluster.nodes


def restart_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    node.restart()
    return node


def stop_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    node.pause()
    return node


def stop_one(cluster, random):
    node = random.choice(cluster.nodes)
    node.pause()
    return node


def isolate_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    cluster.isolate(node)
    return node


def cut_minority(cluster, random):
    minority = random.sample(cluster.nodes, (len(cluster.nodes) - 1) // 2)
    cluster.partition(minority, cluster.others(*minority))
    return minority


def cut_one_way(cluster, random):
    source, target = random.sample(cluster.nodes, 2)
    cluster.one_way(source, target)
    return "from %s to %s" % (source, target)


def deafen_leader(cluster, random):
    del random
    node = cluster.wait_for_leader()
    for other in cluster.others(node):
        cluster.one_way(other, node)
    return node


def bridge(cluster, random):
    middle = random.choice(cluster.nodes)
    cluster.bridge(middle)
    return middle


def lose_packets(cluster, random):
    percent = random.choice([2, 5, 10])
    cluster.loss(percent)
    return "%d %%" % percent


def isolate_and_kill(cluster, random):
    """The one that is cut off dies before it can tell what it had accepted."""
    del random
    node = cluster.wait_for_leader()
    cluster.isolate(node)
    node.kill()
    return node


FAULTS = [
    kill_leader,
    stop_leader,
    isolate_leader,
    kill_all,
    cut_minority,
    bridge,
    deafen_leader,
    restart_leader,
    stop_one,
    cut_one_way,
    isolate_and_kill,
    lose_packets,
    kill_one,
]
