"""The BF commands on one node: replies, errors, limits, and their use in transactions and scripts."""

from testbed.clients.checked_calls import ask, refusal
from testbed.datatypes.bloom_filters import has_all, start
from testbed.harness import wait_for
from testbed.marks import quick

IO_THREADS = 2

INFO_NAMES = ["Capacity", "Size", "Number of filters", "Number of items inserted", "Expansion rate"]
REFUSALS = {
    "BF.RESERVE k x 10": "bad error rate",
    "BF.RESERVE k nan 10": "bad error rate",
    "BF.RESERVE k 0 10": "error rate must be",
    "BF.RESERVE k 1 10": "error rate must be",
    "BF.RESERVE k 1e-25 10": "error rate must be",
    "BF.RESERVE k 0.1 1.5": "bad capacity",
    "BF.RESERVE k 0.1 0": "capacity must be",
    "BF.RESERVE k 0.1 68719476737": "capacity must be",
    "BF.RESERVE k 0.1 10 EXPANSION": "bad expansion",
    "BF.RESERVE k 0.1 10 EXPANSION -1": "expansion must be",
    "BF.RESERVE k 0.1 10 EXPANSION 32769": "expansion must be",
    "BF.RESERVE k 0.1 10 EXPANSION 2 NONSCALING": "nonscaling filters cannot expand",
    "BF.RESERVE k 0.1 10 NOCREATE": "syntax error",
    "BF.INSERT k NOCREATE ITEMS a": "not found",
    "BF.INSERT k NOCREATE CAPACITY 5 ITEMS a": "not found",
    "BF.INSERT k ERROR 0.1 NOCREATE ITEMS a": "not found",
    "BF.INSERT k ERROR 2 ITEMS a": "error rate must be",
    "BF.INSERT k CAPACITY 5": "wrong number",
    "BF.INSERT k CAPACITY 5 ITEMS": "wrong number",
    "BF.INSERT k a b": "syntax error",
    "BF.ADD k a b": "wrong number",
    "BF.INFO k": "not found",
    "BF.INFO filter SIZE ITEMS": "wrong number",
    "BF.INFO filter COLOUR": "Invalid information value",
    "BF.RESERVE filter 0.1 10": "item exists",
    "BF.SCANDUMP k 0": "not found",
    "BF.SCANDUMP filter -1": "invalid iterator",
    "BF.SCANDUMP filter 4503599627370497": "invalid iterator",
    "BF.LOADCHUNK k x data": "invalid iterator",
    "BF.LOADCHUNK k 1 data": "received bad data",
}


@quick
def test_replies_in_both_protocols(context):
    server = start(context)
    fields = " ".join("+%s :%d" % pair for pair in zip(INFO_NAMES, [100, 256, 1, 3, 2]))
    full = "-ERR non scaling filter is full"
    steps = [("FLUSHALL", "+OK", "+OK"),
             ("BF.EXISTS k a", ":0", "#f"),
             ("BF.MEXISTS k a b", "*2 :0 :0", "*2 #f #f"),
             ("BF.CARD k", ":0", ":0"),
             ("BF.ADD k a", ":1", "#t"),
             ("BF.ADD k a", ":0", "#f"),
             ("BF.MADD k a b b", "*3 :0 :1 :0", "*3 #f #t #f"),
             ("BF.INSERT k nocreate items ITEMS a", "*2 :1 :0", "*2 #t #f"),
             ("BF.INSERT k CAPACITY 5 ITEMS a", "*1 :0", "*1 #f"),
             ("BF.EXISTS k b", ":1", "#t"),
             ("BF.MEXISTS k ITEMS c", "*2 :1 :0", "*2 #t #f"),
             ("BF.CARD k", ":3", ":3"),
             ("BF.INFO k", "*10 " + fields, "%5 " + fields),
             ("BF.INFO k capacity", "*1 :100", "%1 +Capacity :100"),
             ("BF.INSERT one NONSCALING EXPANSION 4 CAPACITY 1 ITEMS a", "*1 :1", "*1 #t"),
             ("BF.INSERT one NOCREATE CAPACITY 50 ERROR 0.1 ITEMS a", "*1 :0", "*1 #f"),
             ("BF.ADD one b", full, full),
             ("BF.RESERVE fixed 0.001 2 NONSCALING", "+OK", "+OK"),
             ("BF.INFO fixed EXPANSION", "*1 $-1", "%1 +Expansion rate _"),
             ("BF.MADD fixed a b c a", "*4 :1 :1 %s :0" % full, "*4 #t #t %s #f" % full),
             ("BF.ADD fixed c", full, full),
             ("BF.INSERT zero CAPACITY 1 EXPANSION 0 ITEMS a b", "*2 :1 " + full, "*2 #t " + full)]
    for protocol in (2, 3):
        with server.connect(protocol) as client:
            for command, *replies in steps:
                assert client.call(*command.split()).raw.decode().split() == replies[protocol - 2].split(), command


