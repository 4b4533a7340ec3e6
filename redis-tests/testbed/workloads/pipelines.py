"""Pipelines whose keys lie in four shards."""

from testbed.clients.checked_calls import values
from testbed.harness import info
from testbed.load import Load


def counted(node, name):
    return int(info(node, "transactions")["pipeline_" + name])


def keys(count, prefix="k"):
    return ["%s%d{%s}" % (prefix, number, "bcda"[number % 4]) for number in range(count)]


def sets(count, prefix="k"):
    return [("SET", key, key) for key in keys(count, prefix)]


def run_without_errors(node, disturb):
    """Every counter must show the number of its round."""
    rounds = []
    with node.connect() as client:
        def step():
            assert values(client, [("INCR", key) for key in keys(100, node.name)]) == [len(rounds) + 1] * 100
            rounds.append(True)

        load = Load()
        load.repeat(step)
        with load:
            load.wait_until(lambda: rounds, "the load has begun")
            for action in disturb:
                action()
                before = counted(node, "runs")
                load.wait_until(lambda: counted(node, "runs") > before + 3, "runs go on")
