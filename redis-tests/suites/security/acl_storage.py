"""Where ACL users come from and how they last: files, restarts, the cluster, and the way back in."""

import concurrent.futures
import hashlib
import os
import pathlib
import random
import re
import shutil
import subprocess

import pytest
import redis

from testbed.cluster import DEADLINE_S
from testbed.harness import ServerFailed, free_port, wait_for
from testbed.marks import quick
from testbed.paths import ROOT
from testbed.resp import Closed, Connection
from testbed.security.acl_users import accepts, login, ok

IO_THREADS = 2

HASH = hashlib.sha256(b"secret").hexdigest()


def with_file(context, text, directives=()):
    context.require_capstan()
    server = context.server(directives, start=False)
    path = pathlib.Path(server.root, "capstan.conf")
    path.write_text(text)
    server.config_file = str(path)
    return server, path


@quick
def test_user_lines_and_config_rewrite(context):
    server, path = with_file(context, "user default on nopass ~* &* +@all\nuser old on >secret (+get ~a) +psync\n")
    ok(server.start(), "CONFIG REWRITE")
    assert accepts(server, "old") and ">secret" in path.read_text()
    ok(server, "ACL SETUSER new on >secret")
    assert server.call("ACL", "DELUSER", "old").value == 1
    server.crash()
    assert accepts(server, "new") and not accepts(server, "old")
    ok(server, "CONFIG REWRITE")
    path.write_text(path.read_text().replace("user new", "user edited"))
    server.crash()
    assert accepts(server, "edited") and server.call("ACL", "USERS").plain() == [b"default", b"edited"]


def test_redis_takes_the_users_as_the_manual_says(context):
    context.require_capstan()
    server = context.server()
    ok(server, "ACL SETUSER app on >secret ~* +@all -kv.delete -rdb.scan -resolve -siblings consistency=eventual,w=1")
    ok(server, "ACL SETUSER tool on >secret +capstan|nodes +consistency +version +waitsettled (+info +changefeed)")
    path = pathlib.Path(server.root, "users.acl")
    path.write_bytes(b"\n".join(server.call("ACL", "LIST").plain()))
    manual = pathlib.Path(ROOT, "docs/reference/security.md").read_text()
    (command,) = re.findall(r"^sed .* users.acl$", manual, re.MULTILINE)
    subprocess.run(command, shell=True, cwd=server.root, check=True)
    target = context.reference_server({"aclfile": path})
    with login(target, "app") as app, login(target, "tool") as tool:
        ok(app, "SET k v")
        assert tool.call("GET", "k").is_error and not tool.call("INFO").is_error


def test_rewrite_does_not_bring_back_users_of_other_sources(context):
    server, path = with_file(context, "", {"user": "flag on >secret"})
    assert server.start().call("ACL", "DELUSER", "flag").value == 1
    for _ in range(2):
        ok(server, "CONFIG REWRITE")
    server.crash()
    assert not accepts(server, "flag")


def test_random_users_survive_every_kind_of_storage(context):
    rules = ("on off nopass resetpass reset >a >b ~a ~\"' %R~\\ %W~* %R~* ~ ~a) & &é &* resetchannels resetkeys +@all "
             "-@write +@read +get -get +get|a -client +client|id (+get (~a ( ) +set) ~a)) clearselectors ~#; ").split()
    choose = random.Random(context.seed)
    for text, save in (("", "CONFIG REWRITE"), ("aclfile users.acl\n", "ACL SAVE")):
        server, _ = with_file(context, text + "acl-pubsub-default allchannels\n")
        pathlib.Path(server.directory, "users.acl").touch()
        with server.start().connect() as client:
            client.pipeline([["ACL", "SETUSER", "u'%d" % (n % 20), *choose.sample(rules, 4)] for n in range(100)])
        users = server.call("ACL", "LIST").plain()
        server.crash()
        assert len(users) > 5 and server.call("ACL", "LIST").plain() == users
        ok(server, save)
        assert not os.path.exists(os.path.join(server.directory, "shards/users"))
        server.crash()
        assert server.call("ACL", "LIST").plain() == users


