"""The caches of JSON documents are charged, and bounded for the whole node."""

import json

from testbed.harness import wait_for
from testbed.machines.small_nodes import MIB, SmallNodes, fill_cache, memory_figure

SMALL_SEGMENTS = False
TIMEOUT_S = 180
NUMBERS = ["n%d" % number for number in range(10)]
# Each has about 100 kB. The first one's text is cached after its edits, and the second has an index of 80 kB.
LONG = json.dumps({"member": {"text": "t" * 100_000, **dict.fromkeys(NUMBERS, 0)}})
WIDE = json.dumps({"member": {"n%d" % number: 0 for number in range(10_000)}})


def test_eight_workers_share_one_limit(context):
    with SmallNodes(context, enforced=context.deep) as small:
        node = small.single({"io-threads": 8, "shards": 8})
        if context.deep:
            fill_cache(node)
        before = memory_figure(node, "uncharged_memory")
        with node.connect(timeout=TIMEOUT_S) as client:
            for key in range(3000 if context.deep else 400):
                document = WIDE if key % 4 == 0 else LONG
                edits = [["JSON.SET", key, "$.member." + name, 1] for name in NUMBERS]
                *_, text = client.pipeline([["JSON.SET", key, "$", document], *edits, ["JSON.GET", key, "$.member"]])
                assert json.loads(text.value)[0]["n9"] == 1
        wait_for(lambda: memory_figure(node, "uncharged_memory") - before < 24 * MIB, "the caches are charged")
        assert memory_figure(node, "json_memory") == 16 * MIB
        wait_for(lambda: 8 * MIB < memory_figure(node, "json_memory_used") < 17 * MIB, "the caches have their limit")
