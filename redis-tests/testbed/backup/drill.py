"""What the disaster drills (suites/*/drill_*.py) share: sites, a seeded schedule of kills, and supervised tools.

The seed decides the shapes, the faults, their order and their moments. No draw depends on the outcome of a step, so a
seed repeats the schedule, though not the timing of the processes.
"""

import contextlib
import dataclasses
import datetime
import pathlib
import random
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, TypeVar

from testbed.backup.backup_tools import PATIENCE_S, Tool, address
from testbed.backup.s3_stand_in import s3_stand_in
from testbed.cluster import MAYBE_APPLIED, NOT_APPLIED, error_word
from testbed.harness import Server, info, wait_for
from testbed.nodes.lost_disks import lose_disk
from testbed.releases.protocol_versions import NEWEST_VERSION
from testbed.workloads.ledger import Ledger, State, read_everything

Report = dict[str, Any]
Item = TypeVar("Item")
SIGNALS = (signal.SIGKILL, signal.SIGTERM)


def seconds(text: str) -> float:
    return datetime.datetime.fromisoformat(text).timestamp()


class Site:
    """A single server or a cluster. Unlike Cluster.start(), nothing here writes a key."""

    def __init__(self, name: str, nodes: Sequence[Server], shards: int) -> None:
        self.name, self.nodes, self.shards = name, nodes, shards
        self.address = address(*nodes)
        self.stopped = set(nodes)
        self.mend()

    def stop(self, nodes: Sequence[Server], number: signal.Signals = signal.SIGKILL) -> None:
        self.require_alive()
        running = [node for node in nodes if node not in self.stopped]
        self.stopped.update(running)
        for node in running:
            node.process.send_signal(number)
        for node in running:
            assert node.wait_exit(PATIENCE_S) == (0 if number == signal.SIGTERM else -number), node.end_of_log()

    def mend(self) -> None:
        self.require_alive()
        for node in self.stopped:
            node.spawn()
        for node in self.stopped:
            node.wait_ready(PATIENCE_S)
        self.stopped.clear()

    def wipe(self) -> None:
        """The site comes back at its addresses with empty disks."""
        self.stop(self.nodes)
        for node in self.nodes:
            lose_disk(node)
        self.mend()
        self.wait_for_protocol()

    def require_alive(self) -> None:
        for node in self.nodes:
            assert node in self.stopped or node.is_running(), f"a node of {self.name} has died:\n{node.end_of_log()}"

    def wait_for_protocol(self) -> None:
        """A cluster reaches the newest version once all of its nodes have met. A single node reports none."""

        def agreed(node: Server) -> bool:
            with node.connect() as client:
                return int(info(client).get("cluster_protocol_version", NEWEST_VERSION)) == NEWEST_VERSION

        wait_for(lambda: all(map(agreed, self.nodes)), "the nodes agree on a version", PATIENCE_S, 0.05)

    def change_role(self, *words: str) -> None:
        """CAPSTAN PROMOTE or DEMOTE, which the manual says to repeat while a shard has no leader."""

        def done() -> bool:
            reply = self.node().call("CAPSTAN", *words)
            assert error_word(reply) in ("", *NOT_APPLIED, *MAYBE_APPLIED), f"{words} answers {reply}"
            return not reply.is_error

        wait_for(done, f"{self.name} accepts {words}", PATIENCE_S, 0.05)

    def node(self) -> Server:
        return next(node for node in self.nodes if node not in self.stopped)

    def read(self) -> State:
        return read_everything(self.node())


def let_run(tool: Tool, at_most_s: float) -> None:
    """Until it ends, or the moment of a fault has come."""
    with contextlib.suppress(subprocess.TimeoutExpired):
        tool.process.wait(at_most_s)


@dataclasses.dataclass
class Fault:
    site: Site | None  # None: the tool
    nodes: Sequence[Server]
    signal: signal.Signals
    moment: float  # from 0 to 1, of the time that the step is expected to take

    def strike(self, tool: Tool, expected_s: float) -> None:
        let_run(tool, self.moment * expected_s)
        if self.site:
            self.site.stop(self.nodes, self.signal)
        else:
            tool.process.send_signal(self.signal)

    def mend(self) -> None:
        if self.site:
            self.site.mend()


def outcome(tool: Tool) -> Report:
    """Waits for the tool's end. Unless our signal has ended it, it must report success or say what went wrong."""
    tool.process.communicate(timeout=2 * PATIENCE_S)
    if -tool.process.returncode in SIGNALS:
        return {"ok": False, "error": "killed"}
    assert tool.process.returncode in (0, 1), tool.log()
    report: Report = tool.report()
    assert report["ok"] or report.get("error") or report.get("problems"), report
    return report


