"""Sizes and load per shard, and what acts on them: the check of disk space, automatic splits and `reshard`."""

import collections
import os
import re
import subprocess
import threading

from testbed.clients.http_client import http_server
from testbed.cluster import CALM, DEADLINE_S, MOVE_DEADLINE_S
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.nodes.resharding import (MIDDLE, SLOTS, begin, held_in_copying, keys_in, merge, slots_by_shard, split,
                                      transfer, wait_for_transfer, wait_until_copied)
from testbed.project.admin_tool import admin, report
from testbed.storage.data_files import inspect
from testbed.storage.small_disks import fill_up, free, small_disks
from testbed.workloads.shard_sizes import VALUE, fill, shards, wait_for_keys

IO_THREADS = 2

MEGABYTE = 1 << 20
UNSAMPLED = ("--sample", "0")


def metric(server, name):
    """By shard."""
    text = server.call("CAPSTAN", "METRICS").value.decode()
    return {int(shard): float(value) for shard, value in re.findall(r'kvstore_%s{shard="(\d+)"} (\S+)' % name, text)}


def wait_for_load(server, command, condition, observer=None):
    """Repeats the command until the shards that `observer` shows meet the condition."""
    with server.connect() as client:
        wait_for(lambda: client.pipeline([command] * 20) and condition(shards(observer or server)), "the load shows",
                 DEADLINE_S)


def wait_for_log(server, text, count=1):
    wait_for(lambda: server.log().count(text) >= count, "the log says: " + text, DEADLINE_S)


@quick
def test_sizes_and_load_of_a_single_node(context):
    context.require_capstan()
    server = context.server({"shards": 2, "io-threads": 2})
    fill(server, 2000)
    for row in wait_for_keys(server, 2000):
        assert 1000 * row["keys"] < row["bytes"] < 2000 * row["keys"], row
    assert sum(metric(server, "shard_keys").values()) == 2000 and min(metric(server, "shard_bytes").values()) > 900_000
    (low,), (high,) = keys_in(range(MIDDLE), 1), keys_in(range(MIDDLE, SLOTS), 1)
    wait_for_load(server, ("GET", high),
                  lambda rows: rows[0]["commands-per-second"] == 0 < rows[1]["commands-per-second"])
    assert shards(server)[1]["spanning-percent"] == 0
    wait_for_load(server, ("MSET", low, VALUE, high, VALUE), lambda rows: rows[0]["spanning-percent"] == 100)
    assert metric(server, "shard_spanning_ratio")[0] > 0.9 and metric(server, "shard_commands_per_second")[0] > 0
    assert re.search(r"keys +bytes +commands-per-second +spanning-percent\n0 .* 1\.\d MB",
                     admin(context, server, "status").stdout)


def test_a_copy_does_not_count_and_gaps_in_the_ids_are_no_fault(context):
    server, api = http_server(context, {"shards": 3, "io-threads": 2})
    fill(server, 3000)
    assert not server.call("SAVE").is_error
    wait_for_keys(server, 3000)
    assert server.call("GET", keys_in(slots_by_shard(server)[1], 1)[0]).value == VALUE.encode()
    with held_in_copying(server):
        begin(server, "MERGE", 0, 1)
        wait_until_copied(server)
        status = admin(context, server, "status").stdout
        assert re.search(r"kind +into +slots\n1 +copying .* merge +0 +5462-10922", status), status
        server.call("SET", "newer than the copy", 1)
        first, second, _ = wait_for_keys(server, 3001)
        assert 0.6 < first["bytes"] / second["bytes"] < 1.4, (first, second)
    wait_for_transfer(server)
    wait_for(lambda: not os.path.exists(server.directory + "/shards/1"), "shard 1 is deleted", DEADLINE_S)
    assert [row["id"] for row in wait_for_keys(server, 3001)] == [0, 2] == sorted(metric(server, "keys"))
    with server.connect() as client:
        assert sorted(info(client, "shards")) == ["shard0", "shard2", "shards"]
        assert int(info(client, "stats")["keyspace_hits"]) == 1, "the deleted shard's counters remain"
    assert [shard["id"] for shard in api.expect(200, "GET /cluster/status")["shards"]] == [0, 2]
    api.expect(200, "GET /ready")
    api.expect(200, "GET /cluster/leader?shard=2")
    api.expect(400, "GET /cluster/leader?shard=1")
    assert report(context, server, "self-test")["ok"]
    server.terminate()
    assert inspect(server, "verify").returncode == 0
    assert re.findall(r"^shard (\d)", inspect(server, "status").stdout, re.M) == ["0", "2"]
    os.remove(server.directory + "/shards/2/data.mdb")
    assert inspect(server, "status").returncode == 1


