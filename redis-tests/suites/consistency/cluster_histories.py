"""What clients at all nodes saw while nodes were killed, stopped and cut off is linearizable (model, "Levels": STRONG).

A command that was refused (TRYAGAIN, CLUSTERDOWN, OVERLOADED) did not happen; one that answered UNCERTAIN or nothing at
all may have happened at any time since, or never. Each round of a fault and its end has keys of its own, so that what
is not known of one round does not make the search through the next one long.
"""

from testbed.checkers.command_model import is_read
from testbed.checkers.linearizability import NEVER
from testbed.marks import quick
from testbed.nodes.faults import FAULTS
from testbed.workloads.history_load import HistoryLoad, expect_linearizable, last_reads

STALL_TIMEOUT = 0


# -- what goes wrong -------------------------------------------------------------------------------------------------


def torment(context, cluster, rounds):
    """Rounds of faults under load; the load, whose history is complete, and the story."""
    story, faults = [], []
    with HistoryLoad(cluster, context.random) as load:
        try:
            for load.round in range(1, rounds + 1):
                faults = faults or context.random.sample(FAULTS, len(FAULTS))
                fault = faults.pop()
                load.wait_for_more("before the fault")
                story.append("round %d: %s" % (load.round, fault.__name__))
                load.allow_all()
                story[-1] += " %s" % fault(cluster, context.random)
                load.wait_for_more("in spite of %s" % fault.__name__)
                load.allow_more()
                cluster.mend()
                load.wait_for_more("after %s" % fault.__name__)
                cluster.wait_until_serves()
        except Exception as failure:
            raise AssertionError("%s\nseed %d\n%s" % (failure, context.seed, "\n".join(story[-20:]))) from failure
    return load, story


# -- what has to hold ------------------------------------------------------------------------------------------------


def expect_acknowledged(load, final):
    """Every acknowledged INCR and APPEND is there once, every refused one is not, any other one at most once."""
    values = {operation.command[1]: operation.reply for operation in final}
    for key in [key for key in values if key.startswith("log")]:
        found = (values[key] or b"").split(b",")[:-1]
        assert len(found) == len(set(found)), "twice in %s: %s" % (key, found)
        appended = [o for o in load.history() if o.command[:2] == ("APPEND", key)]
        acknowledged = {o.command[2][:-1] for o in appended if o.end != NEVER}
        possible = {o.command[2][:-1] for o in appended}
        assert acknowledged <= set(found), "lost from %s: %s" % (key, sorted(acknowledged - set(found)))
        assert set(found) <= possible, "not refused in %s: %s" % (key, sorted(set(found) - possible))
    for key in [key for key in values if key.startswith("counter")]:
        ends = [o.end for o in load.history() if o.command == ("INCR", key)]
        least, count = sum(end != NEVER for end in ends), int(values[key] or 0)
        assert least <= count <= len(ends), "%s is %d after %d to %d increments" % (key, count, least, len(ends))


def expect_elements(load, final):
    """Every element pushed to a list was popped once or is still there; only pops without a reply may have more."""
    for left in [operation for operation in final if operation.command[1].startswith("list:")]:
        key = left.command[1]
        changes = [o for o in load.history() if o.command[1] == key and not is_read(o.command)]
        pushed = {o.command[2]: o.end != NEVER for o in changes if o.command[0] in ("LPUSH", "RPUSH")}
        pops = [o for o in changes if o.command[0] in ("LPOP", "RPOP")]
        found = left.reply + [o.reply for o in pops if o.end != NEVER and o.reply is not None]
        assert len(found) == len(set(found)), "twice in %s: %s" % (key, sorted(found))
        assert set(found) <= set(pushed), "not refused in %s: %s" % (key, sorted(set(found) - set(pushed)))
        lost = [element for element, acknowledged in pushed.items() if acknowledged and element not in found]
        unknown = sum(o.end == NEVER for o in pops)
        assert len(lost) <= unknown, "lost from %s with %d pops unknown: %s" % (key, unknown, lost)


def run(context, rounds, nodes=3, directives=(), replicas=None):
    cluster = context.cluster(nodes, directives, replicas=replicas)
    load, story = torment(context, cluster, rounds)
    final = last_reads(cluster, rounds)
    expect_acknowledged(load, final)
    expect_elements(load, final)
    expect_linearizable(load.history() + final, context, story)
    cluster.wait_converged()
    unknown = sum(operation.end == NEVER for operation in load.history())
    refused = sum(len(client.refused) for client in load.clients)
    context.note(
        "cluster_histories: %d nodes on %s, %d rounds: %d commands, %d refused, %d unknown"
        % (nodes, cluster.network.kind, rounds, len(load.history()), refused, unknown)
    )
    for line in story:
        context.note("  " + line)


@quick
def test_three_nodes(context):
    run(context, rounds=200 if context.deep else len(FAULTS))


def test_five_nodes(context):
    run(context, rounds=100 if context.deep else 6, nodes=5)


def test_several_shards(context):
    run(context, rounds=50 if context.deep else 4, directives={"shards": "4", "io-threads": "2"})


def test_nodes_without_a_replica(context):
    """Each shard is on three of five nodes: the others' clients are served, too."""
    run(context, rounds=50 if context.deep else 4, nodes=5, replicas=3, directives={"shards": "8", "io-threads": "2"})
