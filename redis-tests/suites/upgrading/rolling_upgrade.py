"""A cluster of the last release is upgraded one node at a time, under STRONG and LOCAL load."""

import itertools

from testbed.clients.checked_calls import values
from testbed.cluster import APPLIED, DEADLINE_S, REFUSED, UNKNOWN, local, outcome, strong, wait_until_right
from testbed.harness import wait_for
from testbed.load import Load
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.nodes.resharding import split
from testbed.released_data import (changes, creations, describe, differences, expect_first_replies, json_compactions,
                                   remember_replies, wait_until_equal, write, write_conflicts)
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, NEWEST_VERSION, protocol_version, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.releases.upgrades import QUORUM_COMMANDS, expect_released_version, released_cluster, upgrade
from testbed.storage.data_files import inspect
from testbed.workloads.bank import Bank, open_accounts
from testbed.workloads.cluster_load import Book, Readers
from testbed.workloads.mixed_load import MixedLoad
from testbed.workloads.pipelines import counted, keys

SMALL_SEGMENTS = False


class LocalWriters(Load):
    """One client per node appends unique elements to a shared list at LOCAL, and records each outcome."""

    deadline_s = DEADLINE_S

    def __init__(self, nodes):
        super().__init__()
        self.outcomes = {}
        self.acknowledged = dict.fromkeys(nodes, 0)
        for node in nodes:
            self.client([node], self.append, node, itertools.count(), timeout=DEADLINE_S, pause_s=0.002)

    def append(self, client, node, numbers):
        element = b"%s:%d" % (node.name.encode(), next(numbers))
        self.outcomes[element] = UNKNOWN
        self.outcomes[element] = outcome(client.call(*local("RPUSH", "appended", element)))
        self.acknowledged[node] += self.outcomes[element] == APPLIED

    def wait_for_more(self, count):
        self.wait_for_growth(self.acknowledged.values, count, "LOCAL writes at every node")

    def complaints(self):
        lists = [node.call(*local("LRANGE", "appended", 0, -1)).plain() for node in self.acknowledged]
        if any(other != lists[0] for other in lists):
            return ["the lists differ; their lengths are %s" % [len(each) for each in lists]]
        found = set(lists[0])
        assert len(found) == len(lists[0]), "an element was appended twice"
        return ["%r was %s" % (e, fate) for e, fate in self.outcomes.items()
                if fate == (REFUSED if e in found else APPLIED)]


def upgrade_under_load(context, shards, stop):
    cluster = released_cluster(context, shards)
    order = context.random.sample(cluster.nodes, 3)
    with Book(cluster.nodes, 3) as book, Readers(cluster) as readers, LocalWriters(order) as weak:

        def let_every_node_lead():
            for leader in cluster.nodes:
                for shard in range(shards):
                    leader.call("CAPSTAN", "TRANSFER", shard, leader.name)
                book.wait_for_more(100)
                weak.wait_for_more(50)
                readers.write(leader)
                readers.wait_until_read(*cluster.nodes)

        for done, node in enumerate(order):
            let_every_node_lead()
            for upgraded in order[:done]:
                expect_released_version(cluster, upgraded)
            upgrade(context, cluster, node, stop)
        wait_for_version(cluster)
        let_every_node_lead()
    book.check(cluster)
    wait_until_right(weak.complaints, "every node has exactly the LOCAL writes that were taken")
    for node in cluster.nodes:
        assert [cluster.insist(node, *command).value for command in QUORUM_COMMANDS] == [b"OK", b"v"] * 2


@needs_release(LAST_RELEASE)
def test_with_clean_stops(context):
    upgrade_under_load(context, 1, "terminate")


@needs_release(LAST_RELEASE)
def test_with_kills_and_three_shards(context):
    upgrade_under_load(context, 3, "kill")


@needs_release(LAST_RELEASE)
def test_mixed_versions_exchange_every_type(context):
    """By log and by state transfer, first from released nodes to a new one and then the other way."""
    cluster = released_cluster(context, 1)
    first, second, third = cluster.nodes
    for upgraded, rebuilt in ((first, first), (second, third)):
        upgrade(context, cluster, upgraded)
        cluster.settle()
        for node, level in itertools.product((upgraded, third), ("STRONG", "LOCAL")):
            prefix = "%s:%s:%s:" % (upgraded, node, level)
            write(node, level, [*creations(prefix), *changes(prefix, "mixed")])
        write_conflicts(cluster, "conflict:%s:" % upgraded)
        cluster.heal()
        wait_until_equal(cluster.nodes)
        expected = describe(third, "LOCAL")
        wait_until_right(lambda: differences(describe(second, "STRONG"), expected), "STRONG reads see the same")
        lose_disk(rebuilt)
        rebuilt.start()
        wait_until_right(lambda: differences(describe(rebuilt, "LOCAL"), expected), "%s is rebuilt" % rebuilt)
        wait_for(lambda: votes(rebuilt), "%s votes" % rebuilt, DEADLINE_S)


