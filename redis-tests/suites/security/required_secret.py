"""A cluster port beyond loopback needs a secret, and a running cluster gets its first one without downtime."""

import pathlib
import re

import pytest

from testbed.cluster import DEADLINE_S
from testbed.harness import ServerFailed, Skip, wait_for
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.project.config_files import check
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.workloads.mixed_load import MixedLoad

STALL_TIMEOUT = 0

REFUSAL = "without a cluster secret"
LOOPBACK = ["--cluster", "me a ; node a 127.0.0.1:7001"]


@quick
def test_check_config(context):
    context.require_capstan()
    closed = [[], LOOPBACK, [*LOOPBACK, "--bind", "127.0.0.1", "-::1"], ["--cluster", "me a ; join localhost:7001"],
              [*LOOPBACK, "--cluster", "node b 192.0.2.2:7001"]]
    for flags in closed:
        assert check(context, *flags).returncode == 0, flags
    remote = ["--cluster", "me a ; node a 192.0.2.1:7001"]
    for flags in (remote, [*remote, "--requirepass", "x"], [*remote, "--bind", "127.0.0.1"],
                  ["--cluster", "me a ; node a db.example.test:7001"], ["--cluster", "me a ; join 192.0.2.2:7001"],
                  [*LOOPBACK, "--bind", "0.0.0.0"], [*LOOPBACK, "--cluster-announce-ip", "192.0.2.1"]):
        result = check(context, *flags)
        assert result.returncode == 1 and REFUSAL in result.stderr, result
        for remedy in (["--cluster-secret", "word"], ["--cluster-require-secret", "no"]):
            assert check(context, *flags, *remedy).returncode == 0, (flags, remedy)


def test_the_example_files_have_no_secrets(context):
    context.require_capstan()
    for path in pathlib.Path(ROOT, "conf").rglob("*.conf"):
        assert not re.search(r"(?m)^(requirepass|cluster[ -]secret) ", path.read_text()), path
    for path in pathlib.Path(ROOT, "conf").glob("*/n?.conf"):
        assert check(context, path).returncode == 0, path


def give_first_secret(context, program):
    """Follows the changelog. Only a cluster of today's release needs the opt-out to begin without a secret."""
    cluster = context.cluster(start=False)
    if cluster.network.kind != "namespaces":
        raise Skip("needs addresses other than loopback")
    for node in cluster.nodes:
        node.program = program
    cluster.start()

    def restart(node):
        node.terminate()
        load.wait_for_more()
        node.start()
        cluster.retry(node.name, "CONSISTENCY", "STRONG", "W", "ALL", "SET", "restarted", node.name)
        cluster.wait_until_connected()

    secret = pathlib.Path(cluster["n1"].root, "cluster-secret")
    secret.write_text("a-random-word\n")
    with MixedLoad(cluster, context.seed) as load:
        for node in cluster.nodes:
            node.program, node.default_environment = context.program, {}
        with pytest.raises(ServerFailed, match=REFUSAL):
            cluster["n1"].restart()
        for node in cluster.nodes:
            node.directives.update({"cluster-secret-file": secret, "cluster": "previous-secret none"})
            restart(node)
        for node in cluster.nodes:
            del node.directives["cluster"]
            restart(node)
    load.check()
    outsider = cluster["n3"]
    del outsider.directives["cluster-secret-file"]
    outsider.directives["cluster-require-secret"] = "no"
    outsider.restart()
    refusal = "does not know the cluster's secret"
    wait_for(lambda: refusal in cluster["n1"].log() + outsider.log(), "the outsider is refused", DEADLINE_S)


def test_a_running_cluster_gets_its_first_secret(context):
    give_first_secret(context, context.program)


@needs_release(LAST_RELEASE)
def test_the_upgrade_from_0_8_adds_the_secret(context):
    give_first_secret(context, released_server(LAST_RELEASE))
