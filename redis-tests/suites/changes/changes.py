"""capstan-admin changes, as docs/reference/changes.md describes it."""

import json
import signal
import subprocess
import threading

from testbed.backup.backup_tools import PATIENCE_S, figure, repeatedly, run_all
from testbed.backup.change_feed import change, command_line, lines, present, run, transactions, update
from testbed.cluster import local
from testbed.harness import wait_for
from testbed.marks import quick

IO_THREADS = 2


def error(context, nodes, *more):
    done = run(context, nodes, *more)
    assert done.returncode != 0 and done.stdout == ""
    return done.stderr


@quick
def test_every_kind_of_change(context):
    server = context.server()
    cursor, later = present(context, [server]), 4102444800000
    steps = [
        (("SET", "s", "one", "PXAT", later), [change("replace", "s", "string", value="one", expires=later)]),
        (("PERSIST", "s"), [change("expire", "s")]),
        (("APPEND", "s", "!"), [change("splice", "s", "string", offset=3, value="!")]),
        (("INCRBY", "n", 5), [change("replace", "n", "string", value="5")]),
        (("SET", b"\xff", 'é"\n\x1b'), [change("replace", {"hex": "ff"}, "string", value='é"\n\x1b')]),
        (("HSET", "h", "f", "v", "g", ""), [update("h", "hash", {"field": "f", "value": "v"},
                                                   {"field": "g", "value": ""})]),
        (("HDEL", "h", "f"), [update("h", "hash", {"field": "f", "removed": True})]),
        (("HDEL", "h", "g"), [change("delete", "h")]),
        (("SADD", "set", "m"), [update("set", "set", {"member": "m"})]),
        (("ZADD", "z", "-inf", "m"), [update("z", "zset", {"member": "m", "score": "-inf"})]),
        (("XADD", "x", "1-1", "f", "v"), [update("x", "stream", {"id": "1-1", "fields": ["f", "v"]})]),
        (("XADD", "x", "MAXLEN", 1, "2-0", "f", "w"), [update("x", "stream", {"id": "1-1", "removed": True},
                                                              {"id": "2-0", "fields": ["f", "w"]})]),
        (("XGROUP", "CREATE", "x", "g", 0), [update("x", "stream")]),
        (("EVAL", "redis.call('DEL', 'n', 'set')", 0), [change("delete", "n"), change("delete", "set")]),
        (("FLUSHDB",), [{"op": "flush", "db": 0, "slots": [0, 16383]}]),
    ]
    run_all(server, [command for command, _ in steps])
    found = transactions(context, [server], cursor)
    for changes in found:
        for each in changes:
            each.get("elements", []).sort(key=str)
    for changes, (command, expected) in zip(found, steps, strict=True):
        assert changes == expected, (command, changes)


def test_lists_streams_and_large_collections(context):
    server = context.server()
    cursor = present(context, [server])
    fields = [["f%d" % (n % 12), "v%d" % n] for n in range(30)]
    run_all(server, [("XADD", "x", "*", *each) for each in fields])
    run_all(server, [("RPUSH", "l", *range(30_000)), ("LPUSH", "l", "first"), ("LINSERT", "l", "AFTER", 0, "third"),
                     ("RPOP", "l"), ("RENAME", "l", "renamed")])
    items, entries = {}, []
    for changes in transactions(context, [server], cursor):
        for each in changes:
            if each["op"] in ("delete", "replace"):
                items.pop(each["key"], None)
            for element in each.get("elements", []):
                if each["key"] == "x":
                    entries.append(element["fields"])
                else:
                    items.setdefault(each["key"], {})[element["position"]] = element.get("value")
    assert entries == fields and list(items) == ["renamed"]
    values = [value.encode() for _, value in sorted(items["renamed"].items()) if value is not None]
    assert values == server.call("LRANGE", "renamed", 0, -1).plain()


def test_the_present_includes_the_rest_of_a_bulk_write(context):
    server, size = context.server({"bulk-threshold": 8, "shards": 1, "enable-debug-command": "yes"}), 1500
    run_all(server, [("SADD", "set", *range(size))])
    cursor = present(context, [server])
    run_all(server, [("DEBUG", "SET-BULK-APPLY", 0), ("RENAME", "set", "renamed")])
    command = command_line(context, [server], "--cursor", cursor)
    impatient = subprocess.run([*command[:3], "1", *command[4:]], capture_output=True, text=True, timeout=PATIENCE_S)
    assert impatient.returncode == 1 and "incomplete" in impatient.stderr
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as reader:
        printed = [reader.stdout.readline()]
        run_all(server, [("DEBUG", "SET-BULK-APPLY", 1)])
        printed += reader.stdout.readlines()
    members = {element["member"] for line in printed for each in json.loads(line)["changes"]
               for element in each.get("elements", [])}
    assert reader.returncode == 0 and members == set(map(str, range(size)))


