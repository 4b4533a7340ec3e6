"""The console's key browser and editors, in Chromium."""

import concurrent.futures
import json
import os
import re
import threading

from testbed.clients.browser import CONTROL, DOWN, ENTER, MARKUP, open_console
from testbed.clients.http_client import http_cluster, http_server
from testbed.cluster import CALM, DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.monitoring.surveys import survey
from testbed.paths import ROOT
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION, wait_for_version
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server

CHANGED = "Another client has changed this"
SAMPLES = {"string": ["SET", "one"], "hash": ["HSET", "f", "one"], "list": ["RPUSH", "one"], "set": ["SADD", "one"],
           "zset": ["ZADD", 1, "one"], "stream": ["XADD", "1-1", "f", "one"]}


def server_with_samples(context):
    server, _ = http_server(context, {"shards": 3})
    for key, (command, *arguments) in SAMPLES.items():
        server.call(command, key, *arguments)
        server.call("EXPIRE", key, 7200)
    return server


def add_user_of_manual(server, name):
    with open(os.path.join(ROOT, "docs/reference/http.md"), encoding="utf-8") as manual:
        assert not server.call(*re.search("ACL SETUSER %s .*" % name, manual.read())[0].split()).is_error
    admin = server.connect()
    admin.call("CONFIG", "SET", "requirepass", "secret")
    admin.call("AUTH", "secret")
    return admin


def open_key(console, key):
    console.click(key, "#key-list")
    console.wait_for_all("#key-name", [key])
    console.wait_for("#facts", "TTL")


def edit(console, control, fields={}, row=None, error=None):
    console.click(control, *(("#elements tr", row) if row else ("#key",)))
    console.wait_for("#discards", "siblings")
    console.submit(control if control in ("Remove", "Delete") else "Save", fields, error)


@quick
def test_browses_100000_keys(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"shards": 3})
        console.visit(server, "keys")
        console.wait_for("#key-list", "Database 0 is empty")
        console.check_layout("empty")
        with server.connect() as client:
            for first in range(0, 100000, 1000):
                client.pipeline([["SET", "user:%d" % number, number] for number in range(first, first + 1000)])
            client.pipeline([["EXPIRE", "user:0", 36000], ["SADD", "a[1]*:tags", "x"], ["SET", "a1:other", "x"]])
        console.click("Search")
        console.click("Scan all")
        console.wait_for_all("#scan-state", ["100,002 keys"])
        console.wait_for("#key-list td", "user:||100,000 keys")
        console.click("a[1]*:")
        console.click("Scan all")
        console.wait_for_all("#scan-state, #key-list a", ["1 key", "tags"])
        console.visit(server, "keys", prefix="user:")
        console.click("Scan all")
        console.wait_for("#browser .pager", "1 to 50 of 100,000")
        assert re.match(r"0\|string\|\d+ B\|10 h\|1\|string\|\d+ B\|none", "|".join(console.texts("#key-list td")))
        console.click("Next", "#browser")
        console.wait_for_all("#key-list a", [str(number) for number in range(50, 100)])
        console.enter("Filter keys", "9999?" + ENTER)
        console.click("Scan all")
        console.wait_for_all("#key-list a", ["9999%d" % digit for digit in range(10)])
        console.enter("Filter keys", "54321" + ENTER)
        console.wait_for_all("#key-list a", ["54321"])
        console.press(DOWN + ENTER)
        console.wait_for("#value", "54321")
        console.browser.refresh()
        console.wait_for("#value", "54321")
        console.visit(server, "keys", type="set")
        console.click("Scan all")
        console.wait_for_all("#scan-state, #key-list a", ["1 key", "a[1]*:"])


