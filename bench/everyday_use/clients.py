"""Clients that send at a fixed rate or listen for events. Each connection runs in a thread of its own."""
import collections
import dataclasses
import threading
import time
from collections.abc import Callable, Sequence

from testbed.resp import Closed, Connection, Reply, encode

Command = tuple[object, ...]
LEADER, FOLLOWER, OTHER_FOLLOWER = range(3)  # of the first shard


@dataclasses.dataclass(frozen=True)
class Login:
    """A client's consistency level, with any options, and its node."""

    consistency: str
    node: int

    @property
    def level(self) -> str:
        return self.consistency.split()[0]

    def key(self, *parts: object) -> str:
        """Clients with different logins share no keys."""
        return ":".join(map(str, (self.level[0], self.node, *parts)))


class Tally:
    """The results of all clients of one run."""

    def __init__(self) -> None:
        self.errors: collections.Counter[str] = collections.Counter()
        self.longest_wait_s: dict[str, float] = {}  # by level
        self.expected_events: set[str] = set()
        self.received_events: set[str] = set()
        self.is_over = False
        self._lock = threading.Lock()

    def add_errors(self, kind: str, count: int = 1) -> None:
        with self._lock:
            self.errors[kind] += count

    def add_wait(self, level: str, seconds: float) -> None:
        with self._lock:
            self.longest_wait_s[level] = max(seconds, self.longest_wait_s.get(level, 0))

    def missing_events(self) -> int:
        return len(self.expected_events - self.received_events)


@dataclasses.dataclass
class Request:
    due_s: float  # since the start of the run
    payload: bytes
    command_names: list[object]
    event: str | None


@dataclasses.dataclass
class Sender:
    """Sends `rate` requests a second over all its connections. Request n is the pipeline `commands(n)`."""

    login: Login
    rate: float
    commands: Callable[[int], Sequence[Command]]
    connections: int = 2
    fill: Sequence[Command] = ()  # writes the keys that must exist before the run
    event: Callable[[int], str] | None = None  # a Listener must receive event(n) if request n succeeds
    is_timed: bool = True  # False for a client that causes its own waits
    is_burst: bool = False  # all requests of the run are due at its start
    duration: float = 1  # as a share of the run
    read_bytes_per_s: float | None = None

    def schedule(self, seconds: float) -> list[Request]:
        """Encodes all requests ahead of the run, so that encoding delays none of them."""
        requests = []
        for number in range(max(self.connections, round(self.rate * seconds * self.duration))):
            commands = self.commands(number)
            requests.append(Request(due_s=0 if self.is_burst else number / self.rate,
                                    payload=b"".join(encode(*command) for command in commands),
                                    command_names=[command[0] for command in commands],
                                    event=self.event(number) if self.event else None))
        return requests

    def run(self, connection: Connection, requests: Sequence[Request], start: float, tally: Tally) -> None:
        for position, request in enumerate(requests):
            due = start + request.due_s
            sleep_until(due)
            try:
                error = self._exchange(connection, request)
            except (OSError, Closed):
                tally.add_errors(f"{self.login.level} unanswered", len(requests) - position)
                return
            finally:
                if self.is_timed:
                    tally.add_wait(self.login.level, time.monotonic() - due)
            if error:
                tally.add_errors(f"{self.login.level} {error}")
            elif request.event:
                tally.expected_events.add(request.event)

    def _exchange(self, connection: Connection, request: Request) -> str | None:
        """Reads all replies to the request, and returns the first error."""
        connection.send_raw(request.payload)
        next_read = time.monotonic()
        error = None
        for name in request.command_names:
            reply = connection.read()
            error = error or error_in(reply)
            if name == "GET" and reply.is_null:
                error = error or "missing key"  # workloads read only the keys of their `fill`
            if self.read_bytes_per_s:
                next_read += len(reply.raw) / self.read_bytes_per_s
                sleep_until(next_read)
        return error


@dataclasses.dataclass
class Listener:
    """Receives events, either from `channels` or by repeating the blocking command `pop`."""

    login: Login
    channels: Sequence[str] = ()
    pop: Command = ()
    connections: int = 1

    def subscribe(self, connection: Connection) -> None:
        for channel in self.channels:
            require_success(connection.call("SUBSCRIBE", channel))

    def run(self, connection: Connection, tally: Tally) -> None:
        try:
            while not tally.is_over:
                reply = connection.call(*self.pop) if self.pop else connection.read()
                if error := error_in(reply):
                    tally.add_errors(f"{self.login.level} {error}")
                elif not reply.is_null:
                    tally.received_events.add(reply.plain()[-1].decode())
        except (OSError, Closed):
            if not tally.is_over:
                tally.add_errors("disconnected listener")


Client = Sender | Listener


def sleep_until(moment: float) -> None:
    if (early_s := moment - time.monotonic()) > 0:
        time.sleep(early_s)


def error_in(reply: Reply) -> str | None:
    """Returns the code of an error reply, or of the first error within a reply to EXEC."""
    if isinstance(reply.value, list):
        return next(filter(None, map(error_in, reply.value)), None)
    return reply.plain().split()[0].decode() if reply.is_error else None


def require_success(reply: Reply) -> None:
    if reply.is_error:
        raise RuntimeError(f"the server refused a preparing command: {reply}")
