"""Each problem is provoked, and must show in CAPSTAN HEALTH, capstan-admin status, /ready, the log and an alert."""

import contextlib
import os
import pathlib
import re
import tempfile

from testbed.backup.backup_commands import archive, back_up, restore
from testbed.backup.backup_tools import Tool, address, succeed, wait_archived
from testbed.backup.link_relay import Relay, after
from testbed.backup.recovery_points import fill
from testbed.backup.standby_links import catch_up, link
from testbed.clients.checked_calls import configure
from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.cluster import CALM, DEADLINE_S, error_word, local
from testbed.harness import Skip, free_port, wait_for
from testbed.machines.memory_limit import MemoryLimit
from testbed.marks import quick
from testbed.migration.interrupted_imports import interrupt_loading, target_with_data
from testbed.monitoring.health_problems import QUIET, assert_alerts, expect_end, expect_problem, problems
from testbed.monitoring.surveys import survey
from testbed.nodes.hints import homes_and_fallbacks
from testbed.nodes.links import cut_link
from testbed.nodes.repairs import diverge, filled_cluster, repair
from testbed.paths import ROOT
from testbed.programs import skewed_clock
from testbed.project.admin_tool import admin, report, until_ok
from testbed.released_data import directives
from testbed.releases.protocol_versions import wait_for_version
from testbed.releases.saved_directories import unpack
from testbed.storage.data_files import data_file, flip, incompressible, maintain
from testbed.storage.small_disks import SMALL, fill as fill_disk, free, small_disks


@quick
def test_every_problem_is_documented_and_tested(context):
    server, api = http_server(context, QUIET)
    metrics = server.call("CAPSTAN", "METRICS").value.decode()
    found = dict(re.findall(r'problem="(.*)",severity="(.*)"', metrics))
    sections = pathlib.Path(ROOT, "docs/reference/problems.md").read_text().split("\n## ")
    assert found == {name: severity for section in sections for severity in re.findall(r"severity `(\w+)`", section)
                     for name in re.findall(r"^### (.*)", section, re.M)}
    suites = "".join(path.read_text() for path in pathlib.Path(__file__).parents[1].glob("*/*.py"))
    assert set(re.findall(r'expect_problem\(context, \w+, "([a-z-]+)"', suites)) == set(found)
    assert survey(server, "HEALTH") == {"entries": [], "missing": []}
    assert api.expect(200, "GET /ready?strict=true") == {"status": "ready"}
    assert_alerts(metrics, 'problem!=""', False)
    api.expect(400, "GET /ready?strict=maybe")
    assert server.call("CAPSTAN", "HEALTH", "EVERYWHERE").is_error


def test_losing_both_peers(context):
    cluster = http_cluster(context, 3, {**QUIET, "shards": 10, "io-threads": 2, "backlog-limit": "1mb"})
    node, second, third = cluster.nodes
    assert until_ok(context, node, "status", "--strict")["problems"] == []
    third.kill()
    assert expect_problem(context, node, "node-down", "node n3 has failed")["nodes"] == ["n1", "n2"]
    assert survey(node, "HEALTH")["missing"] == ["n3"]
    Api(node).eventually(200, "GET /ready")
    second.kill()
    node.call(*local("SET", "k", "v"))
    expect_problem(context, node, "no-leader", "shards 0, 1, 2, 3, 4, 5, 6, 7 and 2 more have no leader")
    assert Api(node).expect(503, "GET /ready")["code"] == "CLUSTERDOWN"
    expect_problem(context, node, "writes-unsettled", "node n1 has weak writes in shard 4 ")
    wait_for(lambda: error_word(node.call(*local("SET", "k", "x" * 50_000))) == "OVERLOADED", "the backlog is full")
    expect_problem(context, node, "overloaded", "OVERLOADED")
    cluster.start()
    expect_end(node, "node-down", "no-leader", "writes-unsettled", "overloaded")
    assert node.log().count("problem node-down: node n3") == node.log().count("resolved node-down: node n3")


def test_a_node_with_another_secret(context):
    cluster = context.cluster(3, QUIET)
    dialing, odd, accepting = cluster.nodes
    odd.directives["cluster"] = "secret another"
    odd.restart()
    for node in cluster.nodes:
        expect_problem(context, node, "link-refused", "secret")
    assert next(iter(problems(dialing).values()))["message"].startswith("node n2 answers")
    odd.kill()
    expect_end(accepting, "link-refused")


