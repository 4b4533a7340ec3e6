"""The programs make only the system calls that their systemd units allow, and the server can do without mincore."""

import errno
import os
import re
import signal
import socket
import sys
from pathlib import Path

import pytest

from testbed.backup.backup_tools import address, run_all, wait_archived
from testbed.backup.s3_stand_in import s3_stand_in
from testbed.clients.http_client import Api
from testbed.clients.listeners import next_message, subscriber
from testbed.cluster import CALM, DEADLINE_S, MOVE_DEADLINE_S
from testbed.harness import free_port, wait_for
from testbed.machines.call_filter import CallFilter, unit_filter
from testbed.marks import quick
from testbed.monitoring.info_fields import info_number
from testbed.monitoring.traces import collector
from testbed.nodes.resharding import merge, split
from testbed.programs import output
from testbed.project.tool_units import start_unit
from testbed.released_data import creations, later_features
from testbed.storage.cold_data import ITEMS, KEYS, QUIET, SOME, cache_programs, evict, fill, restart
from testbed.storage.data_files import data_file, flip, incompressible, lmdb_field, maintain

SERVER_UNIT = "capstan.service"
SMALL_CACHE = {"cache-memory": "2mb", "dirty-memory": "1mb"}
TEXT = incompressible(300_000)
REPORTS = ("INFO everything", "MEMORY STATS", "MEMORY DOCTOR", "CLIENT LIST", "LATENCY DOCTOR", "CAPSTAN HEALTH",
           "CAPSTAN HEALTH SETUP", "CAPSTAN ACTIVITY", "CAPSTAN HISTORY", "CAPSTAN BIGKEYS 0")


def read_keys(server):
    assert run_all(server, [("GET", n) for n in SOME]) == ITEMS[::10]


def use_commands(server):
    run_all(server, [*creations("strong:"), *later_features(), *(line.split() for line in REPORTS)])
    for level in ("LOCAL", "EVENTUAL"):
        run_all(server, [("CONSISTENCY", level), *creations(level)])
    run_all(server, [("EVAL", "for n = 1, 5e6 do end return cjson.encode(redis.call('TIME'))", 0),
                     ("FCALL", "hello", 0), ("MULTI",), ("INCR", "a"), ("INCR", "b"), ("EXEC",),
                     ("BLPOP", "absent", 0.01), ("ACL", "GENPASS"), ("MEMORY", "PURGE"), ("KEYS", "1*")])
    with subscriber(server, "SUBSCRIBE news") as client:
        server.call("PUBLISH", "news", "text")
        assert next_message(client) == b"text"


def use_storage(server, nodes):
    fill(server)
    run_all(server, [("SAVE",)])
    read_keys(server)
    for task in ("SCRUB", "COMPACT"):
        maintain(server, task)
    evict(server)
    read_keys(server)
    merge(server, split(server, 0, others=nodes), 0, nodes)


@quick
def test_a_single_node(context):
    with unit_filter(context, SERVER_UNIT) as wrap:
        server = context.server({**SMALL_CACHE, "io-threads": 2}, wrap=wrap)
        use_commands(server)
        use_storage(server, [server])
        read_keys(server.crash())
        assert server.terminate() == 0
        flip(data_file(server), ITEMS[1])
        maintain(server.start(), "SCRUB")
        assert lmdb_field(server, "damaged_shards") == 1
        run_all(server, [("CONFIG", "SET", "maxmemory", "8mb", "maxmemory-policy", "allkeys-lru")])
        wait_for(lambda: info_number(server, "evicted_keys"), "keys are evicted", DEADLINE_S)
        run_all(server, [("FLUSHALL",), ("SAVE",)])
        with server.connect() as client:
            client.send("SHUTDOWN")
            assert server.wait_exit(DEADLINE_S) == 0


