"""With --deep, the chart and the plain manifests meet a real scheduler, DNS cache, Services and volume owners."""

import datetime
import json

from testbed.containers.container_client import writing
from testbed.containers.container_specs import SECRETS
from testbed.containers.docker_daemon import client_container, suite_machine
from testbed.containers.helm_release import KEYS, NODES, NO_BACKUPS, SMALL_NODES, Release, fields
from testbed.containers.kubernetes import CACHED_NAMESPACE, DNS, kubernetes_machine
from testbed.containers.kubernetes_namespace import eventually
from testbed.marks import quick

ADMIN = ("deploy/helm/admin.sh", "capstan")
machine = None


def setup(context):
    global machine
    machine = suite_machine(context, kubernetes_machine)


@quick
def test_a_mistyped_restore_fails_at_once_and_is_corrected(context):
    with Release(machine) as release:
        release.upgrade({})
        assert "is complete" in release.run(*ADMIN, "backup"), "it waits for the cluster"
        release.wait_for_rollout()
        release.write_keys()
        release.wait_for_archive()
        before = datetime.datetime.now(datetime.timezone.utc).strftime("%FT%T.%f")[:-3] + "Z"
        assert release.call(0, "FLUSHALL") == b"OK"
        release.wait_for_archive()
        assert "problems: 0" in release.run(*ADMIN, "verify")

        mistyped = release.attempt("timeout", 60, *ADMIN, "restore", "--until", "2026-01-01 09:30", "--replace")
        assert mistyped.returncode == 1 and "invalid time '2026-01-01 09:30'" in mistyped.stdout, mistyped
        assert release.call(0, "EXISTS", *KEYS) == 0
        corrected = release.attempt(*ADMIN, "restore", "--until", before, "--replace", "--users")
        assert corrected.returncode == 0, corrected
        release.check_cluster(3)


def test_an_abandoned_growth_leaves_no_claims(context):
    with Release(machine) as release:
        seat = "example.com/" + release.id  # a resource of which the machine has three
        release.kubectl("patch", "node/machine", "--subresource=status", "--patch",
                        json.dumps({"status": {"capacity": {seat: "3"}}}))
        values = NO_BACKUPS | {"resources": SMALL_NODES["resources"] | {"limits": {seat: 1}}}
        release.upgrade(values, "--wait")
        release.write_keys()
        claims = release.claims()
        release.upgrade(values | {"replicas": 5})
        eventually(lambda: "Insufficient " + seat in release.read("pods/capstan-4"), "the new pods find no room")
        assert len(release.claims()) == 5
        release.upgrade(values, "--wait")
        eventually(lambda: release.claims() == claims, "the new claims are gone")
        release.check_cluster(3)
        assert release.stops == []


def test_an_arbitrary_user_runs_all_pods(context):
    """OpenShift assigns such IDs, which the image's /etc/passwd lacks."""
    user = 1000680000
    with Release(machine) as release:
        release.upgrade({"podSecurityContext": {"runAsUser": user, "runAsGroup": 0, "fsGroup": user}}, "--wait")
        release.run("helm", "test", "capstan")
        release.wait_for_archive()
        release.write_keys()
        release.run(*ADMIN, "backup")
        files = [release.volume("data-capstan-0") / "lock", *release.volume("capstan-backups").glob("*.manifest")]
        assert {file.stat().st_uid for file in files} == {user}
        assert release.call(0, "FLUSHALL") == b"OK"
        release.run(*ADMIN, "restore", "--replace")
        release.kubectl("delete", "pod", "capstan-0")
        release.check_cluster(3)


def apply_manifests(release, **pod):
    pod["containers"] = [{"name": "capstan", **SMALL_NODES}]
    patch = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "capstan"},
             "spec": {"template": {"spec": pod}}}
    overlay = {"namespace": release.namespace, "resources": ["deploy/kubernetes/base"],
               "patches": [{"patch": json.dumps(patch)}]}
    (release.folder / "kustomization.yaml").write_text(json.dumps(overlay))
    release.put_secret("capstan", SECRETS)
    release.kubectl("apply", "-k", ".")


