"""Encrypted backups and archives."""

import pathlib
import tempfile

from testbed.backup.backup_commands import archive, back_up, files, restore
from testbed.backup.backup_tools import Tool, address, assert_same, attempt, dump, run_all, succeed, write_randomly
from testbed.backup.key_files import is_encrypted, key_file, new_key
from testbed.marks import quick

HEADER_BYTES, CHUNK_BYTES = 60, (64 << 10) + 16


def wait_for_segments(archiver, place):
    count = len(files(place, "archive-*.data"))
    archiver.wait_for(lambda: len(files(place, "archive-*.data")) > count + 2, "it stores segments")


@quick
def test_round_trip_and_wrong_keys(context):
    context.require_capstan()
    source, target = context.server({"shards": 2}), context.server()
    secret = context.random.randbytes(2000)  # compression leaves it as it is
    source.call("SET", "backed up", secret)
    key, wrong = key_file(source, "key", "# a comment", new_key(context)), key_file(source, "wrong", new_key(context))
    with tempfile.TemporaryDirectory() as place:
        writes = ("--from", address(source), "--to", place)
        with Tool(context, "archive", *writes, "--interval", 0.1, *key) as archiver:
            archiver.wait_for(lambda: "is complete" in archiver.log(), "it takes a backup")
            source.call("SET", "archived", secret)
            write_randomly(source, context.random, 200)
            wait_for_segments(archiver, place)
            assert archiver.stop()["ok"]
        back_up(context, source, place, *key)
        stored = files(place, "*")
        assert all(is_encrypted(path) and secret[:32] not in path.read_bytes() for path in stored)
        assert len({path.read_bytes()[20:52] for path in stored}) == len(stored)  # the salts
        for option, expected in (((), "give its key with --key-file"), (wrong, "a key that is not in")):
            for command in (("backup", *writes, "--keep", 1), ("archive", *writes), ("prune", place, "--keep", 1),
                            ("adopt", *writes), ("list", place), ("verify", place),
                            ("restore", "--from", place, "--to", address(source), "--replace")):
                assert expected in attempt(context, *command, *option)["error"], command
        assert files(place, "*") == stored
        first = succeed(context, "list", place, *key)["backups"][0]["id"]
        assert succeed(context, "verify", place, *key)["backups"] == 2
        assert restore(context, place, target, "--id", first, "--until", "latest", *key)["ok"]
        assert_same(dump(target), dump(source))


def test_tampering_is_found(context):
    context.require_capstan()
    server = context.server()
    run_all(server, [("SET", "k", context.random.randbytes(300_000))])
    key = key_file(server, "key", new_key(context))
    with tempfile.TemporaryDirectory() as place, tempfile.TemporaryDirectory() as plain:
        back_up(context, server, place, *key)
        back_up(context, server, place, *key)
        back_up(context, server, plain)
        server.call("SET", "k", "newer")
        older, older_manifest, data, manifest = [path for path in files(place, "*") if path.suffix != ".users"]
        intact, intact_manifest = data.read_bytes(), manifest.read_bytes()
        header = intact[:HEADER_BYTES]
        chunks = [intact[at:at + CHUNK_BYTES] for at in range(HEADER_BYTES, len(intact), CHUNK_BYTES)]
        spots = (8, 13, 30, 55, 70, len(intact) - 1)
        flipped = [intact[:at] + bytes([intact[at] ^ 3]) + intact[at + 1:] for at in spots]
        for changed in (header, header + b"".join(chunks[:-1]), intact[:-1], intact + b"x", intact + chunks[-1],
                        header + b"".join([chunks[0], chunks[2], chunks[1], *chunks[3:]]), *flipped[1:]):
            data.write_bytes(changed)
            assert data.name + " is damaged" in restore(context, place, server, "--replace", *key)["error"]
        data.write_bytes(flipped[0])  # now it claims to be unencrypted
        assert "not encrypted" in restore(context, place, server, "--replace", *key)["error"]
        for substitutes, expected in (((older, older_manifest), "renamed"), (files(plain, "*"), "not encrypted")):
            for path, substitute in zip((data, manifest), substitutes):
                path.write_bytes(substitute.read_bytes())
            assert expected in restore(context, place, server, "--replace", *key)["error"]
        assert server.call("GET", "k").plain() == b"newer"
        data.write_bytes(intact)
        manifest.write_bytes(intact_manifest)
        assert restore(context, place, server, "--replace", *key)["ok"]


def test_turning_encryption_on_and_changing_the_key(context):
    context.require_capstan()
    source, target = context.server(), context.server()
    source.call("SET", "k", "v")
    first, second = new_key(context), new_key(context)
    with tempfile.TemporaryDirectory() as place:
        writes = ("--from", address(source), "--to", place)
        with archive(context, source, place) as forgotten:
            forgotten.wait_for(lambda: "is complete" in forgotten.log(), "it takes a backup")
            assert "`none`" in attempt(context, "backup", *writes, *key_file(source, "keys", first))["error"]
            back_up(context, source, place, *key_file(source, "keys", first, "none"))
            assert "--key-file" in forgotten.report()["error"]
        keys = key_file(source, "keys", second, first, "none")
        back_up(context, source, place, *keys)
        assert [is_encrypted(path) for path in files(place, "*.manifest")] == [False, True, True]
        assert succeed(context, "verify", place, *keys)["backups"] == 3

        # The newest key alone restores, but cannot judge the older backups.
        newest = key_file(source, "newest", second)
        assert restore(context, place, target, *newest)["ok"]
        assert ["error" in each for each in succeed(context, "list", place, *newest)["backups"]] == [True, True, False]
        assert "not in" in attempt(context, "prune", place, "--keep", 1, *newest)["error"]
        assert len(succeed(context, "prune", place, "--keep", 1, *keys)["deleted"]) == 2
        back_up(context, source, place, *newest)
        with Tool(context, "archive", *writes, *newest) as archiver:
            archiver.wait_for(lambda: "archiving from" in archiver.log(), "it leaves the unencrypted segments behind")


def test_bad_key_files(context):
    context.require_capstan()
    server = context.server()
    place = pathlib.Path(server.root, "backups")
    for option, expected in (
        (key_file(server, "empty"), "holds no key"), (key_file(server, "short", "#", "ab"), "line 2"),
        (key_file(server, "words", "z" * 64), "line 1"), (key_file(server, "large", "#" * 100_000), "too large"),
        (("--key-file", place), "cannot read"), (("--key-file", server.root), "cannot read"),
    ):
        assert expected in attempt(context, "backup", "--from", address(server), "--to", place, *option)["error"]
    assert not place.exists()
