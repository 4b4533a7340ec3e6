"""Metrics, dashboards and alerts, with a real Prometheus."""

import contextlib
import json
import os
import pathlib
import re
import tempfile
from urllib.parse import quote

import yaml

from testbed.backup.backup_tools import address, succeed
from testbed.clients.http_client import Api, http_cluster, http_server
from testbed.cluster import DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.monitoring.prometheus_rules import promtool
from testbed.monitoring.services import fetch_data, running
from testbed.nodes.conflicts import make_siblings
from testbed.nodes.repairs import stale_replica
from testbed.paths import DEPLOY, ROOT

LEVELS = ("strong", "eventual", "local")
VARIABLES = {"$instance": ".*", "$__rate_interval": "10m", "$__range": "10m"}


@contextlib.contextmanager
def prometheus(nodes):
    """Runs the shipped configuration against these nodes. Yields a function that waits until a query has a value."""
    config = yaml.safe_load((DEPLOY / "prometheus/prometheus.yml").read_text())
    config["global"] = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    config["rule_files"] = [str(DEPLOY / "prometheus" / name) for name in config["rule_files"]]
    config["scrape_configs"][0]["static_configs"] = [{"targets": [Api(node).url.split("//")[1] for node in nodes]}]
    port = free_port()

    def has_value(query):
        data = fetch_data(port, "/api/v1/query?query=" + quote(query))
        return data and any(series["value"][1] != "NaN" for series in data["result"])

    with tempfile.TemporaryDirectory() as directory:
        path = pathlib.Path(directory, "prometheus.yml")
        path.write_text(yaml.safe_dump(config))
        with running("prometheus", "--config.file=%s" % path, "--storage.tsdb.path=" + os.path.join(directory, "data"),
                     "--web.listen-address=127.0.0.1:%d" % port, "--log.level=warn"):
            yield lambda query: wait_for(lambda: has_value(query), query + " returns data", 3 * DEADLINE_S, 0.2)


def dashboard_queries():
    for name in ("kvstore-consistency", "kvstore-performance", "kvstore-cap"):
        dashboard = json.loads((DEPLOY / "grafana/dashboards" / (name + ".json")).read_text())
        assert dashboard["uid"] == name
        for panel in dashboard["panels"]:
            for target in panel["targets"]:
                yield re.sub(r"\$\w+", lambda variable: VARIABLES[variable[0]], target["expr"])


def provoke(nodes, name, event):
    """Repeats the event until the metric has risen."""
    def total():
        return sum(Api(node).metric(name) for node in nodes)

    def has_risen():
        event()
        return total() > before

    before = total()
    wait_for(has_risen, name + " rises", DEADLINE_S, 0.1)


def provoke_repairs(cluster, homes):
    def read_at_stale_replica():
        with stale_replica(cluster, homes, "k"):
            api.send("GET /kv/k?consistency=eventual&r=all")

    node, api = homes[0], Api(homes[0])
    provoke(homes, "quorum_writes_total", lambda: api.eventually(200, "PUT /kv/k?consistency=eventual&w=all", "v"))
    provoke(homes, "quorum_reads_total", lambda: api.send("GET /kv/k?consistency=eventual"))
    make_siblings(api, "contested")
    provoke(homes, "sibling_reads_total", lambda: api.send("GET /kv/contested?consistency=local"))
    assert sum(Api(home).metric("consistency_violations_total") for home in homes) == 0
    provoke(homes, "read_repair_total", read_at_stale_replica)
    for name in ("consistency_violations_total", "repair_keys_total", "repair_comparisons_total",
                 "state_transfers_total"):
        provoke(homes, name, lambda: (node.call("DEBUG", "DIVERGE", "k"), node.call("CAPSTAN", "REPAIR")))


def provoke_failures(cluster, homes):
    api, survivors = Api(homes[0]), cluster.others(homes[2])
    provoke(survivors, "gossip_suspicions_total", homes[2].kill)
    for name in ("quorum_failures_total", "operations_unavailable_total"):
        provoke(survivors, name, lambda: api.send("PUT /kv/k?consistency=eventual&w=all&timeout=100", "v"))
    provoke(survivors, "hints", lambda: api.send("PUT /kv/k?consistency=eventual&w=3&timeout=1s", "v"))
    for name in ("replication_lag_entries", "raft_commit_index", "gossip_messages_sent_total"):
        provoke(survivors, name, lambda: api.send("PUT /kv/k?timeout=1s", "v"))


