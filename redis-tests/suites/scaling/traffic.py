"""CAPSTAN TRAFFIC, and what `reshard` makes of it: plans by load, and the requests that would span shards."""

import contextlib
import itertools
import json
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

from testbed.clients.node_programs import NODE, install_node_packages
from testbed.cluster import CALM, DEADLINE_S, error_word, fields
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.nodes.resharding import MIDDLE, SLOTS, keys_in, slot_of, slots_by_shard
from testbed.project.admin_tool import admin, report
from testbed.releases.protocol_versions import wait_for_version
from testbed.workloads.shard_sizes import fill, wait_for_keys

IO_THREADS = 2

LOWER, UPPER = range(MIDDLE), range(MIDDLE, SLOTS)
TOUCH_ARGUMENT = "return redis.call('INCR', ARGV[1])"


def repeating(node, commands, load=None):
    """Sends the commands as a pipeline, again and again."""
    def step(connection):
        for reply in connection.pipeline(commands):
            assert not reply.is_error, reply

    return (load or Load()).client([node], step, pause_s=0.002, timeout=DEADLINE_S)


def traffic(client):
    sample = fields(client.call("CAPSTAN", "TRAFFIC", 1).plain())
    return {**sample, "entries": [fields(entry) for entry in sample["entries"]]}


def dry_run(context, node, shards, *options):
    return report(context, node, "reshard", "--shards", str(shards), "--dry-run", "--sample", "1", *options)


def dry_run_text(context, node, shards, *options, **more):
    done = admin(context, node, "reshard", "--shards", str(shards), "--dry-run", "--sample", "1", *options, **more)
    assert done.returncode == 0, done
    return done.stdout


@quick
def test_the_hot_shard_is_split_where_its_load_halves(context):
    context.require_capstan()
    server = context.server({"shards": 2})
    fill(server, 1000, "{b}")
    wait_for_keys(server, 1000)
    assert slot_of("b") in LOWER
    hot = sorted(keys_in(range(15000, SLOTS), 200), key=slot_of)
    with repeating(server, [("GET", key) for key in hot]):
        by_bytes = report(context, server, "reshard", "--shards", "3", "--dry-run", "--by", "bytes", "--sample", "0")
        done = report(context, server, "reshard", "--shards", "3", "--sample", "1")
    assert [step["shard"] for step in by_bytes["plan"]] == [0] and "100% of the bytes" in by_bytes["plan"][0]["reason"]
    assert done["balances"] == "load" and "it has 100% of the load" in done["plan"][0]["reason"], done
    shares = [sum(slot_of(key) in slots for key in hot) for slots in slots_by_shard(server).values()]
    assert shares[0] == 0 and all(95 <= share <= 105 for share in shares[1:]), shares


def test_idle_shards_are_merged(context):
    context.require_capstan()
    server = context.server({"shards": 4})
    with repeating(server, [("GET", key) for key in keys_in(LOWER, 200)]):
        (step,) = dry_run(context, server, 3, "--by", "load")["plan"]
    assert (step["shard"], step["into"]) == (3, 2) and "together they have 0% of the load" in step["reason"], step


def test_a_hot_slot_is_named_and_not_split(context):
    context.require_capstan()
    server = context.server({"shards": 2})
    assert slot_of("a") in UPPER
    commands = [("GET", "{a}:%d" % number) for number in range(400)] + [("GET", key) for key in keys_in(LOWER, 100)]
    with repeating(server, commands), ThreadPoolExecutor() as pool:
        text = pool.submit(dry_run_text, context, server, 3)
        planned = dry_run(context, server, 3, "--by", "load")
        assert "(the hash tag {a}) has 100% of the load of shard 1, and no split can divide" in text.result()
    assert [step["shard"] for step in planned["plan"]] == [0], planned
    assert [(hot["shard"], hot["slot"]) for hot in planned["traffic"]["hot-slots"]] == [(1, slot_of("a"))]


def test_a_plan_by_load_is_followed(context):
    context.require_capstan()
    server = context.server()
    with repeating(server, [("GET", "hotkey")] * 300 + [("GET", key) for key in keys_in(range(SLOTS), 200)]):
        done = report(context, server, "reshard", "--shards", "3", "--by", "load", "--sample", "1")
    planned = {0, *(int(step["slots"].split("-")[0]) for step in done["plan"])}
    assert {min(slots) for slots in slots_by_shard(server).values()} == planned, done