def test_a_node_with_a_foreign_certificate(context):
    cluster = context.cluster(3, {**QUIET, **context.authority("ours").directives("node")})
    node, odd, _ = cluster.nodes
    odd.directives.update(context.authority("theirs").directives("node"))
    odd.restart()
    expect_problem(context, node, "link-refused", "certificate")


def test_a_frozen_node_is_not_healthy(context):
    cluster = context.cluster(3, {**CALM, **QUIET, "stall-timeout": 600000})
    wait_for_version(cluster)
    node, frozen = cluster.others(cluster.settle())
    frozen.pause()
    assert frozen.name in problems(node)["node-down"]["message"]


def test_a_killed_restore(context):
    source, (target, api) = context.server(), http_server(context, {**QUIET, "shards": 2})
    fill(source, "saved", 1000, 1000)
    with tempfile.TemporaryDirectory() as place:
        back_up(context, source, place)
        with Relay(target, after(3, b"APPLY")) as relay:
            with Tool(context, "restore", "--from", place, "--to", address(relay), as_json=False) as tool:
                tool.wait_for(relay.stopped.is_set, "the restore has begun")
                assert "answers LOADING" in tool.log()
        target.crash()
        assert error_word(target.call("DBSIZE")) == "LOADING"
        expect_problem(context, target, "restore-incomplete", "incomplete")
        assert api.expect(503, "GET /ready?strict=true")["code"] == "LOADING"
        api.expect(200, "GET /ready")
        assert api.expect(503, "GET /ready?consistency=local&strict=true")["code"] == "LOADING"
        api.expect(200, "GET /ready?consistency=local")
        assert [entry["kind"] for entry in survey(target, "ACTIVITY")["entries"]] == ["restore"]
        assert restore(context, place, target)["ok"]
    expect_end(target, "restore-incomplete")


def test_a_killed_import(context):
    server = target_with_data(context)
    interrupt_loading(context, server, "--replace")
    expect_problem(context, server, "import-unfinished", "its snapshot")
    server.call("FLUSHALL")
    expect_end(server, "import-unfinished")


def test_a_stopped_archiver_and_standby_link(context):
    context.require_capstan()
    source, standby = context.server({**QUIET, "shards": 2}), context.server(QUIET)
    standby.call("CAPSTAN", "DEMOTE")
    assert "refuses writes" in problems(standby)["standby-lagging"]["message"]
    with tempfile.TemporaryDirectory() as place:
        with archive(context, source, place) as archiver, link(context, [source], [standby]) as tool:
            wait_archived(context, archiver, place)
            catch_up(tool, source, standby)
        expect_problem(context, source, "archive-lagging", "s behind")
        expect_problem(context, standby, "standby-lagging", "s behind")
        lags = [(entry["kind"], entry["age-ms"]) for entry in survey(source, "ACTIVITY")["entries"]]
        assert sorted(kind for kind, _ in lags) == ["archive", "standby"] and dict(lags)["archive"] > 1000
        succeed(context, "archive", "--stop", "--from", address(source))
    standby.call("CAPSTAN", "PROMOTE")
    expect_end(source, "archive-lagging")
    expect_end(standby, "standby-lagging")


def test_damage(context):
    server, api = http_server(context, QUIET)
    server.call("SET", "k", incompressible(100))
    server.terminate()
    flip(data_file(server), incompressible(100))
    maintain(server.start(), "SCRUB")
    expect_problem(context, server, "data-damaged", "shard 0")
    assert api.expect(503, "GET /ready?strict=true")["code"] == "CORRUPT"
    maintain(server, "SCRUB", "ACCEPT-LOSS")
    expect_end(server, "data-damaged")


def test_a_deleted_data_file(context):
    context.require_capstan()
    server = context.server(QUIET)
    server.call("SET", "k", "v")
    data_file(server).unlink()
    expect_problem(context, server, "data-files-missing", "deleted")
    assert succeed(context, "-p", server.port, "export", os.path.join(server.root, "rescued.rdb"))["keys"] == 1


def test_replicas_that_differ_without_a_majority(context):
    _, leader, (damaged, absent) = filled_cluster(context)
    absent.kill()
    diverge(damaged, "k1")
    repair(leader)
    configure(leader, "min-replicas-to-write", 2)
    expect_problem(context, leader, "replicas-diverged", "shard 0")
    expect_problem(context, leader, "too-few-replicas", "shard 0")
    configure(leader, "min-replicas-to-write", 1)
    repair(leader, "FORCE")
    expect_end(leader, "replicas-diverged", "too-few-replicas")


