"""Configuration files as editors save them, environment variables and secrets in files."""

import os
import re

from testbed.marks import quick
from testbed.project.config_files import check, unstarted

TEXT = 'timeout 12\n# a comment\nrequirepass "pa\u00a0ss"\nmaxclients 321\n'


def values(server, password, *names):
    with server.connect() as client:
        assert client.call("AUTH", password).raw == b"+OK\r\n"
        return [client.call("CONFIG", "GET", name).plain()[1].decode() for name in names]


@quick
def test_encodings_line_ends_and_white_space(context):
    server, path = unstarted(context)
    for content in (
        TEXT.encode("utf-8-sig"),
        TEXT.replace("\n", "\r\n").encode("utf-16"),
        TEXT.replace("\n", "\r").encode(),
        TEXT.replace("\n", "\f\n\f\n\v\u00a0").encode() + b"\x1a",
        TEXT.replace(" ", "\u00a0").encode(),
    ):
        path.write_bytes(content)
        server.start()
        assert values(server, "pa\u00a0ss".encode(), "timeout", "maxclients") == ["12", "321"], content
        server.kill()


def test_log_directives_of_newer_servers(context):
    server, _ = unstarted(context, b"loglevel nothing\nlog-format legacy\nhz 20\n")
    assert server.start().log() == ""
    assert server.call("CONFIG", "SET", "loglevel", "notice").value == b"OK"
    assert server.terminate() == 0 and " info: bye" in server.log()


def test_all_errors_are_reported_at_once(context):
    _, path = unstarted(context, b'nosuch 1\nport 1\ntimeout x\nrequirepass "hunter2\n')
    result = check(context, "--include", path, "--maxclients", "0")
    assert result.returncode == 1 and "hunter2" not in result.stderr, result
    for place in (":1: nosuch", ":3: timeout", ":4: requirepass", "--maxclients:"):
        assert place in result.stderr, result


def test_directives_of_newer_servers_are_accepted_with_a_warning(context):
    lines = ['locale-collate ""', "set-max-listpack-entries 128", "rdb-version-check strict", 'rename-command VADD ""']
    server, path = unstarted(context, "\n".join(lines).encode())
    result = check(context, path, "--dir", path.with_name("unused"))
    assert result.returncode == 0 and not path.with_name("unused").exists(), result
    server.start()
    for line in lines:
        assert line.split()[0] in result.stderr and line.split()[0] in server.log()
    assert not server.call("CONFIG", "SET", "hz", 20).is_error
    assert "CONFIG SET hz has no effect" in server.log()


def test_variables_and_secret_files_stay_out_of_a_rewrite(context):
    _, secret = unstarted(context, b"open sesame\n")
    variables = [
        "CAPSTAN_REQUIREPASS_FILE=%s" % secret,
        "CAPSTAN_TIMEOUT=34",
        "CAPSTAN_CONSISTENCY=s:* local",
        "CAPSTAN_PORT=tcp://service:6379",
        "CAPSTAN_TIMEUOT=1",
    ]
    server, path = unstarted(context, b"timeout 12\n", wrap=["env", *variables])
    path.chmod(0o640)
    server.start()
    assert "CAPSTAN_TIMEUOT" in server.log()
    with server.connect() as client:
        commands = [["AUTH", "open sesame"], ["CONFIG", "SET", "maxclients", 77], ["CONFIG", "REWRITE"]]
        assert not any(reply.is_error for reply in client.pipeline(commands))
    assert "sesame" not in path.read_text() and os.stat(path).st_mode & 0o777 == 0o640
    server.restart()
    assert values(server, "open sesame", "timeout", "maxclients", "consistency") == ["34", "77", "strong ; s:* local"]
    cluster = ["--cluster", "me a ; node a 127.0.0.1:1", "--cluster-secret-file", secret]
    assert check(context, *cluster).returncode == 0
    secret.write_text("\n")
    assert "is empty" in check(context, *cluster).stderr


def test_a_rewrite_saves_neither_secret_files_nor_the_recovery_flag(context):
    server, path = unstarted(context, b"timeout 12\n")
    secret = path.with_name("password")
    secret.write_text("old-secret")
    server.directives.update({"requirepass-file": secret, "journal-damage": "truncate"})
    with server.start().connect() as client:
        secret.write_text("new-secret")
        commands = [["AUTH", "old-secret"], ["CONFIG", "SET", "timeout", 13], ["CONFIG", "REWRITE"]]
        assert not any(reply.is_error for reply in client.pipeline(commands))
        assert "timeout 13" in path.read_text() and not re.search("-secret|journal-damage", path.read_text())
        client.pipeline([["CONFIG", "SET", "requirepass", "chosen"], ["CONFIG", "REWRITE"]])
        assert "requirepass chosen" in path.read_text()


def test_variables_and_flags_override_a_rule_of_the_file(context):
    lines = b"requirepass p\nconsistency a:* local\nconsistency b:* local\nresolve c:* max\n"
    server, _ = unstarted(context, lines, wrap=["env", "CAPSTAN_CONSISTENCY=a:* strong ; d:* eventual"])
    server.directives["resolve"] = "c:* min"
    for _ in range(2):
        assert values(server.start(), "p", "consistency", "resolve") == [
            "strong ; a:* strong ; b:* local ; d:* eventual", "c:* min"]
        with server.connect() as client:
            assert client.pipeline([["AUTH", "p"], ["CONFIG", "REWRITE"]])[1].value == b"OK"
        server.kill()


def test_errors_in_named_files_and_ports_are_reported_with_the_others(context):
    _, path = unstarted(context, b"nosuch 1\nport 0\naclfile absent.acl\nrename-command GET SET\n")
    result = check(context, path)
    for text in (":1: nosuch", "port is 0", "absent.acl", "the new name is taken"):
        assert result.returncode == 1 and text in result.stderr, result
    assert "must differ" in check(context, "--port", "7000", "--http-port", "7000").stderr


def test_the_default_user_as_valkey_rewrites_it(context):
    server, _ = unstarted(context, b"user default on nopass sanitize-payload ~* &* alldbs +@all\n")
    assert server.start().call("SET", "k", 1).value == b"OK"


def test_a_quoted_semicolon_is_a_pattern(context):
    server, _ = unstarted(context, b'requirepass x\nconsistency ; eventual\nconsistency ";" local\n')
    server.directives["resolve"] = [";", "max"]
    assert values(server.start(), "x", "consistency", "resolve") == ["strong ; eventual ; [;] local", "[;] max"]
    for given, stored in (('";" local', "[;] local"), ("a strong ; ';' local", "a strong ; [;] local"),
                          ("; local ;", "local"), ('a strong ";" local', "a strong ; local")):
        with server.connect() as client:
            client.pipeline([["AUTH", "x"], ["CONFIG", "SET", "consistency", given]])
        assert values(server, "x", "consistency") == [stored]
