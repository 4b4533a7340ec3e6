"""Runs capstan-admin init, and checks the files that it writes."""

import json
import os
import subprocess

from testbed.programs import output, require, scratch_folder

HOSTS = ["192.0.2.1@dc1/a", "db=DB-2.Example.test:7000@dc1/b", "[0::3]:7001@dc1/c"]


def admin(context, *arguments, wrap=(), **variables):
    context.require_capstan()
    program = os.path.join(os.path.dirname(context.program), "capstan-admin")
    return subprocess.run([*wrap, program, *map(str, arguments)], capture_output=True, text=True, timeout=120, umask=0,
                          env={**os.environ, "REDISCLI_AUTH": "", **variables})


def init(context, directory, *arguments):
    done = admin(context, "--json", "init", "--dir", directory, *arguments, REDISCLI_AUTH="unused")
    assert done.returncode == 0, done.stderr
    return [(node["name"], node["address"]) for node in json.loads(done.stdout)["nodes"]]


def files(directory):
    return {str(path.relative_to(directory)): path.read_text() for path in directory.rglob("*") if path.is_file()}


def check_node(context, folder, authority, *name):
    require("openssl")
    for purpose in ("sslserver", "sslclient"):
        output("openssl", "verify", "-x509_strict", "-purpose", purpose, "-CAfile", authority / "ca.crt", *name,
               folder / "node.crt")
    with scratch_folder() as scratch:
        (scratch / "a.conf").write_text((folder / "capstan.conf").read_text().replace("/etc/capstan", str(folder)))
        output(context.program, "--check-config", scratch / "a.conf")
