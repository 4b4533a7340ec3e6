"""Splits and merges while nodes join, leave, crash, lose their disks and are cut off."""

import itertools

from testbed.checkers import linearizability
from testbed.cluster import APPLIED, DEADLINE_S, MOVE_DEADLINE_S, local, outcome, wait_until_right
from testbed.harness import Skip, wait_for
from testbed.marks import quick
from testbed.network.namespaces import Namespaces, NetworkFailed
from testbed.nodes.lost_disks import lose_disk
from testbed.nodes.resharding import (MIDDLE, PHASES, begin, keys_in, merge, merge_all, slots_by_shard, split, transfer,
                                      wait_for_folders, wait_for_phase, wait_for_transfer)
from testbed.released_data import describe, differences, wait_until_equal, write_conflicts
from testbed.workloads.mixed_load import MixedLoad
from testbed.workloads.resharded_keys import KEYS, expect_keys, fill

IO_THREADS = 2

DIRECTIVES = {"io-threads": 2, "strong-timeout": 10_000}


class LoadWithTransactions(MixedLoad):
    """Its STRONG history has transactions on several keys, and it deletes keys at every level."""

    def __init__(self, cluster, seed):
        super().__init__(cluster, seed)
        self.deleted = []

    def _write(self, connection, level):
        super()._write(connection, level)
        key = "deleted:%d" % next(self.numbers)
        if not connection.call("CONSISTENCY", level, "TIMEOUT", 500, "SET", key, 1).is_error:
            if connection.call("CONSISTENCY", level, "TIMEOUT", 500, "DEL", key).value == 1:
                self.deleted.append(key)

    def _use_register(self, connection, client, choose):
        number = next(self.numbers)
        keys = [b"list:%d:%d" % (number // 60, index) for index in choose.sample(range(4), 3)]
        commands = [choose.choice([("RPUSH", key, b"%d" % number), ("LRANGE", key, 0, -1)]) for key in keys]
        lines = [["MULTI"], *commands, ["CONSISTENCY", "STRONG", "TIMEOUT", 500, "EXEC"]]
        linearizability.record(self.history, client, ("MULTI", *commands), lambda: connection.pipeline(lines)[-1])

    def check(self):
        super().check()
        assert self.deleted
        for name in self.cluster.members:
            wait_for(lambda: self.cluster.retry(name, *local("EXISTS", *self.deleted)) == 0, "no deleted key returns")


class Journey:
    """Each split or merge has a crash in another phase."""

    def __init__(self, context, cluster, load):
        self.random = context.random
        self.cluster = cluster
        self.load = load
        self.phases = itertools.cycle(PHASES if context.deep else context.random.sample(PHASES[1:], 5))
        self.interrupted = set()

    def change(self, *command):
        first, nodes = self.cluster["n1"], self.cluster.nodes
        self.load.wait_for_more()
        begin(first, *command)
        running = wait_for_phase(first, next(self.phases))
        victims = self.random.sample(nodes, self.random.choice((1, 1, len(nodes))))
        for node in victims:
            node.kill()
        for node in victims:
            node.start()
        self.interrupted.add(running and running["phase"])
        self.cluster.wait_for_moves()

    def split_widest(self):
        slots = slots_by_shard(self.cluster["n1"])
        self.change("SPLIT", max(slots, key=lambda shard: len(slots[shard])))

    def merge_any(self):
        pair = self.random.choice(list(itertools.pairwise(slots_by_shard(self.cluster["n1"]))))
        self.change("MERGE", *self.random.sample(pair, 2))

    def change_while_cut_off(self, merges):
        """A node that has no replica of the source takes blind writes, so the transfer has to wait for it."""
        slots = slots_by_shard(self.cluster["n1"])
        kept, source = list(slots)[-2:]
        (replicas,) = [shard["replicas"] for shard in self.cluster.wait_for_moves() if shard["shard"] == source]
        name = self.random.choice(sorted(self.cluster.members.keys() - set(replicas)))
        other = self.cluster[replicas[0]]
        self.cluster.isolate(self.cluster[name])
        self.cluster.retry(replicas[0], "CAPSTAN", "CONFIG", "SET", "sloppy", "yes")  # shard 0 has a leader
        for number, key in enumerate(keys_in(slots[source], 20, "blind:%s" % merges)):
            wait_for(lambda: outcome(self.cluster[name].call(*local("TIMEOUT", 200, "INCR", key))) == APPLIED,
                     "%s takes a blind write" % name, DEADLINE_S)
            self.load.acknowledged["LOCAL"].append(key)
            if number == 10:
                begin(other, *(("MERGE", kept, source) if merges else ("SPLIT", source)))
        self.load.wait_for_more()
        assert transfer(other)["phase"] in PHASES[:2], transfer(other)
        self.cluster.heal()
        self.cluster.wait_for_moves()


def travel(context, nodes, shards):
    names = ["n%d" % number for number in range(1, nodes + 1)]
    try:
        cluster = context.elastic_cluster(1, DIRECTIVES, shards=1, start=False, network=Namespaces.kind,
                                          spare=nodes - 1)
    except NetworkFailed as reason:
        raise Skip("needs network namespaces: %s" % reason) from None
    single = cluster["n1"]
    lines, single.lines = single.lines, []
    fill(single.start())
    with LoadWithTransactions(cluster, context.seed) as load:
        load.wait_for_more()
        split(single, 0)
        single.kill()
        single.lines = lines
        cluster.launch().wait_for_moves()
        journey = Journey(context, cluster, load)
        for name in names[1:]:
            cluster.join(name, "n1")
            if context.deep:
                journey.split_widest()
        cluster.wait_for_moves()
        journey.change_while_cut_off(merges=False)
        while len(slots_by_shard(single)) < shards:
            journey.split_widest()
        assert len(cluster.wait_for_moves()) == shards
        if context.deep:
            journey.change_while_cut_off(merges=True)
        for name in names[3:]:
            cluster.retry("n1", "CAPSTAN", "LEAVE", name)
            leaving = cluster.members.pop(name)
            journey.merge_any()
            assert leaving.wait_exit(MOVE_DEADLINE_S) == 0
        while len(slots_by_shard(single)) > 1:
            journey.merge_any()
        load.wait_for_more()
    load.check()
    for node in cluster.nodes:
        expect_keys(node)
    wait_for_folders(cluster.nodes, 0)
    context.note("%d transactions, %d writes, %d deletions; crashes in %s" % (
        len(load.history), sum(map(len, load.acknowledged.values())), len(load.deleted), journey.interrupted))


@quick
def test_from_a_single_node_to_a_sharded_cluster_and_back(context):
    travel(context, *((5, 8) if context.deep else (4, 3)))


def test_siblings_move(context):
    cluster = context.cluster(directives=DIRECTIVES)
    node = cluster.settle()
    write_conflicts(cluster, "{a}")
    cluster.heal()
    wait_until_equal(cluster.nodes)
    expected = describe(node, "LOCAL")
    for change in (lambda: split(node, 0, MIDDLE, cluster.nodes), lambda: merge_all(node, cluster.nodes)):
        change()
        for each in cluster.nodes:
            wait_until_right(lambda: differences(describe(each, "LOCAL"), expected), "%s has all keys" % each)
            for target in (["{a}string"], ["{a}hash", "FIELD", "field"]):
                _, found = each.call(*local("SIBLINGS", *target)).plain()
                assert sorted(value for value, _, _ in found) == [b"minority", b"the majority"], found


def test_resolve_with_a_context_from_before_a_split_keeps_the_moved_siblings(context):
    cluster = context.cluster(directives=DIRECTIVES)
    node = cluster.settle()
    write_conflicts(cluster, "{a}")
    cluster.heal()
    wait_until_equal(cluster.nodes)
    before, _ = node.call(*local("SIBLINGS", "{a}string")).plain()
    split(node, 0, MIDDLE, cluster.nodes)
    assert node.call(*local("RESOLVE", "{a}string", "CONTEXT", before, "first")).value == b"OK"
    after, found = node.call(*local("SIBLINGS", "{a}string")).plain()
    assert sorted(value for value, _, _ in found) == [b"first", b"minority", b"the majority"]
    assert node.call(*local("RESOLVE", "{a}string", "CONTEXT", after, "second")).value == b"OK"
    assert [value for value, _, _ in node.call(*local("SIBLINGS", "{a}string")).plain()[1]] == [b"second"]


def test_a_split_names_the_node_that_it_waits_for(context):
    cluster = context.elastic_cluster(3, DIRECTIVES, shards=1)
    name, down = list(cluster.members)[:2]
    cluster[down].kill()
    cluster.retry(name, "CAPSTAN", "SPLIT", 0)
    wait_for(lambda: transfer(cluster[name])["waiting-for"] == [down], "MOVES names the node", DEADLINE_S)


def expect_own_replicas(cluster):
    for name, node in cluster.members.items():
        wait_for(lambda: node.call(*local("EXISTS", *KEYS)).value == len(KEYS), name + " has the keys", MOVE_DEADLINE_S)
        wait_for(lambda: node.call(*local("DBSIZE")).value == len(KEYS), name + " has no other keys", MOVE_DEADLINE_S)


def test_nodes_that_were_down_replaced_or_new_get_the_shards(context):
    cluster = context.elastic_cluster(3, DIRECTIVES, shards=2)
    first = cluster["n1"]
    fill(first)
    cluster["n3"].kill()
    cluster.retry("n1", "CAPSTAN", "CONFIG", "SET", "sloppy", "yes")  # shard 0 has a leader
    begin(first, "MERGE", 0, 1)
    wait_for(lambda: transfer(first)["waiting-for"] == ["n3"], "the merge waits for n3", DEADLINE_S)
    expect_keys(first)
    cluster["n3"].start()
    cluster.wait_for_moves()

    begin(first, "SPLIT", 0)
    wait_for_phase(first, "copying")
    lose_disk(cluster["n2"])
    cluster["n2"].start()
    cluster.wait_for_moves()
    split(first, 2)
    lose_disk(cluster["n3"])
    cluster["n3"].start()
    cluster.wait_for_moves()
    expect_own_replicas(cluster)

    begin(first, "SPLIT", 0)
    cluster.join("n4", "n2")
    cluster.wait_for_moves()
    assert slots_by_shard(cluster["n4"]) == slots_by_shard(first) and len(slots_by_shard(first)) == 4
    expect_own_replicas(cluster)
    expect_keys(cluster["n4"])


def force_new_cluster(cluster, survivor):
    cluster.kill_all()
    cluster.members = {survivor: cluster[survivor]}
    node = cluster[survivor]
    node.directives["force-new-cluster"] = []
    node.start()
    del node.directives["force-new-cluster"]
    cluster.wait_for_moves()
    return node


def test_force_new_cluster_after_a_split_and_a_merge(context):
    context.require_deep()
    cluster = context.elastic_cluster(3, DIRECTIVES, shards=2)
    fill(cluster["n1"])
    split(cluster["n1"], 1)
    merge(cluster["n1"], 0, 1, cluster.nodes)
    expect_own_replicas(cluster)
    expected = slots_by_shard(cluster["n1"])
    survivor = force_new_cluster(cluster, "n3")
    assert slots_by_shard(survivor) == expected
    expect_keys(survivor)
    split(survivor, 2)
    cluster.join("n4", "n3")
    cluster.wait_for_moves()
    expect_own_replicas(cluster)


def test_force_new_cluster_in_each_phase(context):
    context.require_deep()
    for phase, command in itertools.product(PHASES, (("SPLIT", 1), ("MERGE", 0, 1))):
        cluster = context.elastic_cluster(3, DIRECTIVES, shards=2)
        name = context.random.choice(list(cluster.members))
        fill(cluster[name])
        expect_own_replicas(cluster)
        begin(cluster[name], *command)
        wait_for_phase(cluster[name], phase)
        survivor = force_new_cluster(cluster, name)
        wait_for_transfer(survivor)
        expect_keys(survivor)
        survivor.kill()


def test_a_dead_node_is_removed_during_a_transfer(context):
    context.require_deep()
    for phase, command in itertools.product(PHASES, (("SPLIT", 1), ("MERGE", 0, 1))):
        cluster = context.elastic_cluster(4, DIRECTIVES, shards=2)
        name, dead = context.random.sample(list(cluster.members), 2)
        fill(cluster[name])
        begin(cluster[name], *command)
        wait_for_phase(cluster[name], phase)
        cluster.members.pop(dead).kill()
        cluster.retry(name, "CAPSTAN", "LEAVE", dead, "FORCE")
        cluster.wait_for_moves()
        expect_own_replicas(cluster)
        cluster.kill_all()
