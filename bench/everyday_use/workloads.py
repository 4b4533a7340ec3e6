"""A workload is a function that returns the clients of one application. Rates are requests a second."""
import random

from everyday_use.clients import Client, Command, Listener, Login, Sender

RANDOM_BYTES = random.Random(0).randbytes(200_000)


def value(size: int, number: int = 0) -> bytes:
    """Returns up to 100 kB that do not compress, and that differ with `number`."""
    offset = number * 7919 % 100_000
    return RANDOM_BYTES[offset:offset + size]


def cache(login: Login, rate: int = 400) -> list[Client]:
    """Four GETs for each SET, of values from 100 bytes to 100 kB."""
    sizes = [100] * 60 + [1000] * 25 + [20_000] * 13 + [100_000] * 3
    random.Random(0).shuffle(sizes)

    def store(number: int) -> Command:
        index = number % len(sizes)
        return ("SET", login.key("cache", index), value(sizes[index], number), "EX", 3600)

    def commands(number: int) -> list[Command]:
        return [("GET", login.key("cache", number % len(sizes))) if number % 5 else store(number)]

    return [Sender(login, rate, commands, connections=4, fill=[store(index) for index in range(len(sizes))])]


def page_views(login: Login, rate: int = 400) -> list[Client]:
    """Twenty clients read a cached page of 20 kB."""
    key = login.key("page")
    return [Sender(login, rate, lambda _: [("GET", key)], connections=20, fill=[("SET", key, value(20_000))])]


def sessions(login: Login, size: int, rate: int = 100) -> list[Client]:
    """Reads a session and renews its TTL, in one pipeline."""
    keys = [login.key("session", index) for index in range(10)]

    def commands(number: int) -> list[Command]:
        key = keys[number % len(keys)]
        return [("GET", key), ("EXPIRE", key, 3600)]

    return [Sender(login, rate, commands, fill=[("SET", key, value(size), "EX", 3600) for key in keys])]


def job_queue(login: Login, rate: int = 100) -> list[Client]:
    """Eight mostly idle workers wait in BRPOP. A job that reaches none of them is a missing event."""
    queue = login.key("jobs")

    def job(number: int) -> str:
        return login.key("job", number).ljust(400)

    return [Sender(login, rate, lambda number: [("LPUSH", queue, job(number))], event=job),
            Listener(login, pop=("BRPOP", queue, 1), connections=8)]


def idle_workers(login: Login) -> list[Client]:
    """Workers poll an empty queue, with and without blocking."""
    queue = login.key("no-jobs")
    return [Sender(login, 28, lambda _: [("BRPOP", queue, 0.2)], connections=14, is_timed=False),
            Sender(login, 28, lambda _: [("RPOP", queue)])]


def counters(login: Login, rate: int = 400, connections: int = 4) -> list[Client]:
    return [Sender(login, rate, lambda number: [("INCR", login.key("counter", number % 100))], connections)]


def pubsub(login: Login, subscriber: Login, rate: int = 100) -> list[Client]:
    """Publishes messages, and sets keys whose `expired` events the subscriber must receive too."""
    channel = login.key("news")

    def message(number: int) -> str:
        return login.key("message", number)

    def lease(number: int) -> str:
        return login.key("lease", number)

    return [Sender(login, rate, lambda number: [("PUBLISH", channel, message(number))], event=message),
            Sender(login, rate, lambda number: [("SET", lease(number), 1, "EX", 2)], event=lease, duration=1 / 3),
            Listener(subscriber, channels=[channel, "__keyevent@0__:expired"])]


def bulk_load(login: Login, mb_per_s: float, size: int = 1000, is_timed: bool = True,
              is_burst: bool = False) -> list[Client]:
    """Sets new keys in MULTIs of 100 kB."""
    count = 100_000 // size

    def commands(number: int) -> list[Command]:
        indexes = range(number * count, (number + 1) * count)
        return [("MULTI",), *(("SET", login.key("bulk", index), value(size, index)) for index in indexes), ("EXEC",)]

    return [Sender(login, mb_per_s * 10, commands, is_timed=is_timed, is_burst=is_burst)]


def flood(login: Login) -> list[Client]:
    """Sets 80,000 small keys for each second of the run, as fast as the node takes them."""
    prefix = login.key("flood")

    def mset(batch: int) -> Command:
        arguments: list[object] = []
        for index in range(batch * 100, (batch + 1) * 100):
            arguments += [f"{prefix}:{index}", value(64, index)]
        return ("MSET", *arguments)

    def commands(number: int) -> list[Command]:
        return [mset(number * 20 + batch) for batch in range(20)]

    return [Sender(login, 40, commands, connections=4, is_timed=False, is_burst=True)]


def slow_readers(login: Login) -> list[Client]:
    """Two jobs each request 100 MB in one pipeline, and read the replies at 25 MB/s."""
    key = login.key("report")
    return [Sender(login, 0.5, lambda _: [("GET", key)] * 1000, connections=2, fill=[("SET", key, value(100_000))],
                   is_timed=False, is_burst=True, read_bytes_per_s=25e6)]
