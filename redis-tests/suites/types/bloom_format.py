"""The stored format of Bloom filters, BF.SCANDUMP and BF.LOADCHUNK, and malformed input."""

import struct

from testbed.clients.checked_calls import ask, refusal
from testbed.datatypes.bloom_filters import chunks_of, has_all, restore_elements, start, tally
from testbed.marks import quick

LAST_ITERATOR = 2**52
# After BF.INSERT k CAPACITY 1 ERROR 0.000004 ITEMS apple pear: the two layers, and the set bits by block address.
PINNED_LAYERS = ["c12f39085f4a12720000000000000001020001110100000000000000",
                 "c12f39085f4a127200010000000000020200020a01000000e355d306"]
PINNED_BLOCKS = {
    0x4CBBB7ECA65A4: [60, 109, 134, 270, 303, 317, 352, 392, 403, 458, 567, 621, 653, 708, 742, 837, 892],
    0x58C8DEA9CE71B: [101, 122, 282, 489, 517, 567, 625, 662, 756, 968],
    0x58C8DEA9CE71C: [74, 142, 214, 226, 318, 357, 574, 911, 920, 944],
}
PINNED_SOURCE = 0xA921E3704FDA881D


def with_checksum(body):
    crc = 0
    for byte in body:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (crc & 1) * 0x95AC9329AC4BC9B5
    return bytes(body) + struct.pack("<Q", crc)


def block_of(bits):
    return sum(1 << bit for bit in bits).to_bytes(128, "little")


def pinned_elements():
    blocks = [(struct.pack(">Q", 2**63 + 2 * address + 1), block_of(bits)) for address, bits in PINNED_BLOCKS.items()]
    return [tally(layer, 1) for layer in PINNED_LAYERS] + blocks


def pinned_chunk():
    """Without its checksum."""
    return b"".join([b"CAPSBF01", struct.pack("<QQQI", PINNED_SOURCE, 0, LAST_ITERATOR, len(PINNED_BLOCKS)),
                     *[struct.pack("<Q", address) + block_of(bits) for address, bits in PINNED_BLOCKS.items()],
                     *[bytes.fromhex(layer) + struct.pack("<Q", 1) for layer in PINNED_LAYERS]])


@quick
def test_the_stored_format_is_fixed(context):
    with start(context).connect() as client:
        ask(client, "BF.INSERT", "k", "CAPACITY", 1, "ERROR", 0.000004, "ITEMS", "apple", "pear")
        assert list(chunks_of(client, "k")) == [(LAST_ITERATOR, with_checksum(pinned_chunk()))]
        assert restore_elements(client, "restored", pinned_elements()).value == b"OK"
        assert ask(client, "BF.MEXISTS", "restored", "apple", "pear", "plum") == [1, 1, 0]
        assert ask(client, "BF.INFO", "restored") == ask(client, "BF.INFO", "k")


def test_a_load_replaces_the_filter(context):
    with start(context).connect() as client:
        ask(client, "BF.RESERVE", "empty", 0.1, 7, "NONSCALING")
        ask(client, "BF.INSERT", "grown", "ERROR", 1e-12, "ITEMS", *range(20_000))
        for key in ["empty", "grown"]:
            ask(client, "BF.ADD", "copy", "old")
            for chunk in chunks_of(client, key):
                ask(client, "BF.LOADCHUNK", "copy", *chunk)
            assert ask(client, "BF.INFO", "copy") == ask(client, "BF.INFO", key)
            assert ask(client, "BF.EXISTS", "copy", "old") == 0
        assert has_all(client, "copy", range(20_000))


def test_additions_during_a_dump(context):
    with start(context).connect() as client:
        ask(client, "BF.INSERT", "k", "CAPACITY", 30_000, "ERROR", 1e-20, "ITEMS", *range(29_900))
        for number, chunk in enumerate(chunks_of(client, "k")):
            ask(client, "BF.MADD", "k", *["%d:%d" % (number, item) for item in range(200)])
            ask(client, "BF.LOADCHUNK", "copy", *chunk)
        assert number > 2 and ask(client, "BF.INFO", "copy", "FILTERS") == [2]
        assert has_all(client, "copy", range(29_900))


def test_a_partly_loaded_filter_gives_no_answers(context):
    server = start(context)
    ask(server, "BF.INSERT", "k", "CAPACITY", 10**8, "ITEMS", *range(3000))
    ask(server, "COPY", "k", "other")
    first, second, third = chunks_of(server, "k")
    assert "not found" in refusal(server, "BF.LOADCHUNK", "copy", *second)
    assert "another chunk" in refusal(server, "BF.LOADCHUNK", "copy", second[0], first[1])
    ask(server, "BF.LOADCHUNK", "copy", *first)
    server.restart()
    for command in ["BF.EXISTS copy 1", "BF.ADD copy 1", "BF.CARD copy", "BF.INFO copy", "BF.SCANDUMP copy 0"]:
        assert "partly loaded" in refusal(server, *command.split())
    for chunk in [third, list(chunks_of(server, "other"))[1]]:
        assert "does not follow" in refusal(server, "BF.LOADCHUNK", "copy", *chunk)
    for chunk in [second, third]:
        ask(server, "BF.LOADCHUNK", "copy", *chunk)
    assert has_all(server, "copy", range(3000))


def damaged(choose, data):
    """Changes, removes or inserts a byte."""
    at = choose.randrange(len(data))
    byte = bytes([choose.choice([0, 1, 0xFF, choose.randrange(256)])])
    return data[:at] + byte * choose.choice([0, 1, 1, 1, 2]) + data[at + 1:]


def works(client, key):
    """A filter is either refused as malformed, or finds the items that it takes."""
    reply, dump = client.call("BF.MADD", key, *range(10)), client.call("BF.SCANDUMP", key, 0)
    assert all(b"malformed" in each.value for each in (reply, dump) if each.is_error), (reply, dump)
    if not reply.is_error:
        assert ask(client, "BF.MEXISTS", key, *range(10)) == [int(not item.is_error) for item in reply.value]
        assert ask(client, "BF.CARD", key) >= 0
    return not reply.is_error


def test_damaged_chunks(context):
    whole, loaded = with_checksum(pinned_chunk()), 0
    with start(context).connect() as client:
        for at in range(len(whole)):
            for data in [whole[:at], whole[:at] + bytes([whole[at] ^ 1]) + whole[at + 1:]]:
                assert "received bad data" in refusal(client, "BF.LOADCHUNK", "k", LAST_ITERATOR, data)
        assert ask(client, "EXISTS", "k") == 0
        for _ in range(500):
            data = with_checksum(damaged(context.random, pinned_chunk()))
            if not client.call("BF.LOADCHUNK", "k", LAST_ITERATOR, data).is_error:
                assert works(client, "k")
                loaded += 1
        assert 0 < loaded < 500


def test_damaged_elements(context):
    outcomes = set()
    with start(context).connect() as client:
        for _ in range(600):
            elements = [list(element) for element in pinned_elements()]
            element, part = context.random.choice(elements), context.random.choice([0, 0, 1])
            element[part] = damaged(context.random, element[part])
            if not restore_elements(client, "k", elements).is_error:
                outcomes.add(works(client, "k"))
        assert outcomes == {False, True}
        tallies, blocks = pinned_elements()[:2], pinned_elements()[2:]
        assert restore_elements(client, "short", tallies + [(name, b"") for name, _ in blocks]).value == b"OK"
        assert has_all(client, "short", ["apple", "pear"])
        assert restore_elements(client, "no layers", blocks).value == b"OK" and works(client, "no layers")
