"""Default settings across a wide-area network: a round trip of 250 ms with 5 % loss in each direction, and round trips
of 150 and 300 ms at 20 Mbit/s."""

import collections
import itertools
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

from testbed.cluster import SECRET, fields
from testbed.harness import Skip, wait_for
from testbed.load import Load
from testbed.marks import quick
from testbed.nodes.links import view, wait_until_linked
from testbed.nodes.starts import edit_command_line

DEADLINE_S = 120.0
DEFAULTS = {"stall-timeout": "3000"}  # which the harness may lower


def wan_cluster(context, sites):
    cluster = context.cluster(len(sites), DEFAULTS, needs=["wan"], start=False)
    site = dict(zip(cluster.network.names, sites))
    cluster.network.wan({(a, b) for a in site for b in site if site[a] != site[b]}, 125, 5, context.seed)

    def with_zone(word):
        return word + " zone " + site[word.split()[1]] if word.startswith("node ") else word

    for node in cluster.nodes:
        edit_command_line(node, with_zone)
        node.start()
    wait_until_linked(cluster)
    return cluster


def until(node, command, expected):
    def attempt():
        return node.call("CONSISTENCY", *command.split()).value == expected

    wait_for(attempt, "%s answers %r to %s" % (node, expected, command), DEADLINE_S, 0.05)


@quick
def test_all_levels_work_and_a_leader_is_replaced(context):
    cluster = wan_cluster(context, ["dc1", "dc2", "dc3"])
    first, second, _ = cluster.nodes
    for level in ("STRONG", "EVENTUAL", "LOCAL"):
        until(first, "%s SET k %s" % (level, level), b"OK")
        until(second, level + " GET k", level.encode())
    wait_for(lambda: int(view(first, second)["rtt_us"]) >= 250_000, "the round trip is measured", DEADLINE_S)
    until(first, "STRONG SET kept yes", b"OK")
    leaders = wait_for(lambda: [node for node in cluster.nodes if node.role() == "master"], "a leader", DEADLINE_S)
    leaders[0].kill()
    killed = time.monotonic()
    until(cluster.up()[0], "STRONG GET kept", b"yes")
    context.note("first STRONG reply %.1f s after the leader was killed" % (time.monotonic() - killed))


def test_local_quorum_does_not_need_the_other_site(context):
    cluster = wan_cluster(context, ["dc1", "dc1", "dc2", "dc2"])
    sites = cluster.nodes[:2], cluster.nodes[2:]
    until(sites[0][0], "EVENTUAL W EACH_QUORUM SADD set both", 0)  # 0: the repetition
    until(sites[1][0], "STRONG SCARD set", 1)
    cluster.partition(*sites)
    kept = 0
    for writer, reader in sites:
        until(writer, "EVENTUAL W LOCAL_QUORUM SET %s v" % writer, b"OK")
        until(reader, "EVENTUAL R LOCAL_QUORUM GET %s" % writer, b"v")
        reply = writer.call(*"CONSISTENCY EVENTUAL W EACH_QUORUM TIMEOUT 100 SADD set".split(), writer.name)
        assert reply.raw.startswith((b"-NOREPLICAS", b"-UNCERTAIN")), reply
        kept += reply.raw.startswith(b"-UNCERTAIN")  # until the links are known to be down
    cluster.heal()
    for node in cluster.nodes:
        until(node, "LOCAL SCARD set", 1 + kept)


def test_commands_rarely_fail(context):
    context.require_deep()
    cluster = wan_cluster(context, ["dc1", "dc1", "dc2", "dc2"])
    until(cluster.nodes[0], "STRONG SET k 0", b"OK")
    levels = ["STRONG", "EVENTUAL", "EVENTUAL W LOCAL_QUORUM R LOCAL_QUORUM", "LOCAL"]
    latencies, errors = {level: [] for level in levels}, []
    for _ in range(60):
        for level in levels:
            command = context.random.choice([("GET", "k"), ("INCR", "k")])
            began = time.monotonic()
            reply = context.random.choice(cluster.nodes).call("CONSISTENCY", *level.split(), *command)
            latencies[level].append(1000 * (time.monotonic() - began))
            errors += [(level, reply.value)] if reply.is_error else []
    for level, times in latencies.items():
        context.note("%s: median %.0f ms, at most %.0f ms" % (level, statistics.median(times), max(times)))
    broken = sum(node.log().count("does not answer") for node in cluster.nodes)
    context.note("%d errors, %d broken links" % (len(errors), broken))
    assert len(errors) <= 4, errors


def require_namespaces(cluster):
    if cluster.network.kind != "namespaces":
        raise Skip("needs network namespaces")


