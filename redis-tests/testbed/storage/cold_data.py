"""Data that is on disk but not in the page cache, and the bytes that a server reads for it."""

import os
import pathlib
import re

from testbed.backup.backup_tools import run_all
from testbed.cluster import DEADLINE_S, local
from testbed.harness import Skip, wait_for
from testbed.monitoring.info_fields import info_number
from testbed.storage.data_files import data_file, incompressible

QUIET = {"io-threads": "1", "shards": "1", "scrub-rate": "0"}
KEYS = 20000
ITEMS = [incompressible(500, n) for n in range(KEYS)]
SOME = range(0, KEYS, 10)
TOO_LITTLE_MEMORY = 16 << 20


def fill(server):
    run_all(server, [("MSET", *[word for n in range(first, first + 500) for word in (n, ITEMS[n])])
                     for first in range(0, KEYS, 500)])


def evict(server):
    for path in data_file(server).parents[1].glob("*/data.mdb"):
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def restart(server):
    """Only pages that the server has not mapped can be evicted. In a compacted file, a start maps few."""
    run_all(server, [("CAPSTAN", "COMPACT")])
    server.restart()
    wait_for(lambda: info_number(server, "lmdb_preloading_shards") == 0, "the preload ends", DEADLINE_S)


def bytes_read(server):
    """From the disk: by all threads, and by the first worker."""
    paths = (pathlib.Path(f"/proc/{server.pid}", name) for name in ("io", f"task/{server.pid}/io"))
    if not os.path.exists("/proc/self/io"):
        raise Skip("the kernel has no I/O accounting")
    return [int(re.search(r"^read_bytes: (\d+)", path.read_text(), re.M)[1]) for path in paths]


def cache_programs(server):
    """A page of code that is read from disk would count too."""
    for path in set(re.findall(r" r-xp .* (/\S+)$", pathlib.Path(f"/proc/{server.pid}/maps").read_text(), re.M)):
        pathlib.Path(path).read_bytes()


def make_cold(server):
    cache_programs(server)
    evict(server)
    first = bytes_read(server)[0]
    run_all(server, [local("EXISTS", n) for n in range(1, 200, 10)])  # so the server notices
    if bytes_read(server)[0] == first:
        raise Skip("the file system keeps the data in memory")
