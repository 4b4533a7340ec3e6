"""The failover of docs/guide/regions.md, with survivors that differ, and with an operator's mistakes."""

import contextlib
import random

from testbed.cluster import DEADLINE_S, MOVE_DEADLINE_S, local, wait_until_right
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.nodes.settings import PATIENT
from testbed.nodes.sites import BOTH_SITES, EXAMPLE, TWO_MACHINES, TWO_SITES, WEAK, Layout, Writers, quoted
from testbed.nodes.starts import fails_to_start, flag, wait_for_log

STEPS = [1, 2, 3, 4, 5]
MISTAKES = [
    *(STEPS[:at] + STEPS[at + 1:] for at in range(5)),
    *(STEPS[:at + 1] + STEPS[at:] for at in range(5)),
    *(STEPS[:at] + [STEPS[at + 1], STEPS[at]] + STEPS[at + 2:] for at in range(4)),
]


def exported(context, layout):
    """Returns a spare server with the keys of e1."""
    spare = context.server()
    layout.admin(quoted("export east.rdb"))
    layout.admin(quoted("import east.rdb").replace("7501", str(spare.port)), options="")
    return spare


class Outage:
    """The east is cut off. Each western node has writes that the other two lack."""

    def __init__(self, context, shards, tls=False):
        example = None if tls else f"{EXAMPLE}shards {shards}\n"
        self.layout = Layout(context, f"{TWO_SITES} --shards {shards}", example, is_distant=False)
        self.cluster, self.east, self.west = self.layout.cluster, self.layout.sites["east"], self.layout.sites["west"]
        self.layout.wait_for_voters(self.east)
        self.keys = []
        self._diverge()
        self.writers = Writers(context, self.cluster)
        self.applications = {site: contextlib.ExitStack() for site in self.layout.sites}
        self.has_firewall = False

    def _write(self, node, *level):
        for tag in "abcd":  # one in each of four shards
            self.keys.append(f"{{{tag}}}{node}")
            self.cluster.retry(node.name, "CONSISTENCY", *level, "SET", self.keys[-1], self.keys[-1])

    def _diverge(self):
        """Each leader reaches one western node, and that of the first shard does not reach w1."""
        for node in self.cluster.nodes:
            self.cluster.retry(node.name, "CONFIG", "SET", "cluster-relay", "no")
        self.cluster.place_leaders()
        first = self.cluster.map("e1")["shards"][0]["target"][0]
        self.cluster.partition(self.east, *zip(sorted(self.east, key=lambda node: node.name == first), self.west))
        self._write(self.east[0], "STRONG", "W", 4)
        self.cluster.partition(self.east)
        for node in self.west:
            self._write(node, "LOCAL")
        self.west[0].kill()
        self.cluster.partition(self.east, self.west)

    def stop_the_easts_applications(self):
        self.applications["east"].close()

    def block(self):
        self.has_firewall = True
        self.cluster.partition(self.east, self.west)

    def stop_the_west(self):
        self.applications["west"].close()
        for node in self.west:
            node.terminate()

    def force(self):
        if not self.has_firewall:
            self.cluster.heal()
        with flag(self.west[0], quoted("=w1,w2,w3")) as first:
            if self.has_firewall:
                first.start()
            else:
                fails_to_start(first, "voter-dcs")
        for node in self.west[1:]:
            if not node.is_running():
                node.start()

    def finish(self):
        """Returns False if the step is refused."""
        reply = self.west[0].ask(*quoted("SET voter-dcs west").split(), timeout=DEADLINE_S)
        if reply is None or reply.is_error:
            return False
        self.layout.admin(quoted("status --wait 600"))
        assert all(sorted(shard["voters"]) == ["w1", "w2", "w3"] for shard in self.cluster.map("w1")["shards"])
        return True

    def run(self, steps):
        """Unless these steps finish the failover, the operator then follows the page from its start."""
        actions = [self.stop_the_easts_applications, self.block, self.stop_the_west, self.force, self.finish]
        with self.applications["east"] as east, self.applications["west"] as west:
            east.enter_context(self.writers.at(self.east[:1]))
            west.enter_context(self.writers.at(self.west))
            self.writers.progress([self.east[0], *self.west[1:]], WEAK)
            if not [actions[step - 1]() for step in steps][-1]:
                for action in actions[:-1]:
                    action()
                wait_for(self.finish, "the failover ends", DEADLINE_S)
        wait_until_right(self._losses, f"the west has all writes after the steps {steps}")

    def _losses(self):
        kept = self.writers.values(self.west, WEAK) | self.writers.values(self.cluster.nodes, [BOTH_SITES])
        found = {node: self.writers.stored(node) + self.cluster.retry(node.name, *local("MGET", *self.keys))
                 for node in self.west}
        return [f"{node} lacks {value}" for node in self.west for value in {*kept, *self.keys} - {*found[node]}]


