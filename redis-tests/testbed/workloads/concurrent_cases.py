"""Checks with many connections to one empty server. They hold for any number of shards and workers."""

import threading

from testbed.workloads.threads import in_parallel

CONNECTIONS = 16


def increments_are_counted_once_each(server):
    seen = []

    def count():
        with server.connect() as client:
            for _ in range(20):
                seen.extend(reply.value for reply in client.pipeline([["INCR", "n"]] * 50))

    in_parallel(*[count] * CONNECTIONS)
    assert sorted(seen) == list(range(1, CONNECTIONS * 1000 + 1)), "an increment is missing or counted twice"


def increments_of_one_connection_grow(server):
    def count():
        with server.connect() as client:
            values = [reply.value for reply in client.pipeline([["INCR", "n"]] * 1000)]
            assert values == sorted(values), "the replies of a pipeline are out of order"

    in_parallel(*[count] * CONNECTIONS)


def watched_keys_make_optimistic_locks(server):
    server.call("SET", "n", "0")

    def increment():
        with server.connect() as client:
            successes = 0
            while successes < 25:
                client.call("WATCH", "n")
                value = int(client.call("GET", "n").value)
                *_, last = client.pipeline([["MULTI"], ["SET", "n", value + 1], ["EXEC"]])
                successes += not last.is_null

    in_parallel(*[increment] * 4)
    assert server.call("GET", "n").value == b"100", "an update was lost: %s" % server.call("GET", "n")


def one_winner_of_a_lock(server):
    clients = [server.connect() for _ in range(CONNECTIONS)]
    for number in range(200):
        for index, client in enumerate(clients):
            client.send("SET", "lock:%d" % number, index, "NX", "PX", "100000")
        replies = [client.read() for client in clients]
        winners = [index for index, reply in enumerate(replies) if reply.raw == b"+OK\r\n"]
        assert len(winners) == 1 and sum(reply.is_null for reply in replies) == CONNECTIONS - 1, replies
        assert server.call("GET", "lock:%d" % number).value == b"%d" % winners[0]


def what_is_acknowledged_is_seen_by_all(server):
    """One writer counts upwards; a read that begins after an acknowledgement, or after another read, is not older."""
    done = threading.Event()
    server.call("SET", "n", "0")
    newest = [0]  # acknowledged to the writer or returned to any reader
    lock = threading.Lock()

    def learn(value):
        with lock:
            newest[0] = max(newest[0], value)

    def write():
        try:
            with server.connect() as client:
                for number in range(1, 300):
                    client.call("SET", "n", number)
                    learn(number)
        finally:
            done.set()

    def read():
        with server.connect() as client:
            while not done.is_set():
                known = newest[0]
                value = int(client.call("GET", "n").value)
                assert value >= known, "a read returned %d when %d was known" % (value, known)
                learn(value)

    in_parallel(write, *[read] * 5)


def scan_while_others_write(server):
    """What is there from the beginning to the end of a SCAN is found, whatever comes and goes meanwhile."""
    done = threading.Event()
    lasting = {b"lasting:%d" % number for number in range(3000)}
    with server.connect() as client:
        client.pipeline([["SET", key, "v"] for key in sorted(lasting)])

    def disturb():
        with server.connect() as client:
            number = 0
            while not done.is_set():
                number += 1
                client.pipeline([["SET", "passing:%d" % (number + each), "v"] for each in range(20)])
                client.call("DEL", *["passing:%d" % (number + each) for each in range(20)])
                client.call("SET", "lasting:%d" % (number % 3000), "rewritten")

    def scan():
        try:
            with server.connect() as client:
                for count in ("3", "10", "100", "1000"):
                    cursor, found = b"0", set()
                    while True:
                        reply = client.call("SCAN", cursor, "COUNT", count)
                        cursor = reply.value[0].value
                        found.update(item.value for item in reply.value[1].value)
                        if cursor == b"0":
                            break
                    assert lasting <= found, "SCAN missed %d keys" % len(lasting - found)
        finally:
            done.set()

    in_parallel(scan, disturb, disturb)
