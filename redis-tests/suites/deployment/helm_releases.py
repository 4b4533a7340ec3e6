"""With --deep, the Helm chart runs on Kubernetes with a real kubelet."""

import base64
import contextlib
import hashlib
import http.client
import json
import pathlib
import re
import socket
import ssl

from testbed.containers.docker_daemon import suite_machine
from testbed.containers.helm_release import KEYS, NODES, NO_BACKUPS, SMALL_NODES, Release
from testbed.containers.kubernetes import kubernetes_machine
from testbed.containers.kubernetes_namespace import container_status, eventually
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.programs import output
from testbed.releases.released_server import RELEASES
from testbed.security.certificates import NEW_KEY, Authority

machine = None


def setup(context):
    global machine
    machine = suite_machine(context, kubernetes_machine)


def define_resources(release, group, *kinds):
    """Lets the API server store an operator's objects. It does not know their fields."""
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    for kind in kinds:
        plural = kind.lower() + "s"
        spec = {"group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
                "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}]}
        release.kubectl("apply", "-f-", input=json.dumps({
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{plural}.{group}"}, "spec": spec}))
    release.kubectl("wait", "crd", "--all", "--for=condition=Established")


def issue_certificate(release, authority):
    """Does cert-manager's part, and returns the certificate."""
    spec = json.loads(release.kubectl("get", "certificates.cert-manager.io/capstan", "-ojson"))["spec"]
    names = ["DNS:" + name for name in spec["dnsNames"]] + ["IP:" + address for address in spec["ipAddresses"]]
    usages = [usage.replace(" auth", "Auth") for usage in spec["usages"] if usage.endswith(" auth")]
    authority.openssl(
        "req", "-x509", *NEW_KEY, "-CA", "ca.crt", "-CAkey", "ca.key", "-days", "90", "-keyout", "tls.key", "-out",
        "tls.crt", "-subj", "/CN=" + spec["commonName"], "-addext", "subjectAltName=" + ",".join(names),
        "-addext", "extendedKeyUsage=" + ",".join(usages), "-addext", "basicConstraints=CA:FALSE")
    files = {name: pathlib.Path(authority.path(name)).read_text() for name in ("tls.crt", "tls.key", "ca.crt")}
    release.put_secret(spec["secretName"], files)
    return ssl.PEM_cert_to_DER_cert(files["tls.crt"])


def scrape(release, path="/metrics"):
    """Does Prometheus' part for one pod, and returns the status."""
    monitor = json.loads(release.kubectl("get", "servicemonitor/capstan", "-ojson"))["spec"]
    selector = ",".join(map("=".join, monitor["selector"]["matchLabels"].items()))
    service, = json.loads(release.kubectl("get", "services", "-l", selector, "-ojson"))["items"]
    endpoint, = monitor["endpoints"]
    port, = (each["port"] for each in service["spec"]["ports"] if each["name"] == endpoint["port"])
    keys = endpoint["basicAuth"]["username"], endpoint["basicAuth"]["password"], endpoint["tlsConfig"]["ca"]["secret"]
    user, password, authority = (release.secret(each["name"])[each["key"]] for each in keys)
    host = release.address("capstan-1")
    with machine.network(), contextlib.closing(http.client.HTTPConnection(host, port)) as connection:
        connection.sock = ssl.create_default_context(cadata=authority).wrap_socket(
            socket.create_connection((host, port), 60), server_hostname=endpoint["tlsConfig"]["serverName"])
        credentials = base64.b64encode(f"{user}:{password}".encode()).decode()
        connection.request("GET", path, headers={"Authorization": "Basic " + credentials})
        return connection.getresponse().status


def run_from_manual(release, heading):
    """Runs the shell block under that heading."""
    section = pathlib.Path(ROOT, "docs/guide/kubernetes.md").read_text().split(f"# {heading}\n")[1]
    script = re.search(r"(?s)```sh\n(.*?)```", section)[1]
    return release.run("bash", "-eo", "pipefail", input=script)


def set_for_cluster(release, name, value):
    eventually(lambda: release.call(2, "CAPSTAN", "CONFIG", "SET", name, value) == b"OK", name + " is set")


def put_certificate(release, authority):
    """Creates the Secret `tls`, and connects with TLS from now on."""
    paths = zip(("tls.crt", "tls.key", "ca.crt"), (*authority.issue("node"), authority.certificate))
    release.put_secret("tls", {key: pathlib.Path(path).read_text() for key, path in paths})
    release.tls = authority.client(with_certificate=False)
    release.tls.check_hostname = False


@quick
def test_a_secure_release_is_monitored_renewed_and_restored(context):
    values = {"tls": {"issuerRef": {"name": "ca"}}, "hostNames": ["db.example.com", "192.0.2.7"],
              "monitoring": {"enabled": True, "dashboards": True}, "config": {"tls-protocols": "TLSv1.3"},
              "allowedClients": [{"podSelector": {}}]}
    with Release(machine) as release, contextlib.closing(Authority("ca")) as authority:
        define_resources(release, "cert-manager.io", "Certificate")
        define_resources(release, "monitoring.coreos.com", "ServiceMonitor", "PrometheusRule")
        spread = {"spread": {"zones": "required", "machines": "required"}}  # one machine cannot run this
        release.kubectl("apply", "--dry-run=server", "-f-", input=release.render(values | spread))
        assert f"capstan.{release.namespace}.svc:6379 with TLS" in release.upgrade(values)
        issue_certificate(release, authority)
        release.tls = authority.client(with_certificate=False)
        release.tls.check_hostname = False
        release.wait_for_rollout()
        release.run("helm", "test", "capstan")
        release.write_keys()
        assert (scrape(release), scrape(release, "/kv/key:1")) == (200, 403)

        def certificate(ordinal):
            with release.connect(ordinal) as client:
                return client.socket.getpeercert(binary_form=True)

        renewed = issue_certificate(release, authority)
        eventually(lambda: set(map(certificate, range(3))) == {renewed}, "the nodes use the new certificate")
        assert release.stops == []
        assert [container_status(release.get("pods")[name])["restartCount"] for name in NODES] == [0, 0, 0]
        assert "Liveness probe failed" not in release.read("events")

        run_from_manual(release, "Back up")
        release.call(0, "SET", "after", "the backup")
        release.wait_for_archive()
        backups = release.volume("capstan-backups")
        assert {file.read_bytes()[:12] for file in backups.glob("*.data")} == {b"CAPSTANB\2\0\0\0"}
        release.run("helm", "uninstall", "capstan", "--wait")
        release.kubectl("delete", "pvc", *("data-" + name for name in NODES))
        release.upgrade(values)
        release.wait_for_rollout()
        assert release.call(0, "DBSIZE") == 0 and scrape(release) == 200
        run_from_manual(release, "Restore")
        release.check_cluster(3)
        assert release.call(0, "GET", "after") == b"the backup"
        release.wait_for_archive()


def test_an_upgrade_restarts_one_node_at_a_time_when_that_is_safe(context):
    with Release(machine) as release:
        release.upgrade(NO_BACKUPS, "--wait")
        assert release.ready_nodes() == NODES
        secrets = release.secret("capstan")
        assert all(re.fullmatch("[0-9a-f]{64}", secret) for secret in secrets.values())
        assert len({*secrets.values(), release.secret("capstan-backup-key")["backup.key"]}) == 3
        release.write_keys()
        assert 'shards cannot change from "1" to "2"' in release.refusal(NO_BACKUPS | {"shards": 2})
        assert "tls cannot change" in release.refusal(NO_BACKUPS | {"tls": {"existingSecret": "tls"}})
        for config, reason in (({"maxmemory": "much"}, "maxmemory"), ({"appendonly": True}, "appendonly")):
            release.upgrade(NO_BACKUPS | {"config": config})
            release.wait_for_manager(reason)

        # All pods are ready, but writes would fail without any of them.
        set_for_cluster(release, "eventual-write-quorum", "ALL")
        changed = NO_BACKUPS | {"config": {"maxclients": 5000}}
        release.upgrade(changed)
        release.wait_for_manager("too few replicas for eventual-write-quorum")
        # Kubernetes' own rolling update would now stop capstan-2.
        release.upgrade(NO_BACKUPS, "--wait")
        release.break_pod("capstan-0")
        set_for_cluster(release, "eventual-write-quorum", "QUORUM")
        # No node can start with this Secret.
        release.put_secret("incomplete", {"password": secrets["password"]})
        release.upgrade(changed | {"auth": {"existingSecret": "incomplete"}})
        release.wait_for_manager("Waiting for the other pods to be ready before capstan-2 restarts")
        assert release.stops == [] and release.call(1, "MGET", *KEYS) == KEYS

        release.upgrade(changed, "--wait")
        assert release.stops == [("capstan-2", NODES[:2]), ("capstan-1", NODES[::2])]
        release.check_cluster(3)
        assert [release.call(ordinal, "CONFIG", "GET", "maxclients")[1] for ordinal in range(3)] == [b"5000"] * 3
        assert release.secret("capstan") == secrets


def scopes(release):
    return {release.call(ordinal, "CONFIG", "GET", "command-scope")[1] for ordinal in range(3)}


def test_a_new_release_gets_and_keeps_the_cluster_scope(context):
    with Release(machine) as release, contextlib.ExitStack() as stack:
        release.kubectl("apply", "-f-", input=release.render(NO_BACKUPS))
        release.wait_for_rollout()
        assert scopes(release) == {b"cluster"}
        # The manager restarts a node that has reached maxclients, once the others have room for its clients.
        for ordinal in range(3):
            client = stack.enter_context(release.connect(ordinal))
            client.call("AUTH", release.secret("capstan")["password"])
            assert client.call("CONFIG", "SET", "maxclients", 1).value == b"OK"
        release.kubectl("apply", "-f-", input=release.render(NO_BACKUPS | {"config": {"maxclients": 5000}}))
        release.wait_for_manager("capstan-0 has reached maxclients")
        assert [release.call(ordinal, "CONFIG", "SET", "maxclients", 100) for ordinal in (0, 1)] == [b"OK"] * 2
        for values, scope in (({}, b"cluster"), ({"commandScope": "node"}, b"node"), ({}, b"node")):
            text = release.render(NO_BACKUPS | {"config": {"maxclients": 5000}} | values)
            release.kubectl("apply", "-f-", input=text)
            release.wait_for_rollout()
            assert scopes(release) == {scope} and len(release.stops) == 3


def test_a_release_of_an_older_chart_keeps_its_scope(context):
    with Release(machine) as release:
        output("git", "-C", ROOT, "archive", "--prefix=old/", "-o", release.folder / "old.tar", RELEASES["0.5"],
               "deploy")
        release.run("tar", "-xf", "old.tar")
        release.run("helm", "install", "capstan", "old/deploy/helm", "--values=-", "--wait", "--timeout=10m",
                    input=json.dumps(SMALL_NODES | NO_BACKUPS))
        release.upgrade({}, "--wait", "--reuse-values")
        assert not release.call(0, "CAPSTAN", "CONFIG", "GET", "command-scope"), "the chart has stored no scope"
        release.upgrade({"commandScope": "node"}, "--wait", "--reuse-values")
        eventually(lambda: scopes(release) == {b"node"}, "the nodes have the scope")


def test_applied_manifests_grow_and_shrink(context):
    """As with GitOps, there are no hooks and no `lookup`."""
    with Release(machine) as release:
        def apply(**values):
            text = release.render(NO_BACKUPS | {"shards": 4} | values)
            text = text.replace('[sleep, "5"]', '[sh, -c, "while sleep 5 && test -e /data/hold; do :; done"]')
            assert "/data/hold" in text
            release.kubectl("apply", "--validate=strict", "-f-", input=text)

        apply(replicas=5)
        release.wait_for_rollout()
        secrets, claims = release.secret("capstan"), release.claims()
        release.write_keys()
        release.check_cluster(5)

        set_for_cluster(release, "replicas", 4)
        apply(replicas=3)
        release.wait_for_manager("Refusing to shrink to 3 nodes, because a shard has 4 replicas")
        release.break_pod("capstan-1")
        set_for_cluster(release, "replicas", 3)
        release.wait_for_manager("Waiting for an answer from capstan-1")
        assert release.claims() == claims and len(release.call(0, "CAPSTAN", "NODES")) == 5
        # A terminating pod still answers.
        hold = release.volume("data-capstan-3") / "hold"
        hold.touch()
        release.kubectl("delete", "pod", "capstan-3", "--wait=false")
        release.repair_pod("capstan-1")
        eventually(lambda: "capstan-1" in release.ready_nodes(), "capstan-1 is back")
        release.wait_for_manager("Waiting for all pods to be ready")
        rows = release.call(0, "CAPSTAN", "NODES")
        hold.unlink()
        assert len(rows) == 5 and not any(b"leaving" in row for row in rows)
        release.wait_for_rollout()
        release.check_cluster(3)
        assert release.claims() == {"data-" + name: claims["data-" + name] for name in NODES}

        apply(replicas=4)
        release.wait_for_rollout()
        release.check_cluster(4)
        # As after a shrink that was rolled back too late: the claim is marked, and the node leaves.
        old = release.claims()["data-capstan-3"]
        release.kubectl("annotate", "pvc/data-capstan-3", "capstan/leaving=true")
        assert release.call(0, "CAPSTAN", "LEAVE", "capstan-3") == b"OK"
        eventually(lambda: release.claims().get("data-capstan-3", old) != old, "the claim is replaced")
        release.wait_for_manager("All 4 nodes are ready")
        release.check_cluster(4)

        command = ["kubectl", "apply", "-f-"]
        text = release.render(NO_BACKUPS | {"shards": 2, "replicas": 3})
        assert "immutable" in release.attempt(*command, input=text).stdout
        release.wait_for_manager("Refusing to change the fixed values")
        release.check_cluster(4)
        assert release.secret("capstan") == secrets
        assert not {name for name, _ in release.stops} & set(NODES)


def test_a_reinstall_keeps_data_replicas_and_secrets(context):
    with Release(machine) as release:
        release.upgrade({"replicas": 5, "shards": 4}, "--wait")
        release.write_keys()
        secrets = {name: release.secret(name) for name in ("capstan", "capstan-backup-key")}
        claims = release.claims()
        release.run("helm", "uninstall", "capstan", "--wait")
        eventually(lambda: not release.get("pods"), "the pods are gone")
        assert release.claims() == claims and len(claims) == 6
        assert {name: release.secret(name) for name in secrets} == secrets
        assert "shards cannot change" in release.refusal({})

        release.kubectl("delete", "secret", *secrets)
        release.kubectl("label", "pvc", "--all", "app.kubernetes.io/instance-")
        release.upgrade({"shards": 4})
        for name, data in secrets.items():
            release.wait_for_manager(f"The Secret {name} is missing")
            release.put_secret(name, data)
        release.wait_for_rollout()
        release.check_cluster(3)
        assert release.claims().items() < claims.items() and len(release.claims()) == 4

        # Replacing the StatefulSet resets its size.
        release.kubectl("scale", "statefulset/capstan", "--replicas=1")
        eventually(lambda: "capstan-2" not in release.ready_nodes(), "the pods stop")
        release.check_cluster(3)


def test_tls_is_turned_on_and_a_volume_is_replaced(context):
    with Release(machine) as release, contextlib.closing(Authority("ca")) as authority:
        release.upgrade({}, "--wait")
        release.write_keys()
        release.wait_for_archive()
        release.run("helm", "uninstall", "capstan", "--wait")
        release.kubectl("delete", "configmap", "capstan-fixed")
        put_certificate(release, authority)
        release.upgrade({"tls": {"existingSecret": "tls"}, "backup": {"archive": False}}, "--wait")
        release.check_cluster(3)
        assert release.execute("capstan-0", "capstan-admin", "archive", "--stop").returncode == 0
        eventually(lambda: b"archive_enabled:0" in release.call(0, "INFO", "backup"), "archiving has ended")

        old = release.claims()["data-capstan-0"]
        release.kubectl("delete", "pvc", "data-capstan-0", "--wait=false")
        release.kubectl("delete", "pod", "capstan-0")
        eventually(lambda: release.claims().get("data-capstan-0", old) != old, "the claim is replaced")
        release.check_cluster(3)


def test_own_secrets_are_used_and_rotated(context):
    with Release(machine) as release:
        release.auth_secret = "mine"
        secret = {"password": 'a "pass" ; $word\n', "cluster-secret": "a ; 'secret'"}
        release.put_secret("mine", secret)
        release.put_secret("key", {"backup.key": hashlib.sha256().hexdigest()})
        values = {"auth": {"existingSecret": "mine"}, "backup": {"existingKeySecret": "key"}}
        release.upgrade(values, "--wait")
        release.write_keys()
        assert set(release.get("secrets")) == {"mine", "key"}

        assert release.call(0, "ACL", "SETUSER", "default", ">" + secret["password"].strip(), ">new") == b"OK"
        secret |= {"password": "new", "other-cluster-secret": "next"}
        release.put_secret("mine", secret)
        release.upgrade(values | {"auth": {"existingSecret": "mine", "acceptOtherClusterSecret": True}}, "--wait")
        release.put_secret("mine", secret | {"cluster-secret": "next"})
        release.upgrade(values, "--wait")
        release.check_cluster(3)
        assert release.stops == [(name, sorted(set(NODES) - {name})) for name in NODES[::-1]] * 2


def test_a_failed_upgrade_stops_one_node_and_is_rolled_back(context):
    with Release(machine) as release:
        release.upgrade(NO_BACKUPS | {"replicas": 4}, "--wait")
        release.write_keys()
        # A node that is removed by force may have the only copy of some writes, so its volume stays.
        claims = release.claims()
        release.break_pod("capstan-3")
        release.upgrade(NO_BACKUPS)
        release.wait_for_manager("Waiting for an answer from capstan-3")
        eventually(lambda: release.call(0, "CAPSTAN", "LEAVE", "capstan-3", "FORCE") == b"OK", "it is removed")
        release.wait_for_rollout()
        assert release.claims() == claims

        release.put_secret("other", release.secret("capstan") | {"cluster-secret": "wrong"})
        release.upgrade(NO_BACKUPS | {"auth": {"existingSecret": "other"}})
        eventually(lambda: release.stops, "a node restarts")
        eventually(lambda: b"link-refused" in release.call(0, "INFO", "health"), "it is locked out")
        release.wait_for_manager("Waiting for the other pods to be ready before capstan-1 restarts")
        assert release.call(0, "MGET", *KEYS) == KEYS
        release.run("helm", "rollback", "capstan", "--wait", "--timeout=10m")
        release.check_cluster(3)
        assert release.stops == [("capstan-2", NODES[:2])] * 2


def test_pods_start_while_the_config_is_refused(context):
    values = NO_BACKUPS | {"tls": {"existingSecret": "tls"}, "config": {"maxclients": 5000}}
    with Release(machine) as release, contextlib.closing(Authority("ca")) as authority:
        def wait_for_previous_config(name):
            eventually(lambda: re.search("Starting with the previous configuration.*maxmemory", release.log(name)),
                       name + " starts with its previous configuration")

        put_certificate(release, authority)
        release.upgrade(values, "--wait")
        release.write_keys()
        release.upgrade(values | {"config": {"maxmemory": "much"}})
        release.wait_for_manager("Refusing the values under config")
        eventually(lambda: "much" in release.execute("capstan-1", "cat", "/etc/capstan/capstan.conf").stdout,
                   "the pod has the new file")
        release.kill("capstan-1")
        release.kubectl("delete", "pod", "capstan-2")
        for name in NODES[1:]:
            wait_for_previous_config(name)
        release.check_cluster(3)
        assert [release.call(ordinal, "CONFIG", "GET", "maxclients")[1] for ordinal in range(3)] == [b"5000"] * 3
        release.wait_for_manager("Refusing the values under config")

        # Only a node can find this mistake.
        release.upgrade(values | {"config": {"tls-ciphers": "unknown"}})
        release.wait_for_manager("capstan-2 has refused the values under config")
        release.upgrade(values, "--wait")
        release.check_cluster(3)
        assert {name for name, _ in release.stops} == {"capstan-2"}


def test_a_password_that_changed_too_early_is_repaired(context):
    with Release(machine) as release:
        def switch_and_delete_a_pod():
            release.upgrade(NO_BACKUPS | {"auth": {"existingSecret": "other"}})
            release.wait_for_manager("Secret other is rejected by capstan-0, capstan-1, capstan-2, because")
            release.kubectl("delete", "pod", "capstan-2")
            eventually(lambda: release.ready_nodes() == NODES, "capstan-2 is back")
            release.wait_for_manager("Secret other is rejected by capstan-0, capstan-1, because")

        release.upgrade(NO_BACKUPS, "--wait")
        release.write_keys()
        secret = release.secret("capstan")
        release.put_secret("other", secret | {"password": "new"})
        switch_and_delete_a_pod()
        release.upgrade(NO_BACKUPS)
        release.wait_for_manager("Secret capstan is rejected by capstan-2, because")
        release.kubectl("delete", "pod", "capstan-2")
        release.wait_for_rollout()
        release.check_cluster(3)

        switch_and_delete_a_pod()
        release.wait_for_manager("ACL SETUSER default >OLD >NEW")
        assert release.call(0, "ACL", "SETUSER", "default", ">" + secret["password"], ">new") == b"OK"
        release.wait_for_rollout()
        for release.auth_secret in ("capstan", "other"):
            release.check_cluster(3)


def test_encryption_is_fixed_and_archiving_ends(context):
    with Release(machine) as release:
        def archives():
            return b"archive_enabled:1" in release.call(0, "INFO", "backup")

        # With this directive, turning the backups off restarts no node.
        values = {"config": {"health-max-backup-age": 0}}
        release.upgrade(values, "--wait")
        eventually(archives, "the archiver has begun")
        plain = {"backup": {"encrypted": False}}
        assert "backup.encrypted cannot change" in release.refusal(values | plain)
        command = ["kubectl", "apply", "--dry-run=server", "-f-"]
        text = release.render(values | plain)
        assert "immutable" in release.attempt(*command, input=text).stdout
        elsewhere = {"backup": {"encrypted": False, "s3": {"url": "s3://bucket", "existingSecret": "keys"}}}
        release.upgrade(values | elsewhere, "--dry-run=server")

        release.upgrade(values | NO_BACKUPS, "--wait")
        eventually(lambda: not archives(), "archiving has ended")
        assert "backup.encrypted cannot change" in release.refusal(values | plain)

        # An archiver outside the chart keeps its subscription.
        archiver = ["timeout", "3", "capstan-admin", "--no-config", "archive", "--to", "/data/own-archive"]
        eventually(lambda: release.execute("capstan-0", *archiver).returncode and archives(), "it has subscribed")
        release.upgrade(values | {"backup": {"enabled": False, "archive": False}}, "--wait")
        release.wait_for_manager("All 3 nodes are ready")
        assert archives()
