"""What an operator sees of transactions across shards: CAPSTAN TRANSACTIONS, metrics, the alert and spans."""

import pathlib
import tempfile

import yaml

from testbed.clients.http_client import http_server
from testbed.cluster import CALM, DEADLINE_S, local, strong
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.monitoring.health_problems import expect_end, expect_problem
from testbed.monitoring.prometheus_rules import promtool
from testbed.monitoring.surveys import survey
from testbed.monitoring.traces import collector, span_paths, traceparent
from testbed.paths import DEPLOY
from testbed.releases.protocol_versions import wait_for_version

IO_THREADS = 2

KEYS = ("b", "c", "d", "a")  # in shards 0 to 3 of four
COUNTERS = ["transaction_%s_total" % name for name in ("commits", "retries", "failures", "lock_waits", "weak_requests")]


def transactions(node):
    """Maps (role, shard) to the oldest such entry, with its texts decoded."""
    entries = [{name.decode(): value for name, value in zip(row[::2], row[1::2])}
               for row in node.call("CAPSTAN", "TRANSACTIONS").plain()]
    ages = [entry["age-ms"] for entry in entries]
    assert ages == sorted(ages, reverse=True)
    return {(entry["role"].decode(), entry["shard"]): entry for entry in reversed(entries)}


def wait_for_entry(node, role, shard, state, awaited):
    def found():
        entry = transactions(node).get((role, shard))
        return entry and (entry["state"].decode(), entry["waiting-for"]) == (state, [awaited.encode()]) and entry

    return wait_for(found, "%s of shard %d is %s and waits for %s" % (role, shard, state, awaited), DEADLINE_S, 0.01)


@quick
def test_counters_and_waits_beside_long_scripts(context):
    server, api = http_server(context, {"shards": 4, "io-threads": 4, "script-time-limit": 60000})
    b, c, d, a = KEYS

    def wait_until_counted(name):
        wait_for(lambda: api.metric(name) > 0, name + " rises", DEADLINE_S)

    server.call("MSET", "{a}1", 1, "{a}2", 2)
    server.call(*local("MSET", b, 1, c, 2))
    server.call("MSET", b, 1, c, 2)
    server.call(*local("RENAME", b, c))
    assert api.metric("transaction_commits_total") == 2 and api.metric("transaction_weak_requests_total") == 1
    with server.connect() as older, server.connect() as retrying, server.connect() as younger, server.connect() as last:
        older.send("EVAL", "while true do end", 1, c)
        script = wait_for_entry(server, "coordinator", 1, "executing", "script")
        assert wait_for_entry(server, "participant", 1, "open", "coordinator")["id"] == script["id"]
        assert server.call(*strong(50, "DEL", c, d)).value.startswith(b"TRYAGAIN")
        assert api.metric("transaction_failures_total") == 1
        retrying.send(*strong(60000, "EXISTS", b, c, a))
        assert wait_for_entry(server, "coordinator", 0, "queued", "retry")["id"] is None
        wait_until_counted("transaction_retries_total")
        younger.send("EVAL", "while true do end", 1, a)
        wait_until_counted("transaction_lock_waits_total")
        wait_for_entry(server, "coordinator", 3, "executing", "script")
        last.send(*strong(60000, "EXISTS", c, d))
        wait_for(lambda: api.metric("transactions_queued") == api.metric("transactions_running") == 2,
                 "two requests wait for two scripts", DEADLINE_S)
        wait_for(lambda: server.call("SCRIPT", "KILL") and not transactions(server), "all have ended", DEADLINE_S)
        assert older.read().is_error and younger.read().is_error
        assert retrying.read().value == last.read().value == 1
    server.call("CONFIG", "RESETSTAT")
    assert [api.metric(name) for name in COUNTERS] == [0] * len(COUNTERS)


