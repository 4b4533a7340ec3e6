"""Takes a node's data away, and tells when the node votes again."""

import os
import shutil


def lose_disk(node):
    """Kill −9, and everything that it knew is gone."""
    node.kill()
    shutil.rmtree(node.directory)
    os.makedirs(node.directory)


def votes(node):
    """It has said so since its latest start."""
    return "cluster: this node votes" in node.log().rsplit("ready to accept connections", 1)[-1]
