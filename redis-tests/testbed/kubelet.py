"""Stands in for the machines of a Kubernetes cluster: it runs the API server's pods with testbed.containers.

It gives them their variables, files, claims, tokens and names, restarts them, runs their readiness probes and preStop
commands, and reports their status. It ignores placement, resources, security contexts and network policies.
"""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import shutil
import signal
import ssl
import threading
import time
from typing import Any, Optional

from testbed import control_plane
from testbed.container_specs import Spec, spec_of
from testbed.containers import ADDRESSES, Container, Engine

# The addresses after these are for pods that listen.
API_SLOT, TOOL_SLOT = 0, 1
ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount"
POLL_S, RESTART_DELAY_S = 1, 4
# Like a kubelet's probes, this checks no certificate.
UNVERIFIED = ssl._create_unverified_context()


def data_of(source: Any) -> dict[str, str]:
    """The text of each key of a Secret or ConfigMap."""
    is_secret = "type" in source
    return {key: base64.b64decode(value).decode() if is_secret else value for key, value in source["data"].items()}


class Pod(threading.Thread):
    """Runs one pod until it is deleted."""

    def __init__(self, kubelet: "Kubelet", pod: Any, slot: int) -> None:
        super().__init__(name=pod["metadata"]["name"])
        self.kubelet, self.pod, self.slot, self.uid = kubelet, pod, slot, pod["metadata"]["uid"]
        self.definition, = pod["spec"]["containers"]
        self.container: Optional[Container] = None
        self.status: Any = None
        self.ready = False

    def run(self) -> None:
        try:
            self.bind()
            while self.pause(POLL_S):
                self.step()
            if not self.kubelet.closing.is_set():
                self.terminate()
        except BaseException as error:
            self.kubelet.errors.append(error)
            raise

    def pause(self, seconds: float) -> bool:
        """Returns whether the pod should still run."""
        closing = self.kubelet.closing.wait(seconds)
        current = self.kubelet.objects["pods"].get(self.name, {}).get("metadata", {})
        return not closing and current.get("uid") == self.uid and "deletionTimestamp" not in current

    def bind(self) -> None:
        # Only the deletion of a bound pod waits for its kubelet.
        binding = {"metadata": {"name": self.name, "uid": self.uid}, "target": {"name": "machine"}}
        self.kubelet.request("POST", f"pods/{self.name}/binding", binding)
        if ordinal := self.pod["metadata"]["labels"].get("apps.kubernetes.io/pod-index"):
            self.pod["metadata"]["labels"]["topology.kubernetes.io/zone"] = "abc"[int(ordinal) % 3]

    def spec(self) -> Optional[Spec]:
        """None while a Secret, ConfigMap or claim is missing."""
        objects = self.kubelet.objects
        with contextlib.suppress(KeyError):
            spec = spec_of(self.pod, lambda kind, name: data_of(objects[kind.lower() + "s"][name]))
            paths = {mount["name"]: mount["mountPath"] for mount in self.definition["volumeMounts"]}
            for volume in self.pod["spec"]["volumes"]:
                if claim := volume.get("persistentVolumeClaim"):
                    spec.binds[paths[volume["name"]]] = self.kubelet.volume(claim["claimName"])
            return spec
        return None

    def create(self, spec: Spec) -> Container:
        container = self.kubelet.engine.create(spec)
        if any(mount["mountPath"] == ACCOUNT for mount in self.definition["volumeMounts"]):
            reply = self.kubelet.request("POST", f"serviceaccounts/{self.pod['spec']['serviceAccountName']}/token", {})
            authority = (self.kubelet.engine.folder / "apiserver.crt").read_text()
            container.write_files({ACCOUNT + "/token": reply["status"]["token"], ACCOUNT + "/ca.crt": authority})
        spec.environment["KUBERNETES_SERVICE_HOST"] = self.kubelet.address
        spec.environment["KUBERNETES_SERVICE_PORT"] = str(control_plane.PORT)
        return container

    def step(self) -> None:
        spec = self.spec()
        if not self.container:
            if spec:
                self.container = self.create(spec).start(self.slot)
            return
        if spec and spec.files != self.container.spec.files:
            self.container.write_files(spec.files)
            self.container.spec.files = spec.files
        code = self.container.process.poll()
        if code is None:
            self.report("Running", {"running": {}}, self.probe())
        elif self.pod["spec"]["restartPolicy"] == "Never":
            self.report("Failed" if code else "Succeeded", {"terminated": {"exitCode": code}})
        else:
            self.report("Running", {"waiting": {"reason": "CrashLoopBackOff"}})
            if self.pause(RESTART_DELAY_S) and self.name not in self.kubelet.broken:
                self.container.start(self.slot)

    def probe(self) -> bool:
        probe = self.definition.get("readinessProbe")
        if probe and "exec" in probe:
            return self.container.succeeds(*probe["exec"]["command"])
        return not probe or self.passes("readiness")

    def passes(self, kind: str) -> bool:
        request = self.definition[kind + "Probe"]["httpGet"]
        port, = (each["containerPort"] for each in self.definition["ports"] if each["name"] == request["port"])
        options = {"context": UNVERIFIED} if request["scheme"] == "HTTPS" else {}
        client = http.client.HTTPSConnection if options else http.client.HTTPConnection
        with contextlib.closing(client(self.container.host, port, timeout=30, **options)) as connection:
            with contextlib.suppress(OSError):
                connection.request("GET", request["path"])
                return connection.getresponse().status == 200
        return False

    def report(self, phase: str, state: Any, ready: bool = False) -> None:
        if self.status == (phase, state, ready):
            return
        self.status, self.ready = (phase, state, ready), ready
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        container = {key: self.definition[key] for key in ("name", "image")} | {"state": state, "ready": ready}
        status = {"phase": phase, "containerStatuses": [container],
                  "conditions": [{"type": "Ready", "status": str(ready), "lastTransitionTime": now}]}
        self.kubelet.request("PATCH", f"pods/{self.name}/status", {"metadata": {"uid": self.uid}, "status": status})

    def terminate(self) -> None:
        self.ready = False
        if self.container and self.container.process.poll() is None:
            if "lifecycle" in self.definition:
                self.kubelet.stops.append((self.name, self.kubelet.ready_nodes()))
                self.container.succeeds(*self.definition["lifecycle"]["preStop"]["exec"]["command"])
            with contextlib.suppress(OSError, IndexError):
                self.container.stop(signal.SIGTERM if "lifecycle" in self.definition else signal.SIGKILL)
            self.container.process.kill()
        if self.container:
            print(f"-- {self.name} --\n{self.container.log()[-2500:]}")
            self.kubelet.engine.containers.remove(self.container)
            shutil.rmtree(self.container.root)
        if "deletionTimestamp" in self.kubelet.objects["pods"].get(self.name, {}).get("metadata", {}):
            self.report("Failed", {"terminated": {"exitCode": 1}})
        options = {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}}
        self.kubelet.request("DELETE", "pods/" + self.name, options)


