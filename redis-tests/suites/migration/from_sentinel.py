"""import --sentinel, against real sentinels: the fence, failovers of the source, and --move-clients."""

import pathlib
import re
import time

from testbed.clients.client_ports import fields
from testbed.cluster import CALM
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.export_tools import exporting
from testbed.migration.import_tools import DEADLINE_S, address, run_import
from testbed.migration.sentinel_source import (NAME, PASSWORD, SENTINEL_PASSWORD, Applications, SentinelSource, ask,
                                               ask_sentinel)
from testbed.network.proxies import Loopback
from testbed.paths import ROOT

MOVE = ["--fence", "--move-clients"]


def setup(context):
    context.require_capstan()


def options_of_the_guide():
    return re.search("--sentinel mymaster --follow (.*)", pathlib.Path(ROOT, "docs/guide/migration.md").read_text())[1]


def fail_over_under_old_sentinels(context, cluster, leader, source, applications):
    def names_the_leader():
        found = [node for node in cluster.up() if ask(node, "ROLE")[0] == b"master"]
        return len(found) == 1 and source.named_ports() == {found[0].port}

    with cluster.others(leader)[0].connect() as bystander:
        bystander.call("AUTH", PASSWORD)
        assert ask_sentinel(source.sentinels[0], "FAILOVER", NAME) == b"OK"
        wait_for(lambda: any(b"client|kill" in row for node in cluster.nodes for row in ask(node, "ACL", "LOG")),
                 "the reconfiguration is refused", DEADLINE_S)
        start = time.monotonic()
        leader.kill()
        wait_for(names_the_leader, "the sentinels name the new leader", DEADLINE_S)
        applications.wait_for_writes()
        context.note("pause at a failover under the old sentinels: " + applications.longest_pauses(start))
        leader.start()
        wait_for(lambda: source.named_ports() == {leader.port}, "the preferred leader is back", DEADLINE_S)
        applications.wait_for_writes()
        assert bystander.call("PING").value == b"PONG"


def move_and_fail_over(context, is_fast):
    source = SentinelSource(context, is_fast=is_fast)
    cluster = context.cluster(directives={**CALM, "command-scope": "cluster"}, network=Loopback.kind)
    leader = cluster.wait_for_leader()
    entry = cluster.others(leader)[0]
    wait_for(lambda: not entry.call("ACL", "SETUSER", "default", ">" + PASSWORD).is_error, "a password", DEADLINE_S)
    login = ["--pass", PASSWORD]
    with Applications(source) as applications, source.sentinels[2].connect() as events:
        events.call("AUTH", SENTINEL_PASSWORD)
        events.call("SUBSCRIBE", "+switch-master")
        applications.wait_for_writes()
        importer = source.follow(entry, *options_of_the_guide().split(), *login)
        applications.wait_for_writes()
        start = time.monotonic()
        assert run_import(context, leader, "--cut-over", *login)["moved"] and importer.report()["moved"]
        applications.wait_for_writes()
        applications.assert_nothing_lost(entry)
        context.note("pause at the cut-over from Sentinel: " + applications.longest_pauses(start))
        assert events.read().plain()[2].split()[-1] == b"%d" % leader.port
        assert all(source.fenced()) and ask(source.master, "ROLE")[0] == b"master"
        fail_over_under_old_sentinels(context, cluster, leader, source, applications)
    applications.assert_nothing_lost(entry)
    for sentinel in source.sentinels:
        assert [fields(row)["name"] for row in ask_sentinel(sentinel, "MASTERS")] == [NAME.encode()]
        assert len(ask_sentinel(sentinel, "SENTINELS", NAME)) == len(ask_sentinel(sentinel, "REPLICAS", NAME)) == 2


@quick
def test_applications_move_and_follow_failovers(context):
    move_and_fail_over(context, is_fast=True)


def test_applications_move_with_sentinels_default_timers(context):
    context.require_deep()
    move_and_fail_over(context, is_fast=False)


def test_only_a_hello_that_names_another_node_is_answered(context):
    cluster = context.cluster(directives=CALM, network=Loopback.kind)
    leader = cluster.wait_for_leader()
    follower, channel = cluster.others(leader)[0], "__sentinel__:hello"

    def hello(port, epoch=7):
        return f"10.0.0.7,26379,id,{epoch},shop,{leader.host},{port},{epoch}".encode()

    for node in leader, follower:
        with node.connect() as sentinel:
            sentinel.call("SUBSCRIBE", channel)
            sent = [b"a,b", hello(1), hello(leader.port), hello(follower.port, "x"), hello(follower.port, 2**63 - 1),
                    hello(follower.port)]
            for message in sent:
                node.call("PUBLISH", channel, message)
            assert [sentinel.read().plain()[2] for _ in range(len(sent) + 1)] == [*sent, hello(leader.port, 8)]


def test_a_promoted_replica_is_fenced_too(context):
    source, target = SentinelSource(context), context.server()
    ask(source.master, "SET", "k", 1)
    importer = source.follow(target, "--fence")
    assert importer.cut_over()["fenced"] and all(address(server) in importer.log() for server in source.servers)
    promoted = source.fail_over()
    assert ask(promoted, "SET", "late", 1).startswith(b"NOREPLICAS") and target.call("GET", "k").value == b"1"
    assert "no unfinished import" in run_import(context, target, *source.options(), "--abort")["error"]
    assert all(source.fenced())


