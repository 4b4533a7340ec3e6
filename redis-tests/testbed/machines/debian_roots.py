"""Minimal Debian systems in folders."""

import fcntl
import os
import pathlib
import shutil
import zlib

from testbed.harness import Skip
from testbed.paths import ROOT
from testbed.programs import output, require

CURRENT_DEBIAN = "trixie"
LOCAL_CERTIFICATES = "/usr/local/share/ca-certificates"
# The mounts are private, and all processes end with the script.
ENTER = 'mount -t proc proc "$1/proc" && mount --rbind /dev "$1/dev" && exec chroot "$@"'


def new_root(codename, root):
    """Fills the folder with a fresh system. The download is kept in build/."""
    require("debootstrap", "unshare", "chroot")
    if os.geteuid() != 0:
        raise Skip("needs root")
    base = pathlib.Path(ROOT, "build", "debian-" + codename)
    if not base.exists():
        unfinished = base.with_suffix(".unfinished")
        shutil.rmtree(unfinished, ignore_errors=True)
        output("unshare", "--mount", "debootstrap", "--variant=minbase", codename, unfinished)
        shutil.rmtree(unfinished / "var/cache/apt/archives")
        unfinished.rename(base)
    root.mkdir(parents=True, exist_ok=True)
    output("cp", "-a", f"{base}/.", root)
    if os.path.isdir(LOCAL_CERTIFICATES):  # the root downloads from the same servers and proxies as the host
        shutil.copytree(LOCAL_CERTIFICATES, f"{root}{LOCAL_CERTIFICATES}", dirs_exist_ok=True)


def system_with(packages, architectures=(), codename=CURRENT_DEBIAN):
    """Returns the folder of a system with these packages. It is kept in build/, and must not be changed.

    `architectures` begins with the host's. A package of another one has a suffix, as in libssl-dev:arm64.
    """
    names = ",".join(packages)
    system = pathlib.Path(ROOT, "build", f"debian-{codename}-{zlib.crc32(names.encode()):08x}")
    with open(__file__, "rb") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not system.exists():
            require("mmdebstrap")  # it starts no service
            unfinished = system.with_suffix(".unfinished")
            shutil.rmtree(unfinished, ignore_errors=True)
            unfinished.mkdir(parents=True)
            options = ["--variant=apt", "--include=" + names, *("--architectures=" + each for each in architectures)]
            output("unshare", "--mount", "mmdebstrap", *options, codename, unfinished, "http://deb.debian.org/debian")
            unfinished.rename(system)
    return system


def in_root(root, script, prefix=()):
    """Runs a shell script as root, and returns its output."""
    variables = ["PATH=/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND=noninteractive", "LC_ALL=C"]
    variables += [f"{name}={value}" for name, value in os.environ.items() if name.lower().endswith("_proxy")]
    return output(*prefix, "unshare", "--mount", "--pid", "--kill-child", "sh", "-c", ENTER, "sh", root,
                  "env", "-i", *variables, "sh", "-ec", script)
