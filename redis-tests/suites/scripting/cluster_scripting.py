"""Scripts, functions and the lua resolver on three nodes."""

import re

from testbed.clients.checked_calls import error_of
from testbed.clients.scripts import WRITE_AND_LOOP, library
from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.conflicts import exchange_writes, next_timestamp
from testbed.project.manual_examples import code_blocks
from testbed.releases.protocol_versions import wait_for_version
from compare.cases import all_cases
from compare.engine import Comparison

STALL_TIMEOUT = 0

RESOLVERS = {
    "join:*": "return KEYS[1] .. '=' .. table.concat(ARGV, '+')",
    "loop:*": "while true do end",
    "nil:*": "return",
    "call:*": "return redis.call('ping')",
}
shared = {}


def setup(context):
    shared["cluster"] = context.cluster(directives={**CALM, "stall-timeout": "9000"})
    wait_for_version(shared["cluster"])


def leader_and_followers():
    cluster = shared["cluster"]
    cluster.mend()
    leader = cluster.settle()
    cluster.wait_until_serves()
    return cluster, leader, *cluster.others(leader)


@quick
def test_a_follower_answers_as_redis_does(context):
    _, _, follower, _ = leader_and_followers()
    comparison = Comparison(follower, [])
    for case in all_cases():
        if case.file in ("scripts", "script_libraries", "functions"):
            comparison.check(case)
    assert comparison.compared > 400


def test_a_script_is_atomic_at_every_level(context):
    cluster, _, first, second = leader_and_followers()
    sha = first.call("SCRIPT", "LOAD", "redis.call('decr', 'from') return redis.call('incr', 'to')").value
    exchange_writes(cluster, cluster.nodes)
    with first.connect() as writer, second.connect() as reader:
        for count, level in enumerate(["STRONG", "EVENTUAL", "LOCAL"] * 20, 1):
            writer.send("CONSISTENCY", level, "EVALSHA", sha, 0)
            assert sum(int(value or 0) for value in reader.call(*local("MGET", "from", "to")).plain()) == 0
            assert writer.read().value == count
    exchange_writes(cluster, cluster.nodes)
    for node in cluster.nodes:
        assert node.call("CONSISTENCY", "STRONG", "ID", "client", 1, "EVALSHA", sha, 0).value == 61


def test_only_a_finished_script_publishes_and_wakes(context):
    _, _, first, second = leader_and_followers()
    with first.connect() as client, second.connect() as subscriber, second.connect() as waiter:
        subscriber.call("SUBSCRIBE", "news")
        waiter.send("BLPOP", "jobs", 0)
        wait_for(lambda: info(second, "clients")["blocked_clients"] == "1", "the client blocks", DEADLINE_S)
        client.send("EVAL", WRITE_AND_LOOP, 0)
        wait_for(lambda: second.call("SCRIPT", "KILL").value == b"OK", "another node kills the script", DEADLINE_S)
        assert "killed" in error_of(client.read())
        assert client.call("EXISTS", "written").value == 0
        client.call("EVAL", "redis.call('publish', 'news', 'sent') redis.call('rpush', 'jobs', 'job')", 0)
        assert subscriber.read().plain() == [b"message", b"news", b"sent"]
        assert waiter.read().plain() == [b"jobs", b"job"]


def test_a_looping_script_causes_no_election(context):
    cluster = context.cluster(directives={**CALM, "stall-timeout": "3000", "script-time-limit": "600000"})
    leader = cluster.settle()
    cluster.wait_until_serves()

    def newest_term():
        return max(int(term) for node in cluster.nodes for term in re.findall(r", term (\d+)", node.log()))

    before = newest_term()
    assert "time limit of 2000 ms" in error_of(leader.call(*local("EVAL", WRITE_AND_LOOP, 0)))
    assert leader.call("CONFIG", "SET", "script-time-limit", 4500).value == b"OK"  # longer than both timeouts
    assert "time limit of 4500 ms" in error_of(cluster.others(leader)[0].call("EVAL", WRITE_AND_LOOP, 0))
    assert leader.call("EXISTS", "written").value == 0
    assert newest_term() == before


def test_lua_resolver(context):
    cluster, leader, first, second = leader_and_followers()
    rules = ['%s lua "%s"' % rule for rule in RESOLVERS.items()]
    rules.append(code_blocks("docs/reference/conflicts.md", "conf")[0].strip().removeprefix("resolve "))
    assert "resolver:1:" in error_of(leader.call("CONFIG", "SET", "resolve", 'k lua "return ("'))
    for node in cluster.nodes:
        assert node.call("CONFIG", "SET", "resolve", " ; ".join(rules)).value == b"OK"
    cluster.isolate(first)
    for node, value in ((first, "22"), (second, "1")):
        for key in ("join:k", "loop:k", "nil:k", "call:k", "draft:k"):
            assert node.call(*local("SET", key, value)).value == b"OK"
        node.call(*local("HSET", "join:h", "f", value))
        node.call(*local("ZADD", "join:z", value, "m"))
        next_timestamp()
    cluster.heal()
    exchange_writes(cluster, cluster.nodes)
    for node in cluster.nodes:
        assert node.call(*local("MGET", "join:k", "draft:k")).plain() == [b"join:k=22+1", b"22"]
        assert node.call(*local("EVAL_RO", "return redis.call('hget', 'join:h', 'f')", 0)).value == b"join:h=22+1"
        assert node.call(*local("ZSCORE", "join:z", "m")).value == b"1"
    assert cluster.insist(leader, "EVAL_RO", "return redis.call('get', 'join:k')", 0).value == b"join:k=22+1"
    assert [sibling[0] for sibling in leader.call("SIBLINGS", "join:k").plain()[1]] == [b"join:k=22+1"]
    for key in ("loop:k", "nil:k", "call:k"):
        assert error_of(leader.call("APPEND", key, "x")).startswith("CONFLICT")
        assert error_of(leader.call("EVAL", "redis.call('incr', KEYS[1])", 1, key)).startswith("CONFLICT")
        assert len(leader.call("SIBLINGS", key).plain()[1]) == 2
    assert any("a lua resolver failed" in node.log() for node in cluster.nodes)


def test_stored_code_survives_failover_and_restart(context):
    cluster, leader, first, second = leader_and_followers()
    own_sha = "return redis.sha1hex(ARGV[1])"
    evaluated = leader.call("EVAL", own_sha, 0, own_sha).value
    loaded = first.call("SCRIPT", "LOAD", "return 7").value
    for result in (1, 2):
        assert first.call("FUNCTION", "LOAD", "REPLACE", library("version", "return %d" % result)).value == b"version"
        wait_for(lambda: second.call(*local("FCALL", "version", 0)).value == result, "the replica has it", DEADLINE_S)

    def expect_all():
        for node in cluster.up():
            assert cluster.insist(node, "EVALSHA", evaluated, 0, own_sha).value == evaluated
            assert cluster.insist(node, "EVALSHA", loaded, 0).value == 7
            assert cluster.insist(node, "FCALL", "version", 0).value == 2

    leader.kill()
    expect_all()
    cluster.kill_all()
    cluster.start()
    expect_all()
