"""Operator mistakes with a server's data directory."""

import glob
import os
import shutil
import subprocess

from testbed.harness import Server


def copy_directory(server: Server) -> None:
    """Takes the backup that restore_directory() uses. The server is stopped or paused."""
    shutil.rmtree(server.directory + ".copy", ignore_errors=True)
    subprocess.run(["cp", "-a", "--sparse=always", server.directory, server.directory + ".copy"], check=True)


def restore_directory(server: Server) -> None:
    shutil.rmtree(server.directory)
    subprocess.run(["cp", "-a", "--sparse=always", server.directory + ".copy", server.directory], check=True)


def set_aside(server: Server) -> list[str]:
    """Returns the directories in which the server keeps outdated data."""
    return glob.glob(os.path.join(server.directory, "outdated-*"))


def refused_start(server: Server) -> str:
    """Expects the start to fail cleanly, and returns what the server printed."""
    before = len(server.log())
    server.spawn()
    status = server.wait_exit(60)
    said: str = server.log()[before:]
    assert status == 1, f"exit status {status}: {said}"
    return said
