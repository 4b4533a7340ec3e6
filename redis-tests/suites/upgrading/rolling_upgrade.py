"""A cluster of each release is upgraded one node at a time, under STRONG and LOCAL load."""

import functools
import itertools
import os

from testbed.backup.backup_tools import address, attempt, succeed
from testbed.clients.checked_calls import values
from testbed.clients.client_lists import named_clients, rows
from testbed.clients.command_text import do
from testbed.clients.levels import set_level
from testbed.cluster import APPLIED, DEADLINE_S, REFUSED, UNKNOWN, local, outcome, strong, wait_until_right
from testbed.harness import wait_for
from testbed.load import Load
from testbed.migration.import_tools import module_value, with_trailer
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.nodes.resharding import split
from testbed.nodes.settings import settings, wait_for_setting
from testbed.released_data import (changes, creations, describe, differences, expect_first_replies, json_compactions,
                                   remember_replies, wait_until_equal, write, write_conflicts)
from testbed.releases.protocol_versions import NEWEST_VERSION, protocol_version, wait_for_version
from testbed.releases.released_server import (FIFTH, FIRST, FOURTH, PROTOCOL_VERSIONS, SECOND, THIRD, needs_release,
                                              released_server)
from testbed.releases.upgrades import NEEDS_VERSION_2, expect_version_of, released_cluster, upgrade
from testbed.storage.data_files import inspect
from testbed.workloads.bank import Bank, open_accounts
from testbed.workloads.cluster_load import Book, Readers
from testbed.workloads.mixed_load import MixedLoad
from testbed.workloads.pipelines import counted, keys, run_without_errors

SMALL_SEGMENTS = False  # the first release lacks the directive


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


def tests(context):
    for release in PROTOCOL_VERSIONS:
        for test in (with_clean_stops, with_kills_and_three_shards, mixed_versions_exchange_every_type,
                     a_node_is_rolled_back_and_upgraded_again, the_switch_waits_for_every_node_and_is_final):
            yield "%s_%s" % (release[:7], test.__name__), needs_release(release)(functools.partial(test, release))


def upgrade_under_load(context, release, shards, stop):
    cluster = released_cluster(context, release, shards)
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
                expect_version_of(release, cluster, upgraded)
            upgrade(context, cluster, node, stop)
        wait_for_version(cluster)
        let_every_node_lead()
    book.check(cluster)
    wait_until_right(weak.complaints, "every node has exactly the LOCAL writes that were taken")
    for node in cluster.nodes:
        assert [cluster.insist(node, *command).value for command in NEEDS_VERSION_2] == [b"OK", b"v"] * 2


def with_clean_stops(release, context):
    upgrade_under_load(context, release, 1, "terminate")


def with_kills_and_three_shards(release, context):
    upgrade_under_load(context, release, 3, "kill")


def mixed_versions_exchange_every_type(release, context):
    """By log and by state transfer, first from released nodes to a new one and then the other way."""
    cluster = released_cluster(context, release, 1)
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


@needs_release(SECOND)
def test_after_nodes_have_joined_and_left(context):
    """The configuration files then name too few nodes, or too many. The members of the map decide the version."""
    today, context.program = context.program, released_server(SECOND)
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
            assert [protocol_version(node) for node in cluster.nodes] == [2] * 4
            cluster[name].terminate()
            cluster[name].program = today
            cluster[name].start()
            cluster.retry(name, "CONSISTENCY", "STRONG", "W", "ALL", "SET", "upgraded", name)
            load.wait_for_more()
    load.check()
    for node in cluster.nodes:
        wait_for(lambda: protocol_version(node) == NEWEST_VERSION, "the version rises", DEADLINE_S)


@needs_release(FIRST)
def test_new_commands_are_not_forwarded_to_a_released_leader(context):
    cluster = released_cluster(context, FIRST, 1)
    upgrade(context, cluster, cluster["n1"])
    for command in ("EVAL return 0", "FUNCTION LIST", "XLEN s", "XINFO GROUPS s", "KV.GET k", "SIBLINGS k"):
        cluster.settle()
        reply = cluster["n1"].call(*command.split())
        assert reply.is_error and reply.value.startswith(b"ERR") and b"upgrade" in reply.value, (command, reply)


