"""The figures of a run, and what follows from them."""
import dataclasses
import statistics
from collections.abc import Iterable, Sequence

FLAGGED_GROWTH = 4  # a deeper tree and misses of the processor's cache explain less than this
FLAGGED_RISE = 1.1
HIGH_RATIO = 1.5


@dataclasses.dataclass
class Result:
    """One row at one size in one setup. Costs are CPU microseconds per operation, summed over the servers."""
    setup: str
    row: str
    size: int
    unit: str
    job: int = 0
    growth_only: bool = False
    cost: float | None = None
    flush: float = 0  # a part of the cost
    baseline: float | None = None
    references: dict[str, float] = dataclasses.field(default_factory=dict)
    problems: list[str] = dataclasses.field(default_factory=list)
    too_slow: bool = False  # larger sizes were left out

    @property
    def reference(self) -> float | None:
        return min(self.references.values(), default=None)

    @property
    def ratio(self) -> float | None:
        return self.cost / self.reference if self.cost and self.reference else None

    @property
    def change(self) -> float | None:
        return self.cost / self.baseline if self.cost and self.baseline else None


def mean(figures: Iterable[float | None]) -> float | None:
    known = [figure for figure in figures if figure]
    return statistics.geometric_mean(known) if known else None


def mean_change(results: Iterable[Result]) -> float | None:
    """Compares the builds directly, so that the noise of the peers has no part in it."""
    return mean(result.change for result in results if not result.growth_only)


def has_risen(results: Iterable[Result]) -> bool:
    return (mean_change(results) or 0) >= FLAGGED_RISE


def growth(series: Sequence[Result]) -> float:
    """How much more the largest size costs than the cheapest one, for the same amount of work.

    The flush is left out, because a sample changes more different rows of a large value than of a small one.
    """
    costs = [(result.cost - result.flush) / result.size ** result.job for result in series if result.cost]
    return costs[-1] / min(costs) if costs else 1


def grows(series: Sequence[Result]) -> bool:
    return growth(series) > FLAGGED_GROWTH or series[-1].too_slow
