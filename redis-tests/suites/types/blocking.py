"""Blocking commands among several clients: who is served, in which order, with what, and who is not."""

import contextlib
import socket

from testbed.harness import durable, info, wait_for
from testbed.marks import quick
from testbed.resp import encode, show
from testbed.workloads.threads import in_parallel

IO_THREADS = 2

shared = {}
MANY = 200
FOREVER = "0"


def setup(context):
    # Several workers where the server has them: those who wait and those who push are then on different ones.
    shared["server"] = context.server({"io-threads": "3"})


def empty_server():
    """The server, empty, where nobody waits."""
    server = shared["server"]
    wait_until_blocked(server, 0)
    server.call("FLUSHALL")
    return server


def wait_until_blocked(server, count):
    with server.connect() as client:
        wait_for(lambda: int(info(client, "clients")["blocked_clients"]) == count, "%d clients wait" % count)


@contextlib.contextmanager
def waiting(server, *commands, protocol=2):
    """Connections that wait, one for each command line; the first one came first."""
    with contextlib.ExitStack() as stack:
        clients = []
        for command in commands:
            clients.append(stack.enter_context(server.connect(protocol)))
            clients[-1].send(*command.split())
            wait_until_blocked(server, len(clients))
        yield clients


def do(server, *lines):
    """The values of these commands' replies, all from one connection."""
    with server.connect() as client:
        return [client.call(*line.split()).plain() for line in lines]


def expect(client, *items):
    """The next reply is an array of these."""
    reply = client.read()
    assert reply.plain() == [item.encode() for item in items], "got %s, expected %s" % (show(reply), items)


def expect_value(client, value):
    reply = client.read()
    assert reply.plain() == value, "got %s, expected %s" % (show(reply), value)


def expect_still_waiting(server, clients):
    """They are blocked, and nothing was sent to them."""
    wait_until_blocked(server, len(clients))
    for client in clients:
        client.socket.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            raise AssertionError("a client that waits received %r" % client.socket.recv(1000))


# -- who is served --------------------------------------------------------------------------------------------------


@quick
def test_first_come_first_served(context):
    server = empty_server()
    with waiting(server, *["BLPOP l 0"] * 4) as clients:
        for number in range(2):
            assert do(server, "RPUSH l %d" % number) == [1]
            expect(clients[number], "l", str(number))
            wait_until_blocked(server, 3 - number)
        expect_still_waiting(server, clients[2:])
        assert do(server, "RPUSH l x", "RPUSH l y", "RPUSH l z", "LRANGE l 0 -1") == [1, 1, 1, [b"z"]]
        expect(clients[2], "l", "x")
        expect(clients[3], "l", "y")


def test_a_push_of_several_elements_serves_several(context):
    server = empty_server()
    with waiting(server, "BLPOP l 0", "BRPOP l 0", "BLPOP l 0") as clients:
        assert do(server, "RPUSH l 1 2 3 4 5", "LRANGE l 0 -1") == [5, [b"3", b"4"]]
        for client, element in zip(clients, "152"):
            expect(client, "l", element)
    server = empty_server()
    with waiting(server, "BLPOP l 0", "BLPOP l 0") as clients:
        assert do(server, "LPUSH l 1 2 3", "LRANGE l 0 -1") == [3, [b"1"]]
        expect(clients[0], "l", "3")
        expect(clients[1], "l", "2")


def test_one_of_several_keys(context):
    server = empty_server()
    with waiting(server, "BLPOP a b c 0", "BRPOP c b 0", "BLPOP a 0") as clients:
        do(server, "RPUSH c 1")
        expect(clients[0], "c", "1")
        do(server, "RPUSH b 2")
        expect(clients[1], "b", "2")
        do(server, "RPUSH a 3")
        expect(clients[2], "a", "3")
        assert do(server, "RPUSH a x", "RPUSH b x", "RPUSH c x", "EXISTS a b c") == [1, 1, 1, 3]


def test_who_names_a_key_twice_is_served_once(context):
    server = empty_server()
    with waiting(server, "BLPOP a a b a 0", "BLPOP a 0") as clients:
        do(server, "RPUSH a 1 2 3")
        expect(clients[0], "a", "1")
        expect(clients[1], "a", "2")
        assert do(server, "LRANGE a 0 -1") == [[b"3"]]


