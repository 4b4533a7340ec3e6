"""Checks that STRONG commands on one number are linearizable while weak writes change the same number.

The reference is a plain register. A weak write, like a STRONG write without a reply, takes effect at most once, at any
time after it was sent. The search in linearizability.py would try every subset of those. Here each value names the
writes that made it, so the search is over the order of the STRONG commands only: an assignment has its own high bits,
an increment has its own low bit, and 0 stands for a missing value.
"""

from dataclasses import dataclass
from typing import Iterator, NamedTuple

from testbed.checkers.linearizability import NEVER

INCREMENT_BITS = 40
INCREMENTS = (1 << INCREMENT_BITS) - 1


@dataclass(frozen=True)
class Access:
    begin: float
    end: float  # NEVER for a weak write, or a write without a reply
    saw: int | None = None  # the value before the command, if the reply tells it
    assigns: int | None = None
    adds: int = 0


class _State(NamedTuple):
    value: int = 0
    placed: frozenset[int] = frozenset()  # indexes into the history


def _catch_up(history: list[Access], state: _State, wanted: int, deadline: float) -> _State | None:
    """Applies the fewest weak writes, sent before the deadline, that lead to the wanted value."""
    value, used = state.value, set()
    unused = [n for n, a in enumerate(history) if a.end == NEVER and a.begin <= deadline and n not in state.placed]
    if (value ^ wanted) & ~INCREMENTS or value & ~wanted:
        value = wanted & ~INCREMENTS
        assignments = [n for n in unused if history[n].assigns == value]
        if not assignments:
            return None
        used.add(assignments[0])
    for number in unused:
        if history[number].adds & wanted & ~value:
            value += history[number].adds
            used.add(number)
    return _State(value, state.placed | used) if value == wanted else None


def _successors(history: list[Access], state: _State, remaining: list[int]) -> Iterator[_State]:
    deadline = min(history[number].end for number in remaining)
    for number in remaining:
        access = history[number]
        if access.begin > deadline:
            return
        before = state if access.saw is None else _catch_up(history, state, access.saw, deadline)
        if before is not None:
            value = before.value + access.adds if access.assigns is None else access.assigns
            yield _State(value, before.placed | {number})


def is_linearizable(history: list[Access]) -> bool:
    history = sorted(history, key=lambda access: access.begin)
    stack = [_State()]
    visited = set(stack)
    while stack:
        state = stack.pop()
        remaining = [n for n, access in enumerate(history) if access.end != NEVER and n not in state.placed]
        if not remaining:
            return True
        fresh = set(_successors(history, state, remaining)) - visited
        visited |= fresh
        stack.extend(fresh)
    return False
