"""Secret files as editors save them, and secrets in mistyped commands, directives and flags."""

import os
import pathlib
import socket
import subprocess

from testbed.backup.backup_tools import address, succeed
from testbed.backup.s3_commands import PLACE
from testbed.backup.s3_stand_in import KEY, SECRET, s3_stand_in
from testbed.harness import free_port
from testbed.marks import quick
from testbed.programs import DEPLOY, output, scratch_folder
from testbed.project.config_files import check, unstarted
from testbed.security.acl_users import accepts

MISTYPED_COMMANDS = [
    ("CONFIG SET requirepas hunter2", "CONFIG SET requirepas ?"),
    ("CONFIG SET requirepass=hunter2 x", "CONFIG SET ? ?"),
    ("CONFIG SET timeout 0 masterauth hunter2 hz 10", "CONFIG SET timeout 0 masterauth ? hz 10"),
    ("CONFIG SET timeout requirepass hunter2", "CONFIG SET timeout requirepass ?"),
    ("CONFIG SET requirepass my hunter2", "CONFIG SET requirepass ? ?"),
    ("CONFIG SET cluster secret hunter2", "CONFIG SET cluster ? ?"),
    ("CONFIG SET cluster-secret hunter2", "CONFIG SET cluster-secret ?"),
    ("CONFIG SET user >hunter2", "CONFIG SET user ?"),
    ("CAPSTAN CONFIG SET requirepass hunter2", "CAPSTAN CONFIG SET requirepass ?"),
    ("CAPSTAN CONFIG SET requirepass=hunter2 x", "CAPSTAN CONFIG SET ? ?"),
    ("CAPSTAN CONFIG SET replicas 3 pasword hunter2", "CAPSTAN CONFIG SET replicas 3 ? ?"),
    ("CAPSTAN CONFIG requirepass hunter2", "CAPSTAN CONFIG requirepass ?"),
    ("HELLO 2 SETNAME me ATUH name hunter2", "HELLO 2 SETNAME me ? ? ?"),
    ("HELLO AUTH name hunter2", "HELLO AUTH ? ?"),
    ("MIGRATE 127.0.0.1 0 k 0 1 COPY ATUH hunter2", "MIGRATE 127.0.0.1 0 k 0 1 COPY ? ?"),
    ("MIGRATE 127.0.0.1 0 k 0 1 AUTH2 keys hunter2 KEYS a", "MIGRATE 127.0.0.1 0 k 0 1 AUTH2 ? ? KEYS a"),
    ("COMMAND GETKEYS AUTH hunter2", "COMMAND GETKEYS AUTH ?"),
    ("COMMAND GETKEYS GET k", "COMMAND GETKEYS GET k"),
]


def as_editors_save(text):
    yield text.rstrip().encode()
    for encoding in ("utf-8-sig", "utf-16", "utf-16-le", "utf-16-be"):
        yield text.replace("\n", "\r\n").encode(encoding)
    for line_end in ("\r", " \t\n", "\u00a0\u200b\n\n"):
        yield text.replace("\n", line_end).encode()
    yield ("\n  " + text + "\x1a").encode()


@quick
def test_password_files(context):
    server, config = unstarted(context)
    path = config.with_name("password")
    server.directives.update({"requirepass-file": path, "acl-recovery-password-file": path})
    client = ["env", "-i", "PATH=" + os.environ["PATH"], f"CAPSTAN_REQUIREPASS_FILE={path}",
              DEPLOY / "docker/capstan-entrypoint", "redis-cli", "-p", server.port]
    for content in as_editors_save("open sesame\n"):
        path.write_bytes(content)
        server.start()
        for user in ("default", "capstan-recovery"):
            assert server.call("AUTH", user, "open sesame").value == b"OK", content
            assert server.call("AUTH", user, "open sesame  ").is_error
        assert output(*client, "PING") == "PONG\n", content
        server.kill()


