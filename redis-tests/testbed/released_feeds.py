"""Saves the directories of a released cluster whose change feed has a reader that is behind.

Beside the directories, feed.json has the time of writing, the reader's cursor, and the lines that the released
capstan-admin prints from there. Run this once per release from 0.3 on, after released_data.py.
"""

import argparse
import os
import subprocess
import tempfile
import time
import types

from testbed.backup.change_feed import lines, present
from testbed.cluster import Cluster
from testbed.released_data import ARCHIVES, changes, creations, directives, pack, save_json, wait_until_equal, write

SCENARIO = "change_feed"
SHARDS = 2


def changes_by_id(printed: list[dict[str, object]]) -> dict[str, object]:
    """Lines of different shards have no order, and a line may repeat."""
    return {str(line["id"]): line["changes"] for line in printed if line["changes"]}


def save_feed(program: str, archive: str) -> None:
    context = types.SimpleNamespace(program=program, require_capstan=lambda: None)
    with Cluster(program, 3, directives(SHARDS)) as cluster, tempfile.TemporaryDirectory() as staging:
        first = cluster.nodes[0]
        write(first, "STRONG", creations("strong:"))
        cursor = present(context, cluster.nodes)
        write(first, "STRONG", changes("strong:", "released"))
        write(cluster.nodes[-1], "LOCAL", [("SET", "weak", "value"), ("HSET", "weak:hash", "field", "value")])
        wait_until_equal(cluster.nodes)
        unread = changes_by_id(lines(context, cluster.nodes, "--cursor", cursor))
        save_json(staging, "feed.json", [time.time(), cursor, unread])
        for node in cluster.nodes:
            node.terminate()
        for number, node in enumerate(cluster.nodes, 1):
            subprocess.run(["cp", "-r", "--sparse=always", node.directory, "%s/n%d" % (staging, number)], check=True)
        cluster.start()
        wait_until_equal(cluster.nodes)
        pack(staging, first, archive)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("release", help="name of its folder in released/")
    parser.add_argument("server", type=os.path.abspath, help="capstan-server of that release, beside its capstan-admin")
    options = parser.parse_args()
    save_feed(options.server, os.path.join(ARCHIVES, options.release, SCENARIO + ".tar.xz"))


if __name__ == "__main__":
    main()
