"""Unpacks the data directories in redis-tests/released, and compares nodes with their contents."""

import json
import os
import tarfile
import tempfile
import time

from testbed.cluster import wait_until_right
from testbed.programs import skewed_clock
from testbed.released_data import ARCHIVES, describe, differences


def extract(release, name, staging):
    """Returns the expected description of the keys."""
    with tarfile.open(os.path.join(ARCHIVES, release, name + ".tar.xz")) as archive:
        archive.extraction_filter = getattr(tarfile, "data_filter", None)  # the default from Python 3.14 on
        archive.extractall(staging)
    with open(os.path.join(staging, "expected.json"), encoding="ascii") as file:
        return json.load(file)


def unpack(release, scenario, nodes):
    """Gives the nodes their directories and returns the expected description of the keys."""
    with tempfile.TemporaryDirectory() as staging:
        expected = extract(release, scenario, staging)
        for number, node in enumerate(nodes, 1):
            os.rename("%s/n%d" % (staging, number), node.directory)
        return expected


def saved_list(release, name, file):
    """Returns the JSON list in a file of an archive, or an empty list if the release is too old to have that file."""
    with tarfile.open(os.path.join(ARCHIVES, release, name + ".tar.xz")) as archive:
        return json.load(archive.extractfile("./" + file)) if "./" + file in archive.getnames() else []


def turn_clocks_back(context, nodes, written_s):
    """From their next start on, the nodes' time is shortly after `written_s`."""
    for node in nodes:
        node.environment = skewed_clock(context, int(1000 * (written_s + 10 - time.time())))


def unexpired_tokens(context, release, scenario, nodes):
    """Returns the saved requests with tokens. These expire, so the nodes' clocks go back to just after their time."""
    written_s, requests = saved_list(release, scenario, "tokens.json") or (0, [])
    if requests:
        turn_clocks_back(context, nodes, written_s)
    return requests


def wait_until_holds(nodes, level, expected):
    for node in nodes:
        wait_until_right(lambda: differences(describe(node, level), expected), "%s holds all at %s" % (node, level))
