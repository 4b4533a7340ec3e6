"""The tools do no harm to the Redis that they read or replace, and name its limits."""

import pathlib
import re

from testbed.backup.backup_tools import attempt
from testbed.backup.link_relay import Relay
from testbed.harness import info, wait_for
from testbed.marks import quick
from testbed.migration.export_tools import Exporter, replica_of, run, run_export
from testbed.migration.import_tools import (DEADLINE_S, SOURCE, Importer, address, bulk, following, old_servers,
                                            run_import)

PUSH = ["EVAL", "return redis.call('RPUSH', KEYS[1], 1)", 1, "jobs"]


def setup(context):
    context.require_capstan()


def configured(context, text, directives=()):
    server = context.reference_server({**SOURCE, **dict(directives)}, start=False)
    server.config_file = server.root + "/redis.conf"
    pathlib.Path(server.config_file).write_text(text, "ascii")
    return server


@quick
def test_a_fence_leaves_the_configuration_file_alone(context):
    """After CONFIG REWRITE, Redis would refuse to start: the user is then defined twice, as a module would be."""
    text = "min-replicas-to-write 1\n"
    capstan, redis = context.server(), configured(context, text, {"user": ["app", "on", "nopass"]}).start()
    file = pathlib.Path(redis.config_file)
    replica_of(context, redis)
    run(redis, "SET k 1")
    with following(context, capstan, redis, "--fence") as importer:
        assert importer.cut_over()["fenced"] and "replicas have no fence" in importer.log()
        advice = re.search("a restart of the source lifts its fence, unless you add `(.*)`", importer.log())
    assert file.read_text("ascii") == text
    again = run_import(context, capstan, "--from", address(redis), "--replace", "--follow", "--fence")
    assert "already fenced" in again["error"]

    file.write_text(advice[1], "ascii")
    assert redis.restart().call("SET", "late", 1).value.startswith(b"NOREPLICAS")
    wait_for(lambda: info(redis).get("min_slaves_good_slaves") == "1", "the replica is back", DEADLINE_S)
    with Exporter(context, capstan, redis, "--replace") as exporter:
        assert exporter.report()["ok"] and f"has `{advice[1]}`, change that to 1," in exporter.log()
    assert run(redis, "CONFIG GET min-replicas-to-write")[0][1] == b"1" and file.read_text("ascii") == advice[1]


class Redis6(Relay):
    """Reports Redis 6.2.6. With `leaks`, the fence has no effect."""

    def __init__(self, node, leaks=False):
        super().__init__(node, lambda command: False)
        self._leaks = leaks

    def answer(self, server, command):
        if self._leaks and command[:2] == [b"CONFIG", b"SET"]:
            command[3] = b"0"
        reply = server.call(*command)
        if command[0] != b"INFO":
            return reply.raw
        return bulk(re.sub(rb"(?<=redis_version:)\S+", b"6.2.6", reply.value))


def test_a_fence_that_scripts_ignore_is_refused(context):
    capstan, redis = context.server(), context.reference_server({"rename-command": ["psync", ""]})
    run(redis, "ACL SETUSER no-eval on nopass ~* +@all -eval; ACL SETUSER no-multi on nopass ~* +@all -multi")
    for leaks, user, error in (
        (True, "default", "Redis 6.2.6 lets scripts write"), (False, "no-eval", "test of that has failed"),
        (False, "no-multi", "test of that has failed"), (False, "default", "refused PSYNC"),
    ):
        with Redis6(redis, leaks) as source:
            options = ["--from", address(source), "--follow", "--fence", "--from-user", user, "--from-pass", "x"]
            assert error in run_import(context, capstan, *options)["error"]
        assert run(redis, "CONFIG GET min-replicas-to-write")[0][1] == b"0"


def test_the_fence_of_redis_6_holds_or_is_refused(context):
    for program in old_servers(context):
        capstan, redis = context.server(), context.server(SOURCE, program=program)
        run(redis, "CONFIG SET min-replicas-to-write 1")
        leaks = not redis.call(*PUSH).is_error
        run(redis, "CONFIG SET min-replicas-to-write 0")
        version = info(redis)["redis_version"]
        if leaks:
            error = run_import(context, capstan, "--from", address(redis), "--follow", "--fence")["error"]
            assert f"Redis {version} lets scripts write" in error and not redis.call("SET", "k", 1).is_error
        else:
            with following(context, capstan, redis, "--fence") as importer:
                assert redis.call(*PUSH).value == 1 and importer.cut_over()["fenced"]
            assert b"NOREPLICAS" in redis.call(*PUSH).value and run(capstan, "LLEN jobs") == [1]
        assert f"is Redis {version}," in compare_error(context, capstan, redis)


def compare_error(context, here, there):
    return attempt(context, "-p", here.port, "compare", "--with", address(there))["error"]


def test_compare_names_what_redis_lacks(context):
    capstan, redis = context.server(), context.reference_server({"rename-command": ["pexpiretime", ""]})
    for server in (capstan, redis):
        run(server, "SET k 1")
    assert "unknown command 'PEXPIRETIME'" in compare_error(context, capstan, redis)
    with Redis6(redis) as old:
        assert "is Redis 6.2.6" in compare_error(context, capstan, old)


def test_export_tells_a_disabled_command_from_a_denied_one(context):
    capstan = context.server()
    for command in ("FLUSHALL", "UNLINK"):
        disabled, denied = configured(context, f'rename-command {command} ""\n').start(), context.reference_server()
        run(denied, f"ACL SETUSER default -{command}")
        for redis, cause in ((disabled, f"has no {command}; look for rename-command"), (denied, "user needs")):
            run(redis, "SET old 1")
            error = run_export(context, capstan, redis, "--replace")["error"]
            assert cause in error and command in error and run(redis, "KEYS *") == [[b"old"]], error


def test_the_remedy_for_sentinel_is_named(context):
    capstan, redis = context.server(), context.reference_server(SOURCE)
    run(redis, "ACL SETUSER narrow on nopass +psync +replconf +info")

    def is_named(user):
        options = ["--from", address(redis), "--dry-run", "--from-user", user, "--from-pass", "x"]
        with Importer(context, capstan, *options) as importer:
            assert importer.report()["ok"]
            return "SENTINEL RESET" in importer.log()

    assert not is_named("narrow")
    with redis.connect() as subscriber:
        subscriber.call("SUBSCRIBE", "news")
        assert not is_named("default")
    sentinel = configured(context, f"sentinel monitor main {redis.host} {redis.port} 1\n")
    sentinel.command_line = lambda: [sentinel.program, sentinel.config_file, "--port", str(sentinel.port), "--sentinel"]
    with following(context, capstan, redis) as importer:
        sentinel.start()
        wait_for(lambda: run(sentinel, "SENTINEL REPLICAS main")[0], "Sentinel lists the import", DEADLINE_S)
        importer.cut_over()
    wait_for(lambda: run(redis, "PUBSUB NUMSUB __sentinel__:hello")[0][1], "Sentinel subscribes", DEADLINE_S)
    assert is_named("default") and is_named("narrow")
    wait_for(lambda: info(redis)["connected_slaves"] == "0", "the imports have left", DEADLINE_S)
    assert run(sentinel, "SENTINEL REPLICAS main")[0]
    assert run(sentinel, "SENTINEL RESET main; SENTINEL REPLICAS main") == [1, []]
