"""An ARM64 server under qemu-user, in clusters with native nodes and on their files.

This does not test ARM's weaker memory ordering: emulated threads get the stronger ordering of the x86-64 host.
"""

import functools
import os

from compare.cases import DIRECTIVES, ENVIRONMENT, SOURCES, all_cases, read_differences
from compare.engine import Comparison
from testbed.builds import needs_build
from testbed.clients.checked_calls import values
from testbed.cluster import CALM, DEADLINE_S, wait_until_right
from testbed.differential import json_generator
from testbed.differential.collection_generators import LargeHashes, Lists, Sets, SmallHashes
from testbed.differential.sequences import LIMITS, Strings, of, round_of
from testbed.differential.sorted_set_generator import sorted_sets
from testbed.harness import wait_for
from testbed.machines.arm64 import arm_program, cross_build, runs_on_arm
from testbed.monitoring.info_fields import info_number
from testbed.nodes.conflicts import exchange_writes
from testbed.nodes.lost_disks import lose_disk, votes
from testbed.nodes.repairs import diverge, outrun_the_log, repair, total, wait_until_equal
from testbed.released_data import ARCHIVES, SCENARIOS, conflicts, differences, directives, write
from testbed.releases.protocol_versions import wait_for_version
from testbed.releases.saved_directories import unpack, wait_until_holds
from testbed.storage.data_files import maintain
from testbed.workloads.cluster_load import transferring
from testbed.workloads.history_load import HistoryLoad, expect_linearizable, last_reads
from testbed.workloads.portability import all_types, float_sums, replica_contents

IO_THREADS = 2

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
# Emulation is slow. Anti-entropy runs only on request, so that it cannot hide a difference.
SETTINGS = {**CALM, **LIMITS, "election-timeout": "3000", "stall-timeout": "30000",
            "enable-debug-command": "yes", "anti-entropy-interval": "0"}
ARM_NODE = {"leader": "n2", "follower": "n3"}  # Cluster.settle() makes n2 the leader


def tests(context):
    generated = {}
    for source, release in SOURCES.items():
        generated["replies_of_" + release.lower().replace(" ", "_")] = functools.partial(recorded_replies, source)
    for role in ARM_NODE:
        for test in (all_types_at_all_levels, random_commands, concurrent_writes):
            generated[f"{role}_{test.__name__}"] = functools.partial(test, role)
    for direction, to_arm in (("to_arm", True), ("from_arm", False)):
        generated["state_transfer_" + direction] = functools.partial(state_transfer, to_arm)
        for name, stop in (("stopped", "terminate"), ("killed", "kill")):
            generated[f"{name}_directory_{direction}"] = functools.partial(directory_moves, stop, to_arm)
    for release in sorted(os.listdir(ARCHIVES)):
        generated["directories_of_" + release] = functools.partial(released_directories, release)
    for name, test in generated.items():
        yield name, needs_build(cross_build)(test)


def assign_programs(context, nodes, on_arm):
    for node in nodes:
        node.program = arm_program() if node in on_arm else context.program


def start_mixed(context, cluster, on_arm):
    assign_programs(context, cluster.nodes, on_arm)
    cluster.start().settle()
    assert list(filter(runs_on_arm, cluster.nodes)) == on_arm
    wait_for_version(cluster)
    cluster.wait_until_serves()


def mixed_cluster(context, *arm_names):
    cluster = context.cluster(3, SETTINGS, start=False)
    start_mixed(context, cluster, [cluster[name] for name in arm_names])
    return cluster


def expect_contents(server, expected):
    def complaints():
        return ["%.500s" % line for line in differences(replica_contents(server), expected)]

    wait_until_right(complaints, f"{server} has the expected keys")


def expect_equal_replicas(cluster):
    """Digests identify writes and not their results, so the values are compared too. Returns them."""
    exchange_writes(cluster, cluster.nodes)
    wait_for(lambda: not any(node.is_catching_up() for node in cluster.nodes), "all read their own data", DEADLINE_S)
    expected = replica_contents(cluster.nodes[0])
    for node in cluster.nodes[1:]:
        expect_contents(node, expected)
    report = wait_until_equal(cluster, cluster.nodes[0])
    assert report["repaired-keys"] == 0, report
    return expected


