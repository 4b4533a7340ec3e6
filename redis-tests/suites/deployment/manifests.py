"""With --deep, the programs that read the files in deploy/ check them, in a network namespace with only loopback."""

import contextlib
import json
import os
import pathlib
import runpy
import shutil

import yaml

from testbed.containers.container_specs import compose_service
from testbed.containers.control_plane import PROGRAMS, control_plane
from testbed.harness import Skip, wait_for
from testbed.marks import quick
from testbed.programs import DEPLOY, offline, output, require, scratch_folder


@contextlib.contextmanager
def workspace(context, *programs):
    """Yields a copy of deploy/ without the user's state and secrets, and the prefix for commands."""
    context.require_deep()
    require(*programs)
    with scratch_folder() as folder, offline(folder) as prefix:
        private = shutil.ignore_patterns("secrets", ".terraform*", "*.tfstate*", "*.tfvars", "*.env")
        shutil.copytree(DEPLOY, folder, dirs_exist_ok=True, ignore=private)
        yield folder, [*prefix, f"DOCKER_HOST=unix://{folder}/no-engine"]


@quick
def test_compose(context):
    with workspace(context, "docker-compose", "promtool") as (folder, prefix):
        output(folder / "compose/create-secrets.sh")
        project = json.loads(output(*prefix, "docker-compose", "config", "--format=json", cwd=folder / "compose"))
        services = project["services"]
        assert services["n2"]["environment"] == compose_service("n2").environment
        assert {port["host_ip"] for service in services.values() for port in service["ports"]} == {"127.0.0.1"}
        files = {pathlib.Path(each["file"]) for kind in ("secrets", "configs") for each in project[kind].values()}
        assert all(file.read_text() for file in files) and files >= set(folder.glob("grafana/**/*.*"))
        output(*prefix, "promtool", "check", "config", "--syntax-only", folder / "compose/prometheus.yml")


def test_swarm(context):
    with workspace(context, "docker") as (folder, prefix):
        stack = yaml.safe_load(output(*prefix, "docker", "stack", "config", "-c", folder / "compose/compose.yaml"))
        for service in stack["services"].values():
            assert "ports" not in service
            assert "volumes" not in service or service["deploy"]["placement"]["constraints"]


def apply_overlay(context, overlay):
    """Returns the specs of a server's pod and of a backup's, as the controllers have created them."""
    with workspace(context, *PROGRAMS) as (folder, prefix):
        (folder / "kubernetes/eks/settings.env").write_text("BACKUP_LOCATION=s3://bucket\nIMAGE_REPOSITORY=mine\n")
        with control_plane(folder, prefix) as kubectl:
            def get(kind):
                return {each["metadata"]["name"]: each for each in json.loads(kubectl("get", kind, "-ojson"))["items"]}

            kubectl("apply", "--validate=strict", "-k", folder / "kubernetes" / overlay)
            kubectl("scale", "statefulset", "capstan", "--replicas=5")
            kubectl("create", "job", "backup", "--from=cronjob/capstan-backup")
            wait_for(lambda: len(get("pods")) == 6, "all pods are admitted", 300, 2)
            wait_for(lambda: get("pdb")["capstan"]["status"]["expectedPods"] == 5, "the budget covers them", 300, 2)
            pods, services, sources = get("pods"), get("services"), get("configmaps,persistentvolumeclaims")
    backup, *servers = (pods[name] for name in sorted(pods))
    for service in services.values():
        selector = service["spec"]["selector"].items()
        assert [pod for pod in (backup, *servers) if selector <= pod["metadata"]["labels"].items()] == servers
    assert services[servers[0]["spec"]["subdomain"]]["spec"]["publishNotReadyAddresses"]
    for volume in backup["spec"]["volumes"] + servers[4]["spec"]["volumes"]:
        for kind, key in (("configMap", "name"), ("persistentVolumeClaim", "claimName")):
            assert kind not in volume or volume[kind][key] in sources, volume
    return servers[0]["spec"], backup["spec"]


def test_kubernetes(context):
    server, _ = apply_overlay(context, "base")
    version = output(context.program, "--version").split("v=")[1].split()[0]
    assert (server["hostname"], server["containers"][0]["image"]) == ("capstan-0", "capstan:" + version)


def test_kubernetes_on_eks(context):
    server, backup = apply_overlay(context, "eks")
    assert all(pod["containers"][0]["image"].startswith("mine:") for pod in (server, backup))
    assert server["topologySpreadConstraints"][0]["minDomains"] == 3
    assert backup["serviceAccountName"] == "capstan-backup" and "initContainers" not in backup
    container, = backup["containers"]
    assert container["envFrom"][0]["configMapRef"]["name"].startswith("capstan-eks-")
    assert "BACKUP_LOCATION" not in [variable["name"] for variable in container["env"]]


def test_the_chart_has_current_copies_and_no_links(context):
    assert [path for path in (DEPLOY / "helm").rglob("*") if path.is_symlink()] == []
    sources = runpy.run_path(str(DEPLOY / "kubernetes/generate.py"))["chart_inputs"]()
    is_current = json.loads((DEPLOY / "helm/files/generated.json").read_text()) == sources
    assert is_current, "run deploy/kubernetes/generate.py; its first step, which writes this file, needs no Helm"


def test_the_base_is_generated_from_the_chart(context):
    with workspace(context, "helm") as (folder, prefix):
        output(*prefix, folder / "kubernetes/generate.py")
        output("diff", "--recursive", "--unified", DEPLOY / "kubernetes/base", folder / "kubernetes/base")


def test_terraform(context):
    with workspace(context, "tofu") as (folder, prefix):
        tofu = [*prefix, "tofu", f"-chdir={folder}/terraform"]
        output(*tofu, "fmt", "-check", "-diff")
        mirror = os.environ.get("TERRAFORM_PROVIDERS")
        if not mirror:
            raise Skip("only the syntax is checked: TERRAFORM_PROVIDERS names no mirror with hashicorp/aws")
        # A mirror has a folder per registry, and Terraform's differs from OpenTofu's.
        wanted = folder / "providers" / output(*tofu, "providers").split("provider[")[1].split("]")[0]
        shutil.copytree(next(pathlib.Path(mirror).resolve().glob("*/hashicorp/aws")), wanted, copy_function=os.symlink)
        output(*tofu, "init", "-backend=false", f"-plugin-dir={folder}/providers")
        assert json.loads(output(*tofu, "validate", "-json"))["diagnostics"] == []
        assert "3 passed, 0 failed" in output(*tofu, "test", "-no-color")
