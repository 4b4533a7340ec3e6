"""GET, GETRANGE and the bitmap commands read long strings in pieces. They must be right in every stored form."""

import random

from testbed.clients.checked_calls import ask, values
from testbed.cluster import CALM
from testbed.marks import quick
from testbed.storage.cold_data import restart

CHUNK_BYTES = 64 << 10
KEYS = ("a", "b", "c")
OPERATIONS = {
    "AND": lambda a, b, c: a & b & c,
    "OR": lambda a, b, c: a | b | c,
    "XOR": lambda a, b, c: a ^ b ^ c,
    "DIFF": lambda a, b, c: a & ~(b | c),
    "DIFF1": lambda a, b, c: ~a & (b | c),
    "ANDOR": lambda a, b, c: a & (b | c),
    "ONE": lambda a, b, c: (a ^ b ^ c) & ~(a & b & c),
}


def random_strings(choose):
    """One is random. In the others, BITPOS has far to go."""
    sizes = [choose.randrange(CHUNK_BYTES, 4 * CHUNK_BYTES) for _ in range(2)]
    sizes.append(choose.choice([0, 100, 5000, 2 * CHUNK_BYTES]))
    choose.shuffle(sizes)
    return dict(zip(KEYS, map(bytearray, [choose.randbytes(sizes[0]), bytes(sizes[1]), b"\xff" * sizes[2]])))


def set_bits(choose, strings):
    """Changes the model, and returns the commands that do the same."""
    commands = []
    for key, value in strings.items():
        bit, on = choose.randrange(8 * len(value) + 5000), choose.randrange(2)
        value.extend(bytes(max(0, bit // 8 + 1 - len(value))))
        value[bit // 8] = value[bit // 8] & ~(0x80 >> bit % 8) | on << 7 - bit % 8
        commands.append(("SETBIT", key, bit, on))
    return commands


def reads(choose, strings):
    """Yields commands with their replies."""
    for key, value in strings.items():
        first, last = sorted(choose.choice([CHUNK_BYTES + choose.randrange(-1, 2), choose.randrange(5 * CHUNK_BYTES)])
                             for _ in range(2))
        yield ("GETRANGE", key, first, last), value[first:last + 1]
    yield ("MGET", *KEYS, "missing"), [*strings.values(), None]
    for key, value in strings.items():
        bits = format(int.from_bytes(b"\1" + value, "big"), "b")[1:]
        yield ("BITCOUNT", key), bits.count("1")
        for _ in range(6 if bits else 0):
            near_edge = min(len(bits) - 1, 8 * CHUNK_BYTES + choose.randrange(-9, 9))
            first, last = sorted([choose.randrange(len(bits)), choose.choice([0, near_edge, len(bits) - 1])])
            yield ("BITCOUNT", key, first, last, "BIT"), bits.count("1", first, last + 1)
            for bit in "01":
                yield ("BITPOS", key, bit, first, last, "BIT"), bits.find(bit, first, last + 1)
    size = max(map(len, strings.values()))
    for name, operation in OPERATIONS.items():
        keys = choose.sample(KEYS, 3)
        numbers = [int.from_bytes(strings[key].ljust(size, b"\0"), "big") for key in keys]
        yield ("BITOP", name, "result", *keys), size
        yield ("GET", "result"), operation(*numbers).to_bytes(size, "big")
    yield ("BITOP", "NOT", "result", "a"), len(strings["a"])
    yield ("GET", "result"), bytes(byte ^ 255 for byte in strings["a"]) or None


def check(client, choose, strings, writes=(), in_multi=False):
    commands, expected = zip(*reads(choose, strings))
    sent = [*writes, *commands]
    replies = values(client, [("MULTI",), *sent, ("EXEC",)])[-1] if in_multi else values(client, sent)
    wrong = [command for command, reply, right in zip(commands, replies[len(writes):], expected) if reply != right]
    assert not wrong, wrong


def check_changing(client, choose):
    strings = random_strings(choose)
    values(client, [("SET", key, bytes(value)) for key, value in strings.items()])
    check(client, choose, strings)
    for in_multi in (False, True):
        check(client, choose, strings, set_bits(choose, strings), in_multi)
    return strings


@quick
def test_in_memory_and_on_disk(context):
    context.require_capstan()
    server = context.server({"cache-memory": "1mb"})
    for seed in range(3):
        choose = random.Random(seed)
        with server.connect() as client:
            strings = check_changing(client, choose)
        restart(server)
        with server.connect() as client:
            ask(client, "GETBIT", "a", 0)  # only the first chunk need be in memory
            check(client, choose, strings)


@quick
def test_with_uncommitted_changes_and_patches(context):
    leader = context.cluster(3, CALM).wait_for_leader()
    for seed, level in enumerate(["STRONG", "LOCAL"] * 2):
        with leader.connect() as client:
            ask(client, "CONSISTENCY", level)
            check_changing(client, random.Random(seed))
