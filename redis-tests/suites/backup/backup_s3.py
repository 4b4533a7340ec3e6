"""Backups in S3: against a stand-in that enforces the services' rules, and with --deep against SeaweedFS."""

import contextlib
import itertools
import json
import os
import pathlib
import re
import select
import shutil
import socket
import socketserver
import subprocess
import tempfile
import threading
import types

from testbed.backup.backup_tools import (PATIENCE_S, Tool, address, assert_same, attempt, dump, run_all, succeed,
                                         write_randomly)
from testbed.backup.s3_commands import PLACE, archive_command, backup_command, wait_archived
from testbed.backup.s3_stand_in import CREDENTIALS, CUT_REPLY, KEY, LOST_REPLY, SECRET, s3_stand_in
from testbed.harness import Skip, free_port, wait_for
from testbed.marks import quick


def add_megabytes(context, server, count):
    run_all(server, [("SET", n, context.random.randbytes(1 << 20)) for n in range(count)])


def round_trip(context, variables):
    source, target = context.server(), context.server()
    back_up = backup_command(source)
    first = succeed(context, *back_up, **variables)["id"]
    add_megabytes(context, source, 8)
    assert succeed(context, *back_up, "--keep", 1, **variables)["deleted"] == [first]
    assert succeed(context, "verify", PLACE, **variables)["backups"] == 1
    succeed(context, "restore", "--from", PLACE, "--to", address(target), **variables)
    assert_same(dump(target), dump(source))
    wrong = {**variables, "AWS_SECRET_ACCESS_KEY": "wrong"}
    assert "SignatureDoesNotMatch" in attempt(context, "list", PLACE, **wrong)["error"]
    return back_up


@quick
def test_dots_in_a_prefix_are_part_of_the_name(context):
    place = "s3://bucket/a/../b/./c"
    with s3_stand_in({}) as s3:
        succeed(context, *backup_command(context.server(), place), **s3.variables)
        assert s3.objects and all(name.startswith("a/../b/./c/") for name in s3.objects), list(s3.objects)
        assert succeed(context, "verify", place, **s3.variables)["backups"] == 1


def test_multipart_paging_and_retries(context):
    with s3_stand_in({"PUT partNumber uploadId": [500, 503], "POST uploadId": [200], "GET": [429]}) as s3:
        back_up = round_trip(context, s3.variables)
        assert not any(s3.faults.values())
        s3.faults["POST uploadId"] = [503] * 7 if context.deep else [400]
        assert "Injected" in attempt(context, *back_up, **s3.variables)["error"]
        assert len(s3.objects) == 2 and not s3.uploads


@contextlib.contextmanager
def relay(server, change):
    """Stands in for the server, and passes each piece of its replies through change(last request, piece)."""
    def serve(client, *_):
        with socket.create_connection((server.host, server.port)) as upstream, contextlib.suppress(OSError):
            while piece := (ready := select.select([client, upstream], [], [])[0][0]).recv(1 << 20):
                if ready is client:
                    upstream.sendall(request := piece)
                else:
                    client.sendall(change(request, piece))

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), serve) as listener:
        threading.Thread(target=listener.serve_forever, args=(0.02,)).start()
        try:
            yield types.SimpleNamespace(host="127.0.0.1", port=listener.server_address[1])
        finally:
            listener.shutdown()


def test_parts_have_one_size(context):
    source = context.server()
    with s3_stand_in() as s3:
        for megabytes, parts in ((14, 3), (70, 3) if context.deep else (35, 2)):
            add_megabytes(context, source, megabytes)
            succeed(context, *backup_command(source), "--keep", 1, **s3.variables)
            assert len(s3.part_sizes) == parts
        assert s3.part_sizes[0] == 33 << 20

    def claim_195_gib(_, reply):
        return re.sub(rb"\nbytes\r\n:\d+", b"\nbytes\r\n:%d" % (195 << 30), reply)

    with s3_stand_in() as s3, relay(source, claim_195_gib) as large, tempfile.NamedTemporaryFile(buffering=0) as key:
        key.write(b"ab" * 32)
        succeed(context, *backup_command(large), "--key-file", key.name, **s3.variables)
        assert s3.part_sizes[0] == 34 << 20


