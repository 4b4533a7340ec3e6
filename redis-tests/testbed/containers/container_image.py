"""Builds the container image from its Dockerfile with buildah, which needs neither an engine nor a registry."""

import dataclasses
import json
import pathlib
import shutil

from testbed.builds import build_from_head
from testbed.containers.container_specs import image_instruction
from testbed.machines.debian_roots import CURRENT_DEBIAN, new_root
from testbed.programs import output, require


@dataclasses.dataclass
class Image:
    """A root directory, and how to start a container in it."""

    root: pathlib.Path
    user: str
    environment: list[str]
    entry_point: list[str]


def build(folder):
    def buildah(*arguments):
        storage = ("--root", folder / "storage", "--runroot", folder / "run", "--storage-driver", "vfs")
        return output("buildah", *storage, *arguments, cwd=folder / "source").strip()

    def stand_in(image, source, destination):
        container = buildah("from", "scratch")
        buildah("add", container, source, destination)
        buildah("commit", "--rm", container, image)

    new_root(CURRENT_DEBIAN, folder / "base")
    stand_in(image_instruction("FROM"), folder / "base", "/")
    stand_in("mambaorg/micromamba:2", shutil.which("micromamba"), "/bin/micromamba")
    buildah("build", "--isolation=chroot", "--pull-never", "--format=docker", "-f", "deploy/docker/Dockerfile",
            "-t", "capstan", ".")
    (folder / "image.json").write_text(buildah("inspect", "--type=image", "capstan"))
    output("cp", "-a", buildah("mount", buildah("from", "--pull-never", "capstan")), folder / "root")
    for name in ("storage", "base"):
        shutil.rmtree(folder / name)


def built_image(context):
    context.require_deep()
    require("buildah", "micromamba")
    folder = build_from_head("image", build)
    config = json.loads((folder / "image.json").read_text())["Docker"]["config"]
    return Image(folder / "root", config["User"], config["Env"], config["Entrypoint"])
