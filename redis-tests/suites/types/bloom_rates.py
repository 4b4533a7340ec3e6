"""The false-positive rate of a full Bloom filter stays within 1.2 times the requested one."""

import struct

from testbed.clients.checked_calls import ask
from testbed.datatypes.bloom_filters import chunks_of, start
from testbed.marks import quick

# Error rate, capacity, expansion, and the number of layers to fill.
CASES = [(0.01, 100_000, 0, 1), (0.001, 100_000, 0, 1), (0.01, 100, 0, 1), (0.2, 20_000, 0, 1), (0.01, 100, 2, 10),
         (0.01, 1, 2, 15), (0.05, 1, 1, 100), (0.05, 500, 1, 50), (0.5, 1000, 4, 3)]
# Counts the replies of 1 for a range of items. A script saves the time of sending them.
COUNT = """
local items, count = {}, 0
for number = 1, ARGV[4] do items[number] = ARGV[2] .. ':' .. ARGV[3] + number end
for _, reply in ipairs(redis.call(ARGV[1], KEYS[1], unpack(items))) do count = count + reply end
return count
"""


def count_ones(client, command, prefix, first, count):
    return sum(ask(client, "EVAL", COUNT, 1, "k", command, prefix, first + done, min(2000, count - done))
               for done in range(0, count, 2000))


def fill(client, prefix, rate, capacity, expansion=0, layers=1):
    ask(client, "DEL", "k")
    ask(client, "BF.RESERVE", "k", rate, capacity, "EXPANSION", expansion)
    sent, room = 0, sum(capacity * expansion**layer for layer in range(layers))
    while room:
        sent, room = sent + room, room - count_ones(client, "BF.MADD", prefix, sent, room)
    assert count_ones(client, "BF.MEXISTS", prefix, 0, sent) == sent
    assert ask(client, "BF.INFO", "k", "FILTERS") == [layers]


def report(context, client, case, ratio):
    bits = 8 * ask(client, "BF.INFO", "k", "SIZE")[0] / ask(client, "BF.CARD", "k")
    context.note("Bloom filter %s: %.2f times the requested rate, %.1f bits per item" % (case, ratio, bits))
    assert ratio <= 1.2, case


@quick
def test_queries_for_other_items(context):
    with start(context).connect() as client:
        for case in CASES:
            fill(client, context.seed, *case)
            report(context, client, case, count_ones(client, "BF.MEXISTS", "other", 0, round(1000 / case[0])) / 1000)


def rate_from_bits(client):
    """The chance that random bits are all set, in a filter with one layer that has all its blocks."""
    shares = []
    for _, chunk in chunks_of(client, "k"):
        end = 36 + 136 * struct.unpack_from("<I", chunk, 32)[0]
        for _, block in struct.iter_unpack("<Q128s", chunk[36:end]):
            shares.append(int.from_bytes(block, "little").bit_count() / 1024)
    parts, bits, blocks = struct.unpack_from("<BBI", chunk, end + 18)
    assert len(shares) == parts * blocks
    rate = 1
    for part in range(parts):
        rate *= sum(share**bits for share in shares[part * blocks:(part + 1) * blocks]) / blocks
    return rate


def test_rates_that_are_too_low_to_sample(context):
    with start(context).connect() as client:
        for case in [(1e-6, 50_000), (1e-9, 50_000), (1e-24, 50_000)]:
            fill(client, context.seed, *case)
            report(context, client, case, rate_from_bits(client) / case[0])


def test_small_capacities(context):
    with start(context).connect() as client:
        for rate in [0.1, 0.01, 0.001]:
            for capacity in range(1, 500, 7):
                fill(client, context.seed, rate, capacity)
                assert rate_from_bits(client) <= 1.2 * rate, (rate, capacity)
