"""import --fence restores the TTLs before it stops the source's writes."""

import signal

from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.export_tools import run
from testbed.migration.import_tools import DEADLINE_S, SOURCE, TargetRelay, following, other_servers
from testbed.resp import Closed
from testbed.workloads.sample_data import FAR_MS, assert_holds, contents, run_all


def setup(context):
    context.require_capstan()


def sessions(prefix, count):
    return [["SET", f"{prefix}:{i}", i, "PXAT", FAR_MS + i] for i in range(count)]


class ScanRelay(TargetRelay):
    """Calls `act` once, when the scan has restored the TTLs of database 0. Records the commands behind the fence."""

    def __init__(self, target, source, act):
        super().__init__(target)
        self.fenced_commands, self.act = [], act
        self._source, self._has_read_ttls = source.connect(), False

    def __exit__(self, *_):
        self._source.close()
        super().__exit__()

    def _is_fenced(self):
        try:
            return self._source.call("CONFIG", "GET", "min-replicas-to-write").plain()[1] != b"0"
        except (OSError, Closed):
            return False  # the test has killed it

    def answer(self, server, command):
        if command[0] in (b"SCAN", b"PEXPIRETIME") and command[1] != b"k":  # the permission check names k
            self._has_read_ttls |= command[0] == b"PEXPIRETIME"
            if self._is_fenced():
                self.fenced_commands.append(command)
        if self.act and self._has_read_ttls and command == [b"SELECT", b"1"]:
            self.act()
            self.act = None
        return super().answer(server, command)


def cut_over(context, target, source, act, *options, before=lambda: None):
    """Returns the import's log, and the reads of TTLs while writes paused."""
    with ScanRelay(target, source, act) as relay, following(context, relay, source, "--fence", *options) as importer:
        before()
        assert importer.cut_over()["fenced"] and relay.act is None
        assert_holds(target, contents(source))
        return importer.log(), relay.fenced_commands


@quick
def test_the_pause_has_no_scan(context):
    target, source = context.server({"shards": 2}), context.reference_server(SOURCE)
    run_all(source, [*sessions("old", 200), ["SELECT", 2], *sessions("other", 5)])

    def write():
        run_all(source, sessions("new", 1001))  # too many for the pause
        run(source, f"""PERSIST old:0; PEXPIREAT old:1 {FAR_MS}; RENAME old:2 renamed; SELECT 2; MOVE other:0 0;
            COPY other:1 other:1 DB 0; RENAME other:2 moved; MOVE moved 0""")

    _, paused = cut_over(context, target, source, write)
    assert len(paused) < 100 and all(command[0] != b"SCAN" for command in paused), paused[:5]


def test_the_last_writes_of_a_source_that_dies_are_applied(context):
    target, source = context.server(), context.reference_server(SOURCE)
    run_all(source, sessions("a", 3))

    def write_and_die():
        run_all(source, [["INCR", "count"]] * 100)
        source.call("PING")  # by now it has sent the writes to its replicas
        source.kill()

    with ScanRelay(target, source, write_and_die) as relay, following(context, relay, source, "--fence") as importer:
        importer.process.send_signal(signal.SIGINT)
        assert not importer.report()["ok"]
    assert target.call("GET", "count").value == b"100"
    assert target.call("PEXPIRETIME", "a:0").value == FAR_MS


def test_swapped_databases_are_loaded_again(context):
    target, source = context.server(), context.reference_server(SOURCE)
    run_all(source, [*sessions("a", 3), ["SELECT", 2], *sessions("b", 3)])
    log, _ = cut_over(context, target, source, lambda: run(source, "SWAPDB 0 2"))
    assert "Fetching a new snapshot" in log


def test_a_user_who_may_not_copy_keys_gets_the_long_pause(context):
    target, source = context.server(), context.reference_server(SOURCE)
    run_all(source, sessions("a", 3))
    run(source, "ACL SETUSER narrow on nopass +psync +replconf +info +config|get +config|set")
    log, paused = cut_over(context, target, source, lambda: None, "--from-user", "narrow", "--from-pass", "x")
    assert "writes pause until all TTLs are restored" in log and paused[0][0] == b"SCAN"


def check_late_writes(context, source, create, write, is_gone):
    """The commands of `create` set TTLs of 4 s. Those of `write` reach the target after these have ended there."""
    target = context.server()
    run_all(source, sessions("a", 1))

    def create_keys():
        run(source, create + "; SET ready 1")
        wait_for(lambda: target.call("EXISTS", "ready").value, "the keys have arrived", DEADLINE_S)

    def write_late():
        run(source, write)
        wait_for(lambda: is_gone(target), "the keys expire in the target", DEADLINE_S)

    cut_over(context, target, source, write_late, before=create_keys)


def has_ended(ttl_ms):
    """On a very slow machine, the TTL is so near that it stays postponed."""
    return not 0 <= ttl_ms <= 4000


def test_a_write_that_arrives_after_the_old_ttl_is_kept(context):
    check_late_writes(
        context, context.reference_server(SOURCE),
        "SET renewed 1; SET kept 1; SET old 1; SADD set a; PEXPIRE renewed 4000; PEXPIRE kept 4000; PEXPIRE old 4000;"
        "PEXPIRE set 4000",
        f"PEXPIREAT renewed {FAR_MS}; INCR kept; PERSIST kept; RENAME old new; PERSIST new; SUNIONSTORE union set;"
        "DEL set",
        lambda target: has_ended(target.call("PTTL", "set").value))


def test_late_writes_to_fields_are_kept(context):
    for program in other_servers(context):
        source = context.server(SOURCE, program=program)
        if source.call("COMMAND", "INFO", "hpexpire").plain() == [None]:
            continue
        check_late_writes(
            context, source,
            f"HSET h a 1 b 2 c 3; HPEXPIREAT h {FAR_MS} FIELDS 1 b; HSET far a 1 b 2;"
            f"HPEXPIREAT far {FAR_MS} FIELDS 2 a b; HPEXPIRE h 4000 FIELDS 1 a",
            f"HPERSIST h FIELDS 1 a; HPEXPIREAT far {FAR_MS - 1} LT FIELDS 2 a b",
            lambda target: has_ended(target.call("HPTTL", "h", "FIELDS", 1, "a").plain()[0]))
