"""restore --match brings some keys back into a cluster that keeps serving."""

import os
import select
import signal
import socket

from testbed.backup.backup_commands import archive, back_up, restore
from testbed.backup.backup_tools import (PATIENCE_S, Tool, address, assert_same, attempt, dump, moment, run_all,
                                         wait_archived, write_randomly)
from testbed.cluster import CALM
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.programs import scratch_folder

IO_THREADS = 2


def setup(context):
    context.require_capstan()


def new_place(context):
    return str(context.enter(scratch_folder()))


def outcome(fields):
    return fields["ok"], fields["restored"], fields["kept"]


@quick
def test_only_missing_keys_return_unless_they_are_to_be_replaced(context):
    server, place, temporary = context.server({"shards": 2}), new_place(context), context.enter(scratch_folder())
    run_all(server, [("MSET", "order:1", "old", "order:2", "old", "other", "old"),
                     ("SET", "cart:1", "old", "EX", 9000)])
    back_up(context, server, place)
    expiry = server.call("PEXPIRETIME", "cart:1").value
    run_all(server, [("DEL", "order:1", "cart:1", "other"), ("MSET", "order:2", "new", "order:3", "new")])
    command = ("restore", "--from", place, "--to", address(server), "--match", "order:*", "--match", "cart:[0-9]")
    keys = ("order:1", "order:2", "order:3", "cart:1", "other")
    assert outcome(attempt(context, *command, TMPDIR=str(temporary))) == (True, 2, 1)
    assert server.call("MGET", *keys).plain() == [b"old", b"new", b"new", b"old", None]
    assert server.call("PEXPIRETIME", "cart:1").value == expiry and not list(temporary.iterdir())
    assert outcome(attempt(context, *command, "--replace")) == (True, 3, 0)
    assert server.call("MGET", *keys).plain() == [b"old", b"old", b"new", b"old", None]
    assert outcome(restore(context, place, server, "--match", "ordre:*", "--replace")) == (False, 0, 0)
    assert server.call("DBSIZE").value == 4


def test_every_type_and_database(context):
    source, target, place = context.server({"shards": 3}), context.server({"shards": 2}), new_place(context)
    write_randomly(source, context.random, 600)
    run_all(source, [("SET", b"\0\xff", context.random.randbytes(3 << 20)), ("RPUSH", "long", *range(20_000)),
                     ("SWAPDB", 0, 5)])
    run_all(source, [("JSON.SET", "document", "$", "[1]"), ("BF.ADD", "filter", 1)], database=2)
    back_up(context, source, place)
    assert restore(context, place, target, "--match", "*")["ok"]
    assert_same(dump(target), dump(source))
    assert run_all(target, [("JSON.GET", "document"), ("BF.EXISTS", "filter", 1)], database=2) == [b"[1]", 1]


def test_until_a_time(context):
    server, place = context.server(), new_place(context)
    server.call("SET", "order:1", "open")
    with archive(context, server, place) as archiver:
        wait_archived(context, archiver, place)
        run_all(server, [("SET", "order:1", "paid"), ("SET", "order:2", "open"), ("SET", "other", "old")])
        before_the_mistake = moment()
        run_all(server, [("FLUSHALL",), ("SET", "other", "new")])
        wait_archived(context, archiver, place)
    assert outcome(restore(context, place, server, "--match", "order:*", "--until", before_the_mistake)) == (True, 2, 0)
    assert server.call("MGET", "order:1", "order:2", "other").plain() == [b"paid", b"open", b"new"]


def test_refused_keys_are_named_and_the_others_return(context):
    source, target, place = context.server(), context.server({"proto-max-bulk-len": "1mb"}), new_place(context)
    run_all(source, [("SET", "a:large", context.random.randbytes(2 << 20)), ("MSET", "a:small", 1, "b", 1)])
    back_up(context, source, place)
    target.call("ACL", "SETUSER", "narrow", "on", ">secret", "~a:*", "+@all")
    fields = restore(context, place, target, "--match", "*", "--user", "narrow", "-a", "secret")
    assert outcome(fields) == (False, 1, 0) and target.call("KEYS", "*").plain() == [b"a:small"]
    assert sorted(key for row in fields["failed"] for key in row["first-keys"]) == ["a:large", "b"]


def test_a_target_that_could_evict_other_keys_needs_consent(context):
    source, place = context.server(), new_place(context)
    source.call("SET", "old", 1)
    back_up(context, source, place)
    for policy in "allkeys-lru", "volatile-lru":
        target = context.server({"maxmemory": "1mb", "maxmemory-policy": policy})
        assert "--allow-eviction" in restore(context, place, target, "--match", "old")["error"]
        assert target.call("DBSIZE").value == 0
        assert outcome(restore(context, place, target, "--match", "old", "--allow-eviction")) == (True, 1, 0)
        target.call("CONFIG", "SET", "maxmemory-patterns", "cache:*")
        assert outcome(restore(context, place, target, "--match", "old")) == (True, 0, 1)


