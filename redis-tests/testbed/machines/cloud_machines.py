"""Small cloud machines on one host: a memory limit that covers the page cache, and a disk with a budget of requests.

    with isolated_host(programs) as host, Machine(host, folder, memory_mib=1024) as machine:
        subprocess.Popen([*machine.wrap, program, "--dir", machine.disk])

A machine has a loop device with ext4, and a memory cgroup (v1 or v2) below the caller's. Below the device,
bench/cloud_volume.cc imitates a default gp3 volume: reads and writes share one budget, and each has a latency.
That program and the host's cache of the image count for the caller's memory, not for the machine's.
If the caller of isolated_host() is killed, the mounts, devices and images are released and the queue settings restored.
"""
import contextlib
import ctypes
import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

from testbed.harness import wait_for
from testbed.machines.memory_limit import write
from testbed.paths import ROOT

IOPS, BYTES_PER_S = 3000, 125 << 20
READ_LATENCY_S, WRITE_LATENCY_S = 0.0006, 0.0009
QUEUE_SETTINGS = {"max_sectors_kb": 256, "read_ahead_kb": 128, "nr_requests": 64}  # as with such a volume
libc = ctypes.CDLL(None, use_errno=True)


class Missing(Exception):
    """The host lacks something that the machines need."""


class Host(NamedTuple):
    version: int  # of cgroups
    memory: Path  # the caller's cgroup
    volume_program: Path


def disk_gib_for(keys: int) -> int:
    return 12 + (keys * 2000 >> 30)


def run(*words: object) -> str:
    return subprocess.check_output(list(map(str, words)), text=True).strip()


@contextlib.contextmanager
def uninterrupted() -> Iterator[None]:
    before = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGINT, signal.SIGTERM, signal.SIGHUP})
    try:
        yield
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)


def find_host(programs: Path) -> Host:
    """`programs` is the folder with capstan-cloud-volume."""
    volume_program = programs.absolute() / "capstan-cloud-volume"
    missing = [name for name in ("losetup", "mkfs.ext4", "mount", "ip", str(volume_program)) if not shutil.which(name)]
    missing += ["root"] * (os.geteuid() != 0) + ["loop devices"] * (not os.path.exists("/dev/loop-control"))
    missing += ["/dev/fuse"] * (not os.path.exists("/dev/fuse"))
    own = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    if "memory" in own:
        host = Host(1, Path("/sys/fs/cgroup/memory" + own["memory"]), volume_program)
    else:
        group = Path("/sys/fs/cgroup" + own.get("", ""))
        host, listed = Host(2, group, volume_program), group / "cgroup.controllers"
        is_alone = listed.exists() and (group / "cgroup.procs").read_text().split() == [str(os.getpid())]
        if not is_alone or "memory" not in listed.read_text().split():
            missing.append("a cgroup of its own with the memory controller "
                           "(put `systemd-run --scope -p Delegate=yes` before the command)")
    missing += [f"write access to {host.memory}"] * (not os.access(host.memory, os.W_OK))
    if missing:
        raise Missing(", ".join(missing))
    return host


@contextlib.contextmanager
def isolated_host(programs: Path) -> Iterator[Host]:
    """Moves this process into new mount and network namespaces for good. Enter it before any thread starts."""
    host, new_mounts, new_network = find_host(programs), 0x20000, 0x40000000
    if libc.unshare(new_mounts | new_network) != 0:
        raise Missing(f"mount and network namespaces ({os.strerror(ctypes.get_errno())})")
    run("mount", "--make-rprivate", "/")
    run("ip", "link", "set", "lo", "up")
    with contextlib.ExitStack() as undo:
        if host.version == 2:  # only a cgroup without processes can pass controllers on
            leaf = host.memory / f"capstan-{os.getpid()}"
            leaf.mkdir()
            undo.callback(leaf.rmdir)
            write(leaf / "cgroup.procs", os.getpid())
            undo.callback(write, host.memory / "cgroup.procs", os.getpid())
            write(host.memory / "cgroup.subtree_control", "+memory")
            undo.callback(write, host.memory / "cgroup.subtree_control", "-memory")
        yield host


def start_helper(*words: object, **options: Any) -> subprocess.Popen:
    """Starts a program that cleans up when its input ends, which it also does if this process or its group is killed.

    Leaving the result's `with` block ends the input and waits."""
    return subprocess.Popen(list(map(str, words)), stdin=subprocess.PIPE, bufsize=0, start_new_session=True, **options)