def test_a_dns_cache_does_not_stall_cluster_clients(context):
    with Release(machine, CACHED_NAMESPACE) as release:
        domain = CACHED_NAMESPACE + ".svc.cluster.local"
        client = client_container(machine, "--network=host", "--dns=" + DNS)

        def leads():
            return any(slots[2][0].startswith(b"capstan-0.") for slots in release.call(1, "CLUSTER", "SLOTS"))

        def resolves():
            found = release.execute("capstan-1", "getent", "ahostsv4", "capstan-0.capstan-nodes." + domain)
            return release.address("capstan-0") in found.stdout.split()

        apply_manifests(release)
        eventually(lambda: release.ready_nodes() == NODES and leads(), "capstan-0 leads a shard")
        was_stale = []
        with writing(client, "cluster", "capstan." + domain, 7379, SECRETS["password"]) as summary:
            # The age of the cache's entry at a restart is a matter of chance.
            while was_stale.count(True) < 2:
                assert len(was_stale) < 8, "DNS caches the old address"
                release.kubectl("delete", "pod", "capstan-0")
                eventually(lambda: release.ready_nodes() == NODES, "capstan-0 is back")
                was_stale.append(not resolves())
                eventually(lambda: leads() and resolves(), "capstan-0 leads again")
            release.kubectl("rollout", "restart", "statefulset/capstan")
            release.kubectl("rollout", "status", "statefulset/capstan", "--timeout=10m")
            eventually(lambda: leads() and resolves(), "capstan-0 leads after a rolling restart")
        context.note(f"with a DNS cache, the longest pause was {summary['longest_pause']:.1f} s")
        assert summary["longest_pause"] < 5, summary


def test_plain_pods_grow_restart_are_backed_up_and_shrink(context):
    zones = "abcab"
    with Release(machine) as release:
        def run_pods(size):
            """Gives each new pod the labels that Kubernetes 1.35 would copy from its machine."""
            def are_ready():
                for name, pod in release.get("pods").items():
                    if pod["spec"].get("schedulingGates"):
                        labels = {"topology.kubernetes.io/region": "west",
                                  "topology.kubernetes.io/zone": zones[int(name[-1])]}
                        patch = {"metadata": {"labels": labels}, "spec": {"schedulingGates": None}}
                        release.kubectl("patch", "pod", name, "--patch", json.dumps(patch))
                return len(release.ready_nodes()) == size

            release.kubectl("scale", "statefulset/capstan", f"--replicas={size}")
            eventually(are_ready, f"{size} pods are ready")
            eventually(lambda: release.call(size - 1, "CAPSTAN", "MOVES") == [], "the moves end")

        def known_zones():
            nodes = sorted(map(fields, release.call(4, "CAPSTAN", "NODES")), key=lambda node: node[b"name"])
            return [node[b"zone"].decode() for node in nodes]

        def zones_of_shards():
            shards = map(fields, fields(release.call(4, "CAPSTAN", "MAP"))[b"shards"])
            return {"".join(sorted(zones[int(name[-1:])] for name in shard[b"replicas"])) for shard in shards}

        apply_manifests(release, schedulingGates=[{"name": "zone"}])
        run_pods(3)
        release.write_keys()
        run_pods(5)
        eventually(lambda: known_zones() == ["west/" + zone for zone in zones], "the zones spread")
        eventually(lambda: zones_of_shards() == {"abc"}, "each shard has a replica in each zone")
        release.kubectl("delete", "pods", "--all")
        run_pods(5)
        release.check_cluster(5)
        for lost in ("capstan-0", "capstan-3"):
            release.break_pod(lost)
            release.kubectl("delete", "pvc/data-" + lost, "pod/" + lost)
            run_pods(5)
            release.check_cluster(5)
        release.kubectl("create", "job", "backup", "--from=cronjob/capstan-backup")
        release.kubectl("wait", "job/backup", "--for=condition=Complete", "--timeout=5m")
        assert "Backups: 1," in release.run(*ADMIN, "verify")

        release.exits.clear()
        eventually(lambda: release.execute("capstan-0", "capstan-admin", "leave", "capstan-4").returncode == 0,
                   "the pod leaves")
        eventually(lambda: release.exits >= {("capstan-4", 0), ("capstan-4", 1)}, "it ends, and cannot start again")
        eventually(lambda: "was removed from the cluster" in release.log("capstan-4"), "it says why")
        run_pods(4)
        release.check_cluster(4)
        release.kubectl("delete", "pvc/data-capstan-4")
        run_pods(5)
        release.check_cluster(5)