def test_an_empty_target_needs_one_download_and_never_serves_a_damaged_one(context):
    source, target = context.server(), context.server()
    add_megabytes(context, source, 13)
    reads, together = itertools.count(), threading.Barrier(3)

    def meet(kind, key):
        if key.endswith(".data") and 1 <= next(reads) <= 3:
            together.wait(PATIENCE_S)
            return 503

    with s3_stand_in() as s3:
        succeed(context, *backup_command(source), **s3.variables)
        restore = ("restore", "--from", PLACE, "--to", address(target))
        s3.before = meet
        succeed(context, *restore, **s3.variables)
        assert next(reads) == 4 + 3 and not together.broken  # four ranges, of which three failed once
        name, = (name for name in s3.objects if name.endswith(".data"))
        s3.objects[name] = s3.objects[name][:-1]
        assert "is damaged" in attempt(context, *restore, "--replace", **s3.variables)["error"]
        assert_same(dump(target), dump(source))
        target.call("FLUSHALL")
        assert re.search("is damaged(?!.*restore is incomplete)", attempt(context, *restore, **s3.variables)["error"])
        assert run_all(target.crash(), [("DBSIZE",), ("INCR", "k")]) == [0, 1]


def test_only_a_backup_without_progress_is_ended(context):
    source, released = context.server(), threading.Event()
    run_all(source, [("RPUSH", "one key", *["x" * 1000] * 100)] * 100)

    def slowly(request, reply):
        if b"READ" in request:
            released.wait(0.3)
        return reply

    with s3_stand_in() as good, s3_stand_in() as failing, s3_stand_in() as hanging, relay(source, slowly) as slow:
        failing.before = lambda kind, key: 503 if kind == "PUT" else None
        hanging.before = lambda kind, key: released.wait(PATIENCE_S) and LOST_REPLY
        with Tool(context, *backup_command(slow), "--progress-timeout", 3, **good.variables) as advancing, \
                Tool(context, *backup_command(source), "--progress-timeout", 1, **failing.variables) as retrying, \
                Tool(context, *backup_command(source), "--progress-timeout", 2, **hanging.variables) as stuck:
            errors = [tool.report()["error"] for tool in (retrying, stuck)]
            assert advancing.process.poll() is None  # `stuck` has taken four seconds
            released.set()
            assert all("no progress" in error for error in errors) and advancing.report()["ok"], errors


def test_lost_replies(context):
    source = context.server()
    add_megabytes(context, source, 7)
    with s3_stand_in() as s3:
        # libcurl itself repeats a request once if a reused connection closes.
        for fault in ([LOST_REPLY], [LOST_REPLY] * 2, [CUT_REPLY]):
            s3.faults.update({"POST uploadId": fault, "PUT": [LOST_REPLY], "DELETE": [LOST_REPLY]})
            taken = succeed(context, *backup_command(source), "--keep", 1, **s3.variables)
            assert not any(s3.faults.values()) and len(s3.objects) == 2

        # An upload that a lifecycle rule has aborted gives the same error, but no object.
        s3.before = lambda kind, key: s3.uploads.clear() if kind == "POST uploadId" else None
        assert "NoSuchUpload" in attempt(context, *backup_command(source), "--keep", 1, **s3.variables)["error"]
        assert [each["id"] for each in succeed(context, "list", PLACE, **s3.variables)["backups"]] == [taken["id"]]


def test_a_backup_that_cannot_be_read_back_replaces_none(context):
    source = context.server()
    source.call("SET", "k", "v")
    with s3_stand_in() as s3:
        good = succeed(context, *backup_command(source), **s3.variables)["id"]

        def damage_the_data(kind, key):
            if kind == "PUT" and key.endswith(".manifest"):
                data = key.replace(".manifest", ".data")
                s3.objects[data] = s3.objects[data][:-1]

        s3.before = damage_the_data
        assert "cannot be read back" in attempt(context, *backup_command(source), "--keep", 1, **s3.variables)["error"]
        succeed(context, "verify", PLACE, "--id", good, **s3.variables)