@needs_release(SECOND)
def test_new_kinds_of_data_wait_for_the_last_node(context):
    cluster = released_cluster(context, SECOND, 1)
    commands = [("HSETEX", "h", "EX", 1000, "FIELDS", 1, "f", 1), ("JSON.SET", "j", "$", 1), ("BF.ADD", "f", 1),
                ("RESTORE", "r", 0, with_trailer(b"\7" + module_value("ReJSON-RL", 3, "1")))]
    for node in cluster.nodes[:-1]:
        upgrade(context, cluster, node)
        cluster.settle()
        for level, command in itertools.product(("STRONG", "LOCAL"), commands):
            old_leader_refuses = command[0] == "RESTORE" and level == "STRONG" and node.role() != "master"
            reason = b"ReJSON-RL" if old_leader_refuses else b"upgraded to protocol version 3"
            wait_for(lambda: reason in node.call("CONSISTENCY", level, *command).raw,
                     "%s refuses at %s" % (node, level), DEADLINE_S)
    upgrade(context, cluster, cluster.nodes[-1])
    wait_for_version(cluster)
    assert [cluster.insist(cluster.nodes[0], *command).value for command in commands] == [1, b"OK", 1, b"OK"]


@needs_release(FOURTH)
def test_compacted_json_stays_away_from_released_nodes(context):
    source, cluster = context.cluster(3), released_cluster(context, FOURTH, 1)
    for node in cluster.nodes[:2]:
        upgrade(context, cluster, node)
    first = cluster.nodes[0]
    wait_for(lambda: first.ask("CAPSTAN", "TRANSFER", 0, first.name) and first.serves() and first.role() == "master",
             "an upgraded node leads", DEADLINE_S)
    wait_for_version(source)
    for each in (source, cluster):
        each.insist(each.nodes[0], "JSON.SET", "j", "$", '{"a":{"pad":"%s"}}' % ("x" * 9000))
        each.insist(each.nodes[0], "JSON.DEL", "j", "a.pad")
    wait_for(lambda: cluster.nodes[2].call(*local("JSON.GET", "j")).value == b'{"a":{}}', "the old node reads it")
    location = os.path.join(source.nodes[0].root, "backups")
    succeed(context, "backup", "--from", address(source.nodes[0]), "--to", location)
    outcome_of_restore = attempt(context, "restore", "--from", location, "--to", address(*cluster.nodes), "--replace")
    assert "protocol version 5" in str(outcome_of_restore)


@needs_release(THIRD)
def test_nested_json_writes_stay_readable_for_released_nodes(context):
    cluster = released_cluster(context, THIRD, 1)
    cluster.insist(cluster.nodes[0], "JSON.SET", "j", "$", '{"a":{"n":0,"pad":"%s"}}' % ("x" * 9000))
    for count, node in enumerate(cluster.nodes, 1):
        upgrade(context, cluster, node)
        cluster.settle()
        if node is cluster.nodes[-1]:
            wait_for_version(cluster)
        else:
            assert b"protocol version 4" in node.call("ACL", "SETUSER", "u", "+json.numpowby").raw
        assert node.call(*local("JSON.NUMINCRBY", "j", "a.n", 1)).value == b"%d" % count
        wait_for(lambda: all(each.call(*local("JSON.GET", "j", "a.n")).value == b"%d" % count
                             for each in cluster.nodes), "all nodes read the sum", DEADLINE_S)


@needs_release(SECOND)
def test_acl_rules_wait_until_every_node_can_parse_them(context):
    cluster = released_cluster(context, SECOND, 1)
    new, old, last = cluster.nodes
    upgrade(context, cluster, new)
    cluster.insist(new, "ACL", "SETUSER", "+u")
    targets = new.call("COMMAND", "LIST").plain() + [b"@" + name for name in new.call("ACL", "CAT").plain()]
    rules = [b"+" + target for target in targets] + [b"+select|1", b"+httl|k", b"-psync", b"(-@json)", b"(~a +get)"]
    refused = []
    for rule in rules + [b"consistency=local"]:
        ours, theirs = [node.call("ACL", "SETUSER", "+u", "reset", rule) for node in (new, old)]
        assert ours.is_error == theirs.is_error == (b"protocol version" in ours.raw), (rule, ours, theirs)
        refused += [rule] * ours.is_error
    assert {b"+hexpire", b"+capstan|split", b"+@bloom"} < set(refused) and "cannot adopt" not in old.log()
    for node in (old, last):
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    assert cluster.insist(new, "ACL", "SETUSER", "u", *refused).value == b"OK"