def write_all_types(server, level, prefix):
    """Returns the replies."""
    with server.connect(timeout=120) as client:
        client.call("CONSISTENCY", level)
        return [values(client, [command])[0] for command in all_types(level, prefix)]


def recorded_replies(source, context):
    server = context.server({**DIRECTIVES, "io-threads": 1}, start=False, environment=ENVIRONMENT)
    server.program = arm_program()
    assert runs_on_arm(server.start())
    comparison = Comparison(server, read_differences(source))
    cases = [case for case in all_cases(source) if not source or "single" in case.places]
    mismatches = [line for case in cases for protocol in case.protocols for line in comparison.run(case, protocol)]
    assert not mismatches, "%d replies differ\n" % len(mismatches) + "\n".join(mismatches[:40])
    context.note(f"arm64: {comparison.compared} replies compared with those of {SOURCES[source]}")


def all_types_at_all_levels(role, context):
    """The replies and the stored values are those of a single native server."""
    cluster, single = mixed_cluster(context, ARM_NODE[role]), context.server()
    arm = cluster[ARM_NODE[role]]
    for level in LEVELS:
        for node in (arm, cluster["n1"]):
            prefix = f"{node}:{level}:"
            replies = write_all_types(node, level, prefix), write_all_types(single, level, prefix)
            for command, got, expected in zip(all_types(level, prefix), *replies):
                assert got == expected, "%.200s: %.500s, not %.500s" % (command, got, expected)
    found = expect_equal_replicas(cluster)
    expect_contents(single, {key: value for key, value in found.items() if not key[1].startswith(b"barrier:")})
    for level in LEVELS:
        for node in cluster.nodes:
            write(node, level, float_sums("n1:STRONG:"))
    found = expect_equal_replicas(cluster)
    assert (arm.role() == "master") == (role == "leader")

    # The comparison of digests can fail, and its repair works across the architectures.
    diverge(arm, "n1:STRONG:sum")
    repair(arm)
    assert total(cluster, "anti_entropy_differing_buckets") > 0
    expect_contents(arm, found)


def random_commands(role, context):
    """The ARM node takes the commands, and must answer as redis-server does."""
    cluster, reference = mixed_cluster(context, ARM_NODE[role]), context.reference_server(LIMITS)
    arm = cluster[ARM_NODE[role]]
    for number, make_pair in enumerate([*map(of, (Strings, SmallHashes, LargeHashes, Lists, Sets)), sorted_sets]):
        pair, generator = make_pair(context, arm, reference, 2 + number % 2)
        pair.call([["FLUSHALL"]])
        round_of(pair, generator, context.random, 1000)
        pair.compare_state()
        pair.reconnect()
        expect_equal_replicas(cluster)
    assert (arm.role() == "master") == (role == "leader")


def concurrent_writes(role, context):
    """Each replica merges the writes of both sides of a partition by itself, and all must get the same result."""
    cluster = mixed_cluster(context, ARM_NODE[role])
    arm = cluster[ARM_NODE[role]]
    documents = json_generator.Generator(context.random, [f"json:{number}" for number in range(10)])
    write_all_types(arm, "STRONG", "shared:")
    exchange_writes(cluster, cluster.nodes)
    cluster.isolate(arm)
    for node, side in ((arm, "minority"), (cluster["n1"], "the majority")):
        write(node, "LOCAL", [*conflicts("conflict:", side), *float_sums("shared:")])
        write(node, "LOCAL", [("BF.ADD", "shared:filter:0.01", side), ("XADD", "conflict:stream", "*", b"\xff", side)])
        write_all_types(node, "LOCAL", "new:")
        with node.connect() as client:
            client.call("CONSISTENCY", "LOCAL")
            client.pipeline([json_generator.words(documents.command()) for _ in range(500)])  # some are invalid
    cluster.heal()
    found = expect_equal_replicas(cluster)
    assert found[0, b"conflict:counter"] == (-1, b"2")
    assert found[0, b"conflict:set"] == (-1, [b"minority", b"the majority"])


