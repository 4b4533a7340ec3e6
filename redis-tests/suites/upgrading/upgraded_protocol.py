"""A cluster of 0.8 is upgraded under all three levels and transactions, and then uses the newest protocol."""

import itertools

from testbed.cluster import APPLIED, DEADLINE_S, REFUSED, UNKNOWN, outcome
from testbed.harness import wait_for
from testbed.load import Load
from testbed.nodes.lost_disks import lose_disk
from testbed.nodes.small_logs import Trio
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.releases.upgrades import expect_quorums, expect_released_version, released_cluster, upgrade
from testbed.workloads.bank import Bank, audit, open_accounts
from testbed.workloads.mixed_load import MixedLoad

SMALL_SEGMENTS = False


class Transactions(Load):
    """One client per node increments a new key in each of three shards, and records each transaction's outcome."""

    deadline_s = DEADLINE_S

    def __init__(self, nodes):
        super().__init__()
        self.outcomes = {}
        self.acknowledged = dict.fromkeys(nodes, 0)
        for node in nodes:
            self.client([node], self.commit, node, itertools.count(), timeout=DEADLINE_S, pause_s=0.01)

    def commit(self, client, node, numbers):
        number = next(numbers)
        keys = tuple("{%s}%s:%d" % (tag, node.name, number) for tag in "abc")
        self.outcomes[keys] = UNKNOWN
        self.outcomes[keys] = outcome(client.pipeline([["MULTI"], *(["INCR", key] for key in keys), ["EXEC"]])[-1])
        self.acknowledged[node] += self.outcomes[keys] == APPLIED

    def wait_for_more(self):
        self.wait_for_growth(self.acknowledged.values, 10, "transactions at every node")

    def check(self, cluster):
        once, never = [b"1"] * 3, [None] * 3
        allowed = {APPLIED: [once], REFUSED: [never], UNKNOWN: [once, never]}
        for keys, fate in self.outcomes.items():
            assert cluster.insist(cluster.nodes[0], "MGET", *keys).plain() in allowed[fate], (keys, fate)


def upgrade_under_every_load(context, stop):
    cluster = released_cluster(context, 3)
    nodes = cluster.nodes
    cluster.place_leaders()
    open_accounts(nodes[0])
    with (MixedLoad(cluster, context.seed) as levels, Transactions(nodes) as transactions,
          Bank(nodes, context.random.random()) as bank):

        def make_progress():
            cluster.place_leaders()  # so that transactions span old and new leaders
            levels.wait_for_more()
            transactions.wait_for_more()
            bank.wait_for_progress()

        for node in context.random.sample(nodes, 3):
            make_progress()
            for each in nodes:
                expect_released_version(cluster, each)
            upgrade(context, cluster, node, stop)
        wait_for_version(cluster)
        make_progress()
        for node in nodes:
            expect_quorums(cluster, node)
    levels.check()
    transactions.check(cluster)
    with nodes[0].connect() as client:
        wait_for(lambda: not audit(client).is_error, "the total is read", DEADLINE_S)
    cluster.wait_converged()


@needs_release(LAST_RELEASE)
def test_under_load_with_clean_stops(context):
    upgrade_under_every_load(context, "terminate")


@needs_release(LAST_RELEASE)
def test_under_load_with_kills(context):
    upgrade_under_every_load(context, "kill")


def trio_with_an_old_laggard(context):
    trio = Trio(context)
    for node in trio.cluster.nodes:
        node.program = released_server(LAST_RELEASE)
    trio.start(LAST_RELEASE_VERSION).write(16)
    for node in (trio.leader, trio.other):
        upgrade(context, trio.cluster, node)
    return trio


@needs_release(LAST_RELEASE)
def test_an_old_node_that_lags_gets_the_log_history_or_a_state_transfer(context):
    trio = trio_with_an_old_laggard(context)
    trio.miss(16)
    trio.laggard.start()
    trio.expect_all_keys(transfers=0)

    lose_disk(trio.laggard)
    trio.laggard.start()
    trio.expect_all_keys(transfers=1)
