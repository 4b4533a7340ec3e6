"""One test's namespace on testbed.containers.kubernetes, under the restricted policy: its objects, volumes and pods."""

import base64
import contextlib
import http.client
import json
import pathlib
import secrets
import socket
import ssl
import subprocess
import threading
from typing import Any

from testbed.containers import control_plane
from testbed.containers.docker_daemon import IMAGE
from testbed.harness import wait_for
from testbed.machines.isolated_machine import Machine
from testbed.machines.machine_boot import ADDRESS

VOLUMES = 12
MISSING_IMAGE = "localhost/missing:1"


def eventually(condition: Any, what: str) -> Any:
    return wait_for(condition, what, timeout=420, interval=0.5)


def container_status(pod: Any) -> Any:
    return pod["status"].get("containerStatuses", [{"state": {}, "ready": False}])[0]


def is_live_node(pod: Any) -> bool:
    return "subdomain" in pod["spec"] and "deletionTimestamp" not in pod["metadata"]


def ready_among(pods: dict[str, Any]) -> list[str]:
    return sorted(name for name, pod in pods.items() if is_live_node(pod) and container_status(pod)["ready"])


class KubernetesNamespace:
    """Its commands run on the machine, in a copy of the checkout."""

    def __init__(self, machine: Machine, name: str = "") -> None:
        self.machine, self.id = machine, "test-" + secrets.token_hex(3)
        self.namespace = name or self.id
        self.checkout, self.folder = machine.copy_checkout(self.id), machine.shared / self.id
        self.prefix = ["env", "-C", self.checkout, f"KUBECONFIG={self.checkout}/kubeconfig"]
        self.api_tls = ssl.create_default_context(cafile=machine.shared / "kubernetes.crt")
        self.stops: list[tuple[str, list[str]]] = []  # each running node that was deleted, with the ready ones
        self.exits: set[tuple[str, int]] = set()  # each pod whose container has ended, with the status

    def __enter__(self) -> Any:
        self.run("cp", "/root/.kube/config", "kubeconfig")
        self.kubectl("config", "set-context", "--current", "--namespace", self.namespace)
        metadata = {"name": self.namespace, "labels": {"pod-security.kubernetes.io/enforce": "restricted"}}
        self.apply({"kind": "Namespace", "metadata": metadata}, *map(self.new_volume, range(VOLUMES)))
        # With an older etcd, a watch without a version fails.
        self.watch = self.request("pods?watch=true&resourceVersion=0&timeoutSeconds=7200")
        self.watch.sock.settimeout(None)
        self.watcher = threading.Thread(target=self.record_stops, args=[self.watch.getresponse()], daemon=True)
        self.watcher.start()
        return self

    def __exit__(self, failure: Any, *_: Any) -> None:
        watched = self.watcher.is_alive()
        socket.socket.shutdown(self.watch.sock, socket.SHUT_RDWR)
        self.watcher.join()
        self.watch.close()
        if failure:
            print(self.kubectl("get", "pods,pvc"), self.kubectl("events", "--types=Warning")[-2000:], self.stops)
            for name in self.get("pods"):
                print(f"-- {name} --\n{self.log(name)[-1500:]}")
        self.kubectl("delete", "namespace", self.namespace, "--wait=false")
        assert watched, "the watch of the pods ended early"

    def run(self, *command: Any, input: str = "") -> str:
        return self.machine.run(*self.prefix, *command, input=input)

    def attempt(self, *command: Any, input: str = "") -> subprocess.CompletedProcess:
        return self.machine.attempt(*self.prefix, *command, input=input)

    def kubectl(self, *arguments: Any, input: str = "") -> str:
        return self.run("kubectl", "--warnings-as-errors", *arguments, input=input)

    def apply(self, *objects: Any) -> None:
        self.kubectl("apply", "-f-", input="\n".join(json.dumps({"apiVersion": "v1", **each}) for each in objects))

    def request(self, path: str) -> http.client.HTTPSConnection:
        """Polling with kubectl would take much of the CPU."""
        connection = http.client.HTTPSConnection(ADDRESS, control_plane.PORT, timeout=120, context=self.api_tls)
        with self.machine.network():
            connection.request("GET", f"/api/v1/namespaces/{self.namespace}/{path}",
                               headers={"Authorization": "Bearer " + control_plane.TOKEN})
        return connection

    def read(self, path: str) -> str:
        with contextlib.closing(self.request(path)) as connection:
            return connection.getresponse().read().decode(errors="replace")

    def get(self, kind: str) -> dict[str, Any]:
        items = json.loads(self.read(kind + "?labelSelector=!owner"))["items"]  # without Helm's own Secrets
        return {each["metadata"]["name"]: each for each in items}

    def secret(self, name: str) -> dict[str, str]:
        return {key: base64.b64decode(value).decode() for key, value in self.get("secrets")[name]["data"].items()}

    def put_secret(self, name: str, data: dict[str, str]) -> None:
        self.apply({"kind": "Secret", "metadata": {"name": name}, "stringData": data})

    def new_volume(self, number: int) -> Any:
        """Like a new disk, it belongs to root and has a lost+found."""
        name = f"{self.id}-{number}"
        (self.machine.shared / "volumes" / name / "lost+found").mkdir(0o700, parents=True)
        anywhere = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
        return {"kind": "PersistentVolume", "metadata": {"name": name}, "spec": {
            "storageClassName": "local", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "100Gi"},
            "local": {"path": "/shared/volumes/" + name},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [anywhere]}}}}

    def claims(self) -> dict[str, str]:
        return {name: each["metadata"]["uid"] for name, each in self.get("persistentvolumeclaims").items()}

    def volume(self, claim: str) -> pathlib.Path:
        return self.machine.shared / "volumes" / self.get("persistentvolumeclaims")[claim]["spec"]["volumeName"]

    def log(self, pod: str) -> str:
        return self.read(f"pods/{pod}/log")

    def address(self, pod: str) -> str:
        return self.get("pods")[pod]["status"]["podIP"]

    def ready_nodes(self) -> list[str]:
        return ready_among(self.get("pods"))

    def execute(self, pod: str, *command: str) -> subprocess.CompletedProcess:
        return self.attempt("kubectl", "exec", pod, "--", "capstan-entrypoint", *command)

    def kill(self, pod: str) -> None:
        container = container_status(self.get("pods")[pod])["containerID"].split("//")[1]
        self.attempt("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=KILL", container)  # it may have ended

    def break_pod(self, pod: str) -> None:
        """Kills its server, which stays down until repair_pod(), or until the pod is replaced."""
        self.kubectl("set", "image", "pod/" + pod, "*=" + MISSING_IMAGE)
        self.kill(pod)
        eventually(lambda: "running" not in container_status(self.get("pods")[pod])["state"], pod + " is down")

    def repair_pod(self, pod: str) -> None:
        self.kubectl("set", "image", "pod/" + pod, "*=" + IMAGE)

    def record_stops(self, events: Any) -> None:
        pods: dict[str, Any] = {}
        with contextlib.suppress(OSError, http.client.HTTPException, json.JSONDecodeError):
            for line in events:
                pod = json.loads(line)["object"]
                name = pod["metadata"]["name"]
                before, pods[name] = pods.get(name, pod), pod
                for state in ("state", "lastState"):
                    if ended := container_status(pod).get(state, {}).get("terminated"):
                        self.exits.add((name, ended["exitCode"]))
                if is_live_node(before) and not is_live_node(pod) and "running" in container_status(pod)["state"]:
                    self.stops.append((name, ready_among(pods)))