def test_the_parts_of_a_split_add_up_to_the_whole(context):
    context.require_capstan()
    server = context.server()
    assert not server.call("MSET", *(word for number in range(30000) for word in (number, 1))).is_error
    assert not server.call("SAVE").is_error
    server.call("SET", "newer than the flush", 1)
    # Right after a flush, the size may still lack the data file.
    (whole,) = wait_for(lambda: [row for row in wait_for_keys(server, 30001) if row["bytes"] > row["keys"]],
                        "the size includes the flushed keys", DEADLINE_S)
    split(server, 0)
    assert not server.call("SAVE").is_error
    server.call("DEL", "newer than the flush")
    wait_for(lambda: sum(row["bytes"] for row in wait_for_keys(server, 30000)) < 1.1 * whole["bytes"],
             "both files are compacted", DEADLINE_S)


def test_a_split_shows_its_progress_and_the_replicas_compact_in_turn(context):
    cluster = context.cluster(directives=CALM)
    leader = cluster.settle()
    fill(leader, 12000)
    with held_in_copying(leader):
        begin(leader, "SPLIT", 0)
        running = wait_until_copied(leader)
        assert 50 < running["percent"] < 100 and running["seconds-left"] > 0, running
    wait_for_transfer(leader)

    def compactions():
        return [line[:23] for node in cluster.nodes for line in node.log().splitlines() if ": compacted " in line]

    wait_for(lambda: len(compactions()) == 6, "each node has compacted both shards", MOVE_DEADLINE_S)
    assert compactions() == sorted(compactions())


def test_the_first_sizes_after_a_start_include_the_data_file(context):
    context.require_capstan()
    server = context.server({"shards": 4})
    fill(server, 4000)
    server.call("SAVE")
    for _ in range(5):
        fill(server, 20)
        server.crash()
        assert sum(row["bytes"] for row in wait_for_keys(server, 4000)) > 4000 * len(VALUE)


def test_descriptors_are_reserved_for_new_shards(context):
    context.require_capstan()
    # A second worker would leave none of these descriptors for clients.
    server = context.server({"io-threads": 1}, wrap=["sh", "-c", 'ulimit -n 128; ulimit -Hn 128; exec "$0" "$@"'])

    def limit():
        return int(server.call("CONFIG", "GET", "maxclients").plain()[1])

    before = limit()
    split(server, 0)
    wait_for(lambda: limit() == before - 4, "maxclients is lowered", DEADLINE_S)
    server.restart()
    assert limit() == before - 4


def refusal_for_space(server, *command):
    """A new cluster may first refuse for other reasons."""
    def refusal():
        reply = server.call("CAPSTAN", *command)
        assert reply.is_error, "it was accepted"
        return reply.value.startswith(b"ERR not enough disk space") and reply.value.decode()

    return wait_for(refusal, "it is refused for lack of space", DEADLINE_S)


def leave_room(server, megabytes):
    ballast = fill_up(os.path.dirname(server.directory))
    os.truncate(ballast, os.path.getsize(ballast) - megabytes * MEGABYTE)


def test_a_single_node_refuses_without_disk_space(context):
    context.require_capstan()
    server = context.server({"shards": 2, "io-threads": 1, "journal-segment-size": "1mb"}, start=False)
    with small_disks(server):
        server.start()
        fill(server, 7000)
        assert not server.call("SAVE").is_error
        leave_room(server, 4)
        assert server.call("DEL", "key:0").value == 1  # only the reserve is left, so a SET may be refused
        wait_for_keys(server, 6999)  # that report has the new free space too
        assert re.fullmatch(r"ERR not enough disk space: the split needs \d+ bytes, and \d+ are free",
                            refusal_for_space(server, "SPLIT", 1))
        assert "the merge needs" in refusal_for_space(server, "MERGE", 0, 1)
        assert "not enough disk space" in report(context, server, "reshard", "--shards", "3", *UNSAMPLED)["error"]
        free(server)
        split(server, 1)


