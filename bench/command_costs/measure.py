"""Measures the CPU time of one case on one target."""
import dataclasses
import math
import time
from collections.abc import Iterator, Sequence
from typing import NamedTuple

import servers
from command_costs import replies
from command_costs.targets import Cluster, Target
from command_costs.workload import Workload
from testbed.harness import wait_for
from testbed.resp import Connection

MOST_OPERATIONS_PER_CPU_S = 600_000  # bounds the time for encoding them
IDLE_S = 3


class Settings(NamedTuple):
    sample_s: float  # the CPU time to aim for; 0 times nothing
    writers: frozenset[str]  # the commands that may write
    sink_port: int


@dataclasses.dataclass
class Sample:
    cost_us: float | None = None
    flush_us: float = 0  # a part of the cost
    values: list[bytes] | None = None  # of the first replies, if they are compared
    error: str | None = None


class Run:
    """Sends a workload's operations to a target, in their order."""

    def __init__(self, target: Target, workload: Workload, settings: Settings) -> None:
        self._target, self._workload, self._settings = target, workload, settings
        self._case, self._row = workload.case, workload.case.row
        self._writes = bool(self._row.before) or not settings.writers.isdisjoint(self._row.commands)
        self._constants = {"sink": str(settings.sink_port)}
        self._sent = 0

    def sample(self) -> Sample:
        target = self._target
        try:
            target.begin_row(self._row)
            with target.configured(self._row.settings):
                self._load()
                began = target.cpu_s()
                first = b"".join(map(target.client.send, self._prepare(1 if self._row.job else 2)))
                sample = self._measure(target.cpu_s() - began) if self._settings.sample_s else Sample()
        except servers.ReplyError as error:
            target.fill = None
            target.reconnect()  # a transaction may be open
            return Sample(error=str(error))
        if replies.is_compared(self._row):
            sample.values = replies.comparable(target.client.protocol.values(first))
        return sample

    def _load(self) -> None:
        target, row, fill = self._target, self._row, self._case.fill
        if target.fill != fill or row.settings:
            if row.siblings and isinstance(target, Cluster):
                target.load_siblings([fill, dataclasses.replace(fill, writer=1)])
            else:
                target.load(fill)
            if self._settings.sample_s:
                target.finish_writes(flushes=not self._writes or row.growth_only)  # other writers flush later
        # Targets run different numbers of operations, so after writes their replies are no longer comparable.
        target.fill = None if self._writes and not row.growth_only else fill
        if row.ask:
            with Connection(target.group.front.port) as connection:
                reply = connection.call(*fill.first_key(row.ask))
            if reply.is_error:
                raise servers.ReplyError(reply.value.decode())
            self._constants |= {f"answer{number}": text for number, text in enumerate(_flat(reply.plain()), 1)}

    def _prepare(self, count: int) -> list[bytes]:
        """Returns the pipelines of the next operations, after it has run their preparation."""
        numbers = range(self._sent, self._sent + count)
        self._sent += count
        self._target.loader.send_all(self._workload.preparation(numbers, self._constants))
        return self._workload.pipelines(self._target.client, numbers, self._constants)

    def _count(self, wanted: float) -> int:
        """Rounds a number of operations to whole pipelines, within its limits."""
        length = self._case.pipeline_length
        count = math.ceil(min(wanted, self._settings.sample_s * MOST_OPERATIONS_PER_CPU_S))
        if self._row.lengths:
            return length * max(1, min(count // length, 10))
        return count if count < length else count - count % length

    def _measure(self, first_cpu_s: float) -> Sample:
        """Warms the target up, and then times as many operations as take the sample's time with their preparation."""
        target, length = self._target, self._case.pipeline_length
        sample_s = self._settings.sample_s * math.sqrt(len(target.group.members))
        count, cpu_s = self._sent, first_cpu_s
        while cpu_s < sample_s / 3 and count < length:
            count, began = min(length, count * 10), target.cpu_s()
            target.client.send_all(self._prepare(count))
            cpu_s = target.cpu_s() - began
        count = self._count(count * sample_s / max(cpu_s, 1e-6))
        work_s, flush_s = self._time(count)
        # Work that a fill left behind can mislead the warm-up, and a flush of few writes is unusually costly.
        is_short = work_s < sample_s / 4 and not self._row.before or flush_s > work_s and work_s < sample_s * 4
        if is_short and self._count(count * 4) > count:
            count = self._count(count * 4)
            work_s, flush_s = self._time(count)
        return Sample((work_s + flush_s) / count * 1e6, flush_s / count * 1e6)

    def _time(self, count: int) -> tuple[float, float]:
        """Returns the CPU time of the next operations, and that of their flush."""
        target, flushes = self._target, not self._row.growth_only
        pipelines = self._prepare(count)
        replicate_overhead_s = flush_overhead_s = flush_s = 0.0
        if self._writes:
            replicate_overhead_s, flush_overhead_s = target.overheads_s
            self._wait_for_expiry()
            target.finish_writes(flushes)
        began = target.cpu_s()
        target.client.send_all(pipelines)
        self._wait_for_expiry()
        ended = target.cpu_s()
        if self._writes:
            replicated, flushed = target.finish_writes(flushes)
            ended = max(ended, replicated - replicate_overhead_s)
            flush_s = max(0, flushed - replicated - flush_overhead_s)
        return max(ended - began, 1e-6), flush_s

    def _wait_for_expiry(self) -> None:
        if self._row.expires:
            front = self._target.group.front
            wait_for(lambda: b"db0:" not in front.command("INFO", "keyspace"), "all keys expire", 60, 0.05)


def _flat(reply: object) -> Iterator[str]:
    if isinstance(reply, list):
        for item in reply:
            yield from _flat(item)
    else:
        yield reply.decode("latin-1") if isinstance(reply, bytes) else str(reply)


def idle(targets: Sequence[Target]) -> dict[Target, Sample]:
    """The CPU time of one second without requests."""
    began = {target: (target.cpu_s(), time.monotonic()) for target in targets}
    time.sleep(IDLE_S)
    return {target: Sample((target.cpu_s() - cpu_s) / (time.monotonic() - start) * 1e6)
            for target, (cpu_s, start) in began.items()}
