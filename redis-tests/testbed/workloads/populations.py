"""Things that a server can have many of, and commands whose cost must not depend on their number.

`bench commands --deep` prints the costs, and the suite `scaling` checks that they stay flat. Commands are inline. In a
case, {r} is the number of a random member of the population, and {u} a new number.
"""

import hashlib
import random
import resource
import socket
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

RECONNECT = "(reconnect)"  # a step of a case: another client connects, sends PING and leaves


class Site:
    """A client of one node, and the connections that a population keeps open."""

    def __init__(self, host: str, port: int) -> None:
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
        self.address = host, port
        self.sockets = [socket.create_connection(self.address, 120)]

    def close(self) -> None:
        for each in self.sockets:
            each.close()

    @staticmethod
    def exchange(connection: socket.socket, commands: list[str]) -> None:
        """Checks the replies only for errors."""
        for start in range(0, len(commands), 2000):
            connection.sendall("\r\n".join([*commands[start:start + 2000], "PING end\r\n"]).encode())
            replies = bytearray(b"\r\n")
            while b"$3\r\nend\r\n" not in replies:
                if not (received := connection.recv(1 << 20)):
                    raise ConnectionError("the server closed the connection")
                replies += received
            if (error := replies.find(b"\r\n-")) >= 0:
                raise RuntimeError(replies[error + 3:error + 200].decode(errors="replace"))

    def send(self, commands: Iterable[str]) -> None:
        self.exchange(self.sockets[0], list(commands))

    def open(self, commands: Iterable[str] = (), blocking: Iterable[str] = ()) -> None:
        self.sockets.append(socket.create_connection(self.address, 120))
        self.exchange(self.sockets[-1], list(commands) or ["PING"])
        self.sockets[-1].sendall("".join(command + "\r\n" for command in blocking).encode())

    def run(self, case: str, size: int, rounds: int) -> int:
        """Sends the case's commands one at a time, and returns their number."""
        for _ in range(rounds):
            member = random.randrange(size)
            for command in case.format(r=member, u=random.getrandbits(40), sha=sha(member)).split("; "):
                if command == RECONNECT:
                    self.open()
                    self.sockets.pop().close()
                else:
                    self.send([command])
        return rounds * len(case.split("; "))


Grow = Callable[[Site, range], None]


class Population(NamedTuple):
    size: int  # at 100 x
    grow: Grow  # adds the members with these numbers
    cases: tuple[str, ...]
    linear_cases: tuple[str, ...] = ()  # these visit all members, so they are measured but may grow
    directives: Mapping[str, str] = {}


def sha(number: int) -> str:
    return hashlib.sha1(b"return %d" % number).hexdigest()


def each(*templates: str) -> Grow:
    return lambda site, numbers: site.send(template.format(n) for n in numbers for template in templates)


def connections(*templates: str, blocking: tuple[str, ...] = ()) -> Grow:
    def grow(site: Site, numbers: range) -> None:
        for n in numbers:
            site.open([template.format(n) for template in templates], [template.format(n) for template in blocking])
    return grow


def on_one_connection(first: str, template: str) -> Grow:
    def grow(site: Site, numbers: range) -> None:
        site.open([first, *map(template.format, numbers)])
    return grow


def rules(directive: str, template: str) -> Grow:
    def grow(site: Site, numbers: range) -> None:
        site.send([f"CONFIG SET {directive} '{' ; '.join(map(template.format, range(numbers.stop)))}'"])
    return grow


def acl_rules(site: Site, numbers: range) -> None:
    patterns = " ".join(f"~tenant{n}:* &tenant{n}:*" for n in numbers)
    site.send([f"ACL SETUSER u on nopass +@all {patterns}", "AUTH u any"])


def library(name: str) -> str:
    return f"\"#!lua name=l{name}\\nredis.register_function('f{name}', function() return 1 end)\""


def many_keys(template: str) -> str:
    return " ".join(template % n for n in range(30))


CACHE = {"maxmemory": "4gb", "maxmemory-policy": "allkeys-lru"}
LONG_LINES = {"proto-inline-max-size": "4mb"}
TWO_WORKERS = {"io-threads": "2"}
SET_CONFIG = "CONFIG SET slowlog-max-len 128"

