"""A RESP3 client that caches what it reads until the server invalidates it."""

from typing import Any, Optional

from testbed.resp import Connection, Reply


class CachingClient:
    def __init__(self, connection: Connection) -> None:
        self.connection = connection
        self.cache: dict[bytes, Any] = {}
        self.pushes: list[Any] = []

    def read(self) -> Reply:
        """The next reply; the pushes before it take effect."""
        while (reply := self.connection.read()).kind == ">":
            self.pushes.append(reply.plain())
            if self.pushes[-1][0] == b"invalidate":
                for key in self.pushes[-1][1] or list(self.cache):
                    self.cache.pop(key, None)
        return reply

    def call(self, *words: Any) -> Reply:
        self.connection.send(*words)
        return self.read()

    def get(self, key: bytes) -> Optional[bytes]:
        """None also stands for an error, which is not cached."""
        if key not in self.cache and not (reply := self.call("GET", key)).is_error:
            self.cache[key] = reply.value
        return self.cache.get(key)

    def poll(self) -> list[Any]:
        """All pushes so far."""
        self.call("PING")
        return self.pushes
