"""SCAN with SIBLINGS, SIBLINGS with FIELDS, the nodes of writers, and the zone that a node reports."""

from testbed.clients.browser import open_console
from testbed.clients.http_client import Api
from testbed.clients.node_programs import run_node
from testbed.cluster import CALM, DEADLINE_S, fields, local
from testbed.harness import free_port, wait_for
from testbed.marks import quick
from testbed.project.admin_tool import admin

STALL_TIMEOUT = 0

ZONES = {"n1": "east/a", "n2": "west", "n3": "north", "n4": "south"}
PAIRS = [number for number in range(7000) for _ in range(2)]
DOCUMENT = "{%s}" % ",".join('"m%d":{"x":0,"y":0}' % number for number in range(2500))
# By key: the write before the cut, and those of the two sides.
CONFLICTS = {
    "string": ("DEL", "SET a", "SET b"),
    "long": ("DEL", "SET " + "a" * 100000, "SET b"),
    "types": ("DEL", "SADD a", "RPUSH b"),
    "hash": ("DEL", "HSET f a", "HSET f b"),
    "zset": ("DEL", "ZADD 1 m", "ZADD 2 m"),
    "root": ("DEL", "JSON.SET $ 1", "JSON.SET $ 2"),
    "edit": ('JSON.SET $ {"a":{"x":0}}', "JSON.SET $.a.x 1", 'JSON.SET $.a {"x":2}'),
    "large:json": ("JSON.SET $ " + DOCUMENT, "JSON.SET $.*.x 1", "JSON.SET $.m999.x 2"),
    "large:zset": ("ZADD PAIRS", "ZADD 1 77", "ZADD 2 77"),
    **{"large:hash%d" % n: ("HSET PAIRS", "HSET %d a" % n, "HSET %d b" % n) for n in range(3)},
}
MERGES = {
    "counter": ("DEL", "INCR", "INCR"),
    "set": ("DEL", "SADD a", "SADD a"),
    "large:fields": ("HSET PAIRS", "HINCRBY new 1", "HINCRBY new 2"),
    "large:edits": ("JSON.SET $ " + DOCUMENT, "JSON.SET $.*.x 1", "JSON.SET $.m9.y 2"),
}


def zoned_cluster(context, nodes, directives):
    cluster = context.cluster(nodes, {**CALM, **directives}, replicas=3, network="proxies",
                              zones=list(ZONES.values())[:nodes], start=False)
    for node in cluster.nodes:
        node.directives["http-port"] = free_port()
    for node in cluster.start().nodes:
        wait_for(lambda: not node.call("SCAN", 0, "SIBLINGS").is_error, "the node serves", DEADLINE_S)
    return cluster


def scan(cluster, node, *options, level="STRONG"):
    cursor, found = 0, []
    while cursor != b"0":
        cursor, keys = cluster.insist(node, "CONSISTENCY", level, "SCAN", cursor, "SIBLINGS", *options).plain()
        found += [key.decode() for key in keys]
    return sorted(found)


def write_step(cluster, node, step, *level):
    for key, steps in {**CONFLICTS, **MERGES}.items():
        name, *words = steps[step].split()
        cluster.insist(node, "CONSISTENCY", *level, name, key, *(PAIRS if words == ["PAIRS"] else words))


@quick
def test_scan_finds_every_kind_of_conflict(context):
    cluster = zoned_cluster(context, 3, {"shards": 3, "io-threads": 2})
    first, second, third = cluster.nodes
    write_step(cluster, first, 0, "EVENTUAL", "W", "ALL")
    cluster.insist(first, "MSET", *PAIRS)
    assert scan(cluster, second, "COUNT", 100000) == []
    cluster.isolate(third)
    write_step(cluster, first, 1, "LOCAL")
    write_step(cluster, third, 2, "LOCAL")
    cluster.heal()
    for node in cluster.nodes:
        wait_for(lambda: scan(cluster, node, "COUNT", 100000, level="LOCAL") == sorted(CONFLICTS), "all", DEADLINE_S)
    for node, level in zip(cluster.nodes, ("STRONG", "STRONG", "EVENTUAL")):
        assert scan(cluster, node, "COUNT", 500, level=level) == sorted(CONFLICTS)
    assert scan(cluster, second, "COUNT", 5000, "MATCH", "large:*", "TYPE", "zset") == ["large:zset"]
    with second.connect() as client:
        reply = client.pipeline([["MULTI"], ["SCAN", 0, "COUNT", 100000, "SIBLINGS"], ["EXEC"]])[-1]
        assert sorted(key.decode() for key in reply.plain()[0][1]) == sorted(CONFLICTS)
    names = {"hash": ["f"], "zset": ["m"], "edit": ["a"], "root": [], "types": [], "large:json": ["m999"],
             "large:zset": ["77"], "large:hash2": ["2"], "large:fields": [], "large:edits": [], "missing": []}
    for key, expected in names.items():
        for level in ("STRONG", "LOCAL"):
            listed = cluster.insist(second, "CONSISTENCY", level, "SIBLINGS", key, "FIELDS").plain()
            assert listed == [name.encode() for name in expected], (key, level, listed)
    assert first.call("HSCAN", "hash", 0, "SIBLINGS").raw == b"-ERR syntax error\r\n"
    cluster.insist(first, "GET", "string")
    second.call("SAVE")
    second.restart()
    rest = sorted(set(CONFLICTS) - {"string"})
    wait_for(lambda: scan(cluster, second, "COUNT", 5000, level="LOCAL") == rest, "a scan from disk", DEADLINE_S)


