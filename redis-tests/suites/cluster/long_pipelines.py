"""A timeout measures the lack of progress (docs/reference/errors.md, "Timeouts"). progress_simulation_test.cc has more
cases."""

import socket

from testbed.cluster import CALM, DEADLINE_S, local
from testbed.harness import info, wait_for
from testbed.marks import quick_among
from testbed.resp import encode

IO_THREADS = 2

DIRECTIVES = {**CALM, "strong-timeout": 2000}
TEN_MILLISECONDS = """local function now() local time = redis.call('TIME') return time[1] * 1e6 + time[2] end
local start = now() while now() - start < 10000 do end return redis.call('INCR', KEYS[1])"""
ELEMENT = b"x" * 100_000

# Each pipeline takes about two timeouts: its network, its requests and their replies.
PIPELINES = {
    "slow_scripts": ({}, [("EVAL", TEN_MILLISECONDS, 1, "n")] * 400, list(range(1, 401))),
    "large_pops": ({"rate": 16}, [("LPOP", "list")] * 80, [ELEMENT] * 80),
    "changing_levels": ({"delay": 10}, [("INCR", "n"), local("INCR", "n")] * 100, list(range(1, 201))),
}


def leader_and_follower(cluster):
    leader = cluster.settle()
    cluster.wait_until_serves()
    return leader, cluster.others(leader)[0]


@quick_among("slow_scripts")
def tests(context):
    for name, row in PIPELINES.items():
        yield name, lambda context, row=row: expect_no_error(context, *row)


def expect_no_error(context, network, requests, expected):
    cluster = context.cluster(directives=DIRECTIVES, needs=list(network))
    leader, follower = leader_and_follower(cluster)
    for _ in range(expected.count(ELEMENT)):
        assert not leader.call("CONSISTENCY", "STRONG", "W", "ALL", "RPUSH", "list", ELEMENT).is_error
    for kind, value in network.items():
        getattr(cluster, kind)(value)
    with follower.connect() as client:
        replies = client.pipeline(requests)
    assert {reply.value for reply in replies if reply.is_error} == set()
    assert [reply.value for reply in replies] == expected


def test_a_missed_quorum_fails_no_other_write(context):
    cluster = context.cluster(directives={**DIRECTIVES, "shards": 4, "stall-timeout": 600_000})
    node, frozen = leader_and_follower(cluster)
    by_leader = [[key for key in range(100) if cluster.leader_of(key) is each] for each in cluster.others(frozen)]
    keys = [key for pair in zip(*by_leader) for key in pair][:22]
    frozen.pause()
    with node.connect() as client:
        replies = client.pipeline([("CONSISTENCY", "EVENTUAL", "W", "ALL", "INCR", key) for key in keys[:2]] +
                                  [("INCR", key) for key in keys[2:]])
    frozen.resume()
    assert b"the write is kept" in replies[0].value and replies[1].is_error
    assert [reply.value for reply in replies[2:]] == [1] * 20


def test_a_closed_pipeline_leaves_a_prefix(context):
    cluster = context.cluster(directives={"strong-timeout": 60_000, "timeout": 1, "stall-timeout": 600_000})
    leader, follower = leader_and_follower(cluster)
    with follower.connect() as first, follower.connect() as second:
        clients = {"all input is read": (first, 1500), "input stays in the socket": (second, 4000)}
        leader.pause()
        for key, (client, count) in clients.items():
            client.send_raw(b"".join(encode("RPUSH", key, number) for number in range(count)))
            client.socket.shutdown(socket.SHUT_WR)
        # The check that closes an idle connection also notices a hang-up behind unread input.
        with follower.connect() as idle:
            assert idle.socket.recv(1) == b""
        leader.kill()
        wait_for(lambda: info(follower, "clients")["connected_clients"] == "1", "both are closed", DEADLINE_S)
    for key in clients:
        pushed = [int(each) for each in cluster.insist(follower, "LRANGE", key, 0, -1).plain()]
        assert pushed == list(range(len(pushed))), key