def test_edits_every_type_and_keeps_ttls(context):
    with open_console(context) as console:
        server = server_with_samples(context)
        server.call("HEXPIRE", "hash", 3600, "FIELDS", 1, "f")
        deadlines = [["PEXPIRETIME", key] for key in SAMPLES] + [["HPEXPIRETIME", "hash", "FIELDS", 1, "f"]]
        steps = {
            "string": [("Edit", {"Value": "two\nlines"})],
            "hash": [("Edit", {"Value": "two"}), ("Add field", {"Field": "f"}, None, "exists already"),
                     ("Add field", {"Field": "extra"}), ("TTL", {"TTL": "5d"}, "extra"), ("Remove", {}, "5 d")],
            "list": [("Add element", {"Value": "two"}), ("Add element", {"Value": "two", "Position": "Head"}),
                     ("Edit", {"Value": "middle"}, "one"), ("Remove", {}, "2two")],
            "set": [("Edit", {}), ("Edit", {"Member": "two"}), ("Add member", {"Member": "x"}),
                    ("Edit", {"Member": "two"}, "x", "exists already"), ("Remove", {}, "x")],
            "zset": [("Edit", {"Score": "inf"}), ("Edit", {"Score": "0.1"}), ("Edit", {"Score": "x"}, None, "float"),
                     ("Edit", {"Score": "2.5"}), ("Add member", {"Member": "x", "Score": "1234567890123456789"}),
                     ("Remove", {}, "x")],
            "stream": [("Add entry", {"Fields and values": 'a "b c"', "ID": "2-2"}), ("Remove", {}, "1-1")]}
        with add_user_of_manual(server, "editor") as admin:
            before = [reply.plain() for reply in admin.pipeline(deadlines)]
            console.visit(server, "keys", "editor:PASSWORD")
            for key, edits in steps.items():
                open_key(console, key)
                for step in edits:
                    edit(console, *step)
            for read, expected in (("GET string", b"two\nlines"), ("HGETALL hash", [b"f", b"two"]),
                                   ("LRANGE list 0 -1", [b"two", b"middle"]), ("SMEMBERS set", [b"two"]),
                                   ("ZRANGE zset 0 -1 WITHSCORES", [b"one", b"2.5"]),
                                   ("XRANGE stream - +", [[b"2-2", [b"a", b"b c"]]])):
                assert admin.call(*read.split()).plain() == expected
            assert [reply.plain() for reply in admin.pipeline(deadlines)] == before


def test_json_documents_and_bloom_filters(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"shards": 3})
        console.visit(server, "keys")
        console.click("New key")
        document = '{"exact":[9007199254740993,1.0],"gone":0}'
        console.submit("Create", {"Type": "ReJSON-RL", "Key": "j", "TTL": "10h", "Document": document})
        console.wait_for("#elements", "9007199254740993")
        for step in (("Edit", {}, "exact"), ("Remove", {}, "gone"), ("Edit", {"Value": "{"}, "exact", "JSON"),
                     ("Add", {"Member": "exact"}, "$", "exists already"),
                     ("Add", {"Member": '<b>"].*', "Value": "true"}, "$")):
            edit(console, *step)
        console.wait_for("#elements", '<b>"].*')
        assert server.call("JSON.GET", "j").value == rb'{"exact":[9007199254740993,1.0],"<b>\"].*":true}'
        server.call("JSON.SET", "j", "$", "[1]")
        edit(console, "Edit", {}, "exact", CHANGED)
        edit(console, "Edit", {"Value": "[2]"}, "$")
        assert server.call("JSON.GET", "j").value == b"[2]" and server.call("TTL", "j").value > 0
        console.click("New key")
        console.submit("Create", {"Type": "MBbloom--", "Key": "f"})
        edit(console, "Add item", {"Item": "a"})
        console.wait_for("#facts", "1 item")
        for item, verdict in (("a", "probably has"), ("b", "does not have")):
            console.enter("Item to test", item + ENTER)
            console.wait_for("#verdict", verdict)


def tree_row(*steps):
    path = "$" + "".join(json.dumps([step]) for step in steps)
    return "tr[data-path=%s]" % json.dumps(path)


def expand(console, *steps):
    console.click(str(steps[-1]), tree_row(*steps))
    console.wait_for(tree_row(*steps) + " [aria-expanded=true]")