class Drill(contextlib.ExitStack):
    """One run of a scenario."""

    def __init__(self, context: Any, clustered: Sequence[bool]) -> None:
        super().__init__()
        self.context, self.directory = context, self.enter_context(tempfile.TemporaryDirectory())
        self._variables = {"TMPDIR": self.directory}
        self._location_options: tuple[object, ...] = ()
        self.draw = random.Random(context.random.random())
        self.ledger = Ledger(self.draw.randrange(10**9))
        self._clustered = list(clustered)
        self._shard_counts = self.draw.sample((1, 2, 3, 4) if context.deep else (2, 3), 2)
        self._decks: dict[str, list[Any]] = {}
        self._durations: dict[str, float] = {}
        self._began = time.monotonic()

    def say(self, text: str) -> None:
        print(f"drill {self.context.seed} at {time.monotonic() - self._began:5.1f} s: {text}", flush=True)

    def rounds(self, short: int, deep: int) -> range:
        return range(deep if self.context.deep else short)

    def deal(self, deck: str, items: Sequence[Item]) -> Item:
        """Draws every item once before it repeats one."""
        if not self._decks.get(deck):
            self._decks[deck] = self.draw.sample(range(len(items)), len(items))
        index: int = self._decks[deck].pop()
        return items[index]

    def site(self, name: str) -> Site:
        shards = self._shard_counts.pop()
        directives = {"shards": shards, "io-threads": self.draw.choice((1, 2))}
        if self._clustered.pop(0):
            size = self.draw.choice((3, 3, 4)) if self.context.deep else 3
            nodes = self.context.cluster(size, directives, start=False, replicas=3).nodes
        else:
            nodes = [self.context.server(directives, start=False)]
        self.say(f"{name}: {len(nodes)} nodes, {shards} shards")
        site = Site(name, nodes, shards)
        site.wait_for_protocol()
        return site

    def location(self) -> str:
        """With --deep, it may be encrypted, or in a stand-in for S3."""
        if self.context.deep and self.draw.random() < 0.5:
            key_file = pathlib.Path(self.directory, "key")
            key_file.touch(0o600)
            key_file.write_text(self.draw.randbytes(32).hex())
            self._location_options = "--key-file", key_file
        in_s3 = self.context.deep and self.draw.random() < 0.5
        if in_s3:
            self._variables.update(self.enter_context(s3_stand_in()).variables)
        self.say("the location is " + "encrypted, " * bool(self._location_options) + ("in S3" if in_s3 else "local"))
        return "s3://bucket/drill" if in_s3 else self.directory + "/backups"

    def fault(self, step: str, *sites: Site) -> Fault:
        """Of the tool or of one of the sites."""
        site = self.deal(step, (None, *sites))
        name = site.name if site else "the tool"
        number = self.deal(name + " signal", SIGNALS)
        nodes = site.nodes if site else []
        if len(nodes) > 1 and self.deal(name + " scope", (True, False)):
            nodes = [self.draw.choice(nodes)]
        fault = Fault(site, nodes, number, self.draw.random())
        victims = f" {nodes}" if site and len(site.nodes) > 1 else ""
        self.say(f"{step}: {number.name} to {name}{victims} at {fault.moment:.0%}")
        return fault

    def start(self, *arguments: object, timeout_s: int = 60) -> Tool:
        return Tool(self.context, *arguments, *self._location_options, timeout_s=timeout_s, **self._variables)

    def attempt(self, *arguments: object, fault: Fault | None = None, step: str = "") -> Report:
        """Runs a tool to its end. The fault strikes within the time that the step took when it last had none."""
        step = step or str(arguments[0])
        began = time.monotonic()
        with self.start(*arguments) as tool:
            if fault:
                fault.strike(tool, self._durations.get(step, 0.3))
                fault.mend()
            report = outcome(tool)
        if report["ok"] and not fault:
            self._durations[step] = time.monotonic() - began
        if fault or not report["ok"]:
            self.say(f"{step} reports {report}")
        return report

    def succeed(self, *arguments: object, step: str = "") -> Report:
        report = self.attempt(*arguments, step=step)
        assert report["ok"], f"{arguments}: {report}"
        return report


class Supervisor(contextlib.ExitStack):
    """Keeps a tool running. It may end only by the drill's signals."""

    def __init__(self, start: Callable[[], Tool]) -> None:
        super().__init__()
        self._start = start
        self._tools: list[Tool] = []
        self.restart()

    @property
    def tool(self) -> Tool:
        return self._tools[-1]

    def restart(self) -> None:
        self._tools.append(self.enter_context(self._start()))

    def require_running(self) -> None:
        assert self.tool.process.poll() is None, f"the tool has given up: {outcome(self.tool)}"

    def log(self) -> str:
        return "".join(tool.log() for tool in self._tools)

    @contextlib.contextmanager
    def outage(self, fault: Fault) -> Iterator[None]:
        """The victim is down inside the block."""
        self.require_running()
        fault.strike(self.tool, 0.4)
        if not fault.site:
            self.tool.process.wait(PATIENCE_S)
        yield
        fault.mend()
        if not fault.site:
            self.restart()


def run_drills(context: Any, scenario: Callable[[Drill], None], clustered: Sequence[bool]) -> None:
    """`clustered` says which sites are clusters in the short run. With --deep, every combination runs."""
    context.require_capstan()
    combinations = [(first, second) for first in (False, True) for second in (False, True)]
    for shapes in sorted({each[:len(clustered)] for each in combinations}) if context.deep else [tuple(clustered)]:
        with Drill(context, shapes) as drill:
            scenario(drill)
        context.close()
