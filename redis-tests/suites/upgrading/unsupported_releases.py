"""capstan-admin refuses a server before 0.8. A relay on loopback stands in for that server by changing its INFO."""

import re

from testbed.backup.backup_tools import address, attempt
from testbed.backup.link_relay import Relay
from testbed.marks import quick
from testbed.project.admin_tool import report


class OtherRelease(Relay):
    """Reports `version`, and records the commands."""

    def __init__(self, node, version):
        super().__init__(node, lambda command: False)
        self.version, self.commands = version, []

    def answer(self, server, command):
        self.commands.append(command)
        if command[0] != b"INFO":
            return super().answer(server, command)
        text = re.sub(rb"capstan_version:\S+", b"capstan_version:" + self.version.encode(), server.call(*command).value)
        return b"$%d\r\n%s\r\n" % (len(text), text)


def setup(context):
    context.require_capstan()


@quick
def test_an_old_server_is_refused_before_any_other_command(context):
    server = context.server()
    for version, name in (("0.7.0", "0.7.0"), ("0.4.0", "0.4.0"), ("0.1.0", "0.1, 0.2 or 0.3")):
        with OtherRelease(server, version) as old:
            for words in (["status"], ["safe-to-stop"], ["export", server.root + "/all.rdb"],
                          ["backup", "--from", address(old), "--to", server.root + "/backups"],
                          ["standby", "--from", address(server), "--to", address(old)]):
                error = report(context, old, *words)["error"]
                assert "%s runs Capstan %s," % (address(old), name) in error, (words, error)
                assert "that release's own capstan-admin, or upgrade" in error
            assert old.commands == [[b"INFO", b"server"]] * 5


def test_compare_refuses_an_old_server_on_either_side(context):
    new = context.server()
    with OtherRelease(context.server(), "0.7.0") as old:
        for here, there in ((new, old), (old, new)):
            assert "runs Capstan 0.7.0" in report(context, here, "compare", "--with", address(there))["error"]


def test_later_releases_are_accepted(context):
    server = context.server()
    for version in ("0.8.0", "0.10.0", "1.0.0"):
        with OtherRelease(server, version) as later:
            assert report(context, later, "status")["version"] == version


@quick
def test_a_user_without_info_is_served(context):
    server = context.server()
    server.call("ACL", "SETUSER", "narrow", "on", "nopass", "~*", "+@all", "-info")
    login = ("-p", server.port, "--user", "narrow", "-a", "any")
    for subcommand in ("slow-commands", "hot-keys", "large-keys"):
        assert attempt(context, *login, subcommand)["ok"]
    assert server.call("ACL", "LOG").plain() == []
    server.call("SET", "k", "v")
    assert attempt(context, *login, "key", "k")["ok"]