def test_json_tree_edits(context):
    def act(control, steps, fields={}, error=None):
        console.click(control, tree_row(*steps))
        console.submit("Remove" if control == "Remove" else "Save", fields, error)

    with open_console(context) as console:
        server, _ = http_server(context, {"shards": 3})
        points = [{"n": i, "tags": ['"],', None]} for i in range(5000)]
        document = {"track": {"name": MARKUP, "": 1.0, "points": points}, "huge": "x" * 3_000_000}
        server.call("JSON.SET", "j", "$", json.dumps(document))
        admin = add_user_of_manual(server, "editor")
        console.visit(server, "keys", "editor:PASSWORD", key="j")
        console.wait_for(tree_row("huge"), "string, 3,000,000 bytes")
        console.click("Edit", tree_row("huge"))
        console.wait_for("dialog", "too large")
        console.submit("Close")
        act("Remove", ["huge"])
        expand(console, "track")
        console.wait_for(tree_row("track", "") + " td", "(empty)|1.0|")
        expand(console, "track", "points")
        console.wait_for(".tree .pager", "1 to 50 of 5,000")
        console.enter("Go to an index", "4998" + ENTER)
        console.wait_for(tree_row("track", "points", 4999), r'{"n":4999,"tags":["\"],",null]}')
        point = ["track", "points", 4998]
        expand(console, *point)
        console.check_layout("json")
        admin.call("JSON.SET", "j", "$.track.points[4998].n", 0)
        act("Edit", [*point, "n"], {"Value": "1"}, CHANGED)
        act("Edit", [*point, "n"], {"Value": "18446744073709551615"})
        act("Add", [*point, "tags"], {"Value": "true"})
        act("Add", [*point, "tags"], {"Value": "{}", "Index": "0"})
        act("Add", point, {"Member": "new", "Value": "[]"})
        act("Remove", ["track", "points", 4999])
        points[4998:] = [{"n": 2**64 - 1, "tags": [{}, '"],', None, True], "new": []}]
        del document["huge"]
        is_same = json.loads(admin.call("JSON.GET", "j").value) == document
        assert is_same


def test_json_tree_pages(context):
    with open_console(context) as console:
        server, _ = http_server(context)
        document = {"wide": {f"m{i}": i for i in range(120)}, "long": {"n" * 9000 + str(i): i for i in range(2)}}
        server.call("JSON.SET", "j", "$", json.dumps(document))
        admin = add_user_of_manual(server, "viewer")
        console.visit(server, "keys", "viewer:PASSWORD", key="j")
        expand(console, "wide")
        console.click("Next", ".tree")
        console.wait_for(".tree .pager", "51 to 100 of 120")
        console.enter("Filter members", "m11" + ENTER)
        console.wait_for(".tree .pager", "1 to 11 of 11")
        console.click("wide", tree_row("wide"))
        console.wait_for_all(".tree .pager", [])
        expand(console, "long")
        console.wait_for(".tree .pager", "1 to 1 of 2")
        assert console.texts("#replicas .preview > span") == ["An object"]
        for root in ("null", '""', "0"):
            admin.call("JSON.SET", "j", "$", root)
            console.click("Refresh", "#key")
            console.wait_for_all(".tree td", ["$", root, "Edit"])


def test_creates_renames_and_deletes(context):
    with open_console(context) as console:
        server, _ = http_server(context, {"shards": 3})
        console.visit(server, "keys", db=2)
        for name in SAMPLES:
            console.click("New key")
            entry = {"Fields and values": "f v"} if name == "stream" else {}
            console.submit("Create", {"Type": name, "Key": name, "TTL": "10h", **entry})
            console.wait_for_all("#facts .type", [name])
            console.wait_for("#facts", "TTL 10 h")
        console.click("New key")
        console.check_layout("new-key")
        console.submit("Create", {"Key": "hash"}, "exists already")
        edit(console, "Set TTL", {"TTL": "0"}, error="positive")
        edit(console, "Set TTL", {"TTL": "8969"})
        console.wait_for("#facts", "TTL 2 h 29 min")
        edit(console, "Set TTL", {"TTL": ""})
        console.wait_for("#facts", "TTL none")
        edit(console, "Rename", {"New name": "hash"}, error="exists already")
        edit(console, "Rename", {"New name": "events"})
        console.wait_for_all("#key-name, #facts .type", ["events", "stream"])
        open_key(console, "list")
        edit(console, "Delete")
        console.wait_for("#content", "does not exist")
        console.wait_for_all("#key-list a", ["events", "hash", "set", "string", "zset"])
        assert server.call("DBSIZE").value == 0


