"""The RDB files that an import reads."""

import pathlib

from testbed.workloads.sample_data import run_all


def rdb_path(server):
    return pathlib.Path(server.directory, "dump.rdb")


def save(redis):
    run_all(redis, [["SAVE"]])
    return rdb_path(redis)


def written(server, data):
    path = pathlib.Path(server.root, "input.rdb")
    path.write_bytes(data)
    return path


def downloads(server):
    return list(pathlib.Path(server.root).glob("capstan-import-*"))
