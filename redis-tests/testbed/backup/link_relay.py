"""A relay on loopback that stops a standby link at an exact step."""

import contextlib
import socket
import threading
import time
from typing import Any, Callable, Optional

from testbed.resp import Closed, Connection

Command = list[bytes]


class Relay:
    """Passes commands to a node, and withholds the first for which `stops_at` is true, and all later ones."""

    host = "127.0.0.1"
    bytes_per_second: Optional[int] = None  # of the emulated network, for replies

    def __init__(self, node: Any, stops_at: Callable[[Command], bool]) -> None:
        self.stopped = threading.Event()
        self._node, self._stops_at = node, stops_at
        self._listener = socket.create_server((self.host, 0))
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def __enter__(self) -> "Relay":
        return self

    def __exit__(self, *_: Any) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._serve, args=(self._listener.accept()[0],), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with contextlib.suppress(OSError, Closed), client, client.makefile("rb") as requests:
            server: Connection
            with self._node.connect() as server:
                while command := read_command(requests):
                    if self.stopped.is_set() or self._stops_at(command):
                        self.stopped.set()
                    else:
                        reply = self.answer(server, command)
                        self._wait_until_carried(reply)
                        client.sendall(reply)

    def _wait_until_carried(self, reply: bytes) -> None:
        if self.bytes_per_second is not None:
            time.sleep(len(reply) / self.bytes_per_second)

    def answer(self, server: Connection, command: Command) -> bytes:
        return bytes(server.call(*command).raw)


def read_command(requests: Any) -> Optional[Command]:
    """Returns None once the client has gone."""
    lines = [requests.readline()]
    command = []
    while lines[-1].endswith(b"\n") and len(command) < int(lines[0][1:]):
        header = requests.readline()
        lines.append(header.endswith(b"\n") and requests.read(int(header[1:]) + 2) or b"")
        command.append(lines[-1][:-2])
    return command if lines[-1].endswith(b"\n") else None


def after(count: int, *subcommands: bytes) -> Callable[[Command], bool]:
    """Lets so many of these subcommands of CHANGEFEED pass, and stops at the next command of any kind."""
    left = [count]

    def stops_at(command: Command) -> bool:
        if left[0] == 0:
            return True
        left[0] -= command[1] in subcommands
        return False

    return stops_at