@quick
def test_the_writes_of_all_survivors_are_kept(context):
    outage = Outage(context, 4, tls=True)
    outage.run(STEPS)
    # Replicas fetch committed entries from each other even without a leader, so any survivor may have the longest log.
    assert all(f"shard {shard} continues from w" in outage.west[0].log() for shard in range(4))
    outage.cluster.heal()
    assert [node.wait_exit(MOVE_DEADLINE_S) for node in outage.east] == [0, 0, 0]
    with flag(outage.east[0]) as removed:
        removed.start()
    assert outage.writers.values([removed], WEAK) <= set(outage.writers.stored(exported(context, outage.layout)))


def make_mistakes(context, shards):
    for steps in MISTAKES if context.deep else random.Random(context.seed + shards).sample(MISTAKES, 1):
        outage = Outage(context, shards)
        outage.run(steps)
        outage.cluster.kill_all()


def test_mistakes_with_one_shard(context):
    make_mistakes(context, 1)


def test_mistakes_with_four_shards(context):
    make_mistakes(context, 4)


def test_a_running_east_is_not_removed_and_a_removed_one_is_exported(context):
    layout = Layout(context, TWO_MACHINES + " --shards 2", is_distant=False)
    cluster, (east, west) = layout.cluster, layout.cluster.nodes
    layout.wait_for_voters([east])
    with flag(west, quoted("=w1")):
        fails_to_start(west, "move the votes with CAPSTAN CONFIG SET voter-dcs")
        cluster.retry("e1", "SET", "a", "strong")
        cluster.retry("e1", *local("SET", "b", "weak"))
        east.kill()
        west.start()
    east.spawn()
    assert east.wait_exit(MOVE_DEADLINE_S) == 0
    for _ in range(2):
        fails_to_start(east, "To export its keys")
        with flag(east):
            east.start()
        assert exported(context, layout).call("MGET", "a", "b").plain() == [b"strong", b"weak"]
        east.kill()
    assert cluster.retry("w1", "MGET", "a", "b") == [None, None]


def lose_the_voter(context, network="loopback"):
    """Returns a stopped cluster, and its lost voter n3. n2 has two writes that n1 has missed."""
    cluster = context.elastic_cluster(3, PATIENT, "voter-dcs east", shards=2, zones=["west", "west", "east"],
                                      network=network, start=False)
    cluster.launch().wait_for_moves()
    cluster["n1"].kill()
    cluster.retry("n3", "CONSISTENCY", "STRONG", "W", 2, "SET", "a", "strong")
    lost = cluster.members.pop("n3")
    lost.kill()
    cluster.retry("n2", *local("SET", "b", "weak"))
    cluster["n2"].terminate()
    return cluster, lost


def test_a_shard_continues_from_the_survivor_with_the_longest_log(context):
    """n1 has the flag, but lacks the write of `a`. It would fetch that only for a quorum command, and gets none."""
    cluster, _ = lose_the_voter(context)
    first = cluster["n1"]
    with flag(first, "--force-new-cluster=n1,n2"):
        cluster.launch()
    wait_for_log(first, "n3 is removed")
    assert "shard 1 continues from n2" in first.log()  # the shard of `a`
    assert cluster.retry("n1", "MGET", "a", "b") == ["strong", "weak"]


def test_nothing_changes_until_the_survivors_answer(context):
    cluster, lost = lose_the_voter(context)
    first, second = cluster.nodes
    with flag(first, "--force-new-cluster=n1,n2"), flag(second, "--force-new-cluster=n1,n2"):
        wait_for_log(first.start(), "waiting for n2 to answer")
        cluster.retry("n1", *local("SET", "c", "meanwhile"))
        lost.start()
        wait_for_log(first, "refused: n3 is running")
        assert len(cluster.map("n1")["nodes"]) == 3
        lost.kill()
        first.terminate()
        cluster.launch().wait_for_moves()
    assert "continues from" not in second.log()
    assert cluster.retry("n1", "MGET", "a", "b", "c") == ["strong", "weak", "meanwhile"]


def test_weak_commands_pause_until_the_writes_have_spread(context):
    cluster, _ = lose_the_voter(context, network="proxies")
    first, second = cluster.nodes
    cluster.network.rewrite = lambda data: data.replace(b"\r\nwriters\r\n", b"\r\nignored\r\n")
    with flag(first, "--force-new-cluster=n1,n2"):
        assert not first.start().call(*local("SET", "a", "weak")).is_error
        second.start()
    wait_for_log(first, "'s weak writes of shard")
    assert second.call(*local("TIMEOUT", 200, "INCR", "c")).is_error
    first.kill()
    assert cluster.retry("n2", *local("INCR", "c")) == 1
    assert len(cluster.map("n2")["nodes"]) == 3


def test_a_survivor_that_is_far_behind_keeps_its_backlog(context):
    context.require_deep()
    cluster, lost = lose_the_voter(context)
    first, second = cluster.nodes
    value = "v" * (1 << 20)
    second.start()
    lost.start()
    for number in range(100):
        cluster.retry("n2", "CONSISTENCY", ["STRONG", "EVENTUAL"][number % 2], "W", 2, "SET", number, value)
    lost.kill()
    second.kill()
    with flag(first, "--force-new-cluster=n1,n2"):
        first.start()
    for number in range(100, 130):
        cluster.retry("n1", *local("SET", number, value))
    cluster.launch().wait_for_moves()
    assert cluster.retry("n1", "EXISTS", *range(130)) == 130