def narrow_cluster(context, round_trip_ms, shards=1):
    cluster = context.cluster(3, {**DEFAULTS, "shards": shards}, needs=["wan", "rate"], start=False, lines=[SECRET],
                              zones=["dc1", "dc2", "dc3"], spare=1)
    require_namespaces(cluster)
    cluster.network.wan(set(itertools.permutations(cluster.network.names, 2)), round_trip_ms // 2, 0, context.seed)
    cluster.rate(20)
    cluster.start().place_leaders()
    return cluster


class EveryLevel(Load):
    """Clients that read and write at each level through each node, and accept no error."""

    def __init__(self, nodes, *more):
        super().__init__()
        self.replies = collections.Counter()
        commands = [f"{level} {verb} {level}" for level in ("STRONG", "EVENTUAL", "LOCAL") for verb in ("INCR", "GET")]
        for node, command in itertools.product(nodes, [*commands, *more]):
            self.replies[node, command] = 0
            self.client([node], self.step, node, command, timeout=DEADLINE_S, pause_s=0.05)

    def step(self, client, node, command):
        reply = client.call("CONSISTENCY", *command.replace("@", node.name).split())
        assert not reply.is_error, f"{node} answers {reply} to {command}"
        self.replies[node, command] += 1

    def go_on(self):
        self.wait_for_growth(self.replies.values, 2, "replies to each client")


def terms(node):
    return [fields(shard)["term"] for shard in node.call("CAPSTAN", "SHARDS").plain()]


def write_megabytes(context, node, level, count):
    with node.connect() as client:
        for batch in range(count):
            writes = [("CONSISTENCY", level, "SET", f"{batch}:{n}", context.random.randbytes(10_000))
                      for n in range(100)]
            assert {reply.value for reply in client.pipeline(writes)} == {b"OK"}


def no_timer_fires(context, round_trip_ms):
    cluster = narrow_cluster(context, round_trip_ms, shards=2)
    first, leader, third = cluster.nodes
    before = terms(first)
    with EveryLevel(cluster.nodes, "STRONG MSET {a}@ 1 {b}@ 1") as load:
        assert third.call("CAPSTAN", "CONFIG", "SET", "slowlog-max-len", 100).value == b"OK"
        admin = os.path.join(os.path.dirname(context.program), "capstan-admin")
        subprocess.run([admin, "--no-config", "-h", first.host, "-p", str(first.port), "status"], check=True)
        load.go_on()
    assert terms(first) == before
    with EveryLevel(cluster.nodes) as load:
        assert leader.call("CAPSTAN", "TRANSFER", 0, third.name).value == b"OK"
        load.wait_until(lambda: terms(first)[0] > before[0], "the leader hands over")
        load.go_on()
        cluster.join("n4", "n1")
        assert any("n4" in shard["replicas"] for shard in cluster.wait_for_moves())
        load.go_on()
    assert not [node for node in cluster.nodes if "does not answer" in node.log()]
    count = first.call("GET", "STRONG").value
    cluster.leader_of("STRONG").kill()
    assert cluster.insist(cluster.up()[0], "GET", "STRONG").value == count


def test_no_timer_fires_at_150_ms(context):
    no_timer_fires(context, 150)


def test_no_timer_fires_at_300_ms(context):
    context.require_deep()
    no_timer_fires(context, 300)


def test_a_restarted_node_waits_for_its_links(context):
    context.require_deep()
    node = narrow_cluster(context, 400)["n3"]
    node.restart()
    reply = node.call("CONSISTENCY", "EVENTUAL", "SET", "k", "v")
    assert not reply.is_error, reply


def test_strong_commands_follow_a_burst_of_local_writes(context):
    """They wait for their node's earlier weak writes, which need 12 s of this link."""
    context.require_deep()
    cluster = narrow_cluster(context, 150)
    write_megabytes(context, cluster["n1"], "LOCAL", 15)
    with cluster["n1"].connect(timeout=DEADLINE_S) as client:
        reply = client.call("CONSISTENCY", "STRONG", "TIMEOUT", 60_000, "SET", "k", "v")
    assert not reply.is_error, reply


def test_a_state_transfer_does_not_pause_for_the_distance(context):
    context.require_deep()
    cluster = narrow_cluster(context, 300)
    write_megabytes(context, cluster["n2"], "STRONG", 10)
    cluster.retry("n2", "CAPSTAN", "CONFIG", "SET", "replicas", 4)
    with EveryLevel(cluster.nodes):
        cluster.join("n4", "n1")
        began = time.monotonic()
        assert "n4" in cluster.wait_for_moves()[0]["replicas"]
        seconds = time.monotonic() - began
    context.note("10 MB moved in %.0f s" % seconds)
    assert seconds < 40  # a pause of two round trips after each 256 KiB makes it longer


def test_the_benchmark_prints_its_table(context):
    require_namespaces(context.cluster(1, needs=["wan"], start=False))
    script = pathlib.Path(__file__).parents[3] / "bench/regions.py"
    with tempfile.TemporaryDirectory() as out:
        table = subprocess.check_output([sys.executable, script, "--layout", "three-regions", "--seconds", "0.1",
                                         "--server", context.program, "--out", out], text=True)
    rows = [line.split(" | ") for line in table.splitlines() if line.startswith("| three-regions")]
    for (_, idle, _, strong, *_), least_ms in zip(rows, (60, 30, 90), strict=True):
        assert int(idle) > 0 and float(strong.split(" / ")[1]) >= least_ms, table
