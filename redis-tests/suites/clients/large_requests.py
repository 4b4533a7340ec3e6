"""A request that cannot fit in the memory is refused without effect, and one that can fit makes the cache give way."""

import re

from testbed.harness import wait_for
from testbed.machines.small_nodes import MIB, SmallNodes, fill_cache, memory_figure
from testbed.marks import quick
from testbed.resp import encode

SMALL_SEGMENTS = False
TOO_LARGE = re.compile(rb"ERR request too large: its (\d+) bytes in (\d+) arguments need (\d+) bytes of memory, "
                       rb"and the limit is (\d+)")
HUGE = b"h" * (60 * MIB)


def refusal(reply):
    """Returns the bytes, the arguments, the needed memory and the limit."""
    match = TOO_LARGE.fullmatch(reply.value) if reply.is_error else None
    assert match, str(reply)
    return tuple(map(int, match.groups()))


@quick
def test_a_refused_request_takes_no_memory_and_the_connection_goes_on(context):
    with SmallNodes(context) as small:
        node = small.single()
        before = node.peak_rss_bytes()
        with node.connect() as client:
            client.send_raw(encode("SET", "a", 1) + encode("MSET", "b", HUGE, "c", HUGE) + encode("INCR", "a"))
            assert client.read().value == b"OK"
            size, arguments, needed, limit = refusal(client.read())
            assert (size, arguments) == (2 * len(HUGE) + 6, 5)
            assert needed > limit == memory_figure(node, "request_memory_limit")
            assert client.read().value == 2
            assert client.pipeline([["CLIENT", "REPLY", "ON"]])[0].value == b"OK"
            client.send_raw(encode("CLIENT", "REPLY", "SKIP") + encode("MSET", "b", HUGE, "c", HUGE))
            assert client.call("EXISTS", "b", "c").value == 0
        assert node.peak_rss_bytes() - before < len(HUGE) + 16 * MIB


def test_a_transaction_counts_as_one_request(context):
    with SmallNodes(context) as small:
        node = small.single()
        with node.connect() as client:
            client.call("MULTI")
            replies = [client.call("SET", number, b"v" * MIB) for number in range(200)]
            refusal(next(reply for reply in replies if reply.is_error))
            assert client.call("EXEC").value.startswith(b"EXECABORT")
            assert client.call("DBSIZE").value == 0
            assert client.pipeline([["MULTI"], ["SET", "k", "v"], ["EXEC"]])[-1].plain() == [b"OK"]


def test_the_smallest_replica_sets_the_limit(context):
    with SmallNodes(context, 4096) as small:
        nodes = small.cluster(sizes=(None, None, 256))
        for node in nodes:
            wait_for(lambda node=node: memory_figure(node, "request_memory_limit") < 256 * MIB, "the limit is known")
            for level in "STRONG", "LOCAL":
                refusal(node.call("CONSISTENCY", level, "SET", "huge", HUGE))
        assert nodes[0].call("EXISTS", "huge").value == 0


def test_cached_rows_give_way_and_return(context):
    with SmallNodes(context) as small:
        node = small.single({"io-threads": 2, "shards": 2})
        fill_cache(node)
        cache = memory_figure(node, "cache_memory")
        with node.connect() as client:
            request = encode("SET", "large", HUGE[:32 * MIB])
            client.send_raw(request[:MIB])
            wait_for(lambda: memory_figure(node, "cache_memory_used") < cache // 2, "rows are evicted")
            client.send_raw(request[MIB:])
            assert client.read().value == b"OK"
            assert client.call("DEL", "large").value == 1

            def has_refilled():
                for batch in range(cache // (250 * 2000)):
                    client.call("EXISTS", *(f"cached:{batch}:{number}" for number in range(250)))
                return memory_figure(node, "cache_memory_used") > cache * 3 // 4

            wait_for(has_refilled, "the cache has its memory again", 60)