class Kubelet(threading.Thread):
    def __init__(self, engine: Engine) -> None:
        super().__init__()
        self.engine, self.address = engine, engine.network.host(API_SLOT)
        self.objects: dict[str, dict[str, Any]] = {"pods": {}}  # by kind and name
        self.pods: dict[str, Pod] = {}
        self.stops: list[tuple[str, list[str]]] = []  # each running node that was deleted, with the ready ones
        self.broken: set[str] = set()  # pods that are not restarted
        self.errors: list[BaseException] = []
        self.closing = threading.Event()

    def request(self, method: str, path: str, body: Any = None) -> Any:
        """Returns None if the object has gone or changed."""
        kind = "merge-patch+json" if method == "PATCH" else "json"
        headers = {"Authorization": "Bearer " + control_plane.TOKEN, "Content-Type": "application/" + kind}
        connection = http.client.HTTPSConnection(self.address, control_plane.PORT, timeout=60, context=UNVERIFIED)
        with contextlib.closing(connection):
            text = None if body is None else json.dumps(body)
            connection.request(method, "/api/v1/namespaces/capstan/" + path, text, headers)
            response = connection.getresponse()
            reply = json.load(response)
        if response.status in (404, 409) or "metadata.uid" in reply.get("message", ""):
            return None
        assert response.status < 300, reply
        return reply

    def get(self, kind: str) -> dict[str, Any]:
        # Helm's own Secrets are large.
        return {each["metadata"]["name"]: each for each in self.request("GET", kind + "?labelSelector=!owner")["items"]}

    def volume(self, claim: str) -> pathlib.Path:
        folder = self.engine.folder / self.objects["persistentvolumeclaims"][claim]["metadata"]["uid"]
        folder.mkdir(exist_ok=True)
        os.chown(folder, *map(int, self.engine.image.user.split(":")))
        return folder

    def ready_nodes(self) -> list[str]:
        return sorted(name for name, pod in self.pods.copy().items() if pod.ready and pod.slot != TOOL_SLOT)

    def run(self) -> None:
        try:
            while not self.closing.wait(POLL_S):
                self.step()
        except BaseException as error:
            self.errors.append(error)
            raise

    def step(self) -> None:
        self.objects = {kind: self.get(kind) for kind in ("pods", "secrets", "configmaps", "persistentvolumeclaims")}
        claims = self.objects["persistentvolumeclaims"]
        for name, claim in claims.items():
            if claim["status"]["phase"] != "Bound":
                self.request("PATCH", f"persistentvolumeclaims/{name}/status", {"status": {"phase": "Bound"}})
        self.pods = {name: pod for name, pod in self.pods.items() if pod.is_alive()}
        for name, pod in self.objects["pods"].items():
            wanted = [volume.get("persistentVolumeClaim", {}).get("claimName") for volume in pod["spec"]["volumes"]]
            if name not in self.pods and all(self.is_usable(claim) for claim in wanted if claim):
                free = set(range(TOOL_SLOT + 1, ADDRESSES)) - {each.slot for each in self.pods.values()}
                self.pods[name] = Pod(self, pod, max(free) if "subdomain" in pod["spec"] else TOOL_SLOT)
                self.pods[name].start()
        self.publish()

    def is_usable(self, name: str) -> bool:
        """The scheduler leaves a pod pending while its claim is missing or being deleted."""
        claim = self.objects["persistentvolumeclaims"].get(name)
        return bool(claim) and "deletionTimestamp" not in claim["metadata"]

    def publish(self) -> None:
        started = [pod for pod in self.pods.values() if pod.container and pod.container.process]
        lines = [f"{pod.container.host} {pod.container.spec.dns_name}\n" for pod in started]
        lines += [f"{self.pods[name].container.host} capstan\n" for name in self.ready_nodes()[:1]]
        hosts = self.engine.template / "etc/hosts"
        if hosts.read_text() != "".join(lines):
            hosts.write_text("".join(lines))

    def close(self) -> None:
        self.closing.set()
        self.join()
        for pod in self.pods.values():
            pod.join()
