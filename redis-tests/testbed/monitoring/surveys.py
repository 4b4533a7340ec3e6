"""The replies of CAPSTAN HEALTH and the other reports on all nodes, as dicts with text."""

from typing import Any

from testbed.harness import Server


def _decoded(value: Any) -> Any:
    if isinstance(value, list):
        return [_decoded(item) for item in value]
    return value.decode("latin-1") if isinstance(value, bytes) else value


def as_dict(pairs: list[Any]) -> dict[str, Any]:
    return dict(zip(_decoded(pairs[::2]), _decoded(pairs[1::2])))


def survey(node: Server, *words: Any) -> dict[str, Any]:
    reply = node.call("CAPSTAN", *words)
    assert not reply.is_error, reply.value
    fields = as_dict(reply.plain())
    return {**fields, "entries": [as_dict(entry) for entry in fields["entries"]]}


def large_keys(node, count=1000, level="STRONG", between_steps=lambda: None):
    found, cursor = [], 0
    while cursor != b"0":
        cursor, keys = node.call("CONSISTENCY", level, "CAPSTAN", "BIGKEYS", cursor, "COUNT", count).plain()
        found += map(as_dict, keys)
        between_steps()
    return sorted(found, key=lambda key: -key["bytes"])
