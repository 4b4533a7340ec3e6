"""What capstan-admin status says about versions, and about set-ups that are unsafe for production."""

import re

from testbed.cluster import CALM
from testbed.harness import Skip, info
from testbed.machines.other_machine import start_on
from testbed.marks import quick
from testbed.monitoring.admin_status import ANY_DISK, unsafe, wait_for_versions
from testbed.monitoring.surveys import survey
from testbed.project.admin_tool import admin, report

EXT4, TMPFS, NFS = "ef53", "01021994", "6969"


@quick
def test_a_single_node(context):
    context.require_capstan()
    directives = {**ANY_DISK, "bind": ["127.0.0.1", "-192.0.2.1"]}  # no machine has that address
    server = start_on(context, context.server(directives, start=False), FILE_SYSTEM_TYPE=EXT4)
    status = report(context, server, "status", "--production")
    assert status["version"] == info(server, "server")["capstan_version"]
    of_this_machine = set(unsafe(context, server))
    assert of_this_machine - {"file-limit-low"} == {"single-node"} and not status["ok"]
    server.call("CONFIG", "SET", "protected-mode", "no")
    assert set(unsafe(context, server)) - of_this_machine == {"no-password", "plain-client-port"}
    server.call("ACL", "SETUSER", "default", ">secret")
    assert set(unsafe(context, server, "-a", "secret")) - of_this_machine == {"plain-client-port"}
    with server.connect() as client:
        for line in ("AUTH secret", "ACL SETUSER open on nopass", "CONFIG SET appendfsync no"):
            assert not client.call(*line.split()).is_error
    assert {"no-password", "no-fsync"} < set(unsafe(context, server, "-a", "secret"))


def test_the_machine(context):
    context.require_capstan()
    directives = {**ANY_DISK, "bind": "127.0.0.1", "protected-mode": "no", "acl-recovery-password": "x",
                  "maxclients": 99}
    for kind, name in ((TMPFS, "volatile-storage"), (NFS, "network-storage")):
        server = context.server(directives, start=False, wrap=["prlimit", "--nofile=1024"])
        start_on(context, server, FILE_SYSTEM_TYPE=kind)
        assert set(unsafe(context, server)) == {name, "file-limit-low", "temporary-access", "single-node"}
        assert [report(context, server, "status", flag)["ok"] for flag in ("--strict", "--production")] == [True, False]


def test_a_cluster_on_one_machine(context):
    first, _, last = context.cluster(3, {**CALM, **ANY_DISK}, network="loopback").nodes
    version = info(first, "server")["capstan_version"]
    done = admin(context, first, "status", "--strict", "--wait", "60")
    assert done.returncode == 0 and "is healthy" in done.stdout
    wait_for_versions(context, first, version, version, version)
    text = admin(context, first, "status").stdout
    assert re.search(rf"(?m)^n3 .* {version}$", text) and "Unsafe for production (n1,n2,n3): one machine" in text
    assert not {"no-cluster-secret", "plain-cluster-port"} & set(unsafe(context, first))
    assert "shared-machine" not in str(survey(first, "HEALTH"))
    last.kill()
    wait_for_versions(context, first, version, version, None)
    assert unsafe(context, first)["shared-machine"] == ["n1", "n2"]
    assert not report(context, first, "status", "--wait", "1")["ok"]


def test_an_open_cluster_port(context):
    cluster = context.cluster(3, CALM, start=False)
    if cluster.network.kind != "namespaces":
        raise Skip("needs addresses other than loopback")
    found = unsafe(context, cluster.start().nodes[0])
    assert "n1" in found["no-cluster-secret"] and "n1" in found["plain-cluster-port"]
