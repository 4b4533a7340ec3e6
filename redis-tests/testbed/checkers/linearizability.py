"""Is a history of concurrent commands linearizable? The search of Wing and Gong (1993) with Lowe's memory of what was
tried (2017): commands are put one after the other wherever their times allow, until every reply fits or none does.

A history is a list of Operations. Commands of keys that nothing connects are checked apart, which keeps searches short
(Herlihy and Wing 1990: linearizability is local). An operation whose reply never came may have taken effect at any time
after it began, or never.
"""

import bisect
import time
from dataclasses import dataclass

from testbed.checkers.command_model import apply, choices, is_read, keys_of, normal
from testbed.cluster import APPLIED, UNKNOWN, outcome

NEVER = float("inf")


@dataclass(frozen=True)
class Operation:
    client: int
    begin: float
    end: float  # NEVER: no reply came
    command: tuple  # of words; of a transaction "MULTI" and its commands
    reply: object = None  # Reply.plain(); None also for a null


def record(history, client, command, call):
    """Returns the reply of call(), which sends `command`. The history gets the operation unless it was refused, or is
    a read with an unknown result."""
    begin, fate = time.monotonic(), UNKNOWN
    try:
        reply = call()
        fate = outcome(reply)
        return reply
    finally:
        if fate == APPLIED:
            history.append(Operation(client, begin, time.monotonic(), command, reply.plain()))
        elif fate == UNKNOWN and not is_read(command):
            history.append(Operation(client, begin, NEVER, command))


def partitions(history):
    """Lists of operations whose keys are connected by some command."""
    leader = {}

    def find(key):
        while leader.setdefault(key, key) != key:
            key = leader[key]
        return key

    for operation in history:
        first, *others = keys_of(operation.command)
        for key in others:
            leader[find(key)] = find(first)
    groups = {}
    for operation in history:
        groups.setdefault(find(keys_of(operation.command)[0]), []).append(operation)
    return list(groups.values())


class _Event:
    __slots__ = ("number", "command", "match", "before", "after")

    def __init__(self, number, command=None):
        self.number = number
        self.command = command  # of a call
        self.match = None  # of a call its return, if one came
        self.before = self.after = None


def _members(operations):
    """Set → all that was ever added to it."""
    added = {}
    for operation in operations:
        for each in operation.command[1:] if operation.command[0] == "MULTI" else [operation.command]:
            if each[0] == "SADD":
                added.setdefault(each[1], set()).update(each[2:])
    return added


def _events(operations):
    """A linked list of calls and returns in order of time, behind a head; a return comes before a call of its time. Where
    it is not known what the server chose, there is a call for each choice; one of them counts."""
    order, members = [], _members(operations)
    for number, operation in enumerate(operations):
        answered = operation.end != NEVER
        for command in choices(operation.command, answered, operation.reply, members.get(operation.command[1], ())):
            call = _Event(number, command)
            order.append((operation.begin, 1, number, call))
        if answered:
            call.match = _Event(number)
            order.append((operation.end, 0, number, call.match))
    head = last = _Event(-1)
    for _, _, _, event in sorted(order, key=lambda entry: entry[:3]):
        last.after, event.before = event, last
        last = event
    return head


def _unlink(call):
    """Takes a call and its return out of the list."""
    for event in filter(None, (call, call.match)):
        event.before.after = event.after
        if event.after:
            event.after.before = event.before


def _link(call):
    """Undoes _unlink(), the last one first."""
    for event in filter(None, (call.match, call)):
        event.before.after = event
        if event.after:
            event.after.before = event


def _has_twin(head, event, operations, placed):
    """Whether a call before this one is the same command without a reply: then that one stands for both."""
    earlier = head.after
    while earlier is not event:
        left = operations[earlier.number].end == NEVER and not placed >> earlier.number & 1
        if left and earlier.command == event.command:
            return True
        earlier = earlier.after
    return False


def _is_idle(operations, trail, command, outcome):
    """Whether the last choice is a command without a reply that this one makes as if it had never been."""
    if not trail or operations[trail[-1][0].number].end != NEVER:
        return False
    return apply(trail[-1][1], command) == outcome


def _fits(operations, initial):
    """Whether some order of the operations explains their replies."""
    head = _events(operations)
    answered = sum(operation.end != NEVER for operation in operations)
    replies = [o.reply if o.end == NEVER else normal(o.command, o.reply) for o in operations]
    state, placed, tried, trail = initial, 0, {(0, initial)}, []
    # What had no reply is tried only where nothing fits that had one: else it would be put anywhere it does no harm.
    event, unanswered = head.after, False
    while answered:
        if event and event.command:
            chosen = None
            open_ = (operations[event.number].end == NEVER) == unanswered and not placed >> event.number & 1
            if open_ and not (unanswered and _has_twin(head, event, operations, placed)):
                after, reply = apply(state, event.command)
                fits = after != state if unanswered else reply == replies[event.number]
                if fits and not _is_idle(operations, trail, event.command, (after, reply)):
                    chosen = (placed | 1 << event.number, after)
            if chosen and chosen not in tried:
                tried.add(chosen)
                trail.append((event, state))
                placed, state = chosen
                answered -= not unanswered
                _unlink(event)
                event, unanswered = head.after, False
            else:
                event = event.after
        elif not unanswered:
            event, unanswered = head.after, True
        elif not trail:
            return False
        else:
            # A reply that no order so far explains (or nothing is left to try): the last choice was wrong.
            event, state = trail.pop()
            placed &= ~(1 << event.number)
            unanswered = operations[event.number].end == NEVER
            answered += not unanswered
            _link(event)
            event = event.after
    return True


def check(history, initial=()):
    """None if the history is linearizable, else the operations of a part that is not, in order of their begins."""
    for operations in partitions(history):
        operations = sorted(operations, key=lambda operation: operation.begin)
        keys = {key for operation in operations for key in keys_of(operation.command)}
        if not _fits(operations, tuple(sorted(entry for entry in initial if entry[0] in keys))):
            return operations
    return None


def shortest(operations):
    """Of what cannot be explained, the shortest beginning that cannot."""
    ends = sorted(operation.end for operation in operations if operation.end != NEVER)

    def until(end):
        known = [operation for operation in operations if operation.begin <= end]
        return [o if o.end <= end else Operation(o.client, o.begin, NEVER, o.command) for o in known]

    first = bisect.bisect_left(ends, True, key=lambda end: check(until(end)) is not None)
    return until(ends[first])


def _words(command):
    shown = ["(%s)" % _words(word) if isinstance(word, tuple) else word for word in command]
    return " ".join(word if isinstance(word, str) else repr(word)[1:] for word in shown)


def show(operations, limit=40):
    lines = []
    for operation in operations[:limit]:
        end = "      never" if operation.end == NEVER else "%11.6f" % operation.end
        reply = "?" if operation.end == NEVER else operation.reply
        words = _words(operation.command)
        lines.append("%11.6f %s  client %d  %s → %s" % (operation.begin, end, operation.client, words, reply))
    if len(operations) > limit:
        lines.append("… %d more" % (len(operations) - limit))
    return "\n".join(lines)
