"""Every command and subcommand answers alike through the leader, a follower and a node without a replica."""

from testbed.clients.client_ports import fields
from testbed.cluster import CALM
from testbed.marks import quick
from testbed.nodes.shard_state import shards_as_seen

# By COMMAND DOCS' group: the commands that create the key.
KEYS = {"hash": "HSET k 1 1", "list": "RPUSH k 1 2", "set": "SADD k 1", "sorted-set": "ZADD k 1 1", "bf": "BF.ADD k 1",
        "geo": "GEOADD k 1 1 1", "hyperloglog": "PFADD k 1", "stream": "XADD k 1 f v; XGROUP CREATE k 1 0",
        "json": "JSON.SET k $ [1]"}
# For commands whose documented arguments would stop the node, reach out, or be refused before they reach a shard.
ARGUMENTS = {"shutdown": "ABORT", "migrate": "127.0.0.1 1 missing 0 1", "replicaof": "NO ONE", "slaveof": "NO ONE",
             "eval": "return(redis.call('incr','k')) 0", "eval_ro": "return(redis.call('get','k')) 0",
             **dict.fromkeys(("evalsha", "evalsha_ro", "fcall", "fcall_ro"), "name 0"), "rdb.import": "RENEW 1"}
UNDO = {"capstan|demote": "CAPSTAN PROMOTE FORCE"}
# Their replies have times, versions or sizes, so only the types are compared.
VARYING = ("version", "kv.", "siblings", "object|idletime", "memory|usage", "changefeed", "rdb.", "capstan", "xinfo")


def required_words(argument):
    argument = fields(argument)
    if b"optional" in argument.get("flags", ()):
        return []
    words, kind = [argument["token"]] if "token" in argument else [], argument["type"]
    if kind in (b"oneof", b"block"):
        return words + sum(map(required_words, argument["arguments"][:1 if kind == b"oneof" else None]), [])
    return words + {b"pure-token": [], b"key": ["k"]}.get(kind, ["$" if argument["name"] == b"path" else 1])


def uses(documented):
    """Yields the name, the group and a command line of each command."""
    for name, entry in fields(documented).items():
        entry = fields(entry)
        words = sum(map(required_words, entry.get("arguments", ())), [])
        yield name, entry["group"].decode(), name.split("|") + (ARGUMENTS[name].split() if name in ARGUMENTS else words)
        yield from uses(entry.get("subcommands", []))


def answer(node, name, group, command):
    with node.connect() as client:
        prepared = client.pipeline([line.split() for line in ("FLUSHALL;" + KEYS.get(group, "SET k 1")).split(";")])
        assert not any(reply.is_error for reply in prepared), (name, [str(reply) for reply in prepared])
        client.send(*command)
        if name == "sync":  # its reply is a file
            return client.socket.recv(1)
        reply = client.read()
        if name in UNDO:
            assert not client.call(*UNDO[name].split()).is_error
        return reply.raw if reply.is_error or ("k" in command and not name.startswith(VARYING)) else reply.kind


@quick
def test_every_command_through_every_kind_of_node(context):
    cluster = context.cluster(4, CALM, replicas=3)
    leader = cluster.settle()
    holders = shards_as_seen(leader)[0][1]
    by_replica = {node.name.encode() in holders: node for node in cluster.others(leader)}
    commands, differing = list(uses(leader.call("COMMAND", "DOCS").plain())), []
    assert {name.encode() for name, _, _ in commands} == set(leader.call("COMMAND", "LIST").plain())
    for use in commands:
        replies = [answer(node, *use) for node in (leader, by_replica[True], by_replica[False])]
        if len(set(replies)) != 1:
            differing.append("%s: %s" % (use[2], replies))
    assert not differing, "\n".join(differing)
