"""Evens out differences between machines, for this process and the programs that it starts."""

import os
import subprocess
import sys
import tempfile

HIDDEN_MODULES = os.path.join(os.path.dirname(os.path.abspath(__file__)), "hidden_modules")
DISK_TMP = "/var/tmp"


def hide_optional_modules() -> None:
    """Must run before the first import of redis, which chooses its parser then."""
    sys.path.insert(0, HIDDEN_MODULES)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, [HIDDEN_MODULES, os.environ.get("PYTHONPATH")]))


def add_system_programs() -> None:
    """Debian leaves the folders of ip, tc and mkfs out of the PATH of ordinary users, and of root after a plain su."""
    folders = os.get_exec_path()
    os.environ["PATH"] = os.pathsep.join(folders + [name for name in ("/usr/sbin", "/sbin") if name not in folders])


def is_in_memory(folder: str) -> bool:
    return subprocess.check_output(["stat", "--file-system", "--format=%T", folder], text=True).strip() == "tmpfs"


def keep_temporary_files_on_disk() -> None:
    """Debian 13 has /tmp in memory, where the servers would never read a disk. A TMPDIR that is set still counts."""
    if not os.environ.get("TMPDIR") and is_in_memory(tempfile.gettempdir()) and os.access(DISK_TMP, os.W_OK):
        os.environ["TMPDIR"] = tempfile.tempdir = DISK_TMP


def prepare() -> None:
    hide_optional_modules()
    add_system_programs()
    keep_temporary_files_on_disk()
