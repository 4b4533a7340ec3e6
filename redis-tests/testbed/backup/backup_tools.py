"""What the tests of backups and standby clusters share: running capstan-admin, a workload, and a dump to compare."""

import datetime
import json
import os
import random
import signal
import subprocess
import tempfile
import time

from testbed.cluster import DEADLINE_S, MAYBE_APPLIED, NOT_APPLIED, error_word, local
from testbed.harness import free_port, info, wait_for
from testbed.load import Load
from testbed.resp import Closed

PATIENCE_S = 4 * DEADLINE_S
LIBRARY = "#!lua name=greetings\nredis.register_function('hello', function() return 'hello' end)"
READERS = {
    b"string": lambda key: ("GET", key),
    b"hash": lambda key: ("HGETALL", key),
    b"set": lambda key: ("SMEMBERS", key),
    b"zset": lambda key: ("ZRANGE", key, 0, -1, "WITHSCORES"),
    b"list": lambda key: ("LRANGE", key, 0, -1),
    b"stream": lambda key: ("XINFO", "STREAM", key, "FULL", "COUNT", 0),
}


def address(*nodes):
    return ",".join("%s:%d" % (node.host, node.port) for node in nodes)


class Tool:
    """A running capstan-admin. It inherits no credentials or proxy, and its S3 endpoint is always on loopback."""

    def __init__(self, context, *arguments, timeout_s=60, as_json=True, wrap=(), **variables):
        context.require_capstan()
        program = os.path.join(os.path.dirname(context.program), "capstan-admin")
        environment = {name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}
        environment.update(AWS_ENDPOINT_URL="http://127.0.0.1:%d" % free_port(), AWS_SHARED_CREDENTIALS_FILE=os.devnull)
        self._log = tempfile.TemporaryFile()
        line = [*wrap, program, *["--json"] * as_json, "--timeout", str(timeout_s), *map(str, arguments)]
        self.process = subprocess.Popen(line, stdout=subprocess.PIPE, stderr=self._log, env=environment | variables)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.process.kill()
        self.process.communicate()
        print(self.log(), end="")
        self._log.close()

    def log(self):
        return os.pread(self._log.fileno(), 1 << 20, 0).decode()

    def report(self):
        fields = json.loads(self.process.communicate(timeout=2 * PATIENCE_S)[0])
        assert self.process.returncode == (0 if fields["ok"] else 1)
        return fields

    def stop(self):
        self.process.terminate()
        return self.report()

    def cut_over(self):
        self.process.send_signal(signal.SIGINT)
        return self.report()

    def wait_for(self, condition, what):
        def holds():
            assert self.process.poll() is None, self.log()
            return condition()

        return wait_for(holds, what, PATIENCE_S, 0.05)


def attempt(context, *arguments, **variables):
    with Tool(context, *arguments, **variables) as tool:
        return tool.report()


def succeed(context, *arguments, **variables):
    fields = attempt(context, *arguments, **variables)
    assert fields["ok"], fields
    return fields


def output(context, *arguments):
    """The text that a successful run prints for people."""
    with Tool(context, *arguments, as_json=False) as tool:
        text = tool.process.communicate(timeout=2 * PATIENCE_S)[0].decode()
        assert tool.process.returncode == 0, text
        return text


def figure(node, name):
    with node.connect() as client:
        return float(info(client, "backup")[name])


def moment():
    """A time for --until that separates earlier commands from later ones."""
    time_s = time.time() + 0.003
    wait_for(lambda: time.time() > time_s + 0.003, "the clock advances", interval=0.003)
    return time_s


def wait_archived(context, archiver, place):
    now = moment()

    def reached():
        ends = [each["recoverable-until"] for each in succeed(context, "list", place)["backups"]]
        return any(end and datetime.datetime.fromisoformat(end).timestamp() > now for end in ends)

    archiver.wait_for(reached, "the archive reaches the present")


def run_all(node, commands, database=0):
    """Returns the replies. A change of leader repeats commands."""

    def batch(part):
        replies = client.pipeline(part)
        errors = {error_word(reply) for reply in replies if reply.is_error}
        assert errors <= {*NOT_APPLIED, *MAYBE_APPLIED}, [str(reply) for reply in replies if reply.is_error]
        return not errors and [reply.plain() for reply in replies]

    results = []
    with node.connect(timeout=PATIENCE_S) as client:
        client.call("SELECT", database)
        for start in range(0, len(commands), 200):
            results += wait_for(lambda: batch(commands[start:start + 200]), "commands succeed", PATIENCE_S)
    return results


