"""Each row of server/stats/figure_table.h has the effects that it declares."""

import pathlib
import re

from testbed.cluster import wait_until_right
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.paths import ROOT

IO_THREADS = 2

KEYS = ["{a}", "{b}", "{c}", "{d}"]


def figure_rows():
    table = pathlib.Path(ROOT, "server/stats/figure_table.h").read_text().partition("kFigures[] = {")[2]
    texts = re.findall(r"\{\.name.*?\},\n", table, re.S)
    rows = [dict(re.findall(r'\.(\w+) =\s+(?:Figure::|")(\w+)', text)) for text in texts]
    assert len(rows) == table.count(".name = ") > 100
    return rows


def metrics(client):
    lines = client.call("CAPSTAN", "METRICS").value.decode().splitlines()
    return dict(line.rsplit(" ", 1) for line in lines if not line.startswith("#"))


@quick
def test_every_row_shows_once_in_its_section_and_in_the_metrics(context):
    with context.cluster()["n1"].connect() as client:
        shown = metrics(client)
        names = re.findall(r"^(\w+):", client.call("INFO", "everything").value.decode(), re.M)
        for row in figure_rows():
            assert names.count(row["name"]) == 1, row
            section = row.get("section", "kStats")[1:].lower()
            assert section == "elsewhere" or row["name"] in info(client, section), row
            assert "metric" not in row or "kvstore_" + row["metric"] in shown, row


def test_a_section_alone_has_the_figures_that_it_has_among_all(context):
    """A section gathers only the parts of the report that it names. The others would read as zero."""
    def nonzero(text):
        fields = (line.partition(":") for line in text.splitlines()[1:])
        return {name: bool(re.search("[1-9]", value)) for name, _, value in fields if name}

    def differences():
        sections = client.call("INFO", "everything").value.decode().split("\r\n\r\n")
        for section in sections:
            alone = client.call("INFO", section.split()[1]).value.decode()
            yield from nonzero(section).items() ^ nonzero(alone).items()
            yield from set(re.findall(r"keys=\d+", section)) ^ set(re.findall(r"keys=\d+", alone))

    server = context.server({"shards": 2})
    with server.connect() as client, server.connect() as subscriber, server.connect() as blocked:
        subscriber.call("SUBSCRIBE", "news")
        blocked.send("BLPOP", "jobs", 0)
        client.pipeline([["SET", "a", 1], ["LPOP", "a"], ["SWAPDB", 0, 1], ["WATCH", "a"]])
        assert not client.call("CONSISTENCY", "STRONG", "ID", "app", 1, "SET", "b", 1).is_error
        wait_for(lambda: info(client)["blocked_clients"] == "1", "the client is blocked")
        # A figure may leave zero between the two requests.
        wait_until_right(lambda: list(map(str, differences())), "the sections agree")


def test_resetstat_clears_the_counters_of_all_workers_and_shards(context):
    with context.server({"shards": 4}).connect() as client:
        for key in KEYS:
            client.call("GET", key)
            client.call("SET", key, "v")
            client.call("GET", key)
            client.call("SET", key + "brief", "v", "PX", 1)
        client.call("RENAME", KEYS[0], KEYS[1])
        client.call("SAVE")
        wait_for(lambda: info(client)["expired_keys"] == "4", "the keys have expired")
        before = info(client)
        assert int(before["keyspace_hits"]) >= 4 and int(before["keyspace_misses"]) >= 4
        assert before["transaction_commits"] == "1" and int(before["lmdb_flushes"]) >= 4

        client.call("CONFIG", "RESETSTAT")
        after = info(client)
    counted_since = {"total_commands_processed", "total_net_input_bytes", "total_net_output_bytes", "eventloop_turns"}
    for row in figure_rows():
        name, kind = row["name"], row.get("kind", "kCounter")
        if kind == "kCounter" and name not in counted_since:
            assert float(after[name]) == 0, row
        elif kind == "kLifetimeCounter" and name in after:
            assert int(after[name]) >= int(before[name]), row