@needs_release(SECOND)
def test_transactions_across_shards_wait_for_the_last_node(context):
    cluster = released_cluster(context, SECOND, 3)
    spanning = (["RENAME", "b", "a"], ["EVAL", "return redis.call('incr', 'c')", 1, "b"], ["BLPOP", "b", "c", 0.01])
    for done, node in enumerate(cluster.nodes):
        for each in cluster.nodes:
            assert cluster.insist(each, "MSET", "b", done, "a", done).value == b"OK"
            for command in spanning:
                wait_for(lambda: b"CROSSSLOT" in each.call(*command).raw, "%s refuses %s" % (each, command), DEADLINE_S)
            assert cluster.insist(each, "MGET", "b", "c", "a").plain() == [b"%d" % done, None, b"%d" % done]
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    open_accounts(cluster.settle())
    with Bank(cluster.nodes, context.random.random()) as bank:
        bank.wait_for_progress()


@needs_release(SECOND)
def test_a_split_waits_for_the_last_node(context):
    cluster = released_cluster(context, SECOND, 2)
    write(cluster.nodes[0], "STRONG", creations("old:"))
    expected = describe(cluster.nodes[0], "STRONG")
    for done, node in enumerate(cluster.nodes):
        for upgraded, command in itertools.product(cluster.nodes[:done], (("SPLIT", 0), ("MERGE", 0, 1))):
            reply = upgraded.call("CAPSTAN", *command)
            assert reply.is_error and b"finish the upgrade" in reply.value, reply
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    split(cluster.nodes[0], 0, others=cluster.nodes)
    for node in cluster.nodes:
        wait_until_right(lambda: differences(describe(node, "LOCAL"), expected), "%s has all keys" % node)


@needs_release(THIRD)
def test_transactions_run_between_mixed_versions(context):
    cluster = released_cluster(context, THIRD, 3)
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


@needs_release(THIRD)
def test_runs_begin_when_the_last_node_is_upgraded(context):
    cluster = released_cluster(context, THIRD, 4)
    first, second, third = cluster.nodes
    for count, node in enumerate((first, second), 1):
        upgrade(context, cluster, node)
        cluster.place_leaders()
        with first.connect() as client:
            assert values(client, [("INCR", key) for key in keys(100)]) == [count] * 100
        assert counted(first, "runs") == 0
    run_without_errors(first, [lambda: upgrade(context, cluster, third)])


@needs_release(FOURTH)
def test_runs_commit_and_return_between_mixed_versions(context):
    """With two shards, one node leads none and forwards its runs. Each node in turn is the only upgraded one."""
    publish = ("EVAL", "return redis.call('publish', 'news', 'x')", 1)
    cluster = released_cluster(context, FOURTH, 2)
    rounds = itertools.count(1)

    def counts(node, name, last):
        before = counted(node, name)
        with node.connect() as client:
            replies = values(client, [("INCR", key) for key in keys(40)] + last)
        assert replies == [next(rounds)] * 40 + [0] * len(last)
        return counted(node, name) > before

    for upgraded in cluster.nodes:
        upgrade(context, cluster, upgraded)
        cluster.place_leaders()
        for node in cluster.nodes:
            wait_for(lambda: counts(node, "runs", []), "a run commits")
            for key in ("{a}", "{b}"):
                wait_for(lambda: counts(node, "returned_runs", [(*publish, key)]), "a run returns")
        upgraded.terminate()
        upgraded.program = released_server(FOURTH)
        upgraded.start()
        cluster.wait_until_serves()


@needs_release(FIFTH)
def test_remembered_replies_and_compacted_json_pass_between_versions(context):
    cluster = released_cluster(context, FIFTH, 3)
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