def add_deadlines(node, database, key, fields):
    """Pairs the value of each field that expires with its deadline. Older servers have none."""
    with node.connect() as client:
        _, reply = client.pipeline([("SELECT", database), ("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)])
    assert not reply.is_error or reply.value.startswith(b"ERR"), reply
    for field, at_ms in zip(list(fields), () if reply.is_error else reply.plain()):
        if at_ms >= 0:
            fields[field] = fields[field], at_ms


def drop_seen_times(stream):
    """The time of a poll that got nothing is only in the leader's memory."""
    for group in stream[b"groups"]:
        for consumer in group[group.index(b"consumers") + 1]:
            at = consumer.index(b"seen-time")
            del consumer[at:at + 2]


def dump(node):
    """(database, key) -> type, expiry time and content."""
    found = {}
    for database in (0, 5):
        keys = [key for key in run_all(node, [("KEYS", "*")], database)[0] if key != b"harness:probe"]
        types = run_all(node, [("TYPE", key) for key in keys], database)
        times = run_all(node, [("PEXPIRETIME", key) for key in keys], database)
        values = run_all(node, [READERS[kind](key) for key, kind in zip(keys, types)], database)
        for key, kind, expiry, value in zip(keys, types, times, values):
            if kind in (b"hash", b"stream"):
                value = dict(zip(value[::2], value[1::2]))
            if kind == b"hash":
                add_deadlines(node, database, key, value)
            if kind == b"stream":
                drop_seen_times(value)
            found[database, key] = kind, expiry, sorted(value) if kind == b"set" else value
    return found


def assert_same(actual, expected):
    differing = [key for key in {*actual, *expected} if actual.get(key) != expected.get(key)]
    assert not differing, ["%s: %.300r != %.300r" % (key, actual.get(key), expected.get(key)) for key in differing[:5]]


def siblings(node, *what):
    return [sibling[0] for sibling in run_all(node, [local("SIBLINGS", *what)])[0][1]]


def random_command(draw):
    key, small, text = draw.randrange(6), draw.randrange(300), draw.randbytes(draw.choice((3, 90)))
    anything = "%s%d" % (draw.choice(("string", "counter", "hash", "set", "zset", "list", "stream")), key)
    name, kind, *arguments = draw.choice([
        ("SET", "string", text), ("SET", "string", text, "EX", 9000), ("APPEND", "string", text),
        ("SETRANGE", "string", small * 300, text), ("SETBIT", "string", small, 1), ("PFADD", "hll", text),
        ("INCRBY", "counter", small), ("HSET", "hash", small, text), ("HINCRBYFLOAT", "hash", "sum", 0.1),
        ("HDEL", "hash", *range(small)), ("SADD", "set", *range(small + 1)), ("SPOP", "set", small),
        ("ZINCRBY", "zset", 1.5, small % 9), ("ZPOPMIN", "zset"), ("LPUSH", "list", text, small), ("RPOP", "list"),
        ("XADD", "stream", "MAXLEN", 5, "*", "field", text), ("XGROUP CREATE", "stream", "g", 0, "MKSTREAM"),
        ("XREADGROUP GROUP g c STREAMS", "stream", ">"), ("DEL", ""), ("EXPIRE", "", 9000 + small), ("PERSIST", ""),
        ("MOVE", "", 5), ("SET", "mixed", text), ("SADD", "mixed", small), ("DEL", "mixed"),
    ])
    return (*name.split(), kind + str(key) if kind else anything, *arguments)


def write_randomly(node, draw, count, level="STRONG"):
    """Some of the commands fail, which does not matter."""
    with node.connect(timeout=PATIENCE_S) as client:
        client.call("CONSISTENCY", level)
        for _ in range(0, count, 20):
            commands = [random_command(draw) for _ in range(20)]
            client.pipeline([each for each in commands if level == "STRONG" or each[0] not in ("XGROUP", "XREADGROUP")])


def repeatedly(context, step):
    """Calls step(random) on a thread. Its node may die."""
    return Load().repeat(step, random.Random(context.random.random()), pause_s=0.01, ignore=(OSError, Closed))