def go_back(context, master_loses_its_fence):
    context.require_deep()
    source, target = SentinelSource(context), context.server()
    assert source.follow(target, "--fence", "--fallback").cut_over()["fallback"] and all(source.fenced())
    if master_loses_its_fence:
        ask(source.master, "CONFIG", "SET", "min-replicas-to-write", 0)
    with exporting(context, target, source.master, "--to-pass", PASSWORD) as exporter:
        exporter.cut_over()
    assert not any(source.fenced())


def test_the_way_back_lifts_the_replicas_fences(context):
    go_back(context, master_loses_its_fence=False)


def test_the_way_back_lifts_them_also_without_a_fence_on_the_master(context):
    go_back(context, master_loses_its_fence=True)


def test_a_failover_of_the_source_ends_the_import(context):
    source, target = SentinelSource(context), context.server()
    ask(source.master, "SET", "k", 1)
    importer = source.follow(target, "--fence")
    promoted = source.fail_over()
    assert ask(promoted, "SET", "late", 1) == b"OK"
    assert "Sentinel has failed" in importer.report()["error"] and not any(source.fenced())
    assert target.call("SET", "early", 1).value.startswith(b"READONLY")
    wait_for(lambda: run_import(context, target, *source.options(), "--replace")["ok"], "a new import", DEADLINE_S)
    assert target.call("GET", "late").value == b"1"


def test_a_refused_cut_over_can_be_repeated(context):
    source, target = SentinelSource(context), context.server()
    importer = source.follow(target, *MOVE)
    source.sentinels[2].kill()
    assert "every sentinel must" in run_import(context, target, "--cut-over")["error"]
    assert not any(source.fenced()) and ask(source.master, "SET", "k", 1) == b"OK"
    source.start(source.sentinels[2])
    assert importer.cut_over()["moved"] and target.call("GET", "k").value == b"1"
    assert "already name a Capstan" in run_import(
        context, target, *[word.replace(PASSWORD, "") for word in source.options()], "--replace", "--force")["error"]


def test_a_failover_that_is_under_way_prevents_the_cut_over(context):
    source, target = SentinelSource(context), context.server()
    importer = source.follow(target, "--fence")
    ask_sentinel(source.sentinels[1], "SET", NAME, "rename-command", "SLAVEOF", "UNKNOWN")
    assert ask_sentinel(source.sentinels[1], "FAILOVER", NAME) == b"OK"
    assert "is failing" in run_import(context, target, "--cut-over")["error"] and not importer.report()["ok"]
    assert not any(source.fenced()) and target.call("SET", "early", 1).value.startswith(b"READONLY")


def test_a_promotion_that_no_sentinel_reports_prevents_the_cut_over(context):
    source, target = SentinelSource(context), context.server()
    source.follow(target, "--fence")
    ask(source.replicas[1], "ACL", "SETUSER", "default", "-slaveof")  # the sentinels cannot undo the promotion
    assert ask(source.replicas[1], "REPLICAOF", "NO", "ONE") == b"OK"
    assert "has been promoted" in run_import(context, target, "--cut-over")["error"] and not any(source.fenced())


def test_tls(context):
    context.require_deep()
    authority = context.authority("ours")
    source, target = SentinelSource(context, authority), context.server()
    ask(source.master, "SET", "k", 1)

    assert "tls-replication" in run_import(context, target, *source.options(), "--follow", *MOVE, timeout=2)["error"]
    assert len(ask_sentinel(source.sentinels[1], "MASTERS")) == 1
    assert target.call("ACL", "USERS").plain() == [b"default"]
    assert run_import(context, target, *source.options())["imported"] == 1

    secure = authority.secure(context.server(start=False)).start()
    assert source.follow(secure, *MOVE, *authority.flags()).cut_over()["moved"]
    assert source.named_ports() == {secure.port}


def test_wrong_arguments(context):
    source, target = SentinelSource(context), context.server()

    def error(old, new):
        return run_import(context, target, *[new if word == old else word for word in source.options()])["error"]

    assert f"no master named other; it monitors {NAME}" in error(NAME, "other")
    assert "REDIS_SENTINEL_AUTH" in error(SENTINEL_PASSWORD, "wrong")
    assert address(source.master) in error(PASSWORD, "wrong")
    assert "is not a sentinel" in run_import(context, target, "--from", address(target), "--sentinel", NAME)["error"]
    direct = ["--from", address(source.sentinels[0]), "--from-pass", SENTINEL_PASSWORD]
    assert "add --sentinel" in run_import(context, target, *direct)["error"]


def test_obstacles_are_found_before_the_copy(context):
    source, target = SentinelSource(context), context.server()
    ask(source.master, "SET", "k", 1)

    def error(*options):
        return run_import(context, target, *source.options(), "--follow", *options)["error"]

    options = ["--from", address(source.master), "--from-pass", PASSWORD, "--follow", "--fence"]
    assert "add --sentinel" in run_import(context, target, *options)["error"]
    ask(source.master, "ACL", "SETUSER", "app", "on", ">one", "+ping")
    with source.master.connect() as application:
        application.call("AUTH", "app", "one")
        assert "log in as app" in error(*MOVE)
        target.call("ACL", "SETUSER", "app", "on", ">another", "+ping")
        assert "log in as app" in error(*MOVE)
    source.sentinels[2].kill()
    assert "every sentinel must" in error(*MOVE)
    source.replicas[0].kill()
    assert f"the replica {address(source.replicas[0])} does not answer" in error("--fence")
    source.sentinels[1].kill()
    assert "only 1 of 3 sentinels" in error()
    assert target.call("DBSIZE").value == 0 and ask(source.master, "SET", "k", 2) == b"OK"