def test_two_clusters_race_for_an_empty_location(context):
    sources = [context.server(), context.server()]
    # Each tool's write of these files waits for the other's.
    for held in (".data", "claim-"):
        both, waited = threading.Barrier(2), set()

        def meet(kind, key):
            if kind == "PUT" and held in key and len(waited) < 2:
                waited.add(key)
                both.wait(PATIENCE_S)

        with s3_stand_in() as s3:
            s3.before = meet
            with Tool(context, *backup_command(sources[0]), "--keep", 1, **s3.variables) as one, \
                    Tool(context, *backup_command(sources[1]), "--keep", 1, **s3.variables) as other:
                loser, winner = sorted((one.report(), other.report()), key=lambda report: report["ok"])
            assert winner["ok"] and "different cluster" in loser["error"]
            assert len(s3.objects) == 2 and all(winner["id"] in key for key in s3.objects), list(s3.objects)


def test_the_archiver_and_a_restore_outlast_outages(context):
    """Other requests give up after seven attempts, which take six seconds. So the outages run side by side."""
    source, target = context.server(), context.server()
    source.call("SET", "before", 1)
    outages = {  # which requests fail, by the location's prefix
        "start": lambda kind, key: True,
        "backup": lambda kind, key: kind == "PUT" and key.endswith("Z.data"),
        "segment": lambda kind, key: kind == "PUT" and "archive-0000000003" in key,
        "restore": lambda kind, key: kind == "GET" and target.call("DBSIZE").is_error,
    }
    with contextlib.ExitStack() as stack:
        buckets, tools = {name: stack.enter_context(s3_stand_in()) for name in outages}, {}
        succeed(context, *backup_command(source), **buckets["restore"].variables)
        for name, s3 in buckets.items():
            s3.before = lambda kind, key, fails=outages[name]: 503 if fails(kind, key) else None
            command = ("restore", "--from", PLACE, "--to", address(target)) if name == "restore" else (
                archive_command(source))
            tools[name] = stack.enter_context(Tool(context, *command, **s3.variables))
        for tool in tools.values():
            tool.wait_for(lambda: "waiting for the location" in tool.log(), "the tool has used up its attempts")
        source.call("SET", "during", 2)
        for s3 in buckets.values():
            s3.before = lambda kind, key: None
        assert tools.pop("restore").report()["ok"] and target.call("GET", "before").plain() == b"1"
        for name, archiver in tools.items():
            variables = buckets[name].variables
            wait_archived(context, archiver, variables)
            assert archiver.stop()["ok"] and "GAP" not in archiver.log()
            succeed(context, "verify", PLACE, **variables)
            succeed(context, "restore", "--from", PLACE, "--to", address(target), "--replace", "--until", "latest",
                    **variables)
            assert_same(dump(target), dump(source))


def test_a_failed_replacement_keeps_the_previous_data(context):
    context.require_capstan()
    source, target = context.server({"shards": 2}), context.server({"shards": 3})
    add_megabytes(context, source, 6)
    write_randomly(target, context.random, 300)
    previous = dump(target)
    with s3_stand_in() as s3:
        succeed(context, *backup_command(source), **s3.variables)
        replace = ("restore", "--from", PLACE, "--to", address(target), "--replace")
        for promotes in (False, True):
            reads = itertools.count()  # the backup is read in two ranges, to verify it and to load it
            s3.before = lambda kind, key: 403 if key.endswith(".data") and next(reads) == 3 else None
            assert "incomplete" in attempt(context, *replace, **s3.variables)["error"]
            assert target.crash().call("DBSIZE").value.startswith(b"LOADING")
            if promotes:
                run_all(target, [("CAPSTAN", "PROMOTE", "FORCE")])
                assert_same(dump(target), previous)
        succeed(context, *replace, **s3.variables)
        assert_same(dump(target), dump(source))


