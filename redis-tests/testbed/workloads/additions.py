"""Weak writes of which each adds something unique, so that a lost or doubled one shows on every replica."""

from testbed.clients.checked_calls import expect_no_errors
from testbed.cluster import DEADLINE_S, local, wait_until_right
from testbed.resp import show

LEVELS = ("LOCAL", "STRONG")
OK = b"+OK\r\n"
COUNT = 100  # of what one add() adds to each key


def additions(key, who):
    """Commands of which each adds something that no other one does."""
    commands = []
    for member in ("%s:%d" % (who, number) for number in range(COUNT)):
        commands += [("INCR", key + ":counter"), ("SADD", key + ":set", member)]
        commands += [("HSET", key + ":hash", member, "x"), ("RPUSH", key + ":list", member)]
    return commands


def add(node, key, who, level="LOCAL"):
    """Returns when all of it is acknowledged."""
    with node.connect() as client:
        assert client.call("CONSISTENCY", level).raw == OK
        expect_no_errors(node, client.pipeline(additions(key, who)))


def wait_until_all_answer(cluster, wanted, timeout=DEADLINE_S):
    """Until every node gives these answers (command → value) at LOCAL, then at STRONG: not earlier, lest that help."""

    def complaints():
        for level in LEVELS:
            wrong = []
            for node in cluster.up():
                with node.connect(timeout=10.0) as client:
                    replies = client.pipeline([("CONSISTENCY", level, "TIMEOUT", 1000, *words) for words in wanted])
                for (words, value), reply in zip(wanted.items(), replies):
                    if reply.plain() != value:
                        wrong.append("%s: %s %s is %s, not %s" % (node, level, " ".join(words), show(reply), value))
            if wrong:
                return wrong
        return []

    wait_until_right(complaints, "all nodes have all of it", timeout)


def wait_until_added(cluster, key, times, timeout=DEADLINE_S):
    """Until what so many add() have added is on every node, nothing lost and nothing twice, and alike."""
    total = times * COUNT
    wanted = {("GET", key + ":counter"): b"%d" % total}
    wanted.update({("SCARD", key + ":set"): total, ("HLEN", key + ":hash"): total, ("LLEN", key + ":list"): total})
    wait_until_all_answer(cluster, wanted, timeout)
    orders = {tuple(node.call(*local("LRANGE", key + ":list", "0", "-1")).plain()) for node in cluster.up()}
    assert len(orders) == 1, "the nodes' lists differ; their lengths are %s" % [len(order) for order in orders]
