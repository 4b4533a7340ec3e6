#!/usr/bin/env python3
"""Draws docs/plots/*.svg from the tables of docs/reference/performance.md, so that each figure is recorded in one
place."""
import argparse
import dataclasses
import pathlib

import svg

DOCS = pathlib.Path(__file__).resolve().parent.parent / "docs"
PAIR = {"Capstan": "#1f5f9f", "the fastest peer": "#d9822b"}
LEVELS = {"STRONG": "#1f5f9f", "EVENTUAL": "#5a8fc2", "LOCAL": "#a5c6e5"}
RATIOS_HEADING = "Beside Redis and Kvrocks"
RATIO_PANELS = {"GET/s": "uniform GET", "mix/s": "Zipfian, 80 % GET", "SET/s": "uniform SET"}


@dataclasses.dataclass
class Plot:
    """A bar chart of the columns that end in "thousand/s", in the first table under a heading."""

    name: str
    heading: str
    label: str  # of a row; column names in braces are filled in
    series: dict[str, str]  # name and colour of each of a row's rates


PLOTS = [
    Plot("one-node", "One node", "{command}, P {P}", PAIR),
    Plot("three-nodes", "Three nodes", "{command}, P {P}", PAIR),
    Plot("mixed", "Mixed workloads", "{workload}, P {P}", LEVELS),
]


def table(page: str, heading: str) -> list[dict[str, str]]:
    section = page.partition(f"# {heading}\n")[2].partition("\n#")[0]
    lines = section[section.find("\n|"):].partition("\n\n")[0].splitlines()
    rows = [[cell.strip(" *") for cell in line.split("|")[1:-1]] for line in lines if line.startswith("|")]
    if not rows:
        raise SystemExit(f'performance.md has no table under "{heading}"')
    return [dict(zip(rows[0], row)) for row in rows[2:]]


def rates_of(row: dict[str, str]) -> list[float]:
    return [1e3 * float(figure.replace(",", ""))
            for column, cell in row.items() if column.endswith("thousand/s") for figure in cell.split("/")]


def draw(plot: Plot, rows: list[dict[str, str]]) -> str:
    labels = [plot.label.format_map(row) for row in rows]
    rates = {name: [rates_of(row)[index] for row in rows] for index, name in enumerate(plot.series)}
    return svg.bars(plot.heading, "commands per second", labels, rates, list(plot.series.values()))


def draw_ratios(rows: list[dict[str, str]]) -> str:
    """Takes the table of `bench large --ratios`. An empty cell or a rate of 0 gets no point."""
    panels: dict[str, dict[str, list[tuple[float, float]]]] = {title: {} for title in RATIO_PANELS.values()}
    for row in rows:
        for column, title in RATIO_PANELS.items():
            points = panels[title].setdefault(row["server"], [])
            if rate := float(row[column].replace(",", "") or 0):
                points.append((float(row["data / memory"]), rate))
    return svg.log_panels(RATIOS_HEADING, "data / memory", "commands per second", panels, [*PAIR.values(), "#2da44e"])


def pictures(page: str) -> dict[str, str]:
    """Returns the SVG text of each plot, by its name."""
    bars = {plot.name: draw(plot, table(page, plot.heading)) for plot in PLOTS}
    return {**bars, "ratios": draw_ratios(table(page, RATIOS_HEADING))}


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    for name, picture in pictures((DOCS / "reference/performance.md").read_text()).items():
        path = DOCS / "plots" / f"{name}.svg"
        path.write_text(picture)
        print(path)


if __name__ == "__main__":
    main()
