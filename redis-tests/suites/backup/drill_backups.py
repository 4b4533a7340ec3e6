"""Disaster drills for backup, archive and restore. Every recovery follows docs/reference/backup.md."""

import time

from testbed.backup.backup_tools import moment, run_all
from testbed.backup.drill import Supervisor, run_drills, seconds
from testbed.marks import quick
from testbed.workloads.ledger import LANES, writing

CLOCK_STEP_S = 0.002  # records and --until count in milliseconds


def restore(drill, place, target, *options):
    """Restores through a fault, and returns the state. Meanwhile no client may see a part of a state, and the target's
    previous data must survive."""
    old = target.read()
    command = ("restore", "--from", place, "--to", target.address, "--replace", *options)
    takes_back = drill.deal("takes back", (True, False)) and any(old.values())
    if drill.attempt(*command, fault=drill.fault("restore", target))["ok"]:
        return target.read()
    if takes_back:
        target.change_role("PROMOTE", "FORCE")
    interrupted = target.read()
    assert not takes_back or None not in interrupted.values()
    drill.succeed(*command)
    new = target.read()
    served = [lane for lane in LANES if interrupted[lane] is not None]
    assert any(all(interrupted[lane] == state[lane] for lane in served) for state in (old, new)), \
        "an interrupted restore serves neither the old data nor the new"
    return new


def listed(drill, place):
    return {backup["id"]: backup for backup in drill.succeed("list", place)["backups"]}


def back_up(source, place, keep):
    return "backup", "--from", source.address, "--to", place, "--keep", keep, "--load-percent", 10


def lose_and_refuse(drill, source, place):
    """The source returns with empty disks, and its scheduled backup runs."""
    drill.say("the source loses its disks")
    source.wipe()
    before = listed(drill, place).keys()
    assert not drill.attempt(*back_up(source, place, 1))["ok"], "an empty cluster has replaced the backups"
    assert listed(drill, place).keys() == before


def adopt(drill, source, place):
    drill.succeed("adopt", "--from", source.address, "--to", place)


def backups(drill):
    source, target = drill.site("the source"), drill.site("the target")
    place, ledger = drill.location(), drill.ledger
    promises = {}  # by backup: the arguments of Ledger.check()

    def take(fault):
        began = time.time()
        report = drill.attempt(*back_up(source, place, 1), fault=fault)
        assert report["ok"] or fault, report
        found = listed(drill, place)
        assert found and (not report["ok"] or report["id"] in found), "no backup is left"
        for name in found:
            promises.setdefault(name, (began, time.time(), [source.shards]))
        drill.succeed("verify", place)
        return max(found)

    for _ in drill.rounds(1, 2):
        with writing(ledger, source.nodes) as writer:
            take(None)
            for _ in drill.rounds(2, 3):
                newest = take(drill.fault("backup", source))
                ledger.check(restore(drill, place, target), *promises[newest])
                writer.wait_for_progress()
            source.stop(source.nodes)
        lose_and_refuse(drill, source, place)
        state = restore(drill, place, source)
        ledger.check(state, *promises[newest])
        ledger = ledger.fork(state)
        adopt(drill, source, place)
    newest = take(None)
    drill.succeed("restore", "--from", place, "--to", target.address, "--replace")
    ledger.check(target.read(), *promises[newest])


@quick
def test_backups(context):
    run_drills(context, backups, (False, True))


class Archive:
    """Kills the archiver and its source, and recovers from a loss of the disks or from a FLUSHALL."""

    def __init__(self, drill):
        self.drill, self.place, self.ledger = drill, drill.location(), drill.ledger
        self.source, self.target = drill.site("the source"), drill.site("the target")

    def start_archiver(self):
        return self.drill.start("archive", "--from", self.source.address, "--to", self.place, "--interval", 0.1)

    def recoverable_until(self):
        ends = [backup["recoverable-until"] for backup in listed(self.drill, self.place).values()]
        return max(map(seconds, filter(None, ends)), default=0)

    def catch_up(self, archiver):
        now = moment()
        archiver.tool.wait_for(lambda: self.recoverable_until() > now, "the archive reaches the present")
        assert "GAP" not in archiver.log(), "a kill has left a gap in the archive"

    def run(self):
        for _ in range(2):
            disaster = self.drill.deal("disaster", (self.lose_disks, self.flush))
            with Supervisor(self.start_archiver) as archiver:
                with writing(self.ledger, self.source.nodes) as writer:
                    self.survive_faults(archiver, writer)
                    state = disaster(archiver, writer)
            self.ledger = self.ledger.fork(state)

    def survive_faults(self, archiver, writer):
        drill = self.drill
        self.catch_up(archiver)
        began = time.time()
        for _ in drill.rounds(2, 6):
            fault = drill.fault("archive", self.source)
            with archiver.outage(fault):
                if len(fault.nodes) < len(self.source.nodes):
                    writer.wait_for_progress()
            writer.wait_for_progress()
            if drill.draw.random() < 0.25:
                drill.succeed(*back_up(self.source, self.place, 2))
        ended = time.time()
        self.catch_up(archiver)
        drill.succeed("verify", self.place)
        oldest = min(seconds(backup["time"]) for backup in listed(drill, self.place).values())
        until = round(drill.draw.uniform(min(max(began, oldest + CLOCK_STEP_S), ended), ended), 3)
        state = restore(drill, self.place, self.target, "--until", until)
        self.ledger.check(state, until - CLOCK_STEP_S, until + CLOCK_STEP_S, [self.source.shards])

    def lose_disks(self, archiver, writer):
        self.source.stop(self.source.nodes)
        writer.stop()
        promised = self.recoverable_until()
        lose_and_refuse(self.drill, self.source, self.place)
        archiver.close()
        state = restore(self.drill, self.place, self.source, "--until", "latest")
        self.ledger.check(state, promised - CLOCK_STEP_S, shards=[self.source.shards])
        adopt(self.drill, self.source, self.place)
        return state

    def flush(self, archiver, writer):
        self.drill.say("somebody runs FLUSHALL")
        writer.stop()
        began = moment()
        run_all(self.source.node(), [("FLUSHALL",)])
        self.catch_up(archiver)
        times = [each for each in self.drill.succeed("verify", self.place)["flushes"] if seconds(each) > began]
        assert len(times) == 1, times
        state = restore(self.drill, self.place, self.source, "--until", times[0])
        self.ledger.check(state, began, shards=[self.source.shards])
        self.catch_up(archiver)
        return state


def test_archive(context):
    run_drills(context, lambda drill: Archive(drill).run(), (True, False))
