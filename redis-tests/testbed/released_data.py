"""Saves data directories of a released server, for suites/upgrading/released_data.py to open with today's server.

Each archive holds the nodes' directories and expected.json, which describes every key as the released server itself
reads it after a restart. From 0.5 on, replies.json lists requests with a STRONG ID and their first replies.
From 0.6 on, tokens.json has the time of writing, and such a list for ONCE tokens.
From 0.7 on, the journals have large receipts, and released_replicas.py adds further archives.
The backup archive holds a backup with archived changes instead of the directories. Only an encrypted backup has users.
It does not compress, so it has an archive of its own with few keys.
Run this once per release; never regenerate the archives of an earlier one.

Recovery depends on whether the machine has rebooted since the data were written. To get archives that behave alike on
every machine, run this under `unshare -m` with a file of your own bound over /proc/sys/kernel/random/boot_id.
"""

import argparse
import contextlib
import hashlib
import json
import os
import shutil
import subprocess
import tempfile
import time
import types

from testbed.backup.backup_tools import LIBRARY, Tool, address, succeed, wait_archived
from testbed.cluster import CALM, DEADLINE_S, Cluster, Node, NotNow, local, wait_until_right
from testbed.harness import Server, info, wait_for
from testbed.migration.export_tools import exporting
from testbed.nodes.resharding import merge, split

ARCHIVES = os.path.join(os.path.dirname(os.path.dirname(os.path.abspath(__file__))), "released")
# Archive name: (nodes, shards, the Server method that stops them).
SCENARIOS = {
    "one_node_clean": (1, 1, "terminate"),
    "one_node_killed": (1, 2, "kill"),
    "three_nodes_clean": (3, 1, "terminate"),
    "three_nodes_killed": (3, 3, "kill"),
}
DATABASES = (0, 1, 15)
LARGE = 600  # elements: several pages
YEAR_2100_MS = 4_102_444_800_000
YEAR_2200_MS = 7_258_118_400_000
IDEMPOTENT_INCREMENT = ("CONSISTENCY", "STRONG", "ID", "released", 7, "INCRBY", "once", 5)
READS = {
    b"string": ("GET",),
    b"hash": ("HGETALL",),
    b"set": ("SMEMBERS",),
    b"list": ("LRANGE", 0, -1),
    b"zset": ("ZRANGE", 0, -1, "WITHSCORES"),
    b"stream": ("XRANGE", "-", "+"),
    b"ReJSON-RL": ("JSON.GET",),
    b"MBbloom--": ("BF.MEXISTS", *range(20)),
}
SCRIPT = "return 'stored'"
USER = ("released", "on", ">secret", "~strong:*", "+get")
USER_WITH_SELECTOR = ("selective", "on", ">one", ">two", "%R~price:*", "+@read", "-keys", "(~log:* &news +set)")
TOKEN_PROTOCOL = 6


def directives(shards):
    return {**CALM, "shards": shards, "io-threads": 1, "journal-limit": "128mb"}


def creations(prefix):
    """Commands that create every type in its small and its large stored form."""
    yield "SET", prefix + "string", b"binary\0\xff\r\n"
    yield "SET", prefix + "empty", ""
    yield "SET", prefix + "long key " * 100, "value"
    yield "SET", prefix + "chunked", "".join("%d%s" % (n, "." * 1000) for n in range(200))
    yield "SET", prefix + "expiring", "value", "PXAT", YEAR_2200_MS
    yield "SET", prefix + "expired", "value", "PX", 1
    yield "SET", prefix + "deleted", "value"
    yield "INCRBY", prefix + "counter", 40
    yield "INCRBYFLOAT", prefix + "float", 1.5
    yield "SETBIT", prefix + "bitmap", 1000, 1
    yield "PFADD", prefix + "hll", "a", "b", "c"
    yield "GEOADD", prefix + "geo", 10.0, 53.5, "harbour"
    for size, count in (("small", 5), ("large", LARGE)):
        members = ["member:%d" % n for n in range(count)]
        yield "HSET", prefix + size + ":hash", *(word for n, name in enumerate(members) for word in (name, n))
        yield "ZADD", prefix + size + ":zset", *(word for pair in enumerate(members) for word in pair)
        yield "SADD", prefix + size + ":set", *members
        yield "RPUSH", prefix + size + ":list", *members