def test_the_key_pushed_to_first_in_a_transaction(context):
    """The order of the arguments counts for what is there already, the order of the pushes for what comes."""
    server = empty_server()
    with waiting(server, "BLPOP a b 0") as (client,):
        do(server, "MULTI", "RPUSH b 1", "RPUSH a 2", "EXEC")
        expect(client, "b", "1")
        assert do(server, "EXISTS a b") == [1]


def test_blmpop_takes_what_is_there(context):
    server = empty_server()
    with waiting(server, "BLMPOP 0 2 a b LEFT COUNT 3", "BLMPOP 0 1 b RIGHT") as clients:
        do(server, "RPUSH b 1 2 3 4 5")
        expect_value(clients[0], [b"b", [b"1", b"2", b"3"]])
        expect_value(clients[1], [b"b", [b"5"]])
        assert do(server, "LRANGE b 0 -1") == [[b"4"]]


def test_sorted_sets(context):
    server = empty_server()
    commands = ["BZPOPMIN z 0", "BZPOPMAX y z 0", "BZMPOP 0 1 z MIN COUNT 2", "BZPOPMIN z 0"]
    with waiting(server, *commands) as clients:
        assert do(server, "ZADD z 1 a 2 b 3 c 4 d") == [4]
        expect(clients[0], "z", "a", "1")
        expect(clients[1], "z", "d", "4")
        expect_value(clients[2], [b"z", [[b"b", b"2"], [b"c", b"3"]]])
        expect_still_waiting(server, clients[3:])


