"""Machines on a private switch that leads nowhere else. Each has its own address, boot id and /var/lib/capstan, and a
throw-away overlay of this system as its root. installed/stand_ins has their ssh, scp, apt-get and systemctl."""

import contextlib
import os
import pathlib
import subprocess
from typing import Iterator

from testbed.harness import Skip
from testbed.paths import ROOT
from testbed.programs import output, require, scratch_folder


class Machines:
    def __init__(self, holder: int, folder: pathlib.Path) -> None:
        self.holder, self.folder = holder, folder

    def _pid(self, address: str) -> str:
        return (self.folder / "machines" / address).read_text().strip()

    def path(self, address: str, path: str) -> pathlib.Path:
        return pathlib.Path(f"/proc/{self.holder}/root/proc/{self._pid(address)}/root{path}")

    def command(self, address: str, script: str) -> list[str]:
        return ["nsenter", f"--pid=/proc/{self.holder}/ns/pid_for_children", f"--mount=/proc/{self.holder}/ns/mnt",
                "nsenter", "--target", self._pid(address), "--net", "--mount", "--root", "--wd",
                "env", "-i", "HOME=/root", "PATH=/usr/local/bin:/usr/sbin:/usr/bin", "bash", "-ec", "cd\n" + script]

    def run(self, address: str, script: str) -> str:
        return output(*self.command(address, script), timeout=300)


@contextlib.contextmanager
def machines(*addresses: str) -> Iterator[Machines]:
    require("unshare", "nsenter", "ip", "dpkg", "start-stop-daemon")
    if os.path.exists("/etc/capstan"):
        raise Skip("the machines would inherit this system's /etc/capstan")
    command = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc",
               os.path.join(ROOT, "redis-tests/installed/machines.sh"), *addresses]
    with scratch_folder() as folder:
        with subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
            if holder.stdout is None or holder.stdout.readline() != b"ready\n":
                raise Skip("needs the right to create namespaces and to mount an overlay of /")
            created = Machines(holder.pid, folder)
            try:
                yield created
            finally:
                for address in addresses:
                    print(address, created.run(address, "find /var/log -type f ! -name 'dpkg*' -exec tail -v {} +"))