def changes(prefix, tag):
    """Commands that modify the keys of creations() in place."""
    yield "APPEND", prefix + "string", tag
    yield "SETRANGE", prefix + "chunked", 65534, tag
    yield "DEL", prefix + "deleted"
    yield "INCR", prefix + "counter"
    yield "INCRBYFLOAT", prefix + "float", 0.25
    yield "SETBIT", prefix + "bitmap", len(tag), 1
    yield "PFADD", prefix + "hll", tag
    for key in (prefix + "small:", prefix + "large:"):
        yield "HINCRBY", key + "hash", "member:1", 10
        yield "HDEL", key + "hash", "member:2"
        yield "PEXPIREAT", key + "hash", YEAR_2200_MS + len(tag)
        yield "ZINCRBY", key + "zset", 2.5, "member:1"
        yield "ZPOPMAX", key + "zset"
        yield "SADD", key + "set", tag
        yield "SREM", key + "set", "member:2"
        yield "LINSERT", key + "list", "BEFORE", "member:3", tag
        yield "LPOP", key + "list"


def later_features():
    """Commands that store what the first release could not."""
    for key, count in (("small:stream", 5), ("large:stream", LARGE)):
        for number in range(1, count + 1):
            yield "XADD", key, "%d-0" % number, "field", number
        yield "XGROUP", "CREATE", key, "group", 0
        yield "XREADGROUP", "GROUP", "group", "consumer", "COUNT", count - 1, "STREAMS", key, ">"
        yield "XACK", key, "group", "1-0"
        yield "XDEL", key, "2-0"
    yield "JSON.SET", "json", "$", '{"text": "a", "number": 1, "nested": [1, {"b": null}]}'
    yield "JSON.NUMINCRBY", "json", "$.number", 2
    yield "JSON.SET", "json:edited", "$", json.dumps({"list": [{"n": n, "pad": "." * 100} for n in range(100)]})
    yield "JSON.ARRINSERT", "json:edited", "$.list", 3, '"added"'
    yield "JSON.NUMINCRBY", "json:edited", "$.list[50].n", 1000
    yield "BF.MADD", "bloom", *range(0, 1000, 2)
    for key, count in (("small:deadlines", 5), ("large:deadlines", LARGE)):
        yield "HSETEX", key, "PXAT", YEAR_2200_MS, "FIELDS", count, *range(2 * count)
        yield "HPERSIST", key, "FIELDS", 1, 0
    yield "SCRIPT", "LOAD", SCRIPT
    yield "FUNCTION", "LOAD", LIBRARY


def json_compactions(prefix):
    """At STRONG in a cluster, these commands leave compacted text and a cut array. A single node rewrites the text."""
    member = {"deleted": "x" * 9000, "replaced": "y" * 100, "list": ["z" * 100, 1], "number": 1}
    yield "JSON.SET", prefix + "json:compacted", "$", json.dumps({"a": member})
    yield "JSON.SET", prefix + "json:compacted", "$.a.replaced", '"short"'
    yield "JSON.ARRPOP", prefix + "json:compacted", "$.a.list", 0
    yield "JSON.DEL", prefix + "json:compacted", "$.a.deleted"
    yield "JSON.NUMINCRBY", prefix + "json:compacted", "$.a.number", 1
    yield "JSON.SET", prefix + "json:cut", "$", json.dumps({"list": [n % 10 for n in range(LARGE)]})
    yield "JSON.ARRTRIM", prefix + "json:cut", "$.list", 101, 105


def large_replies() -> list[tuple[str, ...]]:
    """When a follower forwards these commands, the second one's Raft entry gets a large receipt."""
    return [("SET", "receipt", "large reply " * 6000), ("GETSET", "receipt", "short")]


