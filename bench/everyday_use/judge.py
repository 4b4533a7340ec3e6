"""Decides which figures of a row got worse beyond their noise. It does no I/O."""
import dataclasses
from collections.abc import Sequence


@dataclasses.dataclass
class Sample:
    """One run of one row on one build."""

    figures: dict[str, float]  # by Column.key; a level without timed clients has no wait
    errors: dict[str, int]  # by level and error code
    requests: int
    elapsed_s: float


@dataclasses.dataclass(frozen=True)
class Column:
    """A figure of up to `factor` times the baseline plus `margin` counts as noise."""

    key: str
    title: str
    factor: float
    margin: float

    def values(self, samples: Sequence[Sample]) -> list[float]:
        return [sample.figures[self.key] for sample in samples if self.key in sample.figures]


COLUMNS = [
    Column("errors", "errors", factor=1.5, margin=0),
    Column("missing_events", "missing", factor=1.5, margin=0),
    Column("strong_wait_ms", "STRONG ms", factor=1.5, margin=100),
    Column("eventual_wait_ms", "EVENTUAL ms", factor=1.5, margin=100),
    Column("local_wait_ms", "LOCAL ms", factor=1.5, margin=100),
    Column("memory_mib", "MiB", factor=1.25, margin=8),
    Column("cpu_us", "CPU µs", factor=1.3, margin=0),
    Column("network_bytes", "network B", factor=1.2, margin=0),
    Column("journal_bytes", "journal B", factor=1.2, margin=20),
    Column("disk_bytes", "disk B", factor=1.5, margin=500),  # grows in steps, with each zero-filled segment
]


@dataclasses.dataclass
class Result:
    """All runs of one row."""

    baseline: list[Sample] = dataclasses.field(default_factory=list)
    current: list[Sample] = dataclasses.field(default_factory=list)
    failure: str | None = None  # the reason why the row could not be measured

    def worse_columns(self) -> list[Column]:
        """A figure is worse if it exceeded the baseline's figure and its noise in every round."""
        worse = []
        for column in COLUMNS:
            rounds = list(zip(column.values(self.baseline), column.values(self.current)))
            if rounds and all(new > old * column.factor + column.margin for old, new in rounds):
                worse.append(column)
        return worse

    def passes(self) -> bool:
        return self.failure is None and not self.worse_columns()
