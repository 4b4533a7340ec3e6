"""Formats the results as one Markdown table, followed by the errors and the verdict."""
import collections
import statistics
from collections.abc import Iterator, Mapping

from everyday_use.judge import COLUMNS, Column, Result

LEGEND = """Cells are medians of the rounds, and ! marks a figure that got worse. "missing" counts events and jobs.
A level's column has its longest wait, and MiB is the largest node's peak. CPU time and bytes are per request."""


def number(value: float) -> str:
    return f"{value / 1000:.0f}k" if value >= 10_000 else f"{value:.0f}"


def cell(result: Result, column: Column) -> str:
    if result.failure is not None:
        return "?"
    sides = [column.values(result.baseline), column.values(result.current)]
    text = " → ".join(number(statistics.median(values)) for values in sides if values)
    return f"! {text}" if column in result.worse_columns() else text


def table(results: Mapping[str, Result]) -> Iterator[str]:
    lines = [["row", "rounds", *(column.title for column in COLUMNS)]]
    for name, result in results.items():
        lines.append([name, str(len(result.current)), *(cell(result, column) for column in COLUMNS)])
    name_width, *widths = (max(map(len, cells)) for cells in zip(*lines))
    lines.insert(1, ["-" * name_width, *(":".rjust(width, "-") for width in widths)])
    for name, *cells in lines:
        yield "| " + " | ".join([name.ljust(name_width), *map(str.rjust, cells, widths)]) + " |"


def errors(results: Mapping[str, Result]) -> Iterator[str]:
    """Lists the errors of all rounds, because a median hides the rare ones."""
    for name, result in results.items():
        for side, samples in (("the baseline", result.baseline), ("this build", result.current)):
            counts: collections.Counter[str] = collections.Counter()
            for sample in samples:
                counts.update(sample.errors)
                counts["missing events"] += int(sample.figures["missing_events"])
            if found := [f"{count} {kind}" for kind, count in counts.items() if count]:
                yield f"- {name}, all rounds of {side}: {', '.join(found)}"


def verdict(results: Mapping[str, Result]) -> Iterator[str]:
    for name, result in results.items():
        if result.failure is not None:
            yield f"- NOT MEASURED: {name}: {result.failure}"
        elif worse := result.worse_columns():
            yield f"- WORSE: {name}: {', '.join(column.title for column in worse)}"
    if all(result.baseline and result.passes() for result in results.values()):
        yield "Nothing got worse."


def report(heading: str, results: Mapping[str, Result]) -> str:
    paragraphs = [heading, LEGEND, *("\n".join(part(results)) for part in (table, errors, verdict))]
    return "\n\n".join(filter(None, paragraphs)) + "\n"