def test_the_prediction_comes_true(context):
    """Five of these ten requests have keys on both sides of the cut."""
    context.require_capstan()
    server = context.server({"io-threads": 2})
    (user, other_user), (far_user,) = keys_in(LOWER, 2, "user"), keys_in(UPPER, 1, "user")
    (queue,), (job,) = keys_in(LOWER, 1, "queue"), keys_in(UPPER, 1, "job")
    sha = server.call("SCRIPT", "LOAD", TOUCH_ARGUMENT).value.decode()
    commands = [("GET", user), ("CONSISTENCY", "LOCAL", "GET", job), ("MGET", "{x}a", "{x}b"),
                ("EXISTS", user, other_user), ("EVALSHA", sha, 1, "{x}a", "{x}b"),
                ("MGET", user, far_user), ("EVALSHA", sha, 1, queue, job), ("EVALSHA", sha, 0, job),
                ("MULTI",), ("SET", user, 1), ("INCR", job), ("EXEC",),
                ("WATCH", far_user), ("MULTI",), ("GET", queue), ("EXEC",)]
    expected = sorted([("mget", ["user:*"], []), ("evalsha " + sha[:8], [queue], [job]),
                       ("evalsha " + sha[:8], [], [job]), ("multi set incr", [job, user], []),
                       ("multi get", [queue, far_user], [])])

    def check(entries, field, requests):
        spanning = [entry for entry in entries if entry[field] > 0]
        assert sorted((entry["command"], entry["keys"], entry["undeclared-keys"]) for entry in spanning) == expected
        assert all(0.05 < entry[field] / requests < 0.15 and "{hash tag}" in entry["remedy"] for entry in spanning)

    with repeating(server, commands):
        predicted = dry_run(context, server, 2, "--by", "bytes")["traffic"]
    assert predicted["spanning-per-minute"] == 0
    assert predicted["planned-per-minute"] < predicted["several-slots-per-minute"] < predicted["requests-per-minute"]
    check(predicted["spanning"], "planned-per-minute", predicted["requests-per-minute"])
    assert not server.call("CAPSTAN", "SPLIT", 0, "AT", MIDDLE).is_error
    wait_for(lambda: server.call("CAPSTAN", "MOVES").plain() == [], "the split has ended", DEADLINE_S)
    with repeating(server, commands):
        sample = traffic(server)
    check(sample["entries"], "spanning-per-minute", sample["requests-per-minute"])


def test_key_names_stay_text_and_private(context):
    context.require_capstan()
    server = context.server()
    secret = b"secret\x1b[2J\n\xff:"
    pair = [next(key for key in (secret + b"%d" % n for n in itertools.count()) if slot_of(key) in slots)
            for slots in (LOWER, UPPER)]
    server.call("ACL", "SETUSER", "shop", "on", ">pw", "~shop:*", "+@all")
    server.call("ACL", "SETUSER", "plain", "on", ">pw", "~*", "+@all", "-capstan|traffic")
    with repeating(server, [("MGET", *pair)] + [("GET", pair[0])] * 99), ThreadPoolExecutor() as pool:
        shown, hidden, denied = pool.map(lambda login: dry_run_text(context, server, 2, "--by", "bytes", *login[0],
                                                                    password=login[1]),
                                         [([], ""), (["--user", "shop"], "pw"), (["--user", "plain"], "pw")])
        with server.connect() as client:
            client.call("AUTH", "shop", "pw")
            raw = client.call("CAPSTAN", "TRAFFIC", 1).raw
    assert r"secret\x1b[2J\x0a\xff:*" in shown and r"(the key secret\x1b" in shown and "\x1b" not in shown, shown
    assert "secret" not in hidden and "mget" in hidden and "may not read all keys" in hidden, hidden
    assert b"secret" not in raw and b"mget" in raw
    assert "not sampled: the user may not run CAPSTAN TRAFFIC" in denied and "From 1 to 2 shards" in denied


