"""Decides whether a series of measurements keeps growing.

The first quarter of a run is warm-up. A series keeps growing if it rises by more than its tolerance from the second
quarter to the third, and again from the third to the fourth. A quarter counts with its troughs and with its peaks, so
the phase of a sawtooth does not matter, and neither do a few outliers.

A series with a known bound may rise. It fails as soon as one sample exceeds the bound.
"""

from collections.abc import Sequence
from dataclasses import dataclass

MIN_SECONDS = 20 * 60  # every quarter must hold whole cycles of flushes, backups and failovers
MIN_SAMPLES_PER_QUARTER = 20
TROUGHS, PEAKS = 0.1, 0.9  # quantiles
MIB = 1 << 20
MACHINE_LOAD = "load average"
BOUND = ", at most"  # appended to the name of a series, it names the bound in the same sample

Sample = dict[str, float]  # "seconds" since the start, and values named "<subject>: <kind>"


class CannotJudge(Exception):
    """The samples allow no verdict."""


@dataclass(frozen=True)
class Kind:
    """The tolerance per quarter is `absolute`, or the share `relative` of the second quarter if that is more."""

    absolute: float
    relative: float
    unit: str = ""
    scale: float = 1
    quantiles: tuple[float, ...] = (TROUGHS, PEAKS)


KINDS = {
    "allocated memory": Kind(MIB / 4, 0.01, "MiB", MIB),
    "resident memory": Kind(MIB, 0.03, "MiB", MIB),
    "disk space": Kind(MIB, 0.03, "MiB", MIB),
    "open files": Kind(1, 0),
    "threads": Kind(0, 0),
    "p99": Kind(1, 0.25, "ms", quantiles=(TROUGHS,)),  # the peaks show the other programs on the machine
}


@dataclass(frozen=True)
class Trend:
    name: str
    kind: Kind
    levels: list[float]  # of the last three quarters
    grows: bool

    def __str__(self) -> str:
        levels = "".join(f"{level / self.kind.scale:>9.{1 if self.kind.unit else 0}f}" for level in self.levels)
        return f"{self.name:<28}{levels} {self.kind.unit:<4}{'GROWS' if self.grows else ''}".rstrip()


def quantile(values: Sequence[float], share: float) -> float:
    return sorted(values)[int(share * len(values))]


def last_quarters(name: str, samples: Sequence[Sample]) -> list[list[float]]:
    length = samples[-1]["seconds"] / 4
    return [[sample[name] for sample in samples if name in sample and n < sample["seconds"] / length <= n + 1]
            for n in (1, 2, 3)]


def machine_became_busier(samples: Sequence[Sample]) -> bool:
    second, _, fourth = last_quarters(MACHINE_LOAD, samples)
    return bool(second and fourth) and quantile(fourth, TROUGHS) > quantile(second, TROUGHS) + 1


def trend(name: str, samples: Sequence[Sample]) -> Trend:
    """Returns the levels that grow, or else the troughs. For a series with a bound, it returns the maxima."""
    kind = KINDS[name.rpartition(": ")[2]]
    quarters = last_quarters(name, samples)
    if min(map(len, quarters)) < MIN_SAMPLES_PER_QUARTER:
        raise CannotJudge(f"A quarter of the run has fewer than {MIN_SAMPLES_PER_QUARTER} samples of {name}.")
    if any(name + BOUND in sample for sample in samples):
        exceeded = any(sample[name] > sample[name + BOUND] for sample in samples if name in sample)
        return Trend(name, kind, [max(quarter) for quarter in quarters], exceeded)
    trends = []
    for share in kind.quantiles:
        second, third, fourth = levels = [quantile(quarter, share) for quarter in quarters]
        tolerance = max(kind.absolute, kind.relative * second)
        trends.append(Trend(name, kind, levels, min(third - second, fourth - third) > tolerance))
    return max(trends, key=lambda each: each.grows)


def judge(samples: Sequence[Sample]) -> list[Trend]:
    if not samples or samples[-1]["seconds"] < MIN_SECONDS:
        raise CannotJudge(f"A run of under {MIN_SECONDS // 60} minutes is too short to tell growth from warm-up.")
    names = sorted({name for sample in samples for name in sample if name.rpartition(": ")[2] in KINDS})
    if not names:
        raise CannotJudge("The samples have no known measurement.")
    trends = [trend(name, samples) for name in names]
    if {each.kind for each in trends if each.grows} == {KINDS["p99"]} and machine_became_busier(samples):
        raise CannotJudge("Only the p99 grows, and so does the machine's load average. Repeat on a quiet machine.")
    return trends
