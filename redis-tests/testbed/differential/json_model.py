"""The JSON commands on plain Python values, with RESP2 replies. A place is a key followed by names and indexes."""

import copy
import functools
import json
import math
import operator
import re

from testbed.differential.json_generator import Json, children, is_number

ERROR = "an error"
TYPES = {type(None): b"null", bool: b"boolean", int: b"integer", float: b"number", str: b"string", list: b"array",
         dict: b"object"}


class Refused(Exception):
    pass


def require(condition):
    if not condition:
        raise Refused()


def text_of(value):
    text = json.dumps(value, separators=(",", ":"), ensure_ascii=False)
    text = re.sub(r"(\d)\.?(\d*)e-05", r"0.0000\1\2", text)
    return re.sub(r"(?<=\d)e\+?(-?)0*", r"e\1", text).encode()


def merged(value, patch):
    if not isinstance(patch, dict):
        return copy.deepcopy(patch)
    result = dict(value) if isinstance(value, dict) else {}
    for name, change in patch.items():
        result[name] = merged(result.get(name), change)
        if change is None:
            del result[name]
    return result


def calculated(operation, a, b):
    exact = operation(a, b)
    if all(isinstance(each, int) and -2**63 <= each < 2**63 for each in (a, b, exact)):
        return exact
    require(math.isfinite(exact))
    return operation(float(a), float(b))


def outermost(places):
    distinct = set(places)
    return sorted(place for place in distinct if not any(place[:end] in distinct for end in range(len(place))))


def nearest(array, index):
    return max(0, min(index + len(array) if index < 0 else index, len(array) - 1))