def test_a_ttl_changes_only_on_purpose(context):
    with open_console(context) as console:
        server = server_with_samples(context)
        server.call("HEXPIRE", "hash", 3600, "FIELDS", 1, "f")
        reads = [["PEXPIRETIME", "hash"], ["HPEXPIRETIME", "hash", "FIELDS", 1, "f"]]
        before = [server.call(*read).plain() for read in reads]
        console.visit(server, "keys")
        open_key(console, "hash")
        edit(console, "Set TTL")
        console.wait_for("#toast", "Nothing was changed")
        edit(console, "TTL", row="one")
        assert [server.call(*read).plain() for read in reads] == before
        for key, ttl in (("string", ""), ("list", "1h")):
            open_key(console, key)
            console.click("Set TTL")
            server.call("PEXPIRE", key, 1)
            wait_for(lambda: server.call("EXISTS", key).value == 0, "the key expires", DEADLINE_S)
            console.submit("Save", {"TTL": ttl}, "no longer exists")


def test_an_open_key_does_not_become_hot(context):
    with open_console(context) as console:
        server = server_with_samples(context)
        console.visit(server, "keys")
        open_key(console, "hash")
        console.wait_for("#key-state", "1 replica answers")
        console.wait_for("#elements", "one")
        server.call("CONFIG", "RESETSTAT")
        two_polls = re.compile(rb"cmdstat_capstan\|key:calls=[2-9]")
        wait_for(lambda: two_polls.search(server.call("INFO", "commandstats").value), "two polls", DEADLINE_S)
        assert survey(server, "HOTKEYS")["entries"] == []


def test_the_filter_finds_full_names_and_brackets(context):
    with open_console(context) as console:
        server, _ = http_server(context)
        for key in ("user:7", "user:70", "user:8", "my arr[0]", "arr0", "cart:7"):
            server.call("SET", key, 1)
        console.visit(server, "keys", prefix="user:")
        for text, names in (("user:7", ["7", "70"]), ("user:?", ["7", "8"]), ("cart:7", ["Search all keys"])):
            console.enter("Filter keys", text + ENTER)
            console.wait_for_all("#key-list a", names)
        console.click("Search all keys")
        console.wait_for_all("#key-list a", ["cart:7"])
        for text, names in (("arr[", ["my arr[0]"]), ("*:[89]", ["user:8"]), ("arr[0]", ["my arr[0]"]),
                            ("arr?", ["arr0"]), ("*arr[*", ["my arr[0]"])):
            console.enter("Filter keys", text + ENTER)
            console.wait_for_all("#key-list a", names)


def test_keeps_concurrent_changes(context):
    with open_console(context) as console:
        server = server_with_samples(context)
        console.visit(server, "keys")
        for label, line in (("Value", "SET string theirs"), ("Value", "HSET hash f theirs"),
                            ("Score", "ZADD zset 5 one"), ("Value", "LPUSH list theirs"), ("Member", "DEL set")):
            key = line.split()[1]
            open_key(console, key)
            server.call(*line.split())
            version = server.call("VERSION", key).value
            edit(console, "Edit", {label: "7"}, error="old one is gone" if key == "set" else CHANGED)
            assert server.call("VERSION", key).value == version
        open_key(console, "hash")
        server.call("HSET", "hash", "other", "field")
        console.click("Edit")
        console.enter("Value", "ours" + CONTROL + ENTER)
        console.wait_for("#elements", "ours")
        assert server.call("HMGET", "hash", "f", "other").plain() == [b"ours", b"field"]


