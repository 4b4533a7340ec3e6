"""Draws the values of the placeholders, for many operations at once."""
import functools
import random
import string
import time
from collections.abc import Mapping, Sequence

from command_costs import templates

TEXT_BYTES = 1 << 21
TOMORROW = int(time.time()) + 86_400

Column = list[str]  # one word of a command, in each operation. A character stands for a byte, as in Latin-1.
Commands = list[list[Column]]


class Contents:
    """The text and the names of one run."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        source = self.generator("contents")

        def word(shortest: int, longest: int) -> str:
            return "".join(source.choices(string.ascii_lowercase, k=source.randint(shortest, longest)))

        vocabulary = [word(3, 11) for _ in range(5000)]
        self._text = " ".join(source.choices(vocabulary, k=TEXT_BYTES // 4))[:TEXT_BYTES]
        self.key_prefix, self.member_prefix = word(4, 12) + ":", word(2, 8) + "."
        self.element_bytes, self.value_bytes = source.randint(10, 22), source.randint(80, 120)

    def generator(self, *purpose: object) -> random.Random:
        """Each purpose has its own generator, so the choice of rows does not change their contents."""
        return random.Random(repr((self.seed, *purpose)))

    def texts(self, source: random.Random, length: int, count: int) -> Column:
        text = self._text * (length // TEXT_BYTES + 2) if length > TEXT_BYTES // 2 else self._text
        return [text[start:start + length] for start in source.choices(range(len(text) - length), k=count)]


class Draw:
    """The placeholders of some operations. `keys`, `elements` and `numbers` have an item for each operation."""

    def __init__(self, contents: Contents, purpose: object, size: int, keys: Sequence[int], elements: Sequence[int],
                 numbers: Sequence[int], constants: Mapping[str, str] = {}) -> None:
        self._contents, self._purpose, self._size = contents, purpose, size
        self._keys, self._elements, self._numbers = keys, elements, numbers
        self._constants = {"n": str(size), "time": str(TOMORROW), **constants}
        self._placeholder = functools.cache(self._draw)

    def commands(self, template: str) -> Commands:
        return [list(map(self._word, words)) for words in templates.parse(template)]

    def _word(self, word: str) -> Column:
        parts = templates.PLACEHOLDER.split(word)  # text and placeholders alternate
        columns = [self._placeholder(part) if index % 2 else [part] * len(self._keys)
                   for index, part in enumerate(parts) if part or len(parts) == 1]
        return columns[0] if len(columns) == 1 else list(map("".join, zip(*columns)))

    def _draw(self, placeholder: str) -> Column:
        contents, count = self._contents, len(self._keys)
        name, _, repetition = placeholder.partition("_")
        if name in self._constants:
            return [self._constants[name]] * count
        lengths = {"e": contents.element_bytes, "v": contents.value_bytes, "s": self._size}
        if name in lengths:
            return contents.texts(contents.generator(self._purpose, placeholder), lengths[name], count)
        elements = self._elements
        if repetition:
            step = int(repetition) * 7919  # a prime, so that repetitions differ while there are enough elements
            elements = [(element + step) % self._size + 1 for element in elements]
        match name:
            case "k":
                return [f"{contents.key_prefix}{key}" for key in self._keys]
            case "r":
                return list(map(str, elements))
            case "m":
                return [f"{contents.member_prefix}{element:06}" for element in elements]
            case "x":
                return [f"{10 + element * 0.754877666 % 1:.6f}" for element in elements]  # spread evenly over a degree
            case "y":
                return [f"{50 + element * 0.569840291 % 1:.6f}" for element in elements]
            case "u":
                return list(map(str, self._numbers))
            case "next":
                return [str(self._size + number) for number in self._numbers]
            case "b":
                return [str(number % 2) for number in self._numbers]
        raise ValueError(f"there is no placeholder {{{placeholder}}}")
