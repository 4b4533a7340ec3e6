"""A redis-py client that runs on an isolated machine, or in a container there. It writes keys until its input ends,
reads back the acknowledged ones, and prints a summary.

Arguments: cluster or sentinel, host, port, password.
"""

import contextlib
import json
import select
import subprocess
import sys
import time

import redis

MIN_WRITES, MAX_SECONDS = 30, 900


@contextlib.contextmanager
def writing(prefix, *arguments):
    """Runs this program behind the prefix. Yields a dict, which afterwards has `errors` and `longest_pause`."""
    command = [*prefix, "python3", "/shared/container_client.py", *map(str, arguments)]
    summary = {}
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        assert client.stdout.readline() == "writing\n", "the client's first writes failed"
        yield summary
        summary.update(json.loads(client.communicate()[0]))
    assert summary["lost"] == 0, summary


def connect(kind, host, port, password):
    options = {"password": password, "socket_timeout": 10, "socket_connect_timeout": 2}
    if kind == "cluster":
        return redis.RedisCluster(host, int(port), **options)
    return redis.Sentinel([(host, int(port))], sentinel_kwargs=options).master_for("capstan", **options)


def main():
    client, keys, errors = connect(*sys.argv[1:]), [], []
    times = [time.monotonic()]
    while time.monotonic() < times[0] + MAX_SECONDS and not select.select([sys.stdin], [], [], 0.05)[0]:
        key = b"written:%d" % time.monotonic_ns()
        try:
            client.set(key, key)
        except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
            if len(keys) < MIN_WRITES:
                raise
            errors.append(repr(error))
            continue
        keys.append(key)
        times.append(time.monotonic())
        if len(keys) == MIN_WRITES:
            print("writing", flush=True)
    pause = max(end - start for start, end in zip(times, [*times[1:], time.monotonic()]))
    print(json.dumps({"errors": errors, "longest_pause": pause, "lost": sum(client.get(key) != key for key in keys)}))


if __name__ == "__main__":
    main()