def test_matching_and_resuming_from_every_line(context):
    server = context.server({"shards": "3"})
    cursor = present(context, [server])
    run_all(server, [("SET", "%s:%d" % (name, n), n) for n in range(6) for name in ("order", "other")])
    run_all(server, [("MSET", "order:{a}", 1, "other:{a}", 2), ("SET", "other:last", 1)], database=5)
    server.crash()
    printed = lines(context, [server], "--cursor", cursor, "--match", "order:*")
    found = [line["changes"] for line in printed if line["changes"]]
    assert sorted((each["db"], each["key"]) for [each] in found) == [
        *((0, "order:%d" % n) for n in range(6)), (5, "order:{a}")]
    for index, line in enumerate(printed):
        rest = transactions(context, [server], line["cursor"], "--match", "order:*")
        assert sorted(rest, key=str) == sorted(found[index + 1:], key=str)
    assert transactions(context, [server], printed[-1]["cursor"]) == []


def test_cursors_that_cannot_be_used(context):
    server, other, sharded = context.server(), context.server(), context.server({"shards": "2"})
    cursor = present(context, [server], "--buffer-mb", 1)
    for malformed in ("x", cursor[:-2], cursor[:9] + "zz" + cursor[11:]):
        assert "malformed" in error(context, [server], "--cursor", malformed)
    assert "empty" in error(context, [server], "--cursor", "")
    for stranger in (other, sharded):
        assert "different cluster" in error(context, [stranger], "--cursor", cursor)
    run_all(server, [("SET", "k", "%010000d" % n) for n in range(300)])
    assert "too old" in error(context, [server], "--cursor", cursor, "--follow")
    cursor = present(context, [server], "--name", "second")
    assert lines(context, [server], "--stop") == [] and figure(server, "feed_subscribers") == 1
    assert lines(context, [server], "--stop", "--name", "second") == [] and figure(server, "feed_buffer_bytes") == 0
    assert "too old" in error(context, [server], "--cursor", cursor)


def test_the_documented_user_may_read_but_not_load(context):
    server = context.server()
    rules = "on >secret ~* +changefeed|status +changefeed|subscribe +changefeed|read +changefeed|history +capstan|nodes"
    server.call("ACL", "SETUSER", "watcher", *rules.split())
    server.call("ACL", "SETUSER", "reader", "on", ">secret", "~*", "+@read", "+capstan|nodes")
    cursor = present(context, [server], "--user", "watcher", "--pass", "secret")
    assert "NOPERM" in error(context, [server], "--cursor", cursor, "--user", "reader", "--pass", "secret")
    with server.connect() as client:
        client.call("AUTH", "reader", "secret")
        assert "NOPERM" in str(client.call(*local("CHANGEFEED", "HISTORY", "0", "")))


def test_following_through_failovers_and_its_own_crashes(context):
    cluster = context.cluster(3, {"shards": "2"})
    cursor, mirror, acknowledged = present(context, cluster.nodes), {}, []
    counters = ["n%d" % n for n in range(8)]

    def write(draw):
        name, level = "%016x" % draw.getrandbits(64), draw.choice(("STRONG", "EVENTUAL", "LOCAL"))
        with draw.choice(cluster.nodes).connect() as client:
            replies = client.pipeline([("CONSISTENCY", level), ("SET", name, 1), *[("INCR", key) for key in counters]])
        if not replies[1].is_error:
            acknowledged.append(name)

    def take(line):
        mirror.update({each["key"]: each["value"] for each in line["changes"]})
        return line["cursor"]

    with repeatedly(context, write), repeatedly(context, write):
        for last_signal in (signal.SIGKILL, signal.SIGKILL, signal.SIGTERM):
            line = command_line(context, cluster.nodes, "--follow", "--cursor", cursor)
            with subprocess.Popen(line, stdout=subprocess.PIPE) as tool:
                deadline = threading.Timer(PATIENCE_S, tool.kill)
                deadline.start()
                try:
                    for victim in (cluster.leader_of("n0"), None):
                        goal = len(mirror) + 20
                        while len(mirror) < goal:
                            cursor = take(json.loads(tool.stdout.readline()))
                        if victim:
                            victim.kill()
                finally:
                    deadline.cancel()
                    tool.send_signal(last_signal)
                    tool.communicate()
            assert last_signal == signal.SIGKILL or tool.returncode == 0
            cluster.start()
    cluster.wait_converged()
    wait_for(lambda: all(node.serves() for node in cluster.nodes), "all nodes serve", PATIENCE_S)
    for line in lines(context, cluster.nodes, "--cursor", cursor):
        take(line)
    assert set(acknowledged) <= set(mirror)
    assert [mirror[key].encode() for key in counters] == run_all(cluster.nodes[0], [("GET", key) for key in counters])
