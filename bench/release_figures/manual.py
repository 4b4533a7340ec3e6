"""Writes the reference page from its template, the plots from that page, and the README's table."""
import re
from pathlib import Path

import plots
from release_figures import tables
from release_figures.parts import CLOUD_MEMORY_MIB, PARTS
from release_figures.results import Refused, Results, Setup

TEMPLATE = Path(__file__).with_name("performance.md.in")
PLACE = re.compile(r"\{\{([\w-]+)\}\}")
PAGE = "docs/reference/performance.md"
BEGIN, END = "<!-- `./capstan bench release` writes from here -->", "<!-- to here -->"


def headline_span(readme: str) -> tuple[int, int]:
    """Finds the markers with the text between them, or else the first table under the heading."""
    match = (re.search(f"(?s)({re.escape(BEGIN)}.*?{re.escape(END)}\n)", readme)
             or re.search(r"(?m)^## Performance\n(?:[^|#\n].*\n|\n)*((?:\|.*\n)+)", readme))
    if not match:
        raise Refused(f'README.md needs a table under "## Performance", or the lines {BEGIN} and {END}')
    return match.span(1)


def table_text(table: tables.Table, results: Results) -> str:
    return tables.markdown(list(table.rows(*(results.records[name] for name in table.parts))))


def page(results: Results, setup: Setup) -> str:
    peers = [name.capitalize() for name in setup.peers.values()]
    places = {"cloud-memory": f"{CLOUD_MEMORY_MIB} MiB",
              "setup": tables.markdown([{"Capstan": f"version {setup.version}", "commit": f"`{setup.commit}`",
                                         "machine": setup.machine, "peers": ", ".join(peers)}])}
    if setup.is_short:
        places["setup"] += "\n\n**These figures are from `--short`, and mean nothing.**"
    for name, table in tables.TABLES.items():
        commands = "\n".join(PARTS[part].command(setup.is_short) for part in table.parts)
        places[name] = f"```text\n{commands}\n```\n\n{table_text(table, results)}"
    return PLACE.sub(lambda place: places[place[1]], TEMPLATE.read_text())


def headline(results: Results, setup: Setup) -> str:
    killed = next(record for record in results.records["failover"] if record["name"] == "killed")
    return (f"{BEGIN}\n"
            f"Thousands of commands a second with 50 clients, from `./capstan bench release` for Capstan "
            f"{setup.version}.\nAll servers and the load generator share one machine: {setup.machine}.\n\n"
            f"{table_text(tables.HEADLINE, results)}\n\n"
            f"STRONG writes resume a median of [{killed['median_ms']:.0f} ms]({PAGE}#failover) after the leader is "
            f"killed.\n{END}\n")


def write(results: Results, root: Path) -> list[Path]:
    """Writes into the project at `root`, and returns the files. Those of a short run go to the results' folder."""
    if not results.setup or results.missing():
        raise Refused(f"the manual is unchanged, because these parts have no result: {', '.join(results.missing())}. "
                      "A run without --write measures only them")
    readme = (root / "README.md").read_text()
    begin, end = headline_span(readme)
    text = page(results, results.setup)
    files = {PAGE: text, "README.md": readme[:begin] + headline(results, results.setup) + readme[end:],
             **{f"docs/plots/{name}.svg": picture for name, picture in plots.pictures(text).items()}}
    target = results.folder / "manual" if results.setup.is_short else root
    for name, content in files.items():
        (target / name).parent.mkdir(parents=True, exist_ok=True)
        (target / name).write_text(content)
    return [target / name for name in files]
