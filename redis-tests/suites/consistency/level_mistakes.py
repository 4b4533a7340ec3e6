"""The code that a new user writes first either works, or gets a message that names the mistake."""

import shlex
import time

from testbed.clients.command_text import run, send
from testbed.clients.levels import set_level
from testbed.cluster import CALM, error_word, local
from testbed.marks import quick
from testbed.migration.export_tools import run_export
from testbed.migration.import_tools import SOURCE, address, following
from testbed.monitoring.admin_status import ANY_DISK
from testbed.monitoring.surveys import survey
from testbed.project.admin_tool import admin, report, until_ok

STALL_TIMEOUT = 0

shared = {}


def setup(context):
    shared.update(cluster=context.cluster(3, {**CALM, **ANY_DISK, "shards": 4, "io-threads": 2}),
                  server=context.server(ANY_DISK))


@quick
def test_a_local_read_shows_the_answered_strong_write(context):
    writes = ("SET {0} {1}", "MULTI; SET {0} {1}; EXEC", "MSET a 1 b 1 {0} {1}", "SET a 1; SET b 1; SET {0} {1}",
              "EVAL \"redis.call('set', KEYS[1], ARGV[1])\" 1 {0} {1}")
    for node in shared["cluster"].nodes:
        for order in ("CONNECTION", "KEY"):
            with node.connect() as client:
                run(client, "CONSISTENCY ORDER " + order)
                for number, write in enumerate(writes * 8):
                    key = f"{node}:{order}:{number}"
                    run(client, write.format(key, number))
                    assert client.call(*local("GET", key)).value == b"%d" % number, (key, write)


def test_another_connection_normally_sees_it_too(context):
    cluster = shared["cluster"]
    follower = cluster.others(cluster.leader_of("count"))[0]
    with follower.connect() as writer, follower.connect() as reader:
        stale = sum(run(writer, "INCR count") != int(reader.call(*local("GET", "count")).value or 0)
                    for _ in range(100))
    context.note(f"{stale} of 100 LOCAL reads on another connection were stale")
    assert stale < 50, stale


def is_ambiguous(reply):
    return error_word(reply) == "ERR" and b"put the level first" in reply.value


def test_an_ambiguous_trailing_level_is_refused(context):
    lines = ("HSET {0} f v", "SADD {0} a", "RPUSH {0} a", "MSET {0} 1", "MGET {0}", "DEL {0}", "PFADD {0}", "WATCH {0}",
             "XADD {0} * f v", "ZADD {0} 1 a", "JSON.GET {0}", "EVAL return 1 {0}", "SCAN 0")
    levels = ("EVENTUAL", "LOCAL w=1", "EVENTUAL W 1 R 1 TIMEOUT 900 MAXAGE 900 SESSION")
    for node in (shared["server"], shared["cluster"]["n2"]):
        with node.connect() as client:
            for command in (f"{line} CONSISTENCY {level}" for line in lines for level in levels):
                assert is_ambiguous(client.call(*command.format("unclear").split())), command
            _, queued, aborted = send(client, "MULTI; HSET unclear f v CONSISTENCY STRONG; EXEC")
            assert is_ambiguous(queued) and error_word(aborted) == "EXECABORT", (queued, aborted)
            assert run(client, "EXISTS unclear CONSISTENCY") == 0


def test_a_trailing_level_that_is_clearly_data(context):
    tail = "a CONSISTENCY LOCAL"
    script = "redis.call('rpush', KEYS[1], 'a', 'CONSISTENCY', 'LOCAL')"
    with shared["cluster"]["n2"].connect() as client:
        for lines in (f"CONSISTENCY STRONG RPUSH clear {tail}", f'EVAL "{script}" 1 clear',
                      "RPUSH clear a; RPUSH clear CONSISTENCY LOCAL", f"CONSISTENCY LITERAL; RPUSH clear {tail}"):
            assert run(client, f"DEL clear; {lines}; LRANGE clear 0 -1") == tail.encode().split(), lines
        assert is_ambiguous(send(client, f"RESET; RPUSH clear {tail}")[1])
        assert run(client, "COMMAND GETKEYS GET clear CONSISTENCY LOCAL") == [b"clear"]


