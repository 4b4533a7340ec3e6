"""Many lists and streams for the large soak. Each gains an element at its end when it loses one at its start."""

import collections
import hashlib
from typing import Any

from testbed.resp import Connection
from testbed.workloads.soak_load import Client, Command

ELEMENTS = 150  # too many to be stored inline
VALUE_BYTES = 500


def compressible_value(name: bytes) -> bytes:
    """It compresses to half, like the values of capstan-bench."""
    return hashlib.shake_128(name).digest(VALUE_BYTES // 2).ljust(VALUE_BYTES, b"\0")


def element(key: str, position: int) -> bytes:
    return compressible_value(f"{key} {position}".encode())


class Windows:
    """After n acknowledged steps, a key holds the elements from position n on.

    It has one writer, which uses STRONG, so that a repeated request takes effect once."""

    prefix: str

    def __init__(self, count: int) -> None:
        self.keys = [f"{self.prefix}:{number}" for number in range(count)]
        self.steps: collections.Counter[str] = collections.Counter()

    def append(self, key: str, position: int) -> Command:
        raise NotImplementedError

    def drop_first(self, client: Client, key: str) -> None:
        raise NotImplementedError

    def read(self, key: str, count: int) -> Command:
        raise NotImplementedError

    def expected(self, key: str, position: int) -> Any:
        """Returns one item of the reply to read()."""
        raise NotImplementedError

    def expect_start(self, key: str, found: list[Any], count: int) -> None:
        first = self.steps[key]
        assert found == [self.expected(key, position) for position in range(first, first + count)], \
            f"{key} is wrong after {first} acknowledged steps: it has {len(found)} of {count} elements, {found!s:.100}"

    def fill(self, connection: Connection) -> None:
        for key in self.keys:
            for reply in connection.pipeline([self.append(key, position) for position in range(ELEMENTS)]):
                assert not reply.is_error, reply

    def step(self, client: Client) -> None:
        key = client.random.choice(self.keys)
        self.expect_start(key, client.call("STRONG", *self.read(key, 10)), 10)
        client.call("STRONG", *self.append(key, self.steps[key] + ELEMENTS))
        self.drop_first(client, key)
        self.steps[key] += 1

    def check(self, connection: Connection) -> int:
        """Compares every element, and returns the number of acknowledged steps."""
        for key in self.keys:
            reply = connection.call(*self.read(key, ELEMENTS + 1))
            assert not reply.is_error, reply
            self.expect_start(key, reply.plain(), ELEMENTS)
        return sum(self.steps.values())


class Lists(Windows):
    prefix = "list"

    def append(self, key: str, position: int) -> Command:
        return "RPUSH", key, element(key, position)

    def drop_first(self, client: Client, key: str) -> None:
        self.expect_start(key, [client.call("STRONG", "LPOP", key)], 1)

    def read(self, key: str, count: int) -> Command:
        return "LRANGE", key, 0, count - 1

    def expected(self, key: str, position: int) -> Any:
        return element(key, position)


class Streams(Windows):
    prefix = "stream"

    def append(self, key: str, position: int) -> Command:
        return "XADD", key, f"{position}-1", "field", element(key, position)

    def drop_first(self, client: Client, key: str) -> None:
        assert client.call("STRONG", "XTRIM", key, "MAXLEN", ELEMENTS) == 1, f"{key} has changed its size"

    def read(self, key: str, count: int) -> Command:
        return "XRANGE", key, "-", "+", "COUNT", count

    def expected(self, key: str, position: int) -> Any:
        return [b"%d-1" % position, [b"field", element(key, position)]]