def test_no_traffic_and_wrong_arguments(context):
    context.require_capstan()
    server = context.server()
    with ThreadPoolExecutor() as pool:
        refused = pool.submit(dry_run, context, server, 2, "--by", "load")
        text = dry_run_text(context, server, 2)
    assert "balances the bytes, because" in text and "No request arrived" in text, text
    assert "the load is unknown" in refused.result()["error"]
    for options in (["--sample", "61"], ["--sample", "-1"], ["--by", "keys"]):
        assert admin(context, server, "reshard", "--shards", "2", *options).returncode == 2, options
    for words in (["0"], ["61"], ["x"], ["1", "1"]):
        assert error_word(server.call("CAPSTAN", "TRAFFIC", *words)) == "ERR", words
    with server.connect() as client:
        client.send("CAPSTAN", "TRAFFIC", 60)
        wait_for(lambda: b"cmd=capstan|traffic" in server.call("CLIENT", "LIST").value, "it samples", DEADLINE_S)
        server.terminate(timeout=20)


def test_a_sample_has_bounded_size(context):
    context.require_capstan()
    server = context.server({"io-threads": 2})
    names = ["".join(letters) * 100 for letters in itertools.product("ghijklmnopqrstu", repeat=3)]
    with repeating(server, [("MGET", *names[first:first + 25]) for first in range(0, len(names), 25)]):
        sample = traffic(server)
    assert 64 <= len(sample["entries"]) <= 65
    assert all(len(entry["keys"]) <= 7 and max(map(len, entry["keys"])) <= 65 for entry in sample["entries"])
    counted = sum(entry["requests-per-minute"] for entry in sample["entries"])
    assert 0.99 < counted / sample["requests-per-minute"] < 1.05


def test_a_cluster_is_sampled_at_every_node(context):
    cluster = context.cluster(directives={**CALM, "shards": 2})
    cluster.wait_until_serves()
    wait_for_version(cluster)
    (low,), (high,) = keys_in(LOWER, 1, "low"), keys_in(UPPER, 1, "high")
    load = repeating(cluster["n2"], [("EVAL", TOUCH_ARGUMENT, 1, low, high), ("GET", low)])
    with repeating(cluster["n3"], [("CONSISTENCY", "EVENTUAL", "MSET", low, 1, high, 1), ("GET", low)], load):
        sample = traffic(cluster["n1"])
    assert sample["missing"] == [] and 0.4 < sample["spanning-per-minute"] / sample["requests-per-minute"] < 0.6, sample
    assert sorted((entry["command"][:4], entry["undeclared-keys"]) for entry in sample["entries"]) == [
        ("eval", [high]), ("mset", [])]
    cluster["n3"].kill()
    text = dry_run_text(context, cluster["n1"], 3)
    assert "balances the bytes, because n3 did not answer" in text and "incomplete: n3" in text, text
    assert "n3 did not answer" in dry_run(context, cluster["n1"], 3, "--by", "load")["error"]


@contextlib.contextmanager
def bullmq(server, queue):
    def scripts():
        return sum(int(line.split(",")[0][6:]) for name, line in info(server).items() if name == "cmdstat_evalsha")

    before = scripts()
    command = ["node", os.path.join(NODE, "bullmq_load.mjs"), queue, "redis://127.0.0.1:%d" % server.port, "600"]
    with subprocess.Popen(command) as process:
        try:
            wait_for(lambda: scripts() > before + 300, "jobs run", DEADLINE_S)
            yield
        finally:
            process.kill()


def test_bullmq_needs_a_hash_tag(context):
    context.require_capstan()
    install_node_packages()
    server = context.server()
    with bullmq(server, "mail"):
        plain = dry_run(context, server, 2)["traffic"]
    assert plain["planned-per-minute"] > 0.9 * plain["requests-per-minute"], json.dumps(plain)
    busiest = plain["spanning"][0]
    assert busiest["keys"] == busiest["undeclared-keys"] == ["bull:mail:*"] and "BullMQ" in busiest["remedy"], busiest
    with bullmq(server, "{mail}"):
        tagged = dry_run(context, server, 2)["traffic"]
    assert tagged["spanning"] == [] and tagged["hot-slots"][0]["slot"] == slot_of("mail"), tagged