def test_automatic_splits_stop_below_the_size_and_at_a_large_hash_tag(context):
    context.require_capstan()
    server = context.server({"shard-split-size": "2mb"})
    assert b"at least 1mb" in server.call("CONFIG", "SET", "shard-split-size", "512").value
    fill(server, 5000, "{a}")
    wait_for_log(server, "but is not split: one part would have only")
    assert len(shards(server)) == 1
    assert not server.call("FLUSHALL").is_error
    fill(server, 4400)
    assert not server.call("CONFIG", "SET", "shard-split-size", "2100kb").is_error

    def has_ended():
        rows = wait_for_keys(server, 4400)
        return not transfer(server) and max(row["bytes"] for row in rows) <= 2100 << 10 and rows

    assert len(wait_for(has_ended, "no shard is too large", MOVE_DEADLINE_S)) == 4
    # A later split shows that the splitter has looked at all shards again.
    fill(server, 3000, "{a}")
    wait_for(lambda: len(shards(server)) > 4, "the shard with the tag is split", DEADLINE_S)
    wait_for_log(server, "but is not split: one part would have only", 2)
    assert len(shards(server)) <= 6, "the tag is cut off on both sides at most"


def test_a_cancelled_split_is_not_begun_again_until_the_size_changes(context):
    context.require_capstan()
    server = context.server()
    fill(server, 3000)
    with held_in_copying(server):
        begin(server, "SPLIT", 0)
        assert not server.call("CONFIG", "SET", "shard-split-size", "2mb").is_error
        assert not server.call("CAPSTAN", "CANCEL").is_error
    wait_for_log(server, "automatic splits pause")
    server.directives["shard-split-size"] = "2mb"
    server.restart()
    wait_for_log(server, "automatic splits pause", 2)
    for count in (1, 2):  # each is another round of reports
        fill(server, count, "more")
        wait_for_keys(server, 3000 + count)
    assert len(shards(server)) == 1 and not transfer(server)
    assert not server.call("CONFIG", "SET", "shard-split-size", "2500kb").is_error
    wait_for(lambda: len(shards(server)) == 2, "the shard is split", DEADLINE_S)


def test_reshard_plans(context):
    context.require_capstan()
    server = context.server({"shards": 8})

    def plan(count):
        done = report(context, server, "reshard", "--shards", str(count), "--dry-run", *UNSAMPLED)
        assert done["ok"] and not done["finished"], done
        return [(step["action"], step["shard"], step["into"]) for step in done["plan"]]

    assert plan(8) == [] and len(plan(1000)) == 992
    assert plan(4) == [("merge", shard + 1, shard) for shard in (0, 2, 4, 6)]
    assert collections.Counter(into for _, _, into in plan(3)) == {0: 2, 3: 2, 6: 1}
    assert sorted(plan(16)) == [("split", shard, "new") for shard in range(8)]
    fill(server, 1, "{a}")
    fill(server, 2000, "{b}")
    wait_for_keys(server, 2001)
    assert plan(9) == [("split", 1, "new")] and all(1 not in step for step in plan(3))
    assert len(shards(server)) == 8
    for arguments in ([], ["--shards", "0"], ["--shards", str(SLOTS + 1)]):
        assert admin(context, server, "reshard", *arguments).returncode == 2, arguments


