"""Many clients send large requests or get large replies, in every family of commands. Every request must succeed, and
a node may allocate only MARGIN more than it has charged. With --deep, the kernel also enforces 256 MiB and 1 GiB.

Single large commands are the matter of large_commands.py and large_writes.py."""

import concurrent.futures
import contextlib
import functools
import itertools
import json
import os

from testbed.clients.slow_readers import ask_together
from testbed.harness import info, wait_for
from testbed.load import Load
from testbed.machines.small_nodes import MIB, SmallNodes, fill_cache, memory_figure
from testbed.marks import quick_among
from testbed.resp import encode

SMALL_SEGMENTS = False
TIMEOUT_S = 180
LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
# The two cores of a test machine are overloaded, which is not what this suite is about.
PATIENT = {"strong-timeout": 60_000, "overload-timeout": 60_000, "io-threads": 2, "shards": 2}


def margin(memory):
    """Beyond what a node has allocated after its start."""
    return 24 * MIB + memory // 16


def parts(size):
    """Distinct words of 10 kB."""
    filler = os.urandom(5000).hex().encode()
    return [b"%06d" % number + filler for number in range(size // 10_000)]


def flat(rows):
    return list(itertools.chain.from_iterable(rows))


# For each family: the command that stores `words` under a key, and the one that reads them, if there is one.
FAMILIES = {
    "string": (lambda key, words: ["SET", key, b"".join(words)], lambda key: ["GET", key]),
    "strings": (lambda key, words: ["MSET", *flat((f"{{{key}}}{i}", word) for i, word in enumerate(words))], None),
    "bitmap": (lambda key, words: ["SETRANGE", key, 0, b"".join(words)], lambda key: ["GETRANGE", key, 0, -1]),
    "hash": (lambda key, words: ["HSET", key, *flat(enumerate(words))], lambda key: ["HGETALL", key]),
    "list": (lambda key, words: ["RPUSH", key, *words], lambda key: ["LRANGE", key, 0, -1]),
    "set": (lambda key, words: ["SADD", key, *words], lambda key: ["SMEMBERS", key]),
    "sorted set": (lambda key, words: ["ZADD", key, *flat(enumerate(words))], lambda key: ["ZRANGE", key, 0, -1]),
    "geo": (lambda key, words: ["GEOADD", key, *flat((1, 1, word) for word in words)],
            lambda key: ["GEOSEARCH", key, "FROMLONLAT", 1, 1, "BYRADIUS", 1, "km"]),
    "stream": (lambda key, words: ["XADD", key, "*", *flat(enumerate(words))], lambda key: ["XRANGE", key, "-", "+"]),
    "JSON": (lambda key, words: ["JSON.SET", key, "$", json.dumps([word.decode() for word in words])],
             lambda key: ["JSON.GET", key]),
    "HyperLogLog": (lambda key, words: ["PFADD", key, *words], None),
    "Bloom filter": (lambda key, words: ["BF.MADD", key, *words], None),
    "keys": (lambda key, words: ["RPUSH", key, *words], lambda key: ["DUMP", key]),
    "names": (lambda key, words: ["DEL", *(b"{%s}%s" % (key.encode(), word) for word in words)], None),
    "script": (lambda key, words: ["EVAL", "return redis.call('SET', KEYS[1], ARGV[1])", 1, key, b"".join(words)],
               lambda key: ["EVAL", "return redis.call('GET', KEYS[1])", 1, key]),
    "connection": (lambda key, words: ["ECHO", b"".join(words)], None),
    "publication": (lambda key, words: ["PUBLISH", key, b"".join(words)], None),
}


class Sweep:
    """Samples the charges of the nodes while cases run. `nodes[-1]` serves the clients."""

    def __init__(self, small, nodes):
        self.context, self.nodes, self.gateway = small.context, nodes, nodes[-1]
        self.memory = small.mib * MIB
        self.at_start = [memory_figure(node, "uncharged_memory") for node in nodes]

    @contextlib.contextmanager
    def case(self, name, running_bytes=0):
        """A node reads its charges and its allocator at different moments, so two samples in a row must agree. Large
        commands that follow each other can be in both: `running_bytes` are their copies, which are not charged."""
        samples = [[] for _ in self.nodes]
        connections = [node.connect(timeout=TIMEOUT_S) for node in self.nodes]

        def sample():
            for connection, taken in zip(connections, samples):
                taken.append(info(connection, "memory"))

        with Load().repeat(sample, pause_s=0.02):
            yield
        sample()
        sample()
        for number, (connection, taken) in enumerate(zip(connections, samples)):
            connection.close()
            excess = [int(each["uncharged_memory"]) - self.at_start[number] for each in taken]
            uncharged, worst = max(zip(map(min, excess, excess[1:]), itertools.count()))
            allocated = max(int(each["used_memory"]) for each in taken)
            self.context.note(f"{name}, node {number}: {allocated // MIB} MiB, {uncharged // MIB} uncharged")
            charges = {key: int(value) // MIB for key, value in taken[worst].items() if key.endswith("_memory_used")}
            assert uncharged < margin(self.memory) + running_bytes, (name, number, uncharged, charges)
            assert allocated < self.memory, (name, number, allocated)
        assert info(self.gateway, "stats")["evicted_clients"] == "0", name

    def crowd(self, count, commands_of, level="STRONG"):
        """Each client sends its commands at once."""
        def run(number):
            with self.gateway.connect(timeout=TIMEOUT_S) as client:
                assert client.call("CONSISTENCY", level, "TIMEOUT", 60_000).value == b"OK"
                commands = commands_of(number)
                for reply in client.pipeline(commands):
                    assert not reply.is_error, (commands[0][0], str(reply))

        with concurrent.futures.ThreadPoolExecutor(count) as pool:
            list(pool.map(run, range(count)))

    def clear(self):
        assert self.gateway.call("CONSISTENCY", "STRONG", "W", "ALL", "FLUSHALL").value == b"OK"


def every_family(sweep, is_thorough):
    """The quick run gives each family one of the levels."""
    clients, size = (30, sweep.memory // 100) if is_thorough else (16, 2 * MIB)
    words = parts(size)
    for number, (family, (write, read)) in enumerate(FAMILIES.items()):
        for level in LEVELS if is_thorough else LEVELS[number % 3:][:1]:
            with sweep.case(f"{family} at {level}"):
                sweep.crowd(clients, lambda client: [write(f"k{client}", words)], level)
                if read is not None:
                    sweep.crowd(3 * clients, lambda client: [read(f"k{client % clients}")], level)
            sweep.clear()


def transactions(sweep, is_thorough):
    words = parts(sweep.memory // (25 if is_thorough else 100))
    with sweep.case("MULTI"):
        sweep.crowd(20, lambda client: [["MULTI"], *(["SET", f"{client}:{i}", word] for i, word in enumerate(words)),
                                        ["EXEC"]])
        sweep.crowd(40, lambda client: [["MULTI"], *(["GET", f"{client % 20}:{i}"] for i in range(len(words))),
                                        ["EXEC"]])


def requests_near_the_limit(sweep, is_thorough):
    """Beside a full cache, one client's requests need nearly the whole limit, and then a crowd's need half of it."""
    copies = 7 if len(sweep.nodes) > 1 else 5
    largest = min(memory_figure(sweep.gateway, "request_memory_limit") * 98 // 100 // copies, 63 * MIB)
    value, half = os.urandom(largest), os.urandom(largest // 2)
    count = 8 if is_thorough else 2
    fill_cache(sweep.gateway, sweep.nodes)
    for level in LEVELS if is_thorough else LEVELS[:1]:
        with sweep.case(f"the largest values at {level}", running_bytes=largest):
            sweep.crowd(1, lambda _: [["SET", number, value] for number in range(count)], level)
            sweep.crowd(1, lambda _: [["GET", number] for number in range(count)], level)
        with sweep.case(f"a crowd of large values at {level}"):
            sweep.crowd(2 * count, lambda client: [["SET", client, half]], level)
            sweep.crowd(2 * count, lambda client: [["GET", client]], level)


def long_reads(sweep, _):
    """They all start before the size of any is known."""
    words = parts(sweep.memory // 12)
    for first in range(0, len(words), 100):
        assert not sweep.gateway.call("RPUSH", "list", *words[first:first + 100]).is_error
    for level in ("STRONG", "LOCAL"):
        with sweep.case(f"LRANGE at {level}", running_bytes=sweep.memory // 12):
            ask_together(sweep.gateway, 8, encode("CONSISTENCY", level, "LRANGE", "list", 0, -1), encode(*words))


def growing_reads(sweep, _):
    """One client asks for more and more of a full cache, until it is refused. Only a kernel's limit shows a fault."""
    words = parts(sweep.memory * 2 // 5)
    half = len(words) // 2
    of_one_shard, of_all_shards = ["{a}%d" % number for number in range(half)], list(range(half))
    with sweep.gateway.connect(timeout=TIMEOUT_S) as client:
        for name, word in zip(of_one_shard + of_all_shards, words):
            assert client.call("SET", name, word).value == b"OK"
        for names in (4 * of_one_shard, 4 * of_all_shards):
            replies = (client.call("MGET", *names[:len(names) * percent // 100]) for percent in range(10, 101, 3))
            assert next(reply.value for reply in replies if reply.is_error).startswith(b"ERR request too large")


def receivers(sweep, request, is_ready, trigger, size):
    """A thousand clients wait for the same thing."""
    with contextlib.ExitStack() as stack:
        clients = [stack.enter_context(sweep.gateway.connect(timeout=TIMEOUT_S)) for _ in range(1000)]
        for number, client in enumerate(clients):
            client.send_raw(request(number))
        wait_for(lambda: is_ready(info(sweep.gateway, "clients")), "the clients wait", TIMEOUT_S)

        def receive(client):
            while len((reply := client.read()).raw) < size:
                assert not reply.is_error, str(reply)

        with sweep.case(trigger[0]), concurrent.futures.ThreadPoolExecutor(50) as pool:
            received = pool.map(receive, clients)
            with sweep.gateway.connect(timeout=TIMEOUT_S) as producer:
                assert not producer.call(*trigger).is_error
            list(received)


def stream_readers(sweep, _):
    entry = b"e" * (sweep.memory * 4 // 5000)

    def are_blocked(clients):
        return clients["blocked_clients"] == "1000"

    receivers(sweep, lambda _: encode("XREAD", "BLOCK", 0, "STREAMS", "events", "$"), are_blocked,
              ["XADD", "events", "*", "body", entry], len(entry))
    receivers(sweep, lambda number: encode("XGROUP", "CREATE", "events", number, "$")
              + encode("XREADGROUP", "GROUP", number, "c", "BLOCK", 0, "STREAMS", "events", ">"), are_blocked,
              ["XADD", "events", "*", "body", entry], len(entry))


def subscribers(sweep, _):
    message = b"m" * 300_000
    receivers(sweep, lambda _: encode("SUBSCRIBE", "news"), lambda clients: clients["pubsub_clients"] == "1000",
              ["PUBLISH", "news", message], len(message))


def tracked_names(sweep, is_thorough):
    """The oldest names are invalidated, and the newest stay."""
    count, batch = 740_000 if is_thorough else 250_000, 1000
    invalidated = []
    fill_cache(sweep.gateway, sweep.nodes)
    with sweep.case("tracking"), sweep.gateway.connect(protocol=3, timeout=TIMEOUT_S) as client:
        client.call("CLIENT", "TRACKING", "ON")
        for first in range(0, count, batch):
            client.send("EXISTS", *(b"%0100d" % number for number in range(first, first + batch)))
            while (reply := client.read()).raw.startswith(b">"):
                invalidated.extend(map(int, reply.plain()[1]))
            assert reply.value == 0
        memory = info(sweep.gateway, "memory")
        assert int(memory["tracking_memory_used"]) <= int(memory["tracking_memory"])
    assert len(invalidated) == len(set(invalidated)) and max(invalidated, default=0) < count - 50_000
    assert invalidated or sweep.memory > 256 * MIB


def messages_between_eight_workers(context):
    """Each pair of workers keeps emptied batches for reuse."""
    value = b"v" * 900_000
    with SmallNodes(context) as small, contextlib.ExitStack() as stack:
        node = small.single({"io-threads": 8, "shards": 8})
        before = memory_figure(node, "uncharged_memory")
        for client in [stack.enter_context(node.connect(timeout=TIMEOUT_S)) for _ in range(16)]:
            for key in range(24):
                assert client.call("SET", key, value, "XX").is_null
        wait_for(lambda: memory_figure(node, "uncharged_memory") - before < 16 * MIB, "the batches are charged")
        assert memory_figure(node, "links_memory_used") <= memory_figure(node, "links_memory")


def run_case(case, is_cluster, mib, enforced, context):
    with SmallNodes(context, mib, enforced) as small:
        nodes = small.cluster(PATIENT) if is_cluster else [small.single(PATIENT)]
        case(Sweep(small, nodes), enforced)


@quick_among("stream_readers")
def tests(context):
    cases = [stream_readers, every_family, transactions, requests_near_the_limit, long_reads, subscribers,
             tracked_names]
    for case in cases:
        yield case.__name__, functools.partial(run_case, case, case is not tracked_names, 256, False)
    yield "messages_between_eight_workers", messages_between_eight_workers
    cases.append(growing_reads)
    for mib, is_cluster, case in itertools.product((256, 1024) if context.deep else (), (False, True), cases):
        name = f"in_{mib}_mib_{'cluster' if is_cluster else 'single'}_{case.__name__}"
        yield name, functools.partial(run_case, case, is_cluster, mib, True)