def test_a_padded_password_stays_valid_until_it_is_changed(context):
    server, path = unstarted(context, b"user stored on '>word '\nuser other on >x\n")
    server.directives["requirepass-file"] = path.with_name("password")
    path.with_name("password").write_text("word \n")
    with server.start().connect() as client:
        client.pipeline([["AUTH", "word"], ["CONFIG", "SET", "timeout", 100]])
        assert server.call("AUTH", "word ").value == server.call("AUTH", "stored", "word ").value == b"OK"
        assert server.call("AUTH", "other", "word ").is_error
        assert client.call("CONFIG", "SET", "requirepass", "next").value == b"OK"
        assert server.call("AUTH", "word ").is_error and server.call("AUTH", "word").is_error


def test_doubtful_password_files_are_reported(context):
    server, config = unstarted(context)
    path = server.directives["requirepass-file"] = config.with_name("password")
    for content, cause in ((b"# ours\nhunter2", "has several lines"), (b"hunter2\xe4", "is not UTF-8")):
        path.write_bytes(content)
        assert server.start().call("AUTH", content).value == b"OK"
        assert "requirepass-file " + cause in server.log() and "hunter2" not in server.log()
        server.kill()
    path.write_text(" \r\n")
    assert "is empty" in check(context, "--requirepass-file", path).stderr


def test_passphrase_files(context):
    context.require_capstan()
    authority = context.authority("ours")
    certificate, key = authority.issue("server")
    path, locked = pathlib.Path(authority.path("passphrase")), authority.path("locked.key")
    for passphrase, contents in (("sesame", as_editors_save("sesame\n")), ("sesame ", [b"sesame \n"])):
        authority.openssl("pkey", "-in", key, "-aes128", "-passout", "pass:" + passphrase, "-out", locked)
        for content in contents:
            path.write_bytes(content)
            result = check(context, "--tls-port", "1", "--tls-auth-clients", "no", "--tls-cert-file", certificate,
                           "--tls-key-file", locked, "--tls-key-file-pass-file", path)
            assert result.returncode == 0, (content, result.stderr)


def test_backup_key_files(context):
    server, config = unstarted(context)
    path, text = config.with_name("key"), "# ours\n%s\n" % context.random.randbytes(32).hex()
    path.write_text(text)
    with scratch_folder() as place:
        succeed(context, "backup", "--from", address(server.start()), "--to", place, "--key-file", path)
        for content in as_editors_save(text):
            path.write_bytes(content)
            succeed(context, "verify", place, "--key-file", path)


def test_s3_credentials_files(context):
    context.require_capstan()
    text = f"[default]\naws_access_key_id = {KEY}\naws_secret_access_key = {SECRET}\n"
    with s3_stand_in() as s3, scratch_folder() as folder:
        for content in as_editors_save(text):
            (folder / "credentials").write_bytes(content)
            succeed(context, "list", PLACE, "--s3-endpoint", s3.variables["AWS_ENDPOINT_URL"],
                    AWS_SHARED_CREDENTIALS_FILE=str(folder / "credentials"))


def test_mistyped_commands_show_no_secret(context):
    context.require_capstan()
    server = context.server({"slowlog-log-slower-than": 0, "commandlog-request-larger-than": 0, "loglevel": "debug"})
    with server.connect() as monitor, server.connect() as client:
        monitor.call("MONITOR")
        for command, shown in MISTYPED_COMMANDS:
            assert b"hunter2" not in client.call(*command.split()).raw, command
            for log in (["SLOWLOG", "GET", 3], ["COMMANDLOG", "GET", 3, "large-request"]):
                entries = [b" ".join(entry[3]).decode() for entry in client.call(*log).plain()]
                assert shown.replace("?", "(redacted)") in entries, entries
            client.pipeline([["CONSISTENCY", "STRONG", *command.split()], ["MULTI"], command.split(), ["EXEC"]])
            assert b"hunter2" not in client.call("SLOWLOG", "GET").raw, command
        client.call("ECHO", "the-end")
        while b"the-end" not in (line := monitor.read().raw):
            assert b"hunter2" not in line
    assert "hunter2" not in server.log()


