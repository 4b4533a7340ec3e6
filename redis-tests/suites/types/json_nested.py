"""Changes inside large JSON members: their cost, and their way through copies, feeds, backups and restarts."""

import json
import pathlib

from testbed.backup.backup_tools import address, run_all, succeed
from testbed.backup.change_feed import present, transactions
from testbed.checkers.cpu_cost import assert_flat, cpu_s
from testbed.cluster import CALM, local
from testbed.datatypes.json_replicas import agreed_documents, ask
from testbed.differential.json_generator import Generator, words
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.export_tools import exporting
from testbed.nodes.conflicts import conflict_cluster, exchange_writes
from testbed.nodes.resharding import split
from testbed.releases.protocol_versions import wait_for_version
from testbed.storage.data_files import journal_bytes

STALL_TIMEOUT = 0


def track(points, note_bytes=80):
    return {"track": {"name": "a", "points": [{"n": n, "note": "x" * note_bytes} for n in range(points)]}}


def document(server, key):
    return json.loads(server.call("JSON.GET", key).value or '"missing"')


@quick
def test_a_write_logs_only_its_change(context):
    server = context.server()
    run_all(server, [["JSON.SET", "k", "$", json.dumps(track(20_000))]])
    commands = ["SET $.track.name 1", "NUMINCRBY $.track.points[777].n 1", "ARRAPPEND $.track.points 1",
                "ARRINSERT $.track.points 9000 1", "ARRPOP $.track.points 0", "ARRTRIM $.track.points 1 -1",
                'MERGE $.track {"a":{"b":1}}', "DEL $.track.points[5000]"]
    for name, *arguments in map(str.split, commands):
        before = journal_bytes(server.root)
        run_all(server, [["JSON." + name, "k", *arguments]] * 100)
        assert 0 < journal_bytes(server.root) - before < 100 * 300, name


def test_deleted_text_is_freed(context):
    server = context.server()
    for commands in ([["JSON.CLEAR", "k", "track.points"]], [["JSON.ARRPOP", "k", "track.points", 0]] * 2000):
        run_all(server, [["JSON.SET", "k", "$", json.dumps(track(2000))], *commands])
        assert document(server, "k") == track(0) and server.call("MEMORY", "USAGE", "k").value < 10_000


def test_deleted_names_are_freed(context):
    server, names = context.server(), ["%0500d" % n for n in range(500)]
    run_all(server, [["JSON.SET", "k", "$", json.dumps({"m": dict.fromkeys(names, 1)})],
                     *[["JSON.DEL", "k", '$.m["%s"]' % name] for name in names]])
    assert server.call("MEMORY", "USAGE", "k").value < 10_000


def test_freeing_text_does_not_undo_weak_writes(context):
    cluster, leader, a, _ = conflict_cluster(context)
    keys = ["strong", "weak"]
    run_all(leader, [["JSON.SET", "strong", "$", json.dumps(track(900, 2000))],
                     local("JSON.SET", "weak", "$", json.dumps(track(900, 2000)))])
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(a)
    for key in keys:
        ask(a, "JSON.NUMINCRBY %s track.points[2].n 10" % key)
        ask(a, "JSON.ARRPOP %s track.points 1" % key)
        run_all(leader, [["JSON.ARRTRIM", key, "track.points", 1, 3], ["JSON.DEL", key, "$..note"]])
        size = leader.call("MEMORY", "USAGE", key).value
        assert size < 900 * 100, size
    for merged in agreed_documents(cluster, keys).values():
        assert merged["track"]["points"] == [{"n": 12}, {"n": 3}]


def test_a_command_that_changes_many_values_does_not_undo_weak_writes(context):
    cluster, leader, a, b = conflict_cluster(context)
    count = 30_000
    commands = {"trim": ["JSON.ARRTRIM", "m.l", count - 3, -1], "add": ["JSON.NUMINCRBY", "$.m.l[*]", 1],
                "delete": ["JSON.DEL", "$.m.l[?@<%d]" % (count - 3)]}
    keys = {name + level: (node, command) for name, command in commands.items()
            for level, node in (("STRONG", leader), ("LOCAL", b))}
    value = json.dumps({"m": {"roles": ["admin", "read"], "l": list(range(count))}})
    run_all(leader, [["JSON.SET", key, "$", value] for key in keys])
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(a)
    for key, (node, (name, *rest)) in keys.items():
        run_all(a, [local("JSON.ARRPOP", key, "m.roles", 0), local("JSON.ARRPOP", key, "m.l", -2)])
        run_all(node, [[name, key, *rest] if node is leader else local(name, key, *rest)])
    assert leader.call("MEMORY", "USAGE", "trimSTRONG").value < 3 * count
    for key, merged in agreed_documents(cluster, list(keys)).items():
        expected = [*range(1, count - 1), count] if key.startswith("add") else [count - 3, count - 1]
        assert merged["m"] == {"roles": ["read"], "l": expected}, key


