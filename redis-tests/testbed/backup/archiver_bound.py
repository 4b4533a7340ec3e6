"""The bound on the archiver's memory, as docs/reference/backup.md states it.

The archiver holds one frame of the change feed and one segment, and lists the location after each backup. The allocator
keeps freed buffers, so resident memory creeps towards the bound for hours.
"""

BUFFER_BYTES = 32 << 20
BYTES_PER_FILE = 400


def max_anonymous_bytes(files: int) -> int:
    """For a location with so many files, and transactions of under a megabyte."""
    return BUFFER_BYTES + BYTES_PER_FILE * files
