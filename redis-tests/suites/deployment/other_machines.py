"""Other kernels and file systems, as other_machine.cc imitates them."""

import functools
import struct

from testbed.machines.other_machine import start_on
from testbed.marks import quick_among
from testbed.storage.data_files import PAGE_BYTES, data_file, inspect, maintain
from testbed.workloads.sample_data import assert_holds, contents, fill

MAX_LMDB_PAGE_BYTES = 32768


def page_bytes_of(server):
    with data_file(server).open("rb") as file:
        return struct.unpack_from("<I", file.read(44), 40)[0]


def opens_a_file_of_another_kernel(page_bytes, context):
    context.require_capstan()
    server = start_on(context, context.server(start=False), LMDB_PAGE_BYTES=page_bytes)
    fill(server)
    expected = contents(server)
    server.terminate()
    assert page_bytes_of(server) == min(page_bytes, MAX_LMDB_PAGE_BYTES)

    assert_holds(start_on(context, server), expected)
    assert not server.call("HSET", "written here", "f", "v" * 100_000).is_error
    assert server.call("SAVE").value == b"OK"
    expected = contents(server)
    scrub = maintain(server, "SCRUB")
    assert scrub["scrubbed-bytes"] > 0 and scrub["salvaged-files"] == scrub["lost-ranges"] == 0, scrub
    assert_holds(server.crash(), expected)
    assert inspect(server, "verify").returncode == 0
    maintain(server, "COMPACT")
    assert page_bytes_of(server) == min(PAGE_BYTES, MAX_LMDB_PAGE_BYTES)
    assert_holds(server.restart(), expected)


@quick_among("pages_of_4_kib")
def tests(context):
    for kib in (4, 16, 64):
        yield f"pages_of_{kib}_kib", functools.partial(opens_a_file_of_another_kernel, kib << 10)


def test_free_space_is_counted_in_fragments(context):
    context.require_capstan()
    server = context.server()
    fill(server)
    server.terminate()
    refusal = start_on(context, server, FREE_BLOCKS=256).call("CAPSTAN", "COMPACT")
    assert refusal.is_error and b"MiB of free disk space" in refusal.value, refusal