def test_a_transaction_is_in_doubt_until_its_home_answers(context):
    cluster = context.cluster(directives={**CALM, "stall-timeout": "600000", "shards": 4}, replicas=1)
    wait_for_version(cluster)
    cluster.insist(cluster.nodes[0], "MSET", *[word for key in KEYS for word in (key, "old")])
    shards = {cluster.leader_of(key): shard for shard, key in enumerate(KEYS)}
    home, participant, silent = sorted(shards, key=shards.get)

    def in_doubt():
        fields = info(participant, "transactions")
        return int(fields["transactions_in_doubt"]), float(fields["oldest_in_doubt_seconds"])

    silent.pause()
    with home.connect() as client:
        client.send("MSET", *[word for shard in shards.values() for word in (KEYS[shard], "new")])
        running = wait_for_entry(home, "coordinator", shards[home], "executing", "shard %d" % shards[silent])
        home.kill()
    before = wait_for_entry(participant, "participant", shards[participant], "in-doubt", "decision")
    participant.kill()
    silent.kill()
    participant.spawn()
    participant.wait_ready()
    after = wait_for_entry(participant, "participant", shards[participant], "in-doubt", "decision")
    assert running["id"] == before["id"] == after["id"] and after["age-ms"] > before["age-ms"]
    count, seconds = in_doubt()
    assert count == 1 and seconds >= after["age-ms"] / 1000
    expect_problem(context, participant, "transaction-in-doubt", "locked")
    assert in_doubt()[1] > 10
    [activity] = survey(participant, "ACTIVITY")["entries"]
    assert activity["description"] == "participant of %s: in-doubt, waits for decision" % after["id"].decode()
    cluster.start()
    wait_for(lambda: in_doubt() == (0, 0), "the transaction is aborted", DEADLINE_S)
    expect_end(participant, "transaction-in-doubt")
    assert cluster.insist(home, "MGET", *KEYS).plain() == [b"old"] * len(KEYS)


def test_the_alert_ignores_transactions_that_end_soon(context):
    labels = {"instance": "n1", "severity": "critical", "problem": "transaction-in-doubt"}

    def case(values, alerts):
        series = {"series": "kvstore_problem{%s}" % ",".join('%s="%s"' % pair for pair in labels.items()),
                  "values": values}
        check = {"eval_time": "1m", "alertname": "CapstanTransactionInDoubt", "exp_alerts": alerts}
        return {"interval": "10s", "input_series": [series], "alert_rule_test": [check]}

    summary = "A transaction in doubt keeps keys locked at n1. See CAPSTAN TRANSACTIONS."
    runbook = "docs/reference/problems.md#transaction-in-doubt"
    fired = {"exp_labels": labels, "exp_annotations": {"summary": summary, "runbook": runbook}}
    tests = {"rule_files": [str(DEPLOY / "prometheus/alerts.yml")], "evaluation_interval": "10s",
             "tests": [case("0 0 1+0x4", [fired]), case("0+0x6", []), case("0 0 0 0 0 0 1", [])]}
    with tempfile.TemporaryDirectory() as directory:
        path = pathlib.Path(directory, "tests.yml")
        path.write_text(yaml.safe_dump(tests))
        promtool("test", "rules", str(path))


def test_each_phase_has_a_span(context):
    with collector("/v1/traces") as (endpoint, bodies):
        server, api = http_server(context, {"shards": 4, "io-threads": 2, "trace-endpoint": endpoint,
                                            "trace-sample-ratio": 0})
        server.call("CONSISTENCY", "STRONG", "TRACEPARENT", traceparent(1), "MSET", KEYS[0], 1, KEYS[1], 2)
        with server.connect() as client:  # the reader confirms its locks in a round of its own
            client.pipeline([["MULTI"], ["SET", KEYS[0], 1], ["SET", KEYS[1], 1], ["GET", KEYS[2]],
                             ["CONSISTENCY", "STRONG", "TRACEPARENT", traceparent(2), "EXEC"]])
        assert server.terminate() == 0
    for trace, command, phases in ((1, "mset", "execute decide commit"), (2, "exec", "execute prepare decide commit")):
        expected = {"%s > shard > transaction.%s" % (command, phase) for phase in phases.split()}
        assert {path for path in span_paths(bodies, trace) if "transaction." in path} == expected
