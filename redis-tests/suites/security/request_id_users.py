"""Each ACL user has its own names of STRONG ID, and the IDs of 0.8 still match."""

from testbed.cluster import CALM
from testbed.marks import quick
from testbed.releases.protocol_versions import wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release
from testbed.releases.upgrades import released_cluster, upgrade
from testbed.security.acl_users import login

USERS = ("alice", "bob")


def add_users(cluster):
    for user in USERS:
        cluster.retry("n1", "ACL", "SETUSER", user, "on", ">secret", "~*", "+@all")


def counts(node, user, serial):
    """Increments counters alone, in a transaction across shards, and in a pipeline. Returns all replies."""
    def once(name, *command):
        return ("CONSISTENCY", "STRONG", "ID", name, serial, *command)

    with login(node, user) as client:
        alone = client.call(*once("alone", "INCR", "alone"))
        transaction = client.pipeline([("MULTI",), *(("INCR", key) for key in "abc"), once("transaction", "EXEC")])[-1]
        pipeline = client.pipeline([once(key, "INCR", "piped" + key) for key in "abcdef"])
    return {reply.value for reply in (alone, *transaction.value, *pipeline)}


@quick
def test_two_users_choose_one_name(context):
    cluster = context.cluster(directives={**CALM, "shards": 3})
    add_users(cluster)
    for node in cluster.nodes:
        assert [counts(node, user, 7) for user in USERS] == [{1}, {2}]
    assert counts(cluster["n1"], "alice", 9) == {3}
    assert counts(cluster["n2"], "bob", 8) == {4}


@needs_release(LAST_RELEASE)
def test_ids_match_during_and_after_the_upgrade(context):
    cluster = released_cluster(context, shards=3)
    add_users(cluster)
    for serial, upgraded in enumerate(cluster.nodes, 1):
        cluster.place_leaders()
        assert [counts(node, "alice", serial) for node in cluster.nodes] == [{serial}] * 3
        upgrade(context, cluster, upgraded)
    wait_for_version(cluster)
    cluster.place_leaders()
    for node in cluster.nodes:
        assert counts(node, "alice", 3) == {3}
    for node in cluster.nodes:
        assert [counts(node, user, 4) for user in USERS] == [{4}, {5}]