def test_many_clients(context):
    server = empty_server()
    with waiting(server, *["BLPOP l own:%d 0" % number for number in range(MANY)]) as clients:
        for number in range(0, MANY, 2):
            assert do(server, "RPUSH own:%d x" % number) == [1]
            expect(clients[number], "own:%d" % number, "x")
        wait_until_blocked(server, MANY // 2)
        do(server, "RPUSH l " + " ".join(str(number) for number in range(MANY)))
        for place, client in enumerate(clients[1::2]):
            expect(client, "l", str(place))
        wait_until_blocked(server, 0)
        assert do(server, "LLEN l") == [MANY // 2]


def test_every_element_goes_to_one(context):
    """Producers and consumers in parallel: nothing is lost, nothing handed out twice."""
    server, taken = empty_server(), []
    producers, consumers, each = 4, 8, 200

    def produce(name):
        with server.connect() as client:
            for number in range(each):
                client.call("RPUSH" if number % 3 else "LPUSH", "queue:%d" % (number % 2), "%s:%d" % (name, number))

    def consume():
        with server.connect() as client:
            for _ in range(producers * each // consumers):
                taken.append(client.call("BLPOP", "queue:0", "queue:1", FOREVER).value[1].value)

    in_parallel(*[consume] * consumers, *[lambda name=name: produce(name) for name in "abcd"[:producers]])
    assert sorted(taken) == sorted(b"%c:%d" % (name, number) for name in b"abcd" for number in range(each))
    assert do(server, "DBSIZE") == [0]


# -- moving ---------------------------------------------------------------------------------------------------------


def test_a_chain_of_moves(context):
    server = empty_server()
    with waiting(server, "BLMOVE a b LEFT RIGHT 0", "BLMOVE b c LEFT RIGHT 0", "BLPOP c 0") as clients:
        do(server, "RPUSH a x")
        expect_value(clients[0], b"x")
        expect_value(clients[1], b"x")
        expect(clients[2], "c", "x")
        assert do(server, "EXISTS a b c") == [0]


def test_a_circle_of_moves(context):
    server = empty_server()
    with waiting(server, "BLMOVE a b LEFT RIGHT 0", "BRPOPLPUSH b a 0") as clients:
        do(server, "RPUSH a x")
        expect_value(clients[0], b"x")
        expect_value(clients[1], b"x")
        assert do(server, "LRANGE a 0 -1", "EXISTS b") == [[b"x"], 0]


def test_a_move_within_a_list(context):
    server = empty_server()
    with waiting(server, "BLMOVE l l LEFT RIGHT 0", "BLMOVE l l LEFT RIGHT 0", "BLPOP l 0") as clients:
        do(server, "RPUSH l 1 2 3")
        expect_value(clients[0], b"1")
        expect_value(clients[1], b"2")
        expect(clients[2], "l", "3")
        assert do(server, "LRANGE l 0 -1") == [[b"1", b"2"]]


def test_a_move_to_another_type_takes_nothing(context):
    server = empty_server()
    with waiting(server, "BLMOVE a s LEFT LEFT 0", "BLPOP a 0") as clients:
        do(server, "SET s text", "RPUSH a x y")
        assert clients[0].read().value.startswith(b"WRONGTYPE ")
        expect(clients[1], "a", "x")
        assert do(server, "LRANGE a 0 -1", "GET s") == [[b"y"], b"text"]


# -- who is not served ----------------------------------------------------------------------------------------------


def test_who_is_gone_takes_nothing(context):
    """Closed, reset, or closed for sending only."""
    server = empty_server()
    with waiting(server, *["BLPOP l 0"] * 4) as clients:
        clients[0].close()
        clients[1].socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, b"\1\0\0\0\0\0\0\0")
        clients[1].close()
        clients[2].socket.shutdown(socket.SHUT_WR)
        wait_until_blocked(server, 1)
        assert do(server, "RPUSH l a b", "LRANGE l 0 -1") == [2, [b"b"]]
        expect(clients[3], "l", "a")


def test_who_is_killed_takes_nothing(context):
    server = empty_server()
    with server.connect() as victim, server.connect() as other:
        number = victim.call("CLIENT", "ID").value
        victim.send("BLPOP", "l", FOREVER)
        wait_until_blocked(server, 1)
        other.send("BLPOP", "l", FOREVER)
        wait_until_blocked(server, 2)
        assert do(server, "CLIENT KILL ID %d" % number) == [1]
        assert victim.is_closed()
        do(server, "RPUSH l a b")
        expect(other, "l", "a")
        assert do(server, "LRANGE l 0 -1") == [[b"b"]]


def test_whose_time_is_up_takes_nothing(context):
    server = empty_server()
    for protocol, null in ((2, b"*-1\r\n"), (3, b"_\r\n")):
        with waiting(server, "BLPOP l 0", protocol=protocol) as (patient,):
            with server.connect(protocol) as hasty:
                for command in ("BLPOP l 0.01", "BRPOP k l 0.01", "BLMOVE l k LEFT LEFT 0.01"):
                    assert hasty.call(*command.split()).raw == null, command
                do(server, "RPUSH l a b")
                expect(patient, "l", "a")
                assert hasty.call("LPOP", "l").value == b"b"


def test_a_distant_deadline_costs_nothing(context):
    """A third of a million years: nobody may look all the time whether they are over."""
    context.require_capstan()
    server = empty_server()
    with server.connect() as patient, server.connect() as client:
        patient.send("BLPOP", "nothing", "10000000000000")
        wait_until_blocked(server, 1)
        before = int(info(client)["eventloop_turns"])
        client.call("BLPOP", "nothing either", "0.5")
        assert int(info(client)["eventloop_turns"]) - before < 500


def test_client_unblock(context):
    server = empty_server()
    for protocol, null in ((2, b"*-1\r\n"), (3, b"_\r\n")):
        error = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"
        with server.connect(protocol) as client:
            number = client.call("CLIENT", "ID").value
            for command in ("BLPOP a b 0", "BLMOVE a b LEFT LEFT 0"):
                for reason, answer in (("", null), ("TIMEOUT", null), ("error", error)):
                    client.send(*command.split())
                    wait_until_blocked(server, 1)
                    unblock = "CLIENT UNBLOCK %d %s" % (number, reason)
                    assert do(server, unblock, unblock, "RPUSH a x", "DEL a") == [1, 0, 1, 1]
                    assert client.read().raw == answer, (command, reason)
            assert client.call("PING").value == b"PONG"


# -- how an element comes -------------------------------------------------------------------------------------------


def test_a_transaction_counts_as_a_whole(context):
    server = empty_server()
    with waiting(server, "BLPOP l 0") as clients:
        do(server, "MULTI", "RPUSH l a", "DEL l", "EXEC")
        do(server, "MULTI", "RPUSH l a", "LPOP l", "EXEC")
        do(server, "MULTI", "RPUSH l a", "SET l text", "EXEC")
        do(server, "MULTI", "RPUSH k a", "RENAME k other", "EXEC")
        expect_still_waiting(server, clients)
    server = empty_server()
    with waiting(server, "BLPOP l 0", "BLPOP l 0") as clients:
        replies = do(server, "MULTI", "RPUSH l a b", "LPUSH l c", "LPOP l", "LPUSH l d", "LLEN l", "EXEC")
        assert replies[-1] == [2, 3, b"c", 3, 3]
        expect(clients[0], "l", "d")
        expect(clients[1], "l", "a")


WAYS = [
    ["RPUSH k a", "RENAME k l"],
    ["RPUSH k a", "RENAMENX k l"],
    ["RPUSH k a", "COPY k l"],
    ["SET l text", "RPUSH k a", "COPY k l REPLACE"],
    ["SADD k a", "SORT k ALPHA STORE l"],
    ["RPUSH k a", "LMOVE k l LEFT LEFT"],
    ["RPUSH k a", "RPOPLPUSH k l"],
    ["SELECT 1", "RPUSH l a", "MOVE l 0"],
]


def test_every_way_into_an_awaited_key(context):
    server = empty_server()
    for way in WAYS:
        with waiting(server, "BLPOP l 0") as (client,):
            do(server, *way)
            expect(client, "l", "a")
            assert do(server, "EXISTS l") == [0], way
        server = empty_server()


def test_what_does_not_serve(context):
    """Other types, other databases, commands that find no list."""
    server = empty_server()
    with waiting(server, "BLPOP l 0", "BLMOVE l m LEFT LEFT 0") as clients:
        do(server, "SET l text", "DEL l", "SADD l a", "APPEND m x", "DEL l m", "LPUSHX l a", "LINSERT l BEFORE a b")
        do(server, "SELECT 1", "RPUSH l a", "RPUSH m a")
        do(server, "SADD k a", "RENAME k l", "FLUSHALL")
        expect_still_waiting(server, clients)


def test_lists_and_sorted_sets_of_one_name(context):
    server = empty_server()
    with waiting(server, "BZPOPMIN k 0", "BLPOP k 0", "BZPOPMIN k 0") as clients:
        do(server, "RPUSH k a")
        expect(clients[1], "k", "a")
        do(server, "ZADD k 1 b 2 c")
        expect(clients[0], "k", "b", "1")
        expect(clients[2], "k", "c", "2")


# -- the connection that waits --------------------------------------------------------------------------------------


def test_what_is_sent_behind_a_blocking_command(context):
    server = empty_server()
    with server.connect() as client:
        lines = ["SET k 1", "BLPOP l 0", "INCR k", "BLPOP l 0", "INCR k", "LRANGE l 0 -1"]
        client.send_raw(b"".join(encode(*line.split()) for line in lines))
        wait_until_blocked(server, 1)
        expect_value(client, b"OK")
        assert do(server, "GET k", "RPUSH l a") == [b"1", 1]
        expect(client, "l", "a")
        expect_value(client, 2)
        wait_until_blocked(server, 1)
        assert do(server, "GET k", "RPUSH l b c") == [b"2", 2]
        expect(client, "l", "b")
        expect_value(client, 3)
        expect(client, "c")


def test_messages_reach_a_client_that_waits(context):
    server = empty_server()
    with server.connect(3) as client:
        client.call("SUBSCRIBE", "news")
        client.send("BLPOP", "l", FOREVER)
        wait_until_blocked(server, 1)
        assert do(server, "PUBLISH news hello") == [1]
        expect(client, "message", "news", "hello")
        do(server, "RPUSH l a")
        expect(client, "l", "a")


def test_client_list_shows_who_waits(context):
    server = empty_server()
    with waiting(server, "BLPOP l 0"):
        (line,) = [line for line in do(server, "CLIENT LIST")[0].decode().split("\n") if "cmd=blpop" in line]
        assert " flags=b " in line, line


def test_client_pause(context):
    """A push that is held back serves nobody before its time."""
    server = empty_server()
    with waiting(server, "BLPOP l 0") as clients, server.connect() as pusher:
        do(server, "CLIENT PAUSE 100000 WRITE")
        pusher.send("RPUSH", "l", "a")
        with contextlib.suppress(TimeoutError):
            raise AssertionError("answered during the pause: %s" % pusher.read(timeout=0.05))
        assert do(server, "LLEN l", "CLIENT UNPAUSE") == [0, b"OK"]
        expect(clients[0], "l", "a")
        expect_value(pusher, 1)


def test_what_was_handed_out_is_gone_after_a_crash(context):
    empty_server()
    server = context.server(durable(context.program, "always"))
    with waiting(server, "BLPOP l 0", "BLMOVE l m LEFT LEFT 0") as clients:
        do(server, "RPUSH l a b c")
        expect(clients[0], "l", "a")
        expect_value(clients[1], b"b")
        server.crash()
        assert do(server, "LRANGE l 0 -1", "LRANGE m 0 -1") == [[b"c"], [b"b"]]