def identified_requests(prefix, tokens):
    """Yields (RESP version, commands). The last command has an ID or token, and would answer otherwise if run again."""
    def once(client, *command):
        option = ("ONCE", prefix + client) if tokens else ("ID", prefix + client, 7)
        return ("CONSISTENCY", "STRONG", *option, *command)

    first, second, queue, fields = (prefix + "once:" + name for name in ("{a}", "{b}", "list", "hash"))
    yield 2, [once("nil", "GET", first)]
    yield 2, [once("integer", "INCRBY", first, 5)]
    yield 2, [once("error", "RENAME", second, second + "renamed")]
    yield 2, [("MULTI",), ("INCR", first), ("INCR", second), once("transaction", "EXEC")]
    yield 2, [once("script", "EVAL", "return redis.call('incr', KEYS[1])", 1, second)]
    yield 2, [once("timeout", "BLPOP", queue, 0.01)]
    yield 2, [once("push", "RPUSH", queue, "a", "b" * 5000, "c")]
    yield 2, [once("array", "LPOP", queue, 2)]
    yield 3, [once("map", "HGETALL", fields)]
    yield 3, [once("field", "HSET", fields, "field", 1)]


def last_reply(server, protocol, commands):
    with server.connect(protocol) as client:
        reply = client.pipeline(commands)[-1]
    if reply.is_error and not reply.value.startswith(b"ERR"):
        raise NotNow("%s: %s" % (commands[-1][:6], reply))
    return reply.raw.decode()


def remember_replies(server, prefix, tokens=False):
    """Returns (RESP version, commands, first reply) for each of identified_requests()."""
    return [(*request, last_reply(server, *request)) for request in identified_requests(prefix, tokens)]


def expect_first_replies(server, remembered):
    def repeat():
        for protocol, commands, first in remembered:
            reply = last_reply(server, protocol, commands)
            assert reply == first, "%s answers %.200r instead of %.200r" % (commands[-1][:6], reply, first)
        return []

    wait_until_right(repeat, "%s answers the repeated requests" % server)


def conflicts(prefix, side):
    """Commands for one side of a partition."""
    yield "SET", prefix + "string", side
    yield "HSET", prefix + "hash", "field", side, side, 1
    yield "ZADD", prefix + "zset", len(side), "member"
    yield "INCR", prefix + "counter"
    yield "SADD", prefix + "set", side
    yield "RPUSH", prefix + "list", side
    yield "SET" if side == "minority" else "SADD", prefix + "type", side


def write(server, level, commands, database=0):
    with server.connect() as client:
        for command in [("SELECT", database), ("CONSISTENCY", level), *commands]:
            reply = client.call(*command)
            assert not reply.is_error, "%s: %s" % (command[:2], reply)


def describe(server, level=None):
    """Maps "database/key" to the key's type, expiry time, length and value (a digest, if the value is long)."""
    found = {}
    with server.connect() as client:

        def ask(*command):
            reply = client.call(*command)
            if reply.is_error:
                raise NotNow("%s: %s" % (command, reply))
            return reply.plain()

        if level:
            ask("CONSISTENCY", level)
        for database in DATABASES:
            ask("SELECT", database)
            for key in set(ask("KEYS", "*")) - {b"harness:probe"}:
                found["%d/%s" % (database, key.decode())] = describe_key(ask, key)
    return found


