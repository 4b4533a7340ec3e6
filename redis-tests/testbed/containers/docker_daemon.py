"""Docker on an isolated machine, with an image of the programs under test."""

import contextlib
import os
import pathlib
import re
import shutil
from typing import Any, Callable, Iterator

from testbed.containers.container_specs import image_instruction
from testbed.harness import SMALL_SEGMENTS
from testbed.machines.debian_roots import system_with
from testbed.machines.isolated_machine import Machine, isolated_machine
from testbed.machines.machine_boot import ADDRESS
from testbed.programs import DEPLOY, output

DOCKERFILE = (DEPLOY / "docker/Dockerfile").read_text()
IMAGE = re.search(r" -t (\S+)", DOCKERFILE)[1]
IDLE_IMAGE = "localhost/idle:1"
BASE_IMAGE = image_instruction("FROM")
# No container is shielded from the host's OOM killer.
CONTAINERD = f"""version = 2
[plugins."io.containerd.grpc.v1.cri"]
restrict_oom_score_adj = true
disable_apparmor = true
sandbox_image = "{IDLE_IMAGE}"
cni.bin_dir = "/usr/lib/cni"
"""


def start_docker(machine: Machine) -> None:
    machine.needs("iptables", "--table=nat", "--list", "--numeric")
    # It knows no name, and asks no other server.
    machine.start_daemon("dnsmasq", "--keep-in-foreground", "--no-resolv", "--local=/#/", "--bind-interfaces",
                         "--listen-address=127.0.0.1," + ADDRESS)
    machine.write("/etc/containerd/config.toml", CONTAINERD)
    machine.start_daemon("containerd")
    machine.wait_for_daemon("containerd", "ctr", "version")
    machine.start_daemon("dockerd", "--containerd=/run/containerd/containerd.sock", "--dns=" + ADDRESS)
    machine.wait_for_daemon("dockerd", "docker", "version")


def base_system() -> pathlib.Path:
    """A build has no network, so the base image has the packages that the Dockerfile installs."""
    return system_with(["passwd", *re.search(r"\.deb ([\w -]+)", DOCKERFILE)[1].split()])


def import_base_images(machine: Machine) -> None:
    left_out = ("etc/apt/sources.list", "usr/share/doc", "usr/share/locale")
    output("tar", "-C", base_system(), *("--exclude=./" + path for path in left_out), "-cf",
           machine.shared / "base.tar", ".")
    machine.run("docker", "import", "--change=ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin",
                "--change=ENV CAPSTAN_JOURNAL_SEGMENT_SIZE=" + SMALL_SEGMENTS["journal-segment-size"],
                "/shared/base.tar", BASE_IMAGE)
    machine.needs("docker", "run", "--rm", BASE_IMAGE, "true")
    machine.run("docker", "build", "-t", IDLE_IMAGE, "-",
                input=f'FROM {BASE_IMAGE}\nUSER 65535\nSTOPSIGNAL SIGKILL\nENTRYPOINT ["sleep", "infinity"]')


def fill_package(server: str, tree: pathlib.Path) -> None:
    """The programs may be built for another Debian release, so they bring the libraries that the base lacks."""
    output("install", "-d", *(tree / path for path in ("DEBIAN", "usr/bin", "usr/lib/capstan", "etc/capstan")))
    base = base_system()
    for name in ("capstan-server", "capstan-admin"):
        program = pathlib.Path(server).with_name(name)
        output("install", "--strip", program, tree / "usr/bin")
        for library in re.findall(r"=> /(\S+)", output("ldd", program)):
            if "/lib/capstan/" in library:
                shutil.copy("/" + library, tree / "usr/lib/capstan")
            elif not (base / library).exists():
                shutil.copy("/" + library, tree / "usr/lib")
    output("install", DEPLOY / "debian/postinst", tree / "DEBIAN")
    shutil.copy(DEPLOY / "debian/capstan.conf", tree / "etc/capstan")
    (tree / "DEBIAN/control").write_text(
        "Package: capstan\nVersion: 0\nArchitecture: all\nMaintainer: test\nDescription: test\n")


def build_image(machine: Machine, server: str) -> None:
    """A package of the programs replaces the Dockerfile's first stage. The machine gets the programs too."""
    checkout = machine.copy_checkout("image")
    fill_package(server, machine.shared / "image/tree")
    machine.run("env", "-C", checkout, "sh", "-ec", f"""
        mkdir -p stage/src/build/package
        dpkg-deb -Znone --build tree stage/src/build/package/capstan_0.deb
        docker build --build-context build=stage -f deploy/docker/Dockerfile -t {IMAGE} .
        cp -r tree/usr /""")
    shutil.copy(pathlib.Path(__file__).with_name("container_client.py"), machine.shared)


def client_container(machine: Machine, *options: str) -> list[str]:
    """A prefix that runs the machine's programs in a container."""
    mounts = ("--volume=/usr:/usr:ro", "--volume=/shared/container_client.py:/shared/container_client.py:ro")
    return [*machine.prefix, "docker", "run", "--rm", "--interactive", *mounts, *options, BASE_IMAGE]


@contextlib.contextmanager
def docker_machine(server: str, *programs: str) -> Iterator[Machine]:
    with isolated_machine(*programs) as machine:
        start_docker(machine)
        import_base_images(machine)
        build_image(machine, server)
        yield machine


def suite_machine(context: Any, start: Callable[[str], Any]) -> Machine:
    """For a suite's setup(). TEST_MACHINE may name a machine that testbed.containers.kubernetes keeps running."""
    context.require_deep()
    context.require_capstan()
    if folder := os.environ.get("TEST_MACHINE"):
        return Machine(pathlib.Path(folder))
    return context.enter(start(context.program))
