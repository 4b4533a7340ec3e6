"""Random JSON values, paths and commands. A path carries its meaning as functions, so the model parses nothing."""

import json
import operator
from dataclasses import dataclass, field

NAMES = ["a", "b", "c", "é", "x y", ""]
NUMBERS = [0, 1, 2, -3, 2.0, 0.1, -1.5, 2**63 - 1, 2**64 - 1]
SCALARS = NUMBERS + [True, False, True, None, "", "a", "ü\n\"\\", "\x01"]
LONG_TEXT = "]" * 2100  # a member with it is changed by edits instead of being rewritten
COMPARISONS = {"==": operator.eq, "!=": operator.ne, "<": operator.lt, ">=": operator.ge}


def is_number(value):
    return type(value) in (int, float)


def children(value):
    """The names or indexes."""
    return list(value) if isinstance(value, dict) else list(range(len(value))) if isinstance(value, list) else []


@dataclass
class Path:
    text: str
    legacy: bool
    segments: list = field(default_factory=list)  # (descends, selectors); a selector picks children of (value, root)
    static: list = field(default_factory=list)  # per segment: its only name or index, or None


@dataclass
class Json:
    value: object


def words(command):
    return [each.text if isinstance(each, Path) else json.dumps(each.value) if isinstance(each, Json) else each
            for each in command]


class Generator:
    def __init__(self, random, keys):
        self.random = random
        self.keys = keys

    def value(self, depth=3):
        draw = self.random.random()
        if depth == 0 or draw < (0.1 if depth == 3 else 0.4):
            return LONG_TEXT if self.random.random() < 0.08 else self.random.choice(SCALARS)
        if draw < (0.25 if depth == 3 else 0.7):
            return [self.value(depth - 1) for _ in range(self.random.randrange(5))]
        if depth == 3 and draw > 0.97:  # too large to be stored in the key's row
            return {name: self.value(1) for name in NAMES + ["m%d" % number for number in range(150)]}
        names = self.random.sample(NAMES, self.random.randint(depth - 1, depth + 3))
        return {name: self.value(depth - 1) for name in names}

    def condition(self):
        sign, bound = self.random.choice(list(COMPARISONS)), self.random.choice(NUMBERS)

        def compares(value):
            return COMPARISONS[sign](value, bound) if is_number(value) else sign == "!="

        def has(value, name):
            return isinstance(value, dict) and name in value

        return self.random.choice([
            ("@%s%r" % (sign, bound), lambda value, root: compares(value)),
            ("$.b %s %r" % (sign, bound), lambda value, root: compares(root["b"] if has(root, "b") else None)),
            ("@.a || $.c && !@.b", lambda value, root: has(value, "a") or has(root, "c") and not has(value, "b")),
        ])

    def selector(self):
        """Returns its text, its function and its only name or index."""
        draw = self.random.random()
        if draw < 0.6:
            child = self.random.choice(NAMES)
            return json.dumps(child), lambda value, root: [child] * (child in children(value)), child
        if draw < 0.75:
            return "*", lambda value, root: children(value), None
        if draw < 0.85:
            text, holds = self.condition()
            return "?(%s)" % text, lambda value, root: [at for at in children(value) if holds(value[at], root)], None
        bounds = [self.random.choice([None, -7, -2, -1, 1, 2, 7]) for _ in range(3)]
        text, index = ":".join(str(bound or "") for bound in bounds), None
        if draw < 0.93:
            index = self.random.randint(-3, 3)
            text, bounds = str(index), [index, index + 1 or None]
        return text, lambda value, root: children(value)[slice(*bounds)] if isinstance(value, list) else [], index

    def path(self, root_chance=0.1):
        legacy = self.random.random() < 0.3
        path = Path("" if legacy else "$", legacy)
        for _ in range(0 if self.random.random() < root_chance else self.random.choice([1, 1, 1, 2, 2, 3])):
            descends = self.random.random() < 0.2
            texts, picks, only = zip(*[self.selector() for _ in range(self.random.choice([1, 1, 1, 1, 2]))])
            text = ",".join(texts)
            dotted = text in ('"a"', '"b"', "*")
            path.text += (".." if descends else "." * dotted) + (text.strip('"') if dotted else "[%s]" % text)
            path.segments.append((descends, picks))
            path.static.append(None if descends or len(only) > 1 else only[0])
        path.text = path.text or "."
        return path

    def assignment(self):
        path = self.path(0.4)
        return [self.random.choice(self.keys), path, Json(self.value(2 if path.segments else 3))]

    def command(self):
        choice = self.random.choice
        target = [choice(self.keys), self.path()]
        first, second = self.random.randint(-4, 4), self.random.randint(-4, 4)
        name, *arguments = choice([
            lambda: ["SET", *self.assignment()],
            lambda: ["SET", *self.assignment(), choice(["NX", "XX"])],
            lambda: ["MSET", *self.assignment(), *self.assignment(), *self.assignment()],
            lambda: ["MERGE", *choice([self.assignment(), self.assignment(), [*target, Json(None)]])],
            lambda: ["GET", *target, *choice([[], [self.path()]])],
            lambda: ["MGET", *self.random.choices(self.keys, k=3), self.path(0.5)],
            lambda: [choice(["DEL", "FORGET", "CLEAR", "TOGGLE"]), *target],
            lambda: [choice(["TYPE", "STRLEN", "ARRLEN", "OBJLEN", "OBJKEYS"]), *target],
            lambda: [choice(["NUMINCRBY", "NUMINCRBY", "NUMMULTBY"]), *target, Json(choice(NUMBERS))],
            lambda: ["STRAPPEND", *target, Json("é\t")],
            lambda: ["ARRAPPEND", *target, Json(self.value(1)), Json(self.value(1))],
            lambda: ["ARRINSERT", *target, first, Json(self.value(1))],
            lambda: ["ARRINDEX", *target, Json(choice(SCALARS)), first, second],
            lambda: choice([["ARRPOP", *target, first], ["ARRTRIM", *target, first, second]]),
        ])()
        return ["JSON." + name, *arguments]
