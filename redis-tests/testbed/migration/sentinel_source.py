"""A Redis master with two replicas and three sentinels, and applications that find the master through those."""

import contextlib
import itertools
import os
import pathlib
import subprocess
import time
from typing import Any

import redis
from redis.sentinel import Sentinel

from testbed.clients.client_ports import fields
from testbed.clients.node_programs import NODE, install_node_packages
from testbed.harness import Server, wait_for
from testbed.load import Load
from testbed.migration.import_tools import DEADLINE_S, SOURCE, Importer, address

NAME = "shop[1]"  # not a pattern
PASSWORD, SENTINEL_PASSWORD = "redis-word", "sentinel-word"


def ask(server: Server, *command: Any, password: str = PASSWORD) -> Any:
    """Returns the reply, or the text of an error."""
    with server.connect() as client:
        client.call("AUTH", password)
        reply = client.call(*command)
        return reply.value if reply.is_error else reply.plain()


def ask_sentinel(sentinel: Server, *words: Any) -> Any:
    return ask(sentinel, "SENTINEL", *words, password=SENTINEL_PASSWORD)


class SentinelSource:
    """With `authority`, all of them use TLS. With `is_fast`, the sentinels exchange their views more often."""

    def __init__(self, context: Any, authority: Any = None, is_fast: bool = True) -> None:
        self._context, self._authority, self._is_fast = context, authority, is_fast
        login = {**SOURCE, "requirepass": PASSWORD, "masterauth": PASSWORD}
        self.master = self._create(login).start()
        follows = {**login, "replicaof": [self.master.host, self.master.port]}
        self.replicas = [self._create(follows).start() for _ in range(2)]
        self.servers = [self.master, *self.replicas]
        self.sentinels = [self._create({"sentinel": []}) for _ in range(3)]
        wait_for(lambda: ask(self.master, "INFO").count(b"state=online") == 2, "the replicas are online", DEADLINE_S)
        for sentinel in self.sentinels:
            sentinel.config_file = sentinel.root + "/sentinel.conf"
            pathlib.Path(sentinel.config_file).write_text(self._configuration(sentinel), "ascii")
            self.start(sentinel)
        wait_for(lambda: all(map(self._knows_replicas, self.sentinels)), "the sentinels see the replicas", DEADLINE_S)

    def start(self, sentinel: Server) -> None:
        sentinel.start()
        if self._is_fast:
            ask_sentinel(sentinel, "DEBUG", "INFO-PERIOD", 300, "PUBLISH-PERIOD", 300)

    def _create(self, directives: dict[str, Any]) -> Server:
        server: Server = self._context.reference_server(directives, start=False)
        if self._authority:
            self._authority.secure(server).directives["tls-replication"] = "yes"
        return server

    def _configuration(self, sentinel: Server) -> str:
        others = (other for other in self.sentinels if other is not sentinel)
        return "\n".join([
            f"requirepass {SENTINEL_PASSWORD}", f"sentinel myid {sentinel.port:040}",
            f"sentinel monitor {NAME} {self.master.host} {self.master.port} 2", f"sentinel auth-pass {NAME} {PASSWORD}",
            *(f"sentinel known-sentinel {NAME} {other.host} {other.port} {other.port:040}" for other in others), ""])

    @staticmethod
    def _knows_replicas(sentinel: Server) -> bool:
        return [fields(row)["master-link-status"] for row in ask_sentinel(sentinel, "REPLICAS", NAME)] == [b"ok"] * 2

    def options(self) -> list[str]:
        """For capstan-admin import."""
        return ["--from", address(self.sentinels[0]), "--sentinel", NAME, "--from-pass", PASSWORD,
                "--sentinel-pass", SENTINEL_PASSWORD, *(self._authority.flags("--from-") if self._authority else [])]

    def follow(self, target: Any, *options: str, timeout: int = 60) -> Importer:
        importer: Importer = self._context.enter(
            Importer(self._context, target, *self.options(), "--follow", "--replace", *options, timeout=timeout))
        importer.wait_following()
        return importer

    def named_ports(self) -> set[int]:
        return {int(ask_sentinel(sentinel, "GET-MASTER-ADDR-BY-NAME", NAME)[1]) for sentinel in self.sentinels}

    def fail_over(self) -> Server:
        """Returns the new master. The failover lasts until the import, a replica to Sentinel, counts as down."""
        ask_sentinel(self.sentinels[1], "SET", NAME, "down-after-milliseconds", 1500)
        wait_for(lambda: ask_sentinel(self.sentinels[1], "FAILOVER", NAME) == b"OK", "a failover begins", DEADLINE_S)
        wait_for(lambda: self.master.port not in self.named_ports(), "all sentinels name a replica", DEADLINE_S)
        return next(replica for replica in self.replicas if replica.port in self.named_ports())

    def fenced(self) -> list[bool]:
        return [int(ask(server, "CONFIG", "GET", "min-replicas-to-write")[1]) > 0 for server in self.servers]


class Applications(Load):
    """redis-py and ioredis each add numbers to a set with the library's name. They go on after an error."""

    def __init__(self, source: SentinelSource) -> None:
        super().__init__()
        install_node_packages()
        self.acknowledged: dict[str, list[tuple[bytes, float]]] = {"redis-py": [], "ioredis": []}  # with their times
        self._sentinels = source.sentinels
        self.thread(self._run_redis_py).thread(self._run_ioredis)

    def _run_redis_py(self) -> None:
        places = [(sentinel.host, sentinel.port) for sentinel in self._sentinels]
        sentinels = Sentinel(places, sentinel_kwargs={"password": SENTINEL_PASSWORD})
        with contextlib.closing(sentinels.master_for(NAME, password=PASSWORD, socket_timeout=30)) as client:
            for number in itertools.takewhile(lambda _: not self.stopping.wait(0.005), itertools.count()):
                with contextlib.suppress(redis.RedisError):
                    client.sadd("redis-py", number)
                    self.acknowledged["redis-py"].append((b"%d" % number, time.monotonic()))

    def _run_ioredis(self) -> None:
        program = os.path.join(NODE, "ioredis_sentinel_writer.mjs")
        command = ["node", program, NAME, PASSWORD, SENTINEL_PASSWORD, *map(address, self._sentinels)]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
            assert process.stdout
            for line in process.stdout:
                if self.stopping.is_set():
                    return process.kill()
                if line.strip():
                    self.acknowledged["ioredis"].append((line.strip(), time.monotonic()))
        raise AssertionError("ioredis has ended")

    def wait_for_writes(self) -> None:
        self.wait_for_growth(lambda: map(len, self.acknowledged.values()), 20, "writes of each library")

    def longest_pauses(self, since: float) -> str:
        """`since` is a time of time.monotonic()."""
        def longest(writes: list[tuple[bytes, float]]) -> float:
            return max(after - before for (_, before), (_, after) in itertools.pairwise(writes) if after > since)

        return ", ".join(f"{library} {longest(writes):.2f} s" for library, writes in self.acknowledged.items())

    def assert_nothing_lost(self, server: Server) -> None:
        for library, writes in self.acknowledged.items():
            numbers = {number for number, _ in list(writes)}
            assert numbers and numbers <= set(ask(server, "SMEMBERS", library)), library