def test_reshard_a_single_node(context):
    context.require_deep()
    context.require_capstan()
    server = context.server({"io-threads": 2})
    fill(server, 6000)
    (whole,) = wait_for_keys(server, 6000)
    assert report(context, server, "reshard", "--shards", "2", "--dry-run")["bytes-to-move"] == whole["bytes"] // 2
    program = os.path.join(os.path.dirname(context.program), "capstan-admin")
    command = [program, "-p", str(server.port), "reshard", "--shards", "3", *UNSAMPLED]
    for interruption in ("CANCEL", "kill"):
        with held_in_copying(server), subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as tool:
            limit = threading.Timer(MOVE_DEADLINE_S, tool.kill)
            limit.start()
            assert any(b"step 1 of 2, split of shard 0: copying" in line for line in tool.stderr)
            tool.kill() if interruption == "kill" else server.call("CAPSTAN", "CANCEL")
            assert interruption == "kill" or b"the split was cancelled" in tool.stderr.read()
            assert b"From 1 to 3 shards" in tool.stdout.read() and tool.wait() != 0
            limit.cancel()
    done = report(context, server, "reshard", "--shards", "3")
    assert len(done["plan"]) == 1 and all(1800 < row["keys"] < 2200 for row in done["shards"]), done
    assert "The number of shards is 1." in admin(context, server, "reshard", "--shards", "1").stdout
    assert server.call("DBSIZE").value == 6000 and slots_by_shard(server) == {0: range(SLOTS)}


def test_a_cluster(context):
    """With replicas on three of five nodes."""
    cluster = context.elastic_cluster(5, {**CALM, "io-threads": 2}, shards=1)
    (placed,) = cluster.wait_for_moves()
    holder = cluster[placed["replicas"][0]]
    other = next(server for name, server in cluster.members.items() if name not in placed["replicas"])
    cluster.retry("n1", "SET", "key:0", VALUE)
    fill(holder, 3000)
    assert wait_for_keys(other, 3000)[0]["bytes"] > 3_000_000
    wait_for_load(holder, ("CONSISTENCY", "LOCAL", "GET", "k"), lambda rows: rows[0]["commands-per-second"] > 0, other)

    cluster.retry("n2", "CAPSTAN", "CONFIG", "SET", "shard-split-size", "3mb")
    wait_for(lambda: len(shards(other)) == 2, "the shard is split", MOVE_DEADLINE_S)
    cluster.retry("n2", "CAPSTAN", "CONFIG", "SET", "shard-split-size", "0")

    done = report(context, other, "reshard", "--shards", "5", *UNSAMPLED)
    for names in ([row["leader"]] for row in done["shards"]), (row["replicas"] for row in done["shards"]):
        shares = collections.Counter(name for each in names for name in each)
        assert len(shares) == 5 and len(set(shares.values())) == 1, done
    starts = [entry[0] for entry in cluster.retry("n1", "CLUSTER", "SLOTS")]
    assert starts == [slots[0] for slots in slots_by_shard(other).values()]
    merge(other, 0, list(slots_by_shard(other))[1], cluster.nodes)
    assert sorted(collections.Counter(name for shard in cluster.wait_for_moves() if shard["slots"]
                                      for name in shard["replicas"]).values()) == [2, 2, 2, 3, 3]
    for server in cluster.nodes:
        assert len(wait_for_keys(server, 3000)) == 4
    assert len(wait_for(lambda: (repaired := report(context, other, "repair"))["ok"] and repaired["shards"],
                        "the repair is complete", DEADLINE_S)) == 4


def test_a_cluster_names_the_node_without_disk_space(context):
    context.require_deep()
    cluster = context.cluster(3, {**CALM, "io-threads": 1, "journal-segment-size": "1mb"}, start=False, replicas=1)
    with small_disks(*cluster.nodes):
        cluster.start()
        first = cluster.nodes[0]
        cluster.insist(first, "SET", "key:0", VALUE)
        fill(first, 3000)
        keys = cluster.insist(first, "DBSIZE").value
        (row,) = wait_for_keys(first, keys)
        holder, target, third = sorted(cluster.nodes, key=lambda node: node.name not in row["replicas"])
        leave_room(target, 2)
        for count in (1, 2, 3):  # the other nodes report as often as the holder
            fill(first, count, "more")
            wait_for_keys(third, keys + count)
        assert "disk space on %s: the split needs" % target.name in refusal_for_space(third, "SPLIT", 0)
        free(target)
        split(holder, 0)
