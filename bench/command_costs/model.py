"""The types that describe a row. templates.py explains the notation of their commands."""
import random
from typing import NamedTuple

from command_costs import templates

# The power of the size with which a row's job grows.
FLAT, LINEAR, QUADRATIC = 0, 1, 2
MOST_KEYS = 500


class Sizes(NamedTuple):
    unit: str
    ranges: tuple[tuple[int, int], ...]  # a run draws one size from each
    total: int = 0  # small values are spread over several keys, which together have about this size

    def draw(self, source: random.Random) -> list[int]:
        return [source.randint(*bounds) for bounds in self.ranges]

    def keys(self, size: int) -> int:
        return max(1, min(MOST_KEYS, self.total // size))

    def only(self, *ranges: tuple[int, int]) -> "Sizes":
        return self._replace(ranges=ranges)


ELEMENTS = Sizes("elements", ((4, 16), (500, 2000), (70_000, 100_000)), 4000)
BYTES = Sizes("bytes", ((100, 200), (5000, 20_000), (700_000, 1_000_000)), 1_000_000)
KEYS = Sizes("keys", ((500, 2000), (70_000, 100_000)))
FEW_KEYS = KEYS.only(KEYS.ranges[0])


class Each(NamedTuple):
    """Runs for each element of each key, with {r} counting from 1 to the size."""
    command: str
    item: str = ""  # if given, one command takes the items of many elements


class Data(NamedTuple):
    """The keys that a row finds. A step that is a string runs once for each key."""
    sizes: Sizes
    steps: tuple[str | Each, ...] = ()

    def sized(self, *ranges: tuple[int, int]) -> "Data":
        return self._replace(sizes=self.sizes.only(*ranges))

    def small(self) -> "Data":
        return self.sized(self.sizes.ranges[0])

    def then(self, *steps: str | Each) -> "Data":
        return self._replace(steps=self.steps + steps)

    def elements(self, size: int) -> int:
        """The number of elements that filling one key writes."""
        return size * sum(isinstance(step, Each) for step in self.steps)


class Row(NamedTuple):
    """An operation of one or more commands. Repeating it must leave the data at about its size."""
    operation: str
    data: Data
    job: int = FLAT
    label: str = ""  # replaces the names of the commands
    before: str = ""  # runs for each operation, untimed, to make what the operation uses up
    ask: str = ""  # a command whose reply supplies {answer1}, {answer2} and so on
    settings: tuple[tuple[str, str], ...] = ()  # for CONFIG SET
    expires: bool = False  # the time includes the expiry of all keys
    growth_only: bool = False  # runs without peers, and counts in no mean
    in_multi: bool = False  # each pipeline is one transaction
    lengths: Sizes | None = None  # the length of the pipeline grows, instead of the data
    siblings: bool = False  # two nodes that cannot reach each other both fill the data
    deep: bool = False  # runs only with --deep
    family: str = ""

    @property
    def commands(self) -> list[str]:
        return templates.command_names(self.operation)

    @property
    def name(self) -> str:
        return f"{self.family}/{self.label or ', '.join(self.commands)}"


def on(data: Data, *operations: str, job: int = FLAT) -> list[Row]:
    return [Row(operation, data, job) for operation in operations]
