"""Looks at a server's data files, and damages them."""

import base64
import glob
import os
import pathlib
import random
import re
import subprocess
from pathlib import Path

from testbed.harness import Server, info
from testbed.storage.directories import refused_start

PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


def incompressible(size: int, seed: int = 0) -> bytes:
    """Text that a data file stores as it is."""
    return base64.b64encode(random.Random(seed).randbytes(size))[:size]


def data_file(server: Server, shard: str = "0") -> Path:
    return Path(server.directory, "shards", shard, "data.mdb")


def overwrite(path: Path, offset: int, data: bytes) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


def flip(path: Path, marker: bytes, distance: int = 0) -> None:
    """Flips a bit so far from every occurrence of the marker."""
    content = path.read_bytes()
    offset = content.index(marker)
    while offset >= 0:
        overwrite(path, offset + distance, bytes([content[offset + distance] ^ 0x40]))
        offset = content.find(marker, offset + 1)


def lose_write(path: Path, before: bytes, old: bytes, new: bytes, pages: int = 1) -> None:
    """Gives the pages that hold `new` the content that those with `old` had `before`, like a dropped write."""
    source = before.index(old) // PAGE_BYTES * PAGE_BYTES
    for found in re.finditer(re.escape(new), path.read_bytes()):
        target = found.start() // PAGE_BYTES * PAGE_BYTES
        overwrite(path, target + 8, before[source + 8:source + pages * PAGE_BYTES])  # after the page's number


def damage_branch_pages(path: Path, chance: random.Random, count: int) -> None:
    """Overwrites some separator keys in so many of the file's branch pages."""
    content = path.read_bytes()
    branches = [start for start in range(0, len(content), PAGE_BYTES) if content[start + 10:start + 12] == b"\1\0"]
    for start in chance.sample(branches, min(count, len(branches))):
        overwrite(path, start + PAGE_BYTES - 256, chance.randbytes(256))


def inspect(server: Server, *arguments: str) -> "subprocess.CompletedProcess[str]":
    program = os.path.join(os.path.dirname(server.program), "capstan-inspect")
    return subprocess.run([program, *arguments, server.directory], capture_output=True, text=True, check=False)


def lmdb_field(server: Server, name: str) -> int:
    with server.connect() as client:
        return int(info(client, "lmdb")["lmdb_" + name])


def maintain(server: Server, *arguments: str) -> dict[str, int]:
    """Runs CAPSTAN SCRUB or CAPSTAN COMPACT, and returns the fields of the reply."""
    with server.connect(timeout=120) as client:
        reply = client.call("CAPSTAN", *arguments)
    assert not reply.is_error, reply.value
    fields = reply.plain()
    return {name.decode(): value for name, value in zip(fields[::2], fields[1::2])}


def journal_bytes(directory: str) -> int:
    """The bytes written to the journal segments under the directory. It holds until a segment is reused."""
    files = [path for path in pathlib.Path(directory).rglob("journal/*/*") if path.name[0].isdigit()]
    return sum(len(path.read_bytes().rstrip(b"\0")) for path in files)


def expect_required(server, *patterns):
    checks = os.path.exists(os.path.join(server.directory, "manifest"))
    for pattern in patterns:
        paths = glob.glob(os.path.join(server.directory, pattern))
        assert paths, pattern
        away = os.path.join(server.root, "away")
        os.rename(min(paths), away)
        said = refused_start(server)
        assert "incomplete" in said and min(paths) in said, (pattern, said)
        assert not checks or inspect(server, "verify").returncode == 1, pattern
        os.rename(away, min(paths))


def journal_files(server):
    found = glob.glob(server.directory + "/journal/**", recursive=True)
    files = sorted(path for path in found if os.path.isfile(path))
    assert files, "no files below %s/journal" % server.directory
    return files


def find_in_journal(server, marker):
    """File and offset of the last place where the bytes stand."""
    found = None
    for path in journal_files(server):
        with open(path, "rb") as file:
            offset = file.read().rfind(marker)
        if offset >= 0:
            found = (path, offset)
    assert found, "the journal does not contain %r" % marker
    return found


def change_byte(path, offset):
    with open(path, "r+b") as file:
        file.seek(offset)
        old = file.read(1)
        file.seek(offset)
        file.write(bytes([old[0] ^ 0x01]))
