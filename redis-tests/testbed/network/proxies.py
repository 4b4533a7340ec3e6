"""Nodes on loopback, with a proxy for every ordered pair of them: the first node of a pair is told the proxy's port as
the second one's. So one direction of a connection can be cut, delayed or made lossy without the other.

What goes over the wire may be looked at (`tap`) and changed (`rewrite`).

A cut holds back what is sent in that direction, the news that a connection was closed included, until it is healed;
connections cannot be made while either direction is cut. That is how a network behaves that loses every packet.
"""

import asyncio
import contextlib
import random
import socket
import threading

from testbed.harness import free_port

HOST = "127.0.0.1"
CHUNK = 65536
CHUNKS_UNDER_WAY = 64
# What a lost packet costs a connection: the time until it is sent again.
RETRANSMISSION_S = 0.2
THIN_CHUNK = 16384
ETHERNET_SEGMENT = 1460


class ThinLink:
    """One direction of a link whose bandwidth all its connections share. `mbit` may change; 0 lifts the limit."""

    BURST_S = 0.01  # makes up for timers that fire late

    def __init__(self, mbit: float = 0) -> None:
        self.mbit = mbit
        self._free_at = 0.0

    def reserve(self, size: int, now: float) -> float:
        """Returns the time at which `size` more bytes have crossed."""
        mbit = self.mbit
        if not mbit:
            return now
        self._free_at = max(self._free_at, now - self.BURST_S) + size * 8 / (mbit * 1e6)
        return self._free_at


def shrink_buffers(endpoint: socket.socket) -> None:
    """With the large segments of loopback, the kernel would queue megabytes in front of a thin link."""
    endpoint.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, ETHERNET_SEGMENT)
    endpoint.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, CHUNK)


class Loopback:
    """Named nodes that reach each other directly. This network cannot be cut."""

    kind = "loopback"

    def __init__(self, names):
        self.names = list(names)
        self._ports = {name: free_port() for name in self.names}
        self._peer_ports = {name: free_port() for name in self.names}

    def host(self, _name):
        return HOST

    def port(self, name):
        return self._ports[name]

    def peer_port(self, _viewer, name):
        return self._peer_ports[name]

    def wrap(self, _name):
        return []

    def close(self):
        pass