@needs_release(FIFTH)
def test_login_levels_and_the_cluster_scope_wait_for_the_last_node(context):
    cluster = released_cluster(context, FIFTH, 3)
    first, second, old = cluster.nodes
    for node in (first, second):
        node.directives["command-scope"] = "cluster"
        upgrade(context, cluster, node)
    cluster.place_leaders()
    assert b"protocol version 6" in first.call("ACL", "SETUSER", "views", "consistency=local").raw
    assert b"protocol version 6" in first.call("SCAN", 0, "SIBLINGS").raw and old.call("SCAN", 0, "SIBLINGS").is_error
    for rule in ("+capstan|forgetids", "(+sentinel|config)", "+sentinel|primary"):
        assert b"protocol version 6" in first.call("ACL", "SETUSER", "u", rule).raw
    with named_clients(cluster.nodes, "mixed") as clients:
        assert len(rows(do(first, "CLIENT LIST NAME mixed"))) == 1
        for client, key in itertools.product(clients, "abc"):
            count = client.call("INCR", key).value
            assert client is clients[2] or client.call(*local("GET", key)).value == b"%d" % count
    assert not first.call("CAPSTAN", "HEALTH", "ADVICE").is_error
    do(first, "CONFIG SET slowlog-max-len 71")
    wait_for_setting(cluster.nodes, "slowlog-max-len", "71")
    cluster.retry("n1", "CAPSTAN", "CONFIG", "SET", "command-scope", "cluster", "sloppy", "no")
    wait_for_setting([old.restart()], "sloppy", "no")
    upgrade(context, cluster, old)
    wait_for_version(cluster)
    set_level(cluster.nodes, "views", "local")
    assert settings(cluster.nodes, "command-scope") == ["cluster"] * 3
    with named_clients(cluster.nodes, "upgraded"):
        wait_for(lambda: len(rows(do(old, "CLIENT LIST NAME upgraded"))) == 3, "all clients are listed", DEADLINE_S)


def a_node_is_rolled_back_and_upgraded_again(release, context):
    cluster = released_cluster(context, release, 2)
    first, second, third = cluster.nodes
    upgrade(context, cluster, first)
    for stop in ("terminate", "kill"):
        upgrade(context, cluster, second, stop)
        for level in ("STRONG", "LOCAL"):
            write(second, level, creations("%s:%s:" % (stop, level)))
        assert not second.call("CAPSTAN", "COMPACT").is_error
        assert ("format 4" in inspect(second, "status").stdout) == (release == THIRD)
        getattr(second, stop)()
        second.program = released_server(release)
        cluster.wait_until_serves(second.start())
        wait_until_equal(cluster.nodes)
    for node in (second, third):
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    wait_until_equal(cluster.nodes)
    assert not any("outdated" in node.log() for node in cluster.nodes)
    assert not second.call("CAPSTAN", "COMPACT").is_error
    assert inspect(second, "status").stdout.count("format 6") == 2


def the_switch_waits_for_every_node_and_is_final(release, context):
    cluster = released_cluster(context, release, 1)
    first, second, third = cluster.nodes
    third.terminate()
    for node in (first, second):
        upgrade(context, cluster, node)
    for node in (first, second):
        expect_version_of(release, cluster, node)
    upgrade(context, cluster, third)
    wait_for_version(cluster)

    cluster.kill_all()
    for node in (first, second):
        assert protocol_version(node.start()) == NEWEST_VERSION
    cluster.insist(first, "SET", "after", "the upgrade")
    lose_disk(third)
    third.program = released_server(release)
    third.start()
    if PROTOCOL_VERSIONS[release] == NEWEST_VERSION:
        assert cluster.insist(third, "GET", "after").value == b"the upgrade"
    else:
        assert third.call(*strong(3000, "GET", "after")).is_error, "the released server was accepted as a peer"
    assert [protocol_version(node) for node in (first, second)] == [NEWEST_VERSION] * 2
    upgrade(context, cluster, third)
    wait_for_version(cluster)
    assert cluster.insist(third, "GET", "after").value == b"the upgrade"
