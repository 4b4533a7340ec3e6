"""The saved results of a run: one file for each part, which also says what was measured, and where."""
import dataclasses
import json
from pathlib import Path

from figures import Record
from release_figures.parts import PARTS


class Refused(Exception):
    """The run cannot go on. The text says why, and what to do."""


@dataclasses.dataclass(frozen=True)
class Setup:
    """Results belong to one run only if their setups are equal."""

    version: str
    programs: dict[str, str]  # the SHA-256 of each
    machine: str
    machine_id: str
    peers: dict[str, str]  # such as "valkey": "Valkey 9.1.0"
    is_short: bool
    commit: str = dataclasses.field(compare=False)  # a later commit may build the same programs

    def differences(self, other: "Setup") -> str:
        return ", ".join(field.name for field in dataclasses.fields(self)
                         if field.compare and getattr(self, field.name) != getattr(other, field.name))


class Results:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.setup: Setup | None = None
        self.records: dict[str, list[Record]] = {}  # by part
        for name, part in PARTS.items():
            if not self.path(name).exists():
                continue
            saved = json.loads(self.path(name).read_text())
            setup = Setup(**saved["setup"])
            self.adopt(setup)
            if saved["command"] == part.command(setup.is_short):  # otherwise the part has changed since
                self.records[name] = saved["records"]

    def path(self, name: str) -> Path:
        return self.folder / f"{name}.json"

    def adopt(self, setup: Setup) -> Setup:
        """Returns the setup of the run, which has the commit of its first results."""
        self.setup = self.setup or setup
        if setup != self.setup:
            raise Refused(f"the results in {self.folder} are of another run (it differs in: "
                          f"{setup.differences(self.setup)}); --discard deletes them and starts anew")
        return self.setup

    def missing(self) -> list[str]:
        return [name for name in PARTS if name not in self.records]

    def forget(self, names: list[str]) -> None:
        for name in names:
            self.path(name).unlink(missing_ok=True)
            self.records.pop(name, None)

    def save(self, name: str, setup: Setup, records: list[Record]) -> None:
        saved = {"setup": dataclasses.asdict(self.adopt(setup)), "command": PARTS[name].command(setup.is_short),
                 "records": records}
        self.folder.mkdir(parents=True, exist_ok=True)
        partial = self.path(name).with_suffix(".partial")
        partial.write_text(json.dumps(saved, indent=1))
        partial.replace(self.path(name))
        self.records[name] = records