def test_the_tools_copy_data_that_ends_like_a_level(context):
    redis, first, second = context.reference_server(SOURCE), context.server(), context.server()
    redis.call("RPUSH", "list", "a", "CONSISTENCY", "LOCAL")
    redis.call("HSET", "hash", "a", 1, "CONSISTENCY", 2, "LOCAL", 3)
    with following(context, first, redis) as importer:
        redis.call("RPUSH", "list", "b", "CONSISTENCY", "STRONG")
        importer.cut_over()
    assert first.call("LRANGE", "list", 0, -1).plain() == redis.call("LRANGE", "list", 0, -1).plain()
    first.call("DEL", "list")
    first.call("CONSISTENCY", "STRONG", "HSET", "hash", "a", 1, "CONSISTENCY", "LOCAL")
    first.call("CONSISTENCY", "STRONG", "RPUSH", "list", "a", "CONSISTENCY", "LOCAL")
    exported = run_export(context, first, second)
    assert exported["ok"], exported
    compared = admin(context, first, "compare", "--with", address(second))
    assert compared.returncode == 0, compared


def test_a_level_that_is_stored_as_data(context):
    cluster, server = shared["cluster"], shared["server"]
    for node, asked in ((server, server), (cluster["n3"], cluster["n1"])):
        with node.connect() as client:
            run(client, "SET k v CONSISTENCY LOCAL; RPUSH words consistency matters; CONSISTENCY LOCAL RPUSH words a")
            assert survey(asked, "HEALTH", "ADVICE")["entries"] == [] and "as data" not in node.log()
            stored = run(client, "RPUSH q private consistency local; LRANGE q 0 -1")
            assert stored == [b"private", b"consistency", b"local"]
            (advice,) = until_ok(context, asked, "status", "--strict")["advice"]
            assert "RPUSH" in advice["message"].upper() and (node is server or advice["nodes"] == ["n3"]), advice
            assert advice["message"] in admin(context, asked, "status").stdout
            for lines in ("SADD s a consistency eventual W 1", "MULTI; SADD s a CONSISTENCY local w=1; EXEC"):
                run(client, "CONFIG RESETSTAT")
                assert report(context, asked, "status")["advice"] == []
                run(client, lines)
                assert "SADD" in str(survey(asked, "HEALTH", "ADVICE")["entries"]).upper(), lines
        assert node.log().count("as data") == 1 and "private" not in node.log()


def advice_after(node, lines):
    with node.connect() as client:
        run(client, "CONFIG RESETSTAT")
        send(client, lines)
    entries = survey(node, "HEALTH", "ADVICE")["entries"]
    return [entry["message"] for entry in entries if "consistency=strong" in entry["remedy"]]


def test_a_login_with_weak_locks_or_queues(context):
    cluster, server = shared["cluster"], shared["server"]
    node, login = cluster["n3"], "AUTH cache secret; "
    set_level(cluster.nodes, "cache", "local")
    set_level([server], "cache", "local")
    assert advice_after(server, login + "SETNX private 1") == []
    for lines in ("SET w 0 EX 9 NX", "SETNX w 0", "SET nx nx", "XREAD STREAMS x 0", "MULTI; BLPOP jobs 1; EXEC",
                  "CONSISTENCY LOCAL SETNX w 1", "CONSISTENCY LOCAL; SETNX w 1", "CONSISTENCY STRONG SETNX w 1",
                  "EVAL return 9 a b"):
        assert advice_after(node, login + lines) == [], lines
    for lines, word in (("SET private 1 nx PX 9", "locks"), ("SETNX private 1; SETNX other 1", "locks"),
                        ("MULTI; SETNX private 1; EXEC", "locks"), (f"EVAL return 1 private {'a1' * 16} 9", "locks"),
                        ("BZPOPMIN private 1", "refused"), ("XREAD BLOCK 1 STREAMS private 0", "refused")):
        logged = node.log().count('login "cache"')
        (message,) = advice_after(node, login + lines)
        assert 'login "cache"' in message and word in message, lines
        assert node.log().count('login "cache"') == logged + 1 and "private" not in node.log()
    (advice,) = until_ok(context, cluster["n1"], "status", "--strict")["advice"]
    assert (advice["nodes"], advice["message"]) == (["n3"], message)


