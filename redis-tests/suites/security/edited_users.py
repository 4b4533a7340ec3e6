"""A user whose line has changed since the last start follows the files, also after ACL SETUSER."""

import pathlib

from testbed.cluster import DEADLINE_S
from testbed.harness import wait_for
from testbed.marks import quick
from testbed.releases.released_server import LAST_RELEASE, needs_release, released_server
from testbed.security.acl_users import accepts, ok

IO_THREADS = 2


def write_users(server, directive="aclfile", **passwords):
    path = pathlib.Path(server.root, "users")
    path.write_text("".join(f"user {name} on >{password} +@all\n" for name, password in passwords.items()))
    if directive == "config":
        server.config_file = str(path)
    else:
        server.directives[directive] = path
    return server


def names(server):
    return b" ".join(server.call("ACL", "USERS").plain()).decode()


def wait_for_names(servers, expected):
    wait_for(lambda: all(names(server) == expected for server in servers), "the users are " + expected, DEADLINE_S)


@quick
def test_a_single_node(context):
    context.require_capstan()
    for source in ("aclfile", "config"):
        server = write_users(context.server(start=False), source, gone="a", edited="a", kept="a", deleted="a").start()
        for line in ("ACL SETUSER made on >a", "ACL SETUSER kept >b", "ACL SETUSER edited >b"):
            ok(server, line)
        assert server.call("ACL", "DELUSER", "deleted").value == 1
        write_users(server, source, added="a", edited="c", kept="a", deleted="a").crash()
        assert names(server) == "added default edited kept made" and accepts(server, "kept", "b")
        assert [accepts(server, "edited", password) for password in "abc"] == [False, False, True]
        assert names(server.crash()) == "added default edited kept made"
        ok(server, "ACL SETUSER edited off")
        assert not accepts(server.crash(), "edited", "c"), "a changed line applies once"


def test_the_first_line_and_the_last(context):
    context.require_capstan()
    server = context.server()
    ok(server, "ACL SETUSER made on >a")
    assert names(write_users(server, first="a").crash()) == "default first made"
    assert names(write_users(server).crash()) == "default made"


def test_the_default_user_keeps_a_later_password_without_its_line(context):
    context.require_capstan()
    server = write_users(context.server(start=False), default="first", app="a").start()
    with server.connect() as client:
        client.call("AUTH", "first")
        assert client.call("ACL", "SETUSER", "default", "resetpass", ">second").value == b"OK"
    write_users(server, app="a")
    for _ in range(2):
        assert server.crash().call("DBSIZE").value.startswith(b"NOAUTH")
        assert accepts(server, "default", "second") and not accepts(server, "default", "first")


def test_the_servers_own_rewrite_is_no_edit(context):
    context.require_capstan()
    server = write_users(context.server({"user": "flag on >a"}, start=False), "config", app="a").start()
    assert server.call("ACL", "DELUSER", "flag").value == 1
    for line in ("ACL SETUSER app >b", "CONFIG REWRITE", "CONFIG REWRITE", "ACL SETUSER app off"):
        ok(server, line)
    assert names(server.crash()) == "app default" and not accepts(server, "app", "b")


def test_a_damaged_record_stops_no_start(context):
    context.require_capstan()
    server = write_users(context.server(start=False), app="a").start()
    ok(server, "ACL SETUSER made on >a")
    pathlib.Path(server.directory, "shards/user-lines").write_text("damaged")
    assert names(server.crash()) == "app default made" and "user-lines fails its checksum" in server.log()
    assert names(write_users(server).crash()) == "default made"


def cluster_with_users(context):
    cluster = context.elastic_cluster(3, shards=1, start=False)
    for node in cluster.nodes:
        write_users(node, gone="a", app="a")
    return cluster.start()


def test_a_node_follows_at_once_and_the_cluster_with_a_majority(context):
    cluster = cluster_with_users(context)
    n1, n2, n3 = cluster.nodes
    cluster.retry("n2", "ACL", "SETUSER", "made", "on", ">a")
    wait_for_names(cluster.nodes, "app default gone made")
    cluster.kill_all()
    assert names(write_users(n1, app="b").start()) == "app default made"
    assert names(n1.crash()) == "app default made" and accepts(n1, "app", "b")
    cluster.start()
    wait_for_names(cluster.nodes, "app default made")
    assert accepts(n3, "app", "b") and not accepts(n3, "app", "a")
    for line in ("ACL SETUSER app >c", "ACL SAVE", "ACL SETUSER app off"):
        cluster.retry("n1", *line.split())
    assert not accepts(n1.crash(), "app", "c"), "ACL SAVE is no edit"
    cluster.retry("n2", "ACL", "SETUSER", "gone")
    wait_for_names([n1, n2], "app default gone made")


def test_a_node_that_was_down_when_the_users_were_first_stored(context):
    cluster = cluster_with_users(context)
    cluster["n3"].kill()
    cluster.retry("n1", "ACL", "SETUSER", "made", "on", ">a")
    write_users(cluster["n3"], app="a").start()
    wait_for_names(cluster.nodes, "app default made")


@needs_release(LAST_RELEASE)
def test_the_first_start_after_0_8_only_records(context):
    server = context.server(program=released_server(LAST_RELEASE), start=False)
    write_users(server, early="a", late="a").start()
    ok(server, "ACL SETUSER made on >a")
    server.program = context.program
    assert names(write_users(server, late="a").restart()) == "default early late made"
    assert names(write_users(server).restart()) == "default early made"
