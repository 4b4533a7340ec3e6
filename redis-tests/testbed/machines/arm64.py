"""Cross-builds the server for ARM64, and runs it under qemu-user.

The compiler, the libraries and QEMU are in a Debian root under build/. The host gets no foreign architecture and no
binfmt handler, so the emulated server cannot execute itself anew.
"""

import functools
import os
import pathlib
import platform
import shlex
from typing import Any

from testbed.harness import Server, Skip, info
from testbed.machines.debian_roots import in_root, system_with
from testbed.paths import DEPLOY, ROOT
from testbed.programs import output, require

TOOLS = ["g++-aarch64-linux-gnu", "ninja-build", "pkgconf", "ccache", "qemu-user"]
DEBIAN_WITH_GCC_16 = "forky"
ELF_MACHINE_ARM64 = 183
# In the root, the source tree is /mnt and the build folder /srv. The paths are the same for every checkout, for ccache.
MOUNT = """
    mount --bind -o ro "$1" "$3/mnt"
    mount --bind "$2" "$3/srv"
    mount -t tmpfs tmpfs "$3/tmp"
    shift 3
    exec "$@"
"""
COMPILE = """
    export CCACHE_DIR=/srv/ccache PKG_CONFIG_LIBDIR=/usr/lib/aarch64-linux-gnu/pkgconfig:/usr/share/pkgconfig
    /srv/cmake/bin/cmake -S /mnt -B /srv/build -G Ninja -DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR=aarch64 \\
      -DCMAKE_C_COMPILER=aarch64-linux-gnu-gcc -DCMAKE_CXX_COMPILER=aarch64-linux-gnu-g++ \\
      -DCAPSTAN_TOOLS=OFF -DCAPSTAN_TESTS=OFF
    ninja -C /srv/build -j {jobs} bin/capstan-server
"""


def script_setting(expression: str) -> str:
    """Expands variables of the scripts behind ./capstan."""
    return output("bash", "-c", f"source settings.sh; source packages.sh; echo {expression}", cwd=DEPLOY / "local")


@functools.cache
def cross_system() -> pathlib.Path:
    """Returns the Debian root. It has the ARM64 packages of the libraries that `./capstan up` installs."""
    libraries = [name + ":arm64" for name in script_setting("${server_packages[@]}").split() if name.endswith("-dev")]
    return system_with(TOOLS + libraries, architectures=("amd64", "arm64"), codename=DEBIAN_WITH_GCC_16)


def build_folder() -> pathlib.Path:
    """Each root has its own, because CMake remembers the libraries that it found."""
    return cross_system().with_name(cross_system().name + "-arm64")


def arm_binary() -> pathlib.Path:
    return build_folder() / "build/bin/capstan-server"


def arm_program() -> str:
    """Returns a script that can take the place of a native server. For a test that has needs_build(cross_build)."""
    return str(build_folder() / "capstan-server")


def emulator() -> pathlib.Path:
    """It is linked statically, so it runs outside the root."""
    return cross_system() / "usr/bin/qemu-aarch64"


def write_launcher() -> None:
    # QEMU's option -L would also redirect the server's own files, if the root has files at the same paths.
    libraries = cross_system() / "usr/lib/aarch64-linux-gnu"
    command = [emulator(), libraries / "ld-linux-aarch64.so.1", "--library-path", libraries, arm_binary()]
    launcher = pathlib.Path(arm_program())
    launcher.write_text(f'#!/bin/sh\nexec {shlex.join(map(str, command))} "$@"\n')
    launcher.chmod(0o755)


@functools.cache
def compile_once() -> None:
    build_folder().mkdir(exist_ok=True)
    if not (cmake := build_folder() / "cmake").exists():  # that of the root is too old
        output("micromamba", "create", "--yes", "--prefix", cmake, "--override-channels", "--channel", "conda-forge",
               "cmake=4.4")
    mounted = ["unshare", "--mount", "sh", "-ec", MOUNT, "sh", ROOT, build_folder(), cross_system()]
    in_root(cross_system(), COMPILE.format(jobs=int(script_setting("$jobs"))), prefix=mounted)
    write_launcher()


def cross_build(context: Any) -> None:
    """Builds the working tree, like the native server. A later run compiles only the files that have changed."""
    context.require_deep()
    context.require_capstan()
    if platform.machine() != "x86_64":
        raise Skip("needs an x86-64 host, for the native nodes and the cross compiler")
    if os.geteuid() != 0:
        raise Skip("needs root, for the Debian system that holds the cross compiler")
    require("unshare", "chroot", "micromamba")
    compile_once()


def runs_on_arm(server: Server) -> bool:
    """Asks the server, and fails unless the kernel's view of its process agrees."""
    claimed = "aarch64" in info(server, "server")["os"]
    process = pathlib.Path("/proc", str(server.pid))
    assert (process / "exe").samefile(emulator()) == claimed, info(server, "server")["os"]
    assert (str(arm_binary().resolve()) in (process / "maps").read_text()) == claimed
    with arm_binary().open("rb") as binary:
        assert int.from_bytes(binary.read(20)[18:], "little") == ELF_MACHINE_ARM64
    return claimed
