"""Transfers between accounts in several shards. Whatever fails, the total never changes."""

import random
from typing import Callable

from testbed.backup.backup_tools import run_all
from testbed.cluster import APPLIED, DEADLINE_S, outcome
from testbed.harness import Server
from testbed.load import Load
from testbed.resp import Closed, Connection, Reply

ACCOUNTS = ["account:%d" % number for number in range(8)]
TOTAL = 100 * len(ACCOUNTS)
# The script finds its second account among its arguments, so the key is undeclared.
TRANSFER = "redis.call('decrby', KEYS[1], ARGV[2]) return redis.call('incrby', ARGV[1], ARGV[2])"


def open_accounts(server: Server) -> None:
    assert server.call("MSET", *[word for account in ACCOUNTS for word in (account, 100)]).value == b"OK"


def by_multi(client: Connection, source: str, target: str) -> Reply:
    reply: Reply = client.pipeline([["MULTI"], ["DECRBY", source, 3], ["INCRBY", target, 3], ["EXEC"]])[-1]
    return reply


def by_script(client: Connection, source: str, target: str) -> Reply:
    reply: Reply = client.call("EVAL", TRANSFER, 1, source, target, 5)
    return reply


def by_watch(client: Connection, source: str, target: str) -> Reply:
    read: list[Reply] = client.pipeline([["UNWATCH"], ["WATCH", source, target], ["MGET", source, target]])
    if errors := [reply for reply in read if reply.is_error]:
        return errors[0]
    first, second = map(int, read[-1].plain())
    reply: Reply = client.pipeline([["MULTI"], ["MSET", source, first - 7, target, second + 7], ["EXEC"]])[-1]
    return reply


def audit(client: Connection, *_: str) -> Reply:
    reply: Reply = client.call("MGET", *ACCOUNTS)
    assert reply.is_error or sum(map(int, reply.plain())) == TOTAL, "half a transfer: %s" % reply.plain()
    return reply


class Bank(Load):
    """Two clients per kind of request, which go to any of the servers and outlast their failures."""

    KINDS = (by_multi, by_script, by_watch, audit)
    deadline_s = DEADLINE_S

    def __init__(self, servers: list[Server], seed: float) -> None:
        super().__init__()
        self._servers = servers
        self._done = dict.fromkeys(self.KINDS, 0)
        for number, kind in enumerate(self.KINDS * 2):
            self.repeat(self._work, kind, random.Random(seed + number), ignore=(OSError, Closed))

    def wait_for_progress(self, requests: int = 10) -> None:
        self.wait_for_growth(self._done.values, requests, "requests of every kind succeed")

    def _work(self, kind: Callable[[Connection, str, str], Reply], draw: random.Random) -> None:
        try:
            with draw.choice(self._servers).connect(timeout=DEADLINE_S) as client:
                for _ in range(10):
                    reply = kind(client, *draw.sample(ACCOUNTS, 2))
                    self._done[kind] += outcome(reply) == APPLIED and not reply.is_null
        except TimeoutError as late:
            raise AssertionError(f"{kind.__name__} got no reply") from late


def balances(node):
    return [int(value) for value in run_all(node, [("GET", account) for account in ACCOUNTS])]


def assert_balanced(node):
    found = balances(node)
    assert sum(found) == TOTAL, found
