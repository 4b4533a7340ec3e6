"""Runs the chosen rows in all setups. The targets take turns at each case, so that they meet the same noise."""
import argparse
import collections
import sys
from collections.abc import Iterator, Mapping, Sequence

import servers
from command_costs import measure, replies, results, table
from command_costs.contents import Contents
from command_costs.measure import Run, Sample
from command_costs.model import Row
from command_costs.results import Result
from command_costs.rows import IDLE
from command_costs.setups import SETUPS, Sides, Starter
from command_costs.targets import Target
from command_costs.workload import Case, Fill, Workload
from everyday_use.baseline import FAILURES

MOST_ELEMENTS = 40_000  # without --deep, larger fills are compared only on one node, because they take most of the time
GIVE_UP_US = 300_000  # for one operation or long pipeline; the next size might take minutes


def plan(rows: Sequence[Row], options: argparse.Namespace, writers: frozenset[str]) -> list[Case]:
    """Orders the cases so that those with the same data follow each other, and a row's sizes ascend."""
    contents = Contents(options.seed)
    groups: dict[object, list[Case]] = collections.defaultdict(list)
    for row in rows:
        sizes = row.data.sizes.draw(contents.generator(row.data))
        lengths = row.lengths.draw(contents.generator(row.name)) if row.lengths else []
        batch_size = min(sizes[0], 400) if options.check else sizes[0]
        pairs = [(batch_size, length) for length in lengths] or list(zip(sizes, sizes))
        chosen = {"small": pairs[:1], "medium": pairs[1:-1] or pairs[:1], "large": pairs[-1:]}
        for size, shown in sorted({pair for name in options.sizes for pair in chosen[name]}):
            fill = Fill(contents, row.data, size, min(row.data.sizes.keys(size), 2 if options.check else sys.maxsize))
            groups[row.data].append(Case(row, fill, shown))
    return [case for group in groups.values() for case in sorted(group, key=lambda case: (
        case.fill.size, case.row.growth_only, not writers.isdisjoint(case.row.commands), case.size))]


class Survey:
    def __init__(self, options: argparse.Namespace) -> None:
        self._options = options
        self._sides = Starter(options).start()
        sink = servers.capstan("no", label="sink", binary=options.server)
        self._settings = measure.Settings(0 if options.check else options.milliseconds / 1000,
                                          table.writers(sink.command("COMMAND")), sink.port)
        self._series: dict[tuple[str, str], list[Result]] = collections.defaultdict(list)

    def run(self, rows: Sequence[Row]) -> Iterator[Result]:
        if IDLE in rows and not self._options.check:
            setups = [name for name in self._sides if not SETUPS[name].is_http]
            samples = measure.idle(self._targets(IDLE, setups))
            yield from (self._result(name, IDLE, 1, samples) for name in setups)
        cases = plan([row for row in rows if row != IDLE], self._options, self._settings.writers)
        for number, case in enumerate(cases):
            if number % 50 == 49:
                print(f"{number + 1} of {len(cases)} cases", file=sys.stderr)
            yield from self._run_case(case)

    def stop(self) -> None:
        """Shuts the measured build's servers down cleanly."""
        for sides in self._sides.values():
            for member in sides.current.group.members:
                member.stop()

    def _applies(self, name: str, case: Case) -> bool:
        row, setup, series = case.row, SETUPS[name], self._series[name, case.row.name]
        if series and (series[-1].cost or 0) * (series[-1].size if row.lengths else 1) > GIVE_UP_US:
            series[-1].too_slow = True
            return False
        if row.growth_only:
            if row.lengths and not row.in_multi:
                return setup.level == "STRONG"  # only these commands read each other's uncommitted effects
            return not setup.is_http and (bool(setup.level) or not row.siblings)
        return name == "node" or self._options.deep or not series or row.data.elements(case.size) <= MOST_ELEMENTS

    def _targets(self, row: Row, setups: Sequence[str]) -> list[Target]:
        targets: list[Target | None] = []
        for sides in map(self._sides.__getitem__, setups):
            targets += [sides.current] if row.growth_only else [sides.current, sides.baseline, *sides.references]
        return list(dict.fromkeys(filter(None, targets)))

    def _run_case(self, case: Case) -> Iterator[Result]:
        row, workload = case.row, Workload(case)
        setups = [name for name in self._sides if self._applies(name, case)]
        targets = self._targets(row, setups)
        case.fill.contents.generator(row.name, case.size).shuffle(targets)  # neither build always runs first
        try:
            samples = {target: Run(target, workload, self._settings).sample() for target in targets}
        except FAILURES as failure:
            raise RuntimeError(f"in {row.name} at size {case.size}: {failure!r}") from failure
        for name in setups:
            current, series = self._sides[name].current, self._series[name, row.name]
            if name != "node" and name != "strong" and replies.NOT_OFFERED.search(samples[current].error or ""):
                continue
            series.append(result := self._result(name, row, case.size, samples))
            if row.growth_only and result.cost and results.grows(series):  # other work may have run meanwhile
                result.cost = min(result.cost, Run(current, workload, self._settings).sample().cost_us or result.cost)
            yield result

    def _result(self, name: str, row: Row, size: int, samples: Mapping[Target, Sample]) -> Result:
        sides: Sides = self._sides[name]
        ours = samples[sides.current]
        result = Result(name, row.name, size, (row.lengths or row.data.sizes).unit, row.job, row.growth_only,
                        ours.cost_us, ours.flush_us)
        if ours.error:
            result.problems.append(ours.error)
        if ours.error or row.growth_only:
            return result
        for target in filter(None, [sides.baseline, *sides.references]):
            theirs = samples[target]
            if theirs.error:
                if target is not sides.baseline and not replies.UNKNOWN.search(theirs.error):
                    result.problems.append(f"{target.label} answers {theirs.error}")
            elif difference := replies.difference(row, ours.values or [], theirs.values or []):
                result.problems.append(f"the reply differs from that of {target.label}: {difference}")
            elif target is sides.baseline:
                result.baseline = theirs.cost_us
            elif theirs.cost_us:
                result.references[target.label] = theirs.cost_us
        return result