def conflict_beside_a_node_without_replica(context):
    cluster = zoned_cluster(context, 4, {"shards": 1})
    replicas = [cluster[each["node"]] for each in Api(cluster["n1"]).expect(200, "GET /replicas/k")["replicas"]]
    writers, (outsider,) = replicas[:2], cluster.others(*replicas)
    cluster.insist(outsider, "CONSISTENCY", "EVENTUAL", "W", "ALL", "SET", "calm", 1)
    cluster.isolate(writers[0])
    for node in writers:
        cluster.insist(node, *local("SET", "k", node.name))
    cluster.heal()
    wait_for(lambda: scan(cluster, outsider) == ["k"], "the sides meet", DEADLINE_S)
    return outsider, [node.name for node in writers]


def test_writers_have_names(context):
    outsider, writers = conflict_beside_a_node_without_replica(context)
    api = Api(outsider)

    def named():
        siblings = api.eventually(200, "GET /siblings/k?writers=true")["siblings"]
        return sorted((each["value"], each.get("node"), each.get("zone")) for each in siblings)

    wait_for(lambda: named() == [(name, name, ZONES[name]) for name in writers], "both have names", DEADLINE_S)
    assert "node" not in api.eventually(200, "GET /siblings/k")["siblings"][0]
    replicas = api.expect(200, "GET /replicas/k?writers=true")["replicas"]
    assert {sibling["node"] for replica in replicas for sibling in replica["siblings"]} == set(writers)
    text = admin(context, outsider, "key", "k").stdout
    assert all("%s (%s)" % (name, ZONES[name]) in text for name in writers), text


def test_console_shows_zones_advice_and_conflicts(context):
    with open_console(context) as console:
        outsider, writers = conflict_beside_a_node_without_replica(context)
        outsider.call("RPUSH", "queue", "a", "consistency", "local")
        console.visit(outsider, "cluster")
        console.wait_for("#zones", "south")
        console.wait_for("#advice", "CONSISTENCY")
        console.check_layout("zones")
        console.visit(outsider, "keys", key="k")
        console.wait_for("#key-list", "calm")
        console.enter("Show", "With siblings")
        console.wait_until("#key-list a", lambda names: names == ["k"], "has only the conflict")
        console.check_layout("sibling-filter")
        for name in writers:
            console.wait_for("#siblings", "%s (%s)" % (name, ZONES[name]))


def expect_zone(node, zone):
    assert "\navailability_zone:%s\r" % zone in node.call("INFO", "server").value.decode()
    assert fields(node.call("HELLO", 2).plain()).get("availability_zone") == (zone or None)


def test_a_single_node_has_only_a_configured_zone(context):
    context.require_capstan()
    server = context.server({})
    expect_zone(server, "")
    server.call("CONFIG", "SET", "availability-zone", "a\r\nrole:x")
    expect_zone(server, "a")
    assert server.call("SCAN", 0, "SIBLINGS").plain() == [b"0", []]


def test_glide_reads_in_its_zone(context):
    cluster = zoned_cluster(context, 3, {"shards": 1, "command-scope": "cluster", "consistency": "near local"})
    near = cluster.others(cluster.settle())[0]
    assert near.call("CONFIG", "SET", "availability-zone", "use1-az1").value == b"OK"
    run_node(cluster, "glide_zones.mjs", first_arguments=["use1-az1"])
    for node in cluster.nodes:
        expect_zone(node, "use1-az1" if node is near else ZONES[node.name])
    assert b"cmdstat_strlen:calls=20," in near.call("INFO", "commandstats").value


def test_glide_misses_no_key_when_it_scans_a_replica(context):
    cluster = context.cluster(3, {**CALM, "shards": 2}, network="loopback", start=False)
    for node in cluster.nodes:
        node.directives["redirect-port"] = free_port()
    cluster.start().place_leaders()
    wait_for(lambda: not any(node.is_catching_up() for node in cluster.nodes), "all replicas serve", DEADLINE_S)
    run_node(cluster, "glide_replica_scan.mjs")


def test_glide_reads_in_its_zone_where_every_node_leads(context):
    glide_reads_in_its_zone(context, has_redirect_port=True)


def test_glide_keeps_the_level_of_its_reads_without_a_redirect_port(context):
    glide_reads_in_its_zone(context, has_redirect_port=False)


def glide_reads_in_its_zone(context, has_redirect_port):
    zones = ["a", "b", "c"]
    directives = {**CALM, "shards": 3, "consistency": "near:* local"}
    cluster = context.cluster(3, directives, network="loopback", zones=zones, start=False)
    for node in cluster.nodes if has_redirect_port else []:
        node.directives["redirect-port"] = free_port()
    cluster.start().place_leaders()
    wait_for(lambda: not any(node.is_catching_up() for node in cluster.nodes), "all replicas serve", DEADLINE_S)
    assert {node.role() for node in cluster.nodes} == {"master"}
    run_node(cluster, "glide_shards.mjs", first_arguments=[",".join(zones)])
    for node, reads in zip(cluster.nodes, (20, 40, 60)):
        counted = [line for line in node.call("CAPSTAN", "METRICS").value.decode().split("\n") if '"ttl"' in line]
        assert counted and all("strong" in line.lower() or line.endswith(" 0") for line in counted), counted
        assert b"cmdstat_strlen:calls=%d," % reads in node.call("INFO", "commandstats").value
