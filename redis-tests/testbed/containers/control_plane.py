"""Kubernetes' API server and controllers, with a namespace `capstan` under the restricted policy. There are no
machines, so pods stay pending. Unlike testbed.containers.kubernetes, this needs no cgroups."""

import contextlib
import pathlib
import subprocess
from typing import Any, Callable, Iterator

from testbed.harness import wait_for
from testbed.monitoring.services import running
from testbed.programs import output

PROGRAMS = ("etcd", "kube-apiserver", "kube-controller-manager", "kubectl", "openssl")
PORT, TOKEN = 6443, "test"
CONTROLLERS = "statefulset,deployment,replicaset,job,serviceaccount,disruption,pvc-protection,garbagecollector"
KUBECONFIG = """
current-context: test
contexts: [{name: test, context: {cluster: test, user: test, namespace: capstan}}]
clusters: [{name: test, cluster: {server: "https://%s:%d", insecure-skip-tls-verify: true}}]
users: [{name: test, user: {token: %s}}]
"""


@contextlib.contextmanager
def control_plane(folder: pathlib.Path, prefix: list[str], address: str = "127.0.0.1") -> Iterator[Callable[..., str]]:
    """Yields a function that runs kubectl. `prefix` enters a network namespace that has the address."""
    (folder / "tokens").write_text(TOKEN + ",test,1,system:masters\n")
    (folder / "kubeconfig").write_text(KUBECONFIG % (address, PORT, TOKEN))
    (folder / "kubeconfig").chmod(0o600)
    output("openssl", "genrsa", "-out", folder / "key")
    config, etcd = f"--kubeconfig={folder}/kubeconfig", "http://127.0.0.1:2379"
    api_server = [
        "kube-apiserver", "--etcd-servers=" + etcd, "--bind-address=" + address, "--advertise-address=" + address,
        "--endpoint-reconciler-type=none", "--service-cluster-ip-range=192.0.2.0/24", f"--cert-dir={folder}",
        f"--token-auth-file={folder}/tokens", "--authorization-mode=RBAC", "--service-account-issuer=test",
        f"--service-account-key-file={folder}/key", f"--service-account-signing-key-file={folder}/key",
    ]
    controllers = ["--controllers=" + CONTROLLERS, "--leader-elect=false", "--secure-port=0"]
    command = [*prefix, "kubectl", config, "--warnings-as-errors"]

    def kubectl(*arguments: Any, input: str = "") -> str:
        return output(*command, *arguments, input=input)

    with running(*prefix, "etcd", f"--data-dir={folder}/etcd"), running(*prefix, *api_server):
        wait_for(lambda: subprocess.call([*command, "get", "--raw=/readyz"]) == 0, "the API server starts", 300, 2)
        kubectl("create", "namespace", "capstan")
        kubectl("label", "namespace", "capstan", "pod-security.kubernetes.io/enforce=restricted")
        with running(*prefix, "kube-controller-manager", config, *controllers):
            yield kubectl
