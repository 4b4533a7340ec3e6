"""Disaster drills for the standby link and for capstan-admin changes. Recovery follows docs/reference/standby.md."""

import json
import math
import threading
import time

from testbed.backup.backup_tools import figure, run_all
from testbed.backup.drill import Supervisor, let_run, outcome, run_drills
from testbed.marks import quick
from testbed.workloads.ledger import COUNTER, LANES, count_of, key_of, read_lanes, writing

FOLLOWING, AFTER_GAP, DURING_COPY = "while the link follows", "during the copy after a gap", "during the copy"


class Standby:
    """Two sites take turns as the source. The former source keeps its old data until its new copy is complete."""

    def __init__(self, drill):
        self.drill, self.ledger = drill, drill.ledger
        self.source, self.target = drill.site("east"), drill.site("west")
        self.old = dict.fromkeys(LANES)  # what the target serves before its copy is complete
        self.old_ledger = None
        self.load_percent = 10
        self.seen = {}  # by lane: the count that the target has served from its new copy
        self.safe = 0.0  # the target has the writes from before this time

    def start_link(self, *options):
        return self.drill.start("standby", "--from", self.source.address, "--to", self.target.address,
                                "--load-percent", self.load_percent, *options)

    def observe(self):
        """The target serves whole states that never go back, and that are as recent as INFO says."""
        node, now = self.target.node(), time.time()
        if len(self.seen) == len(LANES) and len(self.target.nodes) <= 3:  # it then has a replica of every shard
            self.safe = max(self.safe, now - figure(node, "standby_lag_seconds") - 0.102)  # it counts tenths
        for lane, found in read_lanes(node).items():
            if lane not in self.seen and (found == self.old[lane] or (found == {} and not self.old_ledger)):
                continue
            self.ledger.check({lane: found}, self.safe)
            assert count_of(found) >= self.seen.get(lane, 0), f"lane {lane} has gone back"
            self.seen[lane] = count_of(found)

    def catch_up(self, link):
        goals = {lane: len(writes) - 1 for lane, writes in self.ledger.lanes.items()}

        def reached():
            self.observe()
            return all(self.seen.get(lane, -1) >= goal for lane, goal in goals.items())

        link.tool.wait_for(reached, "the standby catches up")

    def survive_faults(self, link, writer):
        for number in self.drill.rounds(3, 6):
            fault = self.drill.fault("standby", self.source, self.target)
            with link.outage(fault):
                if fault.site is not self.target:
                    self.observe()
            writer.wait_for_progress()
            if number == 0:
                self.catch_up(link)
                logged = len(link.log())
        self.catch_up(link)
        assert "GAP" not in link.log()[logged:], "a kill has forced a new copy"

    def promote(self, link):
        """Repeats a promotion that a fault may have interrupted. Returns the ledger of the promoted cluster."""
        fault = self.drill.fault("PROMOTE", self.target)
        with self.target.node().connect() as client:
            client.send("CAPSTAN", "PROMOTE")
            fault.strike(link.tool, 0.01)
        fault.mend()
        self.target.change_role("PROMOTE")
        state = self.target.read()
        if state == self.old and not self.seen:
            self.drill.say("the standby has kept its old data")
            return self.old_ledger.fork(state)
        self.ledger.check(state, self.safe, shards=[self.source.shards, self.target.shards])
        assert all(count_of(state[lane]) >= count for lane, count in self.seen.items()), "the promotion lost writes"
        return self.ledger.fork(state)

    def cause_gap(self, link, writer):
        """The source's changes outgrow their limit while the link is down."""
        link.close()
        with Supervisor(lambda: self.start_link("--buffer-mb", 1)) as limited:
            writer.wait_for_progress()
            self.catch_up(limited)
        for key in [key_of(lane, "scratch") for lane in LANES] * 2:
            run_all(self.source.node(), [("SET", key, bytes(1 << 18)), ("DEL", key)])
        self.old, self.old_ledger, self.seen, self.safe = self.target.read(), self.ledger, {}, time.time()
        self.ledger.check(self.old, 0, shards=[self.source.shards, self.target.shards])
        self.load_percent = self.drill.draw.choice((1, 10)) if self.drill.context.deep else 1
        link.restart()
        link.tool.wait_for(lambda: "GAP" in link.tool.log(), "the link notices the gap")

    def fail_over(self, when):
        self.seen, self.safe, self.load_percent = {}, time.time(), 10
        with writing(self.ledger, self.source.nodes) as writer, Supervisor(self.start_link) as link:
            if when != DURING_COPY:
                self.survive_faults(link, writer)
            if when == AFTER_GAP:
                self.cause_gap(link, writer)
            let_run(link.tool, self.drill.draw.random() * 0.3)
            self.drill.say(f"{self.source.name} is lost {when}")
            self.source.stop(self.source.nodes)
            writer.stop()
            promoted = self.promote(link)
        with writing(promoted, self.target.nodes) as writer:
            self.source.mend()
            with self.start_link() as stale_link:
                assert not outcome(stale_link)["ok"], "the promoted cluster accepts the old link"
            writer.wait_for_progress()
        self.source, self.target = self.target, self.source
        self.target.change_role("DEMOTE")
        self.old, self.old_ledger, self.ledger = self.target.read(), self.ledger, promoted
        self.old_ledger.check(self.old, math.inf)

    def run(self):
        for when in (AFTER_GAP, DURING_COPY, FOLLOWING):
            self.fail_over(when)


