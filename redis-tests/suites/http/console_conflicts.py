"""Comparing and resolving siblings in the console, in Chromium."""

import json

from testbed.clients.browser import open_console
from testbed.clients.http_client import http_cluster, http_server
from testbed.cluster import DEADLINE_S, local
from testbed.harness import wait_for
from testbed.nodes.conflicts import exchange_writes

CHANGED = "Another client has changed this"
MANUAL = {"resolve": ["*", "manual"]}


def write_siblings(server, target, *values):
    """Resolutions of the same state are concurrent."""
    token = server.call("SIBLINGS", *target).plain()[0]
    for value in values:
        assert server.call("RESOLVE", *target, "CONTEXT", token, value).value == b"OK"


def test_keep_refuses_after_another_write(context):
    with open_console(context) as console:
        server, _ = http_server(context, MANUAL)
        for target, write in ((["saved"], "SET saved theirs"), (["deleted"], "DEL deleted"),
                              (["h", "FIELD", "f"], "HSET h f theirs"), (["gone", "FIELD", "f"], "HDEL gone f")):
            write_siblings(server, target, "apple", "plum")
            console.visit(server, "keys", key=target[0])
            console.click("Keep", ".sibling", "apple")
            server.call(*write.split())
            version = server.call("VERSION", target[0]).value
            console.submit("Keep", error=CHANGED)
            assert server.call("VERSION", target[0]).value == version, write
        write_siblings(server, ["h", "FIELD", "f"], "apple", "plum")
        console.visit(server, "keys", key="h")
        console.click("Keep", ".sibling", "apple")
        server.call("HSET", "h", "other", "field")
        console.submit("Keep")
        assert server.call("HGET", "h", "f").value == b"apple"


def test_long_siblings_are_whole_and_side_by_side(context):
    with open_console(context) as console:
        server, _ = http_server(context, MANUAL)
        values = ["same words " * 40 + end for end in ("apple", "plum")]
        write_siblings(server, ["k"], *values)
        console.visit(server, "keys", key="k")
        console.wait_for_all(".sibling pre", values)
        first, second = (each.rect for each in console.browser.find_elements("css selector", ".sibling"))
        assert first["y"] == second["y"] and first["x"] < second["x"]
        console.check_layout("long-siblings")


def test_a_sorted_set_in_conflict_shows_its_members(context):
    with open_console(context) as console:
        server, _ = http_server(context, MANUAL)
        server.call("ZADD", "scores", 1, "ada", 2, "bob", 3, "eve")
        server.call("ZADD", "large", *(number for number in range(3000) for _ in range(2)))
        for key, member in (("scores", "bob"), ("scores", "eve"), ("large", "2999")):
            write_siblings(server, [key, "FIELD", member], 10, 20)
        console.visit(server, "keys", key="scores")
        console.wait_for_all("#elements td:nth-child(-n+2)", ["ada", "1", "bob", "in conflict", "eve", "in conflict"])
        console.wait_for_all("#conflicts code", ["bob", "eve"])
        console.click("Show siblings", "#elements tr", "eve")
        console.wait_for("#element-siblings h3", "eve")
        console.check_layout("sorted-set-conflict")
        for kept, following in (("10", ["Siblings of bob"]), ("20", [])):
            console.click("Keep", ".sibling", kept + "Keep")
            console.submit("Keep")
            console.wait_for_all("#element-siblings h3", following)
        console.wait_for_all("#elements td:nth-child(-n+2)", ["ada", "1", "eve", "10", "bob", "20"])
        console.click("large", "#key-list")
        console.wait_for_all("#conflicts code", ["2999"])
        console.click("Next", "#key")
        console.wait_for("#key .pager", "Page 2")
        assert len(console.texts("#elements tbody tr")) >= 50


def test_documents_are_compared_and_kept_whole(context):
    with open_console(context) as console:
        cluster = http_cluster(context, 3, MANUAL, network="proxies")
        first, _, third = cluster.nodes
        wait_for(lambda: not third.call(*local("JSON.SET", "j", "$", "{}")).is_error, "JSON works", DEADLINE_S)
        cluster.isolate(third)
        ours = {"name": "Ada", "id": 2 ** 53 + 1, "tags": ["a"]}
        others = {"objects": {"name": "Bob", "city": "Oslo"}, "mixed": [5]}
        for key, theirs in others.items():
            for node, document in ((first, ours), (third, theirs)):
                cluster.insist(node, *local("JSON.SET", key, "$", json.dumps(document)))
        cluster.heal()
        exchange_writes(cluster, cluster.nodes)
        for key, theirs in others.items():
            console.visit(first, "keys", key=key)
            both = ([ours, theirs], [theirs, ours])
            console.wait_until(".sibling pre", lambda texts: list(map(json.loads, texts)) in both, "has both")
            console.check_layout("documents-" + key)
            console.click("Keep", ".sibling", "Ada")
            console.submit("Keep")
            assert json.loads(cluster.insist(third, "JSON.GET", key).value) == ours
            console.wait_for("#key-state", "3 replicas agree")