def test_weak_writes_outlast_hundreds_of_thousands_of_edits(context):
    cluster, leader, a, _ = conflict_cluster(context)
    arrays = [list(range(66))] * 4000
    run_all(leader, [["JSON.SET", "k", "$", json.dumps({"l": arrays})]])
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(a)
    run_all(a, [local("JSON.ARRPOP", "k", "l[0]"), local("JSON.NUMINCRBY", "k", "l[1][-1]", 5),
                local("JSON.ARRPOP", "k", "l", 2)])
    run_all(leader, [["JSON.ARRTRIM", "k", "$.l[*]", 63, -1]])
    assert agreed_documents(cluster, ["k"])["k"]["l"] == [[63, 64], [63, 64, 70]] + [[63, 64, 65]] * 3997


def test_edits_count_less_towards_the_limits_of_a_script(context):
    cluster = context.cluster(directives={**CALM, "script-memory-limit": "8mb"})
    leader = cluster.settle()
    wait_for_version(cluster)
    script = "redis.call('JSON.NUMINCRBY', KEYS[1], '$.l[*]', 1) return redis.call('JSON.GET', KEYS[1], 'l[0]')"
    for level in ("STRONG", "LOCAL"):
        for count, reply in ((20_000, b"1"), (100_000, b"exceeded script-memory-limit")):
            key = level + str(count)
            run_all(leader, [["JSON.SET", key, "$", json.dumps({"l": [0] * count})]])
            value = leader.call("CONSISTENCY", level, "EVAL", script, 1, key).value
            assert value == reply if count == 20_000 else reply in value, (key, value)


