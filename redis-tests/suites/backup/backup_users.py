"""The ACL users in encrypted backups."""

import hashlib
import tempfile

from testbed.backup.backup_commands import back_up, files, restore
from testbed.backup.backup_tools import Tool, address, attempt, output, run_all, succeed
from testbed.backup.key_files import is_encrypted, key_file, new_key
from testbed.marks import quick

EVERYTHING = ("~*", "&*", "+@all")


def users(node):
    lines = [line.replace(b" sanitize-payload", b"") for line in node.call("ACL", "LIST").plain()]
    return {line.split(b" ")[1].decode(errors="replace"): line for line in lines}


def set_user(node, name, *rules):
    assert node.call("ACL", "SETUSER", name, *rules).value == b"OK"


@quick
def test_a_rebuilt_cluster_admits_its_applications(context):
    context.require_capstan()
    source = context.server({"acl-recovery-password": "temporary"})
    target = context.cluster(3, {"shards": 2, "acl-pubsub-default": "allchannels"})
    run_all(source, [("SET", "cart:1", "v")])
    set_user(source, "shop", "on", ">one", ">two", "~cart:*", "%R~price:*", "+@all", "-@dangerous",
             "(~log:* &news +set)", "(+select|0)")
    set_user(source, b"\x1b[2J\xff\"'", "skip-sanitize-payload", b"~\xfe#(")
    expected = {name: line for name, line in users(source).items() if name != "capstan-recovery"}
    key = key_file(source, "key", new_key(context))
    with tempfile.TemporaryDirectory() as place:
        with Tool(context, "archive", "--from", address(source), "--to", place, "--interval", 0.1, *key) as archiver:
            archiver.wait_for(lambda: "is complete" in archiver.log(), "it takes a backup")
        assert [each["users"] for each in succeed(context, "list", place, *key)["backups"]] == [True]
        assert all(map(is_encrypted, files(place, "*.users")))
        assert "users" not in restore(context, place, target["n1"], *key) and list(users(target["n1"])) == ["default"]
        target["n3"].kill()
        text = output(context, "restore", "--from", place, "--to", address(target["n2"]), "--replace", "--users",
                      "--allow-eviction", *key)
        assert "Created: \\x1b[2J\\xff\"', shop\n" in text and users(target["n1"]) == expected, text
        client = target["n1"].connect()
        assert client.call("AUTH", "shop", "two").value == b"OK" and client.call("GET", "cart:1").value == b"v"
        again = restore(context, place, target["n1"], "--users", "--no-data", *key)
        assert again["ok"] and not any(again["users"].values())


def test_the_users_of_the_target(context):
    context.require_capstan()
    source, target = context.server(), context.server()
    for name in ("app", "operator", "new"):
        set_user(source, name, "on", ">old", "+get")
    for name in ("app", "operator", "local"):
        set_user(target, name, "on", ">current", *EVERYTHING)
    set_user(target, "viewer", "on", ">current", *EVERYTHING, "-acl|setuser")
    set_user(target, "blind", "on", ">current", *EVERYTHING, "-acl|list")
    run_all(target, [("SET", "k", "v")])
    before, key = users(target), key_file(source, "key", new_key(context))
    with tempfile.TemporaryDirectory() as place:
        def restore_as(name, *more):
            return restore(context, place, target, "--user", name, "-a", "current", "--users", *more, *key)

        back_up(context, source, place, *key)
        assert "NOPERM" in restore_as("blind", "--replace")["error"]
        refused = restore_as("viewer", "--no-data")
        assert not refused["ok"] and "NOPERM" in refused["users"]["failed"]["new"] and users(target) == before
        assert restore_as("operator", "--no-data")["users"] == {
            "created": ["new"], "replaced": [], "kept": ["app", "operator"], "failed": {}}
        assert before.items() < users(target).items() and target.call("GET", "k").value == b"v"
        assert restore_as("operator", "--replace", "--replace-users")["users"] == {
            "created": [], "replaced": ["app"], "kept": ["operator"], "failed": {}}
        assert users(target) == {**before, "app": users(source)["app"], "new": users(source)["new"]}


def test_backups_without_users(context):
    context.require_capstan()
    server = context.server()
    set_user(server, "backup", "on", ">word", "%R~*", "+changefeed", "+capstan|nodes", "+info")
    secret = new_key(context)
    key, both = key_file(server, "key", secret), key_file(server, "both", "none", secret)
    with tempfile.TemporaryDirectory() as place:
        login = "--user", "backup", "-a", "word"
        text = output(context, *login, "backup", "--from", address(server), "--to", place, *key)
        assert "is complete" in text and "+acl|list" in text
        assert not back_up(context, server, place, *both)["users"] and not files(place, "*.users")
        server.call("SET", "k", "v")
        for backup in succeed(context, "list", place, *both)["backups"]:
            refused = restore(context, place, server, "--id", backup["id"], "--replace", "--users", *both)
            assert "has no users" in refused["error"] and server.call("GET", "k").value == b"v"


def test_the_file_is_authenticated_verified_and_pruned(context):
    context.require_capstan()
    server = context.server()
    server.call("SET", "k", "v")
    keys = key_file(server, "keys", new_key(context), "none")
    with tempfile.TemporaryDirectory() as place:
        for _ in range(2):
            back_up(context, server, place, *keys)
        older, newer = files(place, "*.users")
        forged = b"user forged on #%s ~* +@all\n" % hashlib.sha256(b"x").hexdigest().encode()
        for content in (forged, older.read_bytes(), newer.read_bytes()[:-1]):
            newer.write_bytes(content)
            assert newer.name in restore(context, place, server, "--users", "--no-data", *keys)["error"]
            assert newer.name in attempt(context, "verify", place, *keys)["problems"][0]
        assert succeed(context, "prune", place, "--keep", 1, *keys)["deleted"] == []
        taken = back_up(context, server, place, "--keep", 1, *keys)
        assert [path.name for path in files(place, "*.users")] == [f"backup-{taken['id']}.users"]
