"""Reads from the Dockerfile, the compose file and the Kubernetes manifests what their containers start with."""

import dataclasses
import re
from typing import Any, Callable

import yaml

from testbed.programs import DEPLOY

SECRETS = {"password": 'a "pass" ; $word', "cluster-secret": "a ; 'secret'"}
BASE = DEPLOY / "kubernetes/base"


@dataclasses.dataclass
class Spec:
    hostname: str
    dns_name: str
    arguments: list[str]
    environment: dict[str, str]
    files: dict[str, str]  # content by path
    volumes: list[str]  # the writable paths


def image_instruction(name: str) -> str:
    """The arguments of the Dockerfile's last such instruction."""
    return re.findall(rf"(?m)^{name} (.*)", (DEPLOY / "docker/Dockerfile").read_text().replace("\\\n", ""))[-1]


def compose_service(name: str) -> Spec:
    def read(file: str) -> Any:
        return yaml.safe_load(re.sub(r"\$\{\w+:-(.*?)\}", r"\1", (DEPLOY / file).read_text()))["services"][name]

    service = read("compose/compose.yaml")
    service["environment"] |= read("compose/compose.override.yaml")["environment"]
    files = {"/run/secrets/" + secret: SECRETS[secret] + "\n" for secret in service["secrets"]}
    volumes = [volume.split(":")[1] for volume in service["volumes"]]
    return Spec(service["hostname"], name, service.get("command", []), service["environment"], files, volumes)


def manifest(file: str) -> Any:
    return next(yaml.safe_load_all((BASE / file).read_text()))


def spec_of(pod: Any, read: Callable[[str, str], dict[str, str]]) -> Spec:
    """Does a kubelet's part. read("secret" or "configMap", name) returns such an object's data, or raises KeyError."""
    metadata = pod["metadata"]
    name, namespace = metadata["name"], metadata["namespace"]
    fields = {f"metadata.labels['{key}']": value for key, value in metadata["labels"].items()}
    fields["metadata.namespace"] = namespace
    container, = pod["spec"]["containers"]
    spec = Spec(name, f"{name}.{pod['spec'].get('subdomain', 'pods')}.{namespace}.svc.cluster.local", [], {}, {}, [])

    def expand(text: str) -> str:
        return re.sub(r"\$\$|\$\((\w+)\)", lambda match: spec.environment[match[1]] if match[1] else "$", text)

    for source in container.get("envFrom", []):
        spec.environment |= read("secret", source["secretRef"]["name"])
    for entry in container["env"]:
        match entry.get("valueFrom"):
            case {"fieldRef": field}:
                spec.environment[entry["name"]] = fields.get(field["fieldPath"], "")
            case {"configMapKeyRef": reference}:
                spec.environment[entry["name"]] = read("configMap", reference["name"])[reference["key"]]
            case _:
                spec.environment[entry["name"]] = expand(entry.get("value", ""))
    spec.arguments = [expand(word) for word in container["args"]]
    volumes = {volume["name"]: volume for volume in pod["spec"]["volumes"]}
    for mount in container["volumeMounts"]:
        volume, path = volumes.get(mount["name"], {}), mount["mountPath"]
        if kind := next((kind for kind in ("secret", "configMap") if kind in volume), None):
            data = read(kind, volume[kind]["secretName" if kind == "secret" else "name"])
            items = volume[kind].get("items") or [{"key": key, "path": key} for key in data]
            spec.files |= {f"{path}/{item['path']}": data[item["key"]] for item in items}
        elif "projected" not in volume:
            spec.volumes.append(path)
    return spec


def pod(template: Any, name: str, subdomain: str, labels: dict[str, str]) -> Spec:
    kustomization = manifest("kustomization.yaml")
    generator, = kustomization["configMapGenerator"]
    sources = {"secret": SECRETS, "configMap": {file: (BASE / file).read_text() for file in generator["files"]}}
    metadata = {"name": name, "namespace": kustomization["namespace"], "labels": labels}
    created = {"metadata": metadata, "spec": template["spec"] | {"subdomain": subdomain}}
    return spec_of(created, lambda kind, _: sources[kind])


def server_pod(ordinal: int, zone: str = "") -> Spec:
    stateful_set = manifest("statefulset.yaml")
    labels = {"topology.kubernetes.io/region": "west", "topology.kubernetes.io/zone": zone} if zone else {}
    name = f"{stateful_set['metadata']['name']}-{ordinal}"
    return pod(stateful_set["spec"]["template"], name, stateful_set["spec"]["serviceName"], labels)


def backup_pod() -> Spec:
    return pod(manifest("backup.yaml")["spec"]["jobTemplate"]["spec"]["template"], "backup", "jobs", {})


def probe(kind: str) -> tuple[int, str]:
    """The port and the path of one of the StatefulSet's probes."""
    container, = manifest("statefulset.yaml")["spec"]["template"]["spec"]["containers"]
    request = container[kind + "Probe"]["httpGet"]
    return {port["name"]: port["containerPort"] for port in container["ports"]}[request["port"]], request["path"]
