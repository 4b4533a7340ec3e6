"""A mock of a running node of an earlier release. It gets as far as the first messages on a link."""

import contextlib
import hashlib
import hmac
import io
import os
import socket
import socketserver
import threading
from collections.abc import Iterator
from typing import BinaryIO, Self

from testbed.cluster import Node
from testbed.releases.protocol_versions import LAST_RELEASE_VERSION
from testbed.resp import encode

CONNECTING, ACCEPTING = 0, 1  # the roles of cluster/net/handshake.h
RECONNECT_S = 0.05
NO_RUNS = bytes(9)  # an empty run history


def messages(stream: BinaryIO) -> Iterator[list[bytes]]:
    while header := stream.readline():
        yield [stream.read(int(stream.readline()[1:]) + 2)[:-2] for _ in range(int(header[1:]))]


def arrived_bytes(link: socket.socket, stream: io.BufferedReader) -> bytes:
    link.setblocking(False)
    arrived = stream.peek()
    link.setblocking(True)
    return arrived


def proof(role: int, connecting_hello: list[bytes], accepting_hello: list[bytes]) -> bytes:
    """For a cluster without a secret."""
    def counted(field: bytes) -> bytes:
        return bytes([len(field)]) + field

    text = counted(b"capstan link") + bytes([role])
    for *fields, process in (connecting_hello[1:], accepting_hello[1:]):
        text += b"".join(map(counted, fields)) + process
    return hmac.digest(b"", text, hashlib.sha256)


class OldPeer:
    """Takes the place of the stopped `node`, for `other`. Release 0.N supports protocol version N."""

    def __init__(self, node: Node, other: Node, supported: int, active: int | None = None) -> None:
        self.node, self.other = node, other
        self.supported, self.active = supported, active or supported
        self.stopped = threading.Event()
        self.listener = socketserver.ThreadingTCPServer((node.host, node.peer_port or 0), self.accept, False)
        self.listener.allow_reuse_address = self.listener.daemon_threads = True
        self.threads = [threading.Thread(target=self.listener.serve_forever, args=[RECONNECT_S])]
        if node.name < other.name:
            self.threads.append(threading.Thread(target=self.dial, daemon=True))

    def __enter__(self) -> Self:
        self.listener.server_bind()
        self.listener.server_activate()
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stopped.set()
        self.listener.shutdown()
        self.listener.server_close()

    def hello(self) -> list[bytes]:
        return [b"hello", b"1", b"capstan", self.node.name.encode(), os.urandom(16), os.urandom(8)]

    def accept(self, link: socket.socket, *_: object) -> None:
        with contextlib.suppress(OSError, StopIteration), link.makefile("rb") as stream:
            incoming = messages(stream)
            theirs, own = next(incoming), self.hello()
            link.sendall(encode(*own))
            next(incoming)
            is_guest = theirs[1] == b"guest-1"
            if is_guest and self.supported == 1:
                return
            own_proof = encode("proof", proof(ACCEPTING, theirs, own))
            if not is_guest:
                return self.serve(link, stream, own_proof)
            link.sendall(own_proof)
            if next(words for words in incoming if words[0] != b"alive")[0] == b"map":
                link.sendall(encode("wait", "there is no newer map"))

    def dial(self) -> None:
        while not self.stopped.wait(RECONNECT_S):
            with (contextlib.suppress(OSError, StopIteration),
                  socket.create_connection((self.other.host, self.other.peer_port)) as link,
                  link.makefile("rb") as stream):
                incoming, own = messages(stream), self.hello()
                link.sendall(encode(*own))
                link.sendall(encode("proof", proof(CONNECTING, own, next(incoming))))
                next(incoming)
                self.serve(link, stream)

    def serve(self, link: socket.socket, stream: io.BufferedReader, queued: bytes = b"") -> None:
        if self.supported == 1:
            link.sendall(queued + encode("founding"))
            stream.read()
            return
        link.sendall(queued + encode("directory", "hello", self.node.directives["shards"], 1, NO_RUNS))
        for words in messages(stream):
            if words[:2] == [b"directory", b"hello"]:
                link.sendall(encode("directory", "verdict", "current"))
            elif words[:2] == [b"directory", b"verdict"]:
                # A real node that refuses the other's version closes the link without sending what it has queued.
                if self.supported < LAST_RELEASE_VERSION and b"version" in arrived_bytes(link, stream):
                    return
                link.sendall(encode("version", self.supported, self.active))
