"""Reads from the Dockerfile, the compose file and the Kubernetes manifests what their containers start with."""

import dataclasses
import re
from typing import Any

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
    text = re.sub(r"\$\{\w+:-(.*?)\}", r"\1", (DEPLOY / "compose/compose.yaml").read_text())
    service = yaml.safe_load(text)["services"][name]
    files = {"/run/secrets/" + secret: SECRETS[secret] + "\n" for secret in service["secrets"]}
    volumes = [volume.split(":")[1] for volume in service["volumes"]]
    return Spec(service["hostname"], name, service.get("command", []), service["environment"], files, volumes)


def manifest(file: str) -> Any:
    return next(yaml.safe_load_all((BASE / file).read_text()))


def pod(template: Any, name: str, subdomain: str, labels: dict[str, str]) -> Spec:
    namespace = manifest("kustomization.yaml")["namespace"]
    fields = {"metadata.namespace": namespace} | {f"metadata.labels['{key}']": value for key, value in labels.items()}
    container, = template["spec"]["containers"]
    spec = Spec(name, f"{name}.{subdomain}.{namespace}.svc.cluster.local", [], {}, {}, [])

    def expand(text: str) -> str:
        return re.sub(r"\$\((\w+)\)", lambda match: spec.environment[match[1]], text)

    for entry in container["env"]:
        field = "valueFrom" in entry and entry["valueFrom"]["fieldRef"]["fieldPath"]
        spec.environment[entry["name"]] = fields.get(field, "") if field else expand(entry["value"])
    spec.arguments = [expand(word) for word in container["args"]]
    volumes = {volume["name"]: volume for volume in template["spec"]["volumes"]}
    for mount in container["volumeMounts"]:
        volume, path = volumes.get(mount["name"], {}), mount["mountPath"]
        if "secret" in volume:
            spec.files |= {f"{path}/{key}": value for key, value in SECRETS.items()}
        elif "configMap" in volume:
            generator, = manifest("kustomization.yaml")["configMapGenerator"]
            spec.files |= {f"{path}/{file}": (BASE / file).read_text() for file in generator["files"]}
        else:
            spec.volumes.append(path)
    return spec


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