@needs_build(cross_build)
def test_replicas_agree_on_a_script_whose_result_depends_on_the_processor(context):
    """Lua converts a negative number to an unsigned one as the processor does. Only one replica may run the script."""
    cluster = mixed_cluster(context, "n2")
    script = "redis.call('set', KEYS[1], string.format('%x', -1))"
    write(cluster["n1"], "STRONG", [("EVAL", script, 1, "strong")])
    for node in cluster.nodes:
        write(node, "LOCAL", [("EVAL", script, 1, node.name)])
    found = expect_equal_replicas(cluster)
    assert found[0, b"strong"] == found[0, b"n2"] == (-1, b"0")
    assert found[0, b"n1"] == found[0, b"n3"] == (-1, b"f" * 16)


@needs_build(cross_build)
def test_linearizable_while_leadership_moves(context):
    cluster, rounds = mixed_cluster(context, "n3"), 6
    with HistoryLoad(cluster, context.random) as load:
        for load.round in range(1, rounds + 1):
            with transferring(cluster):
                load.wait_for_more("while leadership moves")
                wait_for(lambda: cluster["n3"].role() == "master", "the ARM node leads", DEADLINE_S)
            load.allow_all()
            cluster.wait_for_leader().crash()
            load.wait_for_more("after the leader's crash")
    expect_linearizable(load.history() + last_reads(cluster, rounds), context, [])
    expect_equal_replicas(cluster)


def state_transfer(to_arm, context):
    """Both possible senders have the other architecture than the receiver."""
    cluster = mixed_cluster(context, *(["n3"] if to_arm else ["n1", "n2"]))
    for level in ("STRONG", "LOCAL"):
        write_all_types(cluster["n1"], level, level + ":")
        write(cluster["n2"], "LOCAL", float_sums(level + ":"))
    expected, receiver = expect_equal_replicas(cluster), cluster["n3"]
    lose_disk(receiver)
    outrun_the_log(cluster, "filler")
    receiver.start()
    wait_for(lambda: votes(receiver) and not receiver.is_catching_up(), "the replica is rebuilt", 2 * DEADLINE_S)
    assert info_number(receiver, "state_transfers") == 1
    expect_contents(receiver, expected)
    expect_equal_replicas(cluster)


def directory_moves(stop, to_arm, context):
    """Half of the keys are in the data files. After a kill, the other half is only in the journal."""
    server = context.server({**SETTINGS, "shards": 2}, start=False)

    def start(on_arm):
        assign_programs(context, [server], [server] if on_arm else [])
        assert runs_on_arm(server.start()) == on_arm

    start(not to_arm)
    write_all_types(server, "STRONG", "flushed:")
    assert server.call("SAVE").value == b"OK"
    flushes = info_number(server, "rdb_saves")
    write(server, "STRONG", float_sums("flushed:"))
    write_all_types(server, "STRONG", "journal:")
    expected = replica_contents(server)
    assert info_number(server, "rdb_saves") == flushes
    assert not getattr(server, stop)()

    start(to_arm)
    expect_contents(server, expected)
    assert maintain(server, "SCRUB")["lost-ranges"] == 0
    write(server, "STRONG", float_sums("journal:"))
    expected = replica_contents(server)
    maintain(server, "COMPACT")
    assert not getattr(server, stop)()

    start(not to_arm)
    expect_contents(server, expected)
    assert maintain(server, "SCRUB")["lost-ranges"] == 0


@needs_build(cross_build)
def test_a_killed_cluster_swaps_architectures(context):
    """Each node reads the Raft log and the writers' logs that the other architecture has left."""
    cluster = mixed_cluster(context, "n2")
    for node, level in zip(cluster.nodes, LEVELS):
        write_all_types(node, level, level + ":")
        write(node, level, float_sums(level + ":"))
    expected = expect_equal_replicas(cluster)
    cluster.kill_all()
    start_mixed(context, cluster, cluster.others(cluster["n2"]))
    for node in cluster.nodes:
        expect_contents(node, expected)
    expect_equal_replicas(cluster)
    assert total(cluster, "state_transfers") == 0


def released_directories(release, context):
    for scenario in ("one_node_clean", "one_node_killed"):
        server = context.server(directives(SCENARIOS[scenario][1]), start=False)
        server.program = arm_program()
        expected = unpack(release, scenario, [server])
        assert runs_on_arm(server.start())
        wait_until_holds([server], "STRONG", expected)
        server.kill()
