"""How an operator learns of the order `key`: from INFO, the metrics, status and the manual."""

import contextlib
import pathlib
import re
import subprocess

from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.monitoring.admin_status import ANY_DISK
from testbed.paths import ROOT
from testbed.project.admin_tool import admin, report, until_ok
from testbed.resp import encode

STALL_TIMEOUT = 0

STRONG = [("SET", "a", 1), ("SET", "b", 1)] * 10
MIXED = [("SET", "a", 1), local("INCR", "views")] * 10


def pipeline(clients, commands):
    for client in clients:
        client.send_raw(b"".join(encode(*command) for command in commands))
    assert not any(client.read().is_error for client in clients for _ in commands)


def waited(node):
    return float(info(node, "stats")["pipeline_order_wait_seconds"])


@quick
def test_info_and_the_metrics_count_the_waits(context):
    node = context.cluster(3, CALM).nodes[1]
    with node.connect() as client, node.connect() as by_key:
        assert by_key.call("CONSISTENCY", "ORDER", "KEY").value == b"OK"
        pipeline([client], STRONG)
        pipeline([by_key], MIXED)
        assert waited(node) == 0
        pipeline([client], MIXED)
    metric = re.search(rb"(?m)^kvstore_pipeline_order_wait_seconds_total (.*)", node.call("CAPSTAN", "METRICS").value)
    assert 0 < waited(node) == float(metric[1]) < DEADLINE_S
    assert node.call("CONFIG", "RESETSTAT").value == b"OK" and waited(node) == 0


def test_status_names_the_setting_and_does_not_fail(context):
    first, second, third = context.cluster(3, {**CALM, **ANY_DISK}).nodes
    assert until_ok(context, first, "status", "--strict")["advice"] == []
    assert third.call("CONFIG", "SET", "pipeline-order", "key").value == b"OK"
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(node.connect()) for node in (second, third) for _ in range(50)]

        def advice():
            pipeline(clients, MIXED)
            return [entry for entry in report(context, first, "status")["advice"] if "waited" in entry["message"]]

        assert [entry["nodes"] for entry in wait_for(advice, "status has advice", 2 * DEADLINE_S, 0.5)] == [["n2"]]
    done = admin(context, first, "status", "--strict", "--wait", "60")
    assert done.returncode == 0 and "is healthy" in done.stdout
    assert re.search(r"Advice \(n2\): .* ms per second .*\n  Give each level a client", done.stdout), done.stdout
    assert "CONSISTENCY ORDER KEY" in done.stdout and "pipeline-order differs" in done.stdout
    assert first.call("ACL", "SETUSER", "viewer", "on", ">secret", "+@all", "-capstan|history").value == b"OK"
    assert "waited" not in str(until_ok(context, first, "--user", "viewer", "-a", "secret", "status")["advice"])


def test_entry_pages_link_to_the_logins(context):
    context.require_capstan()
    assert "levels.md#give-each-level-a-login" in pathlib.Path(ROOT, "README.md").read_text()
    for page in ("conf/capstan.conf", "docs/reference/clients.md"):
        assert "consistency.md#a-level-for-each-login" in pathlib.Path(ROOT, page).read_text(), page
    assert "CONNECTION\\|KEY" in subprocess.check_output([context.program, "--print-compatibility"], text=True)
