"""Writes the results as Markdown."""
import collections
from collections.abc import Callable, Iterable, Sequence

from command_costs.results import HIGH_RATIO, Result, grows, growth, has_risen, mean, mean_change
from command_costs.setups import SETUPS


def _figure(value: float | None) -> str:
    return "" if value is None else f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def _table(title: str, head: Sequence[str], lines: Iterable[Sequence[str]], left: int = 2) -> list[str]:
    """The first `left` columns have text, and the others figures. A table without lines is left out."""
    rule = ["---"] * left + ["---:"] * (len(head) - left)
    body = [f"| {' | '.join(cells)} |" for cells in (head, rule, *lines)]
    return [f"## {title}", "", *body, ""] if len(body) > 2 else []


def _grouped(results: Iterable[Result], key: Callable[[Result], str]) -> dict[str, list[Result]]:
    groups = collections.defaultdict(list)
    for result in results:
        groups[key(result)].append(result)
    return groups


def _rows(title: str, results: Sequence[Result], has_baseline: bool) -> list[str]:
    head = ["row", "setup", "size", "CPU µs", "of that, flush", "reference", "ratio"]
    head += ["baseline", "change"] * has_baseline
    return _table(title, head, ([
        result.row, result.setup, f"{result.size:,} {result.unit}",
        *map(_figure, (result.cost, result.flush or None, result.reference, result.ratio, result.baseline,
                       result.change))][:len(head)] for result in results))


def _costs(series: Sequence[Result]) -> str:
    costs = [f"{result.size:,}: {_figure(result.cost - result.flush)}" for result in series if result.cost]
    return "; ".join(costs + ["too slow for more"] * series[-1].too_slow)


def _growing(results: Sequence[Result]) -> list[str]:
    flagged = filter(grows, _grouped(results, lambda result: f"{result.setup} {result.row}").values())
    head = ["row", "setup", "size: CPU µs without the flush", "growth"]
    return _table("Costs that grow faster than their job", head, (
        [series[0].row, series[0].setup, _costs(series), _figure(growth(series))]
        for series in sorted(flagged, key=growth, reverse=True)), 3)


def _means(setups: dict[str, list[Result]], has_baseline: bool) -> list[str]:
    families = _grouped((result for own in setups.values() for result in own if result.ratio),
                        lambda result: result.row.partition("/")[0])
    lines = _table("Geometric means by family", ["family", *setups], (
        [family, *(_figure(mean(result.ratio for result in own if result.setup == name)) for name in setups)]
        for family, own in sorted(families.items())), 1)
    head = ["setup", "ratio of", "ratios", f"above {HIGH_RATIO}", "mean", "change"][:6 if has_baseline else 5]
    return lines + _table("Geometric means", head, ([
        name, SETUPS[name].description, str(sum(bool(result.ratio) for result in own)),
        str(sum((result.ratio or 0) > HIGH_RATIO for result in own)), _figure(mean(result.ratio for result in own)),
        _figure(mean_change(own)) + " !" * has_risen(own)][:len(head)] for name, own in setups.items()))


def report(heading: str, results: Sequence[Result], most_rows: int | None = None) -> str:
    """`most_rows` limits the rows of each setup."""
    setups = _grouped(results, lambda result: result.setup)
    has_baseline = any(result.baseline for result in results)
    lines = [heading, ""]
    for name, own in setups.items():
        worst = sorted((result for result in own if result.cost), key=lambda result: -(result.ratio or 0))
        lines += _rows(f"Worst first: {SETUPS[name].description}", worst[:most_rows], has_baseline)
    changed = sorted((result for result in results if result.change), key=lambda result: -(result.change or 0))
    lines += _rows("Largest rises over the baseline", changed[:most_rows], has_baseline)
    lines += _growing(results) + _means(setups, has_baseline)
    problems = ([result.row, result.setup, problem, f"{result.size:,}"]
                for result in results for problem in result.problems)
    lines += _table("Errors and different replies", ["row", "setup", "problem", "size"], problems, 3)
    return "\n".join(lines)
