"""Waits for a problem to begin or end in CAPSTAN HEALTH, the log, capstan-admin status and the alerts."""

import re
import tempfile

import yaml

from testbed.clients.http_client import Api
from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for
from testbed.monitoring.prometheus_rules import promtool
from testbed.monitoring.surveys import survey
from testbed.paths import DEPLOY
from testbed.project.admin_tool import admin

QUIET = {"loglevel": "warning", "health-min-free-disk": 0, "health-max-lag": 1}


def problems(node, *scope):
    return {entry["problem"]: entry for entry in survey(node, "HEALTH", *scope)["entries"]}


def assert_alerts(metrics, selector, fire):
    """Lets Prometheus evaluate the shipped rules on a scrape that repeats for 20 minutes."""
    series = [{"series": '%s{job="capstan",instance="node",%s}' % (name, labels), "values": value + "+0x20"}
              for name, labels, value in re.findall(r"^(kvstore_(?:problem|peer_up)){(.*)} (\d+)$", metrics, re.M)]
    query = {"expr": 'max(ALERTS{alertstate="firing",severity=~"critical|warning",%s})' % selector, "eval_time": "20m",
             "exp_samples": [{"labels": "{}", "value": 1}] if fire else []}
    with tempfile.NamedTemporaryFile("w") as file:
        yaml.safe_dump({"rule_files": [str(DEPLOY / "prometheus/alerts.yml")],
                        "tests": [{"interval": "1m", "input_series": series, "promql_expr_test": [query]}]}, file)
        promtool("test", "rules", file.name)


def expect_problem(context, node, name, text):
    wait_for(lambda: text in problems(node, "LOCAL").get(name, {}).get("message", ""), "%s: %s" % (name, text),
             DEADLINE_S, 0.05)
    wait_for(lambda: "warning: problem %s: " % name in node.log(), name + " is logged", DEADLINE_S, 0.05)
    problem, status = problems(node)[name], admin(context, node, "status")
    assert problem["remedy"] in node.log() and problem["remedy"] in status.stdout and "healthy" not in status.stdout
    assert status.returncode == ("Problem: " in status.stdout) >= (problem["severity"] == "critical")
    assert name in info(node, "health")["health_" + problem["severity"]].split(",")
    if "http-port" in node.directives:
        assert name in Api(node).send("GET /ready").body["problems"]
    assert_alerts(node.call("CAPSTAN", "METRICS").value.decode(), 'problem="%s"' % name, True)
    return problem


def expect_end(node, *names):
    for name in names:
        wait_for(lambda: name not in problems(node) and "resolved %s: " % name in node.log(), name + " ends",
                 2 * DEADLINE_S, 0.05)