def test_patterns_with_weak_locks(context):
    node = shared["cluster"]["n3"]
    names = [f"\x1b{number}:{'x' * 100}" for number in range(30)]
    rules = "local ; lock:* strong" + "".join(f" ; {name}* eventual" for name in names)
    assert not node.call("CONFIG", "SET", "consistency", rules).is_error
    try:
        assert advice_after(node, "SETNX lock:x 1") == []
        messages = advice_after(node, ";".join(f"SETNX {name} 1" for name in names))
        assert len(messages) == 16 and all('pattern "\\x1b' in text and "x" * 64 not in text for text in messages)
        assert "\x1b" not in node.log()
    finally:
        node.call("CONFIG", "SET", "consistency", "strong")


def test_options_as_in_the_configuration(context):
    for node in shared["cluster"].nodes:
        with node.connect() as client:
            assert run(client, "CONSISTENCY EVENTUAL w=2 SET a w=1; GET a CONSISTENCY LOCAL R=all SESSION") == b"w=1"
            spaced = run(client, "CONSISTENCY EVENTUAL W 1 TIMEOUT 900; CONSISTENCY GET")
            assert run(client, "CONSISTENCY RESET; CONSISTENCY EVENTUAL w=1 timeout=900; CONSISTENCY GET") == spaced
    for line in ("CONSISTENCY EVENTUAL w=2 SET a 1", "SET a 1 EX 100 CONSISTENCY EVENTUAL w=2"):
        assert error_word(shared["server"].call(*line.split())) == "NOREPLICAS", line


def test_help(context):
    text = b" ".join(shared["server"].call("consistency", "help").plain()).decode()
    assert all(word in text for word in "STRONG EVENTUAL LOCAL GET RESET ORDER TOKEN TIMEOUT SESSION".split()), text


def test_errors_name_the_wrong_word(context):
    node = shared["cluster"]["n1"]
    for line, word in (("GET typo CONSISTENCY LOCL", "LOCL"), ("SET typo 1 CONSISTENCY LOCL", "LOCL"),
                       ("CONSISTENCY LOCL SET typo 1", "LOCL"), ("GET typo CONSISTENCY LOCAL X 1", "X"),
                       ("CONFIG SET consistency 'cache:* locl'", "locl"),
                       ("CAPSTAN CONFIG SET consistency 'cache:* locl'", "locl")):
        reply = node.call(*shlex.split(line))
        assert error_word(reply) == "ERR" and f"'{word}'" in reply.value.decode(), (line, reply)
    assert node.call("EXISTS", "typo").value == 0
    assert b"wrong number of arguments" in node.call("GET", "a", "b", "c").value


def test_a_cut_off_replica_answers_local_reads(context):
    """This test comes last, because it may move leaders."""
    cluster = shared["cluster"]
    follower = cluster.others(cluster.leader_of("cut"))[0]
    with follower.connect() as client:
        run(client, "SET cut v")
        cluster.isolate(follower)
        assert client.call(*"CONSISTENCY STRONG TIMEOUT 50 SET cut lost".split()).is_error
        start = time.monotonic()
        assert {client.call(*local("GET", "cut")).value for _ in range(20)} <= {b"v", None}
        assert time.monotonic() - start < 5, "each read has waited"
    cluster.heal()
