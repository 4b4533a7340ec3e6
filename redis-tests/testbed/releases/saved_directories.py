"""Unpacks the data directories in redis-tests/released, and compares nodes with their contents."""

import json
import os
import tarfile
import tempfile

from testbed.cluster import wait_until_right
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


def wait_until_holds(nodes, level, expected):
    for node in nodes:
        wait_until_right(lambda: differences(describe(node, level), expected), "%s holds all at %s" % (node, level))
