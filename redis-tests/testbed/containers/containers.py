"""Runs the image's entry point without a container engine: as process 1 and the image's user, with its own network,
host name and root directory. The root is the built image's, or else borrows this machine's /usr. A shared /etc/hosts
stands in for DNS. This needs no download and starts at once; testbed.containers.docker_daemon has a real engine."""

import contextlib
import http.client
import json
import os
import pathlib
import shutil
import signal
import subprocess
from typing import Any, Iterator, Optional

from testbed.containers.container_image import Image
from testbed.containers.container_specs import SECRETS, Spec, image_instruction, probe
from testbed.harness import SMALL_SEGMENTS, Skip
from testbed.network.namespaces import Namespaces, NetworkFailed
from testbed.programs import DEPLOY, output, require, scratch_folder
from testbed.resp import Connection

ADDRESSES = 8
# The mounts are private, and end with the container.
ENTER_ROOT = """
read -r pid _ </proc/self/stat && echo "$pid" >>pids
mount --bind -o ro "$2" usr
mount --bind /dev/null dev/null
mount -t proc proc proc
echo "$1" >proc/sys/kernel/hostname
shift 2
exec chroot . "$@"
"""


class Container:
    def __init__(self, engine: "Engine", spec: Spec) -> None:
        self.engine, self.spec = engine, spec
        self.root = engine.folder / spec.hostname
        self.process: Any = None
        self.slot = 0
        self.user, self.group = map(int, engine.image.user.split(":"))
        output("cp", "-al", engine.template, self.root)
        self.write_files(spec.files)
        self.replace_volumes()

    def write_files(self, files: dict[str, str]) -> None:
        for path, text in files.items():
            output("install", "-D", "-m", "644", "/dev/stdin", self.root / path[1:], input=text)

    def replace_volumes(self) -> None:
        for path in self.spec.volumes:
            shutil.rmtree(self.root / path[1:], ignore_errors=True)
            (self.root / path[1:]).mkdir()
            os.chown(self.root / path[1:], self.user, self.group)

    @property
    def host(self) -> str:
        return self.engine.network.host(self.slot)

    def _command(self, arguments: list[str]) -> list[str]:
        variables = {"CAPSTAN_JOURNAL_SEGMENT_SIZE": SMALL_SEGMENTS["journal-segment-size"], **self.spec.environment}
        return [
            *self.engine.network.wrap(self.slot), "unshare", "--mount", "--uts", "--pid", "--kill-child",
            "sh", "-ec", ENTER_ROOT, "sh", self.spec.hostname, str(self.engine.image.root / "usr"),
            "setpriv", f"--reuid={self.user}", f"--regid={self.group}", "--clear-groups", "--pdeathsig=keep",
            "env", "-i", *self.engine.image.environment,
            *(f"{name}={value}" for name, value in variables.items()),
            *self.engine.image.entry_point, *arguments,
        ]

    def start(self, slot: int) -> "Container":
        """Starts at the address with this number. Its name stays as it was until Engine.publish()."""
        self.slot = slot
        (self.root / "pids").write_text("")
        with open(self.root / "log", "w") as log:
            command = self._command(self.spec.arguments)
            self.process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, cwd=self.root)
        return self

    def stop(self, how: int = signal.SIGTERM) -> int:
        os.kill(int((self.root / "pids").read_text().split()[0]), how)
        return self.process.wait(120)

    def succeeds(self, *arguments: str) -> bool:
        """Runs another program through the entry point."""
        return subprocess.call(self._command(list(arguments)), stdin=subprocess.DEVNULL, cwd=self.root) == 0

    def log(self) -> str:
        return (self.root / "log").read_text()

    def passes(self, kind: str, host_name: str = "") -> bool:
        assert self.process.poll() is None, f"{self.spec.hostname} has exited:\n{self.log()}"
        port, path = probe(kind)
        with contextlib.closing(http.client.HTTPConnection(self.host, port, timeout=60)) as connection:
            try:
                connection.request("GET", path, headers={"Host": f"{host_name or self.host}:{port}"})
                return connection.getresponse().status == 200
            except OSError:
                return False

    def call(self, *command: Any) -> Any:
        with Connection(6379, self.host, timeout=120) as client:
            assert client.call("AUTH", SECRETS["password"]).value == b"OK"
            return client.call(*command)


def imitate_image(server: str, root: pathlib.Path) -> Image:
    """Puts the programs under test into `root`, and takes the settings from the text of the Dockerfile."""
    for name in ("etc", "programs"):
        (root / name).mkdir()
    for name in ("bin", "lib", "lib64"):
        (root / name).symlink_to("usr/" + name)
    (root / "etc/nsswitch.conf").write_text("hosts: files\n")
    for program in (server, pathlib.Path(server).with_name("capstan-admin"), DEPLOY / "docker/capstan-entrypoint"):
        shutil.copy(program, root / "programs")
    output("chmod", "-R", "a+rX", root)
    environment = ["PATH=/programs:/usr/bin", *image_instruction("ENV").split()]
    return Image(pathlib.Path("/"), image_instruction("USER"), environment, json.loads(image_instruction("ENTRYPOINT")))


class Engine:
    def __init__(self, server: str, image: Optional[Image], folder: pathlib.Path, network: Namespaces) -> None:
        self.folder, self.network = folder, network
        self.template = folder / "template"  # of the containers' roots, without /usr
        self.containers: list[Container] = []
        mounted = ("usr", "dev", "proc")
        output("install", "-d", self.template, *(self.template / name for name in mounted))
        if image:
            output("cp", "-a", *(path for path in image.root.iterdir() if path.name not in mounted), self.template)
        self.image = image or imitate_image(server, self.template)
        for name in ("dev/null", "etc/hosts"):
            output("install", "-m", "644", "/dev/null", self.template / name)

    def create(self, spec: Spec) -> Container:
        self.containers.append(Container(self, spec))
        return self.containers[-1]

    def publish(self, **services: Container) -> None:
        """Makes all names resolve to the current addresses."""
        names = {container.spec.dns_name: container for container in self.containers} | services
        (self.template / "etc/hosts").write_text("".join(f"{each.host} {name}\n" for name, each in names.items()))

    def close(self) -> None:
        for container in self.containers:
            if container.process and container.process.poll() is None:
                with contextlib.suppress(OSError, IndexError):
                    container.stop(signal.SIGKILL)
                container.process.kill()
            if container.process:
                print(f"-- {container.spec.hostname} --\n{container.log()[-2500:]}")


@contextlib.contextmanager
def container_engine(context: Any, image: Optional[Image] = None) -> Iterator[Engine]:
    context.require_capstan()
    require("unshare", "setpriv", "chroot")
    if subprocess.run(["unshare", "--uts", "--pid", "--fork", "--mount-proc", "true"], capture_output=True).returncode:
        raise Skip("needs the right to create namespaces")
    try:
        network = Namespaces(range(ADDRESSES))
    except NetworkFailed as reason:
        raise Skip(str(reason)) from None
    with contextlib.closing(network), scratch_folder() as folder:
        with contextlib.closing(Engine(context.program, image, folder, network)) as engine:
            yield engine