def test_acl_file(context):
    server, config = with_file(context, "aclfile users.acl\n")
    path = pathlib.Path(server.directory, "users.acl")
    with pytest.raises(ServerFailed, match="users.acl"):
        server.start()
    path.write_text("\ufeff# a comment\r\nuser kept on #%s +ping\r\n\r\nuser gone on >secret\r\n" % HASH, "utf-8")
    with login(server.start(), "kept") as kept, login(server, "gone") as gone:
        path.write_text("user a >two hunter2\nuser b\nuser b\nnonsense\n")
        check = subprocess.run(server.command_line() + ["--check-config"], capture_output=True, timeout=DEADLINE_S)
        for error in (server.call("ACL", "LOAD").value, check.stderr):
            assert all(b"users.acl:%d:" % line in error for line in (1, 3, 4)) and b"hunter2" not in error
        assert check.returncode == 1 and accepts(server, "gone")
        path.write_text("user kept on >secret +echo\n")
        ok(server, "ACL LOAD")
        assert gone.is_closed() and kept.call("PING").is_error and kept.call("ECHO", "x").value == b"x"
    path.write_text("user edited on >secret\n")
    server.crash()
    assert accepts(server, "edited") and not accepts(server, "kept")
    config.write_text("aclfile users.acl\nuser both\n")
    with pytest.raises(ServerFailed, match="not both"):
        server.crash()


def test_a_rewritten_sentinel_conf_keeps_its_password(context):
    text = "sentinel auth-pass m secret\nuser default on nopass sanitize-payload ~* &* +@all\n"
    server, _ = with_file(context, text, {"sentinel-port": free_port()})
    assert server.start().call("GET", "k").raw.startswith(b"-NOAUTH")
    with Connection(server.directives["sentinel-port"]) as sentinel, login(server, "default") as client:
        assert not sentinel.call("SENTINEL", "MASTERS").is_error and sentinel.call("ACL", "LIST").is_error
        assert b"requirepass" in client.call("ACL", "SETUSER", "default", "nopass").value
        ok(client, "ACL SETUSER default -keys")
    server.directives["requirepass"] = "rotated"
    server.crash()
    assert accepts(server, "default", "rotated") and not accepts(server, "default")


def test_lockout_and_damage(context):
    server, _ = with_file(context, "")
    ok(server.start(), "ACL SETUSER default off -@all")
    server.directives["acl-recovery-password"] = "secret"
    server.crash()
    assert server.call("PING").raw.startswith(b"-NOAUTH") and not accepts(server, "capstan-recovery", "wrong")
    with login(server, "capstan-recovery") as client:
        ok(client, "ACL SETUSER admin on >secret +@all")
    del server.directives["acl-recovery-password"]
    server.crash()
    assert accepts(server, "admin") and not accepts(server, "capstan-recovery")
    server.kill()
    path = pathlib.Path(server.directory, "shards/users")
    path.write_text(path.read_text().split("user default")[0])
    with pytest.raises(ServerFailed, match="checksum"):
        server.start()
    path.unlink()
    with pytest.raises(ServerFailed, match="missing"):
        server.start()
    pathlib.Path(server.directory, "manifest/shards+users.required").unlink()
    assert server.start().call("ACL", "USERS").plain() == [b"default"]


def test_log_secrets_and_limits(context):
    server, _ = with_file(context, "slowlog-log-slower-than 0\n")
    with redis.Redis(port=server.start().port, decode_responses=True) as admin, server.connect() as monitor:
        ok(monitor, "MONITOR")
        admin.acl_setuser("app", enabled=True, passwords=["+secret"], commands=["+get", "+eval", "+multi"], keys=["a*"])
        ok(server, "CONSISTENCY LOCAL ACL DRYRUN app CONSISTENCY LOCAL AUTH secret")
        assert admin.acl_getuser("app")["passwords"] == [HASH] and not accepts(server, "nobody")
        with login(server, "app") as client:
            client.pipeline([("GET", "b"), ("GET", "b"), ("EVAL", "redis.call('del', 'a')", 0)])
            client.pipeline([("MULTI",), ("PING",)])  # after the script, which may run on another worker
        names = ("count", "reason", "context", "object", "username")
        assert [" ".join(str(entry[name]) for name in names) for entry in admin.acl_log()] == [
            "1 command multi ping app", "1 command lua del app", "2 key toplevel b app", "1 auth toplevel AUTH nobody"]
        slow_log = server.call("SLOWLOG", "GET", 100).raw
        assert b"SETUSER" in slow_log and b"secret" not in slow_log
        while b"MULTI" not in (line := monitor.read().raw):
            assert b"secret" not in line
    assert b"at most 4096" in server.call("ACL", "SETUSER", "big", *("~%d" % n for n in range(5000))).value
    assert b"256 KiB" in server.call("ACL", "SETUSER", "big", "~" + "x" * 300_000).value
    assert server.call("ACL", "USERS").plain() == [b"app", b"default"]