def test_refusals_change_nothing(context):
    server = start(context)
    assert ask(server, "BF.ADD", "filter", "a") == 1 and ask(server, "SET", "text", "a") == b"OK"
    for protocol in (2, 3):
        with server.connect(protocol) as client:
            for command, error in REFUSALS.items():
                assert refusal(client, *command.split()).startswith("ERR " + error), command
            for command in ["RESERVE 0.1 1", "ADD a", "MADD a", "INSERT ITEMS a", "EXISTS a", "MEXISTS a", "CARD",
                            "INFO", "SCANDUMP 0", "LOADCHUNK 1 a"]:
                name, *arguments = command.split()
                assert refusal(client, "BF." + name, "text", *arguments).startswith("WRONGTYPE"), command
    assert ask(server, "DBSIZE") == 2 and ask(server, "BF.CARD", "filter") == 1


def test_a_filter_grows_when_it_is_full(context):
    with start(context).connect() as client:
        ask(client, "BF.RESERVE", "k", 1e-9, 4, "EXPANSION", 3)
        for count in range(1, 53):
            assert [ask(client, "BF.ADD", "k", count) for _ in range(2)] == [1, 0]
            capacity, _, *rest = ask(client, "BF.INFO", "k")[1::2]
            layers = 1 + (count > 4) + (count > 16)
            assert (capacity, rest) == ([4, 16, 52][layers - 1], [layers, count, 3])


def test_limits(context):
    with start(context).connect() as client:
        items = [b"", b"\0\xff", b"x" * 1_000_000]
        ask(client, "BF.RESERVE", "huge", 1e-24, 2**36, "EXPANSION", 32768)
        assert ask(client, "BF.MADD", "huge", *items) == [1, 1, 1] and has_all(client, "huge", items)
        assert ask(client, "BF.INFO", "huge", "SIZE")[0] > 2**39 and len(ask(client, "DUMP", "huge")) < 4096
        added = ask(client, "BF.INSERT", "deep", "CAPACITY", 1, "ERROR", 1e-24, "EXPANSION", 1, "ITEMS", *range(1024))
        assert added == [1] * 1024 and has_all(client, "deep", range(1024))
        assert "too many layers" in refusal(client, "BF.ADD", "deep", "more")


def test_transactions_and_scripts(context):
    with start(context).connect() as client:
        commands = [("BF.ADD", "k", "old"), ("DEL", "k"), ("BF.RESERVE", "k", 0.001, 2),
                    *[("BF.ADD", "k", item) for item in "abca"], ("BF.MEXISTS", "k", "old", "a", "c"), ("BF.CARD", "k")]
        assert client.pipeline([["MULTI"], *commands, ["EXEC"]])[-1].plain() == [1, 1, b"OK", 1, 1, 1, 0, [0, 1, 1], 3]
        script = "local new = 0 for i = 0, 499 do new = new + redis.call('BF.ADD', KEYS[1], i) end return new"
        assert ask(client, "EVAL", script, 1, "k") + 3 == ask(client, "BF.CARD", "k") > 495
        assert has_all(client, "k", [*range(500), *"abc"])


def test_ttls_and_restarts(context):
    server = start(context)
    ask(server, "BF.RESERVE", "k", 0.001, 10)
    ask(server, "EXPIRE", "k", 1000)
    for count, stop in [(3000, server.crash), (6000, server.restart)]:
        ask(server, "BF.MADD", "k", *range(count))
        before = ask(server, "BF.INFO", "k")
        stop()
        assert has_all(server, "k", range(count)) and ask(server, "BF.INFO", "k") == before
        assert ask(server, "TTL", "k") > 0
    ask(server, "PEXPIRE", "k", 1)
    wait_for(lambda: ask(server, "BF.EXISTS", "k", 1) == 0, "the filter expires")
    assert [ask(server, "BF.ADD", "k", 1), ask(server, "BF.CARD", "k"), ask(server, "TTL", "k")] == [1, 1, -1]


def test_only_changes_are_notified(context):
    server = start(context, {"notify-keyspace-events": "Kd"})
    with server.connect() as listener:
        ask(listener, "SUBSCRIBE", "__keyspace@0__:k")
        for command in ["BF.RESERVE k 0.1 10", "BF.ADD k a", "BF.ADD k a", "BF.MADD k b c"]:
            ask(server, *command.split())
        ask(server, "BF.LOADCHUNK", "k", *ask(server, "BF.SCANDUMP", "k", 0))
        assert [listener.read().plain()[2] for _ in range(4)] == [b"bf.reserve", b"bf.add", b"bf.add", b"bf.loadchunk"]


def test_the_work_of_one_command_is_limited(context):
    server = context.server()
    insert = ("BF.INSERT", "k", "CAPACITY", 1, "EXPANSION", 1, "ITEMS")
    assert b"items times layers" in server.call(*insert, *range(50_000)).value
    assert server.call("EXISTS", "k").value == 0
    added = sum(server.call(*insert, *range(500)).plain())
    for name in ("BF.MADD", "BF.MEXISTS"):
        assert b"items times layers" in server.call(name, "k", *range(50_000)).value
    assert server.call("BF.CARD", "k").value == added > 400