@needs_release(LAST_RELEASE)
def test_after_nodes_have_joined_and_left(context):
    """The configuration files then name too few nodes, or too many. The members of the map decide the version."""
    today, context.program = context.program, released_server(LAST_RELEASE)
    cluster = context.elastic_cluster(3, {"strong-timeout": "60000"}, shards=2)
    cluster.join("n4", "n1")
    cluster.retry("n1", "CAPSTAN", "LEAVE", "n2")
    cluster.left("n2")
    cluster.wait_for_moves()
    cluster.program = today
    cluster.join("n5", "n1")
    cluster.wait_for_moves()
    with MixedLoad(cluster, context.seed) as load:
        for name in ("n4", "n1", "n3"):
            assert [protocol_version(node) for node in cluster.nodes] == [LAST_RELEASE_VERSION] * 4
            cluster[name].terminate()
            cluster[name].program = today
            cluster[name].start()
            cluster.retry(name, "CONSISTENCY", "STRONG", "W", "ALL", "SET", "upgraded", name)
            load.wait_for_more()
    load.check()
    for node in cluster.nodes:
        wait_for(lambda: protocol_version(node) == NEWEST_VERSION, "the version rises", DEADLINE_S)


@needs_release(LAST_RELEASE)
def test_nested_json_writes_stay_readable_for_released_nodes(context):
    cluster = released_cluster(context, 1)
    cluster.insist(cluster.nodes[0], "JSON.SET", "j", "$", '{"a":{"n":0,"pad":"%s"}}' % ("x" * 9000))
    for count, node in enumerate(cluster.nodes, 1):
        upgrade(context, cluster, node)
        cluster.settle()
        if node is cluster.nodes[-1]:
            wait_for_version(cluster)
        assert node.call(*local("JSON.NUMINCRBY", "j", "a.n", 1)).value == b"%d" % count
        wait_for(lambda: all(each.call(*local("JSON.GET", "j", "a.n")).value == b"%d" % count
                             for each in cluster.nodes), "all nodes read the sum", DEADLINE_S)


@needs_release(LAST_RELEASE)
def test_old_nodes_parse_every_acl_rule(context):
    cluster = released_cluster(context, 1)
    new, old, _ = cluster.nodes
    upgrade(context, cluster, new)
    cluster.insist(new, "ACL", "SETUSER", "+u")
    targets = new.call("COMMAND", "LIST").plain() + [b"@" + name for name in new.call("ACL", "CAT").plain()]
    rules = [b"+" + target for target in targets] + [b"+select|1", b"+httl|k", b"-psync", b"(-@json)", b"(~a +get)"]
    new_commands = set(new.call("COMMAND", "LIST").plain()) - set(old.call("COMMAND", "LIST").plain())
    for rule in rules + [b"consistency=local"]:
        replies = [node.call("ACL", "SETUSER", "+u", "reset", rule) for node in (new, old)]
        assert [reply.is_error for reply in replies] == [rule[1:] in new_commands] * 2, (rule, replies)
    assert "cannot adopt" not in old.log()


@needs_release(LAST_RELEASE)
def test_key_rules_wait_for_the_last_node(context):
    cluster = released_cluster(context, 1)
    upgrade(context, cluster, cluster.nodes[0])
    settings = [("maxmemory-patterns", "cache:*"), ("consistency", "lock:* strong required")]
    for setting in settings:
        assert b"all nodes are upgraded" in cluster.nodes[0].call("CAPSTAN", "CONFIG", "SET", *setting).value
    for node in cluster.nodes[1:]:
        upgrade(context, cluster, node)
    for setting in settings:
        wait_for(lambda: not cluster.nodes[0].call("CAPSTAN", "CONFIG", "SET", *setting).is_error, "it is accepted", 60)


@needs_release(LAST_RELEASE)
def test_a_split_runs_between_mixed_versions(context):
    cluster = released_cluster(context, 2)
    write(cluster.nodes[0], "STRONG", creations("old:"))
    expected = describe(cluster.nodes[0], "STRONG")
    for shard, node in enumerate(cluster.nodes[:2]):
        upgrade(context, cluster, node)
        cluster.place_leaders()
        split(node, shard, others=cluster.nodes)
    for node in cluster.nodes:
        wait_until_right(lambda: differences(describe(node, "LOCAL"), expected), "%s has all keys" % node)


