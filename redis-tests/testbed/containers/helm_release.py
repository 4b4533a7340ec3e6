"""A release of the Helm chart, named capstan, in a namespace of testbed.containers.kubernetes."""

import json
import ssl
from typing import Any, Optional

from testbed.containers.kubernetes_namespace import KubernetesNamespace, eventually
from testbed.programs import DEPLOY
from testbed.resp import Connection

CHART = DEPLOY / "helm"
KEYS = [b"key:%d" % number for number in range(60)]
NODES = ["capstan-0", "capstan-1", "capstan-2"]
NO_BACKUPS = {"backup": {"enabled": False}}
SMALL_NODES = {"resources": {"requests": {"cpu": "50m", "memory": "128Mi"}}}  # so that they fit on any machine
DEFAULTS = SMALL_NODES | {"minReadySeconds": 10}
UPGRADE = ("helm", "upgrade", "--install", "capstan", "deploy/helm", "--values=-", "--timeout=10m")


def fields(row: list[Any]) -> dict[bytes, Any]:
    return dict(zip(row[::2], row[1::2]))


class Release(KubernetesNamespace):
    """At first the chart is not installed."""

    tls: Optional[ssl.SSLContext] = None
    auth_secret = "capstan"

    def upgrade(self, values: Any, *flags: str) -> str:
        return self.run(*UPGRADE, *flags, input=json.dumps(DEFAULTS | values))

    def refusal(self, values: Any) -> str:
        done = self.attempt(*UPGRADE, input=json.dumps(DEFAULTS | values))
        assert done.returncode != 0
        return done.stdout

    def render(self, values: Any) -> str:
        return self.run("helm", "template", "capstan", "deploy/helm", "--skip-tests", "--values=-",
                        input=json.dumps(DEFAULTS | values))

    def wait_for_manager(self, text: str) -> None:
        """Waits until the last line of the manager's log has this text."""
        def last_lines() -> str:
            return "".join(self.read(f"pods/{pod}/log?tailLines=1") for pod in self.get("pods") if "-manager-" in pod)

        eventually(lambda: text in last_lines(), "the manager logs: " + text)

    def wait_for_rollout(self) -> None:
        self.kubectl("rollout", "status", "deployment/capstan-manager", "--timeout=10m")

    def wait_for_archive(self) -> None:
        """Until it has all writes so far."""
        folder = self.volume("capstan-backups")

        def segments() -> int:
            return len(list(folder.glob("archive-*.data")))

        before = eventually(segments, "the archiver has begun")
        eventually(lambda: self.call(0, "INCR", "tick") and segments() > before + 1, "the archive grows")

    def connect(self, ordinal: int) -> Connection:
        with self.machine.network():
            return Connection(6379, self.address(f"capstan-{ordinal}"), timeout=120, tls=self.tls)

    def call(self, ordinal: int, *command: Any) -> Any:
        password = self.secret(self.auth_secret)["password"].strip()  # first: a full node drops an idle connection
        with self.connect(ordinal) as client:
            assert client.call("AUTH", password).value == b"OK"
            return client.call(*command).plain()

    def write_keys(self) -> None:
        pairs = [word for key in KEYS for word in (key, key)]
        eventually(lambda: self.call(0, "MSET", *pairs) == b"OK", "the keys are written")

    def check_cluster(self, size: int) -> None:
        """The pods are the members, each shard has three voters, and every node serves the keys."""
        names = [f"capstan-{ordinal}" for ordinal in range(size)]
        eventually(lambda: self.ready_nodes() == names, f"{size} pods are ready")
        cluster_map = fields(self.call(0, "CAPSTAN", "MAP"))
        assert sorted(fields(node)[b"name"].decode() for node in cluster_map[b"nodes"]) == names
        assert {len(fields(shard)[b"voters"]) for shard in cluster_map[b"shards"]} == {3}
        for ordinal in range(size):
            eventually(lambda: self.call(ordinal, "MGET", *KEYS) == KEYS, f"node {ordinal} serves the keys")