class Machine:
    """A program runs on the machine if its command line begins with `wrap`. The disk is mounted at `disk`."""

    def __init__(self, host: Host, disk: Path, memory_mib: int, disk_gib: int = 20) -> None:
        self.version, self.disk, self.memory_mib, self.disk_gib = host.version, disk, memory_mib, disk_gib
        self._volume_program, self._memory = host.volume_program, host.memory / f"capstan-{os.getpid()}-{disk.name}"
        self.wrap = ["sh", "-ec", 'echo $$ > "$0/cgroup.procs"; exec "$@"', str(self._memory)]

    def __enter__(self) -> "Machine":
        with contextlib.ExitStack() as undo:
            with uninterrupted():
                self._make_disk(undo)
                self._memory.mkdir()
                undo.callback(self._memory.rmdir)
            try:
                self.limit(self.memory_mib)
                self.throttle(True)
            except FileNotFoundError as error:
                raise Missing(f"a kernel with {error.filename}") from None
            self._undo = undo.pop_all()
        return self

    def __exit__(self, *_: object) -> None:
        with uninterrupted(), self._undo:
            with contextlib.suppress(OSError):  # the processes must end even if the volume has
                self.throttle(False)
            self.kill()

    def _make_disk(self, undo: contextlib.ExitStack) -> None:
        self.disk.mkdir(parents=True)
        undo.callback(self.disk.rmdir)
        image, file = self.disk / "image", self.disk / "volume"
        with contextlib.ExitStack() as names:  # the volume and the device keep their files open, and need no names
            for path in (image, file):
                path.touch()
                names.callback(path.unlink)
            os.truncate(image, self.disk_gib << 30)
            run("mkfs.ext4", "-q", "-T", "largefile", "-E", "lazy_itable_init=0", image)
            # With its priority, a busy host adds little to the latency.
            self._volume = undo.enter_context(start_helper("nice", "-n", -10, self._volume_program, image, file,
                                                           stdout=subprocess.PIPE))
            if not self._volume.stdout.readline():
                raise Missing("permission to mount with /dev/fuse")
            names.callback(run, "umount", "--lazy", file)
            self._device = Path(run("losetup", "--find", "--show", "--direct-io=on", file))
            opened = undo.enter_context(self._device.open("rb"))
            run("losetup", "--detach", self._device)  # takes effect when the device is closed
        # Queue settings outlast the detachment. The helper keeps the device open until it has restored them.
        queue = Path(f"/sys/block/{self._device.name}/queue")
        restore = [f"echo {(queue / name).read_text().strip()} > {queue / name}" for name in QUEUE_SETTINGS]
        undo.enter_context(start_helper("sh", "-c", "; ".join(["read _", *restore]), pass_fds=[opened.fileno()]))
        for name, value in QUEUE_SETTINGS.items():
            write(queue / name, value)
        run("mount", self._device, self.disk)
        undo.callback(subprocess.call, ["umount", "--lazy", "--quiet", self.disk])

    def limit(self, memory_mib: int) -> None:
        write(self._memory / ("memory.max" if self.version == 2 else "memory.limit_in_bytes"), memory_mib << 20)
        with contextlib.suppress(FileNotFoundError):  # a kernel without swap
            write(self._memory / ("memory.swap.max" if self.version == 2 else "memory.swappiness"), 0)

    def throttle(self, on: bool, read_bytes_per_s: int = BYTES_PER_S) -> None:
        """Switches the disk's budget and latency on or off."""
        limits = (IOPS, BYTES_PER_S, read_bytes_per_s, READ_LATENCY_S, WRITE_LATENCY_S)
        self._volume.stdin.write(" ".join(str(limit if on else 0) for limit in limits).encode() + b"\n")
        if not self._volume.stdout.readline():
            raise OSError(f"the volume of {self.disk.name} has ended")

    def kill(self) -> None:
        """Sends SIGKILL to the machine's processes, and waits for their end."""
        def is_empty() -> bool:
            pids = (self._memory / "cgroup.procs").read_text().split()
            for pid in pids:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(int(pid), signal.SIGKILL)
            return not pids

        wait_for(is_empty, f"the processes of {self.disk.name} end", 600)

    def reboot(self) -> None:
        """Kills the processes and empties the page cache. Unlike a power failure, it keeps unsynced writes."""
        self.kill()
        run("umount", self.disk)
        run("mount", self._device, self.disk)

    def pin_cache(self, file: Path) -> None:
        """Until the next reboot, the file's pages stay cached once they are read. Some hosts drop idle pages."""
        script = Path(ROOT, "bench/pin_cache.py")
        subprocess.Popen([*self.wrap, "setpriv", "--pdeathsig", "KILL", sys.executable, script, file],
                         start_new_session=True)

    def killed_for_memory(self) -> bool:
        events = self._memory / ("memory.events" if self.version == 2 else "memory.oom_control")
        return "oom_kill 0" not in events.read_text()

    def io(self) -> dict[str, int]:
        """The disk's counters, of which only differences have a meaning."""
        n = list(map(int, Path(f"/sys/block/{self._device.name}/stat").read_text().split()))
        return {"reads": n[0], "MiB read": n[2] >> 11, "writes": n[4] - n[15], "MiB written": n[6] >> 11,
                "syncs": n[15]}