@quick
def test_standby(context):
    run_drills(context, lambda drill: Standby(drill).run(), (True, False))


class Subscriber:
    """Reads the lines of capstan-admin changes, and resumes from the last cursor."""

    def __init__(self, drill, source):
        self.drill, self.source = drill, source
        self.lines = []
        self.reader = None

    def start(self, follow=True):
        if self.reader:
            self.reader.join()
        cursor = ("--cursor", self.lines[-1]["cursor"]) if self.lines else ()
        tool = self.drill.start("changes", "--from", self.source.address, *cursor, *["--follow"] * follow)
        self.reader = threading.Thread(target=self.read, args=(tool.process.stdout,))
        self.reader.start()
        return tool

    def read(self, output):
        for line in output:
            if line.endswith(b"\n") and line.startswith(b'{"cursor"'):  # a kill may cut the last line short
                self.lines.append(json.loads(line))

    def counts(self, lane):
        """Of the lane's transactions. Each begins and ends with a counter, and must come in one line."""
        for line in self.lines:
            counters = {each["db"]: each["value"] for each in line["changes"] if each["key"] == key_of(lane, COUNTER)}
            if counters:
                assert counters.keys() == {0, 5} and counters[0] == counters[5], line
                yield int(counters[0])


def changes(drill):
    source = drill.site("the source")
    subscriber = Subscriber(drill, source)
    with Supervisor(subscriber.start) as supervisor:
        supervisor.tool.wait_for(lambda: subscriber.lines, "the first cursor is printed")
        with writing(drill.ledger, source.nodes) as writer:
            for _ in drill.rounds(4, 24):
                fault = drill.fault("changes", source)
                with supervisor.outage(fault):
                    if len(fault.nodes) < len(source.nodes):
                        writer.wait_for_progress()
                writer.wait_for_progress()
        supervisor.require_running()
        supervisor.tool.process.kill()
        with subscriber.start(follow=False) as last:
            subscriber.reader.join()
            assert last.process.wait() == 0, last.log()
    for lane, writes in drill.ledger.lanes.items():
        first_deliveries = list(dict.fromkeys(subscriber.counts(lane)))
        acknowledged = sum(write.acknowledged < math.inf for write in writes)
        assert first_deliveries == list(range(1, len(first_deliveries) + 1)), f"lane {lane} skips a transaction"
        assert acknowledged <= len(first_deliveries) <= len(writes), f"lane {lane} lacks its last transactions"


def test_changes(context):
    run_drills(context, changes, (True,))
