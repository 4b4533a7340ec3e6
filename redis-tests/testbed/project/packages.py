"""Builds, packages and installs the project, and checks an installation."""

import atexit
import functools
import gzip
import os
import pathlib
import platform
import re
import shutil
import tempfile

from testbed.builds import build_from_head
from testbed.harness import Skip, free_port
from testbed.machines.debian_roots import in_root
from testbed.paths import ROOT
from testbed.programs import DEPLOY, output, require, scratch_folder
from testbed.project.manual_links import links, resolves

SCRIPTS = pathlib.Path(ROOT, "redis-tests/installed")
PROGRAMS = ["capstan-admin", "capstan-bench", "capstan-inspect", "capstan-server"]


def existing_build(context):
    build = pathlib.Path(context.program).parent.parent
    if not (build / "CPackConfig.cmake").exists():
        raise Skip("the server is not in a build folder")
    return build


@functools.cache
def _package_of(build):
    folder = pathlib.Path(tempfile.mkdtemp(prefix="redis-tests."))
    atexit.register(shutil.rmtree, folder)
    output("cpack", "--config", build / "CPackConfig.cmake", "-B", folder)
    package, = folder.glob("capstan_*.deb")
    return package


@functools.cache
def _archive_of(package):
    return pathlib.Path(output(DEPLOY / "archive/build.sh", package, package.parent).strip())


def make_package(context):
    """Returns the Debian package of the existing build. The tests of a process share this file."""
    require("dpkg-shlibdeps", "file")
    return _package_of(existing_build(context))


def make_archive(context):
    """The same for the tar archive."""
    require("patchelf")
    return _archive_of(make_package(context))


def unpack_archive(context, folder):
    """Returns the path of its install.sh."""
    folder.mkdir(parents=True, exist_ok=True)
    output("tar", "-xf", make_archive(context), "-C", folder, "--strip-components=1")
    return folder / "install.sh"


def run_three_nodes(*shell):
    ports = [free_port() for _ in range(6)]
    assert "9 of 9 checks passed" in output(*shell, "-s", *ports, input=(SCRIPTS / "three_nodes.sh").read_text())


def run_three_nodes_in(root, prefix):
    """Runs them as the user capstan."""
    enter = 'mount -t proc proc "$0/proc" && exec chroot --userspec=capstan:capstan "$0" "$@"'
    run_three_nodes(*prefix, "unshare", "--mount", "sh", "-c", enter, root, "bash")


def check_service(context, root, folder):
    """Runs service.sh under systemd in an emulated machine without a network."""
    if platform.machine() != "x86_64" or not shutil.which("qemu-system-x86_64"):
        return context.note("the systemd unit was not run: that needs QEMU on x86-64")
    in_root(root, """
        apt-get update && apt-get install --yes --no-install-recommends systemd logrotate redis-tools && apt-get clean
        apt-get download $(apt-cache depends linux-image-cloud-amd64 | sed -n 's/ *Depends: //p')
        dpkg-deb --fsys-tarfile linux-image-*.deb | tar -x ./boot
        echo 127.0.0.1 localhost >/etc/hosts""")
    shutil.copy(SCRIPTS / "service.sh", root)
    output("mkfs.ext4", "-d", root, folder / "disk", "3G")
    options = "root=/dev/nvme0n1 rootwait rw console=ttyS0 quiet panic=-1 init=/lib/systemd/systemd"
    console = output(
        "qemu-system-x86_64", "-accel", "tcg", "-m", "1G", "-nographic", "-no-reboot", "-nic", "none",
        "-drive", f"file={folder}/disk,format=raw,if=none,id=disk,cache=unsafe", "-device", "nvme,drive=disk,serial=1",
        "-kernel", next(root.glob("boot/vmlinuz-*")), "-append", options + " systemd.run=/service.sh", timeout=1800)
    assert "the service works" in console, console


def check_manual(prefix):
    found = [(page, link) for page in (prefix / "share/doc/capstan").rglob("*.md") for link in links(page)]
    broken = [f"{page.name}: {link}" for page, link in found if not resolves(page, link)]
    assert found and not broken, broken


def completions(prefix, line):
    program, *words = line.split(" ")
    script = 'source "$0"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1)); _capstan; echo "${COMPREPLY[@]}"'
    file = prefix / "share/bash-completion/completions" / program
    return output("bash", "-c", script, file, prefix / "bin" / program, *words).split()


def check_command_lines(prefix):
    assert len({re.findall(r"\d+\.\d+\.\d+", output(prefix / "bin" / each, "--version"))[0] for each in PROGRAMS}) == 1
    for line, expected in (
        *((program + " --vers", "--version") for program in PROGRAMS),
        ("capstan-admin -p 1 res", "reshard restore"),
        ("capstan-admin in", "init"),
        ("capstan-admin init --ren", "--renew"),
        ("capstan-admin --json se", "self-test"),
        ("capstan-admin backup --kee", "--keep --keep-days"),
        ("capstan-admin status --kee", ""),
        ("capstan-admin status --ho", "--host"),
        ("capstan-admin verify ", ""),
        ("capstan-admin --cacert ", ""),
        ("capstan-inspect ", "files log status verify"),
        ("capstan-bench --cac", "--cacert --cacertdir"),
        ("capstan-server --cache-m", "--cache-memory"),
        ("capstan-admin --user backup se", "self-test"),
        ("capstan-admin --user = backup -a list --tls se", "self-test"),
        ("capstan-admin -p ", ""),
        ("capstan-server --requirep", "--requirepass --requirepass-file"),
        ("capstan-server --cluster-secr", "--cluster-secret --cluster-secret-file"),
        ("capstan-server --check", "--check-config"),
    ):
        assert completions(prefix, line) == expected.split(), line
    hidden = {"--cluster", "--cluster-previous-secret-file", "--sentinel", "--user", "--tls-key-file-pass-file"}
    assert hidden <= set(completions(prefix, "capstan-server --"))


def check_installation(prefix):
    check_command_lines(prefix)
    check_manual(prefix)
    assert sorted(os.listdir(prefix / "bin")) == PROGRAMS
    for program in PROGRAMS:
        assert f"=> {prefix}/bin/../lib/capstan/libstdc++.so.6" in output("ldd", prefix / "bin" / program)
    for name, text in [*((program + ".1", "sage: capstan") for program in PROGRAMS), ("capstan.conf.5", "appendfsync")]:
        assert text in gzip.decompress((prefix / f"share/man/man{name[-1]}/{name}.gz").read_bytes()).decode()
    run_three_nodes("env", "-i", f"PATH={prefix}/bin:/usr/bin:/bin", "bash")


def build_clone(name, *options):
    def build(folder):
        output("cmake", "-B", "build", "-G", "Ninja", *options, cwd=folder / "source")
        jobs = os.environ.get("JOBS", os.cpu_count())
        output("cmake", "--build", "build", "-j", jobs, "--", "-k0", cwd=folder / "source")

    build_from_head(name, build)


def install_from_clone(name):
    """The clone is gone when the nodes run."""
    folder = pathlib.Path(ROOT, "build", name)
    with scratch_folder() as prefix:
        output("cmake", "--install", "build", "--prefix", prefix, cwd=folder / "source")
        shutil.rmtree(folder)
        check_installation(prefix)
