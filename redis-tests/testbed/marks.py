"""Marks the tests that `./capstan test` runs. Mark one short test of each suite's main feature."""

import functools
from typing import Any, Callable, Iterator

Test = Callable[[Any], None]
Generator = Callable[[Any], Iterator[tuple[str, Test]]]


def quick(test: Test) -> Test:
    """Returns a marked copy, because a generator may yield one function under several names."""
    marked = functools.wraps(test)(lambda context: test(context))
    marked.is_quick = True
    return marked


def quick_among(*names: str) -> Callable[[Generator], Generator]:
    """Decorates a suite's tests(), and marks the generated tests with these names."""
    def decorate(generate: Generator) -> Generator:
        def tests(context: Any) -> Iterator[tuple[str, Test]]:
            generated = list(generate(context))
            unknown = set(names) - {name for name, _ in generated}
            assert not unknown, "tests() does not generate %s" % sorted(unknown)
            return ((name, quick(test) if name in names else test) for name, test in generated)

        return tests

    return decorate
