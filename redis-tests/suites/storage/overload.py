"""More work than the disks or the memory can take. With --deep, every case also runs under limits of the kernel."""

import concurrent.futures
import contextlib
import functools
import itertools
import os
import time

from testbed.cluster import DEADLINE_S, local
from testbed.harness import Skip, info, wait_for
from testbed.load import Load
from testbed.machines.memory_limit import MemoryLimit
from testbed.marks import quick_among
from testbed.monitoring.health_problems import problems
from testbed.nodes.resharding import keys_in, slots_by_shard
from testbed.nodes.shard_state import shard_field
from testbed.resp import show
from testbed.storage.fsync_faults import SlowCluster, give_fault, touch

SMALL_SEGMENTS = False
MIB = 1 << 20
VALUE = os.urandom(40_000)
DEFAULT_TIMEOUTS = {"stall-timeout": 3000, "strong-timeout": 5000}


class Machines(contextlib.ExitStack):
    """Starts clusters whose nodes have `limit_mib` each, or no limit."""

    def __init__(self, context, limit_mib):
        super().__init__()
        self.context, self.limit_mib = context, limit_mib

    def confine(self, nodes):
        for node in nodes if self.limit_mib else ():
            limit = self.enter_context(contextlib.closing(MemoryLimit(self.limit_mib * MIB)))
            if not limit.group:
                raise Skip("needs a control group")
            node.wrap = limit.wrap
            self.callback(node.kill)
            self.callback(node.check_alive)

    def start(self, directives=(), **options):
        return SlowCluster(self.context, directives, self.confine, **options)


def used_mib(node, share):
    return int(info(node, "memory")[share + "_memory_used"]) / MIB


def write(connection, keys, prefix=()):
    replies = connection.pipeline([(*prefix, "SET", key, VALUE) for key in keys])
    assert all(reply.value == b"OK" for reply in replies), {show(reply) for reply in replies}


def in_parallel(nodes, clients, body):
    def run(number):
        with nodes[number % len(nodes)].connect(timeout=120) as connection:
            body(connection, number)

    with concurrent.futures.ThreadPoolExecutor(clients) as pool:
        list(pool.map(run, range(clients)))