def test_a_follower_whose_disk_fills(context):
    cluster = context.cluster(3, {**SMALL, **CALM, **QUIET}, start=False)
    node = cluster["n3"]
    node.directives.update({"http-port": free_port(), "health-min-free-disk": 10})
    with small_disks(node):
        leader = cluster.start().settle()
        wait_for_version(cluster)
        fill_disk(node)
        expect_problem(context, node, "disk-low", "node n3 has 0 % of its disk free")
        assert problems(leader)["disk-low"]["nodes"] == ["n3"] and "disk-low" not in problems(leader, "LOCAL")
        for number in range(40):
            cluster.insist(leader, "SET", number, incompressible(200_000))
        assert "empty its directory" in expect_problem(context, node, "disk-full", "n3")["remedy"]
        assert not any("delete keys" in problem["remedy"] for problem in problems(leader).values())
        expect_problem(context, node, "replica-catching-up", "shard 0")
        assert Api(node).expect(503, "GET /ready")["code"] == "STALE"
        Api(node).eventually(200, "GET /ready?consistency=local")
        assert "n3 has a full disk" in report(context, leader, "safe-to-stop", "--wait", "1")["error"]
        free(node)
        expect_end(node, "disk-low", "disk-full", "replica-catching-up")


def test_limits_of_one_node(context):
    context.require_capstan()
    server = context.server({**QUIET, "maxclients": 100, "maxmemory": "100kb", "maxmemory-policy": "volatile-lru"})
    wait_for(lambda: error_word(server.call("APPEND", "k", "x" * 50_000)) == "OOM", "the memory is full")
    server.call("CLIENT", "PAUSE", 600_000, "WRITE")
    with contextlib.ExitStack() as stack:
        for _ in range(92):
            stack.enter_context(server.connect())
        expect_problem(context, server, "connections-near-limit", "of 100 connections")
    expect_problem(context, server, "maxmemory-reached", "shard 0")
    expect_problem(context, server, "clients-paused", "CLIENT PAUSE")
    server.call("CLIENT", "UNPAUSE")
    server.call("DEL", "k")
    expect_end(server, "connections-near-limit", "maxmemory-reached", "clients-paused")


def test_memory_near_the_limit_of_the_control_group(context):
    """The server reads its limit at the start, so the test can lift it before the kernel would kill the server."""
    context.require_capstan()
    with contextlib.closing(MemoryLimit(128 << 20)) as limit:
        if not limit.group:
            raise Skip("needs a control group")
        with context.server({**QUIET, "maxmemory-clients": 0}, wrap=limit.wrap) as server:
            for name in {"memory.max", "memory.limit_in_bytes"} & set(os.listdir(limit.group)):
                pathlib.Path(limit.group, name).write_text(str(2 << 30))
            with contextlib.ExitStack() as clients:
                for _ in range(16):  # one transaction of the whole size would be refused
                    clients.enter_context(server.connect()).pipeline([["MULTI"], ["SET", "k", "x" * (8 << 20)]])
                expect_problem(context, server, "memory-low", "of 128 MiB")
            expect_end(server, "memory-low")


def test_a_limit_that_awaits_confirmation(context):
    context.require_capstan()
    server = context.server({**directives(2), "min-replicas-to-write": 1}, start=False)
    unpack("35fb935", "one_node_killed", [server])
    server.start()
    expect_problem(context, server, "limit-not-enforced", "min-replicas-to-write")
    configure(server, "min-replicas-to-write", 0)
    expect_end(server, "limit-not-enforced")


def test_certificates(context):
    context.require_capstan()
    authority = context.authority("issuer")  # valid for 30 days
    authority.issue("brief", days=1)
    lasting = authority.issue("lasting", days=100)
    settings = {**QUIET, **authority.files("brief"), "tls-port": free_port()}
    server = context.server(settings)
    late = context.server({**settings, "tls-port": free_port()}, environment=skewed_clock(context, 2 * 86_400_000))
    expect_problem(context, server, "certificate-expiring", "CN=brief, which expires")
    expect_problem(context, late, "certificate-expired", "CN=brief, which expired")
    assert report(context, server, "status")["ok"] and not report(context, server, "status", "--strict")["ok"]
    late.call("ACL", "SETUSER", "old", "on", "nopass", "+capstan|nodes", "+capstan|shards", "+capstan|moves", "+info")
    assert "certificate-expired" in report(context, late, "--user", "old", "status")["problems"][0]
    configure(server, "tls-cert-file", lasting[0], "tls-key-file", lasting[1])
    expect_end(server, "certificate-expiring")
    configure(server, "health-min-certificate-days", 40)
    assert "CN=issuer" in problems(server)["certificate-expiring"]["message"]


