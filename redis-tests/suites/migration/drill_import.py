"""A disaster drill for capstan-admin import. Recovery follows docs/reference/migration.md, "Interrupted imports"."""

import pathlib
import shutil
import signal
import time

from testbed.backup.backup_tools import PATIENCE_S
from testbed.backup.drill import Site, outcome, run_drills
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.migration.import_tools import SOURCE
from testbed.migration.rdb_files import save
from testbed.workloads.ledger import LANES, count_of, read_lanes, writing


class Import:
    def __init__(self, drill):
        self.drill, self.ledger = drill, drill.ledger
        self.target = drill.site("the target")
        directives = {**SOURCE, "appendonly": "yes", "appendfsync": "no"}  # a kill then loses no acknowledged write
        self.source = Site("Redis", [drill.context.reference_server(directives, start=False)], 1)
        self.old = self.target.read()

    def command(self, *arguments):
        return "-h", self.target.nodes[0].host, "-p", self.target.nodes[0].port, "import", *arguments

    def repeat(self, *arguments):
        """Any change of the target's leaders may end an import."""
        reports = (self.drill.attempt(*self.command(*arguments), step="import") for _ in range(5))
        assert any(report["ok"] for report in reports), f"import {arguments} keeps failing"

    def check_interrupted(self, began, shards=()):
        """Clients get LOADING, the old data or a whole state of the source. Returns whether they get the old data."""
        served = {lane: found for lane, found in self.target.read().items() if found is not None}
        if all(found == self.old[lane] for lane, found in served.items()):
            return len(served) == len(LANES)
        self.ledger.check(served, began, shards=shards)
        return False

    def recover_without_source(self, began):
        """Returns False if the manual has no complete state to offer, and the tools have said so."""
        downloads = list(pathlib.Path(self.drill.directory).glob("capstan-import-*.rdb"))
        if self.drill.attempt(*self.command("--finish"))["ok"]:
            if not self.check_interrupted(began, [self.target.shards]):
                self.ledger.check(self.target.read(), began, shards=[self.target.shards])
            return True
        assert None in self.target.read().values(), "--finish refuses, but clients see all data"
        if not downloads:
            return False
        self.repeat(max(downloads, key=lambda path: path.stat().st_mtime), "--replace")
        self.ledger.check(self.target.read(), began, shards=[1])
        return True

    def from_file(self, writer):
        began = time.time()
        path = shutil.copy(save(self.source.node()), self.drill.directory)
        window = began, time.time(), [1]
        fault = self.drill.fault("import of a file", self.target)
        if not self.drill.attempt(*self.command(path, "--replace"), fault=fault, step="import")["ok"]:
            self.check_interrupted(began, [1])
            self.repeat(path, "--replace")
        self.ledger.check(self.target.read(), *window)

    def live(self, writer):
        arguments, began = ("--from", self.source.address, "--replace"), time.time()
        source_is_lost = self.drill.deal("source is lost", (True, False))
        fault = self.drill.fault("live import", self.source, self.target)
        if not self.drill.attempt(*self.command(*arguments), fault=fault, step="import")["ok"]:
            self.check_interrupted(began, [1])
            if source_is_lost:
                assert self.recover_without_source(began), "the download is gone, and the target incomplete"
                return
            began = time.time()
            self.repeat(*arguments)
        self.ledger.check(self.target.read(), began, shards=[1])

    def start_following(self):
        return self.drill.start(*self.command("--from", self.source.address, "--replace", "--follow"), timeout_s=2)

    def follow(self, writer):
        """The fault is followed by the loss of the source."""
        began, seen = time.time(), {}
        early = self.drill.deal("during the snapshot", (True, False, False))
        fault = self.drill.fault("import --follow", self.source, self.target)
        with self.start_following() as tool:
            if not early:
                wait_for(lambda: "Following" in tool.log() or tool.process.poll(), "the import follows", PATIENCE_S)
                writer.wait_for_progress()
                seen = {lane: count_of(found or {}) for lane, found in read_lanes(self.target.node()).items()}
            fault.strike(tool, 0.3)
            self.source.stop(self.source.nodes)
            self.target.mend()
            self.drill.say(f"import reports {outcome(tool)}")
        if fault.site is self.source:  # after other faults, held TTLs may show until --timeout has passed
            self.check_interrupted(began, [self.target.shards])
        complete = self.recover_without_source(began)
        assert complete or fault.site is self.target, "the import has left incomplete data without a failed write"
        if complete:
            state = self.target.read()
            assert all(count_of(state[lane]) >= count for lane, count in seen.items()), "--finish has lost writes"
        self.source.mend()
        if not complete:
            self.repeat("--from", self.source.address, "--replace")

    def cut_over(self):
        """Returns False if a change of leaders has ended the import."""
        with self.start_following() as tool:
            with writing(self.ledger, self.source.nodes) as writer:
                wait_for(lambda: "Following" in tool.log() or tool.process.poll(), "the import follows", PATIENCE_S)
                writer.wait_for_progress()
            tool.process.send_signal(signal.SIGINT)
            return outcome(tool)["ok"]

    def run(self):
        with writing(self.ledger, self.source.nodes) as writer:
            self.repeat("--from", self.source.address, "--replace")
            for _ in self.drill.rounds(5, 30):
                self.old = self.target.read()
                writer.wait_for_progress()
                self.drill.deal("mode", (self.from_file, self.live, self.follow, self.follow, self.follow))(writer)
        assert any(self.cut_over() for _ in range(5))
        self.ledger.check(self.target.read(), time.time(), shards=[1])


@quick
def test_import(context):
    run_drills(context, lambda drill: Import(drill).run(), (False,))
