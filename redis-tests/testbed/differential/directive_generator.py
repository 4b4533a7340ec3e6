"""Random values for the server's directives.

The directives and their ranges come from docs/reference/directives.md, which is generated from the directive table. So
a new switch, choice, number or size takes part by itself. One with another syntax needs SAMPLES, or a reason in
LEFT_OUT.
"""

import fnmatch
import functools
import pathlib
import re
from random import Random
from typing import NamedTuple

from testbed.paths import ROOT

LEFT_OUT = {
    "*port bind unixsocket* protected-mode dir shards io-threads": "the set-up chooses it",
    "tls-*-file* tls-ca-cert-dir tls-cluster tls-auth-clients trace-endpoint": "the set-up chooses it",
    "cluster cluster-announce-* sentinel http-allowed-hosts": "it names hosts",
    "aclfile pidfile logfile daemonize supervised": "the test needs the process and its output",
    "cluster-hold-upgrade": "it concerns only the directories of an earlier release",
    "syslog-*": "it would write to the machine's log",
    "replica-priority cluster-replica-no-failover": "the set-up chooses the leaders",
    "tls-auth-clients-user": "it needs client certificates",
    "requirepass user acl-recovery-password maxclients": "it would lock the test out",
    "rename-command": "the test would not find its commands",
    "tls-protocols tls-ciphers tls-ciphersuites": "only OpenSSL reads it",
}

QUORUMS = ["1", "QUORUM", "ALL", "LOCAL_QUORUM", "EACH_QUORUM"]
SAMPLES = {
    "availability-zone": ["a"],
    "client-output-buffer-limit": ["normal 64kb 16kb 1", "pubsub 1kb 0 0"],
    "commandlog-reply-larger-than": ["-1", "0", "100"],
    "commandlog-request-larger-than": ["-1", "0", "100"],
    "consistency": ["eventual", "eventual w=1 r=1", "*large* eventual r=all", "*small* eventual w=all"],
    "eventual-read-quorum": QUORUMS,
    "eventual-write-quorum": QUORUMS,
    "loglevel": ["debug", "verbose", "warning"],
    "maxmemory": ["1", "100kb", "1mb", "100mb"],
    "maxmemory-clients": ["0", "10%", "100kb", "10mb"],
    "maxmemory-patterns": ["*", "*large* hash:*"],
    "resolve": ["* max", "* min", "*small* union", "* concat", "* manual", '* lua "return 1"'],
    "shard-split-size": ["1mb"],
    "trace-sample-ratio": ["0", "0.5", "1"],
}

# These refuse requests or close connections on purpose, so they are drawn only where replies are not compared.
REFUSING = {
    "client-output-buffer-limit", "maxmemory-clients", "maxmemory", "min-replicas-to-write", "disk-reserve",
    "timeout", "http-timeout", "http-max-body-size", "strong-timeout", "overload-timeout", "script-time-limit",
    "election-timeout", "heartbeat", "stall-timeout", "client-query-buffer-limit", "backlog-limit",
    "script-memory-limit",
}

# Above these values, a start takes too long or the disk fills, or the node is told to use memory that it lacks.
CEILINGS = {
    "election-timeout": 1500, "heartbeat": 200, "journal-min-segment-size": 8 << 20, "journal-segment-size": 8 << 20,
    "cache-memory": 32 << 20, "dirty-memory": 16 << 20, "maxmemory-samples": 1 << 31,
}
UNITS = {"": 1, "kb": 1 << 10, "mb": 1 << 20, "gb": 1 << 30}
LARGEST = 2**31 - 1  # every range without a stated end reaches this far


class Directive(NamedTuple):
    name: str
    default: str
    values: str  # as the manual describes them
    needs_restart: bool


def is_left_out(name: str) -> bool:
    return any(fnmatch.fnmatchcase(name, pattern) for patterns in LEFT_OUT for pattern in patterns.split())


@functools.cache
def all_directives() -> list[Directive]:
    page = pathlib.Path(ROOT, "docs/reference/directives.md").read_text(encoding="utf-8")
    rows = re.findall(r"^\| `(\S+)` \| `?(.*?)`? \| (.*) \| (\w+) \|$", page, re.MULTILINE)
    return [Directive(name, default, values, change == "restart") for name, default, values, change in rows]


def numbers(directive: Directive, low: int, high: int) -> list[str]:
    """The ends of the range, small numbers, and the default's neighbours by a factor of ten."""
    high = min(high, CEILINGS.get(directive.name, high))
    chosen = {low, low + 1, low + 3, low + 20, high}
    if default := re.fullmatch(r"(\d+)([kmg]b|)", directive.default):
        number = int(default[1]) * UNITS[default[2]]
        chosen |= {number // 10, number * 10}
    return [str(number) for number in sorted(chosen) if low <= number <= high]


def values_of(directive: Directive) -> list[str]:
    """Empty for a directive whose syntax this module does not know."""
    if directive.name in SAMPLES:
        return SAMPLES[directive.name]
    if bounds := re.search(r"(?:from|at least) (-?\d+)(?: to (\d+))?", directive.values):
        return numbers(directive, int(bounds[1]), int(bounds[2] or LARGEST))
    return re.findall(r"`(.+?)`", directive.values)


def event_classes(random: Random) -> str:
    return random.choice(["K", "E", "KE"]) + "".join(flag for flag in "g$lshzxetmn" if random.random() < 0.75)


def draw_value(random: Random, directive: Directive) -> str:
    return event_classes(random) if directive.name == "notify-keyspace-events" else random.choice(values_of(directive))


def drawable(may_refuse: bool) -> list[Directive]:
    return [directive for directive in all_directives()
            if not is_left_out(directive.name) and (may_refuse or directive.name not in REFUSING)]


def draw_directives(random: Random, may_refuse: bool) -> dict[str, str]:
    """Some seeds change a few directives, and others most of them. Few refuse, or no command would get far."""
    share = random.choice([0.05, 0.2, 0.6])
    return {directive.name: draw_value(random, directive)
            for directive in drawable(may_refuse) if random.random() < (0.1 if directive.name in REFUSING else share)}
