"""What the tests of bulk writes share. With a low bulk-threshold, a few dozen elements take many records."""

import random
from typing import Any

from testbed.backup.backup_tools import PATIENCE_S, run_all
from testbed.cluster import local
from testbed.harness import info, wait_for

Command = tuple[Any, ...]
SLICED = {"bulk-threshold": "16", "enable-debug-command": "yes"}
KINDS = ("set", "zset", "hash", "list")
PATIENT = {**SLICED, "strong-timeout": "120000"}


def in_progress(node: Any) -> int:
    with node.connect() as client:
        return int(info(client)["bulk_writes_in_progress"])


def wait_for_in_progress(count: int, *nodes: Any) -> None:
    wait_for(lambda: all(in_progress(node) == count for node in nodes), f"{count} bulk writes remain", PATIENCE_S)


def set_applying(on: bool, *nodes: Any) -> None:
    for node in nodes:
        assert node.call("DEBUG", "SET-BULK-APPLY", int(on)).plain() == b"OK"


def in_one_record(command: Command) -> list[Command]:
    """The second of these runs the command without slices."""
    configure = ("CONFIG", "SET", "bulk-threshold")
    return [(*configure, 0), command, (*configure, SLICED["bulk-threshold"])]


def add(kind: str, key: str, numbers: Any, value: int = 0) -> Command:
    """The command that adds these numbers to a collection."""
    if kind == "zset":
        return ("ZADD", key, *(word for n in numbers for word in (n % 50 + value, n)))
    if kind == "hash":
        return ("HSET", key, *(word for n in numbers for word in (n, n + value)))
    return ("SADD" if kind == "set" else "RPUSH", key, *numbers)


def large_write(draw: random.Random, kind: str, target: str, source: str, other: str) -> Command:
    """A command that replaces or trims the target."""
    operation = draw.choice(("UNION", "INTER", "DIFF"))
    weights = () if operation == "DIFF" else ("WEIGHTS", 2, -0.5, "AGGREGATE", draw.choice(("SUM", "MIN", "MAX")))
    commands: dict[str, list[Command]] = {
        "set": [(f"S{operation}STORE", target, source, other)] * 3,
        "zset": [(f"Z{operation}STORE", target, 2, source, other, *weights)] * 2 + [
            ("ZRANGESTORE", target, source, 2, -3), ("ZRANGESTORE", target, source, 45, 3, "BYSCORE", "REV"),
            ("ZREMRANGEBYRANK", target, 3, -4), ("ZREMRANGEBYSCORE", target, 2, 40)],
        "list": [("LTRIM", target, draw.randrange(20), draw.randrange(20, 30))],
    }
    return draw.choice([("RENAME", source, target), ("COPY", source, target, "REPLACE"), *commands.get(kind, [])])


def sliced_server(context, **directives):
    context.require_capstan()
    return context.server({**SLICED, **{name.replace("_", "-"): value for name, value in directives.items()}})


def random_commands(draw, count):
    for _ in range(count):
        kind = draw.choice(KINDS)
        target, source, other = (kind + str(draw.randrange(3)) for _ in range(3))
        yield add(kind, source, draw.sample(range(300), draw.choice((5, 60, 200))), draw.randrange(3))
        yield large_write(draw, kind, target, source, other)
        operation = draw.choice(("UNION", "INTER", "DIFF"))
        yield draw.choice([
            ("S" + operation, "set0", "set1", "set2"), ("Z" + operation, 3, "zset0", "set1", "zset2", "WITHSCORES"),
            ("SINTERCARD", 2, "set0", "set1", "LIMIT", draw.randrange(3) * 20), ("ZINTERCARD", 2, "zset0", "set1"),
            ("EVAL", "return redis.call('SINTERCARD', 2, 'set0', 'set2', 'LIMIT', 30)", 0),
            ("PEXPIREAT", target, 1 << 42), ("RENAMENX", source, other), ("MOVE", target, 5), ("DEL", target),
            ("COPY", target, other, "DB", 5, "REPLACE"), ("COPY", target, "any", "REPLACE"), ("DBSIZE",),
        ])


def events_until_now(server, subscriber):
    server.call("PUBLISH", "__keyevent@end", "end")
    return list(iter(lambda: subscriber.read().plain()[2:], [b"__keyevent@end", b"end"]))


def unsigned_zeros(value):
    """A negative weight can make a score of -0, which Redis keeps in large sorted sets and Capstan stores as 0."""
    if isinstance(value, (list, tuple)):
        return type(value)(map(unsigned_zeros, value))
    return b"0" if value == b"-0" else value


def wait_until_spread(cluster, node, marker):
    run_all(node, [local("SET", marker, 1)])
    for each in cluster.nodes:
        wait_for(lambda: each.call(*local("GET", marker)).plain() == b"1", marker, PATIENCE_S)
