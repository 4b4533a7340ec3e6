"""Hands a benchmark's figures to other programs, as unformatted numbers."""
import json
from collections.abc import Sequence
from pathlib import Path
from typing import Any

Record = dict[str, Any]


def save(folder: Path, benchmark: str, records: Sequence[Record]) -> None:
    """Writes BENCHMARK.figures.json, with one record for each measurement."""
    (folder / f"{benchmark}.figures.json").write_text(json.dumps(records, indent=1))


def load(folder: Path, benchmark: str) -> list[Record]:
    return list(json.loads((folder / f"{benchmark}.figures.json").read_text()))
