#!/usr/bin/python3
"""Writes base/ from the chart in deploy/helm. It needs Helm and PyYAML.

The base must apply over that of earlier releases, so it keeps their values and selectors, and has no manager.
"""
import json
import pathlib
import subprocess
from typing import Any

import yaml  # type: ignore

FOLDER = pathlib.Path(__file__).resolve().parent
SHARDS = 6
VALUES = {"shards": SHARDS, "backup": {"archive": False, "encrypted": False}}
HEADER = "# Generated from the Helm chart by deploy/kubernetes/generate.py.\n"
SHARDS_LINES = f"""# The initial number: leave it once there is data, and use `capstan-admin reshard`.
shards {SHARDS}
"""
SCALING_LINES = """# Before you lower `replicas`, run `capstan-admin leave` for each pod that will go.
# Keep CLUSTER_INITIAL_NODES as it is when you scale.
"""


def without_release(value: Any) -> Any:
    """Drops the annotations and labels that belong to a Helm release."""
    if isinstance(value, list):
        return [without_release(each) for each in value]
    if not isinstance(value, dict):
        return value
    dropped = ("annotations", "app.kubernetes.io/instance")
    return {key: without_release(each) for key, each in value.items() if key not in dropped}


def render(template: str) -> list[Any]:
    command = ["helm", "template", "capstan", str(FOLDER.parent / "helm"), "--namespace=capstan", "--values=-"]
    text = subprocess.check_output([*command, "--show-only=templates/" + template], input=json.dumps(VALUES), text=True)
    return [without_release(each | {"metadata": {"name": each["metadata"]["name"]}})
            for each in yaml.safe_load_all(text) if each]


def without_manager(stateful_set: Any) -> None:
    """Leaves the size and the restarts to Kubernetes, and the number of shards to capstan.conf.

    Kustomize gives each configuration its own ConfigMap, so a node needs no copy of the previous one.
    """
    del stateful_set["spec"]["updateStrategy"]
    stateful_set["spec"]["replicas"] = 3
    container, = stateful_set["spec"]["template"]["spec"]["containers"]
    container["args"] = ["/etc/capstan/capstan.conf"]
    container["env"] = [variable for variable in container["env"] if variable["name"] != "CAPSTAN_SHARDS"]


def main() -> None:
    objects = {name: render(name) for name in ("backup.yaml", "policies.yaml", "services.yaml", "statefulset.yaml")}
    without_manager(*objects["statefulset.yaml"])
    objects["backup.yaml"].sort(key=lambda each: each["kind"])
    texts = {name: yaml.safe_dump_all(documents, default_flow_style=None, width=120)
             for name, documents in objects.items()}
    texts["statefulset.yaml"] = SCALING_LINES + texts["statefulset.yaml"]
    config, = (each["data"] for each in render("config.yaml") if "capstan.conf" in each["data"])
    texts["capstan.conf"] = SHARDS_LINES + config["capstan.conf"]
    for name, text in texts.items():
        (FOLDER / "base" / name).write_text(HEADER + text)


if __name__ == "__main__":
    main()