def test_the_archiver_ends_on_errors_that_waiting_cannot_cure(context):
    source = context.server()
    with s3_stand_in() as s3:
        wrong = {**s3.variables, "AWS_SECRET_ACCESS_KEY": "wrong"}
        assert "SignatureDoesNotMatch" in attempt(context, *archive_command(source), **wrong)["error"]
        assert "NoSuchBucket" in attempt(context, *archive_command(source, "s3://other"), **s3.variables)["error"]
        s3.before = lambda kind, key: 403 if key.endswith(".manifest") else None
        assert "403" in attempt(context, *archive_command(source), **s3.variables)["error"]


def test_a_password_in_the_endpoint_is_not_shown(context):
    with s3_stand_in() as s3:
        endpoint = ("--s3-endpoint", s3.variables["AWS_ENDPOINT_URL"].replace("://", "://user:hidden@"))
        assert succeed(context, "list", PLACE, *endpoint, **s3.variables)["backups"] == []
        error = attempt(context, "list", "s3://other", *endpoint, **s3.variables)["error"]
        assert "NoSuchBucket" in error and "hidden" not in error, error


def test_credentials_file(context):
    with s3_stand_in() as s3, tempfile.NamedTemporaryFile("w") as file:
        file.write("[default]\naws_access_key_id=a\naws_secret_access_key=b\n\n[night]\r\n# a comment\n"
                   "aws_access_key_id = %s\r\naws_secret_access_key = %s\naws_session_token = t==\n" % (KEY, SECRET))
        file.flush()
        command = ("list", PLACE, "--s3-endpoint", s3.variables["AWS_ENDPOINT_URL"])
        assert "no S3 credentials" in attempt(context, *command)["error"]
        assert "403" in attempt(context, *command, AWS_SHARED_CREDENTIALS_FILE=file.name)["error"]
        assert succeed(context, *command, AWS_SHARED_CREDENTIALS_FILE=file.name, AWS_PROFILE="night")["backups"] == []


def change_hands(context, variables):
    """A new cluster adopts the location of round_trip, and archives into it with a backup of large parts."""
    new, target = context.server({"shards": 2}), context.server()
    add_megabytes(context, new, 70)
    assert "different cluster" in attempt(context, *backup_command(new), **variables)["error"]
    succeed(context, "adopt", "--from", address(new), "--to", PLACE, **variables)
    with Tool(context, *archive_command(new), **variables) as archiver:
        wait_archived(context, archiver, variables)
        new.call("SET", "archived", 1)
        wait_archived(context, archiver, variables)
    assert len(succeed(context, "prune", PLACE, "--keep", 1, **variables)["deleted"]) == 1
    succeed(context, "restore", "--from", PLACE, "--to", address(target), "--until", "latest", **variables)
    assert_same(dump(target), dump(new))


def test_seaweedfs(context):
    context.require_deep()
    weed = shutil.which(os.environ.get("SEAWEEDFS", "weed"))
    if not weed:
        raise Skip("needs SeaweedFS' weed on PATH or in $SEAWEEDFS")
    ports = {name + suffix: free_port() for name in ("master", "volume", "filer", "s3")
             for suffix in (".port", ".port.grpc")}
    endpoint = "http://127.0.0.1:%d" % ports["s3.port"]
    create_bucket = ["curl", "-qsf", "--noproxy", "*", "-m", "20", "--aws-sigv4", "aws:amz:us-east-1:s3", "-X", "PUT",
                     "-u", KEY + ":" + SECRET, endpoint + "/bucket"]
    with tempfile.TemporaryDirectory() as directory:
        identity = {"name": "test", "credentials": [{"accessKey": KEY, "secretKey": SECRET}], "actions": ["Admin"]}
        pathlib.Path(directory, "s3.json").write_text(json.dumps({"identities": [identity]}))
        line = [weed, "-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-s3",
                "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.telemetry=false", "-master.volumeSizeLimitMB=64",
                "-volume.max=30", *("-%s=%d" % port for port in ports.items())]
        with subprocess.Popen(line, cwd=directory, env={"HOME": directory}) as process:
            try:
                wait_for(lambda: subprocess.call(create_bucket) == 0, "SeaweedFS creates a bucket", PATIENCE_S, 0.5)
                variables = {**CREDENTIALS, "AWS_ENDPOINT_URL": endpoint}
                round_trip(context, variables)
                change_hands(context, variables)
            finally:
                process.kill()