def test_configuration_and_interfaces(context):
    with (unit_filter(context, SERVER_UNIT) as wrap, collector("/v1/traces") as (endpoint, traces),
          socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd):
        server = context.server({"supervised": "systemd", "daemonize": "no", "http-port": free_port(),
                                 "trace-endpoint": endpoint.replace("127.0.0.1", "localhost"),
                                 "trace-sample-ratio": 1}, wrap=wrap, start=False)
        config, log = Path(server.root, "capstan.conf"), Path(server.root, "capstan.log")
        config.write_text(f"bind localhost\nlogfile {log}\npidfile {server.root}/pid\n"
                          f"unixsocket {server.root}/socket\nunixsocketperm 700\n")
        systemd.bind(os.path.join(server.root, "notify"))
        systemd.settimeout(DEADLINE_S)
        server.config_file, server.environment = str(config), {"NOTIFY_SOCKET": systemd.getsockname()}
        context.authority("ours").secure(server).start()
        wait_for(lambda: b"READY=1" in systemd.recv(4096), "the server notifies systemd", DEADLINE_S)
        assert output("redis-cli", "-s", f"{server.root}/socket", "PING") == "PONG\n"
        Api(server).expect(200, "PUT /kv/key", "value")
        for target in ("/kv/key", "/metrics", "/health"):
            Api(server).expect(200, "GET " + target)
        wait_for(lambda: traces, "a trace arrives", DEADLINE_S)
        run_all(server, [("CONFIG", "SET", "maxclients", 500, "appendfsync", "always"),
                         ("ACL", "SETUSER", "reader", "on", ">secret"), ("CONFIG", "REWRITE"), ("SET", "key", 1)])
        assert "maxclients 500" in config.read_text()
        before = len(log.read_text())
        os.kill(server.pid, signal.SIGHUP)
        wait_for(lambda: "TLS" in log.read_text()[before:], "the certificates are reloaded", DEADLINE_S)
        assert server.terminate() == 0


def test_a_cluster(context):
    """Its nodes know each other by a host name, and talk over TLS."""
    with unit_filter(context, SERVER_UNIT) as wrap:
        directives = {**CALM, **SMALL_CACHE, **context.authority("ours").directives("node")}
        cluster = context.elastic_cluster(3, directives, shards=2, start=False)
        first, second, third = cluster.nodes
        joiner = cluster.joiner("n4", "n1")
        for node in (*cluster.nodes, joiner):
            node.wrap, node.lines = wrap, [line.replace("127.0.0.1", "localhost") for line in node.lines]
        cluster.start().wait_for_moves()
        cluster.place_leaders()
        use_commands(first)
        use_storage(first, cluster.nodes)
        second.kill()
        cluster.retry("n1", "CONSISTENCY", "EVENTUAL", "SET", "missed", 1)
        read_keys(second.start())
        cluster.retry("n1", "CAPSTAN", "REPAIR")
        cluster.members["n4"] = joiner.start(MOVE_DEADLINE_S)
        cluster.retry("n1", "CAPSTAN", "LEAVE", third.name)
        cluster.left(third.name)
        assert info_number(joiner, "state_transfers") > 0
        read_keys(joiner)
        assert [node.terminate() for node in cluster.nodes] == [0] * 3


def filled_source(context, wrap=()):
    """Returns a server, and the settings with which a unit reaches it by a host name."""
    source = context.server(wrap=wrap)
    run_all(source, list(creations("")))
    return source, {"SOURCE": f"localhost:{source.port}", "LOCATION": os.path.join(source.root, "backups")}


def test_the_backup_unit(context):
    """Each second backup removes the first."""
    with unit_filter(context, "capstan-backup.service") as wrap, s3_stand_in() as s3:
        source, settings = filled_source(context)
        key = Path(source.root, "key")
        key.write_text(bytes(range(32)).hex())
        settings.update(BACKUP_OPTIONS="--keep 1", LOCATION_OPTIONS=f"--key-file {key}")
        for place in [settings.pop("LOCATION"), "s3://bucket/backups"] * 2:
            with start_unit(context, "backup", wrap, s3.variables, LOCATION=place, **settings) as backup:
                assert backup.report()["ok"]
        assert s3.objects


