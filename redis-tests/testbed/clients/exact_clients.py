"""Clients that know the true reply to each of their requests, because no other client writes their keys.

They never retry or reconnect. So an error, a lost write and a write that runs twice all fail an assertion.
"""

from typing import Any

from testbed.clients.http_client import Api
from testbed.nodes.resharding import SLOTS, keys_in
from testbed.resp import Connection, encode

OK, QUEUED = b"OK", b"QUEUED"
INCREMENT_TWO = "return {redis.call('INCR', KEYS[1]), redis.call('INCR', KEYS[2])}"
QUARTERS = [range(first, first + SLOTS // 4) for first in range(0, SLOTS, SLOTS // 4)]
Exchange = tuple[tuple[Any, ...], Any]  # a command and its true reply


def text(number: int) -> bytes:
    return b"%d" % number


def large(number: int) -> bytes:
    return text(number).ljust(1024, b".")


def expect_reply(connection: Connection, command: tuple[Any, ...], wanted: Any) -> None:
    reply = connection.read()
    assert not reply.is_error and reply.plain() == wanted, f"{command!s:.150} answered {reply}, not {wanted!s:.150}"


class ExactClient:
    """Runs one of the WORKLOADS, with n = 1, 2, 3 and so on.

    With four shards, each of the keys a to d is in another shard, and `shard` is that of a.
    """

    WORKLOADS = ("counter", "queue", "watch", "script", "pipeline", "mset", "blocking", "group", "http")

    def __init__(self, node: Any, name: str, shard: int) -> None:
        self.connection, self.other, self.api = node.connect(), node.connect(), Api(node)
        self.keys = [keys_in(slots, 1, name)[0].encode() for slots in QUARTERS[shard:] + QUARTERS[:shard]]
        self.a, self.b, self.c, self.d = self.keys

    def close(self) -> None:
        self.connection.close()
        self.other.close()

    def expect(self, *pipeline: Exchange) -> None:
        self.connection.send_raw(b"".join(encode(*command) for command, _ in pipeline))
        for exchange in pipeline:
            expect_reply(self.connection, *exchange)

    def expect_beside(self, other: Exchange, *pipeline: Exchange) -> None:
        """Sends a command on the other connection, and reads its reply after those of the pipeline."""
        self.other.send(*other[0])
        self.expect(*pipeline)
        expect_reply(self.other, *other)

    def counter(self, n: int) -> None:
        self.expect((("INCR", self.a), n))

    def queue(self, n: int) -> None:
        self.expect((("RPUSH", self.a, n, large(n)), 2))
        self.expect((("LPOP", self.a), text(n)))
        self.expect((("LPOP", self.a), large(n)))

    def watch(self, n: int) -> None:
        """The first transaction commits. The second aborts, because its watched key has changed."""
        queued = [(("MULTI",), OK), (("INCR", self.a), QUEUED), (("INCR", self.b), QUEUED)]
        self.expect((("WATCH", self.a), OK))
        self.expect(*queued, (("EXEC",), [n, n]))
        self.expect((("WATCH", self.c), OK))
        self.expect_beside((("INCR", self.c), n))
        self.expect(*queued, (("EXEC",), None))

    def script(self, n: int) -> None:
        """The scripts write one shard, two shards, and only the shard of their second key."""
        self.expect((("EVAL", INCREMENT_TWO, 2, self.a, self.a), [2 * n - 1, 2 * n]))
        self.expect((("EVAL", INCREMENT_TWO, 2, self.b, self.c), [n, n]))
        read_and_increment = "return {redis.call('GET', KEYS[1]), redis.call('INCR', KEYS[2])}"
        self.expect((("EVAL", read_and_increment, 2, self.c, self.d), [text(n), n]))

    def pipeline(self, n: int) -> None:
        """No read may see a later write. The pipeline does not overwrite a large value that it has read, because such
        a read may fail (docs/reference/errors.md)."""
        self.expect((("GET", self.a), text(2 * n - 2) if n > 1 else None), (("INCR", self.a), 2 * n - 1),
                    (("SET", self.b, large(n)), OK), (("GET", self.b), large(n)),
                    (("LPOP", self.c), None), (("RPUSH", self.c, n), 1), (("LLEN", self.c), 1),
                    (("GET", self.a), text(2 * n - 1)), (("INCR", self.a), 2 * n),
                    (("LPOP", self.c), text(n)), (("GET", self.a), text(2 * n)))

    def mset(self, n: int) -> None:
        self.expect((("MSET", *[word for key in self.keys for word in (key, n)]), OK))
        self.expect((("MGET", *self.keys), [text(n)] * 4))
        self.expect((("DEL", *self.keys), 4))
        self.expect((("MSETNX", self.a, 0, self.b, 0), 1))

    def blocking(self, n: int) -> None:
        self.expect_beside((("BLPOP", self.a, 0), [self.a, large(n)]), (("RPUSH", self.a, large(n)), 1))
        self.expect_beside((("BLMOVE", self.a, self.b, "LEFT", "RIGHT", 60), text(n)), (("RPUSH", self.a, n), 1))
        self.expect((("BLPOP", self.a, self.b, 60), [self.b, text(n)]))

    def group(self, n: int) -> None:
        if n == 1:
            self.expect((("XGROUP", "CREATE", self.a, "group", 0, "MKSTREAM"), OK))
        entry = b"%d-0" % n
        read = ("XREADGROUP", "GROUP", "group", "consumer", "BLOCK", 0, "STREAMS", self.a, ">")
        self.expect_beside((read, [[self.a, [[entry, [b"n", text(n)]]]]]), (("XADD", self.a, entry, "n", n), entry))
        self.expect((("XACK", self.a, "group", entry), 1))

    def http(self, n: int) -> None:
        a, b, c, d = (key.decode() for key in self.keys)
        body = self.api.expect(200, "POST /command", {"command": ["INCR", a]})
        assert body["result"] == n, (n, body)
        commands = [["INCR", b], ["GET", b], ["INCR", c]]
        body = self.api.expect(200, "POST /command", {"commands": commands, "atomic": n % 2 == 0})
        assert [each.get("result") for each in body["results"]] == [n, str(n), n], (n, body)
        self.api.expect(200, "PUT /kv/" + d, str(n))
        self.expect((("GET", d), text(n)))
