"""Tokens and Idempotency-Key while a cluster is upgraded."""

from testbed.clients.http_client import Api
from testbed.clients.http_tokens import post, statuses
from testbed.harness import free_port
from testbed.released_data import expect_first_replies, remember_replies
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.releases.upgrades import upgrade

COUNTS = [["INCR", key] for key in "abc"]
BODIES = [{"command": COUNTS[0]}, {"commands": COUNTS}, {"commands": COUNTS, "atomic": True},
          {"commands": COUNTS, "db": 1}]


def released_http_cluster(context):
    cluster = context.cluster(directives={"shards": 3}, start=False)
    for node in cluster.nodes:
        node.program, node.directives["http-port"] = released_server(LAST_RELEASE), free_port()
    wait_for_version(cluster.start(), LAST_RELEASE_VERSION)
    return cluster


@needs_release(LAST_RELEASE)
def test_retries_get_their_first_results_at_old_and_new_nodes(context):
    cluster = released_http_cluster(context)
    posted, remembered = [], []

    def write_and_repeat():
        cluster.place_leaders()
        for node in cluster.nodes:
            remembered.extend(remember_replies(node, "%d:" % len(posted), tokens=True))
            for body in BODIES:
                response = post(Api(node), len(posted), body)
                assert set(statuses(response)) == {200}, response.body
                if node.program == context.program:
                    assert post(Api(node), len(posted), {"commands": COUNTS[:1] * 2}).status == 400
                posted.append((body, response.body))
        for node in cluster.nodes:
            expect_first_replies(node, remembered)
            for key, (body, first) in enumerate(posted):
                assert post(Api(node), key, body).body == first, (node, key, body)

    for node in cluster.nodes:
        write_and_repeat()
        upgrade(context, cluster, node)
    wait_for_version(cluster)
    write_and_repeat()
