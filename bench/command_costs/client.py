"""Clients that send requests which are already encoded."""
import http.client
import select
import socket
from collections.abc import Iterable, Iterator, Sequence

import servers
from command_costs.protocols import HTTP, RESP, Protocol
from testbed.resp import Connection, encode

PATIENCE_S = 120
PIPELINE_BYTES = 1 << 20
END = b"end-of-the-pipeline"


def pipelines(operations: Sequence[bytes], length: int) -> Iterator[bytes]:
    """Joins `length` operations, or fewer if they are large."""
    if operations:
        length = max(1, min(length, PIPELINE_BYTES // len(operations[0])))
    return (b"".join(operations[start:start + length]) for start in range(0, len(operations), length))


class Client:
    protocol: Protocol = RESP
    is_pipelining = False

    def __init__(self, port: int) -> None:
        self._connection = Connection(port, timeout=PATIENCE_S)
        self._socket: socket.socket = self._connection.socket

    def close(self) -> None:
        self._connection.close()

    def send(self, requests: bytes) -> bytes:
        """Returns the replies. Raises ReplyError if one is an error."""
        replies = self._exchange(requests)
        if error := self.protocol.error(replies):
            raise servers.ReplyError(error[:200])
        return replies

    def send_all(self, batches: Iterable[bytes]) -> None:
        for requests in batches:
            self.send(requests)

    def _exchange(self, requests: bytes) -> bytes:
        raise NotImplementedError


class PipelineClient(Client):
    """Parses no reply. An ECHO marks the end of each pipeline."""

    is_pipelining = True

    def call(self, *commands: str) -> list[bytes]:
        """Sends commands whose words contain no spaces, and returns the values of the replies."""
        return list(RESP.values(self.send(b"".join(encode(*command.split()) for command in commands))))[:-1]

    def _exchange(self, requests: bytes) -> bytes:
        unsent = memoryview(requests + encode("ECHO", END))
        chunks, tail = [], b""
        while not tail.endswith(END + b"\r\n"):
            readable, writable, _ = select.select([self._socket], [self._socket] if unsent else [], [], PATIENCE_S)
            if writable:
                unsent = unsent[self._socket.send(unsent):]
            if readable:
                chunks.append(self._socket.recv(1 << 18))
                if not chunks[-1]:
                    raise ConnectionError(f"the server closed the connection after {tail!r}")
                tail = (tail + chunks[-1][-100:])[-100:]
            if not readable and not writable:
                raise TimeoutError(f"no reply within {PATIENCE_S} s")
        return b"".join(chunks)


class HttpClient(Client):
    """Sends one operation at a time, as HTTP clients do."""

    protocol = HTTP

    def _exchange(self, requests: bytes) -> bytes:
        self._socket.sendall(requests)
        with http.client.HTTPResponse(self._socket) as response:
            response.begin()
            return response.read()


class OperationClient(Client):
    """Sends one operation at a time in RESP, for the comparison with HTTP."""

    def __init__(self, port: int, commands_per_operation: int) -> None:
        super().__init__(port)
        self._commands = commands_per_operation

    def _exchange(self, requests: bytes) -> bytes:
        self._connection.send_raw(requests)
        return b"".join(self._connection.read().raw for _ in range(self._commands))