class Proxies(Loopback):
    """A network of named nodes. `cuts` are pairs (from, to): what the one sends does not reach the other."""

    kind = "proxies"

    def __init__(self, names):
        super().__init__(names)
        self.cuts = set()
        self.percent = 0
        self.delay_ms = 0
        self.distant = {}  # (from, to) -> (delay in ms, loss in percent)
        self._random = random.Random()
        self.tap = None  # is called with each piece, in the proxies' thread
        self.rewrite = None  # is called with each piece, and returns the bytes to deliver instead
        self.carried_bytes = 0  # between all nodes, in both directions
        self._thin_links = {}  # by (from, to)
        self._listeners = {}
        self._proxy_ports = {}
        self._changed = asyncio.Event()
        self._tasks = set()  # a loop alone does not keep its tasks alive
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        try:
            self._run(self._listen())
        except BaseException:
            self.close()
            raise

    def _run(self, task):
        return asyncio.run_coroutine_threadsafe(task, self._loop).result(30.0)

    def peer_port(self, viewer, name):
        return self._proxy_ports.get((viewer, name)) or self._peer_ports[name]

    # -- what is wrong with the network --------------------------------------------------------------------------

    def cut(self, pairs):
        """Exactly these directions are cut from now on."""

        async def change():
            self.cuts = set(pairs)
            self._changed.set()
            self._changed = asyncio.Event()

        self._run(change())

    def can(self, what):
        return what in ("loss", "delay", "wan")

    def wan(self, pairs: set[tuple[str, str]], delay_ms: int, percent: int, seed: int) -> None:
        """Delay and loss for these directions only."""
        self._random.seed(seed)
        self.distant = dict.fromkeys(pairs, (delay_ms, percent))

    def route(self, pairs: set[tuple[str, str]], link: ThinLink) -> None:
        """Sends these directions over one link. Call it before the nodes connect."""
        for pair in pairs:
            self._thin_links[pair] = link
            shrink_buffers(self._listeners[pair])

    def loss(self, percent):
        """So many of the pieces between nodes come late, as if they had been lost and sent again."""
        self.percent = percent

    def delay(self, milliseconds):
        """All that nodes send to each other takes so much longer."""
        self.delay_ms = milliseconds

    def close(self):
        async def cancel():
            tasks = list(self._tasks)
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

        self._run(cancel())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    # -- the proxies, in a thread of their own -------------------------------------------------------------------

    def _go(self, body):
        task = self._loop.create_task(body)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _listen(self):
        for pair in [(source, target) for source in self.names for target in self.names if source != target]:
            listener = self._listeners[pair] = socket.create_server((HOST, free_port()))
            self._proxy_ports[pair] = listener.getsockname()[1]
            listener.setblocking(False)
            self._go(self._accept(listener, pair))

    async def _accept(self, listener, pair):
        with listener:
            while True:
                connection, _ = await self._loop.sock_accept(listener)
                self._go(self._serve(connection, *pair))

    async def _serve(self, connection, source, target):
        there, back = (source, target), (target, source)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        reader, writer = await asyncio.open_connection(sock=connection)
        try:
            if there in self.cuts or back in self.cuts:
                await self._open_again(there, back)
                return  # the attempts that were made while it was cut have failed
            try:
                peer_reader, peer_writer = await self._connect(target, back in self._thin_links)
            except OSError:
                return
            with contextlib.closing(peer_writer.transport):
                await asyncio.gather(
                    self._carry(reader, peer_writer, there, back), self._carry(peer_reader, writer, back, there)
                )
        finally:
            writer.transport.abort()

    async def _connect(self, target, is_thin):
        endpoint = socket.socket(proto=socket.IPPROTO_TCP)  # asyncio sets TCP_NODELAY only with this protocol number
        try:
            endpoint.setblocking(False)
            if is_thin:
                shrink_buffers(endpoint)
            await self._loop.sock_connect(endpoint, (HOST, self._peer_ports[target]))
        except BaseException:
            endpoint.close()
            raise
        return await asyncio.open_connection(sock=endpoint)

    async def _open_again(self, *ways):
        while not self.cuts.isdisjoint(ways):
            await self._changed.wait()

    async def _carry(self, reader, writer, way, back):
        """Carries what comes in one direction, until either end is closed and the other end may know."""
        pieces = asyncio.Queue(CHUNKS_UNDER_WAY)
        feeding = self._go(self._feed(reader, pieces, way))
        try:
            while True:
                due, data = await pieces.get()
                await self._wait_until(due)
                await self._open_again(way)
                if not data:
                    break
                self.carried_bytes += len(data)
                if self.tap:
                    self.tap(data)
                try:
                    writer.write(self.rewrite(data) if self.rewrite else data)
                    await writer.drain()
                except OSError:
                    await self._open_again(back)
                    break
        finally:
            feeding.cancel()
            writer.close()

    async def _feed(self, reader, pieces, way):
        link = self._thin_links.get(way)
        data = b"the first"
        while data:
            try:
                data = await reader.read(THIN_CHUNK if link and link.mbit else CHUNK)
            except OSError:
                data = b""
            if link:
                await self._wait_until(link.reserve(len(data), self._loop.time()))
            delay_ms, percent = self.distant.get(way, (self.delay_ms, self.percent))
            late = RETRANSMISSION_S if self._random.random() * 100 < percent else 0.0
            await pieces.put((self._loop.time() + delay_ms / 1000 + late, data))

    async def _wait_until(self, due):
        while (early := due - self._loop.time()) > 0:
            await asyncio.sleep(early)
