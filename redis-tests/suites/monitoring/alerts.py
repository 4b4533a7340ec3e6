"""The metrics and alerts for backups, disk space, certificates and elections, and the alerts' links to the manual."""

import os
import pathlib
import re
import shutil
import tempfile
import time

import yaml

from testbed.backup.backup_commands import archive, back_up, restore
from testbed.backup.backup_tools import address, attempt, figure, succeed
from testbed.clients.checked_calls import configure
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.monitoring.health_problems import QUIET, expect_end, expect_problem, problems
from testbed.monitoring.prometheus_rules import promtool
from testbed.nodes.resharding import merge, split
from testbed.paths import DEPLOY, ROOT
from testbed.programs import skewed_clock
from testbed.project.manual_links import resolves

DAY_S = 86_400
DAILY = {**QUIET, "health-max-backup-age": 93_600}


def samples(node, name):
    """Labels → value."""
    text = node.call("CAPSTAN", "METRICS").value.decode()
    return {labels: float(value) for labels, value in re.findall(r"^kvstore_%s({.*})? (\S+)$" % name, text, re.M)}


@quick
def test_each_alert_leads_to_its_own_section_of_the_manual(context):
    (group,) = yaml.safe_load((DEPLOY / "prometheus/alerts.yml").read_text())["groups"]
    for rule in group["rules"]:
        problem = re.search(r'problem="([a-z-]+)"', rule["expr"])
        section = "problems.md#" + problem[1] if problem else "monitoring.md#" + rule["alert"].lower()
        runbook = rule["annotations"]["runbook"]
        assert runbook == "docs/reference/" + section and resolves(pathlib.Path(ROOT, "README.md"), runbook), rule


@quick
def test_a_missing_or_failed_backup(context):
    server = context.server(DAILY)
    place = os.path.join(server.root, "backups")
    assert problems(server) == {} and samples(server, "backup_age_seconds") == {}
    configure(server, "health-max-backup-age", 1)
    expect_problem(context, server, "backup-overdue", "no complete backup is known")
    back_up(context, context.server(), place + "-of-another")
    assert not attempt(context, "backup", "--from", address(server), "--to", place + "-of-another")["ok"]
    assert figure(server, "last_backup_time") == 0

    began = time.time()
    back_up(context, server, place)
    assert 0 <= samples(server, "backup_age_seconds")[""] <= time.time() - began
    configure(server, "health-max-backup-age", 93_600)
    expect_end(server, "backup-overdue")

    server.environment = skewed_clock(context, 2 * DAY_S * 1000)
    server.restart()
    expect_problem(context, server, "backup-overdue", "the last complete backup is from 2")
    assert 2 * DAY_S <= samples(server, "backup_age_seconds")[""] <= 2 * DAY_S + time.time() - began
    configure(server, "health-max-backup-age", 0)
    assert problems(server) == {}


def test_the_time_of_a_backup_belongs_to_its_cluster(context):
    server, other = context.server(DAILY), context.server(DAILY)
    place = os.path.join(server.root, "backups")
    server.call("SET", "k", "v")
    with archive(context, server, place) as archiver:
        taken = archiver.wait_for(lambda: figure(server, "last_backup_time"), "the archiver's backup counts")
    succeed(context, "archive", "--from", address(server), "--stop")
    new = split(server, 0, 1)
    assert figure(server, "last_backup_time") == taken and len(samples(server, "backup_age_seconds")) == 1
    merge(server, new, 0)
    server.call("FLUSHALL")
    assert restore(context, place, server, "--replace")["ok"] and restore(context, place, other)["ok"]
    assert figure(server.crash(), "last_backup_time") == taken and figure(other, "last_backup_time") == 0


def test_planned_restarts_are_no_unplanned_elections(context):
    def elections(*nodes):
        return sum(sum(samples(node, "raft_unplanned_elections_total").values()) for node in nodes)

    cluster = context.cluster(3, {**CALM, **DAILY, "election-timeout": 2000}, network="loopback")
    back_up(context, cluster["n1"], os.path.join(cluster["n1"].root, "backups"))
    taken = wait_for(lambda: figure(cluster["n1"], "last_backup_time"), "n1 knows the backup", DEADLINE_S)
    for stop, is_planned in (("terminate", True), ("kill", False)):
        leader = cluster.settle()
        others = cluster.others(leader)
        wait_for(lambda: all(problems(node) == {} for node in others), "the followers are current", DEADLINE_S, 0.05)
        before = elections(*others)
        getattr(leader, stop)()
        cluster.wait_for_leader(among=others)
        cluster.wait_until_serves(leader.start())
        cluster.settle()
        assert (elections(*cluster.nodes) == before) == is_planned
        assert [figure(node, "last_backup_time") for node in cluster.nodes] == [taken] * 3


def test_only_unplanned_elections_alert(context):
    def case(term, unplanned, fires):
        series = [{"series": 'kvstore_raft_%s{job="capstan",instance="%s",pod="%s",shard="0"}' % (name, node, node),
                   "values": values}
                  for node in "abc" for name, values in (("term", term), ("unplanned_elections_total", unplanned))]
        alert = {"exp_labels": {"job": "capstan", "shard": "0", "severity": "warning"},
                 "exp_annotations": {"summary": "Shard 0 had more than 5 unplanned elections in 10 minutes.",
                                     "runbook": "docs/reference/monitoring.md#capstanfrequentelections"}}
        return {"interval": "1m", "input_series": series, "alert_rule_test": [
            {"eval_time": "10m", "alertname": "CapstanFrequentElections", "exp_alerts": [alert] * fires}]}

    cases = [case("0+3x10", "4 4 4 _ 0 0 0 0 0 0 0", False), case("0+1x10", "0 0 1 1 1 1 1 1 1 1 1", False),
             case("0+1x10", "0 0 1 1 1 1 2 2 2 2 2", True)]
    with tempfile.NamedTemporaryFile("w") as file:
        yaml.safe_dump({"rule_files": [str(DEPLOY / "prometheus/alerts.yml")], "tests": cases}, file)
        promtool("test", "rules", file.name)


def test_free_disk_space_and_time_left_on_certificates(context):
    def days_left():
        found = samples(server, "certificate_expiry_seconds")
        return {re.fullmatch(r'{subject="(.*)",serial="[0-9A-F]+"}', labels)[1]: round(left / DAY_S)
                for labels, left in found.items()}

    context.require_capstan()
    authority = context.authority('the "é" issuer')  # valid for 30 days
    authority.issue("brief", days=3)
    server = context.server({**authority.files("brief"), "tls-port": free_port()})
    (issuer,) = days_left().keys() - {"/CN=brief"}
    assert days_left() == {"/CN=brief": 3, issuer: 30} and issuer.startswith(r'/CN=the \"\\xC3')
    promtool("check", "metrics", input=server.call("CAPSTAN", "METRICS").value.decode())
    certificate, key = authority.issue("lasting", days=100)
    configure(server, "tls-cert-file", certificate, "tls-key-file", key)
    assert days_left() == {"/CN=lasting": 100, issuer: 30}

    def matches_df():
        disk = shutil.disk_usage(server.directory)
        free, size = (samples(server, "disk_%s_bytes" % name)[""] for name in ("free", "size"))
        return max(abs(free - disk.free), abs(size - disk.used - disk.free)) < 1 << 20

    wait_for(matches_df, "the metrics match df", DEADLINE_S)