def test_edits_a_key_that_others_keep_writing(context):
    with open_console(context) as console, concurrent.futures.ThreadPoolExecutor() as pool:
        cluster, stopped = http_cluster(context, 3, network="proxies"), threading.Event()
        leader = cluster.settle()
        follower = cluster.others(leader)[0]
        leader.call("HSET", "hash", "quiet", b"\xff")
        leader.call("ZADD", "zset", 0.1, "quiet")

        def write():
            with leader.connect() as client:
                while not stopped.is_set():
                    client.pipeline([["HINCRBY", "hash", "busy", 1], ["ZINCRBY", "zset", 1, "busy"]])

        def edit_needs_script(key, label, read):
            follower.call("CONFIG", "RESETSTAT")
            number = context.random.random()
            edit(console, "Edit", {label: str(number)}, "quiet")
            assert float(leader.call(read, key, "quiet").value) == number
            return b"cmdstat_eval:" in follower.call("INFO", "commandstats").value

        writers = [pool.submit(write) for _ in range(3)]
        try:
            for case in (("hash", "Value", "HGET"), ("zset", "Score", "ZSCORE")):
                console.visit(follower, "keys", key=case[0])
                wait_for(lambda: edit_needs_script(*case), "a write interrupts the transaction", DEADLINE_S)
        finally:
            stopped.set()
        for writer in writers:
            writer.result()
        # No timing provokes a change between the transaction and the script, so the script runs alone.
        stale = {"expect": [["HGET", "hash", "quiet"], "old"], "run": [["DEL", "hash"]]}
        script = console.browser.execute_script(
            "return import('/console/keys/edit_script.js').then((module) => module.scriptFor(arguments[0]))", stale)
        assert leader.call(*script).value.startswith(b"MISMATCH") and leader.call("EXISTS", "hash").value == 1


def test_pages_of_large_values(context):
    with open_console(context) as console:
        server, _ = http_server(context)
        names = ["item%03d" % number for number in range(230)]
        with server.connect() as client:
            for number, name in enumerate(names, 1):
                client.pipeline([["HSET", "hash", name, 1], ["RPUSH", "list", name], ["SADD", "set", name],
                                 ["ZADD", "zset", number, name], ["XADD", "stream", number, name, 1]])
            client.pipeline([["XGROUP", "CREATE", "stream", "workers", 0],
                             ["SET", "string", "x" * (256 << 10) + "tail"], ["RPUSH", "wide", *["x" * (1 << 20)] * 10]])
        console.visit(server, "keys")
        for key in ("hash", "list", "set", "stream", "zset"):
            open_key(console, key)
            pages = console.texts("#elements")
            while "Next" in console.texts("#key .pager button:not([aria-disabled])"):
                console.click("Next", "#key")
                console.wait_for("#key .pager", "Page %d" % (len(pages) + 1))
                pages += console.texts("#elements")
            assert len(pages) > 1 and sorted(re.findall(r"item\d{3}", "".join(pages))) == names, key
            assert ("workers" in console.texts("#content code")) == (key == "stream")
        console.enter("Filter members", "m123" + ENTER)
        console.wait_for_all("#elements code", ["item123"])
        edit(console, "Remove")
        console.wait_for("#content", "No member found")
        open_key(console, "wide")
        edit(console, "Edit")
        assert len(server.call("LINDEX", "wide", 0).value) == 1 << 20
        open_key(console, "string")
        console.click("Next", "#key")
        console.wait_for_all("#value", ["tail"])
        edit(console, "Edit", {"Value": "end"}, error="must keep its 4 bytes")
        edit(console, "Edit", {"Value": "TAIL"})
        assert server.call("GET", "string").value == b"x" * (256 << 10) + b"TAIL"