def test_the_archive_unit(context):
    with unit_filter(context, "capstan-archive.service") as wrap, unit_filter(context, SERVER_UNIT) as server_wrap:
        source, settings = filled_source(context, server_wrap)
        os.mkdir(settings["LOCATION"])
        with start_unit(context, "archive", wrap, ARCHIVE_OPTIONS="--interval 0.1", **settings) as archiver:
            wait_archived(context, archiver, settings["LOCATION"])
            source.call("SET", "key", "archived")
            wait_archived(context, archiver, settings["LOCATION"])
            assert archiver.stop()["ok"]


def test_the_standby_unit(context):
    with unit_filter(context, "capstan-standby.service") as wrap, unit_filter(context, SERVER_UNIT) as server_wrap:
        authority = context.authority("ours")
        source, standby = (authority.secure(context.server(wrap=server_wrap, start=False)).start() for _ in range(2))
        run_all(source, list(creations("")))
        with start_unit(context, "standby", wrap, SOURCE=address(source), STANDBY=address(standby),
                        CONNECTION_OPTIONS=" ".join(authority.flags())) as link:
            for value in (b"copied", b"followed"):
                source.call("SET", "key", value)
                link.wait_for(lambda: standby.call("GET", "key").value == value, "the key arrives")
            assert standby.call("CAPSTAN", "PROMOTE").value == b"OK"
            assert link.report()["ok"]


def test_a_refused_call_is_named(context):
    call = "import ctypes; c = ctypes.CDLL(None, use_errno=True); print(c.mincore(0, 0, 0), ctypes.get_errno())"
    with pytest.raises(AssertionError, match="refuses: mincore$"):
        with unit_filter(context, "capstan-backup.service") as wrap:
            result = output(*wrap, sys.executable, "-c", call)
    assert result == f"-1 {errno.EPERM}\n"


def worker_reads_alone(server):
    """A GET that goes to the read pool wakes a thread besides the only worker."""
    def wakeups():
        threads = [path for path in Path(f"/proc/{server.pid}/task").iterdir() if path.name != str(server.pid)]
        return sum(int(re.search(r"\nvoluntary_ctxt_switches:\s*(\d+)", (path / "status").read_text())[1])
                   for path in threads)

    run_all(server, [("GET", n) for n in range(1, KEYS, 2)])  # pushes the keys of SOME out of cache-memory
    with server.connect() as client:
        before = wakeups()
        assert all(client.call("GET", n).value == ITEMS[n] for n in SOME)
        return wakeups() - before < len(SOME) / 4


def expect_no_disk_reads(context, wrap):
    """The keys exceed cache-memory, and their file is in the page cache."""
    context.require_capstan()
    server = context.server({**QUIET, **SMALL_CACHE}, wrap=wrap)
    fill(server)
    run_all(server, [("SET", "text", TEXT)])

    def read_all():
        cache_programs(server)
        data_file(server).read_bytes()  # the kernel may drop idle pages
        before = [info_number(server, name) for name in ("lmdb_row_reads", "disk_client_reads")]
        assert run_all(server, [("GET", "text"), *(("GET", n) for n in range(KEYS))]) == [TEXT, *ITEMS]
        assert info_number(server, "lmdb_row_reads") - before[0] > KEYS / 2
        reads = info_number(server, "disk_client_reads") - before[1]
        assert reads < KEYS / 100, f"{KEYS} GETs report {reads} disk reads"
        wait_for(lambda: worker_reads_alone(server), "GETs do not go to the read pool")

    run_all(server, [("SAVE",)])
    read_all()
    restart(server)
    read_all()
    restart(server)
    evict(server)  # the server must also notice that a cold file has returned to the page cache
    read_keys(server)
    read_all()


def test_cached_pages_are_no_disk_reads(context):
    expect_no_disk_reads(context, [])


def test_cached_pages_are_no_disk_reads_without_mincore(context):
    expect_no_disk_reads(context, CallFilter(context, "refuse", ["mincore"]).wrap)
