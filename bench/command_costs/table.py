"""Reads the server's table of commands from the reply to COMMAND."""
from collections.abc import Iterator
from typing import Any

SCRIPTS = {"EVAL", "EVALSHA", "FCALL"}
WHOLE_DATABASE = {"DBSIZE", "FLUSHALL", "FLUSHDB", "KEYS", "RANDOMKEY", "SCAN", "SWAPDB"}
# Only Capstan's own tools send the first two kinds. The others name a channel in the place of a key.
NOT_FOR_KEYS = ("CHANGEFEED ", "RDB.", "SSUBSCRIBE", "SUNSUBSCRIBE")


def _entries(reply: list[Any]) -> Iterator[tuple[str, list[bytes], bool]]:
    """Yields the name and flags of each command and subcommand, and whether it takes keys."""
    for name, _, flags, first_key, _, _, _, _, key_specs, subcommands in reply:
        yield name.decode().upper().replace("|", " "), flags, bool(first_key or key_specs)
        yield from _entries(subcommands)


def writers(reply: list[Any]) -> frozenset[str]:
    return frozenset(name for name, flags, _ in _entries(reply) if b"write" in flags or name in SCRIPTS)


def commands_on_keys(reply: list[Any]) -> set[str]:
    return {name for name, _, has_keys in _entries(reply)
            if (has_keys or name in WHOLE_DATABASE) and not name.startswith(NOT_FOR_KEYS)}