def test_markup_and_binary_stay_text(context):
    with open_console(context) as console:
        server, _ = http_server(context)
        values = {b"\xff\xc3\xa9\\": (r"\xffé\\", bytes(range(256))), b"": ("(empty)", b"\xef\xbb\xbfa\r\nb\\x41"),
                  b"a&b=#%+ \\n": ("a&b=#%+ \\n", "\né😀\\n".encode()), b"..": ("..", b'{"id":12345678901234567890}')}
        for key, (_, value) in values.items():
            server.call("SET", key, value)
        server.call("HSET", MARKUP, MARKUP, MARKUP, b"\xfe", "binary", "__proto__", "$error")
        console.visit(server, "keys")
        for key, (shown, value) in values.items():
            open_key(console, shown)
            console.browser.refresh()
            console.click("Edit")
            console.field("Value").send_keys(" ")
            console.submit("Save", {"Notation of Value": "Hex"})
            assert server.call("GET", key).value == value + b" "
        assert console.texts("#value") == ['{\n  "id": 12345678901234567890\n}']
        edit(console, "Edit", {"Notation of Value": "Hex", "Value": "f"}, error="two digits")
        open_key(console, MARKUP)
        edit(console, "Edit", {"Notation of Value": "Escaped", "Value": r"\x00\xff"}, "binary")
        assert server.call("HGET", MARKUP, b"\xfe").value == b"\0\xff"
        assert set(console.texts("#elements code")) == {MARKUP, r"\xfe", r"\x00\xff", "__proto__", "$error"}
        console.check_layout("binary")


def test_a_read_only_user_changes_nothing(context):
    with open_console(context) as console:
        server = server_with_samples(context)
        state = [["VERSION", key] for key in SAMPLES] + [["DBSIZE"]]
        with add_user_of_manual(server, "viewer") as admin:
            before = [reply.value for reply in admin.pipeline(state)]
            console.visit(server, "keys", "viewer:PASSWORD")
            console.wait_for("#identity", "viewer")
            for key in SAMPLES:
                open_key(console, key)
                console.wait_for("#content", "one")
                edit(console, "Remove" if key == "stream" else "Edit", error="No permission")
            edit(console, "Set TTL", {"TTL": "1h"}, error="No permission")
            for control in ("Rename", "Delete"):
                edit(console, control, error="No permission")
            console.click("New key")
            console.submit("Create", {"Key": "new"}, "No permission")
            console.click("Commands")
            for line in ("FLUSHALL", "CAPSTAN SPLIT 0", "ACL SETUSER viewer +@all"):
                assert "NOPERM" in console.run(line, "Run")
            console.click("Diagnosis")
            console.wait_for_all(".notice b", ["No permission. "] * 4)
            console.check_layout("no-permission")
            console.click("Cluster")
            console.wait_for("#nodes", "local")
            console.wait_for("#health", "Healthy")
            admin.call("ACL", "SETUSER", "viewer", "-capstan")
            console.wait_for("#health", "Health unknown")
            console.click("Diagnosis")
            console.click("Scan")
            console.wait_for("#large", "No permission")
            assert [reply.value for reply in admin.pipeline(state)] == before


@needs_release(LAST_RELEASE)
def test_during_an_upgrade(context):
    with open_console(context) as console:
        cluster = context.cluster(directives=CALM, start=False, network="proxies")
        new, *old = cluster.nodes
        new.directives["http-port"] = free_port()
        for node in old:
            node.program = released_server(LAST_RELEASE)
        cluster.start()
        cluster.insist(new, "HSET", "hash", "f", "one")
        wait_for_version(cluster, LAST_RELEASE_VERSION)
        if cluster.settle() is new:
            new.terminate()
            cluster.wait_for_leader(old)
            new.start()
            cluster.wait_until_serves()
        for level in ("strong", "local"):  # an old node evaluates the edit, and then the new one
            console.visit(new, "keys", key="hash", level=level)
            edit(console, "Edit", {"Value": level})
            console.wait_for("#elements", level)