def describe_key(ask, key):
    kind = ask("TYPE", key)
    if kind not in READS:
        raise NotNow("%r is listed but has type %r" % (key, kind))
    value = ask(READS[kind][0], key, *READS[kind][1:])
    if key.endswith(b"hll"):
        value = [ask("PFCOUNT", key)]
    elif key.endswith(b"deadlines"):
        value = sorted(zip(value[::2], value[1::2], ask("HPEXPIRETIME", key, "FIELDS", len(value) // 2, *value[::2])))
    elif kind == b"hash":
        value = sorted(zip(value[::2], value[1::2]))
    elif kind == b"set":
        value = sorted(value)
    elif kind == b"stream":
        value.append(ask("XPENDING", key, "group"))
    text = repr(value)
    if len(text) > 200:
        text = hashlib.sha256(text.encode()).hexdigest()
    return [kind.decode(), ask("PEXPIRETIME", key), len(value), text]


def describe_users(server):
    """Leaves out the default flag sanitize-payload, which a restored user shows explicitly."""
    return sorted(line.decode().replace(" sanitize-payload", "") for line in server.call("ACL", "LIST").plain())


def differences(found, expected):
    keys = sorted(key for key in found.keys() | expected.keys() if found.get(key) != expected.get(key))
    return ["%s is %s, expected %s" % (key, found.get(key), expected.get(key)) for key in keys]


def wait_until_equal(nodes):
    def complaints():
        first = describe(nodes[0], "LOCAL")
        return [line for node in nodes[1:] for line in differences(describe(node, "LOCAL"), first)]

    wait_until_right(complaints, "the replicas are equal")


def write_conflicts(cluster, prefix):
    """Leaves the last node isolated, with writes that no other node has."""
    cluster.isolate(cluster.nodes[-1])
    write(cluster.nodes[-1], "LOCAL", conflicts(prefix, "minority"))
    write(cluster.nodes[0], "LOCAL", conflicts(prefix, "the majority"))


def wait_for_protocol(nodes: list[Node], least: int) -> None:
    wait_for(lambda: all(int(info(node)["cluster_protocol_version"]) >= least for node in nodes),
             "the nodes use protocol version %d" % least, DEADLINE_S)


def write_compacted_json(nodes, prefix):
    if len(nodes) > 1:
        wait_for_protocol(nodes, TOKEN_PROTOCOL)
    write(nodes[0], "STRONG", json_compactions(prefix))


def populate(system, nodes):
    """A clean restart in the middle moves the first half into LMDB. The second half stays in the journal.

    Returns the remembered replies of both halves: those of IDs, and those of tokens.
    """
    write(nodes[0], "STRONG", creations("strong:"))
    write(nodes[-1], "LOCAL", creations("local:"))
    write(nodes[0], "STRONG", [("SET", "flushed", 1), ("FLUSHDB",), ("SET", "database", 1)], database=1)
    write(nodes[0], "STRONG", [*later_features(), ("ACL", "SETUSER", *USER)])
    write_compacted_json(nodes, "early:")
    remembered = remember_replies(nodes[0], "early:")
    tokens = remember_replies(nodes[0], "early:token:", tokens=True)
    if int(nodes[0].directives["shards"]) > 1:  # for the layout file and the second format of the map
        merge(nodes[0], 0, split(nodes[0], 0, others=nodes), nodes)
    if len(nodes) > 1:
        write_conflicts(system, "siblings:")
        system.heal()
        wait_until_equal(nodes)
    for node in nodes:
        assert node.terminate() == 0
    system.start()
    write(nodes[0], "STRONG", [*changes("strong:", "released"), IDEMPOTENT_INCREMENT])
    write(nodes[0], "STRONG", creations("journal:"), database=15)
    write_compacted_json(nodes, "late:")
    remembered += remember_replies(nodes[0], "late:")
    tokens += remember_replies(nodes[0], "late:token:", tokens=True)
    for node in nodes:
        write(node, "STRONG", large_replies())
    wait_until_equal(nodes)
    if len(nodes) > 1:
        write_conflicts(system, "unsettled:")
    write(nodes[-1], "LOCAL", changes("local:", "released"))
    assert nodes[-1].call(*local("GET", "local:counter")).value == b"41"
    return remembered, tokens


def save(program, scenario, archive):
    count, shards, stop = SCENARIOS[scenario]
    system = Cluster(program, count, directives(shards)) if count > 1 else Server(program, directives(shards))
    with contextlib.closing(system), tempfile.TemporaryDirectory() as staging:
        nodes = system.nodes if count > 1 else [system]
        remembered, tokens = populate(system, nodes)
        save_json(staging, "replies.json", remembered)
        save_json(staging, "tokens.json", [time.time(), tokens])
        for node in nodes:
            getattr(node, stop)()
        for number, node in enumerate(nodes, 1):
            subprocess.run(["cp", "-r", "--sparse=always", node.directory, "%s/n%d" % (staging, number)], check=True)
        if count > 1:
            system.heal()
        system.start()
        wait_until_equal(nodes)
        pack(staging, nodes[0], archive)
        expect_first_replies(nodes[0], remembered + tokens)


def save_backup(program, archive):
    """The base backup has the creations. The changes and the siblings are only in the archived feed."""
    context = types.SimpleNamespace(program=program, require_capstan=lambda: None)
    with Cluster(program, 3, directives(3)) as cluster, tempfile.TemporaryDirectory() as staging:
        node, place = cluster.nodes[0], os.path.join(staging, "backup")
        write(node, "STRONG", [*creations("strong:"), *later_features()])
        write_compacted_json(cluster.nodes, "early:")
        os.mkdir(place)  # it may be listed before the archiver has started
        with Tool(context, "archive", "--from", address(node), "--to", place, "--interval", 0.1) as archiver:
            wait_archived(context, archiver, place)
            split(node, 0, others=cluster.nodes)
            write(node, "STRONG", changes("strong:", "released"))
            write_compacted_json(cluster.nodes, "late:")
            remember_replies(node, "token:", tokens=True)
            for each in cluster.nodes:
                write(each, "STRONG", large_replies())
            write_conflicts(cluster, "siblings:")
            cluster.heal()
            wait_until_equal(cluster.nodes)
            wait_archived(context, archiver, place)
            assert archiver.stop()["ok"]
        pack(staging, node, archive)


def save_encrypted_backup(program, archive):
    """The archive also holds the key file, and the released server's ACL LIST in users.json."""
    context = types.SimpleNamespace(program=program, require_capstan=lambda: None)
    with Server(program, directives(1)) as server, tempfile.TemporaryDirectory() as staging:
        place, key = os.path.join(staging, "backup"), os.path.join(staging, "key")
        with open(key, "w", encoding="ascii") as file:
            file.write(bytes(range(32)).hex() + "\n")
        users = [("ACL", "SETUSER", *user) for user in (USER, USER_WITH_SELECTOR)]
        write(server, "STRONG", [("SET", "strong:string", "value"), *users])
        succeed(context, "backup", "--from", address(server), "--to", place, "--key-file", key)
        save_json(staging, "users.json", describe_users(server))
        pack(staging, server, archive)


def exported_keys():
    yield "SET", "session", 1, "PXAT", YEAR_2100_MS
    yield "SET", "far", 1, "PXAT", YEAR_2200_MS
    yield "RPUSH", "list", "a", "b"
    yield "XADD", "stream", "1-1", "field", "value"
    yield "XGROUP", "CREATE", "stream", "group", 0


def save_export(program, snapshot):
    """The RDB file of a Redis whose export was killed while it followed."""
    context = types.SimpleNamespace(program=program)
    with Server(program) as source, Server("redis-server") as target:
        write(source, "STRONG", exported_keys())
        with exporting(context, source, target):
            target.call("SAVE")
        shutil.copy(os.path.join(target.directory, "dump.rdb"), snapshot)


def save_json(staging, name, value):
    with open(os.path.join(staging, name), "w", encoding="ascii") as file:
        json.dump(value, file, sort_keys=True)


def pack(staging, node, archive):
    save_json(staging, "expected.json", describe(node, "LOCAL"))
    compress(staging, archive)


def compress(staging: str, archive: str) -> None:
    owner = ["--owner=0", "--group=0", "--numeric-owner"]
    subprocess.run(["tar", "-I", "xz -9e", "--sparse", *owner, "-cf", archive, "-C", staging, "."], check=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="name of the folder to create in released/")
    parser.add_argument("server", type=os.path.abspath, help="capstan-server of that release, beside its capstan-admin")
    options = parser.parse_args()
    os.makedirs(os.path.join(ARCHIVES, options.release))
    for scenario in SCENARIOS:
        archive = os.path.join(ARCHIVES, options.release, scenario + ".tar.xz")
        save(options.server, scenario, archive)
        print("%s: %d bytes" % (archive, os.path.getsize(archive)))
    save_backup(options.server, os.path.join(ARCHIVES, options.release, "backup.tar.xz"))
    save_encrypted_backup(options.server, os.path.join(ARCHIVES, options.release, "encrypted_backup.tar.xz"))
    save_export(options.server, os.path.join(ARCHIVES, options.release, "export.rdb"))


if __name__ == "__main__":
    main()