def test_impossible_quorums_of_logins_and_rules(context):
    cluster = context.cluster(3, QUIET)
    wait_for_version(cluster)
    for node, most in ((cluster.nodes[0], 3), (context.server(QUIET), 1)):
        for text, *command, value in (("login app", "ACL", "SETUSER", "app", "on", "consistency=eventual,w=%d"),
                                      ("consistency rule", "CONFIG", "SET", "consistency", "k* eventual r=%d"),
                                      ("default level", "CONFIG", "SET", "consistency", "strong w=%d")):
            assert not node.call(*command, value % (most + 1)).is_error
            assert text in problems(node, "LOCAL")["quorum-impossible"]["message"]
            assert not node.call(*command, value % most).is_error
            assert "quorum-impossible" not in problems(node, "LOCAL")
        assert node.call("CONSISTENCY", "EVENTUAL", "R", most + 1, "GET", "k").is_error
        assert node.call("CONSISTENCY", "STRONG", "W", most + 1, "SET", "k", 1).is_error


def test_scripts_that_pile_up(context):
    context.require_capstan()
    server = context.server(QUIET)
    with server.connect() as client:
        client.pipeline([["EVAL", f"return {number}", 0] for number in range(10_001)])
    expect_problem(context, server, "many-scripts", "scripts are stored")
    server.call("SCRIPT", "FLUSH")
    expect_end(server, "many-scripts")


def test_nodes_that_disagree(context):
    cluster = context.cluster(3, QUIET, start=False)
    node, other, ahead = cluster.nodes
    ahead.environment = skewed_clock(context, 60_000)
    wait_for_version(cluster.start())
    configure(other, "resolve", "cart:* union", "eventual-write-quorum", 4)
    expect_problem(context, other, "quorum-impossible", "node n2")
    expect_problem(context, node, "clock-skew", "the clock of node n3 is")
    expect_problem(context, node, "resolve-rules-differ", "those of n2")
    configure(other, "resolve", "", "eventual-write-quorum", 2)
    cut_link(cluster, node, other)
    expect_problem(context, node, "link-relayed", "nodes n1 and n2 reach each other only through n3")
    assert "without n3" in report(context, ahead, "safe-to-stop", "--majority", "--wait", "3")["error"]
    cluster.heal()
    ahead.environment = {}
    ahead.restart()
    expect_end(node, "clock-skew", "resolve-rules-differ", "link-relayed")
    expect_end(other, "quorum-impossible")


def test_hints_and_a_split_wait_for_a_node(context):
    cluster, (home, _, lost), fallbacks = homes_and_fallbacks(context, QUIET)
    wait_for_version(cluster)
    lost.kill()
    cluster.insist(home, "CONSISTENCY", "EVENTUAL", "W", 3, "SET", "k", "v")
    holder = next(node for node in fallbacks if node.call("CAPSTAN", "HINTS").value)
    cluster.insist(home, "CAPSTAN", "SPLIT", 0)
    expect_problem(context, holder, "hints-undelivered", "shard 0")
    expect_problem(context, holder, "move-blocked", "waits for node " + lost.name)
    assert {"hints", "replication"} <= {entry["kind"] for entry in survey(home, "ACTIVITY")["entries"]}
    lost.start()
    expect_end(holder, "hints-undelivered", "move-blocked")


def test_leave_says_that_no_further_node_may_fail(context):
    cluster = context.cluster(3, {**CALM, **QUIET})
    wait_for_version(cluster)
    node = cluster.nodes[0]
    cluster["n3"].kill()
    wait_for(lambda: "node-down" in problems(node, "LOCAL"), "n3 has failed", DEADLINE_S)
    assert "Warning: shard 0 has fewer than three voters" in admin(context, node, "leave", "n3", "--force").stdout
    expect_problem(context, node, "no-fault-tolerance", "shard 0")
    assert "no majority" in report(context, node, "safe-to-stop", "--majority")["error"]