class Model:
    def __init__(self):
        self.documents = {}

    def run(self, command):
        before = json.dumps(self.documents)
        arguments = [each.value if isinstance(each, Json) else each for each in command[1:]]
        try:
            return getattr(self, command[0].lower().replace(".", "_"))(*arguments)
        except Refused:
            self.documents = json.loads(before)
            return ERROR

    def at(self, place):
        return functools.reduce(operator.getitem, place, self.documents)

    def put(self, place, value):
        self.at(place[:-1])[place[-1]] = copy.deepcopy(value)

    def subtree(self, place):
        return [place] + [inner for child in children(self.at(place)) for inner in self.subtree((*place, child))]

    def find(self, key, segments):
        places = [(key,)] if key in self.documents else []
        for descends, selectors in segments:
            parents = [inner for place in places for inner in self.subtree(place)] if descends else places
            places = [(*parent, child) for parent in parents for pick in selectors
                      for child in pick(self.at(parent), self.documents[key])]
        return places

    def values(self, key, path):
        return [self.at(place) for place in self.find(key, path.segments)]

    def find_or_create(self, key, path):
        if places := self.find(key, path.segments):
            return places
        places = [(key,)]
        if path.segments:
            require(key in self.documents and None not in path.static and isinstance(path.static[-1], str))
            places = [(*parent, path.static[-1]) for parent in self.find(key, path.segments[:-1])
                      if isinstance(self.at(parent), dict)]
        for place in places:
            self.put(place, None)
        return places

    def json_set(self, key, path, value, condition=None):
        if condition == ("NX" if self.values(key, path) else "XX"):
            return None
        places = self.find_or_create(key, path)
        for place in outermost(places):
            self.put(place, value)
        return b"OK" if places else None

    def json_mset(self, *arguments):
        for start in range(0, len(arguments), 3):
            require(self.json_set(*arguments[start:start + 3]))
        return b"OK"

    def json_merge(self, key, path, patch):
        places = self.find_or_create(key, path)
        for place in sorted(set(places), key=len, reverse=True):
            self.put(place, merged(self.at(place), patch))
            if patch is None and len(place) > 1 and isinstance(place[-1], str):
                del self.at(place[:-1])[place[-1]]
        return b"OK" if places else None

    def json_del(self, key, path):
        places = outermost(self.find(key, path.segments))
        for place in reversed(places):
            del self.at(place[:-1])[place[-1]]
        return len(places)

    json_forget = json_del

    def json_clear(self, key, path):
        require(key in self.documents)
        places = [place for place in outermost(self.find(key, path.segments))
                  if self.at(place) and not isinstance(self.at(place), (str, bool))]
        for place in places:
            self.put(place, 0 if is_number(self.at(place)) else type(self.at(place))())
        return len(places)

    def json_get(self, key, *paths):
        if key not in self.documents:
            return None
        found = {path.text: self.values(key, path) for path in paths}
        if all(path.legacy for path in paths):
            require(all(found.values()))
            found = {text: values[0] for text, values in found.items()}
        return text_of(found if len(paths) > 1 else found[paths[0].text])

    def json_mget(self, *arguments):
        *keys, path = arguments
        return [None if self.lacks(key, path) else self.json_get(key, path) for key in keys]

    def lacks(self, key, path):
        return path.legacy and not self.values(key, path)

    def read(self, key, path, kind, function):
        if key not in self.documents:
            return require(path.legacy)
        results = [function(value) if isinstance(value, kind) else None for value in self.values(key, path)]
        require(not path.legacy or results and results[0] is not None)
        return results[0] if path.legacy else results

    def json_type(self, key, path):
        if key not in self.documents or self.lacks(key, path):
            return None
        return self.read(key, path, object, lambda value: TYPES[type(value)])

    def json_strlen(self, key, path):
        return self.read(key, path, str, lambda value: len(value.encode()))

    def json_arrlen(self, key, path):
        return self.read(key, path, list, len)

    def json_objlen(self, key, path):
        return None if self.lacks(key, path) else self.read(key, path, dict, len)

    def json_objkeys(self, key, path):
        return None if self.lacks(key, path) else self.read(key, path, dict, lambda value: list(map(str.encode, value)))

    def json_arrindex(self, key, path, wanted, start, stop):
        def search(array):
            indexes = children(array)[nearest(array, start):stop or None]
            return next((i for i in indexes if array[i] == wanted and type(array[i]) is type(wanted)), -1)

        require(key in self.documents)
        return self.read(key, path, list, search)

    def update(self, key, path, kinds, change, result=lambda old, new: len(new)):
        require(key in self.documents)
        places, results = self.find(key, path.segments), {}
        for number, place in sorted(enumerate(places), key=lambda pair: -len(pair[1])):
            if type(old := self.at(place)) in kinds:
                self.put(place, change(old))
                results[number] = result(old, self.at(place))
        require(results or not path.legacy)
        return results[max(results)] if path.legacy else [results.get(number) for number in range(len(places))]

    def json_numincrby(self, key, path, number, operation=operator.add):
        return text_of(self.update(key, path, [int, float], lambda old: calculated(operation, old, number),
                                   lambda _, new: new))

    def json_nummultby(self, key, path, number):
        return self.json_numincrby(key, path, number, operator.mul)

    def json_toggle(self, key, path):
        return self.update(key, path, [bool], operator.not_, lambda _, new: text_of(new) if path.legacy else int(new))

    def json_strappend(self, key, path, suffix):
        return self.update(key, path, [str], lambda old: old + suffix, lambda _, new: len(new.encode()))

    def json_arrappend(self, key, path, *values):
        return self.update(key, path, [list], lambda old: [*old, *values])

    def json_arrinsert(self, key, path, index, value):
        return self.update(key, path, [list],
                           lambda old: require(abs(index) <= len(old)) or [*old[:index], value, *old[index:]])

    def json_arrpop(self, key, path, index):
        return self.update(key, path, [list], lambda old: old[:nearest(old, index)] + old[nearest(old, index) + 1:],
                           lambda old, _: text_of(old[nearest(old, index)]) if old else None)

    def json_arrtrim(self, key, path, start, stop):
        return self.update(key, path, [list], lambda old: old[start:nearest(old, stop) + 1])
