"""Process 1 of testbed.machines.isolated_machine. It runs in the new namespaces, and makes a Debian system their root.

Arguments: the machine's folder, the system's folder, and the host's programs that the machine gets.
"""

import os
import pathlib
import subprocess
import sys

ADDRESS = "10.200.0.1"
ENVIRONMENT = {"HOME": "/root", "LANG": "C.UTF-8", "PATH": "/usr/sbin:/usr/bin:/opt/bin"}
# A kubelet insists on these values, and would set them for the whole host. It gets plain files instead.
KUBELET_SETTINGS = {"vm/overcommit_memory": 1, "vm/panic_on_oom": 0, "kernel/panic": 10, "kernel/panic_on_oops": 1}


def run(*command):
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)


def mount(kind, target, options="rw"):
    os.makedirs(target, exist_ok=True)
    run("mount", "-t", kind, "-o", options, kind, target)


def bind(source, target, mode="rw"):
    run("mount", "-o", "bind," + mode, source, target)


def cgroups():
    """This process' cgroup in each hierarchy, by the controllers. The unified hierarchy has none."""
    return dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())


def mount_files(folder, system, programs):
    """Changes go to the machine's folder, so machines can share a system. Images cannot be stored on an overlay."""
    for name in ("changes", "work"):
        os.mkdir(f"{folder}/{name}")
    mount("overlay", folder + "/root", f"lowerdir={system},upperdir={folder}/changes,workdir={folder}/work")
    os.chdir(folder + "/root")
    for path in ("shared", "var/log", "var/lib/docker", "var/lib/containerd", "var/lib/kubelet"):
        for each in (path, "../" + path):
            os.makedirs(each, exist_ok=True)
        bind("../" + path, path)
    os.mkdir("opt/bin")
    for program in programs:
        target = pathlib.Path("opt/bin", os.path.basename(program))
        target.touch()
        bind(program, target, "ro")
    mount("tmpfs", "run", "mode=755")


def mount_devices():
    mount("tmpfs", "dev", "mode=755")
    run("cp", "-a", *("/dev/" + name for name in ("null", "zero", "full", "random", "urandom", "tty")), "dev")
    mount("devpts", "dev/pts", "newinstance,ptmxmode=666")
    os.mkdir("dev/shm")
    # The kubelet opens kmsg, but must not read the host's messages.
    links = dict(kmsg="null", ptmx="pts/ptmx", fd="/proc/self/fd", stdin="fd/0", stdout="fd/1", stderr="fd/2")
    for name, target in links.items():
        os.symlink(target, "dev/" + name)


def mount_kernel_interfaces():
    """Only the machine's own network and cgroups are writable."""
    mount("proc", "proc")
    mount("sysfs", "sys")
    for path in ("proc/sys", "proc/sys/net", "sys/devices/virtual/net"):
        bind(path, path)
    for path in ("proc/sys", "sys"):
        run("mount", "-o", "remount,bind,ro", path)
    for name, value in KUBELET_SETTINGS.items():
        file = pathlib.Path("run", os.path.basename(name))
        file.write_text(f"{value}\n")
        bind(file, "proc/sys/" + name)
    mount("tmpfs", "sys/fs/cgroup", "mode=755")
    for controllers in filter(None, cgroups()):
        options = controllers.replace("name=", "none,name=")
        mount("cgroup", "sys/fs/cgroup/" + controllers.removeprefix("name="), options)


def leave_host():
    os.mkdir("host")
    run("pivot_root", ".", "host")
    os.chdir("/")
    run("umount", "--lazy", "/host")
    run("mount", "--make-rshared", "/")


def set_up_network():
    """No interface leads out. With a resolver on loopback, Docker would give containers a public one."""
    files = {"resolv.conf": "nameserver " + ADDRESS, "hosts": "127.0.0.1 localhost machine", "machine-id": "1" * 32}
    for name, text in files.items():
        pathlib.Path("/etc", name).write_text(text + "\n")
    run("hostname", "machine")
    for line in ("link set lo up", "link add eth0 up type bridge", f"address add {ADDRESS}/24 dev eth0"):
        run("ip", *line.split())


def main(folder, system, *programs):
    assert os.getpid() == 1, "this must run in namespaces of its own"
    outer_pid = os.readlink("/proc/self")
    os.umask(0o022)
    mount_files(folder, system, programs)
    mount_devices()
    mount_kernel_interfaces()
    leave_host()
    set_up_network()
    print(outer_pid, flush=True)
    os.execvp("tini", ["tini", "--", "cat"])  # until its input ends


if __name__ == "__main__":
    main(*sys.argv[1:])
