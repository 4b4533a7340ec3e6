"""Running tools follow renewed CA, certificate and key files."""

import os
import pathlib
import shutil
import signal

from testbed.backup.backup_tools import Tool, address, wait_archived
from testbed.harness import wait_for
from testbed.marks import quick

shared = {}


def setup(context):
    shared.update(old=context.authority("old"), new=context.authority("new"))


class Renewal:
    """A server that changes its CA, and a tool's files. These are symbolic links, as in a mounted Secret."""

    def __init__(self, context, **more):
        context.require_capstan()
        self.server = shared["old"].secure(context.server({"repl-diskless-sync-delay": 0}, start=False, **more))
        self.folder = pathlib.Path(self.server.root)
        for name, path in shared["old"].files("server").items():
            self.server.directives[name] = shutil.copy(path, str(self.folder / name))
        self.server.start()
        self.install("old", "cacert", "cert", "key")

    def install(self, authority, *names):
        flags = shared[authority].flags("")
        for name in names:
            (self.folder / "next").symlink_to(flags[flags.index(name) + 1])
            (self.folder / "next").replace(self.folder / name)

    def flags(self, prefix="--"):
        return [prefix + "tls", *(f"{prefix}{name}={self.folder / name}" for name in ("cacert", "cert", "key"))]

    def renew_server(self, by_signal=True):
        for name, path in shared["new"].files("server").items():
            shutil.copy(path, self.folder / name)
        if by_signal:
            os.kill(self.server.pid, signal.SIGHUP)
            wait_for(lambda: "reloaded the TLS" in self.server.log(), "the server reloads")
        else:
            self.server.call("CONFIG", "SET", "tls-session-cache-size", 100)
        self.server.tls = shared["new"].client()
        for kind in ("normal", "replica"):
            self.server.call("CLIENT", "KILL", "TYPE", kind)


def wait_logged(tool, *parts):
    tool.wait_for(lambda: any(all(part in line for part in parts) for line in tool.log().splitlines()), str(parts))


@quick
def test_the_archiver_names_each_outdated_file(context):
    renewal = Renewal(context)
    folder, place = renewal.folder, renewal.folder / "backups"
    with Tool(context, *renewal.flags(), "archive", "--from", address(renewal.server), "--to", place,
              "--interval", 0.1, "--load-percent", 100) as tool:
        wait_logged(tool, "is complete")
        renewal.renew_server()
        wait_logged(tool, "its certificate is refused", f"trusts {folder}/cacert")
        renewal.install("new", "cacert")
        wait_logged(tool, "unknown ca", f"presents {folder}/cert")
        renewal.install("new", "cert")
        wait_logged(tool, "keeping the old", f"is not the key of --cert {folder}/cert")
        locked = ["-aes256", "-passout", "pass:word", "-out", str(folder / "locked")]
        shared["new"].openssl("pkey", "-in", "client.key", *locked)
        (folder / "locked").replace(folder / "key")
        wait_logged(tool, f"{folder}/key needs a password")
        renewal.install("new", "key")
        wait_archived(context, tool, place)
        assert tool.log().count("its certificate is refused") == 1


def copies_across_renewal(tool, renewal, source, target, by_signal=True):
    source.call("SET", "key", "before")
    tool.wait_for(lambda: target.call("GET", "key").value == b"before", "the first write arrives")
    renewal.renew_server(by_signal)
    renewal.install("new", "cacert", "cert", "key")
    source.call("SET", "key", "after")
    tool.wait_for(lambda: target.call("GET", "key").value == b"after", "the second write arrives")


def test_standby(context):
    source, renewal = context.server(), Renewal(context)
    with Tool(context, "-p", source.port, "standby", "--to", address(renewal.server), *renewal.flags("--to-")) as tool:
        copies_across_renewal(tool, renewal, source, renewal.server)


def test_export(context):
    source, renewal = context.server(), Renewal(context, program=context.reference)
    line = ["export", "--follow", "--to", address(renewal.server), *renewal.flags("--to-")]
    with Tool(context, "-p", source.port, *line) as tool:
        copies_across_renewal(tool, renewal, source, renewal.server, by_signal=False)


def test_import(context):
    renewal, target = Renewal(context, program=context.reference), context.server()
    line = ["import", "--follow", "--from", address(renewal.server), *renewal.flags("--from-")]
    with Tool(context, "-p", target.port, *line) as tool:
        wait_logged(tool, "Following")
        copies_across_renewal(tool, renewal, renewal.server, target, by_signal=False)
