"""What the recorded cases in compare/*/server.cases cannot show of CLIENT, COMMANDLOG, CLUSTER and scripts."""

import re

from compare.recording import recorded_commands
from testbed.cluster import CALM, local
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.resp import encode

STALL_TIMEOUT = 0

KEYS = ["key%d" % number for number in range(8)]
NOT_FROM_SCRIPT = b"ERR This Redis command is not allowed from script"
shared = {}


def setup(context):
    context.require_capstan()
    lfu = {"maxmemory-policy": "allkeys-lfu", "lfu-log-factor": 0, "lfu-decay-time": 0}
    shared["server"] = context.server({"shards": 4, "io-threads": 2, **lfu})
    shared["cluster"] = context.cluster(3, {**CALM, **lfu})


def leader_and_follower():
    leader = shared["cluster"].settle()
    return leader, shared["cluster"].others(leader)[0]


def use_all_keys(client):
    commands = [["GET", key] for key in KEYS] + [["APPEND", key, "x"] for key in KEYS * 3] + [["MGET", *KEYS]]
    commands += [["MULTI"], *(["SETRANGE", key, 0, "y"] for key in KEYS * 2), ["EXEC"]]
    commands += [["EVAL", "for _, key in ipairs(ARGV) do redis.call('strlen', key) end", 0, *KEYS]]
    assert not any(reply.is_error for reply in client.pipeline(commands))


@quick
def test_no_touch_leaves_frequencies_alone(context):
    for server in (shared["server"], leader_and_follower()[1]):
        with server.connect() as client:
            def frequencies():
                return [client.call("OBJECT", "FREQ", key).value for key in KEYS]

            client.call("MSET", *(word for key in KEYS for word in (key, "v")))
            before = frequencies()
            client.call("CLIENT", "NO-TOUCH", "on")
            use_all_keys(client)
            assert frequencies() == before
            client.call("TOUCH", *KEYS)
            assert frequencies() == [count + 1 for count in before]
            client.call("RESET")
            use_all_keys(client)
            assert all(after > count + 3 for after, count in zip(frequencies(), before))


def test_client_info_has_the_newer_fields(context):
    with shared["server"].connect() as client:
        client.pipeline([["CLIENT", "SETINFO", "LIB-NAME", "lib"], ["CLIENT", "SETINFO", "LIB-VER", "1.0"],
                         ["CLIENT", "CAPA", "redirect"], ["CLIENT", "NO-TOUCH", "on"], ["WATCH", "a", "b"]])
        line = client.call("CLIENT", "INFO").value
        assert b" flags=T " in line, line
        assert line.endswith(b" resp=2 lib-name=lib lib-ver=1.0 watch=2 capa=r consistency=strong\n"), line
        assert info(client, "clients")["watching_clients"] == "1"


def test_maxage_kills_only_older_clients(context):
    server = shared["server"]
    with server.connect() as old:
        old.call("CLIENT", "SETNAME", "old")
        wait_for(lambda: server.call("CLIENT", "LIST", "NAME", "old", "IDLE", 1, "IP", server.host).value, "it is idle")
        assert server.call("CLIENT", "KILL", "NAME", "old", "MAXAGE", 3600).value == 0
        assert server.call("CLIENT", "KILL", "NAME", "old", "MAXAGE", 1).value == 1 and old.is_closed()


def test_refusals_are_numbered_and_counted(context):
    with shared["server"].connect() as client:
        client.pipeline([["CONFIG", "RESETSTAT"], ["AUTH", "a", "x"], ["AUTH", "b", "x"], ["AUTH", "a", "x"]])
        first, second = (dict(zip(entry[::2], entry[1::2])) for entry in client.call("ACL", "LOG").plain())
        assert first[b"count"] == 2 and second[b"entry-id"] == first[b"entry-id"] + 1
        assert first[b"timestamp-created"] <= second[b"timestamp-created"] <= first[b"timestamp-last-updated"]
        assert info(client, "stats")["acl_access_denied_auth"] == "3"


