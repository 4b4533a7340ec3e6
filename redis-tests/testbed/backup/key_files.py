"""Keys for encrypted backups."""

import pathlib


def key_file(server, name, *lines):
    path = pathlib.Path(server.root, name)
    path.write_text("".join(line + "\n" for line in lines))
    return "--key-file", path


def new_key(context):
    return context.random.randbytes(32).hex()


def is_encrypted(path):
    return path.read_bytes()[:12] == b"CAPSTANB\2\0\0\0"
