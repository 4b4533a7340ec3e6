"""Reduces a failing random case, by running it again without some of its parts."""

import dataclasses
import time
from typing import Any, Callable

from testbed.differential.case_runs import Fault, fault_of
from testbed.differential.random_cases import Case


class Reduction:
    """Holds the simplest case so far that has a fault of the first one's kind."""

    def __init__(self, new_context: Callable[[], Any], case: Case, fault: Fault, seconds: float) -> None:
        self.new_context = new_context
        self.case = Case(case.setup, case.steps[:fault.steps_run])
        self.fault = fault
        self.deadline = time.monotonic() + seconds

    def run(self) -> None:
        """The set-up comes first, because a simpler one starts sooner."""
        self.with_setup(nodes=1, node=0, onlookers=dict.fromkeys(self.case.setup.onlookers, 0))
        self.with_setup(crashes=False)
        self.with_setup(port="port")
        shorten([*self.case.setup.onlookers.items()], lambda kept: self.with_setup(onlookers=dict(kept)))
        self.shorten_step(len(self.case.steps) - 1)
        last = self.case.steps[-1:]
        shorten(self.case.steps[:-1], lambda kept: self.fails(Case(self.case.setup, kept + last)))
        self.with_setup(shards=1)
        self.with_setup(workers=1)
        shorten([*self.case.setup.directives.items()], lambda kept: self.with_setup(directives=dict(kept)))
        for place in range(len(self.case.steps)):
            self.shorten_step(place)

    def fails(self, case: Case) -> bool:
        if case == self.case or time.monotonic() > self.deadline:
            return False
        fault = fault_of(self.new_context(), case)
        if fault is None or fault.kind != self.fault.kind:
            return False
        self.case, self.fault = case, fault
        return True

    def with_setup(self, **changes: Any) -> bool:
        return self.fails(Case(dataclasses.replace(self.case.setup, **changes), self.case.steps))

    def shorten_step(self, place: int) -> None:
        def fails_with(kept: list[Any]) -> bool:
            steps = self.case.steps
            shorter = step._replace(levels=[level for level, _ in kept], commands=[words for _, words in kept])
            return bool(kept) and self.fails(Case(self.case.setup, [*steps[:place], shorter, *steps[place + 1:]]))

        if place >= 0:
            step = self.case.steps[place]
            shorten([*zip(step.levels, step.commands)], fails_with)


def shorten(items: list[Any], fails_with: Callable[[list[Any]], bool]) -> None:
    """Tries the list without all its items, then without each half, and so on. It keeps every cut that still fails."""
    size = len(items)
    while size > 0:
        start = 0
        while start < len(items):
            kept = items[:start] + items[start + size:]
            if fails_with(kept):
                items = kept
            else:
                start += size
        size = (size + 1) // 2 if size > 1 else 0