@needs_release(LAST_RELEASE)
def test_transactions_run_between_mixed_versions(context):
    cluster = released_cluster(context, 3)
    open_accounts(cluster.settle())
    cluster.insist(cluster.nodes[0], "ACL", "SETUSER", "root", "on", "nopass", "~*", "&*", "+@all")
    commands = [["AUTH", "root", "any"], ["SADD", "{a}set", 1], ["SUNIONSTORE", "{b}set", "{a}set", "{c}set"],
                ["EVAL", "return redis.call('scard', '{b}set')", 1, "{c}set"],
                ["CONSISTENCY", "STRONG", "ID", "waiter", 1, "BLPOP", "{a}list", "{b}list", 0.01]]
    for node in cluster.nodes:
        upgrade(context, cluster, node)
        cluster.place_leaders()
        with Bank(cluster.nodes, context.random.random()) as bank:
            bank.wait_for_progress()
        for each in cluster.nodes:
            with each.connect() as client:
                assert [reply.plain() for reply in client.pipeline(commands)[2:]] == [1, 1, None], each
    wait_for_version(cluster)


@needs_release(LAST_RELEASE)
def test_runs_commit_between_mixed_versions(context):
    """With two shards, one node leads none and forwards its runs. Each node in turn is the only upgraded one."""
    cluster = released_cluster(context, 2)
    rounds = itertools.count(1)

    def commits_a_run(node):
        before = counted(node, "runs")
        with node.connect() as client:
            assert values(client, [("INCR", key) for key in keys(40)]) == [next(rounds)] * 40
        return counted(node, "runs") > before

    for upgraded in cluster.nodes:
        upgrade(context, cluster, upgraded)
        cluster.place_leaders()
        for node in cluster.nodes:
            wait_for(lambda: commits_a_run(node), "a run commits")
        upgraded.terminate()
        upgraded.program = released_server(LAST_RELEASE)
        upgraded.start()
        cluster.wait_until_serves()


@needs_release(LAST_RELEASE)
def test_remembered_replies_and_compacted_json_pass_between_versions(context):
    cluster = released_cluster(context, 3)
    remembered = []

    def write_and_repeat(stage):
        cluster.place_leaders()
        for node in cluster.nodes:
            prefix = "%s:%s:" % (stage, node.name)
            write(node, "STRONG", json_compactions(prefix))
            remembered.extend(remember_replies(node, prefix))
        expected = describe(cluster.nodes[0], "STRONG")
        for node in cluster.nodes:
            expect_first_replies(node, remembered)
            wait_until_right(lambda: differences(describe(node, "LOCAL"), expected), "%s has the same keys" % node)

    for done, node in enumerate(cluster.nodes):
        write_and_repeat(done)
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    write_and_repeat("upgraded")


@needs_release(LAST_RELEASE)
def test_a_node_is_rolled_back_and_upgraded_again(context):
    cluster = released_cluster(context, 2)
    first, second, third = cluster.nodes
    upgrade(context, cluster, first)
    for stop in ("terminate", "kill"):
        upgrade(context, cluster, second, stop)
        for level in ("STRONG", "LOCAL"):
            write(second, level, creations("%s:%s:" % (stop, level)))
        assert not second.call("CAPSTAN", "COMPACT").is_error
        getattr(second, stop)()
        second.program = released_server(LAST_RELEASE)
        cluster.wait_until_serves(second.start())
        wait_until_equal(cluster.nodes)
    for node in (second, third):
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    wait_until_equal(cluster.nodes)
    assert not any("outdated" in node.log() for node in cluster.nodes)
    assert not second.call("CAPSTAN", "COMPACT").is_error
    assert inspect(second, "status").stdout.count("format 6") == 2


@needs_release(LAST_RELEASE)
def test_the_switch_waits_for_every_node_and_is_final(context):
    cluster = released_cluster(context, 1)
    first, second, third = cluster.nodes
    third.terminate()
    for node in (first, second):
        upgrade(context, cluster, node)
    for node in (first, second):
        expect_released_version(cluster, node)
    upgrade(context, cluster, third)
    wait_for_version(cluster)

    cluster.kill_all()
    for node in (first, second):
        assert protocol_version(node.start()) == NEWEST_VERSION
    cluster.insist(first, "SET", "after", "the upgrade")
    lose_disk(third)
    third.program = released_server(LAST_RELEASE)
    third.start()
    assert third.call(*strong(3000, "GET", "after")).is_error, "the released server was accepted as a peer"
    assert [protocol_version(node) for node in (first, second)] == [NEWEST_VERSION] * 2
    upgrade(context, cluster, third)
    wait_for_version(cluster)
    assert cluster.insist(third, "GET", "after").value == b"the upgrade"