POPULATIONS = {
    "keys-with-ttls": Population(100_000, each("SET k{0} v EX 9{0}000"), (
        "SET k{r} v EX 9000; TTL k{r}; PERSIST k{r}; EXPIRE k{r} 9000",
        "SET short{u} v PX 1",
        "INFO keyspace",
    ), directives=CACHE),
    "keys-in-other-databases": Population(200_000, each("SET k{0} v"), (
        "SELECT 1; SET a v EX 9000; FLUSHDB; SELECT 0",
        "SELECT 2; SET a v; SCAN 0; RANDOMKEY; KEYS *; DBSIZE; MOVE a 3; SELECT 0",
        "SCRIPT LOAD 'return {u}'; SCRIPT FLUSH",
    ), directives=CACHE),
    "large-collections": Population(50_000, each("RPUSH k{0} " + "v" * 65), (
        "RPUSH k{r} v; LPOP k{r}; MEMORY USAGE k{r}",
        SET_CONFIG,
    ), directives=CACHE),
    "request-ids": Population(100_000, each("CONSISTENCY STRONG ID c{0} 1 INCR n"), (
        "CONSISTENCY STRONG ID c{r} 1 INCR n; CONSISTENCY STRONG ID new{u} 1 INCR n",
        "SET a v; FLUSHALL",
    )),
    "clients": Population(4000, connections(), (
        "SET a v; GET a; CLIENT INFO; CLIENT UNBLOCK 1",
        RECONNECT,
        SET_CONFIG,
    ), ("INFO", "CLIENT LIST ID 1", "CLIENT KILL ID 999999999", "ACL SETUSER u >{u} resetpass")),
    "clients-blocked-on-many-keys": Population(4000, connections(blocking=("BLPOP q{0} 9000",)), (
        "RPUSH other v; LPOP other; BLPOP none 0.001",
        RECONNECT,
    )),
    "clients-blocked-on-one-key": Population(4000, connections(blocking=("BLPOP q 0",) * 100), (
        "RPUSH q v",
    )),
    "watched-keys": Population(20_000, each("WATCH k{0}"), (
        "SET k{r} v",
    ), ("WATCH k{r} new{u}",)),
    "tracked-keys": Population(100_000, on_one_connection("CLIENT TRACKING ON", "GET k{0}"), (
        "SET k{r} v",
        "CLIENT TRACKING ON; GET new{u}; CLIENT TRACKING OFF",
    )),
    "tracking-clients": Population(4000, connections("CLIENT TRACKING ON", "GET shared", "GET k{0}"), (
        "SET k{r} v",
        "CLIENT TRACKING ON; GET shared; CLIENT TRACKING OFF",
    )),
    "tracked-prefixes": Population(20_000, each("CLIENT TRACKING ON BCAST PREFIX p{0}:"), (
        "SET p{r}:k v; SET p{r} v",
        "CLIENT TRACKING ON BCAST PREFIX new{u}:",
    )),
    "channels": Population(100_000, on_one_connection("PING", "SUBSCRIBE c{0}"), (
        "PUBLISH c{r} m; PUBLISH none m; PUBSUB NUMSUB c{r}; PUBSUB NUMPAT",
        "HELLO 3; SUBSCRIBE new{u}; UNSUBSCRIBE",
    ), ("INFO stats",), TWO_WORKERS),
    "patterns": Population(20_000, on_one_connection("PING", "PSUBSCRIBE c{0}:*"), (
        "HELLO 3; PSUBSCRIBE new{u}*; PUNSUBSCRIBE",
    ), ("PUBLISH c{r}:x m; PUBLISH none m", "PUBSUB NUMPAT"), TWO_WORKERS),
    "stored-scripts": Population(30_000, each("SCRIPT LOAD 'return {0}'"), (
        "EVALSHA {sha} 0; SCRIPT EXISTS {sha}",
        "EVAL 'return {u}' 0",
        "INFO memory",
    )),
    "functions": Population(5000, each("FUNCTION LOAD " + library("{0}")), (
        "FCALL f{r} 0; FUNCTION STATS",
        "FUNCTION LOAD " + library("new{u}"),
    ), ("FUNCTION LOAD REPLACE " + library("{r}"),)),
    "acl-users": Population(500, each("ACL SETUSER u{0} on >secret ~* +@all"), (
        "AUTH u{r} secret; SET a v; ACL GETUSER u{r}; ACL DRYRUN u{r} GET a",
        SET_CONFIG,
    ), ("ACL SETUSER changed resetpass >{u}",)),
    "acl-rules": Population(2000, acl_rules, (
        "MGET " + many_keys("tenant{r}:%d"),
        "PUBLISH tenant{r}:news m",
    ), directives=LONG_LINES),
    "consistency-rules": Population(5000, rules("consistency", "tenant{0}:* local"), (
        "MGET " + many_keys("tenant{r}:%d"),
        "SET other v",
    ), (SET_CONFIG,), LONG_LINES),
    "resolve-rules": Population(5000, rules("resolve", "tenant{0}:* max"), (
        "SET tenant{r}:k 1; GET tenant{r}:k",
    ), (SET_CONFIG,), LONG_LINES),
    "slow-log": Population(20_000, each("ECHO {0}"), (
        "SLOWLOG GET 1; SLOWLOG LEN",
    ), directives={"slowlog-log-slower-than": "0", "slowlog-max-len": "1000000"}),
}
