"""Splits and merges shards through any node, of a cluster or a single one.

    new = split(server, 0, at=8192)
    merge(server, 0, new)

The waits outlast a node that is down for a while, so a test may kill nodes meanwhile.
"""

import binascii
import contextlib
import itertools
import os
import random
from typing import Any, Iterable, Iterator, Optional

from testbed.cluster import DEADLINE_S, MOVE_DEADLINE_S, NotNow, fields, wait_until_right
from testbed.harness import Server, wait_for
from testbed.load import Load
from testbed.resp import Closed, to_bytes

SLOTS = 16384
MIDDLE = SLOTS // 2
PHASES = ("planning", "copying", "draining", "releasing", "acquired", "erasing")
SNAPSHOT_START = b"\0\0\1\0\0\0\0\0"  # a cursor of the change feed


def slot_of(key: Any) -> int:
    name = to_bytes(key)
    tag, closed, _ = name.partition(b"{")[2].partition(b"}")
    return binascii.crc_hqx(tag if tag and closed else name, 0) % SLOTS


def keys_in(slots: range, count: int, prefix: str = "key") -> list[str]:
    names = ("%s:%d" % (prefix, number) for number in itertools.count())
    return list(itertools.islice((name for name in names if slot_of(name) in slots), count))


def _rows(server: Server, subcommand: str) -> list[dict[str, Any]]:
    reply = server.call("CAPSTAN", subcommand)
    if reply.is_error:
        raise NotNow("CAPSTAN %s answers %s" % (subcommand, reply))
    return [fields(row) for row in reply.plain()]


def slots_by_shard(server: Server) -> dict[int, range]:
    """The shards that own slots, in slot order."""
    bounds = sorted(([int(end) for end in row["slots"].split("-")], row["id"]) for row in _rows(server, "SHARDS"))
    return {shard: range(ends[0], ends[-1] + 1) for ends, shard in bounds}


def transfer(server: Server) -> Optional[dict[str, Any]]:
    """The running split or merge, as CAPSTAN MOVES shows it."""
    return next((move for move in _rows(server, "MOVES") if "kind" in move), None)


def wait_for_transfer(*servers: Server) -> None:
    """Until none of them shows a split or merge."""
    wait_until_right(lambda: [str(running) for running in map(transfer, servers) if running],
                     "the split or merge ends", MOVE_DEADLINE_S)


def wait_for_phase(server: Server, phase: str) -> Optional[dict[str, Any]]:
    """Until the transfer has reached that phase or a later one. Returns None if it has ended."""
    def reached() -> list[Optional[dict[str, Any]]]:
        running = transfer(server)
        return [running] if not running or running["phase"] not in PHASES[:PHASES.index(phase)] else []

    found: Optional[dict[str, Any]] = wait_for(reached, "the phase " + phase, MOVE_DEADLINE_S, 0)[0]
    return found


def begin(server: Server, *command: Any) -> None:
    """Repeats CAPSTAN SPLIT or MERGE while it is refused, as it is before a new cluster has settled."""
    def refusals() -> list[str]:
        reply = server.call("CAPSTAN", *command)
        assert not reply.value.startswith(b"UNCERTAIN"), reply
        return [str(reply)] if reply.is_error else []

    wait_until_right(refusals, "CAPSTAN %s is accepted" % (command,))


def split(server: Server, shard: int, at: Optional[int] = None, others: Iterable[Server] = ()) -> int:
    """Returns the new shard once the split has ended, also on `others`."""
    before = slots_by_shard(server)
    begin(server, "SPLIT", shard, *(() if at is None else ("AT", at)))
    wait_for_transfer(server, *others)
    (new,) = slots_by_shard(server).keys() - before.keys()
    return new


def merge(server: Server, kept: int, merged: int, others: Iterable[Server] = ()) -> None:
    begin(server, "MERGE", kept, merged)
    wait_for_transfer(server, *others)
    assert len({kept, merged} & slots_by_shard(server).keys()) == 1, slots_by_shard(server)


def merge_all(server: Server, others: Iterable[Server] = ()) -> None:
    for shard in list(slots_by_shard(server))[1:]:
        merge(server, 0, shard, others)


def held_in_copying(server: Server, shard: int = 0) -> Load:
    """Reads a snapshot of the shard as a backup does. A transfer from or to it then stays in the phase copying, until
    three seconds after the block."""
    def read() -> None:
        with contextlib.suppress(OSError, Closed):
            server.call("CHANGEFEED", "READ", "#%d" % shard, SNAPSHOT_START, 0, 1)

    read()
    return Load().repeat(read, pause_s=0.05)


def wait_until_copied(server: Server) -> dict[str, Any]:
    """Until the target has as many keys in the moving slots as the source, which must have some."""
    def copied() -> Optional[dict[str, Any]]:
        running = transfer(server)
        assert running, "the transfer has ended"
        return running if 0 < running["keys"] == running["keys-copied"] else None

    found: dict[str, Any] = wait_for(copied, "the keys are copied", MOVE_DEADLINE_S)
    return found


@contextlib.contextmanager
def resharding(server: Server, draw: random.Random, most: int = 4) -> Iterator[list[int]]:
    """Splits and merges at random all the time. Yields a list that gets the number of shards after each change."""
    counts: list[int] = []

    def change_shards() -> None:
        slots = slots_by_shard(server)
        if len(slots) > draw.randrange(1, most):
            kept, merged = draw.sample(draw.choice(list(itertools.pairwise(slots))), 2)
            merge(server, kept, merged)
        else:
            shard = max(slots, key=lambda each: len(slots[each]))
            split(server, shard, draw.choice((None, draw.choice(slots[shard][1:]))))
        counts.append(len(slots_by_shard(server)))

    with Load().repeat(change_shards):
        yield counts


def wait_for_folders(nodes, *shards):
    for node in nodes:
        def folders():
            return sorted(int(name) for name in os.listdir(node.directory + "/shards") if name.isdigit())

        wait_for(lambda: folders() == list(shards), "only the folders of %s remain" % (shards,), DEADLINE_S)
