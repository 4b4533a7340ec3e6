"""The lock of docs/transactions.md, extracted from the page and run through a failover."""

import sqlite3

import redis

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for

from suites.start.manual import code_blocks

HOUR_MS = 3_600_000
# redis-py 6 has classes for the last two, and removes the error code from their text.
RETRIED = (redis.ConnectionError, redis.exceptions.TryAgainError, redis.exceptions.ClusterDownError)


def through(node, method):
    """Calls a method of the lock, and repeats it after an error as the page advises."""
    results = []

    def attempt():
        try:
            with redis.Redis(node.host, node.port) as client:
                results.append(method(client))
        except redis.RedisError as error:
            assert isinstance(error, RETRIED) or str(error).startswith(("UNCERTAIN", "TRYAGAIN", "CLUSTERDOWN")), error
        return results

    wait_for(attempt, "%s answers" % node, DEADLINE_S)
    return results[0]


def test_a_paused_holder_is_fenced_off_across_a_failover(context):
    context.require_capstan()
    recipe = {}
    exec("\n".join(code_blocks("docs/transactions.md", "python")), recipe)
    add_to_balance = recipe["add_to_balance"]
    db = sqlite3.connect(":memory:", isolation_level=None)
    db.executescript("CREATE TABLE accounts (id, balance, fence); INSERT INTO accounts VALUES (7, 0, 0)")
    cluster = context.cluster(directives={"consistency": "LOCAL"})
    leader = cluster.settle()
    near, far = cluster.others(leader)
    paused, successor = recipe["Lock"]("account:7", HOUR_MS), recipe["Lock"]("account:7", HOUR_MS)

    old_token = through(leader, paused.acquire)
    assert add_to_balance(db, 7, 1, old_token)
    leader.kill()
    assert through(near, successor.acquire) is None, "the lock outlives its leader"
    assert through(far, paused.acquire) == old_token, "a repeated request gets the same token"
    assert not through(near, successor.renew)

    paused.ttl_ms = 50
    through(far, paused.renew)
    wait_for(lambda: through(near, successor.acquire), "the paused holder's lock expires", DEADLINE_S)
    new_token = through(near, successor.acquire)
    assert new_token > old_token
    assert add_to_balance(db, 7, 10, new_token)

    leader.start()
    assert not add_to_balance(db, 7, 100, old_token)
    assert not through(leader, paused.renew)
    through(leader, paused.release)
    assert through(leader, successor.renew), "the former holder cannot release the lock"
    assert db.execute("SELECT balance FROM accounts").fetchone() == (11,)
    through(far, successor.release)
    assert through(leader, paused.acquire) > new_token
