"""With --deep, Helm and single steps of the manager run against an API server. No pod starts."""

import contextlib
import json
import shutil
import subprocess

from testbed.containers.chart_values import USUAL
from testbed.containers.control_plane import PORT, PROGRAMS, control_plane
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.programs import DEPLOY, offline, output, require, scratch_folder
from testbed.releases.released_server import RELEASES

CHART = DEPLOY / "helm"
LABELS = {"app.kubernetes.io/name": "capstan", "app.kubernetes.io/instance": "capstan"}


class Cluster:
    def __init__(self, folder, prefix, kubectl):
        self.folder, self.kubectl = folder, kubectl
        self.prefix = [*prefix, f"KUBECONFIG={folder}/kubeconfig"]

    def run(self, *command):
        return subprocess.run([*self.prefix, *command], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)

    def helm(self, *arguments, values=None):
        return output(*self.prefix, "helm", *arguments, "--values=-", input=json.dumps(values or {}))

    def get(self, kind):
        return {each["metadata"]["name"]: each for each in json.loads(self.kubectl("get", kind, "-ojson"))["items"]}

    def create(self, kind, name, labels=LABELS, **fields):
        fields |= {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, "labels": labels}}
        self.kubectl("create", "-f-", input=json.dumps(fields))

    def manage(self, steps, name="capstan"):
        """Runs functions of the manager with its variables and permissions, and returns their output."""
        (self.folder / "token").write_text(self.kubectl("create", "token", name + "-manager"))
        shutil.copy(self.folder / "apiserver.crt", self.folder / "ca.crt")
        container, = self.get("deployments")[name + "-manager"]["spec"]["template"]["spec"]["containers"]
        variables = [f"{each['name']}={each.get('value', '')}" for each in container["env"]]
        script = (CHART / "files/manager.sh").read_text().split("\ntrap ")[0].replace("/tmp/", f"{self.folder}/")
        script += f"\naccount={self.folder}; capstan-entrypoint() {{ :; }}; check_config() {{ exit; }}; set -e; {steps}"
        return self.run(*variables, "KUBERNETES_SERVICE_HOST=127.0.0.1", f"KUBERNETES_SERVICE_PORT={PORT}",
                        "bash", "-c", script).stdout


@contextlib.contextmanager
def api_server(context):
    context.require_deep()
    require("helm", "curl", "jq", *PROGRAMS)
    with scratch_folder() as folder, offline(folder) as prefix, control_plane(folder, prefix) as kubectl:
        yield Cluster(folder, prefix, kubectl)


def check_kept(cluster):
    wait_for(lambda: "Changed the number of pods" in cluster.manage("pass"), "the StatefulSet grows", 60)
    wait_for(lambda: "data-capstan-2" in cluster.get("pvc"), "it has its claims", 60)
    wait_for(lambda: cluster.manage("pass") == "", "the manager has nothing to do", 60)
    objects = cluster.get("secrets,pvc")
    for name in ("capstan", "capstan-backup-key", "data-capstan-0", "data-capstan-2"):
        annotations = objects[name]["metadata"]["annotations"]
        assert annotations["argocd.argoproj.io/sync-options"] == "Prune=false,Delete=false"
        assert annotations["argocd.argoproj.io/compare-options"] == "IgnoreExtraneous"


@quick
def test_an_older_release_keeps_its_secrets_and_name(context):
    with api_server(context) as cluster:
        output("git", "-C", DEPLOY.parent, "archive", "-o", cluster.folder / "old.tar", RELEASES["0.5"], "deploy")
        output("tar", "-C", cluster.folder, "-xf", cluster.folder / "old.tar")
        cluster.helm("install", "capstan", cluster.folder / "deploy/helm")
        cluster.create("Secret", "capstan", data={"password": "b2xk"})
        cluster.create("Secret", "capstan-backup-key", data={"backup.key": "b2xk"})
        cluster.helm("upgrade", "capstan", CHART, "--reuse-values")
        check_kept(cluster)
        assert cluster.get("secrets")["capstan"]["data"] == {"password": "b2xk"}
        renamed = ("capstan", CHART, "--set=fullnameOverride=other")
        assert "cannot change from capstan to other" in cluster.run("helm", "upgrade", *renamed).stdout
        cluster.kubectl("apply", "-f-", input=cluster.helm("template", "--skip-tests", *renamed))
        wait_for(lambda: "Refusing to change the name" in cluster.manage("pass", "other"), "the manager refuses", 60)
        assert cluster.manage("pass") == ""
        for values in (USUAL, USUAL | {"podLabels": {"a": "b"}}):
            cluster.helm("upgrade", "--install", "second", CHART, values=values)


def test_only_spare_claims_without_a_volume_are_deleted(context):
    with api_server(context) as cluster:
        cluster.helm("install", "capstan", CHART)
        check_kept(cluster)
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        clone = {"dataSource": {"kind": "PersistentVolumeClaim", "name": "old"}}
        for ordinal, labels, more in ((3, LABELS, {"volumeName": "a"}), (4, LABELS, clone), (5, {}, {}),
                                      (6, LABELS, {})):
            cluster.create("PersistentVolumeClaim", f"data-capstan-{ordinal}", labels, spec=spec | more)
        before = cluster.get("pvc").keys()
        steps = "read_objects; clean_up_spare_claims"
        assert "Deleted the claim data-capstan-6" in cluster.manage(steps)
        assert cluster.manage(steps) == "No node uses the claim data-capstan-3. It may hold data, so it stays.\n"
        wait_for(lambda: before - cluster.get("pvc").keys() == {"data-capstan-6"}, "only that claim is gone", 60)


def test_the_admin_script_runs_one_command_at_a_time_with_the_users_target(context):
    with api_server(context) as cluster:
        cluster.helm("install", "capstan", CHART)
        command = [CHART / "admin.sh", "capstan", "restore", "--to", "spare:1", "--id=$(a) b"]
        for status, code in (({"phase": "Failed", "reason": "Evicted"}, 1), (None, 130)):
            with subprocess.Popen([*cluster.prefix, *command], stderr=subprocess.PIPE, text=True) as script:
                try:
                    assert "Waiting for the pod" in script.stderr.readline()
                    assert cluster.get("pods")["capstan-admin"]["spec"]["containers"][0]["args"][4:] == [
                        "restore", "--to", "spare:1", "--id=$$(a) b", "--from=$(BACKUP_LOCATION)"]
                    assert "An earlier command has not ended" in cluster.run(*command).stdout
                    if status:
                        patch = json.dumps({"status": status})
                        cluster.kubectl("patch", "pod/capstan-admin", "--subresource=status", "-p", patch)
                        script.wait(60)
                finally:
                    script.terminate()
                assert script.wait(60) == code
        assert "capstan-admin" not in cluster.get("pods")