def relay(listener, server, tool, before_first_reply):
    """Passes the tool's connections on until it ends. Closes the one that would get the first reply to a RESTORE."""
    others, restoring = {}, None
    while tool.process.poll() is None:
        for ready in select.select([listener, *others], [], [], 0.05)[0]:
            if ready is listener:
                near, far = listener.accept()[0], socket.create_connection((server.host, server.port))
                others.update({near: far, far: near})
            elif ready in others:
                if ready is restoring:
                    before_first_reply()
                if ready is not restoring and (data := ready.recv(1 << 16)):
                    others[ready].sendall(data)
                    restoring = restoring or (others[ready] if b"RESTORE" in data else None)
                else:
                    for end in others[ready], ready:
                        del others[end]
                        end.close()
    for each in others:
        each.close()
    assert restoring


def test_a_lost_reply_undoes_no_write_of_a_client(context):
    server, place = context.server(), new_place(context)
    server.call("MSET", "changed", "old", "deleted", "old")
    back_up(context, server, place)

    def write():
        wait_for(lambda: server.call("DBSIZE").value == 2, "both keys are restored")
        run_all(server, [("SET", "changed", "new"), ("DEL", "deleted")])

    for options in [], ["--replace"]:
        server.call("FLUSHALL")
        with socket.create_server(("127.0.0.1", 0)) as listener:
            target = f"127.0.0.1:{listener.getsockname()[1]}"
            with Tool(context, "restore", "--from", place, "--to", target, "--match", "*", *options) as tool:
                relay(listener, server, tool, write)
                fields = tool.report()
        assert server.call("MGET", "changed", "deleted").plain() == [b"new", None]
        assert outcome(fields) == (True, 2, 0)


def test_no_command_is_repeated_after_its_token_has_expired(context):
    server, place = context.server({"once-ttl": 1000}), new_place(context)
    server.call("MSET", "changed", "old", "deleted", "old")
    back_up(context, server, place)
    server.call("FLUSHALL")

    def write():
        wait_for(lambda: server.call("DBSIZE").value == 2, "both keys are restored")
        run_all(server, [("SET", "changed", "new"), ("DEL", "deleted")])
        wait_for(lambda: info(server, "stats")["request_ids"] == "0", "the tokens expire")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        target = f"127.0.0.1:{listener.getsockname()[1]}"
        with Tool(context, "restore", "--from", place, "--to", target, "--match", "*", "--replace") as tool:
            relay(listener, server, tool, write)
            assert not tool.report()["ok"]
    assert server.call("MGET", "changed", "deleted").plain() == [b"new", None]


def test_a_lost_terminal_leaves_no_copy_of_the_keys(context):
    server, place, temporary = context.server(), new_place(context), context.enter(scratch_folder())
    server.call("SET", "key", 1)
    back_up(context, server, place)
    command = ("restore", "--from", place, "--to", address(server), "--match", "*", "--replace")
    for wrap, ends in (("env", "--default-signal=HUP"), True), (("nohup",), False):
        server.call("CLIENT", "PAUSE", 600_000, "WRITE")
        with Tool(context, *command, timeout_s=1, wrap=wrap, TMPDIR=str(temporary), PATH=os.defpath) as tool:
            tool.wait_for(lambda: list(temporary.iterdir()), "the private server has its folder")
            tool.process.send_signal(signal.SIGHUP)
            if not ends:
                server.call("CLIENT", "UNPAUSE")
            assert tool.report()["ok"] != ends
        assert not list(temporary.iterdir())


def test_through_a_failover(context):
    source, place, count = context.server(), new_place(context), 100_000
    run_all(source, [("SET", number, number) for number in range(count)], database=3)
    back_up(context, source, place)
    cluster = context.cluster(3, {**CALM, "consistency": "local ; * strong required"}, network="loopback")
    leader = cluster.settle()
    survivor = cluster.others(leader)[0]

    def restored():
        with survivor.connect(timeout=PATIENCE_S) as client:
            return client.pipeline([("SELECT", 3), ("DBSIZE",)])[1].value

    with Tool(context, "restore", "--from", place, "--to", address(leader), "--match", "*", "--replace") as tool:
        wait_for(restored, "the first keys arrive", PATIENCE_S)
        leader.kill()
        assert outcome(tool.report()) == (True, count, 0)
    wait_for(lambda: restored() == count, "all keys are there", PATIENCE_S)
