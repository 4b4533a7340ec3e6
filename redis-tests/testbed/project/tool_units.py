"""Runs capstan-admin as its systemd units do."""

import re

from testbed.backup.backup_tools import Tool
from testbed.programs import DEPLOY

UNITS = DEPLOY / "debian"


def start_unit(context, name, wrap=(), variables=(), **changes):
    """As in systemd, ${NAME} is one word, and $NAME any number of words."""
    settings = dict(re.findall(r"(?m)^(\w+)=(.*)", (UNITS / "capstan-admin.default").read_text())) | changes
    line, = re.findall(r"ExecStart=/usr/bin/capstan-admin (.*)", (UNITS / f"capstan-{name}.service").read_text())

    def expand(word):
        if word.startswith("${"):
            return [settings[word[2:-1]]]
        return settings[word[1:]].split() if word.startswith("$") else [word]

    return Tool(context, *(part for word in line.split() for part in expand(word)), wrap=wrap, **dict(variables))
