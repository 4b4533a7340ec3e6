"""Sends pipelines that are already encoded, and reads their replies without parsing them."""
import select
import socket
from collections.abc import Iterable, Iterator, Sequence

import servers
from command_costs.protocols import RESP, Protocol
from testbed.resp import encode

PATIENCE_S = 120
PIPELINE_BYTES = 1 << 20


def pipelines(operations: Sequence[bytes], length: int) -> Iterator[bytes]:
    """Joins `length` operations, or fewer if they are large."""
    if operations:
        length = max(1, min(length, PIPELINE_BYTES // len(operations[0])))
    return (b"".join(operations[start:start + length]) for start in range(0, len(operations), length))


class Client:
    def __init__(self, port: int, protocol: Protocol = RESP) -> None:
        self.protocol = protocol
        self._socket = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._socket.setblocking(False)

    def close(self) -> None:
        self._socket.close()

    def send(self, pipeline: bytes) -> bytes:
        """Returns the replies, with that to the protocol's `end_request`. Raises ReplyError if one is an error."""
        unsent = memoryview(pipeline + self.protocol.end_request)
        chunks, tail = [], b""
        while not tail.endswith(self.protocol.end_reply):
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
        replies = b"".join(chunks)
        if error := self.protocol.error(replies):
            raise servers.ReplyError(error[:200])
        return replies

    def send_all(self, batches: Iterable[bytes]) -> None:
        for pipeline in batches:
            self.send(pipeline)

    def call(self, *commands: str) -> list[bytes]:
        """Sends RESP commands whose words contain no spaces, and returns the values of the replies."""
        return list(RESP.values(self.send(b"".join(encode(*command.split()) for command in commands))))[:-1]