def load(nodes, megabytes, prefix=()):
    """Returns the number of keys."""
    def body(connection, client):
        for batch in range(megabytes // 16):
            write(connection, [f"{len(prefix)}:{client}:{batch}:{i}" for i in range(100)], prefix)

    in_parallel(nodes, 4, body)
    return megabytes // 16 * 400


def await_keys(node, keys):
    """Besides the key with which the test bed probes a cluster."""
    wait_for(lambda: not node.is_catching_up() and node.call(*local("DBSIZE")).value == keys + 1, "it has caught up",
             120, 0.1)


def a_load_only_slows_down(machines):
    cluster = machines.start({"shards": 2, **({} if machines.limit_mib else {"cache-memory": "16mb"})})
    nodes = [cluster.leader, *cluster.followers]
    keys = load(nodes, 1200 if machines.limit_mib else 96)
    cluster.followers[0].crash()
    for node in nodes:
        await_keys(node, keys)


def a_slow_follower_lags_within_its_share(machines):
    cluster = machines.start({"dirty-memory": "2mb"})
    slow, numbers = cluster.followers[0], itertools.count()

    def says_why():
        assert used_mib(slow, "dirty") < 5
        return "more slowly than writes" in str(problems(slow).get("disk-saturated"))

    cluster.slow_down(100, slow)
    with Load().client([slow], lambda connection: write(connection, [next(numbers)]), pause_s=0.005) as clients:
        clients.wait_until(says_why, "the follower reports its disk", 0.1)
    cluster.end_delays(slow)
    await_keys(slow, next(numbers))
    assert "rebuilding" not in slow.log()


def a_hung_follower_takes_no_memory(machines):
    cluster = machines.start({} if machines.limit_mib else {"dirty-memory": "16mb"})
    hung = cluster.followers[0]
    keys = load([cluster.leader], machines.limit_mib or 16, ("CONSISTENCY", "STRONG", "W", "ALL"))
    cluster.slow_down(600_000, hung)
    for prefix in (), ("CONSISTENCY", "EVENTUAL"):
        keys += load([cluster.leader], machines.limit_mib or 48, prefix)
        for node in cluster.leader, hung:
            memory = info(node, "memory")
            for share, times in ("logs", 1), ("links", 1), ("dirty", 2.3):
                assert int(memory[share + "_memory_used"]) <= times * int(memory[share + "_memory"]), (share, memory)
    cluster.end_delays(hung)
    await_keys(hung, keys)


def a_node_with_slow_syncs_answers_among_weak_writes(machines):
    cluster = machines.start({"io-threads": 1})
    slow = cluster.followers[0]
    assert slow.call(*local("SET", "key", "value")).value == b"OK"
    cluster.slow_down(600_000, slow)
    keys = load([cluster.leader], 16, local())
    assert slow.call(*local("GET", "key")).value == slow.call("GET", "key").value == b"value"
    cluster.end_delays(slow)
    await_keys(slow, keys + 1)


def weak_writes_do_not_starve_the_strong_commands_of_their_node(machines):
    cluster = machines.start({"dirty-memory": "8mb", **DEFAULT_TIMEOUTS})
    gateway, other = cluster.followers
    cluster.slow_down(20, cluster.leader, other)
    count_beside_weak_writes(gateway)


def weak_writes_at_the_leader_do_not_starve_strong_commands(machines):
    cluster = machines.start({"dirty-memory": "8mb", **DEFAULT_TIMEOUTS})
    cluster.slow_down(20, *cluster.followers)
    count_beside_weak_writes(cluster.leader)


def count_beside_weak_writes(gateway):
    numbers = itertools.count()
    with Load().client([gateway], lambda connection: write(connection, itertools.islice(numbers, 10), local()),
                       timeout=DEADLINE_S):
        while next(numbers) < 2500:
            reply = gateway.call("INCR", "counter")
            assert not reply.is_error, show(reply)


def a_hung_leader_of_several_shards_causes_no_error(machines):
    cluster = machines.start({"shards": 4, "io-threads": 1, **DEFAULT_TIMEOUTS})
    gateway = cluster.followers[0]
    keys = [keys_in(slots, 1)[0] for slots in slots_by_shard(gateway).values()]
    counts = dict.fromkeys(keys, 0)

    def increment(connection, key):
        reply = connection.call("INCR", key)
        counts[key] += 1
        assert reply.value == counts[key], show(reply)

    clients = Load()
    for key in keys:
        clients.client([gateway], increment, key, timeout=DEADLINE_S, pause_s=0.01)
    with clients:
        clients.wait_for_growth(counts.values, 20, "increments")
        cluster.slow_down(600_000, cluster.leader)
        others = {node.name.encode() for node in cluster.followers}
        clients.wait_until(lambda: shard_field(gateway, b"leader") in others, "another node leads")
        clients.wait_for_growth(counts.values, 50, "increments")


def a_write_waits_only_for_its_shard_and_its_timeout(machines):
    directives = {"shards": 2, "io-threads": 1, "dirty-memory": "1mb", "overload-timeout": 600_000}
    single = machines.context.server(directives, start=False)
    trigger = give_fault(machines.context, single, "FSYNC_WAITS_WHILE")
    single.start()
    touch(trigger)
    cluster = machines.start(directives, fault="FSYNC_WAITS_WHILE")
    cluster.slow_down(0, cluster.followers[0])
    for node in single, cluster.followers[0]:
        full, other = (keys_in(slots, 50) for slots in slots_by_shard(node).values())
        for key in full:
            began = time.monotonic()
            if (reply := node.call(*local("TIMEOUT", 500, "SET", key, VALUE))).is_error:
                break
        assert reply.value.startswith(b"OVERLOADED") and 0.4 < time.monotonic() - began < 4, show(reply)
        assert node.call(*local("EXISTS", key)).value == 0
        assert node.call(*local("SET", other[0], VALUE)).value == b"OK"


def scripts_and_large_replies_take_turns(machines):
    cluster = machines.start()
    script = "local t = {} for i = 1, 15000 do t[i] = string.rep('x', 1000) .. i end return #t"
    keys = [f"key:{number}" for number in range(125)]

    def run_script(connection, _):
        assert connection.call("EVAL", script, 0).value == 15000

    def read(connection, _):
        assert connection.call("MGET", *keys).plain() == [VALUE] * len(keys)

    with cluster.leader.connect() as connection:
        write(connection, keys)
    for node in cluster.leader, cluster.followers[0]:
        in_parallel([node], 30, run_script)
        in_parallel([node], 100, read)


def run_case(case, limit_mib, context):
    context.require_capstan()
    with Machines(context, limit_mib) as machines:
        case(machines)


@quick_among("a_load_only_slows_down")
def tests(context):
    cases = [a_load_only_slows_down, a_slow_follower_lags_within_its_share, a_hung_follower_takes_no_memory,
             a_node_with_slow_syncs_answers_among_weak_writes, a_hung_leader_of_several_shards_causes_no_error,
             a_write_waits_only_for_its_shard_and_its_timeout,
             weak_writes_do_not_starve_the_strong_commands_of_their_node,
             weak_writes_at_the_leader_do_not_starve_strong_commands]
    for case in cases:
        yield case.__name__, functools.partial(run_case, case, None)
    for limit_mib in (256, 1024) if context.deep else ():
        for case in *cases, scripts_and_large_replies_take_turns:
            yield f"in_{limit_mib}_mib_{case.__name__}", functools.partial(run_case, case, limit_mib)
