"""RESP and HTTP: the bytes of requests, and the errors and values in replies."""
import base64
import json
import re
from collections.abc import Iterator, Sequence
from typing import Any

from command_costs.contents import Column, Commands

NULL = b"(null)"


class Resp:
    _ERROR = re.compile(rb"\r\n-([A-Z]{3,}[^\r]*)")

    @staticmethod
    def arguments(words: Sequence[Column]) -> list[bytes]:
        """Encodes the words of each operation, without the header of an array."""
        columns = [[f"${len(word)}\r\n{word}\r\n" for word in column] for column in words]
        return ["".join(parts).encode("latin-1") for parts in zip(*columns)]

    def requests(self, commands: Commands) -> list[bytes]:
        """Returns the bytes of each operation."""
        columns: list[list[bytes]] = []
        for words in commands:
            columns += [[b"*%d\r\n" % len(words)] * len(words[0]), self.arguments(words)]
        return list(map(b"".join, zip(*columns)))

    def error(self, replies: bytes) -> str | None:
        found = self._ERROR.search(b"\r\n" + replies[:300]) or self._ERROR.search(replies)
        return found[1].decode(errors="replace") if found else None

    def values(self, replies: bytes) -> Iterator[bytes]:
        """Yields the strings, numbers and nulls of RESP2 replies. The strings must not contain CRLF."""
        lines = iter(replies.split(b"\r\n")[:-1])
        for line in lines:
            if line in (b"$-1", b"*-1"):
                yield NULL
            elif line[:1] == b"$":
                yield next(lines)
            elif line[:1] != b"*":
                yield line[1:]


def _request(method: str, path: str, body: object = None) -> bytes:
    head = f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\n"
    if body is None:
        return f"{head}\r\n".encode()
    text = json.dumps(body)
    return f"{head}Content-Type: application/json\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode()


def _kv_operation(words: Sequence[str]) -> dict[str, str] | None:
    match words:
        case ["GET", key]:
            return {"type": "GET", "key": key}
        case ["SET", key, value]:
            return {"type": "PUT", "key": key, "value": value}
    return None


def _argument(word: str) -> object:
    return word if word.isascii() else {"$base64": base64.b64encode(word.encode("latin-1")).decode()}


def _scalars(result: Any) -> Iterator[bytes]:
    if isinstance(result, str):
        yield result.encode()
    elif isinstance(result, list):
        for item in result:
            yield from _scalars(item)
    elif isinstance(result, dict):
        for name, value in result.items():
            if name == "$base64":
                yield base64.b64decode(value)
            else:
                yield from _scalars(value if name.startswith("$") else [name, value])
    else:
        yield NULL if result is None else str(int(result) if isinstance(result, bool) else result).encode()


class Http:
    """Sends a plain GET or SET to /kv, a transaction of these to /batch, and all other operations to /command."""

    _ERROR = re.compile(rb'"\$?error":"([^"]*)')

    def requests(self, commands: Commands) -> list[bytes]:
        return [self._operation(operation) for operation in zip(*(zip(*words) for words in commands))]

    @staticmethod
    def _operation(commands: Sequence[Sequence[str]]) -> bytes:
        atomic = commands[0][0] == "MULTI" and commands[-1][0] == "EXEC"
        commands = commands[1:-1] if atomic else commands
        operations = list(map(_kv_operation, commands))
        if atomic and all(operations):
            return _request("POST", "/batch", {"operations": operations})
        if len(operations) == 1 and (only := operations[0]):
            return _request(only["type"], "/kv/" + only["key"], {"value": only["value"]} if "value" in only else None)
        arguments = [list(map(_argument, words)) for words in commands]
        if len(arguments) == 1 and not atomic:
            return _request("POST", "/command", {"command": arguments[0]})
        return _request("POST", "/command", {"commands": arguments, "atomic": atomic})

    def error(self, replies: bytes) -> str | None:
        found = self._ERROR.search(replies)
        return replies[replies.rfind(b"{", 0, found.start()):found.end()].decode(errors="replace") if found else None

    def values(self, replies: bytes) -> Iterator[bytes]:
        """Takes the bodies of responses, which are one line each."""
        for body in map(json.loads, replies.splitlines()):
            for result in body.get("results", [body]):
                yield from _scalars(result["result"] if "result" in result else result["value"])


Protocol = Resp | Http
RESP, HTTP = Resp(), Http()
