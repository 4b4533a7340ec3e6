"""A command shows once in the statistics of its client's node, wherever it ran."""

from testbed.clients.listeners import calm_cluster
from testbed.cluster import DEADLINE_S
from testbed.harness import info, wait_for
from testbed.marks import quick

IO_THREADS = 2

DELAY_MS = 20
SHARDED = {"shards": "4", "io-threads": "2", "slowlog-max-len": "1000"}
KEYS = ["{a}", "{b}", "{c}", "{d}"]
COMMANDS = [
    *[("SET", key, 1) for key in KEYS],
    ("MGET", *KEYS),
    ("DBSIZE",),
    *[("LPUSH", key, "wrong type") for key in KEYS],
    *[("EVAL", "return 1", 1, key) for key in KEYS],
    *[("BLPOP", key + "none", 0.01) for key in KEYS],
    *[each for key in KEYS for each in (("MULTI",), ("INCR", key), ("SADD", key, "wrong type"), ("EXEC",))],
    *[each for key in KEYS for each in (("MULTI",), ("STRLEN", key), ("ECHO", "e"), ("EXEC",))],
]
CALLS = dict(set=4, mget=1, dbsize=1, lpush=4, eval=4, blpop=4, multi=8, exec=8, incr=4, sadd=4, strlen=4, echo=4)


def command_stats(client):
    rows = {name.removeprefix("cmdstat_"): row for name, row in info(client, "commandstats").items()}
    return {name: {k: float(v) for k, v in (pair.split("=") for pair in row.split(","))} for name, row in rows.items()}


def expect_each_command_once(node):
    with node.connect() as client, node.connect() as monitor:
        client.call("CLIENT", "SETNAME", "tester")
        address = client.call("CLIENT", "INFO").value.split(b" addr=")[1].split()[0]
        for line in ("CONFIG SET slowlog-log-slower-than 0", "CONFIG RESETSTAT", "SLOWLOG RESET"):
            client.call(*line.split())
        client.pipeline(COMMANDS)
        stats = command_stats(client)
        assert {name: stats[name]["calls"] for name in CALLS} == CALLS
        failed = {name: stats[name]["failed_calls"] for name in CALLS}
        assert failed == {**dict.fromkeys(CALLS, 0), "lpush": 4, "sadd": 4}
        assert info(client, "errorstats") == {"errorstat_WRONGTYPE": "count=8"}
        entries = client.call("SLOWLOG", "GET", -1).plain()
        for name in CALLS.keys() - {"exec"}:
            clients = [entry[4:] for entry in entries if entry[3][0].decode().lower() == name]
            assert clients == [[address, b"tester"]] * CALLS[name], name

        monitor.call("MONITOR")
        monitor.send("INFO", "stats")  # asks every worker, and so follows the news of the monitor
        while monitor.read().kind != "$":
            pass
        client.pipeline([("ECHO", "begin"), *COMMANDS, ("ECHO", "end")])
        while b'"begin"' not in monitor.read().raw:
            pass
        for command in COMMANDS:
            assert b'%s] "%s"' % (address, command[0].lower().encode()) in monitor.read().value.lower(), command
        assert b'"end"' in monitor.read().value


@quick
def test_several_workers_and_shards(context):
    context.require_capstan()
    expect_each_command_once(context.server(SHARDED))


def test_every_node_of_a_sharded_cluster(context):
    cluster = calm_cluster(context, SHARDED)
    for node in cluster.nodes:
        expect_each_command_once(node)


def test_a_follower_reports_the_time_that_its_client_waited(context):
    cluster = calm_cluster(context, {"latency-monitor-threshold": DELAY_MS}, network="proxies")
    leader = cluster.settle()
    follower = cluster.others(leader)[0]
    cluster.wait_until_serves()
    cluster.delay(DELAY_MS)
    round_trip_us = 2 * DELAY_MS * 1000
    with follower.connect() as client:
        client.pipeline([("CONFIG", "RESETSTAT"), ("SLOWLOG", "RESET"), ("LATENCY", "RESET")])
        client.pipeline([("SET", "a", "v" * 200), ("MULTI",), ("APPEND", "a", 1), ("EXEC",), ("EVAL", "return 1", 0)])
        stats = command_stats(client)
        assert all(stats[name]["usec"] >= round_trip_us for name in ("set", "append", "exec", "eval")), stats
        waited = {tuple(entry[3]): entry[2] for entry in client.call("SLOWLOG", "GET").plain()}
        assert waited[b"SET", b"a", b"v" * 128 + b"... (72 more bytes)"] >= round_trip_us
        assert waited[b"APPEND", b"a", b"1"] >= round_trip_us
        median = info(client, "latencystats")["latency_percentiles_usec_set"].split(",")[0]
        assert float(median.removeprefix("p50=")) >= round_trip_us / 2
        assert b"command" in [row[0] for row in client.call("LATENCY", "LATEST").plain()]

        # As in Redis, the wait for an element does not count. A client that leaves meanwhile is counted too.
        with follower.connect() as leaving:
            leaving.send("BRPOP", "none", 0)
            wait_for(lambda: info(client, "clients")["blocked_clients"] == "1", "it blocks", DEADLINE_S)
        wait_for(lambda: command_stats(client).get("brpop", {}).get("calls") == 1, "it is counted", DEADLINE_S)
