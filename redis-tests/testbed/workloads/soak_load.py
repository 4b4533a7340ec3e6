"""A paced load whose data has a constant size: queues, sessions with TTLs, mixed levels and short-lived clients.

Names of sessions, jobs, channels and clients never repeat, so anything that a server keeps per name shows as growth.
"""

import collections
import itertools
import random
import time
from collections.abc import Callable
from typing import Any

from testbed.cluster import MAYBE_APPLIED, NOT_APPLIED, Node, error_word
from testbed.harness import wait_for
from testbed.load import Load
from testbed.resp import Closed, Connection, Reply, encode

LEVELS = ("STRONG", "EVENTUAL", "LOCAL")
RETRYABLE = (*NOT_APPLIED, *MAYBE_APPLIED, "LOADING")
READS = ("GET", "HGET", "ZSCORE", "LRANGE", "XRANGE")  # sent without an ID
KEYS = 200  # of each permanent kind
TTL_S = 20
MAX_BACKLOG = 500  # jobs per queue
REQUESTS_PER_CONNECTION = 2000
RATE_LIMITER = "local n = redis.call('INCR', KEYS[1]) redis.call('EXPIRE', KEYS[1], ARGV[1], 'NX') return n"

Command = tuple[object, ...]


class Client:
    """Repeats each request until it succeeds, and moves from node to node. For one thread."""

    def __init__(self, load: "SoakLoad", name: str, nodes: list[Node]) -> None:
        self.load, self.name, self.nodes, self.node = load, name, nodes, nodes[0]
        self.random = random.Random(f"{load.seed} {name}")
        self.connection: Connection | None = None
        self.requests = 0

    def disconnect(self) -> None:
        if self.connection:
            self.connection.close()
        self.connection = None

    def call(self, level: str, *command: object, timed: bool = True) -> Any:
        """A STRONG request has an ID, so it takes effect exactly once."""
        self.requests += 1
        if self.requests % REQUESTS_PER_CONNECTION == 0:
            self.disconnect()
        once = ("ID", self.name, self.requests) if level == "STRONG" and command[0] not in READS else ()
        began = time.monotonic()
        request = ("CONSISTENCY", level, *once, *command)
        reply = wait_for(lambda: self.attempt(request), f"{command[0]} at {level} succeeds", self.load.deadline_s, 0.05)
        if timed:
            self.load.latencies_ms[level].append(1000 * (time.monotonic() - began))
        return reply.plain()

    def attempt(self, request: Command) -> Reply | None:
        try:
            if not self.connection:
                self.node = self.random.choice(self.nodes)
                self.connection = self.node.connect()
            reply: Reply = self.connection.call(*request)
        except (OSError, Closed) as error:
            self.load.note_error(self.node, repr(error), request)
            self.disconnect()
            return None
        if not reply.is_error:
            return reply
        assert error_word(reply) in RETRYABLE, f"{request!r:.200} answers {reply}"
        self.load.note_error(self.node, str(reply), request)
        return None

    def text(self) -> str:
        return self.random.randbytes(self.random.choice((20, 100, 500))).hex()


class Queue:
    """Checks that every job is delivered exactly once. It has one producer and one consumer."""

    def __init__(self) -> None:
        self.sent = 0
        self.undelivered: set[int] = set()

    def put(self, client: Client, job: str) -> None:
        raise NotImplementedError

    def take(self, client: Client) -> bytes | None:
        raise NotImplementedError

    def produce(self, client: Client) -> None:
        if len(self.undelivered) < MAX_BACKLOG:
            self.sent += 1
            self.undelivered.add(self.sent)
            self.put(client, f"{self.sent} {client.text()}")

    def consume(self, client: Client) -> bool:
        if job := self.take(client):
            number = int(job.split()[0])
            assert number in self.undelivered, f"job {number} was delivered twice"
            self.undelivered.remove(number)
        return bool(job)

    def drain(self, client: Client) -> None:
        while self.consume(client):
            pass
        assert not self.undelivered, f"acknowledged jobs were lost: {sorted(self.undelivered)[:10]}"


class ListQueue(Queue):
    def put(self, client: Client, job: str) -> None:
        client.call("STRONG", "LPUSH", "{jobs}:waiting", job)

    def take(self, client: Client) -> bytes | None:
        job: bytes | None = client.call("STRONG", "BLMOVE", "{jobs}:waiting", "{jobs}:active", "RIGHT", "LEFT", 0.5,
                                        timed=False)
        if job:
            client.call("STRONG", "LREM", "{jobs}:active", 1, job)
        return job


class StreamQueue(Queue):
    def put(self, client: Client, job: str) -> None:
        client.call("STRONG", "XADD", "events", "*", "job", job)

    def take(self, client: Client) -> bytes | None:
        found = client.call("STRONG", "XREADGROUP", "GROUP", "workers", "worker", "COUNT", 1, "BLOCK", 500,
                            "STREAMS", "events", ">", timed=False)
        if not found:
            return None
        entry, (_, job) = found[0][1][0]
        client.call("STRONG", "XACK", "events", "workers", entry)
        client.call("STRONG", "XDEL", "events", entry)
        return bytes(job)