def test_mistyped_directives_show_no_secret(context):
    _, path = unstarted(context)
    for line in ("requirepas hunter2", "requirepass=hunter2", "requirepass:hunter2 x", 'requirepass="hunter2',
                 "hunter2", '"requirepass hunter2" x', "cluster secret=hunter2", "cluster node a h:1 secret hunter2",
                 "cluster me a secret hunter2", "sentinel auth-pas a hunter2", "user a hunter2"):
        path.write_text(line)
        result = check(context, path)
        assert result.returncode == 1 and result.stderr and "hunter2" not in result.stderr, result


def test_secrets_that_look_like_flags_are_not_shown(context):
    for flags in (["--requirepass", "a", "--hunter2"], ["--requirepas", "--hunter2"], ["--requirepass a hunter2"],
                  ["--cluster", "secret", "--hunter2"], ["--sentinel", "auth-pass", "a", "--hunter2", "--hunter2"],
                  ['--requirepass "hunter2'], ["--rename-command get hunter2", "--rename-command set hunter2"]):
        result = check(context, *flags)
        assert result.returncode == 1 and result.stderr and "hunter2" not in result.stderr, result


def test_mistyped_flags_show_no_secret(context):
    server, _ = unstarted(context)
    for name, *words in (["server", "--check-config"], ["admin", "status"], ["admin", "reshard"], ["bench"]):
        program = pathlib.Path(context.program).with_name("capstan-" + name)
        for flag in (["--pasword", "hunter2"], ["--pasword=hunter2"]):
            line = [program, *words, "--port", str(server.port), *flag]
            result = subprocess.run(line, capture_output=True, text=True, timeout=60)
            assert result.returncode != 0 and "--pasword" in result.stderr and "hunter2" not in result.stderr, result


def process_list_entry(pid):
    return pathlib.Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" ").decode()


@quick
def test_the_process_list_shows_no_secret_of_the_server(context):
    context.require_capstan()
    server = context.server({"requirepass": "--hunter2", "user": ["app", "on", ">hunter2"], "masterauth hunter2": [],
                             "cluster": f"me a ; node a 127.0.0.1:1 cluster-port {free_port()} ; secret hunter2",
                             "cluster-previous-secret": "hunter2", "maxclients": 77}, start=False)
    pathlib.Path(server.directory, "new-cluster").touch()
    server.start()
    shown = process_list_entry(server.pid)
    assert "hunter2" not in shown and "--requirepass ***" in shown and "--maxclients 77" in shown, shown
    assert accepts(server, "default", "--hunter2") and accepts(server, "app", "hunter2")


def test_the_process_list_shows_no_password_of_a_tool(context):
    context.require_capstan()
    with socket.create_server(("127.0.0.1", 0)) as silent:
        silent.settimeout(60)
        port = str(silent.getsockname()[1])
        other = "127.0.0.1:" + port
        for name, *words in (["admin", "-a", "hunter2", "status"], ["admin", "status", "-ahunter2"],
                             ["admin", "--pass=hunter2", "compare", "--with", other, "--with-pass", "hunter22"],
                             ["admin", "import", "--from", other, "--from-pass=hunter22", "--pass", "hunter2"],
                             ["bench", "--clients", "1", "-a", "hunter2"],
                             ["bench", "--clients", "1", "--pass=hunter2"]):
            program = pathlib.Path(context.program).with_name("capstan-" + name)
            with subprocess.Popen([program, "--port", port, *words], stderr=subprocess.DEVNULL) as tool:
                try:
                    with silent.accept()[0] as connection:
                        sent, shown = connection.recv(1000), process_list_entry(tool.pid)
                finally:
                    tool.kill()
            assert b"hunter2" in sent and "hunter2" not in shown and "--port " + port in shown, (sent, shown)
