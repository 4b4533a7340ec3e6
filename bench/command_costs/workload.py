"""The requests of one row at one size. All servers get the same ones."""
import dataclasses
import functools
from collections.abc import Mapping

from command_costs.client import Client, pipelines
from command_costs.contents import Contents, Draw
from command_costs.model import Data, Each, Row
from command_costs.protocols import RESP, Protocol
from testbed.resp import encode

PIPELINE_LENGTH = 200
ITEMS_PER_COMMAND = 500


@dataclasses.dataclass(frozen=True)
class Fill:
    contents: Contents
    data: Data
    size: int
    keys: int
    writer: int = 0  # each writer has other values

    def first_key(self, template: str) -> list[str]:
        """The words of one command on the first key."""
        return [word for word, in Draw(self.contents, "", self.size, [0], [1], [1]).commands(template)[0]]

    @functools.lru_cache(maxsize=2)
    def pipelines(self) -> list[bytes]:
        return [pipeline for step in self.data.steps for pipeline in pipelines(self._commands(step), 1000)]

    def _commands(self, step: str | Each) -> list[bytes]:
        elements = range(1, self.size + 1 if isinstance(step, Each) else 2)
        keys = [key for key in range(self.keys) for _ in elements]
        first = self.writer * len(keys) + 1
        draw = Draw(self.contents, (step, self.writer), self.size, keys, [*elements] * self.keys,
                    range(first, first + len(keys)))
        if isinstance(step, str) or not step.item:
            return RESP.requests(draw.commands(step if isinstance(step, str) else step.command))
        (head,), (item,) = draw.commands(step.command), draw.commands(step.item)
        items, commands = RESP.arguments(item), []
        for key_start in range(0, len(keys), self.size):
            words = RESP.arguments([column[key_start:key_start + 1] for column in head])[0]
            for start in range(key_start, key_start + self.size, ITEMS_PER_COMMAND):
                some = items[start:min(start + ITEMS_PER_COMMAND, key_start + self.size)]
                commands.append(b"*%d\r\n" % (len(head) + len(item) * len(some)) + words + b"".join(some))
        return commands


@dataclasses.dataclass(frozen=True)
class Case:
    row: Row
    fill: Fill
    size: int  # of the data, or the length of the pipeline if the row has `lengths`

    @property
    def pipeline_length(self) -> int:
        return self.size if self.row.lengths else PIPELINE_LENGTH


class Workload:
    """An endless sequence of operations, which are encoded when a server first needs them."""

    def __init__(self, case: Case) -> None:
        self.case = case
        self._encoded: dict[object, list[bytes]] = {}

    def preparation(self, numbers: range, constants: Mapping[str, str]) -> list[bytes]:
        before = self.case.row.before
        return list(pipelines(self._requests(before, RESP, numbers, constants), PIPELINE_LENGTH)) if before else []

    def pipelines(self, client: Client, numbers: range, constants: Mapping[str, str]) -> list[bytes]:
        row, length = self.case.row, self.case.pipeline_length if client.is_pipelining else 1
        batches = pipelines(self._requests(row.operation, client.protocol, numbers, constants), length)
        return [encode("MULTI") + batch + encode("EXEC") if row.in_multi else batch for batch in batches]

    def _requests(self, template: str, protocol: Protocol, numbers: range, constants: Mapping[str, str]) -> list[bytes]:
        fill = self.case.fill
        encoded = self._encoded.setdefault((template, protocol, *constants.values()), [])
        while len(encoded) < numbers.stop:
            # The bounds of a block do not depend on the request, so an operation's number determines its contents.
            block = range(len(encoded) + 1, len(encoded) + 1 + min(max(len(encoded), 2), 1000))
            purpose = self.case.row.name, block.start
            source = fill.contents.generator(purpose)
            draw = Draw(fill.contents, purpose, fill.size, source.choices(range(fill.keys), k=len(block)),
                        source.choices(range(1, fill.size + 1), k=len(block)), block, constants)
            encoded += protocol.requests(draw.commands(template))
        return encoded[numbers.start:numbers.stop]