def use_session(client: Client) -> None:
    level, key = client.random.choice(LEVELS), f"session:{client.name}:{client.requests}"
    client.call(level, "SET", key, client.text(), "EX", TTL_S)
    client.call(client.random.choice(LEVELS), "GET", key)
    ending = client.random.choice([("DEL", key), ("EXPIRE", key, TTL_S // 2), ("GET", key)])
    client.call(level, *ending)


def use_permanent_key(client: Client) -> None:
    draw, unique = client.random, f"{client.name}:{client.requests}"
    key, other, member = draw.randrange(KEYS), draw.randrange(KEYS), draw.randrange(5)
    any_level: list[Command] = [
        ("INCR", f"counter:{key}"), ("GET", f"counter:{key}"), ("HSET", f"profile:{key}", member, client.text()),
        ("HGETALL", f"profile:{key}"), ("ZADD", "ranking", draw.random(), key), ("ZRANGE", "ranking", 0, 9),
        ("SADD", f"tags:{member}", key), ("SREM", f"tags:{member}", key),
        ("HSETEX", f"devices:{member}", "EX", TTL_S, "FIELDS", 1, unique, 1),
    ]
    strong: list[Command] = [
        ("MSET", f"pair:{key}", unique, f"pair:{other}", unique), ("EVAL", RATE_LIMITER, 1, f"limit:{unique}", TTL_S),
        ("JSON.MERGE", f"document:{member}", "$", f'{{"field{key}": "{unique}"}}'),
    ]
    command = draw.choice(any_level + strong)
    client.call("STRONG" if command in strong else draw.choice(LEVELS), *command)


def write_large_values(client: Client) -> None:
    """A node keeps up to 64 MiB of Raft entries. Small writes alone would take an hour to reach that plateau."""
    for tag in "abc":  # one in each third of the slots
        client.call("STRONG", "SET", f"report:{{{tag}}}", client.random.randbytes(500).hex() * 100, timed=False)


def visit(client: Client) -> None:
    """Connects, leaves some state on the connection, and disconnects without cleaning up."""
    client.requests += 1
    name = f"visitor:{client.requests}"
    answered, abandoned = client.random.choice([
        ([("CLIENT", "TRACKING", "ON"), ("GET", f"counter:{client.random.randrange(KEYS)}")], b""),
        ([("SUBSCRIBE", name), ("PSUBSCRIBE", name + "*")], b""),
        ([("PUBLISH", name, "hello")], b""),
        ([("WATCH", name), ("MULTI",), ("SET", name, 1)], b""),
        ([("WATCH", name), ("MULTI",), ("SET", name, 1, "EX", TTL_S), ("GET", "counter:0"), ("EXEC",)], b""),
        ([], encode("BLPOP", name, 0)),
        ([], encode("SET", name, client.text())[:-10]),
        ([], encode("SET", name, 1, "EX", TTL_S) + encode("SCAN", 0) + encode("GET", name)),
    ])
    node = client.random.choice(client.nodes)
    try:
        with node.connect() as connection:
            for reply in connection.pipeline([("HELLO", 3, "SETNAME", name), *answered]):
                if reply.is_error:
                    assert error_word(reply) in (*RETRYABLE, "EXECABORT"), f"{answered}: {reply}"
                    client.load.note_error(node, str(reply), answered)
            connection.send_raw(abandoned)
            client.load.back_off()  # lets the last request begin
    except (OSError, Closed) as error:
        client.load.note_error(node, repr(error), answered)


class SoakLoad(Load):
    """Sends about `rate` requests per second. Clients wait for their replies, so a slow cluster gets fewer."""

    def __init__(self, nodes: list[Node], rate: float, seed: int) -> None:
        super().__init__()
        self.nodes, self.seed = nodes, seed
        self.latencies_ms: dict[str, collections.deque[float]] = {level: collections.deque() for level in LEVELS}
        self.healthy: list[Node] = []  # these must give no error, not even one that allows a retry
        self.errors: collections.Counter[str] = collections.Counter()
        self.clients: list[Client] = []
        self.queues = [ListQueue(), StreamQueue()]
        self.operator = self.new_client()
        self.operator.call("STRONG", "XGROUP", "CREATE", "events", "workers", 0, "MKSTREAM")
        for queue in self.queues:
            self.pace(queue.produce, 0.03 * rate)  # the consumers add 15 % of the rate
            self.repeat(queue.consume, self.new_client())
        for step, _ in itertools.product((use_session, use_permanent_key), range(3)):
            self.pace(step, 0.125 * rate)
        self.pace(visit, 0.04 * rate)
        self.pace(write_large_values, 3)

    def note_error(self, node: Node, error: str, request: object = "") -> None:
        """The run goes on, so that one long run finds every kind of error."""
        if node in self.healthy:
            self.errors[error] += 1
            if self.errors[error] <= 5:
                print(f"{time.strftime('%T')} {node}: {error} {request!s:.100}", flush=True)

    def new_client(self, nodes: list[Node] | None = None) -> Client:
        self.clients.append(Client(self, f"client{len(self.clients)}", nodes or self.nodes))
        return self.clients[-1]

    def pace(self, step: Callable[[Client], None], rate: float, nodes: list[Node] | None = None) -> None:
        def run(client: Client) -> None:
            due = time.monotonic() + client.random.random() / rate
            while not self.stopping.wait(due - time.monotonic()):
                before = client.requests
                step(client)
                due = max(due + max(client.requests - before, 1) / rate, time.monotonic() - 1)

        self.thread(run, self.new_client(nodes))

    def take_latencies_ms(self, level: str) -> list[float]:
        """Returns the latencies since the previous call."""
        recorded = self.latencies_ms[level]
        return [recorded.popleft() for _ in range(len(recorded))]

    def check_jobs(self) -> int:
        """Call it after the load has stopped. Returns the number of jobs."""
        for queue in self.queues:
            queue.drain(self.operator)
        return sum(queue.sent for queue in self.queues)