@quick
def test_prometheus_scrapes_a_cluster(context):
    cluster = http_cluster(context, 4, {"enable-debug-command": "yes", "anti-entropy-interval": 0}, network="proxies")
    homes = [cluster[one["node"]] for one in Api(cluster.nodes[0]).expect(200, "GET /replicas/k")["replicas"]]
    succeed(context, "backup", "--from", address(homes[0]), "--to", os.path.join(homes[0].root, "backups"))
    with_tls, _ = http_server(context, {**context.authority("issuer").files("node"), "tls-port": free_port()})
    with prometheus([*cluster.nodes, with_tls]) as wait_for_data:
        wait_for_data("sum(up) == 5")
        outsider = cluster.others(*homes)
        for level in LEVELS:
            provoke(outsider, "forwarded_commands_total", lambda: outsider[0].call("CONSISTENCY", level, "GET", "k"))
        provoke_repairs(cluster, homes)
        provoke_failures(cluster, homes)
        for alert in ("NodeDown", "PeerUnreachable", "QuorumFailures", "ReplicasDiverged"):
            wait_for_data('ALERTS{alertname="Capstan%s"}' % alert)
        for query in dashboard_queries():
            wait_for_data(query)
        for name in re.findall(r"kvstore_\w+", (DEPLOY / "prometheus/alerts.yml").read_text()):
            wait_for_data(name)
    promtool("check", "config", str(DEPLOY / "prometheus/prometheus.yml"))
    for node in [*homes[:2], with_tls]:
        promtool("check", "metrics", input=Api(node).expect(200, "GET /metrics").decode())


def test_nodes_up_counts_the_members_that_prometheus_does_not_know(context):
    (query,) = (each for each in dashboard_queries() if "avg(up{" in each)
    cluster = http_cluster(context)
    with prometheus([cluster["n1"]]) as wait_for_data:
        wait_for_data(f"({query}) == 1")
        for node in cluster.others(cluster["n1"]):
            node.kill()
        wait_for_data(f"abs(({query}) - 1 / 3) < 0.01")


def test_durations_include_the_wait_for_replicas(context):
    cluster = http_cluster(context, network="proxies")
    cluster.delay(50)
    for node in cluster.nodes:
        for level in ("strong", "eventual"):
            before = Api(node).metric("operation_duration_seconds_sum", consistency_level=level)
            wait_for(lambda: not node.call("CONSISTENCY", level, "SET", "k", "v").is_error, "a write", DEADLINE_S)
            assert Api(node).metric("operation_duration_seconds_sum", consistency_level=level) - before > 0.05


def test_every_operation_is_counted_once(context):
    server, api = http_server(context, {"shards": 4, "io-threads": 2, "appendfsync": "always"})
    with server.connect() as client:
        client.pipeline([["SET", number, 1] for number in range(100)] + [["PING"], ["MGET", *range(10)]])
        client.pipeline([["CONSISTENCY", "EVENTUAL", "MULTI"], ["INCR", 1], ["INCR", 1], ["EXEC"]])
        client.pipeline([["CONSISTENCY", "LOCAL", "GET", 1], ["BLPOP", "list", "0.01"]])
    api.expect(200, "GET /kv/1?consistency=local")
    expected = {("strong", "set"): 100, ("strong", "mget"): 1, ("strong", "blpop"): 1, ("eventual", "exec"): 1,
                ("local", "get"): 2}
    for (level, operation), count in expected.items():
        assert api.metric("operations_total", consistency_level=level, operation=operation) == count
    assert api.metric("operations_total") == sum(expected.values())
    assert [api.metric("operation_duration_seconds_count", consistency_level=level) for level in LEVELS] == [101, 1, 2]


def test_metrics_of_the_process(context):
    server, api = http_server(context)
    for name in ("connections_accepted_total", "network_received_bytes_total", "network_sent_bytes_total",
                 "expired_keys_total", "flushes_total"):
        provoke([server], name, lambda: (api.send("PUT /kv/k?ttl=1ms", "v"), server.call("SAVE")))
    with server.connect() as admin:
        admin.call("CONFIG", "SET", "maxclients", 1)
        api.expect(503, "GET /kv/k")
        admin.call("CONFIG", "SET", "maxclients", 100)
    for name in ("connections_rejected_total", "connections", "memory_resident_bytes", "data_file_bytes",
                 "journal_last_fsync_seconds"):
        assert api.metric(name) > 0, name


@quick
def test_the_manual_lists_the_metrics_of_a_cluster(context):
    """Compares the names, the types and the labels. A metric without a sample shows no labels."""
    manual = pathlib.Path(ROOT, "docs/reference/metrics.md").read_text()
    rows = re.findall(r"^\| `(kvstore_\w+)` \| (\w+) \| (.*?) \| \S.* \|$", manual, re.M)
    text = context.cluster().settle().call("CAPSTAN", "METRICS").value.decode()
    assert sorted(re.findall(r"^# TYPE (\w+) (\w+)$", text, re.M)) == [(name, kind) for name, kind, _ in rows]
    for name, _, labels in rows:
        for sample in re.findall(r"^%s(?:_bucket)?({.*})? \S+$" % name, text, re.M):
            assert re.findall(r'(\w+)="', sample) == re.findall(r"`(\w+)`", labels), (name, sample)
