"""Starts a server with a configuration file, or only checks the file."""

import pathlib
import subprocess


def unstarted(context, content=b"", **more):
    context.require_capstan()
    server = context.server(start=False, **more)
    path = pathlib.Path(server.root, "test.conf")
    path.write_bytes(content)
    server.config_file = str(path)
    return server, path


def check(context, *arguments):
    line = [context.program, "--check-config", *arguments]
    return subprocess.run(line, capture_output=True, text=True, timeout=60, check=False)