def test_weak_writes_outlast_insertions_in_the_middle(context):
    cluster, leader, a, _ = conflict_cluster(context)
    count = 2000
    run_all(leader, [["JSON.SET", "k", "$", '{"l":["admin",-1]}'], ["RPUSH", "list", "admin", -1]])
    insertions = [["LINSERT", "list", "BEFORE" if n % 2 else "AFTER", n - 1, n] for n in range(count)]
    run_all(leader, insertions[:20])
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(a)
    run_all(a, [local("JSON.ARRPOP", "k", "l", 0), local("LREM", "list", 1, 19)])
    run_all(leader, [["JSON.ARRINSERT", "k", "l", 1 + n // 2, n] for n in range(count)] + insertions[20:])
    assert agreed_documents(cluster, ["k"])["k"]["l"] == [*range(1, count, 2), *range(count - 2, -1, -2), -1]
    assert ask(leader, "LLEN list") == count + 1


def test_a_large_container_that_was_emptied_leaves_nothing_in_a_cluster(context):
    cluster, leader, _, _ = conflict_cluster(context)
    exchange_writes(cluster, cluster.nodes)
    for value, commands in (([0] * 21_000, [["JSON.ARRTRIM", "k", "c", 7000, -1]] * 3),
                            ({"name%d" % n: n for n in range(21_000)},
                             [["JSON.SET", "k", "c.name0", 1], ["JSON.DEL", "k", "$.c.*"]])):
        run_all(leader, [["JSON.SET", "k", "$", json.dumps({"c": value})], *commands])
        assert not document(leader, "k")["c"] and leader.call("MEMORY", "USAGE", "k").value < 1100


def test_a_strong_write_frees_what_a_weak_one_has_deleted(context):
    cluster, leader, a, _ = conflict_cluster(context)
    run_all(leader, [["JSON.SET", "k", "$", json.dumps({"m": {"pad": "x" * 100_000, "n": 0}})]])
    exchange_writes(cluster, cluster.nodes)
    ask(a, "JSON.DEL k m.pad")
    exchange_writes(cluster, cluster.nodes)
    assert run_all(leader, [["JSON.NUMINCRBY", "k", "m.n", 1], ["MEMORY", "USAGE", "k"]])[1] < 1000


def test_an_export_follows_edits_after_a_large_trim(context):
    (cluster, leader, a, _), target = conflict_cluster(context), context.server()
    exchange_writes(cluster, cluster.nodes)
    edits = ["ARRPOP %s l 2", "ARRINSERT %s l 3 [7]", "ARRINSERT %s l 0 [8]", "ARRPOP %s l -2", "ARRAPPEND %s $.l[5] 9"]
    for key in ("before", "during"):
        run_all(leader, [["JSON.SET", key, "$", json.dumps({"l": [[n] for n in range(3000)]})]])
    run_all(leader, [["JSON.ARRTRIM", "before", "l", 200, -200]])
    with exporting(context, leader, target) as exporter:
        for node, first in ((leader, 100), (a, 300), (leader, 1900)):  # the last trim makes the leader compact
            for key in ("before", "during"):
                for command in [*edits, "ARRTRIM %%s l %d -30" % first, *edits]:
                    ask(node, "JSON." + command % key)
                    exchange_writes(cluster, cluster.nodes)
                exporter.wait_current()
                assert document(target, key) == document(leader, key), (key, first)


def test_compacted_text_in_copies_feeds_and_backups(context):
    (cluster, leader, a, _), target, restored = conflict_cluster(context), context.server(), context.server()
    exchange_writes(cluster, cluster.nodes)
    cursor, points = present(context, cluster.nodes), track(6, 5000)["track"]["points"]
    paths = {"member": "$.l", "root": "$", "override": "$.a.l", "item": "$.a[0]"}
    with exporting(context, leader, target) as exporter:
        run_all(leader, [["JSON.SET", "member", "$", json.dumps({"l": points})],
                         ["JSON.SET", "root", "$", json.dumps(points)],
                         ["JSON.SET", "override", "$", '{"a":{}}'], ["JSON.SET", "override", "a.l", json.dumps(points)],
                         ["JSON.SET", "item", "$", '{"a":[]}'], ["JSON.ARRAPPEND", "item", "a", json.dumps(points)]])
        exchange_writes(cluster, cluster.nodes)
        cluster.isolate(a)
        for key, path in paths.items():
            for command in ("ARRAPPEND %s %s 7", "ARRPOP %s %s 5", "ARRPOP %s %s 1"):
                ask(a, "JSON." + command % (key, path))
            run_all(leader, [["JSON.ARRTRIM", key, path, 1, 3], ["JSON.SET", key, "$..note", "1"]])
            assert leader.call("MEMORY", "USAGE", key).value < 2000
        exporter.wait_current()
        left = [{"n": 2, "note": 1}, {"n": 3, "note": 1}, 7]
        expected = {"member": {"l": left}, "root": left, "override": {"a": {"l": left}}, "item": {"a": [left]}}
        assert agreed_documents(cluster, list(paths)) == expected
        exporter.wait_current()
        assert {key: document(target, key) for key in paths} == expected
    assert expected.items() <= documents_in_feed(transactions(context, cluster.nodes, cursor)).items()
    location = pathlib.Path(restored.root, "backups")
    succeed(context, "backup", "--from", address(leader), "--to", location)
    succeed(context, "restore", "--from", location, "--to", address(restored))
    for key, value in expected.items():
        run_all(leader, [["COPY", key, "copy", "REPLACE"],
                         ["RESTORE", "dump", 0, leader.call("DUMP", key).value, "REPLACE"]])
        assert [document(restored, key), document(leader, "copy"), document(leader, "dump")] == [value] * 3
        assert run_all(restored, [["JSON.ARRAPPEND", key, paths[key], 8]]) == [[4]]


def test_a_strong_write_does_not_undo_weak_writes_in_a_member_of_any_size(context):
    cluster, leader, a, _ = conflict_cluster(context)
    cases = {"ARRPOP %s user.roles 0": ["read", "write"], "DEL %s user.roles": ["write"], "DEL %s user": ["write"],
             'SET %s user.roles ["guest"]': ["guest", "write"], 'SET %s user {"roles":[]}': ["write"]}
    keys = {"k%d-%d" % (number, size): (weak, size) for number, weak in enumerate(cases) for size in (0, 3000)}
    run_all(leader, [["JSON.SET", key, "$", json.dumps({"user": {"roles": ["admin", "read"], "pad": "x" * size}})]
                     for key, (_, size) in keys.items()])
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(a)
    for key, (weak, _) in keys.items():
        ask(a, "JSON." + weak % key)
    run_all(leader, [["JSON.ARRAPPEND", key, "user.roles", '"write"'] for key in keys])
    roles = {key: merged["user"]["roles"] for key, merged in agreed_documents(cluster, list(keys)).items()}
    assert roles == {key: cases[weak] for key, (weak, _) in keys.items()}


def test_edits_in_a_cluster_do_not_pile_up(context):
    cluster, leader, _, _ = conflict_cluster(context)
    exchange_writes(cluster, cluster.nodes)
    run_all(leader, [["JSON.SET", "k", "$", '{"a":{"n":0,"queue":[0],"names":{},"jobs":[]}}']])

    def size_after(numbers):
        run_all(leader, [("JSON." + command).split() for n in numbers for command in (
            "NUMINCRBY k a.n 1", "ARRAPPEND k a.queue %d" % n, "ARRPOP k a.queue 0", "SET k a.names.n%d 1" % n,
            "DEL k a.names.n%d" % (n - 1))])
        return leader.call("MEMORY", "USAGE", "k").value

    assert size_after(range(10)) + 100 > size_after(range(10, 500))
    for _ in range(40):
        run_all(leader, [["JSON.ARRAPPEND", "k", "a.jobs", json.dumps({"input": "x" * 100_000})],
                         ["JSON.DEL", "k", "a.jobs[-1].input"]])
    wait_for(lambda: run_all(leader, [["JSON.NUMINCRBY", "k", "a.n", 1], ["MEMORY", "USAGE", "k"]])[1] < 250_000,
             "the deleted inputs are freed")


def test_weak_writes_do_not_inflate_an_array(context):
    _, _, node, _ = conflict_cluster(context)
    run_all(node, [local("JSON.SET", "k", "$", '{"l":[]}'),
                   local("JSON.SET", "merging", "$", json.dumps([0] * 10_000)),
                   local("JSON.NUMINCRBY", "merging", "$[*]", 1),
                   *[local("JSON.ARRINSERT", "k", "l", n // 2, n) for n in range(2500)]])
    assert ask(node, "MEMORY USAGE k") < 1_000_000  # near its peak: the array is about to be rewritten
    run_all(node, [local("JSON.ARRINSERT", "k", "l", n // 2, n) for n in range(2500, 3000)])
    assert json.loads(ask(node, "JSON.GET k l")) == [*range(1, 3000, 2), *range(2998, -1, -2)]
    assert ask(node, "MEMORY USAGE k") < 100_000
    assert ask(node, "MEMORY USAGE merging") < 10_000 * 60  # the increments are counters, so that they add up


def test_edits_do_not_slow_down_repeated_reads(context):
    cluster, leader, a, _ = conflict_cluster(context)
    exchange_writes(cluster, cluster.nodes)
    items = [{"id": n, "n": 1} for n in range(1500)]
    run_all(leader, [["JSON.SET", "plain", "$", json.dumps({"l": items})],
                     ["JSON.SET", "changed", "$", json.dumps({"l": [{**item, "n": 0} for item in items]})],
                     ["JSON.NUMINCRBY", "changed", "$.l[*].n", 1], ["JSON.SET", "appended", "$", '{"l":[]}'],
                     *[["JSON.ARRAPPEND", "appended", "l", json.dumps(item)] for item in items]])
    for key in ("changed", "appended"):
        assert_flat(lambda name: cpu_s([leader], run_all, leader, [["JSON.GET", name]] * 200), "plain", key, key)
        for node in cluster.nodes:
            assert document(node, key) == {"l": items}
    ask(a, "JSON.NUMINCRBY changed l[7].n 5")
    exchange_writes(cluster, cluster.nodes)
    assert [document(node, "changed")["l"][7]["n"] for node in cluster.nodes] == [6] * 3


def test_ten_thousand_members_arguments_and_matches(context):
    count = 10_000
    server, names = context.server(), ["m%d" % n for n in range(count)]
    content = {"o": dict.fromkeys(names, 1), "ids": list(range(count)),
               "l": [{"id": n, "s": name, "t": [n], "b": True} for n, name in enumerate(names)]}
    with server.connect() as client:
        def call(name, *arguments):
            reply = client.call("JSON." + name, "k", *arguments)
            assert not reply.is_error, (name, arguments[:2], reply)
            return reply.plain()

        call("SET", "$", json.dumps({"d": content, **content["o"]}))
        for prefix in ("$.", "$.d.o.", "$.d.o.new"):
            call("MSET", *[word for name in names for word in ("k", prefix + name, 2)][1:])
            assert list(json.loads(call("GET", *[prefix + name for name in names])).values()) == [[2]] * count
        for condition in ("@.id == $.d.ids[*]", "@.t == $.d.l[*].t", "@.id < count($..*)", "$..id", "@ != $.d.o",
                          "match(@.s, @.s)", r"search(@.s, '\\p{L}')", "@.id <= $.d.l[*].id"):
            assert len(call("TYPE", "$.d.l[?%s]" % condition)) == count
        for name, *arguments in (["NUMINCRBY", "$..id", 1], ["TOGGLE", "$..b"], ["STRAPPEND", "$..s", '"x"'],
                                 ["ARRINSERT", "$..t", 0, 1], ["ARRPOP", "$..t"], ["MERGE", "$.d.l[*]", '{"b":null}'],
                                 ["ARRINSERT", "$.d.ids", 5, *range(count)], ["ARRTRIM", "$.d.ids", 5, count + 4],
                                 ["MERGE", "$.d.o", json.dumps(dict.fromkeys(names))], ["DEL", "$.d.l[::2]"]):
            call(name, *arguments)
        assert document(server, "k")["d"] == {
            "o": {"new" + name: 2 for name in names}, "ids": content["ids"],
            "l": [{"id": n + 1, "s": "m%dx" % n, "t": [1]} for n in range(1, count, 2)]}


def test_copies_backups_splits_and_restarts(context):
    server, restored, expected = context.server({"shards": 4, "bulk-threshold": 64}), context.server(), track(100)
    run_all(server, [["JSON.SET", "a", "$", json.dumps(expected)], ["JSON.DEL", "a", "track.name"]])
    run_all(server, [["JSON.ARRAPPEND", "a", "track.points", n] for n in range(20_000)])
    expected = {"track": {"points": expected["track"]["points"] + list(range(20_000))}}
    cursor = present(context, [server])
    run_all(server, [["COPY", "a", "{a}"], ["COPY", "a", "b"], local("COPY", "a", "{a}weak"),
                     ["EVAL", "return redis.call('COPY', KEYS[1], KEYS[2])", 2, "a", "c"],
                     ["RESTORE", "d", 0, server.call("DUMP", "a").value]])
    copies = dict.fromkeys(["{a}", "b", "{a}weak", "c", "d"], expected)
    assert {key: document(server, key) for key in copies} == copies
    assert documents_in_feed(transactions(context, [server], cursor)) == copies
    split(server, 3, 15000)
    location = pathlib.Path(server.root, "backups")
    succeed(context, "backup", "--from", address(server), "--to", location)
    succeed(context, "restore", "--from", location, "--to", address(restored))
    server.crash()
    restored.restart()
    for each in (server, restored):
        assert {key: document(each, key) for key in copies} == copies


def test_a_member_that_outgrew_one_command_can_be_restored(context):
    server = context.server()
    run_all(server, [["JSON.SET", "k", "$", '{"a":[]}'], *[["JSON.ARRAPPEND", "k", "a", '"%s"' % ("x" * 2**23)]] * 5])
    assert server.call("RESTORE", "copy", 0, server.call("DUMP", "k").value).value == b"OK"
    assert server.call("JSON.STRLEN", "copy", "$.a[*]").plain() == [2**23] * 5


def documents_in_feed(lines):
    keys = {}
    for change in (change for line in lines for change in line):
        if change["op"] != "update":
            keys.pop(change["key"], None)
        for element in change.get("elements", []):
            keys.setdefault(change["key"], {})[element.get("member")] = element.get("value")
    roots = {key: json.loads(members.pop(None, None) or "{}") for key, members in keys.items()}
    return {key: {name: json.loads(text) for name, text in keys[key].items() if text} if root == {} else root
            for key, root in roots.items()}


def test_feeds_follow_concurrent_nested_writes(context):
    (cluster, leader, a, _), target = conflict_cluster(context), context.server()
    keys = ["k%d" % number for number in range(40)]
    generator, cursor = Generator(context.random, keys), present(context, cluster.nodes)
    ask(a, 'JSON.SET tally $ {"a":{"n":0,"l":[]}}')
    run_all(leader, [["JSON.SET", key, "$", json.dumps(generator.value())] for key in keys])
    exchange_writes(cluster, cluster.nodes)
    with exporting(context, leader, target) as exporter:
        for number in range(1, 30 if context.deep else 4):
            cluster.isolate(a)
            for node in context.random.sample(cluster.nodes, 3):
                with node.connect() as client:
                    client.call("CONSISTENCY", "STRONG" if node is leader else "LOCAL")
                    client.pipeline([words(generator.command()) for _ in range(400)])
                ask(node, "JSON.NUMINCRBY tally a.n 1")
                ask(node, "JSON.ARRAPPEND tally a.l 0")
            documents = agreed_documents(cluster, [*keys, "tally"])
            assert documents["tally"] == {"a": {"n": 3 * number, "l": [0] * 3 * number}}
            exporter.wait_current()
            for key in [*keys, "tally"]:
                assert document(target, key) == documents.get(key, "missing"), key
    from_feed = documents_in_feed(transactions(context, cluster.nodes, cursor))
    for key in [*keys, "tally"]:
        assert from_feed.get(key) == documents.get(key), (key, from_feed.get(key), documents.get(key))
