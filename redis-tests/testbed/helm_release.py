"""A release of the Helm chart, named capstan, on a real API server whose pods testbed.kubelet runs."""

import contextlib
import json
import os
import ssl
import subprocess
from typing import Any, Callable, Iterator, Optional

from testbed.containers import Engine, container_engine
from testbed.control_plane import PROGRAMS, control_plane
from testbed.harness import wait_for
from testbed.kubelet import API_SLOT, Kubelet, data_of
from testbed.programs import DEPLOY, output, require
from testbed.resp import Connection

CHART = DEPLOY / "helm"
KEYS = [b"key:%d" % number for number in range(60)]


class Release:
    def __init__(self, engine: Engine, prefix: list[str], kubectl: Callable[..., str], kubelet: Kubelet) -> None:
        self.kubectl, self.kubelet = kubectl, kubelet
        self.prefix = [*prefix, f"KUBECONFIG={engine.folder}/kubeconfig"]
        self.helm = [*self.prefix, "helm"]
        self.tls: Optional[ssl.SSLContext] = None
        self.auth_secret = "capstan"

    def upgrade(self, values: Any, *flags: str) -> str:
        return output(*self.helm, "upgrade", "--install", "capstan", CHART, "--values=-", "--timeout=10m", *flags,
                      input=json.dumps(values))

    def refusal(self, values: Any) -> str:
        command = [*self.helm, "upgrade", "--install", "capstan", CHART, "--values=-"]
        done = subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)
        assert done.returncode != 0
        return done.stderr

    def render(self, values: Any) -> str:
        return output(*self.helm, "template", "capstan", CHART, "--skip-tests", "--values=-", input=json.dumps(values))

    def wait_for(self, condition: Callable[[], Any], what: str) -> Any:
        def is_met() -> Any:
            assert not self.kubelet.errors, self.kubelet.errors
            return condition()

        return wait_for(is_met, what, timeout=300, interval=0.3)

    def wait_for_manager(self, text: str) -> None:
        """Waits until the last line of the manager's log has this text."""
        def last_lines() -> str:
            pods = [pod for name, pod in self.kubelet.pods.copy().items() if "-manager-" in name and pod.container]
            with contextlib.suppress(OSError):
                return "".join(line for pod in pods for line in pod.container.log().splitlines()[-1:])
            return ""

        self.wait_for(lambda: text in last_lines(), "the manager logs: " + text)

    def wait_for_rollout(self) -> None:
        self.kubectl("rollout", "status", "deployment/capstan-manager", "--timeout=300s")

    def secret(self, name: str) -> dict[str, str]:
        return data_of(self.kubelet.request("GET", "secrets/" + name))

    def put_secret(self, name: str, data: dict[str, str]) -> None:
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data}
        self.kubectl("apply", "-f-", input=json.dumps(secret))

    def claims(self) -> dict[str, str]:
        return {name: each["metadata"]["uid"] for name, each in self.kubelet.get("persistentvolumeclaims").items()}

    def connect(self, ordinal: int) -> Connection:
        return Connection(6379, self.kubelet.pods[f"capstan-{ordinal}"].container.host, timeout=120, tls=self.tls)

    def call(self, ordinal: int, *command: Any) -> Any:
        with self.connect(ordinal) as client:
            assert client.call("AUTH", self.secret(self.auth_secret)["password"].strip()).value == b"OK"
            return client.call(*command).plain()

    def write_keys(self) -> None:
        pairs = [word for key in KEYS for word in (key, key)]
        self.wait_for(lambda: self.call(0, "MSET", *pairs) == b"OK", "the keys are written")

    def check_cluster(self, size: int) -> None:
        """The pods are the members, each shard has three voters, and every node serves the keys."""
        def fields(row: list[Any]) -> dict[bytes, Any]:
            return dict(zip(row[::2], row[1::2]))

        names = [f"capstan-{ordinal}" for ordinal in range(size)]
        self.wait_for(lambda: self.kubelet.ready_nodes() == names, f"{size} pods are ready")
        cluster_map = fields(self.call(0, "CAPSTAN", "MAP"))
        assert sorted(fields(node)[b"name"].decode() for node in cluster_map[b"nodes"]) == names
        assert {len(fields(shard)[b"voters"]) for shard in cluster_map[b"shards"]} == {3}
        for ordinal in range(size):
            self.wait_for(lambda: self.call(ordinal, "MGET", *KEYS) == KEYS, f"node {ordinal} serves the keys")


@contextlib.contextmanager
def helm_release(context: Any) -> Iterator[Release]:
    """The chart is not installed yet."""
    context.require_deep()
    require("helm", "curl", "jq", "redis-cli", *PROGRAMS)
    with container_engine(context) as engine:
        prefix = [*engine.network.wrap(API_SLOT), "env", "-i", "PATH=" + os.environ["PATH"], f"HOME={engine.folder}"]
        with control_plane(engine.folder, prefix, engine.network.host(API_SLOT)) as kubectl:
            with contextlib.closing(Kubelet(engine)) as kubelet:
                kubelet.start()
                yield Release(engine, prefix, kubectl, kubelet)
