"""Small file systems, which a test can fill."""

import contextlib
import os
import shutil
import subprocess

from testbed.harness import Skip

MEGABYTE = 1 << 20
SMALL = {"journal-segment-size": "1mb", "io-threads": 1, "disk-reserve": 0}


@contextlib.contextmanager
def small_filesystem(parent, megabytes):
    """A file system of the given size; only root can make one."""
    path = os.path.join(parent, "small")
    os.makedirs(path, exist_ok=True)
    done = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", "size=%dm" % megabytes, "redis-tests", path], capture_output=True, check=False
    )
    if done.returncode != 0:
        raise Skip("no tmpfs can be mounted here: " + done.stderr.decode().strip())
    try:
        yield path
    finally:
        subprocess.run(["umount", "-l", path], check=False)


def fill_up(path):
    """A file that takes all the space that is left; returns its name."""
    name = os.path.join(path, "ballast")
    with open(name, "wb", buffering=0) as file:
        for piece in (MEGABYTE, 4096, 1):
            try:
                while True:
                    file.write(b"\0" * piece)
            except OSError:
                pass
    return name


@contextlib.contextmanager
def small_disks(*servers, megabytes=64):
    with contextlib.ExitStack() as stack:
        for server in servers:
            server.directory = stack.enter_context(small_filesystem(server.root, megabytes)) + "/data"
            stack.callback(lambda server=server: server.process and server.kill())
        yield


def segments_of(size):
    return {"journal-min-segment-size": size, "journal-segment-size": size}


def fill(server):
    fill_up(os.path.dirname(server.directory))


def free(server):
    os.remove(os.path.dirname(server.directory) + "/ballast")


def restart_without_room(node):
    """Smaller segments are of no use to it, and no new one fits."""
    node.kill()
    fill(node)
    node.directives.update(segments_of("16mb"))
    node.start()


def write_keys(server, count, value):
    with server.connect() as client:
        for first in range(0, count, 500):
            client.pipeline([["SET", i, value] for i in range(first, min(first + 500, count))])
        assert client.call("SAVE").value == b"OK"


@contextlib.contextmanager
def server_on(context, kind, directives=()):
    """A running server on a small file system of its own, and the mount point."""
    context.require_capstan()
    server = context.server({"io-threads": 1, "disk-reserve": 0, **dict(directives)}, start=False)
    image, path = server.root + "/image", server.root + "/mount"
    os.mkdir(path)
    for step in (["truncate", "-s", "300M", image], ["mkfs." + kind, image], ["mount", "-o", "loop", image, path]):
        if not shutil.which(step[0]) or subprocess.run(step, capture_output=True, check=False).returncode != 0:
            raise Skip("no %s can be mounted here" % kind)
    try:
        server.directory = path + "/data"
        yield server.start(), path
    finally:
        server.kill()
        subprocess.run(["umount", "-l", path], check=False)
