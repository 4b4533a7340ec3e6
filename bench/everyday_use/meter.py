"""Reads the resources that one node uses."""
import contextlib
import pathlib
import re

import servers
from testbed.cluster import Node
from testbed.harness import info


class Meter:
    """Counts from its creation on. Call sample() often while the node is under load."""

    def __init__(self, node: Node) -> None:
        self.peak_memory_bytes = 0
        self._node = node
        self._segment_bytes: dict[tuple[int, int], int] = {}  # by worker and segment number
        self._initial = self._totals()

    def sample(self) -> None:
        # The kernel's own peak would include the mapped journal and data files.
        self.peak_memory_bytes = max(self.peak_memory_bytes, self._node.rss_bytes("RssAnon:"))
        for path in pathlib.Path(self._node.directory).glob("journal/*/*.wal"):
            with contextlib.suppress(FileNotFoundError):  # a flush has released the segment
                self._segment_bytes[int(path.parent.name), int(path.stem)] = path.stat().st_size

    def costs(self) -> dict[str, float]:
        return {name: total - self._initial[name] for name, total in self._totals().items()}

    def _totals(self) -> dict[str, float]:
        self.sample()
        return {"cpu_us": servers.own_cpu_s(self._node.pid) * 1e6,
                "journal_bytes": self._journal_bytes(),
                "disk_bytes": self._written_bytes()}

    def _journal_bytes(self) -> int:
        """INFO gives the end of each worker's journal as a segment number and an offset, in 32 bits each."""
        with self._node.connect() as client:
            journals = {int(name.removeprefix("journal")): text for name, text in info(client).items()
                        if re.fullmatch(r"journal\d+", name)}
        if not journals:
            raise RuntimeError("INFO has no journal positions")
        total = 0
        for worker, text in journals.items():
            fields = dict(field.split("=") for field in text.split(","))
            segment, offset = divmod(int(fields["written"]), 1 << 32)
            total += offset + sum(size for (owner, number), size in self._segment_bytes.items()
                                  if owner == worker and number < segment)
        return total

    def _written_bytes(self) -> int:
        """Returns the bytes of all write calls, which excludes send() and small appends through a memory map.

        The kernel's write_bytes charges a whole large folio for each small write, far more than reaches the disk.
        """
        lines = pathlib.Path(f"/proc/{self._node.pid}/io").read_text().splitlines()
        return int(dict(line.split(": ") for line in lines)["wchar"])