def wait_for_user(servers, user, present=True):
    def agreed():
        try:
            return all(accepts(server, user) == present for server in servers)
        except (OSError, Closed):
            return False

    wait_for(agreed, "all nodes agree about the user " + user, DEADLINE_S)


def test_a_growing_cluster_shares_its_users(context):
    first, _ = with_file(context, "")
    ok(first.start(), "ACL SETUSER early on >secret +blpop ~*")
    first.terminate()
    cluster = context.elastic_cluster(1, {"io-threads": 2}, "replicas 1", shards=1, first=first)
    first = cluster["n1"]
    for name in ("n2", "n3"):
        assert accepts(cluster.join(name, "n1"), "early")
    cluster.wait_for_moves()
    servers = cluster.nodes
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(lambda name: cluster.retry(name, "ACL", "SETUSER", name, "on", ">secret"), cluster.members))
    for name in cluster.members:
        wait_for_user(servers, name)
    for line in ("CAPSTAN CONFIG GET *", "CAPSTAN MAP", "CONFIG GET *", "INFO everything"):
        assert HASH.encode() not in first.call(*line.split()).raw
    assert first.call("CAPSTAN", "CONFIG", "UNSET", "users").is_error
    with login(cluster["n3"], "early") as blocked:
        blocked.send("BLPOP", "list", 0)
        ok(first, "CONFIG REWRITE")
        cluster.retry("n2", "ACL", "DELUSER", "early")
        assert blocked.is_closed(DEADLINE_S)
    wait_for_user(servers, "early", False)
    for server in servers:
        server.kill()
    for server in servers:
        assert accepts(server.start(), "n2") and not accepts(server, "early")
        server.kill()


def test_isolated_and_emptied_nodes_stay_closed(context):
    cluster = context.elastic_cluster(3, shards=1)
    n1, n2, n3 = servers = cluster.nodes
    path = pathlib.Path(n1.root, "users.acl")
    path.touch()
    n1.directives["aclfile"] = path
    n1.restart()
    path.write_text("user default off\nuser admin on >secret +@all ~*\n")
    wait_for(lambda: not n1.call("ACL", "LOAD").is_error or accepts(n1, "admin"), "the file is loaded", DEADLINE_S)
    wait_for_user(servers, "admin")
    for server in servers:
        server.kill()
    assert n3.start().call("PING").raw.startswith(b"-NOAUTH")
    with login(n3, "admin") as client:
        ok(client, "CONFIG SET strong-timeout 100")
        assert client.call("ACL", "SETUSER", "late").raw.startswith(b"-CLUSTERDOWN")
    n3.kill()
    shutil.rmtree(n3.directory)
    n3.directives["strong-timeout"] = 600_000
    with n3.start().connect() as early:
        early.send_raw(b"PING\r\nSET unchecked 1\r\nACL SETUSER unchecked on >secret\r\n")
        assert early.read().value == b"PONG"
        for line in ("AUTH admin secret", "HELLO 3 AUTH admin secret", "AUTH secret"):
            assert n3.call(*line.split()).raw.startswith(b"-LOADING"), line
        n1.start()
        n2.start()
        assert early.is_closed(DEADLINE_S)
    wait_for_user([n3], "admin")
    with login(n3, "admin") as client:
        wait_for(lambda: not client.call("ACL", "SETUSER", "late").is_error, "users can change", DEADLINE_S)
        wait_for(lambda: client.call("EXISTS", "unchecked").value == 0, "the write was dropped", DEADLINE_S)
    assert n3.call("AUTH", "unchecked", "secret").raw.startswith(b"-WRONGPASS")


def test_a_deleted_user_cannot_return_through_a_node_that_was_down(context):
    cluster = context.elastic_cluster(3, shards=1)
    n1, n2, n3 = servers = cluster.nodes
    create = ["ACL", "SETUSER", "gone", "on", ">secret", "+@all"]
    wait_for(lambda: not n1.call(*create).is_error, "the user is stored", DEADLINE_S)
    wait_for_user(servers, "gone")
    n3.kill()
    wait_for(lambda: not n1.call("ACL", "DELUSER", "gone").is_error, "the user is deleted", DEADLINE_S)
    n1.kill()
    n2.kill()
    n3.directives["strong-timeout"] = 600_000
    with login(n3.start(), "gone") as client:
        client.send(*create)
        n1.start()
        n2.start()
        assert b"own user has changed" in client.read().raw
    wait_for(lambda: not any(accepts(server, "gone") for server in servers), "no node has the user", DEADLINE_S)
