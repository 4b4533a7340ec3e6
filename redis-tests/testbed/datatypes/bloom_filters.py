"""Checks Bloom filters, and reads and builds their dumps."""

import struct

from testbed.clients.checked_calls import ask
from testbed.migration.import_tools import rdb_string, with_trailer

PAYLOAD_HEAD = bytes.fromhex("078109aa6cb5a9c11401")  # the RDB type and the module id


def start(context, directives=()):
    context.require_capstan()
    return context.server(directives)


def has_all(client, key, items):
    return ask(client, "BF.MEXISTS", key, *items) == [1] * len(items)


def chunks_of(client, key):
    iterator, data = ask(client, "BF.SCANDUMP", key, 0)
    while iterator != 0:
        assert 0 < iterator < 2**53
        yield iterator, data
        iterator, data = ask(client, "BF.SCANDUMP", key, iterator)
    assert data == b""


def tally(layer, items, owner=0, written_ms=0):
    return b"\3" + bytes.fromhex(layer) + struct.pack(">BQ", 0, owner), struct.pack("<QQ", items, written_ms)


def restore_elements(client, key, elements):
    body = b"".join(b"\5" + rdb_string(bytes(text)) for element in elements for text in element)
    return client.call("RESTORE", key, 0, with_trailer(PAYLOAD_HEAD + body + b"\0"), "REPLACE")