def test_commandlog_has_sizes_and_no_secrets(context):
    large = ["SET", "large", "x" * (1 << 20)]
    for server in (shared["server"], leader_and_follower()[1]):
        with server.connect() as client:
            def newest(log):
                return client.call("COMMANDLOG", "GET", 1, log).plain()[0][2:4]

            client.call(*large)
            assert newest("large-request")[0] == len(encode(*large))
            reply = client.call("MGET", "large", *KEYS)
            assert newest("large-reply") == [len(reply.raw), [b"MGET", b"large", *map(str.encode, KEYS)]]
            client.call("CONFIG", "SET", "commandlog-request-larger-than", 0, "commandlog-reply-larger-than", 0)
            client.pipeline([["AUTH", "secret"], ["HELLO", 2, "AUTH", "user", "secret"],
                             ["CONFIG", "SET", "masterauth", "secret"], ["ACL", "SETUSER", "user", ">secret"],
                             ["CONSISTENCY", "LOCAL", "AUTH", "secret"]])
            for log in ("large-request", "large-reply"):
                entries = client.call("COMMANDLOG", "GET", -1, log).raw
                assert entries.count(b"(redacted)") >= 5 and b"secret" not in entries
            client.call("CONFIG", "SET", "commandlog-request-larger-than", "1mb", "commandlog-reply-larger-than", "1mb")


def test_scripts_have_every_command_that_redis_gives_them(context):
    commands = recorded_commands("")
    containers = {name.split("|")[0] for name in commands if "|" in name}
    rows = [row.info.plain() for name, row in commands.items() if name not in containers]
    allowed = [row for row in rows if b"noscript" not in row[2] and row[0] != b"migrate"]
    for server in (shared["server"], leader_and_follower()[1]):
        with server.connect() as client:
            refused = []
            for name, arity, *_ in allowed:
                words = name.split(b"|")
                words += [b"1"] * (abs(arity) - len(words))
                reply = client.call("EVAL", "redis.setresp(3) return redis.pcall(unpack(ARGV))", 0, *words)
                if reply.is_error and reply.value.startswith(NOT_FROM_SCRIPT):
                    refused.append(name)
            assert not refused, refused
            for words in (["CONSISTENCY", "RESET"], ["CAPSTAN", "NODES"], ["SENTINEL", "MASTERS"], ["WAITSETTLED", 0]):
                assert client.call("EVAL", "return redis.pcall(unpack(ARGV))", 0, *words).value == NOT_FROM_SCRIPT


def test_a_script_that_asks_other_nodes_takes_effect_once(context):
    leader, follower = leader_and_follower()
    script = """local n = redis.call('incr', KEYS[1])
                return {n, redis.call('pubsub', 'numsub', 'news')[2], redis.call('info', 'everything')}"""
    with follower.connect() as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        for expected, level in enumerate(("STRONG", "EVENTUAL", "LOCAL"), 1):
            count, subscribers, text = follower.call("CONSISTENCY", level, "EVAL", script, 1, "calls").plain()
            assert (count, subscribers) == (expected, 1) and b"process_id:%d\r" % leader.pid in text
    assert follower.call(*local("EVAL", "return redis.call('cluster', 'myid')", 0)) == follower.call("CLUSTER", "MYID")


def test_scripts_need_permission_for_server_commands(context):
    server = shared["server"]
    server.call("ACL", "SETUSER", "limited", "on", "nopass", "+eval", "+pubsub")
    with server.connect() as client:
        client.call("AUTH", "limited", "")
        assert client.call("EVAL", "return redis.call('pubsub', 'numpat')", 0).value == 0
        assert b"can't run this command" in client.call("EVAL", "return redis.call('info')", 0).value


def test_myshardid_outlasts_a_change_of_leader(context):
    cluster = shared["cluster"]
    _, follower = leader_and_follower()
    (shard_id,) = {node.call("CLUSTER", "MYSHARDID").value for node in cluster.nodes}
    assert re.fullmatch(rb"[0-9a-f]{40}", shard_id)
    transfer = ("CAPSTAN", "TRANSFER", 0, follower.name)
    wait_for(lambda: follower.ask(*transfer) and follower.role() == "master", "the follower leads", 60)
    assert {node.call("CLUSTER", "MYSHARDID").value for node in cluster.nodes} == {shard_id}


def test_replicaof_tells_the_truth(context):
    server = context.server({"shards": 2, "io-threads": 2})
    assert b"capstan-admin import --follow" in server.call("REPLICAOF", "primary", 6379).value
    assert server.call("CAPSTAN", "DEMOTE").value == b"OK"
    reply = server.call("SLAVEOF", "NO", "ONE")
    assert reply.is_error and b"CAPSTAN PROMOTE" in reply.value
    assert server.call("CAPSTAN", "PROMOTE", "FORCE").value == b"OK"
    assert server.call("REPLICAOF", "NO", "ONE").value == b"OK"
